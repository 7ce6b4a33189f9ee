//! `swarmlab submit`: writes the answer sheet from what was typed in the lab's shells, shows it, and packs it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use classroom::sheet::{self, Sheet, Typed};
use classroom::{Student, archive};

use crate::content::Content;
use crate::grader::{folder, replace};
use crate::lesson::homework::{Homework, Notes};
use crate::report::{Paint, count};
use crate::session::{Session, cluster_name};
use crate::support::Failure;

/// Arguments of `swarmlab submit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it in the folder that you were handed. It fills the empty answers of sheet.md with the commands that you typed in the
shells of `swarmlab start`; answers that are there already stay as they are. Look the sheet over, then hand in the .zip.")]
pub struct Args {
    /// The assignment's folder [default: the current one]
    folder: Option<PathBuf>,
    /// Your id, where the sheet does not name you
    #[arg(long, value_name = "ID")]
    student: Option<String>,
    /// Write all answers anew from what was typed
    #[arg(long)]
    anew: bool,
    /// Pack it without asking
    #[arg(long, short)]
    yes: bool,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), Failure> {
    let home = args.folder.clone().unwrap_or_else(|| PathBuf::from("."));
    let none =
        || Failure::usage(format!("{}: no assignment that was handed to you; run this in its folder", home.display()));
    let content = Content::find(Some(&home)).map_err(|_| none())?;
    let homework = Homework::of(&content)?.ok_or_else(none)?;
    let (assignment, edition) = (&homework.class.assignment, &homework.class.any);
    let path = home.join(sheet::FILE);
    let text = fs::read_to_string(&path).unwrap_or_default();
    sheet::check_format(&path.to_string_lossy(), &text).map_err(|newer| Failure::usage(newer.to_string()))?;
    let (own, _) = Sheet::read(sheet::FILE, &text, assignment, edition);
    let student = args.student.clone().or_else(|| assignment.student.clone()).or(own.student.clone());
    let student = student
        .or_else(|| ask("Your id, as your course system knows it: "))
        .ok_or_else(|| Failure::usage("whose is it? Say --student ID, or write it after `Student:` in sheet.md"))?;
    let notes = latest(&homework)?;
    let session = Session::load()?;
    let (mut answers, mut hints) = (BTreeMap::new(), own.hints.clone());
    for exercise in homework.exercises() {
        let written = own.answers.get(&exercise.id).filter(|commands| !commands.is_empty() && !args.anew);
        let typed = match written {
            Some(commands) => commands.iter().map(|c| Typed { node: c.node.clone(), line: c.line.clone() }).collect(),
            None => notes.answer(&exercise.id),
        };
        // the first call of `hint` tells only what differs, and none of the teacher's
        let taken = session.step(&exercise.lab.id, &exercise.step).hints.saturating_sub(1);
        let taken = u32::try_from(taken).unwrap_or(u32::MAX);
        let before = hints.entry(exercise.id.clone()).or_insert(0);
        *before = (*before).max(taken);
        answers.insert(exercise.id.clone(), typed);
    }
    let text = sheet::write(assignment, edition, Some(&student), &answers, &hints);
    replace(&path, text.as_bytes()).map_err(Failure::io("sheet.md"))?;
    show(&homework, &answers);
    let empty = answers.values().filter(|answer| answer.is_empty()).count();
    if empty > 0 {
        say!("\n{} without an answer.", count(empty, "exercise"));
    }
    if !args.yes && std::io::stdin().is_terminal() {
        let answer = ask(&format!("\nIs {} as you want it? Pack it? [Y/n] ", path.display())).unwrap_or_default();
        if answer.to_lowercase().starts_with('n') {
            say!("Nothing was packed. Edit {} and run `swarmlab submit` again.", path.display());
            return Ok(());
        }
    }
    let name = format!("{}-{}", assignment.id, Student::unknown(&student).file_name());
    let files = folder::beside(&home, &assignment.id)?;
    let packed = home.join(format!("{name}.zip"));
    replace(&packed, &archive::pack(&name, &files)).map_err(Failure::io("the .zip"))?;
    say!("\nHand in {} ({}).", packed.display(), count(files.len(), "file"));
    if let Some(due) = &assignment.due {
        say!("It is due {}.", due.shown());
    }
    Ok(())
}

/// What was typed up to now; the attendant looks only now and then.
fn latest(homework: &Homework) -> Result<Notes, Failure> {
    let now = Notes::read(&homework.folder).now;
    let exercise = now.and_then(|id| homework.exercises().iter().find(|exercise| exercise.id == id));
    if let Some(cluster) = exercise.and_then(|exercise| crate::engine::attach(&cluster_name(&exercise.lab)).ok()) {
        Notes::edit(&homework.folder, |notes| notes.follow(&*cluster))?;
    }
    Ok(Notes::read(&homework.folder))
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

fn show(homework: &Homework, answers: &BTreeMap<String, Vec<Typed>>) {
    let paint = Paint::stdout();
    for (number, exercise) in homework.exercises().iter().enumerate() {
        say!("\n{}", paint.bold(&format!("{}. {}", number + 1, exercise.title)));
        match answers.get(&exercise.id).map(Vec::as_slice) {
            None | Some([]) => say!("  (no answer: `swarmlab start {}` begins it)", exercise.id),
            Some(typed) => {
                for one in typed {
                    say!("  {} {}", paint.with(&format!("{}$", one.node), "36"), one.line.replace('\n', "\n  > "));
                }
            }
        }
    }
}
