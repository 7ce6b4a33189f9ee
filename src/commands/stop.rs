//! `swarmlab stop`: shuts down the open lab's cluster. `start` resumes it from its disks.

use std::process::ExitCode;

use lab_cluster::engine;
use lab_cluster::engine::EngineError;
use lab_learner::active_lab::homework::{Recorder, record_or_warn};
use lab_learner::active_lab::{ActiveLab, restore, user_objects};
use lab_learner::session::ProgressFile;
use lab_runner::error::CliError;

/// Arguments of `swarmlab stop`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Delete the cluster and its disks; your progress is kept, and `start` replays the finished steps
    #[arg(long)]
    discard: bool,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let _lock = restore::alone()?;
    let (session, message) = close(args.discard)?;
    say!("{message}");
    lab_learner::class::goodbye(&session);
    Ok(())
}

/// Closes the open lab, and returns the new progress and a message for the learner. The caller must hold
/// [`restore::alone`].
pub(super) fn close(discard: bool) -> Result<(ProgressFile, String), CliError> {
    record_or_warn(Recorder::collect);
    let session = ProgressFile::load()?;
    let name = |chapter: &str| format!("lab-{chapter}");
    // The disks of a lab that is already closed can still be discarded.
    let stopped = session.last().filter(|last| discard && engine::halted(&name(&last.chapter)).unwrap_or(false));
    let chapter = stopped.map_or_else(|| session.open(), Ok)?.chapter.clone();
    let message = match engine::attach(&name(&chapter)) {
        Ok(cluster) if discard => {
            cluster.shutdown()?;
            format!("Deleted the cluster of {chapter}; your progress is kept.")
        }
        Ok(cluster) => {
            // Record the learner's own objects now. A later rebuild asks before discarding them, and a stopped lab
            // can't list them.
            if let Ok(lesson) = ActiveLab::open(None) {
                let own = user_objects::of_lab(&lesson.lab, &lesson.session);
                ProgressFile::edit(|session| session.record_user_objects(&chapter, own))?;
            }
            cluster.halt()?;
            format!("Shut down the cluster of {chapter}. Run `swarmlab start` to resume where you left off.")
        }
        Err(EngineError::NoSuchCluster { .. }) if stopped.is_some() => {
            engine::discard(&name(&chapter))?;
            format!("Deleted the cluster of {chapter}; your progress is kept.")
        }
        Err(EngineError::NoSuchCluster { .. }) => format!("The cluster of {chapter} was not running."),
        Err(error) => return Err(error.into()),
    };
    let session = ProgressFile::edit(|session| {
        if discard {
            session.forget_disks(&chapter);
        }
        session.leave();
        session.clone()
    })?;
    Ok((session, message))
}
