//! Measures how long 1,000 endpoints take to reach the kernel tables of all nodes.
//!
//! No containers are started for the endpoints, because container startup would distort the measurement. Instead, each
//! of the five nodes gets an extra gossip member that uses the swarm's keys and the node's namespace and address, but
//! its own port. The five members simultaneously publish 200 task records each, for ten services of 100 tasks.
//!
//! Everything after that is real: the encrypted packets, the five daemons, their network plans and their kernel
//! updates. A node treats its own 200 records as local containers, which need no entries. So each node writes 800
//! neighbour entries, 800 bridge and 800 VXLAN forwarding entries, and the rules for ten services with 100 backends
//! each.
//!
//! The time of a node's last change comes from netlink notifications. The node's tables are then read to verify that
//! nothing is missing.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, setns};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, setsockopt, socket, sockopt,
};
use overlay_network::NetNamespace;
use overlay_network::look::View;
use swarm_gossip::Event;
use swarm_node::gossip_io::GossipHandle;
use swarm_node::networking::NetworkFacts;
use swarm_node::storage::CheckedFile;
use swarm_types::{EndpointKind, EndpointRecord, NetworkId, NetworkPeer, NodeId, ServiceBinding, ServiceId};
use tokio::sync::{mpsc, watch};

use super::containers::{Node, network_id};
use super::traffic::NetNs;
use crate::common::report::{Figure, Goal};
use crate::common::{BenchResult, Cluster, NODES, daemon_cpu_time, daemon_memory};

const NETWORK: &str = "many";
const SERVICES: u16 = 10;
/// The number of tasks per service.
const TASKS: u16 = 100;
/// The number of endpoint records that each extra gossip member publishes.
const RECORDS_PER_MEMBER: u16 = SERVICES * TASKS / 5;
/// The port of the extra gossip members that this benchmark starts. The nodes themselves gossip on port 7946.
const PORT: u16 = 7950;
const TIMEOUT: Duration = Duration::from_secs(60);
/// The netlink group for changes to neighbour and forwarding entries (`RTMGRP_NEIGH`).
const NEIGHBOURS: u32 = 1 << 2;
/// The netlink group for nftables changes (`NFNLGRP_NFTABLES`).
const RULES: u32 = 1 << 6;

/// Measures the time until the last node has all endpoints, and each node's CPU and memory cost.
pub async fn measure(cluster: &Cluster) -> BenchResult<Vec<Figure>> {
    cluster.docker(&["network", "create", "-d", "overlay", "--subnet", "10.60.0.0/16", NETWORK])?;
    let service = ["service", "create", "-d", "--name", "everywhere", "--network", NETWORK, "--mode", "global"];
    cluster.docker(&[&service[..], &["swarmlab/tools:1.0", "sleep", "infinity"]].concat())?;
    cluster.until_running("everywhere", NODES.len())?;

    let network = network_id(cluster, NETWORK)?;
    let nodes: Vec<Node> = NODES.iter().map(|name| Node::find(cluster, name)).collect::<BenchResult<_>>()?;
    let namespaces: Vec<NetNamespace> =
        nodes.iter().map(|node| Ok(NetNamespace::at(&node.overlay(&network))?)).collect::<BenchResult<_>>()?;

    // Each node gets an extra gossip member. The members publish their endpoints when `publish` becomes true, and
    // leave when it becomes false again.
    let (publish, started) = watch::channel(false);
    let members = start_members(&nodes, &network, &started).await?;

    let memory_before = Memory::of(cluster);
    let cpu_before = daemon_cpu_time(&cluster.name);
    let watches: Vec<Watch> =
        nodes.iter().map(|node| Watch::start(&NetNs::at(&node.overlay(&network))?)).collect::<BenchResult<_>>()?;

    let began = Instant::now();
    publish.send(true)?;
    let mut slowest_node = Duration::ZERO;
    for (namespace, watch) in namespaces.iter().zip(&watches) {
        wait_until_complete(namespace, began).await?;
        slowest_node = slowest_node.max(watch.last().duration_since(began));
    }

    let cpu_used =
        cpu_before.iter().zip(daemon_cpu_time(&cluster.name)).map(|(before, after)| after - before).collect();
    let memory_after = Memory::of(cluster);

    publish.send(false)?;
    for member in members {
        member.join().map_err(|_| "a thread panicked")?;
    }

    let mut figures = vec![
        Figure::new("1,000 endpoints: applied on five nodes", "s", vec![slowest_node.as_secs_f64()])
            .goal(Goal::AtMost(2.0)),
        Figure::new("1,000 endpoints: CPU time per node", "s", cpu_used),
    ];
    figures.extend(memory_per_endpoint(&memory_before, &memory_after));
    Ok(figures)
}

