//! The driver for a node's overlay networks. Each network has its own namespace, with a bridge, a VXLAN link and the
//! containers' veth pairs.
//!
//! [`plan::overlay`](crate::plan::overlay) computes the plans. This module applies them and keeps the desired state in
//! memory. Every call is declarative and idempotent. Except for [`OverlayDriver::update`], repeating it repairs earlier
//! failures and external changes.
//!
//! Namespaces are pinned, so they outlive the daemon and the next daemon adopts them. Peers and services stay as the
//! old daemon left them until they are set again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::SecretBytes;

use crate::apply::{NetError, NetNamespace, io};
use crate::esp::{self, EspTunnel};
use crate::overlay_config::OverlayConfig;
use crate::plan::NetPlan;
use crate::plan::overlay::{BRIDGE, INGRESS, VXLAN, pin_name};
use crate::rules::VirtualService;

mod joined;

use joined::Joined;

pub use crate::plan::overlay::{IngressLink, OverlayNetwork, OverlayPort, RemotePort, Subnet};

/// How long to wait for a VXLAN ID to become free. The ID stays in use for a while after its namespace is removed,
/// because the kernel destroys namespaces asynchronously.
const VNI_RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The driver for a node's overlay networks. Use one instance per node.
pub struct OverlayDriver {
    config: OverlayConfig,
    node: Arc<NetNamespace>,
    joined: BTreeMap<String, Joined>,
    /// The secrets for encrypted networks. The first secret is used for encryption, and any secret can be used for
    /// decryption.
    secrets: Vec<SecretBytes>,
    /// The ESP tunnel, which exists while this node has an encrypted network.
    tunnel: Option<EspTunnel>,
}

impl OverlayDriver {
    /// Opens a driver in the caller's network namespace. Overlay namespaces that a previous daemon left behind are
    /// reused by [`ensure`](Self::ensure) or removed by [`retain`](Self::retain).
    pub async fn open(config: OverlayConfig) -> Result<Self, NetError> {
        config.check()?;
        // Open the node's namespace through its file, so that the handle refers to the same namespace on every thread.
        let node = Arc::new(NetNamespace::at(Path::new("/proc/thread-self/ns/net"))?);
        Ok(Self { config, node, joined: BTreeMap::new(), secrets: Vec::new(), tunnel: None })
    }

    /// Returns whether any overlay network exists in the kernel, including those that an earlier process set up.
    pub fn has_networks(&self) -> bool {
        pins(&self.config.netns_dir).is_ok_and(|pins| !pins.is_empty())
    }

    /// Sets the secrets for encrypted networks. The first secret is used for encryption, and any secret can be used for
    /// decryption. Encrypted networks can't be set up without a secret.
    pub fn set_secrets(&mut self, secrets: Vec<SecretBytes>) {
        if self.secrets == secrets {
            return;
        }
        if let Some(tunnel) = &self.tunnel {
            tunnel.rotate(secrets.clone());
        }
        self.secrets = secrets;
    }

    /// Changes the node's [data path address](OverlayConfig::data_path). Containers stay attached. Each network moves to
    /// the new address in its next [`ensure`](Self::ensure).
    ///
    /// # Errors
    /// Fails, and changes nothing, unless the address is a unicast address.
    pub fn set_data_path(&mut self, data_path: IpAddr) -> Result<(), NetError> {
        let config = OverlayConfig { data_path, ..self.config.clone() };
        config.check()?;

        if config != self.config {
            // The tunnel's keys are derived from the address.
            self.tunnel = None;
            self.config = config;
        }
        Ok(())
    }

    /// Returns the namespace that carries a network's VXLAN packets, starting the ESP tunnel if needed.
    async fn underlay(&mut self, network: &OverlayNetwork) -> Result<Arc<NetNamespace>, NetError> {
        if !network.encrypted {
            return Ok(Arc::clone(&self.node));
        }
        if self.secrets.is_empty() {
            let why =
                "the network is encrypted and this node has no key yet; the managers send one once they have a leader";
            return Err(NetError::Invalid(why.into()));
        }

        if let Some(tunnel) = self.tunnel.as_ref().filter(|tunnel| tunnel.is_running()) {
            tunnel.settle().await?;
            return Ok(tunnel.namespace());
        }

        // Drop the old tunnel first, because the new tunnel's TUN device will have the same name.
        self.tunnel = None;
        let tunnel = EspTunnel::start(&self.config, &self.node, self.secrets.clone()).await?;
        Ok(self.tunnel.insert(tunnel).namespace())
    }

    /// Removes the ESP tunnel if no encrypted network is left.
    fn remove_unused_tunnel(&mut self) -> Result<(), NetError> {
        if self.joined.values().any(|joined| joined.desired.network.encrypted) {
            return Ok(());
        }
        match self.tunnel.take() {
            Some(tunnel) => tunnel.remove(),
            None => Ok(()),
        }
    }

