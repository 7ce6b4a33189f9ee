//! Shared code for the cluster benchmarks: starting a cluster with either engine, and measuring its processes from the
//! host. Reporting is in `report`.
#![allow(clippy::disallowed_methods)]
#![allow(dead_code)]

pub mod book;
pub mod layers;
pub mod report;
pub mod timed;

use std::error::Error;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The path of the binary under test: `SWARMLAB_BIN` if set, as for measuring the shipped binary, or else the one that Cargo built.
pub static SWARMLAB: LazyLock<String> =
    LazyLock::new(|| std::env::var("SWARMLAB_BIN").unwrap_or_else(|_| env!("CARGO_BIN_EXE_swarmlab").into()));
/// The timeout for any cluster operation.
pub const TIMEOUT: Duration = Duration::from_secs(180);
/// The number of attempts to boot a cluster.
const BOOT_ATTEMPTS: usize = 3;
/// The nodes of the default cluster: one manager and four workers.
pub const NODES: [&str; 5] = ["manager1", "worker1", "worker2", "worker3", "worker4"];

/// The result type of the benchmarks.
pub type BenchResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// A running cluster that is taken down when dropped.
pub struct Cluster {
    /// The engine name, such as `embedded` or `dockerd`.
    pub engine: &'static str,
    /// The cluster's name.
    pub name: String,
    /// The path of the first manager's Docker API socket.
    pub socket: String,
}

impl Cluster {
    /// Boots a five-node cluster and returns it with the boot time. If `images` is false, the lab images are not loaded
    /// into Docker Engine.
    pub fn up(engine: &'static str, images: bool) -> BenchResult<(Self, Duration)> {
        Self::with_nodes(engine, images, 1, 4)
    }

    /// Boots five nodes that share 2 GiB of memory. This needs root.
    pub fn strict() -> BenchResult<(Self, Duration)> {
        Self::boot("embedded", true, 1, 4, &["--strict"])
    }

    /// Boots three managers with a shorter election timeout than Docker's.
    pub fn with_fast_elections(engine: &'static str) -> BenchResult<(Self, Duration)> {
        Self::boot(engine, false, 3, 0, &["--election-timeout", "700ms"])
    }

    /// Like [`Cluster::up`], but with the given numbers of managers and workers.
    pub fn with_nodes(
        engine: &'static str,
        images: bool,
        managers: usize,
        workers: usize,
    ) -> BenchResult<(Self, Duration)> {
        Self::boot(engine, images, managers, workers, &[])
    }

    fn boot(
        engine: &'static str,
        images: bool,
        managers: usize,
        workers: usize,
        extra_args: &[&str],
    ) -> BenchResult<(Self, Duration)> {
        let name = format!("bench-{engine}");
        let mut command = Command::new(&*SWARMLAB);
        command.args(["cluster", "up", &name, "--engine", engine]);
        command.args(["--managers", &managers.to_string(), "--workers", &workers.to_string()]);
        command.args(extra_args);
        if !images {
            command.env("SWARMLAB_BENCH_WITHOUT_IMAGES", "1");
        }
        command.stdout(Stdio::null());

        let mut tries = BOOT_ATTEMPTS;
        let took = loop {
            // Remove any cluster that a killed run left behind, or that is still shutting down on a busy machine.
            let _ = Command::new(&*SWARMLAB).args(["cluster", "down", &name]).output();

            let began = Instant::now();
            let up = command.output()?;
            tries -= 1;
            if up.status.success() {
                break began.elapsed();
            }
            if tries == 0 {
                return Err(format!("cluster up: {}", String::from_utf8_lossy(&up.stderr)).into());
            }
        };

        let socket = socket(&name, "manager1")?;
        Ok((Self { engine, name, socket }, took))
    }

    /// Boots a cluster once without measuring the time. Booting also packs the lab images for Docker Engine, so later
    /// boots, which are measured, can skip that work.
    pub fn pack_images(engine: &'static str) -> BenchResult<()> {
        if engine == "embedded" { Ok(()) } else { Self::up(engine, true).map(drop) }
    }

