//! Detects whether a swarm is still converging. A check that fails during that time may pass later, so its failure
//! isn't reported as final.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lab::{Check, Location, Probe, Step};
use serde_json::Value;

use super::endpoints;
pub use crate::json::{list, text};
use lab_cluster::engine::{Cluster, FaultState, Role, view};

/// The timeout for one API request. A manager responds slowly during an election, so a timeout also counts as a sign
/// that the swarm is still converging.
const TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for nodes to reconnect. An agent's backoff is at most 8 s.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Describes one change that is still in progress in the swarm and that affects `step`. Returns `None` if the swarm has
/// converged or can't be queried.
pub fn in_progress(cluster: &dyn Cluster, step: &Step) -> Option<String> {
    survey(cluster, step).0
}

/// Like [`in_progress`], but also returns what was seen.
pub(super) fn survey(cluster: &dyn Cluster, step: &Step) -> (Option<String>, Option<View>) {
    let Some((manager, nodes)) = nodes(cluster) else {
        let election = "no manager is responding yet, possibly because a leader election is in progress";
        return (can_elect(cluster).then(|| election.to_owned()), None);
    };
    match View::of(cluster, manager, nodes) {
        Some(view) => (view.nodes(cluster).or_else(|| view.services(step)), Some(view)),
        None => (Some("the managers are slow to respond".to_owned()), None),
    }
}

/// Describes a failing task of `step` that the swarm is going to try again, and hasn't tried after `since`.
pub fn pending_retry(cluster: &dyn Cluster, step: &Step, since: jiff::Timestamp) -> Option<String> {
    View::of_any(cluster)?.pending_retry(&step.checks, since)
}

/// Returns whether no change is in progress, including changes to services that `step` doesn't mention.
pub fn has_converged(cluster: &dyn Cluster, step: &Step) -> bool {
    in_progress(cluster, &Step { checks: Vec::new(), ..step.clone() }).is_none()
}

/// Returns whether all reachable managers have left the swarm.
pub fn managers_have_left(cluster: &dyn Cluster) -> bool {
    let managers = cluster.nodes().iter().filter(|node| node.role != Role::Worker);
    let all: Vec<_> = managers.filter_map(|node| info(cluster, &node.name)).collect();
    !all.is_empty() && all.iter().all(|info| text(info, "/Swarm/LocalNodeState") == "inactive")
}

/// Returns the name of the first manager that responds to `GET /nodes`, and its response. Returns `None` if there is no
/// leader.
pub fn nodes(cluster: &dyn Cluster) -> Option<(String, Arc<Value>)> {
    // Ask every node, because roles change during a lab: a node that started as a worker may be the only manager by
    // now.
    cluster.nodes().iter().find_map(|node| {
        let nodes = view::read(&cluster.socket(&node.name).ok()?, "/nodes", TIMEOUT).ok()?;
        Some((node.name.clone(), nodes))
    })
}

/// Waits until a cluster that was booted from its disks answers commands and requests as it did before.
pub fn await_resumed(cluster: &dyn Cluster) {
    await_leader_and_nodes(cluster);
    await_first_health_checks(cluster);
    await_gossip(cluster);
}

