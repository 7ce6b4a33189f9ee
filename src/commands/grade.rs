//! `swarmlab grade`: replays what a class has handed in, and writes reports.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use classroom::Points;
use classroom::grade::{Grade, Standing};
use classroom::report::systems::{self, Repository};
use classroom::report::{ClassGrades, Look, student, table};
use lab::Status;

use crate::commands::args::LabsDir;
use lab::suggestion;
use lab_cluster::{engine, interrupt};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::Failure;
use lab_runner::folder;
use lab_runner::report::{Paint, count};
use lab_runner::worker_pool::Jobs;
use lab_teach::grader::{self, Graded, Order, reports};

/// Arguments of `swarmlab grade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  swarmlab grade submissions/                   a class; reports go to grades/
  swarmlab grade submissions/ --student ada     one student, and the report
  swarmlab grade submissions/ --exercise scale  one exercise of everybody's
  swarmlab grade ada.zip --format gradescope    one submission, for Gradescope

FOLDER holds a sheet, a folder or a .zip for each student, as course systems give them. A file `submitted.csv` in it can say \
when each was handed in: `ada.zip,2026-10-05T21:59:00Z`. Whatever was interrupted goes on where it was.")]
pub struct Args {
    /// What students have handed in; or one submission
    folder: PathBuf,
    /// The assignment's folder [default: the one around here, or around FOLDER]
    #[arg(long, value_name = "DIR")]
    assignment: Option<PathBuf>,
    /// Clusters at the same time [default: what this machine can bear]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=200))]
    jobs: Option<u16>,
    /// Only this student
    #[arg(long, value_name = "ID")]
    student: Option<String>,
    /// Only the answers to this exercise
    #[arg(long, value_name = "ID")]
    exercise: Option<String>,
    /// Grade without root, though only root can bound the memory and disk that an answer takes: for people you know
    #[arg(long)]
    trusted: bool,
    /// Replay also what was replayed before
    #[arg(long)]
    again: bool,
    /// What to print
    #[arg(long, value_enum, default_value_t = Format::Pretty)]
    format: Format,
    /// Where the reports go [default: `grades` in the assignment's folder]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// What runs the clusters: embedded or dockerd
    #[arg(long, default_value = "embedded", hide = true)]
    engine: String,
    #[command(flatten)]
    labs: LabsDir,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    /// A summary for people
    Pretty,
    /// Everything, by the schema that `swarmlab class schema` prints
    Json,
    /// A table for a spreadsheet
    Csv,
    /// A table as nbgrader exports it
    Nbgrader,
    /// JUnit XML
    Junit,
    /// One submission: Gradescope's results.json
    Gradescope,
    /// One submission: Exercism's results.json
    Exercism,
    /// One submission: Classroom 50's result.json
    Classroom50,
}

impl Format {
    fn of_one(self) -> bool {
        matches!(self, Self::Gradescope | Self::Exercism | Self::Classroom50)
    }
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(Failure::report)
}

fn execute(args: &Args) -> Result<ExitCode, Failure> {
    if let Err(error) = args.folder.symlink_metadata() {
        return Err(Failure::usage(format!(
            "{}: {error}; put what was handed in into a folder, and name that",
            args.folder.display()
        )));
    }
    let content = Content::find(args.labs.path())?;
    let home = folder::assignment(args.assignment.as_deref(), &[Path::new("."), &args.folder])?;
    let class = Class::read(&home, &content)?;
    if class.assignment.handed_out {
        return Err(Failure::usage(format!(
            "{}: this is what students were handed: it has no checks to grade by; name the folder it was made from",
            home.display()
        )));
    }
    if let Some(id) = &args.exercise
        && !class.assignment.exercises().any(|own| own == id)
    {
        let known: Vec<&str> = class.assignment.exercises().collect();
        return Err(Failure::usage(format!("no exercise `{id}` in this assignment{}", suggestion(id, &known))));
    }
    let engine = engine::by_name(&args.engine)?;
    interrupt::watch();
    interrupt::farewell("the same command goes on where it was");
    if !args.trusted && !lab_sandbox::state::privileged() {
        return Err(Failure::usage(
            "only root can bound the memory and the disk that an answer takes, and a bad one could use up this machine: run \
             this with sudo, or add --trusted if you know who wrote the answers",
        ));
    }
    let out = args.out.clone().unwrap_or_else(|| home.join("grades"));
    let of_one = folder::is_one(&args.folder, args.format.of_one() && args.student.is_none());
    if args.format.of_one() && !of_one && args.student.is_none() {
        let text = "several submissions, and this format tells of one: name its file or folder, or add --student ID";
        return Err(Failure::usage(format!("{}: {text}", args.folder.display())));
    }
    let order = Order {
        one: of_one,
        folder: args.folder.clone(),
        kept: out.join("replays"),
        student: args.student.clone(),
        exercise: args.exercise.clone(),
        again: args.again,
        jobs: Jobs::of(args.jobs),
    };
    let Graded { grades, left_out } = grader::grade(&class, &order, &*engine, &content)?;
    let one = single(&grades, of_one, args)?;
    let written = |error: std::io::Error| Failure::usage(format!("{}: {error}; --out names another", out.display()));
    let whole = left_out == 0 && !of_one;
    if whole {
        reports::class(&class.assignment, &grades, &out).map_err(written)?;
    }
    if whole || one.is_some() {
        let only = one.map(|grade| grade.student.id.as_str()).filter(|_| !whole);
        reports::students(&class.assignment, &grades, only, &out).map_err(written)?;
    }
    match (args.format, one) {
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
                None => return Err(Failure::usage(trouble(grade))),
            }
        }
        (_, None) => {}
    }
    let troubled = |grade: &&Grade| grade.standing == Standing::Trouble;
    let troubled = grades.grades.iter().filter(troubled).count();
    Ok(if troubled > 0 && left_out == 0 && args.format != Format::Exercism {
        ExitCode::from(2)
    } else {
        ExitCode::SUCCESS
    })
}

