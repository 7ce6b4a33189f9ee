//! `docker network connect` and `docker network disconnect`

use crate::client::{ClientError, path};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::new_network::{Connection, build_connect_request};
use serde_json::json;

crate::flags! { struct Disconnect;
    force ('f'): bool, "Force the container to disconnect";
}

pub(super) fn command() -> Command {
    Command::new(
        "connect",
        "[OPTIONS] NETWORK CONTAINER",
        "Connect a container to a network",
        Arity::Exactly(2),
        connect,
    )
}

pub(super) fn disconnect_command() -> Command {
    Command::new(
        "disconnect",
        "[OPTIONS] NETWORK CONTAINER",
        "Disconnect a container from a network",
        Arity::Exactly(2),
        disconnect,
    )
}

/// Returns the container argument. Like the Docker CLI, this rejects an empty name without contacting the engine.
fn container(args: &[String]) -> std::result::Result<&str, ClientError> {
    match args[1].trim() {
        "" => Err(ClientError::EmptyName("container".into())),
        name => Ok(name),
    }
}

async fn connect(context: &Context, flags: Connection, args: Vec<String>) -> Result {
    let request = build_connect_request(container(&args)?, &flags).map_err(CliError::from_error)?;
    context.client.post(&path("/networks", &args[0], "/connect"), "", Some(request)).await?;
    Ok(())
}

async fn disconnect(context: &Context, flags: Disconnect, args: Vec<String>) -> Result {
    let request = json!({ "Container": container(&args)?, "Force": flags.force });
    context.client.post(&path("/networks", &args[0], "/disconnect"), "", Some(request)).await?;
    Ok(())
}
