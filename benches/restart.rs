//! `cargo bench --bench restart`: measures `systemctl restart docker` on nodes without containers. Docker Engine is measured too if
//! you start it as root with `tests/oracle/with-docker`.
//!
//! Two times are taken: until `systemctl` returns, which it does when the daemon answers, and until the node is an active member of
//! its swarm again. The goal is three times the boot of five nodes in the same run. Among several managers, it applies only to the
//! first time. The second one then depends on Raft's timers, as in Docker: a follower waits for a heartbeat, and a leader for an election.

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

/// Restarts a node's daemon, and returns the seconds until it answers, and until the node is back in the swarm.
fn restart(cluster: &Cluster, node: &str) -> BenchResult<(f64, f64)> {
    let began = Instant::now();
    exec(cluster, node, &["systemctl", "restart", "docker"])?;
    let answers = began.elapsed().as_secs_f64();

    while exec(cluster, node, &["docker", "info", "--format", "{{.Swarm.LocalNodeState}}"])?.trim() != "active" {
        if began.elapsed() > TIMEOUT {
            return Err(format!("{node} didn't return to the swarm").into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok((answers, began.elapsed().as_secs_f64()))
}

fn measure(engine: &'static str) -> BenchResult<Vec<Figure>> {
    let mut boot = seconds("five nodes booted and joined");
    let mut worker = seconds("a worker is back");
    let mut manager = seconds("the only manager is back");
    for _ in 0..RUNS {
        let (cluster, took) = Cluster::up(engine, false)?;
        boot.values.push(took.as_secs_f64());
        worker.values.push(restart(&cluster, "worker1")?.1);
        manager.values.push(restart(&cluster, "manager1")?.1);
    }

    let mut follower = ["a follower's daemon answers", "the follower is back"].map(seconds);
    let mut leader = ["the leader's daemon answers", "the former leader is back"].map(seconds);
    for _ in 0..RUNS {
        let (cluster, _) = Cluster::with_nodes(engine, false, 3, 0)?;
        for (node, [answers, is_back]) in [("manager3", &mut follower), ("manager1", &mut leader)] {
            let times = restart(&cluster, node)?;
            answers.values.push(times.0);
            is_back.values.push(times.1);
        }
    }

    let goal = Goal::AtMost((3.0 * boot.median() * 100.0).round() / 100.0);
    let mut figures = vec![boot, worker.goal(goal), manager.goal(goal)];
    for [answers, is_back] in [follower, leader] {
        figures.extend([answers.goal(goal), is_back]);
    }
    Ok(figures)
}

fn seconds(label: &'static str) -> Figure {
    Figure::new(label, "s", Vec::new())
}

fn main() -> BenchResult<()> {
    run_parallel("restart.json", measure)
}
