//! Allocation of subnets, VXLAN IDs and addresses for each network.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_types::*;

use super::ipam::{Owner, Pool};
use crate::address_pools;
use crate::store::Store;
use crate::subnet::address_of;

/// The overlay driver option that lists a network's VXLAN IDs, one per IPv4 subnet.
pub(super) const VXLAN_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// The first VXLAN ID to allocate. As in Docker, lower IDs are reserved for VLANs.
const FIRST_VXLAN_ID: u32 = 4096;
/// The last VXLAN ID. IDs have 24 bits.
const LAST_VXLAN_ID: u32 = (1 << 24) - 1;

/// The maximum number of subnets in a network's spec.
const MAX_SUBNETS: usize = 16;

/// An index of the subnets, addresses and VXLAN IDs in use.
#[derive(Debug, Default)]
pub(super) struct Networks {
    pools: BTreeMap<NetworkId, Vec<Pool>>,
    vxlan_ids: BTreeMap<u32, NetworkId>,
    /// The next VXLAN ID to try. IDs aren't reused immediately, because a removed network may still exist on some
    /// nodes.
    next_vxlan_id: u32,
    /// The addresses reserved by in-flight proposals.
    tentative: BTreeSet<(NetworkId, IpAddr)>,
}

/// The subnets and VXLAN IDs reserved by one proposal. They are added to [`Networks`] when the proposal is applied.
#[derive(Debug, Default)]
pub(super) struct Proposed {
    subnets: Vec<Cidr>,
    vxlan_ids: BTreeSet<u32>,
}

/// The reason that a network or an address can't be allocated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum NetworkError {
    #[error("network {0} not found")]
    NotFound(String),
    #[error("ingress network is missing")]
    NoIngress,
    #[error("network {0} is not allocated yet")]
    NotAllocated(String),
    #[error("could not find an available IP on network {0}")]
    NoAddress(String),
    #[error("address {0} is not on network {1}")]
    OutOfRange(String, String),
    #[error("Address already in use: {0}")]
    AddressTaken(String),
    #[error("all predefined address pools have been fully subnetted")]
    NoSubnet,
    #[error("invalid pool request: Pool overlaps with other one on this address space")]
    Overlap,
    #[error("{0}")]
    Subnet(#[from] InvalidCidr),
    #[error("a network can have at most {MAX_SUBNETS} subnets")]
    TooManySubnets,
    #[error("all VXLAN IDs are in use")]
    NoVxlanId,
    #[error("VXLAN ID {0} is in use or out of range")]
    VxlanIdTaken(String),
}

impl Networks {
    /// Adds an allocated network to the index.
    pub fn claim_network(&mut self, network: &Network) {
        let Some(ipam) = &network.ipam else { return };
        self.pools.entry(network.id).or_insert_with(|| ipam.configs.iter().filter_map(pool).collect());

        let ids = vxlan_ids(network.driver_state.as_ref()).filter_map(|text| text.parse().ok());
        for id in ids.filter(|id| *id <= LAST_VXLAN_ID) {
            self.vxlan_ids.entry(id).or_insert(network.id);
            if vxlan_ids(network.spec.driver.as_ref()).next().is_none() {
                self.next_vxlan_id = id + 1;
            }
        }
    }

    pub fn release_network(&mut self, network: NetworkId) {
        self.pools.remove(&network);
        self.vxlan_ids.retain(|_, holder| *holder != network);
        self.tentative.retain(|(id, _)| *id != network);
    }

    /// Calls [`Pool::reposition_cursor`] on every pool. A new leader does this after claiming all addresses.
    pub fn reposition_cursor(&mut self, seed: u64) {
        self.pools.values_mut().flatten().for_each(|pool| pool.reposition_cursor(seed));
    }

    pub fn claim(&mut self, network: NetworkId, Cidr { address, .. }: Cidr, owner: Owner) {
        let was_tentative = self.tentative.remove(&(network, address));
        if let Some(pool) = self.pool_of(network, address) {
            pool.claim(address, owner);
            if was_tentative {
                pool.advance_cursor(address);
            }
        }
    }

    pub fn release(&mut self, network: NetworkId, Cidr { address, .. }: Cidr, owner: Owner) {
        if let Some(pool) = self.pool_of(network, address) {
            pool.release(address, owner);
        }
    }

    fn pool_of(&mut self, network: NetworkId, address: IpAddr) -> Option<&mut Pool> {
        self.pools.get_mut(&network)?.iter_mut().find(|pool| pool.subnet.contains(address))
    }

    /// Clears the tentative address reservations after the last proposal was applied or dropped. The addresses of an
    /// applied proposal stay in use, because the allocator claimed them when they appeared in the store.
    pub fn settle(&mut self) {
        self.tentative.clear();
    }

    /// Releases the tentative addresses of an object whose allocation failed partway.
    pub fn roll_back(&mut self, network: NetworkId, addresses: &[Cidr]) {
        for cidr in addresses {
            self.tentative.remove(&(network, cidr.address));
        }
    }

