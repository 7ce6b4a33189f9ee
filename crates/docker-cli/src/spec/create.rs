//! Builds a service spec from the flags of `docker service create`.

use super::health::{HealthError, health_flags};
use super::json::{set, set_given};
use super::service_flags::{NewServiceFlags, ServiceFlags};
use super::values;
use serde_json::{Value, json};

pub use crate::compat::{check, service_spec};

/// Flags of `docker service create` that don't fit together.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NewServiceError {
    #[error("update and rollback configuration is not supported for jobs")]
    JobRollout,
    #[error("max-concurrent can only be used with replicated-job mode")]
    MaxConcurrent,
    #[error("Unknown mode: {other}, only replicated and global supported")]
    UnknownMode { other: String },
    #[error("replicas can only be used with replicated or replicated-job mode")]
    GlobalReplicas,
    #[error("replicas-max-per-node can only be used with replicated or replicated-job mode")]
    GlobalMaxPerNode,
    #[error(transparent)]
    Health(#[from] HealthError),
}

/// Flag values that the caller resolved by querying the engine or reading files.
#[derive(Debug, Clone, Default)]
pub struct Resolved {
    /// Network attachments with network IDs as targets.
    pub networks: Vec<Value>,
    /// Secret references with IDs.
    pub secrets: Vec<Value>,
    /// Config references with IDs.
    pub configs: Vec<Value>,
    /// Environment variables, starting with those from files.
    pub env: Vec<String>,
}

/// Runs the checks that Docker performs before it contacts the engine.
pub(crate) fn check_flags(flags: &NewServiceFlags) -> Result<(), NewServiceError> {
    health_flags!(flags.shared).check()?;

    let mode = mode(flags)?;
    let is_job = mode.get("ReplicatedJob").is_some() || mode.get("GlobalJob").is_some();
    let is_updated =
        [flags.shared.update(), flags.shared.rollback()].into_iter().any(|fields| rollout(fields).is_some());
    if is_job && is_updated {
        return Err(NewServiceError::JobRollout);
    }
    Ok(())
}

/// Builds the service spec. `args` is the image followed by optional arguments.
pub(crate) fn build_service_spec(
    flags: &NewServiceFlags,
    args: &[String],
    resolved: Resolved,
) -> Result<Value, NewServiceError> {
    check_flags(flags)?;
    let shared = &flags.shared;
    let task = task_template(flags, args, resolved)?;

    let mut endpoint = json!({ "Mode": flags.endpoint_mode.to_lowercase() });
    set(&mut endpoint, "Ports", json!(flags.publish));

    let mut spec =
        json!({ "Labels": flags.label, "TaskTemplate": task, "Mode": mode(flags)?, "EndpointSpec": endpoint });
    set(&mut spec, "Name", json!(flags.name));
    set(&mut spec, "UpdateConfig", json!(rollout(shared.update())));
    set(&mut spec, "RollbackConfig", json!(rollout(shared.rollback())));
    Ok(spec)
}

fn task_template(flags: &NewServiceFlags, args: &[String], resolved: Resolved) -> Result<Value, NewServiceError> {
    let shared = &flags.shared;
    let container = container_spec(flags, args, &resolved)?;

    let mut placement = json!({});
    set(&mut placement, "Constraints", json!(flags.constraint));
    set(&mut placement, "Preferences", json!(flags.placement_pref));
    set(&mut placement, "MaxReplicas", json!(shared.replicas_max_per_node));
    let mut task = json!({
        "ContainerSpec": container, "Resources": resources(flags), "Placement": placement, "ForceUpdate": 0,
    });

    let mut policy = default_restart_policy();
    if change_restart_policy(shared, &mut policy) {
        set(&mut task, "RestartPolicy", policy);
    }

    let mut networks = resolved.networks;
    networks.sort_by(|a, b| super::json::text(a, "Target").cmp(super::json::text(b, "Target")));
    set(&mut task, "Networks", json!(networks));

    if let Some(name) = shared.log_driver.as_ref().filter(|name| !name.is_empty()) {
        set(&mut task, "LogDriver", log_driver(shared, name));
    }
    Ok(task)
}

