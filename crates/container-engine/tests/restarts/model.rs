//! A model of the containers' expected state, built from the actions that each daemon acknowledged before it was
//! killed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;

/// A container's last acknowledged state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Known {
    Created,
    Running,
    Stopped,
    /// The daemon was killed while starting the container, so the restart policy may start the container at any time.
    AwaitingRestart,
}

#[derive(Default)]
pub struct Model {
    containers: BTreeMap<String, Known>,
    /// The action in progress for each container.
    in_progress: BTreeMap<String, String>,
    actions: usize,
}

impl Model {
    /// Applies one line of a daemon's output to the model.
    pub fn apply(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let [when, action, name] = words[..] else { panic!("unexpected daemon output: {line:?}") };
        if when == "begin" {
            self.in_progress.insert(name.to_owned(), action.to_owned());
            return;
        }

        self.in_progress.remove(name);
        self.actions += 1;
        let known = match action {
            "create" => Known::Created,
            "stop" => Known::Stopped,
            "remove" => {
                self.containers.remove(name);
                return;
            }
            _ => Known::Running,
        };
        self.containers.insert(name.to_owned(), known);
    }

    /// Checks the containers that the restarted daemon found (one per line) against the model, then updates the model
    /// to match them.
    pub fn found(&mut self, lines: impl Iterator<Item = String>) {
        let mut found = BTreeMap::new();
        let mut addresses = BTreeSet::new();
        for line in lines {
            let container: Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"));
            let name = container["name"].as_str().unwrap().to_owned();

            let state = self.check_container(&name, &container);

            if state == Known::Running {
                let pid = container["pid"].as_i64().unwrap();
                let has_process = std::path::Path::new(&format!("/proc/{pid}")).exists();
                assert!(has_process, "a running container has no process: {container}");
                let address = container["address"].as_str().unwrap_or_else(|| panic!("no address: {container}"));
                assert!(addresses.insert(address.to_owned()), "two containers have the same address: {container}");
            }
            found.insert(name, state);
        }

        for (name, known) in &self.containers {
            let being_removed = self.in_progress.get(name).is_some_and(|action| action == "remove");
            assert!(found.contains_key(name) || being_removed, "{name} is lost; it was {known:?}");
        }
        self.containers = found;
        self.in_progress.clear();
    }

    /// Checks a container's record and state against the model, and returns the state.
    fn check_container(&self, name: &str, container: &Value) -> Known {
        let interrupted_action = self.in_progress.get(name).map(String::as_str);
        let known = self.containers.get(name).copied();
        assert!(
            known.is_some() || interrupted_action == Some("create"),
            "found a container that was never created or was removed: {container}"
        );
        // Every container that the container runtime knows about must also have a record in the engine, with the
        // settings from `daemon::container`.
        assert!(
            container["task"] == name && container["volumes"] == 1 && container["has_restart_policy"] == true,
            "incomplete container record: {container}"
        );

        let state = match container["status"].as_str().unwrap() {
            "Running" => Known::Running,
            "Exited" if container["stopped"] == true => Known::Stopped,
            "Exited" => Known::AwaitingRestart,
            _ => Known::Created,
        };
        let may_have_changed = interrupted_action.is_some() || known == Some(Known::AwaitingRestart);
        assert!(may_have_changed || known == Some(state), "the state changed unexpectedly from {known:?}: {container}");
        state
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} actions were acknowledged, {} containers exist", self.actions, self.containers.len())
    }
}
