//! What a hosted class works on, and who is in it.

use std::fs;
use std::path::{Path, PathBuf};

use classroom::course::{Gradebook, RosterFormat};
use classroom::room::plan::{Plan, PlanStep};
use classroom::{Student, limits};

use crate::exam::Exam;
use lab_learner::hosted::HANDOUT;
use lab_learner::practice;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_teach::freeze::{Adopt, Revision};

/// What the teacher names instead of chapters, for incidents.
const PRACTICE: &str = "practice";
/// The name of the class that works on the book. It stays from week to week, and so do its links and its students' work.
const WORKSHOP: &str = "book";
/// The file in a seat's handout that has the edition for which that was written.
const EDITION: &str = ".edition";

/// Chapters, practice, or an assignment.
pub struct Material {
    /// The book.
    pub content: Content,
    /// The steps on the teacher's page.
    pub plan: Plan,
    /// The assignment, with the teacher's edits.
    pub class: Option<Class>,
    /// Its settings as an exam.
    pub exam: Option<Exam>,
    /// The students who get a link. Without any, they join with a code.
    pub students: Vec<Student>,
}

impl Material {
    /// Reads what `targets` names. `roster` lists the students of chapters or practice.
    pub fn read(targets: &[String], roster: Option<&Path>, content: &Content) -> Result<Self, CliError> {
        let is_practice = targets == [PRACTICE] && !Path::new(PRACTICE).join(folder::ASSIGNMENT).exists();
        let plan = if is_practice { practice_plan() } else { lab_teach::live_class::open::plan(targets, content)? };
        if plan.chapter.is_some() {
            let students = roster.map(read_roster).transpose()?.unwrap_or_default();
            return Ok(Self { content: content.clone(), plan, class: None, exam: None, students });
        }
        if roster.is_some() {
            return Err(CliError::usage(
                "an assignment has its own roster; save that file as roster.csv in its folder",
            ));
        }

        let dir = folder::assignment(targets.first().map(Path::new), &[Path::new(".")])?;
        let class = Revision::prepare(&lab_runner::paths::resolve(&dir), content, Adopt::Edits)?.class;
        if class.roster.students.is_empty() {
            return Err(CliError::usage("the assignment has no students yet; add them to its roster.csv"));
        }

        let plan = Plan::of_assignment(&class.assignment.title, &class.any.exercises);
        let students = class.roster.students.clone();
        Ok(Self { content: content.clone(), plan, exam: Exam::read(&class)?, class: Some(class), students })
    }

    /// Returns the name under which the class is stored.
    pub(crate) fn name(&self) -> String {
        self.class.as_ref().map_or_else(|| WORKSHOP.to_owned(), |class| stored_name(&class.assignment.id))
    }

    /// Leaves one student of an exam, who can be named in any way that the roster knows.
    pub fn keep_only(&mut self, name: &str) -> Result<(), CliError> {
        let class = self.class.as_ref().filter(|_| self.exam.is_some());
        let class =
            class.ok_or_else(|| CliError::usage("only an exam can be rehearsed; its folder has an exam.toml"))?;
        let unknown =
            || CliError::usage(format!("`{name}` is no single student; `swarmlab class students` lists them"));
        self.students = vec![class.roster.students[class.directory.find(name).one().ok_or_else(unknown)?].clone()];
        Ok(())
    }

    pub(crate) fn edition(&self) -> Option<String> {
        self.class.as_ref().map(|class| class.assignment.edition.clone())
    }

    /// Returns the first page, relative to a student's link.
    pub(crate) fn first_page(&self) -> String {
        self.plan.chapter.as_ref().map_or_else(|| "?homework".to_owned(), |chapter| format!("{chapter}.html"))
    }

    /// Returns the directory of the book, unless it's the built-in one.
    pub(crate) fn book(&self) -> Option<PathBuf> {
        self.content.folder().map(lab_runner::paths::resolve)
    }

    /// Gives a seat its student's handout, or a later edition of it. The written answers stay.
    #[allow(clippy::disallowed_methods, reason = "writes only in a seat's directory")]
    pub(crate) fn hand_out(&self, student: &str, seat: &Path) -> Result<(), CliError> {
        let Some(Class { assignment, .. }) = &self.class else { return Ok(()) };
        let edition = assignment.edition_of(student).map_err(|found| CliError::diagnostics(&found))?;
        let (files, leaks) = assignment.handout(&edition, Some(student));
        if !leaks.is_empty() {
            return Err(CliError::diagnostics(&leaks));
        }

        let dir = seat.join(HANDOUT);
        let digest = lab_runner::digest::of_files(Some(&files));
        if fs::read_to_string(dir.join(EDITION)).is_ok_and(|written| written == digest) {
            return Ok(());
        }

        let answers = lab_learner::submit::written(&dir);
        for (path, content) in files.iter() {
            let mut content = content.to_vec();
            if path == classroom::sheet::FILE {
                let blank = String::from_utf8_lossy(&content).into_owned();
                let keep = |text: String, one: &classroom::sheet::prose::Written| {
                    classroom::sheet::prose::set(&text, &one.id, &one.answer)
                };
                content = answers.iter().filter(|one| !one.answer.is_empty()).fold(blank, keep).into_bytes();
            }
            versioned_file::replace(&dir.join(path), &content).map_err(CliError::io("cannot write a handout"))?;
        }
        atomic_file::write_private(&dir.join(EDITION), digest.as_bytes())
            .map_err(CliError::io("cannot write a handout"))
    }
}

/// Returns the name under which the class of an assignment is stored.
pub(crate) fn stored_name(assignment: &str) -> String {
    format!("assignment-{assignment}")
}

fn practice_plan() -> Plan {
    let step = PlanStep {
        chapter: practice::LAB.to_owned(),
        step: lab_incident::EXERCISE.to_owned(),
        label: "1".to_owned(),
        title: "The open incident".to_owned(),
        exercise: true,
    };
    Plan { title: "Practice".to_owned(), chapter: Some(PRACTICE.to_owned()), steps: vec![step] }
}

fn read_roster(path: &Path) -> Result<Vec<Student>, CliError> {
    let mut bytes = Vec::new();
    let limit = limits::ROSTER_BYTES as u64 + 1;
    let read = fs::File::open(path).and_then(|file| std::io::copy(&mut std::io::Read::take(file, limit), &mut bytes));
    read.map_err(|error| CliError::caused_by(format!("{}: cannot read the roster", path.display()), error))?;

    let book = Gradebook::read(&path.to_string_lossy(), &bytes, &RosterFormat::default()).map_err(CliError::other)?;
    book.notes.iter().for_each(|note| eprintln!("Warning: {note}"));
    if book.students.is_empty() {
        return Err(CliError::usage(format!(
            "{} lists no students; omit --roster to use a joining code",
            path.display()
        )));
    }
    Ok(book.roster().students)
}
