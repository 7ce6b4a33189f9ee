//! Generates a container's `/etc/resolv.conf` and the upstream servers of its embedded DNS server. This module does no
//! I/O.
//!
//! The rules are Docker's, as observed with 28.x. The node's `resolv.conf` is the starting point, and `--dns`,
//! `--dns-search` and `--dns-option` each replace the corresponding part of it. The rest depends on the
//! [`NameService`]. The comments that Docker appends to the file are reproduced too, because they show where the lines
//! come from.
//!
//! Docker preserves a user's edits to the file across restarts. This runtime rewrites the file on every start.

use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};

use crate::config::{Dns, HostEntry};

/// Docker's fallback DNS servers, used if none of the node's DNS servers is reachable from a container.
const FALLBACK: [IpAddr; 2] =
    [IpAddr::V4(std::net::Ipv4Addr::new(8, 8, 8, 8)), IpAddr::V4(std::net::Ipv4Addr::new(8, 8, 4, 4))];
/// The additional fallback servers for networks with IPv6.
const FALLBACK_V6: [IpAddr; 2] = [
    IpAddr::V6(std::net::Ipv6Addr::new(0x2001, 0x4860, 0x4860, 0, 0, 0, 0, 0x8888)),
    IpAddr::V6(std::net::Ipv6Addr::new(0x2001, 0x4860, 0x4860, 0, 0, 0, 0, 0x8844)),
];
/// The address of the embedded DNS server inside each container.
const EMBEDDED: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 11));

/// The DNS service that a container uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameService {
    /// The node's own resolver configuration, for a container that shares the node's network (`--network host`).
    Machine,
    /// The node's DNS servers, queried directly, as on Docker's `bridge` and `none` networks. Loopback addresses are
    /// omitted, because a container can't reach the node through them. IPv6 addresses are omitted unless the network
    /// has IPv6.
    Direct {
        /// Whether the container's network has IPv6.
        ipv6: bool,
    },
    /// The embedded DNS server at 127.0.0.11, used on user-defined and overlay networks.
    Embedded,
}

/// A container's DNS configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution {
    /// The contents of `/etc/resolv.conf`.
    pub resolv_conf: String,
    /// The servers to which the embedded DNS server forwards queries that it can't answer. These queries are sent from
    /// the node, not from the container. Empty unless the service is [`NameService::Embedded`].
    pub upstream: Vec<SocketAddr>,
}

/// The parts of a `resolv.conf`.
#[derive(Debug, Default)]
struct Settings {
    servers: Vec<IpAddr>,
    invalid: Vec<String>,
    search: Vec<String>,
    options: Vec<String>,
    /// Lines of other kinds (`sortlist`), kept as they are.
    other: Vec<String>,
    /// The parts that the container's own settings replaced.
    overrides: Vec<&'static str>,
    /// Where the `ndots` option comes from, if there is one.
    ndots_from: Option<&'static str>,
    /// Comment lines that explain the choice of servers.
    notes: String,
}

impl Settings {
    fn parse(text: &str) -> Self {
        let mut settings = Self::default();
        for line in text.lines() {
            let mut fields = line.split_whitespace();
            let Some(keyword) = fields.next().filter(|word| !word.starts_with(['#', ';'])) else { continue };
            let values: Vec<String> = fields.map(str::to_owned).collect();
            match (keyword, values.first()) {
                ("nameserver" | "domain" | "search" | "options", None) => {}
                ("nameserver", Some(address)) => settings.add_server(address),
                // If there are several `domain` or `search` lines, the last one wins. See resolv.conf(5).
                ("domain" | "search", Some(_)) => settings.search = values,
                ("options", Some(_)) => settings.options.extend(values),
                _ => settings.other.push(line.to_owned()),
            }
        }
        settings.ndots_from = settings.has_ndots().then_some("host");
        settings
    }

    fn add_server(&mut self, address: &str) {
        match address.parse() {
            Ok(address) => self.servers.push(address),
            Err(_) => self.invalid.push(address.to_owned()),
        }
    }

    fn has_ndots(&self) -> bool {
        self.options.iter().any(|option| option == "ndots" || option.starts_with("ndots:"))
    }

