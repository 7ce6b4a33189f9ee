//! Implements `swarmlab submit`: updates the answer sheet from the work done in the lab, runs the answers on a fresh
//! cluster, shows the result, and packs the submission into a `.zip` file.

mod report;
mod summary;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use classroom::sheet::{self, Sheet, Typed};
use classroom::{Student, archive, limits};

use crate::active_lab::homework::candidates::{Origin, Work};
use crate::active_lab::homework::preview::{self, Choice};
use crate::active_lab::homework::{Homework, Notes, record_or_warn};
use crate::progress_file::{ProgressFile, StepState};
use lab_cluster::interrupt;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::report::count;
use lab_runner::say;
use versioned_file::replace;

/// The name of the backup that `submit` makes before it changes the answer sheet. The leading dot keeps the backup out
/// of the `.zip` file.
const BACKUP: &str = ".sheet.previous.md";

/// What to submit, and how.
#[derive(Debug)]
pub struct Options {
    /// The handout's directory.
    pub handout: PathBuf,
    /// The student's id. The default is the one in the handout or the sheet.
    pub student: Option<String>,
    /// Whether recorded commands replace answers that were edited by hand.
    pub overwrite: bool,
    /// The attempts to hand in, each as `EXERCISE=N`.
    pub attempts: Vec<String>,
    /// Whether to test the answers on a fresh cluster before packing them.
    pub replay: bool,
    /// Whether to ask before packing, if there is a terminal.
    pub confirm: bool,
    /// A file in which to describe the result as JSON, for the homework page.
    pub report: Option<PathBuf>,
}

