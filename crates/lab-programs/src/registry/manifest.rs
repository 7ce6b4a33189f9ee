//! Parses just enough of a manifest to get its media type and the blobs and manifests that it refers to. This module
//! does no I/O.

use serde::Deserialize;

use super::names::Digest;

/// The maximum size of a manifest in bytes, as in Docker's registry.
pub const MAX_SIZE: u64 = 4 << 20;

const IMAGES: [&str; 2] =
    ["application/vnd.docker.distribution.manifest.v2+json", "application/vnd.oci.image.manifest.v1+json"];
const INDEXES: [&str; 2] =
    ["application/vnd.docker.distribution.manifest.list.v2+json", "application/vnd.oci.image.index.v1+json"];

/// The reason a manifest is rejected.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("schema version {0} is not supported; expected 2")]
    SchemaVersion(u64),
    #[error("the manifest is neither an image (config, layers) nor an index (manifests)")]
    UnknownShape,
    #[error("media type {0:?} does not match the manifest's contents")]
    WrongMediaType(String),
    #[error("the manifest's media type is {kind:?}, but it was sent as {claimed:?}")]
    WrongContentType { kind: String, claimed: String },
    #[error("{0:?} is not a SHA-256 digest")]
    InvalidDigest(String),
}

/// The parts of a manifest that the registry needs.
#[derive(Debug, PartialEq, Eq)]
pub struct Manifest {
    /// Its media type.
    pub kind: String,
    /// The config and layer blobs that it references.
    pub blobs: Vec<Digest>,
    /// The manifests that it lists.
    pub manifests: Vec<Digest>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawManifest {
    schema_version: u64,
    media_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    /// The locations of a foreign layer, which is not pushed to the registry.
    #[serde(default)]
    urls: Vec<String>,
}

impl Manifest {
    /// Parses and validates a manifest. `claimed` is the media type that the client sent.
    pub fn parse(bytes: &[u8], claimed: Option<&str>) -> Result<Self, ManifestError> {
        let raw: RawManifest = serde_json::from_slice(bytes)?;
        if raw.schema_version != 2 {
            return Err(ManifestError::SchemaVersion(raw.schema_version));
        }

        // Reject a document that is both an image and an index, because different clients could resolve it to different
        // images.
        let (media_types, blobs, manifests) = match (raw.config, raw.layers, raw.manifests) {
            (Some(config), Some(layers), None) => {
                // A layer with URLs is stored elsewhere, so the registry doesn't need its blob.
                let pushed = layers.into_iter().filter(|layer| layer.urls.is_empty());
                (IMAGES, std::iter::once(config).chain(pushed).collect(), vec![])
            }
            (None, None, Some(manifests)) => (INDEXES, vec![], manifests),
            _ => return Err(ManifestError::UnknownShape),
        };

        let [docker_type, oci_type] = media_types;
        let kind = raw.media_type.unwrap_or_else(|| oci_type.to_owned());
        if kind != docker_type && kind != oci_type {
            return Err(ManifestError::WrongMediaType(kind));
        }
        if let Some(claimed) = claimed.filter(|claimed| *claimed != kind) {
            return Err(ManifestError::WrongContentType { kind, claimed: claimed.to_owned() });
        }

        Ok(Self { kind, blobs: digests(blobs)?, manifests: digests(manifests)? })
    }
}

fn digests(descriptors: Vec<Descriptor>) -> Result<Vec<Digest>, ManifestError> {
    let texts = descriptors.into_iter().map(|descriptor| descriptor.digest);
    texts.map(|text| Digest::new(&text).ok_or(ManifestError::InvalidDigest(text))).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_manifest_is_an_image_or_an_index_and_never_both() {
        let [docker_image, oci_image] = IMAGES;
        let [docker_index, oci_index] = INDEXES;
        let digest = Digest::of(b"x");
        let descriptor = json!({ "digest": digest.as_str() });
        let parse = |document: &Value, claimed| Manifest::parse(document.to_string().as_bytes(), claimed);

        let foreign_layer = json!({ "digest": "?", "urls": ["u"] });
        let image = json!({ "schemaVersion": 2, "config": descriptor, "layers": [descriptor, foreign_layer] });
        let found = parse(&image, Some(oci_image)).unwrap();
        assert_eq!((found.kind.as_str(), found.blobs.len()), (oci_image, 2), "foreign layers are not required");

        let index = json!({ "schemaVersion": 2, "mediaType": docker_index, "manifests": [descriptor] });
        assert_eq!(parse(&index, None).unwrap().manifests, [digest]);

        let mut both = image.clone();
        both["manifests"] = json!([descriptor]);
        assert!(parse(&both, None).is_err(), "both an image and an index");

        let mut mislabelled = image.clone();
        mislabelled["mediaType"] = json!(oci_index);
        assert!(parse(&mislabelled, None).is_err(), "an image with an index's media type");

        assert!(parse(&image, Some(docker_image)).is_err(), "sent with a different media type");
        assert!(parse(&json!({ "schemaVersion": 1 }), None).is_err());
    }
}
