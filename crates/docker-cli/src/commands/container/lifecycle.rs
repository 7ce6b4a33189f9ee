//! Small container commands: `docker stop`, `restart`, `kill`, `pause`, `unpause`, `rename` and `port`.

use super::get;
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::formatter::natural_order;
use crate::spec::addresses::host_and_port;
use crate::spec::json::{at, text};
use docker_api::query::{KillContainer, QueryParams, RenameContainer, StopContainer};
use serde_json::Value;

const USAGE_WITH_OPTIONS: &str = "[OPTIONS] CONTAINER [CONTAINER...]";
const USAGE: &str = "CONTAINER [CONTAINER...]";

crate::flags! { struct Stop;
    signal ('s'): String, "Signal that stops the container";
    timeout ('t'): Option<i64>, "Seconds to wait before killing it";
}

crate::flags! { struct Kill;
    signal ('s'): String, "Signal to send";
}

pub fn commands() -> Vec<Command> {
    vec![
        Command::new(
            "stop",
            USAGE_WITH_OPTIONS,
            "Stop containers, killing them after a timeout",
            Arity::AtLeast(1),
            stop,
        )
        .also(&["docker container stop", "docker stop"]),
        Command::new("restart", USAGE_WITH_OPTIONS, "Stop containers and start them again", Arity::AtLeast(1), restart)
            .also(&["docker container restart", "docker restart"]),
        Command::new(
            "kill",
            USAGE_WITH_OPTIONS,
            "Send a signal to containers (SIGKILL by default)",
            Arity::AtLeast(1),
            kill,
        )
        .also(&["docker container kill", "docker kill"]),
        Command::new("pause", USAGE, "Pause containers", Arity::AtLeast(1), pause)
            .also(&["docker container pause", "docker pause"]),
        Command::new("unpause", USAGE, "Resume paused containers", Arity::AtLeast(1), unpause)
            .also(&["docker container unpause", "docker unpause"]),
        Command::new("rename", "CONTAINER NEW_NAME", "Rename a container", Arity::Exactly(2), rename)
            .also(&["docker container rename", "docker rename"]),
        Command::new(
            "port",
            "CONTAINER [PRIVATE_PORT[/PROTO]]",
            "List the published ports of a container",
            Arity::Between(1, 2),
            port,
        )
        .also(&["docker container port", "docker port"]),
    ]
}

async fn post(context: &Context, names: &[String], action: &str, query: String) -> Result {
    let run = async |name| {
        context.client.post(&path("/containers", name, action), &query, None).await?;
        Ok(name.to_owned())
    };
    context.each(names, run).await
}

async fn stop(context: &Context, Stop { signal, timeout }: Stop, args: Vec<String>) -> Result {
    post(context, &args, "/stop", StopContainer { signal, timeout }.to_query()).await
}

async fn restart(context: &Context, Stop { signal, timeout }: Stop, args: Vec<String>) -> Result {
    post(context, &args, "/restart", StopContainer { signal, timeout }.to_query()).await
}

async fn kill(context: &Context, flags: Kill, args: Vec<String>) -> Result {
    post(context, &args, "/kill", KillContainer { signal: flags.signal }.to_query()).await
}

async fn pause(context: &Context, _: (), args: Vec<String>) -> Result {
    post(context, &args, "/pause", String::new()).await
}

async fn unpause(context: &Context, _: (), args: Vec<String>) -> Result {
    post(context, &args, "/unpause", String::new()).await
}

async fn rename(context: &Context, _: (), args: Vec<String>) -> Result {
    let old = args[0].trim();
    let new = args[1].trim();
    if old.is_empty() || new.is_empty() {
        return Err(CliError::new("Error: Neither old nor new names may be empty"));
    }
    let query = RenameContainer { name: new.to_owned() }.to_query();
    context.client.post(&path("/containers", old, "/rename"), &query, None).await?;
    Ok(())
}

async fn port(context: &Context, _: (), args: Vec<String>) -> Result {
    let container = get(context, &args[0]).await?;
    let none = serde_json::Map::new();
    let ports = at(&container, "NetworkSettings.Ports").and_then(Value::as_object).unwrap_or(&none);

    let mut lines = Vec::new();
    let wanted = args.get(1).map_or("", String::as_str);
    if wanted.is_empty() {
        for (private, bindings) in ports {
            lines.extend(addresses(bindings).iter().map(|address| format!("{private} -> {address}")));
        }
    } else {
        lines = ports.get(&port_key(wanted)?).map(addresses).unwrap_or_default();
        if lines.is_empty() {
            let name = &args[0];
            return Err(CliError::new(format!("Error: No public port '{wanted}' published for {name}")));
        }
    }

    lines.sort_by(|a, b| natural_order(a, b));
    for line in lines {
        context.line(line);
    }
    Ok(())
}

/// Validates `PORT[/PROTOCOL]` and returns it as the engine writes it, such as `80/tcp`.
fn port_key(wanted: &str) -> Result<String> {
    let (port, protocol) = wanted.split_once('/').unwrap_or((wanted, ""));
    let protocol = if protocol.is_empty() { "tcp" } else { protocol };
    crate::flags::parse_uint(port, 16)
        .map_err(|reason| CliError::new(format!("Error: invalid port ({port}): {reason}")))?;
    Ok(format!("{port}/{protocol}"))
}

/// Returns the host addresses on which one container port is published.
fn addresses(bindings: &Value) -> Vec<String> {
    let bindings = bindings.as_array().map_or(&[][..], Vec::as_slice);
    bindings.iter().map(|b| host_and_port(text(b, "HostIp"), text(b, "HostPort"))).collect()
}