    /// Tentatively reserves an IPv4 address, and an IPv6 address if the network supports it.
    ///
    /// Returns no addresses for a node-local network such as `host`. `requested` lists specific addresses to use.
    pub fn allocate(&mut self, network: &Network, requested: &[String]) -> Result<Vec<Cidr>, NetworkError> {
        let Some(pools) = self.pools.get(&network.id) else {
            return Err(NetworkError::NotAllocated(network.spec.annotations.name.clone()));
        };

        let mut addresses = Vec::new();
        for ipv6 in [false, true] {
            let mut family_pools = pools.iter().filter(|pool| pool.subnet.is_ipv6() == ipv6).peekable();
            if family_pools.peek().is_none() {
                continue;
            }
            let requested =
                requested.iter().filter_map(|text| address_of(text)).find(|address| address.is_ipv6() == ipv6);
            addresses.push(self.choose_address(network, family_pools, requested)?);
        }

        self.tentative.extend(addresses.iter().map(|cidr| (network.id, cidr.address)));
        // The store keeps this vector, with any spare capacity.
        addresses.shrink_to_fit();
        Ok(addresses)
    }

    /// Returns the requested address if it's available. Without a request, returns the next free address in `pools`.
    fn choose_address<'a>(
        &self,
        network: &Network,
        mut pools: impl Iterator<Item = &'a Pool>,
        requested: Option<IpAddr>,
    ) -> Result<Cidr, NetworkError> {
        let name = &network.spec.annotations.name;
        let is_tentative = |address: IpAddr| self.tentative.contains(&(network.id, address));

        let Some(address) = requested else {
            let free = pools.find_map(|pool| pool.free(is_tentative).map(|address| Cidr { address, ..pool.subnet }));
            return free.ok_or_else(|| NetworkError::NoAddress(name.clone()));
        };

        let Some(pool) = pools.find(|pool| pool.subnet.contains(address)) else {
            return Err(NetworkError::OutOfRange(address.to_string(), name.clone()));
        };
        if !pool.is_free(address) || is_tentative(address) {
            return Err(NetworkError::AddressTaken(address.to_string()));
        }
        Ok(Cidr { address, ..pool.subnet })
    }

    /// Returns a copy of the network with its subnets, gateways and VXLAN IDs allocated. The subnets and IDs are added
    /// to `proposed`, so that other networks in the same proposal don't get them too.
    pub fn allocate_network(
        &self,
        network: &Network,
        store: &Store,
        proposed: &mut Proposed,
    ) -> Result<Network, NetworkError> {
        let mut allocated = network.clone();
        if !is_overlay(network) {
            // Networks such as `host` and `bridge` are node-local and need no allocation.
            allocated.ipam = Some(IpamOptions::default());
            allocated.driver_state = network.spec.driver.clone();
            return Ok(allocated);
        }

        let (ipam, own_subnets) = self.complete_ipam(network, store, proposed)?;

        // Record one VXLAN ID per IPv4 subnet in the driver's options.
        let ipv4_subnets = own_subnets.iter().filter(|subnet| !subnet.is_ipv6()).count();
        let ids = self.choose_vxlan_ids(network, ipv4_subnets, proposed)?;
        let mut state = network.spec.driver.clone().unwrap_or_default();
        state.name = "overlay".to_owned();
        let list: Vec<String> = ids.iter().map(u32::to_string).collect();
        state.options.insert(VXLAN_OPTION.to_owned(), list.join(","));

        allocated.driver_state = Some(state);
        allocated.ipam = Some(ipam);
        proposed.subnets.extend(own_subnets);
        proposed.vxlan_ids.extend(ids);
        Ok(allocated)
    }

    /// Returns a network's IPAM options with all defaults filled in, and the subnets in them.
    fn complete_ipam(
        &self,
        network: &Network,
        store: &Store,
        proposed: &Proposed,
    ) -> Result<(IpamOptions, Vec<Cidr>), NetworkError> {
        let mut ipam = network.spec.ipam.clone().unwrap_or_default();
        if ipam.configs.len() > MAX_SUBNETS {
            return Err(NetworkError::TooManySubnets);
        }

        // Every network needs an IPv4 subnet, even if the user specified no subnets or only IPv6 ones.
        if ipam.configs.iter().all(is_ipv6) {
            ipam.configs.insert(0, IpamConfig::default());
        }
        if network.spec.ipv6 && !ipam.configs.iter().any(is_ipv6) {
            let used: Vec<Cidr> = self.subnets(proposed).collect();
            let subnet = address_pools::free_ipv6(store, &used).ok_or(NetworkError::NoSubnet)?.to_string();
            ipam.configs.push(IpamConfig { subnet, ..IpamConfig::default() });
        }

        // Fill in the missing subnets and gateways.
        let mut own_subnets = Vec::new();
        for config in &mut ipam.configs {
            let used: Vec<Cidr> = self.subnets(proposed).chain(own_subnets.iter().copied()).collect();
            own_subnets.push(complete(config, &used, store)?);
        }
        if ipam.driver.name.is_empty() {
            ipam.driver.name = "default".to_owned();
        }
        Ok((ipam, own_subnets))
    }

    fn subnets<'a>(&'a self, proposed: &'a Proposed) -> impl Iterator<Item = Cidr> + 'a {
        let known = self.pools.values().flatten().map(|pool| pool.subnet);
        known.chain(proposed.subnets.iter().copied())
    }

    /// Chooses one VXLAN ID per IPv4 subnet. IDs requested in the driver options are used first, followed by the next
    /// free IDs.
    fn choose_vxlan_ids(&self, network: &Network, count: usize, proposed: &Proposed) -> Result<Vec<u32>, NetworkError> {
        let mut ids: Vec<u32> = Vec::new();
        let free = |id: u32| !self.vxlan_ids.contains_key(&id) && !proposed.vxlan_ids.contains(&id);
        for text in vxlan_ids(network.spec.driver.as_ref()).take(count) {
            let id = text.parse().ok().filter(|id| *id <= LAST_VXLAN_ID && free(*id) && !ids.contains(id));
            ids.push(id.ok_or_else(|| NetworkError::VxlanIdTaken(text.chars().take(16).collect()))?);
        }

        let requested = ids.clone();
        let start = self.next_vxlan_id.clamp(FIRST_VXLAN_ID, LAST_VXLAN_ID);
        let candidates = (start..=LAST_VXLAN_ID).chain(FIRST_VXLAN_ID..start);
        let rest = candidates.filter(|id| free(*id) && !requested.contains(id));
        ids.extend(rest.take(count.saturating_sub(requested.len())));
        if ids.len() < count { Err(NetworkError::NoVxlanId) } else { Ok(ids) }
    }

    /// Returns whether no tentative addresses remain.
    #[cfg(test)]
    pub fn is_settled(&self) -> bool {
        self.tentative.is_empty()
    }

    /// Returns the number of addresses in use on a network, including the gateway.
    #[cfg(test)]
    pub fn in_use(&self, network: NetworkId) -> usize {
        self.pools.get(&network).into_iter().flatten().map(Pool::in_use).sum()
    }
}

