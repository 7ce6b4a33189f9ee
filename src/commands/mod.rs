//! The runner's commands: one file each, which parses its arguments and delegates.
//!
//! A new command: a file here with `Args` and `run(Args) -> ExitCode`, one variant in [`Command`], one arm in
//! [`main`]. Exit codes: 0 done, 1 a step or check failed, 2 the machinery failed (or a wrong command line).

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use lab_learner::daemon;

mod args;
pub mod backup;
pub mod book;
pub mod check;
pub mod class;
pub mod cluster;
pub mod console;
mod doctor;
pub mod export;
pub mod fault;
pub mod grade;
pub mod hand;
pub mod hint;
mod join;
pub mod learn;
pub mod list;
pub mod net;
pub mod node;
mod ports;
pub mod record;
#[cfg(test)]
mod released;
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

/// Learn container orchestration by running it.
#[derive(Debug, Parser)]
#[command(name = "swarmlab", version, disable_help_subcommand = true)]
#[command(after_help = "New here? `swarmlab learn chapter-1` opens the first chapter in one window.")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the chapters
    List(list::Args),
    /// Boot a cluster, run the steps of a chapter and check them
    Run(run::Args),
    /// Work through a chapter in one window: its text, shells, checks and hints
    Learn(learn::Args),
    /// Show the book in your browser, with its labs in the page
    Serve(serve::Args),
    /// Show a swarm in your browser: its nodes, services, events and logs
    Console(console::Args),
    /// Open a chapter's lab to work through it
    Start(start::Args),
    /// Enter a node of the open lab
    Shell(shell::Args),
    /// Judge a step of the open lab
    Check(check::Args),
    /// Help with a step, a little more at each call
    Hint(hint::Args),
    /// In a class: call your teacher, and take it back
    Hand(hand::Args),
    /// Do a step of the open lab; it counts as skipped
    Solve(solve::Args),
    /// Undo a step of the open lab
    Reset(reset::Args),
    /// Tell how far the open lab is
    Status(status::Args),
    /// End the open lab's cluster
    Stop(stop::Args),
    /// Break a node or the network of the open lab, or mend it
    Fault(fault::Args),
    /// Copy the swarm from a manager of the open lab, or put the copy on a node
    Backup(backup::Args),
    /// Look into the kernel's network of a node
    Net(net::Args),
    /// Write the answers to an assignment from what you typed, and pack them
    Submit(submit::Args),
    /// For authors: prove a chapter's checks both ways, and against its wrong answers
    Verify(verify::Args),
    /// For authors: write what commands print into the chapter
    Record(record::Args),
    /// Build the book, check its links
    Book(book::Args),
    /// Start, find and stop playground clusters
    Cluster(cluster::Args),
    /// Make this machine a node, for a swarm of several machines
    Node(node::Args),
    /// For teachers: make an assignment, prove it, hand it out; see how far everybody is
    Class(class::Args),
    /// For teachers: grade what a class has handed in
    Grade(grade::Args),
    /// Say a stack in the words of Kubernetes
    Export(export::Args),
    /// Say what this machine lacks for running labs, and how to mend it
    Doctor(doctor::Args),
}

/// Parses the command line and runs the command.
pub fn main(args: Vec<OsString>) -> ExitCode {
    if daemon::in_node::is_node()
        && let Some(code) = daemon::in_node::main(&args)
    {
        return code;
    }
    match Cli::parse_from(args).command {
        Command::List(args) => list::run(args),
        Command::Run(args) => run::run(args),
        Command::Learn(args) => learn::run(args),
        Command::Serve(args) => serve::run(args),
        Command::Console(args) => console::run(args),
        Command::Start(args) => start::run(args),
        Command::Shell(args) => shell::run(args),
        Command::Check(args) => check::run(args),
        Command::Hand(args) => hand::run(args),
        Command::Hint(args) => hint::run(args),
        Command::Solve(args) => solve::run(args),
        Command::Reset(args) => reset::run(args),
        Command::Status(args) => status::run(args),
        Command::Stop(args) => stop::run(args),
        Command::Fault(args) => fault::run(args),
        Command::Backup(args) => backup::run(args),
        Command::Net(args) => net::run(args),
        Command::Submit(args) => submit::run(args),
        Command::Verify(args) => verify::run(args),
        Command::Record(args) => record::run(args),
        Command::Book(args) => book::run(args),
        Command::Cluster(args) => cluster::run(args),
        Command::Node(args) => node::run(args),
        Command::Class(args) => class::run(args),
        Command::Grade(args) => grade::run(args),
        Command::Export(args) => export::run(args),
        Command::Doctor(args) => doctor::run(args),
    }
}
