//! Writes the grading reports for the teacher, the students and other systems. The `classroom` crate generates their
//! content.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

use classroom::assignment::FROZEN;
use classroom::course::{Label, System};
use classroom::grade::Grade;
use classroom::marking::Log;
use classroom::report::published::{self, Comparison, Difference, Publication};
use classroom::report::upload::Export;
use classroom::report::{self, Decisions, Previous, Results, changes, student, systems, table, teacher};
use lab_runner::assignment::Class;
use lab_runner::error::CliError;
use lab_runner::output::{Batch, OutputDir};
use versioned_file::FileFormat;

use super::feedback::Feedback;
use crate::gradebook::Store;

/// The file name of the teacher's overview page.
pub const PAGE: &str = "class.html";
/// The file name of the account of all files and students.
pub const ACCOUNT: &str = "account.txt";
/// The file name of the list of changes since the previous run.
pub const CHANGES: &str = "changes.txt";
/// The file name of the results.
pub const RESULTS: &str = "grades.json";
const FEEDBACK: &str = "feedback.zip";
/// The file name of the table for spreadsheets.
pub const TABLE: &str = "grades.csv";
const NBGRADER: &str = "nbgrader.csv";
const JUNIT: &str = "junit.xml";
/// The files that every run for a class writes.
pub const OF_CLASS: [&str; 7] = [PAGE, ACCOUNT, TABLE, RESULTS, NBGRADER, JUNIT, FEEDBACK];
/// The files for the course systems to import.
pub const UPLOADS: [&str; 3] = ["moodle.csv", "canvas.csv", "blackboard.csv"];
/// The format of [`RESULTS`].
pub const FORMAT: FileFormat =
    FileFormat { name: "the file of grades", version: report::FORMAT_VERSION, max_bytes: 4 << 30 };

/// The name of a file to upload, with advice.
pub type Upload = (&'static str, String);

/// What was written besides the usual reports.
#[derive(Debug, Default)]
pub struct Written {
    /// The files to upload.
    pub uploads: Vec<Upload>,
    /// The students whose results differ from the previous run's, or `None` if there was none.
    pub changes: Option<Vec<String>>,
    /// What differs in each course system.
    pub published: Vec<Published>,
    publications: Vec<Publication>,
}

/// How a course system's grades compare with the marks.
#[derive(Debug, serde::Serialize)]
pub struct Published {
    /// The name of its latest export.
    pub export: String,
    /// When that was saved, in RFC 3339 format.
    pub made: Option<String>,
    /// The name of the file to upload.
    pub file: &'static str,
    /// The students whose grades differ.
    pub differences: Vec<Difference>,
}

/// Who writes the files to upload, and where that is recorded.
pub struct Publisher<'a> {
    /// The gradebook.
    pub store: &'a Store,
    /// Its decisions and earlier records.
    pub log: &'a Log,
    /// The person's name.
    pub author: &'a str,
    /// Whether to replace even the grades that the teacher has decided to keep.
    pub overwrite: bool,
}

/// Reads what marks need of the previous results. [`all`] warns if they are damaged.
pub fn previous(out: &Path) -> Previous {
    FORMAT.read(&out.join(RESULTS)).ok().flatten().unwrap_or_default()
}

