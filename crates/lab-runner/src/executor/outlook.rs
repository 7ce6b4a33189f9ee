//! Finds out whether waiting can still change a check's result: when the lab last changed, and whether anything but the learner
//! can edit a specification.

use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;

use super::convergence::View;
use crate::json::{list, text};
use lab_cluster::engine::{Cluster, events};

const TIMEOUT: Duration = Duration::from_secs(2);
/// How far back changes are looked for. This is longer than any grace period.
const HORIZON: Duration = Duration::from_secs(25);
const DOCKER_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];

/// Returns a time after which nothing happened in the lab, apart from crash loops. Returns `None` if that can't be established.
pub(super) fn last_change(cluster: &dyn Cluster, now: Timestamp) -> Option<Timestamp> {
    let last_action = Timestamp::try_from(cluster.actions()?.latest()?).ok()?;
    let mut latest = last_action.max(now.checked_sub(HORIZON).ok()?);
    if let Some(view) = View::of_any(cluster) {
        latest = task_changes(&view, latest).fold(latest, Timestamp::max);
    }

    let broken = cluster.broken().ok()?;
    for node in cluster.nodes().iter().filter(|node| !broken.is_silent(&node.name)) {
        let events = events::between(&cluster.socket(&node.name).ok()?, latest.min(now), now, TIMEOUT).ok()?;
        for event in events.iter().filter(|event| !accompanies_restart(event)) {
            latest = latest.max(Timestamp::from_nanosecond(event["timeNano"].as_i64()?.into()).ok()?);
        }
    }
    Some(latest.min(now))
}

/// Returns the times after `since` at which tasks last changed. In a crash loop, only a task that runs is news.
fn task_changes(view: &View, since: Timestamp) -> impl Iterator<Item = Timestamp> {
    // This comes last, because it reads all other tasks.
    let is_news = |task: &Value| text(task, "/Status/State") == "running" || !view.is_crash_looping(task);
    list(&view.tasks)
        .filter_map(move |task| text(task, "/Status/Timestamp").parse().ok().filter(|at| *at > since && is_news(task)))
}

/// Returns whether a crash loop produces this event. If it matters, its task or another event shows that.
fn accompanies_restart(event: &Value) -> bool {
    let is_of_task = event["Actor"]["Attributes"]["com.docker.swarm.task.id"].is_string();
    match (text(event, "/Type"), text(event, "/Action")) {
        ("container", "create" | "start" | "die" | "destroy") => is_of_task,
        ("network", "connect" | "disconnect") | ("volume", "mount" | "unmount") => true,
        _ => false,
    }
}

/// Returns whether a specification may change with nobody at the keyboard: by a rollback, or through a service that controls Docker.
pub(super) fn specs_may_change(view: &View) -> bool {
    list(&view.services).any(|service| {
        let may_roll_back =
            text(service, "/Spec/UpdateConfig/FailureAction") == "rollback" && service["PreviousSpec"].is_object();
        may_roll_back || list(&service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"]).any(has_docker_socket)
    })
}

pub(super) fn has_docker_socket(mount: &Value) -> bool {
    let source = Path::new(text(mount, "/Source"));
    source.is_absolute() && DOCKER_SOCKETS.iter().any(|socket| Path::new(socket).starts_with(source))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rollback_or_a_service_with_the_socket_may_change_a_spec() {
        let may_change = |service| specs_may_change(&View { services: json!([service]).into(), ..View::default() });
        let mounting =
            |source| json!({ "Spec": { "TaskTemplate": { "ContainerSpec": { "Mounts": [{ "Source": source }] } } } });
        assert_eq!(
            ["/var/run/docker.sock", "/run/", "/lab", ""].map(mounting).map(may_change),
            [true, true, false, false]
        );

        let spec = json!({ "UpdateConfig": { "FailureAction": "rollback" } });
        assert!(may_change(json!({ "Spec": spec, "PreviousSpec": {} })));
        assert!(!may_change(json!({ "Spec": spec })));
    }

    #[test]
    fn a_crash_loop_is_no_change_until_a_task_runs() {
        let changes = |states: &[&str]| {
            let task = |state| json!({ "Slot": 1, "Status": { "State": state, "Timestamp": "2026-01-01T00:00:00Z" } });
            task_changes(
                &View { tasks: Value::from_iter(states.iter().map(task)).into(), ..View::default() },
                Timestamp::MIN,
            )
            .count()
        };
        assert_eq!(changes(&["failed", "ready"]), 2);
        assert_eq!(changes(&["failed", "failed", "ready"]), 0);
        assert_eq!(changes(&["failed", "failed", "running"]), 1);
    }
}
