//! The `dockerd` engine: one Docker Engine daemon per node. It is the reference that swarmlab's own engine and the labs
//! are tested against.
//!
//! It needs root privileges, and `dockerd` and `docker` must be installed. The lab images aren't in any registry, so
//! they are built from the machine's programs and loaded into every node.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hyper::body::Bytes;
use serde::Serialize;

use super::cluster::{self, Layout};
use super::daemon::{Daemon, Start};
use super::{Cluster, ClusterSpec, DaemonSettings, Engine, EngineError, NodePlan, Progress, api};
use crate::machine::{self, Finding, Severity};
use crate::speed;
use lab_sandbox::{NODE_STATE, SandboxError, Supervisor, state};

pub mod images;
pub mod start;
mod userland;

/// dockerd's data directory in a node.
const STATE: &str = "/var/lib/docker";
/// The timeout for loading the lab images into one node. All nodes load them at once, so a slow machine gets longer.
const LOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// If this environment variable is set, the lab images aren't loaded. The benchmark sets it and loads the images
/// itself, so that it can time the daemons' startup separately.
const WITHOUT_IMAGES: &str = "SWARMLAB_BENCH_WITHOUT_IMAGES";
/// The directories in which distributions and Docker's packages install programs.
const FOLDERS: [&str; 5] = ["/usr/local/bin", "/usr/bin", "/usr/local/sbin", "/usr/sbin", "/bin"];

/// The engine that runs Docker Engine in every node.
pub struct Dockerd;

impl Engine for Dockerd {
    fn name(&self) -> &'static str {
        "dockerd"
    }

    fn lacks(&self, feature: &str) -> Option<String> {
        match feature {
            "vip" => (!has_module("ip_vs") && !Path::new("/proc/net/ip_vs").exists()).then(|| {
                "Docker Engine needs IPVS for virtual IPs and published ports, and this kernel doesn't \
                 support IPVS"
                    .to_owned()
            }),
            "encryption" => (!has_module("esp4")).then(|| {
                "Docker Engine needs IPsec (ESP) for encrypted networks, and this kernel doesn't support it".to_owned()
            }),
            "small-disk" => Some(
                "Docker Engine keeps a copy of the images on each node, which doesn't fit on a small disk".to_owned(),
            ),
            // The remaining features belong to the network between the nodes, which has the same kernel requirements on
            // every engine.
            other => super::lacks_image(self.name(), other).or_else(|| machine::kernel_lacks(other)),
        }
    }

    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError> {
        let found = [program("dockerd"), program("containerd"), program("runc"), program("docker")];
        let [Some(_), Some(_), Some(_), Some(docker)] = found else {
            return Err(EngineError::Machine(vec![missing(
                "at least one of these programs isn't installed: dockerd, containerd, runc, docker",
                "sudo apt-get install docker.io (you don't need to enable docker.service), or use --engine embedded",
            )]));
        };
        if !state::privileged() {
            return Err(EngineError::Machine(vec![missing(
                "dockerd must run as root",
                "run with sudo, or use --engine embedded",
            )]));
        }

        let layout = Layout {
            data_at: PathBuf::from(STATE),
            tools: cluster::tools(&docker),
            trusted: true,
            supervisor: Supervisor::GUARD,
        };
        cluster::boot(Box::new(Daemons::default()), layout, spec, progress)
    }
}

/// Returns `true` if the kernel module is loaded, built in or available. dockerd loads modules on demand.
fn has_module(name: &str) -> bool {
    let release = nix::sys::utsname::uname().map(|uname| uname.release().to_string_lossy().into_owned());
    let modules = PathBuf::from("/lib/modules").join(release.unwrap_or_default());
    let file = format!("/{name}.ko");
    let listed = ["modules.dep", "modules.builtin"]
        .iter()
        .filter_map(|list| fs::read_to_string(modules.join(list)).ok())
        .any(|text| text.lines().any(|line| line.split(':').next().is_some_and(|path| path.contains(&file))));
    listed || Path::new("/sys/module").join(name).exists()
}

fn missing(what: &str, remedy: &str) -> Finding {
    Finding { command: None, id: "dockerd", severity: Severity::Missing, what: what.into(), remedy: remedy.into() }
}

/// Finds an installed program, ignoring swarmlab itself if it is installed as `docker`.
fn program(name: &str) -> Option<PathBuf> {
    let current_exe = fs::canonicalize("/proc/self/exe").ok();
    FOLDERS
        .iter()
        .map(|folder| Path::new(folder).join(name))
        .find(|path| path.is_file() && fs::canonicalize(path).ok() != current_exe)
}

/// The lab's settings, in the format of `daemon.json`. The Raft election timeout is left out, because Docker Engine has
/// no setting for it.
#[derive(Serialize)]
struct Config<'a> {
    #[serde(flatten)]
    settings: &'a DaemonSettings,
    /// Docker Engine versions before 23 only accept `metrics-addr` in experimental mode.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    experimental: bool,
}

/// Starts dockerd and loads the lab images into it.
#[derive(Default)]
pub struct Daemons {
    /// The image archive, which is read once for all nodes.
    archive: Mutex<Option<Bytes>>,
}

impl Daemons {
    fn archive(&self) -> Result<Bytes, SandboxError> {
        let mut archive = self.archive.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(bytes) = &*archive {
            return Ok(bytes.clone());
        }
        let bytes = Bytes::from(images::archive()?);
        *archive = Some(bytes.clone());
        Ok(bytes)
    }
}

impl Daemon for Daemons {
    fn engine(&self) -> &'static str {
        "dockerd"
    }

    fn command(&self, node: &NodePlan) -> Result<Option<Start>, SandboxError> {
        let config = Config { settings: &node.settings, experimental: node.settings.metrics_addr.is_some() };
        let config = serde_json::to_string_pretty(&config).map_err(|error| {
            SandboxError::Remote(format!("couldn't write the daemon configuration for {}: {error}", node.name))
        })?;

        let socket = format!("unix://{NODE_STATE}/docker.sock");
        // For socket activation (sd_listen_fds(3)), `LISTEN_PID` must be the daemon's PID. A shell therefore sets the
        // variable to its own PID and then execs the daemon.
        let argv = [
            "sh",
            "-c",
            "swarmlab sandbox-init forwarding /run/docker/netns 3>&- 4>&- & \
             LISTEN_FDS=$((${SWARMLAB_HOST_SOCKET_FD:-3} - 2)) LISTEN_PID=$$ exec swarmlab \"$@\"",
            "sh",
            start::MODE,
            "--data-root",
            STATE,
            "--exec-root",
            "/run/docker",
            "--pidfile",
            "/run/docker.pid",
            "-H",
            "fd://",
            "-H",
            &socket,
        ];
        Ok(Some(Start { argv: argv.map(str::to_owned).into(), config }))
    }

    fn provision(&self, node: &NodePlan, socket: &Path) -> Result<(), EngineError> {
        if std::env::var_os(WITHOUT_IMAGES).is_some() {
            return Ok(());
        }
        let archive = self.archive()?;
        let timeout = LOAD_TIMEOUT * speed::stretch();
        api::upload(socket, "/images/load?quiet=1", archive, timeout).map(drop).map_err(|error| EngineError::Api {
            node: node.name.clone(),
            what: "couldn't load the lab images".into(),
            why: error.to_string(),
        })
    }
}
