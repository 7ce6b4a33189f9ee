//! Finds the processes, namespaces and addresses of a cluster's nodes and tasks, looking in from outside the cluster.

use std::net::IpAddr;
use std::path::PathBuf;

use serde_json::Value;

use super::traffic::NetNs;
use crate::common::{BenchResult, Cluster, descendants, node_inits, processes};

/// A node, identified by its init process.
pub struct Node {
    /// The PID of the node's init in our PID namespace.
    pub init: u32,
}

impl Node {
    /// Finds a node by hostname.
    pub fn find(cluster: &Cluster, name: &str) -> BenchResult<Self> {
        let matches = |init: &u32| {
            let host = std::fs::read_to_string(format!("/proc/{init}/root/etc/hostname"));
            host.is_ok_and(|host| host.trim() == name)
        };
        let found = node_inits(&cluster.name, &processes()).into_iter().find(matches);
        Ok(Self { init: found.ok_or_else(|| format!("cannot find the init process of node {name}"))? })
    }

    /// Returns the path at which this process can reach a file that is inside the node.
    pub fn path(&self, path: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{path}", self.init))
    }

    /// Returns the path of the node's namespace for an overlay network.
    pub fn overlay(&self, network: &str) -> PathBuf {
        let short: String = network.chars().take(10).collect();
        // Avoid `/var/run`: it is a symlink to `/run`, which would resolve outside the node.
        self.path(&format!("/run/docker/netns/1-{short}"))
    }

    /// Opens the node's own network namespace.
    pub fn netns(&self) -> BenchResult<NetNs> {
        NetNs::of(self.init)
    }

    /// Translates a PID inside the node to a PID in our namespace.
    fn process(&self, inside: u64) -> BenchResult<u32> {
        let depth = namespace_pids(self.init).len();
        let all = processes();
        let matches = |id: u32| namespace_pids(id).get(depth - 1) == Some(&inside);
        let found = descendants(self.init, &all).into_iter().find(|process| matches(process.id));
        Ok(found.ok_or_else(|| format!("cannot find the node's process {inside}"))?.id)
    }
}

/// Returns a process's PID in each of its PID namespaces, starting with ours.
fn namespace_pids(process: u32) -> Vec<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    line.split_whitespace().filter_map(|number| number.parse().ok()).collect()
}

/// A running swarm task.
pub struct Task {
    /// The network namespace of the task's container.
    pub netns: NetNs,
    /// The task's address on the requested network.
    pub address: IpAddr,
}

impl Task {
    /// Finds the only task of a service, which must run on `node` and be attached to `network`.
    pub fn of(cluster: &Cluster, service: &str, node: &str, network: &str) -> BenchResult<Self> {
        let tasks = cluster.until_running(service, 1)?;
        let task = tasks.first().ok_or("no task")?;
        let process = task["Status"]["ContainerStatus"]["PID"].as_u64().ok_or("the task has no PID")?;
        let address = address(task, network).ok_or_else(|| format!("task of {service} has no address on {network}"))?;
        Ok(Self { netns: NetNs::of(Node::find(cluster, node)?.process(process)?)?, address })
    }
}

fn address(task: &Value, network: &str) -> Option<IpAddr> {
    let attached = task["NetworksAttachments"].as_array()?;
    let found = attached.iter().find(|entry| entry["Network"]["Spec"]["Name"] == network)?;
    found["Addresses"][0].as_str()?.split('/').next()?.parse().ok()
}

/// Returns a service's virtual IP on a network.
pub fn virtual_ip(cluster: &Cluster, service: &str, network: &str) -> BenchResult<IpAddr> {
    let network = network_id(cluster, network)?;
    let service = cluster.get(&format!("/services/{service}"))?;
    let all = service["Endpoint"]["VirtualIPs"].as_array();
    let found = all.into_iter().flatten().find(|entry| entry["NetworkID"] == network.as_str());
    let address = found.and_then(|entry| entry["Addr"].as_str()?.split('/').next()?.parse().ok());
    Ok(address.ok_or("the service has no virtual IP on the network")?)
}

/// Returns a network's ID.
pub fn network_id(cluster: &Cluster, network: &str) -> BenchResult<String> {
    let network = cluster.get(&format!("/networks/{network}"))?;
    Ok(network["Id"].as_str().ok_or("the network has no ID")?.to_owned())
}
