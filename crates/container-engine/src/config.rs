//! The settings that an operator gives the engine, which Docker keeps in `daemon.json`. They are parsed elsewhere.

use std::sync::Arc;

use container_runtime::config::Dns;
use swarm_types::Driver;

use crate::{Engine, NetworkDefaults, Offer, lock};

/// An engine's settings. The default is Docker's.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct EngineConfig {
    /// The labels and generic resources.
    pub offer: Offer,
    /// The log driver and options of containers that don't choose their own. An empty name means `json-file`.
    pub log: Driver,
    /// The DNS settings of containers that don't have their own. They count only when the engine is opened.
    pub dns: Dns,
    /// The defaults for networks. Those for `docker0` count only when the engine is opened.
    pub networks: NetworkDefaults,
    /// The registry settings. With `None`, the engine reads them from `/etc/docker/daemon.json` on every use.
    pub registries: Option<RegistryConfig>,
    /// Whether the daemon logs debug messages.
    pub debug: bool,
    /// Whether containers keep running when the daemon is stopped. Such an engine can't be part of a swarm.
    pub live_restore: bool,
    /// What the operator should know about the configuration, such as settings that have no effect.
    pub warnings: Vec<String>,
}

/// Which registries an engine trusts and prefers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RegistryConfig {
    /// The registries that may be accessed without TLS, by name or CIDR range.
    pub insecure: Vec<String>,
    /// The URLs of Docker Hub's mirrors, in the order in which they are tried.
    pub mirrors: Vec<String>,
}

/// The error of a node that would be part of a swarm although it has `live-restore`. The message is Docker's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("--live-restore daemon configuration is incompatible with swarm mode")]
pub struct LiveRestoreInSwarm;

impl EngineConfig {
    /// Checks that these settings allow swarm mode.
    ///
    /// # Errors
    /// Fails if `live_restore` is set.
    pub fn check_swarm_compatible(&self) -> Result<(), LiveRestoreInSwarm> {
        if self.live_restore { Err(LiveRestoreInSwarm) } else { Ok(()) }
    }
}

impl Engine {
    /// Returns the current settings.
    pub fn config(&self) -> Arc<EngineConfig> {
        lock(&self.inner.config).clone()
    }

    /// Changes the settings. Existing containers and networks keep theirs.
    pub fn reconfigure(&self, change: impl FnOnce(&mut EngineConfig)) {
        let mut config = EngineConfig::clone(&self.config());
        change(&mut config);
        self.inner.networks.set_defaults(config.networks.clone());
        *lock(&self.inner.config) = Arc::new(config);
    }
}
