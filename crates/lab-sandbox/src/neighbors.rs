//! Keeps large clusters within the kernel's ARP table.
//!
//! All network namespaces share one table, which holds 1,024 learned entries by default, and only the machine's root user
//! can enlarge it. Fifty nodes that talk to each other need 2,450. Permanent entries don't count towards the limit.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use nix::unistd::Pid;
use overlay_network::plan::{LinkKind, LinkPlan, Neighbor, NetPlan};
use overlay_network::{Mac, NetError, NetNamespace};

/// Clusters up to this size use ARP, as real machines do.
pub const MAX_NODES_WITH_ARP: usize = 10;

/// Gives each of these nodes, identified by its init process and address, permanent entries for exactly the others. A node
/// that is switched off must be left out, so that connections to it fail with "No route to host".
pub async fn pin(nodes: &[(Pid, Ipv4Addr)]) -> Result<(), NetError> {
    for (pid, own) in nodes {
        let others = nodes.iter().map(|(_, address)| *address).filter(|address| address != own);
        let entries: BTreeSet<Neighbor> = others.map(|ip| Neighbor { ip: ip.into(), mac: Mac::of_ip(ip) }).collect();
        let plan = NetPlan {
            links: vec![LinkPlan::new("eth0", LinkKind::Existing)],
            neighbors: [("eth0".to_owned(), entries)].into(),
            ..NetPlan::default()
        };
        NetNamespace::of_pid(pid.as_raw().cast_unsigned())?.apply(&plan).await?;
    }
    Ok(())
}