/// Starts an extra gossip member for each node, and waits until all have joined.
async fn start_members(
    nodes: &[Node],
    network: &str,
    started: &watch::Receiver<bool>,
) -> BenchResult<Vec<JoinHandle<()>>> {
    let (ready, mut ready_rx) = mpsc::unbounded_channel();
    let mut members = Vec::new();
    for (number, node) in (0..).zip(nodes) {
        let member = Gossiper::for_node(node, number, network.parse()?)?;
        let started = started.clone();
        let ready = ready.clone();
        members.push(std::thread::spawn(move || member.run(&ready, started)));
    }

    for _ in &members {
        let received = tokio::time::timeout(TIMEOUT, ready_rx.recv()).await;
        let join_result =
            received.map_err(|_| "timed out waiting for the gossip members to join")?.ok_or("no members")?;
        join_result?;
    }
    Ok(members)
}

/// The memory in use at one moment.
struct Memory {
    /// One value for each node.
    daemon_mib: Vec<f64>,
    /// The total for the machine.
    kernel_kib: f64,
}

impl Memory {
    fn of(cluster: &Cluster) -> Self {
        Self { daemon_mib: daemon_memory(&cluster.name), kernel_kib: kernel_memory() }
    }
}

fn memory_per_endpoint(before: &Memory, after: &Memory) -> [Figure; 2] {
    let endpoints = f64::from(SERVICES * TASKS);
    let daemon_mib = before.daemon_mib.iter().zip(&after.daemon_mib);
    let daemon_kib_per_endpoint = daemon_mib.map(|(before, after)| (after - before) * 1024.0 / endpoints).collect();
    let kernel_kib_per_endpoint = (after.kernel_kib - before.kernel_kib) / (endpoints * NODES.len() as f64);
    [
        Figure::new("daemon memory per endpoint and node", "KiB", daemon_kib_per_endpoint),
        Figure::new("kernel memory per endpoint and node", "KiB", vec![kernel_kib_per_endpoint]),
    ]
}

