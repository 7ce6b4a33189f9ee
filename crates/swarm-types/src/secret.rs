//! Secrets and configs: data that is made available to containers as files.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::*;

/// Bytes that must not show up in logs or messages.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretBytes(pub Vec<u8>);

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{} secret bytes]", self.0.len())
    }
}

/// Text that must not show up in logs or messages, such as PEM keys and join tokens.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretString(pub String);

impl fmt::Debug for SecretString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[secret]")
    }
}

/// The user's specification of a secret.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SecretSpec {
    /// Name and labels.
    pub annotations: Annotations,
    /// The value, at most 500 KiB.
    pub data: SecretBytes,
    /// Template driver, if the value is a template.
    pub templating: Option<Driver>,
    /// An external secret driver, used instead of `data`.
    pub driver: Option<Driver>,
}

/// A secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The secret ID.
    pub id: SecretId,
    /// Metadata maintained by the store.
    pub meta: Meta,
    /// The user's specification.
    pub spec: SecretSpec,
}

/// The user's specification of a config.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ConfigSpec {
    /// Name and labels.
    pub annotations: Annotations,
    /// The value, at most 1000 KiB.
    pub data: Vec<u8>,
    /// Template driver, if the value is a template.
    pub templating: Option<Driver>,
}

/// A config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The config ID.
    pub id: ConfigId,
    /// Metadata maintained by the store.
    pub meta: Meta,
    /// The user's specification.
    pub spec: ConfigSpec,
}

/// Where a secret or config appears in a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FileTarget {
    /// The file name, relative to `/run/secrets` for secrets and to `/` for configs.
    pub name: String,
    /// The owner's numeric user ID, as a string.
    pub uid: String,
    /// The numeric group ID, as a string.
    pub gid: String,
    /// Mode bits.
    pub mode: u32,
}

/// A task's reference to a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretReference {
    /// The secret ID.
    pub secret_id: SecretId,
    /// The secret's name when the reference was created.
    pub secret_name: String,
    /// Where the secret appears in the container.
    pub target: FileTarget,
}

/// A task's reference to a config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigReference {
    /// The config ID.
    pub config_id: ConfigId,
    /// The config's name when the reference was created.
    pub config_name: String,
    /// Where the config appears in the container, or `None` if the config isn't mounted because only the container
    /// runtime reads it, as with a Windows credential spec.
    pub target: Option<FileTarget>,
}
