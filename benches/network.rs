//! `cargo bench --bench network`: benchmarks swarm networking with real packets. The same run also measures Docker
//! Engine if you start it with `tests/oracle/with-docker`. Requires root, because traffic is generated inside the
//! containers' network namespaces.
//!
//! The benchmark boots five-node clusters and generates traffic from its own threads (see `traffic`). To compare two
//! network paths, it measures them alternately. It prints a table and one line of JSON per figure, and writes the
//! figures to `target/bench/network.json`.
//!
//! A ratio is the median of eleven alternating pairs after a warm-up. CPU time includes the kernel's packet threads, and
//! is the figure to use on a busy machine. Kernel memory is the whole machine's `Slab` plus `Percpu`, so it needs an idle
//! one. The routing mesh is entered at a node without a task, so that it crosses between nodes once, like the direct path.
//!
//! To run only some parts of the benchmark, name them, as in `cargo bench --bench network -- connections`. The parts
//! are `throughput`, `mesh`, `connections`, `answers`, `endpoints` and `memory`.

#[path = "network/answers.rs"]
mod answers;
#[path = "network/bare.rs"]
mod bare;
mod common;
#[path = "network/containers.rs"]
mod containers;
#[path = "network/endpoints.rs"]
mod endpoints;
#[path = "network/memory.rs"]
mod memory;
#[path = "network/traffic.rs"]
mod traffic;

use std::net::{IpAddr, SocketAddr};

use bare::Bare;
use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, Cluster};
use containers::{Node, Task, virtual_ip};
use traffic::{Comparison, Rate, Route};

/// The number of rounds when two network paths are compared. Each round measures both paths, and the median is
/// reported.
const ROUNDS: usize = 11;
/// The port that the load generator listens on inside a task's container.
const PORT: u16 = 9000;
/// The port that is published on all nodes.
const PUBLISHED: u16 = 8900;
const NETWORK: &str = "bench";
const IMAGE: &str = "swarmlab/tools:1.0";
/// The nodes that run the server and client tasks.
const SERVER: &str = "worker1";
const CLIENT: &str = "worker2";

fn wall_rate(rate: &Rate) -> f64 {
    rate.per_wall_second
}

fn cpu_rate(rate: &Rate) -> f64 {
    rate.per_cpu_second
}

fn giga(values: Vec<f64>) -> Vec<f64> {
    values.into_iter().map(|value| value / 1e9).collect()
}

/// A cluster with a server and a client on different nodes of one overlay network.
struct Testbed {
    cluster: Cluster,
    server: Task,
    client: Task,
}

impl Testbed {
    fn new(engine: &'static str) -> BenchResult<Self> {
        Cluster::pack_images(engine)?;
        let (cluster, _) = Cluster::up(engine, false)?;
        cluster.load_images()?;
        cluster.docker(&["network", "create", "-d", "overlay", "--subnet", "10.50.0.0/16", NETWORK])?;

        let published = format!("{PUBLISHED}:{PORT}");
        for (name, node) in [("server", SERVER), ("client", CLIENT)] {
            let constraint = format!("node.hostname=={node}");
            let mut create =
                vec!["service", "create", "-d", "--name", name, "--network", NETWORK, "--constraint", &constraint];
            if name == "server" && engine == "embedded" {
                create.extend(["--publish", &published]);
            }
            create.extend([IMAGE, "sleep", "infinity"]);
            cluster.docker(&create)?;
        }

        let server = Task::of(&cluster, "server", SERVER, NETWORK)?;
        let client = Task::of(&cluster, "client", CLIENT, NETWORK)?;
        Ok(Self { cluster, server, client })
    }

    /// Returns the network path from the client directly to the IP address of the server task.
    fn direct(&self) -> Route<'_> {
        Route::new(&self.server.netns, &self.client.netns, self.server.address, PORT)
    }
}

/// Measures throughput between containers on different nodes.
fn throughput(testbed: &Testbed, bare: &Bare) -> BenchResult<Vec<Figure>> {
    let plain = Route::new(&bare.server, &bare.client, bare.address, PORT);
    let compared = Comparison::rounds(ROUNDS, || testbed.direct().stream(), || plain.stream())?;
    Ok(vec![
        Figure::new("bare VXLAN", "Gbit/s", giga(compared.baseline_rates(wall_rate))),
        Figure::new("overlay", "Gbit/s", giga(compared.subject_rates(wall_rate))),
        Figure::new("overlay / bare VXLAN, wall time", "", compared.ratios(wall_rate)).goal(Goal::AtLeast(0.9)),
        Figure::new("overlay / bare VXLAN, CPU time", "", compared.ratios(cpu_rate)).goal(Goal::AtLeast(0.9)),
    ])
}

