//! The driver for a node's local bridge networks (`docker0`, `docker_gwbridge` and user-defined `br-*` bridges). It
//! manages their addresses and the containers' veth pairs.
//!
//! The engine keeps the registry of networks and their names. Masquerading and published ports are firewall rules,
//! which are built from [`BridgeDriver::networks`].
//!
//! A lease is stored before its veth pair is created, and dropped after the pair is deleted.
//! [`BridgeDriver::reconcile`] drops the leases of containers that no longer exist, so an address leaked by a crash is
//! recovered at the next start.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use swarm_types::Cidr;

use crate::apply::{NetError, NetNamespace};
use crate::plan::{LinkKind, LinkPlan, Mac, Namespace, NetPlan, Observed, RoutePlan, choose_local, diff};

mod gateway;
mod leases;
mod network;
mod ports;
mod proxy;

pub use gateway::{GATEWAY_BRIDGE, INGRESS_ENDPOINT};
pub use network::{BridgeNetwork, EndpointInfo, EndpointRequest};
pub use ports::{HostPorts, PortAllocator, PortError, protocol_name};

use leases::{Leases, checksum, on_interface};

/// The driver for a node's local bridge networks. Use one instance per node.
pub struct BridgeDriver {
    dir: PathBuf,
    namespace: NetNamespace,
    networks: BTreeMap<String, Bridge>,
}

struct Bridge {
    network: BridgeNetwork,
    leases: Leases,
}

impl BridgeDriver {
    /// Opens a driver that stores its leases in `dir` and creates bridges in the caller's namespace. No bridge is
    /// created until [`ensure`](Self::ensure) is called.
    pub async fn open(dir: &Path) -> Result<Self, NetError> {
        std::fs::create_dir_all(dir)
            .map_err(|source| NetError::Io { what: format!("create directory {}", dir.display()), source })?;
        Ok(Self { dir: dir.to_owned(), namespace: NetNamespace::current()?, networks: BTreeMap::new() })
    }

    /// Creates or repairs the network's bridge, and loads its saved leases. Idempotent.
    pub async fn ensure(&mut self, network: &BridgeNetwork) -> Result<(), NetError> {
        let mut link = LinkPlan::new(&network.bridge, LinkKind::Bridge);
        link.mtu = Some(network.mtu);
        link.mac = network.pools.first().map(|pool| Mac::of_ip(pool.gateway));
        link.addresses = network.pools.iter().map(|pool| on_interface(pool.gateway, pool.subnet)).collect();

        let mut plan = NetPlan {
            links: vec![LinkPlan::new("lo", LinkKind::Existing), link],
            sysctls: vec![("net/ipv4/ip_forward".into(), "1".into())],
            ..NetPlan::default()
        };
        if network.pools.iter().any(|pool| pool.subnet.is_ipv6()) {
            plan.sysctls.push(("net/ipv6/conf/all/forwarding".into(), "1".into()));
        }
        self.namespace.apply(&plan).await?;

        // Load the leases if the network is new or has changed.
        if self.networks.get(&network.id).is_none_or(|known| known.network != *network) {
            let leases = Leases::open(&self.dir, network)?;
            self.networks.insert(network.id.clone(), Bridge { network: network.clone(), leases });
        }
        Ok(())
    }

    /// Removes the network's bridge and its leases, even if containers are attached. Idempotent.
    pub async fn remove(&mut self, network: &str) -> Result<(), NetError> {
        let Some(known) = self.networks.get(network) else { return Ok(()) };
        self.namespace.delete_link(&known.network.bridge).await?;
        if let Some(known) = self.networks.remove(network) {
            known.leases.delete();
        }
        Ok(())
    }

    /// Returns the networks that have been set up.
    pub fn networks(&self) -> impl Iterator<Item = &BridgeNetwork> {
        self.networks.values().map(|known| &known.network)
    }

    /// Returns the subnets used by networks or by the node itself. A new network must not overlap them.
    pub async fn occupied(&self) -> Result<Vec<Cidr>, NetError> {
        // `observe` only lists the existing routes if the plan contains a route, so put a dummy route in the plan.
        let plan =
            NetPlan { routes: vec![default_route(IpAddr::V4(Ipv4Addr::UNSPECIFIED), "lo")], ..NetPlan::default() };
        let observed = self.namespace.observe(&plan).await?;

        let mut occupied: Vec<Cidr> =
            self.networks().flat_map(|network| network.pools.iter().map(|pool| pool.subnet)).collect();
        occupied.extend(observed.links.values().flat_map(|link| link.addresses.iter().map(|cidr| cidr.network())));
        occupied.extend(observed.routes.iter().map(|route| route.destination.network()));
        Ok(occupied)
    }

    /// Returns whether the node has an interface with this name.
    pub async fn has_link(&self, name: &str) -> Result<bool, NetError> {
        Ok(self.namespace.observe(&NetPlan::default()).await?.links.contains_key(name))
    }

    /// Returns an unused subnet from Docker's default pools, or `None` if all are in use.
    pub async fn choose_subnet(&self) -> Result<Option<Cidr>, NetError> {
        Ok(choose_local(&self.occupied().await?))
    }

    /// Removes the leases and veth pairs of endpoints for which `is_alive(network, endpoint)` returns `false`.
    pub async fn reconcile(&mut self, is_alive: impl Fn(&str, &str) -> bool) -> Result<(), NetError> {
        let mut dead = Vec::new();
        for (id, known) in &self.networks {
            dead.extend(known.leases.owners().into_iter().map(|owner| (id.clone(), owner)));
        }
        for (network, endpoint) in dead {
            if endpoint != INGRESS_ENDPOINT && !is_alive(&network, &endpoint) {
                self.detach(&network, &endpoint).await?;
            }
        }
        Ok(())
    }

