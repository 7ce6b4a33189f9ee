//! The requests that swarmlab makes of a daemon, each with the type of its answer.
#![allow(missing_docs, reason = "the paths say what the constants are")]

use std::hash::{DefaultHasher, Hash, Hasher};

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::objects::{
    Container, Image, Info, Member, Network, Service, Stored, SwarmSettings, Task, UnlockKey, Volumes,
};
use super::parse::parse;
use crate::engine::api::ApiError;

pub const INFO: Query<Info> = Query::of("/info");
pub const CONTAINERS: Query<Vec<Container>> = Query::of("/containers/json?all=1");
pub const RUNNING_CONTAINERS: Query<Vec<Container>> = Query::of("/containers/json");
pub const IMAGES: Query<Vec<Image>> = Query::of("/images/json");
pub const VOLUMES: Query<Volumes> = Query::of("/volumes");
pub const NETWORKS: Query<Vec<Network>> = Query::of("/networks");

pub const SWARM: Query<SwarmSettings> = Query::of("/swarm");
pub const UNLOCK_KEY: Query<UnlockKey> = Query::of("/swarm/unlockkey");
pub const NODES: Query<Vec<Member>> = Query::of("/nodes");
pub const SERVICES: Query<Vec<Service>> = Query::of("/services");
pub const SERVICES_WITH_COUNTS: Query<Vec<Service>> = Query::of("/services?status=true");
pub const TASKS: Query<Vec<Task>> = Query { path: "/tasks", convert: tasks };
pub const SECRETS: Query<Vec<Stored>> = Query::of("/secrets");
pub const CONFIGS: Query<Vec<Stored>> = Query::of("/configs");

/// A `GET` request whose response becomes a `T`.
pub struct Query<T> {
    pub path: &'static str,
    convert: fn(&Value, usize) -> serde_json::Result<T>,
}

impl<T: DeserializeOwned> Query<T> {
    const fn of(path: &'static str) -> Self {
        Self { path, convert: parse }
    }

    /// Converts a response that the caller already has.
    pub fn parse(&self, response: &Value) -> Result<T, ApiError> {
        self.parse_truncating(response, usize::MAX)
    }

    pub(super) fn parse_truncating(&self, response: &Value, max_chars: usize) -> Result<T, ApiError> {
        (self.convert)(response, max_chars).map_err(|error| ApiError::Transport(format!("GET {}: {error}", self.path)))
    }
}

/// Converts a response to `GET /networks/NAME`.
pub(super) const NETWORK: Query<Network> = Query::of("/networks/NAME");

fn tasks(response: &Value, max_chars: usize) -> serde_json::Result<Vec<Task>> {
    let mut tasks: Vec<Task> = parse(response, max_chars)?;
    for (index, task) in tasks.iter_mut().enumerate() {
        let mut hasher = DefaultHasher::new();
        response[index]["Spec"].hash(&mut hasher);
        task.spec_digest = hasher.finish();
    }
    Ok(tasks)
}
