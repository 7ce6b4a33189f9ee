//! Starts the lab daemon, and lets it tell its parent when it is ready.

use std::io::{self, Read};
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use lab_cluster::{background, engine};
use lab_runner::error::CliError;
use lab_sandbox::state;

/// How long [`start`] waits for the daemon's sockets. After that, the lab opens without them.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts the daemon of the open lab's cluster, and waits until it listens, so that a node's first command reaches it. Fails only
/// if the process can't be started.
pub fn start(cluster: &str) -> Result<(), CliError> {
    let dir = state::base_dir().map_err(engine::EngineError::from)?.join(cluster);
    let mut readiness = spawn(&dir).map_err(CliError::io("cannot start the lab daemon"))?;

    if readiness.read_to_end(&mut Vec::new()).is_err() {
        eprintln!("The lab daemon is still starting, so `swarmlab check` doesn't work on a node yet.");
    }
    Ok(())
}

/// Returns the other end of the daemon's standard input, which reaches EOF when the daemon listens or exits.
fn spawn(dir: &Path) -> io::Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    ours.set_read_timeout(Some(READY_TIMEOUT))?;
    background::command("attendant", dir)?.current_dir("/").stdin(OwnedFd::from(theirs)).spawn()?;
    Ok(ours)
}

/// Called by the daemon, to end the wait in [`start`].
pub(crate) fn signal_readiness() -> io::Result<()> {
    UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?).shutdown(Shutdown::Write)
}
