//! `swarmlab grade`: runs each student's submitted commands on a fresh cluster, and writes reports.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use classroom::grade::{Grade, Standing};
use classroom::report::systems::{self, Repository};
use classroom::report::{ClassGrades, Decisions, table};

use crate::commands::args::LabsDir;
use lab::suggestion;
use lab_cluster::{engine, interrupt};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::worker_pool::Jobs;
use lab_teach::assignment::roster_suggestion;
use lab_teach::grader::download::{Download, Expectation};
use lab_teach::grader::{self, GradeOptions, Graded, Shard, reports};

mod summary;

/// Arguments of `swarmlab grade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  swarmlab grade download.zip --roster grades.csv   grade a class as your course system exports it
  swarmlab grade submissions/                       grade a class and write reports to grades/
  swarmlab grade submissions/ --student ada         grade one student and print the report
  swarmlab grade submissions/ --exercise scale      grade one exercise for all students
  swarmlab grade ada.zip --format gradescope        grade one submission for Gradescope

FOLDER is the download from Moodle, Canvas, Blackboard or Gradescope, packed or not, or has a sheet, folder or .zip for each student. \
An optional `submitted.csv` in it lists submission times, such as `ada.zip,2026-10-05T21:59:00Z`. An interrupted run resumes where it \
stopped.

The exit code is 1 if some work couldn't be matched to a student or a grade needs your decision, and 2 after an error.")]
pub struct Args {
    /// Folder or archive of submissions, or a single submission
    folder: PathBuf,
    /// Assignment folder [default: the one that contains the current folder or FOLDER]
    #[arg(long, value_name = "DIR")]
    assignment: Option<PathBuf>,
    /// Gradebook or grading worksheet from the course system; the grades are written in its format
    #[arg(long, value_name = "FILE")]
    roster: Option<PathBuf>,
    /// Replace grades in the course system's export even if swarmlab didn't give them
    #[arg(long)]
    overwrite: bool,
    /// Upload grades for work that Moodle lists as a draft
    #[arg(long)]
    accept_drafts: bool,
    /// Upload grades even if a status or date in Moodle's worksheet can't be read
    #[arg(long)]
    ignore_status: bool,
    /// Accept the points of replays that may differ from what the students did
    #[arg(long)]
    accept_replays: bool,
    /// Run only part I of N of the answers, and write no reports
    #[arg(long, value_name = "I/N", conflicts_with_all = ["student", "exercise", "format", "merge"])]
    shard: Option<Shard>,
    /// Write the reports from these shards' output folders, without running any answer
    #[arg(long, value_name = "DIR", num_args = 1.., conflicts_with = "again")]
    merge: Vec<PathBuf>,
    /// Number of clusters to run in parallel [default: based on this machine's CPUs and memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=200))]
    jobs: Option<u16>,
    /// Grade only this student
    #[arg(long, value_name = "ID")]
    student: Option<String>,
    /// Grade only this exercise
    #[arg(long, value_name = "ID")]
    exercise: Option<String>,
    /// Grade without root, and therefore without memory and disk limits; use only for answers that you trust
    #[arg(long)]
    trusted: bool,
    /// Replay answers again instead of using cached results
    #[arg(long)]
    again: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Pretty)]
    format: Format,
    /// Output folder for reports [default: `grades` in the assignment folder]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Engine that runs the clusters: embedded or dockerd
    #[arg(long, default_value = "embedded", hide = true)]
    engine: String,
    #[command(flatten)]
    labs: LabsDir,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    /// Human-readable summary
    Pretty,
    /// All results as JSON; `swarmlab class schema` prints the schema
    Json,
    /// CSV for a spreadsheet
    Csv,
    /// CSV in nbgrader's export format
    Nbgrader,
    /// JUnit XML
    Junit,
    /// Gradescope's results.json, for a single submission
    Gradescope,
    /// Exercism's results.json, for a single submission
    Exercism,
    /// Classroom 50's result.json, for a single submission
    Classroom50,
}

