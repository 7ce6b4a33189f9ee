//! Moves the learner's work, and the online book's labs, between the page and this machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::error::{RequestError, Result};
use super::labs;
use super::subcommand::{self, swarmlab};
use crate::online::labs as archive;
use crate::state::{AppState, lock};
use lab_cluster::IN_PAGE;
use lab_learner::active_lab::homework::{Recorder, record_or_warn};
use lab_learner::work::{FileCache, Work};
use lab_runner::content::LOADED_BOOK;
use lab_runner::error::CliError;

/// The last reply of [`changes`]: its revision, and the work that the page then had.
static SENT: Mutex<Option<(u64, Work)>> = Mutex::new(None);
/// The files that [`changes`] has read.
static FILES: LazyLock<Mutex<FileCache>> = LazyLock::new(Mutex::default);

/// Returns all of the learner's work.
pub fn export() -> Result<Work> {
    record_or_warn(Recorder::collect);
    Ok(Work::collect()?)
}

/// Returns what has changed since revision `known`, or everything if that isn't the latest one. The serial line is too
/// slow to send everything each time.
pub fn changes(known: Option<u64>) -> Result<Value> {
    let mut sent = lock(&SENT);
    let work = Work::collect_with(&mut lock(&FILES))?;
    let (latest, before) = sent.take().unwrap_or_default();
    let is_whole = known != Some(latest);
    let before = if is_whole { Work::default() } else { before };

    let reply = json!({
        "revision": latest + 1,
        "isWhole": is_whole,
        "changed": work.changes_since(&before),
        "removed": { "chapters": removed(&before.chapters, &work.chapters), "files": removed(&before.files, &work.files) },
    });
    *sent = Some((latest + 1, work));
    Ok(reply)
}

fn removed<'a, T>(before: &'a BTreeMap<String, T>, now: &BTreeMap<String, T>) -> Vec<&'a String> {
    before.keys().filter(|key| !now.contains_key(*key)).collect()
}

/// Runs `swarmlab work import` on a file with this name and text.
#[allow(clippy::disallowed_methods, reason = "writes only in a scratch directory")]
pub fn import(app: &Arc<AppState>, name: &str, text: &str, yes: bool) -> Result {
    let name = Path::new(name).file_name().ok_or(RequestError::Outdated)?;
    let directory = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
    fs::write(directory.path().join(name), text).map_err(CliError::io("cannot store the imported file"))?;

    let _lifecycle = lock(&app.lifecycle);
    let _preparing = app.prepare("Importing your work…");
    let mut command = swarmlab("work");
    command.current_dir(&directory).arg("import").args(yes.then_some("--yes")).arg("--").arg(name);
    subcommand::run(&mut command, |_| {})
}

/// Replaces the labs of the online book's machine. If the running lab has changed, it's stopped, and keeps its disks.
pub fn load_labs(app: &Arc<AppState>, base64: &str) -> Result {
    let archive = BASE64_STANDARD.decode(base64).ok().filter(|_| IN_PAGE).ok_or(RequestError::Outdated)?;
    let directory = Path::new(LOADED_BOOK);
    let running = labs::running(app).filter(|active| active.content.folder().is_none());
    let definition = || running.as_ref().and_then(|active| archive::definition(directory, &active.lab.id));

    let before = definition();
    archive::unpack(&archive, directory).map_err(CliError::io("cannot load the labs"))?;
    app.forget_book();

    if definition() == before { Ok(()) } else { labs::stop(app) }
}
