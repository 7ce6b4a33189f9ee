//! Writes a command's files into a directory that the user chose, without destroying anything of theirs.
//!
//! A command opens an [`OutputDir`], puts its files into a [`Batch`], and commits that. The directory keeps a record of
//! what was written, which decides the fate of a file that is in the way:
//!
//! | The file is | It is |
//! |---|---|
//! | as swarmlab wrote it | replaced or removed |
//! | edited since, or in the output of a release that kept no record | moved aside, with a message |
//! | unknown, or one of the command's inputs | kept, and the command fails before it changes anything |
#![allow(clippy::disallowed_methods, reason = "this is the module that commands must use")]

mod plan;
mod record;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use atomic_file::AtomicFile;
use classroom::Files;

use crate::error::CliError;
use crate::paths::{resolve, stays_inside};
use plan::Plan;
use record::Record;
pub use record::{Kind, OWN_DIR};

/// Why a command's files can't be written.
#[derive(Debug, thiserror::Error)]
enum OutputError {
    #[error("cannot write to {}, because this command reads {}; choose another output directory", path.display(), input.display())]
    Overlap { path: PathBuf, input: PathBuf },
    #[error(
        "{} already has {}, which this command didn't write. Nothing was changed; move what is in the way, or choose another directory",
        dir.display(),
        list(paths)
    )]
    Foreign { dir: PathBuf, paths: Vec<PathBuf> },
    #[error("the path {0:?} leaves the output directory")]
    Escapes(PathBuf),
    #[error("{}", .0.with_remedy("delete it"))]
    Record(#[from] versioned_file::FormatError),
    #[error("cannot write {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl From<OutputError> for CliError {
    fn from(error: OutputError) -> Self {
        Self::other(error)
    }
}

fn at<E: Into<io::Error>>(path: &Path) -> impl Fn(E) -> OutputError {
    move |source| OutputError::Io { path: path.to_owned(), source: source.into() }
}

/// A directory that a command may write to. It doesn't have to exist.
#[derive(Debug)]
pub struct OutputDir {
    /// The path as the user gave it.
    named: PathBuf,
    root: PathBuf,
    kind: Kind,
    inputs: Vec<PathBuf>,
}

