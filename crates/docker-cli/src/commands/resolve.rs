//! Resolves object names to IDs and IDs to names, querying the engine once per object.

use crate::client::{Client, path};
use crate::commands::filters;
use crate::error::{CliError, Result};
use crate::formatter::task::Named;
use crate::spec::json::{object_mut, text};
use crate::spec::networks::NetworkRequest;
use crate::spec::values;
use docker_api::query::{InspectNetwork, ListFiltered};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Resolves the node name `self` to the ID of the node that the client is connected to. Other names are returned
/// unchanged.
pub async fn node_reference(client: &Client, name: &str) -> Result<String> {
    if name != "self" {
        return Ok(name.to_owned());
    }
    let info = client.get("/info").await?;
    match text(&info, "Swarm.NodeID") {
        // The engine reported no node ID. Request the list of nodes, because that request should fail with an error
        // that tells the user why, for example that the node isn't in a swarm.
        "" => match client.get("/nodes").await {
            Err(error) => Err(error.into()),
            Ok(_) => Err(CliError::new("node ID not found in /info")),
        },
        id => Ok(id.to_owned()),
    }
}

/// Pairs each task with its service and node names, or with their IDs if `resolve` is false.
pub async fn name_tasks(client: &Client, tasks: Vec<Value>, resolve: bool) -> Vec<Named> {
    let mut services = BTreeMap::new();
    let mut nodes = BTreeMap::new();
    let mut out = Vec::with_capacity(tasks.len());
    for task in tasks {
        let service = text(&task, "ServiceID").to_owned();
        let node = text(&task, "NodeID").to_owned();
        let service = if resolve { name(client, &mut services, "/services", service).await } else { service };
        let node = if resolve { name(client, &mut nodes, "/nodes", node).await } else { node };
        out.push(Named { task, service, node });
    }
    out
}

/// Returns the name of a service or node, or its ID if the lookup fails. Results are cached in `known`.
pub async fn name(client: &Client, known: &mut BTreeMap<String, String>, prefix: &str, id: String) -> String {
    if id.is_empty() {
        return id;
    }
    if let Some(name) = known.get(&id) {
        return name.clone();
    }

    let name = match client.get(&path(prefix, &id, "")).await {
        Ok(object) => {
            let names = [text(&object, "Spec.Name"), text(&object, "Description.Hostname")];
            names.into_iter().find(|name| !name.is_empty()).unwrap_or(&id).to_owned()
        }
        Err(_) => id.clone(),
    };
    known.insert(id, name.clone());
    name
}

/// Returns the ID of a swarm network.
pub async fn network_id(client: &Client, name: &str) -> Result<String> {
    let query = InspectNetwork { scope: "swarm".into(), ..Default::default() };
    let network = client.get_with(&path("/networks", name, ""), &query).await?;
    Ok(text(&network, "Id").to_owned())
}

/// Converts `--network` values to a service's network attachments.
pub async fn networks(client: &Client, requests: &[NetworkRequest]) -> Result<Vec<Value>> {
    let mut out = Vec::new();
    for request in requests {
        let mut attachment = json!({ "Target": network_id(client, &request.target).await? });
        crate::spec::json::set(&mut attachment, "Aliases", json!(request.aliases));
        crate::spec::json::set(&mut attachment, "DriverOpts", json!(request.driver_opts));
        out.push(attachment);
    }
    Ok(out)
}

/// Converts `--secret` or `--config` values to references that include each object's ID. Two values with the same
/// target file are rejected.
pub async fn files(client: &Client, wanted: &[(String, Value)], what: &str) -> Result<Vec<Value>> {
    let mut targets = BTreeSet::new();
    for (_, reference) in wanted {
        let target = text(reference, "File.Name");
        if !targets.insert(target) {
            return Err(CliError::new(format!("duplicate {what} target for {target} not allowed")));
        }
    }
    with_ids(client, wanted.to_vec(), what).await
}

/// Looks up secrets or configs by name and adds their IDs to the references.
pub async fn with_ids(client: &Client, wanted: Vec<(String, Value)>, what: &str) -> Result<Vec<Value>> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }

    let names: Vec<String> = wanted.iter().map(|(name, _)| format!("name={name}")).collect();
    let query = ListFiltered { filters: filters(&names) };
    let known = client.list(&format!("/{what}s"), &query).await?;

    let (id_key, name_key) = if what == "secret" { ("SecretID", "SecretName") } else { ("ConfigID", "ConfigName") };
    let mut out = Vec::new();
    for (name, mut reference) in wanted {
        let Some(found) = known.iter().find(|object| text(object, "Spec.Name") == name) else {
            return Err(CliError::new(format!("{what} not found: {name}")));
        };
        let map = object_mut(&mut reference);
        map.insert(id_key.into(), json!(text(found, "ID")));
        map.insert(name_key.into(), json!(name));
        out.push(reference);
    }
    Ok(out)
}

/// Combines `--env-file` and `-e` values, in that order. A name without `=VALUE` takes its value from the CLI's own
/// environment.
pub fn environment(host: &dyn crate::context::Host, files: &[String], texts: &[String]) -> Result<Vec<String>> {
    let lookup = |name: &str| host.env(name);
    let mut out = Vec::new();
    for file in files {
        let bytes = host.read_file(file, 4 * 1024 * 1024).map_err(|e| CliError::new(format!("open {file}: {e}")))?;
        let content = String::from_utf8(bytes)
            .map_err(|_| CliError::new(format!("env file {file} contains invalid utf8 bytes")))?;
        out.extend(values::parse_env_file(&content, &lookup).map_err(CliError::from_error)?);
    }
    out.extend(values::env_values(texts, &lookup));
    Ok(out)
}
