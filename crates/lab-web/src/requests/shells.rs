//! Opens terminals: shells, and the commands that the learner watches.

use std::process::Command;
use std::sync::Arc;

use lab::LAB_NODE;

use super::error::{RequestError, Result};
use super::labs;
use crate::message::StepAddress;
use crate::state::{AppState, Preparing};
use lab_learner::optional::Notices;
use lab_learner::progress_file::ProgressFile;
use lab_learner::terminal::tab::{PULL, Work};
use lab_learner::terminal::{OpenError, Opened, host_shell};
use lab_runner::error::CliError;
use lab_runner::steps::find_step;

/// The rows and columns of a command's terminal, until a page shows it.
const INITIAL_SIZE: (u16, u16) = (24, 100);

/// Opens a shell on a node or on the host. An error appears in its terminal.
pub fn open(app: &Arc<AppState>, name: &str, size: (u16, u16)) {
    let opener = Arc::clone(app);
    let node = name.to_owned();
    let on_exit = Arc::clone(app);

    let exit_message = "\r\n[this shell has exited; press Enter to open a new one]";
    app.terminals.open(
        name,
        size,
        exit_message,
        move |size| shell(&opener, &node, size),
        move || on_exit.record_action(),
    );
    app.show_terminals();
}

fn shell(app: &AppState, name: &str, size: (u16, u16)) -> std::result::Result<Opened, OpenError> {
    let opened = match name {
        LAB_NODE if app.seat.is_some() => Opened::on_host(lab_learner::hosted::prompt::command(), size),
        LAB_NODE if !app.is_trusted() => return Err(OpenError::UntrustedBook),
        LAB_NODE => Opened::on_host(host_shell::shell(&ProgressFile::tools_dir()?), size),
        node => {
            let mut environment = host_shell::environment();
            environment.push((lab_cluster::editor::PAGE_VARIABLE.to_owned(), "1".to_owned()));
            let shell = app.active()?.cluster()?.open_shell(node, size, &environment)?;
            // An exam's set-up may have begun in between.
            app.active()?;
            Opened::on_node(shell)
        }
    };
    opened.map_err(OpenError::Io)
}

/// Starts `swarmlab solve` in a terminal, where it can also ask for confirmation.
pub fn solve(app: &Arc<AppState>, address: &StepAddress) -> Result {
    let active = labs::ensure_running(app, &address.target)?;
    let step = find_step(&active.lab, &address.step)?;

    let name = Work::Solve.name();
    let preparing = app.prepare("Running the solution…");
    watch(app, name, host_shell::subcommand(name, &step.id), Some(preparing))
}

/// Starts pulling the images that a step lacks. Their names come from the lab, never from the page.
pub fn pull(app: &Arc<AppState>, address: &StepAddress) -> Result {
    if !app.is_trusted() {
        return Err(CliError::other(OpenError::UntrustedBook).into());
    }

    let lab = labs::definition(app, &address.target)?;
    let notices = Notices::of(&lab, &ProgressFile::load()?);
    let notice = notices.get(find_step(&lab, &address.step)?).filter(|notice| !notice.images.is_empty());
    watch(app, PULL, host_shell::pull(&notice.ok_or(RequestError::Outdated)?.images), None)
}

fn watch(app: &Arc<AppState>, name: &'static str, mut command: Command, preparing: Option<Preparing>) -> Result {
    command.envs(host_shell::environment());
    let open = move |size| Opened::on_host(command, size).map_err(OpenError::Io);

    let on_exit = Arc::clone(app);
    let is_new =
        app.terminals.open(name, INITIAL_SIZE, "\r\n[done; press Enter to return to your shell]", open, move || {
            drop(preparing);
            on_exit.record_action();
        });

    app.show_terminals();
    if is_new { Ok(()) } else { Err(RequestError::Busy("the command in the terminal")) }
}
