//! `cargo bench --bench managers`: write latency with three managers, and failover time after the leader dies. Compared
//! with Docker Engine if possible (requires root and `dockerd`).
//!
//! Each write creates a one-byte config through a manager's Docker API, and is acknowledged once two managers have it
//! on disk. Elections use Docker's default timeouts, and also the shorter ones of chapter 11's cluster.

mod common;

use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, RUNS, run_parallel};
use common::{BenchResult, Cluster, SWARMLAB, TIMEOUT, socket, write_to};

/// The number of writes per measurement, and the number of clients in the concurrent one.
const WRITES: usize = 200;
const CLIENTS: usize = 20;

fn one(socket: &str, name: &str) -> BenchResult<Duration> {
    let began = Instant::now();
    let done = write_to(&mut UnixStream::connect(socket)?, name)?;
    if done { Ok(began.elapsed()) } else { Err(format!("{name} was refused").into()) }
}

/// Runs writes from `clients` concurrent clients. Returns the sorted latencies in milliseconds and the writes per
/// second.
fn writes(socket: &str, clients: usize) -> BenchResult<(Vec<f64>, f64)> {
    let began = Instant::now();
    let client = |client: usize| -> BenchResult<Vec<Duration>> {
        (0..WRITES / clients).map(|n| one(socket, &format!("{client}-of-{clients}-{n}"))).collect()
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
fn without_leader(cluster: &Cluster) -> BenchResult<Duration> {
    let cut = Command::new(SWARMLAB).args(["fault", "kill", "manager1", "--cluster", &cluster.name]).output()?;
    if !cut.status.success() {
        return Err(String::from_utf8_lossy(&cut.stderr).into_owned().into());
    }
    let began = Instant::now();
    for attempt in 0.. {
        if cluster.write("manager2", &format!("after-{attempt}")).unwrap_or(false) {
            break;
        }
        if began.elapsed() > TIMEOUT {
            return Err("nobody leads".into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(began.elapsed())
}

fn measure(engine: &'static str) -> BenchResult<Vec<Figure>> {
    let mut half = Figure::new("a write, half of them", "ms", Vec::new());
    let mut most = Figure::new("a write, 99 of 100", "ms", Vec::new());
    let mut many = Figure::new("writes in a second by 20 clients", "", Vec::new());
    let mut half_of_many = Figure::new("one of these, half of them", "ms", Vec::new());
    let mut most_of_many = Figure::new("one of these, 99 of 100", "ms", Vec::new());
    let mut next = Figure::new("from the leader's death to the next write", "s", Vec::new());
    let mut soon = Figure::new("the same in a lab's cluster", "s", Vec::new()).goal(Goal::AtMost(1.0));
    for _ in 0..RUNS {
        let (cluster, _) = Cluster::of(engine, false, 3, 0)?;
        let manager = socket(&cluster.name, "manager1")?;
        let (times, _) = writes(&manager, 1)?;
        half.values.extend(times.get(WRITES / 2));
        most.values.extend(times.get(WRITES * 99 / 100));
        let (times, rate) = writes(&manager, CLIENTS)?;
        many.values.push(rate);
        half_of_many.values.extend(times.get(WRITES / 2));
        most_of_many.values.extend(times.get(WRITES * 99 / 100));
        next.values.push(without_leader(&cluster)?.as_secs_f64());
        drop(cluster);
        if engine == "embedded" {
            soon.values.push(without_leader(&Cluster::with_fast_elections(engine)?.0)?.as_secs_f64());
        }
    }
    Ok(vec![half, most, many, half_of_many, most_of_many, next, soon])
}

fn main() -> BenchResult<()> {
    run_parallel("managers.json", measure)
}
