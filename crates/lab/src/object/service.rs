//! The properties of a service, with Docker's defaults filled in so that equivalent specs look the same.

use serde_json::{Value, json};

use super::placement::{Constraint, new_node};
use super::snapshot::{
    Responses, distinct, hostname, is_encrypted, is_running, list, name, pairs, scaled, sorted, stack_of, text,
};

const NANO: f64 = 1e9;
const MIB: f64 = (1 << 20) as f64;

/// Returns the service's properties, or `None` if no service has exactly this name.
pub(crate) fn describe(snapshot: &Responses<'_>, wanted: &str) -> Option<Value> {
    let service = snapshot.service(wanted)?;
    let parts = [
        declaration(service),
        container(&service["Spec"]["TaskTemplate"]),
        secrets_and_configs(&service["Spec"]["TaskTemplate"]),
        tasks(snapshot, service),
        placement(snapshot, service),
        networking(snapshot, service),
    ];

    let properties = parts.into_iter().flat_map(|part| match part {
        Value::Object(properties) => properties,
        _ => serde_json::Map::new(),
    });
    Some(Value::Object(properties.collect()))
}

fn text_or<'v>(value: &'v Value, pointer: &str, default: &'v str) -> &'v str {
    Some(text(value, pointer)).filter(|text| !text.is_empty()).unwrap_or(default)
}

pub(crate) fn texts<'v>(value: &'v Value, pointer: &str) -> impl Iterator<Item = &'v str> + use<'v> {
    list(value, pointer).filter_map(Value::as_str)
}

pub(crate) fn image(task_spec: &Value) -> &str {
    text(task_spec, "/ContainerSpec/Image").split('@').next().unwrap_or_default()
}

pub(crate) fn command(task_spec: &Value) -> String {
    let words: Vec<&str> =
        texts(task_spec, "/ContainerSpec/Command").chain(texts(task_spec, "/ContainerSpec/Args")).collect();
    match words[..] {
        // A whole command line in one argument names no program, so it mustn't look like the command that was meant.
        [line] if line.contains(' ') => format!("'{line}'"),
        _ => words.join(" "),
    }
}

pub(crate) fn mode(service: &Value) -> &'static str {
    let modes = [("Global", "global"), ("GlobalJob", "global-job"), ("ReplicatedJob", "replicated-job")];
    let has = |key: &str| service["Spec"]["Mode"][key].is_object();
    modes.into_iter().find(|(key, _)| has(key)).map_or("replicated", |(_, mode)| mode)
}

fn declaration(service: &Value) -> Value {
    let spec = &service["Spec"];
    let replicas = ["/Mode/Replicated/Replicas", "/Mode/ReplicatedJob/TotalCompletions"];
    json!({
        "mode": mode(service),
        "replicas": replicas.into_iter().find_map(|pointer| spec.pointer(pointer)),
        "labels": pairs(spec, "/Labels"),
        "stack": stack_of(service),
        "update_order": text_or(spec, "/UpdateConfig/Order", "stop-first"),
        "update_failure_action": text_or(spec, "/UpdateConfig/FailureAction", "pause"),
        "update_parallelism": spec["UpdateConfig"]["Parallelism"].as_u64().unwrap_or(1),
        "update_max_failure_ratio": scaled(spec, "/UpdateConfig/MaxFailureRatio", 1.0).unwrap_or(json!(0)),
        "rollback_order": text_or(spec, "/RollbackConfig/Order", "stop-first"),
        "update_state": text_or(service, "/UpdateStatus/State", "none"),
        // A service that has been updated normally has a `PreviousSpec`. An automatic rollback clears that field, so
        // also look at `UpdateStatus`.
        "updated": service["PreviousSpec"].is_object() || service["UpdateStatus"].is_object(),
    })
}

