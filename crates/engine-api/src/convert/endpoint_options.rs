//! Converts a container's links and per-network driver options.

use container_engine::{EndpointOptions, NetworkOptions};
use serde_json::{Value, json};

use super::{Fields, InvalidField, Result};

/// Parses the options in an `EndpointSettings` object.
pub fn read(endpoint: &Fields<'_>) -> Result<EndpointOptions> {
    let mut options = EndpointOptions::default();
    options.links = endpoint.strings("Links")?;
    options.driver_options = endpoint.map("DriverOpts")?;
    Ok(options)
}

/// Parses the options in a request to create a container in the network mode `mode`.
pub fn read_all(body: &Value, mode: &str) -> Result<NetworkOptions> {
    let fields = Fields::new(body, "ContainerCreateConfig")?;
    let mut all = NetworkOptions::default();
    if let Some(networking) = fields.object("NetworkingConfig")? {
        for (name, endpoint) in networking.named_objects("EndpointsConfig")? {
            all.set(if name == "default" { "bridge" } else { &name }, read(&endpoint)?);
        }
    }

    // The links in `HostConfig` belong to the container's first network.
    let links = fields.nested("HostConfig", |host| host.strings("Links"))?.unwrap_or_default();
    if links.is_empty() {
        return Ok(all);
    }
    if mode == "host" {
        return Err(conflicts_with_links("host type networking"));
    }
    if mode.starts_with("container:") {
        return Err(conflicts_with_links("container type network"));
    }

    let mut options = all.of(mode, "");
    options.links = links;
    all.set(mode, options);
    Ok(all)
}

fn conflicts_with_links(what: &str) -> InvalidField {
    let why = format!("conflicting options: {what} can't be used with links. This would result in undefined behavior");
    InvalidField::Value(why)
}

/// Adds the options to the output of `docker inspect`.
pub fn show(all: &NetworkOptions, container: &mut Value) {
    let own_name = container["Name"].as_str().unwrap_or_default().to_owned();
    let mut on_bridge = Vec::new();
    for (name, endpoint) in container["NetworkSettings"]["Networks"].as_object_mut().into_iter().flatten() {
        let options = all.of(name, endpoint["NetworkID"].as_str().unwrap_or_default());
        if !options.driver_options.is_empty() {
            endpoint["DriverOpts"] = json!(options.driver_options);
        }
        if name == "bridge" {
            on_bridge = options.links().map(|(target, alias)| format!("/{target}:{own_name}/{alias}")).collect();
        } else if !options.links.is_empty() {
            endpoint["Links"] = json!(options.links);
        }
    }
    container["HostConfig"]["Links"] = if on_bridge.is_empty() { Value::Null } else { json!(on_bridge) };
}
