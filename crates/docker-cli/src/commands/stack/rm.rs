//! `docker stack rm`

use super::{check_name, list_in_stack};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{Result, fail_if_any};
use crate::spec::json::text;
use serde_json::Value;
use std::time::Duration;

/// The polling interval while waiting for tasks to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

crate::flags! { struct Flags;
    detach ('d'): bool = "true", "Do not wait for the tasks to stop";
}

pub fn command() -> Command {
    Command::new("rm", "[OPTIONS] STACK [STACK...]", "Remove stacks", Arity::AtLeast(1), run)
        .aliases(&["remove", "down"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    for stack in &args {
        check_name(stack)?;
    }

    let mut errors = Vec::new();
    for stack in &args {
        let list = async |path| list_in_stack(context, stack, path).await;
        let services = list("/services").await?;
        let networks = list("/networks").await?;
        let secrets = list("/secrets").await?;
        let configs = list("/configs").await?;
        if services.is_empty() && networks.is_empty() && secrets.is_empty() && configs.is_empty() {
            context.warn(format_args!("Nothing found in stack: {stack}"));
            continue;
        }

        let mut failed = remove_services(context, services).await;
        failed |= remove(context, "secret", secrets).await;
        failed |= remove(context, "config", configs).await;
        failed |= remove(context, "network", networks).await;
        if failed {
            errors.push(format!("failed to remove some resources from stack: {stack}"));
        } else if !flags.detach {
            wait_for_tasks(context, stack).await?;
        }
    }
    fail_if_any(&errors)
}

/// Removes services. Returns `true` if any removal failed.
pub async fn remove_services(context: &Context, mut services: Vec<Value>) -> bool {
    services.sort_by(|a, b| text(a, "Spec.Name").cmp(text(b, "Spec.Name")));
    remove(context, "service", services).await
}

async fn remove(context: &Context, what: &str, objects: Vec<Value>) -> bool {
    let mut failed = false;
    for object in &objects {
        let (name, id) = match what {
            "network" => (text(object, "Name"), text(object, "Id")),
            _ => (text(object, "Spec.Name"), text(object, "ID")),
        };
        context.line(format_args!("Removing {what} {name}"));
        if let Err(error) = context.client.delete(&path(&format!("/{what}s"), id, ""), "").await {
            failed = true;
            context.host().err(format!("Failed to remove {what} {id}: {error}").as_bytes());
        }
    }
    failed
}

/// Waits until every task of the stack is in a terminal state.
async fn wait_for_tasks(context: &Context, stack: &str) -> Result {
    loop {
        let tasks = list_in_stack(context, stack, "/tasks").await?;
        if tasks.iter().all(is_terminal) {
            return Ok(());
        }
        context.host().sleep(POLL_INTERVAL).await;
    }
}

fn is_terminal(task: &Value) -> bool {
    matches!(text(task, "Status.State"), "complete" | "shutdown" | "failed" | "rejected" | "remove" | "orphaned")
}
