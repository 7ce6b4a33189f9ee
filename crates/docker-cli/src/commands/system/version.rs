//! `docker version`

use crate::client::Answer;
use crate::command::{Arity, Command};
use crate::commands::InspectFlags;
use crate::commands::context::current;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{inspect, version};
use docker_api::ApiVersion;
use serde_json::{Value, json};

/// Returns the `docker version` command.
pub fn command() -> Command {
    Command::new("version", "[OPTIONS]", "Show versions of client and engine", Arity::None, run)
}

async fn run(context: &Context, flags: InspectFlags, _: Vec<String>) -> Result {
    let template = super::parse_format(&flags.format)?;

    let default = ApiVersion::MAX.to_string();
    let server: Answer = context.client.get("/version").await;
    let api = context.client.version().await.map_or(default.clone(), |v| v.to_string());
    let mut client = version::client(&api, &default);
    client["Context"] = current(context)?.into();

    match template {
        Some(template) => {
            let server = server.as_ref().ok().cloned().unwrap_or(Value::Null);
            context.line(template.execute(&json!({ "Client": client, "Server": server }), inspect::UNTYPED)?);
        }
        None => context.print(&version::page(&client, server.as_ref().ok())),
    }

    // The client's version is printed even if the engine can't be reached.
    Ok(server.map(drop)?)
}
