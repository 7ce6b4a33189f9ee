//! Queries the managers for the swarm's state, and each node for what really runs on it. It only sends `GET` requests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::de::DeserializeOwned;

use super::docker::{self, Container, Member, Named, Network, Service, Stored, Task, Volumes};
use super::spec::Layer;
use lab_cluster::engine::FaultState;
use lab_cluster::engine::api::ApiError;
use lab_cluster::engine::view;

/// The timeout for listing the nodes, and for a node's own lists. A manager without a leader takes longer to refuse.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for the swarm's other lists, which can be long.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's name and its Docker socket.
pub type Socket = (String, PathBuf);

/// Everything that is known about the cluster.
#[derive(Default)]
pub struct Observation {
    /// The lab's nodes, managers first.
    pub nodes: Vec<String>,
    pub broken: FaultState,
    /// The state of each node whose daemon answers.
    pub local: BTreeMap<String, Local>,
    /// The managers' view, if one of them answers.
    pub swarm: Option<Swarm>,
    /// Otherwise, why each node didn't.
    pub refusals: Refusals,
    /// The managers, as of the last time that one answered.
    pub managers: Vec<String>,
}

/// The running containers and the volumes of one node.
#[derive(Default)]
pub struct Local {
    pub containers: Vec<Container>,
    pub volumes: Vec<Named>,
}

/// One manager's view of the swarm.
#[derive(Default)]
pub struct Swarm {
    /// The manager that answered.
    pub source: String,
    pub members: Vec<Member>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    pub networks: Vec<Network>,
    pub secrets: Vec<Stored>,
    pub configs: Vec<Stored>,
}

/// Why a node doesn't list the swarm's nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    NotInSwarm,
    Worker,
    Locked,
    NoAnswer,
}

/// The refusals by node name.
pub type Refusals = BTreeMap<String, Refusal>;

impl Observation {
    /// Records the result of [`swarm`].
    pub fn set_swarm(&mut self, answer: Result<Swarm, Refusals>) {
        match answer {
            Ok(swarm) => {
                let managers = swarm.members.iter().filter(|member| member.manager_status.is_some());
                self.managers = managers.map(|member| member.description.hostname.clone()).collect();
                self.swarm = Some(swarm);
                self.refusals.clear();
            }
            Err(refusals) => {
                self.swarm = None;
                self.refusals = refusals;
            }
        }
    }

    /// Returns whether the last query of the managers ended without an answer.
    pub fn is_leaderless(&self) -> bool {
        self.refusals.values().any(|refusal| *refusal == Refusal::NoAnswer)
    }

    /// Returns whether a node is powered off or frozen.
    pub fn is_off(&self, node: &str) -> bool {
        self.broken.is_down(node)
    }

    /// Returns a node's entry in the swarm. A node that left and rejoined has two, and the ready one counts.
    pub fn member(&self, node: &str) -> Option<&Member> {
        let entries = self.swarm.as_ref()?.members.iter().filter(|member| member.description.hostname == node);
        entries.max_by_key(|member| member.status.state == "ready")
    }

    /// Returns every running container, with its node's name.
    pub fn containers(&self) -> impl Iterator<Item = (&str, &Container)> {
        self.local.iter().flat_map(|(node, local)| local.containers.iter().map(move |found| (node.as_str(), found)))
    }
}

/// Queries one node's daemon.
pub async fn local(socket: &Path, layers: &[Layer]) -> Result<Local, ApiError> {
    let mut local = Local { containers: get(socket, "/containers/json", TIMEOUT).await?, volumes: Vec::new() };
    if layers.contains(&Layer::Volumes) {
        local.volumes = get::<Volumes>(socket, "/volumes", TIMEOUT).await?.volumes;
    }
    Ok(local)
}

/// Queries the manager that answered `last`, or else any node, because roles change during a lab.
pub async fn swarm(sockets: &[Socket], last: Option<&str>, layers: &[Layer]) -> Result<Swarm, Refusals> {
    let mut refusals = Refusals::new();
    for is_last in [true, false] {
        let asked = sockets.iter().filter(|(name, _)| (Some(name.as_str()) == last) == is_last);
        let mut answers: FuturesUnordered<_> =
            asked.map(|socket| async move { (&socket.0, view_of(socket, layers).await) }).collect();

        while let Some((name, answer)) = answers.next().await {
            match answer {
                Ok(swarm) => return Ok(swarm),
                Err(error) => refusals.insert(name.clone(), refusal(&error.to_string())),
            };
        }
    }
    Err(refusals)
}

async fn view_of((name, socket): &Socket, layers: &[Layer]) -> Result<Swarm, ApiError> {
    let mut swarm = Swarm {
        source: name.clone(),
        members: get(socket, "/nodes", TIMEOUT).await?,
        services: get(socket, "/services?status=true", LIST_TIMEOUT).await?,
        tasks: get(socket, "/tasks", LIST_TIMEOUT).await?,
        ..Swarm::default()
    };

    if layers.contains(&Layer::Networks) {
        swarm.networks = get(socket, "/networks", LIST_TIMEOUT).await?;
    }
    if layers.contains(&Layer::Secrets) {
        swarm.secrets = get(socket, "/secrets", LIST_TIMEOUT).await?;
        swarm.configs = get(socket, "/configs", LIST_TIMEOUT).await?;
    }
    Ok(swarm)
}

/// Classifies Docker's error message. The status is 503 in all these cases.
fn refusal(message: &str) -> Refusal {
    let known = [
        ("Worker nodes", Refusal::Worker),
        ("docker swarm init", Refusal::NotInSwarm),
        ("docker swarm unlock", Refusal::Locked),
    ];
    known.into_iter().find(|(words, _)| message.contains(words)).map_or(Refusal::NoAnswer, |(_, refusal)| refusal)
}

async fn get<T: DeserializeOwned>(socket: &Path, path: &str, timeout: Duration) -> Result<T, ApiError> {
    docker::parse(&*view::get(socket, path, timeout).await?).map_err(|error| ApiError::Transport(error.to_string()))
}
