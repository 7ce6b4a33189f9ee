//! A cache of clusters that took long to prepare, so that `start --at` and `reset` don't have to run the same steps again.
//!
//! An entry is a [snapshot](Cluster::snapshot) taken before the learner had the cluster, with a [`Summary`] of what was running. A
//! cluster that boots from it is used only if it comes to match that summary. Otherwise the entry is marked as unusable, and the steps
//! are run as usual. The cache can be deleted at any time.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use lab::{Lab, Step};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::engine::{Cluster, EngineError, api};
use crate::executor::motion::{View, list, text};
use crate::sandbox::{build_identity, cache_dir, state};

/// Steps that take less time than this are simply run again, which also restores what processes had in memory.
pub const WORTH_SAVING: Duration = Duration::from_secs(3);
/// The oldest entries are deleted to stay within this number.
const MAX_ENTRIES: usize = 32;
/// Older entries aren't used, because a learner would wonder about the ages of objects.
const MAX_AGE: Duration = Duration::from_secs(7 * 24 * 3600);
/// How long a restored cluster may take to match its summary.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);
const API_TIMEOUT: Duration = Duration::from_secs(2);

/// In an entry. Without its summary, an entry is unusable.
const SUMMARY: &str = "summary";
const DISKS: &str = "disks";
/// Starts a fact that only a swarm with a leader can tell.
const NODE: &str = "node ";
/// Ends the one fact that waiting can't make true once another manager has been elected.
const LEADS: &str = " is the leader";

/// The cache entry for one sequence of steps, whether or not it exists.
pub struct Entry {
    dir: PathBuf,
    /// Whether the same manager must lead. The book relies on the first one leading until a fault says otherwise.
    keeps_leader: bool,
}

impl Entry {
    /// Returns `None` if there is no cache, or nothing to save.
    pub fn of(lab: &Lab, steps: &[Step], fixtures: Option<&Path>) -> Option<Self> {
        if steps.is_empty() {
            return None;
        }
        let mut key = Sha256::new();
        key.update(format!("{} {} {} {:?} {steps:?}", build_identity(), state::privileged(), lab.id, lab.cluster));
        fixtures.map_or(Ok(()), |dir| add_files(&mut key, dir)).ok()?;
        let key: String = format!("{:x}", key.finalize()).chars().take(32).collect();
        let entry = cache_dir()?.join("prepared").join(key);
        if age(&entry) > Some(MAX_AGE) {
            state::remove(&entry).ok()?;
        }
        let keeps_leader = steps.iter().flat_map(Step::way).all(|command| command.node != lab::LAB_NODE);
        Some(Self { dir: entry, keeps_leader })
    }

    /// The snapshot to boot from, if there is a usable one.
    pub fn snapshot(&self) -> Option<PathBuf> {
        self.dir.join(SUMMARY).exists().then(|| self.dir.join(DISKS))
    }

    /// Waits until a cluster that was booted from the snapshot is as it was. The error names something that is missing.
    pub fn await_restored(&self, cluster: &dyn Cluster) -> Result<(), String> {
        let saved = fs::read_to_string(self.dir.join(SUMMARY)).map_err(|error| error.to_string())?;
        let deadline = Instant::now() + RESTORE_TIMEOUT;
        loop {
            // Managers without a quorum take seconds to refuse a request.
            let Summary(now) = Summary::of(cluster, saved.lines().any(|fact| fact.starts_with(NODE)));
            match saved.lines().find(|fact| !now.contains(*fact)) {
                None => return Ok(()),
                Some(missing) if Instant::now() > deadline => return Err(missing.to_owned()),
                Some(missing) if missing.ends_with(LEADS) && now.iter().any(|fact| fact.ends_with(LEADS)) => {
                    return Err(missing.to_owned());
                }
                Some(_) => std::thread::sleep(POLL),
            }
        }
    }

    /// Deletes the snapshot. The empty entry keeps it from being taken again.
    pub fn mark_unusable(&self) {
        let _ = fs::remove_file(self.dir.join(SUMMARY));
        let _ = state::remove(&self.dir.join(DISKS));
    }

