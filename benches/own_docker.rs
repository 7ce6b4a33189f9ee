//! `cargo bench --features docker --bench own_docker`: measures the time to boot a five-node swarm whose nodes are
//! containers in the learner's own Docker. The baseline is the time to start five idle containers. Requires a running
//! Docker daemon and its CLI.

mod common;

use std::process::Command;
use std::time::Instant;

use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, Cluster, NODES};

const ROUNDS: usize = 7;

fn docker(args: &[&str]) -> BenchResult<String> {
    let output = Command::new("docker").args(args).output()?;
    if !output.status.success() {
        return Err(format!("docker {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Starts five containers concurrently, and returns how many seconds that took. The node image contains no programs, so
/// the host's `/usr` is mounted to give the containers a `sleep` command.
fn time_idle_containers(image: &str) -> BenchResult<f64> {
    let run = || docker(&["run", "--detach", "--rm", "--volume", "/usr:/usr:ro", image, "sleep", "60"]);
    let began = Instant::now();
    let started = std::thread::scope(|scope| NODES.map(|_| scope.spawn(run)).map(|thread| thread.join()));
    let took = began.elapsed().as_secs_f64();
    for id in started {
        docker(&["rm", "--force", &id.map_err(|_| "a thread panicked")??])?;
    }
    Ok(took)
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let mut nodes = Vec::new();
    let mut containers = Vec::new();
    for _ in 0..ROUNDS {
        nodes.push(Cluster::up("docker", true)?.1.as_secs_f64());
        let images = docker(&["images", "--quiet", "swarmlab/machine"])?;
        containers.push(time_idle_containers(images.lines().next().ok_or("no swarmlab/machine image found")?)?);
    }
    let ratios = nodes.iter().zip(&containers).map(|(nodes, containers)| nodes / containers).collect();
    let figures = [
        Figure::new("five nodes booted and joined", "s", nodes),
        Figure::new("five containers started", "s", containers),
        Figure::new("ratio of nodes to containers", "times", ratios).goal(Goal::AtMost(2.0)),
    ];
    report("--engine docker", "own_docker.json", &figures, &[])
}
