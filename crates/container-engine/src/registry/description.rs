//! The documents that describe an image in a registry: an optional multi-platform index, a manifest and a configuration.

use container_runtime::image::{ImageConfig, Limits, architecture};
use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;
use registry_client::{Descriptor, Document, Manifest, Platform, choose, digest_of};

use super::failed;

/// An image without its layers. Each document has been verified against the digest in the one before it.
#[derive(Debug, Clone)]
pub struct Description {
    documents: Vec<String>,
    /// The manifest or index that the image's name points to.
    pub manifest: Manifest,
    /// The image ID, which is the digest of its configuration.
    pub id: String,
    /// Each layer's blob and diff ID, base layer first.
    pub layers: Vec<(Descriptor, String)>,
    platform: Platform,
}

impl Description {
    /// Verifies an image's documents, in this order: its index if it has one, its manifest, and its configuration.
    ///
    /// # Errors
    /// Fails if a document is invalid or isn't the one that its predecessor refers to.
    pub fn new(documents: Vec<String>) -> Result<Self> {
        let invalid = |why: &str| Error::new(Kind::Internal, format!("invalid image manifest: {why}"));
        let parse = |text: &str| Manifest::from_bytes(text.into());
        // `top` is the document that the image's name points to.
        let (top, image, config_json) = match &documents[..] {
            [image, config] => (parse(image), parse(image), config),
            [index, image, config] => (parse(index), parse(image), config),
            _ => return Err(invalid("an image index that points to another index is not supported")),
        };

        let has_index = top != image;
        if has_index && !index_lists(&top, &image) {
            return Err(invalid("the index doesn't list it"));
        }

        let Document::Image { config: config_blob, layers: layer_blobs } = image.read().map_err(failed)? else {
            return Err(invalid("an image index that points to another index is not supported"));
        };
        if config_blob.digest != digest_of(config_json.as_bytes()) {
            return Err(invalid("it refers to another configuration"));
        }

        let config = ImageConfig::parse(config_json.as_bytes())?;
        if config.diff_ids.len() != layer_blobs.len() {
            return Err(invalid("its layer count doesn't match the image configuration"));
        }

        let platform = Platform { architecture: config.architecture, os: config.os, variant: String::new() };
        let layers = layer_blobs.into_iter().zip(config.diff_ids).collect();
        Ok(Self { manifest: top, id: config_blob.digest, layers, platform, documents })
    }

    /// Returns the documents, as [`new`](Self::new) takes them.
    pub fn documents(&self) -> &[String] {
        &self.documents
    }

    /// Returns the image's configuration.
    pub fn config_json(&self) -> &str {
        self.documents.last().map_or("", String::as_str)
    }

    /// Returns every platform that the image's name offers.
    pub fn platforms(&self) -> Vec<Platform> {
        match self.manifest.read() {
            Ok(Document::Index(all)) => all.into_iter().filter_map(|one| one.platform).collect(),
            _ => vec![self.platform.clone()],
        }
    }

    /// Checks that the image is for the wanted platform and isn't too large, before any layer is downloaded.
    ///
    /// # Errors
    /// The message for another platform matches Docker's.
    pub fn check(&self, image: &ImageReference, wanted: &Platform) -> Result<()> {
        let name = image.familiar();
        if let Ok(Document::Index(all)) = self.manifest.read() {
            choose(&all, wanted).map_err(failed)?;
        }

        let Platform { os, architecture, .. } = &self.platform;
        let differs = |actual: &str, wanted: &str| !actual.is_empty() && actual != wanted;
        if differs(architecture, &wanted.architecture) || differs(os, &wanted.os) {
            let why = format!(
                "image with reference {name} was found but does not match the specified platform: wanted {}/{}, actual: {os}/{architecture}",
                wanted.os, wanted.architecture
            );
            return Err(Error::new(Kind::NotFound, why));
        }

        let limits = Limits::default();
        let bytes = self.download_size();
        if bytes > limits.archive_bytes {
            return Err(Error::new(Kind::InvalidArgument, format!("{name} is too large to pull ({bytes} bytes)")));
        }
        if self.layers.len() > limits.layers {
            let why = format!("max depth exceeded: {} layers, at most {}", self.layers.len(), limits.layers);
            return Err(Error::new(Kind::InvalidArgument, why));
        }
        Ok(())
    }

    /// Returns the total size of the layers' blobs in bytes.
    pub fn download_size(&self) -> u64 {
        self.layers.iter().fold(0, |sum, (blob, _)| sum.saturating_add(blob.size))
    }
}

fn index_lists(index: &Manifest, image: &Manifest) -> bool {
    let Ok(Document::Index(entries)) = index.read() else { return false };
    entries.iter().any(|entry| entry.digest == image.digest)
}

/// Parses `OS/ARCHITECTURE[/VARIANT]`. An empty text means this machine's platform.
///
/// # Errors
/// Fails if the text has too many parts.
pub fn read_platform(text: &str) -> Result<Platform> {
    let parts: Vec<&str> = text.split('/').collect();
    let (os, machine, variant) = match parts[..] {
        ["" | "linux"] => ("linux", architecture(), ""),
        [machine] => ("linux", machine, ""),
        [os, machine] => (os, machine, ""),
        [os, machine, variant] => (os, machine, variant),
        _ => {
            return Err(Error::new(
                Kind::InvalidArgument,
                format!("{text:?} is an invalid platform: expected os/architecture"),
            ));
        }
    };

    let architecture = match machine {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    Ok(Platform { architecture: architecture.into(), os: os.into(), variant: variant.into() })
}
