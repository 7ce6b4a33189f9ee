//! The results of a run. `--format json` prints these types, and all other reports are derived from them.
//!
//! Within one `format_version`, keys may be added but never removed, renamed or redefined.

use serde::{Deserialize, Serialize};

use crate::{Check, CheckResult, Lab, Status, Step};

/// The version of the report format.
pub const FORMAT_VERSION: u32 = 1;

/// The report for one chapter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Always [`FORMAT_VERSION`].
    pub format_version: u32,
    /// The chapter's id, such as `chapter-3`.
    pub chapter: String,
    /// Its title.
    pub title: String,
    /// The engine that the lab ran on.
    pub engine: String,
    /// The start time, in RFC 3339 format.
    pub started: String,
    /// The total duration.
    pub duration_ms: u64,
    /// The time taken to boot the cluster, which is included in `duration_ms`.
    pub boot_ms: u64,
    /// The whole run's status.
    pub status: Status,
    /// The error that aborted the run, if any.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub trouble: Option<String>,
    /// The points earned and possible.
    pub points: Points,
    /// The steps in order.
    pub steps: Vec<StepReport>,
}

/// The reports for several chapters, as `run all` prints them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reports {
    /// Always [`FORMAT_VERSION`].
    pub format_version: u32,
    /// The engine.
    pub engine: String,
    /// The combined status of all chapters.
    pub status: Status,
    /// The chapters in order.
    pub chapters: Vec<Report>,
}

/// The points earned and the points possible. Steps that were skipped or hit an infrastructure error count towards
/// neither total.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Points {
    /// The points of the steps that passed.
    pub earned: u32,
    /// The maximum possible score, counting only the steps that passed or failed.
    pub possible: u32,
}

/// The report for one step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StepReport {
    /// The step's id.
    pub id: String,
    /// Its title.
    pub title: String,
    /// `demo` or `exercise`.
    pub kind: String,
    /// The outcome.
    pub status: Status,
    /// The reason for a skip or an error.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub reason: Option<String>,
    /// The step's duration.
    pub duration_ms: u64,
    /// The points that the step is worth.
    pub points: u32,
    /// The commands that ran.
    pub commands: Vec<CommandReport>,
    /// The check results, including those for exit codes and recorded output.
    pub checks: Vec<CheckReport>,
}

/// A command that ran.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CommandReport {
    /// The node that it ran on.
    pub node: String,
    /// The shell command.
    pub command: String,
    /// Its exit code.
    pub exit: i32,
    /// Its standard output and standard error, interleaved.
    pub output: String,
    /// Its duration.
    pub duration_ms: u64,
}

/// One check's result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CheckReport {
    /// An id such as `step-id/1`. The automatic checks of a command's exit code and output have ids such as
    /// `step-id/exit-2` and `step-id/recording-2`, where 2 is the command's number.
    pub id: String,
    /// `api`, `command`, `http`, `file`, `dns`, `exit` or `recording`.
    pub kind: String,
    /// The check's description.
    pub words: String,
    /// The outcome.
    pub status: Status,
    /// A description of the expected value.
    pub expected: String,
    /// A description of the observed value.
    pub seen: String,
    /// The request, command, URL or file that was checked.
    pub command: String,
    /// A hint for investigating a failure.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub hint: Option<String>,
}

impl CheckReport {
    /// Returns whether the check was left out because a [discreet](Check::is_discreet) one before it fails.
    pub fn is_untried(&self) -> bool {
        self.seen == crate::judge::UNTRIED
    }

    /// Creates the report for a check defined in `lab.toml`.
    pub fn new(check: &Check, result: CheckResult) -> Self {
        let hint = crate::state_hint(check, &result);
        Self { hint, ..Self::implied(&check.id, check.probe().name(), &check.words, result) }
    }

    /// Creates the report for a command's implicit check of its exit code or recorded output.
    pub fn implied(id: &str, kind: &str, words: &str, result: CheckResult) -> Self {
        Self {
            id: id.to_owned(),
            kind: kind.to_owned(),
            words: words.to_owned(),
            status: result.status,
            expected: result.expected,
            seen: result.seen,
            command: result.asked,
            hint: None,
        }
    }
}

impl StepReport {
    /// Creates a step report with no commands or checks yet.
    pub fn new(step: &Step, status: Status, reason: Option<String>) -> Self {
        Self {
            id: step.id.clone(),
            title: step.title.clone(),
            kind: step.kind.name().to_owned(),
            status,
            reason,
            duration_ms: 0,
            points: step.points,
            commands: Vec::new(),
            checks: Vec::new(),
        }
    }

    /// Returns whether later steps can run: either this step passed, or its only failure was output that differs from
    /// the output shown in the chapter.
    pub fn holds(&self) -> bool {
        match self.status {
            Status::Pass => true,
            Status::Fail => self.checks.iter().all(|c| c.status == Status::Pass || c.kind == "recording"),
            Status::Error | Status::Skip => false,
        }
    }
}

impl Report {
    /// Creates a chapter report from its step reports.
    pub fn new(
        lab: &Lab,
        engine: &str,
        started: String,
        boot_ms: u64,
        duration_ms: u64,
        steps: Vec<StepReport>,
    ) -> Self {
        Self {
            format_version: FORMAT_VERSION,
            chapter: lab.id.clone(),
            title: lab.title.clone(),
            engine: engine.to_owned(),
            started,
            duration_ms,
            boot_ms,
            status: Status::of_all(steps.iter().map(|s| s.status)),
            trouble: None,
            points: points(&steps),
            steps,
        }
    }
}

impl Reports {
    /// Combines chapter reports.
    pub fn new(engine: &str, chapters: Vec<Report>) -> Self {
        let status = Status::of_all(chapters.iter().map(|c| c.status));
        Self { format_version: FORMAT_VERSION, engine: engine.to_owned(), status, chapters }
    }
}

/// Adds up the points of these steps.
pub fn points(steps: &[StepReport]) -> Points {
    let mut points = Points::default();
    for step in steps {
        match step.status {
            Status::Pass => {
                points.earned += step.points;
                points.possible += step.points;
            }
            Status::Fail => points.possible += step.points,
            Status::Error | Status::Skip => {}
        }
    }
    points
}