fn container(template: &Value) -> Value {
    let resource = |pointer: &str, per_unit: f64| scaled(&template["Resources"], pointer, per_unit).unwrap_or(json!(0));
    json!({
        "image": image(template),
        "command": command(template),
        "env": sorted(texts(template, "/ContainerSpec/Env")),
        "sysctls": pairs(template, "/ContainerSpec/Sysctls"),
        "mounts": sorted(list(template, "/ContainerSpec/Mounts").map(mount)),
        "read_only": template["ContainerSpec"]["ReadOnly"] == true,
        "restart": text_or(template, "/RestartPolicy/Condition", "any"),
        "stop_grace_period": scaled(template, "/ContainerSpec/StopGracePeriod", NANO).unwrap_or(json!(10)),
        "reserved_cpus": resource("/Reservations/NanoCPUs", NANO),
        "reserved_memory": resource("/Reservations/MemoryBytes", MIB),
        "cpu_limit": resource("/Limits/NanoCPUs", NANO),
        "memory_limit": resource("/Limits/MemoryBytes", MIB),
    })
}

/// Formats a mount as `SOURCE:TARGET`, with `:ro` if it's read-only.
fn mount(mount: &Value) -> String {
    let source = text_or(mount, "/Source", if text(mount, "/Type") == "tmpfs" { "tmpfs" } else { "" });
    format!("{source}:{}{}", text(mount, "/Target"), if mount["ReadOnly"] == true { ":ro" } else { "" })
}

pub(crate) fn secrets_and_configs(template: &Value) -> Value {
    let secrets = || list(template, "/ContainerSpec/Secrets");
    let secret_names = secrets().map(|secret| text(secret, "/SecretName"));
    let secret_files = secrets().map(|secret| format!("{}:{}", text(secret, "/SecretName"), secret_path(secret)));
    let secret_modes = secrets().map(|secret| {
        let mode = secret["File"]["Mode"].as_u64().unwrap_or_default();
        format!("{}:{mode:04o}", secret_path(secret))
    });

    let configs = || list(template, "/ContainerSpec/Configs");
    let config_names = configs().map(|config| text(config, "/ConfigName"));
    let config_files = configs().map(|config| format!("{}:{}", text(config, "/ConfigName"), file_path(config, "")));

    json!({
        "secrets": distinct(secret_names),
        "secret_files": sorted(secret_files),
        "secret_modes": sorted(secret_modes),
        "configs": distinct(config_names),
        "config_files": sorted(config_files),
    })
}

fn secret_path(secret: &Value) -> String {
    file_path(secret, "/run/secrets")
}

/// Returns where a container sees a secret or config. A relative name is in `folder`.
fn file_path(reference: &Value, folder: &str) -> String {
    match text(reference, "/File/Name") {
        path if path.starts_with('/') => path.to_owned(),
        path => format!("{folder}/{path}"),
    }
}

fn node_of<'r>(snapshot: &Responses<'r>, task: &Value) -> Option<&'r Value> {
    snapshot.all("/nodes").find(|node| node["ID"] == task["NodeID"])
}

/// Returns the service's running tasks.
pub(crate) fn running<'r>(snapshot: &Responses<'r>, service: &Value) -> Vec<&'r Value> {
    let all = snapshot.all("/tasks").filter(|task| task["ServiceID"] == service["ID"]);
    // A node that is down can't report on its tasks, so their last known status is stale.
    let reachable = |task: &&Value| node_of(snapshot, task).is_some_and(|node| text(node, "/Status/State") != "down");
    all.filter(|task| is_running(task)).filter(reachable).collect()
}

/// Returns whether a task's container was created with the settings that the service has now.
pub(crate) fn is_current(task: &Value, service: &Value) -> bool {
    ["ContainerSpec", "LogDriver"].iter().all(|key| task["Spec"][key] == service["Spec"]["TaskTemplate"][key])
}

/// Returns a running task with the service's current settings, and the name of its node.
pub(super) fn current_task<'r>(snapshot: &Responses<'r>, service: &Value) -> Option<(&'r Value, &'r str)> {
    let task = running(snapshot, service).into_iter().find(|task| is_current(task, service))?;
    Some((task, hostname(node_of(snapshot, task)?)))
}

