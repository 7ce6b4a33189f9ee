//! The `docker` engine: each node is a container on the learner's Docker Engine and runs swarmlab's node daemon. This
//! engine is for machines on which Docker can create namespaces but ordinary users can't.
//!
//! Each container acts as one node's machine. Inside it, `swarmlab sandbox-init machine` creates a
//! [sandbox](lab_sandbox) for that node, so users are as isolated as with other engines. `lab_sandbox::switch`
//! coordinates these sandboxes. Docker must run locally, because the containers bind-mount this machine's programs.
//!
//! A learner's lab has its disks in the same directory as with the other engines, and each container mounts its own
//! node's. Docker holds nothing that a stopped lab needs.
//!
//! The submodules use `testcontainers`, which adds about eighty crates to the build, so they are behind
//! the `docker` feature.

#[cfg(feature = "docker")]
pub mod containers;
#[cfg(feature = "docker")]
mod erase;
#[cfg(feature = "docker")]
mod objects;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use super::embedded::{self, NodeDaemon};
use super::local_docker::{not_built, usable};
use super::{Cluster, ClusterSpec, Engine, EngineError, Progress, cluster};
use lab_sandbox::{SandboxError, Supervisor, container_disks};

/// The hidden subcommand that creates and supervises the containers.
pub const MODE: &str = "docker-containers";

/// The engine that runs nodes in containers on the learner's Docker Engine.
pub struct Docker;

impl Engine for Docker {
    fn name(&self) -> &'static str {
        "docker"
    }

    fn lacks(&self, feature: &str) -> Option<String> {
        match feature {
            // Docker starts the nodes as root, so they don't depend on this user's subordinate IDs.
            "user-ids" => None,
            // The kernel, the daemon and the image cache are those of the `embedded` engine.
            _ => embedded::Embedded.lacks(feature),
        }
    }

    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError> {
        let usable = if cfg!(feature = "docker") { usable() } else { Err(not_built()) };
        let host = usable.map_err(|finding| EngineError::Machine(vec![finding]))?;
        if spec.strict {
            return Err(EngineError::Spec(
                "`--engine docker` can't run untrusted commands: use `--engine embedded`".into(),
            ));
        }
        let supervisor = Supervisor { mode: &[MODE], env: vec![("DOCKER_HOST", host)] };
        cluster::boot(Box::new(NodeDaemon::InContainers), embedded::layout(supervisor), spec, progress)
    }
}

/// The entry point of `swarmlab docker-erase DIR`. See [`container_disks`].
pub fn erase_main(args: &[OsString]) -> ExitCode {
    let Some(dir) = args.first().map(Path::new).filter(|dir| container_disks::is_marked(dir)) else {
        eprintln!("swarmlab {} is an internal command; don't run it directly", container_disks::ERASE_MODE);
        return ExitCode::from(2);
    };
    erase_lab(dir).inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

#[cfg(feature = "docker")]
fn erase_lab(dir: &Path) -> Result<(), SandboxError> {
    let host = usable().map_err(|finding| SandboxError::Refused(finding.what))?;
    erase::run(&host, dir)
}

#[cfg(not(feature = "docker"))]
fn erase_lab(_dir: &Path) -> Result<(), SandboxError> {
    Err(SandboxError::Refused(not_built().what))
}
