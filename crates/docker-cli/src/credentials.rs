//! Reads and edits the registry credentials in Docker's `config.json`, and encodes them as request headers.
//!
//! This module does no I/O. Credential helpers (`credsStore`, `credHelpers`) are not supported.

use crate::spec::json::{base64, from_base64, object_mut, text};
use image_reference::ImageReference;
use serde::Serialize;
use serde_json::{Value, json};

/// The key for Docker Hub in `config.json`.
pub const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// Returns the key under which `config.json` stores the credentials for an image's registry.
pub fn registry(image: &ImageReference) -> &str {
    if image.domain == "docker.io" { DOCKER_HUB } else { &image.domain }
}

/// Adds or replaces the credentials for a registry, leaving the other settings unchanged.
pub fn with(mut settings: Value, registry: &str, user: &str, password: &str) -> Value {
    if !settings.is_object() {
        settings = json!({});
    }
    let auths = settings.get_mut("auths").filter(|auths| auths.is_object());
    match auths {
        Some(auths) => auths[registry] = entry(user, password),
        None => settings["auths"] = json!({ registry: entry(user, password) }),
    }
    settings
}

fn entry(user: &str, password: &str) -> Value {
    json!({ "auth": base64(format!("{user}:{password}").as_bytes()) })
}

/// Removes the credentials for a registry. Returns `None` if there were none.
pub fn without(mut settings: Value, registry: &str) -> Option<Value> {
    object_mut(settings.get_mut("auths")?).shift_remove(registry)?;
    Some(settings)
}

/// Returns the value of the `X-Registry-Auth` header for a registry. If no credentials are stored for the registry, the
/// value is an encoded empty JSON object.
pub fn header(settings: &Value, registry: &str) -> String {
    encoded(&login(settings, registry))
}

/// Returns the value of the `X-Registry-Config` header, which holds the credentials for all registries. The CLI sends
/// this header when a request may make the engine pull several images.
pub fn headers(settings: &Value) -> String {
    let registries = settings.get("auths").and_then(Value::as_object).into_iter().flat_map(|auths| auths.keys());
    encoded(&Value::Object(registries.map(|registry| (registry.clone(), login(settings, registry))).collect()))
}

fn login(settings: &Value, registry: &str) -> Value {
    let auths = settings.get("auths").and_then(Value::as_object);
    let found = auths.and_then(|auths| {
        // Older `config.json` files use registry URLs as keys instead of host names.
        auths
            .get(registry)
            .or_else(|| auths.iter().find(|(key, _)| host(key) == host(registry)).map(|(_, entry)| entry))
    });
    let mut login = json!({});
    if let Some(entry) = found {
        let pair = from_base64(text(entry, "auth")).and_then(|pair| String::from_utf8(pair).ok()).unwrap_or_default();
        if let Some((user, password)) = pair.split_once(':') {
            login = json!({ "username": user, "password": password.trim_matches('\0') });
        }
        for token in ["identitytoken", "registrytoken"] {
            if !text(entry, token).is_empty() {
                login[token] = entry[token].clone();
            }
        }
        login["serveraddress"] = registry.into();
    }
    login
}

/// Encodes credentials as a header value.
pub fn encoded(login: &Value) -> String {
    // Docker expects URL-safe base64 with padding.
    base64(login.to_string().as_bytes()).replace('+', "-").replace('/', "_")
}

fn host(address: &str) -> &str {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    address.split('/').next().unwrap_or(address)
}

/// Serializes `config.json`, indented with tabs as Docker does.
pub fn to_text(settings: &Value) -> String {
    let mut out = Vec::new();
    let indented = serde_json::ser::PrettyFormatter::with_indent(b"\t");
    match settings.serialize(&mut serde_json::Serializer::with_formatter(&mut out, indented)) {
        Ok(()) => String::from_utf8_lossy(&out).into_owned(),
        Err(_) => settings.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_keyed_by_registry_and_other_settings_are_kept() {
        let settings = with(json!({ "psFormat": "x" }), "reg:5000", "ann", "a:b");
        assert_eq!(settings, json!({ "psFormat": "x", "auths": { "reg:5000": { "auth": "YW5uOmE6Yg==" } } }));
        let login = json!({ "username": "ann", "password": "a:b", "serveraddress": "reg:5000" });
        assert_eq!(header(&settings, "reg:5000"), encoded(&login));
        assert_eq!(header(&settings, "reg:5001"), "e30=");
        let old = json!({ "auths": { "https://reg:5000/v1/": { "auth": "YW5uOmE6Yg==" } } });
        assert_eq!(header(&old, "reg:5000"), encoded(&login));
        assert_eq!(without(settings.clone(), "reg:5001"), None);
        assert_eq!(without(settings, "reg:5000"), Some(json!({ "psFormat": "x", "auths": {} })));
    }

    #[test]
    fn a_malformed_config_has_no_credentials() {
        for settings in [Value::Null, json!([]), json!({ "auths": 1 }), json!({ "auths": { "r": { "auth": "%" } } })] {
            assert!(matches!(header(&settings, "q").as_str(), "e30="), "{settings}");
            assert!(with(settings, "r", "a", "b")["auths"]["r"]["auth"].is_string());
        }
    }
}
