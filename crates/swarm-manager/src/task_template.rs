//! Expands per-task templates such as `{{.Node.Hostname}}`.
//!
//! Templates can appear in a service's environment, hostname and mounts, and in secrets and configs created with
//! `--template-driver golang`. Managers validate them by expanding them for a sample task, and nodes expand them for
//! their real tasks.

use std::sync::Arc;

use go_template::{Absent, Language, expand};
use serde_json::{Value, json};
use swarm_types::{Annotations, Config, ContainerSpec, Driver, Secret, Task};

/// The template name that appears in Docker's error messages.
const NAME: &str = "expansion";
/// The only template driver that Docker supports.
const DRIVER: &str = "golang";
/// The maximum size of a template's output, equal to the size limit for a config.
const MAX_CONTENT: usize = 1000 * 1024;

/// The data about a task that templates can access.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskContext {
    data: Value,
}

impl TaskContext {
    /// Creates the context for a task. `hostname` and `architecture` describe its node.
    pub fn of(task: &Task, hostname: &str, architecture: &str) -> Self {
        let node = task.node_id.map(|id| id.to_string()).unwrap_or_default();
        // Tasks of global services have no slot number, so use the node ID instead, as task names do.
        let slot = if task.slot == 0 { node.clone() } else { task.slot.to_string() };

        let data = json!({
            "Service": {
                "ID": task.service_id.map(|id| id.to_string()).unwrap_or_default(),
                "Name": task.service_annotations.name,
                "Labels": task.service_annotations.labels,
            },
            "Node": {
                "ID": node,
                "Hostname": hostname,
                "Platform": {"Architecture": architecture, "OS": "linux"},
            },
            "Task": {"ID": task.id.to_string(), "Name": task.name(), "Slot": slot},
        });
        Self { data }
    }

    /// Creates the context for a sample task of a service, for use in validation.
    pub fn sample(service: &Annotations) -> Self {
        let data = json!({
            "Service": {"ID": "serviceid", "Name": service.name, "Labels": service.labels},
            "Node": {
                "ID": "nodeid",
                "Hostname": "hostname",
                "Platform": {"Architecture": "x86_64", "OS": "linux"},
            },
            "Task": {"ID": "taskid", "Name": format!("{}.1.taskid", service.name), "Slot": "1"},
        });
        Self { data }
    }

    /// Returns the value of `.Task.Slot`.
    pub fn slot(&self) -> &str {
        self.data["Task"]["Slot"].as_str().unwrap_or_default()
    }

    /// Expands the templates in a string from a service spec.
    ///
    /// # Errors
    /// Returns Docker's error message if a template can't be expanded.
    pub fn expand(&self, text: &str) -> Result<String, String> {
        // Most strings contain no template, so skip the parser.
        if !text.contains("{{") {
            return Ok(text.to_owned());
        }
        let language = Language {
            name: NAME,
            docker: false,
            functions: &[("join", None)],
            call: &|_, texts| join(texts).map_err(|error| error.to_string()),
        };
        expand(text, &self.data, Absent::Fails(absent_in_spec), &language)
    }

    /// Expands the templates in the value of a `NAME=VALUE` environment variable. The name isn't expanded.
    ///
    /// # Errors
    /// Fails like [`expand`](Self::expand). Column numbers are relative to the value.
    pub fn expand_variable(&self, entry: &str) -> Result<String, String> {
        match entry.split_once('=') {
            Some((name, value)) => Ok(format!("{name}={}", self.expand(value)?)),
            None => Ok(entry.to_owned()),
        }
    }

    /// Expands a templated secret or config for this task. The template functions `env`, `secret` and `config` look up
    /// the task's environment variables, secrets and configs by the names that they have inside the container.
    ///
    /// # Errors
    /// Returns Docker's error message if a template can't be expanded. Also fails if the content isn't UTF-8 or expands
    /// to more than 1000 KiB.
    pub fn content(
        &self,
        content: &[u8],
        driver: &Driver,
        spec: &ContainerSpec,
        secrets: &[Arc<Secret>],
        configs: &[Arc<Config>],
    ) -> Result<Vec<u8>, String> {
        if driver.name != DRIVER {
            return Err("unrecognized template type".into());
        }
        let text = std::str::from_utf8(content).map_err(|_| "a template must be UTF-8 text".to_owned())?;

        let language = Language {
            name: NAME,
            docker: false,
            // Each function with its number of arguments, or `None` if it takes any number.
            functions: &[("join", None), ("env", Some(1)), ("secret", Some(1)), ("config", Some(1))],
            call: &|name, texts| call_function(name, texts, spec, secrets, configs).map_err(|error| error.to_string()),
        };

        let out = expand(text, &self.data, Absent::Fails(absent_in_content), &language)?;
        if out.len() > MAX_CONTENT {
            return Err(format!("the template expands to more than {MAX_CONTENT} bytes"));
        }
        Ok(out.into_bytes())
    }
}

