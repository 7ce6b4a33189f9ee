//! Replaces ids in check results with names, because `worker2` means more to a learner than
//! `7h8sbovyjcujj83exq3k4q9ze`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use lab::CheckResult;
use serde_json::Value;

use lab_cluster::engine::{Cluster, Role, view};

const TIMEOUT: Duration = Duration::from_secs(2);
/// The length of a swarm object's id.
const ID_LENGTH: usize = 25;
/// The API paths that list objects, each with the JSON pointer to an object's name.
const LISTS: [(&str, &str); 5] = [
    ("/nodes", "/Description/Hostname"),
    ("/services", "/Spec/Name"),
    ("/networks", "/Name"),
    ("/secrets", "/Spec/Name"),
    ("/configs", "/Spec/Name"),
];

/// The names of a swarm's objects, by id.
#[derive(Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// Fetches the names from the first manager that responds.
    pub fn of(cluster: &dyn Cluster) -> Self {
        for manager in cluster.nodes().iter().filter(|node| node.role != Role::Worker) {
            let Ok(socket) = cluster.socket(&manager.name) else { continue };
            let names = fetch_names(&socket);
            if !names.is_empty() {
                return Self(names);
            }
        }
        Self::default()
    }

    /// Replaces every known id in `text` with its name.
    fn replace_ids(&self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        let mut word = String::new();
        // The added NUL ends the last word.
        for c in text.chars().chain(std::iter::once('\0')) {
            if c.is_ascii_alphanumeric() {
                word.push(c);
                continue;
            }
            out.push_str(self.0.get(&word).unwrap_or(&word));
            word.clear();
            if c != '\0' {
                out.push(c);
            }
        }
        out
    }
}

/// Returns the names that one manager knows, by id. A failed request adds none.
fn fetch_names(socket: &Path) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    for (path, name_pointer) in LISTS {
        let response = view::read(socket, path, TIMEOUT).unwrap_or_default();
        for object in response.as_array().into_iter().flatten() {
            let id = object.get("ID").or_else(|| object.get("Id")).and_then(Value::as_str);
            if let (Some(id), Some(name)) = (id, object.pointer(name_pointer).and_then(Value::as_str)) {
                names.insert(id.to_owned(), name.to_owned());
            }
        }
    }

    names
}

/// Replaces the ids in a check result with names. `names` is only called if the result contains an id.
pub fn substitute<'n>(result: &mut CheckResult, names: &dyn Fn() -> &'n Names) {
    for text in [&mut result.seen, &mut result.expected] {
        let has_id = |text: &str| text.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| word.len() == ID_LENGTH);
        if has_id(text) {
            *text = names().replace_ids(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_known_ids_and_keeps_unknown_ones() {
        let names = Names([("7h8sbovyjcujj83exq3k4q9ze".to_owned(), "worker2".to_owned())].into());
        let text = "[\"7h8sbovyjcujj83exq3k4q9ze\", \"2lotgxjww1m1mm6xbkehuh8ur\"]";
        assert_eq!(names.replace_ids(text), "[\"worker2\", \"2lotgxjww1m1mm6xbkehuh8ur\"]");
        assert_eq!(names.replace_ids("7h8sbovyjcujj83exq3k4q9ze"), "worker2");
    }
}
