//! Sends a learner's request through the cluster, and finds out which task answered.
//!
//! The lab's web server reports its hostname and addresses. If a response doesn't identify exactly one container, the
//! picture says that the task is unknown.

use std::collections::BTreeMap;

use lab::Reply;
use serde::Serialize;

use crate::picture_request::Route;
use lab_cluster::engine::{Cluster, EngineError};
use lab_cluster::inspect::objects::Container;
use lab_cluster::probe::{self, Answer};
use lab_learner::picture::observe::ClusterView;
use lab_learner::picture::text::{short_id, truncated};

/// The board's `picture:request` entry: the latest request.
#[derive(Serialize)]
pub struct Trace {
    /// Counts the requests on this route.
    number: u64,
    node: String,
    route: Route,
    /// The task that sent the request.
    client: Option<String>,
    /// The HTTP status. Both this and `error` are `None` while the request is under way.
    status: Option<u16>,
    error: Option<String>,
    /// The task that answered.
    task: Option<String>,
    /// How many of the route's requests each running task has answered.
    tally: BTreeMap<String, u64>,
}

/// A request that is ready to be sent.
pub struct Probe {
    node: String,
    url: String,
    container: Option<String>,
}

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    #[error("the node isn't running")]
    NoNode,
    #[error("the client has no running task on this node")]
    NoClient,
    #[error("the service or port no longer exists")]
    NoDestination,
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("{0}")]
    Failed(String),
}

/// The status and the body of a response.
pub type Outcome = Result<(u16, String), TraceError>;

impl Trace {
    /// Begins a request. It continues the tally of the previous one if the route is the same.
    pub fn new(node: &str, route: Route, previous: Option<Self>) -> Self {
        let route = match route {
            Route::Internal { from, to } => Route::Internal { from: truncated(&from), to: truncated(&to) },
            published => published,
        };
        let previous = previous.filter(|previous| previous.route == route);
        let (number, tally) = previous.map(|previous| (previous.number, previous.tally)).unwrap_or_default();

        Self {
            number: number + 1,
            node: truncated(node),
            route,
            client: None,
            status: None,
            error: None,
            task: None,
            tally,
        }
    }

    /// Resolves the route. A page can only name ports and services that exist, and never a URL.
    pub fn prepare(&mut self, cluster: &dyn Cluster, seen: &ClusterView) -> Result<Probe, TraceError> {
        let node = cluster.nodes().iter().find(|node| node.name == self.node && !seen.is_off(&node.name));
        let node = node.ok_or(TraceError::NoNode)?;

        match &self.route {
            Route::Published { port } => {
                if !is_published(seen, *port) {
                    return Err(TraceError::NoDestination);
                }

                let url = format!("http://{}:{port}/", node.address);
                Ok(Probe { node: node.name.clone(), url, container: None })
            }
            Route::Internal { from, to } => {
                let client = seen.containers().find(|(at, found)| *at == node.name && found.service() == Some(from));
                let (_, client) = client.ok_or(TraceError::NoClient)?;
                self.client = Some(short_id(client.task_id()));

                if !has_service(seen, to) {
                    return Err(TraceError::NoDestination);
                }

                let url = format!("http://{to}/");
                let container = Some(client.id.clone());
                Ok(Probe { node: node.name.clone(), url, container })
            }
        }
    }

    /// Records the outcome.
    pub fn finish(&mut self, outcome: Outcome, seen: &ClusterView) {
        match outcome {
            Ok((status, body)) => {
                self.status = Some(status);
                self.task = self.responder(&body, seen).map(short_id);
            }
            Err(error) => self.error = Some(truncated(&error.to_string())),
        }

        self.tally.retain(|task, _| seen.containers().any(|(_, container)| container.task_id().starts_with(task)));
        if let Some(task) = &self.task {
            *self.tally.entry(task.clone()).or_default() += 1;
        }
    }

    /// Returns the ID of the task that wrote a response.
    fn responder<'s>(&self, body: &str, seen: &'s ClusterView) -> Option<&'s str> {
        let field = |name: &str| body.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();

        // A container's hostname is its ID, unless its service sets another one.
        let hostname = field("hostname: ");
        let by_hostname = seen.containers().filter(|(_, container)| short_id(&container.id) == hostname);

        // An address on an overlay network belongs to one task at a time.
        let local = format!("{}/", field("local: "));
        let live = seen.swarm.iter().flat_map(|swarm| &swarm.tasks).filter(|task| !task.has_ended());
        let by_address = live.filter(|task| {
            task.networks_attachments.iter().flat_map(|found| &found.addresses).any(|own| own.starts_with(&local))
        });

        // A port in host mode leads to one container.
        let by_port = seen.containers().filter(|(node, container)| {
            *node == self.node && matches!(self.route, Route::Published { port } if binds(container, port))
        });

        only(by_hostname.map(|(_, container)| container.task_id()))
            .or_else(|| only(by_address.map(|task| task.id.as_str())))
            .or_else(|| only(by_port.map(|(_, container)| container.task_id())))
    }
}

impl Probe {
    /// Sends the request and waits for the response. The probe limits it to 5 seconds and 64 KiB.
    pub fn send(&self, cluster: &dyn Cluster) -> Outcome {
        let mut args = vec!["http", &self.url, "1"];
        args.extend(self.container.as_deref());

        match probe::ask(cluster, &self.node, &args)? {
            Answer::Lines(mut replies) => match replies.pop() {
                Some(Reply::Ok { status, body }) => Ok((status, body)),
                Some(Reply::Err(why)) => Err(TraceError::Failed(why)),
                None => Err(TraceError::NoNode),
            },
            Answer::NoContainer => Err(TraceError::NoClient),
            Answer::Failed(why) => Err(TraceError::Failed(why)),
        }
    }
}

fn binds(container: &Container, port: u16) -> bool {
    container.ports.iter().any(|bound| bound.public_port == port && bound.protocol == "tcp")
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

fn is_published(seen: &ClusterView, port: u16) -> bool {
    let services = seen.swarm.iter().flat_map(|swarm| &swarm.services);
    services.flat_map(|service| &service.endpoint.ports).any(|found| found.published_port == port)
        || seen.containers().any(|(_, container)| binds(container, port))
}

fn has_service(seen: &ClusterView, name: &str) -> bool {
    seen.swarm.iter().flat_map(|swarm| &swarm.services).any(|service| service.spec.name == name)
        || seen.containers().any(|(_, container)| container.service() == Some(name))
}
