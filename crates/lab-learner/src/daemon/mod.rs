//! The attendant of an open lab: a process that follows its learner, and lives exactly as long as the lab's cluster.
//!
//! It runs the [watcher](crate::watcher) in the background, and lets learners run `swarmlab check`, `hint` and `status` inside a
//! node ([`desk`]), where neither the progress file nor the other nodes are within reach.
//!
//! Where the learner has joined a class, it tells their teacher how far they are ([`room`](crate::class)).
//!
//! In the lab of an assignment it also notes the commands that are typed, for `swarmlab submit`.
//!
//! It only reads the cluster, and writes only the progress file and these notes. A lab works without it.

mod control_socket;
pub mod in_node;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use crate::active_lab::Lesson;
use crate::active_lab::homework::Notes;
use crate::watcher::pace::PAUSE;
use crate::watcher::{self, Background};
use lab_cluster::engine::{self, Cluster};
use lab_runner::content::Content;
use lab_runner::error::Failure;
use lab_sandbox::Courier;

/// The mode `swarmlab attendant DIR`.
pub fn main(args: &[OsString]) -> ExitCode {
    let Some(dir) = args.first() else {
        eprintln!("swarmlab attendant is started by swarmlab itself");
        return ExitCode::from(2);
    };
    match attend(Path::new(dir)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn attend(dir: &Path) -> Result<(), Failure> {
    let life = Courier::connect(dir).map_err(engine::EngineError::from)?;
    std::thread::spawn(move || {
        life.wait_for_end();
        std::process::exit(0);
    });
    let lesson = Lesson::open(None)?;
    control_socket::open(dir, &lesson.lab.cluster.nodes());
    let lab = lesson.lab.clone();
    std::thread::spawn(move || crate::class::follow(&lab));
    let homework = match &lesson.content {
        Content::Assignment(folder) => Some(folder.clone()),
        _ => None,
    };
    let before_look = &|cluster: &dyn Cluster| {
        if let Some(folder) = &homework
            && let Err(failure) = Notes::edit(folder, |notes| notes.follow(cluster))
        {
            eprintln!("{failure}");
        }
    };
    // No event announces a typed command.
    let every = homework.is_some().then_some(PAUSE);
    watcher::follow_in_background(lesson, Background { before_look, every });
    Ok(())
}
