//! `docker info`

use crate::command::{Arity, Command};
use crate::commands::InspectFlags;
use crate::commands::context::current;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{info, inspect, version};
use crate::spec::json::{object_mut, strings};
use docker_api::ApiVersion;
use serde_json::{Value, json};

/// Returns the `docker info` command.
pub fn command() -> Command {
    Command::new("info", "[OPTIONS]", "Show the state of the engine", Arity::None, run)
        .also(&["docker system info", "docker info"])
}

async fn run(context: &Context, flags: InspectFlags, _: Vec<String>) -> Result {
    let template = super::parse_format(&flags.format)?;
    let mut info = context.client.get("/info").await?;

    let mut client = version::client("", &ApiVersion::MAX.to_string());
    let about = object_mut(&mut client);
    about.shift_remove("ApiVersion");
    about.insert("Context".into(), current(context)?.into());
    about.insert("Debug".into(), json!(false));
    about.insert("Plugins".into(), json!([]));
    about.insert("Warnings".into(), Value::Null);
    object_mut(&mut info).insert("ClientInfo".into(), client);

    match template {
        Some(template) => context.line(template.execute(&info, inspect::UNTYPED)?),
        None => {
            context.print(&info::page(&info));
            for warning in strings(&info, "Warnings") {
                context.warn(warning);
            }
        }
    }
    Ok(())
}
