//! Converts Compose files to Kubernetes manifests.
//!
//! Each service becomes a Deployment, DaemonSet or Job, depending on its mode. A long-running service also gets a
//! headless Service of the same name, so that other pods reach all its ports as they do in a swarm, and a LoadBalancer
//! for its published ports. Every setting is either converted or listed in a comment at the top. Secrets are only
//! named, because their contents don't belong in a file that gets shared.
//!
//! The fields follow the Kubernetes API reference for `v1`, `apps/v1` and `batch/v1`.

use std::collections::BTreeSet;
use std::time::Duration;

use docker_cli::compose::File;
use docker_cli::spec::json::{base64, set};
use serde_json::{Map, Value, json};

use names::{Kind, Names};

mod error;
mod files;
mod mounts;
mod names;
mod pod;
mod services;
#[cfg(test)]
mod tests;
mod unconverted;

pub use error::ExportError;
pub use files::export;

/// The output of a conversion in progress.
#[derive(Debug, Default)]
struct Export {
    objects: Vec<Value>,
    names: Names,
    /// Notes about settings that have no equivalent or need a decision.
    notes: BTreeSet<String>,
}

/// Returns the manifests for all services, configs and volumes as multi-document YAML. `open` reads a config's file.
pub fn manifests(file: &File, open: &dyn Fn(&str) -> Result<Vec<u8>, ExportError>) -> Result<String, ExportError> {
    let mut export = Export::default();
    // Names that are already valid are assigned first, so that they never have to change.
    let mut services: Vec<&String> = file.services.keys().collect();
    services.sort_by_key(|name| !names::is_label(name));
    for name in services {
        export.names.get(Kind::Service, name);
    }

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
        export.secret(name, definition);
    }
    if file.networks.len() > 1 || file.networks.values().any(|network| network["internal"] == true) {
        export.notes.insert(
            "networks: in Kubernetes all pods can reach each other; to isolate them, write a NetworkPolicy".to_owned(),
        );
    }
    export.notes.extend(unconverted::notes(file));
    render(export)
}

/// Writes the notes as comments, followed by one YAML document for each object.
fn render(export: Export) -> Result<String, ExportError> {
    let mut text = String::new();
    for note in &export.notes {
        // A line break in a name or value would end the comment.
        let note = note.replace(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}'), " ");
        text.push_str(&format!("# {note}\n"));
    }

    for object in export.objects {
        let options = serde_saphyr::ser_options! { compact_list_indent: true, folded_wrap_chars: 100_000 };
        let yaml = serde_saphyr::to_string_with_options(&object, options)?;
        text.push_str(&format!("---\n{}\n", yaml.trim_end()));
    }
    Ok(text)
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
        let object_name = self.names.get(Kind::Config, name);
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

    fn secret(&mut self, name: &str, definition: &Value) {
        let object_name = self.names.get(Kind::Secret, name);
        let from = definition["file"].as_str().unwrap_or("...");
        self.notes.insert(format!(
            "secret {name}: create it with `kubectl create secret generic {object_name} \
            --from-file={object_name}={from}`"
        ));
    }

    fn volume(&mut self, name: &str, definition: &Value) {
        let object_name = self.names.get(Kind::Volume, name);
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

    /// Converts a service to a Job, or to a Deployment or DaemonSet with its Kubernetes Services.
    fn service(&mut self, name: &str, service: &Value) -> Result<(), ExportError> {
        if service["image"].as_str().is_none_or(str::is_empty) {
            return Err(ExportError::Compose(format!(
                "invalid image reference for service {name}: no image specified"
            )));
        }

        let object_name = self.names.get(Kind::Service, name);
        let deploy = &service["deploy"];
        let label = json!({ "app": object_name });
        let mode = deploy["mode"].as_str().unwrap_or("replicated");
        let mut template = json!({ "metadata": { "labels": label }, "spec": self.pod(name, &object_name, service)? });
        set(&mut template["metadata"], "annotations", self.annotations(name, &service["labels"]));
        let mut metadata = json!({ "name": object_name });
        set(&mut metadata, "annotations", self.annotations(name, &deploy["labels"]));

        if mode.ends_with("-job") {
            let spec = self.job(name, deploy, template);
            self.objects.push(json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec }));
            return Ok(());
        }

        self.note_restart_policy(name, &deploy["restart_policy"]);
        let spec = self.workload_spec(name, deploy, &label, template)?;
        let kind = if mode == "global" { "DaemonSet" } else { "Deployment" };
        self.objects.push(json!({ "apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec }));
        self.services(name, &object_name, service);
        Ok(())
    }

    /// Returns the spec of a Deployment or DaemonSet whose pods have `label`.
    fn workload_spec(
        &mut self,
        name: &str,
        deploy: &Value,
        label: &Value,
        template: Value,
    ) -> Result<Value, ExportError> {
        let mut spec = json!({});
        let global = deploy["mode"] == "global";
        if !global {
            spec["replicas"] = deploy["replicas"].as_u64().unwrap_or(1).into();
        }
        spec["selector"] = json!({ "matchLabels": label });
        let strategy_key = if global { "updateStrategy" } else { "strategy" };
        set(&mut spec, strategy_key, self.update(name, &deploy["update_config"])?);
        spec["template"] = template;
        Ok(spec)
    }

    fn note_restart_policy(&mut self, name: &str, policy: &Value) {
        let is_conditional = policy["condition"].as_str().is_some_and(|condition| condition != "any");
        let limits_attempts = !policy["max_attempts"].is_null();
        if is_conditional || limits_attempts {
            self.note(
                name,
                "deploy.restart_policy was not converted; Kubernetes always restarts a pod, except in a Job",
            );
        }
    }

    fn job(&mut self, name: &str, deploy: &Value, mut template: Value) -> Value {
        if deploy["mode"] == "global-job" {
            self.note(name, "mode global-job has no equivalent, because a Kubernetes Job can't run once on every node");
        }

        let mut spec = json!({});
        set(&mut spec, "completions", deploy["replicas"].clone());
        set(&mut spec, "parallelism", deploy["replicas"].clone());

        let policy = &deploy["restart_policy"];
        let never_restarts = policy["condition"] == "none";
        // To Docker, 0 attempts means no limit.
        let attempts = policy["max_attempts"].as_u64().filter(|attempts| *attempts > 0);
        if never_restarts {
            spec["backoffLimit"] = 0.into();
        } else if let Some(attempts) = attempts {
            spec["backoffLimit"] = attempts.into();
        }

        template["spec"]["restartPolicy"] = if never_restarts { "Never" } else { "OnFailure" }.into();
        spec["template"] = template;
        spec
    }

    /// Converts Docker labels to annotations, whose values, unlike those of Kubernetes labels, can be any text.
    fn annotations(&mut self, name: &str, labels: &Value) -> Value {
        let mut annotations = Map::new();
        for (key, value) in labels.as_object().into_iter().flatten() {
            if names::is_key(key) {
                annotations.insert(key.clone(), value.clone());
            } else {
                self.note(name, &format!("the label {key} was not converted; it isn't a valid annotation key"));
            }
        }
        annotations.into()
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
}
