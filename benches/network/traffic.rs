//! Generates traffic between two network namespaces: a single stream at full speed, or short connections at the maximum
//! rate. The traffic comes from the benchmark's own threads, so our engine and Docker Engine are measured with the same
//! load generator.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, CpuSet, sched_setaffinity, setns, unshare};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeVal;
use nix::unistd::Pid;

use crate::common::{BenchResult, cpu_time};

/// The timeout for socket operations.
const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of each read and write on a stream.
const BLOCK: usize = 256 * 1024;
/// How long the throughput of a TCP stream is measured.
const STREAM: Duration = Duration::from_millis(400);
/// The number of concurrent clients, and of server threads.
const CLIENTS: usize = 4;
/// The number of connections per client in one run.
const CONNECTIONS: usize = 300;
const REQUEST: &[u8] = b"GET / HTTP/1.0\r\nHost: task\r\nUser-Agent: bench\r\n\r\n";
/// The size of a response in bytes, including headers.
const RESPONSE_SIZE: usize = 1024;
/// A network namespace.
pub struct NetNs(File);

impl NetNs {
    /// Opens the network namespace of the process with this PID.
    pub fn of(process: u32) -> BenchResult<Self> {
        Self::at(Path::new(&format!("/proc/{process}/ns/net")))
    }

    /// Opens the network namespace at a path.
    pub fn at(file: &Path) -> BenchResult<Self> {
        Ok(Self(File::open(file).map_err(|error| format!("{}: {error}", file.display()))?))
    }

    /// Creates a namespace that exists until this value is dropped.
    pub fn new() -> BenchResult<Self> {
        let thread = std::thread::spawn(|| -> io::Result<File> {
            unshare(CloneFlags::CLONE_NEWNET)?;
            File::open("/proc/thread-self/ns/net")
        });
        Ok(Self(thread.join().map_err(|_| "a thread panicked")??))
    }

    /// Returns the namespace's file.
    pub fn file(&self) -> &File {
        &self.0
    }

    /// Runs `f` on a new thread inside the namespace. Any socket that `f` creates stays in that namespace.
    pub fn run<T: Send>(&self, f: impl FnOnce() -> T + Send) -> BenchResult<T> {
        std::thread::scope(|scope| {
            let inside = scope.spawn(|| -> nix::Result<T> {
                setns(&self.0, CloneFlags::CLONE_NEWNET)?;
                Ok(f())
            });
            Ok(inside.join().map_err(|_| "a thread panicked")??)
        })
    }

    fn listen(&self, port: u16) -> BenchResult<TcpListener> {
        let listener = self.run(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))?;
        Ok(listener.map_err(|error| format!("listen on port {port}: {error}"))?)
    }
}

/// A measured rate.
#[derive(Debug, Clone, Copy)]
pub struct Rate {
    /// The rate per second of wall-clock time.
    pub per_wall_second: f64,
    /// The rate per second of CPU time, counting the CPU time of the client, the server and the kernel's packet
    /// processing. Unlike the wall-clock rate, this rate stays meaningful on a busy machine.
    pub per_cpu_second: f64,
}

impl Rate {
    fn of(count: f64, began: Instant, before: f64) -> Self {
        Self {
            per_wall_second: count / began.elapsed().as_secs_f64(),
            per_cpu_second: count / (cpu_seconds() - before),
        }
    }
}

/// Returns the combined CPU time of this process and the `ksoftirqd` threads, in seconds. The threads are included
/// because the kernel sometimes defers this process's packet processing to them.
fn cpu_seconds() -> f64 {
    let seconds = |time: TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
    let process =
        getrusage(UsageWho::RUSAGE_SELF).map_or(0.0, |usage| seconds(usage.user_time()) + seconds(usage.system_time()));
    process + kernel_threads()
}

