//! The handler for `docker events`, which reports local events and, on managers, swarm events.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_engine::{DockerEvent, Engine};
use container_runtime::now_nanos;
use docker_api::Filters;
use docker_api::query::Events;
use docker_api::time::{UnixTime, parse_param};
use futures_util::StreamExt;
use http::StatusCode;
use serde_json::json;
use swarm_manager::store::{Event, SwarmEvent};
use swarm_types::{Node, Object, Service};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::Instant;

use crate::call::Call;
use crate::convert::node;
use crate::convert::service::update_state;
use crate::reply::{self, ApiError, Result};
use crate::swarm_side::Swarm;

const KEYS: [&str; 14] = [
    "config",
    "container",
    "daemon",
    "event",
    "id",
    "image",
    "label",
    "network",
    "node",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
];

/// `GET /events`
pub(crate) async fn events(call: &Call) -> Result {
    let Events { since, until, filters } = call.query()?;
    filters.validate(&KEYS)?;
    // As in Docker, either bound asks for past events, even `since=0`.
    let wants_past = !since.is_empty() || !until.is_empty();
    let since = parse_param(&since)?.map(nanos);
    let until = parse_param(&until)?.map(nanos);

    let (recent, receiver) = call.api.engine.events().subscribe();
    let past: Vec<Arc<DockerEvent>> =
        recent.into_iter().filter(|event| wants_past && event.at >= since.unwrap_or(0)).collect();

    // New events follow the past ones, up to the time `until`.
    let deadline = until.map(|until| {
        let nanos_left = u64::try_from(until.saturating_sub(now_nanos())).unwrap_or(0);
        Instant::now() + std::time::Duration::from_nanos(nanos_left)
    });
    let live = futures_util::stream::unfold(receiver, move |mut receiver| async move {
        let event = next_event(&mut receiver, deadline).await?;
        Some((event, receiver))
    });

    let is_wanted = move |event: &DockerEvent| matches(&filters, event) && until.is_none_or(|until| event.at <= until);
    let all = futures_util::stream::iter(past).chain(live);
    let format = media_type(call);
    let separator = if format == JSON_SEQUENCE { "\x1e" } else { "" };
    let wanted = all.filter(move |event| std::future::ready(is_wanted(event)));
    Ok(reply::stream(format, wanted.map(move |event| format!("{separator}{}", line(&event)).into())))
}

/// `POST /events/keep`, a swarmlab extension that leaves the recent events to the next daemon. A lab calls it before it stops.
pub(crate) fn keep(call: &Call) -> Result {
    let failed =
        |error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("failed to keep the events: {error}"));
    call.api.engine.events().keep(&call.api.data_root).map_err(failed)?;
    Ok(reply::no_content())
}

/// The media type of RFC 7464, whose records start with a separator.
const JSON_SEQUENCE: &str = "application/json-seq";

/// Returns the first media type that the client accepts by name, or else the default of its version.
fn media_type(call: &Call) -> &'static str {
    let known = ["application/jsonl", "application/x-ndjson", JSON_SEQUENCE];
    let headers = call.parts.headers.get_all(http::header::ACCEPT).into_iter().filter_map(|value| value.to_str().ok());
    let mut accepted = headers.flat_map(|list| list.split(',')).filter_map(|one| one.split(';').next());

    let default = if call.version >= docker_api::ApiVersion::DOCKER_29 { known[0] } else { "application/json" };
    accepted.find_map(|name| known.into_iter().find(|known| *known == name.trim())).unwrap_or(default)
}

/// Waits for an event. Returns `None` at `end`, or if there will be no more.
async fn next_event(receiver: &mut Receiver<Arc<DockerEvent>>, end: Option<Instant>) -> Option<Arc<DockerEvent>> {
    loop {
        let received = match end {
            Some(end) => tokio::time::timeout_at(end, receiver.recv()).await.ok()?,
            None => receiver.recv().await,
        };
        match received {
            Ok(event) => return Some(event),
            // As in Docker, a client that reads too slowly misses the oldest events.
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return None,
        }
    }
}

fn nanos(time: UnixTime) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

fn line(event: &DockerEvent) -> String {
    let mut shown = json!({});
    if matches!(event.kind, "container" | "image") {
        // These fields are left over from API versions before 1.22, but clients still read them.
        shown["status"] = json!(event.action);
        shown["id"] = json!(event.id);
        if event.kind == "container"
            && let Some(image) = event.attributes.get("image")
        {
            shown["from"] = json!(image);
        }
    }

    shown["Type"] = json!(event.kind);
    shown["Action"] = json!(event.action);
    shown["Actor"] = json!({"ID": event.id, "Attributes": event.attributes});
    shown["scope"] = json!(event.scope);
    shown["time"] = json!(event.at / 1_000_000_000);
    shown["timeNano"] = json!(event.at);
    format!("{shown}\n")
}

