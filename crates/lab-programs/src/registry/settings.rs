//! The registry's configuration, read from a subset of the environment variables of Docker's registry.

use std::path::PathBuf;

/// The `REGISTRY_*` variables that aren't reported as unsupported. Each is either implemented or has no visible effect.
const KNOWN: [&str; 9] = [
    "REGISTRY_HTTP_ADDR",
    "REGISTRY_HTTP_SECRET",
    "REGISTRY_HTTP_TLS_CERTIFICATE",
    "REGISTRY_HTTP_TLS_KEY",
    "REGISTRY_STORAGE_DELETE_ENABLED",
    "REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY",
    "REGISTRY_AUTH",
    "REGISTRY_AUTH_HTPASSWD_REALM",
    "REGISTRY_AUTH_HTPASSWD_PATH",
];

/// The registry's configuration.
#[derive(Debug, PartialEq, Eq)]
pub struct Settings {
    /// The address to listen on, as `host:port`. An empty host means all addresses.
    pub address: String,
    /// The storage directory.
    pub folder: PathBuf,
    /// Whether manifests and blobs may be deleted.
    pub deletes: bool,
    /// The realm and htpasswd file, if authentication is enabled.
    pub users: Option<(String, PathBuf)>,
    /// The paths of the TLS certificate and key.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// The `REGISTRY_*` variables that are set but not supported.
    pub ignored: Vec<String>,
}

impl Settings {
    /// Parses the settings. Fails if ignoring a setting would leave the registry less protected than the user
    /// requested.
    pub fn read(variables: impl IntoIterator<Item = (String, String)>) -> Result<Self, String> {
        let all: Vec<(String, String)> =
            variables.into_iter().filter(|(name, value)| name.starts_with("REGISTRY_") && !value.is_empty()).collect();
        let of = |name: &str| all.iter().find(|(key, _)| key == name).map(|(_, value)| value.clone());
        let both = |first: &str, second: &str| match (of(first), of(second)) {
            (Some(a), Some(b)) => Ok(Some((a, b))),
            (None, None) => Ok(None),
            (Some(_), None) => Err(format!("{first} needs {second}")),
            (None, Some(_)) => Err(format!("{second} needs {first}")),
        };
        let users = both("REGISTRY_AUTH_HTPASSWD_REALM", "REGISTRY_AUTH_HTPASSWD_PATH")?;
        let users = match (of("REGISTRY_AUTH").as_deref(), users) {
            (Some("htpasswd") | None, Some((realm, path))) => {
                // The realm is sent as a quoted string in an HTTP header, so remove the characters that would break the
                // quoting.
                let realm = realm.chars().filter(|c| !c.is_control() && !matches!(c, '"' | '\\')).collect();
                Some((realm, path.into()))
            }
            (None, None) => None,
            (Some("htpasswd"), None) => {
                return Err(
                    "REGISTRY_AUTH=htpasswd needs REGISTRY_AUTH_HTPASSWD_REALM and REGISTRY_AUTH_HTPASSWD_PATH"
                        .to_owned(),
                );
            }
            (Some(other), _) => return Err(format!("REGISTRY_AUTH={other} is not supported; use htpasswd")),
        };
        let deletes = match of("REGISTRY_STORAGE_DELETE_ENABLED").as_deref() {
            Some("true") => true,
            Some("false") | None => false,
            Some(other) => return Err(format!("REGISTRY_STORAGE_DELETE_ENABLED must be true or false, not {other:?}")),
        };
        let tls = both("REGISTRY_HTTP_TLS_CERTIFICATE", "REGISTRY_HTTP_TLS_KEY")?;
        Ok(Self {
            address: of("REGISTRY_HTTP_ADDR").unwrap_or_else(|| ":5000".to_owned()),
            folder: of("REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY").map_or("/var/lib/registry".into(), Into::into),
            deletes,
            users,
            tls: tls.map(|(certificate, key)| (certificate.into(), key.into())),
            ignored: all.into_iter().map(|(name, _)| name).filter(|name| !KNOWN.contains(&name.as_str())).collect(),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<Settings, String> {
        Settings::read(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    }

    #[test]
    fn incomplete_security_settings_are_rejected() {
        let (realm, path) = (("REGISTRY_AUTH_HTPASSWD_REALM", "a \"lab\""), ("REGISTRY_AUTH_HTPASSWD_PATH", "/auth"));
        let users = read(&[realm, path]).unwrap().users;
        assert_eq!(users, Some(("a lab".to_owned(), PathBuf::from("/auth"))));
        assert!(read(&[("REGISTRY_AUTH", "token")]).is_err());
        assert!(read(&[("REGISTRY_AUTH", "htpasswd")]).is_err());
        assert!(read(&[path]).is_err());
        assert!(read(&[("REGISTRY_HTTP_TLS_KEY", "/key")]).is_err());
        let open = read(&[("REGISTRY_PROXY_REMOTEURL", "https://x"), ("PATH", "/bin")]).unwrap();
        assert_eq!((open.ignored, open.address.as_str()), (vec!["REGISTRY_PROXY_REMOTEURL".to_owned()], ":5000"));
    }
}
