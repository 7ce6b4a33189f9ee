//! Detects whether a swarm is still converging. A check that fails during that time may pass later, so its failure
//! isn't reported as final.

use std::ops::Range;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use lab::{Check, Step};

use super::{endpoints, history};
use lab_cluster::engine::{Cluster, FaultState};
use lab_cluster::inspect::objects::{Member, Membership, Service, Task};
use lab_cluster::inspect::{Daemon, Manager, Swarm, query};
use lab_cluster::probe::{self, Answer};

/// The timeout for one API request. A manager responds slowly during an election, so a timeout also counts as a sign
/// that the swarm is still converging.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for nodes to reconnect. An agent's backoff is at most 8 s.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Describes one change that is still in progress in the swarm and that affects `step`. Returns `None` if the swarm has
/// converged or can't be queried.
pub fn in_progress(cluster: &dyn Cluster, step: &Step) -> Option<String> {
    survey(cluster, step).activity
}

/// One look at the swarm.
pub(super) struct Survey {
    /// As for [`in_progress`].
    pub activity: Option<String>,
    pub swarm: Option<Swarm>,
    /// How long the managers took to answer. It leaves out the tests of whether a node can reach them: behind a
    /// firewall, those last until their timeout even on an idle machine.
    pub latency: Duration,
}

/// Like [`in_progress`], but also returns what was seen.
pub(super) fn survey(cluster: &dyn Cluster, step: &Step) -> Survey {
    let started = Instant::now();
    let answer = Manager::of(cluster, TIMEOUT).map(|manager| manager.swarm());
    let latency = started.elapsed();

    let election = "no manager is responding yet, possibly because a leader election is in progress";
    let activity = match &answer {
        None => can_elect(cluster).then(|| election.to_owned()),
        Some(Ok(swarm)) => changing_node(cluster, &swarm.members).or_else(|| changing_service(swarm, step)),
        Some(Err(_)) => Some("the managers are slow to respond".to_owned()),
    };
    Survey { activity, swarm: answer.and_then(Result::ok), latency }
}

/// The swarm's next attempt at a task that has failed.
pub(super) struct Retry {
    /// What to tell someone who waits for it.
    pub activity: String,
    /// How long the new task has to run before it counts.
    pub probation: Duration,
}

/// Finds a task of `step` that last failed before `since`, and whose next attempt has no result yet.
pub(super) fn pending_retry(cluster: &dyn Cluster, step: &Step, since: Timestamp) -> Option<Retry> {
    retry_in(&Swarm::of(cluster, TIMEOUT)?, &step.checks, since, cluster.boot_period(), Timestamp::now())
}

/// Returns whether no change is in progress, including changes to services that `step` doesn't mention.
pub fn has_converged(cluster: &dyn Cluster, step: &Step) -> bool {
    in_progress(cluster, &Step { checks: Vec::new(), ..step.clone() }).is_none()
}

/// Returns whether no node is a manager any more, and the lab's own managers that answer have left the swarm.
pub fn managers_have_left(cluster: &dyn Cluster) -> bool {
    let nodes = cluster.nodes().iter().filter_map(|node| Some((node.role, membership(cluster, &node.name)?)));
    let (workers, managers): (Vec<_>, Vec<_>) = nodes.partition(|(role, _)| *role == lab_cluster::engine::Role::Worker);

    let have_left = !managers.is_empty() && managers.iter().all(|(_, node)| node.local_node_state == "inactive");
    have_left && workers.iter().all(|(_, node)| !node.control_available)
}

