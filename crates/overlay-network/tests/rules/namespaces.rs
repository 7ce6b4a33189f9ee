//! Test helpers that create network namespaces, connect them with `ip`, and send traffic between them.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::libc;
use nix::sched::{CloneFlags, setns, unshare};
use overlay_network::NetNamespace;
use overlay_network::rules::{FaultRule, NodeRules, OverlayRules};

use super::reexec;

/// How long a test waits for an expected packet.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a test waits to confirm that nothing arrives. This is about a thousand times the latency between
/// namespaces.
pub const SILENCE_TIMEOUT: Duration = Duration::from_millis(100);

/// Re-executes the test in new namespaces, and runs `inside` in that child process.
pub fn in_namespaces(inside: impl FnOnce()) {
    if reexec::is_child() {
        return inside();
    }
    test_skip::needs!(Namespaces, Program("ip"));
    let out = reexec::run();

    // Print the child process's measurements.
    for line in out.lines().filter_map(|line| line.split_once("note: ")) {
        println!("note: {}", line.1);
    }
}

/// A network namespace.
pub struct Net(File);

impl Net {
    /// Creates a namespace whose loopback interface is up.
    pub fn new() -> Self {
        let make = || {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            File::open("/proc/thread-self/ns/net").unwrap()
        };
        let net = Self(std::thread::spawn(make).join().unwrap());
        net.ip("link set lo up");
        // Use Reno congestion control, so that benchmarks don't depend on the machine's default algorithm. Some other
        // algorithms deliberately space out their packets.
        net.setting("net/ipv4/tcp_congestion_control", "reno");
        net
    }

    /// Runs `f` in the namespace. A socket stays in the namespace in which it was created.
    pub fn run<T: Send>(&self, f: impl FnOnce() -> T + Send) -> T {
        std::thread::scope(|scope| {
            let enter = || {
                setns(&self.0, CloneFlags::CLONE_NEWNET).unwrap();
                f()
            };
            scope.spawn(enter).join().unwrap()
        })
    }

    fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd()))
    }

    /// Runs `ip` commands, one per line.
    pub fn ip(&self, commands: &str) {
        let output = self.run(|| {
            let mut ip = Command::new("ip");
            ip.args(["-batch", "-"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut child = ip.spawn().unwrap();
            child.stdin.take().unwrap().write_all(commands.as_bytes()).unwrap();
            child.wait_with_output().unwrap()
        });
        assert!(output.status.success(), "ip: {}\ncommands: {commands}", String::from_utf8_lossy(&output.stderr));
    }

    /// Connects this namespace to another with a veth pair whose ends have the given names.
    pub fn veth(&self, name: &str, other: &Self, name_there: &str) {
        self.ip(&format!("link add {name} type veth peer name {name_there} netns {}", other.path().display()));
        self.ip(&format!("link set {name} up"));
        other.ip(&format!("link set {name_there} up"));
    }

    /// Writes a sysctl, given by its path under `/proc/sys`.
    pub fn setting(&self, key: &str, value: &str) {
        self.run(|| std::fs::write(format!("/proc/sys/{key}"), value).unwrap());
    }

    /// Runs `nft` and returns its output.
    pub fn nft(&self, arguments: &[&str]) -> Result<String, String> {
        let output = self.run(|| Command::new("nft").args(arguments).output().unwrap());
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Runs an async closure with a new handle to this namespace.
    pub fn with<T>(&self, f: impl AsyncFnOnce(NetNamespace) -> T) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { f(NetNamespace::at(&self.path()).unwrap()).await })
    }

    /// Applies an overlay's rules. Returns whether they changed.
    pub fn overlay(&self, rules: &OverlayRules) -> bool {
        self.with(async |namespace| namespace.apply_overlay_rules(rules).await.unwrap())
    }

    /// Applies a node's rules. Returns whether they changed.
    pub fn node(&self, rules: &NodeRules) -> bool {
        self.with(async |namespace| namespace.apply_node_rules(rules).await.unwrap())
    }

    /// Applies faults. Returns whether they changed.
    pub fn faults(&self, faults: &[FaultRule]) -> bool {
        self.with(async |namespace| namespace.apply_faults(faults).await.unwrap())
    }

    /// Starts TCP and UDP servers on `port` on all addresses. They answer each connection or datagram with `NAME
    /// CLIENT_ADDRESS`. The TCP server then echoes what it receives.
    pub fn serve(&self, name: &str, port: u16) {
        for any in ["0.0.0.0", "::"] {
            let at = SocketAddr::new(any.parse().unwrap(), port);
            let (tcp, udp) = self.run(|| (listen(at), bind(at)));

            let server_name = name.to_owned();
            std::thread::spawn(move || {
                for stream in tcp.incoming().flatten() {
                    let server_name = server_name.clone();
                    std::thread::spawn(move || echo(stream, &server_name));
                }
            });

            let server_name = name.to_owned();
            std::thread::spawn(move || {
                let mut buffer = [0; 2048];
                while let Ok((_, from)) = udp.recv_from(&mut buffer) {
                    let _ = udp.send_to(format!("{server_name} {}", from.ip()).as_bytes(), from);
                }
            });
        }
    }

    /// Opens a TCP connection.
    pub fn connect(&self, to: SocketAddr) -> std::io::Result<Connection> {
        let stream = self.run(|| TcpStream::connect_timeout(&to, TIMEOUT))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Connection::begin(stream)
    }

    /// Returns whether a TCP connection attempt times out, rather than succeeding or being refused.
    pub fn is_silent(&self, to: SocketAddr) -> bool {
        match self.run(|| TcpStream::connect_timeout(&to, SILENCE_TIMEOUT)) {
            Err(error) => error.kind() == std::io::ErrorKind::TimedOut,
            Ok(_) => false,
        }
    }

    /// Opens a UDP socket that is connected to `to`.
    pub fn udp(&self, to: SocketAddr) -> UdpSocket {
        let any: IpAddr = if to.is_ipv4() { "0.0.0.0" } else { "::" }.parse().unwrap();
        let socket = self.run(|| UdpSocket::bind((any, 0)).unwrap());
        self.run(|| socket.connect(to)).unwrap();
        socket
    }

    /// Sends a UDP request from a new port. Returns the server's name and the client address that it saw.
    pub fn ask(&self, to: SocketAddr) -> std::io::Result<(String, IpAddr)> {
        ask(&self.udp(to), TIMEOUT)
    }
}

