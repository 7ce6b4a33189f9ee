//! `swarmlab shell`: a shell in a node of the open lab, or one command there.

use std::io::IsTerminal;
use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab::suggestion;
use lab_learner::active_lab::homework::{Recorder, record_or_warn};
use lab_learner::active_lab::{Lesson, typed};
use lab_learner::journal;
use lab_runner::content::Content;
use lab_runner::error::Failure;

/// The exit code of a shell that ended with its node: 128 and the signal's number.
const KILLED: i32 = 128 + 9;

/// Arguments of `swarmlab shell`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node
    #[arg(default_value = "manager1")]
    node: String,
    /// Run this there instead of a shell
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
    #[command(flatten)]
    labs: LabsDir,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(Failure::report)
}

fn execute(args: &Args) -> Result<ExitCode, Failure> {
    let lesson = Lesson::open(args.labs.path())?;
    let nodes = lesson.lab.cluster.nodes();
    if !nodes.contains(&args.node) {
        let known: Vec<&str> = nodes.iter().map(String::as_str).collect();
        return Err(Failure::usage(format!("no node `{}`{}", args.node, suggestion(&args.node, &known))));
    }
    let cluster = lesson.cluster()?;
    let is_homework = matches!(lesson.content, Content::Assignment(_));
    // this switches the node's journal on if the attendant hasn't yet
    record_or_warn(Recorder::collect);
    let code = match args.command.is_empty() {
        // a shell that reads a script from a pipe runs no hooks
        true if is_homework && !std::io::stdin().is_terminal() => {
            cluster.run(&args.node, &journal::recorded(&["bash".to_owned()]))?
        }
        true => match cluster.shell(&args.node) {
            Ok(KILLED) | Err(_) if std::io::stdin().is_terminal() => {
                say!("\n{node} was switched off. You are on your own machine now;", node = args.node);
                say!("`swarmlab shell {}` takes you back when it runs again.", args.node);
                KILLED
            }
            ended => ended?,
        },
        false => {
            let argv = if is_homework { journal::recorded(&args.command) } else { args.command.clone() };
            let code = cluster.run(&args.node, &argv)?;
            typed::note(&*cluster, &args.node, &args.command);
            code
        }
    };
    record_or_warn(Recorder::collect);
    Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)))
}
