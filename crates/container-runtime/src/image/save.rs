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

use super::{Archive, Image, ImageConfig, Store, find};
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
        let mut images: Vec<(Arc<Image>, BTreeSet<String>)> = Vec::new();
        let mut choose = |image: Arc<Image>, name: Option<String>| {
            let at = images.iter().position(|(one, _)| one.id == image.id).unwrap_or_else(|| {
                images.push((image, BTreeSet::new()));
                images.len() - 1
            });
            images[at].1.extend(name);
        };
        for name in names {
            let reference = ImageReference::tagged(name).ok();
            let last = name.rsplit('/').next().unwrap_or_default();
            let tags: Vec<(&String, &String)> = match &reference {
                Some(wanted) if last.contains([':', '@']) => {
                    index.tags.get_key_value(&wanted.to_string()).into_iter().collect()
                }
                Some(wanted) => index.tags.iter().filter(|(tag, _)| super::same_repo(tag, wanted)).collect(),
                None => Vec::new(),
            };
            if tags.is_empty() {
                // Docker uses different messages for a missing tag and a missing repository.
                let missing = match last.contains(':') {
                    true => "reference does not exist".to_owned(),
                    false => format!("No such image: {name}"),
                };
                choose(find(&index, name).map_err(|_| Error::not_found(missing))?, None);
            }
            for (tag, id) in tags {
                choose(find(&index, id)?, Some(tag.clone()));
            }
        }
        Ok(Saving { store: self, images })
    }
}

impl Saving<'_> {
    /// Returns the IDs of the selected images.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.images.iter().map(|(image, _)| image.id.as_str())
    }

    /// Writes the archive. This function blocks.
    ///
    /// # Errors
    /// Fails if the output is closed or a layer has changed on disk. The archive is then truncated.
    pub fn write(&self, out: impl Write) -> Result<()> {
        let archived = |(image, names): &(Arc<Image>, BTreeSet<String>)| ArchivedImage {
            config_json: image.config_json.clone(),
            names: names.clone(),
        };
        let images: Vec<ArchivedImage> = self.images.iter().map(archived).collect();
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
    let (mut manifests, mut old) = (Vec::new(), Vec::new());
    for ArchivedImage { config_json, names } in images {
        let diff_ids = ImageConfig::parse(config_json.as_bytes())?.diff_ids;
        let config = archive.small("application/vnd.oci.image.config.v1+json", config_json.as_bytes())?;
        let mut layers = Vec::new();
        for diff_id in &diff_ids {
            let layer = open_layer(diff_id)?;
            let descriptor = json!({"mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": diff_id, "size": layer.length()});
            archive.entry(&blob(diff_id), layer.length(), layer)?;
            layers.push(descriptor);
        }
        let kind = "application/vnd.oci.image.manifest.v1+json";
        let manifest = json!({"schemaVersion": 2, "mediaType": kind, "config": config, "layers": layers});
        let descriptor = archive.small(kind, manifest.to_string().as_bytes())?;
        let references: Vec<ImageReference> =
            names.iter().map(|name| Ok(ImageReference::tagged(name)?)).collect::<Result<_>>()?;
        for reference in &references {
            let mut named = descriptor.clone();
            named["annotations"] = json!({"io.containerd.image.name": reference.to_string(),
                    "org.opencontainers.image.ref.name": reference.tag});
            manifests.push(named);
        }
        if references.is_empty() {
            manifests.push(descriptor);
        }
        let sources: BTreeMap<&String, &Value> = diff_ids.iter().zip(&layers).collect();
        let tags: Option<Vec<String>> =
            (!references.is_empty()).then(|| references.iter().map(ImageReference::familiar).collect());
        old.push(json!({"Config": blob(text(&config, "digest")), "RepoTags": tags,
                "Layers": layers.iter().map(|layer| blob(text(layer, "digest"))).collect::<Vec<_>>(), "LayerSources": sources}));
    }
    let kind = "application/vnd.oci.image.index.v1+json";
    let index = json!({"schemaVersion": 2, "mediaType": kind, "manifests": manifests});
    archive.file("index.json", index.to_string().as_bytes())?;
    archive.file("manifest.json", Value::from(old).to_string().as_bytes())?;
    archive.file("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#)?;
    attachment.map_or(Ok(()), |(name, content)| archive.file(name, content))?;
    archive.tar.into_inner().and_then(|mut out| out.flush()).context(writing)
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
    fn small(&mut self, kind: &str, content: &[u8]) -> Result<Value> {
        let digest = format!("sha256:{}", crate::id::hex(&Sha256::digest(content)));
        self.file(&blob(&digest), content)?;
        Ok(json!({"mediaType": kind, "digest": digest, "size": content.len()}))
    }
}
