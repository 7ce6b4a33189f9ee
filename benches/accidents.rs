//! `cargo bench --bench accidents`, as root: measures how a lab with 2 GiB of memory responds to `--replicas 100000`.
//!
//! With `-- --minutes=N`, it prints the daemons' memory under a crash loop and a log flood instead.

mod common;

use std::thread::sleep;
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, Cluster, TIMEOUT, daemon_memory};

/// The number of tasks that one service may run on five nodes.
const SERVICE_LIMIT: u64 = 400;

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }

    let (cluster, _) = Cluster::strict()?;
    match std::env::args().find_map(|arg| arg.strip_prefix("--minutes=").map(str::parse)) {
        Some(minutes) => crash_loop(&cluster, minutes?),
        None => typo(&cluster),
    }
}

/// Measures how responsive the swarm stays when a typo asks for 100,000 replicas, and how fast it removes them.
fn typo(cluster: &Cluster) -> BenchResult<()> {
    // Without a grace period, the removal measures the lab instead of a program that ignores SIGTERM.
    create(cluster, "--name typo --replicas 100000 --stop-grace-period 0s", "exec sleep 600")?;
    let while_starting = slowest_list_until(cluster, || {
        Ok(cluster.get("/services?status=true")?[0]["ServiceStatus"]["RunningTasks"] == SERVICE_LIMIT)
    })?;

    let removed = Instant::now();
    cluster.docker(&["service", "rm", "typo"])?;
    let while_stopping = slowest_list_until(cluster, || Ok(cluster.get("/tasks")?[0].is_null()))?;

    let figure =
        |label, time: Duration, goal| Figure::new(label, "s", vec![time.as_secs_f64()]).goal(Goal::AtMost(goal));
    let figures = [
        figure("slowest `service ls` while starting", while_starting, 1.0),
        figure("slowest `service ls` while stopping", while_stopping, 1.0),
        figure("from `service rm` until all tasks are gone", removed.elapsed(), 5.0),
    ];
    report("one run", "accidents.json", &figures, &[])
}

/// Repeats `docker service ls` until `done`, and returns its longest duration.
fn slowest_list_until(cluster: &Cluster, done: impl Fn() -> BenchResult<bool>) -> BenchResult<Duration> {
    let deadline = Instant::now() + TIMEOUT;
    let mut slowest = Duration::ZERO;
    while Instant::now() < deadline {
        let began = Instant::now();
        cluster.docker(&["service", "ls"])?;
        slowest = slowest.max(began.elapsed());

        if done()? {
            return Ok(slowest);
        }
        sleep(Duration::from_millis(250));
    }
    Err("timed out waiting for the service's tasks".into())
}

fn crash_loop(cluster: &Cluster, minutes: u32) -> BenchResult<()> {
    cluster.docker(&["network", "create", "-d", "overlay", "shop"])?;
    create(cluster, "--network shop --replicas 2 --restart-delay 1s", "seq 500; exit 1")?;
    create(cluster, "--replicas 2", "while :; do seq 2000; sleep 1; done")?;

    for minute in 1..=minutes {
        sleep(Duration::from_secs(60));
        let mut sizes = daemon_memory(&cluster.name);
        sizes.retain(|size| *size > 0.0);
        println!("minute {minute}: {sizes:.1?} MiB");
    }
    Ok(())
}

fn create(cluster: &Cluster, options: &str, script: &str) -> BenchResult<()> {
    let mut args = vec!["service", "create", "-d"];
    args.extend(options.split(' '));
    args.extend(["swarmlab/tools:1.0", "sh", "-c", script]);
    cluster.docker(&args)
}
