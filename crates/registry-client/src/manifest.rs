//! Parses image manifests and indexes, and selects the image for a platform.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// The `Accept` header for manifest requests: all supported media types, newest first.
pub(crate) const ACCEPTED: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// Returns the `sha256:` digest of a document.
pub fn digest_of(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// A raw manifest, as received from the registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The `sha256:` digest of `bytes`.
    pub digest: String,
    /// The media type.
    pub media_type: String,
    /// The manifest's JSON.
    pub bytes: Vec<u8>,
}

/// A reference from a manifest to a blob or another manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The media type of the content.
    #[serde(default)]
    pub media_type: String,
    /// The size of the content in bytes.
    pub size: u64,
    /// The `sha256:` digest of the content.
    pub digest: String,
    /// The image's platform, for entries in an index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
}

/// The platform that an image runs on, using Docker's names, such as `linux` and `amd64`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// The CPU architecture.
    #[serde(default)]
    pub architecture: String,
    /// The operating system.
    #[serde(default)]
    pub os: String,
    /// The CPU variant, such as `v7`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub variant: String,
}

/// A parsed manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Document {
    /// A single image.
    Image {
        /// The image's configuration.
        config: Descriptor,
        /// The image's layers, base layer first.
        layers: Vec<Descriptor>,
    },
    /// A multi-platform index, with one image per platform.
    Index(Vec<Descriptor>),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Fields {
    schema_version: Option<u32>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
}

impl Manifest {
    /// Creates a manifest from stored JSON. The media type is the one that the JSON states, or else OCI's.
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        let json: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let kind = if json.get("manifests").is_some() { "index" } else { "manifest" };
        let stated = json.get("mediaType").and_then(serde_json::Value::as_str).map(str::to_owned);
        let media_type = stated.unwrap_or_else(|| format!("application/vnd.oci.image.{kind}.v1+json"));
        Self { digest: digest_of(&bytes), media_type, bytes }
    }

    /// Parses the manifest.
    ///
    /// # Errors
    /// Fails if it isn't a valid manifest or index, or uses Docker's schema 1, which was retired in 2019.
    pub fn read(&self) -> Result<Document> {
        let damaged = |reason: &str| Error::Damaged(format!("invalid manifest {}: {reason}", self.digest));
        let fields: Fields = serde_json::from_slice(&self.bytes).map_err(|error| damaged(&error.to_string()))?;
        match fields {
            Fields { manifests: Some(manifests), .. } => Ok(Document::Index(manifests)),
            Fields { config: Some(config), layers: Some(layers), .. } => Ok(Document::Image { config, layers }),
            Fields { schema_version: Some(1), .. } => {
                Err(damaged("image format v1 is not supported: push the image again with a newer Docker"))
            }
            _ => Err(damaged("it lists neither layers nor manifests")),
        }
    }
}

/// Selects the image for a platform from an index. The CPU variant is the wanted one, or else the nearest older one.
///
/// An empty variant means the architecture's baseline. If the index has only newer ones, it means the oldest of them.
///
/// # Errors
/// Fails if no image matches.
pub fn choose<'a>(index: &'a [Descriptor], wanted: &Platform) -> Result<&'a Descriptor> {
    let candidates = index.iter().filter_map(|image| Some((image, image.platform.as_ref()?.distance_from(wanted)?)));
    let nearest = candidates.min_by_key(|(_, distance)| *distance);

    nearest.map(|(image, _)| image).ok_or_else(|| Error::Refused {
        status: 404,
        code: String::new(),
        message: format!("no matching manifest for {}/{} in the manifest list entries", wanted.os, wanted.architecture),
    })
}

impl Platform {
    /// Ranks an image's platform, lowest first, or returns `None` if it doesn't fit.
    fn distance_from(&self, wanted: &Self) -> Option<u32> {
        if self.os != wanted.os || self.architecture != wanted.architecture {
            return None;
        }

        match (self.level(), wanted.level()) {
            _ if self.variant == wanted.variant => Some(0),
            (Some(own), Some(limit)) if own <= limit => Some(limit - own),
            // A newer level is greater than the distance to any older one.
            (own, _) if wanted.variant.is_empty() || self.variant.is_empty() => Some(own.unwrap_or(u32::MAX)),
            _ => None,
        }
    }

    /// Returns a number that orders variants of the form `vMAJOR[.MINOR]`.
    fn level(&self) -> Option<u32> {
        let version = match (self.architecture.as_str(), self.variant.as_str()) {
            ("arm64", "") => "8",
            ("arm", "") => "7",
            (_, "") => "1",
            (_, variant) => variant.trim_start_matches('v'),
        };
        let (major, minor) = version.split_once('.').unwrap_or((version, "0"));
        Some(u16::from_be_bytes([major.parse().ok()?, minor.parse().ok()?]).into())
    }
}
