//! `swarmlab fault`: breaks a node or the network of the open lab, or mends it. The same words as chapters use on the
//! learner's own machine, `lab$`.

use std::process::ExitCode;

use crate::engine::{Cluster, EngineError};
use crate::lab_line::FaultAction;
use crate::lesson::{Lesson, open_cluster};
use crate::session::Session;
use crate::support::{Failure, LabsDir};

/// Arguments of `swarmlab fault`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: FaultAction,
    #[command(flatten)]
    target: Target,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    args.target.act("fault", |cluster| args.action.run(cluster))
}

/// The cluster whose machines are acted on from outside.
#[derive(Debug, clap::Args)]
pub(super) struct Target {
    /// A playground of `swarmlab cluster up` instead of the open lab
    #[arg(long, value_name = "NAME", global = true)]
    cluster: Option<String>,
    #[command(flatten)]
    labs: LabsDir,
}

impl Target {
    /// Does what this subcommand of `swarmlab` was asked to and prints what that says; the open lab's progress hears of it.
    pub fn act(&self, command: &str, action: impl FnOnce(&dyn Cluster) -> Result<String, EngineError>) -> ExitCode {
        let act = || -> Result<(), Failure> {
            let cluster = open_cluster(self.cluster.as_deref(), &self.labs)?;
            say!("{}", action(&*cluster)?.trim_end());
            if self.cluster.is_none() {
                let words: Vec<String> = std::env::args().skip_while(|word| word != command).skip(1).collect();
                let lesson = Lesson::open(self.labs.path())?;
                Session::edit(|session| session.strike(&lesson.lab, &words.join(" ")))?;
            }
            Ok(())
        };
        act().map_or_else(Failure::report, |()| ExitCode::SUCCESS)
    }
}
