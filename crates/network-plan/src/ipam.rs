//! IP address management (IPAM) for one pool of a local network. This module does no I/O; the caller persists the
//! state.
//!
//! Each lease belongs to an owner (a container ID), and an owner that asks again gets the same lease. [`Ipam::retain`]
//! drops the leases of owners that disappeared without releasing them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};
use swarm_types::Cidr;

/// An allocated address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The address.
    pub ip: IpAddr,
}

/// The reason an address couldn't be allocated. The messages match Docker's, so that users can search for them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IpamError {
    /// Every address in the pool is in use.
    #[error("no available IPv{} addresses on this network's address pools: {}", family(.0), .0)]
    Exhausted(Cidr),
    /// The requested address belongs to another owner or is reserved by the network.
    #[error("Address already in use")]
    InUse(IpAddr),
    /// The requested address is outside the network's subnet.
    #[error("invalid address {0}: It does not belong to any of this network's subnets")]
    Outside(IpAddr, Cidr),
}

fn family(cidr: &Cidr) -> u8 {
    if cidr.is_ipv6() { 6 } else { 4 }
}

/// A network's address range, including the addresses that containers may not use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressPool {
    /// The network's subnet.
    pub subnet: Cidr,
    /// The part of the subnet used for automatic allocation. `None` means the whole subnet.
    #[serde(default)]
    pub range: Option<Cidr>,
    /// The bridge's address, which is the containers' default gateway.
    pub gateway: IpAddr,
    /// Addresses used by other hosts on the network (`--aux-address`). They are never allocated.
    #[serde(default)]
    pub reserved: BTreeSet<IpAddr>,
}

impl AddressPool {
    /// Creates a pool. As in Docker, the gateway is the first usable address of `range`, or of `subnet` if there is no
    /// range.
    pub fn of(subnet: Cidr, range: Option<Cidr>) -> Self {
        let subnet = subnet.network();
        let (first, _) = range.unwrap_or(subnet).range();
        let gateway = if first == subnet.address { successor(first) } else { first };
        Self { subnet, range, gateway, reserved: BTreeSet::new() }
    }

    /// Returns whether `ip` is in the pool's subnet.
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.subnet.contains(ip)
    }
}

/// Returns the address after `ip`, or `ip` itself if it is the highest possible address.
fn successor(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => Ipv4Addr::from(u32::from(ip).saturating_add(1)).into(),
        IpAddr::V6(ip) => Ipv6Addr::from(u128::from(ip).saturating_add(1)).into(),
    }
}

/// The address allocator for one pool. It never allocates the gateway or the subnet's first and last addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ipam {
    pool: AddressPool,
    leases: BTreeMap<String, Lease>,
}

impl Ipam {
    /// Creates an allocator with no leases.
    pub fn new(pool: AddressPool) -> Self {
        Self { pool, leases: BTreeMap::new() }
    }

    /// Returns the pool.
    pub fn pool(&self) -> &AddressPool {
        &self.pool
    }

    /// Returns the owner's lease. If the owner has no lease yet, allocates the lowest free address.
    pub fn lease(&mut self, owner: &str) -> Result<Lease, IpamError> {
        if let Some(lease) = self.leases.get(owner) {
            return Ok(*lease);
        }
        let taken: BTreeSet<IpAddr> = self.leases.values().map(|lease| lease.ip).collect();
        let (mut ip, last) = self.pool.range.unwrap_or(self.pool.subnet).range();
        // This loop only steps over reserved and leased addresses, so it is short even in a very large pool.
        while !self.is_for_containers(ip) || taken.contains(&ip) {
            if ip >= last {
                return Err(IpamError::Exhausted(self.pool.subnet));
            }
            ip = successor(ip);
        }
        let lease = Lease { ip };
        self.leases.insert(owner.to_owned(), lease);
        Ok(lease)
    }

    /// Leases a specific address to the owner, replacing the owner's current lease.
    pub fn lease_exactly(&mut self, owner: &str, ip: IpAddr) -> Result<Lease, IpamError> {
        if !self.pool.contains(ip) {
            return Err(IpamError::Outside(ip, self.pool.subnet));
        }
        let taken = self.leases.iter().any(|(holder, lease)| lease.ip == ip && holder != owner);
        if taken || !self.is_for_containers(ip) {
            return Err(IpamError::InUse(ip));
        }
        let lease = Lease { ip };
        self.leases.insert(owner.to_owned(), lease);
        Ok(lease)
    }

    fn is_for_containers(&self, ip: IpAddr) -> bool {
        let (first, last) = self.pool.subnet.range();
        ip != first && ip != last && ip != self.pool.gateway && !self.pool.reserved.contains(&ip)
    }

