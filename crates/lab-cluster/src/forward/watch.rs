//! Watches a node's Docker API: asks once when it answers, then after each event that can change a published port.

use std::path::Path;
use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::published::{Ports, SwarmView, containers, swarm};
use crate::engine::api::{self, ApiError};

/// Longest time for one answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Nothing tells when a socket that is there begins to answer, or a daemon that froze goes on.
const AGAIN: Duration = Duration::from_secs(1);
/// Events come in groups: one look for each group.
const GROUP: Duration = Duration::from_millis(30);
/// A port that is asked for is given a moment later, which not every daemon tells by an event.
const PENDING: Duration = Duration::from_millis(200);
/// Looked at without any event too, since a slow reader of events loses some.
const AT_LEAST: Duration = Duration::from_secs(10);
/// On a slow machine after so many times as long as a look took, up to [`AT_LAST`].
const SELDOM: u32 = 1000;
const AT_LAST: Duration = Duration::from_secs(120);

/// What a node said, or that it does not answer.
pub enum Said {
    /// Its socket does not answer (any more).
    Silent,
    /// What it publishes.
    Ports {
        /// What it knows of its swarm.
        swarm: Swarm,
        /// Its own containers' ports.
        own: Ports,
    },
}

/// What a node knows of its swarm.
pub enum Swarm {
    /// It is no manager.
    NotManager,
    /// It is one, but cannot tell right now: there is no leader.
    Unknown,
    /// What it knows.
    Known(SwarmView),
}

/// Watches for ever; ends when nobody listens any more.
pub async fn node(name: String, socket: std::path::PathBuf, told: mpsc::Sender<(String, Said)>) {
    loop {
        if let Ok(mut events) = subscribe(&socket).await {
            loop {
                let began = Instant::now();
                let Ok((said, pending)) = look(&name, &socket).await else { break };
                let (wait, nodes_matter) = match &said {
                    _ if pending => (PENDING, true),
                    // no event tells that there is a leader again
                    Said::Ports { swarm: Swarm::Unknown, .. } => (AT_LEAST, true),
                    Said::Ports { swarm: Swarm::Known(view), .. } => (seldom(began), !view.ports.is_empty()),
                    _ => (seldom(began), true),
                };
                if told.send((name.clone(), said)).await.is_err() {
                    return;
                }
                if !change(&mut events, wait, nodes_matter).await {
                    break;
                }
            }
        }
        if told.send((name.clone(), Said::Silent)).await.is_err() {
            return;
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// The longest wait after a look that began then.
fn seldom(began: Instant) -> Duration {
    (began.elapsed() * SELDOM).clamp(AT_LEAST, AT_LAST)
}

/// Opens the stream of the events that matter here.
async fn subscribe(socket: &Path) -> Result<Incoming, String> {
    let open = async {
        let stream = UnixStream::connect(socket).await.map_err(|error| error.to_string())?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
        tokio::spawn(connection);
        let filters = serde_json::json!({
            "type": ["container", "node", "service"],
            "event": ["create", "destroy", "die", "remove", "start", "update"],
        });
        let path = lab::encode_query(&format!("/events?filters={filters}"));
        let request = hyper::Request::get(path).header("Host", "docker").body(Empty::<Bytes>::new());
        let request = request.map_err(|error| error.to_string())?;
        let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
        if response.status().is_success() { Ok(response.into_body()) } else { Err(response.status().to_string()) }
    };
    tokio::time::timeout(TIMEOUT, open).await.map_err(|_| "no answer".to_owned())?
}

/// Waits for a group of events, or this long; `false` where the stream has ended. Nodes matter only as ways to the mesh's ports.
async fn change(events: &mut Incoming, longest: Duration, nodes_matter: bool) -> bool {
    let mut end = Instant::now() + longest;
    loop {
        match timeout_at(end, events.frame()).await {
            Err(_) => return true,
            Ok(None | Some(Err(_))) => return false,
            Ok(Some(Ok(frame))) if !nodes_matter && frame.data_ref().is_some_and(|events| are_of_nodes(events)) => {}
            Ok(Some(Ok(_))) => end = end.min(Instant::now() + GROUP),
        }
    }
}

/// Whether these are whole events, and all of them of nodes.
fn are_of_nodes(events: &[u8]) -> bool {
    let mut events = serde_json::Deserializer::from_slice(events).into_iter::<Value>();
    events.all(|event| event.is_ok_and(|event| event["Type"] == "node"))
}

/// Asks the node; also whether to ask again soon.
async fn look(name: &str, socket: &Path) -> Result<(Said, bool), ApiError> {
    let get = |path: &'static str| api::get(socket, path, TIMEOUT);
    let own = containers(name, &get("/containers/json").await?);
    let known = async {
        let (cluster, services) = (get("/swarm").await?, get("/services").await?);
        let view = swarm(&cluster, &services, &Value::Null);
        Ok(if view.ports.is_empty() { view } else { swarm(&cluster, &services, &get("/nodes").await?) })
    };
    let swarm = match known.await {
        Ok(view) => Swarm::Known(view),
        Err(ApiError::Refused { status: 503 | 404 | 406, .. }) => Swarm::NotManager,
        Err(ApiError::Refused { .. }) => Swarm::Unknown,
        Err(error) => return Err(error),
    };
    let pending = matches!(&swarm, Swarm::Known(view) if view.pending);
    Ok((Said::Ports { swarm, own }, pending))
}

#[cfg(test)]
mod tests {
    use super::are_of_nodes;

    #[test]
    fn only_what_is_surely_of_nodes_is_passed_over() {
        assert!(are_of_nodes(b"{\"Type\":\"node\"}\n{\"Type\":\"node\"}\n"));
        assert!(!are_of_nodes(b"{\"Type\":\"node\"}\n{\"Type\":\"service\"}\n"));
        assert!(!are_of_nodes(b"{\"Type\":\"node\"}\n{\"Ty"));
    }
}
