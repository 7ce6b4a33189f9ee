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

use std::net::TcpListener;
use std::process::ExitCode;
use std::sync::Arc;

use serde_json::json;

use crate::docker::{Docker, SOCKET};
use crate::random_name;
use crate::server as serving;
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

impl Console {
    /// Serves the console forever. Fails if `managers` is empty or the listener has no address.
    pub fn serve(self, listener: &TcpListener) -> Result<(), String> {
        if self.managers.is_empty() {
            return Err("the console needs at least one manager to connect to".to_owned());
        }
        let port = listener.local_addr().map_err(|error| error.to_string())?.port();
        let about = json!({ "name": self.name, "changes": self.changes });
        let state = Arc::new(AppState {
            hub: Hub::new(self.managers, about),
            key: self.key,
            changes: self.changes,
            local: self.local.then_some(port),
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
    match begin(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("console: {why}");
            ExitCode::FAILURE
        }
    }
}

fn begin(args: &[String]) -> Result<(), String> {
    let changes = match args {
        [] => false,
        [one] if one == "--allow-changes" => true,
        _ => return Err("unexpected argument; the only option is --allow-changes".to_owned()),
    };
    serving::exit_on_stop_signal(|_| 0)?;
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let key = match (variable("CONSOLE_KEY_FILE"), variable("CONSOLE_KEY")) {
        (Some(path), _) => std::fs::read_to_string(&path).map_err(|error| format!("failed to read {path}: {error}"))?,
        (None, Some(key)) => key,
        (None, None) => random_name().map_err(|error| format!("failed to generate an access key: {error}"))?,
    };
    let key = key.trim().to_owned();
    if key.len() < MIN_KEY_LENGTH || !key.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(format!(
            "the access key must be at least {MIN_KEY_LENGTH} characters long and contain only letters and digits"
        ));
    }
    let listener = serving::listen(PORT).map_err(|error| format!("failed to listen on port {PORT}: {error}"))?;
    println!("console listening on port {PORT}; open http://NODE:{PORT}/{key}/ (or use the published port)");
    let managers = vec![Docker::at(variable("DOCKER_HOST").as_deref().unwrap_or(SOCKET))?];
    Console { managers, name: variable("CONSOLE_NAME").unwrap_or_default(), key, changes, local: false }
        .serve(&listener)
}
