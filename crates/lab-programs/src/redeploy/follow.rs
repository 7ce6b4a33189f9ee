//! Decides whether to update a service, given the service's state and the digest that its image tag currently points
//! to. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// A service that is updated whenever its image tag points to a new image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Followed {
    pub id: String,
    pub name: String,
    /// The service's version when it was read. The engine rejects an update if the service has changed since then.
    pub version: u64,
    /// Repository and tag.
    pub image: String,
    /// The complete service spec.
    pub spec: Value,
    /// The digest that the image is pinned to, if any.
    pub digest: Option<String>,
    /// The state of the last update, such as `updating`, `completed` or `rollback_completed`.
    pub update: String,
}

/// The image digests of a service's tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tasks {
    /// The digests of all tasks, including old ones, each with the time at which its newest task was created.
    pub digests: BTreeMap<String, String>,
    /// The digests of the tasks whose desired state is `running`.
    pub running: BTreeSet<String>,
}

impl Tasks {
    /// Collects the digests from a task list returned by the engine.
    pub fn read(tasks: &Value) -> Self {
        let mut all = Self::default();
        for task in tasks.as_array().into_iter().flatten() {
            let image = task["Spec"]["ContainerSpec"]["Image"].as_str().unwrap_or_default();
            let digest = split(image).1.unwrap_or_default();
            if task["DesiredState"] == "running" {
                all.running.insert(digest.clone());
            }
            let newest = all.digests.entry(digest).or_default();
            *newest = task["CreatedAt"].as_str().unwrap_or_default().max(newest).to_owned();
        }
        all
    }
}

/// The next action for a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The service is up to date.
    Nothing,
    /// An update is in progress, so wait for it to finish.
    Wait,
    /// The update is paused.
    Stuck,
    Update,
    /// The tag points to an image that the service was rolled back from.
    RolledBack,
    /// The tag points to an image that the service has run before, but no longer runs.
    Older,
}

/// Parses a service. Returns `None` if it has no image, or only a digest without a tag to follow.
pub fn read(service: &Value) -> Option<Followed> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let image = service.pointer("/Spec/TaskTemplate/ContainerSpec/Image")?.as_str()?;
    let (image, digest) = split(image);
    if image.is_empty() || (digest.is_some() && !has_tag(image)) {
        return None;
    }
    Some(Followed {
        id: text(&service["ID"]),
        name: text(&service["Spec"]["Name"]),
        spec: service["Spec"].clone(),
        version: service["Version"]["Index"].as_u64()?,
        image: if has_tag(image) { image.to_owned() } else { format!("{image}:latest") },
        digest,
        update: text(&service["UpdateStatus"]["State"]),
    })
}

fn has_tag(image: &str) -> bool {
    image.rsplit('/').next().is_some_and(|last| last.contains(':'))
}

/// Splits an image reference into `repository:tag` and the digest.
pub fn split(image: &str) -> (&str, Option<String>) {
    match image.split_once('@') {
        Some((image, digest)) => (image, Some(digest.to_owned())),
        None => (image, None),
    }
}

impl Followed {
    /// Returns the next action, given that the tag currently resolves to the digest `now`.
    ///
    /// If `back` is set, the service may return to an image that it ran before. This is useful because rebuilding the
    /// same source code gives the same digest. Even with `back`, the service doesn't return to an image that it was
    /// rolled back from.
    ///
    /// Set `moved` if the tag has changed to `now` since the service last followed it. Such a change is deliberate, so the service is then
    /// updated regardless of which images it ran before.
    pub fn step(&self, now: &str, tasks: &Tasks, back: bool, moved: bool) -> Step {
        if matches!(self.update.as_str(), "updating" | "rollback_started") {
            return Step::Wait;
        }

        if self.digest.as_deref() == Some(now) {
            if tasks.running.iter().all(|running| running == now) {
                return Step::Nothing;
            }
            // Some tasks aren't running the image that is in the service's spec. The managers have either paused the
            // update or not started it yet.
            return if self.update.ends_with("paused") { Step::Stuck } else { Step::Wait };
        }

        let ran_before = tasks.digests.contains_key(now);
        if moved || !ran_before {
            return Step::Update;
        }
        if self.update.starts_with("rollback_") {
            return Step::RolledBack;
        }
        if back { Step::Update } else { Step::Older }
    }

