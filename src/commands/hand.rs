//! `swarmlab hand`: a student in a class says that they need help, or no longer do.

use std::process::ExitCode;
use std::time::Duration;

use classroom::room::message::Word;

use lab_learner::active_lab::Lesson;
use lab_learner::class::client::{Client, Trouble};
use lab_learner::class::tell;
use lab_learner::session::Session;
use lab_learner::session::student::{Student, now};
use lab_runner::error::Failure;

/// How long to wait for the class's answer. The lab's attendant goes on trying.
const PATIENCE: Duration = Duration::from_secs(3);

/// Arguments of `swarmlab hand`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Your teacher sees it on the page of `swarmlab class open`. It works inside a node too.")]
pub struct Args {
    /// Up or down
    #[arg(value_enum, default_value_t = Way::Up)]
    way: Way,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Way {
    /// I need help
    Up,
    /// I do not, or no longer
    Down,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), Failure> {
    let mut heard = turn(args.way)?;
    let is_up = Session::load()?.student(now()).is_some_and(|student| student.hand() > 0);
    if args.way == Way::Up && heard.is_ok() && !is_up {
        // The teacher has been there for the one before, which this command or the lab's attendant has only heard just now.
        heard = turn(args.way)?;
    }
    match (args.way, heard) {
        (Way::Up, Ok(())) => say!("Your hand is up, and your teacher sees it. `swarmlab hand down` takes it back."),
        (Way::Down, Ok(())) => say!("Your hand is down."),
        (way, Err(why)) => {
            let way = if way == Way::Up { "up" } else { "down" };
            say!("Your hand is {way}, but nobody has heard of it yet: {why}\nThe lab goes on trying.");
        }
    }
    Ok(())
}

/// Turns the hand this way and tells the class.
fn turn(way: Way) -> Result<Result<(), Trouble>, Failure> {
    let none = "you are in no class; `swarmlab start --class ADDRESS` joins one, and your teacher has the address";
    let changed = Session::edit(|session| {
        session.student_mut().map(if way == Way::Up { Student::raise } else { Student::lower })?;
        session.student(now()).cloned()
    })?;
    let student = changed.ok_or_else(|| Failure::usage(none))?;
    let lesson = Lesson::open(None)?;
    let word = Word::Here(student.state(&lesson.session, &lesson.lab));
    Ok(Client::new(&student.class).and_then(|client| tell(&client, &word, PATIENCE)))
}
