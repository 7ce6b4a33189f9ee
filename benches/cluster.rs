//! `cargo bench --bench cluster`: benchmarks whole clusters with our engine. The same run also measures Docker Engine
//! if you start it as root with `tests/oracle/with-docker`.
//!
//! Both engines are measured from outside, through the CLI and the Docker API. The timed operations are booting and
//! joining five nodes, starting 10 and 50 tasks, replacing those 50 tasks, and deploying a stack. Memory is measured
//! for an idle node and for a container's shim. The CPU usage of an idle `swarmlab console` is measured for our engine
//! only.
//!
//! Prints a table and one line of JSON per figure, and writes the figures to `target/bench/cluster.json`. The scheduler
//! is benchmarked in `crates/swarm-manager/benches/scheduler.rs`, and networking in `network.rs`.
//!
//! Our engine has the lab images built in, but Docker Engine has to load them. To keep the comparison fair, loading is
//! left out of Docker Engine's boot time: the images are packed during an unmeasured boot, and loaded after each
//! measured boot. The memory figures count the private memory (the memory that is freed on exit) of the cluster's
//! processes.
#![allow(clippy::disallowed_methods)]

mod common;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, RUNS, run_parallel};
use common::{BenchResult, Cluster, SWARMLAB, cpu_time, node_memory, shim_memory};

const IDLE_AFTER: Duration = Duration::from_secs(5);

/// Creates a service and returns the time until all of its tasks are running.
fn tasks(cluster: &Cluster, name: &str, replicas: usize) -> BenchResult<Duration> {
    let began = Instant::now();
    let count = replicas.to_string();
    let image = "swarmlab/tools:1.0";
    let create = ["service", "create", "-d", "--name", name, "--replicas", &count, "--stop-grace-period", "0s"];
    cluster.docker(&[&create[..], &[image, "sleep", "infinity"]].concat())?;
    cluster.until_running(name, replicas)?;
    Ok(began.elapsed())
}

/// Returns the time to replace all tasks of a service, ten at a time with no delay.
fn update(cluster: &Cluster, name: &str, replicas: usize) -> BenchResult<Duration> {
    let began = Instant::now();
    let pace = ["--update-parallelism", "10", "--update-delay", "0s", "--update-monitor", "100ms"];
    cluster.docker(&[&["service", "update", "-d"][..], &pace, &["--env-add", "VERSION=2", name]].concat())?;
    cluster.until(name, replicas, |task| {
        let env = task.pointer("/Spec/ContainerSpec/Env").and_then(|env| env.as_array());
        env.is_some_and(|env| env.iter().any(|var| var == "VERSION=2"))
    })?;
    Ok(began.elapsed())
}

/// Deploys a stack and returns the time until all of its services are running.
fn stack(cluster: &Cluster, services: usize) -> BenchResult<Duration> {
    let service = |n: usize| {
        format!("  part{n}:\n    image: swarmlab/tools:1.0\n    command: sleep infinity\n    stop_grace_period: 0s\n")
    };
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, format!("services:\n{}", (1..=services).map(service).collect::<String>()))?;

    let began = Instant::now();
    cluster.docker(&["stack", "deploy", "-d", "-c", &file.path().display().to_string(), "shop"])?;
    for n in 1..=services {
        cluster.until_running(&format!("shop_part{n}"), 1)?;
    }
    Ok(began.elapsed())
}

/// Returns the CPU usage of `swarmlab console`, in percent of one CPU, while its web page shows an idle cluster.
fn console(cluster: &Cluster) -> BenchResult<f64> {
    let mut console = Command::new(&*SWARMLAB)
        .args(["console", &cluster.name, "--port", "0"])
        .env_remove("DOCKER_HOST")
        .stdout(Stdio::piped())
        .spawn()?;

    let measured = watch_console(&mut console);
    console.kill()?;
    console.wait()?;
    measured
}

