//! `swarmlab grade`: runs each student's submitted commands on a fresh cluster, and writes reports.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use classroom::Points;
use classroom::grade::{Grade, Standing};
use classroom::report::systems::{self, Repository};
use classroom::report::{Badge, ClassGrades, student, table};
use lab::Status;

use crate::commands::args::LabsDir;
use lab::suggestion;
use lab_cluster::{engine, interrupt};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::report::{Paint, count};
use lab_runner::worker_pool::Jobs;
use lab_teach::assignment::roster_suggestion;
use lab_teach::grader::{self, GradeOptions, Graded, reports};

/// Arguments of `swarmlab grade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  swarmlab grade submissions/                   grade a class and write reports to grades/
  swarmlab grade submissions/ --student ada     grade one student and print the report
  swarmlab grade submissions/ --exercise scale  grade one exercise for all students
  swarmlab grade ada.zip --format gradescope    grade one submission for Gradescope

FOLDER contains a sheet, folder or .zip for each student, as exported by course systems. An optional `submitted.csv` in it lists \
submission times, such as `ada.zip,2026-10-05T21:59:00Z`. An interrupted run resumes where it stopped.")]
pub struct Args {
    /// Folder of submissions, or a single submission
    folder: PathBuf,
    /// Assignment folder [default: the one that contains the current folder or FOLDER]
    #[arg(long, value_name = "DIR")]
    assignment: Option<PathBuf>,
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
    let class = Class::read(&assignment_dir, &content)?;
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
    if !args.trusted && !lab_sandbox::state::privileged() {
        return Err(CliError::usage(
            "grading needs root privileges to stop a student's commands from using up this machine's memory or disk \
             space; run this command with sudo, or add --trusted if you trust the students",
        ));
    }
    if let Some(finding) = lab_cluster::machine::grading_layers() {
        eprintln!("Warning: {}. To avoid that, {}.", finding.what, finding.remedy);
    }
    let out = args.out.clone().unwrap_or_else(|| assignment_dir.join("grades"));
    let is_single = folder::is_single_submission(&args.folder, args.format.is_single() && args.student.is_none());
    if args.format.is_single() && !is_single && args.student.is_none() {
        let text = "this folder contains several submissions, but the chosen --format supports only one; pass a \
                    single submission or add --student ID";
        return Err(CliError::usage(format!("{}: {text}", args.folder.display())));
    }
    let options = GradeOptions {
        one: is_single,
        folder: args.folder.clone(),
        cache_dir: out.join("replays"),
        student: args.student.clone(),
        exercise: args.exercise.clone(),
        again: args.again,
        jobs: Jobs::of(args.jobs),
    };
    let Graded { grades, left_out } = grader::grade(&class, &options, &*engine, &content)?;
    let single_grade = single(&grades, is_single, args)?;
    let write_error = |error: std::io::Error| {
        CliError::usage(format!("{}: {error}; choose another folder with --out", out.display()))
    };
    let is_complete = left_out == 0 && !is_single;
    if is_complete {
        reports::class(&class.assignment, &grades, &out).map_err(write_error)?;
    }
    if is_complete || single_grade.is_some() {
        let only = single_grade.map(|grade| grade.student.id.as_str()).filter(|_| !is_complete);
        reports::students(&class.assignment, &grades, only, &out).map_err(write_error)?;
    }
    match (args.format, single_grade) {
        (Format::Pretty, Some(grade)) => {
            let edition = class.assignment.edition_of(&grade.student.id).unwrap_or_else(|_| class.any.clone());
            say!("{}", student::markdown(&class.assignment, &edition, grade).trim_end());
        }
        (Format::Pretty, None) if args.exercise.is_some() => exercise(&grades, args.exercise.as_deref()),
        (Format::Pretty, None) => summary(&grades, &out),
        (Format::Json, _) => say!("{}", grades.json().trim_end()),
        (Format::Csv, _) => say!("{}", table::csv(&grades).trim_end()),
        (Format::Nbgrader, _) => say!("{}", table::nbgrader(&class.assignment, &grades).trim_end()),
        (Format::Junit, _) => say!("{}", systems::junit(&grades).trim_end()),
        (format, Some(grade)) => {
            let text = match format {
                Format::Gradescope => systems::gradescope(grade),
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
    let ungraded = |grade: &&Grade| grade.standing == Standing::Trouble;
    let ungraded = grades.grades.iter().filter(ungraded).count();
    Ok(if ungraded > 0 && left_out == 0 && args.format != Format::Exercism {
        ExitCode::from(2)
    } else {
        ExitCode::SUCCESS
    })
}

/// Returns one student's grade, if the teacher asked to grade only one submission or one student.
fn single<'g>(grades: &'g ClassGrades, is_single: bool, args: &Args) -> Result<Option<&'g Grade>, CliError> {
    if is_single {
        // The grades include every student in the roster, so pick the one student who has a submission.
        return Ok(grades.grades.iter().find(|grade| !grade.submission.is_empty()));
    }
    if let Some(id) = &args.student {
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

fn summary(grades: &ClassGrades, out: &Path) {
    let (paint, all) = (Paint::stdout(), &grades.grades);
    let of = |standing: Standing| all.iter().filter(move |grade| grade.standing == standing);
    let mut points: Vec<Points> = of(Standing::Graded).filter_map(|grade| grade.points).collect();
    points.sort_unstable();
    let handed_in = all.iter().filter(|grade| !grade.submission.is_empty()).count();
    say!("\n{}: {handed_in} of {} submitted, {} graded", paint.bold(&grades.assignment.title), all.len(), points.len());
    if let (Some(min), Some(median), Some(max)) = (points.first(), points.get(points.len() / 2), points.last()) {
        say!("  points      {min} to {max} of {}, median {median}", grades.assignment.most);
    }
    for (index, about) in grades.assignment.exercises.iter().enumerate() {
        let of = |wanted: Status| {
            let results = all.iter().filter_map(|grade| grade.exercises.get(index));
            results.filter(|exercise| exercise.answered && exercise.status == wanted).count()
        };
        let head = if index == 0 { "exercises" } else { "" };
        say!("  {head:10}  {:>3} solved, {:>3} unsolved   {}", of(Status::Pass), of(Status::Fail), about.title);
    }
    let ids = |found: Vec<&Grade>| {
        let first: Vec<&str> = found.iter().take(6).map(|grade| grade.student.id.as_str()).collect();
        format!("{}{}", first.join(", "), if found.len() > 6 { ", ..." } else { "" })
    };
    let late = all.iter().filter(|grade| grade.late.is_some()).collect::<Vec<_>>();
    let mismatched = all.iter().filter(|grade| !grade.fits.is_empty()).collect::<Vec<_>>();
    for (label, found) in [
        ("not graded", of(Standing::Trouble).collect::<Vec<_>>()),
        ("unreadable", of(Standing::Unreadable).collect()),
        ("late", late),
        ("mismatched", mismatched),
    ] {
        if !found.is_empty() {
            say!("  {label:10}  {:>3}  {}", found.len(), ids(found));
        }
    }
    if !grades.alike.is_empty() {
        say!("  similar     {:>3}  see the report for the answers that look alike", count(grades.alike.len(), "pair"));
    }
    say!("  reports     {}", out.join(reports::PAGE).display());
    if of(Standing::Trouble).next().is_some() {
        say!(
            "\nSome answers weren't graded because of problems with this machine. Run the same command again to \
         grade only those answers."
        );
    }
}

/// Prints every student's result for one exercise.
fn exercise(grades: &ClassGrades, id: Option<&str>) {
    let width = grades.grades.iter().map(|grade| grade.student.id.chars().count()).max().unwrap_or(0);
    for grade in &grades.grades {
        let result = grade.exercises.iter().find(|exercise| id == Some(exercise.id.as_str()) && exercise.answered);
        let Some(result) = result else { continue };
        let points = result.points.map_or_else(|| "-".to_owned(), |points| points.to_string());
        let failed = result.checks.iter().find(|check| check.report.status == Status::Fail);
        let why = result.trouble.clone().or(failed.map(|check| format!("failed: {}", check.report.words)));
        let line = format!(
            "{} {:width$}  {points:>5} of {}  {}",
            Badge::of(result).sign,
            grade.student.id,
            result.most,
            why.unwrap_or_default()
        );
        say!("{}", line.trim_end());
    }
}
