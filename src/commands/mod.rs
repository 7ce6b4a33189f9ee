//! The `swarmlab` subcommands. Each has one file, which parses its arguments and delegates to the crates.
//!
//! To add a command, add a file with `Args` and `run(Args) -> ExitCode`, a variant in [`Command`], an arm in
//! [`dispatch`] and a place in [`help`]. The exit code is 0 on success, 1 if a step or check failed, and 2 for an
//! infrastructure or usage error.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use lab_learner::daemon;

mod args;
pub mod backup;
pub mod book;
pub mod check;
pub mod class;
pub mod cluster;
pub mod console;
mod cp;
mod disk;
mod doctor;
pub mod export;
pub mod fault;
mod goto;
pub mod grade;
pub mod hand;
mod help;
pub mod hint;
mod image;
pub mod learn;
pub mod list;
mod logs;
mod manual;
pub mod mark;
pub mod net;
mod new;
pub mod node;
mod ports;
mod practice;
pub mod record;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod released;
mod remedy;
mod repair;
pub mod reset;
pub mod run;
pub mod serve;
pub mod shell;
pub mod solve;
pub mod start;
pub mod status;
mod step;
pub mod stop;
pub mod submit;
pub mod verify;
mod work;

/// Learn container orchestration by running it.
#[derive(Debug, Parser)]
#[command(name = "swarmlab", version = env!("SWARMLAB_VERSION"), disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the chapters
    List(list::Args),
    /// Start a cluster, then run and check all steps of a chapter
    Run(run::Args),
    /// Work through a chapter in the terminal, with checks and hints
    Learn(learn::Args),
    /// Read the book in your browser and run its labs from the page
    Serve(serve::Args),
    /// Find out what is wrong with a broken shop, from a ticket alone
    Practice(practice::Args),
    /// Show a swarm's nodes, services, events and logs in your browser
    Console(console::Args),
    /// Start or resume a chapter's lab
    Start(start::Args),
    /// Open a shell on a node of the open lab or a playground
    Shell(shell::Args),
    /// Copy files between this machine and a node
    Cp(cp::Args),
    /// Check your work on a step of the open lab
    Check(check::Args),
    /// Show the next hint for a step
    Hint(hint::Args),
    /// Raise or lower your hand in a live class
    Hand(hand::Args),
    /// Run the solution to a step, which then counts as skipped
    Solve(solve::Args),
    /// Undo a step so that you can try it again
    Reset(reset::Args),
    /// Put the lab at any step, and keep your points and files
    Goto(goto::Args),
    /// Show your progress and the state of the open lab
    Status(status::Args),
    /// Shut down the open lab's cluster
    Stop(stop::Args),
    /// Inject or heal node and network faults
    Fault(fault::Args),
    /// Back up the open lab's swarm, or restore the backup on a node
    Backup(backup::Args),
    /// Inspect a node's kernel networking
    Net(net::Args),
    /// Show the log of a node's daemon
    Logs(logs::Args),
    /// Write and pack your answer sheet from the commands you typed
    Submit(submit::Args),
    /// Export, import or recover your work
    Work(work::Args),
    /// Create a lab of your own
    New(new::Args),
    /// Verify a chapter's checks against its solutions and wrong answers
    Verify(verify::Args),
    /// Record the output and the starting states of a chapter's steps
    Record(record::Args),
    /// Build the book, or check its links and quizzes
    Book(book::Args),
    /// Start, list and stop playground clusters
    Cluster(cluster::Args),
    /// Manage the images that all your labs share
    Image(image::Args),
    /// Run this machine as a node of a multi-machine swarm
    Node(node::Args),
    /// Create, verify and hand out assignments, and run a live class
    Class(class::Args),
    /// Grade submissions
    Grade(grade::Args),
    /// Decide what grading left to you, in a page or with commands
    Mark(mark::Args),
    /// Convert a stack to Kubernetes manifests
    Export(export::Args),
    /// Check whether this machine can run labs, and suggest fixes
    Doctor(doctor::Args),
    /// Show what swarmlab keeps on disk, and remove what you choose
    Disk(disk::Args),
    /// Print a shell completion script
    Completion(manual::CompletionArgs),
    /// Write the man pages
    #[command(hide = true)]
    ManPages(manual::ManArgs),
}

/// Returns the error for a command that the online book's build lacks.
fn not_in_page() -> lab_runner::error::CliError {
    lab_runner::error::CliError::usage("this command isn't available in the online book; install swarmlab to use it")
}

/// Returns the definition of all commands and their arguments.
pub fn parser() -> clap::Command {
    help::full(Cli::command())
}

/// Parses the command line and runs the command.
pub fn main(mut args: Vec<OsString>) -> ExitCode {
    if daemon::in_node::is_node()
        && let Some(code) = daemon::in_node::main(&args)
    {
        return code;
    }

    let parser = help::for_arguments(Cli::command(), &mut args);
    let cli = Cli::from_arg_matches(&parser.get_matches_from(args)).unwrap_or_else(|error| error.exit());
    let code = dispatch(cli.command);
    if code != ExitCode::SUCCESS {
        repair::offer();
    }
    code
}

fn dispatch(command: Command) -> ExitCode {
    match command {
        Command::Book(_)
        | Command::Class(_)
        | Command::Grade(_)
        | Command::Learn(_)
        | Command::ManPages(_)
        | Command::Mark(_)
        | Command::New(_)
        | Command::Node(_)
        | Command::Record(_)
        | Command::Verify(_)
            if crate::IN_PAGE =>
        {
            not_in_page().report()
        }
        Command::List(args) => list::run(args),
        Command::New(args) => new::run(args),
        Command::Run(args) => run::run(args),
        Command::Learn(args) => learn::run(args),
        Command::Serve(args) => serve::run(args),
        Command::Practice(args) => practice::run(args),
        Command::Console(args) => console::run(args),
        Command::Start(args) => start::run(args),
        Command::Shell(args) => shell::run(args),
        Command::Cp(args) => cp::run(args),
        Command::Check(args) => check::run(args),
        Command::Hand(args) => hand::run(args),
        Command::Hint(args) => hint::run(args),
        Command::Solve(args) => solve::run(args),
        Command::Reset(args) => reset::run(args),
        Command::Goto(args) => goto::run(args),
        Command::Disk(args) => disk::run(args),
        Command::Status(args) => status::run(args),
        Command::Stop(args) => stop::run(args),
        Command::Fault(args) => fault::run(args),
        Command::Backup(args) => backup::run(args),
        Command::Net(args) => net::run(args),
        Command::Logs(args) => logs::run(args),
        Command::Submit(args) => submit::run(args),
        Command::Work(args) => work::run(args),
        Command::Verify(args) => verify::run(args),
        Command::Record(args) => record::run(args),
        Command::Book(args) => book::run(args),
        Command::Cluster(args) => cluster::run(args),
        Command::Image(args) => image::run(args),
        Command::Node(args) => node::run(args),
        Command::Class(args) => class::run(args),
        Command::Mark(args) => mark::run(args),
        Command::Grade(args) => grade::run(args),
        Command::Export(args) => export::run(args),
        Command::Doctor(args) => doctor::run(args),
        Command::Completion(args) => manual::completion(&args, Cli::command()),
        Command::ManPages(args) => manual::man_pages(&args, Cli::command()),
    }
}

/// Parses the value of a flag that takes a length of time.
fn duration(text: &str) -> Result<std::time::Duration, &'static str> {
    lab::parse_duration(text).ok_or("expected a number with a unit, such as 30s")
}
