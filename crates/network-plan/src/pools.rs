//! Address pools, which supply a local network's subnet when the user doesn't specify one.

use std::net::{IpAddr, Ipv4Addr};

use swarm_types::Cidr;

/// A range of IPv4 addresses that is split into subnets of equal size, as in Docker's `default-address-pools`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubnetPool {
    base: Cidr,
    size: u8,
}

impl SubnetPool {
    /// Docker's pools for local networks, in Docker's order: 172.17.0.0 to 172.31.0.0, and then 192.168.0.0.
    pub const DEFAULTS: [Self; 5] = [
        Self::of(Ipv4Addr::new(172, 17, 0, 0), 16, 16),
        Self::of(Ipv4Addr::new(172, 18, 0, 0), 15, 16),
        Self::of(Ipv4Addr::new(172, 20, 0, 0), 14, 16),
        Self::of(Ipv4Addr::new(172, 24, 0, 0), 13, 16),
        Self::of(Ipv4Addr::new(192, 168, 0, 0), 16, 20),
    ];

    /// Splits `base` into subnets with the prefix length `size`. Returns `None` unless `base` is an IPv4 range and
    /// `size` is between its prefix length and 32.
    pub fn new(base: Cidr, size: u8) -> Option<Self> {
        let is_valid = !base.is_ipv6() && (base.prefix..=32).contains(&size);
        is_valid.then(|| Self { base: base.network(), size })
    }

    const fn of(address: Ipv4Addr, prefix: u8, size: u8) -> Self {
        Self { base: Cidr { address: IpAddr::V4(address), prefix }, size }
    }

    /// Returns the whole range.
    pub fn base(self) -> Cidr {
        self.base
    }

    /// Returns the prefix length of the subnets.
    pub fn size(self) -> u8 {
        self.size
    }

    /// Returns whether `subnet` is one of this pool's subnets.
    pub fn has_subnet(self, subnet: Cidr) -> bool {
        subnet.prefix == self.size && self.base.contains(subnet.address)
    }

    fn first_free(self, in_use: &[Cidr]) -> Option<Cidr> {
        let last_of = |range: Cidr| Cidr::number(range.range().1);
        let mut next = Cidr::number(self.base.address);
        while next <= last_of(self.base) {
            let candidate = Cidr::new(self.base.numbered(next), self.size)?;
            // Ignore default routes: they overlap everything but don't mean that the addresses are in use.
            let obstacle = in_use.iter().find(|used| used.prefix > 0 && candidate.overlaps(**used));
            let Some(obstacle) = obstacle else { return Some(candidate) };
            // Skip the whole obstacle, because it may cover millions of small subnets.
            next = last_of(candidate).max(last_of(*obstacle)) + 1;
        }
        None
    }
}

/// Returns the first subnet of `pools` that doesn't overlap a subnet in `in_use`, or `None` if none is free.
pub fn choose_subnet(pools: &[SubnetPool], in_use: &[Cidr]) -> Option<Cidr> {
    pools.iter().find_map(|pool| pool.first_free(in_use))
}

/// Like [`choose_subnet`], with Docker's default pools.
pub fn choose_local(in_use: &[Cidr]) -> Option<Cidr> {
    choose_subnet(&SubnetPool::DEFAULTS, in_use)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn pools_are_handed_out_in_dockers_order_until_none_is_left() {
        let mut used: Vec<Cidr> = vec!["0.0.0.0/0".parse().unwrap()];
        let mut allocated = Vec::new();
        while let Some(next) = choose_local(&used) {
            used.push(next);
            allocated.push(next.to_string());
        }
        assert_eq!(allocated.len(), 31);
        assert_eq!((allocated[0].as_str(), allocated[14].as_str()), ("172.17.0.0/16", "172.31.0.0/16"));
        assert_eq!((allocated[15].as_str(), allocated[30].as_str()), ("192.168.0.0/20", "192.168.240.0/20"));
    }

    #[test]
    fn subnets_that_overlap_one_in_use_are_skipped() {
        let used = ["172.17.9.0/24", "172.18.0.0/15"].map(|text| text.parse().unwrap());
        assert_eq!(choose_local(&used).unwrap().to_string(), "172.20.0.0/16");
    }

    #[test]
    fn a_pool_of_tiny_subnets_skips_a_large_obstacle() {
        let pool = SubnetPool::new(Cidr::ALL_IPV4, 32).unwrap();
        let used = ["0.0.0.0/1", "128.0.0.0/1"].map(|text| text.parse().unwrap());
        assert_eq!(choose_subnet(&[pool], &used[..1]).unwrap().to_string(), "128.0.0.0/32");
        assert_eq!(choose_subnet(&[pool], &used), None);
    }
}