fn tasks(snapshot: &Responses<'_>, service: &Value) -> Value {
    let all = snapshot.all("/tasks").filter(|task| task["ServiceID"] == service["ID"]);
    let node = |task: &Value| node_of(snapshot, task);
    let running = running(snapshot, service).into_iter();
    let completed = all.clone().filter(|task| text(task, "/Status/State") == "complete");

    json!({
        "tasks": all.count(),
        "running": running.clone().count(),
        "keeps_running": running.clone().count(),
        "outdated": running.clone().filter(|task| !is_current(task, service)).count(),
        "nodes": distinct(running.clone().filter_map(node).map(hostname)),
        "running_images": distinct(running.clone().map(|task| image(&task["Spec"]))),
        "running_commands": distinct(running.map(|task| command(&task["Spec"]))),
        "completed": completed.clone().count(),
        "completed_on": distinct(completed.filter_map(node).map(hostname)),
    })
}

fn placement(snapshot: &Responses<'_>, service: &Value) -> Value {
    let placement = &service["Spec"]["TaskTemplate"]["Placement"];
    let constraints: Vec<Constraint<'_>> = texts(placement, "/Constraints").filter_map(Constraint::parse).collect();
    let allows = |node: &Value| constraints.iter().all(|constraint| constraint.allows(node));
    let allows_new = |role: &str| allows(&new_node(snapshot.all("/nodes").next(), role));
    let limit = placement["MaxReplicas"].as_u64().filter(|limit| *limit > 0);

    json!({
        "allowed_nodes": distinct(snapshot.all("/nodes").filter(|node| allows(node)).map(hostname)),
        "allows_new_worker": allows_new("worker"),
        "allows_new_manager": allows_new("manager"),
        "constraints": distinct(constraints.iter().map(Constraint::normalized)),
        "placed_by": distinct(constraints.iter().map(|constraint| constraint.key)),
        "spread": distinct(list(placement, "/Preferences").map(|entry| text(entry, "/Spread/SpreadDescriptor"))),
        "max_per_node": if mode(service).starts_with("global") { Some(1) } else { limit },
    })
}

fn networking(snapshot: &Responses<'_>, service: &Value) -> Value {
    let networks = snapshot.networks_of(service);
    let names = |keep: &dyn Fn(&Value) -> bool| sorted(networks.iter().filter(|n| keep(n)).map(|n| text(n, "/Name")));
    let is_peer = |other: &&Value| {
        other["ID"] != service["ID"] && snapshot.networks_of(other).iter().any(|network| networks.contains(network))
    };
    let attachments = list(service, "/Spec/TaskTemplate/Networks").chain(list(service, "/Spec/Networks"));

    let ports = list(service, "/Spec/EndpointSpec/Ports");
    let in_host_mode = |port: &&Value| text(port, "/PublishMode") == "host";
    // The service's `Endpoint` also lists the published ports that the managers assigned automatically.
    let mut numbers: Vec<u64> = ports.clone().chain(list(service, "/Endpoint/Ports")).filter_map(published).collect();
    numbers.sort_unstable();
    numbers.dedup();

    json!({
        "networks": names(&|_| true),
        "unencrypted_networks": names(&|network| !is_encrypted(network)),
        "open_networks": names(&|network| network["Internal"] != true),
        "peers": sorted(snapshot.all("/services").filter(is_peer).map(name)),
        "aliases": distinct(attachments.flat_map(|attachment| texts(attachment, "/Aliases"))),
        "ports": sorted(ports.clone().filter(|port| !in_host_mode(port)).map(mapping)),
        "host_ports": sorted(ports.filter(in_host_mode).map(mapping)),
        "published": numbers,
        "endpoint_mode": text_or(service, "/Spec/EndpointSpec/Mode", "vip"),
    })
}

fn published(port: &Value) -> Option<u64> {
    port["PublishedPort"].as_u64().filter(|number| *number > 0)
}

/// Formats a port as `8080:80`, `53:53/udp` or `any:80`.
fn mapping(port: &Value) -> String {
    let protocol = match text_or(port, "/Protocol", "tcp") {
        "tcp" => String::new(),
        other => format!("/{other}"),
    };
    let outside = published(port).map_or_else(|| "any".to_owned(), |number| number.to_string());
    format!("{outside}:{}{protocol}", port["TargetPort"])
}