    /// Reserves the endpoint's addresses, so that they are known before the container exists. Idempotent.
    pub fn reserve(
        &mut self,
        network: &str,
        endpoint: &str,
        request: &EndpointRequest,
    ) -> Result<EndpointInfo, NetError> {
        let known = self.networks.get_mut(network).ok_or_else(|| unknown(network))?;
        known.leases.lease(endpoint, request)?;
        known.leases.get(endpoint, &known.network).ok_or_else(|| unknown(network))
    }

    /// Attaches a container to the network. `pid` is any process in the container's network namespace. Idempotent.
    ///
    /// This doesn't set the container's default route, because only one of a container's networks provides that route.
    /// Call [`route`](Self::route) for that network.
    pub async fn attach(
        &mut self,
        network: &str,
        endpoint: &str,
        request: &EndpointRequest,
        pid: u32,
        interface: &str,
    ) -> Result<EndpointInfo, NetError> {
        let info = self.reserve(network, endpoint, request)?;
        let known = self.networks.get(network).ok_or_else(|| unknown(network))?;
        let inside = NetNamespace::of_pid(pid)?;

        let host_veth = veth_name(network, endpoint);
        let kind =
            LinkKind::Veth { peer: interface.into(), peer_mac: Some(info.mac), peer_namespace: Namespace::Pid(pid) };
        let mut veth = LinkPlan::new(&host_veth, kind);
        veth.mtu = Some(known.network.mtu);
        veth.master = Some(known.network.bridge.clone());
        veth.port.isolated = !known.network.icc;
        let plan = NetPlan { links: vec![veth], ..NetPlan::default() };

        let already_attached = inside.observe(&NetPlan::default()).await?.links.contains_key(interface);
        if already_attached {
            self.namespace.apply(&plan).await?;
        } else {
            // Delete any veth pair from an earlier run of this container. The plan can then start from an empty state,
            // which saves listing the links of all other containers.
            self.namespace.delete_link(&host_veth).await?;
            self.namespace.execute_all(&diff(&Observed::default(), &plan), &self.namespace).await?;
        }
        inside.apply(&container_plan(interface, &info, known.network.mtu)).await?;

        inside.wait_operational(&[interface], &info.addresses).await?;
        self.namespace.wait_operational(&[&host_veth, &known.network.bridge], &[]).await?;
        Ok(info)
    }

    /// Deletes the endpoint's veth pair and releases its addresses. Idempotent.
    pub async fn detach(&mut self, network: &str, endpoint: &str) -> Result<(), NetError> {
        self.namespace.delete_veth(&veth_name(network, endpoint)).await?;
        match self.networks.get_mut(network) {
            Some(known) => known.leases.release(endpoint),
            None => Ok(()),
        }
    }

    /// Sets the container's default routes through this interface. Does nothing if the endpoint has no gateway.
    pub async fn route(pid: u32, interface: &str, info: &EndpointInfo) -> Result<(), NetError> {
        let routes: Vec<RoutePlan> = info.gateways.iter().map(|via| default_route(*via, interface)).collect();
        if !routes.is_empty() {
            NetNamespace::of_pid(pid)?.apply(&NetPlan { routes, ..NetPlan::default() }).await?;
        }
        Ok(())
    }

    /// Returns the IDs of the networks on which a container has an endpoint.
    pub fn networks_of(&self, endpoint: &str) -> Vec<String> {
        let has = |known: &&Bridge| known.leases.get(endpoint, &known.network).is_some();
        self.networks.values().filter(has).map(|known| known.network.id.clone()).collect()
    }

    /// Returns a container's endpoint on a network, if it has one.
    pub fn lookup(&self, network: &str, endpoint: &str) -> Option<EndpointInfo> {
        let known = self.networks.get(network)?;
        known.leases.get(endpoint, &known.network)
    }
}

/// Returns the plan for the container's end of its veth pair.
fn container_plan(interface: &str, info: &EndpointInfo, mtu: u32) -> NetPlan {
    let mut link = LinkPlan::new(interface, LinkKind::Existing);
    link.mac = Some(info.mac);
    link.mtu = Some(mtu);
    link.addresses = info.addresses.clone();

    // Like Docker, disable IPv6 if the endpoint has no IPv6 address. Otherwise the container would respond on an
    // automatic link-local address, which `docker inspect` doesn't show.
    let disable_ipv6 = if info.ipv6().is_some() { "0" } else { "1" };
    NetPlan {
        links: vec![LinkPlan::new("lo", LinkKind::Existing), link],
        sysctls_if_present: vec![(format!("net/ipv6/conf/{interface}/disable_ipv6"), disable_ipv6.to_owned())],
        ..NetPlan::default()
    }
}

fn unknown(network: &str) -> NetError {
    let source = std::io::Error::from(std::io::ErrorKind::NotFound);
    NetError::Io { what: format!("find the bridge of network {network}"), source }
}

fn default_route(via: IpAddr, interface: &str) -> RoutePlan {
    let destination = if via.is_ipv4() { Cidr::ALL_IPV4 } else { Cidr::ALL_IPV6 };
    RoutePlan { destination, via: Some(via), dev: interface.into() }
}

/// Returns the name of an endpoint's veth interface: `veth` plus 11 hex digits of a hash, to fit the 15-byte limit on
/// interface names. The name is deterministic, so a restarted daemon can find the interface again.
fn veth_name(network: &str, endpoint: &str) -> String {
    format!("veth{:011x}", checksum(format!("{network}/{endpoint}").as_bytes()) >> 20)
}
