//! Applies the operator's defaults for networks: address pools, driver options, and the address and MTU of `docker0`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use container_runtime::Result;
use overlay_network::plan::{AddressPool, SubnetPool, choose_subnet};
use overlay_network::{BridgeDriver, BridgeNetwork};
use swarm_types::{Cidr, Labels};

use super::define::{invalid, pool_overlaps};
use super::registry::LocalNetwork;
use super::{Networks, internal};
use crate::{Engine, lock};

/// The name of the default bridge network.
const BRIDGE: &str = "bridge";

/// The defaults for a node's networks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NetworkDefaults {
    /// Where local networks get their subnets (`default-address-pools`). If it's empty, Docker's pools are used.
    pub pools: Vec<SubnetPool>,
    /// The node's IPv4 address on `docker0`, with the subnet's prefix length (`bip`).
    pub bridge_address: Option<Cidr>,
    /// The MTU of `docker0` in bytes (`mtu`). As in Docker, it doesn't apply to any other network.
    pub bridge_mtu: Option<u32>,
    /// The options of networks that don't set them, by driver (`default-network-opts`).
    pub options: BTreeMap<String, Labels>,
}

impl NetworkDefaults {
    /// Adds the default options of the driver called `name` to those that a network sets itself.
    pub fn add_options(&self, name: &str, options: &mut Labels) {
        for (key, value) in self.options.get(name).into_iter().flatten() {
            options.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }

    fn pools(&self) -> &[SubnetPool] {
        if self.pools.is_empty() { &SubnetPool::DEFAULTS } else { &self.pools }
    }

    /// Returns whether `docker0` can keep its addresses.
    fn allows(&self, current: &AddressPool) -> bool {
        match self.bridge_address {
            Some(address) => *current == pool_around(address),
            None => self.pools().iter().any(|pool| pool.has_subnet(current.subnet)),
        }
    }
}

/// Returns the subnet of an interface's address, with that address as its gateway.
fn pool_around(gateway: Cidr) -> AddressPool {
    AddressPool { gateway: gateway.address, ..AddressPool::of(gateway, None) }
}

impl Networks {
    pub(crate) fn set_defaults(&self, defaults: NetworkDefaults) {
        *lock(&self.defaults) = defaults;
    }

    /// Returns an unused subnet from the address pools that avoids `overlays`, or `None` if all are in use.
    pub(super) async fn choose_subnet(&self, driver: &BridgeDriver, overlays: &[Cidr]) -> Result<Option<Cidr>> {
        let mut occupied = driver.occupied().await.map_err(internal)?;
        occupied.extend(overlays);
        Ok(choose_subnet(lock(&self.defaults).pools(), &occupied))
    }

    fn default_bridge(&self) -> Option<BridgeNetwork> {
        lock(&self.registry).by_name(BRIDGE)?.bridge.clone()
    }

    /// Returns new addresses for `docker0`, which may overlap its `current` ones.
    async fn default_bridge_pool(&self, driver: &BridgeDriver, current: &BridgeNetwork) -> Result<AddressPool> {
        let address = lock(&self.defaults).bridge_address;
        let Some(address) = address else {
            let mut occupied = driver.occupied().await.map_err(internal)?;
            occupied.retain(|used| current.pools.iter().all(|pool| pool.subnet != *used));
            let subnet = choose_subnet(lock(&self.defaults).pools(), &occupied);
            let subnet = subnet.ok_or_else(|| invalid("all predefined address pools have been fully subnetted"))?;
            return Ok(AddressPool::of(subnet, None));
        };

        let others = driver.networks().filter(|network| network.id != current.id);
        if others.flat_map(|network| &network.pools).any(|pool| pool.subnet.overlaps(address)) {
            return Err(pool_overlaps());
        }
        Ok(pool_around(address))
    }
}

impl Engine {
    /// Recreates `docker0` if its address or MTU contradicts the settings. As in Docker, it stays as it is while
    /// containers use it. Fails if the address overlaps another network, the pools have no free subnet, or the kernel refuses.
    pub(crate) async fn update_default_bridge(&self) -> Result<()> {
        let networks = &self.inner.networks;
        let defaults = self.config().networks.clone();
        let mut driver = networks.driver.lock().await;
        let Ok(driver) = &mut *driver else { return Ok(()) };
        let Some(current) = networks.default_bridge() else { return Ok(()) };

        let mut wanted = BridgeNetwork::new(&current.id, &current.bridge, current.pools.clone());
        wanted.mtu = defaults.bridge_mtu.unwrap_or(wanted.mtu);
        if !current.pools.iter().all(|pool| defaults.allows(pool)) {
            wanted.pools = vec![networks.default_bridge_pool(driver, &current).await?];
        }
        if wanted == current {
            return Ok(());
        }
        if !self.network_endpoints(&current.id).is_empty() {
            tracing::warn!("there are running containers, updated network configuration will not take affect");
            return Ok(());
        }

        driver.remove(&current.id).await.map_err(internal)?;
        driver.ensure(&wanted).await.map_err(internal)?;
        lock(&networks.registry).insert(LocalNetwork::predefined(BRIDGE, BRIDGE, Some(wanted)))?;
        networks.apply_rules(driver).await;
        Ok(())
    }

    /// Returns the node's address on `docker0`.
    pub(crate) fn host_gateway(&self) -> Option<IpAddr> {
        Some(self.inner.networks.default_bridge()?.pools.first()?.gateway)
    }
}