impl Format {
    fn is_single(self) -> bool {
        matches!(self, Self::Gradescope | Self::Exercism | Self::Classroom50)
    }
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    if let Err(error) = args.folder.symlink_metadata() {
        return Err(CliError::usage(format!(
            "{}: {error}; pass a submission or a folder that contains the submissions",
            args.folder.display()
        )));
    }
    let content = Content::find(args.labs.path())?;
    let assignment_dir = folder::assignment(args.assignment.as_deref(), &[Path::new("."), &args.folder])?;
    let mut class = Class::read(&assignment_dir, &content)?;
    args.roster.iter().try_for_each(|file| class.add_roster(file))?;
    if class.assignment.handed_out {
        return Err(CliError::usage(format!(
            "{}: this is a student handout, which lacks the checks needed for grading; pass the original \
             assignment folder with --assignment",
            assignment_dir.display()
        )));
    }
    if let Some(id) = &args.exercise
        && !class.assignment.exercises().any(|other| other == id)
    {
        let known: Vec<&str> = class.assignment.exercises().collect();
        return Err(CliError::usage(format!("no exercise `{id}` in this assignment{}", suggestion(id, &known))));
    }
    let engine = engine::by_name(&args.engine)?;
    interrupt::watch();
    interrupt::set_exit_message("run the same command again to resume");
    if !args.trusted && args.merge.is_empty() && !lab_sandbox::state::privileged() {
        return Err(CliError::usage(
            "grading needs root privileges to stop a student's commands from using up this machine's memory or disk \
             space; run this command with sudo, or add --trusted if you trust the students",
        ));
    }
    if let Some(finding) = lab_cluster::machine::grading_layers().filter(|_| args.merge.is_empty()) {
        eprintln!("Warning: {}. To avoid that, {}.", finding.what, finding.remedy);
    }
    let out = args.out.clone().unwrap_or_else(|| assignment_dir.join("grades"));
    let expected =
        Expectation { one: args.format.is_single() && args.student.is_none(), student: args.student.as_deref() };
    let mut download = Download::open(&args.folder, &mut class, expected)?;
    let about_tasks = lab_teach::freeze::select_tasks(&mut class, &download, &content)?;
    if download.is_single || args.student.is_some() {
        about_tasks.iter().for_each(|warning| eprintln!("Warning: {warning}."));
    }
    download.warnings.extend(about_tasks);
    let is_single = download.is_single;
    // A student can be named in any way that the roster knows.
    let known = args.student.as_ref().and_then(|name| class.directory.find(name).one());
    let student = known.map(|at| class.roster.students[at].id.clone()).or(args.student.clone());
    if args.format.is_single() && !is_single && args.student.is_none() {
        let text = "this folder contains several submissions, but the chosen --format supports only one; pass a \
                    single submission or add --student ID";
        return Err(CliError::usage(format!("{}: {text}", args.folder.display())));
    }
    let mut decisions = Decisions::default();
    decisions.overwrite = args.overwrite;
    decisions.accept_drafts = args.accept_drafts;
    decisions.ignore_status = args.ignore_status;
    decisions.accept_replays = args.accept_replays;
    let options = GradeOptions {
        decisions,
        shard: args.shard,
        merged: args.merge.iter().map(|shard| shard.join("replays")).collect(),
        cache_dir: out.join("replays"),
        student: student.clone().filter(|_| !is_single),
        exercise: args.exercise.clone(),
        again: args.again,
        jobs: Jobs::of(args.jobs),
    };
    let Graded { mut results, left_out } = grader::grade(&class, download, &options, &*engine, &content)?;
    if args.shard.is_some() {
        return Ok(summary::shard(&results, &out));
    }
    let write_error = |error: std::io::Error| {
        CliError::usage(format!("{}: {error}; choose another folder with --out", out.display()))
    };
    single(&results.class, is_single, student.as_deref())?;
    let is_complete = left_out == 0 && !is_single;
    let written = if is_complete {
        reports::all(&class, &mut results, decisions, &out).map_err(write_error)?
    } else {
        Default::default()
    };
    let grades = &results.class;
    let single_grade = single(grades, is_single, student.as_deref())?;
    let report =
        single_grade.map(|grade| reports::one(&class, &results, grade, &out)).transpose().map_err(write_error)?;
    match (args.format, single_grade) {
        (Format::Pretty, Some(_)) => say!("{}", report.unwrap_or_default().0.trim_end()),
        (Format::Pretty, None) if args.exercise.is_some() => summary::exercise(grades, args.exercise.as_deref()),
        (Format::Pretty, None) => summary::class(&results, &written, &out),
        (Format::Json, _) => say!("{}", results.json().trim_end()),
        (Format::Csv, _) => say!("{}", table::csv_with(grades, &results.remarks).trim_end()),
        (Format::Nbgrader, _) => say!("{}", table::nbgrader(&class.assignment, grades).trim_end()),
        (Format::Junit, _) => say!("{}", systems::junit(grades).trim_end()),
        (format, Some(grade)) => {
            let text = match format {
                Format::Gradescope => systems::gradescope_with(grade, results.remarks_of(&grade.student.id)),
                // Exercism requires exit code 0, so only the status can say that there is no result yet.
                Format::Exercism if results.is_withheld(&grade.student.id) => {
                    let message = "A teacher has to review this submission before it gets a result.";
                    Some(serde_json::json!({ "version": 3, "status": "error", "message": message }).to_string())
                }
                Format::Exercism => Some(systems::exercism(grade)),
                _ => systems::classroom50(grade, &repository()),
            };
            match text {
                Some(text) => say!("{}", text.trim_end()),
                None => return Err(CliError::usage(infrastructure_error(grade))),
            }
        }
        (_, None) => {}
    }
    let is_class = single_grade.is_none();
    if is_class {
        summary::problems(&results);
    } else if is_single {
        summary::file_notes(&results);
    }
    let is_withheld = single_grade.is_some_and(|grade| results.is_withheld(&grade.student.id));
    if is_withheld {
        summary::questions(&results);
    }

