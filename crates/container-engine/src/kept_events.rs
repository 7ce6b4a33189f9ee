//! Carries the recent events over to the next daemon, once and only on request.
//!
//! Docker forgets its events at every restart. But stopping a lab is no event in the learner's swarm, and some checks read what
//! happened before it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

use crate::{DockerEvent, EventHub};

const FILE: &str = "events.json";
const FORMAT: FileFormat = FileFormat { name: "the record of recent events", version: 1, max_bytes: 16 << 20 };
const KINDS: [&str; 9] = ["config", "container", "daemon", "image", "network", "node", "secret", "service", "volume"];

#[derive(Serialize, Deserialize)]
struct KeptEvents {
    format_version: u32,
    events: Vec<KeptEvent>,
}

#[derive(Serialize, Deserialize)]
struct KeptEvent {
    at: i64,
    kind: String,
    action: String,
    id: String,
    attributes: BTreeMap<String, String>,
    scope: String,
}

impl KeptEvent {
    fn of(event: &DockerEvent) -> Self {
        let DockerEvent { at, kind, action, id, attributes, scope, cause: _ } = event.clone();
        Self { at, kind: kind.to_owned(), action, id, attributes, scope: scope.to_owned() }
    }

    /// The result has no `cause`, so that nothing reacts to it a second time.
    fn into_event(self) -> Option<DockerEvent> {
        let kind = KINDS.into_iter().find(|kind| *kind == self.kind)?;
        let scope = if self.scope == "swarm" { "swarm" } else { "local" };
        let Self { at, action, id, attributes, .. } = self;
        Some(DockerEvent { at, kind, action, id, attributes, scope, cause: None })
    }
}

impl EventHub {
    /// Stores the recent events in the state directory. The next daemon starts with them, and deletes the file.
    ///
    /// # Errors
    /// Fails if the file can't be written.
    pub fn keep(&self, state_dir: &Path) -> io::Result<()> {
        let events = self.subscribe().0.iter().map(|event| KeptEvent::of(event)).collect();
        versioned_file::write(&state_dir.join(FILE), &KeptEvents { format_version: FORMAT.version, events })
    }

    /// Creates a hub with the events that were kept, if any. A daemon can do without them, so a bad file is only logged.
    pub(crate) fn open(state_dir: &Path) -> Self {
        let hub = Self::default();
        let path = state_dir.join(FILE);
        let kept = FORMAT.read::<KeptEvents>(&path).inspect_err(|error| tracing::warn!("{error}"));

        if let Ok(Some(kept)) = kept
            && std::fs::remove_file(&path).is_ok()
        {
            kept.events.into_iter().filter_map(KeptEvent::into_event).for_each(|event| hub.publish(event));
        }
        hub
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods)]
    use super::*;

    const VERSION_1: &str = r#"{"format_version":1,"events":[
        {"at":7,"kind":"service","action":"remove","id":"x","attributes":{"name":"web"},"scope":"swarm"}]}"#;

    #[test]
    fn kept_events_reach_only_the_next_daemon() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(FILE), VERSION_1).unwrap();

        let first = EventHub::open(dir.path());
        let events = first.subscribe().0;
        assert_eq!((events[0].kind, events[0].scope, &*events[0].attributes["name"]), ("service", "swarm", "web"));

        first.keep(dir.path()).unwrap();
        assert_eq!(EventHub::open(dir.path()).subscribe().0, events);
        assert_eq!(EventHub::open(dir.path()).subscribe().0, []);
    }

    #[test]
    fn a_damaged_or_newer_file_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["{".to_owned(), VERSION_1.replacen('1', "2", 1)] {
            std::fs::write(dir.path().join(FILE), &text).unwrap();
            assert_eq!(EventHub::open(dir.path()).subscribe().0, []);
            assert_eq!(std::fs::read_to_string(dir.path().join(FILE)).unwrap(), text);
        }
    }
}