    /// Takes a snapshot of a cluster that has just been prepared. The caller must hold the lock of the open lab.
    pub fn save(&self, cluster: &dyn Cluster) -> Result<(), EngineError> {
        if self.dir.exists() {
            return Ok(());
        }
        let io = |source| crate::sandbox::SandboxError::Io { what: format!("write {}", self.dir.display()), source };
        let partial = self.dir.with_file_name("partial");
        state::remove(&partial)?;
        std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700)
            .recursive(true)
            .create(&partial)
            .map_err(io)?;
        let Summary(before) = Summary::of(cluster, true);
        if cluster.snapshot(&partial.join(DISKS))? {
            // What changed during the copy may be in it either way.
            let Summary(after) = Summary::of(cluster, true);
            let facts: String = before
                .intersection(&after)
                .filter(|fact| self.keeps_leader || !fact.ends_with(LEADS))
                .map(|fact| format!("{fact}\n"))
                .collect();
            fs::write(partial.join(SUMMARY), facts).and_then(|()| fs::rename(&partial, &self.dir)).map_err(io)?;
        }
        state::remove(&partial)?;
        let entries = fs::read_dir(self.dir.parent().unwrap_or(&self.dir)).map_err(io)?;
        let mut entries: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        entries.sort_by_cached_key(|entry| age(entry));
        Ok(entries.iter().skip(MAX_ENTRIES).try_for_each(|entry| state::remove(entry))?)
    }
}

fn age(path: &Path) -> Option<Duration> {
    path.metadata().and_then(|found| found.modified()).ok()?.elapsed().ok()
}

fn add_files(key: &mut Sha256, dir: &Path) -> io::Result<()> {
    let entries: BTreeSet<PathBuf> = fs::read_dir(dir)?.flatten().map(|entry| entry.path()).collect();
    for path in entries {
        key.update(format!("{:?}", path.file_name()));
        match path.symlink_metadata()? {
            found if found.is_dir() => add_files(key, &path)?,
            found if found.is_file() => drop(io::copy(&mut fs::File::open(&path)?, key)?),
            _ => {}
        }
    }
    Ok(())
}

/// The facts about a cluster that a restored one must have too, as lines of text.
struct Summary(BTreeSet<String>);

impl Summary {
    fn of(cluster: &dyn Cluster, with_swarm: bool) -> Self {
        let mut facts = BTreeSet::new();
        let view = with_swarm.then(|| View::of_any(cluster)).flatten().unwrap_or_default();
        let off = cluster.broken().unwrap_or_default().nodes;
        let is_on = |name: &str| off.iter().all(|off| off.name != name);
        // The managers may not have noticed yet that a node is off.
        let is_settled =
            |node: &&Value| is_on(text(node, "/Description/Hostname")) || node["Status"]["State"] == "down";
        for node in list(&view.nodes).filter(is_settled) {
            let (state, reachability) = (text(node, "/Status/State"), text(node, "/ManagerStatus/Reachability"));
            facts.insert(format!("{NODE}{} is {state} {reachability}", text(node, "/Description/Hostname")));
            if node["ManagerStatus"]["Leader"] == true {
                facts.insert(format!("{}{LEADS}", text(node, "/Description/Hostname")));
            }
        }
        // A task in a crash loop is gone before anyone looks.
        let short_lived: Vec<&Value> = list(&view.tasks).filter(|task| view.fails_again(task)).collect();
        let lasts = |id: &str| short_lived.iter().all(|task| task["ID"] != id);
        let running = list(&view.tasks).filter(|task| text(task, "/Status/State") == "running");
        facts.extend(running.map(|task| text(task, "/ID")).filter(|id| lasts(id)).map(|id| format!("task {id} runs")));
        for node in cluster.nodes().iter().filter(|node| is_on(&node.name)) {
            let Ok(socket) = cluster.socket(&node.name) else { continue };
            let containers = api::call(&socket, "GET", "/containers/json", None, API_TIMEOUT).unwrap_or_default();
            for container in list(&containers).filter(|one| lasts(text(one, "/Labels/com.docker.swarm.task.id"))) {
                let (name, state) = (text(container, "/Names/0"), text(container, "/State"));
                facts.insert(format!("{name} on {} is {state}", node.name));
                facts.extend(text(container, "/Status").contains("(healthy)").then(|| format!("{name} is healthy")));
            }
        }
        Self(facts)
    }
}
