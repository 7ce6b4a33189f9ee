//! Facts about a cluster, and the words for one that differs.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Facts by key. A key is `KIND NAME` for an object, and `KIND NAME: PROPERTY` for one of its settings. An absent object or
/// an empty setting has no entry, and reads as the empty text.
pub(super) type Facts = BTreeMap<String, String>;

/// The value of an object that has no state of its own.
pub(super) const EXISTS: &str = "yes";
/// The value of an engine that was stopped or failed to start.
pub(super) const STOPPED: &str = "stopped";
/// The recorded value of a fact that differs from run to run.
pub(super) const VARIES: &str = "?";

/// The parts of a fact's key.
#[derive(Clone, Copy)]
pub(super) struct Key<'k> {
    /// `KIND NAME`
    pub object: &'k str,
    pub kind: &'k str,
    pub name: &'k str,
    pub property: Option<&'k str>,
}

impl<'k> Key<'k> {
    pub fn of(key: &'k str) -> Self {
        let (object, property) =
            key.rsplit_once(": ").map_or((key, None), |(object, property)| (object, Some(property)));
        let (kind, name) = object.split_once(' ').unwrap_or((object, ""));
        Self { object, kind, name, property }
    }

    /// Returns the node of a file, and its path in `/root`.
    pub fn file(self) -> Option<(&'k str, &'k str)> {
        self.name.split_once(":/root/").filter(|_| self.kind == "file")
    }
}

pub(super) fn value<'f>(facts: &'f Facts, key: &str) -> &'f str {
    facts.get(key).map_or("", String::as_str)
}

/// A fact that isn't as it was in the recorded run.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Difference {
    pub(super) key: String,
    pub(super) recorded: String,
    pub(super) seen: String,
}

impl Difference {
    /// Returns whether something is gone or out of service. An extra object or another setting often does no harm.
    pub fn is_loss(&self) -> bool {
        let key = Key::of(&self.key);
        key.property.is_none() && (!self.recorded.is_empty() || key.kind == "faults")
    }

    /// Returns the name of the service that differs, if it's a service that does.
    pub fn service(&self) -> Option<&str> {
        let key = Key::of(&self.key);
        (key.kind == "service").then_some(key.name)
    }
}

impl fmt::Display for Difference {
    /// Names only the values that can't be the answer to a riddle.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = Key::of(&self.key);
        let Key { kind, name, .. } = key;
        let [recorded, seen] = [&self.recorded, &self.seen].map(|value| if value.is_empty() { "none" } else { value });
        let object = match key.file() {
            Some((node, path)) => format!("`/root/{path}` on {node}"),
            None => format!("The {kind} `{name}`"),
        };

        match (kind, key.property) {
            ("leader", _) => write!(f, "The swarm has no leader."),
            ("autolock", _) => write!(f, "Autolock is {seen}."),
            ("faults", _) if name == "of nodes" => {
                write!(f, "Nodes that are off or paused: {seen} instead of {recorded}.")
            }
            ("faults", _) => write!(f, "Network faults: {seen} instead of {recorded}."),
            ("engine", _) if seen == STOPPED => write!(f, "Docker isn't running on {name}."),
            ("engine", _) if recorded == STOPPED => write!(f, "Docker is running on {name}, where it should be down."),
            ("engine", _) => write!(f, "{name} is {seen}."),
            ("node", None) if self.seen.is_empty() => write!(f, "{name} isn't in the list of nodes."),

            (_, None) if self.seen.is_empty() => write!(f, "{object} is missing."),
            (_, None) if self.recorded.is_empty() => write!(f, "{object} exists, which this step doesn't expect."),
            (_, None | Some("availability")) => write!(f, "{object} is `{seen}` instead of `{recorded}`."),
            (_, Some("role")) => write!(f, "{name} is a {seen} instead of a {recorded}."),
            (_, Some("content")) => write!(f, "{object} differs from the book's."),
            (_, Some("replicas")) => write!(f, "{object} is scaled to {seen} instead of {recorded}."),
            (_, Some("image")) => write!(f, "{object} has the image `{seen}` instead of `{recorded}`."),
            (_, Some(property)) => write!(f, "{object} differs in its {property}."),
        }
    }
}
