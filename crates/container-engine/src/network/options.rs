//! A container's links and driver options on its networks.

use std::collections::BTreeMap;
use std::net::IpAddr;

use container_runtime::config::HostEntry;
use container_runtime::{ContainerId, Error, Kind, Result, Status};
use overlay_network::NetNamespace;
use overlay_network::plan::NetPlan;
use serde::{Deserialize, Serialize};

use super::define::invalid;
use super::internal;
use crate::attachment::Endpoint;
use crate::{Engine, Entry, lock};

const INTERFACE: &str = "com.docker.network.endpoint.ifname";
const SYSCTLS: &str = "com.docker.network.endpoint.sysctls";
/// The longest name that Linux allows for an interface, in bytes.
const MAX_INTERFACE_NAME: usize = 15;

/// A container's settings on one network, in addition to its [`Attachment`](crate::Attachment).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct EndpointOptions {
    /// Links of the form `TARGET[:ALIAS]`. In this container, the alias resolves to the target's addresses.
    pub links: Vec<String>,
    /// Driver options. As in Docker, `com.docker.network.endpoint.ifname` names the interface,
    /// `com.docker.network.endpoint.sysctls` configures it, and the bridge and overlay drivers ignore any others.
    pub driver_options: BTreeMap<String, String>,
}

/// A container's [`EndpointOptions`], by the network's name, ID or ID prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkOptions(BTreeMap<String, EndpointOptions>);

impl NetworkOptions {
    /// Replaces the options for a network.
    pub fn set(&mut self, network: &str, options: EndpointOptions) {
        match options == EndpointOptions::default() {
            true => self.0.remove(network),
            false => self.0.insert(network.to_owned(), options),
        };
    }

    /// Returns the options for the network with this name and ID.
    pub fn of(&self, name: &str, id: &str) -> EndpointOptions {
        let by_id = || self.0.iter().find(|(key, _)| id.starts_with(key.as_str())).map(|(_, options)| options);
        self.0.get(name).or_else(by_id).cloned().unwrap_or_default()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn remove(&mut self, name: &str, id: &str) {
        self.0.retain(|key, _| key != name && !id.starts_with(key.as_str()));
    }
}

impl EndpointOptions {
    /// Returns each link's target and alias.
    pub fn links(&self) -> impl Iterator<Item = (&str, &str)> {
        self.links.iter().map(|link| {
            // `docker inspect` shows a link as `/TARGET:/SOURCE/ALIAS`, and clients copy that form.
            let (target, alias) = link.split_once(':').unwrap_or((link, link));
            (target.trim_start_matches('/'), alias.rsplit('/').next().unwrap_or(alias))
        })
    }

    /// Returns the requested name of the interface.
    pub(super) fn interface(&self) -> Option<String> {
        self.driver_options.get(INTERFACE).filter(|name| !name.is_empty()).cloned()
    }

    /// Returns the requested sysctls, as paths below `/proc/sys` and values.
    fn sysctls(&self, interface: &str) -> Result<Vec<(String, String)>> {
        let settings = self.driver_options.get(SYSCTLS).into_iter().flat_map(|list| list.split(','));
        settings.map(|setting| parse_sysctl(setting, interface)).collect()
    }