async fn wait_until_complete(namespace: &NetNamespace, began: Instant) -> BenchResult<()> {
    loop {
        let missing = match namespace.inspect().await {
            Ok(view) => missing(&view),
            // Reading may fail if a table is being replaced at that moment.
            Err(error) => Some(error.to_string()),
        };
        let Some(missing) = missing else { return Ok(()) };

        if began.elapsed() > TIMEOUT {
            return Err(format!("a node's tables are still incomplete after {TIMEOUT:?}: {missing}").into());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Returns the kernel memory of the whole machine in KiB, including that of unrelated processes.
pub fn kernel_memory() -> f64 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kib = |field: &str| -> f64 {
        let line = text.lines().find_map(|line| line.strip_prefix(field));
        line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or_default()
    };
    kib("Slab:") + kib("Percpu:")
}

/// Describes the entries that a node is still missing, if any.
fn missing(view: &View) -> Option<String> {
    let remote = usize::from(RECORDS_PER_MEMBER) * (NODES.len() - 1);
    let ours = |ip: IpAddr| matches!(ip, IpAddr::V4(ip) if (100..105).contains(&ip.octets()[2]));
    let neighbours = view.neighbors.iter().filter(|entry| entry.state == "permanent" && ours(entry.ip)).count();
    let forwarding = view.forwarding.iter().filter(|entry| entry.remote.is_some()).count();
    let all_backends = format!("mod {TASKS} ");
    let rules = view.tables.iter().flat_map(|table| &table.chains).flat_map(|chain| &chain.rules);
    let services = rules.filter(|rule| rule.contains(&all_backends)).count();
    let incomplete = neighbours < remote || forwarding < remote || services < usize::from(SERVICES);
    incomplete.then(|| {
        format!(
            "{neighbours} of {remote} neighbours, {forwarding} forwarding entries, {services} of {SERVICES} services"
        )
    })
}

/// An extra gossip member that runs next to a node.
struct Gossiper {
    number: u16,
    netns: NetNs,
    facts: NetworkFacts,
    network: NetworkId,
}

impl Gossiper {
    fn for_node(node: &Node, number: u16, network: NetworkId) -> BenchResult<Self> {
        let file = CheckedFile::new(node.path("/var/lib/swarmlab/swarm-networks"));
        let bytes = file.read()?.0.ok_or("the node has no saved network state")?;
        Ok(Self { number, netns: node.netns()?, facts: rmp_serde::from_slice(&bytes)?, network })
    }

    /// Makes up this member's task number `index`. The tasks take turns among the services.
    fn record(&self, index: u16) -> EndpointRecord {
        let overall = self.number * RECORDS_PER_MEMBER + index;
        let service = index % SERVICES;
        // Each member's tasks have a /24 of their own, and so do the virtual IPs.
        let address = |subnet: u16, host: u16| IpAddr::from([10, 60, subnet as u8, host as u8]);
        let task_subnet = 100 + self.number;
        let virtual_ip_subnet = 200;

        EndpointRecord {
            network: self.network,
            id: format!("{overall:064x}"),
            kind: EndpointKind::Task,
            name: format!("many{service}.{index}.{overall:025}"),
            addresses: vec![address(task_subnet, index + 1)],
            aliases: Vec::new(),
            service: Some(ServiceBinding {
                id: ServiceId::from_bits(u128::from(service) + 1),
                name: format!("many{service}"),
                virtual_ips: vec![address(virtual_ip_subnet, service + 1)],
                aliases: Vec::new(),
                ports: Vec::new(),
            }),
            serving: true,
        }
    }

    /// Runs this gossip member. It publishes its endpoint records when `started` becomes true, and leaves the gossip
    /// cluster when `started` becomes false again.
    fn run(self, ready: &mpsc::UnboundedSender<BenchResult<()>>, started: watch::Receiver<bool>) {
        let inside = setns(self.netns.file(), CloneFlags::CLONE_NEWNET).map_err(Into::into);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Into::into);
        let run = |runtime: tokio::runtime::Runtime| runtime.block_on(self.gossip(ready, started));
        if let Err(error) = inside.and(runtime).and_then(run) {
            // If the receiver is gone, the measurement has already failed for another reason.
            let _ = ready.send(Err(error));
        }
    }

    /// Joins the gossip cluster and reports `ready`. Publishes the records once `started` is true, and leaves once it's
    /// false again.
    async fn gossip(
        &self,
        ready: &mpsc::UnboundedSender<BenchResult<()>>,
        mut started: watch::Receiver<bool>,
    ) -> BenchResult<()> {
        let me = NetworkPeer {
            id: NodeId::from_bits(u128::from(self.number) + 1),
            name: format!("member{}", self.number),
            addr: SocketAddr::new(self.facts.address, PORT),
            data_path: self.facts.data_path,
        };
        let everywhere = IpAddr::from([0, 0, 0, 0]);
        let (gossip, mut events) = GossipHandle::start(me, everywhere, PORT, self.facts.keys.clone()).await?;
        gossip.seeds(vec![SocketAddr::new(self.facts.address, 7946)]);

        // Each node has two members, its daemon and a `Gossiper`. At first, this member only knows itself.
        let mut known = 1;
        while known < 2 * NODES.len() {
            match events.recv().await.ok_or("gossip has stopped")? {
                Event::Up(_) => known += 1,
                Event::Down(_) => known -= 1,
                _ => {}
            }
        }
        ready.send(Ok(()))?;

        started.wait_for(|go| *go).await?;
        for index in 0..RECORDS_PER_MEMBER {
            gossip.publish(self.record(index));
        }

        // Ignore the error, so that this member also leaves the gossip cluster if the sender of `started` is dropped.
        let _ = started.wait_for(|go| !go).await;
        gossip.leave().await;
        Ok(())
    }
}

/// Records when a network namespace's neighbour, forwarding or nftables entries last changed.
struct Watch {
    last: Arc<Mutex<Instant>>,
    stop: Arc<AtomicBool>,
}

impl Watch {
    /// Starts a thread that records the time of each netlink notification from `netns`.
    fn start(netns: &NetNs) -> BenchResult<Self> {
        let routes = netns.run(|| Self::subscribe(SockProtocol::NetlinkRoute, NEIGHBOURS))??;
        let filter = netns.run(|| Self::subscribe(SockProtocol::NetlinkNetFilter, RULES))??;
        let sockets = [routes, filter];

        let last = Arc::new(Mutex::new(Instant::now()));
        let stop = Arc::new(AtomicBool::new(false));
        let watch = Self { last: Arc::clone(&last), stop: Arc::clone(&stop) };

        std::thread::spawn(move || record_notifications(&sockets, &last, &stop));
        Ok(watch)
    }

    fn subscribe(protocol: SockProtocol, groups: u32) -> nix::Result<OwnedFd> {
        let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
        // Failing to enlarge the receive buffer is harmless. Only the time of the last change matters, and a buffer
        // overflow wakes the reader just as a notification does.
        let _ = setsockopt(&socket, sockopt::RcvBufForce, &(1 << 20));
        bind(socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        Ok(socket)
    }

    fn last(&self) -> Instant {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps the time of the latest notification in `last`, until `stop` is set.
fn record_notifications(sockets: &[OwnedFd; 2], last: &Mutex<Instant>, stop: &AtomicBool) {
    let mut buffer = vec![0; 1 << 16];
    while !stop.load(Ordering::Relaxed) {
        let mut waiting = sockets.each_ref().map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN));
        if poll(&mut waiting, PollTimeout::from(100u8)).is_ok_and(|ready| ready > 0) {
            *last.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
            // Only the time matters, so discard the notifications.
            for socket in sockets {
                while recv(socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT).is_ok() {}
            }
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}
