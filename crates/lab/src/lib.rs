//! Parses a chapter and its `lab.toml` into a [`Lab`], and evaluates observations into a [`report::Report`].
//!
//! A chapter's fenced blocks are the lab's steps, and `labs/<chapter>/lab.toml` defines how each is checked. [`parse`]
//! combines the two. Both the runner and the mdBook preprocessor use its result, so the book shows exactly the commands
//! that run.
//! A lab that keeps its example answers or scripts in other files goes through [`Source::assemble`] first.
//!
//! Data flows through the crate as follows:
//!
//! ```text
//! chapter.md + lab.toml --parse--> Lab --> Step --(the runner executes)--> Observation
//!     --judge--> CheckResult --StepJudge--> verdict --report--> Report, points
//! ```
//!
//! The crate is pure: it uses no clock, files, sockets or processes. Times are passed in as a [`core::time::Duration`]
//! since an epoch that the caller chooses. The runner executes commands, talks to the cluster and prints results.

mod answer;
mod api_path;
mod assemble;
mod chapter;
mod check_file;
mod command_file;
mod compat;
mod completion;
mod credit;
mod diagnosis;
mod diagnostic;
mod duration;
mod eventually;
mod example;
mod file_change;
mod hint;
mod humanize;
mod judge;
mod lab_file;
pub mod limits;
mod link;
mod list_summary;
mod model;
mod mutate;
mod object;
mod object_kind;
mod observation;
mod predicate;
mod prediction;
mod probe;
mod progress;
mod readonly;
pub mod recording;
pub mod report;
mod requirement;
mod rewrite;
mod seal;
mod sitting;
mod source;
mod step_judge;
pub mod table;
mod tracker;

pub use answer::{Answer, answers};
pub use api_path::{Pointer, encode_query};
pub use chapter::{ID_EXPECTED, is_id};
pub use check_file::list as checks;
pub use compat::Found;
pub use completion::Completion;
pub use credit::{Evidence, Typed};
pub use diagnosis::{Machines, Refusal, Scene, diagnosis, leading_failure};
pub use diagnostic::{Diagnostic, nearest, suggestion};
pub use duration::{parse_duration, show_duration};
pub use eventually::{Held, Verdict, Watch};
pub use example::{Example, ExampleKind, Examples};
pub use file_change::{ChangeError, FileChange};
pub use hint::{HintParts, state_hint};
pub use humanize::count;
pub use judge::{CheckResult, Status, has_wrong_spec, judge, judge_exit, judge_recording};
pub use model::{
    ANY_MANAGER, Check, CheckKind, ClusterNeeds, Command, Eventually, HttpPart, LAB_NODE, Lab, Location, METRICS_PORT,
    NodeNeeds, Parse, RecordKind, Recording, RecordingMode, Step, StepKind, Stream,
};
pub use object::{HealthCheck, Object};
pub use observation::{Observation, Ran, Reply};
pub use predicate::Predicate;
pub use prediction::Prediction;
pub use probe::Probe;
pub use progress::{FaultMatch, Progress, ProgressEvent, StepProgress, StepState};
pub use requirement::{Capabilities, Unmet};
pub use rewrite::{NewOutput, rewrite};
pub use seal::sealed_script;
pub use sitting::Sitting;
pub use source::Source;
pub use step_judge::{PROPAGATION, Round, Standing, StepJudge, WaitPolicy};
pub use table::required_image;
pub use tracker::{Known, Tracker};

/// The valid keys of each table in `lab.toml`, in the order in which they are documented. A test compares the published
/// JSON schema with these lists.
pub mod keys {
    pub use crate::check_file::{
        API_KEYS, CHECK_KEYS, COMMAND_KEYS, DNS_KEYS, EVENTUALLY_KEYS, FILE_KEYS, HTTP_KEYS, OBJECT_KEYS,
    };
    pub use crate::command_file::LINE_KEYS;
    pub use crate::example::{ALTERNATIVE_KEYS, SURVIVOR_KEYS, WRONG_KEYS};
    pub use crate::lab_file::{CLUSTER_KEYS, NODE_KEYS, STEP_KEYS, TOP_KEYS};
    pub use crate::model::{ENGINES, FEATURES};
    pub use crate::predicate::PREDICATE_KEYS;
}

/// The only version of the lab format so far.
pub const FORMAT_VERSION: i64 = 1;

/// Parses a chapter and its `lab.toml` into a [`Lab`], or returns all errors in them.
///
/// The paths are only used to name files in diagnostics. The diagnostics are sorted by file and line.
pub fn parse(chapter_path: &str, chapter_text: &str, lab_path: &str, lab_toml: &str) -> Result<Lab, Vec<Diagnostic>> {
    join(chapter_path, chapter_text, lab_path, lab_toml, false)
}

/// Like [`parse`], but for a lab that is handed out to students, whose exercises may omit the solution, reset, hints
/// and checks.
pub fn parse_handout(
    chapter_path: &str,
    chapter_text: &str,
    lab_path: &str,
    lab_toml: &str,
) -> Result<Lab, Vec<Diagnostic>> {
    join(chapter_path, chapter_text, lab_path, lab_toml, true)
}

fn join(
    chapter_path: &str,
    chapter_text: &str,
    lab_path: &str,
    lab_toml: &str,
    handed_out: bool,
) -> Result<Lab, Vec<Diagnostic>> {
    let mut found = Vec::new();
    let blocks = chapter::read(chapter_path, chapter_text, None, &mut found);
    let file = lab_file::read(lab_path, &unix_text(lab_toml), handed_out, &mut found);
    let lab = match (blocks, file) {
        (Some(blocks), Some(file)) => link::join(chapter_path, lab_path, blocks, file, &mut found),
        _ => None,
    };

    for diagnostic in &mut found {
        assemble::locate(lab_path, lab_toml, diagnostic);
    }
    found.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    match lab {
        Some(lab) if found.is_empty() => Ok(lab),
        _ => Err(found),
    }
}

/// Removes what Windows editors add to a text file: the byte order mark, and the carriage return before each line feed.
pub fn unix_text(text: &str) -> String {
    text.trim_prefix('\u{feff}').replace("\r\n", "\n")
}

/// Returns whether a chapter contains step blocks. This doesn't need the chapter's `lab.toml`.
pub fn has_steps(chapter_text: &str) -> bool {
    chapter::has_steps(chapter_text)
}
