//! A model of the per-namespace sysctls that plans write.

use std::collections::{BTreeMap, BTreeSet};

use super::Rejection;

/// Per-link sysctls and their defaults in a new namespace.
const PER_LINK: [(&str, &str, &str); 7] = [
    ("ipv4", "promote_secondaries", "0"),
    ("ipv4", "route_localnet", "0"),
    ("ipv4", "rp_filter", "0"),
    ("ipv4", "send_redirects", "1"),
    ("ipv6", "accept_dad", "1"),
    ("ipv6", "accept_ra", "1"),
    ("ipv6", "disable_ipv6", "0"),
];
/// Namespace-wide sysctls and their defaults.
const PER_NAMESPACE: [(&str, &str); 5] = [
    ("net/bridge/bridge-nf-call-ip6tables", "1"),
    ("net/bridge/bridge-nf-call-iptables", "1"),
    ("net/ipv4/ip_early_demux", "1"),
    ("net/ipv4/ip_forward", "0"),
    ("net/ipv6/conf/all/forwarding", "0"),
];

#[derive(Debug, Clone)]
pub(super) struct Settings {
    values: BTreeMap<String, String>,
    /// The sysctls that were written explicitly. Later changes to the default value don't affect them.
    explicit: BTreeSet<String>,
}

fn key(family: &str, scope: &str, name: &str) -> String {
    format!("net/{family}/conf/{scope}/{name}")
}

impl Default for Settings {
    fn default() -> Self {
        let all = PER_NAMESPACE.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let per_link = PER_LINK.iter().flat_map(|(family, name, value)| {
            ["all", "default"].map(|scope| (key(family, scope, name), (*value).to_owned()))
        });
        Self { values: all.chain(per_link).collect(), explicit: BTreeSet::new() }
    }
}

impl Settings {
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn set(&mut self, wanted: &str, value: &str) -> Result<(), Rejection> {
        let held = self.values.get_mut(wanted).ok_or_else(|| Rejection::NoSuchSysctl(wanted.into()))?;
        value.clone_into(held);
        self.explicit.insert(wanted.to_owned());

        // Changing the default value of an IPv4 sysctl also changes that sysctl on existing links
        // (`devinet_copy_dflt_conf`). For IPv6, existing links keep their values.
        if let Some(name) = wanted.strip_prefix("net/ipv4/conf/default/") {
            for (key, held) in &mut self.values {
                let Some(rest) = key.strip_prefix("net/ipv4/conf/") else { continue };
                let Some((scope, setting)) = rest.split_once('/') else { continue };
                if scope != "all" && setting == name && !self.explicit.contains(key) {
                    value.clone_into(held);
                }
            }
        }
        Ok(())
    }

    pub fn link_created(&mut self, link: &str) {
        for (family, name, value) in PER_LINK {
            let default = self.get(&key(family, "default", name)).unwrap_or(value).to_owned();
            self.values.insert(key(family, link, name), default);
        }
    }

    pub fn link_deleted(&mut self, link: &str) {
        for (family, name, _) in PER_LINK {
            let removed_key = key(family, link, name);
            self.values.remove(&removed_key);
            self.explicit.remove(&removed_key);
        }
    }
}
