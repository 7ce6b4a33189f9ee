//! `docker network create`

use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::{object_mut, text};
use crate::spec::new_network::{NewNetwork, build_network_spec};
use docker_api::ApiVersion;
use serde_json::json;

pub(super) fn command() -> Command {
    Command::new("create", "[OPTIONS] NETWORK", "Create a network", Arity::Exactly(1), run)
}

async fn run(context: &Context, flags: NewNetwork, args: Vec<String>) -> Result {
    let mut spec = build_network_spec(&args[0], &flags).map_err(CliError::from_error)?;
    // Engines before API 1.44 allow duplicate network names unless `CheckDuplicate` is set.
    if context.client.version().await? < (ApiVersion { major: 1, minor: 44 }) {
        object_mut(&mut spec).insert("CheckDuplicate".into(), json!(true));
    }
    let answer = context.client.post("/networks/create", "", Some(spec)).await?;
    context.line(text(&answer, "Id"));
    Ok(())
}
