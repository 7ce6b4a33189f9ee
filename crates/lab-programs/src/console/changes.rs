//! Translates the changes that a user can make in the web console into Docker API requests, without I/O.
//!
//! Each update request includes the version of the object that was displayed to the user. The managers reject the
//! update if the object has changed since that version.

use serde::Deserialize;
use serde_json::{Value, json};

/// A change that the user requested in the web console.
#[derive(Debug, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase", deny_unknown_fields)]
pub enum Change {
    Create { name: String, image: String, replicas: u64, port: Option<(u16, u16)> },
    Scale { service: String, version: u64, replicas: u64 },
    Update { service: String, version: u64, image: String },
    Rollback { service: String, version: u64 },
    Remove { service: String },
    Node { node: String, version: u64, availability: Availability },
}

/// The availability of a node for scheduling.
#[derive(Debug, Clone, Copy, Deserialize, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    Active,
    Pause,
    Drain,
}

/// A Docker API request.
#[derive(Debug, PartialEq, Eq)]
pub struct Request {
    pub method: &'static str,
    pub target: String,
    pub body: Value,
}

/// The reason a change doesn't apply to a service.
#[derive(Debug, thiserror::Error)]
pub enum Inapplicable {
    #[error("only replicated services can be scaled")]
    NotReplicated,
    #[error("this service has no image")]
    NoImage,
}

impl Change {
    /// Returns the API path of the object that must be fetched before applying this change, if any.
    pub fn reads(&self) -> Option<String> {
        match self {
            Self::Create { .. } | Self::Remove { .. } => None,
            Self::Scale { service, .. } | Self::Update { service, .. } | Self::Rollback { service, .. } => {
                Some(format!("/services/{}", id(service)))
            }
            Self::Node { node, .. } => Some(format!("/nodes/{}", id(node))),
        }
    }

    /// Returns the image that this change sets, if any.
    pub fn image(&mut self) -> Option<&mut String> {
        match self {
            Self::Create { image, .. } | Self::Update { image, .. } => Some(image),
            _ => None,
        }
    }

    /// Builds the API request, given the `current` state of the service or node. Fails if the change can't be applied
    /// to that object.
    pub fn request(self, current: &Value) -> Result<Request, Inapplicable> {
        let mut spec = current["Spec"].clone();

        Ok(match self {
            Self::Create { name, image, replicas, port } => {
                let ports =
                    port.map(|(published, target)| json!([{ "PublishedPort": published, "TargetPort": target }]));
                let body = json!({
                    "Name": name, "TaskTemplate": { "ContainerSpec": { "Image": image.trim() } },
                    "Mode": { "Replicated": { "Replicas": replicas } }, "EndpointSpec": { "Ports": ports },
                });
                Request { method: "POST", target: "/services/create".to_owned(), body }
            }
            Self::Scale { service, version, replicas } => {
                let replicated = spec.pointer_mut("/Mode/Replicated").ok_or(Inapplicable::NotReplicated)?;
                *replicated = json!({ "Replicas": replicas });
                update(&service, version, "", spec)
            }
            Self::Update { service, version, image } => {
                let field = spec.pointer_mut("/TaskTemplate/ContainerSpec/Image").ok_or(Inapplicable::NoImage)?;
                *field = json!(image.trim());
                update(&service, version, "", spec)
            }
            // For a rollback, the managers ignore the spec in the request and use the previous spec that they have
            // stored.
            Self::Rollback { service, version } => update(&service, version, "&rollback=previous", spec),
            Self::Remove { service } => {
                Request { method: "DELETE", target: format!("/services/{}", id(&service)), body: Value::Null }
            }
            Self::Node { node, version, availability } => {
                spec["Availability"] = json!(availability);
                let target = format!("/nodes/{}/update?version={version}", id(&node));
                Request { method: "POST", target, body: spec }
            }
        })
    }
}

/// Builds the request that replaces a service's spec.
fn update(service: &str, version: u64, extra_query: &str, spec: Value) -> Request {
    let target = format!("/services/{}/update?version={version}{extra_query}", id(service));
    Request { method: "POST", target, body: spec }
}

/// Removes non-alphanumeric characters from an ID, so that it can't alter the request path.
pub fn id(id: &str) -> String {
    id.chars().filter(char::is_ascii_alphanumeric).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_change_preserves_the_rest_of_the_spec() {
        let current =
            json!({ "Spec": { "Name": "shop", "Mode": { "Replicated": { "Replicas": 1 } }, "Labels": { "a": "b" } } });
        let api_request = json!({ "do": "scale", "service": "s/../x", "version": 7, "replicas": 3 });
        let request = serde_json::from_value::<Change>(api_request).unwrap().request(&current).unwrap();
        assert_eq!(request.target, "/services/sx/update?version=7");
        assert_eq!(request.body["Mode"]["Replicated"]["Replicas"], 3);
        assert_eq!(request.body["Labels"], current["Spec"]["Labels"]);
        let global = json!({ "Spec": { "Mode": { "Global": {} } } });
        assert!(Change::Scale { service: "s".into(), version: 1, replicas: 2 }.request(&global).is_err());
    }

    #[test]
    fn unknown_changes_are_rejected() {
        assert!(serde_json::from_value::<Change>(json!({ "do": "exec", "service": "s" })).is_err());
        assert!(serde_json::from_value::<Change>(json!({ "do": "remove", "service": "s", "force": 1 })).is_err());
    }
}