/// Updates the sheet, prints a summary of each answer, and writes the `.zip` file to hand in.
pub fn submit(options: &Options) -> Result<(), CliError> {
    let handout_dir = options.handout.clone();
    let not_a_handout = || {
        CliError::usage(format!(
            "{} is not an assignment handout; run this command in your handout folder",
            handout_dir.display()
        ))
    };
    let content = Content::find(Some(&handout_dir)).map_err(|_| not_a_handout())?;
    let homework = Homework::of(&content)?.ok_or_else(not_a_handout)?;
    let (assignment, edition) = (&homework.class.assignment, &homework.class.any);
    let path = handout_dir.join(sheet::FILE);
    let text = read_sheet(&path)?;
    sheet::check_format(&path.to_string_lossy(), &text).map_err(|newer| CliError::usage(newer.to_string()))?;
    let (existing, _) = Sheet::read(sheet::FILE, &text, assignment, edition);
    let student = options.student.clone().or_else(|| student_in(&homework, &existing));
    let student = student
        .or_else(|| ask("Enter the student id that you use in this course: "))
        .ok_or_else(|| CliError::usage("no student id; pass --student ID, or write it after `Student:` in sheet.md"))?;
    Notes::read(&handout_dir)?;
    record_or_warn(|recorder| recorder.collect());
    let (notes, progress_file) = (Notes::read(&handout_dir)?, ProgressFile::load()?);
    let work: Vec<Work<'_>> = assignment
        .exercises()
        .map(|id| Work {
            written: answer_in(&existing, id),
            attempts: notes.attempts(id),
            submitted: notes.submitted.get(id),
        })
        .collect();
    let picked = picked_attempts(options, &homework)?;
    let choices = choose(options, &homework, &progress_file, &work, &picked)?;

    let changed = choices.iter().filter(|choice| choice.candidates[0].origin != Origin::Sheet);
    let changed = changed.map(|choice| (choice.exercise.id.clone(), choice.candidates[0].commands.clone())).collect();
    let hints = hints(&homework, &progress_file, &existing);
    let is_ours = !existing.answers.is_empty() && existing.assignment.as_ref().is_none_or(|id| *id == assignment.id);
    let base = if is_ours { text.clone() } else { sheet::write(assignment, edition, None, &BTreeMap::new(), &hints) };
    let updated = sheet::update(&base, edition, &student, &changed, &hints);
    write_sheet(&handout_dir, &text, &updated)?;
    let (written, diagnostics) = Sheet::read(sheet::FILE, &updated, assignment, edition);
    Notes::edit(&handout_dir, |notes| {
        for (choice, work) in choices.iter().zip(&work) {
            let id = &choice.exercise.id;
            let read_back = Some(answer_in(&written, id)).filter(|_| !picked.contains_key(id));
            let receipt = work.receipt(choice.candidates[0].origin, read_back.as_deref());
            notes.submitted.extend(receipt.map(|receipt| (id.clone(), receipt)));
        }
    })?;

    for (index, (choice, work)) in choices.iter().zip(&work).enumerate() {
        let solved = progress_file.step(&choice.exercise.lab.id, &choice.exercise.step).state == StepState::Done;
        summary::print(index + 1, choice, work, solved && assignment.show_checks);
    }
    let mut warnings: Vec<String> = diagnostics.iter().take(limits::NOTES).map(ToString::to_string).collect();
    for node in notes.overflowing() {
        warnings.push(format!(
            "Your commands on {node} are no longer recorded, because the recording reached its size limit. Run \
             `swarmlab start EXERCISE --fresh` to start the exercise again."
        ));
    }
    warnings.iter().for_each(|warning| say!("\n{warning}"));
    if !assignment.show_checks {
        say!("\nThis assignment doesn't show whether an exercise is solved, so your answers weren't tested.");
    }
    let empty = choices.iter().filter(|choice| choice.candidates[0].commands.is_empty()).count();
    if empty > 0 {
        say!("\nYou have {} without an answer.", count(empty, "exercise"));
    }
    if options.confirm && std::io::stdin().is_terminal() {
        let answer = ask(&format!("\nPack the current version of {} into the .zip to hand in? [Y/n] ", path.display()))
            .unwrap_or_default();
        if answer.to_lowercase().starts_with('n') {
            say!("Nothing was packed. Edit {} and run `swarmlab submit` again.", path.display());
            return Ok(());
        }
    }
    let name = format!("{}-{}", assignment.id, Student::unknown(&student).file_name());
    let files = folder::submission_files(&handout_dir, &assignment.id)?;
    let packed = handout_dir.join(format!("{name}.zip"));
    replace(&packed, &archive::pack(&name, &files)).map_err(CliError::io("cannot write the .zip file"))?;
    say!("\nHand in {} ({}).", packed.display(), count(files.len(), "file"));
    if let Some(due) = &assignment.due {
        say!("It is due {}.", due.shown());
    }

    let Some(path) = &options.report else { return Ok(()) };
    let answers = choices.iter().zip(&work).map(|(choice, work)| report::Answer::of(choice, work)).collect();
    let report = report::Report { file: &format!("{name}.zip"), answers, warnings: &warnings };
    std::fs::write(path, serde_json::json!(report).to_string()).map_err(CliError::io("cannot write the report"))
}

/// Returns the id that [`submit`] uses by default, if the handout or its sheet has one.
pub fn known_student(homework: &Homework) -> Option<String> {
    let text = read_sheet(&homework.folder.join(sheet::FILE)).unwrap_or_default();
    let (sheet, _) = Sheet::read(sheet::FILE, &text, &homework.class.assignment, &homework.class.any);
    student_in(homework, &sheet)
}

fn student_in(homework: &Homework, sheet: &Sheet) -> Option<String> {
    // A sheet may name partners beside the handout's student.
    let recipient = homework.class.assignment.student.as_ref();
    let written = sheet.student.as_ref().filter(|line| recipient.is_none_or(|own| line.contains(own)));
    written.or(recipient).cloned()
}