impl OutputDir {
    /// Opens `path` without changing it. `inputs` are the files and directories that the command reads.
    ///
    /// # Errors
    /// Fails if `path` is one of the inputs or inside one.
    pub fn open(path: &Path, kind: Kind, inputs: &[PathBuf]) -> Result<Self, CliError> {
        let inputs = inputs.iter().map(|input| resolve(input)).collect();
        let dir = Self { named: path.to_owned(), root: resolve(path), kind, inputs };
        dir.refuse_input(&dir.root)?;

        if dir.root.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
            return Err(at(path)(io::ErrorKind::NotADirectory).into());
        }
        Ok(dir)
    }

    /// Returns the path as the user gave it.
    pub fn path(&self) -> &Path {
        &self.named
    }

    /// Starts an empty batch of files.
    pub fn batch(&self) -> Result<Batch<'_>, CliError> {
        let staging = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir();
        let staging = staging.map_err(CliError::io("cannot create a temporary directory"))?;
        Ok(Batch { dir: self, staging, replaced: Vec::new(), withdrawn: Vec::new() })
    }

    /// Fails as a commit of files with these names would. Slow commands call this before they begin their work.
    pub fn check(&self, names: &[&str]) -> Result<(), CliError> {
        let batch = self.batch()?;
        names.iter().try_for_each(|name| batch.add(name, b"not written yet"))?;
        batch.check()
    }

    /// Creates a subdirectory for [`cache`](Self::cache).
    pub fn cache_dir(&self, name: &str) -> Result<PathBuf, CliError> {
        // Without a record, the cache would make this look like the output of an earlier release.
        self.batch()?.commit()?;
        self.create_dir(&self.root.join(name))?;
        Ok(self.named.join(name))
    }

    /// Stores a file that is named after a hash of its inputs. No user's file has such a name, so it needs no record.
    pub fn cache(&self, name: &Path, content: &[u8]) -> Result<(), CliError> {
        Ok(self.store(&self.root.join(inside(name)?), content, atomic_file::ORDINARY)?)
    }

    fn refuse_input(&self, path: &Path) -> Result<(), OutputError> {
        match self.inputs.iter().find(|input| path.starts_with(input)) {
            Some(input) => Err(OutputError::Overlap { path: path.to_owned(), input: input.clone() }),
            None => Ok(()),
        }
    }

    /// Creates a directory and its parents, and returns those that are new, outermost first.
    fn create_dir(&self, dir: &Path) -> Result<Vec<PathBuf>, OutputError> {
        let mut missing: Vec<PathBuf> = dir.ancestors().take_while(|dir| !dir.exists()).map(Path::to_owned).collect();
        missing.reverse();

        fs::create_dir_all(dir).map_err(at(dir))?;
        missing.iter().for_each(|dir| self.hand_over(dir));
        Ok(missing)
    }

    fn create_parent(&self, path: &Path) -> Result<Vec<PathBuf>, OutputError> {
        self.create_dir(path.parent().unwrap_or(&self.root))
    }

    fn store(&self, path: &Path, mut content: impl io::Read, mode: u32) -> Result<(), OutputError> {
        self.create_parent(path)?;
        let mut file = AtomicFile::create(path, mode).map_err(at(path))?;
        io::copy(&mut content, &mut file).map_err(at(path))?;
        file.commit().map_err(at(path))?;
        self.hand_over(path);
        Ok(())
    }

    /// Gives a grader's file to the teacher who ran `sudo`, so that they can edit, move and delete it.
    fn hand_over(&self, path: &Path) {
        let id = |name: &str| std::env::var(name).ok()?.parse().ok();
        if self.kind == Kind::Grades && lab_sandbox::state::privileged() {
            // Some file systems have no owners, such as a USB stick's. That is no reason to lose the grades.
            let _ = lchown(path, id("SUDO_UID"), id("SUDO_GID"));
        }
    }

    fn move_aside(&self, names: &[PathBuf]) -> Result<(), OutputError> {
        if names.is_empty() {
            return Ok(());
        }
        let mut candidates = (1..=u32::MAX).map(|number| Path::new(OWN_DIR).join(format!("kept-{number}")));
        let kept = candidates.find(|name| self.root.join(name).symlink_metadata().is_err()).unwrap_or_default();

        for name in names {
            let to = self.root.join(&kept).join(name);
            self.create_parent(&to)?;
            fs::rename(self.root.join(name), &to).map_err(at(&to))?;
        }
        eprintln!("Note: moved {} to {}, to keep any edits.", list(names), self.named.join(kept).display());
        Ok(())
    }

    /// Removes a file, and the directories that this leaves empty.
    fn remove(&self, name: &Path) -> Result<(), OutputError> {
        let path = self.root.join(name);
        fs::remove_file(&path).map_err(at(&path))?;
        let _ = path.ancestors().skip(1).take_while(|dir| *dir != self.root).try_for_each(fs::remove_dir);
        Ok(())
    }
}

/// The files that a command is about to write. Dropping it changes nothing.
#[derive(Debug)]
pub struct Batch<'d> {
    dir: &'d OutputDir,
    staging: tempfile::TempDir,
    replaced: Vec<PathBuf>,
    withdrawn: Vec<PathBuf>,
}

