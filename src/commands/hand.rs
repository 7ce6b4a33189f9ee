//! `swarmlab hand`: raises or lowers a student's hand in a live class.

use std::process::ExitCode;
use std::time::Duration;

use classroom::room::message::ClientMessage;

use lab_learner::active_lab::ActiveLab;
use lab_learner::class::client::{ClassError, Client};
use lab_learner::class::report;
use lab_learner::session::ProgressFile;
use lab_learner::session::student::{Student, now};
use lab_runner::error::CliError;

/// How long to wait for the class server to respond. After that, the lab daemon keeps retrying.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Arguments of `swarmlab hand`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Your teacher sees your hand on the `swarmlab class open` page. This command also works inside a node."
)]
pub struct Args {
    /// Whether to raise or lower your hand
    #[arg(value_enum, default_value_t = Direction::Up)]
    way: Direction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Direction {
    /// Ask for help
    Up,
    /// Withdraw your request for help
    Down,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let mut sent = set_hand(args.way)?;
    let is_up = ProgressFile::load()?.student(now()).is_some_and(|student| student.hand() > 0);
    if args.way == Direction::Up && sent.is_ok() && !is_up {
        // The teacher had answered an earlier request, and learning that just now lowered the hand. Raise it again.
        sent = set_hand(args.way)?;
    }
    match (args.way, sent) {
        (Direction::Up, Ok(())) => {
            say!("Your hand is up, and your teacher can see it. Run `swarmlab hand down` to lower it.")
        }
        (Direction::Down, Ok(())) => say!("Your hand is down."),
        (way, Err(why)) => {
            let way = if way == Direction::Up { "up" } else { "down" };
            say!("Your hand is {way}, but your teacher can't see that yet: {why}\nThe lab will keep retrying.");
        }
    }
    Ok(())
}

/// Raises or lowers the hand and notifies the class server. The inner error is a failure to notify it.
fn set_hand(way: Direction) -> Result<Result<(), ClassError>, CliError> {
    let none = "you haven't joined a class; ask your teacher for the address and run `swarmlab start --class ADDRESS`";
    let changed = ProgressFile::edit(|session| {
        session.student_mut().map(if way == Direction::Up { Student::raise } else { Student::lower })?;
        session.student(now()).cloned()
    })?;
    let student = changed.ok_or_else(|| CliError::usage(none))?;
    let lesson = ActiveLab::open(None)?;
    let word = ClientMessage::Here(student.state(&lesson.session, &lesson.lab));
    Ok(Client::new(&student.class).and_then(|client| report(&client, &word, TIMEOUT)))
}