    /// Replaces the parts that `--dns`, `--dns-search` and `--dns-option` set.
    fn apply_overrides(&mut self, given: &Dns) {
        if !given.servers.is_empty() {
            self.servers.clear();
            self.invalid.clear();
            for address in &given.servers {
                self.add_server(address);
            }
            self.overrides.push("nameservers");
        }
        if !given.search.is_empty() {
            // `--dns-search .` clears the search list.
            self.search = given.search.iter().filter(|domain| *domain != ".").cloned().collect();
            self.overrides.push("search");
        }
        if !given.options.is_empty() {
            self.options = given.options.clone();
            self.ndots_from = self.has_ndots().then_some("override");
            self.overrides.push("options");
        }
    }

    /// Removes the servers that a container can't reach, and uses Docker's fallback servers if none remain.
    fn keep_reachable_servers(&mut self, ipv6: bool) {
        self.servers.retain(|address| !address.is_loopback() && (address.is_ipv4() || ipv6));
        if self.servers.is_empty() {
            self.servers.extend(FALLBACK);
            if ipv6 {
                self.servers.extend(FALLBACK_V6);
            }
            self.notes.push_str("# Used default nameservers.\n");
        }
    }

    /// Replaces the servers with the embedded DNS server, and returns them as its upstream servers.
    fn use_embedded_server(&mut self, servers_from_node: bool) -> Vec<SocketAddr> {
        let mut upstream = Vec::new();
        let mut shown = Vec::new();
        for address in std::mem::replace(&mut self.servers, vec![EMBEDDED]) {
            // In `--dns`, 127.0.0.11 means the container's embedded DNS server, which must not forward queries to
            // itself. If the address comes from the node's `resolv.conf` instead, it is a valid upstream server.
            if address != EMBEDDED || servers_from_node {
                upstream.push(SocketAddr::new(address, 53));
            }
            shown.push(if servers_from_node { format!("host({address})") } else { address.to_string() });
        }

        if shown.is_empty() {
            self.notes.push_str("# NO EXTERNAL NAMESERVERS DEFINED\n");
        } else {
            _ = writeln!(self.notes, "# ExtServers: [{}]", shown.join(" "));
        }
        upstream
    }

    /// Defaults to `ndots:0`, because container and service names have no dot and must be queried without a search
    /// domain. An invalid `ndots` option counts as absent.
    fn default_ndots_to_zero(&mut self) {
        self.options.retain(|option| match option.split_once(':') {
            Some(("ndots", value)) => value.parse::<u32>().is_ok(),
            _ => option != "ndots",
        });
        if !self.has_ndots() {
            self.options.push("ndots:0".to_owned());
            self.ndots_from = Some("internal");
        }
    }

    /// Returns the text of the file, followed by Docker's comments on where it came from.
    fn render(&self, service: NameService) -> String {
        let mut text = String::new();
        for address in &self.servers {
            _ = writeln!(text, "nameserver {address}");
        }
        for (keyword, values) in [("search", &self.search), ("options", &self.options)] {
            if !values.is_empty() {
                _ = writeln!(text, "{keyword} {}", values.join(" "));
            }
        }
        for line in &self.other {
            _ = writeln!(text, "{line}");
        }

        let kind = match service {
            NameService::Machine => "",
            NameService::Direct { .. } => " (legacy)",
            NameService::Embedded => " (internal resolver)",
        };
        _ = writeln!(text, "\n# Based on host file: '/etc/resolv.conf'{kind}");
        text.push_str(&self.notes);
        if !self.invalid.is_empty() {
            _ = writeln!(text, "# Invalid nameservers: [{}]", self.invalid.join(" "));
        }
        _ = writeln!(text, "# Overrides: [{}]", self.overrides.join(" "));
        if let Some(from) = self.ndots_from {
            _ = writeln!(text, "# Option ndots from: {from}");
        }
        text
    }
}

/// Builds a container's DNS configuration from the text of the node's `resolv.conf` (empty if there is none) and the
/// container's overrides.
pub fn resolution(machine: &str, given: &Dns, service: NameService) -> Resolution {
    let nothing_given = given.servers.is_empty() && given.search.is_empty() && given.options.is_empty();
    if service == NameService::Machine && nothing_given {
        return Resolution { resolv_conf: machine.to_owned(), upstream: vec![] };
    }

    let mut settings = Settings::parse(machine);
    settings.apply_overrides(given);

    let servers_from_node = given.servers.is_empty();
    let mut upstream = Vec::new();
    match service {
        NameService::Direct { ipv6 } if servers_from_node => settings.keep_reachable_servers(ipv6),
        NameService::Direct { .. } | NameService::Machine => {}
        NameService::Embedded => {
            upstream = settings.use_embedded_server(servers_from_node);
            settings.default_ndots_to_zero();
        }
    }
    Resolution { resolv_conf: settings.render(service), upstream }
}

