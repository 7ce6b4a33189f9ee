//! Handlers for local and swarm networks.

use std::sync::Arc;

use container_engine::{CONFIG_FROM, LocalNetwork, PREDEFINED};
use docker_api::query::{InspectNetwork, ListFiltered};
use docker_api::time::UnixTime;
use docker_api::{ApiVersion, Filters};
use http::StatusCode;
use serde_json::{Map, Value, json};
use swarm_manager::control_api::{ControlRequest, ControlResponse, ObjectFilters};
use swarm_types::{Labels, Network, NetworkSpec, Object};

use super::filters::{Patterns, PruneFilter};
use crate::call::Call;
use crate::convert::container::read_endpoint;
use crate::convert::network::{engine_ipam_config, network, read_network_create};
use crate::convert::network_inspect::{add_local_view, containers};
use crate::convert::{Fields, list_or_null};
use crate::reply::{self, ApiError, Result};

/// `GET /networks`
pub(crate) async fn list(call: &Call) -> Result {
    let ListFiltered { filters } = call.query()?;
    filters.validate(&["driver", "type", "name", "id", "label", "scope", "dangling"])?;
    let kinds: Vec<&str> = filters.get("type").collect();
    if let Some(bad) = kinds.iter().find(|kind| !["custom", "builtin"].contains(kind)) {
        return Err(ApiError::bad_request(format!("invalid filter: 'type'='{bad}'")));
    }
    let dangling = read_dangling(&filters)?;

    let mut all = with_local(call, swarm(call).await);
    for (key, field) in [("name", "Name"), ("id", "Id")] {
        let patterns = Patterns::of(&filters, key);
        all.retain(|network| patterns.matches(network[field].as_str().unwrap_or("")));
    }
    all.retain(|network| matches(call, &filters, network, &kinds, dangling));
    Ok(reply::json(all))
}

fn read_dangling(filters: &Filters) -> Result<Option<bool>> {
    let values: Vec<&str> = filters.get("dangling").collect();
    match values[..] {
        [] => Ok(None),
        ["1" | "true"] => Ok(Some(true)),
        ["0" | "false"] => Ok(Some(false)),
        [_] => Err(ApiError::bad_request(
            "invalid value for filter 'dangling', must be \"true\" (or \"1\"), or \"false\" (or \"0\")",
        )),
        _ => Err(ApiError::bad_request("got more than one value for filter key \"dangling\"")),
    }
}

fn matches(call: &Call, filters: &Filters, network: &Value, kinds: &[&str], dangling: Option<bool>) -> bool {
    let text = |key: &str| network[key].as_str().unwrap_or("");
    let builtin = PREDEFINED.contains(&text("Name"));
    filters.matches_exactly("driver", text("Driver"))
        && filters.matches_exactly("scope", text("Scope"))
        && filters.matches_labels("label", |key| network["Labels"][key].as_str())
        && (kinds.is_empty() || kinds.contains(&if builtin { "builtin" } else { "custom" }))
        && dangling
            .is_none_or(|wanted| wanted == (!builtin && call.api.engine.network_endpoints(text("Id")).is_empty()))
}

/// Returns the swarm's networks. A manager normally returns all of them. A worker returns only the networks that the
/// managers have sent to it, and so does a manager while the swarm has no leader.
///
/// The swarm's own `bridge` and `host` networks are omitted, because each node already lists local networks with those
/// names. Those two swarm networks exist only so that services can refer to them.
async fn swarm(call: &Call) -> Vec<Value> {
    known_swarm_networks(call).await.iter().filter(|entry| !entry.is_predefined()).map(|entry| network(entry)).collect()
}

/// Adds this node's own networks, except for its instances of swarm-scoped bridge networks that are already listed.
fn with_local(call: &Call, mut all: Vec<Value>) -> Vec<Value> {
    for network in call.api.engine.networks() {
        if all.iter().all(|listed| listed["Id"] != network.id) {
            all.push(local(&network, Map::new()));
        }
    }
    all
}

/// Returns whether the swarm has a network with this name, including its predefined `bridge` and `host`.
async fn has_name(call: &Call, name: &str) -> bool {
    known_swarm_networks(call).await.iter().any(|network| network.spec.annotations.name == name)
}

async fn known_swarm_networks(call: &Call) -> Vec<Arc<Network>> {
    match stored_networks(call).await {
        Some(stored) => stored,
        None => call.api.swarm.networks().await,
    }
}

