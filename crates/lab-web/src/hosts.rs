//! Decides which `Host` and `Origin` headers the server accepts.
//!
//! The `Host` check stops DNS rebinding, in which a website points its own name at this server. The `Origin` check stops
//! other websites from opening the labs' WebSocket. The access key is required in any case.

use std::net::IpAddr;

use hyper::http::uri::Authority;

/// The names under which browsers may reach the server. The port can be any, because it may be forwarded.
#[derive(Debug, Clone)]
pub struct AllowedHosts {
    /// Whether the server listens on more than loopback. Every IP address is then accepted.
    pub is_public: bool,
    /// Additional host names, such as that of a proxy.
    pub names: Vec<String>,
}

impl AllowedHosts {
    /// Returns whether a request with this `Host` header is accepted.
    pub(crate) fn has_host(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else { return false };
        let name = authority.host();
        let is_address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
        let is_loopback = ["localhost", "127.0.0.1", "[::1]"].contains(&name);
        self.has_name(name) || is_loopback || (self.is_public && is_address)
    }

    /// Returns whether a page from `origin` may open a WebSocket in a request for `host`. A proxy may have added TLS, and
    /// may have replaced the `Host` header with the address that it forwards to.
    pub(crate) fn has_origin(&self, origin: &str, host: &str) -> bool {
        let authority = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        let is_named = |authority: &str| authority.parse::<Authority>().is_ok_and(|found| self.has_name(found.host()));
        authority.is_some_and(|authority| authority == host || is_named(authority))
    }

    fn has_name(&self, name: &str) -> bool {
        self.names.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_names_are_accepted_only_when_listed() {
        let local = AllowedHosts { is_public: false, names: Vec::new() };
        let public = AllowedHosts { is_public: true, names: vec!["lab.example.org".into()] };

        assert!(local.has_host("localhost:7790") && local.has_host("[::1]") && public.has_host("localhost:7790"));
        for host in ["192.0.2.1:7789", "[2001:db8::1]:7789", "LAB.example.org"] {
            assert!(public.has_host(host) && !local.has_host(host), "only a public server accepts {host}");
        }
        for host in ["lab.example.org.example.com:7789", "127.0.0.1.example.com:7789", ""] {
            assert!(!public.has_host(host) && !local.has_host(host), "no server accepts {host}");
        }

        for (origin, allowed) in [
            ("http://localhost:7789", true),
            ("https://lab.example.org", true),
            ("http://localhost:8000", false),
            ("http://192.0.2.1", false),
            ("null", false),
        ] {
            assert_eq!(public.has_origin(origin, "localhost:7789"), allowed, "{origin}");
        }
    }
}
