//! `swarmlab class`: creates and verifies assignments, and generates handouts and autograder configurations.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum;
use classroom::assignment::Provenance;
use lab_incident::Level;

use crate::commands::args::LabsDir;
use lab_cluster::{engine, interrupt};
use lab_host::exam;
use lab_learner::class;
use lab_learner::progress_file::ProgressFile;
use lab_runner::assignment::{COURSE, Class, EXAM};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::executor::StartError;
use lab_runner::folder;
use lab_runner::report::{self, count};
use lab_runner::tasks::Basis;
use lab_runner::worker_pool::Jobs;
use lab_teach::assignment;
use lab_teach::freeze::{self, Adopt, Revision};
use lab_teach::grader::dry_run::Finding;
use lab_teach::grader::{ci, proof, repositories};
use lab_teach::marking::course::Course;

mod host;
mod open;
mod update;

/// How long `class leave` waits for the class server to respond.
const TIMEOUT: Duration = Duration::from_secs(3);

const TAKE_HOME: &str = "Each student draws their own causes, names and ports, so a copied answer seldom works. But the set-up runs on \
                         their machine, and a student who digs into the handout can find its cause there.";

/// Arguments of `swarmlab class`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run your first assignment in four steps:
  swarmlab class new week-3 --chapters 3      create the assignment's folder
  swarmlab class verify week-3                check that every exercise can be solved
  swarmlab class handout week-3               generate the handout for students
  swarmlab grade week-3/submissions           grade their submissions

