//! The address pools that the subnets of swarm networks are allocated from.

use std::net::Ipv6Addr;

use swarm_types::Cidr;

pub use crate::compat::{check, check_data_path_port};
use crate::store::Store;
use crate::subnet::first_free_subnet;

/// The prefix length of IPv6 subnets, regardless of the swarm's IPv4 setting.
pub(crate) const IPV6_PREFIX: u8 = 64;

/// Returns the sorted IPv4 pools and the prefix length of the subnets allocated from them.
pub(crate) fn ipv4(store: &Store) -> (Vec<Cidr>, u8) {
    let mut pools: Vec<Cidr> = configured(store).filter(|pool| !pool.is_ipv6()).collect();
    if pools.is_empty() {
        pools.extend("10.0.0.0/8".parse::<Cidr>());
    }
    pools.sort();

    let subnet_size = store.cluster().map_or(24, |cluster| cluster.subnet_size);
    (pools, u8::try_from(subnet_size).unwrap_or(24).clamp(8, 30))
}

/// Returns the configured IPv6 pools or, if there are none, a unique local prefix derived from the cluster ID.
pub(crate) fn ipv6(store: &Store) -> Vec<Cidr> {
    let mut pools: Vec<Cidr> = configured(store).filter(|pool| pool.is_ipv6() && pool.prefix <= IPV6_PREFIX).collect();
    if pools.is_empty() {
        // RFC 4193 requires `fd` followed by 40 random bits. Use the first 40 bits of the cluster ID.
        let id = store.cluster().map_or(0, |cluster| cluster.id.bits());
        let address = Ipv6Addr::from_bits(0xfd << 120 | (id >> 88) << 80);
        pools.extend(Cidr::new(address, 48));
    }
    pools.sort();
    pools
}

/// Returns the first free IPv4 subnet.
pub(crate) fn free_ipv4(store: &Store, used: &[Cidr]) -> Option<Cidr> {
    let (pools, size) = ipv4(store);
    pools.iter().find_map(|pool| first_free_subnet(*pool, size, used))
}

/// Returns the first free IPv6 subnet.
pub(crate) fn free_ipv6(store: &Store, used: &[Cidr]) -> Option<Cidr> {
    ipv6(store).iter().find_map(|pool| first_free_subnet(*pool, IPV6_PREFIX, used))
}

/// Returns the subnets of all networks, including requested subnets that aren't allocated yet.
pub(crate) fn in_use(store: &Store) -> Vec<Cidr> {
    let ipams = store.networks().iter().filter_map(|network| network.ipam.as_ref().or(network.spec.ipam.as_ref()));
    let configs = ipams.flat_map(|ipam| &ipam.configs);
    configs.filter_map(|config| config.subnet.parse().ok().map(Cidr::network)).collect()
}

fn configured(store: &Store) -> impl Iterator<Item = Cidr> {
    let texts = store.cluster().into_iter().flat_map(|cluster| &cluster.default_address_pool);
    texts.filter_map(|text| text.trim().parse().ok().map(Cidr::network))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn invalid_pools_get_docker_error_messages() {
        let check_one = |pool: &str, size| check(&[pool.to_owned()], size);
        for (pool, subnet_size) in [("10.0.0.0/8", 24), ("10.0.0.0/8", 0), (" 10.1.0.0/29", 29), ("fd00::/16", 24)] {
            check_one(pool, subnet_size).unwrap();
        }

        assert_eq!(check_one("10.0.0.0/8", 30).unwrap_err(), "subnet size is out of range: 30");
        assert_eq!(
            check_one("10.0.0.0/40", 24).unwrap_err(),
            "invalid base pool 10.0.0.0/40: invalid CIDR address: 10.0.0.0/40"
        );
        assert_eq!(
            check_one("10.0.0.0/25", 24).unwrap_err(),
            "invalid CIDR: \"10.0.0.0/25\". Subnet size is too small for pool: 24"
        );
        assert_eq!(check(&[], 30), Ok(()), "without pools, the subnet size is ignored");
    }

    #[test]
    fn a_data_path_port_must_be_unset_or_in_range() {
        assert!(check_data_path_port(0).is_ok() && check_data_path_port(7777).is_ok());
        assert_eq!(
            check_data_path_port(80).unwrap_err(),
            "Datapath port number is not in valid range (1024-49151) : 80"
        );
    }
}
