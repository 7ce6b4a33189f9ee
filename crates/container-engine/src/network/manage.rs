//! Creates, lists and removes the node's local networks.

use std::sync::atomic::Ordering;

use container_runtime::{Error, Kind, Result, random_id};
use overlay_network::{GATEWAY_BRIDGE, INGRESS_ENDPOINT};
use swarm_types::{Cidr, IpamConfig, Labels, NetworkSpec};

use super::super::{Engine, lock};
use super::define::{Definition, forbidden};
use super::registry::{LocalNetwork, PREDEFINED};
use super::{Networks, internal, overlap};

impl Engine {
    /// Returns the node's local networks.
    pub fn networks(&self) -> Vec<LocalNetwork> {
        self.inner.networks.all()
    }

    /// Finds a local network by name, ID or unique ID prefix.
    pub fn find_network(&self, term: &str) -> Result<Option<LocalNetwork>> {
        Ok(lock(&self.inner.networks.registry).find(term)?.cloned())
    }

    /// Creates a bridge network and returns its ID. Other drivers are rejected. Overlay networks are created by the
    /// managers.
    pub async fn create_network(&self, spec: NetworkSpec) -> Result<String> {
        self.create_network_with_id(spec, random_id()?).await
    }

    /// Like [`create_network`](Self::create_network), for this node's instance of a swarm-scoped bridge network.
    pub async fn create_network_with_id(&self, mut spec: NetworkSpec, id: String) -> Result<String> {
        let name = spec.annotations.name.clone();
        if PREDEFINED.contains(&name.as_str()) || name == "default" {
            return Err(forbidden(format!("operation is not permitted on predefined {name} network")));
        }

        let driver = spec.driver.as_ref().map(|driver| driver.name.as_str()).unwrap_or_default();
        match driver {
            "" | "bridge" => {}
            "host" | "null" => return Err(forbidden(format!("only one instance of \"{driver}\" network is allowed"))),
            "macvlan" | "ipvlan" => {
                let message = format!("network driver {driver} is not supported by this engine: use bridge or overlay");
                return Err(Error::new(Kind::Unsupported, message));
            }
            other => return Err(Error::new(Kind::NotFound, format!("plugin \"{other}\" not found"))),
        }

        self.apply_config_network(&mut spec)?;
        self.config().networks.add_options("bridge", &mut spec.driver.get_or_insert_default().options);
        let requested = spec.ipam.as_ref().map(|ipam| ipam.configs.clone()).unwrap_or_default();
        let definition = Definition::read(spec, id)?;
        Ok(self.inner.networks.create(definition, &name, &requested, &self.overlay_subnets()).await?.id)
    }

    /// Removes a network. Fails if a running container is connected to it.
    pub async fn remove_network(&self, network: &LocalNetwork) -> Result<()> {
        if network.is_predefined() {
            return Err(forbidden(format!("{} is a pre-defined network and cannot be removed", network.name)));
        }

        let networks = &self.inner.networks;
        let mut driver = networks.driver.lock().await;
        let driver = driver.as_mut().map_err(|unavailable| unavailable.clone())?;
        self.check_no_dependents(network)?;

        let mut active: Vec<String> = self
            .network_endpoints(&network.id)
            .iter()
            .map(|one| format!("name:{:?} id:{:?}", one.name, &one.endpoint[..12]))
            .collect();
        if network.name == GATEWAY_BRIDGE && networks.has_ingress.load(Ordering::Relaxed) {
            active.push(format!("name:\"gateway_{INGRESS_ENDPOINT}\""));
        }
        if !active.is_empty() {
            return Err(forbidden(format!(
                "error while removing network: network {} has active endpoints ({})",
                network.name,
                active.join(", ")
            )));
        }

        driver.remove(&network.id).await.map_err(internal)?;
        lock(&networks.registry).remove(&network.id);
        self.dns().update(|names| names.remove_network(&network.id));
        networks.apply_rules(driver).await;
        networks.events.emit("network", "destroy", &network.id, &[("name", &network.name), ("type", &network.driver)]);
        Ok(())
    }
}

impl Networks {
    fn all(&self) -> Vec<LocalNetwork> {
        lock(&self.registry).all()
    }

    /// Creates a network. This holds the bridge driver's lock, so that no two networks get the same name or subnet.
    /// The network must not overlap the subnets of `overlays` either.
    async fn create(
        &self,
        definition: Definition,
        name: &str,
        requested: &[IpamConfig],
        overlays: &[Cidr],
    ) -> Result<LocalNetwork> {
        let mut driver = self.driver.lock().await;
        let driver = driver.as_mut().map_err(|unavailable| unavailable.clone())?;
        if lock(&self.registry).by_name(name).is_some() {
            return Err(Error::new(Kind::Conflict, format!("network with name {name} already exists")));
        }

        // Don't take over an interface that something else has created.
        let others = self.all();
        let bridge = definition.bridge();
        let belongs_to_network =
            others.iter().any(|other| other.bridge.as_ref().is_some_and(|known| known.bridge == bridge));
        if name != GATEWAY_BRIDGE && !belongs_to_network && driver.has_link(bridge).await.map_err(internal)? {
            return Err(forbidden(format!(
                "cannot create network {name}: the interface {bridge} already exists on this node and doesn't belong to a network"
            )));
        }

        let chosen = match definition.needs_subnet() {
            true => self.choose_subnet(driver, overlays).await?,
            false => None,
        };
        let network = definition.complete(chosen, &random_id()?, &others)?;
        let network = Definition::with_requested_ipam(network, requested);

        if let Some(bridge) = &network.bridge {
            let subnets: Vec<Cidr> = bridge.pools.iter().map(|pool| pool.subnet).collect();
            overlap::check(&subnets, overlays)?;

            // Persist the network before creating the bridge, so that a crash can't leave an untracked bridge.
            lock(&self.registry).insert(network.clone())?;
            if let Err(error) = driver.ensure(bridge).await {
                let _ = driver.remove(&network.id).await;
                lock(&self.registry).remove(&network.id);
                return Err(internal(error));
            }
        }

        self.apply_rules(driver).await;
        self.events.emit("network", "create", &network.id, &[("name", &network.name), ("type", &network.driver)]);
        Ok(network)
    }

    /// Returns the `docker_gwbridge` network, creating it if necessary.
    pub(super) async fn ensure_gateway(&self) -> Result<LocalNetwork> {
        let known = lock(&self.registry).by_name(GATEWAY_BRIDGE).cloned();
        if let Some(known) = known {
            return Ok(known);
        }

        let mut options = Labels::new();
        for (key, value) in [("enable_icc", "false"), ("enable_ip_masquerade", "true"), ("name", GATEWAY_BRIDGE)] {
            options.insert(format!("com.docker.network.bridge.{key}"), value.into());
        }
        let spec = NetworkSpec {
            annotations: swarm_types::Annotations { name: GATEWAY_BRIDGE.into(), ..Default::default() },
            driver: Some(swarm_types::Driver { name: "bridge".into(), options }),
            ..NetworkSpec::default()
        };

        let definition = Definition::read(spec, random_id()?)?;
        match self.create(definition, GATEWAY_BRIDGE, &[], &[]).await {
            // A concurrent call has just created the network.
            Err(error) if error.kind == Kind::Conflict => {
                lock(&self.registry).by_name(GATEWAY_BRIDGE).cloned().ok_or(error)
            }
            result => result,
        }
    }
}
