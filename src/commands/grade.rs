//! `swarmlab grade`: runs each student's submitted commands on a fresh cluster, and writes reports.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use classroom::grade::{Grade, Standing};
use classroom::report::systems::{self, Repository};
use classroom::report::{ClassGrades, Decisions, Results, table};

use crate::commands::args::LabsDir;
use crate::commands::remedy::with_remedy;
use lab::suggestion;
use lab_cluster::{engine, interrupt};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::output::{self, Kind, OutputDir};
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
    /// Upload grades even if a status or date from the course system is in doubt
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
        let error = with_remedy(error, "pass a submission or a folder that contains the submissions");
        return Err(CliError::caused_by(args.folder.display().to_string(), error));
    }
    let content = Content::find(args.labs.path())?;
    let assignment_dir = folder::assignment(args.assignment.as_deref(), &[Path::new("."), &args.folder])?;
    let mut class = read_class(args, &assignment_dir, &content)?;

    let engine = engine::by_name(&args.engine)?;
    interrupt::watch();
    interrupt::set_exit_message("run the same command again to resume");
    if args.merge.is_empty() {
        check_machine(args.trusted)?;
    }

    let out = args.out.clone().unwrap_or_else(|| assignment_dir.join("grades"));
    let nested_out = output::nested(&out, Kind::Grades, &args.folder);
    if nested_out.is_none() {
        class.inputs.push(args.folder.clone());
    }
    let out = OutputDir::open(&out, Kind::Grades, &class.inputs)?;

    let download = open_download(args, &mut class, &content, nested_out.as_deref())?;
    let scope = Scope::of(args, &class, &download);
    if scope == Scope::Class && args.shard.is_none() {
        out.check(&reports::OF_CLASS)?;
    }
    let options = grade_options(args, &scope, out);
    let graded = grader::grade(&class, download, &options, &*engine, &content)?;

    if args.shard.is_some() {
        return Ok(summary::shard(&graded.results, options.out.path()));
    }
    report(args, &class, graded, &scope, &options.out)
}

/// Whose work is graded.
#[derive(PartialEq, Eq)]
enum Scope {
    /// The download is one submission.
    Submission,
    /// The student with this id, from a download of several.
    Student(String),
    /// Everybody.
    Class,
}

impl Scope {
    fn of(args: &Args, class: &Class, download: &Download) -> Self {
        if download.is_single {
            return Self::Submission;
        }
        let Some(name) = &args.student else { return Self::Class };

        // A student can be named in any way that the roster knows.
        match class.directory.find(name).one() {
            Some(index) => Self::Student(class.roster.students[index].id.clone()),
            None => Self::Student(name.clone()),
        }
    }

    /// Returns the one grade that the teacher asked for, unless they asked for the class.
    fn single_grade<'g>(&self, grades: &'g ClassGrades) -> Result<Option<&'g Grade>, CliError> {
        let grades = &grades.grades;
        match self {
            // The grades include every student in the roster, so pick the one student who has a submission.
            Self::Submission => Ok(grades.iter().find(|grade| !grade.submission.is_empty())),
            Self::Student(id) => {
                if let Some(grade) = grades.iter().find(|grade| grade.student.id.eq_ignore_ascii_case(id)) {
                    return Ok(Some(grade));
                }
                let known: Vec<&str> = grades.iter().map(|grade| grade.student.id.as_str()).collect();
                Err(CliError::usage(format!("no student `{id}`{}", roster_suggestion(id, &known))))
            }
            Self::Class => Ok(None),
        }
    }
}

/// Reads the assignment and its roster, and checks that they fit the arguments.
fn read_class(args: &Args, assignment_dir: &Path, content: &Content) -> Result<Class, CliError> {
    let mut class = Class::read(assignment_dir, content)?;
    if let Some(file) = &args.roster {
        class.add_roster(file)?;
    }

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
    Ok(class)
}

/// Checks that this machine can safely run the students' commands.
fn check_machine(trusted: bool) -> Result<(), CliError> {
    super::repair::warn_early();
    if !trusted && let Some(why) = lab_cluster::machine::lacks_limits() {
        return Err(CliError::usage(format!("{why}, or add --trusted if you trust the students")));
    }
    if let Some(finding) = lab_cluster::machine::grading_layers() {
        eprintln!("Warning: {}. To avoid that, {}.", finding.what, finding.remedy);
    }
    Ok(())
}

