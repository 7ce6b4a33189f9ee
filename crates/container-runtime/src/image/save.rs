//! Saves images to an archive. As in Docker 25 and later, the archive is an OCI layout plus the `manifest.json` of the
//! older `docker save` format, so that both new and old engines can read it. Layers are stored as their original
//! uncompressed archives.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::sync::Arc;

use image_reference::ImageReference;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{Archive, Image, ImageConfig, Index, Store, find};
use crate::error::{Context, Error, Result};
use crate::lock;

/// An image in an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedImage {
    /// The image's configuration.
    pub config_json: String,
    /// The image's normalised `repository:tag` names.
    pub names: BTreeSet<String>,
}

/// A set of resolved images that is ready to be written to an archive.
pub struct Saving<'a> {
    store: &'a Store,
    /// The images to save, each with the normalised names that it has in the archive.
    images: Vec<(Arc<Image>, BTreeSet<String>)>,
}

impl Store {
    /// Selects images to save by name or ID. An ID saves the image untagged, and a repository without a tag selects all
    /// its tags.
    ///
    /// # Errors
    /// Fails if one of the images doesn't exist.
    pub fn saving(&self, names: &[String]) -> Result<Saving<'_>> {
        let index = lock(&self.index);
        let mut saving = Saving { store: self, images: Vec::new() };
        for name in names {
            let tags = matching_tags(&index, name);
            if tags.is_empty() {
                // Docker uses different messages for a missing tag and a missing repository.
                let missing = match last_component(name).contains(':') {
                    true => "reference does not exist".to_owned(),
                    false => format!("No such image: {name}"),
                };
                saving.select(find(&index, name).map_err(|_| Error::not_found(missing))?, None);
            }
            for (tag, id) in tags {
                saving.select(find(&index, id)?, Some(tag.clone()));
            }
        }
        Ok(saving)
    }
}

/// Returns the tags that `name` selects, each with its image ID. A repository without a tag selects all its tags.
fn matching_tags<'a>(index: &'a Index, name: &str) -> Vec<(&'a String, &'a String)> {
    let Ok(wanted) = ImageReference::tagged(name) else { return Vec::new() };
    if last_component(name).contains([':', '@']) {
        return index.tags.get_key_value(&wanted.to_string()).into_iter().collect();
    }
    index.tags.iter().filter(|(tag, _)| super::same_repo(tag, &wanted)).collect()
}

fn last_component(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or_default()
}

impl Saving<'_> {
    /// Adds an image, or only another name if the image is already selected.
    fn select(&mut self, image: Arc<Image>, name: Option<String>) {
        match self.images.iter_mut().find(|(selected, _)| selected.id == image.id) {
            Some((_, names)) => names.extend(name),
            None => self.images.push((image, name.into_iter().collect())),
        }
    }

    /// Returns the IDs of the selected images.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.images.iter().map(|(image, _)| image.id.as_str())
    }

    /// Writes the archive. This function blocks.
    ///
    /// # Errors
    /// Fails if the output is closed or a layer has changed on disk. The archive is then truncated.
    pub fn write(&self, out: impl Write) -> Result<()> {
        let mut images = Vec::new();
        for (image, names) in &self.images {
            images.push(ArchivedImage { config_json: image.config_json.clone(), names: names.clone() });
        }
        write(out, &images, &|diff_id| self.store.layer_archive(diff_id), None)
    }
}

