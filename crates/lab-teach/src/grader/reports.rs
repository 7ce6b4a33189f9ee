//! Writes the grading reports for the teacher, the students and other systems. The `classroom` crate generates their
//! content.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use classroom::course::{Label, System};
use classroom::report::upload::Export;
use classroom::report::{self, Decisions, Results, changes, student, systems, table, teacher};
use lab_runner::assignment::Class;
use versioned_file::FileFormat;

use super::feedback::Feedback;
use super::output::replace;

/// The file name of the teacher's overview page.
pub const PAGE: &str = "class.html";
/// The file name of the account of all files and students.
pub const ACCOUNT: &str = "account.txt";
/// The file name of the list of changes since the previous run.
pub const CHANGES: &str = "changes.txt";
/// The file name of the results.
pub const RESULTS: &str = "grades.json";
const FEEDBACK: &str = "feedback.zip";
const UPLOADS: [&str; 3] = ["moodle.csv", "canvas.csv", "blackboard.csv"];
/// The format of [`RESULTS`].
pub const FORMAT: FileFormat =
    FileFormat { name: "the file of grades", version: report::FORMAT_VERSION, max_bytes: 4 << 30 };

/// What was written besides the usual reports.
#[derive(Debug, Default)]
pub struct Written {
    /// The name of each file to upload, with advice.
    pub uploads: Vec<(&'static str, String)>,
    /// The students whose results differ from the previous run's, or `None` if there was none.
    pub changes: Option<Vec<String>>,
}

/// Writes the reports of the class and of every student. Adds a warning to `results` for each upload that isn't possible.
pub fn all(class: &Class, results: &mut Results, decisions: Decisions, folder: &Path) -> io::Result<Written> {
    let before = FORMAT.read::<Results>(&folder.join(RESULTS)).unwrap_or_else(|error| {
        eprintln!("Warning: the grades can't be compared with the previous ones: {error}");
        None
    });
    results.remember(before.as_ref());

    let mut written = Written::default();
    let warnings = write_uploads(class, results, decisions, folder, &mut written)?;

    let mut feedback = Feedback::new(class, results);
    for grade in &results.class.grades {
        let (markdown, page) = one(class, results, grade, folder)?;
        feedback.add(grade, &markdown, &page);
    }
    replace(&folder.join(FEEDBACK), &feedback.pack())?;
    if written.uploads.iter().any(|(name, _)| *name != "blackboard.csv") {
        written.uploads.push((FEEDBACK, "the students' reports, to upload as feedback files".into()));
    }

    written.changes = before.map(|before| changes::between(&before, results));
    // A run that changes nothing leaves the list of the latest changes in place.
    if let Some(changes) = written.changes.as_ref().filter(|changes| !changes.is_empty()) {
        replace(&folder.join(CHANGES), (changes.join("\n") + "\n").as_bytes())?;
    }

    results.warnings.extend(warnings);
    for (name, text) in [
        (PAGE, teacher::html_of(results)),
        (ACCOUNT, results.account()),
        ("grades.csv", table::csv_with(&results.class, &results.remarks)),
        (RESULTS, results.json()),
        ("nbgrader.csv", table::nbgrader(&class.assignment, &results.class)),
        ("junit.xml", systems::junit(&results.class)),
    ] {
        replace(&folder.join(name), text.as_bytes())?;
    }
    Ok(written)
}

/// Writes the file of grades for each course system, and returns a warning for each that isn't possible.
fn write_uploads(
    class: &Class,
    results: &mut Results,
    decisions: Decisions,
    folder: &Path,
    written: &mut Written,
) -> io::Result<Vec<String>> {
    // An outdated file must not be uploaded by mistake.
    UPLOADS.iter().for_each(|name| drop(fs::remove_file(folder.join(name))));

    // The roster may be an earlier export of the same system.
    let newest: BTreeMap<_, _> = class.gradebooks.iter().map(|(book, links)| (book.system(), (book, links))).collect();
    let mut warnings = Vec::new();
    for (book, links) in newest.into_values() {
        match Export::new(&class.assignment, results, &class.roster, book, links).with(decisions).grade_file() {
            Ok(None) => {}
            Ok(Some(file)) => {
                replace(&folder.join(file.name), file.text.as_bytes())?;
                results.record(&file);
                written.uploads.push((file.name, file.advice));
            }
            Err(why) => warnings.push(format!("{}: there is no file to upload, because {why}", book.file)),
        }
    }

    if written.uploads.is_empty() && warnings.is_empty() {
        warnings.extend(missing_gradebook(results));
    }
    Ok(warnings)
}

/// Returns a warning that names the export to pass, if the submissions come from a system that can import grades.
fn missing_gradebook(results: &Results) -> Option<String> {
    let mut labels = results.class.grades.iter().filter_map(|grade| Label::parse(grade.submission.split('/').next()?));
    let export = labels.find_map(|label| match label.system {
        System::Moodle => Some("Moodle's grading worksheet"),
        System::Canvas => Some("the export of Canvas's Gradebook"),
        System::Blackboard => Some("the download of Blackboard's Grade Center"),
        _ => None,
    })?;
    Some(format!("there is no file to upload; to get one, pass {export} with --roster, with its columns unchanged"))
}

/// Writes one student's report, and returns it as Markdown and as HTML.
pub fn one(
    class: &Class,
    results: &Results,
    grade: &classroom::grade::Grade,
    folder: &Path,
) -> io::Result<(String, String)> {
    let id = &grade.student.id;
    // This can't fail in practice, because grading has already built this version of the assignment.
    let edition = class.assignment.edition_of(results.variant_of(id)).unwrap_or_else(|_| class.any.clone());
    let markdown = student::markdown_with(&class.assignment, &edition, grade, results.remarks_of(id));
    let page = student::page_of(&class.assignment, grade, &markdown);
    let path = folder.join("students").join(grade.student.file_name());
    replace(&path.with_extension("html"), page.as_bytes())?;
    replace(&path.with_extension("md"), markdown.as_bytes())?;
    Ok((markdown, page))
}
