//! Replaces ids in check results with names, because `worker2` means more to a learner than
//! `7h8sbovyjcujj83exq3k4q9ze`.

use std::collections::BTreeMap;
use std::time::Duration;

use lab::CheckResult;

use lab_cluster::engine::Cluster;
use lab_cluster::inspect::{Manager, query};

const TIMEOUT: Duration = Duration::from_secs(2);
/// The length of a swarm object's id.
const ID_LENGTH: usize = 25;

/// The names of a swarm's objects, by id.
#[derive(Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// Fetches the names from a manager. A failed request adds none.
    pub fn of(cluster: &dyn Cluster) -> Self {
        let Some(manager) = Manager::of(cluster, TIMEOUT) else { return Self::default() };
        let daemon = &manager.daemon;
        let services = daemon.read(query::SERVICES).unwrap_or_default();
        let networks = daemon.read(query::NETWORKS).unwrap_or_default();
        let stored = [query::SECRETS, query::CONFIGS].map(|query| daemon.read(query).unwrap_or_default());

        let mut names =
            BTreeMap::from_iter(manager.members().into_iter().map(|node| (node.id, node.description.hostname)));
        names.extend(services.into_iter().map(|service| (service.id, service.spec.name)));
        names.extend(networks.into_iter().map(|network| (network.id, network.name)));
        names.extend(stored.into_iter().flatten().map(|object| (object.id, object.spec.name)));
        Self(names)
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
