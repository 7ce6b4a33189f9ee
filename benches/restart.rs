//! `cargo bench --bench restart`: measures `systemctl restart docker` on nodes without containers. Docker Engine is measured too if
//! you start it as root with `tests/oracle/with-docker`.
//!
//! A restart counts until the node is an active member of its swarm again. The goal is three times the boot of five nodes in the same
//! run. It doesn't apply to the leader of several managers, whose restart includes an election.

mod common;

use std::process::Command;
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, RUNS, run_parallel};
use common::{BenchResult, Cluster, SWARMLAB, TIMEOUT};

/// Runs a command on a node, and returns its output.
fn exec(cluster: &Cluster, node: &str, command: &[&str]) -> BenchResult<String> {
    let output = Command::new(&*SWARMLAB).args(["cluster", "exec", &cluster.name, node]).args(command).output()?;
    if !output.status.success() {
        return Err(format!("{node}: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the seconds that a node takes to restart its daemon and return to the swarm.
fn restart(cluster: &Cluster, node: &str) -> BenchResult<f64> {
    let began = Instant::now();
    exec(cluster, node, &["systemctl", "restart", "docker"])?;

    while exec(cluster, node, &["docker", "info", "--format", "{{.Swarm.LocalNodeState}}"])?.trim() != "active" {
        if began.elapsed() > TIMEOUT {
            return Err(format!("{node} didn't return to the swarm").into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(began.elapsed().as_secs_f64())
}

fn measure(engine: &'static str) -> BenchResult<Vec<Figure>> {
    let mut boot = Figure::new("five nodes booted and joined", "s", Vec::new());
    let mut worker = Figure::new("a worker restarted", "s", Vec::new());
    let mut manager = Figure::new("the only manager restarted", "s", Vec::new());
    for _ in 0..RUNS {
        let (cluster, took) = Cluster::up(engine, false)?;
        boot.values.push(took.as_secs_f64());
        worker.values.push(restart(&cluster, "worker1")?);
        manager.values.push(restart(&cluster, "manager1")?);
    }

    let mut follower = Figure::new("a follower of three managers restarted", "s", Vec::new());
    let mut leader = Figure::new("the leader of three managers restarted", "s", Vec::new());
    for _ in 0..RUNS {
        let (cluster, _) = Cluster::with_nodes(engine, false, 3, 0)?;
        follower.values.push(restart(&cluster, "manager3")?);
        leader.values.push(restart(&cluster, "manager1")?);
    }

    let goal = Goal::AtMost((3.0 * boot.median() * 100.0).round() / 100.0);
    Ok(vec![boot, worker.goal(goal), manager.goal(goal), follower.goal(goal), leader])
}

fn main() -> BenchResult<()> {
    run_parallel("restart.json", measure)
}
