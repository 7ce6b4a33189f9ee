//! `swarmlab fault`: injects or heals node and network faults in the open lab. Chapters use the same syntax at the
//! `lab$` prompt.

use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab_cluster::engine::{Cluster, EngineError};
use lab_cluster::host_command::{self, FaultAction, Format, HostCommand};
use lab_learner::active_lab::homework::{Recorder, record_or_warn};
use lab_learner::active_lab::{ActiveLab, open_cluster, playground};
use lab_learner::{journal, own_files};
use lab_runner::error::CliError;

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
    let active = || ActiveLab::open(args.target.labs.path()).ok().filter(|_| args.target.cluster.is_none());
    args.target.act(&HostCommand::Fault(args.action.clone()), |cluster| match args.action {
        FaultAction::Ls { format } if active().is_some_and(|active| active.hides_what_is_broken()) => {
            Ok(match format {
                Format::Json => format!(
                    "{:#}",
                    serde_json::json!({ "format_version": 1, "faults": [], "nodes": [], "hidden": true })
                ),
                Format::Table => {
                    "The exercise asks you to find out what is broken, so nothing is listed until it's solved."
                        .to_owned()
                }
            })
        }
        FaultAction::Ls { format } => {
            host_command::list(cluster, format, active().is_some_and(|active| active.hides_down_node()))
        }
        _ => args.action.run(cluster),
    })
}

/// The cluster that a `fault`, `backup` or `logs` command acts on.
#[derive(Debug, clap::Args)]
pub(super) struct Target {
    /// Use this playground cluster (see `swarmlab cluster up`) instead of the open lab
    #[arg(long, value_name = "NAME", global = true)]
    cluster: Option<String>,
    #[command(flatten)]
    labs: LabsDir,
}

impl Target {
    /// Attaches to the cluster.
    pub fn open(&self) -> Result<Box<dyn Cluster>, CliError> {
        open_cluster(self.cluster.as_deref(), self.labs.path())
    }

    /// Runs `action` on the cluster and prints its output. For the open lab, also records the command in the learner's
    /// progress.
    pub fn act(
        &self,
        command: &HostCommand,
        action: impl FnOnce(&dyn Cluster) -> Result<String, EngineError>,
    ) -> ExitCode {
        self.try_act(command, action).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
    }

    /// Runs `action` and prints its output. In the open lab, also records it as a use of `command`.
    fn try_act(
        &self,
        command: &HostCommand,
        action: impl FnOnce(&dyn Cluster) -> Result<String, EngineError>,
    ) -> Result<(), CliError> {
        let cluster = self.open()?;
        let is_playground = playground(self.cluster.as_deref())?.is_some();
        if is_playground {
            say!("{}", action(&*cluster)?.trim_end());
            return Ok(());
        }

        // Collect the nodes' command journals first, because a journal can't be read while its node is off.
        record_or_warn(Recorder::collect);
        let began = journal::now();
        say!("{}", action(&*cluster)?.trim_end());

        if !matches!(command, HostCommand::Fault(FaultAction::Ls { .. })) {
            let name = if matches!(command, HostCommand::Backup(_)) { "backup" } else { "fault" };
            let words = action_words(std::env::args(), name);
            record_or_warn(|recorder| recorder.lab_command(began, format!("swarmlab {name} {words}")));
        }

        let mut active = ActiveLab::open(self.labs.path())?;
        own_files::announce(&own_files::return_late(&*cluster, &active.disks)?);
        active.report_fault(command)
    }
}

/// Returns the arguments after `command` as a chapter would write them, without the machine-specific options.
fn action_words(args: impl Iterator<Item = String>, command: &str) -> String {
    let mut args = args.skip_while(|word| word != command).skip(1);
    let mut words = Vec::new();
    while let Some(word) = args.next() {
        if word == "--labs" || word == "--cluster" {
            args.next();
        } else if !word.starts_with("--labs=") && !word.starts_with("--cluster=") {
            words.push(word);
        }
    }
    words.join(" ")
}