fn container_spec(flags: &NewServiceFlags, args: &[String], resolved: &Resolved) -> Result<Value, NewServiceError> {
    let shared = &flags.shared;
    let (add, drop) = effective_capabilities(&shared.cap_add, &shared.cap_drop);
    let hosts: Vec<String> = flags.host.iter().map(|(name, ip)| format!("{ip} {name}")).collect();

    let mut dns = json!({});
    set(&mut dns, "Nameservers", json!(flags.dns));
    set(&mut dns, "Search", json!(flags.dns_search));
    set(&mut dns, "Options", json!(flags.dns_option));

    let mut container = json!({ "Init": shared.init.unwrap_or_default(), "DNSConfig": dns });
    for (key, value) in [
        ("Image", json!(image_reference::familiar(args.first().map_or("", String::as_str)))),
        ("Labels", json!(flags.container_label)),
        ("Command", json!(shared.entrypoint)),
        ("Args", json!(args.get(1..))),
        ("Hostname", json!(shared.hostname)),
        ("Env", json!(without_overridden(&resolved.env))),
        ("Dir", json!(shared.workdir)),
        ("User", json!(shared.user)),
        ("Groups", json!(flags.group)),
        ("Privileges", json!(shared.credential_spec.as_ref().map(|spec| json!({ "CredentialSpec": spec })))),
        ("StopSignal", json!(shared.stop_signal)),
        ("TTY", json!(shared.tty)),
        ("ReadOnly", json!(shared.read_only)),
        ("Mounts", json!(flags.mount)),
        ("Healthcheck", json!(health_flags!(shared).check()?)),
        ("Hosts", json!(hosts)),
        ("Secrets", json!(resolved.secrets)),
        ("Configs", json!(resolved.configs)),
        ("Isolation", json!(shared.isolation)),
        ("Sysctls", json!(flags.sysctl)),
        ("CapabilityAdd", json!(add)),
        ("CapabilityDrop", json!(drop)),
        ("Ulimits", json!(flags.ulimit)),
        ("OomScoreAdj", json!(shared.oom_score_adj)),
    ] {
        set(&mut container, key, value);
    }
    set_given(&mut container, [("StopGracePeriod", json!(shared.stop_grace_period))]);
    Ok(container)
}

/// Builds `LogDriver`, omitting `Options` if there are none.
pub(super) fn log_driver(flags: &ServiceFlags, name: &str) -> Value {
    let mut driver = json!({ "Name": name });
    set(&mut driver, "Options", json!(flags.log_opt));
    driver
}

/// Removes duplicate assignments to an environment variable, keeping only the last assignment.
fn without_overridden(env: &[String]) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    for text in env {
        let prefix = format!("{}=", text.split('=').next().unwrap_or(""));
        out.retain(|other| other == text || !other.starts_with(&prefix));
        out.push(text.clone());
    }
    out
}

/// Normalizes the lists of Linux capabilities to add and to drop. A capability that appears in both lists is added
/// rather than dropped.
pub(crate) fn effective_capabilities(add: &[String], drop: &[String]) -> (Vec<String>, Vec<String>) {
    let mut add = values::capabilities(add);
    let mut drop = values::capabilities(drop);
    if drop.iter().any(|cap| cap == "ALL") {
        drop = vec!["ALL".into()];
    }
    if add.iter().any(|cap| cap == "ALL") {
        add = vec!["ALL".into()];
    }
    drop.retain(|cap| !add.contains(cap));
    (add, drop)
}

fn mode(flags: &NewServiceFlags) -> Result<Value, NewServiceError> {
    let ServiceFlags { replicas, max_concurrent: concurrent, .. } = flags.shared;
    match flags.mode.as_str() {
        "global" => {
            check_global_flags(&flags.shared)?;
            Ok(json!({ "Global": {} }))
        }
        "global-job" => {
            check_global_flags(&flags.shared)?;
            Ok(json!({ "GlobalJob": {} }))
        }

        "replicated" if concurrent.is_some() => Err(NewServiceError::MaxConcurrent),
        "replicated" => {
            let mut replicated = json!({});
            set_given(&mut replicated, [("Replicas", json!(replicas))]);
            Ok(json!({ "Replicated": replicated }))
        }
        "replicated-job" => {
            let mut job = json!({});
            let concurrent = concurrent.or(replicas);
            set_given(&mut job, [("MaxConcurrent", json!(concurrent)), ("TotalCompletions", json!(replicas))]);
            Ok(json!({ "ReplicatedJob": job }))
        }
        other => Err(NewServiceError::UnknownMode { other: other.to_owned() }),
    }
}