/// The reason that a template function failed.
#[derive(Debug, thiserror::Error)]
enum FunctionError {
    #[error("missing separator argument")]
    NoSeparator,
    #[error("secret target {0} not found")]
    UnknownSecret(String),
    #[error("config target {0} not found")]
    UnknownConfig(String),
    #[error("{target} is not UTF-8 text")]
    NotText { target: String, source: std::str::Utf8Error },
}

/// Calls one of the functions that templated secrets and configs can use.
fn call_function(
    name: &str,
    arguments: &[&str],
    spec: &ContainerSpec,
    secrets: &[Arc<Secret>],
    configs: &[Arc<Config>],
) -> Result<String, FunctionError> {
    match (name, arguments) {
        ("env", [name]) => Ok(variable(spec, name)),
        ("secret", [target]) => secret(spec, secrets, target),
        ("config", [target]) => config(spec, configs, target),
        _ => join(arguments),
    }
}

/// Implements the template function `join SEPARATOR TEXT...`.
fn join(texts: &[&str]) -> Result<String, FunctionError> {
    match texts {
        [separator, rest @ ..] => Ok(rest.join(separator)),
        [] => Err(FunctionError::NoSeparator),
    }
}

/// Returns the value of an environment variable from the container spec. As in Docker, a missing variable yields an
/// empty string.
fn variable(spec: &ContainerSpec, name: &str) -> String {
    let mut pairs = spec.env.iter().filter_map(|entry| entry.split_once('='));
    pairs.find(|(key, _)| *key == name).map_or("", |(_, value)| value).to_owned()
}

fn secret(spec: &ContainerSpec, secrets: &[Arc<Secret>], target: &str) -> Result<String, FunctionError> {
    let unknown = || FunctionError::UnknownSecret(target.to_owned());
    let mut references = spec.secrets.iter();
    let reference = references.find(|reference| reference.target.name == target).ok_or_else(unknown)?;
    let found = secrets.iter().find(|secret| secret.id == reference.secret_id).ok_or_else(unknown)?;
    utf8(&found.spec.data.0, target)
}

fn config(spec: &ContainerSpec, configs: &[Arc<Config>], target: &str) -> Result<String, FunctionError> {
    let unknown = || FunctionError::UnknownConfig(target.to_owned());
    let reference = spec
        .configs
        .iter()
        .find(|reference| reference.target.as_ref().is_some_and(|file| file.name == target))
        .ok_or_else(unknown)?;
    let found = configs.iter().find(|config| config.id == reference.config_id).ok_or_else(unknown)?;
    utf8(&found.spec.data, target)
}

fn utf8(content: &[u8], target: &str) -> Result<String, FunctionError> {
    match std::str::from_utf8(content) {
        Ok(text) => Ok(text.to_owned()),
        Err(source) => Err(FunctionError::NotText { target: target.to_owned(), source }),
    }
}

fn absent_in_spec(parent: Option<&str>, field: &str) -> String {
    absent(parent.unwrap_or("*template.Context"), field)
}

fn absent_in_content(parent: Option<&str>, field: &str) -> String {
    absent(parent.unwrap_or("*template.PayloadContext"), field)
}

