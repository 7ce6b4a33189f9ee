//! Measures the memory cost of a network on a node that has one container attached to it.

use std::time::Duration;

use super::endpoints::kernel_memory;
use crate::common::report::Figure;
use crate::common::{BenchResult, Cluster, NODES, daemon_memory};

/// The number of networks to create. A single service is attached to all of them.
const COUNT: usize = 10;
/// How long to wait for temporary allocations to be released.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// Measures the memory that one network uses on one node, both in the node's daemons and in the kernel. Kernel memory
/// can only be measured for the whole machine, so the machine's total is divided by the number of nodes.
pub fn measure(cluster: &Cluster) -> BenchResult<Vec<Figure>> {
    std::thread::sleep(IDLE_AFTER);
    let daemon_mib_before = daemon_memory(&cluster.name);
    let kernel_kib_before = kernel_memory();

    let names: Vec<String> = (0..COUNT).map(|number| format!("memory{number}")).collect();
    let mut create = vec!["service", "create", "-d", "--name", "memory", "--mode", "global"];
    for name in &names {
        cluster.docker(&["network", "create", "-d", "overlay", name])?;
        create.extend(["--network", name]);
    }
    create.extend(["swarmlab/tools:1.0", "sleep", "infinity"]);
    cluster.docker(&create)?;
    cluster.until_running("memory", NODES.len())?;

    std::thread::sleep(IDLE_AFTER);
    let daemon_mib_after = daemon_memory(&cluster.name);
    let kernel_kib_after = kernel_memory();

    let count = COUNT as f64;
    let daemon_mib = daemon_mib_before.iter().zip(&daemon_mib_after);
    let per_network = daemon_mib.map(|(before, after)| (after - before) * 1024.0 / count).collect();
    let kernel = (kernel_kib_after - kernel_kib_before) / (count * NODES.len() as f64);

    Ok(vec![
        Figure::new("daemon memory per network and node", "KiB", per_network),
        Figure::new("kernel memory per network and node", "KiB", vec![kernel]),
    ])
}
