//! Converts a service's container settings to a pod spec.

use std::net::IpAddr;

use docker_cli::spec::json::{set, strings};
use serde_json::{Value, json};

use crate::{Export, ExportError, list, names, seconds, time};

/// Docker's default stop grace period in seconds. The Kubernetes default is 30.
const DEFAULT_GRACE_SECONDS: u64 = 10;

/// Docker's default interval and timeout of a health check in seconds. The Kubernetes defaults are 10 and 1.
const DEFAULT_PROBE_SECONDS: u64 = 30;

/// The most name servers that a pod may have.
const MAX_NAME_SERVERS: usize = 3;

impl Export {
    pub(crate) fn pod(&mut self, name: &str, object_name: &str, service: &Value) -> Result<Value, ExportError> {
        let mut container = json!({ "name": object_name, "image": service["image"] });
        // Compose's `entrypoint` and `command` are `command` and `args` in Kubernetes.
        for (from, to) in [("entrypoint", "command"), ("command", "args")] {
            set(&mut container, to, strings(service, from).iter().map(|word| escape(word)).collect());
        }
        for (from, to) in [("working_dir", "workingDir"), ("tty", "tty"), ("stdin_open", "stdin")] {
            set(&mut container, to, service[from].clone());
        }

        set(&mut container, "env", self.environment(name, &service["environment"]));
        set(&mut container, "ports", ports(service));
        set(&mut container, "resources", resources(&service["deploy"]["resources"]));
        self.probes(name, &service["healthcheck"], &mut container)?;
        set(&mut container, "securityContext", self.security(name, service));
        let (mounts, volumes) = self.mounts(name, service);
        set(&mut container, "volumeMounts", mounts.into());

        let mut pod = json!({ "containers": [container] });
        set(&mut pod, "volumes", volumes.into());
        self.name_resolution(name, service, &mut pod);
        let grace = time(service, "stop_grace_period")?
            .map_or(DEFAULT_GRACE_SECONDS, |grace| grace.as_secs_f64().ceil() as u64);
        pod["terminationGracePeriodSeconds"] = grace.into();
        self.constraints(name, &service["deploy"]["placement"], &mut pod);
        self.preferences(name, object_name, &service["deploy"]["placement"], &mut pod);
        Ok(pod)
    }

    fn environment(&mut self, name: &str, variables: &Value) -> Value {
        let mut env = Vec::new();
        for (key, value) in variables.as_object().into_iter().flatten() {
            // A variable without a value isn't set.
            let Some(value) = value.as_str() else { continue };
            let is_allowed = |byte: u8| (b' '..=b'~').contains(&byte) && byte != b'=';
            if key.is_empty() || !key.bytes().all(is_allowed) {
                self.note(name, &format!("the variable {key} was not converted; its name isn't printable ASCII"));
                continue;
            }

            if value.contains("{{") {
                self.note(
                    name,
                    &format!(
                        "the variable {key} uses a Swarm template, which Kubernetes doesn't expand; \
                         the Kubernetes downward API provides some of the same values"
                    ),
                );
            }
            env.push(json!({ "name": key, "value": escape(value) }));
        }
        env.into()
    }

    /// Converts a health check to a readiness probe and a liveness probe. Only the latter waits for `start_period`.
    fn probes(&mut self, name: &str, check: &Value, container: &mut Value) -> Result<(), ExportError> {
        if check["disable"] == true {
            return Ok(());
        }

        let test: Vec<String> = strings(check, "test").iter().map(|word| escape(word)).collect();
        let command = match test.split_first() {
            Some((first, _)) if first == "NONE" => return Ok(()),
            Some((first, rest)) if first == "CMD" && !rest.is_empty() => rest.to_vec(),
            Some((first, rest)) if first == "CMD-SHELL" => [&["/bin/sh".to_owned(), "-c".to_owned()], rest].concat(),
            _ => {
                self.note(name, "no probes; Kubernetes ignores an image's HEALTHCHECK, so add healthcheck.test");
                return Ok(());
            }
        };

        let mut probe = json!({ "exec": { "command": command } });
        for (from, to) in [("interval", "periodSeconds"), ("timeout", "timeoutSeconds")] {
            probe[to] = seconds(check, from)?.as_u64().unwrap_or(DEFAULT_PROBE_SECONDS).into();
        }
        set(&mut probe, "failureThreshold", check["retries"].clone());

        container["readinessProbe"] = probe.clone();
        set(&mut probe, "initialDelaySeconds", seconds(check, "start_period")?);
        container["livenessProbe"] = probe;
        Ok(())
    }