    /// Returns the owner's address.
    pub fn of(&self, owner: &str) -> Option<IpAddr> {
        self.leases.get(owner).map(|lease| lease.ip)
    }

    /// Releases the owner's address. Returns whether the owner had an address.
    pub fn release(&mut self, owner: &str) -> bool {
        self.leases.remove(owner).is_some()
    }

    /// Drops the leases of all owners for which `is_alive` returns `false`. Returns the number dropped.
    pub fn retain(&mut self, is_alive: impl Fn(&str) -> bool) -> usize {
        let before = self.leases.len();
        self.leases.retain(|owner, _| is_alive(owner));
        before - self.leases.len()
    }

    /// Returns each owner with its lease.
    pub fn leases(&self) -> impl Iterator<Item = (&str, Lease)> {
        self.leases.iter().map(|(owner, lease)| (owner.as_str(), *lease))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn cidr(text: &str) -> Cidr {
        text.parse().unwrap()
    }

    fn small() -> Ipam {
        Ipam::new(AddressPool::of(cidr("10.0.0.0/29"), None))
    }

    fn last_octet(lease: Lease) -> u8 {
        match lease.ip {
            IpAddr::V4(ip) => ip.octets()[3],
            IpAddr::V6(ip) => ip.octets()[15],
        }
    }

    #[test]
    fn the_gateway_and_both_ends_are_never_given_out() {
        let mut ipam = small();
        let leased: Vec<_> = (0..5).map(|n| last_octet(ipam.lease(&n.to_string()).unwrap())).collect();
        assert_eq!(leased, [2, 3, 4, 5, 6]);
        let full = ipam.lease("one too many").unwrap_err();
        assert_eq!(full.to_string(), "no available IPv4 addresses on this network's address pools: 10.0.0.0/29");
    }

    #[test]
    fn leasing_twice_returns_the_same_address() {
        let mut ipam = small();
        let first = ipam.lease("a").unwrap();
        ipam.lease("b").unwrap();
        assert_eq!(ipam.lease("a").unwrap(), first);
    }

    #[test]
    fn an_address_in_use_is_refused() {
        let mut ipam = small();
        let ip = ipam.lease("a").unwrap().ip;
        assert_eq!(ipam.lease_exactly("b", ip), Err(IpamError::InUse(ip)));
        for (wanted, kind) in [("10.0.1.1", "outside"), ("10.0.0.0", "network"), ("10.0.0.1", "gateway")] {
            assert!(ipam.lease_exactly("b", wanted.parse().unwrap()).is_err(), "{kind}");
        }
    }

    #[test]
    fn a_range_limits_automatic_allocation_but_not_requested_addresses() {
        let mut pool = AddressPool::of(cidr("10.1.0.0/16"), Some(cidr("10.1.5.0/30")));
        assert_eq!(pool.gateway.to_string(), "10.1.5.0", "Docker's choice");
        pool.reserved.insert("10.1.5.1".parse().unwrap());
        let mut ipam = Ipam::new(pool);
        assert_eq!(ipam.lease_exactly("far", "10.1.9.9".parse().unwrap()).unwrap().ip.to_string(), "10.1.9.9");
        assert_eq!(ipam.lease("a").unwrap().ip.to_string(), "10.1.5.2");
        assert_eq!(ipam.lease("b").unwrap().ip.to_string(), "10.1.5.3");
        assert!(ipam.lease("c").is_err());
    }

    #[test]
    fn networks_overlap_when_they_share_an_address() {
        for (first, second, expected) in [
            ("10.0.0.0/8", "10.1.2.0/24", true),
            ("10.1.2.0/24", "10.0.0.0/8", true),
            ("10.0.0.0/24", "10.0.1.0/24", false),
            ("0.0.0.0/0", "192.168.1.0/24", true),
        ] {
            assert_eq!(cidr(first).overlaps(cidr(second)), expected, "{first} {second}");
        }
    }

    proptest! {
        #[test]
        fn no_address_is_ever_held_twice_and_none_leaks(ops in proptest::collection::vec((0u8..12, any::<bool>()), 0..200)) {
            let mut ipam = small();
            let mut live = BTreeSet::new();
            for (owner, take) in ops {
                let owner = owner.to_string();
                if take {
                    if ipam.lease(&owner).is_ok() { live.insert(owner); }
                } else {
                    prop_assert_eq!(ipam.release(&owner), live.remove(&owner));
                }
                let ips: BTreeSet<_> = ipam.leases().map(|(_, lease)| lease.ip).collect();
                prop_assert_eq!(ips.len(), live.len());
            }
        }
    }
}
