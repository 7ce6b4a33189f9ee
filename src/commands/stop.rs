//! `swarmlab stop`: switches the open lab's cluster off. `start` goes on from its disks.

use std::process::ExitCode;

use crate::engine;
use crate::engine::EngineError;
use crate::lesson::{Lesson, belongings, restore};
use crate::session::Session;
use crate::support::Failure;

/// Arguments of `swarmlab stop`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Keep nothing of the cluster; what you have done stays noted, and `start` does it again
    #[arg(long)]
    discard: bool,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), Failure> {
    let _alone = restore::alone()?;
    let session = Session::load()?;
    let name = |chapter: &str| format!("lab-{chapter}");
    // The disks of a lab that is already closed can still be discarded.
    let stopped = session.last().filter(|last| args.discard && engine::halted(&name(&last.chapter)).unwrap_or(false));
    let chapter = stopped.map_or_else(|| session.open(), Ok)?.chapter.clone();
    match engine::attach(&name(&chapter)) {
        Ok(cluster) if args.discard => {
            cluster.shutdown()?;
            say!("The cluster of {chapter} is gone; your progress is kept.");
        }
        Ok(cluster) => {
            // whoever wants fresh machines next is asked about it, and the lab cannot say then
            if let Ok(lesson) = Lesson::open(None) {
                let own = belongings::of_lab(&lesson.lab, &lesson.session);
                Session::edit(|session| session.leave_behind(&chapter, own))?;
            }
            cluster.halt()?;
            say!("The cluster of {chapter} is switched off. `swarmlab start` goes on where you are.");
        }
        Err(EngineError::NoSuchCluster { .. }) if stopped.is_some() => {
            engine::discard(&name(&chapter))?;
            say!("The cluster of {chapter} is gone; your progress is kept.");
        }
        Err(EngineError::NoSuchCluster { .. }) => say!("The cluster of {chapter} was not running."),
        Err(error) => return Err(error.into()),
    }
    let session = Session::edit(|session| {
        if args.discard {
            session.forget_disks(&chapter);
        }
        session.leave();
        session.clone()
    })?;
    crate::room::goodbye(&session);
    Ok(())
}