impl Batch<'_> {
    /// Returns the temporary directory that holds the batch, for a library or program that writes files itself.
    pub fn path(&self) -> &Path {
        self.staging.path()
    }

    /// Adds a file. Fails if `name` leaves the directory.
    pub fn add(&self, name: impl AsRef<Path>, content: impl AsRef<[u8]>) -> Result<(), CliError> {
        let path = self.prepare(name.as_ref())?;
        Ok(atomic_file::write(&path, content.as_ref()).map_err(at(&path))?)
    }

    /// Adds files below the subdirectory `below`, which may be empty.
    pub fn add_all(&self, below: &str, files: &Files) -> Result<(), CliError> {
        files.iter().try_for_each(|(name, content)| self.add(Path::new(below).join(name), content))
    }

    /// Adds a symbolic link.
    pub fn link(&self, name: &str, target: &Path) -> Result<(), CliError> {
        let path = self.prepare(name.as_ref())?;
        Ok(symlink(target, &path).map_err(at(&path))?)
    }

    /// Takes a subdirectory out of the batch again, if it's there.
    pub fn leave_out(&self, name: &Path) -> Result<(), CliError> {
        let path = self.path().join(inside(name)?);
        Ok(lab_sandbox::state::remove_tree(&path).map_err(at(&path))?)
    }

    /// Has the commit remove the files that earlier runs wrote below `below`, unless the batch has them. An empty path
    /// stands for the whole directory.
    pub fn replace_all(&mut self, below: &str) {
        self.replaced.push(below.into());
    }

    /// Has the commit clear away an outdated file, even one from a release that kept no record. A user's file of that name
    /// stays.
    pub fn withdraw(&mut self, name: &str) {
        self.withdrawn.push(name.into());
    }

    /// Fails as [`commit`](Self::commit) would, but changes nothing.
    pub fn check(&self) -> Result<(), CliError> {
        Ok(Plan::of(self).map(drop)?)
    }

    /// Writes the batch to its directory.
    pub fn commit(self) -> Result<Written, CliError> {
        let dir = self.dir;
        let mut written = dir.create_dir(&dir.root)?;
        // Network file systems may be unable to lock a directory.
        let lock = File::open(&dir.root).map_err(at(&dir.root))?;
        let _ = lock.lock();

        let plan = Plan::of(&self)?;
        dir.move_aside(&Vec::from_iter(plan.move_aside))?;
        plan.remove.iter().try_for_each(|name| dir.remove(name))?;

        // The record comes first. After an interruption, the old files then count as edited, and none is unknown.
        if let Some(name) = dir.kind.record() {
            let path = dir.root.join(name);
            let json = serde_json::to_vec_pretty(&plan.record).map_err(at(&path))?;
            dir.store(&path, &json[..], atomic_file::ORDINARY)?;
        }

        for name in &plan.write {
            let to = dir.root.join(name);
            written.extend(dir.create_parent(&to)?);
            self.install(&self.path().join(name), &to)?;
            written.push(to);
        }
        Ok(Written(written))
    }

    fn install(&self, from: &Path, to: &Path) -> Result<(), OutputError> {
        if let Ok(target) = fs::read_link(from) {
            return symlink(target, to).map_err(at(to));
        }
        let file = File::open(from).map_err(at(to))?;
        let mode = file.metadata().map_err(at(to))?.permissions().mode();
        self.dir.store(to, file, mode & 0o777)
    }

    fn prepare(&self, name: &Path) -> Result<PathBuf, OutputError> {
        let path = self.path().join(inside(name)?);
        path.parent().map_or(Ok(()), fs::create_dir_all).map_err(at(&path))?;
        Ok(path)
    }
}

/// The files that a commit wrote, and the directories that it created.
#[derive(Debug)]
pub struct Written(Vec<PathBuf>);

impl Written {
    /// Removes them again, as far as possible.
    pub fn undo(self) {
        for path in self.0.iter().rev() {
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        }
    }
}

fn inside(name: &Path) -> Result<&Path, OutputError> {
    let is_inside = stays_inside(name) && name.file_name().is_some();
    if is_inside { Ok(name) } else { Err(OutputError::Escapes(name.to_owned())) }
}

/// If `output` is a subdirectory of `input` that holds none of the input, returns its path there. The command can then
/// write to it, provided that it skips it when it reads.
pub fn nested(output: &Path, kind: Kind, input: &Path) -> Option<PathBuf> {
    let output = resolve(output);
    let name = output.strip_prefix(resolve(input)).ok().filter(|name| name.file_name().is_some())?;
    let has_files = output.read_dir().is_ok_and(|mut entries| entries.next().is_some());
    (!has_files || kind.is_in(&output)).then(|| name.to_owned())
}

fn list(paths: &[PathBuf]) -> String {
    const MAX_SHOWN: usize = 5;

    let shown: Vec<String> = paths.iter().take(MAX_SHOWN).map(|path| path.display().to_string()).collect();
    match paths.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