    /// Loads the lab images that [`Cluster::up`] skipped.
    pub fn load_images(&self) -> BenchResult<()> {
        if self.engine == "embedded" {
            return Ok(());
        }
        let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
        let cache = cache.or_else(|| std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache")));
        let folder = cache.ok_or("no HOME")?.join("swarmlab");
        let packed = std::fs::read_dir(folder)?.flatten().map(|entry| entry.path());
        let archive = packed.into_iter().find(|path| path.extension().is_some_and(|end| end == "tar"));
        let archive = archive.ok_or("no packed images")?.display().to_string();
        for node in NODES {
            docker(&socket(&self.name, node)?, &["load", "-q", "-i", &archive])?;
        }
        Ok(())
    }

    /// Sends a GET request to the manager's API and parses the response.
    pub fn get(&self, path: &str) -> BenchResult<serde_json::Value> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        write!(stream, "GET {path} HTTP/1.0\r\nHost: docker\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let body = response.split_once("\r\n\r\n").ok_or("no body")?.1;
        // Neither engine uses chunked encoding for HTTP/1.0. Trim anything around the JSON.
        let start = body.find(['[', '{']).ok_or("no JSON")?;
        Ok(serde_json::from_str(body.get(start..).unwrap_or_default().trim_end())?)
    }

    /// Creates a tiny swarm config through the given manager. Returns whether the write succeeded.
    pub fn write(&self, manager: &str, name: &str) -> BenchResult<bool> {
        let mut stream = UnixStream::connect(socket(&self.name, manager)?)?;
        write_to(&mut stream, name)
    }

    /// Runs `docker ARGS` against the manager.
    pub fn docker(&self, args: &[&str]) -> BenchResult<()> {
        docker(&self.socket, args)
    }

    /// Returns a service's running tasks.
    pub fn running(&self, service: &str) -> BenchResult<Vec<serde_json::Value>> {
        let path = format!("/tasks?filters=%7B%22service%22%3A%5B%22{service}%22%5D%7D");
        let tasks = self.get(&path)?;
        let is_running = |task: &&serde_json::Value| task["Status"]["State"] == "running";
        Ok(tasks.as_array().into_iter().flatten().filter(is_running).cloned().collect())
    }

    /// Waits until a service has `replicas` running tasks, and returns them.
    pub fn until_running(&self, service: &str, replicas: usize) -> BenchResult<Vec<serde_json::Value>> {
        self.until(service, replicas, |_| true)
    }

    /// Like [`Cluster::until_running`], but counts only the tasks that match `wanted`.
    pub fn until(
        &self,
        service: &str,
        replicas: usize,
        wanted: impl Fn(&serde_json::Value) -> bool,
    ) -> BenchResult<Vec<serde_json::Value>> {
        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            let running: Vec<_> = self.running(service)?.into_iter().filter(&wanted).collect();
            if running.len() >= replicas {
                return Ok(running);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(format!("timed out after {TIMEOUT:?} waiting for {replicas} running tasks of {service}").into())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = Command::new(&*SWARMLAB).args(["cluster", "down", &self.name]).output();
    }
}

/// Creates a swarm config, using an open connection to a manager's API. Returns whether the write succeeded.
pub fn write_to(stream: &mut UnixStream, name: &str) -> BenchResult<bool> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let body = format!("{{\"Name\":\"{name}\",\"Data\":\"eA==\"}}");
    let head = "POST /configs/create HTTP/1.0\r\nHost: docker\r\nContent-Type: application/json";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response.split(' ').nth(1) == Some("201"))
}

/// Returns the path of a node's Docker API socket.
pub fn socket(cluster: &str, node: &str) -> BenchResult<String> {
    let env = Command::new(&*SWARMLAB).args(["cluster", "env", cluster, node]).output()?;
    let text = String::from_utf8(env.stdout)?;
    let socket = text.split("unix://").nth(1).ok_or("`cluster env` printed no socket")?;
    let socket = socket.split(['"', '\'', '\n']).next().unwrap_or_default();
    Ok(socket.to_owned())
}

fn docker(socket: &str, args: &[&str]) -> BenchResult<()> {
    let host = format!("unix://{socket}");
    let output = Command::new(&*SWARMLAB).args(["docker", "-H", &host]).args(args).output()?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned().into()) }
}

/// A process on the host.
pub struct Process {
    /// The PID in our PID namespace.
    pub id: u32,
    parent: u32,
    /// The full command line.
    pub command: String,
}

/// Returns all processes in `/proc`.
pub fn processes() -> Vec<Process> {
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| read_process(&entry)).collect()
}

