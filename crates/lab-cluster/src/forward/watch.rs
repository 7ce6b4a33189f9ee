//! Watches a node's published ports. It queries the Docker API on connecting and after each relevant event.

use std::path::Path;
use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use serde_json::Value;
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::published::{Ports, SwarmView, containers, swarm};
use crate::engine::api::ApiError;
use crate::engine::view;

/// The timeout for one API request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between attempts to reconnect. Polling is needed because no event reports that a daemon has started or
/// resumed.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for more events, so that a burst causes only one query.
const DEBOUNCE: Duration = Duration::from_millis(30);
/// The polling interval while a port is being allocated. Some daemons send no event when the allocation is complete.
const PENDING_INTERVAL: Duration = Duration::from_millis(200);
/// The minimum interval between periodic queries. Events alone aren't enough, because the daemon drops events if they
/// are read too slowly.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The polling interval is the duration of the last query multiplied by this factor, so that a slow machine is polled
/// less often. The interval never exceeds [`MAX_POLL_INTERVAL`].
const POLL_BACKOFF_FACTOR: u32 = 1000;
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(120);

/// A report about one node.
pub enum Report {
    /// The node's socket isn't responding.
    Unreachable,
    /// The node's published ports.
    Ports {
        /// The node's view of its swarm.
        swarm: Swarm,
        /// The ports that the node's containers publish.
        container_ports: Ports,
    },
}

/// A node's view of its swarm.
pub enum Swarm {
    /// The node isn't a manager.
    NotManager,
    /// The node is a manager, but the swarm has no leader.
    Unknown,
    /// The manager's current view.
    Known(SwarmView),
}

/// Watches a node until the receiver of the reports is dropped.
pub async fn node(name: String, socket: std::path::PathBuf, reports: mpsc::Sender<(String, Report)>) {
    loop {
        report_changes(&name, &socket, &reports).await;
        if reports.send((name.clone(), Report::Unreachable)).await.is_err() {
            return;
        }
        tokio::time::sleep(RECONNECT_INTERVAL).await;
    }
}

/// Reports a node's ports whenever they may have changed, until the node or the receiver is gone.
async fn report_changes(name: &str, socket: &Path, reports: &mpsc::Sender<(String, Report)>) {
    let Ok(mut events) = subscribe(socket).await else { return };
    loop {
        let started = Instant::now();
        let Ok(report) = query(name, socket).await else { return };
        let max_wait = match &report {
            Report::Ports { swarm: Swarm::Known(view), .. } if view.pending => PENDING_INTERVAL,
            // Poll frequently, because no event reports that a new leader has been elected.
            Report::Ports { swarm: Swarm::Unknown, .. } => MIN_POLL_INTERVAL,
            _ => poll_interval(started),
        };

        // Node events only affect the routing mesh, so they don't matter if it's known to have no ports.
        let nodes_matter = match &report {
            Report::Ports { swarm: Swarm::Known(view), .. } => view.pending || !view.ports.is_empty(),
            _ => true,
        };

        if reports.send((name.to_owned(), report)).await.is_err() {
            return;
        }
        if !wait_for_change(&mut events, max_wait, nodes_matter).await {
            return;
        }
    }
}

/// Returns the polling interval after a query that began at `started`.
fn poll_interval(started: Instant) -> Duration {
    (started.elapsed() * POLL_BACKOFF_FACTOR).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// An error from opening a node's event stream.
#[derive(Debug, thiserror::Error)]
enum SubscribeError {
    #[error(transparent)]
    Connect(#[from] std::io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    InvalidRequest(#[from] hyper::http::Error),
    #[error("{0}")]
    Status(hyper::StatusCode),
    #[error("no answer")]
    Timeout,
}

/// Subscribes to the events that can change published ports.
async fn subscribe(socket: &Path) -> Result<Incoming, SubscribeError> {
    let open = async {
        let stream = UnixStream::connect(socket).await?;
        let filters = serde_json::json!({
            "type": ["container", "node", "service"],
            "event": ["create", "destroy", "die", "remove", "start", "update"],
        });
        let path = lab::encode_query(&format!("/events?filters={filters}"));
        let request = hyper::Request::get(path).header("Host", "docker").body(Empty::<Bytes>::new());

        let response = http_connection::send(stream, request?).await?;
        if response.status().is_success() {
            Ok(response.into_body())
        } else {
            Err(SubscribeError::Status(response.status()))
        }
    };
    tokio::time::timeout(TIMEOUT, open).await.map_err(|_| SubscribeError::Timeout)?
}

/// Waits for a burst of events or a timeout, and returns `false` if the stream has ended. Node events are ignored
/// unless `nodes_matter` is set, because they only affect ports that are published on the routing mesh.
async fn wait_for_change(events: &mut Incoming, max_wait: Duration, nodes_matter: bool) -> bool {
    let mut end = Instant::now() + max_wait;
    loop {
        let Ok(next) = timeout_at(end, events.frame()).await else { return true };
        let Some(Ok(frame)) = next else { return false };

        let is_ignored = !nodes_matter && frame.data_ref().is_some_and(|events| only_node_events(events));
        if !is_ignored {
            end = end.min(Instant::now() + DEBOUNCE);
        }
    }
}

/// Returns `true` if the data consists only of complete node events.
fn only_node_events(events: &[u8]) -> bool {
    let mut events = serde_json::Deserializer::from_slice(events).into_iter::<Value>();
    events.all(|event| event.is_ok_and(|event| event["Type"] == "node"))
}

/// Queries a node's published ports.
async fn query(name: &str, socket: &Path) -> Result<Report, ApiError> {
    let container_ports = containers(name, &*view::get(socket, "/containers/json", TIMEOUT).await?);

    let swarm = match query_swarm(socket).await {
        Ok(view) => Swarm::Known(view),
        Err(ApiError::Refused { status: 503 | 404 | 406, .. }) => Swarm::NotManager,
        Err(ApiError::Refused { .. }) => Swarm::Unknown,
        Err(error) => return Err(error),
    };
    Ok(Report::Ports { swarm, container_ports })
}

async fn query_swarm(socket: &Path) -> Result<SwarmView, ApiError> {
    let get = |path: &'static str| view::get(socket, path, TIMEOUT);
    let cluster = get("/swarm").await?;
    let services = get("/services").await?;

    // The nodes matter only if a port is published.
    let view = swarm(&cluster, &services, &Value::Null);
    if view.ports.is_empty() {
        return Ok(view);
    }
    Ok(swarm(&cluster, &services, &*get("/nodes").await?))
}

#[cfg(test)]
mod tests {
    use super::only_node_events;

    #[test]
    fn only_complete_node_events_are_skipped() {
        assert!(only_node_events(b"{\"Type\":\"node\"}\n{\"Type\":\"node\"}\n"));
        assert!(!only_node_events(b"{\"Type\":\"node\"}\n{\"Type\":\"service\"}\n"));
        assert!(!only_node_events(b"{\"Type\":\"node\"}\n{\"Ty"));
    }
}
