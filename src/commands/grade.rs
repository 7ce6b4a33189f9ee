//! `swarmlab grade`: runs each student's submitted commands on a fresh cluster, and writes reports.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use classroom::grade::{Grade, Standing};
use classroom::report::systems::{self, Repository};
use classroom::report::{ClassGrades, Matter, Results, Subject, Topic, table};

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
use lab_teach::gradebook::{REPORTS, Store};
use lab_teach::grader::download::{Download, Expectation, unused_time};
use lab_teach::grader::{Examined, GradeOptions, Shard, reports};
use lab_teach::marking::{self, Marker, OpenGradebook};

mod summary;

/// Arguments of `swarmlab grade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  swarmlab grade download.zip --roster grades.csv   grade a class as your course system exports it
  swarmlab grade submissions/                       grade a class and write reports to grades/
  swarmlab grade submissions/ --student ada         grade one student and print the report
  swarmlab grade submissions/ --exercise scale      grade one exercise for all students
  swarmlab grade ada.zip --keep                     add work that came by email to the gradebook
  swarmlab grade ada.zip --format gradescope        grade one submission for Gradescope

FOLDER is the download from Moodle, Canvas, Blackboard or Gradescope, packed or not, or has a sheet, folder or .zip for each student. \
An optional `submitted.csv` in it lists submission times, such as `ada.zip,2026-10-05T21:59:00Z`. An interrupted run resumes where it \
stopped.

A class's work is added to the assignment's gradebook, and the reports cover all of that. A single submission is only a trial, \
unless you pass --keep. \
`swarmlab mark` settles what needs your decision.

The exit code is 1 if some work couldn't be matched to a student or a grade needs your decision, and 2 after an error.")]
pub struct Args {
    /// Folder or archive of submissions, or a single submission [default: only what the gradebook has]
    folder: Option<PathBuf>,
    /// Add a single submission to the gradebook
    #[arg(long, requires = "folder", conflicts_with = "shard")]
    keep: bool,
    /// Assignment folder [default: the one that contains the current folder or FOLDER]
    #[arg(long, value_name = "DIR")]
    assignment: Option<PathBuf>,
    /// Gradebook or grading worksheet from the course system; the grades are written in its format
    #[arg(long, value_name = "FILE", requires = "folder")]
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
    /// Output folder for reports, with a gradebook of its own [default: `grades` in the assignment folder]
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
    if let Some(folder) = &args.folder
        && let Err(error) = folder.symlink_metadata()
    {
        let error = with_remedy(error, "pass a submission or a folder that contains the submissions");
        return Err(CliError::caused_by(folder.display().to_string(), error));
    }
    let content = Content::find(args.labs.path())?;
    let here = Path::new(".");
    let assignment_dir =
        folder::assignment(args.assignment.as_deref(), &[here, args.folder.as_deref().unwrap_or(here)])?;
    let mut class = read_class(args, &assignment_dir, &content)?;

    let engine = engine::by_name(&args.engine)?;
    interrupt::watch();
    interrupt::set_exit_message("run the same command again to resume");
    if args.merge.is_empty() {
        check_machine(args.trusted)?;
    }

    let Work { download, book, scope, out, timed } = gather(args, &mut class, &content)?;
    let options = grade_options(args, &scope, out);
    let mut examined = Examined::read(&class, download, &options.cache_dir()?)?;
    let without_work =
        timed.iter().filter(|id| scope != Scope::Submission && examined.evidence.submissions_of(id).is_empty());
    examined.warnings.extend(without_work.map(|id| unused_time(id)));

    let fresh = examined.replay(&class, &options, &*engine, &content)?;
    if !book.is_trial {
        let mut stored = book.store.replays()?;
        let mut reliable = fresh.iter().filter(|(_, replayed)| replayed.replay.trouble.is_none());
        reliable.try_for_each(|(answer, replayed)| stored.add(answer, replayed))?;
    }
    let left_out = examined.grade(&class, &fresh, &book.store)?;
    drop(fresh);
    if left_out > 0 && !args.merge.is_empty() && args.student.is_none() && args.exercise.is_none() {
        return Err(CliError::usage(format!(
            "{left_out} of the answers are in none of the shards. Every shard must finish, with the same submissions, assignment and \
             build of swarmlab as this command. To run the missing answers here, repeat it without --merge"
        )));
    }

    let mut marker = Marker::new(class, examined, book, options.out.path())?;
    if args.shard.is_some() {
        return Ok(summary::shard(&marker.results, options.out.path()));
    }
    marker.accept_all(|matter| is_accepted(args, &scope, matter))?;
    report(args, marker, left_out, &scope, &options.out)
}

/// What one run grades.
struct Work {
    download: Download,
    book: OpenGradebook,
    scope: Scope,
    out: OutputDir,
    /// The ids of the students whose times the teacher has listed.
    timed: Vec<String>,
}

