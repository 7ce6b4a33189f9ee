//! Stores the node's local networks: the three predefined networks, `docker_gwbridge` and user-defined bridges. Each
//! network is stored in a checksummed file. The bridge driver manages the networks' state in the kernel.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use container_runtime::{Error, Kind, Result, durable, hex, now_nanos};
use overlay_network::BridgeNetwork;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use swarm_types::{Cidr, IpamConfig, Labels};

/// The names of the predefined networks, which every node has.
pub const PREDEFINED: [&str; 3] = ["bridge", "host", "none"];

/// A network that is local to this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNetwork {
    /// The network ID, 64 hexadecimal digits.
    pub id: String,
    /// The name, which is unique on the node.
    pub name: String,
    /// The driver: `bridge`, `host` or `null`.
    pub driver: String,
    /// The creation time, in nanoseconds since the Unix epoch.
    pub created: i64,
    /// Whether IPv6 is enabled in addition to IPv4.
    pub ipv6: bool,
    /// The `--attachable` flag. It is shown by `inspect` but has no effect on local networks.
    pub attachable: bool,
    /// The driver options (`--opt`).
    pub options: Labels,
    /// The labels (`--label`).
    pub labels: Labels,
    /// The IPAM driver options (`--ipam-opt`).
    pub ipam_options: Labels,
    /// The requested or automatically chosen subnets, IPv4 first.
    pub ipam: Vec<IpamConfig>,
    /// The subnets that the user specified. A container can only request a static address in one of these.
    #[serde(default)]
    pub configured: Vec<Cidr>,
    /// The bridge configuration, if the driver is `bridge`.
    pub bridge: Option<BridgeNetwork>,
}

impl LocalNetwork {
    /// Returns whether this is one of the predefined networks.
    pub fn is_predefined(&self) -> bool {
        PREDEFINED.contains(&self.name.as_str())
    }

    /// Returns whether this is the node's instance of a swarm-scoped bridge network, which has the swarm network's ID.
    pub fn is_swarm_scoped(&self) -> bool {
        self.id.parse::<swarm_types::NetworkId>().is_ok()
    }

    /// Returns whether the network is internal, with no external connectivity.
    pub fn is_internal(&self) -> bool {
        self.bridge.as_ref().is_some_and(|bridge| bridge.internal)
    }

    /// Builds a predefined network.
    pub(super) fn predefined(name: &str, driver: &str, bridge: Option<BridgeNetwork>) -> Self {
        let mut options = Labels::new();
        let mut ipam = Vec::new();
        if let Some(bridge) = &bridge {
            for (key, value) in [
                ("bridge.default_bridge", "true"),
                ("bridge.enable_icc", "true"),
                ("bridge.enable_ip_masquerade", "true"),
                ("bridge.host_binding_ipv4", "0.0.0.0"),
                ("bridge.name", bridge.bridge.as_str()),
                ("driver.mtu", bridge.mtu.to_string().as_str()),
            ] {
                options.insert(format!("com.docker.network.{key}"), value.to_owned());
            }
            ipam.extend(bridge.pools.iter().map(|pool| IpamConfig {
                subnet: pool.subnet.to_string(),
                gateway: pool.gateway.to_string(),
                ..IpamConfig::default()
            }));
        }

        Self {
            id: local_network_id(name),
            name: name.into(),
            driver: driver.into(),
            created: now_nanos(),
            ipv6: false,
            attachable: false,
            options,
            labels: Labels::new(),
            ipam_options: Labels::new(),
            ipam,
            configured: Vec::new(),
            bridge,
        }
    }
}

/// Returns the ID of a predefined network. It is derived from the name, so it is the same on every node and across
/// restarts.
pub fn local_network_id(name: &str) -> String {
    hex(&Sha256::digest(format!("swarmlab local network {name}")))
}

/// All local networks of a node.
#[derive(Debug)]
pub(super) struct Registry {
    dir: PathBuf,
    networks: BTreeMap<String, LocalNetwork>,
}

