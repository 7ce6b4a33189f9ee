//! Configuration-only networks, which hold subnets, options and labels for other networks. With them, a swarm-scoped
//! bridge can have a different subnet on each node. The errors match Docker's.

use container_runtime::{Error, Kind, Result, random_id};
use swarm_types::{Driver, IpamOptions, NetworkSpec};

use super::super::{Engine, lock};
use super::define::{Definition, forbidden};
use super::registry::LocalNetwork;

/// The driver option that names the network whose configuration is used (`--config-from`). As an option, it reaches every
/// node with a swarm network's spec.
pub const CONFIG_FROM: &str = "swarmlab.config-from";

impl LocalNetwork {
    /// Returns whether this network only holds a configuration. As in Docker, such a network has the `null` driver.
    pub fn is_config_only(&self) -> bool {
        self.driver == "null" && !self.is_predefined()
    }

    /// Fails if containers can't be connected to this network.
    pub(super) fn check_connectable(&self) -> Result<()> {
        match self.is_config_only() {
            true => Err(forbidden("cannot create endpoint on configuration-only network")),
            false => Ok(()),
        }
    }
}

impl Engine {
    /// Creates a configuration-only network and returns its ID.
    pub async fn create_config_network(&self, spec: NetworkSpec) -> Result<String> {
        if spec.ingress || spec.internal || spec.attachable || !spec.scope.is_empty() {
            return Err(forbidden(
                "configuration network can only contain network specific fields. Network operator fields like \
                 [ ingress | internal | attachable | scope ] are not supported.",
            ));
        }
        if config_from(&spec).is_some() {
            return Err(forbidden("a configuration network cannot depend on another configuration network"));
        }

        let requested = spec.ipam.clone().unwrap_or_default().configs;
        let network = Definition::read(spec, random_id()?)?.without_bridge(requested);

        let networks = &self.inner.networks;
        let _changing = networks.driver.lock().await;
        let mut registry = lock(&networks.registry);
        if network.name == "default" || registry.by_name(&network.name).is_some() {
            return Err(Error::new(Kind::Conflict, format!("network with name {} already exists", network.name)));
        }
        registry.insert(network.clone())?;
        networks.events.emit("network", "create", &network.id, &[("name", &network.name), ("type", &network.driver)]);
        Ok(network.id)
    }

    /// Completes a spec from the configuration-only network that it names, if any.
    pub(super) fn apply_config_network(&self, spec: &mut NetworkSpec) -> Result<()> {
        let Some(name) = config_from(spec) else { return Ok(()) };
        let found = lock(&self.inner.networks.registry).by_name(name).cloned().filter(LocalNetwork::is_config_only);
        let config = found
            .ok_or_else(|| Error::new(Kind::NotFound, format!("configuration network {name:?} does not exist")))?;

        let ipam_driver = Driver { name: String::new(), options: config.ipam_options };
        spec.ipam = Some(IpamOptions { driver: ipam_driver, configs: config.ipam });
        spec.ipv6 = config.ipv6;
        spec.annotations.labels.extend(config.labels);
        spec.driver.get_or_insert_default().options.extend(config.options);
        Ok(())
    }

    /// Fails if another network has its configuration from this one.
    pub(super) fn check_no_dependents(&self, network: &LocalNetwork) -> Result<()> {
        match self.networks().iter().any(|other| other.options.get(CONFIG_FROM) == Some(&network.name)) {
            true => Err(forbidden(format!("configuration network {:?} is in use", network.name))),
            false => Ok(()),
        }
    }
}

fn config_from(spec: &NetworkSpec) -> Option<&String> {
    spec.driver.as_ref()?.options.get(CONFIG_FROM)
}
