//! Loads images from a `docker save` archive (`manifest.json`) or an OCI image layout, verifying every digest.

use std::collections::BTreeSet;
use std::io::Read;

use bytes::Bytes;
use image_reference::ImageReference;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;

use super::archive::{Contents, Limits};
use super::hashing::Hashing;
use super::image_config::ImageConfig;
use super::import::ImageImport;
use super::platform::architecture;
use crate::error::{Context, Error, Result};
use crate::image::check_digest;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerManifest {
    config: String,
    repo_tags: Option<Vec<String>>,
    #[serde(default)]
    layers: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(default)]
    media_type: String,
    digest: String,
    size: u64,
    #[serde(default)]
    annotations: std::collections::BTreeMap<String, String>,
    platform: Option<Platform>,
}

#[derive(Deserialize)]
struct Platform {
    architecture: String,
    os: String,
}

#[derive(Deserialize)]
struct OciIndex {
    manifests: Vec<Descriptor>,
}

#[derive(Deserialize)]
struct OciManifest {
    config: Descriptor,
    layers: Vec<Descriptor>,
}

/// Stages the images of an archive for import, and returns the archive's files. Layers for which `known` returns `true`
/// are not extracted.
pub(super) fn read(
    archive: impl Read,
    import: &mut ImageImport,
    limits: &Limits,
    known: &dyn Fn(&str) -> bool,
) -> Result<Contents> {
    let blobs = import.dir().join("blobs");
    std::fs::create_dir(&blobs).context(|| format!("failed to create {}", blobs.display()))?;
    let contents = Contents::unpack(archive, &blobs, limits)?;

    let mut loader = Loader { contents, import, known };
    if loader.contents.has("manifest.json") {
        loader.load_docker_format()
    } else if loader.contents.has("index.json") {
        loader.load_oci_layout()
    } else {
        Err(Error::invalid("invalid archive: it has neither manifest.json (docker save) nor index.json (OCI layout)"))
    }?;
    Ok(loader.contents)
}

/// A layer's file in the archive.
struct LayerFile {
    name: String,
    /// The file's digest and size. Only an OCI layout lists them.
    descriptor: Option<Descriptor>,
}

struct Loader<'a> {
    contents: Contents,
    import: &'a mut ImageImport,
    known: &'a dyn Fn(&str) -> bool,
}