fn kernel_threads() -> f64 {
    // Kernel threads have low PIDs, so only look at PIDs with up to three digits.
    let low = |entry: &std::fs::DirEntry| entry.file_name().len() <= 3;
    let is_ksoftirqd = |entry: &std::fs::DirEntry| {
        std::fs::read(entry.path().join("comm")).is_ok_and(|name| name.starts_with(b"ksoftirqd/"))
    };
    let all = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter(low).filter(is_ksoftirqd).filter_map(|entry| cpu_time(entry.path())).sum()
}

/// Pins the calling thread to one CPU, so that the two network paths being compared are measured on the same CPUs.
fn pin_to_cpu(number: usize) {
    let mut set = CpuSet::new();
    if set.set(number).is_ok() {
        // This fails harmlessly if only one CPU is available.
        let _ = sched_setaffinity(Pid::from_raw(0), &set);
    }
}

fn accept(listener: &TcpListener) -> io::Result<TcpStream> {
    let timeout = PollTimeout::try_from(IO_TIMEOUT).unwrap_or(PollTimeout::ZERO);
    if poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], timeout)? == 0 {
        return Err(io::Error::new(io::ErrorKind::TimedOut, "no client connected"));
    }
    let (stream, _) = listener.accept()?;
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    Ok(stream)
}

/// A path from a client in one namespace to a server in another.
pub struct Route<'a> {
    /// The server's namespace.
    pub server: &'a NetNs,
    /// The port that the server listens on.
    pub port: u16,
    /// The client's namespace.
    pub client: &'a NetNs,
    /// The address that the client connects to.
    pub to: SocketAddr,
}

impl<'a> Route<'a> {
    /// Creates a network path on which the client connects to the same port that the server listens on.
    pub fn new(server: &'a NetNs, client: &'a NetNs, to: IpAddr, port: u16) -> Self {
        Self { server, port, client, to: SocketAddr::new(to, port) }
    }

    fn connect(&self) -> BenchResult<TcpStream> {
        let stream = self.client.run(|| TcpStream::connect_timeout(&self.to, IO_TIMEOUT))?;
        let stream = stream.map_err(|error| format!("connect to {}: {error}", self.to))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        Ok(stream)
    }

    /// Measures the throughput of one stream in bits per second.
    pub fn stream(&self) -> BenchResult<Rate> {
        let listener = self.server.listen(self.port)?;
        std::thread::scope(|scope| {
            let reading = scope.spawn(|| receive_stream(&listener));

            let mut stream = self.connect()?;
            let writing = scope.spawn(move || send_stream(&mut stream));

            writing.join().map_err(|_| "a thread panicked")??;
            Ok(reading.join().map_err(|_| "a thread panicked")??)
        })
    }

    /// Measures short HTTP connections per second. Each one connects, sends a request, reads the whole response and
    /// closes.
    pub fn connections(&self) -> BenchResult<Rate> {
        let listener = Arc::new(self.server.listen(self.port)?);
        listener.set_nonblocking(true)?;
        let stop = Arc::new(AtomicBool::new(false));
        let servers: Vec<_> = (0..CLIENTS)
            .map(|_| {
                let listener = Arc::clone(&listener);
                let stop = Arc::clone(&stop);
                std::thread::spawn(move || serve(&listener, &stop))
            })
            .collect();

        let began = Instant::now();
        let cpu_before = cpu_seconds();
        let outcome: BenchResult<Vec<()>> = std::thread::scope(|scope| {
            let run_client = || -> BenchResult<()> { self.client.run_here(|| send_requests(self.to, CONNECTIONS)) };
            let threads: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(run_client)).collect();
            threads.into_iter().map(|thread| thread.join().map_err(|_| "a thread panicked")?).collect()
        });
        let rate = Rate::of((CLIENTS * CONNECTIONS) as f64, began, cpu_before);

        // Stop the servers even if a client failed.
        stop.store(true, Ordering::Relaxed);
        for server in servers {
            server.join().map_err(|_| "a thread panicked")??;
        }
        outcome.map(|_| rate)
    }
}