impl Registry {
    /// Loads the stored networks and adds the three predefined ones. Corrupt files are renamed to `*.damaged`.
    #[allow(clippy::disallowed_methods, reason = "moves a damaged file aside")]
    pub(super) fn open(dir: &Path) -> Result<Self> {
        let failed =
            |error: std::io::Error| Error::new(Kind::Internal, format!("failed to read {}: {error}", dir.display()));
        std::fs::create_dir_all(dir).map_err(failed)?;

        let mut registry = Self { dir: dir.to_owned(), networks: BTreeMap::new() };
        for file in std::fs::read_dir(dir).map_err(failed)? {
            let path = file.map_err(failed)?.path();
            if path.extension().is_none_or(|extension| extension != "network") {
                continue;
            }
            match durable::read::<LocalNetwork>(&path) {
                Ok(None) => {}
                Ok(Some(network)) => drop(registry.networks.insert(network.id.clone(), network)),
                Err(error) => {
                    tracing::error!("discarding a network that could not be loaded: {error}");
                    let _ = std::fs::rename(&path, path.with_extension("damaged"));
                }
            }
        }

        let docker0 = BridgeNetwork::docker0(local_network_id("bridge"));
        for (name, driver, bridge) in
            [("bridge", "bridge", Some(docker0)), ("host", "host", None), ("none", "null", None)]
        {
            if !registry.networks.contains_key(&local_network_id(name)) {
                registry.insert(LocalNetwork::predefined(name, driver, bridge))?;
            }
        }
        Ok(registry)
    }

    pub(super) fn insert(&mut self, network: LocalNetwork) -> Result<()> {
        durable::write(&self.file(&network.id), &network)?;
        self.networks.insert(network.id.clone(), network);
        Ok(())
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.networks.remove(id);
        let _ = std::fs::remove_file(self.file(id));
    }

    fn file(&self, id: &str) -> PathBuf {
        self.dir.join(format!("{id}.network"))
    }

    /// Returns all networks: the predefined ones first, then the rest from oldest to newest.
    pub(super) fn all(&self) -> Vec<LocalNetwork> {
        let mut all: Vec<LocalNetwork> = self.networks.values().cloned().collect();
        let rank = |network: &LocalNetwork| PREDEFINED.iter().position(|name| *name == network.name).unwrap_or(3);
        all.sort_by(|a, b| (rank(a), a.created, &a.id).cmp(&(rank(b), b.created, &b.id)));
        all
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&LocalNetwork> {
        self.networks.values().find(|network| network.name == name)
    }

    /// Finds a network by ID, name or unique ID prefix, in that order.
    pub(super) fn find(&self, term: &str) -> Result<Option<&LocalNetwork>> {
        if let Some(network) = self.networks.get(term).or_else(|| self.by_name(term)) {
            return Ok(Some(network));
        }
        let mut found = self.networks.values().filter(|network| !term.is_empty() && network.id.starts_with(term));
        match (found.next(), found.count()) {
            (first, 0) => Ok(first),
            (_, others) => Err(Error::new(
                Kind::InvalidArgument,
                format!("network {term} is ambiguous ({} matches found based on ID prefix)", others + 1),
            )),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn networks_survive_a_restart_and_are_found_by_id_name_and_prefix() {
        let dir = tempfile::tempdir().unwrap();
        let mut registry = Registry::open(dir.path()).unwrap();
        let mut custom = LocalNetwork::predefined("own", "bridge", None);
        custom.id = format!("abc{}", "0".repeat(61));
        registry.insert(custom.clone()).unwrap();
        let registry = Registry::open(dir.path()).unwrap();
        let names: Vec<String> = registry.all().into_iter().map(|network| network.name).collect();
        assert_eq!(names, ["bridge", "host", "none", "own"]);
        for term in ["own", "abc", custom.id.as_str()] {
            assert_eq!(registry.find(term).unwrap(), Some(&custom), "{term}");
        }
        assert_eq!(registry.find("nope").unwrap(), None);
        assert_eq!(registry.find("").unwrap(), None);
    }

    #[test]
    fn ambiguous_prefix_is_an_error_and_corrupt_file_is_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let mut registry = Registry::open(dir.path()).unwrap();
        for digit in ["1", "2"] {
            let mut custom = LocalNetwork::predefined(digit, "bridge", None);
            custom.id = format!("abc{}", digit.repeat(61));
            registry.insert(custom).unwrap();
        }
        assert!(registry.find("abc").unwrap_err().message.contains("is ambiguous (2 matches"));
        std::fs::write(dir.path().join(format!("abc{}.network", "1".repeat(61))), "damaged").unwrap();
        let registry = Registry::open(dir.path()).unwrap();
        assert!(registry.by_name("1").is_none() && registry.by_name("2").is_some());
    }
}
