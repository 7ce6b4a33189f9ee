//! Test helpers that create and probe the namespaces of tests, nodes and containers.
//!
//! Each test re-executes itself in new network and mount namespaces. When it runs as an unprivileged user, it also gets
//! a new user namespace. Everything that the test creates disappears when that process exits.
#![allow(dead_code, clippy::unwrap_used)]

use crate::reexec;

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;
use nix::sched::{CloneFlags, setns};

/// The UID of `nobody`.
const ORDINARY_USER: u32 = 65534;

/// How long a test waits for an expected result. It is generous because the machine may be busy.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `inside` in new namespaces as an unprivileged user. If the caller is root, `inside` also runs a second time as
/// root. The two runs are parallel to save time, since they mostly wait for the kernel to release links and namespaces.
pub fn in_namespaces(inside: impl AsyncFnOnce()) {
    if run_if_child(inside) {
        return;
    }
    test_skip::needs!(Namespaces);

    let users = users();
    let failed: Vec<String> = std::thread::scope(|scope| {
        let runs: Vec<_> = users
            .iter()
            .map(|user| (command_as(*user), *user))
            .map(|(command, user)| scope.spawn(move || run_as(command, user)))
            .collect();
        runs.into_iter().filter_map(|run| run.join().unwrap().err()).collect()
    });
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// Like [`in_namespaces`], for a test that opens `/dev/net/tun`.
pub fn with_tun(inside: impl AsyncFnOnce()) {
    // The probe switches to `nobody`, who has no ID in the child's user namespace.
    if !reexec::is_child() {
        test_skip::needs!(Tun);
    }
    in_namespaces(inside);
}

/// Like [`in_namespaces`], but runs sequentially, for benchmarks.
pub fn in_namespaces_in_turn(inside: impl AsyncFnOnce()) {
    if !run_if_child(inside) {
        users().into_iter().for_each(|user| run_as(command_as(user), user).unwrap());
    }
}

/// Runs `inside` and returns `true` if this is the re-executed child process.
fn run_if_child(inside: impl AsyncFnOnce()) -> bool {
    if !reexec::is_child() {
        return false;
    }
    // Keep the test's mounts from propagating to the machine's own mount namespace.
    let private = nix::mount::MsFlags::MS_REC | nix::mount::MsFlags::MS_PRIVATE;
    nix::mount::mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(inside());
    true
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum User {
    Root,
    Ordinary,
}

/// Returns the users as which a test runs.
fn users() -> Vec<User> {
    if test_skip::Capability::Root.probe() { vec![User::Root, User::Ordinary] } else { vec![User::Ordinary] }
}

/// Returns the command that runs the calling test as `user` in new namespaces.
fn command_as(user: User) -> Command {
    let mut child = reexec::command();
    child.current_dir("/");
    // Nobody would see the child's skip, so it must fail instead. The parent checks for what the test needs.
    child.env(test_skip::ALLOWED, "");

    if user == User::Root {
        // SAFETY: The closure only makes a system call between fork and exec.
        unsafe { child.pre_exec(|| Ok(nix::sched::unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)?)) };
    } else if nix::unistd::geteuid().is_root() {
        drop_privileges(&mut child);
        reexec::unshare_as(&mut child, ORDINARY_USER, ORDINARY_USER);
    } else {
        reexec::unshare_as(&mut child, nix::unistd::geteuid().as_raw(), nix::unistd::getegid().as_raw());
    }
    child
}

fn drop_privileges(child: &mut Command) {
    // SAFETY: The closure only makes system calls between fork and exec.
    unsafe {
        child.pre_exec(|| {
            Errno::result(libc::setgroups(0, std::ptr::null()))?;
            Errno::result(libc::setresgid(ORDINARY_USER, ORDINARY_USER, ORDINARY_USER))?;
            Errno::result(libc::setresuid(ORDINARY_USER, ORDINARY_USER, ORDINARY_USER))?;
            // Changing the UID clears the process's dumpable flag, which makes `/proc/self` belong to root. Set the flag
            // again, so that the process can access its own `/proc/self` files.
            Errno::result(libc::prctl(libc::PR_SET_DUMPABLE, 1, 0, 0, 0))?;
            Ok(())
        });
    }
}

/// Runs the calling test as `user`. If it fails, returns its output.
fn run_as(mut command: Command, user: User) -> Result<(), String> {
    let who = if user == User::Root { "root" } else { "an ordinary user" };

    // The child can't delete a directory in which it has pinned a namespace, but that mount ends with the child.
    let scratch = tempfile::tempdir().unwrap();
    std::fs::set_permissions(&scratch, std::fs::Permissions::from_mode(0o1777)).unwrap();
    let output = command.env("TMPDIR", scratch.path()).output().unwrap();

    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        return Err(format!("as {who}:\n{out}{err}"));
    }
    assert!(out.contains("1 passed"), "the test didn't run:\n{out}");

    // Print the measurements that the child process reported.
    err.lines().filter(|line| line.starts_with("measured: ")).for_each(|line| eprintln!("as {who}: {line}"));
    Ok(())
}