    pub(super) fn check(&self) -> Result<()> {
        if let Some(name) = self.interface().filter(|name| !is_plain(name) || name.len() > MAX_INTERFACE_NAME) {
            return Err(invalid(format!(
                "invalid {INTERFACE} {name:?}: use at most {MAX_INTERFACE_NAME} letters, digits, dots, dashes and underscores"
            )));
        }
        if let Some((_, alias)) = self.links().find(|(_, alias)| !is_plain(alias)) {
            return Err(invalid(format!(
                "invalid link alias {alias:?}: use letters, digits, dots, dashes and underscores"
            )));
        }
        self.sysctls("").map(drop)
    }
}

/// Converts `net.X.Y.IFNAME.Z=V` to a path below `/proc/sys` and a value.
fn parse_sysctl(setting: &str, interface: &str) -> Result<(String, String)> {
    if let Some((key, value)) = setting.split_once('=')
        && !key.contains('/')
    {
        let parts: Vec<&str> = key.split('.').collect();
        if let ["net", family @ ("ipv4" | "ipv6" | "mpls"), group, "IFNAME" | "ifname", name] = parts[..] {
            return Ok((format!("net/{family}/{group}/{interface}/{name}"), value.to_owned()));
        }
    }
    Err(invalid(format!(
        "unrecognised network interface sysctl '{setting}'; represent 'net.X.Y.ethN.Z=V' as 'net.X.Y.IFNAME.Z=V', \
        'X' must be 'ipv4', 'ipv6' or 'mpls'"
    )))
}

fn is_plain(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

impl Entry {
    pub(super) fn options_on(&self, name: &str, id: &str) -> EndpointOptions {
        lock(&self.network_options).of(name, id)
    }
}

impl Engine {
    /// Returns a container's links and driver options.
    pub fn network_options(&self, id: &ContainerId) -> NetworkOptions {
        self.entry(id).map(|entry| lock(&entry.network_options).clone()).unwrap_or_default()
    }

    /// Validates the options of a new container.
    pub(crate) fn check_options(&self, options: &NetworkOptions) -> Result<()> {
        options.0.values().try_for_each(EndpointOptions::check)?;
        for (target, _) in options.of("bridge", "").links() {
            self.resolve(target)
                .map_err(|error| invalid(format!("could not get container for {target}: {}", error.message)))?;
        }
        Ok(())
    }

    /// Applies the sysctls of the container's interfaces.
    pub(super) async fn configure_interfaces(&self, entry: &Entry, pid: u32, endpoints: &[Endpoint]) -> Result<()> {
        let mut plan = NetPlan::default();
        for endpoint in endpoints.iter().filter(|endpoint| endpoint.info.is_some()) {
            plan.sysctls
                .extend(entry.options_on(&endpoint.network, &endpoint.network_id).sysctls(&endpoint.interface)?);
        }
        if !plan.sysctls.is_empty() {
            NetNamespace::of_pid(pid).map_err(internal)?.apply(&plan).await.map_err(internal)?;
        }
        Ok(())
    }

    /// Fails unless the targets of the container's links on the default bridge are running.
    pub(super) fn check_linked_containers(&self, id: &ContainerId, entry: &Entry) -> Result<()> {
        for (target, alias) in entry.options_on("bridge", "").links() {
            if self.resolve(target).and_then(|target| self.status(&target)).ok() != Some(Status::Running) {
                let name = self.inner.runtime.inspect(id)?.name;
                let why = format!("cannot link to a non running container: /{target} AS /{name}/{alias}");
                return Err(Error::new(Kind::Conflict, why));
            }
        }
        Ok(())
    }

    /// Returns the `/etc/hosts` entries for the container's links on the default bridge, which has no DNS.
    pub(super) fn linked_hosts(&self, entry: &Entry) -> Vec<HostEntry> {
        entry.options_on("bridge", "").links().filter_map(|(target, alias)| self.linked_host(target, alias)).collect()
    }

    fn linked_host(&self, target: &str, alias: &str) -> Option<HostEntry> {
        let (inspect, record, _) = self.inspect(&self.resolve(target).ok()?).ok()?;
        let endpoint = record.endpoints.iter().find(|endpoint| endpoint.network == "bridge")?;
        let address = endpoint.addresses().into_iter().find(IpAddr::is_ipv4)?;

        let hostname = inspect.config.hostname.unwrap_or_else(|| inspect.id.short().to_owned());
        let mut names = vec![alias.to_owned(), hostname];
        if inspect.name != alias {
            names.push(inspect.name);
        }
        Some(HostEntry { address: address.to_string(), names })
    }
}
