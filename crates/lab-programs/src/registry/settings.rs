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

#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("{set} needs {missing}")]
    IncompletePair { set: &'static str, missing: &'static str },
    #[error("REGISTRY_AUTH=htpasswd needs REGISTRY_AUTH_HTPASSWD_REALM and REGISTRY_AUTH_HTPASSWD_PATH")]
    NoHtpasswd,
    #[error("REGISTRY_AUTH={0} is not supported; use htpasswd")]
    UnsupportedAuth(String),
    #[error("REGISTRY_STORAGE_DELETE_ENABLED must be true or false, not {0:?}")]
    InvalidDeletes(String),
}

impl Settings {
    /// Parses the settings. Fails if ignoring a setting would leave the registry less protected than the user
    /// requested.
    pub fn read(variables: impl IntoIterator<Item = (String, String)>) -> Result<Self, SettingsError> {
        let ours = variables.into_iter().filter(|(name, value)| name.starts_with("REGISTRY_") && !value.is_empty());
        let variables = Variables(ours.collect());

        let users = variables.users()?;
        let deletes = match variables.get("REGISTRY_STORAGE_DELETE_ENABLED") {
            Some("true") => true,
            Some("false") | None => false,
            Some(other) => return Err(SettingsError::InvalidDeletes(other.to_owned())),
        };
        let tls = variables.pair("REGISTRY_HTTP_TLS_CERTIFICATE", "REGISTRY_HTTP_TLS_KEY")?;

        Ok(Self {
            address: variables.get("REGISTRY_HTTP_ADDR").unwrap_or(":5000").into(),
            folder: variables.get("REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY").unwrap_or("/var/lib/registry").into(),
            deletes,
            users,
            tls: tls.map(|(certificate, key)| (certificate.into(), key.into())),
            ignored: variables.unknown_names(),
        })
    }
}

/// The names and values of the non-empty `REGISTRY_*` variables.
struct Variables(Vec<(String, String)>);

impl Variables {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns two variables that must be set together.
    fn pair(&self, first: &'static str, second: &'static str) -> Result<Option<(&str, &str)>, SettingsError> {
        match (self.get(first), self.get(second)) {
            (Some(first), Some(second)) => Ok(Some((first, second))),
            (None, None) => Ok(None),
            (Some(_), None) => Err(SettingsError::IncompletePair { set: first, missing: second }),
            (None, Some(_)) => Err(SettingsError::IncompletePair { set: second, missing: first }),
        }
    }

    /// Returns the realm and the htpasswd file, if authentication is enabled.
    fn users(&self) -> Result<Option<(String, PathBuf)>, SettingsError> {
        let htpasswd = self.pair("REGISTRY_AUTH_HTPASSWD_REALM", "REGISTRY_AUTH_HTPASSWD_PATH")?;
        match (self.get("REGISTRY_AUTH"), htpasswd) {
            (None, None) => Ok(None),
            (Some("htpasswd") | None, Some((realm, path))) => {
                // The realm is sent as a quoted string in an HTTP header, so remove the characters that would break the
                // quoting.
                let realm = realm.chars().filter(|c| !c.is_control() && !matches!(c, '"' | '\\')).collect();
                Ok(Some((realm, path.into())))
            }
            (Some("htpasswd"), None) => Err(SettingsError::NoHtpasswd),
            (Some(other), _) => Err(SettingsError::UnsupportedAuth(other.to_owned())),
        }
    }

    fn unknown_names(&self) -> Vec<String> {
        self.0.iter().map(|(name, _)| name).filter(|name| !KNOWN.contains(&name.as_str())).cloned().collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<Settings, SettingsError> {
        Settings::read(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    }

    #[test]
    fn incomplete_security_settings_are_rejected() {
        let realm = ("REGISTRY_AUTH_HTPASSWD_REALM", "a \"lab\"");
        let path = ("REGISTRY_AUTH_HTPASSWD_PATH", "/auth");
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
