//! Multi-node tests. The nodes run in one process, communicate over loopback addresses and use a fake task runner.
#![allow(clippy::unwrap_used)]

mod authority;
mod backup;
mod clock;
mod external_ca;
mod failed_writes;
mod fake_runner;
mod force_new_cluster;
mod locking;
mod managers;
mod membership;
mod own_root;
mod refusals;
mod root_rotation;
mod services;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use swarm_manager::control_api::{ControlRequest, ControlResponse, NodeFilters};
use swarm_types::{Cluster, ClusterSpec, Node, NodeAvailability, NodeState, Object, SecretString};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;
use crate::clock::now;
use fake_runner::FakeRunner;

/// An upper bound on any step of these tests, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A short Raft tick, to keep elections fast.
const TICK: Duration = Duration::from_millis(200);

struct TestNode {
    handle: NodeHandle,
    ip: IpAddr,
    port: u16,
    dir: TempDir,
    running: JoinHandle<()>,
    runner: Arc<FakeRunner>,
    clock: Clock,
}

/// A node whose daemon has stopped.
struct StoppedNode {
    ip: IpAddr,
    port: u16,
    dir: TempDir,
    name: String,
}

impl StoppedNode {
    fn start(self) -> TestNode {
        let Self { ip, port, dir, name } = self;
        start_at(dir, (ip, port), &name)
    }
}

/// Returns a unique loopback address, so that concurrent tests and test processes don't compete for the swarm port.
fn own_ip() -> IpAddr {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = std::process::id().wrapping_mul(97).wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
    let digit = |divisor: u32| u8::try_from(number / divisor % 250 + 2).unwrap();
    IpAddr::V4(Ipv4Addr::new(127, digit(62_500), digit(250), digit(1)))
}

/// Returns the swarm port for a test node. This is the default port, unless another process (such as Docker in swarm
/// mode) has bound that port on all addresses. In that case, it is the next free port.
fn own_port(ip: IpAddr) -> u16 {
    (SWARM_PORT..).find(|port| std::net::TcpListener::bind((ip, *port)).is_ok()).unwrap()
}

fn start_at(dir: TempDir, (ip, port): (IpAddr, u16), name: &str) -> TestNode {
    let runner = Arc::new(FakeRunner::new(name));
    let mut options = NodeOptions::new(dir.path().to_owned(), runner.clone());
    options.advertise_addr = Some(ip);
    options.listen_addr = Some(ip);
    options.port = port;
    options.tick = TICK;
    let clock = options.clock.clone();
    let (handle, running) = start(options).unwrap();
    TestNode { handle, ip, port, dir, running, runner, clock }
}

/// Enables the nodes' log output if `SWARMLAB_LOG` is set.
fn show_log() {
    if let Ok(filter) = tracing_subscriber::EnvFilter::try_from_env("SWARMLAB_LOG") {
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
    }
}

impl TestNode {
    fn start(name: &str) -> Self {
        show_log();
        let dir = TempDir::new().unwrap();
        let ip = own_ip();
        start_at(dir, (ip, own_port(ip)), name)
    }

    /// Returns the address of the node's swarm port.
    fn addr(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    async fn restart(self) -> Self {
        self.stop().await.start()
    }

    async fn stop(self) -> StoppedNode {
        let Self { handle, ip, port, dir, running, runner, clock: _ } = self;
        handle.shutdown().await;
        running.await.unwrap();

        // A real daemon's exit closes its port. Here, another test's child process has a copy of the socket until it calls exec.
        let port_closes = async {
            while tokio::net::TcpStream::connect((ip, port)).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIMEOUT, port_closes).await.expect("a stopped node closes its port");
        StoppedNode { ip, port, dir, name: runner.name.clone() }
    }

    async fn init(&self) -> NodeId {
        timeout(TIMEOUT, self.handle.swarm_init(init_options())).await.unwrap().unwrap()
    }

    async fn join(&self, manager: &TestNode, token: &SecretString) -> Result<NodeId, NodeError> {
        timeout(TIMEOUT, self.handle.swarm_join(join_options(manager, token))).await.unwrap()
    }

    async fn cluster(&self) -> Cluster {
        match self.handle.control(ControlRequest::GetCluster).await.unwrap() {
            ControlResponse::Object(Object::Cluster(cluster)) => Cluster::clone(&cluster),
            other => panic!("{other:?}"),
        }
    }

    async fn nodes(&self) -> Result<Vec<Node>, NodeError> {
        match self.handle.control(ControlRequest::ListNodes(NodeFilters::default())).await? {
            ControlResponse::Objects(objects) => Ok(objects
                .into_iter()
                .map(|object| match object {
                    Object::Node(node) => Node::clone(&node),
                    other => panic!("{other:?}"),
                })
                .collect()),
            other => panic!("{other:?}"),
        }
    }

    /// Waits until the node list satisfies `wanted`.
    async fn wait_for_nodes(&self, what: &str, wanted: impl Fn(&[Node]) -> bool) -> Vec<Node> {
        let mut last = Ok(Vec::new());
        let waiting = async {
            loop {
                last = self.nodes().await;
                if last.as_ref().is_ok_and(|nodes| wanted(nodes)) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        if timeout(TIMEOUT, waiting).await.is_err() {
            panic!("timed out waiting for {what:?}: {last:?}");
        }
        last.unwrap()
    }
}

fn init_options() -> InitOptions {
    let mut spec = ClusterSpec::default();
    spec.raft.election_tick = 3;
    InitOptions {
        advertise_addr: String::new(),
        listen_addr: String::new(),
        force_new_cluster: false,
        spec,
        availability: NodeAvailability::Active,
        default_addr_pool: Vec::new(),
        subnet_size: 0,
        data_path_port: 0,
        data_path_addr: String::new(),
    }
}

fn join_options(manager: &TestNode, token: &SecretString) -> JoinOptions {
    JoinOptions {
        remote_addrs: vec![manager.addr().to_string()],
        token: token.clone(),
        advertise_addr: String::new(),
        listen_addr: String::new(),
        data_path_addr: String::new(),
        availability: NodeAvailability::Active,
    }
}

fn all_ready(count: usize) -> impl Fn(&[Node]) -> bool {
    move |nodes| nodes.len() == count && nodes.iter().all(|node| node.status.state == NodeState::Ready)
}