    let ungraded = |grade: &&Grade| grade.standing == Standing::Trouble;
    let ungraded = grades.grades.iter().filter(ungraded).count();
    Ok(if ungraded > 0 && left_out == 0 && args.format != Format::Exercism {
        ExitCode::from(2)
    } else if is_withheld && args.format != Format::Exercism
        || is_class && !(results.is_complete() && results.questions.is_empty())
    {
        ExitCode::from(1)
    } else {
        ExitCode::SUCCESS
    })
}

/// Returns one student's grade, if the teacher asked to grade only one submission or one student.
fn single<'g>(grades: &'g ClassGrades, is_single: bool, student: Option<&str>) -> Result<Option<&'g Grade>, CliError> {
    if is_single {
        // The grades include every student in the roster, so pick the one student who has a submission.
        return Ok(grades.grades.iter().find(|grade| !grade.submission.is_empty()));
    }
    if let Some(id) = student {
        let found = grades.grades.iter().find(|grade| grade.student.id.eq_ignore_ascii_case(id));
        let known: Vec<&str> = grades.grades.iter().map(|grade| grade.student.id.as_str()).collect();
        return found
            .map(Some)
            .ok_or_else(|| CliError::usage(format!("no student `{id}`{}", roster_suggestion(id, &known))));
    }
    Ok(None)
}

fn infrastructure_error(grade: &Grade) -> String {
    let why = grade.exercises.iter().find_map(|exercise| exercise.trouble.clone()).unwrap_or_default();
    format!(
        "grading failed because of a problem with this machine: {why}\nTry again, or run `swarmlab doctor` to \
         see what is missing."
    )
}

/// Reads the repository details from the environment variables that are set by the Classroom 50 autograding service.
fn repository() -> Repository {
    let var = |name: &str| std::env::var(name).unwrap_or_default();
    Repository {
        classroom: var("CLASSROOM"),
        assignment: var("ASSIGNMENT"),
        assignment_type: var("ASSIGNMENT_TYPE"),
        owner: var("OWNER"),
        submission: var("SUBMISSION_TAG"),
        commit: var("COMMIT_URL"),
        release: var("RELEASE_URL"),
        review: var("REVIEW_URL"),
        datetime: jiff::Timestamp::now().to_string(),
    }
}
