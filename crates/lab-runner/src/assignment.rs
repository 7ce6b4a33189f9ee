//! Reads an assignment and its roster from a folder.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use classroom::assignment::{Assignment, Edition, FROZEN};
use classroom::course::{Directory, Gradebook, read_time};
use classroom::{Roster, Student, limits};
use jiff::Timestamp;
use lab::{Diagnostic, Source};

use crate::content::Content;
use crate::error::CliError;
use crate::folder::ASSIGNMENT;
use crate::tasks::{Tasks, in_folder};

/// The file that makes an assignment an exam. Its answers are judged on the students' own clusters, and never replayed.
pub const EXAM: &str = "exam.toml";
/// The names that a roster may have, unless `assignment.toml` gives another.
const ROSTERS: [&str; 6] = ["roster.csv", "roster.xlsx", "roster.xls", "roster.tsv", "roster.txt", "roster.ods"];

/// The file that makes a folder of assignments a course.
pub const COURSE: &str = "course.toml";

/// Returns the folder of the course that an assignment belongs to.
pub fn course_of(assignment: &Path) -> Option<PathBuf> {
    Some(assignment.canonicalize().ok()?.parent()?.to_owned()).filter(|parent| parent.join(COURSE).is_file())
}

/// Returns when a file was last written.
pub fn modified(file: &Path) -> Option<Timestamp> {
    file.metadata().ok()?.modified().ok()?.try_into().ok()
}

fn rosters_in(folder: &Path) -> Vec<PathBuf> {
    ROSTERS.iter().map(|name| folder.join(name)).filter(|file| file.exists()).collect()
}

/// An assignment and its roster.
pub struct Class {
    /// The assignment's folder.
    pub folder: PathBuf,
    /// The assignment.
    pub assignment: Assignment,
    /// The generic version of the assignment, which isn't specific to any student.
    pub any: Edition,
    /// The students in the class.
    pub roster: Roster,
    /// The index of the roster.
    pub directory: Directory,
    /// The roster's file and any further exports of the course system, each with its students' positions in the roster.
    pub gradebooks: Vec<(Gradebook, Vec<Option<usize>>)>,
    /// When the course system received each student's work, by position in the roster.
    pub times: BTreeMap<usize, Timestamp>,
    /// Problems found in the roster.
    pub notes: Vec<Diagnostic>,
    /// The files and directories that the assignment and its rosters were read from.
    pub inputs: Vec<PathBuf>,
}

impl Class {
    /// Reads an assignment as it was handed out, and its roster.
    pub fn read(folder: &Path, content: &Content) -> Result<Self, CliError> {
        let (assignment, _) = Tasks::open(folder, content)?.as_set(&Default::default())?;
        Self::with(folder, assignment)
    }

    /// Reads the roster of the assignment in `folder`, and prints any problems with single rows.
    pub fn with(folder: &Path, assignment: Assignment) -> Result<Self, CliError> {
        let any = assignment.edition_of("").map_err(|found| in_folder(folder, found))?;
        let files = match &assignment.exceptions.roster.file {
            Some(file) => vec![folder.join(file)],
            None => rosters_in(folder),
        };

        let mut class = Self {
            folder: folder.to_owned(),
            assignment,
            any,
            roster: Roster::default(),
            directory: Directory::default(),
            gradebooks: Vec::new(),
            times: BTreeMap::new(),
            notes: Vec::new(),
            inputs: [ASSIGNMENT, FROZEN, "secret.txt", "exercises"].map(|name| folder.join(name)).into(),
        };
        for file in files {
            class.add_roster(&file)?;
        }

        if class.roster.students.is_empty() && !class.assignment.handed_out {
            for file in course_of(folder).as_deref().map(rosters_in).unwrap_or_default() {
                class.add_roster(&file)?;
            }
        }
        Ok(class)
    }

    /// Reads a file as the roster or, if there already is one, as a further source of ids, groups and times.
    pub fn add_roster(&mut self, file: &Path) -> Result<(), CliError> {
        let bytes = self.read_roster(file)?;
        let mut book = self.parse_roster(file, &bytes)?;
        book.made = modified(file);
        self.add_gradebook(book)
    }

    /// Recognizes the students of an earlier roster whose names or addresses have changed.
    pub fn remember(&mut self, students: &[Student]) -> Result<(), CliError> {
        self.assignment.remember(students);
        self.enroll()
    }

