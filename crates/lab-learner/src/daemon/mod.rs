//! The lab daemon: a background process that tracks the learner's progress and runs exactly as long as the lab's
//! cluster.
//!
//! It runs the [watcher] and serves a control socket. The socket lets learners run `swarmlab check`,
//! `hint` and `status` inside a node, which has no access to the progress file or to the other nodes.
//!
//! If the learner has joined a [class](crate::class), the daemon reports their progress to the teacher. If the lab
//! belongs to an assignment, it also records their commands for `swarmlab submit`.
//!
//! The daemon never modifies the cluster, and writes only the progress file and that recording. A lab works without it.

mod control_socket;
pub mod in_node;

use std::ffi::OsString;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};

pub(crate) use control_socket::allowed as is_allowed_on_node;

use crate::active_lab::ActiveLab;
use crate::active_lab::homework::Notes;
use crate::daemon_startup::signal_readiness;
use crate::journal::lookup;
use crate::watcher::pace::MIN_INTERVAL;
use crate::watcher::{self, Background};
use lab_cluster::engine::{self, Cluster};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_sandbox::InitConnection;

/// The entry point of the lab daemon, which runs as the hidden mode `swarmlab attendant DIR`.
pub fn main(args: &[OsString]) -> ExitCode {
    let Some(dir) = args.first() else {
        eprintln!("`swarmlab attendant` is internal and is started by swarmlab itself");
        return ExitCode::from(2);
    };
    match run(Path::new(dir)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.report(),
    }
}

fn run(dir: &Path) -> Result<(), CliError> {
    // Exit when the cluster does.
    let init = InitConnection::connect(dir).map_err(engine::EngineError::from)?;
    std::thread::spawn(move || {
        init.wait_for_exit();
        std::process::exit(0);
    });

    let active = ActiveLab::open(None)?;
    control_socket::open(dir, &active.lab.cluster.nodes());
    if matches!(active.content, Content::Assignment(_)) {
        serve_lookups(dir, active.clone());
    }
    signal_readiness().map_err(CliError::io("cannot report that the lab daemon is ready"))?;

    if !lab_sandbox::seat::is_inside() {
        let followed = active.clone();
        std::thread::spawn(move || crate::class::follow(&followed));
    }

    let Content::Assignment(folder) = active.content.clone() else {
        watcher::follow_in_background(active, Background { before_poll: &|_| {}, every: None });
        return Ok(());
    };

    // The commands that a student types produce no cluster events, so recording them requires polling.
    let before_poll = &|cluster: &dyn Cluster| record_commands(&folder, cluster);
    watcher::follow_in_background(active, Background { before_poll, every: Some(MIN_INTERVAL) });
    Ok(())
}

fn record_commands(folder: &Path, cluster: &dyn Cluster) {
    if let Err(error) = Notes::edit(folder, |notes| notes.follow(cluster)) {
        eprintln!("{error}");
    }
}

fn serve_lookups(dir: &Path, active: ActiveLab) {
    let nodes = active.lab.cluster.nodes();
    let inventory = Mutex::default();
    let handler = move |client: &UnixStream, node: &str| {
        let cluster = active.cluster().map_err(std::io::Error::other)?;
        active.current().map_or(Ok(()), |step| lookup::answer(client, node, &*cluster, step, &inventory))
    };
    control_socket::listen(dir, &nodes, lookup::SOCKET, Arc::new(handler));
}