    /// Returns whether a tag that points to `now` moved while nobody was watching. The service is pinned to what the tag pointed to
    /// at its last update, so only a rollback explains a difference otherwise.
    pub fn has_missed_move(&self, now: &str, tasks: &Tasks) -> bool {
        let others = tasks.digests.iter().filter(|(digest, _)| Some(*digest) != self.digest.as_ref());
        let left = others.max_by_key(|(_, created)| *created).map(|(digest, _)| digest.as_str());
        let was_rolled_back = self.update.starts_with("rollback_") && left == Some(now);
        self.digest.as_deref() != Some(now) && !was_rolled_back
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(image: &str, update: &str) -> Option<Followed> {
        read(&json!({ "ID": "s", "Version": { "Index": 7 }, "UpdateStatus": { "State": update },
            "Spec": { "Name": "shop", "TaskTemplate": { "ContainerSpec": { "Image": image } } } }))
    }

    /// Returns the tasks of a service that runs the digest `now`, and ran `old` and `bad` before.
    fn tasks() -> Tasks {
        let task = |digest: &str, desired: &str, created: &str| json!({ "DesiredState": desired, "CreatedAt": created, "Spec": { "ContainerSpec": { "Image": format!("r:5000/shop:1@{digest}") } } });
        Tasks::read(&json!([task("old", "shutdown", "1"), task("bad", "shutdown", "2"), task("now", "running", "3")]))
    }

    #[test]
    fn tags_are_followed_to_new_images_but_not_to_old_ones() {
        let tasks = tasks();
        let allow_older = false;
        let tag_moved = false;
        let step = |digest: &str, update| {
            service("r:5000/shop:1@now", update).unwrap().step(digest, &tasks, allow_older, tag_moved)
        };

        assert_eq!(step("now", "completed"), Step::Nothing);
        assert_eq!(step("new", "completed"), Step::Update);
        assert_eq!(step("new", "rollback_completed"), Step::Update, "a fixed image follows the bad one");
        assert_eq!(step("new", "updating"), Step::Wait);
        assert_eq!(step("old", "completed"), Step::Older);
    }

    #[test]
    fn back_allows_an_old_image_unless_it_was_rolled_back() {
        let allow_older = true;
        let tag_moved = false;
        let step = |digest: &str, update| {
            service("r:5000/shop:1@now", update).unwrap().step(digest, &tasks(), allow_older, tag_moved)
        };

        assert_eq!(step("old", "completed"), Step::Update);
        assert_eq!(
            step("bad", "rollback_completed"),
            Step::RolledBack,
            "otherwise it would retry the bad image forever"
        );
    }

    #[test]
    fn a_spec_that_already_names_the_new_image_is_not_updated_again() {
        let allow_older = false;
        let tag_moved = false;
        let step = |update, tasks: &Tasks| {
            service("r:5000/shop:1@new", update).unwrap().step("new", tasks, allow_older, tag_moved)
        };

        assert_eq!(step("", &tasks()), Step::Wait, "the update has not started yet");
        assert_eq!(step("", &Tasks::default()), Step::Nothing, "a service without tasks");
        assert_eq!(step("paused", &tasks()), Step::Stuck);
    }

    #[test]
    fn a_tag_that_was_seen_moving_to_an_old_image_is_followed() {
        let allow_older = false;
        let tag_moved = true;
        let step = |update| service("r:5000/shop:1@now", update).unwrap().step("old", &tasks(), allow_older, tag_moved);

        assert_eq!(step("completed"), Step::Update, "the tag was moved back deliberately");
        assert_eq!(step("rollback_completed"), Step::Update);
        assert_eq!(step("updating"), Step::Wait);
    }

    #[test]
    fn a_move_before_the_first_poll_is_noticed_unless_it_was_rolled_back() {
        let has_moved =
            |digest, update| service("r:5000/shop:1@now", update).unwrap().has_missed_move(digest, &tasks());

        assert!(has_moved("old", "completed") && has_moved("bad", "completed"));
        assert!(has_moved("old", "rollback_completed"));
        assert!(!has_moved("bad", "rollback_completed") && !has_moved("now", "completed"));
    }

    #[test]
    fn the_tag_defaults_to_latest_and_a_bare_digest_is_not_followed() {
        let image = |image: &str| service(image, "").map(|service| (service.image, service.digest));
        assert_eq!(image("r:5000/shop"), Some(("r:5000/shop:latest".into(), None)));
        assert_eq!(image("shop:1@d"), Some(("shop:1".into(), Some("d".into()))));
        assert_eq!(image("r:5000/shop@d"), None);
        assert_eq!(image(""), None);
    }
}