    fn enroll(&mut self) -> Result<(), CliError> {
        for note in self.assignment.recognize(&mut self.directory) {
            eprintln!("Note: {note}.");
        }
        self.roster.clone_from(self.directory.roster());
        self.assignment.enroll(&mut self.directory).map_err(|found| in_folder(&self.folder, found))
    }

    /// Returns the content of a roster's file, which becomes one of the inputs.
    pub fn read_roster(&mut self, file: &Path) -> Result<Vec<u8>, CliError> {
        self.inputs.push(file.to_owned());
        let mut bytes = Vec::new();
        let read = File::open(file).and_then(|file| file.take(limits::ROSTER_BYTES as u64 + 1).read_to_end(&mut bytes));
        read.map_err(|error| CliError::caused_by(format!("{}: cannot read the roster", file.display()), error))?;
        Ok(bytes)
    }

    /// Parses the file that is to be added next.
    pub fn parse_roster(&self, file: &Path, bytes: &[u8]) -> Result<Gradebook, CliError> {
        // The settings in `assignment.toml` describe only the roster itself.
        let format = if self.roster.students.is_empty() {
            self.assignment.exceptions.roster.clone()
        } else {
            Default::default()
        };
        let short = file.file_name().unwrap_or_default().to_string_lossy();
        Gradebook::read(&short, bytes, &format)
            .map_err(|error| in_folder(file.parent().unwrap_or(Path::new(".")), vec![error]))
    }

    /// Like [`add_roster`](Self::add_roster), but for a file that has been parsed.
    pub fn add_gradebook(&mut self, mut book: Gradebook) -> Result<(), CliError> {
        if book.students.is_empty() {
            return Ok(());
        }
        if self.roster.students.is_empty() {
            self.roster = book.roster();
            self.directory = Directory::new(self.roster.clone());
        }

        self.note_namesakes(&mut book);
        let links = self.directory.link(&book);
        note_unmatched_rows(&mut book, &links);
        self.read_times(&book, &links);

        if let Some(encoding) = book.guessed_encoding {
            eprintln!(
                "Note: {} was read as {encoding}. If its names look wrong, set `encoding` under [roster] in assignment.toml.",
                book.file
            );
        }
        book.notes.iter().take(limits::NOTES).for_each(|note| eprintln!("Warning: {note}"));

        self.notes.extend(book.notes.iter().cloned());
        self.gradebooks.push((book, links));
        self.enroll()
    }

    /// Adds a note for each row that has the name of a student in the roster, but another address.
    fn note_namesakes(&self, book: &mut Gradebook) {
        for row in &book.students {
            let name = &row.student.name;
            let email = &row.student.email;
            let keys = [&row.ids[..], &[email.clone(), name.clone()]].concat();

            if self.directory.find_any(&keys).is_none()
                && let Some(namesake) = self.directory.find(name).one()
            {
                let found = format!(
                    "`{name}` has the address {email} here, but {} in the roster",
                    self.roster.students[namesake].email
                );
                book.notes.push(Diagnostic::new(
                    &book.file,
                    1,
                    found,
                    "the same address; if this is a namesake, add them to the roster",
                ));
            }
        }
    }

    /// Records when each row's student submitted. `links` has each row's position in the roster.
    fn read_times(&mut self, book: &Gradebook, links: &[Option<usize>]) {
        for (row, link) in book.students.iter().zip(links) {
            if let Some(roster_index) = link
                && let Some(columns) = book.moodle()
                && let Some(time) = read_time(&row.cells[columns.submitted], self.assignment.due.as_ref())
            {
                self.times.insert(*roster_index, time);
            }
        }
    }
}

/// Adds a note for each row that `links` doesn't link to a student in the roster.
fn note_unmatched_rows(book: &mut Gradebook, links: &[Option<usize>]) {
    // Anonymous rows are linked later, through their sheets.
    if book.is_anonymous() {
        return;
    }

    for (row, link) in book.students.iter().zip(links) {
        if link.is_none() {
            let student = row.student.shown();
            let found = format!("`{student}` matches no single student in the roster, and gets no grade in this file");
            let expected = "the same students in both files, with an id or email address in common";
            book.notes.push(Diagnostic::new(&book.file, 1, found, expected));
        }
    }
}

/// Returns the chapters that exercises can be taken from.
pub fn book(content: &Content) -> Result<Vec<Source>, CliError> {
    Ok(content.ids()?.iter().map(|id| content.source(id)).collect::<Result<_, _>>()?)
}