    /// Creates or updates the network's namespace, bridge and VXLAN link. Also reapplies the rest of its desired state,
    /// which repairs external changes.
    pub async fn ensure(&mut self, network: &OverlayNetwork) -> Result<(), NetError> {
        network.validate().map_err(|error| NetError::Invalid(error.to_string()))?;
        let mut joined = self.take_or_join(network).await?;

        let result = self.settle_and_repair(&mut joined, network).await;

        // Keep the network even if that failed, so that the next call can repair it.
        self.joined.insert(network.id.clone(), joined);
        match result {
            Err(error) if error.is_already_exists() => Err(NetError::Invalid(format!(
                "{error}: another network namespace has a VXLAN with id {} and port {} on this node; find it with \
                 `lsns -t net` and stop its processes, or remove its link",
                network.vni, self.config.port
            ))),
            result => result,
        }
    }

    /// Applies a network's desired state, freeing its VXLAN ID if necessary.
    async fn settle_and_repair(&self, joined: &mut Joined, network: &OverlayNetwork) -> Result<(), NetError> {
        match joined.settle(&self.config).await {
            // Another namespace holds the VXLAN ID.
            Err(error) if error.is_already_exists() => {
                self.free_vni(network).await?;
                self.settle_when_vni_is_free(joined).await?;
            }
            result => result?,
        }
        joined.repair(&self.config, &self.node).await
    }

    /// Takes the network out of the driver and updates its configuration, or opens its namespace if it is new.
    async fn take_or_join(&mut self, network: &OverlayNetwork) -> Result<Joined, NetError> {
        let underlay = self.underlay(network).await?;
        let source = self.config.source_in(&underlay).await?;
        let pin = self.pin(&network.id);

        // Another program may have removed the namespace's pin (its bind mount). Our handle kept the namespace alive, so
        // pin it again.
        if let Some(joined) = self.joined.get(&network.id) {
            joined.namespace.pin(&pin)?;
        }

        match self.joined.remove(&network.id) {
            Some(mut joined) => {
                joined.desired.network = network.clone();
                joined.underlay = underlay;
                joined.source = source;
                Ok(joined)
            }
            None => {
                let namespace = NetNamespace::pinned(&pin, self.config.users.as_deref())?;
                Ok(Joined::new(network.clone(), namespace, underlay, source, pin))
            }
        }
    }

    /// Applies the network's plan, and retries for a while as long as its VXLAN ID is in use.
    async fn settle_when_vni_is_free(&self, joined: &Joined) -> Result<(), NetError> {
        let deadline = tokio::time::Instant::now() + VNI_RELEASE_TIMEOUT;
        loop {
            match joined.settle(&self.config).await {
                Err(error) if error.is_already_exists() && tokio::time::Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                result => return result,
            }
        }
    }

    /// Attaches a container to the network.
    pub async fn attach(&mut self, network: &str, port: &OverlayPort) -> Result<(), NetError> {
        let (joined, config, _) = self.joined(network)?;
        joined.attach(config, port).await
    }

    /// Detaches a container from the network. Does nothing if it isn't attached.
    pub async fn detach(&mut self, network: &str, endpoint: &str) -> Result<(), NetError> {
        let Ok((joined, config, _)) = self.joined(network) else { return Ok(()) };
        joined.detach(config, endpoint).await
    }

    /// Replaces the network's set of endpoints on other nodes.
    pub async fn set_peers(&mut self, network: &str, peers: &BTreeSet<RemotePort>) -> Result<(), NetError> {
        let (joined, config, _) = self.joined(network)?;
        joined.desired.peers = Some(peers.clone());
        joined.settle_tables(config).await
    }

    /// Replaces the network's services. Their virtual IPs are assigned to the bridge, and connections to those IPs are
    /// load-balanced.
    ///
    /// Call [`set_peers`](Self::set_peers) first, because this method uses the peers to decide which former backends no
    /// longer exist. Connections to those backends are reset on their next packet, and UDP flows move to another backend.
    pub async fn set_services(&mut self, network: &str, services: &[VirtualService]) -> Result<(), NetError> {
        let (joined, config, _) = self.joined(network)?;
        joined.desired.services = Some(services.to_vec());
        // Install the rules before adding the virtual IPs, so that even the first connection to a new virtual IP
        // reaches a backend.
        joined.apply_rules().await?;
        joined.settle_tables(config).await?;
        joined.flush_removed_backends().await
    }

    /// Replaces the network's peers and services, and applies only what differs from their previous values.
    ///
    /// This is much cheaper than [`set_peers`](Self::set_peers) and [`set_services`](Self::set_services), but assumes
    /// that the kernel still has the previous state. After any failure, call [`ensure`](Self::ensure) first.
    pub async fn update(
        &mut self,
        network: &str,
        peers: &BTreeSet<RemotePort>,
        services: &[VirtualService],
    ) -> Result<(), NetError> {
        let (joined, config, _) = self.joined(network)?;
        joined.update_peers(config, peers).await?;
        joined.update_services(config, services).await?;
        joined.flush_removed_backends().await
    }

