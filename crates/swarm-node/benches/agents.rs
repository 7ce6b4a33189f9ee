//! Measures the CPU time that one manager needs for a thousand nodes, first with heartbeats only, then while each node
//! starts a task.
//!
//! Run it with `cargo bench -p swarm-node --bench agents`, optionally followed by `-- NODES`. The nodes use real
//! certificates, connections and files, all in this process over loopback. Only the containers are fake. The manager's
//! threads have a distinct name, so that their CPU time can be measured separately.

// A benchmark needs to read the clock and may panic on errors.
#![allow(clippy::disallowed_methods, clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc as blocking};
use std::time::{Duration, Instant};

use swarm_manager::control_api::{ControlRequest, ControlResponse, NodeFilters, TaskFilters};
use swarm_node::core::{NodeHandle, NodeOptions, start};
use swarm_node::networking::NetworkFacts;
use swarm_node::runner::*;
use swarm_types::*;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;

const NODES: usize = 1_000;
/// The number of threads that the worker nodes run on.
const WORKER_THREADS: usize = 4;
/// The number of workers that join concurrently.
const CONCURRENT_JOINS: usize = 50;
/// How long the idle swarm is measured. This covers six heartbeats per node.
const IDLE_TIME: Duration = Duration::from_secs(30);
const MANAGER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 88, 0, 1));
/// The name of the manager's threads.
const NAME: &str = "bench-manager";

/// A fake task runner that only keeps the IDs of the running tasks in a set.
#[derive(Default)]
struct FakeRunner(Mutex<BTreeSet<TaskId>>);

impl TaskRunner for FakeRunner {
    fn prepare(&self, task: Arc<Task>, _: TaskInputs) -> RunnerFuture<'_, Result<String, RunnerError>> {
        Box::pin(async move { Ok(task.id.to_string()) })
    }

    fn start(&self, task: TaskId) -> RunnerFuture<'_, Result<RunningTask, RunnerError>> {
        self.0.lock().unwrap().insert(task);
        Box::pin(async move { Ok(RunningTask { container_id: task.to_string(), pid: 1, ..RunningTask::default() }) })
    }

    fn stop(&self, task: TaskId, _: Duration) -> RunnerFuture<'_, Stopped> {
        let ran = self.0.lock().unwrap().remove(&task);
        Box::pin(async move { if ran { Stopped::Ended } else { Stopped::NothingRan } })
    }

    fn remove(&self, _: TaskId) -> RunnerFuture<'_, Result<(), RunnerError>> {
        Box::pin(async { Ok(()) })
    }

    fn recover(&self, _: Arc<Task>) -> RunnerFuture<'_, Recovered> {
        Box::pin(async { Recovered::Absent })
    }

    fn events(&self) -> mpsc::UnboundedReceiver<(TaskId, RunnerEvent)> {
        let (sender, receiver) = mpsc::unbounded_channel();
        // Leak the sender, because a task runner's event channel must stay open.
        std::mem::forget(sender);
        receiver
    }

    fn logs(&self, _: &TaskLogRequest, _: NodeId) -> LogStream {
        Box::pin(futures_util::stream::empty())
    }

    fn networks(&self, _: Option<NetworkFacts>) {}

    fn description(&self) -> NodeDescription {
        NodeDescription { hostname: "bench".into(), ..NodeDescription::default() }
    }
}

/// Returns the CPU time used by the manager's threads, in seconds.
fn cpu_time() -> f64 {
    let threads = std::fs::read_dir("/proc/self/task").unwrap().flatten().map(|thread| thread.path().join("stat"));
    let stats = threads.filter_map(|path| std::fs::read_to_string(path).ok());
    let manager_stats = stats.filter(|stat| stat.contains(&format!("({NAME})")));
    let ticks = |stat: String| -> f64 {
        let fields: Vec<&str> = stat.rsplit_once(')').unwrap().1.split_whitespace().collect();
        fields[11].parse::<f64>().unwrap() + fields[12].parse::<f64>().unwrap()
    };
    manager_stats.map(ticks).sum::<f64>() / 100.0
}

fn node(dir: &Path, ip: IpAddr) -> NodeHandle {
    let options = NodeOptions {
        advertise_addr: Some(ip),
        listen_addr: Some(ip),
        ..NodeOptions::new(dir.to_owned(), Arc::new(FakeRunner::default()))
    };
    start(options).unwrap().0
}

/// Starts a manager on its own thread. Returns its handle and the worker join token.
fn manager(dir: &Path) -> (NodeHandle, SecretString) {
    let (send, receive) = blocking::channel();
    let dir = dir.join("manager");
    let thread = std::thread::Builder::new().name(NAME.into()).spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().thread_name(NAME).build().unwrap();
        runtime.block_on(async {
            let handle = node(&dir, MANAGER);
            let token = init_swarm(&handle).await;
            send.send((handle, token)).unwrap();
            std::future::pending::<()>().await;
        });
    });
    thread.unwrap();
    receive.recv().unwrap()
}