/// Returns the networks in the managers' store, or `None` if this node can't query it.
async fn stored_networks(call: &Call) -> Option<Vec<Arc<Network>>> {
    if !call.api.swarm.info().await.control_available {
        return None;
    }

    let listed = call.api.swarm.control(ControlRequest::ListNetworks(ObjectFilters::default())).await;
    let Ok(ControlResponse::Objects(objects)) = listed else { return None };
    let networks = objects.into_iter().filter_map(|object| match object {
        Object::Network(network) => Some(network),
        _ => None,
    });
    Some(networks.collect())
}

fn local(network: &LocalNetwork, containers: Map<String, Value>) -> Value {
    let subnets: Vec<Value> = network.ipam.iter().map(engine_ipam_config).collect();
    let ipam_options = if network.ipam_options.is_empty() { Value::Null } else { json!(network.ipam_options) };
    let mut options = network.options.clone();
    let config_from = options.remove(CONFIG_FROM).unwrap_or_default();

    json!({
        "Name": network.name,
        "Id": network.id,
        "Created": UnixTime::from_nanos(i128::from(network.created)).to_string(),
        "Scope": if network.is_swarm_scoped() { "swarm" } else { "local" },
        "Driver": network.driver,
        "EnableIPv4": true,
        "EnableIPv6": network.ipv6,
        "IPAM": {"Driver": "default", "Options": ipam_options, "Config": subnets},
        "Internal": network.is_internal(),
        "Attachable": network.attachable,
        "Ingress": false,
        "ConfigFrom": {"Network": config_from},
        "ConfigOnly": network.is_config_only(),
        "Containers": containers,
        "Options": options,
        "Labels": network.labels,
    })
}

/// `GET /networks/{id}`
pub(crate) async fn inspect(call: &Call, id: &str) -> Result {
    let InspectNetwork { verbose, scope } = call.query()?;
    let mut found = find(call, id, &scope).await?;
    let engine = &call.api.engine;
    let id = found["Id"].as_str().unwrap_or("").to_owned();
    let members = engine.network_members(&id).await;
    if found["Driver"] != "overlay" {
        found["Containers"] = Value::Object(containers(members));
    } else if let Ok(id) = id.parse()
        && let Some(status) = call.api.swarm.network(id).await
    {
        add_local_view(&mut found, &status, members, verbose);
    }

    if call.version >= ApiVersion::DOCKER_29
        && let Some(status) = super::network_status::of(call, &found).await
    {
        found["Status"] = status;
    }
    Ok(reply::json(found))
}

/// Finds a network by its full ID, its name or a prefix of its ID, in that order.
async fn find(call: &Call, id: &str, scope: &str) -> Result<Value> {
    let all = match scope {
        "local" => with_local(call, Vec::new()),
        // This is how clients find the swarm's own `host` and `bridge` for a service.
        "swarm" | "global" => known_swarm_networks(call).await.iter().map(|entry| network(entry)).collect(),
        _ => with_local(call, swarm(call).await),
    };
    if let Some(network) = all.iter().find(|network| network["Id"] == *id) {
        return Ok(network.clone());
    }

    let by_name: Vec<&Value> = all.iter().filter(|network| network["Name"] == *id).collect();
    // An empty string would be a prefix of every ID.
    if !by_name.is_empty() || id.is_empty() {
        return only_match(&by_name, id, "name");
    }

    let by_prefix: Vec<&Value> =
        all.iter().filter(|network| network["Id"].as_str().is_some_and(|full| full.starts_with(id))).collect();
    only_match(&by_prefix, id, "ID prefix")
}

fn only_match(found: &[&Value], id: &str, based_on: &str) -> Result<Value> {
    match found.len() {
        0 => Err(ApiError::not_found(format!("network {id} not found"))),
        1 => Ok(found[0].clone()),
        count => {
            Err(ApiError::bad_request(format!("network {id} is ambiguous ({count} matches found based on {based_on})")))
        }
    }
}

