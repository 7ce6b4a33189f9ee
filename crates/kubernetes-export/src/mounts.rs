//! Converts a service's volumes, tmpfs mounts, configs and secrets to a pod's volumes.

use docker_cli::spec::json::{set, strings, text};
use serde_json::{Map, Value, json};

use crate::names::{Kind, distinct};
use crate::{Export, list};

impl Export {
    /// Returns the container's volume mounts and the pod's volumes.
    pub(crate) fn mounts(&mut self, name: &str, service: &Value) -> (Vec<Value>, Vec<Value>) {
        // Each entry is a volume's name, its source, and the mount.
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
            wanted.push((format!("volume-{}", number + 1), self.source(name, service, mount), volume_mount));
        }
        for (number, entry) in strings(service, "tmpfs").iter().enumerate() {
            let (path, options) = entry.split_once(':').unwrap_or((entry, ""));
            if !options.is_empty() {
                self.note(name, &format!("the options of the tmpfs {path} were not converted"));
            }
            let source = json!({ "emptyDir": { "medium": "Memory" } });
            wanted.push((format!("tmpfs-{}", number + 1), source, json!({ "mountPath": path })));
        }
        wanted.extend(list(service, "configs").map(|reference| self.file(Kind::Config, reference)));
        wanted.extend(list(service, "secrets").map(|reference| self.file(Kind::Secret, reference)));

        let (mut mounts, mut volumes): (Vec<Value>, Vec<Value>) = Default::default();
        for (volume, source, mount) in wanted {
            if mounts.iter().any(|other| other["mountPath"] == mount["mountPath"]) {
                self.note(name, &format!("only the first mount at {} was converted", text(&mount, "mountPath")));
                continue;
            }
            // A pod that has the same claim in two volumes never starts.
            let claim = &source["persistentVolumeClaim"];
            let same = volumes.iter().find(|other| claim.is_object() && other["persistentVolumeClaim"] == *claim);
            let volume = same.map(|other| text(other, "name").to_owned()).unwrap_or_else(|| {
                let volume = distinct(&volume, |name| volumes.iter().any(|other| other["name"] == name));
                volumes.push(with_name(&volume, &source));
                volume
            });
            mounts.push(with_name(&volume, &mount));
        }
        (mounts, volumes)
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

    /// Returns the name of the volume for a config or secret, its source, and the mount.
    fn file(&mut self, kind: Kind, reference: &Value) -> (String, Value, Value) {
        let source = text(reference, "source");
        let object_name = self.names.get(kind, source);
        let (prefix, folder, key, field, mut volume) = match kind {
            Kind::Config => ("config", "/", source, "configMap", json!({ "name": object_name })),
            _ => ("secret", "/run/secrets/", &*object_name, "secret", json!({ "secretName": object_name })),
        };
        set(&mut volume, "defaultMode", reference["mode"].as_u64().map(|mode| mode & 0o777).into());
        let target = Some(text(reference, "target")).filter(|target| !target.is_empty()).unwrap_or(source);
        let target = if target.starts_with('/') { target.to_owned() } else { format!("{folder}{target}") };
        // Mount only the file, because mounting a directory would hide the image's other files in that directory.
        let mount = json!({ "mountPath": target, "subPath": key, "readOnly": true });
        (format!("{prefix}-{object_name}"), json!({ field: volume }), mount)
    }
}

fn with_name(name: &str, fields: &Value) -> Value {
    let mut named = Map::from_iter([("name".to_owned(), Value::from(name))]);
    named.extend(fields.as_object().cloned().unwrap_or_default());
    named.into()
}