/// Returns the candidate answers for each exercise. The first candidate is the one to submit.
fn choose<'h>(
    options: &Options,
    homework: &'h Homework,
    progress_file: &ProgressFile,
    work: &[Work<'_>],
    picked: &BTreeMap<String, usize>,
) -> Result<Vec<Choice<'h>>, CliError> {
    let mut choices = Vec::new();
    for (exercise, work) in homework.exercises().iter().zip(work) {
        let candidates = match picked.get(&exercise.id) {
            Some(number) => vec![work.attempt(*number).ok_or_else(|| {
                let id = &exercise.id;
                CliError::usage(format!(
                    "`{id}` has no attempt {number}; run `swarmlab submit` to see the number of attempts"
                ))
            })?],
            None => work.candidates(options.overwrite),
        };
        choices.push(Choice { exercise, candidates, replay: None });
    }
    if homework.class.assignment.show_checks && options.replay {
        interrupt::watch();
        interrupt::set_exit_message(
            "nothing was packed; run `swarmlab submit --no-replay` to pack without testing your answers",
        );
        let mut files = classroom::Files::new();
        for (path, content) in folder::submission_files(&homework.folder, &homework.class.assignment.id)?.iter() {
            if path != sheet::FILE {
                files
                    .add(sheet::FILE, path, content.to_vec())
                    .map_err(|diagnostic| CliError::usage(diagnostic.to_string()))?;
            }
        }
        let engine = progress_file.last().map_or("embedded", |open| &open.engine);
        preview::replay(homework, engine, &files, &mut choices)?;
    }
    Ok(choices)
}

/// Parses the `--attempt` options into attempt numbers by exercise id.
fn picked_attempts(options: &Options, homework: &Homework) -> Result<BTreeMap<String, usize>, CliError> {
    let pick = |text: &String| {
        let invalid =
            || CliError::usage(format!("--attempt {text}: expected an exercise and a number, such as `scale=1`"));
        let (name, number) = text.split_once('=').ok_or_else(invalid)?;
        Ok((homework.named(name)?.id.clone(), number.parse().map_err(|_| invalid())?))
    };
    options.attempts.iter().map(pick).collect()
}

fn answer_in(sheet: &Sheet, exercise: &str) -> Vec<Typed> {
    sheet.answers.get(exercise).into_iter().flatten().map(Typed::from).collect()
}

/// Returns the number of hints used for each exercise.
fn hints(homework: &Homework, progress_file: &ProgressFile, sheet: &Sheet) -> BTreeMap<String, u32> {
    let mut hints = sheet.hints.clone();
    for exercise in homework.exercises() {
        let taken = progress_file.hints_taken(&exercise.lab.id, &exercise.step);
        let taken = u32::try_from(taken).unwrap_or(u32::MAX);
        let before = hints.entry(exercise.id.clone()).or_insert(0);
        *before = (*before).max(taken);
    }
    hints
}

/// Reads the sheet in any encoding that the grader accepts. Returns an empty string if there is no sheet.
fn read_sheet(path: &Path) -> Result<String, CliError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(limits::TEXT_BYTES as u64 + 1).read_to_end(&mut bytes)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(CliError::usage(format!("{}: {error}", path.display())))
        }
        _ => classroom::decode(&path.display().to_string(), &bytes)
            .map_err(|diagnostic| CliError::usage(diagnostic.to_string())),
    }
}

fn write_sheet(handout_dir: &Path, old: &str, new: &str) -> Result<(), CliError> {
    // If the grader couldn't read the new sheet, the student would get no points at all, so verify that it is readable
    // before writing it.
    classroom::decode(sheet::FILE, new.as_bytes()).map_err(|diagnostic| {
        CliError::usage(format!(
            "your recorded commands don't fit in sheet.md ({}), so the file wasn't changed. Write a shorter version \
             of your longest answer in sheet.md by hand, and save any large files next to sheet.md",
            diagnostic.found
        ))
    })?;
    if new != old {
        replace(&handout_dir.join(BACKUP), old.as_bytes()).map_err(CliError::io(BACKUP))?;
        replace(&handout_dir.join(sheet::FILE), new.as_bytes()).map_err(CliError::io(sheet::FILE))?;
    }
    Ok(())
}

fn ask(question: &str) -> Option<String> {
    if !std::io::stdin().is_terminal() {
        return None;
    }
    print!("{question}");
    let _ = std::io::stdout().flush();
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).ok()?;
    Some(answer.trim().to_owned()).filter(|answer| !answer.is_empty())
}
