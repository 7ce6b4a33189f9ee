//! Decides what committing a batch does to each file, without changing any.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::record::fingerprint;
use super::{Batch, OWN_DIR, OutputDir, OutputError, Record, at};

/// The changes to an output directory, by paths relative to it.
pub(super) struct Plan {
    pub move_aside: BTreeSet<PathBuf>,
    pub remove: BTreeSet<PathBuf>,
    pub write: Vec<PathBuf>,
    /// The record after these changes.
    pub record: Record,
}

/// Whose an existing entry is.
#[derive(PartialEq, Eq)]
enum Owner {
    /// It is as this command wrote it.
    Command,
    /// This command wrote it, or may have, and the user may have changed it.
    Both,
    User,
}

impl Plan {
    pub fn of(batch: &Batch<'_>) -> Result<Self, OutputError> {
        let dir = batch.dir;
        if dir.root.join(OWN_DIR).symlink_metadata().is_ok_and(|found| !found.is_dir()) {
            return Err(OutputError::Foreign { dir: dir.named.clone(), paths: vec![OWN_DIR.into()] });
        }

        let before = Existing { dir, record: Record::read(&dir.root, dir.kind)? };
        let staged = staged_files(batch.path())?;
        let record = before.record.clone();
        let mut plan = Self { move_aside: BTreeSet::new(), remove: BTreeSet::new(), write: Vec::new(), record };

        let mut foreign = BTreeSet::new();
        for (name, print) in &staged {
            foreign.extend(plan.add(&before, name, print, batch.path().join(name).is_symlink())?);
        }
        if !foreign.is_empty() {
            return Err(OutputError::Foreign { dir: dir.named.clone(), paths: Vec::from_iter(foreign) });
        }

        let recorded = before.record.files.keys().map(PathBuf::from);
        let replaced = recorded.filter(|name| batch.replaced.iter().any(|below| name.starts_with(below)));
        for name in replaced.chain(batch.withdrawn.iter().cloned()).filter(|name| !staged.contains_key(name)) {
            plan.retire(&before, name);
        }
        Ok(plan)
    }

    /// Plans one file of the batch, and returns the user's entry that is in its way, if any.
    fn add(
        &mut self,
        before: &Existing<'_>,
        name: &Path,
        print: &str,
        is_link: bool,
    ) -> Result<Option<PathBuf>, OutputError> {
        let path = before.dir.root.join(name);
        let obstacle = before.obstacle(name);
        let is_in_place = obstacle.as_deref() == Some(name);

        // A user's file doesn't become ours by having the same content.
        if is_in_place && fingerprint(&path).is_ok_and(|found| found == print) {
            if before.owner(name) != Owner::User {
                self.record.files.insert(key(name), print.to_owned());
            }
            return Ok(None);
        }

        before.dir.refuse_input(&path)?;
        if let Some(obstacle) = obstacle {
            match before.owner(&obstacle) {
                Owner::User => return Ok(Some(obstacle)),
                Owner::Both => _ = self.move_aside.insert(obstacle),
                // One regular file replaces another atomically.
                Owner::Command if is_in_place && !is_link && !path.is_symlink() => {}
                Owner::Command => _ = self.remove.insert(obstacle),
            }
        }

        self.write.push(name.to_owned());
        self.record.files.insert(key(name), print.to_owned());
        Ok(None)
    }

    /// Plans the end of a file that the batch no longer has.
    fn retire(&mut self, before: &Existing<'_>, name: PathBuf) {
        self.record.files.remove(&key(&name));
        let moves_with_parent = name.ancestors().any(|parent| self.move_aside.contains(parent));
        let is_file = before.obstacle(&name).as_ref() == Some(&name) && !before.dir.root.join(&name).is_dir();
        if moves_with_parent || !is_file {
            return;
        }

        match before.owner(&name) {
            Owner::Command => _ = self.remove.insert(name),
            Owner::Both => _ = self.move_aside.insert(name),
            Owner::User => {}
        }
    }
}

/// An output directory as it is now.
struct Existing<'d> {
    dir: &'d OutputDir,
    record: Record,
}

impl Existing<'_> {
    /// Returns the entry at `name`, or the first on the way there that isn't a real directory.
    fn obstacle(&self, name: &Path) -> Option<PathBuf> {
        let mut so_far = PathBuf::new();
        for part in name {
            so_far.push(part);
            if !self.dir.root.join(&so_far).symlink_metadata().ok()?.is_dir() {
                break;
            }
        }
        Some(so_far)
    }

    fn owner(&self, name: &Path) -> Owner {
        let path = self.dir.root.join(name);
        if self.dir.inputs.iter().any(|input| path.starts_with(input) || input.starts_with(&path)) {
            return Owner::User;
        }

        let was_ours = || self.record.files.keys().any(|file| Path::new(file).starts_with(name));
        match self.record.files.get(&key(name)) {
            Some(recorded) if fingerprint(&path).is_ok_and(|found| found == *recorded) => Owner::Command,
            _ if self.record.adopted || was_ours() => Owner::Both,
            _ => Owner::User,
        }
    }
}

fn key(name: &Path) -> String {
    name.to_string_lossy().into_owned()
}

/// Returns the fingerprint of each file below `staging`. A book's own files can't pose as a record.
fn staged_files(staging: &Path) -> Result<BTreeMap<PathBuf, String>, OutputError> {
    let mut files = BTreeMap::new();
    for entry in walkdir::WalkDir::new(staging).into_iter().filter_entry(|entry| entry.file_name() != OWN_DIR) {
        let entry = entry.map_err(at(staging))?;
        if let Ok(name) = entry.path().strip_prefix(staging)
            && !entry.file_type().is_dir()
        {
            files.insert(name.to_owned(), fingerprint(entry.path()).map_err(at(entry.path()))?);
        }
    }
    Ok(files)
}
