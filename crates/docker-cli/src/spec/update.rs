//! Applies the flags of `docker service update` to an existing service spec.

use super::create::{self, Resolved};
use super::health::{HealthError, health_flags};
use super::json::{array, at, child, object_mut, set, set_given, strings, text};
use super::service_flags::ServiceChanges;
use crate::flags::Pairs;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub use crate::compat::apply;

/// A change that can't be applied to the service.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpdateError {
    #[error("duplicate mount target")]
    DuplicateMount,
    #[error("could not find generic-resource `{name}` to remove it")]
    UnknownResource { name: String },
    #[error("service is already attached to network {name}")]
    AlreadyAttached { name: String },
    #[error("max-concurrent can only be used with replicated-job mode")]
    NotAJob,
    #[error("replicas can only be used with replicated mode")]
    NotReplicated,
    #[error(transparent)]
    Health(#[from] HealthError),
}

/// Applies the flags to `spec`. `resolved` holds the objects for `--network-add`, `--secret-add` and `--config-add`,
/// and `removed_networks` holds the IDs for `--network-rm`.
pub(crate) fn apply_changes(
    flags: &ServiceChanges,
    spec: &mut Value,
    resolved: Resolved,
    removed_networks: &[String],
) -> Result<(), UpdateError> {
    let shared = &flags.shared;
    change_map(spec, "Labels", &flags.label_add, &flags.label_rm);
    change_replicas(flags, spec)?;
    for (key, fields) in [("UpdateConfig", shared.update()), ("RollbackConfig", shared.rollback())] {
        let mut config = at(spec, key).cloned().unwrap_or_else(create::default_rollout);
        if set_given(&mut config, fields) {
            set(spec, key, config);
        }
    }
    change_endpoint(flags, spec);

    change_task(flags, child(spec, "TaskTemplate"), resolved, removed_networks)
}

fn change_task(
    flags: &ServiceChanges,
    task: &mut Value,
    resolved: Resolved,
    removed_networks: &[String],
) -> Result<(), UpdateError> {
    let shared = &flags.shared;
    change_resources(flags, task)?;

    let mut policy = at(task, "RestartPolicy").cloned().unwrap_or_else(create::default_restart_policy);
    if create::change_restart_policy(shared, &mut policy) {
        set(task, "RestartPolicy", policy);
    }

    change_placement(flags, task);
    change_networks(flags, task, resolved.networks.clone(), removed_networks)?;
    if let Some(name) = &shared.log_driver {
        set(task, "LogDriver", create::log_driver(shared, name));
    }
    if flags.force == Some(true) {
        let force = super::json::int(task, "ForceUpdate") + 1;
        set(task, "ForceUpdate", json!(force));
    }

    change_container(flags, child(task, "ContainerSpec"), resolved)
}

fn change_container(flags: &ServiceChanges, container: &mut Value, resolved: Resolved) -> Result<(), UpdateError> {
    let shared = &flags.shared;
    change_map(container, "Labels", &flags.container_label_add, &flags.container_label_rm);

    // Settings that a flag replaces.
    for (key, value) in [
        ("Image", json!(flags.image)),
        ("Dir", json!(shared.workdir)),
        ("User", json!(shared.user)),
        ("Hostname", json!(shared.hostname)),
        ("Isolation", json!(shared.isolation)),
        ("StopSignal", json!(shared.stop_signal)),
        ("Args", json!(flags.args)),
        ("Command", json!(shared.entrypoint)),
        ("TTY", json!(shared.tty)),
        ("ReadOnly", json!(shared.read_only)),
        ("OomScoreAdj", json!(shared.oom_score_adj)),
    ] {
        if !value.is_null() {
            set(container, key, value);
        }
    }
    set_given(container, [("Init", json!(shared.init)), ("StopGracePeriod", json!(shared.stop_grace_period))]);
    let image = image_reference::familiar(text(container, "Image"));
    set(container, "Image", json!(image));

    // Settings that are merged with their current values.
    change_environment(flags, container, &resolved.env);
    change_mounts(flags, container)?;
    change_map(container, "Sysctls", &flags.sysctl_add, &flags.sysctl_rm);
    change_ulimits(flags, container);
    change_list(container, "Groups", &flags.group_add, &flags.group_rm);
    change_dns(flags, container);
    change_hosts(flags, container);
    change_health(flags, container)?;
    change_capabilities(flags, container);
    change_references(container, "Secrets", "SecretName", &flags.secret_rm, resolved.secrets);
    change_references(container, "Configs", "ConfigName", &flags.config_rm, resolved.configs);
    if let Some(spec) = &shared.credential_spec {
        set(child(container, "Privileges"), "CredentialSpec", spec.clone());
    }
    Ok(())
}

