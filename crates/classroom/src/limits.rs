//! Limits on sizes and counts. Submissions are untrusted, so anything larger is rejected with a diagnostic.

/// The maximum size of one file in a submission or an assignment folder, in bytes.
pub const FILE_BYTES: usize = 1 << 20;
/// The maximum unpacked size of a submission, in bytes.
pub const FILES_BYTES: usize = 4 << 20;
/// The maximum size of an assignment's frozen copy, in bytes.
pub const FROZEN_BYTES: usize = 12 << 20;
/// The maximum number of files in a submission.
pub const FILES: usize = 200;
/// The maximum number of entries in an archive, including folders and ignored files.
pub const ENTRIES: usize = 5000;
/// The maximum length of a path in a submission, in bytes.
pub const PATH_BYTES: usize = 300;
/// The maximum number of components in a path.
pub const DEPTH: usize = 12;
/// The maximum nesting depth of archives. A course management system may put a student's archive inside another
/// archive.
pub const NESTED: usize = 2;
/// The maximum size of a roster in bytes, and for a workbook also its unpacked size.
pub const ROSTER_BYTES: usize = 32 << 20;
/// The maximum number of columns in a roster.
pub const ROSTER_COLUMNS: usize = 1000;
/// The maximum number of cells in a roster.
pub(crate) const ROSTER_CELLS: usize = 2_000_000;
/// The maximum unpacked size of the archives that contain a whole class's submissions, in bytes.
pub const DOWNLOAD_BYTES: u64 = 8 << 30;
/// The maximum number of files in a whole class's submissions.
pub const DOWNLOAD_ENTRIES: usize = 100_000;
/// The maximum number of archives around a whole class's submissions, one inside the other.
pub const DOWNLOAD_NESTED: usize = 3;
/// The maximum number of students in a group.
pub const GROUP: usize = 50;
/// The maximum size of a sheet or assignment file, in bytes.
pub const TEXT_BYTES: usize = 1 << 20;
/// The maximum number of students in a class.
pub const STUDENTS: usize = 10_000;
/// The maximum length of a student's id, name or email address, in characters.
pub const NAME_CHARS: usize = 200;
/// The maximum number of exercises in an assignment.
pub const EXERCISES: usize = 200;
/// The maximum number of images that an assignment lists.
pub const IMAGES: usize = 50;
/// The maximum number of placeholders in an assignment, and of values per placeholder.
pub const CHOICES: usize = 200;
/// The maximum length of a placeholder's value, in characters.
pub const VALUE_CHARS: usize = 100;
/// The maximum weight of a check.
pub const WEIGHT: i64 = 1000;
/// The maximum value of an assignment's `attempts` setting, which limits the graded submissions per student.
pub const ATTEMPTS: i64 = 1000;
/// The maximum number of characters of a command's output in a report.
pub const SHOWN_CHARS: usize = 1500;
/// The maximum number of commands that a report shows per exercise.
pub const SHOWN_COMMANDS: usize = 30;
/// The maximum number of examples per mistake in the teacher's HTML report.
pub const EXAMPLES: usize = 3;
/// The maximum number of pairs of similar sheets to report. A teacher wouldn't review more.
pub const ALIKE: usize = 100;
/// The maximum number of problems reported per submission. A longer list wouldn't be read.
pub const NOTES: usize = 30;
