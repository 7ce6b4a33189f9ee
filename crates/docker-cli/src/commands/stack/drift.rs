//! Finds what `docker stack deploy` would change in the way that a stack's services run. It only reads.
//!
//! Labels and update settings aren't compared, because no task depends on them.

use serde_json::{Value, json};

use super::{deploy, list_in_stack};
use crate::client::path;
use crate::compose::objects;
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::{at, text};
use image_reference::familiar;

/// What a spec is made of, each with its place. The container's other settings are compared one by one.
const PARTS: [(&str, &str); 7] = [
    ("Mode", "Mode"),
    ("Endpoint", "EndpointSpec"),
    ("Networks", "TaskTemplate.Networks"),
    ("Placement", "TaskTemplate.Placement"),
    ("Resources", "TaskTemplate.Resources"),
    ("RestartPolicy", "TaskTemplate.RestartPolicy"),
    ("LogDriver", "TaskTemplate.LogDriver"),
];
/// The fields that say nothing about how a task runs, or that the engine fills in.
const IGNORED: [&str; 5] = ["Labels", "Platforms", "Isolation", "SecretID", "ConfigID"];
/// The lists whose order matters.
const ORDERED: [&str; 5] = ["Command", "Args", "Test", "Preferences", "Nameservers"];

/// Prints a line such as `shop_web: Env` for each difference between a stack and its file.
pub(crate) async fn print(context: &Context, file_name: &str, stack: &str) -> Result {
    let file = deploy::load(context, &[file_name.to_owned()]).await?;

    // Docker refuses to change a config's content, and then deploys nothing.
    for (name, wanted) in objects::content_specs(stack, &file.configs, |path| super::read_file(context, path))? {
        let known = context.client.get(&path("/configs", &name, "")).await?;
        if text(&known, "Spec.Data") != text(&wanted, "Data") {
            context.line(format_args!("{name}: Data"));
        }
    }

    let services = list_in_stack(context, stack, "/services").await?;
    let networks = context.client.get("/networks").await?;
    for name in file.services.keys() {
        let wanted = deploy::service_spec(context, stack, name, &file).await;
        let wanted = wanted.map_err(|error| CliError::new(format!("service {name}: {error}")))?;

        let full_name = text(&wanted, "Name");
        match services.iter().find(|service| text(service, "Spec.Name") == full_name) {
            Some(known) => {
                for part in differences(&wanted, &known["Spec"], &networks) {
                    context.line(format_args!("{full_name}: {part}"));
                }
            }
            None => context.line(format_args!("{full_name}: not deployed")),
        }
    }
    Ok(())
}

/// Returns the names of the settings in which two specs differ. `networks` is the swarm's list, because a spec may refer to
/// one by name or by ID.
fn differences(wanted: &Value, known: &Value, networks: &Value) -> Vec<String> {
    let [wanted, known] = [wanted, known].map(|spec| settings(spec, networks));
    let keys = [&wanted, &known].into_iter().filter_map(Value::as_object).flat_map(|settings| settings.keys());

    let mut differing: Vec<String> = keys.filter(|key| wanted[*key] != known[*key]).cloned().collect();
    differing.sort();
    differing.dedup();
    differing
}

fn settings(spec: &Value, networks: &Value) -> Value {
    let mut settings = at(spec, "TaskTemplate.ContainerSpec").cloned().unwrap_or(json!({}));
    for (name, place) in PARTS {
        settings[name] = at(spec, place).cloned().unwrap_or_default();
    }
    // An empty object is the whole setting here, and mustn't be dropped with the other empty ones.
    settings["IsGlobal"] = spec["Mode"]["Global"].is_object().into();
    if spec["Mode"]["Replicated"].is_object() {
        settings["Mode"] = spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1).into();
    }

    let image = text(&settings, "Image").split('@').next().unwrap_or_default();
    settings["Image"] = familiar(image).trim_end_matches(":latest").into();
    for attachment in settings["Networks"].as_array_mut().into_iter().flatten() {
        let network = networks.as_array().into_iter().flatten().find(|network| network["Id"] == attachment["Target"]);
        attachment["Target"] = network.map_or(&attachment["Target"], |network| &network["Name"]).clone();
    }
    normalized("", settings).unwrap_or_default()
}

/// Returns the value of the field `key` in a form that equivalent specs share, or `None` if it's the default.
fn normalized(key: &str, value: Value) -> Option<Value> {
    let value = match value {
        Value::Object(fields) => {
            let kept = fields.into_iter().filter(|(name, _)| !IGNORED.contains(&name.as_str()));
            Value::Object(kept.filter_map(|(name, field)| Some((name.clone(), normalized(&name, field)?))).collect())
        }
        Value::Array(items) if ORDERED.contains(&key) => Value::Array(items),
        Value::Array(items) => {
            let mut items: Vec<Value> = items.into_iter().filter_map(|item| normalized(key, item)).collect();
            items.sort_by_cached_key(Value::to_string);
            Value::Array(items)
        }
        Value::String(constraint) if key == "Constraints" => constraint.replace(' ', "").into(),
        other => other,
    };
    (!is_default(key, &value)).then_some(value)
}

fn is_default(key: &str, value: &Value) -> bool {
    const SECOND: u64 = 1_000_000_000;
    let defaults = [
        ("Condition", json!("any")),
        ("Delay", json!(5 * SECOND)),
        ("StopGracePeriod", json!(10 * SECOND)),
        ("Mode", json!("vip")),
        ("Protocol", json!("tcp")),
        ("PublishMode", json!("ingress")),
    ];
    let empty = [Value::Null, json!(""), json!(0), json!(false), json!([]), json!({})];
    empty.contains(value) || defaults.iter().any(|(name, default)| *name == key && default == value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(container: Value) -> Value {
        json!({ "Mode": { "Replicated": {} }, "TaskTemplate": { "ContainerSpec": container } })
    }

    #[test]
    fn equivalent_specs_do_not_differ() {
        let mut wanted = spec(json!({ "Image": "tea", "Env": ["A=1", "B=2"], "Labels": { "a": "b" } }));
        wanted["TaskTemplate"]["Networks"] = json!([{ "Target": "back" }]);
        wanted["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role == worker"] });

        let mut known = spec(json!({ "Image": "tea:latest@sha256:1", "Env": ["B=2", "A=1"], "Init": false }));
        known["Mode"]["Replicated"]["Replicas"] = 1.into();
        known["EndpointSpec"] = json!({ "Mode": "vip" });
        known["TaskTemplate"]["Networks"] = json!([{ "Target": "n1" }]);
        known["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role==worker"] });

        assert_eq!(differences(&wanted, &known, &json!([{ "Id": "n1", "Name": "back" }])), [""; 0]);
    }

    #[test]
    fn each_setting_that_differs_is_named() {
        let wanted = spec(json!({ "Image": "tea:1", "Args": ["a", "b"], "ReadOnly": true }));
        let mut known = spec(json!({ "Image": "tea:2", "Args": ["b", "a"], "Env": ["A=1"] }));
        known["Mode"]["Replicated"]["Replicas"] = 0.into();

        assert_eq!(differences(&wanted, &known, &Value::Null), ["Args", "Env", "Image", "Mode", "ReadOnly"]);
    }
}