/// Opens the submissions, and selects the version of the exercises that they answer.
fn open_download(
    args: &Args,
    class: &mut Class,
    content: &Content,
    reports: Option<&Path>,
) -> Result<Download, CliError> {
    let expected = Expectation {
        one: args.format.is_single() && args.student.is_none(),
        student: args.student.as_deref(),
        reports,
    };
    let mut download = Download::open(&args.folder, class, expected)?;

    let about_tasks = lab_teach::freeze::select_tasks(class, &download, content)?;
    if download.is_single || args.student.is_some() {
        about_tasks.iter().for_each(|warning| eprintln!("Warning: {warning}."));
    }
    download.warnings.extend(about_tasks);

    if args.format.is_single() && !download.is_single && args.student.is_none() {
        let text = "this folder contains several submissions, but the chosen --format supports only one; pass a \
                    single submission or add --student ID";
        return Err(CliError::usage(format!("{}: {text}", args.folder.display())));
    }
    Ok(download)
}

fn decisions(args: &Args) -> Decisions {
    let mut decisions = Decisions::default();
    decisions.overwrite = args.overwrite;
    decisions.accept_drafts = args.accept_drafts;
    decisions.ignore_status = args.ignore_status;
    decisions.accept_replays = args.accept_replays;
    decisions
}

fn grade_options(args: &Args, scope: &Scope, out: OutputDir) -> GradeOptions {
    GradeOptions {
        decisions: decisions(args),
        shard: args.shard,
        merged: args.merge.clone(),
        out,
        student: if let Scope::Student(id) = scope { Some(id.clone()) } else { None },
        exercise: args.exercise.clone(),
        again: args.again,
        jobs: Jobs::of(args.jobs),
    }
}

/// Writes the reports, prints the results in the chosen format, and returns the exit code.
fn report(args: &Args, class: &Class, graded: Graded, scope: &Scope, out: &OutputDir) -> Result<ExitCode, CliError> {
    let Graded { mut results, left_out } = graded;

    // Reject an unknown student before anything is written.
    scope.single_grade(&results.class)?;
    let mut written = reports::Written::default();
    let has_all_grades = left_out == 0 && *scope != Scope::Submission;
    if has_all_grades {
        written = reports::all(class, &mut results, decisions(args), out)?;
    }

    let grades = &results.class;
    let single_grade = scope.single_grade(grades)?;
    let single_report = match single_grade {
        Some(grade) => reports::one(class, &results, grade, out)?,
        None => Default::default(),
    };

    match (args.format, single_grade) {
        (Format::Pretty, Some(_)) => say!("{}", single_report.trim_end()),
        (Format::Pretty, None) if args.exercise.is_some() => summary::exercise(grades, args.exercise.as_deref()),
        (Format::Pretty, None) => summary::class(&results, &written, out.path()),
        (Format::Json, _) => say!("{}", results.json().trim_end()),
        (Format::Csv, _) => say!("{}", table::csv_with(grades, &results.remarks).trim_end()),
        (Format::Nbgrader, _) => say!("{}", table::nbgrader(&class.assignment, grades).trim_end()),
        (Format::Junit, _) => say!("{}", systems::junit(grades).trim_end()),
        (format, Some(grade)) => say!("{}", for_autograder(format, &results, grade)?.trim_end()),
        (_, None) => {}
    }

    print_notes(&results, single_grade, scope);
    Ok(exit_code(args.format, &results, single_grade, left_out))
}

/// Formats a grade for one of the systems that grade a single submission.
fn for_autograder(format: Format, results: &Results, grade: &Grade) -> Result<String, CliError> {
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
    text.ok_or_else(|| CliError::usage(infrastructure_error(grade)))
}

/// Prints what the teacher should know or decide.
fn print_notes(results: &Results, single_grade: Option<&Grade>, scope: &Scope) {
    let Some(grade) = single_grade else { return summary::problems(results) };
    if *scope == Scope::Submission {
        summary::file_notes(results);
    }
    if results.is_withheld(&grade.student.id) {
        summary::questions(results);
    }
}

fn exit_code(format: Format, results: &Results, single_grade: Option<&Grade>, left_out: usize) -> ExitCode {
    // Exercism requires exit code 0 for every submission.
    let may_fail = format != Format::Exercism;
    let has_ungraded = results.class.grades.iter().any(|grade| grade.standing == Standing::Trouble);
    if may_fail && has_ungraded && left_out == 0 {
        return ExitCode::from(2);
    }

    let needs_teacher = match single_grade {
        Some(grade) => may_fail && results.is_withheld(&grade.student.id),
        None => !results.is_complete() || !results.questions.is_empty(),
    };
    if needs_teacher { ExitCode::from(1) } else { ExitCode::SUCCESS }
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