    /// Connects the ingress network's namespace to the node's bridge, so that it receives external traffic.
    pub async fn connect_ingress(&mut self, network: &str, link: &IngressLink) -> Result<(), NetError> {
        let (joined, _, node) = self.joined(network)?;
        if !joined.desired.network.ingress {
            return Err(NetError::Invalid(format!("network {network} is not the ingress network")));
        }
        joined.desired.ingress = Some(link.clone());
        joined.connect_ingress(node).await?;
        joined.apply_rules().await
    }

    /// Removes all networks except those in `keep`.
    pub async fn retain(&mut self, keep: &BTreeSet<String>) -> Result<(), NetError> {
        let known: Vec<String> = self.joined.keys().filter(|id| !keep.contains(*id)).cloned().collect();
        for network in known {
            self.remove(&network).await?;
        }

        let keep: BTreeSet<String> = keep.iter().map(|id| pin_name(id)).collect();
        for name in pins(&self.config.netns_dir)?.into_iter().filter(|name| !keep.contains(name)) {
            tracing::info!(pin = name, "removing the namespace of a network that this node no longer uses");
            tear_down(&self.config.netns_dir.join(name), None).await?;
        }

        if self.tunnel.is_none() {
            // Clean up after a previous daemon that crashed while it had encrypted networks.
            NetNamespace::unpin(&self.config.netns_dir.join(esp::PIN))?;
        }
        Ok(())
    }

    /// Removes a network's namespace and its links. Does nothing if it doesn't exist.
    pub async fn remove(&mut self, network: &str) -> Result<(), NetError> {
        let namespace = self.joined.remove(network).map(|joined| joined.namespace);
        tear_down(&self.pin(network), namespace).await?;
        self.remove_unused_tunnel()
    }

    /// Returns the current plan for a network's namespace, for inspection and tests. Returns `None` before
    /// [`ensure`](Self::ensure) is called.
    pub fn plan(&self, network: &str) -> Option<NetPlan> {
        self.joined.get(network).map(|joined| joined.plan(&self.config))
    }

    /// Returns the path at which a network's namespace is pinned (bind-mounted).
    pub fn pin(&self, network: &str) -> PathBuf {
        self.config.netns_dir.join(pin_name(network))
    }

    fn joined(&mut self, network: &str) -> Result<(&mut Joined, &OverlayConfig, &NetNamespace), NetError> {
        let joined = self.joined.get_mut(network);
        let joined =
            joined.ok_or_else(|| NetError::Invalid(format!("network {network} is not set up on this node")))?;
        Ok((joined, &self.config, &*self.node))
    }

    /// Removes any leftover namespace that holds this network's VXLAN ID. Such a namespace exists if the ID used to
    /// belong to another network, and this daemon was never told that the other network was deleted.
    async fn free_vni(&self, network: &OverlayNetwork) -> Result<(), NetError> {
        let known: BTreeSet<String> = self.joined.keys().map(|id| pin_name(id)).collect();
        for name in pins(&self.config.netns_dir)? {
            let pin = self.config.netns_dir.join(&name);
            if known.contains(&name) || name == network.pin_name() || !NetNamespace::is_pinned(&pin) {
                continue;
            }

            let links = NetNamespace::at(&pin)?.observe(&NetPlan::default()).await?.links;
            let mut vxlans = links.values().filter_map(|link| link.vxlan);
            if vxlans.any(|vxlan| vxlan.vni == network.vni && vxlan.port == self.config.port) {
                tracing::info!(
                    pin = name,
                    vni = network.vni,
                    "removing a stale namespace that holds another network's VXLAN ID"
                );
                tear_down(&pin, None).await?;
            }
        }
        Ok(())
    }
}

/// Returns the names of the files in `dir` that look like pinned overlay namespaces: `1-` followed by ten characters.
/// Other files don't belong to this driver.
fn pins(dir: &Path) -> Result<Vec<String>, NetError> {
    let what = || format!("list network namespaces in {}", dir.display());
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(io(what())(error)),
    };

    let mut names = Vec::new();
    for entry in entries {
        let name = entry.map_err(io(what()))?.file_name().to_string_lossy().into_owned();
        let ours = name.strip_prefix("1-");
        if ours.is_some_and(|id| id.len() == 10 && id.bytes().all(|byte| byte.is_ascii_alphanumeric())) {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// Deletes a namespace's links and then its pin (its bind mount). The links are deleted explicitly, because another
/// process may keep the namespace alive.
async fn tear_down(pin: &Path, namespace: Option<NetNamespace>) -> Result<(), NetError> {
    let namespace = match namespace {
        Some(namespace) => Some(namespace),
        None if NetNamespace::is_pinned(pin) => Some(NetNamespace::at(pin)?),
        None => None,
    };

    if let Some(namespace) = namespace {
        // Delete only our own links. Some kernels add undeletable links to every namespace.
        let ours = |name: &&String| matches!(name.as_str(), BRIDGE | VXLAN | INGRESS) || name.starts_with("veth");
        for name in namespace.observe(&NetPlan::default()).await?.links.keys().filter(ours) {
            namespace.delete_link(name).await?;
        }
    }
    NetNamespace::unpin(pin)
}
