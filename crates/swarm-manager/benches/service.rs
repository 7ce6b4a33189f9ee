//! Measures the time from a service creation request until all of the service's tasks are assigned and committed.
//!
//! Run `cargo bench -p swarm-manager --bench service`, adding `-- NODES TASKS` for a single case. The benchmark covers
//! everything that a single-manager cluster does, including the Raft log and the store, except that disk writes
//! complete instantly. When the manager waits for a timer, the length of that wait is added to the measured time.

// Reading the clock is disallowed in this crate, but a benchmark needs to measure time.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

use std::time::{Duration, Instant};

use swarm_manager::control_api::ControlRequest;
use swarm_manager::manager::{Manager, ManagerConfig, Output};
use swarm_manager::store::StoreAction;
use swarm_types::*;

/// The benchmark cases, as (number of nodes, number of tasks). The last two cases should finish within 1 s and 15 s
/// respectively.
const CASES: [(u64, u64); 4] = [(1_000, 1_000), (1_000, 10_000), (1_000, 100_000), (100_000, 1_000_000)];
/// The number of nodes created per write.
const BATCH_SIZE: u64 = 1_000;

fn main() {
    // Skip the benchmark under `cargo test`, which passes `--test`, because timing a debug build isn't useful.
    if std::env::args().any(|arg| arg == "--test") {
        return;
    }
    let args: Vec<u64> = std::env::args().filter_map(|arg| arg.parse().ok()).collect();
    let cases = if let [nodes, tasks] = args[..] { vec![(nodes, tasks)] } else { CASES.to_vec() };
    println!("{:>8} {:>9} {:>9} {:>9}", "nodes", "tasks", "seconds", "waits");
    for (nodes, tasks) in cases {
        let (work_time, wait_time) = measure(nodes, tasks);
        println!(
            "{nodes:>8} {tasks:>9} {:>9.3} {:>9.3}",
            (work_time + wait_time).as_secs_f64(),
            wait_time.as_secs_f64()
        );
    }
}

struct Harness {
    manager: Manager,
    now: Timestamp,
}

impl Harness {
    /// Processes all of the manager's pending output.
    fn settle(&mut self) {
        while let Some(output) = self.manager.poll_output() {
            if let Output::Persist(persist) = output {
                self.manager.persisted(self.now, persist.number).unwrap();
            }
        }
    }
}

/// Schedules a service with `tasks` replicas on `nodes` nodes. Returns the real time spent working and the simulated
/// time spent waiting for timers.
fn measure(nodes: u64, tasks: u64) -> (Duration, Duration) {
    let now = Timestamp::from_secs(1_000);
    let mut harness = swarm_of(nodes, now);

    let service = ServiceSpec {
        annotations: Annotations::named("web"),
        task: TaskSpec {
            container: ContainerSpec { image: "swarmlab/web:1.0".to_owned(), ..ContainerSpec::default() },
            ..TaskSpec::default()
        }
        .into(),
        mode: ServiceMode::Replicated { replicas: tasks },
        update: None,
        rollback: None,
        endpoint: None,
    };

    let started = Instant::now();
    harness.manager.control(now, &ControlRequest::CreateService(Box::new(service))).unwrap();
    loop {
        harness.settle();
        let stored_tasks = harness.manager.store().tasks();
        let all_placed = stored_tasks.len() as u64 == tasks && stored_tasks.iter().all(|task| task.node_id.is_some());
        if all_placed {
            return (started.elapsed(), harness.now.since(now));
        }

        harness.now = harness.manager.poll_timeout();
        assert!(
            harness.now.since(now) < Duration::from_secs(60),
            "scheduling did not finish ({} tasks exist)",
            stored_tasks.len()
        );
        harness.manager.tick(harness.now).unwrap();
    }
}

fn swarm_of(nodes: u64, now: Timestamp) -> Harness {
    let config = || ManagerConfig { raft_id: 1, node_id: NodeId::from_bits(0), raft: RaftSpec::default(), seed: 1 };
    let first = Node { role: NodeRole::Manager, ..node(0) };
    let state = Manager::bootstrap_state(now, &config(), "127.0.0.1:2377".to_owned(), cluster(), first).unwrap();
    let mut harness = Harness { manager: Manager::new(now, config(), state).unwrap(), now };
    harness.settle();

    for from in (1..nodes).step_by(BATCH_SIZE as usize) {
        let batch = from..(from + BATCH_SIZE).min(nodes);
        let creations = batch.map(|number| StoreAction::Create(Object::Node(node(number).into())));
        harness.manager.write(now, creations.collect()).unwrap();
        harness.settle();
    }
    harness
}

fn node(number: u64) -> Node {
    Node {
        description: Some(NodeDescription {
            hostname: format!("worker{number}"),
            resources: Resources { nano_cpus: 64_000_000_000, memory_bytes: 256 << 30, ..Resources::default() },
            ..NodeDescription::default()
        }),
        status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
        ..Node::new(NodeId::from_bits(u128::from(number)), NodeRole::Worker)
    }
}

fn cluster() -> Cluster {
    Cluster::new(Id::from_bits(1))
}
