//! Subnet arithmetic for the allocator: host address ranges and free subnets.

use std::net::IpAddr;

use swarm_types::Cidr;

/// Returns the subnet's first and last usable addresses as integers. Except in the smallest subnets, two addresses are
/// not usable: the lowest address (the network address, or IPv6's subnet-router anycast address) and IPv4's broadcast
/// address.
pub(crate) fn hosts(subnet: Cidr) -> (u128, u128) {
    let (first, last) = numbers(subnet);
    match (subnet.is_ipv6(), last - first) {
        (false, 0..=1) | (true, 0) => (first, last),
        (false, _) => (first + 1, last - 1),
        (true, _) => (first + 1, last),
    }
}

/// Returns the first and last addresses as integers.
pub(crate) fn numbers(subnet: Cidr) -> (u128, u128) {
    let (first, last) = subnet.range();
    (Cidr::number(first), Cidr::number(last))
}

/// Returns the first subnet in `pool` that has prefix length `size` and doesn't overlap any subnet in `used`.
pub(crate) fn first_free_subnet(pool: Cidr, size: u8, used: &[Cidr]) -> Option<Cidr> {
    if size < pool.prefix {
        return None;
    }
    let mut candidate = Cidr::new(pool.network().address, size)?;
    while let Some(blocker) = used.iter().find(|used| used.overlaps(candidate)) {
        // Overlapping subnets are always nested, so continue the search after the end of the larger subnet.
        let next = numbers(candidate).1.max(numbers(*blocker).1).checked_add(1)?;
        if next > numbers(pool).1 {
            return None;
        }
        candidate = Cidr::new(pool.numbered(next), size)?;
    }
    Some(candidate)
}

/// Parses an IP address, ignoring any `/prefix` suffix.
pub(crate) fn address_of(text: &str) -> Option<IpAddr> {
    text.split_once('/').map_or(text, |(address, _)| address).parse().ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn subnet(text: &str) -> Cidr {
        text.parse().unwrap()
    }

    #[test]
    fn the_first_non_overlapping_subnet_is_chosen() {
        let free = |used: &[&str]| {
            let used: Vec<Cidr> = used.iter().map(|s| subnet(s)).collect();
            first_free_subnet(subnet("10.0.0.0/8"), 24, &used).map(|s| s.to_string())
        };
        assert_eq!(free(&[]).unwrap(), "10.0.0.0/24");
        assert_eq!(free(&["10.0.0.0/24"]).unwrap(), "10.0.1.0/24");
        assert_eq!(free(&["10.0.0.0/16", "10.1.0.128/25"]).unwrap(), "10.1.1.0/24");
        assert_eq!(free(&["192.168.0.0/16", "fd00::/8"]).unwrap(), "10.0.0.0/24");
        assert_eq!(free(&["10.0.0.0/8"]), None);

        assert_eq!(first_free_subnet(subnet("10.0.0.0/24"), 16, &[]), None);
        assert_eq!(
            first_free_subnet(subnet("fd00::/48"), 64, &[subnet("fd00::/64")]).unwrap().to_string(),
            "fd00:0:0:1::/64"
        );
        let all = subnet("255.255.255.0/24");
        assert_eq!(first_free_subnet(all, 25, &[subnet("255.255.255.0/25"), subnet("255.255.255.128/25")]), None);
    }

    #[test]
    fn hosts_exclude_network_and_broadcast_addresses() {
        let ends = |text: &str| {
            let subnet = subnet(text);
            let (first, last) = hosts(subnet);
            [first, last].map(|number| subnet.numbered(number).to_string())
        };
        assert_eq!(ends("10.0.1.0/24"), ["10.0.1.1", "10.0.1.254"]);
        assert_eq!(ends("10.0.1.0/31"), ["10.0.1.0", "10.0.1.1"]);
        assert_eq!(ends("10.0.1.7/32"), ["10.0.1.7", "10.0.1.7"]);
        assert_eq!(ends("fd00::/126"), ["fd00::1", "fd00::3"]);
        assert_eq!(ends("0.0.0.0/0"), ["0.0.0.1", "255.255.255.254"]);
    }
}
