//! Converts Compose files to Kubernetes manifests.
//!
//! Each service becomes a Deployment, DaemonSet or Job, depending on its mode. Long-running services also get a Service
//! of the same name, so that DNS lookups keep working. Settings with no equivalent are listed in comments at the top.
//! Secrets are only named, because their contents don't belong in a file that gets shared.
//!
//! The fields follow the Kubernetes API reference for `v1`, `apps/v1` and `batch/v1`.

use std::collections::BTreeSet;
use std::time::Duration;

use docker_cli::compose::File;
use docker_cli::spec::json::{base64, set, strings};
use serde_json::{Map, Value, json};

mod error;
mod files;
#[cfg(test)]
mod tests;

pub use error::ExportError;
pub use files::export;

/// Docker's default stop grace period in seconds. The Kubernetes default is 30.
const DEFAULT_GRACE_SECONDS: u64 = 10;

/// The output of a conversion in progress.
#[derive(Debug, Default)]
struct Export {
    objects: Vec<Value>,
    /// Notes about settings that have no equivalent or need a decision.
    notes: BTreeSet<String>,
}

/// Returns the manifests for all services, configs and volumes as multi-document YAML. `open` reads a config's file.
pub fn manifests(file: &File, open: &dyn Fn(&str) -> Result<Vec<u8>, ExportError>) -> Result<String, ExportError> {
    let mut export = Export::default();
    for (name, definition) in &file.configs {
        export.config(name, definition, open)?;
    }
    for (name, definition) in &file.volumes {
        export.volume(name, definition);
    }
    for (name, service) in &file.services {
        export.service(name, service)?;
    }
    for (name, definition) in &file.secrets {
        let object_name = kubernetes_name(name);
        let from = definition["file"].as_str().map_or("...", |path| path);
        export.notes.insert(format!(
            "secret {name}: create it with `kubectl create secret generic {object_name} \
             --from-file={object_name}={from}`"
        ));
    }
    if file.networks.len() > 1 || file.networks.values().any(|network| network["internal"] == true) {
        export.notes.insert(
            "networks: in Kubernetes all pods can reach each other; to isolate them, write a NetworkPolicy".to_owned(),
        );
    }
    let mut text = String::new();
    for note in &export.notes {
        text.push_str(&format!("# {note}\n"));
    }
    for object in export.objects {
        let options = serde_saphyr::ser_options! { compact_list_indent: true, folded_wrap_chars: 100_000 };
        let yaml = serde_saphyr::to_string_with_options(&object, options)?;
        text.push_str(&format!("---\n{}\n", yaml.trim_end()));
    }
    Ok(text)
}

/// Converts a name to an RFC 1123 label: lowercase letters, digits and `-`.
fn kubernetes_name(name: &str) -> String {
    let name: String =
        name.to_lowercase().chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(63).collect();
    name.trim_matches('-').to_owned()
}

fn list<'v>(parent: &'v Value, key: &str) -> impl Iterator<Item = &'v Value> + use<'v> {
    parent[key].as_array().into_iter().flatten()
}

fn time(parent: &Value, key: &str) -> Result<Option<Duration>, ExportError> {
    let Some(text) = parent[key].as_str() else { return Ok(None) };
    let nanos = docker_api::time::parse_duration(text)?;
    Ok(Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))))
}

/// Rounds a duration up to whole seconds, the smallest unit that Kubernetes accepts.
fn seconds(parent: &Value, key: &str) -> Result<Value, ExportError> {
    let rounded = time(parent, key)?.filter(|time| !time.is_zero()).map(|time| time.as_secs_f64().ceil() as u64);
    Ok(rounded.map_or(Value::Null, |seconds| seconds.max(1).into()))
}

impl Export {
    fn note(&mut self, service: &str, message: &str) {
        self.notes.insert(format!("service {service}: {message}"));
    }

    fn config(
        &mut self,
        name: &str,
        definition: &Value,
        open: &dyn Fn(&str) -> Result<Vec<u8>, ExportError>,
    ) -> Result<(), ExportError> {
        let object_name = kubernetes_name(name);
        let Some(path) = definition["file"].as_str() else {
            self.notes.insert(format!(
                "config {name}: this config is external, so create the ConfigMap {object_name} yourself"
            ));
            return Ok(());
        };
        let mut object = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": object_name } });
        match String::from_utf8(open(path)?) {
            Ok(text) => object["data"] = json!({ name: text }),
            Err(bytes) => object["binaryData"] = json!({ name: base64(bytes.as_bytes()) }),
        }
        self.objects.push(object);
        Ok(())
    }