impl Loader<'_> {
    fn load_docker_format(&mut self) -> Result<()> {
        let manifests: Vec<DockerManifest> = parse("manifest.json", &self.contents.json("manifest.json")?)?;
        if manifests.is_empty() {
            return Err(Error::invalid("invalid manifest.json: it lists no image"));
        }

        for manifest in manifests {
            let config = self.contents.json(&manifest.config)?;
            // If the configuration file is named after a digest, verify its content against that digest to detect
            // corruption or tampering.
            let stem = manifest.config.rsplit('/').next().unwrap_or("").trim_end_matches(".json");
            if stem.len() == 64 {
                verify(&manifest.config, &format!("sha256:{stem}"), &config)?;
            }

            let names = manifest.repo_tags.unwrap_or_default();
            let names = names.iter().map(|t| Ok(ImageReference::tagged(t)?)).collect::<Result<Vec<_>>>()?;
            let layers = manifest.layers.into_iter().map(|name| LayerFile { name, descriptor: None }).collect();
            self.load_image(config, layers, &names, BTreeSet::new())?;
        }
        Ok(())
    }

    fn load_oci_layout(&mut self) -> Result<()> {
        let index: OciIndex = parse("index.json", &self.contents.json("index.json")?)?;
        let mut found = 0;
        for descriptor in index.manifests {
            let name = descriptor
                .annotations
                .get("io.containerd.image.name")
                .or(descriptor.annotations.get("org.opencontainers.image.ref.name"));
            let names = match name {
                // The `skopeo` tool writes a bare tag, such as `latest`, in this annotation. Ignore such a value,
                // because an image name needs a repository.
                Some(name) if name.contains('/') || name.contains(':') => vec![ImageReference::tagged(name)?],
                _ => Vec::new(),
            };
            found += self.load_descriptor(&descriptor, &names, 0)?;
        }

        if found == 0 {
            return Err(Error::invalid(format!("the archive contains no image for linux/{}", architecture())));
        }
        Ok(())
    }

    /// Loads the images that a descriptor refers to, and returns how many there were.
    fn load_descriptor(&mut self, descriptor: &Descriptor, names: &[ImageReference], depth: u32) -> Result<usize> {
        if depth > 4 {
            return Err(Error::invalid("the archive's image indexes are nested too deeply"));
        }
        let bytes = self.blob_json(descriptor)?;

        if descriptor.media_type.contains("index") || descriptor.media_type.contains("manifest.list") {
            let index: OciIndex = parse(&descriptor.digest, &bytes)?;
            let mut found = 0;
            for inner in &index.manifests {
                // Skip build attestations, which have the platform `unknown/unknown`.
                if inner.platform.as_ref().is_none_or(|p| p.os == "linux" && p.architecture == architecture()) {
                    found += self.load_descriptor(inner, names, depth + 1)?;
                }
            }
            return Ok(found);
        }

        let manifest: OciManifest = parse(&descriptor.digest, &bytes)?;
        let config = self.blob_json(&manifest.config)?;
        let mut layers = Vec::new();
        for layer in manifest.layers {
            layers.push(LayerFile { name: blob(&layer.digest)?, descriptor: Some(layer) });
        }
        let digests = names.iter().map(|name| format!("{}@{}", name.repository(), descriptor.digest)).collect();
        self.load_image(config, layers, names, digests)?;
        Ok(1)
    }

    fn blob_json(&self, descriptor: &Descriptor) -> Result<Vec<u8>> {
        let name = blob(&descriptor.digest)?;
        let bytes = self.contents.json(&name)?;
        if bytes.len() as u64 != descriptor.size {
            return Err(Error::invalid(format!(
                "{name} has {} bytes, but the archive lists its size as {}",
                bytes.len(),
                descriptor.size
            )));
        }
        verify(&name, &descriptor.digest, &bytes)?;
        Ok(bytes)
    }

    fn load_image(
        &mut self,
        config_json: Vec<u8>,
        layers: Vec<LayerFile>,
        names: &[ImageReference],
        digests: BTreeSet<String>,
    ) -> Result<()> {
        let config = ImageConfig::parse(&config_json)?;
        if config.diff_ids.len() != layers.len() {
            return Err(Error::invalid(format!(
                "invalid manifest, layers length mismatch: expected {}, got {}",
                config.diff_ids.len(),
                layers.len()
            )));
        }

        // Stage the image before extracting its layers, so that a platform mismatch fails early.
        self.import.image(config_json, names, digests)?;
        for (diff_id, layer) in config.diff_ids.iter().zip(layers) {
            // Skip layers that are already in the image store or in this import. The archive doesn't even need to
            // contain them.
            if !self.import.has(diff_id) && !(self.known)(diff_id) {
                self.load_layer(diff_id, layer)?;
            }
        }
        Ok(())
    }

    /// Extracts a layer, and verifies the digests of its uncompressed and its stored form.
    fn load_layer(&mut self, diff_id: &str, layer: LayerFile) -> Result<()> {
        let LayerFile { name, descriptor } = layer;
        let (file, size) = self.contents.open(&name)?;
        let mut packed = Hashing::new(file, u64::MAX);
        let got = self.import.layer(&mut packed)?.diff_id;
        if got != *diff_id {
            return Err(Error::invalid(format!(
                "layer {name} is damaged: its digest is {got}, but the image configuration expects {diff_id}"
            )));
        }

        if let Some(Descriptor { digest, size: expected, .. }) = descriptor {
            // The decompressor may have stopped before the end of the file.
            std::io::copy(&mut packed, &mut std::io::sink())
                .map_err(|e| Error::invalid(format!("layer {name}: {e}")))?;
            let got = packed.digest();
            if got != digest || size != expected {
                return Err(Error::invalid(format!(
                    "layer {name} is damaged: got {got} ({size} bytes), expected {digest} ({expected} bytes)"
                )));
            }
        }
        Ok(())
    }
}

fn parse<'a, T: Deserialize<'a>>(name: &str, bytes: &'a [u8]) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|e| Error::invalid(format!("invalid {name}: {e}")))
}

fn blob(digest: &str) -> Result<String> {
    Ok(format!("blobs/sha256/{}", check_digest(digest)?))
}

fn verify(name: &str, digest: &str, bytes: &[u8]) -> Result<()> {
    let got = format!("sha256:{}", crate::id::hex(&Sha256::digest(bytes)));
    if got == digest {
        return Ok(());
    }
    Err(Error::invalid(format!("{name} is damaged: its digest is {got}, expected {digest}")))
}

/// A blocking reader over a channel of chunks. HTTP handlers use it to pass an upload to [`super::Store::load`].
pub struct ChannelReader {
    pieces: mpsc::Receiver<std::io::Result<Bytes>>,
    current: Bytes,
}

impl ChannelReader {
    /// Creates a reader that reaches EOF when the channel closes. If an upload is interrupted, send an error before
    /// closing.
    pub fn new(pieces: mpsc::Receiver<std::io::Result<Bytes>>) -> Self {
        ChannelReader { pieces, current: Bytes::new() }
    }
}

impl Read for ChannelReader {
    fn read(&mut self, buf: &mut [u8]) -> std::io::Result<usize> {
        while self.current.is_empty() {
            match self.pieces.blocking_recv() {
                Some(piece) => self.current = piece?,
                None => return Ok(0),
            }
        }
        let n = buf.len().min(self.current.len());
        buf[..n].copy_from_slice(&self.current.split_to(n));
        Ok(n)
    }
}
