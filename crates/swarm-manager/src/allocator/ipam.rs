//! Address allocation within one subnet.

use std::collections::BTreeMap;
use std::net::IpAddr;

use swarm_types::{Cidr, NodeId, ServiceId, TaskId};

use crate::subnet::{hosts, numbers};

/// The owner of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// The network itself, which owns the gateway address and any addresses reserved in the network's spec.
    Network,
    /// A service, which owns its virtual IP.
    Service(ServiceId),
    /// A task.
    Task(TaskId),
    /// A node's load balancer.
    Node(NodeId),
}

/// A new leader resumes allocating addresses somewhere in a range of free addresses. Only this many addresses at the
/// start of the range are considered, so that IPv6 addresses stay short when written out.
const MAX_START_RANGE: u128 = 4096;

/// The addresses of one subnet and their owners.
#[derive(Debug)]
pub(super) struct Pool {
    pub subnet: Cidr,
    /// The range for automatic allocation. Users may request other addresses in the subnet.
    first: u128,
    last: u128,
    used: BTreeMap<u128, Owner>,
    /// The next address to try (the allocation cursor). Addresses are allocated round-robin so that a freed address
    /// isn't reused immediately. Conntrack entries and DNS caches may still refer to the address's previous owner.
    next: u128,
}

impl Pool {
    /// Creates a pool that allocates from `range`, or from the whole subnet if `range` is `None`.
    pub fn new(subnet: Cidr, range: Option<Cidr>) -> Self {
        let (mut first, mut last) = hosts(subnet);
        if let Some(range) = range.filter(|range| range.prefix >= subnet.prefix && subnet.contains(range.address)) {
            let (start, end) = numbers(range);
            first = first.max(start);
            last = last.min(end);
        }
        Self { subnet, first, last, used: BTreeMap::new(), next: first }
    }

    /// Returns the next free address without claiming it.
    pub fn free(&self, also_taken: impl Fn(IpAddr) -> bool) -> Option<IpAddr> {
        if self.first > self.last {
            return None;
        }

        let start = self.next.clamp(self.first, self.last);
        let mut candidates = (start..=self.last).chain(self.first..start);
        let free = |number: &u128| !self.used.contains_key(number) && !also_taken(self.subnet.numbered(*number));
        candidates.find(free).map(|number| self.subnet.numbered(number))
    }

    /// Returns whether a specific address in the subnet is available.
    pub fn is_free(&self, address: IpAddr) -> bool {
        let (first, last) = hosts(self.subnet);
        let number = Cidr::number(address);
        (first..=last).contains(&number) && !self.used.contains_key(&number)
    }

    /// Marks an address as in use.
    pub fn claim(&mut self, address: IpAddr, owner: Owner) {
        self.used.entry(Cidr::number(address)).or_insert(owner);
    }

    /// Moves the allocation cursor (the next address to try) past a newly allocated address.
    ///
    /// `claim` doesn't do this, because it is also called for a node's existing addresses whenever the node's
    /// attachments change. Moving the cursor then would move it backward.
    pub fn advance_cursor(&mut self, address: IpAddr) {
        self.next = Cidr::number(address).wrapping_add(1);
    }

    /// Moves the allocation cursor to near the middle of the longest range of free addresses. Called when a new leader
    /// starts.
    ///
    /// Recently freed addresses may still be in use on a node, but the new leader doesn't know which addresses those
    /// are. They tend to be close to allocated addresses, so the middle of a free range is the safest place to start.
    /// `seed` gives each leader a different position, in case a short-lived leader has just allocated and freed
    /// addresses there.
    pub fn reposition_cursor(&mut self, seed: u64) {
        let size = self.last.saturating_sub(self.first).saturating_add(1);

        // Find the longest gap between used addresses, as offsets into the range. The last gap wraps around.
        let taken: Vec<u128> =
            self.used.range(self.first..=self.last.max(self.first)).map(|(number, _)| number - self.first).collect();
        let wrapped_first = taken.first().map(|first| first.saturating_add(size));
        let successors = taken.iter().skip(1).copied().chain(wrapped_first);
        let gaps = taken.iter().zip(successors).map(|(taken, next)| (next - taken - 1, taken + 1));
        let (free, start) = gaps.max_by_key(|(free, _)| *free).unwrap_or((size, 0));
        let free = free.min(MAX_START_RANGE);

        // Knuth's multiplicative hash maps consecutive values of `seed` far apart.
        let seed = u128::from(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32);
        let middle = free / 4 + seed % (free / 2).max(1);
        self.next = self.first.saturating_add(start.saturating_add(middle) % size);
    }