/// Creates a swarm and returns its worker join token.
async fn init_swarm(handle: &NodeHandle) -> SecretString {
    let options = InitOptions {
        advertise_addr: String::new(),
        listen_addr: String::new(),
        force_new_cluster: false,
        spec: ClusterSpec::default(),
        availability: NodeAvailability::Drain,
        default_addr_pool: Vec::new(),
        subnet_size: 0,
        data_path_port: 0,
        data_path_addr: String::new(),
    };
    handle.swarm_init(options).await.unwrap();

    let ControlResponse::Object(Object::Cluster(cluster)) = handle.control(ControlRequest::GetCluster).await.unwrap()
    else {
        panic!("no cluster")
    };
    cluster.root_ca.join_tokens.worker.clone()
}

/// Starts a thread with a Tokio runtime on which worker nodes can run.
fn worker_runtime() -> Handle {
    let (send, receive) = blocking::channel();
    std::thread::spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        send.send(runtime.handle().clone()).unwrap();
        runtime.block_on(std::future::pending::<()>());
    });
    receive.recv().unwrap()
}

async fn join(dir: &Path, number: usize, token: SecretString) {
    let ip = Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 89, 0, 1)) + u32::try_from(number).unwrap());
    let handle = node(&dir.join(number.to_string()), ip.into());
    let options = JoinOptions {
        remote_addrs: vec![MANAGER.to_string()],
        token,
        advertise_addr: String::new(),
        listen_addr: String::new(),
        data_path_addr: String::new(),
        availability: NodeAvailability::Active,
    };
    handle.swarm_join(options).await.unwrap();
    // Keep the node alive until the benchmark exits.
    std::mem::forget(handle);
}

/// Waits until the manager lists at least `count` objects that satisfy `wanted`.
async fn until(handle: &NodeHandle, request: impl Fn() -> ControlRequest, wanted: fn(&Object) -> bool, count: usize) {
    loop {
        if let Ok(ControlResponse::Objects(all)) = handle.control(request()).await
            && all.iter().filter(|object| wanted(object)).count() >= count
        {
            return;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn is_ready(object: &Object) -> bool {
    matches!(object, Object::Node(node) if node.status.state == NodeState::Ready)
}

fn runs(object: &Object) -> bool {
    matches!(object, Object::Task(task) if task.status.state == TaskState::Running)
}

fn main() {
    // Measure nothing unless `cargo bench` started this process. `cargo test` also runs benchmarks, but in debug mode.
    if !std::env::args().any(|arg| arg == "--bench") {
        return;
    }

    let nodes = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(NODES);
    let dir = tempfile::tempdir().unwrap();
    let (handle, token) = manager(dir.path());
    let started = Instant::now();
    let runtimes: Vec<Handle> = (0..WORKER_THREADS).map(|_| worker_runtime()).collect();
    let main_runtime = Builder::new_current_thread().enable_all().build().unwrap();

    join_workers(&main_runtime, &runtimes, dir.path(), &token, nodes);
    main_runtime.block_on(until(&handle, || ControlRequest::ListNodes(NodeFilters::default()), is_ready, nodes + 1));
    println!(
        "{nodes} nodes joined in {:.1} s; {:.1} s of CPU time on the manager",
        started.elapsed().as_secs_f64(),
        cpu_time()
    );

    let before = cpu_time();
    std::thread::sleep(IDLE_TIME);
    println!("idle: {:.1} % of one CPU", (cpu_time() - before) / IDLE_TIME.as_secs_f64() * 100.0);

    measure_global_service(&main_runtime, &handle, nodes);

    // Skip the graceful shutdown of a thousand nodes.
    drop(dir);
    std::process::exit(0);
}

/// Joins `nodes` workers in batches, spreading them over `runtimes`.
fn join_workers(main_runtime: &Runtime, runtimes: &[Handle], dir: &Path, token: &SecretString, nodes: usize) {
    for first in (0..nodes).step_by(CONCURRENT_JOINS) {
        let mut joins = Vec::new();
        for number in first..nodes.min(first + CONCURRENT_JOINS) {
            let dir = dir.to_owned();
            let token = token.clone();
            joins.push(runtimes[number % WORKER_THREADS].spawn(async move { join(&dir, number, token).await }));
        }
        for joining in joins {
            main_runtime.block_on(joining).unwrap();
        }
    }
}

/// Prints how long it takes to run a task on each of the `nodes` workers.
fn measure_global_service(main_runtime: &Runtime, handle: &NodeHandle, nodes: usize) {
    let mut task = TaskSpec::default();
    task.container.image = "web:1".to_owned();
    let spec = ServiceSpec {
        annotations: Annotations::named("web"),
        task: Arc::new(task),
        mode: ServiceMode::Global,
        update: None,
        rollback: None,
        endpoint: None,
    };

    let before = cpu_time();
    let started = Instant::now();
    main_runtime.block_on(async {
        handle.control(ControlRequest::CreateService(Box::new(spec))).await.unwrap();
        until(handle, || ControlRequest::ListTasks(TaskFilters::default()), runs, nodes).await;
    });
    println!(
        "a task on each node runs after {:.1} s; {:.1} s of CPU time on the manager",
        started.elapsed().as_secs_f64(),
        cpu_time() - before
    );
}
