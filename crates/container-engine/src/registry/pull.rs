//! Pulls an image: fetches the manifest and the missing layers, then adds everything to the image store atomically.

use std::collections::BTreeSet;
use std::fs::File;

use container_runtime::image::{Blob, ImageConfig, Limits, architecture};
use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;
use registry_client::{Descriptor, Document, Login, Platform, Repository, choose};

use super::{DOCKER_HUB, Progress, blocking, failed, short, wanted};
use crate::Engine;

impl Engine {
    /// Pulls an image. `platform` is `os/architecture`, or empty for this machine's platform.
    ///
    /// # Errors
    /// The errors match Docker's. A failed pull leaves the store unchanged.
    pub async fn pull(
        &self,
        image: &ImageReference,
        login: Option<Login>,
        platform: &str,
        progress: &Progress,
    ) -> Result<()> {
        let platform = read_platform(platform)?;
        let pull_lock = self.registries().pull_lock(image.to_string());
        let _guard = pull_lock.lock().await;
        let repository = self.repository(image, login).await?;
        self.pull_one(&repository, image, &platform, progress).await
    }

    /// Pulls all tags of a repository.
    pub async fn pull_all(&self, image: &ImageReference, login: Option<Login>, progress: &Progress) -> Result<()> {
        let platform = read_platform("")?;
        let repository = self.repository(image, login).await?;
        for tag in repository.tags().await.map_err(|error| refused(error, image))? {
            let image = ImageReference::tagged(&format!("{}:{tag}", image.repository()))?;
            self.pull_one(&repository, &image, &platform, progress).await?;
        }
        Ok(())
    }

    /// Pulls the image of a swarm task, if a pull is necessary and possible.
    ///
    /// A failed pull is only logged, because the node may already have the image. If the node doesn't have it, creating
    /// the container fails later.
    pub async fn pull_for_task(&self, image: &str, login: Option<Login>) {
        let Ok(image) = ImageReference::tagged(image) else { return };
        let is_local = || image.digest.is_some() && self.runtime().images().resolve(&image.to_string()).is_ok();
        if image.domain == DOCKER_HUB || is_local() {
            return;
        }
        if let Err(error) = self.pull(&image, login, "", &Progress::default()).await {
            tracing::warn!(image = image.familiar(), "failed to pull a task's image: {error}");
        }
    }