fn listen(at: SocketAddr) -> TcpListener {
    let socket = open(at, libc::SOCK_STREAM);
    // SAFETY: The descriptor is open, and nothing else owns it.
    unsafe {
        assert_eq!(libc::listen(socket, 1024), 0);
        std::os::fd::FromRawFd::from_raw_fd(socket)
    }
}

fn bind(at: SocketAddr) -> UdpSocket {
    let socket = open(at, libc::SOCK_DGRAM);
    // SAFETY: The descriptor is open, and nothing else owns it.
    unsafe { std::os::fd::FromRawFd::from_raw_fd(socket) }
}

/// Binds a socket for a single address family, so that IPv4 and IPv6 servers can share a port.
fn open(at: SocketAddr, kind: i32) -> i32 {
    use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrStorage, bind, setsockopt, socket, sockopt};
    use std::os::fd::IntoRawFd;
    let family = if at.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let kind = if kind == libc::SOCK_STREAM { SockType::Stream } else { SockType::Datagram };
    let made = socket(family, kind, SockFlag::SOCK_CLOEXEC, None).unwrap();
    setsockopt(&made, sockopt::ReuseAddr, &true).unwrap();
    if at.is_ipv6() {
        setsockopt(&made, sockopt::Ipv6V6Only, &true).unwrap();
    }
    bind(made.as_raw_fd(), &SockaddrStorage::from(at)).unwrap();
    made.into_raw_fd()
}

fn echo(mut stream: TcpStream, name: &str) -> std::io::Result<()> {
    let peer = stream.peer_addr()?.ip();
    stream.write_all(format!("{name} {peer}\n").as_bytes())?;
    let mut buffer = [0; 65536];
    loop {
        match stream.read(&mut buffer)? {
            0 => return Ok(()),
            read => stream.write_all(&buffer[..read])?,
        }
    }
}

/// Sends a UDP request. Returns the server's name and the client address that it saw.
pub fn ask(socket: &UdpSocket, limit: Duration) -> std::io::Result<(String, IpAddr)> {
    socket.set_read_timeout(Some(limit)).unwrap();
    socket.send(b"who?")?;
    let mut buffer = [0; 256];
    let read = socket.recv(&mut buffer)?;
    Ok(parse(std::str::from_utf8(&buffer[..read]).unwrap()))
}

fn parse(line: &str) -> (String, IpAddr) {
    let (name, address) = line.trim().split_once(' ').unwrap();
    (name.into(), address.parse().unwrap())
}

/// A TCP connection to a server started by [`Net::serve`].
pub struct Connection {
    stream: TcpStream,
    /// The name of the server that answered.
    pub server: String,
    /// The client address that the server saw.
    pub seen: IpAddr,
}

impl Connection {
    fn begin(mut stream: TcpStream) -> std::io::Result<Self> {
        let mut line = Vec::new();
        let mut byte = [0];
        while line.last() != Some(&b'\n') {
            if stream.read(&mut byte)? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
            line.push(byte[0]);
        }
        let (server, seen) = parse(std::str::from_utf8(&line).unwrap());
        Ok(Self { stream, server, seen })
    }

    /// Closes the connection, and waits until the server has closed its side.
    pub fn close(mut self) -> std::io::Result<()> {
        self.stream.shutdown(std::net::Shutdown::Write)?;
        self.stream.read_to_end(&mut Vec::new()).map(drop)
    }

    /// Returns whether the server still echoes data.
    pub fn echoes(&mut self) -> std::io::Result<bool> {
        self.stream.write_all(b"still there?")?;
        let mut buffer = [0; 12];
        self.stream.read_exact(&mut buffer)?;
        Ok(&buffer == b"still there?")
    }
}
