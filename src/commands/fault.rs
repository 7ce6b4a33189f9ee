//! `swarmlab fault`: breaks a node or the network of the open lab, or mends it. The same words as chapters use on the
//! learner's own machine, `lab$`.

use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab_cluster::engine::{Cluster, EngineError};
use lab_cluster::host_command::{self, FaultAction};
use lab_learner::active_lab::homework::{Recorder, record_or_warn};
use lab_learner::active_lab::{Lesson, open_cluster};
use lab_learner::journal;
use lab_runner::error::Failure;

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
    let lesson = || Lesson::open(args.target.labs.path()).ok().filter(|_| args.target.cluster.is_none());
    args.target.act("fault", |cluster| match args.action {
        FaultAction::Ls { format } => {
            Ok(host_command::list(&cluster.broken()?, format, lesson().is_some_and(|lesson| lesson.hides_down_node())))
        }
        _ => args.action.run(cluster),
    })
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
            let cluster = open_cluster(self.cluster.as_deref(), self.labs.path())?;
            if self.cluster.is_some() {
                say!("{}", action(&*cluster)?.trim_end());
                return Ok(());
            }
            // a node's journal can't be read while the node is off
            record_or_warn(Recorder::collect);
            let began = journal::now();
            say!("{}", action(&*cluster)?.trim_end());
            let words = action_words(std::env::args(), command);
            if words.split(' ').next() != Some("ls") {
                record_or_warn(|recorder| recorder.lab_command(began, format!("swarmlab {command} {words}")));
            }
            Lesson::open(self.labs.path())?.report(lab::ProgressEvent::Fault(&words))
        };
        act().map_or_else(Failure::report, |()| ExitCode::SUCCESS)
    }
}

/// The arguments after `command` as a chapter writes them: without `--labs`, which names a folder of this machine.
fn action_words(args: impl Iterator<Item = String>, command: &str) -> String {
    let mut args = args.skip_while(|word| word != command).skip(1);
    let mut words = Vec::new();
    while let Some(word) = args.next() {
        if word == "--labs" {
            args.next();
        } else if !word.starts_with("--labs=") {
            words.push(word);
        }
    }
    words.join(" ")
}