    fn name_resolution(&mut self, name: &str, service: &Value, pod: &mut Value) {
        match service["hostname"].as_str().filter(|hostname| !hostname.is_empty()) {
            Some(hostname) if names::is_label(hostname) => pod["hostname"] = hostname.into(),
            Some(hostname) => self.note(
                name,
                &format!("the hostname {hostname} was not converted; Kubernetes allows only a-z, 0-9 and -"),
            ),
            None => {}
        }

        set(pod, "dnsConfig", self.dns_config(name, service));
        set(pod, "hostAliases", self.host_aliases(name, service));
    }

    fn dns_config(&mut self, name: &str, service: &Value) -> Value {
        let mut servers = Vec::new();
        for server in strings(service, "dns") {
            match server.parse::<IpAddr>() {
                Ok(address) if servers.len() < MAX_NAME_SERVERS => servers.push(address.to_string()),
                _ => self.note_refused(name, "dns", &server),
            }
        }
        if !servers.is_empty() {
            self.note(name, "the pod asks the servers in `dns` only if the cluster's own DNS doesn't respond");
        }

        let mut domains = Vec::new();
        for domain in strings(service, "dns_search") {
            match domain.trim_end_matches('.').to_lowercase() {
                domain if names::is_domain(&domain) => domains.push(domain),
                _ => self.note_refused(name, "dns_search", &domain),
            }
        }

        let mut dns = json!({});
        set(&mut dns, "nameservers", servers.into());
        set(&mut dns, "searches", domains.into());
        dns
    }

    fn host_aliases(&mut self, name: &str, service: &Value) -> Value {
        let mut aliases = Vec::new();
        for entry in strings(service, "extra_hosts") {
            let (host, address) = entry.split_once(':').unwrap_or_default();
            match (host.to_lowercase(), address.parse::<IpAddr>()) {
                (host, Ok(ip)) if names::is_domain(&host) => aliases.push(json!({ "ip": ip, "hostnames": [host] })),
                _ => self.note_refused(name, "extra_hosts", &entry),
            }
        }
        aliases.into()
    }

    fn note_refused(&mut self, name: &str, field: &str, entry: &str) {
        self.note(name, &format!("the {field} entry {entry} was not converted; Kubernetes doesn't accept it"));
    }

    fn security(&mut self, name: &str, service: &Value) -> Value {
        let mut security = json!({});
        if let Some(user) = service["user"].as_str() {
            self.run_as(name, user, &mut security);
        }

        if service["read_only"] == true {
            security["readOnlyRootFilesystem"] = true.into();
        }

        let mut capabilities = json!({});
        for (from, to) in [("cap_add", "add"), ("cap_drop", "drop")] {
            let bare = |capability: String| capability.to_uppercase().trim_start_matches("CAP_").to_owned();
            set(&mut capabilities, to, strings(service, from).into_iter().map(bare).collect());
        }
        set(&mut security, "capabilities", capabilities);
        security
    }

    /// Converts `USER[:GROUP]` to the fields of a security context.
    fn run_as(&mut self, name: &str, user_and_group: &str, security: &mut Value) {
        let (user, group) = match user_and_group.split_once(':') {
            Some((user, group)) => (user, Some(group)),
            None => (user_and_group, None),
        };
        match user.parse::<u32>() {
            Ok(number) => security["runAsUser"] = number.into(),
            Err(_) => self.note(name, "`user` was not converted; runAsUser needs a numeric ID, not a name"),
        }
        match group.map(str::parse::<u32>) {
            Some(Ok(number)) => security["runAsGroup"] = number.into(),
            Some(Err(_)) => self.note(name, "the group in `user` was not converted; runAsGroup needs a numeric ID"),
            None => {}
        }
    }