/// Applies a pair of `-add` and `-rm` flags to a map of strings.
fn change_map(object: &mut Value, key: &str, add: &Pairs, remove: &[String]) {
    if add.is_empty() && remove.is_empty() {
        return;
    }
    let map = object_mut(child(object, key));
    for name in remove {
        map.shift_remove(name.split('=').next().unwrap_or(""));
    }
    map.extend(add.clone());
}

/// Applies a pair of `-add` and `-rm` flags to a list of strings, then sorts it.
fn change_list(object: &mut Value, key: &str, add: &[String], remove: &[String]) {
    if add.is_empty() && remove.is_empty() {
        return;
    }
    let mut texts = strings(object, key);
    texts.extend_from_slice(add);
    texts.retain(|text| !remove.contains(text));
    texts.sort();
    set(object, key, json!(texts));
}

fn change_environment(flags: &ServiceChanges, container: &mut Value, added: &[String]) {
    if flags.env_add.is_empty() && flags.env_rm.is_empty() {
        return;
    }

    let name = |text: &str| text.split('=').next().unwrap_or("").to_owned();
    let mut env = strings(container, "Env");
    env.retain(|text| !flags.env_rm.contains(&name(text)));
    for text in added {
        match env.iter_mut().find(|other| name(other) == name(text)) {
            Some(other) => other.clone_from(text),
            None => env.push(text.clone()),
        }
    }
    set(container, "Env", json!(env));
}

fn change_mounts(flags: &ServiceChanges, container: &mut Value) -> Result<(), UpdateError> {
    let mut by_target: BTreeMap<String, Value> = BTreeMap::new();
    for mount in &flags.mount_add {
        if by_target.insert(text(mount, "Target").to_owned(), mount.clone()).is_some() {
            return Err(UpdateError::DuplicateMount);
        }
    }
    if flags.mount_add.is_empty() && flags.mount_rm.is_empty() {
        return Ok(());
    }

    for mount in array(container, "Mounts") {
        // An added mount replaces the existing mount with the same target.
        by_target.entry(text(mount, "Target").to_owned()).or_insert_with(|| mount.clone());
    }
    by_target.retain(|target, _| !flags.mount_rm.contains(target));

    let mut mounts: Vec<Value> = by_target.into_values().collect();
    mounts.sort_by(|a, b| (text(a, "Source"), text(a, "Target")).cmp(&(text(b, "Source"), text(b, "Target"))));
    set(container, "Mounts", json!(mounts));
    Ok(())
}

fn change_ulimits(flags: &ServiceChanges, container: &mut Value) {
    if flags.ulimit_add.is_empty() && flags.ulimit_rm.is_empty() {
        return;
    }

    let mut ulimits = by_name(array(container, "Ulimits"));
    for name in &flags.ulimit_rm {
        ulimits.remove(name.split('=').next().unwrap_or(""));
    }
    ulimits.extend(by_name(&flags.ulimit_add));
    set(container, "Ulimits", ulimits.into_values().collect());
}

fn by_name(ulimits: &[Value]) -> BTreeMap<String, Value> {
    ulimits.iter().map(|ulimit| (text(ulimit, "Name").to_owned(), ulimit.clone())).collect()
}

/// Updates a service's secret or config references: removes entries by name, then appends the references in `add`,
/// whose IDs are already resolved.
fn change_references(container: &mut Value, key: &str, name: &str, remove: &[String], add: Vec<Value>) {
    if remove.is_empty() && add.is_empty() {
        return;
    }
    let mut all: Vec<Value> = array(container, key).to_vec();
    all.retain(|item| item.get("Runtime").is_some() || !remove.iter().any(|removed| removed == text(item, name)));
    all.extend(add);
    set(container, key, json!(all));
}

fn change_dns(flags: &ServiceChanges, container: &mut Value) {
    for (key, add, remove) in [
        ("Nameservers", &flags.dns_add, &flags.dns_rm),
        ("Search", &flags.dns_search_add, &flags.dns_search_rm),
        ("Options", &flags.dns_option_add, &flags.dns_option_rm),
    ] {
        if !add.is_empty() || !remove.is_empty() {
            let config = child(container, "DNSConfig");
            change_list(config, key, add, remove);
            let mut entries = strings(config, key);
            entries.dedup();
            set(config, key, json!(entries));
        }
    }
}