fn read_process(entry: &std::fs::DirEntry) -> Option<Process> {
    let id = entry.file_name().to_str()?.parse().ok()?;
    let command = std::fs::read(entry.path().join("cmdline")).ok()?;
    let command = String::from_utf8_lossy(&command).replace('\0', " ").trim_end().to_owned();

    // The name in parentheses may contain spaces. The state and the parent follow it.
    let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
    let parent = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?;
    Some(Process { id, parent, command })
}

/// Returns the PIDs of the nodes' init processes. The process tree has three levels: a guard process supervises the
/// cluster's sandbox from outside, its only child is the sandbox's first process, and the children of that process are
/// the nodes' init processes.
pub fn node_inits(cluster: &str, all: &[Process]) -> Vec<u32> {
    let end = format!("/{cluster}");
    let ours = |process: &&Process| process.command.contains("sandbox-init") && process.command.ends_with(&end);
    let is_ours = |id: u32| all.iter().filter(ours).any(|process| process.id == id);
    let parent_of = |id: u32| all.iter().find(|process| process.id == id).map_or(0, |process| process.parent);
    all.iter()
        .filter(ours)
        .filter(|process| is_ours(process.parent) && is_ours(parent_of(process.parent)))
        .map(|process| process.id)
        .collect()
}

/// Returns all descendants of a process.
pub fn descendants(top: u32, all: &[Process]) -> Vec<&Process> {
    let children = all.iter().filter(|process| process.parent == top);
    children.flat_map(|child| std::iter::once(child).chain(descendants(child.id, all))).collect()
}

/// Returns the private memory of each node in MiB, summed over all of its processes including init.
pub fn node_memory(cluster: &str) -> Vec<f64> {
    let all = processes();
    let node_total = |init: u32| {
        private_memory(init)
            + descendants(init, &all).into_iter().map(|process| private_memory(process.id)).sum::<f64>()
    };
    node_inits(cluster, &all).into_iter().map(node_total).collect()
}

fn is_shim(process: &Process) -> bool {
    process.command.contains(" shim ") || process.command.contains("containerd-shim")
}

/// Returns the private memory of each container shim in the cluster, in MiB.
pub fn shim_memory(cluster: &str) -> Vec<f64> {
    let all = processes();
    let nodes = node_inits(cluster, &all);
    let inside = nodes.into_iter().flat_map(|init| descendants(init, &all));
    inside.filter(|process| is_shim(process)).map(|process| private_memory(process.id)).collect()
}

/// Returns the private memory of each node's daemons in MiB, excluding shims and containers.
pub fn daemon_memory(cluster: &str) -> Vec<f64> {
    sum_over_daemons(cluster, private_memory)
}

/// Returns the total CPU time of each node's daemons, in seconds.
pub fn daemon_cpu_time(cluster: &str) -> Vec<f64> {
    sum_over_daemons(cluster, |process| cpu_time(Path::new("/proc").join(process.to_string())).unwrap_or_default())
}

fn sum_over_daemons(cluster: &str, measure: impl Fn(u32) -> f64) -> Vec<f64> {
    let all = processes();
    let names = ["node-daemon", "dockerd", "containerd"];
    let is_daemon = |process: &&Process| !is_shim(process) && names.iter().any(|name| process.command.contains(name));
    let node_total =
        |init: u32| descendants(init, &all).into_iter().filter(is_daemon).map(|process| measure(process.id)).sum();
    node_inits(cluster, &all).into_iter().map(node_total).collect()
}

/// Returns the CPU time of a process or thread in seconds, given its directory in `/proc`.
pub fn cpu_time(process: PathBuf) -> Option<f64> {
    /// The number of clock ticks per second, for converting the CPU times in `/proc`. The value is the same on all
    /// current Linux systems.
    const TICKS: f64 = 100.0;
    let stat = std::fs::read_to_string(process.join("stat")).ok()?;
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some((fields.next()?.parse::<f64>().ok()? + fields.next()?.parse::<f64>().ok()?) / TICKS)
}

fn private_memory(process: u32) -> f64 {
    let text = std::fs::read_to_string(format!("/proc/{process}/smaps_rollup")).unwrap_or_default();
    let kib = |field: &str| -> f64 {
        let line = text.lines().find(|line| line.starts_with(field));
        line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).unwrap_or_default()
    };
    (kib("Private_Clean:") + kib("Private_Dirty:")) / 1024.0
}
