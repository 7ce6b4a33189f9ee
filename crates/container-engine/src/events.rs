//! The node's events, as shown by `docker events`. Recent events are buffered, and new ones are broadcast to
//! subscribers, including the engine itself.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use container_runtime::{ContainerId, Event, EventKind, now_nanos};
use tokio::sync::broadcast;

use super::{Engine, lock};

/// The number of past events kept for `--since`, the same as in Docker.
const MAX_RECENT_EVENTS: usize = 256;

/// An event in Docker's event model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerEvent {
    /// The time of the event, in nanoseconds since the Unix epoch.
    pub at: i64,
    /// The object type: `container`, `image`, `volume`, `network`, `service`, `node`, `secret` or `config`.
    pub kind: &'static str,
    /// The action, such as `create`, `start` or `exec_create: ls`.
    pub action: String,
    /// The ID of the affected object.
    pub id: String,
    /// The name, image, labels and action-specific attributes.
    pub attributes: BTreeMap<String, String>,
    /// The scope: `local` or `swarm`.
    pub scope: &'static str,
    /// The container runtime event that this Docker event was converted from, if any. Subscribers use this field to
    /// detect container exits and health changes.
    pub cause: Option<EventKind>,
}

/// Buffers recent events and broadcasts new ones.
#[derive(Debug)]
pub struct EventHub {
    sender: broadcast::Sender<Arc<DockerEvent>>,
    recent: Mutex<VecDeque<Arc<DockerEvent>>>,
    published: AtomicU64,
}

impl Default for EventHub {
    fn default() -> Self {
        Self { sender: broadcast::Sender::new(1024), recent: Mutex::default(), published: AtomicU64::new(0) }
    }
}

impl EventHub {
    /// Sends an event to all subscribers.
    pub fn publish(&self, event: DockerEvent) {
        self.published.fetch_add(1, Ordering::Relaxed);
        let event = Arc::new(event);
        let mut recent = lock(&self.recent);
        if recent.len() == MAX_RECENT_EVENTS {
            recent.pop_front();
        }
        recent.push_back(event.clone());
        // Sending fails if there are no subscribers, which is fine.
        let _ = self.sender.send(event);
    }

    /// Publishes a local event with the current time.
    pub(super) fn emit(&self, kind: &'static str, action: &str, id: &str, attributes: &[(&str, &str)]) {
        self.publish(DockerEvent {
            at: now_nanos(),
            kind,
            action: action.into(),
            id: id.into(),
            attributes: attributes.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            scope: "local",
            cause: None,
        });
    }

    /// Converts an event from the container runtime into a Docker event, and publishes it.
    pub(super) fn publish_runtime_event(&self, event: Event) {
        let mut attributes = event.labels;
        let image = event.image.as_str();
        let (kind, id) = match event.kind {
            EventKind::ImageLoaded
            | EventKind::ImageSaved
            | EventKind::ImagePulled
            | EventKind::ImagePushed
            | EventKind::ImageTagged
            | EventKind::ImageUntagged
            | EventKind::ImageDeleted => {
                attributes.insert("name".into(), image.to_owned());
                ("image", image.to_owned())
            }
            _ => {
                attributes.insert("image".into(), image.to_owned());
                attributes.insert("name".into(), event.name.clone());
                ("container", event.container.to_string())
            }
        };
        let action = Self::action_of(&event.kind, &mut attributes);

        // Docker reports an OOM kill as an event of its own, before `die`.
        let oom_killed = matches!(event.kind, EventKind::Exited { oom: true, .. });
        let event = DockerEvent { at: event.at, kind, action, id, attributes, scope: "local", cause: Some(event.kind) };
        if oom_killed {
            self.publish(DockerEvent { action: "oom".into(), cause: None, ..event.clone() });
        }
        self.publish(event);
    }

    /// Returns Docker's name for an event's action, and adds the event's details to `attributes`.
    fn action_of(event: &EventKind, attributes: &mut BTreeMap<String, String>) -> String {
        let mut set = |key: &str, value: String| drop(attributes.insert(key.into(), value));
        match event {
            EventKind::Created => "create".into(),
            EventKind::Started => "start".into(),
            EventKind::Killed { signal } => {
                set("signal", signal.to_string());
                "kill".into()
            }
            EventKind::Exited { code, .. } => {
                set("exitCode", code.to_string());
                "die".into()
            }
            EventKind::Paused => "pause".into(),
            EventKind::Unpaused => "unpause".into(),
            EventKind::Health(status) => format!("health_status: {}", status.as_str()),
            EventKind::ExecCreated { exec, command } => {
                set("execID", exec.clone());
                format!("exec_create: {command}")
            }
            EventKind::ExecStarted { exec, command } => {
                set("execID", exec.clone());
                format!("exec_start: {command}")
            }
            EventKind::ExecDied { exec, code } => {
                set("execID", exec.clone());
                set("exitCode", code.to_string());
                "exec_die".into()
            }
            EventKind::Removed => "destroy".into(),
            EventKind::ImageLoaded => "load".into(),
            EventKind::ImageSaved => "save".into(),
            EventKind::ImagePulled => "pull".into(),
            EventKind::ImagePushed => "push".into(),
            EventKind::ImageTagged => "tag".into(),
            EventKind::ImageUntagged => "untag".into(),
            EventKind::ImageDeleted => "delete".into(),
        }
    }

    /// Returns the total number of events published and the current number of subscribers.
    pub fn counts(&self) -> (u64, usize) {
        (self.published.load(Ordering::Relaxed), self.sender.receiver_count())
    }

    /// Returns the recent events and a receiver for all later events, with no gap between the two.
    pub fn subscribe(&self) -> (Vec<Arc<DockerEvent>>, broadcast::Receiver<Arc<DockerEvent>>) {
        let recent = lock(&self.recent);
        (recent.iter().cloned().collect(), self.sender.subscribe())
    }
}

impl Engine {
    /// Emits a container event that the container runtime doesn't report itself, such as `stop`, `restart` or `rename`.
    pub fn emit_container_event(&self, id: &ContainerId, action: &str, extra: &[(&str, &str)]) {
        let Ok(inspect) = self.inner.runtime.inspect(id) else { return };
        let mut attributes = inspect.labels.clone();
        attributes.insert("image".into(), inspect.config.image.clone());
        attributes.insert("name".into(), inspect.name.clone());
        attributes.extend(extra.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        self.events().publish(DockerEvent {
            at: now_nanos(),
            kind: "container",
            action: action.into(),
            id: id.to_string(),
            attributes,
            scope: "local",
            cause: None,
        });
    }

    /// Emits an event for an object other than a container.
    pub fn emit_event(&self, kind: &'static str, action: &str, id: &str, attributes: &[(&str, &str)]) {
        self.events().emit(kind, action, id, attributes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_events_are_kept() {
        let hub = EventHub::default();
        for at in 0..MAX_RECENT_EVENTS as i64 + 10 {
            hub.publish(DockerEvent {
                at,
                kind: "container",
                action: "start".into(),
                id: "x".into(),
                attributes: BTreeMap::new(),
                scope: "local",
                cause: None,
            });
        }
        let (recent, _) = hub.subscribe();
        assert_eq!((recent.len(), recent[0].at), (MAX_RECENT_EVENTS, 10));
    }
}