/// The grade that was asked for alone.
fn single<'g>(grades: &'g ClassGrades, of_one: bool, args: &Args) -> Result<Option<&'g Grade>, Failure> {
    if of_one {
        // in a class of many, it is the one who handed something in
        return Ok(grades.grades.iter().find(|grade| !grade.submission.is_empty()));
    }
    if let Some(id) = &args.student {
        let found = grades.grades.iter().find(|grade| grade.student.id.eq_ignore_ascii_case(id));
        let known: Vec<&str> = grades.grades.iter().map(|grade| grade.student.id.as_str()).collect();
        return found.map(Some).ok_or_else(|| Failure::usage(format!("no student `{id}`{}", few(id, &known))));
    }
    Ok(None)
}

/// As [`suggestion`], for a class that is too large to be listed.
pub fn few(name: &str, known: &[&str]) -> String {
    if known.len() > 12 && lab::nearest(name, known.iter().copied()).is_empty() {
        return format!(" among the {} in the roster and the folder", known.len());
    }
    suggestion(name, known)
}

fn trouble(grade: &Grade) -> String {
    let why = grade.exercises.iter().find_map(|exercise| exercise.trouble.clone()).unwrap_or_default();
    format!(
        "this machine had trouble, so there is no grade yet: {why}\nTry again; `swarmlab doctor` says what is missing."
    )
}

/// What Classroom 50's runner says in the environment.
fn repository() -> Repository {
    let of = |name: &str| std::env::var(name).unwrap_or_default();
    Repository {
        classroom: of("CLASSROOM"),
        assignment: of("ASSIGNMENT"),
        assignment_type: of("ASSIGNMENT_TYPE"),
        owner: of("OWNER"),
        submission: of("SUBMISSION_TAG"),
        commit: of("COMMIT_URL"),
        release: of("RELEASE_URL"),
        review: of("REVIEW_URL"),
        datetime: jiff::Timestamp::now().to_string(),
    }
}

fn summary(grades: &ClassGrades, out: &Path) {
    let (paint, all) = (Paint::stdout(), &grades.grades);
    let of = |standing: Standing| all.iter().filter(move |grade| grade.standing == standing);
    let mut points: Vec<Points> = of(Standing::Graded).filter_map(|grade| grade.points).collect();
    points.sort_unstable();
    let handed_in = all.iter().filter(|grade| !grade.submission.is_empty()).count();
    say!("\n{}: {handed_in} of {} handed in, {} graded", paint.bold(&grades.assignment.title), all.len(), points.len());
    if let (Some(least), Some(middle), Some(most)) = (points.first(), points.get(points.len() / 2), points.last()) {
        say!("  points      {least} to {most} of {}; half have {middle} or more", grades.assignment.most);
    }
    for (at, about) in grades.assignment.exercises.iter().enumerate() {
        let of = |wanted: Status| {
            let own = all.iter().filter_map(|grade| grade.exercises.get(at));
            own.filter(|exercise| exercise.answered && exercise.status == wanted).count()
        };
        let head = if at == 0 { "exercises" } else { "" };
        say!("  {head:10}  {:>3} solved, {:>3} not yet   {}", of(Status::Pass), of(Status::Fail), about.title);
    }
    let ids = |found: Vec<&Grade>| {
        let first: Vec<&str> = found.iter().take(6).map(|grade| grade.student.id.as_str()).collect();
        format!("{}{}", first.join(", "), if found.len() > 6 { ", ..." } else { "" })
    };
    let late = all.iter().filter(|grade| grade.late.is_some()).collect::<Vec<_>>();
    let fits = all.iter().filter(|grade| !grade.fits.is_empty()).collect::<Vec<_>>();
    for (what, found) in [
        ("in trouble", of(Standing::Trouble).collect::<Vec<_>>()),
        ("unreadable", of(Standing::Unreadable).collect()),
        ("late", late),
        ("of another", fits),
    ] {
        if !found.is_empty() {
            say!("  {what:10}  {:>3}  {}", found.len(), ids(found));
        }
    }
    if !grades.alike.is_empty() {
        say!("  alike       {:>3}  see the report", count(grades.alike.len(), "pair"));
    }
    say!("  reports     {}", out.join(reports::PAGE).display());
    if of(Standing::Trouble).next().is_some() {
        say!("\nThis machine had trouble with some. Run the same again: only these are replayed.");
    }
}

/// Everybody's answer to one exercise.
fn exercise(grades: &ClassGrades, id: Option<&str>) {
    let width = grades.grades.iter().map(|grade| grade.student.id.chars().count()).max().unwrap_or(0);
    for grade in &grades.grades {
        let own = grade.exercises.iter().find(|exercise| id == Some(exercise.id.as_str()) && exercise.answered);
        let Some(own) = own else { continue };
        let points = own.points.map_or_else(|| "-".to_owned(), |points| points.to_string());
        let failed = own.checks.iter().find(|check| check.report.status == Status::Fail);
        let why = own.trouble.clone().or(failed.map(|check| format!("not yet: {}", check.report.words)));
        let line = format!(
            "{} {:width$}  {points:>5} of {}  {}",
            Look::of(own).sign,
            grade.student.id,
            own.most,
            why.unwrap_or_default()
        );
        say!("{}", line.trim_end());
    }
}