/// Returns the `/etc/hosts` entries for a container's own addresses. Each entry lists the container's full hostname
/// (`web.example.com`) and, if different, its short hostname (`web`).
///
/// To match Docker, the caller must omit addresses on the ingress network and `docker_gwbridge`.
pub fn own_hosts(hostname: &str, domain: &str, addresses: &[IpAddr]) -> Vec<HostEntry> {
    let full = if domain.is_empty() { hostname.to_owned() } else { format!("{hostname}.{domain}") };
    let short = full.split_once('.').map(|(short, _)| short.to_owned());
    let names: Vec<String> = std::iter::once(full).chain(short).collect();
    addresses.iter().map(|address| HostEntry { address: address.to_string(), names: names.clone() }).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MACHINE: &str = "# made by hand\nnameserver 192.168.1.1\nnameserver 127.0.0.53 # local\nnameserver fd00::1\n\
                           domain old.example\nsearch example.com lab\noptions timeout:1\noptions edns0\nsortlist 10.0.0.0\n";

    fn dns(servers: &[&str], search: &[&str], options: &[&str]) -> Dns {
        let owned = |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect();
        Dns { servers: owned(servers), search: owned(search), options: owned(options) }
    }

    fn none() -> Dns {
        Dns::default()
    }

    const BRIDGE: NameService = NameService::Direct { ipv6: false };

    #[test]
    fn default_bridge_uses_host_servers_without_loopback_and_ipv6() {
        assert_eq!(
            resolution(MACHINE, &none(), BRIDGE).resolv_conf,
            "nameserver 192.168.1.1\nsearch example.com lab\noptions timeout:1 edns0\nsortlist 10.0.0.0\n\n\
             # Based on host file: '/etc/resolv.conf' (legacy)\n# Overrides: []\n"
        );
        let with_ipv6 = resolution(MACHINE, &none(), NameService::Direct { ipv6: true });
        assert!(with_ipv6.resolv_conf.starts_with("nameserver 192.168.1.1\nnameserver fd00::1\nsearch "));
        assert_eq!(with_ipv6.upstream, []);
    }

    #[test]
    fn loopback_only_host_gets_dockers_fallback_servers() {
        assert_eq!(
            resolution("nameserver 127.0.0.53\n", &none(), BRIDGE).resolv_conf,
            "nameserver 8.8.8.8\nnameserver 8.8.4.4\n\n# Based on host file: '/etc/resolv.conf' (legacy)\n\
             # Used default nameservers.\n# Overrides: []\n"
        );
        let v6 = resolution("nameserver ::1\n", &none(), NameService::Direct { ipv6: true }).resolv_conf;
        assert_eq!(v6.matches("nameserver ").count(), 4);
    }

    #[test]
    fn overrides_replace_host_settings_and_are_not_filtered() {
        let given = dns(&["127.0.0.1", "fd00::9"], &["corp"], &["ndots:3", "rotate"]);
        assert_eq!(
            resolution(MACHINE, &given, BRIDGE).resolv_conf,
            "nameserver 127.0.0.1\nnameserver fd00::9\nsearch corp\noptions ndots:3 rotate\nsortlist 10.0.0.0\n\n\
             # Based on host file: '/etc/resolv.conf' (legacy)\n# Overrides: [nameservers search options]\n\
             # Option ndots from: override\n"
        );
        let only_search = resolution(MACHINE, &dns(&[], &["."], &[]), BRIDGE).resolv_conf;
        assert!(only_search.starts_with("nameserver 192.168.1.1\noptions timeout:1 edns0\n"), "{only_search}");
    }

    #[test]
    fn embedded_server_forwards_to_host_servers() {
        let resolved = resolution(MACHINE, &none(), NameService::Embedded);
        assert_eq!(
            resolved.resolv_conf,
            "nameserver 127.0.0.11\nsearch example.com lab\noptions timeout:1 edns0 ndots:0\nsortlist 10.0.0.0\n\n\
             # Based on host file: '/etc/resolv.conf' (internal resolver)\n\
             # ExtServers: [host(192.168.1.1) host(127.0.0.53) host(fd00::1)]\n# Overrides: []\n\
             # Option ndots from: internal\n"
        );
        assert_eq!(resolved.upstream, ["192.168.1.1:53", "127.0.0.53:53", "[fd00::1]:53"].map(|a| a.parse().unwrap()));
    }

    #[test]
    fn embedded_server_forwards_to_configured_servers_but_not_itself() {
        let resolved = resolution(MACHINE, &dns(&["127.0.0.11", "10.0.0.9"], &[], &["ndots:2"]), NameService::Embedded);
        assert!(
            resolved.resolv_conf.contains("# ExtServers: [127.0.0.11 10.0.0.9]\n# Overrides: [nameservers options]\n")
        );
        assert!(resolved.resolv_conf.contains("options ndots:2\n"));
        assert_eq!(resolved.upstream, ["10.0.0.9:53".parse().unwrap()]);
        let machines = resolution("nameserver 127.0.0.11\n", &none(), NameService::Embedded);
        assert_eq!(machines.upstream, ["127.0.0.11:53".parse().unwrap()], "a machine that is itself a container");
    }

    #[test]
    fn non_numeric_ndots_is_ignored() {
        let resolved = resolution("options ndots:many ndots\n", &none(), NameService::Embedded).resolv_conf;
        assert!(resolved.contains("\noptions ndots:0\n") && resolved.contains("from: internal\n"), "{resolved}");
        let kept = resolution("options ndots:1\n", &none(), NameService::Embedded).resolv_conf;
        assert!(kept.contains("\noptions ndots:1\n") && kept.contains("from: host\n"), "{kept}");
    }

    #[test]
    fn host_without_servers_gives_no_upstreams() {
        let resolved = resolution("", &none(), NameService::Embedded);
        assert_eq!(resolved.upstream, []);
        assert!(resolved.resolv_conf.contains("# NO EXTERNAL NAMESERVERS DEFINED\n"));
    }

    #[test]
    fn host_network_uses_the_host_file_verbatim() {
        assert_eq!(resolution(MACHINE, &none(), NameService::Machine).resolv_conf, MACHINE);
        let changed = resolution(MACHINE, &dns(&[], &["corp"], &[]), NameService::Machine).resolv_conf;
        assert!(
            changed.starts_with("nameserver 192.168.1.1\nnameserver 127.0.0.53\nnameserver fd00::1\nsearch corp\n")
        );
    }

    #[test]
    fn invalid_nameservers_are_listed_in_a_comment() {
        let resolved = resolution("nameserver nobody\nnameserver 10.0.0.1\n", &none(), BRIDGE).resolv_conf;
        assert!(
            resolved.starts_with("nameserver 10.0.0.1\n") && resolved.contains("# Invalid nameservers: [nobody]\n")
        );
    }

    #[test]
    fn own_addresses_carry_the_full_and_the_short_name() {
        let addresses: [IpAddr; 2] = ["10.0.1.3".parse().unwrap(), "fd00::3".parse().unwrap()];
        let lines = |hostname, domain| {
            let entries = own_hosts(hostname, domain, &addresses);
            entries.iter().map(|one| format!("{} {}", one.address, one.names.join(" "))).collect::<Vec<_>>()
        };
        assert_eq!(lines("web", ""), ["10.0.1.3 web", "fd00::3 web"]);
        assert_eq!(lines("web.example", ""), ["10.0.1.3 web.example web", "fd00::3 web.example web"]);
        assert_eq!(lines("web", "example"), ["10.0.1.3 web.example web", "fd00::3 web.example web"]);
    }

    proptest! {
        /// The generated file is well-formed regardless of what the node's `resolv.conf` contains.
        #[test]
        fn any_host_file_yields_a_valid_resolv_conf(text in "(?s).{0,300}", embedded in any::<bool>()) {
            let service = if embedded { NameService::Embedded } else { BRIDGE };
            let resolved = resolution(&text, &none(), service).resolv_conf;
            let again = Settings::parse(&resolved);
            prop_assert!(!again.servers.is_empty() && again.invalid.is_empty());
            prop_assert!(!embedded || (again.servers == [EMBEDDED] && again.has_ndots()));
            prop_assert!(embedded || !again.servers.iter().any(IpAddr::is_loopback));
        }
    }
}
