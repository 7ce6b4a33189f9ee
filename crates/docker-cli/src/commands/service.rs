//! `docker service`

pub mod create;
mod inspect;
mod logs;
pub(in crate::commands) mod logs_copy;
pub mod ls;
pub mod ps;
pub mod registry;
mod rm;
mod rollback;
mod scale;
mod swap;
pub mod update;
pub mod wait;

use crate::client::path;
use crate::command::Command;
use crate::context::Context;
use crate::error::Result;
use crate::spec::json::{int, strings, text};
use docker_api::query::{QueryParams, UpdateService};
use serde_json::Value;

/// Returns the `docker service` group.
pub fn group() -> Command {
    Command::group(
        "service",
        "Manage swarm services",
        vec![
            create::command(),
            inspect::command(),
            logs::command(),
            ls::command(),
            ps::command(),
            rm::command(),
            rollback::command(),
            scale::command(),
            update::command(),
        ],
    )
}

async fn get(context: &Context, name: &str) -> Result<Value> {
    Ok(context.client.get(&path("/services", name, "")).await?)
}

/// Sends an updated service spec and returns the engine's warnings.
async fn put(
    context: &Context,
    service: &Value,
    query: UpdateService,
    login: Vec<(&'static str, String)>,
) -> Result<Vec<String>> {
    let query = UpdateService { version: Some(int(service, "Version.Index") as u64), ..query };
    let target = path("/services", text(service, "ID"), "/update");
    let answer = context.client.post_with(login, &target, &query.to_query(), service["Spec"].clone()).await?;
    Ok(strings(&answer, "Warnings"))
}