During a live class:
  swarmlab class open 2                       see each student's progress and who needs help
  sudo swarmlab class open --host 2           also run their labs, so that they need only a browser")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    labs: LabsDir,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create an assignment from chapters of the book, or from incidents
    New {
        /// Name of the assignment and its folder, such as `week-3`
        #[arg(value_hint = clap::ValueHint::DirPath)]
        name: String,
        /// Comma-separated list of chapters to take the exercises from
        #[arg(long, required_unless_present = "incidents", value_delimiter = ',', value_name = "CHAPTER")]
        chapters: Vec<String>,
        /// Comma-separated list of areas, such as `networks,data`; each student draws one incident from each
        #[arg(long, value_delimiter = ',', value_name = "AREA")]
        incidents: Vec<String>,
        /// The incidents' level: 1, 2 or 3, as in `swarmlab practice`
        #[arg(long, default_value = "1", value_parser = super::practice::level, requires = "incidents")]
        level: Level,
        /// Make it an exam of this length, which `class open --host` runs
        #[arg(long, value_name = "MINUTES", value_parser = clap::value_parser!(u16).range(1..=i64::from(exam::MAX_MINUTES)))]
        exam: Option<u16>,
        /// Due date [default: one week from now]
        #[arg(long, value_name = "DAY")]
        due: Option<String>,
        /// Time zone of the due date [default: this machine's time zone]
        #[arg(long, value_name = "ZONE")]
        time_zone: Option<String>,
    },
    /// Add an exercise of your own, with a variant, a hidden check and wrong answers to adapt
    Add {
        /// Name of the exercise and of its folder in `exercises`
        name: String,
        /// Assignment folder [default: the current folder or its nearest parent with an assignment.toml]
        folder: Option<PathBuf>,
        /// Start from a copy of one of the book's exercises, such as `chapter-3/scale`
        #[arg(long, value_name = "CHAPTER/STEP")]
        from: Option<String>,
    },
    /// Verify that an assignment is solvable, that its checks fail until it's solved, and that the handout leaks no
    /// answers
    Verify {
        /// Assignment folder [default: the current folder or its nearest parent with an assignment.toml]
        folder: Option<PathBuf>,
        /// Number of student variants to verify
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=50))]
        variants: u8,
        /// Number of clusters to run in parallel [default: based on this machine's CPUs and memory]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=200))]
        jobs: Option<u16>,
    },
    /// Freeze the exercises, and generate the handout for students: the answer sheet and the files that `swarmlab start` needs
    Handout {
        /// Assignment folder [default: the current folder or its nearest parent with an assignment.toml]
        folder: Option<PathBuf>,
        /// Generate only this student's handout
        #[arg(long, value_name = "ID")]
        student: Option<String>,
        /// Moodle's grading worksheet; personal handouts are also packed as its feedback files
        #[arg(long, value_name = "FILE", conflicts_with = "student")]
        roster: Option<PathBuf>,
        /// Output folder [default: `handout` in the assignment folder]
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Adopt your edits and the book's corrections in an assignment that was handed out, and show what changes
    Update(update::Args),
    /// Generate an autograder: a repository for GitHub or GitLab, an archive for Gradescope, or jobs for Kubernetes
    Ci {
        /// Assignment folder [default: the current folder or its nearest parent with an assignment.toml]
        folder: Option<PathBuf>,
        /// System that runs the autograder
        #[arg(long = "for", value_enum, value_name = "SYSTEM")]
        system: ci::System,
        /// Number of machines that share the work
        #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=200))]
        shards: u8,
        /// This release's binary for the machines that grade, if their architecture differs [default: this program]
        #[arg(long, value_name = "FILE")]
        binary: Option<PathBuf>,
        /// Output folder [default: a folder named after the system, in the assignment folder]
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Clone the students' Git repositories, as they were at the deadline, into a folder of submissions
    Fetch {
        /// URL of the repositories, with `{}` for the student's id or GitHub login; $TOKEN gives read access
        url: String,
        /// Assignment folder [default: the current folder or its nearest parent with an assignment.toml]
        folder: Option<PathBuf>,
        /// Output folder [default: `submissions` in the assignment folder]
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Print one CSV table with the points of several graded assignments
    Table {
        /// A course's folder, assignment folders, or the folders with their reports
        #[arg(required = true, value_name = "FOLDER")]
        folders: Vec<PathBuf>,
    },
    /// Open a live class, with a web page that shows each student's current step and who needs help; or host its labs too
    Open(open::Args),
    /// For students: leave the class that you joined
    Leave,
    /// Print the student ids in the roster, one per line
    Students {
        /// Assignment folder [default: the current folder or its nearest parent with an assignment.toml]
        folder: Option<PathBuf>,
    },
    /// Print the JSON schema of the grades or of assignment.toml
    Schema {
        /// Schema to print
        #[arg(value_enum, value_name = "SCHEMA", default_value_t = Schema::Grades)]
        of: Schema,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Schema {
    /// The output of `swarmlab grade --format json`
    Grades,
    /// The `assignment.toml` file
    Assignment,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    // Students can leave a class from any directory.
    if matches!(args.action, Action::Leave) {
        return leave();
    }

    let content = Content::find(args.labs.path())?;
    let assignment_dir = |named: &Option<PathBuf>| folder::assignment(named.as_deref(), &[Path::new(".")]);
    match &args.action {
        Action::New { name, chapters, incidents, level, exam, due, time_zone } => {
            let drawn = assignment::incidents(&content, incidents, *level)?;
            let class = assignment::create(&content, name, chapters, &drawn, due.as_deref(), time_zone.as_deref())?;
            exam.map(|minutes| exam::create(&class.folder, minutes)).transpose()?;
            print_next_steps(name, &class, args.labs.path());
            if !drawn.is_empty() && exam.is_none() {
                say!("\n{}", lab_runner::text::wrap_to_terminal(TAKE_HOME));
            }
        }
        Action::Verify { folder, variants, jobs } => {
            return verify(&assignment_dir(folder)?, &content, usize::from(*variants), Jobs::of(*jobs));
        }
        Action::Handout { folder, student, roster, out } => {
            hand_out(&assignment_dir(folder)?, &content, student.as_deref(), roster.as_deref(), out.clone())?;
        }
        Action::Add { name, folder, from } => add_exercise(&assignment_dir(folder)?, &content, name, from.as_deref())?,
        Action::Ci { folder, system, shards, binary, out } => {
            generate_autograder(&assignment_dir(folder)?, &content, *system, *shards, binary.as_deref(), out.clone())?;
        }
        Action::Fetch { url, folder, out } => fetch(&assignment_dir(folder)?, &content, url, out.clone())?,
        Action::Table { folders } => return print_table(folders, &content),
        Action::Open(args) => open::run(args, &content)?,
        Action::Update(args) => update::run(args, &content)?,
        Action::Leave => {}
        Action::Students { folder } => {
            let class = Class::read(&assignment_dir(folder)?, &content)?;
            class.roster.students.iter().for_each(|student| say!("{}", student.id));
        }
        Action::Schema { of: Schema::Grades } => say!("{}", classroom::report::SCHEMA.trim_end()),
        Action::Schema { of: Schema::Assignment } => say!("{}", classroom::assignment::SCHEMA.trim_end()),
    }
    Ok(ExitCode::SUCCESS)
}

fn hand_out(
    dir: &Path,
    content: &Content,
    student: Option<&str>,
    worksheet: Option<&Path>,
    out: Option<PathBuf>,
) -> Result<(), CliError> {
    if dir.join(EXAM).exists() {
        return Err(CliError::usage(format!(
            "a handout would give the exam away; run it with `swarmlab class open --host`, or remove {EXAM} to make it homework"
        )));
    }

    let out = out.unwrap_or_else(|| dir.join("handout"));
    let mut revision = with_edits(dir, content)?;
    let class = &mut revision.class;
    if let Some(worksheet) = worksheet {
        if class.roster.students.is_empty() {
            return Err(CliError::usage("the assignment has no roster yet; save the worksheet as roster.csv"));
        }
        class.add_roster(worksheet)?;
    }

    let students = assignment::recipients(class, student)?.into_iter().flatten();
    prove_draws(class, &Vec::from_iter(students.map(|student| student.id.as_str())), content)?;
    let written = assignment::write_handouts(class, student, &out)?;
    update::print_changes(&revision);
    print_handouts(written.count, &out);
    update::print_frozen(&revision);
    warn_of_own_chapters(&revision.class);
    warn_of_own_exercises(&revision.class);
    note_public_solutions(&revision.class);

    if written.is_packed_for_moodle {
        let packed = out.join(assignment::FOR_MOODLE);
        say!("To deliver them in Moodle, upload {} as multiple feedback files.", packed.display());
    } else if worksheet.is_some() {
        return Err(CliError::usage(
            "no feedback files were written. They need a [variant] table in assignment.toml, and the grading \
             worksheet of a Moodle assignment without groups or anonymous submissions",
        ));
    }
    Ok(())
}

/// Fails unless the incidents of these students work.
fn prove_draws(class: &Class, ids: &[&str], content: &Content) -> Result<(), CliError> {
    if !class.any.exercises.iter().any(|exercise| class.assignment.is_drawn(exercise)) {
        return Ok(());
    }

    interrupt::watch();
    eprintln!("Verifying the incidents of {}.", count(ids.len(), "student"));
    let mut failed = BTreeSet::new();
    proof::prove_draws(class, ids, &*engine::by_name("embedded")?, content, |proved| {
        eprintln!("  {}, for {}", proved.exercise, proved.variant);
        if !proved.works() {
            print_proved(&proved);
            failed.insert(format!("`{}`", proved.draw.unwrap_or(proved.exercise)));
        }
    })?;

    if failed.is_empty() {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "{} didn't work on this machine, so nothing was handed out. If the machine was busy, try again. Otherwise, correct \
         what failed, or remove it from [variant] in assignment.toml",
        Vec::from_iter(failed).join(", ")
    )))
}

fn add_exercise(dir: &Path, content: &Content, name: &str, from: Option<&str>) -> Result<(), CliError> {
    lab_teach::scaffold::add_exercise(dir, content, name, from)?;

    let exercise_dir = dir.join("exercises").join(name);
    say!("Added the exercise `{name}` to {}", dir.join(folder::ASSIGNMENT).display());
    say!("  its text     {}", exercise_dir.join("chapter.md").display());
    say!("  its checks   {}", exercise_dir.join("lab.toml").display());
    say!("  verify it    swarmlab class verify {}", dir.display());
    Ok(())
}

fn generate_autograder(
    dir: &Path,
    content: &Content,
    system: ci::System,
    shards: u8,
    binary: Option<&Path>,
    out: Option<PathBuf>,
) -> Result<(), CliError> {
    let Revision { class, basis, .. } = Revision::prepare(dir, content, Adopt::Nothing)?;
    if let Some(warning) = freeze::unadopted_edits(&class, content)? {
        eprintln!("Warning: {warning}.");
    }

    let system_name = system.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
    let out = out.unwrap_or_else(|| class.folder.join(system_name));
    let release = ci::Release { version: env!("SWARMLAB_VERSION"), address: env!("SWARMLAB_RELEASE") };
    let instructions = ci::generate(system, &class, &basis, shards, release, binary, &out)?;
    say!("{instructions}");
    Ok(())
}

fn fetch(dir: &Path, content: &Content, url: &str, out: Option<PathBuf>) -> Result<(), CliError> {
    let class = Class::read(dir, content)?;
    let out = out.unwrap_or_else(|| class.folder.join("submissions"));
    let token = std::env::var("TOKEN").ok().filter(|token| !token.is_empty());

    let found = repositories::fetch(&class, url, token.as_deref(), &out)?;
    if found == 0 {
        return Err(CliError::usage("no repository could be fetched; check the roster, the URL and $TOKEN"));
    }
    say!("Fetched {found} of the class's repositories to {}", out.display());
    Ok(())
}

/// Prints the points of several assignments. The exit code is 1 if the teacher still has something to decide.
fn print_table(folders: &[PathBuf], content: &Content) -> Result<ExitCode, CliError> {
    let read =
        |dir: &PathBuf| if dir.join(COURSE).is_file() { Course::read(dir) } else { Ok(Course::of_assignment(dir)) };
    let courses = folders.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    let term = Course::term(&courses, |course, part| {
        let dir = part.dir.display();
        let summary = part.summary(content)?;
        if summary.is_none() && !course.has_settings() {
            return Err(CliError::usage(format!("{dir} has no grades yet; run `swarmlab grade` for it first")));
        } else if summary.is_none() {
            eprintln!("Note: {dir} has no grades yet, so it doesn't count.");
        }
        Ok(summary)
    })?;

    term.open.iter().for_each(|(place, matter)| eprintln!("{}: still to decide: {matter}.", place.display()));
    say!("{}", classroom::report::term::csv_of(&term.rows).trim_end());
    Ok(ExitCode::from(u8::from(!term.open.is_empty())))
}

/// Returns the edition that `class handout` hands out.
fn with_edits(dir: &Path, content: &Content) -> Result<Revision, CliError> {
    let revision = Revision::prepare(dir, content, Adopt::Edits)?;
    if let Basis::Release(release) = revision.basis {
        eprintln!("Note: {}.", freeze::release_note(release));
    }
    Ok(revision)
}

/// Warns about chapters that, unlike the built-in ones, students may not have seen.
fn warn_of_own_chapters(class: &Class) {
    for (id, chapter) in &class.assignment.chapters().chapters {
        if chapter.provenance == Provenance::Own {
            eprintln!(
                "Warning: the handout has a copy of `{id}` from your book, with its checks and hints, and the solutions that set \
                 up later exercises. To keep a lab's answers private, move it to `exercises/`."
            );
        }
    }
}

fn note_public_solutions(class: &Class) {
    let chapters = &class.assignment.chapters().chapters;
    let is_built_in = |lab: &String| chapters.get(lab).is_some_and(|chapter| chapter.provenance != Provenance::Own);
    let public = class.any.exercises.iter().filter(|exercise| exercise.of_book && is_built_in(&exercise.lab.id));
    let ids = Vec::from_iter(public.map(|exercise| exercise.id.as_str())).join("`, `");
    if !ids.is_empty() {
        eprintln!(
            "Note: the book has the solution to `{ids}`, and a student who pastes it gets full marks. For marks that matter, \
             assign incidents with `swarmlab class new NAME --incidents AREAS`."
        );
    }
}

/// Says what the handout lacks of the teacher's texts, and what it has of their solutions.
fn warn_of_own_exercises(class: &Class) {
    class.assignment.missing_from_handout(&class.any).iter().for_each(|missing| eprintln!("Warning: {missing}."));

    let own = class.any.exercises.iter().filter(|exercise| !exercise.of_book && !class.assignment.is_drawn(exercise));
    for lab in BTreeSet::from_iter(own.map(|exercise| &exercise.lab.id)) {
        let solved = Vec::from_iter(class.any.solved_for_students(lab)).join("`, `");
        if !solved.is_empty() {
            eprintln!(
                "Note: to set up `{lab}`, the handout has a compressed copy of the solution to `{solved}`. If you assign that too, \
                 students continue from their own instead."
            );
        }
    }
}

fn leave() -> Result<ExitCode, CliError> {
    let student =
        ProgressFile::edit(ProgressFile::leave_class)?.ok_or_else(|| CliError::usage("you haven't joined a class"))?;
    let title = &student.title;
    match class::forget(&student, TIMEOUT) {
        Ok(()) => say!("You left the class `{title}`, and your data was removed from the class server."),
        Err(error) => {
            say!(
                "You left the class `{title}`, so your progress is no longer sent to your teacher. However, the \
                 request to remove your data from the class server failed: {error}"
            )
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Says which exercises students can't do in the online book.
fn print_browser_limits(class: &Class) {
    for exercise in &class.any.exercises {
        let steps = exercise.lab.prerequisites(&exercise.step).into_iter().chain([exercise.step()]);
        let images = steps.flat_map(|step| &step.requires).filter_map(|feature| lab::required_image(feature));
        let images = Vec::from_iter(BTreeSet::from_iter(images)).join(", ");
        if !images.is_empty() {
            say!(
                "\nNote: `{}` can't be done in the online book, because a browser can't download {images}.",
                exercise.id
            );
        }
    }

    let pinned = class.assignment.images.join(", ");
    if !pinned.is_empty() {
        say!(
            "\nNote: the online book can't download {pinned}. Students who need these images have to install swarmlab."
        );
    }
}

fn verify(assignment_dir: &Path, content: &Content, variants: usize, jobs: Jobs) -> Result<ExitCode, CliError> {
    let class = with_edits(assignment_dir, content)?.class;

    // A variant belongs to a student, so make up students if the roster has too few.
    let has_variants = !class.assignment.choices.is_empty();
    let ids = class.roster.students.iter().map(|student| student.id.clone());
    let generated = (1..).map(|number| format!("student-{number}"));
    let ids: Vec<String> = ids.chain(generated).take(if has_variants { variants } else { 1 }).collect();

    let engine = engine::by_name("embedded")?;
    interrupt::watch();
    eprintln!("Verifying {}, {} at a time.", count(class.any.exercises.len(), "exercise"), jobs.base);
    let (proved, leaks) = proof::prove(&class, &ids, jobs, &*engine, content, |result| {
        let suffix = if has_variants { format!(", variant for {}", result.variant) } else { String::new() };
        eprintln!("  {}{suffix}", result.exercise);
    })?;

    let mut problems = leaks.len();
    for result in &proved {
        let suffix = if has_variants { format!(" (variant for {})", result.variant) } else { String::new() };
        say!("\n{}{suffix}", result.exercise);
        problems += print_proved(result);
    }
    for leak in &leaks {
        say!("\nWRONG: the handout reveals something that students shouldn't see: {leak}");
    }
    for missing in class.assignment.missing_from_handout(&class.any) {
        say!("\nWRONG: {missing}.");
        problems += 1;
    }
    print_browser_limits(&class);

    match problems {
        0 => say!("\nEvery exercise can be solved: its checks fail at first, and pass once the solution has run."),
        n => say!("\n{} found", count(n, "problem")),
    }
    Ok(if problems == 0 { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Prints what verifying one exercise found, and returns the number of problems.
fn print_proved(result: &proof::Proved) -> usize {
    let mut problems = 0;
    match &result.proofs {
        Ok(proofs) => {
            say!("{}", report::proofs(proofs).trim_end());
            problems += proofs.iter().filter(|proof| proof.wrong.is_some()).count();
        }
        Err(error) => {
            let unsupported = matches!(error, StartError::Unsupported(_));
            let prefix = if unsupported { "this exercise can't be verified on this machine: " } else { "" };
            say!("  WRONG: {prefix}{error}");
            problems += 1;
        }
    }

    for answer in &result.answers {
        say!("{}", lab_teach::grader::examples::lines(answer));
        problems += usize::from(answer.objection.is_some());
    }

    match &result.as_student {
        Some(finding @ Finding::NotTried) => say!("  Note: this lab wasn't tried as a student, because {finding}."),
        Some(finding) => {
            say!("  WRONG: for a student, {finding}");
            problems += 1;
        }
        None => {}
    }
    problems
}

fn print_next_steps(name: &str, class: &Class, book: Option<&Path>) {
    let folder = Path::new(name);
    let quoted = |path: &Path| lab_learner::journal::command_line(&[path.display().to_string()]);
    // Once the assignment is frozen, it has its own copy of the chapters.
    let labs = book.map(|book| format!(" --labs {}", quoted(book))).unwrap_or_default();

    say!("{name}: {}", count(class.any.exercises.len(), "exercise"));
    say!("  edit         {} (every key has a comment)", folder.join(folder::ASSIGNMENT).display());
    say!("  add students {} (as exported by your course system)", folder.join("roster.csv").display());
    say!("  verify it    swarmlab class verify {}{labs}", quoted(folder));
    if folder.join(EXAM).exists() {
        say!("  set its time {}", folder.join(EXAM).display());
        say!("  rehearse it  sudo swarmlab class open --host {}{labs} --rehearse STUDENT", quoted(folder));
        return say!("  run it       sudo swarmlab class open --host {}{labs}", quoted(folder));
    }
    say!("  hand it out  swarmlab class handout {}{labs}", quoted(folder));
    say!("  grade it     swarmlab grade {}", quoted(&folder.join("submissions")));
}

fn print_handouts(written: usize, out: &Path) {
    match written {
        1 => say!("Wrote the handout to {}, as a folder and as a .zip", out.display()),
        many => {
            say!(
                "Wrote the handouts to {}: one folder and one .zip for each of the {}",
                out.display(),
                count(many, "student")
            )
        }
    }
    say!(
        "Students run `swarmlab start` in their folder and hand in the .zip that `swarmlab submit` creates. \
         They can also drop the .zip on a page of `swarmlab serve`, or fill in sheet.md by hand."
    );
}
