//! What a term's table needs of an assignment. Deriving the marks of a large class takes a second, so the reports keep a copy.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use classroom::assignment::FROZEN;
use classroom::grade::Standing;
use classroom::report::term::Column;
use classroom::report::{Results, Topic};
use lab_runner::assignment::Class;
use lab_runner::output::OutputDir;
use lab_runner::paths::resolve;
use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

use crate::gradebook::{REPORTS, Store};

const FILE: &str = ".term.json";
const FORMAT: FileFormat = FileFormat { name: "the copy of the marks", version: 1, max_bytes: 64 << 20 };

/// Files, each with the time of its last change if it exists.
pub(super) type Versions = Vec<(PathBuf, Option<SystemTime>)>;

pub(super) fn versions(paths: impl Iterator<Item = PathBuf>) -> Versions {
    let modified = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    paths.map(|path| (std::path::absolute(&path).unwrap_or_default(), modified(&path))).collect()
}

/// An assignment's marks.
#[derive(Clone, Serialize, Deserialize)]
pub struct Summary {
    /// The points.
    pub column: Column,
    /// What keeps marks out of the table.
    pub open: Vec<String>,
}

impl Summary {
    pub(super) fn of(results: &Results) -> Self {
        let mut open = results.questions.clone();
        let files = results.files.iter().filter(|file| file.needs_attention);
        open.extend(files.map(|file| format!("{}: {}", file.path, file.describe())));

        let unasked =
            results.matters().iter().filter(|matter| matches!(matter.topic, Topic::CourseGrade | Topic::NotReplayed));
        open.extend(unasked.map(|matter| format!("{}: {}", matter.subject, matter.why)));
        Self { column: Column::of(results), open }
    }
}

/// All that the marks were derived from.
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct Stamp {
    build: String,
    folder: PathBuf,
    versions: Versions,
    decisions: BTreeSet<String>,
}

impl Stamp {
    pub fn new(class: &Class, versions: Versions, decisions: BTreeSet<String>) -> Self {
        Self { build: lab_sandbox::build_identity().to_owned(), folder: resolve(&class.folder), versions, decisions }
    }
}

#[derive(Serialize, Deserialize)]
struct Copy {
    format_version: u32,
    stamp: Stamp,
    summary: Summary,
}

/// Stores the copy, unless the marks depend on more than its stamp: the book, the time, or what other people upload.
pub(super) fn save(results: &Results, stamp: Stamp, out: &OutputDir) {
    let mut grades = results.class.grades.iter();
    let waits = grades.any(|grade| {
        grade.standing == Standing::Missing && results.undecided.iter().any(|ids| ids.contains(&grade.student.id))
    });
    let has_course_grade = results.matters().iter().any(|matter| matter.topic == Topic::CourseGrade);
    let is_usual = resolve(out.path()) == stamp.folder.join(REPORTS);
    if waits || has_course_grade || !is_usual || !stamp.folder.join(FROZEN).exists() {
        return;
    }

    // Without the copy, the table only takes longer.
    if let Ok(json) = serde_json::to_vec(&Copy { format_version: FORMAT.version, stamp, summary: Summary::of(results) })
    {
        let _ = out.cache(Path::new(FILE), &json);
    }
}

/// Reads the copy of the assignment in `dir`, if nothing has changed since.
pub(super) fn load(dir: &Path) -> Option<Summary> {
    let Copy { stamp, summary, .. } = FORMAT.read(&dir.join(REPORTS).join(FILE)).ok()??;
    let now = Stamp {
        build: lab_sandbox::build_identity().to_owned(),
        folder: resolve(dir),
        versions: versions(stamp.versions.iter().map(|(path, _)| path.clone())),
        decisions: Store::open(dir, None).ok()?.decision_ids().ok()?,
    };
    (now == stamp).then_some(summary)
}