/// A process with its own network namespace, standing in for a container.
pub struct Container(Child);

impl Container {
    pub fn start() -> Self {
        let mut command = Command::new("sleep");
        command.arg("1000").stdin(Stdio::null());
        // SAFETY: The closure only makes system calls between fork and exec.
        unsafe {
            command.pre_exec(|| match libc::unshare(libc::CLONE_NEWNET) {
                0 => Ok(()),
                _ => Err(std::io::Error::last_os_error()),
            });
        }
        Self(command.spawn().unwrap())
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    pub fn namespace(&self) -> PathBuf {
        format!("/proc/{}/ns/net", self.pid()).into()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `f` in a network namespace. A socket stays in the namespace in which it was created.
pub fn within<T: Send>(namespace: &Path, f: impl FnOnce() -> T + Send) -> T {
    let file = std::fs::File::open(namespace).unwrap();
    std::thread::scope(|scope| {
        let run = || {
            setns(&file, CloneFlags::CLONE_NEWNET).unwrap();
            f()
        };
        scope.spawn(run).join().unwrap()
    })
}

/// Polls until the condition holds, and panics on timeout.
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out after {TIMEOUT:?} waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The step at which an echo or a ping failed.
#[derive(Debug, thiserror::Error)]
pub enum EchoError {
    #[error("bind: {0}")]
    Bind(#[source] std::io::Error),
    #[error("connect: {0}")]
    Connect(#[source] std::io::Error),
    #[error("send: {0}")]
    Send(#[source] std::io::Error),
    #[error("at the server: {0}")]
    Server(#[source] std::io::Error),
    #[error("receive the answer: {0}")]
    Receive(#[source] std::io::Error),
    #[error("sent {sent} bytes but received {received}")]
    Length { sent: usize, received: usize },
}

/// Echoes a short message over TCP.
pub fn tcp_echo(server: &Path, client: &Path, at: IpAddr) -> Result<(), EchoError> {
    let listener = within(server, || TcpListener::bind((at, 0))).map_err(EchoError::Bind)?;
    let address = listener.local_addr().unwrap();
    let answering = std::thread::spawn(move || {
        let Ok((mut stream, _)) = listener.accept() else { return };
        let mut line = [0; 5];
        if stream.read_exact(&mut line).is_ok() {
            let _ = stream.write_all(&line);
        }
    });

    let result = within(client, || {
        let mut stream = TcpStream::connect_timeout(&address, TIMEOUT).map_err(EchoError::Connect)?;
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(b"hello").map_err(EchoError::Send)?;
        stream.read_exact(&mut [0; 5]).map_err(EchoError::Receive)
    });

    if result.is_err() {
        // Unblock the server thread, which is still waiting in `accept`.
        let _ = within(server, || TcpStream::connect_timeout(&address, Duration::from_secs(1)));
    }
    let _ = answering.join();
    result
}

/// A TCP server that replies with a fixed word and the client's address. It stops when dropped.
pub struct Server(std::sync::Arc<std::sync::atomic::AtomicBool>, Option<std::thread::JoinHandle<()>>);

impl Server {
    pub fn start(namespace: &Path, port: u16, word: &'static str) -> Self {
        let listener = within(namespace, || TcpListener::bind(("::", port)).unwrap());
        listener.set_nonblocking(true).unwrap();
        let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let stopping = stop.clone();
        let thread = std::thread::spawn(move || {
            while !stopping.load(std::sync::atomic::Ordering::Relaxed) {
                match listener.accept() {
                    Ok((mut stream, from)) => drop(write!(stream, "{word} {}", from.ip().to_canonical())),
                    Err(_) => std::thread::sleep(Duration::from_millis(1)),
                }
            }
        });
        Self(stop, Some(thread))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.0.store(true, std::sync::atomic::Ordering::Relaxed);
        let _ = self.1.take().map(std::thread::JoinHandle::join);
    }
}

/// Connects to a [`Server`]. Returns the word that the server replied with, and the client address that the server saw.
pub fn ask(client: &Path, at: SocketAddr) -> std::io::Result<(String, IpAddr)> {
    within(client, || {
        let mut stream = TcpStream::connect_timeout(&at, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        let (word, from) = text.split_once(' ').ok_or_else(|| std::io::Error::other(format!("answer {text:?}")))?;
        Ok((word.to_owned(), from.parse().map_err(std::io::Error::other)?))
    })
}

/// Echoes a UDP datagram of the given size, with fragmentation disabled.
pub fn udp_echo(server: &Path, client: &Path, at: IpAddr, bytes: usize) -> Result<(), EchoError> {
    let answering = within(server, || UdpSocket::bind((at, 0))).map_err(EchoError::Bind)?;
    answering.set_read_timeout(Some(TIMEOUT)).unwrap();
    let address = answering.local_addr().unwrap();

    let any: SocketAddr = if at.is_ipv4() { "0.0.0.0:0".parse().unwrap() } else { "[::]:0".parse().unwrap() };
    let asking = within(client, || UdpSocket::bind(any)).map_err(EchoError::Bind)?;
    asking.set_read_timeout(Some(TIMEOUT)).unwrap();

    // Forbid fragmentation in both directions.
    for socket in [&answering, &asking] {
        let (level, name, value) = match at {
            IpAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_DO),
            IpAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IP_PMTUDISC_DO),
        };
        // SAFETY: The value is an int that outlives the call.
        let done = unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), 4) };
        assert_eq!(done, 0);
    }

    let message = vec![7; bytes];
    let mut buffer = vec![0; 65536];
    asking.send_to(&message, address).map_err(EchoError::Send)?;
    let (size, from) = answering.recv_from(&mut buffer).map_err(EchoError::Server)?;
    answering.send_to(&buffer[..size], from).map_err(EchoError::Server)?;
    let received = asking.recv(&mut buffer).map_err(EchoError::Receive)?;
    if received == bytes { Ok(()) } else { Err(EchoError::Length { sent: bytes, received }) }
}

/// Sends one ping and waits for the reply.
pub fn ping(client: &Path, to: IpAddr) -> Result<(), EchoError> {
    ping_within(client, to, TIMEOUT)
}

/// Returns whether a ping goes unanswered for 100 ms.
pub fn is_silent(client: &Path, to: IpAddr) -> bool {
    ping_within(client, to, Duration::from_millis(100)).is_err()
}

fn ping_within(client: &Path, to: IpAddr, limit: Duration) -> Result<(), EchoError> {
    let IpAddr::V4(ip) = to else { panic!("only IPv4 addresses can be pinged") };
    within(client, || {
        // SAFETY: The call takes no pointers.
        let fd = unsafe { libc::socket(libc::AF_INET, libc::SOCK_RAW | libc::SOCK_CLOEXEC, libc::IPPROTO_ICMP) };
        assert!(fd >= 0, "raw socket: {}", std::io::Error::last_os_error());
        // SAFETY: The descriptor was just created, and nothing else owns it. `UdpSocket` only makes calls that work on
        // any datagram socket.
        let socket = UdpSocket::from(unsafe { OwnedFd::from_raw_fd(fd) });
        socket.set_read_timeout(Some(limit)).unwrap();

        // An ICMP echo request: type 8, code 0, checksum, identifier 1, sequence number 1.
        let request = [8, 0, 0xf7, 0xfd, 0, 1, 0, 1];
        socket.send_to(&request, (ip, 0)).map_err(EchoError::Send)?;

        // Wait for an echo reply, which has type 0 right after the IP header.
        let mut packet = [0; 200];
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            let (size, from) = socket.recv_from(&mut packet).map_err(EchoError::Receive)?;
            let header = usize::from(packet[0] & 15) * 4;
            if from.ip() == to && size > header && packet[header] == 0 {
                return Ok(());
            }
        }
        Err(EchoError::Receive(std::io::ErrorKind::TimedOut.into()))
    })
}

/// A packet capture on one interface.
pub struct Capture(OwnedFd);

impl Capture {
    pub fn on(namespace: &Path, interface: &str) -> Self {
        within(namespace, || {
            // SAFETY: These are plain system calls whose arguments outlive them.
            unsafe {
                let all = (libc::ETH_P_ALL as u16).to_be();
                let kind = libc::SOCK_DGRAM | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
                let fd = libc::socket(libc::AF_PACKET, kind, i32::from(all));
                assert!(fd >= 0, "packet socket: {}", std::io::Error::last_os_error());

                let mut address: libc::sockaddr_ll = std::mem::zeroed();
                address.sll_family = libc::AF_PACKET as u16;
                address.sll_protocol = all;
                let name = std::ffi::CString::new(interface).unwrap();
                address.sll_ifindex = libc::if_nametoindex(name.as_ptr()).cast_signed();
                let size = size_of::<libc::sockaddr_ll>() as u32;
                assert_eq!(libc::bind(fd, (&raw const address).cast(), size), 0);
                Self(OwnedFd::from_raw_fd(fd))
            }
        })
    }

    /// Returns the IP packets captured since the last call.
    pub fn packets(&self) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        let mut packet = [0; 2048];
        // SAFETY: The buffer outlives the call, and its length is passed with it.
        while let size @ 1.. = unsafe { libc::recv(self.0.as_raw_fd(), packet.as_mut_ptr().cast(), packet.len(), 0) } {
            found.push(packet[..size.cast_unsigned()].to_vec());
        }
        found
    }

    /// Drains the capture and returns the number of IPv4 UDP packets to this port.
    pub fn udp_to(&self, port: u16) -> usize {
        let is_one = |packet: &Vec<u8>| {
            let header = usize::from(packet[0] & 15) * 4;
            packet.get(header + 2..header + 4) == Some(&port.to_be_bytes()) && protocol(packet) == Some(17)
        };
        self.packets().iter().filter(|packet| is_one(packet)).count()
    }
}

/// Returns the protocol number of an IPv4 packet, such as 17 for UDP or 50 for ESP.
pub fn protocol(packet: &[u8]) -> Option<u8> {
    packet.get(9).copied().filter(|_| packet[0] >> 4 == 4)
}
