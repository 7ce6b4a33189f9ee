//! A cache of cluster [snapshots](ClusterSnapshot), so that `start --at` and `reset` don't have to run the same steps again.
//! Snapshots contain none of the learner's changes, because they are taken before the learner gets access to the
//! cluster. If a snapshot can't be restored, its entry is left empty to record the failure. The cache can be deleted at
//! any time.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use digest_io::IoWrapper;
use lab::{Lab, Step};
use sha2::{Digest, Sha256};

use lab_cluster::engine::{Cluster, EngineError};
use lab_runner::executor::ClusterSnapshot;
use lab_sandbox::{SandboxError, build_identity, cache_dir, state};

/// The maximum number of cache entries. In the online book, they take up memory.
const MAX_ENTRIES: usize = if lab_cluster::IN_PAGE { 4 } else { 32 };
/// The maximum age of a usable entry. With an older snapshot, Docker would show creation times that confuse the
/// learner.
const MAX_AGE: Duration = Duration::from_hours(7 * 24);

/// The location of the cache entry for one sequence of steps. The entry may not exist yet.
pub struct Entry(PathBuf);

/// Returns whether a step after `steps` needs earlier events. A daemon keeps its events only in memory, so a restored
/// cluster would lack them.
fn later_step_reads_events(lab: &Lab, steps: &[Step]) -> bool {
    let last = steps.iter().map(|step| step.number).max().unwrap_or(0);
    lab.steps.iter().filter(|step| step.number > last).any(reads_earlier_events)
}

/// Returns whether a step's commands or its starting state read events. Its other checks are about what the step itself causes.
fn reads_earlier_events(step: &Step) -> bool {
    let reads_events = |line: &str| line.contains("docker events");
    let in_given = step.given.iter().filter_map(|check| check.probe().command()).any(reads_events);
    in_given || step.commands_to_run().iter().any(|command| reads_events(&command.line))
}

impl Entry {
    /// Returns the cache entry for `steps`, or `None` if the cache is unavailable or a snapshot can't replace these steps.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's cache")]
    pub fn of(lab: &Lab, steps: &[Step], fixtures: Option<&Path>) -> Option<Self> {
        if steps.is_empty() || later_step_reads_events(lab, steps) {
            return None;
        }

        let mut key = IoWrapper(Sha256::new());
        key.0.update(format!("{} {} {} {:?} {steps:?}", build_identity(), state::privileged(), lab.id, lab.cluster));
        fixtures.map_or(Ok(()), |dir| add_files(&mut key, dir)).ok()?;
        let key: String = hex::encode(key.0.finalize()).chars().take(32).collect();

        let entry = cache_dir()?.join("prepared").join(key);
        if age(&entry) > Some(MAX_AGE) {
            state::remove(&entry).ok()?;
        }
        Some(Self(entry))
    }

    /// Returns the snapshot to boot from, if there is a usable one.
    pub fn snapshot(&self) -> Option<ClusterSnapshot> {
        // Otherwise, another lab could evict the entry during the boot.
        let _ = mark_used(&self.0, SystemTime::now());
        ClusterSnapshot::open(&self.0)
    }

    /// Takes a snapshot of a cluster that has just been prepared.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's cache")]
    pub fn save(&self, cluster: &dyn Cluster, steps: &[Step]) -> Result<(), EngineError> {
        if self.0.exists() {
            return Ok(());
        }

        let io = |source| SandboxError::Io { what: format!("write {}", self.0.display()), source };
        // Labs with different state directories share this cache, and may save at the same time.
        let partial = self.0.with_file_name(format!("partial-{}", std::process::id()));
        state::remove(&partial)?;
        if ClusterSnapshot::take(cluster, &steps.iter().collect::<Vec<_>>(), &partial)?.is_none() {
            return Ok(());
        }
        match fs::rename(&partial, &self.0) {
            // Another lab has saved the same entry first.
            Err(_) if self.0.exists() => state::remove(&partial)?,
            renamed => renamed.map_err(io)?,
        }

        // Evict the least recently used entries.
        let entries = most_recently_used_first(self.0.parent().unwrap_or(&self.0)).map_err(io)?;
        Ok(entries.iter().skip(MAX_ENTRIES).try_for_each(|entry| state::remove(entry))?)
    }
}

/// Records a use as the entry's access time, because its modification time is the snapshot's [`age`].
fn mark_used(entry: &Path, time: SystemTime) -> io::Result<()> {
    fs::File::open(entry)?.set_times(fs::FileTimes::new().set_accessed(time))
}

fn most_recently_used_first(cache: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries: Vec<PathBuf> = fs::read_dir(cache)?.flatten().map(|entry| entry.path()).collect();
    entries.sort_by_cached_key(|entry| Reverse(entry.metadata().and_then(|metadata| metadata.accessed()).ok()));
    Ok(entries)
}

fn age(path: &Path) -> Option<Duration> {
    path.metadata().and_then(|metadata| metadata.modified()).ok()?.elapsed().ok()
}

fn add_files(key: &mut IoWrapper<Sha256>, dir: &Path) -> io::Result<()> {
    let entries: BTreeSet<PathBuf> = fs::read_dir(dir)?.flatten().map(|entry| entry.path()).collect();
    for path in entries {
        key.0.update(format!("{:?}", path.file_name()));
        match path.symlink_metadata()? {
            metadata if metadata.is_dir() => add_files(key, &path)?,
            metadata if metadata.is_file() => drop(io::copy(&mut fs::File::open(&path)?, key)?),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_is_being_restored_is_evicted_last() {
        let cache = tempfile::tempdir().unwrap();
        let [oldest, older, newest] = [1, 2, 3].map(|second| {
            let entry = cache.path().join(second.to_string());
            fs::create_dir(&entry).unwrap();
            mark_used(&entry, SystemTime::UNIX_EPOCH + Duration::from_secs(second)).unwrap();
            entry
        });

        Entry(oldest.clone()).snapshot();

        assert_eq!(most_recently_used_first(cache.path()).unwrap(), [oldest, newest, older]);
    }

    #[test]
    fn no_snapshot_is_used_before_a_step_that_reads_events() {
        let chapter = "# Lab\n\n```console {step=make}\nmanager1$ docker volume create v\n```\n\n\
                       ```console {step=read}\nmanager1$ docker events --since 1m --until 0s\n```\n";
        let steps = "[[step]]\nid = \"make\"\ntitle = \"Make\"\n\n[[step]]\nid = \"read\"\ntitle = \"Read\"\n";
        let file = format!("format_version = 1\ntitle = \"Lab\"\n\n[cluster]\nmanagers = 1\n\n{steps}");
        let lab = lab::parse("lab.md", chapter, "lab/lab.toml", &file).unwrap();
        assert!(Entry::of(&lab, &lab.steps[..1], None).is_none());
        assert!(!later_step_reads_events(&lab, &lab.steps));
    }

    #[test]
    fn no_snapshot_is_used_before_a_starting_state_that_reads_events() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let lab = lab_runner::content::Content::Folder(root).source("chapter-12").unwrap().parse(false).unwrap();
        let exercise = lab.steps.iter().position(|step| step.id == "throw-out").unwrap();

        assert!(later_step_reads_events(&lab, &lab.steps[..exercise]));
        assert!(!later_step_reads_events(&lab, &lab.steps[..=exercise]));
    }
}
