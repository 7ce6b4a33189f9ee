//! A node's Docker Engine HTTP API, implemented as a function from request to response.
//!
//! [`answer`] routes a request to its handler. The handlers convert JSON with [`convert`] and call two backends: the
//! [`Swarm`] trait for swarm objects and the [`Engine`] for containers. The `reply` module builds responses and maps
//! errors to HTTP statuses.
//!
//! This crate doesn't implement the backends or listen on sockets.

// The `json!` literal that describes a container has more fields than the default recursion limit allows.
#![recursion_limit = "256"]

mod call;
mod compat;
pub mod convert;
mod handlers;
mod json_cache;
pub mod metrics;
mod reply;
mod route;
mod swarm_side;
#[cfg(test)]
mod tests;
mod upload;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use container_engine::Engine;
use container_runtime::Input;
use tokio::sync::mpsc::{Sender, WeakSender};

use json_cache::JsonCache;

#[allow(deprecated)]
pub use compat::Asked;
pub use handlers::attach::Unread;
pub use handlers::system::ENGINE_VERSION;
pub use reply::Answer;
pub use route::answer;
pub use swarm_gossip::view::NetworkStatus;
pub use swarm_side::{Swarm, SwarmReply};

/// The state shared by all handlers.
pub struct Api {
    /// The swarm backend.
    swarm: Arc<dyn Swarm>,
    /// The container backend.
    engine: Engine,
    /// The node's hostname.
    hostname: String,
    /// The node's state directory, as shown by `docker info`.
    data_root: PathBuf,
    /// The input channels of running `docker exec` processes, used to resize their terminals.
    exec_inputs: Mutex<BTreeMap<String, WeakSender<Input>>>,
    json_cache: Mutex<JsonCache>,
}

impl Api {
    /// Creates a node's API. This must be called within a Tokio runtime, because it spawns an async task that publishes
    /// swarm events.
    pub fn new(
        swarm: Arc<dyn Swarm>,
        engine: Engine,
        hostname: impl Into<String>,
        data_root: impl Into<PathBuf>,
    ) -> Arc<Self> {
        handlers::events::follow(&*swarm, engine.clone());
        Arc::new(Self {
            swarm,
            engine,
            hostname: hostname.into(),
            data_root: data_root.into(),
            exec_inputs: Mutex::default(),
            json_cache: Mutex::default(),
        })
    }

    /// Returns the engine's ID, as in `docker info`.
    pub fn engine_id(&self) -> String {
        handlers::system::node_identity(&self.hostname, &self.data_root.to_string_lossy())
    }

    /// Returns a response with a list of objects.
    fn list(&self, format: impl FnOnce(&mut JsonCache) -> String) -> Answer {
        let mut cache = self.json_cache.lock().unwrap_or_else(PoisonError::into_inner);
        reply::formatted_json(http::StatusCode::OK, format(&mut cache))
    }

    fn remember_exec(&self, id: &str, input: &Sender<Input>) {
        let mut inputs = self.exec_inputs.lock().unwrap_or_else(PoisonError::into_inner);
        inputs.retain(|_, input| input.strong_count() > 0);
        inputs.insert(id.to_owned(), input.downgrade());
    }

    async fn resize_exec(&self, id: &str, height: u16, width: u16) {
        let input =
            self.exec_inputs.lock().unwrap_or_else(PoisonError::into_inner).get(id).and_then(WeakSender::upgrade);
        if let Some(input) = input {
            // The `docker exec` process may have just exited, in which case there is nothing to resize.
            let _ = input.send(Input::Resize { height, width }).await;
        }
    }
}