fn matches(filters: &Filters, event: &DockerEvent) -> bool {
    let label = |key: &str| event.attributes.get(key).map(String::as_str);
    // Compare only the part of the action before the colon, so that the filter `exec_create` matches the action
    // `exec_create: ls`.
    let verb = event.action.split(':').next().unwrap_or("");
    let action = filters.matches_exactly("event", &event.action) || filters.matches_exactly("event", verb);
    let kinds = ["config", "container", "image", "network", "node", "secret", "service", "volume"];

    action
        && kinds.iter().all(|kind| matches_object(filters, kind, event))
        && filters.matches_exactly("type", event.kind)
        && filters.matches_exactly("scope", event.scope)
        && filters.matches_prefix("id", &event.id)
        && !filters.contains("daemon")
        && filters.matches_labels("label", label)
}

/// Applies a filter that selects objects of one kind, such as `container=web`.
fn matches_object(filters: &Filters, kind: &str, event: &DockerEvent) -> bool {
    let wanted: Vec<&str> = filters.get(kind).collect();
    if wanted.is_empty() {
        return true;
    }

    // The `image` filter also selects the image's containers.
    if kind == "image" && event.kind == "container" {
        return event.attributes.get("image").is_some_and(|image| wanted.contains(&image.as_str()));
    }
    event.kind == kind && wanted.iter().any(|wanted| event.id.starts_with(wanted) || matches_name(event, wanted))
}

fn matches_name(event: &DockerEvent, wanted: &str) -> bool {
    event.attributes.get("name").is_some_and(|name| name == wanted || name.split(':').next() == Some(wanted))
}

/// Publishes the swarm's changes as engine events for as long as the node runs.
pub(crate) fn follow(swarm: &dyn Swarm, engine: Engine) {
    let mut events = swarm.events();
    tokio::spawn(async move {
        loop {
            match events.recv().await {
                Ok(event) => {
                    if let Some(translated) = translate(&event) {
                        engine.events().publish(translated);
                    }
                }
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    });
}

/// Converts a change in the swarm's store to a Docker event. Returns `None` for changes to tasks and to the cluster
/// object, which Docker doesn't report.
fn translate(event: &SwarmEvent) -> Option<DockerEvent> {
    let (action, old, object) = match &*event.event {
        Event::Created(object) => ("create", None, object),
        Event::Updated { old, new } => ("update", Some(old), new),
        Event::Removed(object) => ("remove", None, object),
    };

    let (kind, id, name) = match object {
        Object::Node(new) => ("node", new.id.to_string(), new.display_name()),
        Object::Service(new) => ("service", new.id.to_string(), new.spec.annotations.name.clone()),
        Object::Network(new) => ("network", new.id.to_string(), new.spec.annotations.name.clone()),
        Object::Secret(new) => ("secret", new.id.to_string(), new.spec.annotations.name.clone()),
        Object::Config(new) => ("config", new.id.to_string(), new.spec.annotations.name.clone()),
        Object::Task(_) | Object::Cluster(_) => return None,
    };

    let mut attributes = match (old, object) {
        (Some(Object::Node(old)), Object::Node(new)) => changes(node_fields(old), node_fields(new)),
        (Some(Object::Service(old)), Object::Service(new)) => changes(service_fields(old), service_fields(new)),
        _ => BTreeMap::new(),
    };
    attributes.insert("name".into(), name);

    Some(DockerEvent {
        at: event.time.as_nanos(),
        kind,
        action: action.into(),
        id,
        attributes,
        scope: "swarm",
        cause: None,
    })
}

/// The names and values of the fields whose changes an event reports.
type ReportedFields = Vec<(&'static str, String)>;

/// Returns the attributes `NAME.old` and `NAME.new` for each field that differs.
fn changes(old: ReportedFields, new: ReportedFields) -> BTreeMap<String, String> {
    let mut attributes = BTreeMap::new();
    for ((name, old), (_, new)) in old.into_iter().zip(new) {
        if old != new {
            attributes.insert(format!("{name}.old"), old);
            attributes.insert(format!("{name}.new"), new);
        }
    }
    attributes
}

fn node_fields(node: &Node) -> ReportedFields {
    let reachability = node.manager_status.as_ref().map(|status| format!("{:?}", status.reachability).to_lowercase());
    vec![
        ("state", format!("{:?}", node.status.state).to_lowercase()),
        ("availability", node::availability(node.spec.availability).into()),
        ("role", node::role(node.spec.desired_role).into()),
        ("reachability", reachability.unwrap_or_default()),
    ]
}

fn service_fields(service: &Service) -> ReportedFields {
    let replicas = match service.spec.mode {
        swarm_types::ServiceMode::Replicated { replicas } => replicas.to_string(),
        _ => String::new(),
    };
    vec![
        ("replicas", replicas),
        ("image", service.spec.task.container.image.clone()),
        ("updatestate", service.update_status.as_ref().map_or("", update_state).into()),
    ]
}