    /// Converts placement constraints to node affinity.
    fn constraints(&mut self, name: &str, placement: &Value, pod: &mut Value) {
        let mut rules = Vec::new();
        for constraint in strings(placement, "constraints") {
            let Some(Constraint { key, is_equal, value }) = Constraint::parse(&constraint) else { continue };
            if key == "node.role" {
                // Both `node.role==manager` and `node.role!=worker` select the managers.
                let wants_managers = if is_equal { value == "manager" } else { value != "manager" };
                if wants_managers {
                    pod["tolerations"] =
                        json!([{ "key": "node-role.kubernetes.io/control-plane", "operator": "Exists" }]);
                }
                let operator = if wants_managers { "Exists" } else { "DoesNotExist" };
                rules.push(json!({ "key": "node-role.kubernetes.io/control-plane", "operator": operator }));
            } else if let Some(label) = node_label(key)
                && names::is_key(label)
                && names::is_value(value)
            {
                let operator = if is_equal { "In" } else { "NotIn" };
                rules.push(json!({ "key": label, "operator": operator, "values": [value] }));
            } else {
                self.note(name, &format!("the placement constraint {constraint} has no equivalent in Kubernetes"));
            }
        }

        if !rules.is_empty() {
            let terms = json!({ "nodeSelectorTerms": [{ "matchExpressions": rules }] });
            pod["affinity"] = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": terms } });
        }
    }

    /// Converts placement preferences to topology spread constraints.
    fn preferences(&mut self, name: &str, object_name: &str, placement: &Value, pod: &mut Value) {
        let mut spread = Vec::new();
        for preference in list(placement, "preferences").filter_map(|preference| preference["spread"].as_str()) {
            let label = preference.trim_start_matches("node.labels.").trim_start_matches("engine.labels.");
            let rule = json!({ "maxSkew": 1, "topologyKey": label, "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": { "matchLabels": { "app": object_name } } });
            if !names::is_key(label) {
                self.note(name, &format!("the placement preference {preference} has no equivalent in Kubernetes"));
            } else if !spread.contains(&rule) {
                spread.push(rule);
            }
        }
        set(pod, "topologySpreadConstraints", spread.into());
    }
}

/// A placement constraint: `KEY == VALUE` or `KEY != VALUE`.
struct Constraint<'a> {
    key: &'a str,
    is_equal: bool,
    value: &'a str,
}

impl<'a> Constraint<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let is_equal = text.contains("==");
        let (key, value) = text.split_once(if is_equal { "==" } else { "!=" })?;
        Some(Self { key: key.trim(), is_equal, value: value.trim() })
    }
}

/// Returns the Kubernetes node label that corresponds to the key of a constraint.
fn node_label(key: &str) -> Option<&str> {
    match key {
        "node.hostname" => Some("kubernetes.io/hostname"),
        "node.platform.os" => Some("kubernetes.io/os"),
        _ => key.strip_prefix("node.labels.").or_else(|| key.strip_prefix("engine.labels.")),
    }
}

/// Protects text from Kubernetes, which expands `$(NAME)` and `$$` in commands and variables.
fn escape(text: &str) -> String {
    if text.contains("$(") || text.contains("$$") { text.replace('$', "$$") } else { text.to_owned() }
}

fn ports(service: &Value) -> Value {
    let mut ports = Vec::new();
    for port in list(service, "ports") {
        let protocol = port["protocol"].as_str().unwrap_or("tcp").to_uppercase();
        let mut container_port = json!({ "containerPort": port["target"], "protocol": protocol });
        if port["mode"] == "host" {
            set(&mut container_port, "hostPort", port["published"].clone());
        }
        if !ports.contains(&container_port) {
            ports.push(container_port);
        }
    }
    ports.into()
}

fn resources(resources: &Value) -> Value {
    let mut out = json!({});
    for (from, to) in [("reservations", "requests"), ("limits", "limits")] {
        let mut side = json!({});
        set(&mut side, "cpu", resources[from]["cpus"].clone());
        let memory = resources[from]["memory"].as_str().and_then(|text| text.parse::<u64>().ok());
        let memory = memory.map(|bytes| match bytes % (1 << 20) {
            0 => format!("{}Mi", bytes >> 20),
            _ => bytes.to_string(),
        });
        set(&mut side, "memory", memory.into());
        set(&mut out, to, side);
    }
    out
}
