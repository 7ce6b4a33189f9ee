//! Reads a cluster's objects. Whatever looks at a lab gets them from here, and is a function of what it gets.
//!
//! A [`Daemon`] answers a [`query`] with typed [`objects`]. [`Manager`] is the one way to find a node that can answer for the swarm.
//! It asks every node, because roles change during a lab: a node that began as a worker may be the only manager by now.

pub mod objects;
mod parse;
pub mod query;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::engine::api::{self, ApiError};
use crate::engine::{Cluster, view};
use objects::{Member, Network, Service, Stored, Task};
use query::Query;

/// Why each node didn't answer for the swarm, by its name.
pub type Errors = BTreeMap<String, ApiError>;

/// One node's Docker daemon.
#[derive(Debug, Clone)]
pub struct Daemon {
    /// The node's name.
    pub name: String,
    /// Its socket, as seen from outside the sandbox.
    pub socket: PathBuf,
    /// The timeout for each request.
    pub timeout: Duration,
    max_chars: usize,
}

impl Daemon {
    /// Returns the daemon that listens on `socket`.
    pub fn at(name: &str, socket: PathBuf, timeout: Duration) -> Self {
        Self { name: name.to_owned(), socket, timeout, max_chars: usize::MAX }
    }

    /// Returns a node's daemon, which may be stopped, or `None` if the cluster has no such node.
    pub fn of(cluster: &dyn Cluster, node: &str, timeout: Duration) -> Option<Self> {
        Some(Self::at(node, cluster.socket(node).ok()?, timeout))
    }

    /// Returns the daemons of all nodes, in the cluster's order.
    pub fn all(cluster: &dyn Cluster, timeout: Duration) -> Vec<Self> {
        cluster.nodes().iter().filter_map(|node| Self::of(cluster, &node.name, timeout)).collect()
    }

    /// Truncates every text in the answers, for a display.
    pub fn truncating(self, max_chars: usize) -> Self {
        Self { max_chars, ..self }
    }

    /// Sends a query.
    pub async fn get<T: DeserializeOwned>(&self, query: Query<T>) -> Result<T, ApiError> {
        let response = view::get(&self.socket, query.path, self.timeout).await?;
        query.parse_truncating(&response, self.max_chars)
    }

    /// Like [`get`](Self::get), but blocks.
    pub fn read<T: DeserializeOwned>(&self, query: Query<T>) -> Result<T, ApiError> {
        query.parse_truncating(&*self.response(query.path)?, self.max_chars)
    }

    /// Returns a network with the endpoints that this node knows in it.
    pub fn network(&self, name: &str) -> Result<Network, ApiError> {
        query::NETWORK.parse(&*self.response(&format!("/networks/{name}?verbose=true"))?)
    }

    /// Returns the JSON of a response, for a lab's checks, which may test any part of it.
    pub fn response(&self, path: &str) -> Result<Arc<Value>, ApiError> {
        view::read(&self.socket, path, self.timeout)
    }
}

/// A manager that has just listed the nodes, so its swarm has a leader.
pub struct Manager {
    /// Its daemon.
    pub daemon: Daemon,
    /// The JSON of its list of nodes.
    pub nodes: Arc<Value>,
}

impl Manager {
    /// Finds a manager in a cluster, trying its first node first. Returns `None` if there is no swarm or no leader.
    pub fn of(cluster: &dyn Cluster, timeout: Duration) -> Option<Self> {
        let daemons = Daemon::all(cluster, timeout);
        Self::find(&daemons, daemons.first().map(|daemon| daemon.name.as_str())).ok()
    }

    /// Like [`among`](Self::among), but blocks.
    pub fn find(daemons: &[Daemon], preferred: Option<&str>) -> Result<Self, Errors> {
        let found = api::block_on(async { Ok(Self::among(daemons, preferred).await) });
        found.unwrap_or_else(|_| Err(Errors::new()))
    }

    /// Asks the `preferred` node, and then all others at once, because each manager without a quorum uses up the timeout.
    pub async fn among(daemons: &[Daemon], preferred: Option<&str>) -> Result<Self, Errors> {
        let mut errors = Errors::new();
        for is_preferred in [true, false] {
            let mut answers = FuturesUnordered::new();
            for daemon in daemons.iter().filter(|daemon| (Some(daemon.name.as_str()) == preferred) == is_preferred) {
                answers
                    .push(async move { (daemon, view::get(&daemon.socket, query::NODES.path, daemon.timeout).await) });
            }

            while let Some((daemon, answer)) = answers.next().await {
                match answer {
                    Ok(nodes) => return Ok(Self { daemon: daemon.clone(), nodes }),
                    Err(error) => errors.insert(daemon.name.clone(), error),
                };
            }
        }
        Err(errors)
    }

    /// Returns the swarm's nodes.
    pub fn members(&self) -> Vec<Member> {
        query::NODES.parse_truncating(&self.nodes, self.daemon.max_chars).unwrap_or_default()
    }

    /// Reads the swarm's nodes, services and tasks.
    pub fn swarm(self) -> Result<Swarm, ApiError> {
        api::block_on(self.swarm_with(query::SERVICES))
    }

    /// Like [`swarm`](Self::swarm), with this query for the services.
    pub async fn swarm_with(self, services: Query<Vec<Service>>) -> Result<Swarm, ApiError> {
        let Daemon { name, socket, timeout, max_chars } = &self.daemon;
        let services_response = view::get(socket, services.path, *timeout).await?;
        let tasks_response = view::get(socket, query::TASKS.path, *timeout).await?;

        Ok(Swarm {
            source: name.clone(),
            members: self.members(),
            services: services.parse_truncating(&services_response, *max_chars)?,
            tasks: query::TASKS.parse_truncating(&tasks_response, *max_chars)?,
            responses: vec![
                (query::NODES.path, Arc::clone(&self.nodes)),
                (services.path, services_response),
                (query::TASKS.path, tasks_response),
            ],
            ..Swarm::default()
        })
    }
}

/// One manager's view of the swarm. Its networks, secrets and configs are empty until the caller adds them.
#[derive(Default)]
#[allow(missing_docs, reason = "the lists are named as in Docker's API")]
pub struct Swarm {
    /// The manager that answered.
    pub source: String,
    pub members: Vec<Member>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    pub networks: Vec<Network>,
    pub secrets: Vec<Stored>,
    pub configs: Vec<Stored>,
    /// The JSON behind the first three lists, by path, so that a lab's checks can see the same state.
    pub responses: Vec<(&'static str, Arc<Value>)>,
}

impl Swarm {
    /// Reads the nodes, services and tasks from any manager that answers.
    pub fn of(cluster: &dyn Cluster, timeout: Duration) -> Option<Self> {
        Manager::of(cluster, timeout)?.swarm().ok()
    }

    /// Adds the networks, secrets and configs that a manager lists.
    pub fn add_other_objects(&mut self, manager: &Daemon) -> Result<(), ApiError> {
        self.networks = manager.read(query::NETWORKS)?;
        self.secrets = manager.read(query::SECRETS)?;
        self.configs = manager.read(query::CONFIGS)?;
        Ok(())
    }

    /// Returns the service that a task belongs to.
    pub fn service_of(&self, task: &Task) -> Option<&Service> {
        self.services.iter().find(|service| service.id == task.service)
    }
}
