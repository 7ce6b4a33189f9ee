//! Converts a service's volumes, tmpfs mounts, configs and secrets to a pod's volumes.

use docker_cli::spec::json::{set, strings, text};
use serde_json::{Map, Value, json};

use crate::names::{Kind, distinct};
use crate::{Export, list};

/// A mount, and the volume that it needs.
struct WantedMount {
    /// The volume's name, unless that is taken.
    volume: String,
    source: Value,
    mount: Value,
}

impl Export {
    /// Returns the container's volume mounts and the pod's volumes.
    pub(crate) fn mounts(&mut self, name: &str, service: &Value) -> (Vec<Value>, Vec<Value>) {
        let mut mounts: Vec<Value> = Vec::new();
        let mut volumes = Vec::new();
        for WantedMount { volume, source, mount } in self.wanted_mounts(name, service) {
            if mounts.iter().any(|other| other["mountPath"] == mount["mountPath"]) {
                self.note(name, &format!("only the first mount at {} was converted", text(&mount, "mountPath")));
                continue;
            }
            let volume = add_volume(&mut volumes, &volume, &source);
            mounts.push(with_name(&volume, &mount));
        }
        (mounts, volumes)
    }

    fn wanted_mounts(&mut self, name: &str, service: &Value) -> Vec<WantedMount> {
        let mut wanted = Vec::new();
        for (number, mount) in list(service, "volumes").enumerate() {
            let mut volume_mount = json!({ "mountPath": mount["target"] });
            set(&mut volume_mount, "subPath", mount["volume"]["subpath"].clone());
            set(&mut volume_mount, "readOnly", mount["read_only"].clone());
            match text(mount, "bind.propagation") {
                "slave" | "rslave" => volume_mount["mountPropagation"] = "HostToContainer".into(),
                "shared" | "rshared" => self.note(name, "shared propagation was not converted; it needs privileges"),
                _ => {}
            }
            let source = self.source(name, service, mount);
            wanted.push(WantedMount { volume: format!("volume-{}", number + 1), source, mount: volume_mount });
        }

        for (number, entry) in strings(service, "tmpfs").iter().enumerate() {
            let (path, options) = entry.split_once(':').unwrap_or((entry, ""));
            if !options.is_empty() {
                self.note(name, &format!("the options of the tmpfs {path} were not converted"));
            }
            let source = json!({ "emptyDir": { "medium": "Memory" } });
            let mount = json!({ "mountPath": path });
            wanted.push(WantedMount { volume: format!("tmpfs-{}", number + 1), source, mount });
        }

        wanted.extend(list(service, "configs").map(|reference| self.file(Kind::Config, reference)));
        wanted.extend(list(service, "secrets").map(|reference| self.file(Kind::Secret, reference)));
        wanted
    }

    fn source(&mut self, name: &str, service: &Value, mount: &Value) -> Value {
        let source = text(mount, "source");
        match text(mount, "type") {
            "bind" => json!({ "hostPath": { "path": source } }),
            "tmpfs" => {
                let mut directory = json!({ "medium": "Memory" });
                set(&mut directory, "sizeLimit", mount["tmpfs"]["size"].clone());
                json!({ "emptyDir": directory })
            }
            _ if source.is_empty() => json!({ "emptyDir": {} }),
            _ => {
                if service["deploy"]["replicas"].as_u64().unwrap_or(1) > 1 || service["deploy"]["mode"] == "global" {
                    self.note(
                        name,
                        "all replicas share one volume in these manifests; \
                         use a StatefulSet to give each replica its own volume",
                    );
                }
                json!({ "persistentVolumeClaim": { "claimName": self.names.get(Kind::Volume, source) } })
            }
        }
    }

    /// Returns the mount for a config or secret.
    fn file(&mut self, kind: Kind, reference: &Value) -> WantedMount {
        let source = text(reference, "source");
        let object_name = self.names.get(kind, source);

        let target = match text(reference, "target") {
            "" => source,
            target => target,
        };
        let mount_in = |folder: &str, key: &str| {
            let path = if target.starts_with('/') { target.to_owned() } else { format!("{folder}{target}") };
            // Mount only the file, because mounting a directory would hide the image's other files in that directory.
            json!({ "mountPath": path, "subPath": key, "readOnly": true })
        };
        let mode = reference["mode"].as_u64().map(|mode| mode & 0o777);

        if kind == Kind::Config {
            let mount = mount_in("/", source);
            let mut volume = json!({ "name": object_name });
            set(&mut volume, "defaultMode", mode.into());
            WantedMount { volume: format!("config-{object_name}"), source: json!({ "configMap": volume }), mount }
        } else {
            let mount = mount_in("/run/secrets/", &object_name);
            let mut volume = json!({ "secretName": object_name });
            set(&mut volume, "defaultMode", mode.into());
            WantedMount { volume: format!("secret-{object_name}"), source: json!({ "secret": volume }), mount }
        }
    }
}

/// Adds a volume to a pod, or finds the one with the same claim, and returns its name.
fn add_volume(volumes: &mut Vec<Value>, wanted_name: &str, source: &Value) -> String {
    // A pod that has the same claim in two volumes never starts.
    let claim = &source["persistentVolumeClaim"];
    if claim.is_object()
        && let Some(same) = volumes.iter().find(|other| other["persistentVolumeClaim"] == *claim)
    {
        return text(same, "name").to_owned();
    }

    let name = distinct(wanted_name, |name| volumes.iter().any(|other| other["name"] == name));
    volumes.push(with_name(&name, source));
    name
}

fn with_name(name: &str, fields: &Value) -> Value {
    let mut named = Map::from_iter([("name".to_owned(), Value::from(name))]);
    named.extend(fields.as_object().cloned().unwrap_or_default());
    named.into()
}