/// Returns Docker's error message for a template that refers to a nonexistent field. The message names the Go type in
/// which the field was looked up.
fn absent(parent: &str, field: &str) -> String {
    let kind = match parent {
        "Labels" => return format!("map has no entry for key {field:?}"),
        "Service" => "struct { ID string; Name string; Labels map[string]string }",
        "Node" => "struct { ID string; Hostname string; Platform template.Platform }",
        "Task" => "struct { ID string; Name string; Slot string }",
        "Platform" => "template.Platform",
        other => other,
    };
    format!("can't evaluate field {field} in type {kind}")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use swarm_types::{
        ConfigId, ConfigReference, ConfigSpec, FileTarget, Meta, SecretBytes, SecretId, SecretReference, SecretSpec,
    };

    fn context() -> TaskContext {
        TaskContext {
            data: json!({
                "Service": {"Labels": {"tier": "front", "a.b": "c"}},
                "Node": {"Hostname": "worker1", "Platform": {}},
                "Task": {"Slot": "3"},
            }),
        }
    }

    #[test]
    fn fields_and_labels_are_expanded() {
        let context = context();
        for (text, expanded) in [
            ("n={{.Node.Hostname}}-{{ .Task.Slot }}!", "n=worker1-3!"),
            ("{{.Service.Labels.tier}}{{index .Service.Labels \"a.b\"}}{{index .Service.Labels \"none\"}}", "frontc"),
            ("{{if eq .Node.Hostname \"worker1\"}}first{{else}}other{{end}}", "first"),
            ("{{join \"-\" .Node.Hostname .Task.Slot \"x\"}}", "worker1-3-x"),
            ("plain {text}", "plain {text}"),
        ] {
            assert_eq!(context.expand(text).unwrap(), expanded, "{text}");
        }
    }

    #[test]
    fn unknown_fields_and_functions_are_errors_with_a_position() {
        for (bad, expected) in [
            (
                "{{.Node.Nope}}",
                "template: expansion:1:7: executing \"expansion\" at <.Node.Nope>: can't evaluate field Nope in type struct { ID string; Hostname string; Platform template.Platform }",
            ),
            (
                "{{.Nope}}",
                "template: expansion:1:2: executing \"expansion\" at <.Nope>: can't evaluate field Nope in type *template.Context",
            ),
            (
                "{{.Service.Labels.x}}",
                "template: expansion:1:10: executing \"expansion\" at <.Service.Labels.x>: map has no entry for key \"x\"",
            ),
            ("{{.Task.Slot", "template: expansion:1: unclosed action"),
            ("{{json .Task}}", "template: expansion:1: function \"json\" not defined"),
            ("{{env \"X\"}}", "template: expansion:1: function \"env\" not defined"),
        ] {
            assert_eq!(context().expand(bad).unwrap_err(), expected, "{bad}");
        }
    }

    fn file(name: &str) -> FileTarget {
        FileTarget { name: name.into(), ..FileTarget::default() }
    }

    fn render(text: &str, driver: &str) -> Result<String, String> {
        let secret_id = SecretId::from_bits(1);
        let config_id = ConfigId::from_bits(2);
        let spec = ContainerSpec {
            env: vec!["FOO=bar=1".into(), "EMPTY".into()],
            secrets: vec![SecretReference { secret_id, secret_name: "pw".into(), target: file("key") }],
            configs: vec![ConfigReference { config_id, config_name: "c".into(), target: Some(file("/etc/app.conf")) }],
            ..ContainerSpec::default()
        };
        let secret = SecretSpec { data: SecretBytes(b"s3cret".to_vec()), ..SecretSpec::default() };
        let config = ConfigSpec { data: b"\xff".to_vec(), ..ConfigSpec::default() };
        let secrets = [Arc::new(Secret { id: secret_id, meta: Meta::default(), spec: secret })];
        let configs = [Arc::new(Config { id: config_id, meta: Meta::default(), spec: config })];
        let driver = Driver { name: driver.into(), ..Driver::default() };

        let bytes = context().content(text.as_bytes(), &driver, &spec, &secrets, &configs)?;
        String::from_utf8(bytes).map_err(|error| error.to_string())
    }

    #[test]
    fn content_templates_can_read_the_environment_and_secrets() {
        let text = "{{env \"FOO\"}}|{{env \"EMPTY\"}}|{{env \"NOPE\"}}|{{secret \"key\"}}|{{.Node.Hostname}}\n";
        assert_eq!(render(text, "golang").unwrap(), "bar=1|||s3cret|worker1\n");
        assert_eq!(render(text, "jinja").unwrap_err(), "unrecognized template type");

        for (bad, end) in [
            ("{{secret \"pw\"}}", "error calling secret: secret target pw not found"),
            ("{{config \"c\"}}", "error calling config: config target c not found"),
            ("{{config \"/etc/app.conf\"}}", "error calling config: /etc/app.conf is not UTF-8 text"),
            ("{{env 1}}", "template: expansion:1:6: executing \"expansion\" at <1>: expected string; found 1"),
            (
                "{{env}}",
                "template: expansion:1:2: executing \"expansion\" at <env>: wrong number of args for env: want 1 got 0",
            ),
            ("{{.Nope}}", "at <.Nope>: can't evaluate field Nope in type *template.PayloadContext"),
            ("{{.Node.Hostname.X}}", "at <.Node.Hostname.X>: can't evaluate field X in type string"),
            ("{{.Node.Platform.X}}", "can't evaluate field X in type template.Platform"),
        ] {
            let error = render(bad, "golang").unwrap_err();
            assert!(error.ends_with(end), "{bad}: {error}");
        }
    }
}
