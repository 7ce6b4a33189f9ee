//! Adds imported work to a learner's own. It replaces whole chapters and handouts, and leaves the others alone.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{File, HANDOUTS, HOMES, Work, WorkError};
use crate::active_lab::restore;
use crate::consent::Consent;
use crate::own_files::{self, OwnFiles};
use crate::progress_file::{ProgressFile, cluster_name};
use lab_cluster::engine;
use lab_runner::error::CliError;

/// What differed from the learner's own work, and was therefore imported.
pub struct Imported {
    /// The chapters' ids.
    pub chapters: Vec<String>,
    /// The handouts' directories.
    pub handouts: Vec<PathBuf>,
}

impl Work {
    /// Imports this work. The clusters of the chapters that it replaces are deleted.
    ///
    /// # Errors
    /// Fails, and changes nothing, if the learner doesn't agree to lose work, or if there's no room for the files.
    pub fn import(&self, consent: Consent) -> Result<Imported, CliError> {
        let _lock = restore::lock_lab()?;
        let own = Self::collect()?;
        let imported = self.differences(&own)?;
        consent.confirm_losses("The imported work replaces:", &losses(&own, &imported)?)?;

        let homes = ProgressFile::imported_dir()?;
        let staging = self.unpack(&homes)?;

        for id in &imported.chapters {
            discard_cluster(id)?;
            replace_directory(&staging.path().join(HOMES).join(id), &homes.join(id))?;
        }
        for directory in &imported.handouts {
            let name = directory.file_name().unwrap_or_default();
            replace_directory(&staging.path().join(HANDOUTS).join(name), directory)?;
        }

        crate::practice::Record::add(&self.practice)?;
        ProgressFile::edit(|progress_file| {
            for id in &imported.chapters {
                let chapter = self.chapters.get(id).cloned().unwrap_or_default();
                progress_file.replace_chapter(id, chapter.steps, chapter.last_step);
            }
            if let Some(last) = self.last_chapter.as_ref().filter(|last| imported.chapters.contains(last)) {
                progress_file.continue_with(last);
            }
        })?;
        Ok(imported)
    }

    fn differences(&self, own: &Self) -> Result<Imported, CliError> {
        let library = ProgressFile::handouts_dir()?;
        let mut handouts = self.names_in(HANDOUTS);
        handouts.retain(|name| self.files_of(HANDOUTS, name) != own.files_of(HANDOUTS, name));
        let handouts: Vec<PathBuf> = handouts.into_iter().map(|name| library.join(name)).collect();

        let mut chapters = self.names_in(HOMES);
        chapters.extend(self.chapters.keys().map(String::as_str));
        chapters.retain(|id| {
            self.chapters.get(*id) != own.chapters.get(*id) || self.files_of(HOMES, id) != own.files_of(HOMES, id)
        });

        // The cluster of a replaced handout wouldn't match the imported record of its commands.
        let progress_file = ProgressFile::load()?;
        let replaced: Vec<PathBuf> = handouts.iter().filter_map(|directory| directory.canonicalize().ok()).collect();
        for id in progress_file.known_chapters() {
            if replaced.iter().any(|directory| progress_file.origin(id) == Some(directory)) {
                chapters.insert(id);
            }
        }

        Ok(Imported { chapters: chapters.into_iter().map(str::to_owned).collect(), handouts })
    }

    /// Returns the chapters or handouts that have files.
    fn names_in(&self, directory: &str) -> BTreeSet<&str> {
        self.files.keys().filter_map(|path| path.strip_prefix(directory)?.split('/').nth(1)).collect()
    }

    fn files_of(&self, directory: &str, name: &str) -> Vec<(&String, &File)> {
        let prefix = format!("{directory}/{name}/");
        self.files.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix)).collect()
    }

    /// Writes the files to a temporary directory beside `homes`, which it creates as a private directory.
    fn unpack(&self, homes: &Path) -> Result<tempfile::TempDir, WorkError> {
        let private = fs::Permissions::from_mode(0o700);
        let staging = fs::create_dir_all(homes)
            .and_then(|()| fs::set_permissions(homes, private.clone()))
            .and_then(|()| tempfile::Builder::new().permissions(private).tempdir_in(homes.parent().unwrap_or(homes)))
            .map_err(WorkError::at(homes))?;

        for (name, file) in &self.files {
            write(&staging.path().join(name), file).map_err(WorkError::at(name.as_ref()))?;
        }
        Ok(staging)
    }
}

fn losses(own: &Work, imported: &Imported) -> Result<Vec<String>, CliError> {
    let mut losses = Vec::new();
    for id in &imported.chapters {
        let cluster = cluster_name(id);
        if own.chapters.contains_key(id) || engine::halted(&cluster)? || engine::attach(&cluster).is_ok() {
            losses.push(format!("your progress, files and cluster in {id}"));
        }
    }

    let handouts = imported.handouts.iter().filter(|directory| directory.exists()).filter_map(|path| path.file_name());
    losses.extend(handouts.map(|name| format!("your answers in the handout {}", name.display())));
    Ok(losses)
}

fn discard_cluster(chapter: &str) -> Result<(), CliError> {
    OwnFiles::of_lab(chapter)?.discard()?;
    own_files::discard_waiting(chapter)?;

    let name = cluster_name(chapter);
    if let Ok(cluster) = engine::attach(&name) {
        cluster.shutdown()?;
    }
    Ok(engine::discard(&name)?)
}

#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
fn write(path: &Path, file: &File) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, file.content.as_slice())?;
    fs::set_permissions(path, fs::Permissions::from_mode(file.mode))
}

/// Moves `from` to `to`. Neither has to exist.
#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
fn replace_directory(from: &Path, to: &Path) -> Result<(), WorkError> {
    remove_directory(to)?;
    if !from.exists() {
        return Ok(());
    }
    fs::create_dir_all(to).and_then(|()| fs::rename(from, to)).map_err(WorkError::at(to))
}

#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
fn remove_directory(path: &Path) -> Result<(), WorkError> {
    if path.exists() { fs::remove_dir_all(path).map_err(WorkError::at(path)) } else { Ok(()) }
}