/// Accepts one connection, reads it to the end, and returns its rate in bits per second.
fn receive_stream(listener: &TcpListener) -> io::Result<Rate> {
    pin_to_cpu(1);
    let mut stream = accept(listener)?;
    let mut buffer = vec![0; BLOCK];
    let mut total_bytes = 0;

    let began = Instant::now();
    let cpu_before = cpu_seconds();
    loop {
        match stream.read(&mut buffer)? {
            0 => break,
            size => total_bytes += size,
        }
    }
    Ok(Rate::of(total_bytes as f64 * 8.0, began, cpu_before))
}

/// Writes as fast as possible for the duration [`STREAM`].
fn send_stream(stream: &mut TcpStream) -> io::Result<()> {
    pin_to_cpu(0);
    let block = vec![0; BLOCK];
    let began = Instant::now();
    while began.elapsed() < STREAM {
        stream.write_all(&block)?;
    }
    Ok(())
}

impl NetNs {
    /// Moves the calling thread into the namespace permanently and runs `f`.
    fn run_here<T>(&self, f: impl FnOnce() -> io::Result<T>) -> BenchResult<T> {
        setns(&self.0, CloneFlags::CLONE_NEWNET)?;
        Ok(f()?)
    }
}

fn send_requests(to: SocketAddr, times: usize) -> io::Result<()> {
    let mut buffer = [0; 2 * RESPONSE_SIZE];
    for _ in 0..times {
        let mut stream = TcpStream::connect_timeout(&to, IO_TIMEOUT)?;
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.write_all(REQUEST)?;
        let mut size = 0;
        while let more @ 1.. = stream.read(&mut buffer)? {
            size += more;
        }
        if size != RESPONSE_SIZE {
            return Err(io::Error::other(format!("{to} sent {size} bytes instead of {RESPONSE_SIZE}")));
        }
    }
    Ok(())
}

fn serve(listener: &TcpListener, stop: &AtomicBool) -> io::Result<()> {
    const HEADER_SIZE: usize = 40;
    let mut page = format!("HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n", RESPONSE_SIZE - HEADER_SIZE).into_bytes();
    page.resize(RESPONSE_SIZE, b'.');
    let timeout = PollTimeout::from(10u8);

    while !stop.load(Ordering::Relaxed) {
        poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], timeout)?;
        let mut stream = match listener.accept() {
            Ok((stream, _)) => stream,
            // Another server thread accepted the connection first.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error),
        };

        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        let mut request = [0; REQUEST.len()];
        stream.read_exact(&mut request)?;
        stream.write_all(&page)?;
    }
    Ok(())
}

/// Measurements of two network paths: the path under test and a baseline. The paths are measured alternately, so that
/// background load affects both equally.
pub struct Comparison {
    subject: Vec<Rate>,
    baseline: Vec<Rate>,
}

impl Comparison {
    /// Measures `count` rounds after one warm-up round.
    pub fn rounds(
        count: usize,
        subject: impl Fn() -> BenchResult<Rate>,
        baseline: impl Fn() -> BenchResult<Rate>,
    ) -> BenchResult<Self> {
        subject()?;
        baseline()?;
        let mut compared = Self { subject: Vec::new(), baseline: Vec::new() };
        for _ in 0..count {
            compared.subject.push(subject()?);
            compared.baseline.push(baseline()?);
        }
        Ok(compared)
    }

    /// Returns, for each round, the rate of the path under test divided by the rate of the baseline path.
    pub fn ratios(&self, metric: fn(&Rate) -> f64) -> Vec<f64> {
        self.subject.iter().zip(&self.baseline).map(|(subject, baseline)| metric(subject) / metric(baseline)).collect()
    }

    /// Returns the rate of the path under test in each round.
    pub fn subject_rates(&self, metric: fn(&Rate) -> f64) -> Vec<f64> {
        self.subject.iter().map(metric).collect()
    }

    /// Returns the baseline's rate in each round.
    pub fn baseline_rates(&self, metric: fn(&Rate) -> f64) -> Vec<f64> {
        self.baseline.iter().map(metric).collect()
    }
}