    /// Frees an address if it belongs to `owner`.
    pub fn release(&mut self, address: IpAddr, owner: Owner) {
        let number = Cidr::number(address);
        if self.used.get(&number) == Some(&owner) {
            self.used.remove(&number);
        }
    }

    /// Returns the number of addresses in use.
    #[cfg(test)]
    pub fn in_use(&self) -> usize {
        self.used.len()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    const OWNER: Owner = Owner::Task(TaskId::from_bits(1));

    fn all(pool: &mut Pool) -> Vec<String> {
        let mut allocated = Vec::new();
        while let Some(address) = pool.free(|_| false) {
            pool.claim(address, OWNER);
            pool.advance_cursor(address);
            allocated.push(address.to_string());
        }
        allocated
    }

    #[test]
    fn a_freed_address_is_not_reused_immediately() {
        let mut pool = Pool::new("10.0.1.0/29".parse().unwrap(), None);
        pool.claim(address("10.0.1.1"), Owner::Network);
        assert_eq!(all(&mut pool), ["10.0.1.2", "10.0.1.3", "10.0.1.4", "10.0.1.5", "10.0.1.6"]);

        pool.release(address("10.0.1.4"), Owner::Task(TaskId::from_bits(2)));
        assert_eq!(pool.free(|_| false), None, "only its owner frees an address");
        pool.release(address("10.0.1.2"), OWNER);
        pool.release(address("10.0.1.4"), OWNER);
        assert_eq!(all(&mut pool), ["10.0.1.2", "10.0.1.4"]);
    }

    #[test]
    fn a_new_leader_starts_far_from_used_addresses() {
        let mut pool = Pool::new("10.0.1.0/24".parse().unwrap(), None);
        pool.claim(address("10.0.1.1"), Owner::Network);
        pool.claim(address("10.0.1.250"), OWNER);
        for seed in 0..100 {
            pool.reposition_cursor(seed);
            let last_octet = Cidr::number(pool.free(|_| false).unwrap()) - Cidr::number(address("10.0.1.0"));
            // The cursor lands in the middle half of the gap between .1 and .250.
            assert!((60..=190).contains(&last_octet), "{last_octet}");
        }
    }

    #[test]
    fn the_only_free_address_is_found_wherever_the_cursor_lands() {
        let mut nearly_full = Pool::new("10.0.1.0/30".parse().unwrap(), None);
        nearly_full.claim(address("10.0.1.1"), Owner::Network);
        nearly_full.reposition_cursor(7);
        assert_eq!(all(&mut nearly_full), ["10.0.1.2"]);
    }

    #[test]
    fn the_cursor_can_be_moved_in_a_pool_without_addresses() {
        // This range holds only the network address, which can't be allocated.
        let mut empty = Pool::new("10.0.1.0/24".parse().unwrap(), Some("10.0.1.0/32".parse().unwrap()));
        empty.reposition_cursor(7);
        assert_eq!(empty.free(|_| false), None);
    }

    #[test]
    fn the_cursor_stays_near_the_start_of_a_huge_subnet() {
        let mut ipv6 = Pool::new("fd00::/64".parse().unwrap(), None);
        ipv6.reposition_cursor(7);
        let offset = Cidr::number(ipv6.free(|_| false).unwrap()) - Cidr::number(address("fd00::"));
        assert!(offset < MAX_START_RANGE);
    }

    #[test]
    fn a_range_limits_automatic_but_not_requested_addresses() {
        let mut pool = Pool::new("10.0.1.0/24".parse().unwrap(), Some("10.0.1.128/30".parse().unwrap()));
        assert_eq!(all(&mut pool), ["10.0.1.128", "10.0.1.129", "10.0.1.130", "10.0.1.131"]);
        assert!(pool.is_free(address("10.0.1.7")));
        assert!(!pool.is_free(address("10.0.1.128")) && !pool.is_free(address("10.0.1.0")));
        let mut end = Pool::new("10.0.1.0/24".parse().unwrap(), Some("10.0.1.254/31".parse().unwrap()));
        assert_eq!(all(&mut end), ["10.0.1.254"], "255 is the broadcast address");
    }

    #[test]
    fn ipv6_has_no_broadcast_address() {
        let mut pool = Pool::new("fd00::/126".parse().unwrap(), None);
        assert_eq!(all(&mut pool), ["fd00::1", "fd00::2", "fd00::3"]);
    }
}
