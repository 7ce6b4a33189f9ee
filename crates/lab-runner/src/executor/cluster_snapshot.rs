//! Saves a snapshot of a cluster after some steps have run, so that other clusters can boot from it instead of running
//! those steps.
//!
//! A snapshot is a [copy of the disks](Cluster::snapshot) and a summary of what was running. Before a restored cluster
//! is used, it must match the summary and pass the checks of the last step before the snapshot.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use lab::{LAB_NODE, Step};

use super::convergence::{in_progress, is_outside_swarm};
use super::{Executor, StepFailure, endpoints, history};
use lab_cluster::engine::{Cluster, Command, EngineError, ExecOptions};
use lab_cluster::inspect::objects::{Container, Member, Service};
use lab_cluster::inspect::{Daemon, Swarm, query};
use lab_sandbox::{SandboxError, state};

/// How long a restored cluster may take to reach the state described in the snapshot's summary.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the swarm to converge before it's saved.
const SETTLE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);
const API_TIMEOUT: Duration = Duration::from_secs(2);

/// File names in a snapshot's directory. The summary is written last.
const SUMMARY: &str = "summary";
const DISKS: &str = "disks";
/// The prefix of the lines in a snapshot's summary that describe nodes. These lines can only be verified while the
/// swarm has a leader.
const NODE: &str = "node ";
/// The prefix of the lines that describe open ports.
const PORT: &str = "port ";
/// The suffix of the line in a snapshot's summary that names the leader. If a restored cluster elects a different
/// leader, the restore fails immediately, because waiting wouldn't change the result.
const LEADS: &str = " is the leader";

