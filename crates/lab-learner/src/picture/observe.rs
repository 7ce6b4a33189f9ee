//! Queries the managers for the swarm's state, and each node for what really runs on it. It only sends `GET` requests.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::spec::Layer;
use super::text::MAX_CHARS;
use lab_cluster::engine::FaultState;
use lab_cluster::engine::api::ApiError;
use lab_cluster::inspect::objects::{Container, Member, Volume};
use lab_cluster::inspect::{Daemon, Manager, Swarm, query};

/// The timeout for listing the nodes, and for a node's own lists. A manager without a leader takes longer to refuse.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for the swarm's other lists, which can be long.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's name and its Docker socket.
pub type Socket = (String, PathBuf);

/// Everything that is known about the cluster.
#[derive(Default)]
pub struct ClusterView {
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
    pub volumes: Vec<Volume>,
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

impl ClusterView {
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
pub async fn local(socket: &Socket, layers: &[Layer]) -> Result<Local, ApiError> {
    let daemon = daemon_at(socket);
    let mut local = Local { containers: daemon.get(query::RUNNING_CONTAINERS).await?, volumes: Vec::new() };
    if layers.contains(&Layer::Volumes) {
        local.volumes = daemon.get(query::VOLUMES).await?.volumes;
    }
    Ok(local)
}

/// Queries the manager that answered `last`, or else any node, because roles change during a lab.
pub async fn swarm(sockets: &[Socket], last: Option<&str>, layers: &[Layer]) -> Result<Swarm, Refusals> {
    let mut daemons: Vec<Daemon> = sockets.iter().map(daemon_at).collect();
    let mut refusals = Refusals::new();
    loop {
        let manager = match Manager::among(&daemons, last).await {
            Ok(manager) => manager,
            Err(errors) => {
                refusals.extend(errors.into_iter().map(|(node, error)| (node, refusal(&error))));
                return Err(refusals);
            }
        };

        // If it loses its leader between two requests, the others haven't been asked yet, and would be drawn without a role.
        let name = manager.daemon.name.clone();
        daemons.retain(|daemon| daemon.name != name);
        match view_of(manager, layers).await {
            Ok(swarm) => return Ok(swarm),
            Err(error) => refusals.insert(name, refusal(&error)),
        };
    }
}

fn daemon_at((name, socket): &Socket) -> Daemon {
    Daemon::at(name, socket.clone(), TIMEOUT).truncating(MAX_CHARS)
}

async fn view_of(mut manager: Manager, layers: &[Layer]) -> Result<Swarm, ApiError> {
    manager.daemon.timeout = LIST_TIMEOUT;
    let daemon = manager.daemon.clone();
    let mut swarm = manager.swarm_with(query::SERVICES_WITH_COUNTS).await?;

    if layers.contains(&Layer::Networks) {
        swarm.networks = daemon.get(query::NETWORKS).await?;
    }
    if layers.contains(&Layer::Secrets) {
        swarm.secrets = daemon.get(query::SECRETS).await?;
        swarm.configs = daemon.get(query::CONFIGS).await?;
    }
    Ok(swarm)
}

/// Classifies Docker's error message. The status is 503 in all these cases.
fn refusal(error: &ApiError) -> Refusal {
    let message = error.to_string();
    let known = [
        ("Worker nodes", Refusal::Worker),
        ("docker swarm init", Refusal::NotInSwarm),
        ("docker swarm unlock", Refusal::Locked),
    ];
    known.into_iter().find(|(words, _)| message.contains(words)).map_or(Refusal::NoAnswer, |(_, refusal)| refusal)
}