/// Writes the reports of the class and of every student. Adds a warning to `results` for each upload that isn't possible.
pub fn all(
    class: &Class,
    results: &mut Results,
    publisher: &Publisher<'_>,
    out: &OutputDir,
) -> Result<Written, CliError> {
    let before = FORMAT.read::<Results>(&out.path().join(RESULTS)).unwrap_or_else(|error| {
        eprintln!("Warning: the grades can't be compared with the previous ones: {error}");
        None
    });

    let mut batch = out.batch()?;
    let mut written = Written::default();
    let warnings = write_uploads(class, results, publisher, &mut batch, &mut written)?;

    let mut feedback = Feedback::new(class, results);
    for grade in &results.class.grades {
        let (markdown, page) = add_student(class, results, grade, &batch)?;
        feedback.add(grade, &markdown, &page);
    }
    batch.add(FEEDBACK, feedback.pack())?;
    if written.uploads.iter().any(|(name, _)| *name != "blackboard.csv") {
        written.uploads.push((FEEDBACK, "the students' reports, to upload as feedback files".into()));
    }

    written.changes = before.map(|before| changes::between(&before, results));
    // A run that changes nothing leaves the list of the latest changes in place.
    if let Some(changes) = written.changes.as_ref().filter(|changes| !changes.is_empty()) {
        batch.add(CHANGES, (changes.join("\n") + "\n").as_bytes())?;
    }

    results.warnings.extend(warnings);
    for (name, text) in [
        (PAGE, teacher::html_of(results)),
        (ACCOUNT, results.account()),
        (TABLE, table::csv_with(&results.class, &results.remarks)),
        (RESULTS, results.json()),
        (NBGRADER, nbgrader(class, results)),
        (JUNIT, systems::junit(&results.class)),
    ] {
        batch.add(name, text.as_bytes())?;
    }

    // No file to upload may exist without its record.
    written.publications.iter().try_for_each(|publication| publisher.store.add_publication(publication))?;
    batch.commit()?;
    Ok(written)
}

/// Renders nbgrader's format, which can't say that a student is excused, and so leaves them out.
pub fn nbgrader(class: &Class, results: &Results) -> String {
    let mut grades = Cow::Borrowed(&results.class);
    if !results.excused.is_empty() {
        grades.to_mut().grades.retain(|grade| !results.excused.contains(&grade.student.id));
    }
    table::nbgrader(&class.assignment, &grades)
}

/// Writes the file of grades for each course system, and returns a warning for each that isn't possible.
fn write_uploads(
    class: &Class,
    results: &mut Results,
    publisher: &Publisher<'_>,
    batch: &mut Batch<'_>,
    written: &mut Written,
) -> Result<Vec<String>, CliError> {
    // An outdated file must not be uploaded by mistake.
    UPLOADS.iter().for_each(|name| batch.withdraw(name));

    // The roster may be an earlier export of the same system.
    let newest: BTreeMap<_, _> = class.gradebooks.iter().map(|(book, links)| (book.system(), (book, links))).collect();
    let edition = class.folder.join(FROZEN).exists().then_some(class.assignment.edition.as_str());
    let mut decisions = Decisions::default();
    decisions.overwrite = publisher.overwrite;
    let mut warnings = Vec::new();
    for (book, links) in newest.into_values() {
        match Export::new(&class.assignment, results, &class.roster, book, links).with(decisions).grade_file() {
            Ok(None) => {}
            Ok(Some(file)) => {
                batch.add(file.name, file.text.as_bytes())?;
                let comparison = Comparison::new(&file, book, publisher.log.publications());
                let differences = comparison.differences(results, class.roster.students.len());
                warnings.extend(published::warnings(&differences));
                written.publications.extend(comparison.publication(publisher.author, edition, jiff::Timestamp::now()));
                let made = book.made.map(|time| time.to_string());
                written.published.push(Published { export: book.file.clone(), made, file: file.name, differences });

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

/// Writes one student's report, and returns it as Markdown.
pub fn one(class: &Class, results: &Results, grade: &Grade, out: &OutputDir) -> Result<String, CliError> {
    let batch = out.batch()?;
    let (markdown, _) = add_student(class, results, grade, &batch)?;
    batch.commit()?;
    Ok(markdown)
}

/// Adds a student's report, and returns it as Markdown and as HTML.
fn add_student(
    class: &Class,
    results: &Results,
    grade: &Grade,
    batch: &Batch<'_>,
) -> Result<(String, String), CliError> {
    let id = &grade.student.id;
    // This can't fail in practice, because grading has already built this version of the assignment.
    let edition = class.assignment.edition_of(results.variant_of(id)).unwrap_or_else(|_| class.any.clone());
    let markdown = student::markdown_with(&class.assignment, &edition, grade, results.remarks_of(id));
    let page = student::page_of(&class.assignment, grade, &markdown);
    let path = Path::new("students").join(grade.student.file_name());
    batch.add(path.with_extension("html"), page.as_bytes())?;
    batch.add(path.with_extension("md"), markdown.as_bytes())?;
    Ok((markdown, page))
}