/// Connects to a running console as its page does, and returns the percentage of a CPU that it uses.
fn watch_console(console: &mut std::process::Child) -> BenchResult<f64> {
    const WARM_UP: Duration = Duration::from_secs(10);
    const MEASUREMENT: Duration = Duration::from_secs(20);

    let lines = BufReader::new(console.stdout.take().ok_or("no output")?).lines();
    let address = lines.map_while(Result::ok).find_map(|line| Some(line.split_once("http://")?.1.to_owned()));
    let address = address.ok_or("the console printed no address")?;
    let (host, path) = address.split_once('/').ok_or("the address has no path")?;

    let mut page = TcpStream::connect(host)?;
    write!(page, "GET /{path}live HTTP/1.1\r\nHost: {host}\r\n\r\n")?;
    std::thread::spawn(move || std::io::copy(&mut page, &mut std::io::sink()));

    let cpu_seconds = || cpu_time(format!("/proc/{}", console.id()).into()).ok_or("the console has exited");
    std::thread::sleep(WARM_UP);
    let before = cpu_seconds()?;
    std::thread::sleep(MEASUREMENT);
    Ok((cpu_seconds()? - before) / MEASUREMENT.as_secs_f64() * 100.0)
}

fn measure(engine: &'static str) -> BenchResult<Vec<Figure>> {
    let mut boot = Figure::new("five nodes booted and joined", "s", Vec::new());
    let mut ten_tasks = Figure::new("10 tasks running", "s", Vec::new());
    let mut fifty_tasks = Figure::new("50 more tasks running", "s", Vec::new());
    let mut rolling = Figure::new("50 tasks replaced, 10 at a time", "s", Vec::new());
    let mut application = Figure::new("a stack of 20 services running", "s", Vec::new());
    let mut idle_console = Figure::new("CPU usage of an idle console", "%", Vec::new()).goal(Goal::AtMost(1.0));
    let mut node_mib = Figure::new("memory of an idle node", "MiB", Vec::new());
    let mut shim_mib = Figure::new("memory of a container's shim", "MiB", Vec::new());

    Cluster::pack_images(engine)?;
    for _ in 0..RUNS {
        let (cluster, took) = Cluster::up(engine, false)?;
        boot.values.push(took.as_secs_f64());

        // Wait for the daemons to release the memory that they needed at startup.
        std::thread::sleep(IDLE_AFTER);
        node_mib.values.extend(node_memory(&cluster.name));

        cluster.load_images()?;
        ten_tasks.values.push(tasks(&cluster, "ten", 10)?.as_secs_f64());
        fifty_tasks.values.push(tasks(&cluster, "fifty", 50)?.as_secs_f64());
        shim_mib.values.extend(shim_memory(&cluster.name));
        rolling.values.push(update(&cluster, "fifty", 50)?.as_secs_f64());
        application.values.push(stack(&cluster, 20)?.as_secs_f64());
        if engine == "embedded" {
            idle_console.values.push(console(&cluster)?);
        }
    }

    let mut figures = vec![boot, ten_tasks, fifty_tasks, rolling, application, idle_console, node_mib, shim_mib];
    if engine == "embedded" {
        figures.push(measure_fifty_nodes(engine)?);
        figures.push(measure_list()?);
    }
    Ok(figures)
}

fn measure_fifty_nodes(engine: &'static str) -> BenchResult<Figure> {
    let mut seconds = Vec::new();
    for _ in 0..RUNS {
        let (_cluster, took) = Cluster::with_nodes(engine, false, 3, 47)?;
        seconds.push(took.as_secs_f64());
    }
    Ok(Figure::new("fifty nodes booted and joined", "s", seconds).goal(Goal::AtMost(3.0)))
}

fn measure_list() -> BenchResult<Figure> {
    let runs = 21;
    let milliseconds = (0..runs).map(|_| Ok(list()?.as_secs_f64() * 1000.0)).collect::<BenchResult<_>>()?;
    Ok(Figure::new("swarmlab list", "ms", milliseconds).goal(Goal::AtMost(20.0)))
}

/// Returns the time to list the built-in book's chapters.
fn list() -> BenchResult<Duration> {
    let began = Instant::now();
    let status = Command::new(&*SWARMLAB).arg("list").current_dir("/").stdout(Stdio::null()).status()?;
    status.success().then(|| began.elapsed()).ok_or_else(|| format!("swarmlab list: {status}").into())
}

fn main() -> BenchResult<()> {
    run_parallel("cluster.json", measure)
}