    async fn pull_one(
        &self,
        repository: &Repository,
        image: &ImageReference,
        platform: &Platform,
        progress: &Progress,
    ) -> Result<()> {
        let refused = |error| refused(error, image);
        let manifest = repository.manifest(wanted(image)).await.map_err(refused)?;
        progress.line(serde_json::json!({"status": format!("Pulling from {}", image.path), "id": wanted(image)})).await;
        let mut document = manifest.read().map_err(failed)?;
        if let Document::Index(all) = &document {
            let chosen = choose(all, platform).map_err(failed)?;
            document = repository.manifest(&chosen.digest).await.map_err(refused)?.read().map_err(failed)?;
        }
        let Document::Image { config, layers } = document else {
            return Err(Error::new(
                Kind::Internal,
                format!(
                    "invalid manifest {}: an image index that points to another index is not supported",
                    manifest.digest
                ),
            ));
        };
        let config_json = repository.document(&config).await.map_err(failed)?;
        let parsed = ImageConfig::parse(&config_json)?;
        if !parsed.architecture.is_empty() && parsed.architecture != platform.architecture {
            return Err(Error::new(
                Kind::NotFound,
                format!(
                    "image with reference {} was found but does not match the specified platform: wanted {}/{}, actual: {}/{}",
                    image.familiar(),
                    platform.os,
                    platform.architecture,
                    parsed.os,
                    parsed.architecture
                ),
            ));
        }
        if parsed.diff_ids.len() != layers.len() {
            return Err(Error::new(
                Kind::Internal,
                format!("invalid manifest {}: its layer count doesn't match the image configuration", manifest.digest),
            ));
        }
        let images = self.runtime().images();
        let mut import = images.begin_import()?;
        // As in Docker, a pull by digest doesn't create a tag, because the tag may have moved to another image.
        let names = if image.digest.is_none() { std::slice::from_ref(image) } else { &[] };
        let id = import.image(
            config_json,
            names,
            BTreeSet::from([format!("{}@{}", image.repository(), manifest.digest)]),
        )?;
        let mut missing: Vec<(&Descriptor, &String)> = Vec::new();
        for (layer, diff_id) in layers.iter().zip(&parsed.diff_ids) {
            let exists = images.has_layer(diff_id) || missing.iter().any(|(_, other)| *other == diff_id);
            progress.step(&short(&layer.digest), if exists { "Already exists" } else { "Pulling fs layer" }).await;
            if !exists {
                missing.push((layer, diff_id));
            }
        }
        let bytes: u64 = missing.iter().fold(0, |sum, (layer, _)| sum.saturating_add(layer.size));
        if bytes > Limits::default().archive_bytes {
            return Err(Error::new(
                Kind::InvalidArgument,
                format!("{} is too large to pull ({bytes} bytes)", image.familiar()),
            ));
        }
        for (layer, diff_id) in missing {
            let (name, file) = (short(&layer.digest), import.dir().join("blob"));
            let bar = progress.bar(&name, "Downloading", layer.size);
            repository.blob(layer, &file, &bar).await.map_err(refused)?;
            progress.step(&name, "Verifying Checksum").await;
            progress.step(&name, "Download complete").await;
            let unpacked;
            (import, unpacked) = blocking(move || {
                let packed = File::open(&file)
                    .map_err(|error| Error::new(Kind::Internal, format!("failed to read a layer: {error}")))?;
                let unpacked = import.layer(packed)?;
                let _ = std::fs::remove_file(file);
                Ok((import, unpacked))
            })
            .await?;
            if unpacked.diff_id != *diff_id {
                let why = format!(
                    "layer {} is damaged: its uncompressed digest is {}, expected {diff_id}",
                    layer.digest, unpacked.diff_id
                );
                return Err(Error::new(Kind::Internal, why));
            }
            progress.step(&name, "Pull complete").await;
        }
        let newer = images.resolve(&image.to_string()).map_or(true, |before| before.id != id);
        let (engine, seen) = (self.clone(), seen(image, &layers, &parsed.diff_ids));
        blocking(move || {
            let images = engine.runtime().images();
            images.add(import)?;
            images.saw_blobs(seen)
        })
        .await?;
        self.runtime().emit_transfer(&image.familiar(), false);
        progress.status(format!("Digest: {}", manifest.digest)).await;
        let outcome = if newer { "Downloaded newer image" } else { "Image is up to date" };
        progress.status(format!("Status: {outcome} for {}", image.familiar())).await;
        Ok(())
    }
}

/// Lists the gzip-compressed blobs of the pulled layers, by diff ID. The image store remembers that the registry has
/// these blobs, so that a later push doesn't have to upload them.
fn seen(image: &ImageReference, layers: &[Descriptor], diff_ids: &[String]) -> Vec<(String, Blob)> {
    let repository = image.repository();
    let packed = layers.iter().zip(diff_ids).filter(|(layer, _)| layer.media_type.ends_with("gzip"));
    let blob =
        |layer: &Descriptor| Blob { digest: layer.digest.clone(), size: layer.size, repository: repository.clone() };
    packed.map(|(layer, diff_id)| (diff_id.clone(), blob(layer))).collect()
}

/// Converts a registry error, using Docker's messages for missing or inaccessible images.
fn refused(error: registry_client::Error, image: &ImageReference) -> Error {
    let registry_client::Error::Refused { code, .. } = &error else { return failed(error) };
    let message = match code.as_str() {
        "MANIFEST_UNKNOWN" => format!("manifest for {} not found", image.familiar()),
        "NAME_UNKNOWN" => format!("repository {} not found", image.familiar_name()),
        "DENIED" => format!(
            "pull access denied for {}, repository does not exist or may require 'docker login'",
            image.familiar_name()
        ),
        _ => return failed(error),
    };
    Error::new(Kind::NotFound, format!("{message}: {error}"))
}

fn read_platform(text: &str) -> Result<Platform> {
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
