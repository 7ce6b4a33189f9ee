//! `swarmlab shell`: opens a shell or runs one command on a node of the open lab or a playground.

use std::io::IsTerminal;
use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab::suggestion;
use lab_cluster::engine::{self, Cluster, EngineError};
use lab_learner::active_lab::homework::{Recorder, record_or_warn};
use lab_learner::active_lab::{ActiveLab, playground, typed};
use lab_learner::journal;
use lab_runner::error::CliError;

/// The exit code of a shell that was killed along with its node: 128 + SIGKILL.
const KILLED: i32 = 128 + 9;

/// Arguments of `swarmlab shell`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Node name [default: the first node]
    node: Option<String>,
    /// Command to run instead of a shell
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
    /// Use this playground cluster (see `swarmlab cluster up`) instead of the open lab
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    #[command(flatten)]
    labs: LabsDir,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    let code = match playground(args.cluster.as_deref())? {
        Some(name) => in_playground(&*engine::attach(&name)?, args)?,
        None => in_lab(args)?,
    };
    Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)))
}

fn in_playground(cluster: &dyn Cluster, args: &Args) -> Result<i32, EngineError> {
    let node = args.node.clone().or_else(|| Some(cluster.nodes().first()?.name.clone())).unwrap_or_default();
    cluster.socket(&node)?;
    if args.command.is_empty() { open_shell(cluster, &node) } else { cluster.run(&node, &args.command) }
}

fn in_lab(args: &Args) -> Result<i32, CliError> {
    let active = ActiveLab::open(args.labs.path())?;
    let nodes = active.lab.cluster.nodes();
    let node = &args.node.clone().or_else(|| nodes.first().cloned()).unwrap_or_default();
    if !nodes.contains(node) {
        let known: Vec<&str> = nodes.iter().map(String::as_str).collect();
        return Err(CliError::usage(format!("no node `{node}`{}", suggestion(node, &known))));
    }

    let cluster = active.cluster()?;
    // This turns on command recording on the node, if the lab daemon hasn't done so yet.
    record_or_warn(Recorder::collect);

    let code = if !args.command.is_empty() {
        let argv = if active.rules.is_graded { journal::recorded(&args.command) } else { args.command.clone() };
        let code = cluster.run(node, &argv)?;
        typed::note(&*cluster, node, &args.command, code);
        code
    } else if active.rules.is_graded && !std::io::stdin().is_terminal() {
        // Bash runs the hooks that record commands only when it is interactive. If its input is a pipe, record the
        // session by running Bash under `swarmlab journal run`.
        cluster.run(node, &journal::recorded(&["bash".to_owned()]))?
    } else {
        open_shell(&*cluster, node)?
    };

    record_or_warn(Recorder::collect);
    Ok(code)
}

fn open_shell(cluster: &dyn Cluster, node: &str) -> Result<i32, EngineError> {
    match cluster.shell(node) {
        Ok(KILLED) | Err(_) if std::io::stdin().is_terminal() => {
            say!("\n{node} was powered off, so you're back on your own machine.");
            say!("Run `swarmlab shell {node}` to reconnect once the node is running again.");
            Ok(KILLED)
        }
        result => result,
    }
}