fn is_ipv6(config: &IpamConfig) -> bool {
    config.subnet.contains(':')
}

/// Creates the pool for an allocated subnet, with the gateway and reserved addresses already claimed.
fn pool(config: &IpamConfig) -> Option<Pool> {
    let mut pool = Pool::new(config.subnet.parse::<Cidr>().ok()?.network(), config.range.parse().ok());
    let reserved = std::iter::once(&config.gateway).chain(config.reserved.values());
    for address in reserved.filter_map(|text| address_of(text)) {
        if pool.subnet.contains(address) {
            pool.claim(address, Owner::Network);
        }
    }
    Some(pool)
}

/// Fills in the subnet and gateway of an IPAM config if they are missing, and returns the subnet.
fn complete(config: &mut IpamConfig, used: &[Cidr], store: &Store) -> Result<Cidr, NetworkError> {
    let subnet = if config.subnet.is_empty() {
        address_pools::free_ipv4(store, used).ok_or(NetworkError::NoSubnet)?
    } else {
        let subnet = config.subnet.parse::<Cidr>()?.network();
        if used.iter().any(|other| other.overlaps(subnet)) {
            return Err(NetworkError::Overlap);
        }
        subnet
    };
    config.subnet = subnet.to_string();

    if config.gateway.is_empty() {
        // If an IP range is given, Docker uses the first address of the range as the gateway, even if that address is
        // near the end of the subnet.
        let gateway = pool(config).and_then(|pool| pool.free(|_| false));
        config.gateway = gateway.ok_or_else(|| NetworkError::NoAddress(config.subnet.clone()))?.to_string();
    }
    Ok(subnet)
}

/// Returns the VXLAN IDs listed in a driver's options.
fn vxlan_ids(driver: Option<&Driver>) -> impl Iterator<Item = &str> {
    let list = driver.and_then(|driver| driver.options.get(VXLAN_OPTION));
    list.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|text| !text.is_empty())
}

/// Looks up an attachment's target network by ID or name.
pub(super) fn resolve<'a>(store: &'a Store, target: &str) -> Result<&'a Network, NetworkError> {
    let by_id = target.parse::<NetworkId>().ok().and_then(|id| store.networks().get(id));
    let network = by_id.or_else(|| store.networks().by_name(target));
    network.map(|n| n.as_ref()).ok_or_else(|| NetworkError::NotFound(target.chars().take(64).collect()))
}

/// Returns whether a network spans nodes, unlike the node-local `host` and `bridge` networks.
pub(super) fn is_overlay(network: &Network) -> bool {
    network.driver_name() == "overlay"
}

/// Returns the ingress network, if there is one.
pub(super) fn ingress(store: &Store) -> Option<&Network> {
    store.networks().iter().find(|network| network.spec.ingress && !network.pending_delete).map(|n| n.as_ref())
}
