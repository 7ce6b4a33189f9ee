//! The `remote` engine, which uses an existing swarm and finds it the same way as the `docker` CLI. With this engine, a
//! class of students isn't limited to the capacity of one machine.
//!
//! The lab's commands run locally in a sandbox with a single node, `manager1`, whose only outside connection is a
//! [`proxy`] to the swarm's API. Steps are skipped if they need to inject faults or open shells on the swarm's
//! machines.

use std::collections::BTreeSet;
use std::path::PathBuf;

use hyper::Method;
use hyper::body::Bytes;
use serde_json::Value;

use super::dockerd::images;
use super::{
    Bare, Cluster, ClusterSpec, Command, Engine, EngineError, ExecOptions, ExecResult, ExternalSwarm, Lifetime,
    NodePlan, Progress,
};
use lab_sandbox::state;

mod error;
mod proxy;
mod rules;
mod upstream;

pub use error::RemoteError;
use proxy::Proxy;
use rules::{CREATABLE, Kind, LABEL};
use upstream::Upstream;

/// The API path of one lab image. If the swarm has this image, it is assumed to have the other lab images too.
const SAMPLE_IMAGE: &str = "/images/swarmlab/web:1.0/json";

/// The engine that uses an existing swarm.
pub struct Remote;

impl Engine for Remote {
    fn name(&self) -> &'static str {
        "remote"
    }

    fn lacks(&self, feature: &str) -> Option<String> {
        Some(format!("`{feature}` can't be checked on a remote swarm"))
    }

    fn check_name_conflicts(&self, words: &BTreeSet<&str>) -> Result<(), EngineError> {
        let swarm = find()?;
        wait(async {
            for kind in CREATABLE {
                for object in proxy::list(&swarm, kind).await? {
                    check_name(kind, &object, words)?;
                }
            }
            Ok(())
        })
    }

    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError> {
        if spec.lifetime == Lifetime::Detached {
            return Err(EngineError::Spec(
                "a lab on a remote swarm can't keep running after swarmlab exits: use `swarmlab run` without --keep"
                    .into(),
            ));
        }

        let swarm = find()?;
        let (external, loaded_images) = wait(prepare_swarm(&swarm, spec))?;
        let single_node =
            ClusterSpec { managers: 1, workers: 0, plain: 0, settings: Default::default(), ..spec.clone() };
        let sandbox = Bare.boot(&single_node, progress)?;

        let outside = sandbox.socket("manager1")?;
        let inside = outside.with_file_name(state::INSIDE).join("docker.sock");
        let run = format!("{}-{:08x}", spec.name, tag());
        let proxy = Proxy::open(swarm, run, loaded_images, &outside, &inside)
            .map_err(|source| EngineError::Host { what: "couldn't open a socket for the lab's commands", source })?;
        Ok(Box::new(RemoteCluster { proxy, sandbox, external }))
    }
}

/// Fails if an object's name, or its stack's, is one of the `words` in a lab's commands.
fn check_name(kind: Kind, object: &Value, words: &BTreeSet<&str>) -> Result<(), RemoteError> {
    let name = kind.name(object);
    // The name of an object in a stack has the form `<stack>_<name>`.
    let stack = name.split_once('_').map_or(name, |(stack, _)| stack);
    let is_needed = words.contains(name) || words.contains(stack);
    if !is_needed || kind.is_predefined(object) {
        return Ok(());
    }

    let owner = match kind.run(object) {
        Some(run) => format!(
            "The name is used by another lab ({LABEL}={run}), which is still running or was killed before it could \
             clean up"
        ),
        None => "That object wasn't created by a lab, so swarmlab left it unchanged".to_owned(),
    };
    Err(RemoteError::NameTaken { kind: kind.word(), name: name.to_owned(), owner })
}

/// See [`ExternalSwarm::may_read`].
pub(super) fn may_read(target: &str) -> bool {
    let path = target.split('?').next().unwrap_or_default();
    rules::classify("GET", docker_api::ApiVersion::split_path(path).1).is_some()
}

/// Returns a random number that distinguishes lab runs on different machines, even if they have the same PID.
fn tag() -> u32 {
    use std::hash::{BuildHasher, Hasher};
    let seed = std::collections::hash_map::RandomState::new().build_hasher().finish();
    u32::try_from(seed >> 32).unwrap_or_default()
}

