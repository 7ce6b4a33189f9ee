//! Receives a handout from the page, and gives it the file to hand in.

use std::fs;
use std::sync::Mutex;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::error::{RequestError, Result};
use super::subcommand::{self, swarmlab};
use crate::homework::{self, HandoutError};
use crate::state::AppState;
use lab_learner::active_lab::homework::{Homework, Notes, Recorder, record_or_warn};
use lab_runner::error::CliError;

/// The board's entry for the latest hand-in. Its report is null during the replay.
const ENTRY: &str = "handIn";
/// Held during a replay, which uses every CPU.
static REPLAY: Mutex<()> = Mutex::new(());

/// Adds a handout's zip to the library, and returns its key.
pub fn import(app: &AppState, name: &str, base64: &str) -> Result<String> {
    let bytes = BASE64_STANDARD.decode(base64).map_err(|_| RequestError::Outdated)?;
    let key = app.library.import(name, &bytes)?;
    app.wake();
    Ok(key)
}

/// Writes an answer into the sheet, once `submit` has finished with it.
pub fn write_answer(app: &AppState, key: &str, question: &str, text: &str) -> Result {
    let _replay = REPLAY.lock();
    let folder = &app.library.open(key)?.folder;
    lab_learner::submit::write_answer(folder, question, text)?;

    // The page calls the answer saved, and an exam can't be repeated after a loss of power.
    for path in [&folder.join(classroom::sheet::FILE), folder] {
        fs::File::open(path).and_then(|file| file.sync_all()).map_err(CliError::io("cannot save the answer"))?;
    }
    app.wake();
    Ok(())
}

/// Runs `swarmlab submit`, and publishes its report.
pub fn submit(app: &AppState, key: &str, student: &str, attempts: &[String]) -> Result {
    let _replay = REPLAY.try_lock().map_err(|_| RequestError::Busy("the replay"))?;
    let homework = app.library.open(key)?;
    let revision = revision(&homework)?;
    app.show(ENTRY, json!({ "handout": key, "revision": revision, "report": null }));

    let report = pack(&homework, student, attempts).inspect_err(|_| app.show(ENTRY, Value::Null))?;
    app.show(ENTRY, json!({ "handout": key, "revision": revision, "report": report }));
    app.wake();
    Ok(())
}

/// Returns the packed file in Base64, unless it lacks work that the student has done since.
pub fn download(app: &AppState, key: &str) -> Result<String> {
    let homework = app.library.open(key)?;
    let hand_in = app.board().get(ENTRY).clone();
    let is_current = hand_in["handout"] == key && hand_in["revision"] == revision(&homework)?;
    app.wake();

    let name = hand_in["report"]["file"].as_str().filter(|_| is_current).ok_or(HandoutError::NotPacked)?;
    let bytes = fs::read(homework.folder.join(name)).map_err(CliError::io("cannot read the packed file"))?;
    Ok(BASE64_STANDARD.encode(bytes))
}

fn pack(homework: &Homework, student: &str, attempts: &[String]) -> Result<Value> {
    let report = tempfile::NamedTempFile::new().map_err(CliError::io("cannot create a temporary file"))?;

    let mut command = swarmlab("submit");
    command.arg(&homework.folder).arg("--yes").arg("--report").arg(report.path());
    command.args((!student.is_empty()).then(|| format!("--student={student}")));
    command.args(attempts.iter().map(|attempt| format!("--attempt={attempt}")));
    subcommand::run(&mut command, |_| {})?;

    // `submit` replaces the file, so the open one stays empty.
    let json = fs::read(report.path()).map_err(CliError::io("cannot read the report"))?;
    Ok(serde_json::from_slice(&json).map_err(CliError::other)?)
}

/// Returns the revision of the student's work, including what the lab daemon hasn't collected yet.
fn revision(homework: &Homework) -> Result<String> {
    record_or_warn(Recorder::collect);
    Ok(homework::revision(homework, &Notes::read(&homework.folder)?))
}
