//! Released functions that report their errors as text.

use std::path::Path;

use crate::error::DaemonError;

/// Removes the network configuration that the daemon for `state_dir` left in this process's network namespace. Call it
/// only after that daemon's containers have exited. This cleanup is needed in the host machine's namespace, whereas a
/// sandbox's network disappears on its own.
///
/// # Errors
///
/// Returns the reason if something couldn't be removed.
pub fn clear_network(state_dir: &Path) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| DaemonError::EventLoop(error).to_string())?;
    runtime.block_on(container_engine::clear_network(state_dir)).map_err(|error| error.to_string())
}