/// `POST /networks/create`. The managers create swarm-scoped networks, and the local engine creates the others.
pub(crate) async fn create(mut call: Call) -> Result {
    let body = call.json().await?;
    let mut spec = read_network_create(&body)?;
    let lacks_driver = spec.driver.as_ref().is_none_or(|driver| driver.name.is_empty());
    if lacks_driver && spec.scope == "swarm" && !spec.ingress {
        spec.driver.get_or_insert_default().name = "bridge".into();
    }

    let fields = Fields::new(&body, "NetworkCreate")?;
    if fields.opt_bool("EnableIPv4")? == Some(false) {
        return Err(ApiError::unsupported("networks without IPv4 are not supported by this engine"));
    }
    if has_name(&call, &spec.annotations.name).await {
        return Err(name_taken(&spec.annotations.name));
    }

    let is_overlay = spec.driver.as_ref().is_some_and(|driver| driver.name == "overlay");
    let id = if fields.boolean("ConfigOnly")? {
        call.api.engine.create_config_network(spec).await?
    } else if is_overlay || spec.ingress || spec.scope == "swarm" {
        return create_in_swarm(&call, spec).await;
    } else {
        call.api.engine.create_network(spec).await?
    };
    Ok(reply::json_with(StatusCode::CREATED, json!({"Id": id, "Warning": ""})))
}

async fn create_in_swarm(call: &Call, spec: NetworkSpec) -> Result {
    let name = &spec.annotations.name;
    if PREDEFINED.contains(&name.as_str()) {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!("operation is not permitted on predefined {name} network"),
        ));
    }
    if call.api.engine.networks().iter().any(|network| network.name == *name) {
        return Err(name_taken(name));
    }
    if spec.driver.iter().any(|driver| driver.options.contains_key("encrypted")) {
        let able = call.api.swarm.can_encrypt();
        able.map_err(|error| ApiError::unsupported(format!("network {name}: {error}")))?;
    }

    let (id, warnings) = call.create(ControlRequest::CreateNetwork(Box::new(spec))).await?;
    Ok(reply::json_with(StatusCode::CREATED, json!({"Id": id, "Warning": warnings.join("\n")})))
}

fn name_taken(name: &str) -> ApiError {
    ApiError::conflict(format!("network with name {name} already exists"))
}

/// `DELETE /networks/{id}`
pub(crate) async fn remove(call: &Call, id: &str) -> Result {
    let found = find(call, id, "").await?;
    let id = found["Id"].as_str().unwrap_or(id);
    match call.api.engine.find_network(id)?.filter(|_| found["Scope"] == "local") {
        Some(network) => call.api.engine.remove_network(&network).await?,
        None => drop(call.control(ControlRequest::RemoveNetwork(id.to_owned())).await?),
    }
    Ok(reply::no_content())
}

/// `POST /networks/{id}/connect`
pub(crate) async fn connect(mut call: Call, id: &str) -> Result {
    let body = call.json().await?;
    let fields = Fields::new(&body, "ConnectOptions")?;
    let container = fields.string("Container")?;
    let (wanted, options) = match fields.object("EndpointConfig")? {
        Some(endpoint) => (read_endpoint(&endpoint, id)?, crate::convert::endpoint_options::read(&endpoint)?),
        None => (container_engine::Attachment::to(id), container_engine::EndpointOptions::default()),
    };
    call.api.engine.connect_network_with(&container, wanted, options).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// `POST /networks/{id}/disconnect`
pub(crate) async fn disconnect(mut call: Call, id: &str) -> Result {
    let body = call.json().await?;
    let fields = Fields::new(&body, "DisconnectOptions")?;
    let container = fields.string("Container")?;
    let force = fields.boolean("Force")?;
    call.api.engine.disconnect_network(&container, id, force).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// `POST /networks/prune`. Removes local networks without containers and, on managers, swarm networks that no service
/// uses.
pub(crate) async fn prune(call: &Call) -> Result {
    let prune_filter = PruneFilter::read(call, &["label", "label!", "until"])?;
    let chosen = |created: i64, labels: &Labels| {
        prune_filter.matches(UnixTime::from_nanos(created.into()), |key| labels.get(key).map(String::as_str))
    };
    let engine = &call.api.engine;

    let mut deleted = Vec::new();
    for network in stored_networks(call).await.unwrap_or_default() {
        let annotations = &network.spec.annotations;
        let prunable = !network.spec.ingress && chosen(network.meta.created_at.as_nanos(), &annotations.labels);
        // There is no need to check first whether the network is in use, because the managers refuse to remove a
        // network that is in use.
        if prunable && call.control(ControlRequest::RemoveNetwork(network.id.to_string())).await.is_ok() {
            deleted.push(annotations.name.clone());
        }
    }

    for network in engine.networks() {
        let prunable =
            !network.is_predefined() && !network.is_config_only() && chosen(network.created, &network.labels);
        if prunable && engine.remove_network(&network).await.is_ok() {
            deleted.push(network.name);
        }
    }

    engine.emit_event("network", "prune", "", &[("reclaimed", "0")]);
    Ok(reply::json(json!({"NetworksDeleted": list_or_null(&deleted)})))
}
