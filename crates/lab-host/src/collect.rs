//! Puts finished exams into the gradebook, as submissions whose verdicts stand in for replays.

use std::collections::BTreeMap;
use std::path::Path;

use classroom::Student;
use classroom::grade::{End, Ran, Replay};
use classroom::sheet::facts::Facts;
use lab::Command;

use crate::material::stored_name;
use crate::store::{self, Saved};
use lab_learner::hosted::exam::{Record, Verdict};
use lab_learner::hosted::{self, HANDOUT};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::replay::Replayed;
use lab_sandbox::seat::Seat;
use lab_teach::gradebook::{REPORTS, Store};
use lab_teach::grader::download::{Download, Expectation};
use lab_teach::grader::{Examined, reports};
use lab_teach::marking::{Marker, OpenGradebook, default_author};

/// Adds these students' exams to the gradebook of the assignment in `folder`, and writes its reports. Doing so again changes nothing.
/// `dir` is the hosted class's directory.
#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
pub fn collect(folder: &Path, content: &Content, dir: &Path, seats: &[(Student, Seat)]) -> Result<(), CliError> {
    let mut class = Class::read(folder, content)?;
    let sheets = dir.join("sheets");
    let mut records = BTreeMap::new();
    for (student, seat) in seats {
        let edition = class.assignment.edition_of(&student.id).map_err(|found| CliError::diagnostics(&found))?;
        let record = Record::read(&seat.dir)?.with_open_task_in_doubt(&seat.dir, &edition);
        let sheet = record.sheet(&seat.dir, &class.assignment, &edition);

        let path = sheets.join(format!("exam-{}.md", seat.name));
        versioned_file::replace(&path, sheet.as_bytes()).map_err(CliError::io("cannot write an exam's sheet"))?;
        records.insert(&student.id, record);
    }

    let store = Store::open(folder, None)?;
    let download =
        Download::open(&sheets, &mut class, Expectation { gradebook: Some(&store), ..Expectation::default() })?;
    download.record(&sheets, &class, &store, &reports::previous(&folder.join(REPORTS)))?;

    let book = OpenGradebook::open(store, &class, &default_author())?;
    let download = Download::recall(&mut class, &book.store, &book.log)?;
    let examined = Examined::read(&class, download, &std::env::temp_dir())?;
    let mut replays = book.store.replays()?;
    for (index, submission) in examined.evidence.intake.submissions.iter().enumerate() {
        for (exercise, commands) in examined.answers(&class, index) {
            let verdict = records.get(&submission.student.id).and_then(|record| record.verdicts.get(&exercise.id));
            if let Some(verdict) = verdict.filter(|verdict| verdict.is_for(commands)) {
                replays.add(&examined.evidence.replay_key(index, &exercise.id), &as_replay(verdict, commands))?;
            }
        }
    }

    Marker::open(folder, None, Some(&default_author()), content)?.write_reports(false).map(drop)
}

/// The transcript has each command's exit code, but not its output.
fn as_replay(verdict: &Verdict, commands: &[Command]) -> Replayed {
    let ran = |command: &Command| Ran {
        line: command.source_line,
        node: command.node.clone(),
        command: command.line.clone(),
        end: End::Exit(Facts::of(command).status.unwrap_or(0)),
        output: String::new(),
    };
    Replayed { replay: Replay { commands: commands.iter().map(ran).collect(), ..verdict.result.clone() }, doubt: None }
}

/// Opens a shell on a node of a copy of the cluster that a student left in an exam.
#[allow(clippy::disallowed_methods, reason = "writes only in a temporary directory")]
pub fn visit(class: &Class, student: &str, exercise: &str, node: &str) -> Result<(), CliError> {
    if let Some(why) = crate::capacity::lacks() {
        return Err(CliError::usage(why));
    }
    let original = seat_of(class, student)?.ok_or_else(|| {
        CliError::usage(format!(
            "{student}'s clusters aren't on this machine; run this where the exam was hosted, with sudo"
        ))
    })?;

    let io = CliError::io("cannot copy the student's seat");
    let scratch = tempfile::tempdir_in(store::root()?).map_err(&io)?;
    lab_sandbox::seat_disk::copy(&original.dir, scratch.path()).map_err(CliError::other)?;
    lab_sandbox::copy_tree(&original.dir.join(HANDOUT), &scratch.path().join(HANDOUT)).map_err(&io)?;

    let copy = Seat { dir: scratch.path().to_owned(), ..original };
    let status = copy.command().args([hosted::MODE, exercise, node]).status();
    let has_run = status.map_err(CliError::io("cannot start the seat"))?.success();
    if has_run { Ok(()) } else { Err(CliError::usage("the student's cluster couldn't be started")) }
}

/// Finds a student's seat in the class or in one of its shards.
fn seat_of(class: &Class, student: &str) -> Result<Option<Seat>, CliError> {
    let name = stored_name(&class.assignment.id);
    for entry in std::fs::read_dir(store::root()?).into_iter().flatten().flatten() {
        let own = entry.file_name().to_string_lossy().split('+').next() == Some(&name);
        let is_current = entry.path().extension().is_none();
        let Some(saved) = (own && is_current).then(|| Saved::read(&entry.path())).transpose()?.flatten() else {
            continue;
        };
        if let Some(number) = saved.members.iter().position(|member| member.student.id == student && member.has_come) {
            return Ok(Some(saved.seat(&entry.path(), number)));
        }
    }
    Ok(None)
}
