//! Keeps an assignment's frozen copy: `class handout` writes it, `class update` replaces it, and `grade` uses it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use classroom::assignment::{Assignment, Book, Change, FROZEN, Provenance};
use classroom::submission::stamp_of;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::released::RELEASES;
use lab_runner::tasks::{Basis, Tasks};

use crate::gradebook::Store;
use crate::grader::download::Download;

/// The file that keeps the frozen copy that was replaced last.
const PREVIOUS: &str = "frozen.previous.json";

/// What a new edition takes over.
#[derive(Debug, Clone, Copy)]
pub enum Adopt<'a> {
    /// Nothing: the tasks stay as they were handed out.
    Nothing,
    /// The teacher's edits. The book's chapters stay as they were handed out.
    Edits,
    /// The teacher's edits, and the chapters of today's book.
    Book,
    /// The teacher's edits, and the chapters of this earlier release.
    Release(&'a str),
}

/// The next edition of an assignment, which isn't saved yet.
pub struct Revision {
    /// The assignment with the new tasks.
    pub class: Class,
    /// How it is known which tasks were handed out.
    pub basis: Basis,
    /// The name of the edition that it replaces, and the changes since. `None` if it replaces no other tasks.
    pub replaced: Option<(String, Vec<Change>)>,
}

impl Revision {
    /// Prepares the next edition of the assignment in `dir`.
    pub fn prepare(dir: &Path, content: &Content, adopt: Adopt<'_>) -> Result<Self, CliError> {
        if Content::is_handout(dir) {
            return Err(CliError::usage(format!(
                "{} is a student's handout; pass the teacher's assignment folder",
                dir.display()
            )));
        }

        let tasks = Tasks::open(dir, content)?;
        // `previous` has the tasks as they were handed out, and `basis` says how that is known.
        let (previous, basis) = tasks.as_set(&BTreeSet::new())?;

        let mut next = match (adopt, &basis) {
            (Adopt::Release(release), _) => tasks.of_release(release)?,
            (_, Basis::OneOf(releases)) => return Err(unknown_release(dir, releases)),
            (Adopt::Book, Basis::Draft) if previous.chapters().depends_on_release() => {
                return Err(unknown_release(dir, &RELEASES));
            }
            (Adopt::Nothing, _) => previous.clone(),
            (Adopt::Edits, _) => tasks.draft(previous.chapters()).map_err(|error| with_update_advice(&tasks, error))?,
            (Adopt::Book, _) => tasks.draft(&chapters_to_keep(&previous, content))?,
        };

        // Tasks that were handed out are superseded, so that their sheets stay valid.
        let mut replaced = None;
        if matches!(basis, Basis::Frozen | Basis::Release(_)) {
            next.supersede(&previous);
            if !next.has_tasks_of(&previous) {
                replaced = Some((previous.edition.clone(), next.changes_since(&previous)));
            }
        } else if !matches!(adopt, Adopt::Release(_)) {
            next.name_edition();
            if !matches!(adopt, Adopt::Nothing) && !Store::open(dir, None)?.exists() {
                next.cap_unsolved();
            }
        }

        let mut class = Class::with(dir, next)?;
        class.assignment.remember(&class.roster.students);
        Ok(Self { class, basis, replaced })
    }
}

/// Returns the chapters that adopting today's book leaves as they are. Forgetting `--labs` must not replace the teacher's
/// own chapters with built-in ones.
fn chapters_to_keep(previous: &Assignment, content: &Content) -> Book {
    let mut kept = previous.chapters().clone();
    let has_only_built_in_book = content.folder().is_none();
    kept.chapters.retain(|_, chapter| has_only_built_in_book && chapter.provenance == Provenance::Own);
    kept
}

/// Writes the frozen copy.
#[allow(clippy::disallowed_methods, reason = "keeps the copy that it replaces")]
pub fn save(class: &Class) -> Result<(), CliError> {
    let dir = &class.folder;
    let frozen = class.assignment.frozen();
    // A copy that exceeds a limit must fail now, and not on the day of grading.
    Assignment::read_frozen(&folder::read(dir)?, frozen.as_bytes()).map_err(|found| CliError::diagnostics(&found))?;

    let path = dir.join(FROZEN);
    let io = |error| CliError::caused_by(format!("cannot write {}", path.display()), error);
    match fs::read(&path) {
        Ok(old) if old == frozen.as_bytes() => return Ok(()),
        Ok(old) => atomic_file::write(&dir.join(PREVIOUS), &old).map_err(io)?,
        Err(_) => {}
    }
    atomic_file::write(&path, frozen.as_bytes()).map_err(io)
}

fn unknown_release(dir: &Path, releases: &[&str]) -> CliError {
    CliError::usage(format!(
        "{} has no {FROZEN}, which `swarmlab class handout` writes, so it's unknown which exercises were set. If you handed it out \
         with release {}, first run `swarmlab class update --release RELEASE`",
        dir.display(),
        releases.join(" or ")
    ))
}

/// Explains an error that only occurs with the frozen chapters, such as naming an exercise that they don't have yet.
fn with_update_advice(tasks: &Tasks<'_>, error: CliError) -> CliError {
    match tasks.draft(&Default::default()) {
        Ok(_) => CliError::usage(format!(
            "{error}\nThe book has changed since this assignment was handed out. Run `swarmlab class update` to adopt it."
        )),
        Err(_) => error,
    }
}

/// Gives `class` the tasks that the sheets in `download` were set, and returns what the teacher should know about them.
pub fn select_tasks(class: &mut Class, download: &Download, content: &Content) -> Result<Option<String>, CliError> {
    if class.folder.join(FROZEN).exists() {
        return unadopted_edits(class, content);
    }
    if !class.assignment.chapters().depends_on_release() {
        return Ok(None);
    }

    let uploads = download.pending.iter().map(|pending| pending.clone().read().raw);
    let sheets: BTreeSet<_> = uploads.filter_map(|upload| stamp_of(&class.assignment, &class.any, upload)).collect();
    let (mut assignment, basis) = Tasks::open(&class.folder, content)?.as_set(&sheets)?;
    // The download may have added extensions.
    assignment.exceptions = class.assignment.exceptions.clone();
    class.any = assignment.edition_of("").map_err(|found| CliError::diagnostics(&found))?;
    class.assignment = assignment;

    Ok(match basis {
        Basis::Release(release) => Some(release_note(release)),
        Basis::Draft if sheets.iter().all(|stamp| stamp.edition.is_none()) => Some(
            "nothing shows that this assignment was handed out, so grading uses today's book. If an earlier release made the \
             handouts, run `swarmlab class update --release RELEASE`"
                .to_owned(),
        ),
        _ => None,
    })
}

/// Returns a warning if the teacher's files no longer have the tasks that are graded.
pub fn unadopted_edits(class: &Class, content: &Content) -> Result<Option<String>, CliError> {
    let draft = Tasks::open(&class.folder, content)?.draft(class.assignment.chapters());
    let is_unchanged = draft.is_ok_and(|draft| draft.has_tasks_of(&class.assignment));
    let warning = "you have edited the exercises or questions since they were frozen, and grading doesn't use those edits. Run \
                   `swarmlab class update` to adopt them";
    Ok((!is_unchanged).then(|| warning.to_owned()))
}

/// Says that an assignment has the exercises of an earlier release.
pub fn release_note(release: &str) -> String {
    format!(
        "this assignment is from release {release}, so it keeps that release's exercises and checks. \
         `swarmlab class update --dry-run` shows what has changed since"
    )
}