/// The reason why a cluster that booted from a snapshot can't be used.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot's summary can't be read.
    #[error(transparent)]
    Summary(#[from] std::io::Error),
    /// The restored cluster doesn't match this line of the snapshot's summary.
    #[error("the restored cluster differs from its snapshot; the following is no longer true: {0}")]
    Changed(String),
    /// Another manager won the election after the boot. The snapshot isn't at fault, and the next boot may succeed.
    #[error("the restored cluster elected a different leader")]
    OtherLeader,
    /// The last step before the snapshot no longer passes, or the next step can't start.
    #[error(transparent)]
    Step(#[from] StepFailure),
}

/// A snapshot stored in a directory.
pub struct ClusterSnapshot(PathBuf);

impl ClusterSnapshot {
    /// Opens the snapshot in `dir`, if it's complete.
    pub fn open(dir: &Path) -> Option<Self> {
        dir.join(SUMMARY).exists().then(|| Self(dir.to_owned()))
    }

    /// Saves a snapshot of a cluster on which `steps` have just run. Returns `None` if the engine doesn't support
    /// snapshots.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's cache")]
    pub fn take(cluster: &dyn Cluster, steps: &[&Step], dir: &Path) -> Result<Option<Self>, EngineError> {
        // Wait for the swarm to converge. Otherwise, the snapshot's summary could list a task that is about to be
        // replaced, and a restored cluster would never match the summary.
        let deadline = Instant::now() + SETTLE;
        while steps.last().is_some_and(|last| in_progress(cluster, last).is_some()) && Instant::now() < deadline {
            std::thread::sleep(POLL);
        }

        let with_swarm = true;
        let Summary(before) = Summary::of(cluster, with_swarm, |_| true);
        if !cluster.snapshot(&dir.join(DISKS))? {
            return Ok(None);
        }

        // Summarize the cluster again, and keep only the facts that were true both before and after the disks were
        // copied. A change during the copy may or may not be in the snapshot.
        let Summary(after) = Summary::of(cluster, with_swarm, |_| true);

        // The book assumes that the first manager is the leader until a fault is injected. After that, any manager may
        // be the leader.
        let any_may_lead = steps.iter().flat_map(|step| step.commands_to_run()).any(|command| command.node == LAB_NODE);
        let may_change = |fact: &str| any_may_lead && fact.ends_with(LEADS);
        let facts = before.intersection(&after).filter(|fact| !may_change(fact));
        fs::write(dir.join(SUMMARY), facts.map(|fact| format!("{fact}\n")).collect::<String>())
            .map_err(|source| SandboxError::Io { what: format!("write {}", dir.display()), source })?;
        Ok(Self::open(dir))
    }

    /// Returns the value for [`ClusterSpec::snapshot`](lab_cluster::engine::ClusterSpec::snapshot).
    pub fn disks(&self) -> PathBuf {
        self.0.join(DISKS)
    }

    /// Deletes the snapshot and leaves its directory empty.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's cache")]
    pub fn discard(&self) {
        // Errors are harmless, because this is a cache and leftover files are never used.
        let _ = fs::remove_file(self.0.join(SUMMARY));
        let _ = state::remove(&self.disks());
    }
}

impl Executor<'_> {
    /// Waits until a cluster that was restored from a snapshot is ready to use. `last` is the last step that ran before
    /// the snapshot, and `next` is the step that will run now.
    pub fn await_restored(
        &self,
        snapshot: &ClusterSnapshot,
        last: Option<&Step>,
        next: Option<&Step>,
    ) -> Result<(), RestoreError> {
        let saved = fs::read_to_string(snapshot.0.join(SUMMARY))?;
        // Query the managers only if the saved swarm had a leader. Managers without a quorum take seconds to refuse
        // each request.
        let has_leader = saved.lines().any(|fact| fact.starts_with(NODE));

        let began = Instant::now();
        loop {
            let poll_began = Instant::now();
            // Trying the ports starts processes on every node, and can't succeed before all else matches.
            let others_match =
                |current: &Summary| saved.lines().all(|fact| fact.starts_with(PORT) || current.0.contains(fact));
            let Summary(current) = Summary::of(self.cluster, has_leader, others_match);
            let Some(missing) =
                saved.lines().filter(|fact| !current.contains(*fact)).min_by_key(|fact| fact.starts_with(PORT))
            else {
                break;
            };
            let is_new_leader = |fact: &String| fact.ends_with(LEADS) && !saved.contains(fact.as_str());
            if saved.contains(LEADS) && current.iter().any(is_new_leader) {
                return Err(RestoreError::OtherLeader);
            }
            if began.elapsed() > RESTORE_TIMEOUT {
                return Err(RestoreError::Changed(missing.to_owned()));
            }
            std::thread::sleep(lab_cluster::speed::pause(POLL, poll_began.elapsed()));
        }

        // Tell the managers which nodes are powered off. The snapshot may still list those nodes as ready, and a newly
        // elected leader would take 30 s to mark them as down.
        self.report_lost_nodes();
        Ok(self.await_between(last, next)?)
    }
}

/// Facts about a saved cluster, as lines of text. They must also be true of a cluster restored from the snapshot.
struct Summary(BTreeSet<String>);