/// Waits until a restarted cluster has elected a leader, and the nodes that can reconnect to it have done so. Before that, their
/// logs can't be read and they get no tasks. Returns immediately if no leader can be elected.
pub fn await_leader_and_nodes(cluster: &dyn Cluster) {
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    let mut announced = false;
    while nodes(cluster).is_none() {
        if !can_elect(cluster) || Instant::now() >= deadline {
            return;
        }
        if !announced {
            announced = true;
            eprintln!("Waiting for the managers to elect a leader ...");
        }
        std::thread::sleep(Duration::from_millis(100));
    }

    let Ok(broken) = cluster.broken() else { return };
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    while Instant::now() < deadline
        && let Some((_, nodes)) = nodes(cluster)
        && list(&nodes).any(|node| is_reconnecting(cluster, &broken, node))
    {
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits briefly until the containers of a resumed cluster have passed a health check. They get no traffic before that.
fn await_first_health_checks(cluster: &dyn Cluster) {
    let deadline = Instant::now() + lab::PROPAGATION;
    let is_starting = |node: &str| {
        let containers = view::read(&cluster.socket(node).ok()?, "/containers/json", TIMEOUT).ok()?;
        Some(list(&containers).any(|container| text(container, "/Status").contains("health: starting")))
    };

    for node in cluster.nodes() {
        while Instant::now() < deadline && is_starting(&node.name) == Some(true) {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

/// Waits briefly until the nodes of a resumed cluster can route traffic to each other's tasks.
fn await_gossip(cluster: &dyn Cluster) {
    // Gossip doesn't cross a network fault, and a manager without a quorum takes seconds to describe a network.
    if !can_elect(cluster) {
        return;
    }

    let deadline = Instant::now() + lab::PROPAGATION;
    while !endpoints::have_spread(cluster) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Returns whether a leader can be elected: a majority of the managers is up, and there are no network faults.
pub fn can_elect(cluster: &dyn Cluster) -> bool {
    if cluster.broken().is_ok_and(|broken| !broken.faults.is_empty()) {
        return false;
    }

    let all = cluster.nodes().iter().filter_map(|node| info(cluster, &node.name));
    let managers: Vec<_> = all.filter(|info| acts_as_manager(info)).collect();
    let known =
        managers.iter().filter_map(|info| info.pointer("/Swarm/RemoteManagers")?.as_array().map(Vec::len)).max();
    known.is_some_and(|known| managers.len() * 2 > known)
}

/// Describes a change in progress on the nodes, ignoring services.
pub fn node_activity(cluster: &dyn Cluster) -> Option<String> {
    View { nodes: nodes(cluster)?.1, ..View::default() }.nodes(cluster)
}

/// Looks for a node that was promoted or demoted but whose daemon hasn't switched roles yet, and describes it. Such a
/// daemon refuses requests that need the new role.
pub fn pending_role_change(cluster: &dyn Cluster) -> Option<String> {
    let (_, nodes) = nodes(cluster)?;
    for node in list(&nodes).filter(|node| text(node, "/Status/State") == "ready") {
        let name = text(node, "/Description/Hostname");
        let role = text(node, "/Spec/Role");
        let Some(info) = info(cluster, name) else { continue };

        let is_same_node = text(&info, "/Swarm/NodeID") == text(node, "/ID");
        if is_same_node && acts_as_manager(&info) != (role == "manager") {
            return Some(format!("{name} is becoming a {role}"));
        }
    }
    None
}

/// Returns whether a node's daemon runs, but is locked or has left the swarm, so that it sends no heartbeats.
pub(super) fn is_outside_swarm(cluster: &dyn Cluster, node: &str) -> bool {
    info(cluster, node).is_some_and(|info| ["locked", "inactive"].contains(&text(&info, "/Swarm/LocalNodeState")))
}

/// Returns a node's response to `GET /info`.
fn info(cluster: &dyn Cluster, node: &str) -> Option<Arc<Value>> {
    view::read(&cluster.socket(node).ok()?, "/info", TIMEOUT).ok()
}

fn acts_as_manager(info: &Value) -> bool {
    info["Swarm"]["ControlAvailable"] == true
}

/// A manager's view of the swarm, as returned by the Docker API.
#[derive(Debug, Default)]
pub struct View {
    /// The manager's name.
    pub manager: String,
    /// `GET /nodes`
    pub nodes: Arc<Value>,
    /// `GET /services`
    pub services: Arc<Value>,
    /// `GET /tasks`
    pub tasks: Arc<Value>,
}

impl View {
    /// Fetches the swarm's nodes, services and tasks from the first manager that responds.
    pub fn of_any(cluster: &dyn Cluster) -> Option<Self> {
        let (manager, nodes) = nodes(cluster)?;
        Self::of(cluster, manager, nodes)
    }

    fn of(cluster: &dyn Cluster, manager: String, nodes: Arc<Value>) -> Option<Self> {
        let socket = cluster.socket(&manager).ok()?;
        let get = |path: &str| view::read(&socket, path, TIMEOUT).ok();
        Some(Self { manager, nodes, services: get("/services")?, tasks: get("/tasks")? })
    }

    /// Describes a node whose state is still changing: either its role is changing, or the managers haven't yet noticed
    /// that it went down or came back.
    fn nodes(&self, cluster: &dyn Cluster) -> Option<String> {
        let broken = cluster.broken().ok()?;
        list(&self.nodes).find_map(|node| node_transition(cluster, &broken, node))
    }

    /// Returns whether this task's slot is in a crash loop, in which case a replacement task is expected to fail too.
    pub fn is_crash_looping(&self, task: &Value) -> bool {
        self.failures_like(task).count() >= CRASH_LOOP_FAILURES
    }

    /// Returns the failed tasks with this task's slot and spec. An update may have fixed the cause of other failures.
    fn failures_like<'v>(&'v self, task: &'v Value) -> impl Iterator<Item = &'v Value> {
        // A global service has one task per node and no slots.
        let field = if task["Slot"].is_null() { "NodeID" } else { "Slot" };
        let same = move |other: &Value| ["ServiceID", field, "Spec"].iter().all(|key| other[key] == task[key]);
        let has_exited = |task: &Value| matches!(text(task, "/Status/State"), "failed" | "rejected" | "complete");
        let was_lost = |task: &Value| NODE_LOSS_ERRORS.iter().any(|error| text(task, "/Status/Err").contains(error));
        list(&self.tasks).filter(move |other| has_exited(other) && !was_lost(other) && same(other))
    }

    fn pending_retry(&self, checks: &[Check], since: jiff::Timestamp) -> Option<String> {
        let services = relevant(&self.services, checks);
        let service_of = |task: &Value| services.iter().find(|service| service["ID"] == task["ServiceID"]);
        let is_wanted = |task: &&Value| matches!(text(task, "/DesiredState"), "running" | "ready");
        let is_waiting = |task: &&Value| text(task, "/Status/State") != "running" && !is_stuck(task);
        let is_recent =
            |task: &Value| text(task, "/Status/Timestamp").parse().is_ok_and(|at: jiff::Timestamp| at >= since);

        let mut waiting =
            list(&self.tasks).filter(is_wanted).filter(is_waiting).filter(|task| service_of(task).is_some());
        let task = waiting
            .find(|task| self.failures_like(task).next().is_some() && !self.failures_like(task).any(is_recent))?;
        let service = service_of(task)?;
        Some(format!("the swarm is about to try a task of `{}` again", text(service, "/Spec/Name")))
    }

    /// Describes a service that hasn't converged. If the step mentions any services, only those are considered.
    fn services(&self, step: &Step) -> Option<String> {
        let services = relevant(&self.services, &step.checks);
        let ready: Vec<&str> = list(&self.nodes)
            .filter(|node| text(node, "/Status/State") == "ready")
            .map(|node| text(node, "/ID"))
            .collect();
        services.into_iter().find_map(|service| self.service_activity(service, &ready))
    }

    /// Describes what is still changing in a service. `ready` has the IDs of the nodes that are ready.
    fn service_activity(&self, service: &Value, ready: &[&str]) -> Option<String> {
        let name = text(service, "/Spec/Name");
        let id = text(service, "/ID");
        let tasks = list(&self.tasks).filter(|task| text(task, "/ServiceID") == id);

        // A rolling update waits indefinitely if its next task can't be scheduled.
        let is_blocked = tasks.clone().any(|task| text(task, "/DesiredState") != "shutdown" && is_stuck(task));
        match text(service, "/UpdateStatus/State") {
            "updating" if !is_blocked => return Some(format!("`{name}` is being updated")),
            "rollback_started" if !is_blocked => return Some(format!("`{name}` is being rolled back")),
            _ => {}
        }

        // Ignore tasks on unreachable nodes, because their state is never updated again.
        let is_reachable = |task: &&Value| text(task, "/NodeID").is_empty() || ready.contains(&text(task, "/NodeID"));
        // Look for a crash loop last, because that reads all other tasks.
        tasks.filter(is_reachable).find_map(|task| task_activity(name, task).filter(|_| !self.is_crash_looping(task)))
    }
}

/// Describes the change of state or role that one node is going through, if any.
fn node_transition(cluster: &dyn Cluster, broken: &FaultState, node: &Value) -> Option<String> {
    let name = text(node, "/Description/Hostname");
    let is_listed_as_ready = text(node, "/Status/State") == "ready";
    if broken.is_silent(name) {
        return is_listed_as_ready.then(|| "the managers haven't yet noticed that a node is down".to_owned());
    }

    if !is_listed_as_ready {
        return is_reconnecting(cluster, broken, node).then(|| format!("{name} is reconnecting"));
    }

    let is_manager = node.pointer("/ManagerStatus").is_some();
    match text(node, "/Spec/Role") {
        "manager" if !is_manager => Some(format!("{name} is becoming a manager")),
        "worker" if is_manager => Some(format!("{name} is being demoted")),
        _ => None,
    }
}

/// Returns whether a node isn't ready, but will come back on its own. One that a network fault cuts off won't.
fn is_reconnecting(cluster: &dyn Cluster, broken: &FaultState, node: &Value) -> bool {
    let name = text(node, "/Description/Hostname");
    let can_connect = broken.faults.is_empty() && !broken.is_silent(name);
    text(node, "/Status/State") != "ready" && can_connect && is_member(cluster, name, text(node, "/ID"))
}

/// The number of exited tasks in one slot that counts as a crash loop.
const CRASH_LOOP_FAILURES: usize = 2;

/// The error messages that swarmlab and Docker report for a task whose container disappeared because its node lost
/// power or lost its disk. The replacement task is likely to succeed.
const NODE_LOSS_ERRORS: [&str; 3] = ["No such container", "shim was killed", "non-zero exit (255)"];

/// Returns whether the task is pending because no node is suitable.
fn is_stuck(task: &Value) -> bool {
    text(task, "/Status/State") == "pending" && !text(task, "/Status/Err").is_empty()
}

/// Describes a task that is moving towards its desired state. Unschedulable and finished tasks don't count.
fn task_activity(service: &str, task: &Value) -> Option<String> {
    match (text(task, "/DesiredState"), text(task, "/Status/State")) {
        ("running" | "ready", "new" | "pending" | "assigned" | "accepted" | "preparing" | "ready" | "starting")
            if !is_stuck(task) =>
        {
            Some(format!("a task of `{service}` is starting"))
        }
        ("shutdown" | "remove", "running") => Some(format!("a task of `{service}` is being stopped")),
        _ => None,
    }
}

/// Returns the services that the checks mention, or all services if they mention none.
fn relevant<'a>(services: &'a Value, checks: &[Check]) -> Vec<&'a Value> {
    let is_mentioned = |service: &&Value| checks.iter().any(|check| mentions(check, text(service, "/Spec/Name")));
    let mentioned: Vec<_> = list(services).filter(is_mentioned).collect();
    if mentioned.is_empty() { list(services).collect() } else { mentioned }
}

/// Returns whether a check mentions this service.
fn mentions(check: &Check, service: &str) -> bool {
    let quoted = format!("`{service}`");
    let target = match check.probe() {
        Probe::Object(object) => object.name(),
        Probe::Api { path, .. } => path,
        Probe::Command { run, .. } => run,
        Probe::Http { url, from: Location::Node, .. } => url,
        Probe::Http { from: Location::Container(container), .. }
        | Probe::File { source: Location::Container(container), .. } => container.as_str(),
        Probe::Dns { container, .. } => container,
        Probe::File { path, .. } => path,
        _ => "",
    };

    let mut words = target.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
    check.words.contains(&quoted) || words.any(|word| word == service)
}

/// Returns whether the node is still a swarm member with this id. A node that leaves and rejoins gets a new id.
fn is_member(cluster: &dyn Cluster, node: &str, id: &str) -> bool {
    info(cluster, node).is_some_and(|info| text(&info, "/Swarm/NodeID") == id)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn update_blocked_by_an_unschedulable_task_is_not_in_progress() {
        let step = lab::parse(
            "c.md",
            include_str!("../../../lab/tests/fixtures/sample/chapter.md"),
            "labs/chapter-0/lab.toml",
            include_str!("../../../lab/tests/fixtures/sample/lab.toml"),
        )
        .map(|lab| lab.steps[0].clone())
        .unwrap_or_else(|found| panic!("{found:?}"));

        let is_active = |error: &str| {
            let view = View {
                services: json!([{ "ID": "s", "Spec": { "Name": "bell" }, "UpdateStatus": { "State": "updating" } }])
                    .into(),
                tasks: json!([{
                    "ServiceID": "s", "DesiredState": "running", "Status": { "State": "pending", "Err": error },
                }])
                .into(),
                ..View::default()
            };
            view.services(&step).is_some()
        };

        assert!(is_active(""));
        assert!(!is_active("no suitable node (host-mode port already in use on 1 node)"));
    }

    #[test]
    fn a_retry_is_pending_until_the_task_has_failed_again() {
        let is_pending = |desired: &str, failed_at: &str| {
            let status = json!({ "State": "rejected", "Timestamp": format!("2026-01-01T00:00:{failed_at}Z") });
            let view = View {
                services: json!([{ "ID": "s", "Spec": { "Name": "bell" } }]).into(),
                tasks: json!([{ "ServiceID": "s", "Slot": 1, "DesiredState": desired, "Status": status }]).into(),
                ..View::default()
            };
            "2026-01-01T00:00:10Z".parse().is_ok_and(|since| view.pending_retry(&[], since).is_some())
        };

        assert!(is_pending("ready", "09"));
        assert!(!is_pending("ready", "11"));
        assert!(!is_pending("shutdown", "09"), "the swarm has given up");
    }

    #[test]
    fn tasks_lost_with_their_node_are_not_a_crash_loop() {
        let is_crash_loop = |errors: [&str; 2]| {
            let failed = |error| json!({ "Slot": 1, "Status": { "State": "failed", "Err": error } });
            View { tasks: Arc::new(errors.map(failed).into()), ..View::default() }
                .is_crash_looping(&json!({ "Slot": 1 }))
        };
        assert!(is_crash_loop(["task: non-zero exit (1)", "task: non-zero exit (137)"]));
        assert!(!is_crash_loop(["task: non-zero exit (1)", "No such container: 7765cf51"]));
        assert!(!is_crash_loop(["task: non-zero exit (137): the container's shim was killed"; 2]));
    }

    #[test]
    fn only_tasks_that_can_change_state_are_in_progress() {
        let task = |desired: &str, state: &str, error: &str| {
            let task = json!({ "DesiredState": desired, "Status": { "State": state, "Err": error } });
            task_activity("web", &task).is_some()
        };
        assert!(task("running", "preparing", ""));
        assert!(task("ready", "ready", ""));
        assert!(task("shutdown", "running", ""));
        assert!(!task("running", "running", ""));
        assert!(!task("running", "pending", "no suitable node (scheduling constraints not satisfied on 5 nodes)"));
        assert!(!task("shutdown", "failed", "task: non-zero exit (1)"));
    }
}
