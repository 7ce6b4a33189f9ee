//! Offers to apply a remedy that needs root, and then continues with the user's command.

use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use lab_cluster::machine;
use nix::sys::signal::SigSet;

/// The environment variable with the remedy that was applied just before this process started.
const APPLIED: &str = "SWARMLAB_APPLIED_REMEDY";

/// Says now if this machine can't run labs, for a command that would otherwise find out much later.
pub fn warn_early() {
    let obstacles = machine::obstacles();
    if !obstacles.is_empty() {
        eprintln!("Warning: this machine cannot run labs yet:\n{}", machine::describe(&obstacles));
        offer();
    }
}

/// Asks whether to apply the remedy that was just printed, if there is one and a person to ask. After applying it, this process
/// starts again, because AppArmor only takes effect then.
pub fn offer() {
    static HAS_ASKED: AtomicBool = AtomicBool::new(false);

    let Some(remedy) = machine::take_command() else { return };
    let is_interactive = io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal();
    let was_tried = std::env::var(APPLIED).is_ok_and(|applied| applied == remedy);
    if !is_interactive || was_tried || HAS_ASKED.swap(true, Ordering::Relaxed) {
        return;
    }

    eprint!("\nThis command fixes that, and needs root:\n\n  {remedy}\n\nRun it now, and continue? [y/N] ");
    let mut answer = String::new();
    if io::stdin().read_line(&mut answer).is_err() || !["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        return;
    }

    if let Err(error) = apply_and_restart(&remedy) {
        eprintln!("swarmlab: the remedy failed ({error}); ask this machine's administrator to run it");
    }
}

fn apply_and_restart(remedy: &str) -> io::Result<()> {
    // Both programs must be interruptible, whatever the failed command has blocked.
    SigSet::empty().thread_set_mask()?;
    let status = Command::new("sh").args(["-c", remedy]).status()?;
    if !status.success() {
        return Err(io::Error::other(status.to_string()));
    }

    eprintln!();
    Err(Command::new(std::env::current_exe()?).args(std::env::args_os().skip(1)).env(APPLIED, remedy).exec())
}
