//! `cargo bench --bench managers`: measures write latency with three managers, and failover time after the leader dies.
//! Docker Engine is measured too if you start it as root with `tests/oracle/with-docker`.
//!
//! Each write creates a one-byte config through a manager's Docker API, and is acknowledged once two managers have it
//! on disk. Failover is measured both with Docker's default election timeout and with the shorter timeout that chapter
//! 11 of the book uses.

mod common;

use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, RUNS, run_parallel};
use common::{BenchResult, Cluster, SWARMLAB, TIMEOUT, socket, write_to};

/// The number of writes per measurement.
const WRITES: usize = 200;
/// The number of clients in the measurement of concurrent writes.
const CLIENTS: usize = 20;

fn timed_write(socket: &str, name: &str) -> BenchResult<Duration> {
    let began = Instant::now();
    let succeeded = write_to(&mut UnixStream::connect(socket)?, name)?;
    if succeeded { Ok(began.elapsed()) } else { Err(format!("{name} was refused").into()) }
}

/// Runs writes from `clients` concurrent clients. Returns the sorted latencies in milliseconds and the writes per
/// second.
fn writes(socket: &str, clients: usize) -> BenchResult<(Vec<f64>, f64)> {
    let began = Instant::now();
    let client = |client: usize| -> BenchResult<Vec<Duration>> {
        (0..WRITES / clients).map(|n| timed_write(socket, &format!("{client}-of-{clients}-{n}"))).collect()
    };
    let times: Vec<Vec<Duration>> = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..clients).map(|number| scope.spawn(move || client(number))).collect();
        clients.into_iter().map(|client| client.join().map_err(|_| "a client panicked")?).collect::<BenchResult<_>>()
    })?;

    let rate = WRITES as f64 / began.elapsed().as_secs_f64();
    let mut times: Vec<f64> = times.concat().iter().map(|took| took.as_secs_f64() * 1e3).collect();
    times.sort_by(f64::total_cmp);
    Ok((times, rate))
}

/// Returns the time from cutting the leader's power to the next acknowledged write.
fn failover_time(cluster: &Cluster) -> BenchResult<Duration> {
    let cut = Command::new(&*SWARMLAB).args(["fault", "kill", "manager1", "--cluster", &cluster.name]).output()?;
    if !cut.status.success() {
        return Err(String::from_utf8_lossy(&cut.stderr).into_owned().into());
    }
    let began = Instant::now();
    for attempt in 0.. {
        if cluster.write("manager2", &format!("after-{attempt}")).unwrap_or(false) {
            break;
        }
        if began.elapsed() > TIMEOUT {
            return Err("timed out waiting for a new leader".into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(began.elapsed())
}

fn measure(engine: &'static str) -> BenchResult<Vec<Figure>> {
    let mut p50 = Figure::new("write latency, 1 client, p50", "ms", Vec::new());
    let mut p99 = Figure::new("write latency, 1 client, p99", "ms", Vec::new());
    let mut throughput = Figure::new("writes per second, 20 clients", "", Vec::new());
    let mut concurrent_p50 = Figure::new("write latency, 20 clients, p50", "ms", Vec::new());
    let mut concurrent_p99 = Figure::new("write latency, 20 clients, p99", "ms", Vec::new());
    let mut failover = Figure::new("leader failover", "s", Vec::new());
    let mut fast_failover =
        Figure::new("leader failover, 700 ms election timeout", "s", Vec::new()).goal(Goal::AtMost(1.0));

    for _ in 0..RUNS {
        let (cluster, _) = Cluster::with_nodes(engine, false, 3, 0)?;
        let manager = socket(&cluster.name, "manager1")?;

        let (sorted_latencies, _) = writes(&manager, 1)?;
        p50.values.extend(sorted_latencies.get(WRITES / 2));
        p99.values.extend(sorted_latencies.get(WRITES * 99 / 100));

        let (sorted_latencies, rate) = writes(&manager, CLIENTS)?;
        throughput.values.push(rate);
        concurrent_p50.values.extend(sorted_latencies.get(WRITES / 2));
        concurrent_p99.values.extend(sorted_latencies.get(WRITES * 99 / 100));

        failover.values.push(failover_time(&cluster)?.as_secs_f64());
        drop(cluster);
        if engine == "embedded" {
            let (fast_cluster, _) = Cluster::with_fast_elections(engine)?;
            fast_failover.values.push(failover_time(&fast_cluster)?.as_secs_f64());
        }
    }
    Ok(vec![p50, p99, throughput, concurrent_p50, concurrent_p99, failover, fast_failover])
}

fn main() -> BenchResult<()> {
    run_parallel("managers.json", measure)
}