/// Applies `--host-add` and `--host-rm`. The API stores hosts as `/etc/hosts` lines, with the address first.
fn change_hosts(flags: &ServiceChanges, container: &mut Value) {
    if flags.host_add.is_empty() && flags.host_rm.is_empty() {
        return;
    }

    let mut hosts: Vec<String> = Vec::new();
    for line in strings(container, "Hosts") {
        let mut words = line.split_whitespace();
        let Some(address) = words.next() else { continue };
        let mut names: Vec<&str> = words.collect();
        for removed in &flags.host_rm {
            // `NAME` removes the name from every line, and `NAME:IP` only from the lines with that address.
            let (name, ip) = removed.split_once(':').unwrap_or((removed, ""));
            if ip.is_empty() || ip == address {
                names.retain(|other| *other != name);
            }
        }
        if !names.is_empty() {
            hosts.push(format!("{address} {}", names.join(" ")));
        }
    }

    hosts.extend(flags.host_add.iter().map(|(name, ip)| format!("{ip} {name}")));
    set(container, "Hosts", json!(deduplicate(hosts)));
}

/// Removes duplicates, keeping the first occurrence.
fn deduplicate(all: Vec<String>) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    for text in all {
        if !out.contains(&text) {
            out.push(text);
        }
    }
    out
}

fn change_health(flags: &ServiceChanges, container: &mut Value) -> Result<(), UpdateError> {
    let Some(mut new) = health_flags!(flags.shared).check()? else {
        return Ok(());
    };
    if flags.shared.no_healthcheck == Some(true) {
        set(container, "Healthcheck", new);
        return Ok(());
    }

    let health = child(container, "Healthcheck");
    // The test command `NONE` disables the health check. Remove `NONE`, so that the image's health check command
    // applies again.
    if array(health, "Test").first().and_then(Value::as_str) == Some("NONE") {
        object_mut(health).shift_remove("Test");
    }
    object_mut(health).append(object_mut(&mut new));
    Ok(())
}

fn change_capabilities(flags: &ServiceChanges, container: &mut Value) {
    let add = &flags.shared.cap_add;
    let drop = &flags.shared.cap_drop;
    if add.is_empty() && drop.is_empty() {
        return;
    }
    let (add, drop) = create::effective_capabilities(add, drop);
    let mut add_list = strings(container, "CapabilityAdd");
    let mut drop_list = strings(container, "CapabilityDrop");

    // `--cap-add` for a capability in the drop list removes it from that list, without putting it in the add list.
    // `--cap-drop` treats a capability in the add list the same way.
    for cap in add {
        cancel_or_push(cap, &mut drop_list, &mut add_list);
    }
    for cap in drop {
        cancel_or_push(cap, &mut add_list, &mut drop_list);
    }

    for (key, mut caps) in [("CapabilityAdd", add_list), ("CapabilityDrop", drop_list)] {
        caps.sort();
        caps.dedup();
        set(container, key, json!(caps));
    }
}

/// Removes `capability` from `opposite` if it is there, and otherwise adds it to `list`.
fn cancel_or_push(capability: String, opposite: &mut Vec<String>, list: &mut Vec<String>) {
    if let Some(at) = opposite.iter().position(|other| *other == capability) {
        opposite.remove(at);
    } else {
        list.push(capability);
    }
}

fn change_resources(flags: &ServiceChanges, task: &mut Value) -> Result<(), UpdateError> {
    for (section, key, value) in [
        ("Limits", "NanoCPUs", json!(flags.shared.limit_cpu)),
        ("Limits", "MemoryBytes", json!(flags.shared.limit_memory)),
        ("Limits", "Pids", json!(flags.shared.limit_pids)),
        ("Reservations", "NanoCPUs", json!(flags.shared.reserve_cpu)),
        ("Reservations", "MemoryBytes", json!(flags.shared.reserve_memory)),
    ] {
        if !value.is_null() {
            set(child(child(task, "Resources"), section), key, value);
        }
    }

    change_generic_resources(flags, task)
}

fn change_generic_resources(flags: &ServiceChanges, task: &mut Value) -> Result<(), UpdateError> {
    let add = &flags.generic_resource_add;
    let remove = &flags.generic_resource_rm;
    if add.is_empty() && remove.is_empty() {
        return Ok(());
    }

    // An added resource replaces the one of the same kind.
    let by_kind = |item: &Value| (text(item, "DiscreteResourceSpec.Kind").to_owned(), item.clone());
    let reservations = child(child(task, "Resources"), "Reservations");
    let mut resources: BTreeMap<String, Value> =
        array(reservations, "GenericResources").iter().chain(add).map(by_kind).collect();

    for name in remove {
        if resources.remove(name).is_none() {
            return Err(UpdateError::UnknownResource { name: name.to_owned() });
        }
    }
    set(reservations, "GenericResources", resources.into_values().collect());
    Ok(())
}

