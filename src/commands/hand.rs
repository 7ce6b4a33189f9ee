//! `swarmlab hand`: raises or lowers a student's hand in a live class.

use std::process::ExitCode;

use lab_learner::hand;
use lab_runner::error::CliError;

/// Arguments of `swarmlab hand`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Your raised hand appears on your teacher's class page. You can also run this command in a shell on \
     any of the lab's nodes."
)]
pub struct Args {
    /// Whether to raise or lower your hand
    #[arg(value_enum, value_name = "DIRECTION", default_value_t = Direction::Up)]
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
    let sent = hand::set(args.way == Direction::Up)?;
    match (args.way, sent) {
        (Direction::Up, Ok(())) => {
            say!("Your hand is up, and your teacher can see it. Run `swarmlab hand down` to lower it.")
        }
        (Direction::Down, Ok(())) => say!("Your hand is down."),
        (direction, Err(error)) => {
            let direction = if direction == Direction::Up { "up" } else { "down" };
            say!(
                "Your hand is {direction}, but your teacher can't see that yet: {error}\nswarmlab will keep retrying \
                 in the background."
            );
        }
    }
    Ok(())
}