impl Summary {
    fn of(cluster: &dyn Cluster, with_swarm: bool, wants_ports: impl Fn(&Self) -> bool) -> Self {
        let swarm = with_swarm.then(|| Swarm::of(cluster, API_TIMEOUT)).flatten().unwrap_or_default();
        let broken = cluster.broken().unwrap_or_default();
        let is_on = |name: &str| !broken.is_silent(name);

        let mut summary = Self(BTreeSet::new());
        for node in &swarm.members {
            summary.add_node(node, is_on(node.name()) && !is_outside_swarm(cluster, node.name()));
        }

        // Leave out tasks that are in a crash loop or being removed, because they will have exited before a restored
        // cluster is compared with the summary.
        let short_lived = |id: &str| match swarm.tasks.iter().find(|task| task.id == id) {
            Some(task) => history::is_crash_looping(&swarm.tasks, task) || task.desired_state == "remove",
            None => !swarm.members.is_empty(),
        };
        let running = swarm.tasks.iter().filter(|task| task.is_running() && !short_lived(&task.id));
        summary.0.extend(running.map(|task| format!("task {} runs", task.id)));

        let mut nodes: Vec<(Daemon, Vec<Container>)> = Vec::new();
        for daemon in Daemon::all(cluster, API_TIMEOUT).into_iter().filter(|daemon| is_on(&daemon.name)) {
            let mut containers = daemon.read(query::RUNNING_CONTAINERS).unwrap_or_default();
            containers.retain(|container| !container.task().is_some_and(short_lived));
            summary.add_containers(&daemon.name, &containers);
            nodes.push((daemon, containers));
        }

        // Across a fault, a node only remembers endpoints, and a restored one can't learn them again.
        if cluster.broken().is_ok_and(|broken| broken.faults.is_empty()) {
            let running = nodes.iter().flat_map(|(_, containers)| containers).map(Container::name).collect();
            nodes.iter().for_each(|(daemon, containers)| summary.add_endpoints(daemon, containers, &running));
        }

        if wants_ports(&summary) {
            // A blocked port uses up its timeout, so the nodes are tried side by side.
            std::thread::scope(|scope| {
                let services = &swarm.services;
                let tries = Vec::from_iter(
                    nodes
                        .iter()
                        .map(|(daemon, _)| &daemon.name)
                        .map(|node| (node, scope.spawn(move || open_ports(cluster, node, services)))),
                );
                for (node, ports) in tries {
                    let ports = ports.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                    summary.0.extend(ports.lines().map(|port| format!("{PORT}{port} of {node} is open")));
                }
            });
        }
        summary
    }

    /// Adds those of the `running` containers that a node has learned of by gossip, and so can route traffic to.
    fn add_endpoints(&mut self, daemon: &Daemon, own: &[Container], running: &BTreeSet<&str>) {
        let attached = own.iter().flat_map(|container| container.network_settings.networks.keys());
        for name in BTreeSet::from_iter(attached.map(String::as_str).chain(["ingress"])) {
            let known = endpoints::known_to(daemon, name).unwrap_or_default();
            let tasks = known.iter().map(|endpoint| &*endpoint.name).filter(|task| running.contains(task));
            self.0.extend(tasks.map(|task| format!("{} reaches /{task} in {name}", daemon.name)));
        }
    }

    fn add_node(&mut self, node: &Member, sends_heartbeats: bool) {
        // Leave out nodes whose status is about to change. A new leader may not have heard from a node yet, or may not
        // have noticed that a node has gone silent.
        let state = &node.status.state;
        if state == "unknown" || (!sends_heartbeats && state != "down") {
            return;
        }

        let name = node.name();
        let reachability = node.manager_status.as_ref().map_or("", |status| &status.reachability);
        self.0.insert(format!("{NODE}{name} is {state} {reachability}"));
        if node.manager_status.as_ref().is_some_and(|status| status.leader) {
            self.0.insert(format!("{name}{LEADS}"));
        }
    }

    fn add_containers(&mut self, node: &str, containers: &[Container]) {
        for container in containers {
            let name = container.name();
            self.0.insert(format!("/{name} on {node} is {}", container.state));
            if container.status.contains("(healthy)") {
                self.0.insert(format!("/{name} is healthy"));
            }
        }
    }
}

/// Returns the published TCP ports that accept a connection on this node, one per line. No data is sent, so the
/// services log nothing.
fn open_ports(cluster: &dyn Cluster, node: &str, services: &[Service]) -> String {
    let ports = services.iter().flat_map(|service| &service.endpoint.ports);
    let ports = ports.filter(|port| port.protocol == "tcp" && port.published_port > 0).map(|port| port.published_port);
    let connect = |port| format!("timeout 1 bash -c '</dev/tcp/127.0.0.1/{port}' && echo {port} &\n");
    let script: String = ports.map(connect).collect();
    if script.is_empty() {
        return script;
    }

    let options = ExecOptions { timeout: API_TIMEOUT, judges: true, ..ExecOptions::default() };
    let result = cluster.exec(node, &Command::Shell(script + "wait"), &options).unwrap_or_default();
    String::from_utf8_lossy(&result.stdout).into_owned()
}