fn change_placement(flags: &ServiceChanges, task: &mut Value) {
    if !flags.constraint_add.is_empty() || !flags.constraint_rm.is_empty() {
        change_list(child(task, "Placement"), "Constraints", &flags.constraint_add, &flags.constraint_rm);
    }

    let add = &flags.placement_pref_add;
    let remove = &flags.placement_pref_rm;
    if !add.is_empty() || !remove.is_empty() {
        let placement = child(task, "Placement");
        let mut all = array(placement, "Preferences").to_vec();
        all.retain(|preference| !remove.contains(preference));
        all.extend_from_slice(add);
        set(placement, "Preferences", json!(all));
    }

    if let Some(max) = flags.shared.replicas_max_per_node {
        set(child(task, "Placement"), "MaxReplicas", json!(max));
    }
}

/// Applies `--network-add` and `--network-rm`. `add` holds the resolved attachments in flag order.
fn change_networks(
    flags: &ServiceChanges,
    task: &mut Value,
    add: Vec<Value>,
    remove: &[String],
) -> Result<(), UpdateError> {
    if flags.network_add.is_empty() && flags.network_rm.is_empty() {
        return Ok(());
    }

    let mut all = array(task, "Networks").to_vec();
    all.retain(|network| !remove.iter().any(|id| id == text(network, "Target")));
    for (network, named) in add.into_iter().zip(&flags.network_add) {
        if all.iter().any(|other| text(other, "Target") == text(&network, "Target")) {
            return Err(UpdateError::AlreadyAttached { name: named.target.clone() });
        }
        all.push(network);
    }

    all.sort_by(|a, b| text(a, "Target").cmp(text(b, "Target")));
    set(task, "Networks", json!(all));
    Ok(())
}

fn change_replicas(flags: &ServiceChanges, spec: &mut Value) -> Result<(), UpdateError> {
    if let Some(n) = flags.shared.max_concurrent {
        if at(spec, "Mode.ReplicatedJob").is_none() {
            return Err(UpdateError::NotAJob);
        }
        // This CLI applies `--max-concurrent` when it updates a service. The Docker CLI accepts the flag there but
        // ignores it.
        let job = child(child(spec, "Mode"), "ReplicatedJob");
        object_mut(job).insert("MaxConcurrent".into(), json!(n));
    }

    let Some(n) = flags.shared.replicas else { return Ok(()) };
    if at(spec, "Mode.Replicated").is_none() {
        return Err(UpdateError::NotReplicated);
    }
    object_mut(child(child(spec, "Mode"), "Replicated")).insert("Replicas".into(), json!(n));
    Ok(())
}

fn change_endpoint(flags: &ServiceChanges, spec: &mut Value) {
    if let Some(mode) = &flags.endpoint_mode {
        set(child(spec, "EndpointSpec"), "Mode", json!(mode));
    }

    let add = &flags.publish_add;
    let remove = &flags.publish_rm;
    if add.is_empty() && remove.is_empty() {
        return;
    }

    let endpoint = child(spec, "EndpointSpec");
    let before = array(endpoint, "Ports");
    let is_removed = |port: &Value| remove.iter().any(|other| removal_key(other) == removal_key(port));
    let was_published = |port: &Value| before.iter().any(|other| port_text(other) == port_text(port));

    // Keep each existing port once, unless it is removed.
    let mut ports = before.to_vec();
    ports.sort_by_cached_key(port_text);
    ports.dedup_by_key(|port| port_text(port));
    ports.retain(|port| !is_removed(port));

    // Ignore `--publish-add` for a port that was already published before this update, even if the same command also
    // removes that port.
    ports.extend(add.iter().filter(|port| !was_published(port)).cloned());
    ports.sort_by_key(port_text);
    set(endpoint, "Ports", json!(ports));
}

/// Returns the key used to compare and sort ports, such as `8080:80/tcp/ingress`.
fn port_text(port: &Value) -> String {
    let number = |key: &str| super::json::int(port, key);
    format!(
        "{}:{}/{}/{}",
        number("PublishedPort"),
        number("TargetPort"),
        text(port, "Protocol"),
        text(port, "PublishMode")
    )
}

