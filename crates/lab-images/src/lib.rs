//! The image cache that all of a user's labs share, and the gateway through which their nodes pull.
//!
//! Nodes have no route out. Each lab has a [`gateway`] process outside its sandbox, which takes an image's name, downloads
//! the image into the [`Cache`] and extracts it once. Nodes see the extracted layers on a read-only mount and link to them.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.

mod archive;
mod cache;
mod cleanup;
pub mod gateway;
pub mod helper;
mod index;
mod lock;
mod pull;
mod settings;

use std::fmt::Display;
use std::path::Path;

pub use cache::{Cache, CachedImage, uncached};
pub use cleanup::Freed;
pub use container_engine::registry::{Outside, Progress};
pub use container_runtime::Error;
use container_runtime::{Kind, Result};
pub use image_reference::ImageReference;
pub use pull::{Access, Puller, Source};
pub use registry_client::Login;
pub use settings::is_offline;

/// Whether this build is for the online book's emulated machine. Every reader downloads that build, so it has neither a
/// book of its own nor the commands for teachers and authors.
pub const IN_PAGE: bool = option_env!("SWARMLAB_IN_PAGE").is_some();

/// Returns a function that wraps an I/O error with the operation and its file.
fn io_error<'a, E: Display>(verb: &'a str, path: &'a Path) -> impl Fn(E) -> Error + 'a {
    move |error| Error::new(Kind::Internal, format!("couldn't {verb} {}: {error}", path.display()))
}

/// Returns the current time in seconds since the Unix epoch.
fn now() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Runs a future on this thread.
///
/// # Errors
/// Fails if the process has run out of file descriptors.
pub fn block_on<T>(future: impl Future<Output = T>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    Ok(runtime
        .map_err(|error| Error::new(Kind::Internal, format!("couldn't start an event loop: {error}")))?
        .block_on(future))
}
