//! `swarmlab mark`: decides what grading left to a person, in a page or with commands.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use classroom::marking::Decision;
use classroom::report::{Subject, Topic};
use lab::suggestion;
use lab_cluster::host_command::Format;
use lab_cluster::{engine, interrupt};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::replay::{Answer, Replayer};
use lab_runner::report::count;
use lab_teach::marking::{self, Action, Marker};

use crate::commands::args::LabsDir;

mod page;
mod print;

/// Arguments of `swarmlab mark`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without a command, this opens the marking page.

Examples:
  swarmlab mark list                                  list what needs you
  swarmlab mark show ada/scale                        show an answer, its replay and its history
  swarmlab mark give 1.5 ada/scale -m 'Almost.'       set its points, with a comment
  swarmlab mark assign final.zip bob                  say whose work a file is
  swarmlab mark publish worksheet.csv                 show what the course system lacks, and write the upload

An ITEM is a name from `list`, STUDENT/EXERCISE, or STUDENT for the total. A decision holds until that work changes.")]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// Assignment folder, or for the page a course's folder [default: the one that contains the current folder]
    #[arg(long, global = true, value_name = "DIR")]
    assignment: Option<PathBuf>,
    /// The folder that you passed to `swarmlab grade --out`
    #[arg(long, global = true, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Your name in the history [default: $SWARMLAB_AUTHOR, or your login]
    #[arg(long, global = true, value_name = "NAME")]
    author: Option<String>,
    /// Open clusters without root, and therefore without memory and disk limits
    #[arg(long, global = true)]
    trusted: bool,
    /// Port of the page [default: 7791, or the next free one]
    #[arg(long)]
    port: Option<u16>,
    #[command(flatten)]
    labs: LabsDir,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List what needs your decision
    List(Output),
    /// Show an answer, a student or a file, with its history
    Show {
        /// What to show
        item: String,
        #[command(flatten)]
        output: Output,
    },
    /// Let the calculated points stand
    Accept(Items),
    /// Set the points of an answer, or a student's total
    Give {
        /// The points
        points: String,
        #[command(flatten)]
        items: Items,
    },
    /// Excuse students from the assignment
    Excuse {
        /// The students
        #[arg(required = true, value_name = "STUDENT")]
        students: Vec<String>,
    },
    /// List the files in the gradebook
    Files(Output),
    /// Say whose work a file is
    Assign {
        /// The file's id or name
        file: String,
        /// The student; for group work, all of them with commas between them
        student: String,
    },
    /// Say when a file was handed in
    Date {
        /// The file's id or name, or the student whose graded work it is
        file: String,
        /// The time, such as `2026-10-05 21:59` in the assignment's time zone
        time: String,
    },
    /// Stop counting files; the gradebook keeps them
    Withdraw {
        /// The files' ids or names, or a download's name
        #[arg(required = true, value_name = "FILE")]
        files: Vec<String>,
    },
    /// Show which grades in the course system differ from the marks, and write the file to upload
    Publish {
        /// The course system's latest export [default: the newest in the gradebook]
        export: Option<PathBuf>,
        #[command(flatten)]
        output: Output,
    },
    /// Take a decision back
    Undo {
        /// The decision's id, from `show`
        decision: String,
    },
    /// Replay an answer, and open a shell in its cluster
    Shell {
        /// The answer, as STUDENT/EXERCISE
        item: String,
        /// Node name [default: the exercise's]
        node: Option<String>,
    },
}

#[derive(Debug, clap::Args)]
struct Items {
    /// What to decide about
    #[arg(required = true, value_name = "ITEM")]
    items: Vec<String>,
    /// A comment for the student
    #[arg(long, short = 'm', value_name = "TEXT")]
    comment: Option<String>,
    /// Include the answers that failed in the same way
    #[arg(long)]
    alike: bool,
    /// Leave out the partners who handed in the same answer
    #[arg(long)]
    alone: bool,
}

#[derive(Debug, clap::Args)]
struct Output {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let content = Content::find(args.labs.path())?;
    let author = args.author.clone().unwrap_or_else(marking::default_author);
    let Some(command) = &args.command else { return page::serve(args, &author, content) };

    let dir = folder::assignment(args.assignment.as_deref(), &[Path::new(".")])?;
    let mut marker = Marker::open(&dir, args.out.as_deref(), Some(&author), &content)?;
    let decisions = match command {
        Command::List(output) => return print::queue(&marker.queue(), output.format),
        Command::Files(output) => return print::files(&marker.files(), output.format),
        Command::Show { item, output } => return print::item(&marker.item(&marker.find(item)?), output.format),
        Command::Shell { item, node } => return shell(args, &marker, item, node.as_deref(), &content),
        Command::Publish { export, output } => return publish(&mut marker, export.as_deref(), output.format, &content),
        Command::Accept(items) => decide(&mut marker, items, &Action::Accept)?,
        Command::Give { points, items } => decide(&mut marker, items, &Action::Give(points.clone()))?,
        Command::Excuse { students } => marker.decide(students, &Action::Excuse, "")?,
        Command::Assign { file, student } => {
            marker.decide(std::slice::from_ref(file), &Action::Assign(student.clone()), "")?
        }
        Command::Date { file, time } => marker.decide(std::slice::from_ref(file), &Action::Date(time.clone()), "")?,
        Command::Withdraw { files } => {
            let files: Vec<_> = files.iter().flat_map(|name| marker.expand(name)).collect();
            marker.decide(&files, &Action::Withdraw, "")?
        }
        Command::Undo { decision } => vec![marker.undo(decision)?],
    };

