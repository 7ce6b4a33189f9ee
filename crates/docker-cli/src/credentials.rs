//! Reads and edits the registry credentials in Docker's `config.json`, and encodes them as request headers.
//!
//! This module does no I/O. The caller runs credential helpers (`credsStore`, `credHelpers`).

use crate::spec::json::{base64, from_base64, object_mut, text};
use image_reference::ImageReference;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub use crate::compat::ask_helper;

/// The key for Docker Hub in `config.json`.
pub const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// Returns the key under which `config.json` stores the credentials for an image's registry.
pub fn registry(image: &ImageReference) -> &str {
    if image.domain == "docker.io" { DOCKER_HUB } else { &image.domain }
}

/// Runs `docker-credential-NAME ACTION` with the given input, and returns its output or its error message.
pub type RunHelper<'a> = &'a dyn Fn(&str, &str, &str) -> Result<String, String>;

/// The response of a credential helper that has nothing for a registry.
pub const NOT_FOUND: &str = "credentials not found in native keychain";

/// The failure of a credential helper. Their protocol marks missing credentials only by its message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HelperFailure {
    #[error("{NOT_FOUND}")]
    NotFound,
    #[error("its output isn't JSON")]
    NotJson(#[source] serde_json::Error),
    #[error("{0}")]
    Other(String),
}

impl From<String> for HelperFailure {
    fn from(message: String) -> Self {
        if message == NOT_FOUND { Self::NotFound } else { Self::Other(message) }
    }
}

/// Credentials couldn't be read from the helper `name`.
#[derive(Debug, thiserror::Error)]
#[error("error getting credentials from docker-credential-{name}: {source}")]
pub(crate) struct CredentialsError {
    name: String,
    source: HelperFailure,
}

/// Returns the name of the credential helper that keeps a registry's credentials, if there is one.
pub fn helper<'a>(settings: &'a Value, registry: &str) -> Option<&'a str> {
    let name = settings.get("credHelpers").and_then(|helpers| helpers.get(registry)).or(settings.get("credsStore"));
    name.and_then(Value::as_str).filter(|name| !name.is_empty())
}

/// Returns the settings with a registry's credentials filled in by its helper, if it has one.
///
/// # Errors
/// Fails if the helper can't be run or its response is invalid.
pub(crate) fn fill_from_helper(settings: Value, registry: &str, run: RunHelper<'_>) -> Result<Value, CredentialsError> {
    let Some(name) = helper(&settings, registry) else { return Ok(settings) };
    let failed = |source| CredentialsError { name: name.to_owned(), source };
    let response = match run(name, "get", registry).map_err(HelperFailure::from) {
        Ok(response) => response,
        Err(HelperFailure::NotFound) => return Ok(with_entry(settings, registry, json!({}))),
        Err(failure) => return Err(failed(failure)),
    };

    let found: Value = serde_json::from_str(&response).map_err(|error| failed(HelperFailure::NotJson(error)))?;
    Ok(match (text(&found, "Username"), text(&found, "Secret")) {
        ("<token>", token) => with_entry(settings, registry, json!({ "identitytoken": token })),
        (user, password) => with(settings, registry, user, password),
    })
}

/// Returns the registries for which the settings or a helper may have credentials.
pub fn registries(settings: &Value) -> BTreeSet<String> {
    let tables = ["auths", "credHelpers"].into_iter().filter_map(|key| settings.get(key)?.as_object());
    tables.flat_map(|table| table.keys().cloned()).collect()
}

/// Adds or replaces the credentials for a registry, leaving the other settings unchanged.
pub fn with(settings: Value, registry: &str, user: &str, password: &str) -> Value {
    with_entry(settings, registry, entry(user, password))
}

/// Adds or replaces a registry's entry. The entry is empty if a helper has the credentials.
pub fn with_entry(mut settings: Value, registry: &str, entry: Value) -> Value {
    if !settings.is_object() {
        settings = json!({});
    }
    let auths = settings.get_mut("auths").filter(|auths| auths.is_object());
    match auths {
        Some(auths) => auths[registry] = entry,
        None => settings["auths"] = json!({ registry: entry }),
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
    let mut login = json!({});
    let Some(entry) = find_entry(settings, registry) else { return login };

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
    login
}

fn find_entry<'a>(settings: &'a Value, registry: &str) -> Option<&'a Value> {
    let auths = settings.get("auths")?.as_object()?;
    // Older `config.json` files use registry URLs as keys instead of host names.
    auths.get(registry).or_else(|| auths.iter().find(|(key, _)| host(key) == host(registry)).map(|(_, entry)| entry))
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
    fn a_helper_replaces_the_stored_credentials() {
        let settings = json!({ "credsStore": "all", "credHelpers": { "a": "token", "b": "", "c": "broken" } });
        let settings = ["b", "d"].iter().fold(settings, |settings, registry| with(settings, registry, "old", "old"));
        let run = |name: &str, _: &str, registry: &str| match (name, registry) {
            ("token", _) => Ok(r#"{"Username":"<token>","Secret":"t"}"#.to_owned()),
            ("all", "e") => Ok(r#"{"Username":"ann","Secret":"s"}"#.to_owned()),
            ("all", _) => Err(NOT_FOUND.to_owned()),
            _ => Ok("hunter2".to_owned()),
        };
        let ask = |registry| ask_helper(settings.clone(), registry, &run).map(|settings| login(&settings, registry));
        assert_eq!(ask("a"), Ok(json!({ "identitytoken": "t", "serveraddress": "a" })));
        assert_eq!(ask("b"), Ok(json!({ "username": "old", "password": "old", "serveraddress": "b" })));
        assert_eq!(
            ask("c"),
            Err("error getting credentials from docker-credential-broken: its output isn't JSON".into())
        );
        assert_eq!(ask("d"), Ok(json!({ "serveraddress": "d" })));
        assert_eq!(ask("e"), Ok(json!({ "username": "ann", "password": "s", "serveraddress": "e" })));
    }

    #[test]
    fn a_malformed_config_has_no_credentials() {
        for settings in [Value::Null, json!([]), json!({ "auths": 1 }), json!({ "auths": { "r": { "auth": "%" } } })] {
            assert!(matches!(header(&settings, "q").as_str(), "e30="), "{settings}");
            assert!(with(settings, "r", "a", "b")["auths"]["r"]["auth"].is_string());
        }
    }
}