    fn volume(&mut self, name: &str, definition: &Value) {
        let object_name = kubernetes_name(name);
        if definition["external"] == true {
            self.notes.insert(format!(
                "volume {name}: this volume is external, so create the PersistentVolumeClaim {object_name} yourself"
            ));
            return;
        }
        self.notes.insert(format!(
            "volume {name}: set the storage size in its PersistentVolumeClaim; 1Gi is only a placeholder"
        ));
        self.objects.push(json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": object_name },
            "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
        }));
    }

    fn service(&mut self, name: &str, service: &Value) -> Result<(), ExportError> {
        let object_name = kubernetes_name(name);
        let (deploy, label) = (&service["deploy"], json!({ "app": object_name }));
        let mode = deploy["mode"].as_str().unwrap_or("replicated");
        let pod = self.pod(name, &object_name, service)?;
        let template = json!({ "metadata": { "labels": label }, "spec": pod });
        let mut metadata = json!({ "name": object_name });
        set(&mut metadata, "annotations", deploy["labels"].clone());
        if mode.ends_with("-job") {
            let mut spec = json!({});
            set(&mut spec, "completions", deploy["replicas"].clone());
            set(&mut spec, "parallelism", deploy["replicas"].clone());
            set(&mut spec, "template", template);
            spec["template"]["spec"]["restartPolicy"] = "OnFailure".into();
            if mode == "global-job" {
                self.note(
                    name,
                    "mode global-job has no equivalent, because a Kubernetes Job can't run once on every node",
                );
            }
            self.objects.push(json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec }));
            return Ok(());
        }
        let mut spec = json!({});
        let global = mode == "global";
        if !global {
            spec["replicas"] = deploy["replicas"].as_u64().unwrap_or(1).into();
        }
        spec["selector"] = json!({ "matchLabels": label });
        set(
            &mut spec,
            if global { "updateStrategy" } else { "strategy" },
            self.update(name, &deploy["update_config"])?,
        );
        spec["template"] = template;
        let kind = if global { "DaemonSet" } else { "Deployment" };
        self.objects.push(json!({ "apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec }));
        self.objects.push(endpoint(&object_name, service));
        Ok(())
    }

    fn update(&mut self, name: &str, config: &Value) -> Result<Value, ExportError> {
        if matches!(config["failure_action"].as_str(), Some("rollback")) {
            self.note(
                name,
                "a Deployment never rolls back automatically; after a bad release, run `kubectl rollout undo`",
            );
        }
        if time(config, "delay")?.is_some_and(|delay| !delay.is_zero()) {
            self.note(name, "update_config.delay has no equivalent; the closest Kubernetes setting is minReadySeconds");
        }
        let batch_size = match config["parallelism"].as_u64().unwrap_or(1) {
            0 => json!("100%"),
            count => count.into(),
        };
        let (surge, unavailable) =
            if config["order"] == "start-first" { (batch_size, 0.into()) } else { (0.into(), batch_size) };
        Ok(json!({ "type": "RollingUpdate", "rollingUpdate": { "maxSurge": surge, "maxUnavailable": unavailable } }))
    }

    fn pod(&mut self, name: &str, object_name: &str, service: &Value) -> Result<Value, ExportError> {
        let mut container = json!({ "name": object_name, "image": service["image"] });
        // Compose's `entrypoint` and `command` are `command` and `args` in Kubernetes.
        set(&mut container, "command", service["entrypoint"].clone());
        set(&mut container, "args", service["command"].clone());
        set(&mut container, "workingDir", service["working_dir"].clone());
        let variables = service["environment"].as_object().into_iter().flatten();
        let mut env = Vec::new();
        for (key, value) in variables {
            let value = value.as_str().unwrap_or_default();
            if value.contains("{{") {
                self.note(
                    name,
                    &format!(
                        "the variable {key} uses a Swarm template, which Kubernetes doesn't expand; \
                         the Kubernetes downward API provides some of the same values"
                    ),
                );
            }
            env.push(json!({ "name": key, "value": value }));
        }
        set(&mut container, "env", env.into());
        let ports = list(service, "ports").map(|port| {
            let protocol = port["protocol"].as_str().unwrap_or("tcp").to_uppercase();
            let mut container_port = json!({ "containerPort": port["target"], "protocol": protocol });
            if port["mode"] == "host" {
                set(&mut container_port, "hostPort", port["published"].clone());
            }
            container_port
        });
        set(&mut container, "ports", ports.collect());
        set(&mut container, "resources", resources(&service["deploy"]["resources"]));
        if let Some(probe) = probe(&service["healthcheck"])? {
            let mut liveness = probe.clone();
            set(&mut liveness, "initialDelaySeconds", seconds(&service["healthcheck"], "start_period")?);
            container["readinessProbe"] = probe;
            container["livenessProbe"] = liveness;
        }
        set(&mut container, "securityContext", self.security(name, service));
        let (mounts, volumes) = self.mounts(name, service);
        set(&mut container, "volumeMounts", mounts.into());
        let mut pod = json!({ "containers": [container] });
        set(&mut pod, "volumes", volumes.into());
        set(&mut pod, "hostname", service["hostname"].clone());
        let grace = time(service, "stop_grace_period")?
            .map_or(DEFAULT_GRACE_SECONDS, |grace| grace.as_secs_f64().ceil() as u64);
        pod["terminationGracePeriodSeconds"] = grace.into();
        self.placement(name, object_name, &service["deploy"]["placement"], &mut pod);
        for (field, message) in [
            ("stop_signal", "stop_signal was not converted; set STOPSIGNAL in the image instead"),
            ("logging", "logging was not converted, because Kubernetes configures logging for the whole cluster"),
            ("extra_hosts", "extra_hosts was not converted; use hostAliases instead"),
            ("ulimits", "ulimits was not converted; in Kubernetes, ulimits can only be set on the node"),
            ("sysctls", "sysctls was not converted; use securityContext.sysctls, and allow the sysctls on the node"),
        ] {
            if !service[field].is_null() {
                self.note(name, message);
            }
        }
        Ok(pod)
    }

    fn security(&mut self, name: &str, service: &Value) -> Value {
        let mut security = json!({});
        if let Some(user) = service["user"].as_str() {
            let (user, group) = user.split_once(':').map_or((user, None), |(user, group)| (user, Some(group)));
            match user.parse::<u32>() {
                Ok(number) => security["runAsUser"] = number.into(),
                Err(_) => self.note(name, "`user` was not converted; runAsUser needs a numeric ID, not a name"),
            }
            if let Some(group) = group.and_then(|group| group.parse::<u32>().ok()) {
                security["runAsGroup"] = group.into();
            }
        }
        if service["read_only"] == true {
            security["readOnlyRootFilesystem"] = true.into();
        }
        let mut capabilities = json!({});
        set(&mut capabilities, "add", strings(service, "cap_add").into());
        set(&mut capabilities, "drop", strings(service, "cap_drop").into());
        set(&mut security, "capabilities", capabilities);
        security
    }

    /// Returns the container's volume mounts and the pod's volumes.
    fn mounts(&mut self, name: &str, service: &Value) -> (Vec<Value>, Vec<Value>) {
        let (mut mounts, mut volumes) = (Vec::new(), Vec::new());
        for (number, mount) in list(service, "volumes").enumerate() {
            let source = mount["source"].as_str().unwrap_or_default();
            let volume = format!("volume-{}", number + 1);
            let volume_source = match mount["type"].as_str().unwrap_or("volume") {
                "bind" => json!({ "hostPath": { "path": source } }),
                "tmpfs" => json!({ "emptyDir": { "medium": "Memory" } }),
                _ if source.is_empty() => json!({ "emptyDir": {} }),
                _ => json!({ "persistentVolumeClaim": { "claimName": kubernetes_name(source) } }),
            };
            let replicas = service["deploy"]["replicas"].as_u64().unwrap_or(1);
            if volume_source["persistentVolumeClaim"].is_object() && replicas > 1 {
                self.note(
                    name,
                    "all replicas share one volume in these manifests; \
                     use a StatefulSet to give each replica its own volume",
                );
            }
            let mut volume_mount = json!({ "name": volume, "mountPath": mount["target"] });
            if mount["read_only"] == true {
                volume_mount["readOnly"] = true.into();
            }
            mounts.push(volume_mount);
            volumes.push(with_name(&volume, volume_source));
        }
        for (kind, folder) in [("configs", "/"), ("secrets", "/run/secrets/")] {
            for reference in list(service, kind) {
                let source = reference["source"].as_str().unwrap_or_default();
                let target = reference["target"].as_str().filter(|target| !target.is_empty()).unwrap_or(source);
                let target = if target.starts_with('/') { target.to_owned() } else { format!("{folder}{target}") };
                let (object_name, volume) =
                    (kubernetes_name(source), format!("{}-{}", kind.trim_end_matches('s'), kubernetes_name(source)));
                let volume_source = match kind {
                    "configs" => json!({ "configMap": { "name": object_name } }),
                    _ => json!({ "secret": { "secretName": object_name } }),
                };
                // Mount only the file, because mounting a whole directory would hide the image's other files in that
                // directory.
                let file = if kind == "configs" { source.to_owned() } else { object_name };
                mounts.push(json!({ "name": volume, "mountPath": target, "subPath": file, "readOnly": true }));
                volumes.push(with_name(&volume, volume_source));
            }
        }
        (mounts, volumes)
    }

    fn placement(&mut self, name: &str, object_name: &str, placement: &Value, pod: &mut Value) {
        let mut rules = Vec::new();
        for constraint in strings(placement, "constraints") {
            let split = constraint.split_once("==").map(|(key, value)| (key, "In", value));
            let split = split.or_else(|| constraint.split_once("!=").map(|(key, value)| (key, "NotIn", value)));
            let Some((key, operator, value)) = split else { continue };
            let (key, value) = (key.trim(), value.trim());
            let label = key.strip_prefix("node.labels.").or_else(|| key.strip_prefix("engine.labels."));
            rules.push(match (key, label) {
                ("node.role", _) => {
                    let managers = (value == "manager") == (operator == "In");
                    if managers {
                        pod["tolerations"] =
                            json!([{ "key": "node-role.kubernetes.io/control-plane", "operator": "Exists" }]);
                    }
                    let operator = if managers { "Exists" } else { "DoesNotExist" };
                    json!({ "key": "node-role.kubernetes.io/control-plane", "operator": operator })
                }
                ("node.hostname", _) => {
                    json!({ "key": "kubernetes.io/hostname", "operator": operator, "values": [value] })
                }
                (_, Some(label)) => json!({ "key": label, "operator": operator, "values": [value] }),
                _ => {
                    self.note(name, &format!("the placement constraint {constraint} has no equivalent in Kubernetes"));
                    continue;
                }
            });
        }
        if !rules.is_empty() {
            let terms = json!({ "nodeSelectorTerms": [{ "matchExpressions": rules }] });
            pod["affinity"] = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": terms } });
        }
        let spread = list(placement, "preferences").filter_map(|preference| {
            let label = preference["spread"].as_str()?.trim_start_matches("node.labels.").to_owned();
            Some(json!({ "maxSkew": 1, "topologyKey": label, "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": { "matchLabels": { "app": object_name } } }))
        });
        set(pod, "topologySpreadConstraints", spread.collect());
        if !placement["max_replicas_per_node"].is_null() {
            self.note(
                name,
                "max_replicas_per_node has no equivalent; \
                 podAntiAffinity can only enforce a limit of one replica per node",
            );
        }
    }
}

fn with_name(name: &str, volume_source: Value) -> Value {
    let mut volume = Map::from_iter([("name".to_owned(), Value::from(name))]);
    volume.extend(volume_source.as_object().cloned().unwrap_or_default());
    volume.into()
}

/// Returns the Service for a workload. Without published ports it is headless, so its name resolves to all replicas.
fn endpoint(object_name: &str, service: &Value) -> Value {
    let ports = list(service, "ports").filter(|port| port["mode"] != "host" && !port["published"].is_null());
    let ports: Vec<Value> = ports
        .map(|port| {
            let protocol = port["protocol"].as_str().unwrap_or("tcp");
            json!({ "name": format!("{protocol}-{}", port["published"]), "protocol": protocol.to_uppercase(),
                "port": port["published"], "targetPort": port["target"] })
        })
        .collect();
    let mut spec = json!({ "selector": { "app": object_name } });
    match ports.is_empty() {
        true => spec["clusterIP"] = "None".into(),
        false => {
            spec["type"] = "LoadBalancer".into();
            spec["ports"] = ports.into();
        }
    }
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": object_name }, "spec": spec })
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

fn probe(check: &Value) -> Result<Option<Value>, ExportError> {
    let test = strings(check, "test");
    let command = match test.split_first() {
        Some((first, rest)) if first == "CMD" => rest.to_vec(),
        Some((first, rest)) if first == "CMD-SHELL" => {
            ["/bin/sh", "-c"].into_iter().map(str::to_owned).chain(rest.iter().cloned()).collect()
        }
        _ => return Ok(None),
    };
    let mut probe = json!({ "exec": { "command": command } });
    set(&mut probe, "periodSeconds", seconds(check, "interval")?);
    set(&mut probe, "timeoutSeconds", seconds(check, "timeout")?);
    set(&mut probe, "failureThreshold", check["retries"].clone());
    Ok(Some(probe))
}
