//! Finds the settings that the conversion leaves out. The lists name what is handled, so an unknown setting is reported.

use docker_cli::compose::File;
use serde_json::Value;

/// The settings of a service that are converted, get their own note, or make no difference. `*` is any name or index.
const SERVICE: &str = "cap_add cap_drop command configs.*.mode configs.*.source configs.*.target dns dns_search \
    entrypoint env_file environment expose extra_hosts hostname image labels networks.*.aliases ports read_only \
    secrets.*.mode secrets.*.source secrets.*.target stdin_open stop_grace_period tmpfs tty user working_dir \
    healthcheck.disable healthcheck.interval healthcheck.retries healthcheck.start_period healthcheck.test \
    healthcheck.timeout volumes.*.bind.propagation volumes.*.consistency volumes.*.read_only volumes.*.source \
    volumes.*.target volumes.*.tmpfs.size volumes.*.type volumes.*.volume.nocopy volumes.*.volume.subpath \
    deploy.endpoint_mode deploy.labels deploy.mode deploy.placement.constraints deploy.placement.preferences \
    deploy.replicas deploy.resources.*.cpus deploy.resources.*.memory deploy.restart_policy.condition \
    deploy.restart_policy.max_attempts deploy.update_config.delay deploy.update_config.failure_action \
    deploy.update_config.order deploy.update_config.parallelism";

/// What to do about some of the other settings.
const ADVICE: [(&str, &str); 7] = [
    ("stop_signal", "set STOPSIGNAL in the image instead"),
    ("logging", "Kubernetes configures logging for the whole cluster"),
    ("ulimits", "in Kubernetes, ulimits can only be set on the node"),
    ("sysctls", "use securityContext.sysctls, and allow the sysctls on the node"),
    ("init", "add an init program, such as tini, to the image"),
    ("depends_on", "neither Swarm nor Kubernetes starts services in order"),
    ("deploy.placement.max_replicas_per_node", "podAntiAffinity can only enforce a limit of one replica per node"),
];

/// Returns a note for every setting that isn't handled.
pub fn notes(file: &File) -> Vec<String> {
    let mut notes = Vec::new();
    for (kind, section, handled_paths) in [
        ("service", &file.services, SERVICE),
        ("network", &file.networks, "attachable driver external internal name"),
        ("volume", &file.volumes, "external name"),
        ("config", &file.configs, "external file name"),
        ("secret", &file.secrets, "external file name"),
    ] {
        let components: Vec<Vec<&str>> =
            handled_paths.split_whitespace().map(|path| path.split('.').collect()).collect();
        let patterns: Vec<&[&str]> = components.iter().map(Vec::as_slice).collect();

        for (name, definition) in section {
            for path in left_out(definition, &patterns) {
                let mut note = format!("{kind} {name}: {path} was not converted");
                if let Some((_, advice)) = ADVICE.iter().find(|(setting, _)| *setting == path) {
                    note.push_str(&format!("; {advice}"));
                }
                notes.push(note);
            }
        }
    }
    notes
}

/// Returns the dotted paths of the settings below `value` that no pattern covers. A pattern is a list of path
/// components, in which `*` is any name or index.
fn left_out(value: &Value, patterns: &[&[&str]]) -> Vec<String> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(map) => map.iter().map(|(name, child)| (name.clone(), child)).collect(),
        Value::Array(items) => items.iter().enumerate().map(|(index, item)| (index.to_string(), item)).collect(),
        _ => Vec::new(),
    };

    let mut paths = Vec::new();
    for (name, child) in children {
        let is_unset = matches!(child, Value::Null | Value::Bool(false));
        if is_unset {
            continue;
        }

        let tails = patterns_below(patterns, &name);
        if tails.is_empty() {
            paths.push(name);
            continue;
        }

        // A pattern that ends at this child covers everything inside it.
        let is_covered = tails.iter().any(|tail| tail.is_empty());
        if !is_covered {
            paths.extend(left_out(child, &tails).iter().map(|path| format!("{name}.{path}")));
        }
    }
    paths
}

/// Returns the remainder of each pattern whose first component matches `name`.
fn patterns_below<'a>(patterns: &[&'a [&'a str]], name: &str) -> Vec<&'a [&'a str]> {
    let mut tails = Vec::new();
    for &pattern in patterns {
        if let Some((&first, tail)) = pattern.split_first()
            && (first == "*" || first == name)
        {
            tails.push(tail);
        }
    }
    tails
}