/// Returns the target port, protocol and mode. `--publish-rm` matches on these and ignores the published port.
fn removal_key(port: &Value) -> (i64, &str, &str) {
    let or = |key: &str, default: &'static str| Some(text(port, key)).filter(|t| !t.is_empty()).unwrap_or(default);
    (super::json::int(port, "TargetPort"), or("Protocol", "tcp"), or("PublishMode", "ingress"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::flags::{Flags, Parsed, parse};
    use crate::spec::service_flags::NewServiceFlags;

    fn parsed<F: Flags>(line: &[&str]) -> Parsed<F> {
        let args: Vec<String> = line.iter().map(|s| (*s).to_owned()).collect();
        parse(&args, false).unwrap()
    }

    fn created(line: &[&str]) -> Value {
        let Parsed { flags, args, .. } = parsed::<NewServiceFlags>(line);
        let env = flags.env.clone();
        create::service_spec(&flags, &args, Resolved { env, ..Resolved::default() }).unwrap()
    }

    fn updated(spec: &mut Value, line: &[&str]) -> Result<(), String> {
        let flags = parsed::<ServiceChanges>(line).flags;
        let env = flags.env_add.clone();
        apply(&flags, spec, Resolved { env, ..Resolved::default() }, &[])
    }

    #[test]
    fn a_plain_service_sends_what_docker_sends() {
        let spec = created(&["--name", "web", "--replicas", "3", "-p", "80:80", "nginx", "sh", "-c", "x"]);
        assert_eq!(spec["Mode"], json!({"Replicated": {"Replicas": 3}}));
        assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Args"], json!(["sh", "-c", "x"]));
        assert_eq!(spec["TaskTemplate"]["Resources"], json!({"Limits": {}, "Reservations": {}}));
        assert_eq!(spec["EndpointSpec"]["Mode"], "vip");
        assert!(spec.get("UpdateConfig").is_none());
    }

    #[test]
    fn one_update_flag_fills_in_the_section_defaults() {
        let spec = created(&["--update-delay", "2s", "--restart-max-attempts=3", "a"]);
        assert_eq!(
            spec["UpdateConfig"],
            json!({"Parallelism": 1, "FailureAction": "pause", "Monitor": 5_000_000_000i64, "MaxFailureRatio": 0, "Order": "stop-first", "Delay": 2_000_000_000i64})
        );
        assert_eq!(
            spec["TaskTemplate"]["RestartPolicy"],
            json!({"Condition": "any", "Delay": 5_000_000_000i64, "MaxAttempts": 3})
        );
    }

    #[test]
    fn updates_preserve_other_fields() {
        let mut spec = created(&["--name", "web", "-e", "A=1", "-e", "B=2", "-l", "x=1", "-p", "80:80", "a"]);
        spec["TaskTemplate"]["Unknown"] = json!("kept");
        updated(&mut spec, &["--env-add", "A=3", "--env-rm", "B", "--label-rm", "x", "--label-add", "y=2", "web"])
            .unwrap();
        updated(&mut spec, &["--publish-rm", "80", "--publish-add", "81:81", "--force", "--replicas", "5", "web"])
            .unwrap();
        assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Env"], json!(["A=3"]));
        assert_eq!(spec["Labels"], json!({"y": "2"}));
        assert_eq!(spec["EndpointSpec"]["Ports"][0]["PublishedPort"], 81);
        assert_eq!(spec["EndpointSpec"]["Ports"].as_array().unwrap().len(), 1);
        assert_eq!(spec["TaskTemplate"]["ForceUpdate"], 1);
        assert_eq!(spec["TaskTemplate"]["Unknown"], "kept");
        assert_eq!(spec["Mode"]["Replicated"]["Replicas"], 5);
    }

    #[test]
    fn invalid_flag_combinations_are_rejected() {
        let error = |line: &[&str]| create::check(&parsed::<NewServiceFlags>(line).flags).unwrap_err();
        assert_eq!(
            error(&["--mode", "global", "--replicas", "2", "a"]),
            "replicas can only be used with replicated or replicated-job mode"
        );
        assert_eq!(error(&["--mode", "x", "a"]), "Unknown mode: x, only replicated and global supported");
        assert_eq!(
            error(&["--health-cmd", "x", "--no-healthcheck", "a"]),
            "--no-healthcheck conflicts with --health-* options"
        );
        let mut global = created(&["--mode", "global", "a"]);
        assert_eq!(
            updated(&mut global, &["--replicas", "2", "a"]).unwrap_err(),
            "replicas can only be used with replicated mode"
        );
    }
}