/// Rejects the flags that make no sense with one task on every node.
fn check_global_flags(flags: &ServiceFlags) -> Result<(), NewServiceError> {
    if flags.replicas.is_some() {
        return Err(NewServiceError::GlobalReplicas);
    }
    if flags.replicas_max_per_node.is_some_and(|per_node| per_node > 0) {
        return Err(NewServiceError::GlobalMaxPerNode);
    }
    if flags.max_concurrent.is_some() {
        return Err(NewServiceError::MaxConcurrent);
    }
    Ok(())
}

fn resources(flags: &NewServiceFlags) -> Value {
    let mut limits = json!({});
    set(&mut limits, "NanoCPUs", json!(flags.shared.limit_cpu));
    set(&mut limits, "MemoryBytes", json!(flags.shared.limit_memory));
    set(&mut limits, "Pids", json!(flags.shared.limit_pids));

    let mut reservations = json!({});
    set(&mut reservations, "NanoCPUs", json!(flags.shared.reserve_cpu));
    set(&mut reservations, "MemoryBytes", json!(flags.shared.reserve_memory));
    set(&mut reservations, "GenericResources", json!(flags.generic_resource));

    json!({ "Limits": limits, "Reservations": reservations })
}

/// Returns SwarmKit's default restart policy, which the Docker CLI sends in full if any `--restart-*` flag is given.
pub(super) fn default_restart_policy() -> Value {
    json!({ "Condition": "any", "Delay": 5_000_000_000i64, "MaxAttempts": 0 })
}

/// Applies the `--restart-*` flags. Returns `true` if any was given.
pub(super) fn change_restart_policy(flags: &ServiceFlags, policy: &mut Value) -> bool {
    if let Some(condition) = &flags.restart_condition {
        set(policy, "Condition", json!(condition));
    }
    let others = [
        ("Delay", json!(flags.restart_delay)),
        ("Window", json!(flags.restart_window)),
        ("MaxAttempts", json!(flags.restart_max_attempts)),
    ];
    set_given(policy, others) || flags.restart_condition.is_some()
}

/// The fields of `UpdateConfig` or `RollbackConfig`. A field is null if its flag wasn't given.
pub(super) type Rollout = [(&'static str, Value); 6];

impl ServiceFlags {
    /// Returns the values of the `--update-*` flags.
    pub(super) fn update(&self) -> Rollout {
        [
            ("Parallelism", json!(self.update_parallelism)),
            ("Delay", json!(self.update_delay)),
            ("FailureAction", json!(self.update_failure_action)),
            ("Monitor", json!(self.update_monitor)),
            ("MaxFailureRatio", json!(self.update_max_failure_ratio)),
            ("Order", json!(self.update_order)),
        ]
    }

    /// Returns the values of the `--rollback-*` flags.
    pub(super) fn rollback(&self) -> Rollout {
        [
            ("Parallelism", json!(self.rollback_parallelism)),
            ("Delay", json!(self.rollback_delay)),
            ("FailureAction", json!(self.rollback_failure_action)),
            ("Monitor", json!(self.rollback_monitor)),
            ("MaxFailureRatio", json!(self.rollback_max_failure_ratio)),
            ("Order", json!(self.rollback_order)),
        ]
    }
}

/// Builds `UpdateConfig` or `RollbackConfig` if any of its flags was given.
fn rollout(fields: Rollout) -> Option<Value> {
    let mut config = default_rollout();
    set_given(&mut config, fields).then_some(config)
}

pub(super) fn default_rollout() -> Value {
    json!({
        "Parallelism": 1, "FailureAction": "pause", "Monitor": 5_000_000_000i64,
        "MaxFailureRatio": 0, "Order": "stop-first",
    })
}
