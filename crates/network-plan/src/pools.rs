//! Docker's default address pools, which supply a local network's subnet when the user doesn't specify one.

use std::net::Ipv4Addr;

use swarm_types::Cidr;

/// Docker's pools for local networks, in Docker's order, as (base address, prefix length, number of subnets).
const LOCAL: [(Ipv4Addr, u8, u32); 2] =
    [(Ipv4Addr::new(172, 17, 0, 0), 16, 15), (Ipv4Addr::new(192, 168, 0, 0), 20, 16)];

/// Returns the first default subnet that doesn't overlap a subnet in `in_use`, or `None` if no default subnet is free.
pub fn choose_local(in_use: &[Cidr]) -> Option<Cidr> {
    LOCAL.iter().flat_map(|(base, prefix, count)| subnets(*base, *prefix, *count)).find(|candidate| {
        // Ignore default routes: they overlap everything but don't mean that the addresses are in use.
        in_use.iter().filter(|used| used.prefix > 0).all(|used| !candidate.overlaps(*used))
    })
}

fn subnets(base: Ipv4Addr, prefix: u8, count: u32) -> impl Iterator<Item = Cidr> {
    let step = 1u32 << (32 - u32::from(prefix));
    (0..count).filter_map(move |n| {
        let address = Ipv4Addr::from(u32::from(base).saturating_add(n.saturating_mul(step)));
        Cidr::new(address, prefix)
    })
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
}
