//! `swarmlab net`: shows the kernel networking of the open lab's nodes by running `netview` on each.

use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab_cluster::engine::EngineError;
use lab_cluster::host_command::Format;
use lab_cluster::netview::TargetArgs;
use lab_learner::active_lab::open_cluster;
use lab_runner::error::CliError;

/// Arguments of `swarmlab net`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Node to inspect [default: all nodes]
    node: Option<String>,
    #[command(flatten)]
    what: TargetArgs,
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
    let cluster = open_cluster(args.cluster.as_deref(), args.labs.path())?;
    let known: Vec<String> = cluster.nodes().iter().map(|node| node.name.clone()).collect();
    let nodes = match &args.node {
        Some(node) if known.contains(node) => vec![node.clone()],
        Some(node) => return Err(EngineError::NoSuchNode { node: node.clone(), known }.into()),
        None => known,
    };

    let mut worst = 0;
    for (index, node) in nodes.iter().enumerate() {
        if index > 0 && args.what.format == Format::Table {
            say!("");
        }
        worst = worst.max(cluster.run(node, &args.what.argv())?);
    }
    Ok(ExitCode::from(u8::try_from(worst).unwrap_or(1)))
}