/// Adds the download to the gradebook, and returns all of that. A trial or a shard gets only the download.
fn gather(args: &Args, class: &mut Class, content: &Content) -> Result<Work, CliError> {
    let out = args.out.clone().unwrap_or_else(|| class.folder.join(REPORTS));
    let nested_out = args.folder.as_ref().and_then(|folder| output::nested(&out, Kind::Grades, folder));
    class.inputs.extend(args.folder.iter().filter(|_| nested_out.is_none()).chain(&args.roster).cloned());
    let out = OutputDir::open(&out, Kind::Grades, &class.inputs)?;
    let store = Store::open(&class.folder, args.out.as_deref().filter(|_| args.shard.is_none()))?;

    let mut download = open_download(args, class, &store, nested_out.as_deref())?;
    let timed = download.times.keys().map(|at| class.roster.students[*at].id.clone()).collect();
    let scope = Scope::of(args, class, &download);
    if scope == Scope::Class && args.shard.is_none() {
        out.check(&reports::OF_CLASS)?;
    }

    let mut book = OpenGradebook::open(store, class, &marking::default_author())?;
    book.is_trial = scope == Scope::Submission || args.shard.is_some();
    if !book.is_trial || args.folder.is_none() {
        let usual = Store::open(&class.folder, None)?;
        if usual.exists() && usual.path() != book.store.path() {
            eprintln!("Note: with --out, the work and the decisions in {} don't count.", usual.path().display());
        }
        if let Some(folder) = &args.folder {
            // This marks the folder as one of reports before a gradebook appears in it.
            out.batch()?.commit()?;
            download.record(folder, class, &book.store, &reports::previous(out.path()))?;
        }
        let warnings = download.warnings;
        download = Download::recall(class, &book.store, &book.log)?;
        download.warnings = warnings;
    }

    let about_tasks = lab_teach::freeze::select_tasks(class, &download, content)?;
    if scope != Scope::Class {
        about_tasks.iter().for_each(|warning| eprintln!("Warning: {warning}."));
    }
    download.warnings.extend(about_tasks);
    Ok(Work { download, book, scope, out, timed })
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
        if download.is_single && !args.keep {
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
    let class = Class::read(assignment_dir, content)?;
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
pub(super) fn check_machine(trusted: bool) -> Result<(), CliError> {
    super::repair::warn_early();
    if !trusted && let Some(why) = lab_cluster::machine::lacks_limits() {
        return Err(CliError::usage(format!("{why}, or add --trusted if you trust the students")));
    }
    if let Some(finding) = lab_cluster::machine::grading_layers() {
        eprintln!("Warning: {}. To avoid that, {}.", finding.what, finding.remedy);
    }
    Ok(())
}

/// Opens the submissions that the teacher passed, if any.
fn open_download(args: &Args, class: &mut Class, store: &Store, reports: Option<&Path>) -> Result<Download, CliError> {
    let one = args.format.is_single() && args.student.is_none();
    let expected = Expectation {
        one,
        student: args.student.as_deref(),
        reports,
        export: args.roster.as_deref(),
        gradebook: Some(store),
    };
    let download = match &args.folder {
        Some(folder) => Download::open(folder, class, expected)?,
        None if store.exists() => Download::recall_exports(class, store).map(|()| Download::default())?,
        None => return Err(marking::no_work(store)),
    };

    if one && (args.keep || !download.is_single) {
        let text = "this folder contains several submissions, but the chosen --format supports only one; pass a \
                    single submission or add --student ID";
        return Err(CliError::usage(format!("{}: {text}", args.folder.as_deref().unwrap_or(store.path()).display())));
    }
    Ok(download)
}

/// Returns whether a flag settles this matter. It covers only the student and the exercise that are being graded.
fn is_accepted(args: &Args, scope: &Scope, matter: &Matter) -> bool {
    let has_flag = match matter.topic {
        Topic::Replay => args.accept_replays,
        Topic::Draft => args.accept_drafts,
        Topic::Status => args.ignore_status,
        Topic::CourseGrade => args.overwrite,
        _ => false,
    };
    let is_other_student = matches!((scope, matter.subject.student()), (Scope::Student(one), Some(other)) if !one.eq_ignore_ascii_case(other));
    let is_other_exercise =
        matches!((&args.exercise, &matter.subject), (Some(one), Subject::Answer(_, other)) if one != other);
    has_flag && !matter.needs_own_decision && !is_other_student && !is_other_exercise
}

fn grade_options(args: &Args, scope: &Scope, out: OutputDir) -> GradeOptions {
    GradeOptions {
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
fn report(
    args: &Args,
    mut marker: Marker,
    left_out: usize,
    scope: &Scope,
    out: &OutputDir,
) -> Result<ExitCode, CliError> {
    // Reject an unknown student before anything is written.
    scope.single_grade(&marker.results.class)?;
    let queued = marker.queue().len();
    let has_all_grades = left_out == 0 && *scope != Scope::Submission;
    let (written, results) = match has_all_grades {
        true => marker.write_reports(args.overwrite && *scope == Scope::Class)?,
        false => (reports::Written::default(), marker.results),
    };

    let class = &marker.class;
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
        (Format::Nbgrader, _) => say!("{}", reports::nbgrader(class, &results).trim_end()),
        (Format::Junit, _) => say!("{}", systems::junit(grades).trim_end()),
        (format, Some(grade)) => say!("{}", for_autograder(format, &results, grade)?.trim_end()),
        (_, None) => {}
    }

    print_notes(&results, single_grade, scope);
    if *scope == Scope::Submission && args.format == Format::Pretty {
        eprintln!("\nThis was a trial. To add the submission to the gradebook, run the same command with --keep.");
    } else if *scope != Scope::Submission && queued > 0 {
        let count = lab_runner::report::count(queued, "item");
        eprintln!("\nThe queue has {count}. Open it with `{}`, or add `list` to print it.", mark_command(args, class));
    }
    Ok(exit_code(args.format, &results, single_grade, left_out))
}

fn mark_command(args: &Args, class: &Class) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    let dir = Some(class.folder.trim_prefix(here)).filter(|dir| dir.file_name().is_some());

    let mut command = "swarmlab mark".to_owned();
    for (flag, path) in [("assignment", dir), ("out", args.out.as_deref())] {
        command.extend(path.map(|path| format!(" --{flag} {path:?}")));
    }
    command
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
        Some(grade) => {
            may_fail && results.is_withheld(&grade.student.id) && !results.excused.contains(&grade.student.id)
        }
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