/// Writes an archive of images. `attachment` is the name and content of an additional file.
pub(super) fn write(
    out: impl Write,
    images: &[ArchivedImage],
    open_layer: &dyn Fn(&str) -> Result<Archive>,
    attachment: Option<(&str, &[u8])>,
) -> Result<()> {
    let mut archive = Writer { tar: tar::Builder::new(out), written: BTreeSet::new() };
    let mut manifests = Vec::new();
    let mut docker_manifests = Vec::new();
    for ArchivedImage { config_json, names } in images {
        let descriptors = archive.image(config_json, open_layer)?;
        let references: Vec<ImageReference> =
            names.iter().map(|name| Ok(ImageReference::tagged(name)?)).collect::<Result<_>>()?;
        manifests.extend(descriptors.index_entries(&references));
        docker_manifests.push(descriptors.docker_manifest(&references));
    }

    let kind = "application/vnd.oci.image.index.v1+json";
    let index = json!({"schemaVersion": 2, "mediaType": kind, "manifests": manifests});
    archive.file("index.json", index.to_string().as_bytes())?;
    archive.file("manifest.json", Value::from(docker_manifests).to_string().as_bytes())?;
    archive.file("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#)?;
    if let Some((name, content)) = attachment {
        archive.file(name, content)?;
    }
    archive.tar.into_inner().and_then(|mut out| out.flush()).context(writing)
}

/// The OCI descriptors of an image's blobs.
struct Descriptors {
    manifest: Value,
    config: Value,
    layers: Vec<Value>,
}

impl Descriptors {
    /// Returns the image's entries in `index.json`: one per name, or a single one if it has no name.
    fn index_entries(&self, references: &[ImageReference]) -> Vec<Value> {
        let mut entries = vec![self.manifest.clone(); references.len().max(1)];
        for (entry, reference) in entries.iter_mut().zip(references) {
            entry["annotations"] = json!({
                "io.containerd.image.name": reference.to_string(),
                "org.opencontainers.image.ref.name": reference.tag,
            });
        }
        entries
    }

    /// Returns the image's entry in `manifest.json`.
    fn docker_manifest(&self, references: &[ImageReference]) -> Value {
        let config = blob(text(&self.config, "digest"));
        let tags: Option<Vec<String>> =
            (!references.is_empty()).then(|| references.iter().map(ImageReference::familiar).collect());
        let layers: Vec<String> = self.layers.iter().map(|layer| blob(text(layer, "digest"))).collect();
        let sources: BTreeMap<&str, &Value> = self.layers.iter().map(|layer| (text(layer, "digest"), layer)).collect();
        json!({"Config": config, "RepoTags": tags, "Layers": layers, "LayerSources": sources})
    }
}

fn writing() -> String {
    "failed to write the archive".into()
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

fn blob(digest: &str) -> String {
    format!("blobs/{}", digest.replacen(':', "/", 1))
}

struct Writer<W: Write> {
    tar: tar::Builder<W>,
    /// The paths already written, so that shared layers are stored only once.
    written: BTreeSet<String>,
}

impl<W: Write> Writer<W> {
    /// Writes an image's configuration, layers and manifest.
    fn image(&mut self, config_json: &str, open_layer: &dyn Fn(&str) -> Result<Archive>) -> Result<Descriptors> {
        let diff_ids = ImageConfig::parse(config_json.as_bytes())?.diff_ids;
        let config = self.small_blob("application/vnd.oci.image.config.v1+json", config_json.as_bytes())?;

        let mut layers = Vec::new();
        for diff_id in &diff_ids {
            let layer = open_layer(diff_id)?;
            let kind = "application/vnd.oci.image.layer.v1.tar";
            layers.push(json!({"mediaType": kind, "digest": diff_id, "size": layer.length()}));
            self.entry(&blob(diff_id), layer.length(), layer)?;
        }

        let kind = "application/vnd.oci.image.manifest.v1+json";
        let manifest = json!({"schemaVersion": 2, "mediaType": kind, "config": config, "layers": layers});
        let manifest = self.small_blob(kind, manifest.to_string().as_bytes())?;
        Ok(Descriptors { manifest, config, layers })
    }

    fn file(&mut self, path: &str, content: &[u8]) -> Result<()> {
        self.entry(path, content.len() as u64, content)
    }

    fn entry(&mut self, path: &str, length: u64, content: impl Read) -> Result<()> {
        if !self.written.insert(path.to_owned()) {
            return Ok(());
        }
        let mut header = tar::Header::new_ustar();
        header.set_mode(0o644);
        header.set_size(length);
        header.set_mtime(0);
        self.tar.append_data(&mut header, path, content).context(writing)
    }

    /// Writes a small in-memory blob and returns its descriptor.
    fn small_blob(&mut self, kind: &str, content: &[u8]) -> Result<Value> {
        let digest = format!("sha256:{}", crate::id::hex(&Sha256::digest(content)));
        self.file(&blob(&digest), content)?;
        Ok(json!({"mediaType": kind, "digest": digest, "size": content.len()}))
    }
}
