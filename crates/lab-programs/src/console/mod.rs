//! A web console for a swarm. It shows live nodes and tasks, services with their history, networks, events and logs. It
//! uses only the Docker API, so it works with any swarm.
//!
//! ```text
//!  page/*.js <-- changed values -- server <-- board <-- hub --> a manager's /events, /tasks, /services, ...
//! ```
//!
//! As a lab image, it listens on port 8080 and reads these variables:
//!
//! - `DOCKER_HOST`: the manager to query. Without it, the manager's socket must be mounted.
//! - `CONSOLE_KEY` or `CONSOLE_KEY_FILE`: the access key. Without them, a key is generated and printed.
//! - `CONSOLE_NAME`: the swarm's display name.
//!
//! The console is read-only unless started with `--allow-changes`. It doesn't show stacks, the contents of secrets and
//! configs, or node-local objects such as images, volumes and standalone containers.

mod changes;
mod hub;
mod logs;
mod pages;
mod view;

use std::io;
use std::net::TcpListener;
use std::process::ExitCode;
use std::sync::Arc;

use serde_json::json;

use crate::docker::{Docker, InvalidHost};
use crate::server::{self, ListenError, SignalError};
use crate::{random_name, variable};
use hub::Hub;
use pages::AppState;

/// The port that the console image listens on.
const PORT: u16 = 8080;
/// The minimum length of the access key.
const MIN_KEY_LENGTH: usize = 16;

/// The configuration of a web console.
#[derive(Debug)]
pub struct Console {
    /// The managers to query. If one doesn't respond, the next one is tried.
    pub managers: Vec<Docker>,
    /// The swarm's display name.
    pub name: String,
    /// The alphanumeric access key that every URL path starts with.
    pub key: String,
    /// Whether the console's users may change services and nodes.
    pub changes: bool,
    /// Whether to accept only requests addressed to `localhost` or `127.0.0.1`.
    pub local: bool,
}

/// The reason the console can't start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error("unexpected argument; the only option is --allow-changes")]
    UnexpectedArgument,
    #[error("failed to read {path}: {source}")]
    ReadKey { path: String, source: io::Error },
    #[error("failed to generate an access key: {0}")]
    GenerateKey(#[source] io::Error),
    #[error("the access key must be at least {MIN_KEY_LENGTH} characters long and contain only letters and digits")]
    InvalidKey,
    #[error("the console needs at least one manager to connect to")]
    NoManager,
    #[error(transparent)]
    Host(#[from] InvalidHost),
    #[error(transparent)]
    Signals(#[from] SignalError),
    #[error(transparent)]
    Listen(#[from] ListenError),
}

impl Console {
    /// Serves the console forever.
    pub(crate) fn run(self, listener: &TcpListener) -> Result<(), StartError> {
        if self.managers.is_empty() {
            return Err(StartError::NoManager);
        }

        let about = json!({ "name": self.name, "changes": self.changes });
        let state = Arc::new(AppState {
            hub: Hub::new(self.managers, about),
            key: self.key,
            changes: self.changes,
            local: self.local,
        });

        for follow in [Hub::poll_forever, Hub::watch_events_forever] {
            let state = state.clone();
            std::thread::spawn(move || follow(&state.hub));
        }
        pages::serve(&state, listener);
        Ok(())
    }
}

pub(crate) fn main(args: Vec<String>) -> ExitCode {
    crate::exit_code("console", begin(&args))
}

fn begin(args: &[String]) -> Result<(), StartError> {
    let changes = match args {
        [] => false,
        [one] if one == "--allow-changes" => true,
        _ => return Err(StartError::UnexpectedArgument),
    };
    server::exit_on_stop_signal(|_| 0)?;

    let key = access_key()?;
    let listener = server::listen(PORT)?;
    println!("console listening on port {PORT}; open http://NODE:{PORT}/{key}/ (or use the published port)");

    let managers = vec![Docker::from_env()?];
    let name = variable("CONSOLE_NAME").unwrap_or_default();
    Console { managers, name, key, changes, local: false }.run(&listener)
}

/// Returns the access key that the environment names, or generates one.
fn access_key() -> Result<String, StartError> {
    let key = match (variable("CONSOLE_KEY_FILE"), variable("CONSOLE_KEY")) {
        (Some(path), _) => std::fs::read_to_string(&path).map_err(|source| StartError::ReadKey { path, source })?,
        (None, Some(key)) => key,
        (None, None) => random_name().map_err(StartError::GenerateKey)?,
    };

    let key = key.trim();
    if key.len() < MIN_KEY_LENGTH || !key.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(StartError::InvalidKey);
    }
    Ok(key.to_owned())
}
