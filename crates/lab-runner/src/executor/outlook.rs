//! Finds out whether waiting can still change a check's result: when the lab last changed, and whether anything but the learner
//! can edit a specification.

use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;

use super::history;
use lab_cluster::engine::{Cluster, events};
use lab_cluster::inspect::Swarm;
use lab_cluster::inspect::objects::{Mount, Service, Task};

const TIMEOUT: Duration = Duration::from_secs(2);
/// How far back changes are looked for. This is longer than any grace period.
const HORIZON: Duration = Duration::from_secs(25);
const DOCKER_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];

/// Returns a time after which nothing happened in the lab, apart from crash loops. Returns `None` if that can't be established.
pub(super) fn last_change(cluster: &dyn Cluster, now: Timestamp) -> Option<Timestamp> {
    let last_action = Timestamp::try_from(cluster.actions()?.latest()?).ok()?;
    let mut latest = last_action.max(now.checked_sub(HORIZON).ok()?);
    if let Some(swarm) = Swarm::of(cluster, TIMEOUT) {
        latest = task_changes(&swarm.tasks, latest).fold(latest, Timestamp::max);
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
fn task_changes(tasks: &[Task], since: Timestamp) -> impl Iterator<Item = Timestamp> {
    // This comes last, because it reads all other tasks.
    let is_news = |task: &Task| task.is_running() || !history::is_crash_looping(tasks, task);
    tasks.iter().filter_map(move |task| task.status.since().filter(|at| *at > since && is_news(task)))
}

/// Returns whether a crash loop produces this event. If it matters, its task or another event shows that.
fn accompanies_restart(event: &Value) -> bool {
    let is_of_task = event["Actor"]["Attributes"]["com.docker.swarm.task.id"].is_string();
    match (event["Type"].as_str().unwrap_or_default(), event["Action"].as_str().unwrap_or_default()) {
        ("container", "create" | "start" | "die" | "destroy") => is_of_task,
        ("network", "connect" | "disconnect") | ("volume", "mount" | "unmount") => true,
        _ => false,
    }
}

/// Returns whether a specification may change with nobody at the keyboard: by a rollback, or through a service that controls Docker.
pub(super) fn specs_may_change(services: &[Service]) -> bool {
    services.iter().any(|Service { spec, previous_spec, .. }| {
        let may_roll_back = spec.update_config.failure_action == "rollback" && previous_spec.is_some();
        may_roll_back || spec.task_template.container_spec.mounts.iter().any(has_docker_socket)
    })
}

pub(super) fn has_docker_socket(mount: &Mount) -> bool {
    let source = Path::new(&mount.source);
    source.is_absolute() && DOCKER_SOCKETS.iter().any(|socket| Path::new(socket).starts_with(source))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use lab_cluster::inspect::query::{SERVICES, TASKS};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rollback_or_a_service_with_the_socket_may_change_a_spec() {
        let may_change = |service| specs_may_change(&SERVICES.parse(&json!([service])).unwrap());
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
            task_changes(&TASKS.parse(&states.iter().map(task).collect()).unwrap(), Timestamp::MIN).count()
        };
        assert_eq!(changes(&["failed", "ready"]), 2);
        assert_eq!(changes(&["failed", "failed", "ready"]), 0);
        assert_eq!(changes(&["failed", "failed", "running"]), 1);
    }
}
