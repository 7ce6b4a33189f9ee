//! The `bare` engine, whose nodes run no daemon. It is used to test the sandbox and to measure how much of the boot
//! time is spent on setting up the sandbox.

use std::path::{Path, PathBuf};

use super::cluster::{self, Layout};
use super::daemon::{Daemon, Start};
use super::{Cluster, ClusterSpec, Engine, EngineError, NodePlan, Progress};
use lab_sandbox::{SandboxError, Supervisor};

/// The engine whose nodes run no daemon.
pub struct Bare;

impl Engine for Bare {
    fn name(&self) -> &'static str {
        "bare"
    }

    fn lacks(&self, feature: &str) -> Option<String> {
        Some(format!("`--engine bare` doesn't support `{feature}`, because its nodes run no Docker daemon"))
    }

    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError> {
        let layout = Layout {
            data_at: PathBuf::from("/var/lib/swarmlab"),
            tools: cluster::tools(Path::new("swarmlab")),
            trusted: false,
            supervisor: Supervisor::GUARD,
        };
        let spec = ClusterSpec { form_swarm: false, ..spec.clone() };
        cluster::boot(Box::new(NoDaemon), layout, &spec, progress)
    }
}

/// A [`Daemon`] that starts nothing.
pub struct NoDaemon;

impl Daemon for NoDaemon {
    fn engine(&self) -> &'static str {
        "bare"
    }

    fn command(&self, _: &NodePlan) -> Result<Option<Start>, SandboxError> {
        Ok(None)
    }
}