/// Compares the throughput of two paths to a task: through the routing mesh, entering at a node that doesn't run the
/// task, and directly to the task's address.
fn mesh(testbed: &Testbed) -> BenchResult<Vec<Figure>> {
    let node = Node::find(&testbed.cluster, CLIENT)?.netns()?;
    let to = SocketAddr::new(IpAddr::from([127, 0, 0, 1]), PUBLISHED);
    let mesh = Route { server: &testbed.server.netns, port: PORT, client: &node, to };
    let compared = Comparison::rounds(ROUNDS, || mesh.stream(), || testbed.direct().stream())?;
    Ok(vec![
        Figure::new("mesh", "Gbit/s", giga(compared.subject_rates(wall_rate))),
        Figure::new("mesh / task IP, wall time", "", compared.ratios(wall_rate)).goal(Goal::AtLeast(0.8)),
        Figure::new("mesh / task IP, CPU time", "", compared.ratios(cpu_rate)).goal(Goal::AtLeast(0.8)),
    ])
}

/// Compares the rate of connections to a service's virtual IP with the rate of direct connections to the service's only
/// task.
fn connections(testbed: &Testbed) -> BenchResult<Vec<Figure>> {
    let to = virtual_ip(&testbed.cluster, "server", NETWORK)?;
    let via_vip = Route::new(&testbed.server.netns, &testbed.client.netns, to, PORT);
    let compared = Comparison::rounds(ROUNDS, || via_vip.connections(), || testbed.direct().connections())?;
    Ok(vec![
        Figure::new("connections to a task", "/s", compared.baseline_rates(wall_rate)),
        Figure::new("connections to a virtual IP", "/s", compared.subject_rates(wall_rate)),
        Figure::new("virtual IP / task IP, wall time", "", compared.ratios(wall_rate)).goal(Goal::AtLeast(0.8)),
        Figure::new("virtual IP / task IP, CPU time", "", compared.ratios(cpu_rate)).goal(Goal::AtLeast(0.8)),
    ])
}

/// Returns whether this part of the benchmark should run. If the command line names no parts, all of them run.
fn wants(wanted: &[String], part: &str) -> bool {
    wanted.is_empty() || wanted.iter().any(|wanted| wanted == part)
}

async fn measure(engine: &'static str, bare: &Bare, wanted: &[String]) -> BenchResult<Vec<Figure>> {
    let wants = |part| wants(wanted, part);
    let testbed = Testbed::new(engine)?;

    let mut figures = Vec::new();
    if wants("throughput") {
        figures.extend(throughput(&testbed, bare)?);
    }
    if wants("mesh") && engine == "embedded" {
        figures.extend(mesh(&testbed)?);
    }
    if wants("connections") && engine == "embedded" {
        figures.extend(connections(&testbed)?);
    }
    if wants("answers") && engine == "embedded" {
        figures.push(answers::measure(&testbed.cluster, &testbed.client, NETWORK)?);
    }
    if wants("endpoints") && engine == "embedded" {
        figures.extend(endpoints::measure(&testbed.cluster).await?);
    }
    if wants("memory") {
        figures.extend(memory::measure(&testbed.cluster)?);
    }
    Ok(figures)
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let bare = runtime.block_on(Bare::new())?;
    let wanted: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    let ours = runtime.block_on(measure("embedded", &bare, &wanted))?;
    let comparable = ["throughput", "memory"].iter().any(|part| wants(&wanted, part));
    let docker_engine = if comparable { runtime.block_on(measure("dockerd", &bare, &wanted)) } else { Ok(Vec::new()) };
    match &docker_engine {
        Err(error) => println!("Docker Engine was not measured: {error}"),
        Ok(_) => println!(
            "Docker Engine: skipped virtual IPs and the mesh, which need ip_vs in the host's kernel, and endpoints, \
             because its gossip doesn't accept extra members"
        ),
    }
    report("median", "network.json", &ours, &docker_engine.unwrap_or_default())
}