/// Returns the swarm's nodes, or `None` if there is no leader.
fn members(cluster: &dyn Cluster) -> Option<Vec<Member>> {
    Some(Manager::of(cluster, TIMEOUT)?.members())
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
    while members(cluster).is_none() {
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
        && let Some(members) = members(cluster)
        && members.iter().any(|node| is_reconnecting(cluster, &broken, node))
    {
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits briefly until the containers of a resumed cluster have passed a health check. They get no traffic before that.
fn await_first_health_checks(cluster: &dyn Cluster) {
    let deadline = Instant::now() + lab::PROPAGATION;
    let is_starting = |daemon: &Daemon| {
        let containers = daemon.read(query::RUNNING_CONTAINERS).unwrap_or_default();
        containers.iter().any(|container| container.status.contains("health: starting"))
    };

    for daemon in Daemon::all(cluster, TIMEOUT) {
        while Instant::now() < deadline && is_starting(&daemon) {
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

    let all = cluster.nodes().iter().filter_map(|node| membership(cluster, &node.name));
    let managers: Vec<_> = all.filter(|node| node.control_available).collect();
    let known = managers.iter().filter_map(|node| node.remote_managers.as_ref().map(Vec::len)).max();
    known.is_some_and(|known| managers.len() * 2 > known)
}

/// Describes a change in progress on the nodes, ignoring services.
pub fn node_activity(cluster: &dyn Cluster) -> Option<String> {
    changing_node(cluster, &members(cluster)?)
}

/// Looks for a node that was promoted or demoted but whose daemon hasn't switched roles yet, and describes it. Such a
/// daemon refuses requests that need the new role.
pub fn pending_role_change(cluster: &dyn Cluster) -> Option<String> {
    for member in members(cluster)?.iter().filter(|member| member.is_ready()) {
        let role = &member.spec.role;
        let Some(node) = membership(cluster, member.name()) else { continue };

        if node.node_id == member.id && node.control_available != (role == "manager") {
            return Some(format!("{} is becoming a {role}", member.name()));
        }
    }
    None
}

/// Returns whether a node's daemon runs, but is locked or has left the swarm, so that it sends no heartbeats.
pub(super) fn is_outside_swarm(cluster: &dyn Cluster, node: &str) -> bool {
    membership(cluster, node).is_some_and(|node| matches!(&*node.local_node_state, "locked" | "inactive"))
}

/// Returns what a node itself says about its place in a swarm.
fn membership(cluster: &dyn Cluster, node: &str) -> Option<Membership> {
    Some(Daemon::of(cluster, node, TIMEOUT)?.read(query::INFO).ok()?.swarm)
}

/// Describes a node whose state is still changing: either its role is changing, or the managers haven't yet noticed
/// that it went down or came back.
fn changing_node(cluster: &dyn Cluster, members: &[Member]) -> Option<String> {
    let broken = cluster.broken().ok()?;
    members.iter().find_map(|member| node_transition(cluster, &broken, member))
}

fn retry_in(
    swarm: &Swarm,
    checks: &[Check],
    since: Timestamp,
    boot: Range<Timestamp>,
    now: Timestamp,
) -> Option<Retry> {
    let services = relevant(&swarm.services, checks);
    let service_of = |task: &Task| services.iter().find(|service| service.id == task.service);
    let is_wanted = |task: &&Task| matches!(&*task.desired_state, "running" | "ready");
    let reads_history = checks.iter().any(Check::reads_task_history);
    let is_waiting = |task: &&Task| match task.is_running() {
        true => reads_history && history::unproven(&swarm.tasks, task, boot.clone(), now).is_some(),
        false => !is_stuck(task),
    };
    let is_recent = |task: &Task| task.status.since().is_some_and(|at| at >= since);

    let failures = |task| history::failures_like(&swarm.tasks, task);
    let mut waiting = swarm.tasks.iter().filter(is_wanted).filter(is_waiting).filter(|task| service_of(task).is_some());
    // A node reports an exit only once it's back, so a task's first exit may be older than it looks.
    let is_open = |task| match failures(task).count() {
        0 => false,
        1 if task.is_running() => true,
        _ => !failures(task).any(is_recent),
    };
    let task = waiting.find(|task| is_open(*task))?;

    let name = &service_of(task)?.spec.name;
    let activity = match task.is_running() {
        true => format!("a task of `{name}` hasn't yet run for longer than the one that exited"),
        false => format!("the swarm is about to try a task of `{name}` again"),
    };
    Some(Retry {
        activity,
        probation: history::life_to_outlast(&swarm.tasks, task, boot.start).map(history::probation).unwrap_or_default(),
    })
}

/// Describes a service that hasn't converged. If the step mentions any services, only those are considered.
fn changing_service(swarm: &Swarm, step: &Step) -> Option<String> {
    let ready: Vec<&str> = swarm.members.iter().filter(|node| node.is_ready()).map(|node| node.id.as_str()).collect();
    relevant(&swarm.services, &step.checks).into_iter().find_map(|service| service_activity(swarm, service, &ready))
}

/// Describes what is still changing in a service. `ready` has the IDs of the nodes that are ready.
fn service_activity(swarm: &Swarm, service: &Service, ready: &[&str]) -> Option<String> {
    let name = &service.spec.name;
    let tasks = swarm.tasks.iter().filter(|task| task.service == service.id);

    // A rolling update waits indefinitely if its next task can't be scheduled.
    let is_blocked = tasks.clone().any(|task| task.desired_state != "shutdown" && is_stuck(task));
    match &*service.update_status.state {
        "updating" if !is_blocked => return Some(format!("`{name}` is being updated")),
        "rollback_started" if !is_blocked => return Some(format!("`{name}` is being rolled back")),
        _ => {}
    }

    // Ignore tasks on unreachable nodes, because their state is never updated again.
    let is_reachable = |task: &&Task| task.node.is_empty() || ready.contains(&task.node.as_str());
    // Look for a crash loop last, because that reads all other tasks.
    let activity = |task| task_activity(name, task).filter(|_| !history::is_crash_looping(&swarm.tasks, task));
    tasks.filter(is_reachable).find_map(activity)
}

/// Describes the change of state or role that one node is going through, if any.
fn node_transition(cluster: &dyn Cluster, broken: &FaultState, node: &Member) -> Option<String> {
    let name = node.name();
    if broken.is_silent(name) {
        return node.is_ready().then(|| "the managers haven't yet noticed that a node is down".to_owned());
    }

    if !node.is_ready() {
        return is_reconnecting(cluster, broken, node).then(|| format!("{name} is reconnecting"));
    }

    let is_manager = node.manager_status.is_some();
    match &*node.spec.role {
        "manager" if !is_manager => Some(format!("{name} is becoming a manager")),
        "worker" if is_manager => Some(format!("{name} is being demoted")),
        _ => None,
    }
}

/// Returns whether a node isn't ready, but will come back on its own. One that a network fault or a firewall cuts off won't.
fn is_reconnecting(cluster: &dyn Cluster, broken: &FaultState, node: &Member) -> bool {
    let can_connect = broken.faults.is_empty() && !broken.is_silent(node.name());
    // A node that leaves and rejoins gets a new ID.
    let as_member = || membership(cluster, node.name()).filter(|own| own.node_id == node.id);
    !node.is_ready() && can_connect && as_member().is_some_and(|own| !is_cut_off(cluster, node.name(), &own))
}

/// Returns whether a node can connect to none of the managers that it knows.
fn is_cut_off(cluster: &dyn Cluster, node: &str, own: &Membership) -> bool {
    let addresses = own.remote_managers.iter().flatten().map(|manager| manager.addr.as_str());
    let args = Vec::from_iter(["connect"].into_iter().chain(addresses));
    args.len() > 1 && matches!(probe::ask::<bool>(cluster, node, &args), Ok(Answer::Lines(lines)) if lines == [false])
}

/// Returns whether the task is pending because no node is suitable.
fn is_stuck(task: &Task) -> bool {
    task.status.state == "pending" && !task.status.err.is_empty()
}

/// Describes a task that is moving towards its desired state. Unschedulable and finished tasks don't count.
fn task_activity(service: &str, task: &Task) -> Option<String> {
    match (&*task.desired_state, &*task.status.state) {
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
fn relevant<'a>(services: &'a [Service], checks: &[Check]) -> Vec<&'a Service> {
    let is_mentioned = |service: &&Service| checks.iter().any(|check| mentions(check, &service.spec.name));
    let mentioned: Vec<_> = services.iter().filter(is_mentioned).collect();
    if mentioned.is_empty() { services.iter().collect() } else { mentioned }
}

/// Returns whether a check mentions this service.
fn mentions(check: &Check, service: &str) -> bool {
    let quoted = format!("`{service}`");
    let mut words = check.probe().target().split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
    check.words.contains(&quoted) || words.any(|word| word == service)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn swarm(service: Value, task: Value) -> Swarm {
        let services = query::SERVICES.parse(&json!([service])).unwrap();
        Swarm { services, tasks: query::TASKS.parse(&json!([task])).unwrap(), ..Swarm::default() }
    }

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
            let service = json!({ "ID": "s", "Spec": { "Name": "bell" }, "UpdateStatus": { "State": "updating" } });
            let task =
                json!({ "ServiceID": "s", "DesiredState": "running", "Status": { "State": "pending", "Err": error } });
            changing_service(&swarm(service, task), &step).is_some()
        };

        assert!(is_active(""));
        assert!(!is_active("no suitable node (host-mode port already in use on 1 node)"));
    }

    #[test]
    fn a_retry_is_pending_until_the_task_has_failed_again() {
        let is_pending = |desired: &str, failed_at: &str| {
            let status = json!({ "State": "rejected", "Timestamp": format!("2026-01-01T00:00:{failed_at}Z") });
            let service = json!({ "ID": "s", "Spec": { "Name": "bell" } });
            let task = json!({ "ServiceID": "s", "Slot": 1, "DesiredState": desired, "Status": status });
            let since = "2026-01-01T00:00:10Z".parse().unwrap();
            retry_in(&swarm(service, task), &[], since, Range::default(), Timestamp::MAX).is_some()
        };

        assert!(is_pending("ready", "09"));
        assert!(!is_pending("ready", "11"));
        assert!(!is_pending("shutdown", "09"), "the swarm has given up");
    }

    #[test]
    fn one_exit_that_was_reported_late_leaves_its_successor_time_to_outlast_it() {
        let at = |second: i64| Timestamp::from_second(second).unwrap();
        let task = |desired: &str, state: &str, created, changed| {
            let status = json!({ "State": state, "Timestamp": at(changed).to_string() });
            json!({ "ServiceID": "s", "Slot": 1, "DesiredState": desired, "CreatedAt": at(created).to_string(), "Status": status })
        };
        let lab = "format_version = 1\ntitle = 'X'\ncluster = { managers = 1, workers = 0 }\n[[step]]\nid = 'x'\ncheck = [{ kind = 'service', \
                   name = 'bell', expect = { keeps_running = 1 }, eventually = { timeout = '9s', stable_for = '1s' }, words = 'It runs.' }]";
        let lab = lab::parse("x.md", "```console {step=x}\nmanager1$ true\n```\n", "x/lab.toml", lab).unwrap();

        let mut swarm = swarm(json!({ "ID": "s", "Spec": { "Name": "bell" } }), json!({}));
        let mut tasks = vec![task("running", "running", 12, 14), task("shutdown", "complete", 2, 12)];
        let mut is_pending = |tasks: &[serde_json::Value]| {
            swarm.tasks = query::TASKS.parse(&tasks.into()).unwrap();
            retry_in(&swarm, &lab.steps[0].checks, at(10), at(0)..at(1), at(15)).is_some()
        };
        assert!(is_pending(&tasks));
        tasks.push(task("shutdown", "failed", 0, 2));
        assert!(!is_pending(&tasks), "it has failed again");
    }

    #[test]
    fn only_tasks_that_can_change_state_are_in_progress() {
        let task = |desired: &str, state: &str, error: &str| {
            let task = json!({ "DesiredState": desired, "Status": { "State": state, "Err": error } });
            task_activity("web", &swarm(json!({}), task).tasks[0]).is_some()
        };
        assert!(task("running", "preparing", ""));
        assert!(task("ready", "ready", ""));
        assert!(task("shutdown", "running", ""));
        assert!(!task("running", "running", ""));
        assert!(!task("running", "pending", "no suitable node (scheduling constraints not satisfied on 5 nodes)"));
        assert!(!task("shutdown", "failed", "task: non-zero exit (1)"));
    }
}
