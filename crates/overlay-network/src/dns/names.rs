//! The name tables of each network, and the round-robin rotation of answers.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::DnsView;

/// A group of names and the addresses that they resolve to on one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameEntry {
    /// The names, which are case-insensitive. If a name has no addresses, a query for it gets an empty reply and isn't
    /// forwarded to an upstream server.
    pub names: Vec<String>,
    /// The addresses. If several entries share a name, their addresses are concatenated in order.
    pub addresses: Vec<IpAddr>,
    /// The name that a reverse (PTR) lookup of the addresses returns, without a trailing dot. Docker uses
    /// `<name>.<network name>`. If several entries share an address, the first entry that sets this field wins.
    pub reverse: Option<String>,
}

/// The name tables of all networks on a node. All of the node's DNS servers share them.
#[derive(Debug, Default)]
pub struct Names {
    networks: BTreeMap<String, Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// Addresses by lowercase name.
    addresses: BTreeMap<String, Vec<IpAddr>>,
    reverse: BTreeMap<IpAddr, String>,
    /// The networks and names that each alias stands for, in lowercase. Compose sets a link on all of a container's
    /// networks, including those that the target isn't on.
    links: BTreeMap<String, Vec<(String, String)>>,
}

/// The address family that a query asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    V4,
    V6,
}

impl Family {
    fn has(self, address: &IpAddr) -> bool {
        address.is_ipv4() == (self == Self::V4)
    }
}

impl Names {
    /// Replaces a network's names. `network` is the key that [`DnsView::networks`] uses.
    pub fn set_network(&mut self, network: &str, entries: Vec<NameEntry>) {
        let mut table = Table::default();
        for entry in entries {
            for name in &entry.names {
                let name = name.trim_suffix('.').to_ascii_lowercase();
                let known = table.addresses.entry(name).or_default();
                for address in &entry.addresses {
                    if !known.contains(address) {
                        known.push(*address);
                    }
                }
            }

            if let Some(text) = &entry.reverse {
                for address in &entry.addresses {
                    table.reverse.entry(*address).or_insert_with(|| text.clone());
                }
            }
        }

        self.networks.insert(network.to_owned(), table);
    }

    /// Stores one container's links, each as the network's key, the target and the alias. They apply to the views that list
    /// `key` as a network, and [`remove_network`](Self::remove_network) removes them.
    pub fn set_links(&mut self, key: &str, links: Vec<(String, String, String)>) {
        let mut table = Table::default();
        for (network, target, alias) in links {
            table.links.entry(alias.to_ascii_lowercase()).or_default().push((network, target.to_ascii_lowercase()));
        }
        self.networks.insert(key.to_owned(), table);
    }

    fn addresses(&self, key: &str, name: &str) -> Option<&Vec<IpAddr>> {
        let table = self.networks.get(key)?;
        match table.links.get(name) {
            Some(targets) => {
                targets.iter().find_map(|(network, target)| self.networks.get(network)?.addresses.get(target))
            }
            None => table.addresses.get(name),
        }
    }

    /// Removes a network's names.
    pub fn remove_network(&mut self, network: &str) {
        self.networks.remove(network);
    }

    /// Resolves `name`, which must be lowercase and have no trailing dot. Returns an empty list if the name has no
    /// addresses in this family, and `None` if it is unknown on the container's networks.
    pub(super) fn resolve(&self, view: &DnsView, name: &str, family: Family) -> Option<Vec<IpAddr>> {
        if let Some(addresses) = self.resolve_on(view, None, name, family) {
            return Some(addresses);
        }

        // The name may end in a network's name. For `a.b.c`, try the name `a.b` on network `c`, then the name `a` on
        // network `b.c`.
        name.rmatch_indices('.')
            .find_map(|(dot, _)| self.resolve_on(view, Some(&name[dot + 1..]), &name[..dot], family))
    }

    /// Resolves `host` on the named network or, without one, on all of the container's networks.
    fn resolve_on(&self, view: &DnsView, network: Option<&str>, host: &str, family: Family) -> Option<Vec<IpAddr>> {
        let mut known = false;
        for (key, name) in &view.networks {
            if network.is_some_and(|wanted| !wanted.eq_ignore_ascii_case(name)) {
                continue;
            }
            let Some(addresses) = self.addresses(key, host) else { continue };
            known = true;

            let found: Vec<IpAddr> = addresses.iter().filter(|address| family.has(address)).copied().collect();
            if !found.is_empty() {
                return Some(found);
            }
        }
        known.then(Vec::new)
    }

    /// Returns whether the name (lowercase, no trailing dot) exists on any of the container's networks.
    pub(super) fn knows(&self, view: &DnsView, name: &str) -> bool {
        self.resolve(view, name, Family::V4).is_some()
    }

    /// Returns the name for a reverse (PTR) lookup of an address. The container's networks are searched in order, and
    /// the first match wins.
    pub(super) fn reverse(&self, view: &DnsView, address: IpAddr) -> Option<&str> {
        let tables = view.networks.iter().filter_map(|(key, _)| self.networks.get(key));
        tables.filter_map(|table| table.reverse.get(&address)).map(String::as_str).next()
    }
}

/// The maximum number of round-robin counters that one container's DNS server keeps.
const MAX_COUNTERS: usize = 256;

/// One container's round-robin counters for names that have several addresses.
///
/// Each name has a counter per address family. Clients send A and AAAA queries in pairs, so a shared counter would skip
/// every second address.
#[derive(Debug, Default)]
pub struct Rotation {
    start: usize,
    counters: BTreeMap<(String, Family), usize>,
}

impl Rotation {
    /// Creates round-robin counters that begin at index `start`, modulo the number of addresses. Giving each container
    /// a different `start` spreads the load even if each client looks up a name only once.
    pub fn new(start: usize) -> Self {
        Self { start, counters: BTreeMap::new() }
    }

    #[cfg(test)]
    pub(super) fn remembered(&self) -> usize {
        self.counters.len()
    }

    /// Rotates `addresses` and advances the name's counter. Lists of fewer than two addresses don't need a counter.
    pub(super) fn turn(&mut self, name: &str, family: Family, addresses: &mut [IpAddr]) {
        if addresses.len() < 2 {
            return;
        }
        let key = (name.to_owned(), family);
        if self.counters.len() >= MAX_COUNTERS && !self.counters.contains_key(&key) {
            self.counters.clear();
        }
        let turn = self.counters.entry(key).or_insert(self.start);
        addresses.rotate_left(*turn % addresses.len());
        *turn = turn.wrapping_add(1);
    }
}
