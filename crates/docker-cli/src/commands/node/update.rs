//! `docker node update`, `promote` and `demote`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::{Label, List};
use crate::spec::json::{child, int, object_mut, set_given, text};
use docker_api::query::{QueryParams, UpdateVersioned};
use serde_json::{Value, json};

crate::flags! { struct Flags;
    availability: Option<String>, "\"active\", \"pause\" or \"drain\"";
    label_add: Label, "Set a label, KEY=VALUE";
    label_rm: List, "Remove a label";
    role: Option<String>, "\"worker\" or \"manager\"";
}

pub fn command() -> Command {
    Command::new("update", "[OPTIONS] NODE", "Update a node", Arity::Exactly(1), update)
}

pub fn promote_command() -> Command {
    Command::new("promote", "NODE [NODE...]", "Promote workers to managers", Arity::AtLeast(1), promote)
}

pub fn demote_command() -> Command {
    Command::new("demote", "NODE [NODE...]", "Demote managers to workers", Arity::AtLeast(1), demote)
}

async fn get(context: &Context, name: &str) -> Result<Value> {
    Ok(context.client.get(&path("/nodes", name, "")).await?)
}

async fn put(context: &Context, node: &Value) -> Result {
    let query = UpdateVersioned { version: Some(int(node, "Version.Index") as u64) };
    let target = path("/nodes", text(node, "ID"), "/update");
    context.client.post(&target, &query.to_query(), Some(node["Spec"].clone())).await?;
    Ok(())
}

async fn update(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let name = &args[0];
    let mut node = get(context, name).await?;

    let spec = child(&mut node, "Spec");
    set_given(spec, [("Role", json!(flags.role)), ("Availability", json!(flags.availability))]);
    let labels = object_mut(child(spec, "Labels"));
    labels.extend(flags.label_add);
    for key in &flags.label_rm {
        if labels.shift_remove(key).is_none() {
            return Err(CliError::new(format!("key {key} doesn't exist in node's labels")));
        }
    }

    put(context, &node).await?;
    context.line(name);
    Ok(())
}

async fn promote(context: &Context, _: (), args: Vec<String>) -> Result {
    for name in &args {
        let mut node = get(context, name).await?;
        if text(&node, "Spec.Role") == "manager" {
            context.line(format_args!("Node {} is already a manager.", text(&node, "ID")));
            continue;
        }
        node["Spec"]["Role"] = json!("manager");
        put(context, &node).await?;
        context.line(format_args!("Node {name} promoted to a manager in the swarm."));
    }
    Ok(())
}

async fn demote(context: &Context, _: (), args: Vec<String>) -> Result {
    for name in &args {
        let mut node = get(context, name).await?;
        if text(&node, "Spec.Role") == "worker" {
            context.line(format_args!("Node {} is already a worker.", text(&node, "ID")));
            continue;
        }
        node["Spec"]["Role"] = json!("worker");
        put(context, &node).await?;
        context.line(format_args!("Manager {name} demoted in the swarm."));
    }
    Ok(())
}