    let marked = Vec::from_iter(decisions.iter().map(|decision| marker.attempt_for(&decision.subject)));
    marker.refresh(&content)?;
    for (decision, marked) in decisions.iter().zip(marked) {
        let end =
            if matches!(command, Command::Undo { .. }) { "undone".into() } else { format!("decision {}", decision.id) };
        say!("{}: {decision} ({end}).{}", decision.subject, totals(&marker, &decision.subject));
        if !matches!(command, Command::Undo { .. }) {
            marker.remarks_on(&decision.subject).iter().for_each(|remark| say!("{remark}"));
        }

        let attempts = marked.zip(marker.attempt_for(&decision.subject)).filter(|(marked, now)| marked != now);
        if let Some((marked, now)) = attempts.filter(|_| !matches!(command, Command::Undo { .. })) {
            say!(
                "That was for attempt {marked}. Now attempt {now} counts, so {} names its answer. To correct this mark, first run \
                 `swarmlab mark undo {}`.",
                decision.subject,
                decision.id
            );
        }
        let is_excuse = matches!(decision.subject, Subject::Excuse(_));
        if let Some(excuse) =
            decision.subject.student().and_then(|student| marker.excuse_of(student)).filter(|_| !is_excuse)
        {
            say!("No points count while the student is excused. To end that, run `swarmlab mark undo {excuse}`.");
        }
    }

    let (written, _) = marker.write_reports(false)?;
    say!("The reports are up to date. The queue has {}.", count(marker.queue().len(), "item"));
    print::published_briefly(&written, &decisions);
    Ok(())
}

/// Describes the totals of a decision's student, and of the partners who have the same answer.
fn totals(marker: &Marker, subject: &Subject) -> String {
    let total = |subject: &Subject| {
        subject.student().and_then(|id| marker.results.class.of(id)).map(|grade| marker.total(grade))
    };
    let own = total(subject).map(|total| format!(" Total: {total}."));
    let partners = marker.copies_of(subject).into_iter();
    own.into_iter()
        .chain(partners.filter_map(|copy| Some(format!(" Partner {}: {}.", copy.student()?, total(&copy)?))))
        .collect()
}

fn publish(marker: &mut Marker, export: Option<&Path>, format: Format, content: &Content) -> Result<(), CliError> {
    // Reports without these points would also make the next run list every student as changed.
    let mut answers = marker.results.class.grades.iter().flat_map(|grade| &grade.exercises);
    let awaits_replays = marker.results.matters().iter().any(|matter| matter.topic == Topic::NotReplayed);
    if awaits_replays && answers.any(|answer| answer.trouble.as_deref() == Some(classroom::grade::NOT_RUN)) {
        return Err(CliError::usage(
            "some answers have no replay, as after `class update`; run `swarmlab grade` first",
        ));
    }

    let mut warnings = export.map(|file| marker.add_export(file, content)).transpose()?.unwrap_or_default();
    let (written, mut results) = marker.write_reports(false)?;
    warnings.append(&mut results.warnings);
    warnings.iter().for_each(|warning| eprintln!("Warning: {warning}."));
    if written.published.is_empty() {
        return Err(CliError::usage("there is no export to compare with; pass one from Moodle, Canvas or Blackboard"));
    }
    print::published(&written, results.undecided.map_or(0, |open| open.len()), marker.out(), format)
}

fn decide(marker: &mut Marker, items: &Items, action: &Action) -> Result<Vec<Decision>, CliError> {
    let mut names = items.items.clone();
    for name in items.items.iter().filter(|_| items.alike) {
        names.extend(marker.alike(&marker.find(name)?).iter().map(Subject::to_string));
    }
    names.sort();
    names.dedup();
    marker.decide_for(&names, action, items.comment.as_deref().unwrap_or_default(), items.alone)
}

fn shell(args: &Args, marker: &Marker, item: &str, node: Option<&str>, content: &Content) -> Result<(), CliError> {
    let Marker { class, examined, .. } = marker;
    let unanswered =
        || CliError::usage(format!("`{item}` has no commands to replay; name an answer as STUDENT/EXERCISE"));
    let Subject::Answer(student, id) = marker.find(item)? else { return Err(unanswered()) };
    let index = examined.evidence.graded(marker.student(&student)?).ok_or_else(unanswered)?;
    let mut answers = examined.answers(class, index).into_iter();
    let (exercise, commands) = answers.find(|(exercise, _)| exercise.id == id).ok_or_else(unanswered)?;

    let nodes = exercise.lab.cluster.nodes();
    let node = node.map_or_else(|| exercise.node(), str::to_owned);
    if !nodes.contains(&node) {
        let known: Vec<&str> = nodes.iter().map(String::as_str).collect();
        return Err(CliError::usage(format!("no node `{node}`{}", suggestion(&node, &known))));
    }

    if class.folder.join(lab_runner::assignment::EXAM).exists() {
        eprintln!("Starting a copy of the cluster as {student} left it. Nothing that you do there changes the mark.");
        return lab_host::visit(class, &student, &id, &node);
    }

    super::grade::check_machine(args.trusted)?;
    let engine = engine::by_name("embedded")?;
    interrupt::watch();
    eprintln!("Replaying {student}/{id}. Nothing that you do in its cluster changes the mark, and `exit` removes it.");

    let fixtures = examined.edition(class, index).fixtures.get(&exercise.lab.id);
    let answer = Answer { exercise, fixtures, commands, files: &examined.files(index)? };
    let replayer = Replayer::new(&*engine, content, &class.assignment.images)?;
    replayer.visit(&answer, |cluster| cluster.shell(&node).map(drop)).map_err(CliError::other)
}
