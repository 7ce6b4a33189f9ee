//! Reads registry credentials from a `config.json` written by `docker login`. Credential helpers are not supported,
//! because the container has none.

use std::io::Read;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};
use serde_json::{Value, json};

/// The maximum number of bytes read from the file.
const MAX_FILE_SIZE: u64 = 1 << 20;
/// The name of Docker Hub in `config.json`.
const HUB: &str = "index.docker.io";

/// The contents of `config.json`, or no credentials if the file doesn't exist.
#[derive(Debug, Default)]
pub struct Credentials(Value);

#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("failed to read {}: {source}", .path.display())]
    Read { path: PathBuf, source: std::io::Error },
    /// The parser's error is left out, because it could quote a password.
    #[error("{} is not valid JSON", .path.display())]
    InvalidJson { path: PathBuf },
}

/// Returns the registry of an image reference, following the rules of `docker pull`.
pub fn registry(image: &str) -> &str {
    match image.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => match host {
            "docker.io" => HUB,
            host => host,
        },
        _ => HUB,
    }
}

impl Credentials {
    /// Reads the file. A missing file is not an error.
    pub fn read(path: &Path) -> Result<Self, CredentialsError> {
        let mut text = String::new();
        let read = std::fs::File::open(path).and_then(|file| file.take(MAX_FILE_SIZE).read_to_string(&mut text));
        match read {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(source) => Err(CredentialsError::Read { path: path.into(), source }),
            Ok(_) => {
                serde_json::from_str(&text).map(Self).map_err(|_| CredentialsError::InvalidJson { path: path.into() })
            }
        }
    }

    /// Returns the `X-Registry-Auth` header for the image's registry, if there are credentials for it.
    pub fn header(&self, image: &str) -> Option<String> {
        let registry = registry(image);
        let (key, entry) = self.0["auths"].as_object()?.iter().find(|(key, _)| host_of(key) == registry)?;
        let decoded = BASE64_STANDARD.decode(entry["auth"].as_str()?).ok()?;
        let (name, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;

        let auth = match entry["identitytoken"].as_str() {
            Some(token) => json!({ "identitytoken": token, "serveraddress": key }),
            None => json!({ "username": name, "password": password, "serveraddress": key }),
        };
        Some(format!("X-Registry-Auth: {}", BASE64_URL_SAFE.encode(auth.to_string())))
    }
}

/// Returns the host in a key of `auths`, which may be a URL.
fn host_of(key: &str) -> &str {
    let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
    rest.split_once('/').map_or(rest, |(host, _)| host)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_image_uses_the_credentials_of_its_registry() {
        let hub = json!({ "auth": BASE64_STANDARD.encode("carol:hub") });
        let private = json!({ "auth": BASE64_STANDARD.encode("alice:a:b") });
        let all = Credentials(json!({ "auths": { "https://index.docker.io/v1/": hub, "registry:5000": private } }));
        let password = |image: &str| {
            let header = all.header(image)?;
            let auth = BASE64_URL_SAFE.decode(header.strip_prefix("X-Registry-Auth: ")?).ok()?;
            Some(serde_json::from_slice::<Value>(&auth).ok()?["password"].as_str()?.to_owned())
        };

        assert_eq!(password("registry:5000/shop:1").as_deref(), Some("a:b"));
        for image in ["nginx", "team/shop:1", "docker.io/library/nginx"] {
            assert_eq!(password(image).as_deref(), Some("hub"), "{image}");
        }
        assert_eq!(password("registry/shop"), Some("hub".into()), "a registry host must have a dot or a port");
        assert_eq!(password("registry:5001/shop"), None);
        assert_eq!(Credentials::read(Path::new("/nonexistent")).unwrap().header("nginx"), None);
    }
}