fn find() -> Result<Upstream, EngineError> {
    let found = docker_endpoint::find(&Default::default(), &|name| std::env::var(name).ok());
    found.map(Upstream).map_err(EngineError::Spec)
}

/// Blocks until the future `work` has finished its requests to the swarm. Any error is prefixed with a note that the
/// swarm couldn't be used.
fn wait<T>(work: impl Future<Output = Result<T, RemoteError>>) -> Result<T, EngineError> {
    super::runtime()?.block_on(work).map_err(|error| EngineError::Remote(Box::new(error)))
}

/// Prepares the remote swarm for a lab. Compares the swarm's nodes with the nodes that the lab expects, and loads the
/// lab images if the swarm has a single node and doesn't have the images yet. The returned `bool` is `true` if the
/// images were loaded.
async fn prepare_swarm(swarm: &Upstream, spec: &ClusterSpec) -> Result<(ExternalSwarm, bool), RemoteError> {
    let (status, nodes) = swarm.ask(&Method::GET, "/nodes", Bytes::new()).await?;
    let Value::Array(nodes) = nodes else {
        let why = nodes["message"].as_str().unwrap_or("the manager didn't return a list of nodes");
        return Err(RemoteError::ListNodes { status, message: why.to_owned() });
    };

    let loaded_images = load_missing_images(swarm, nodes.len()).await?;

    let names = nodes.iter().filter_map(|node| node["Description"]["Hostname"].as_str());
    let names: BTreeSet<String> = names.map(str::to_owned).collect();
    let wanted: BTreeSet<String> = spec.nodes().into_iter().map(|node| node.name).collect();
    let same_machines = names == wanted && nodes.len() == wanted.len();
    Ok((ExternalSwarm { same_machines, lab_forms_swarm: !spec.form_swarm }, loaded_images))
}

/// Loads the lab images unless the swarm has them, and returns whether it did. Loading requires a single-node swarm.
async fn load_missing_images(swarm: &Upstream, node_count: usize) -> Result<bool, RemoteError> {
    let (status, _) = swarm.ask(&Method::GET, SAMPLE_IMAGE, Bytes::new()).await?;
    if status.is_success() {
        return Ok(false);
    }

    let archive = images::archive()?;
    if node_count > 1 {
        return Err(RemoteError::ImagesMissing(images::archive_path()?));
    }
    swarm.load(Bytes::from(archive)).await.map_err(|error| RemoteError::LoadImages(Box::new(error)))?;
    Ok(true)
}

/// A remote swarm that a lab is using.
struct RemoteCluster {
    /// The proxy to the swarm. This field is declared first, so that the proxy is closed before the sandbox is dropped.
    proxy: Proxy,
    /// The local sandbox that runs the lab's commands.
    sandbox: Box<dyn Cluster>,
    external: ExternalSwarm,
}

impl RemoteCluster {
    fn power_unsupported(&self) -> EngineError {
        EngineError::Spec("can't kill, pause or start the nodes of a remote swarm".into())
    }
}

impl Cluster for RemoteCluster {
    fn engine(&self) -> &str {
        "remote"
    }

    fn nodes(&self) -> &[NodePlan] {
        self.sandbox.nodes()
    }

    fn external_swarm(&self) -> Option<ExternalSwarm> {
        Some(self.external)
    }

    fn take_refusal(&self) -> Option<String> {
        self.proxy.take_refusal()
    }

    fn socket(&self, node: &str) -> Result<PathBuf, EngineError> {
        self.sandbox.socket(node)
    }

    fn exec(&self, node: &str, command: &Command, options: &ExecOptions) -> Result<ExecResult, EngineError> {
        self.sandbox.exec(node, command, options)
    }

    fn shell(&self, node: &str) -> Result<i32, EngineError> {
        self.sandbox.shell(node)
    }

    fn kill_node(&self, _: &str) -> Result<(), EngineError> {
        Err(self.power_unsupported())
    }

    fn pause_node(&self, _: &str) -> Result<(), EngineError> {
        Err(self.power_unsupported())
    }

    fn start_node(&self, _: &str) -> Result<(), EngineError> {
        Err(self.power_unsupported())
    }

    fn shutdown(&self) -> Result<(), EngineError> {
        // Stop the lab's commands first, so that they can't create new objects while the proxy is removing the lab's
        // objects from the swarm.
        let sandbox_result = self.sandbox.shutdown();
        self.proxy.close().map_err(|error| EngineError::RemoteCleanup(Box::new(error)))?;
        sandbox_result
    }
}
