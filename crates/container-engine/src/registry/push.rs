//! Pushes an image: the layers that the registry lacks, the configuration, and a manifest for each tag.

use std::collections::BTreeSet;
use std::sync::Arc;

use container_runtime::image::{Blob, Image};
use container_runtime::{Error, Kind, Result, hex};
use image_reference::ImageReference;
use registry_client::{Descriptor, Login, Repository};
use serde::Serialize;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{Progress, blocking, failed, short};
use crate::Engine;

const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG: &str = "application/vnd.docker.container.image.v1+json";
const LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";

impl Engine {
    /// Pushes a local image's tag or, with `all`, every tag in its repository.
    ///
    /// # Errors
    /// The errors match Docker's. Layers that were already uploaded remain in the registry, unreferenced.
    pub async fn push(
        &self,
        image: &ImageReference,
        all: bool,
        login: Option<Login>,
        progress: &Progress,
    ) -> Result<()> {
        progress.status(format!("The push refers to repository [{}]", image.repository())).await;
        let mut tagged = self.local_tags(image);
        tagged.retain(|(tag, _)| all || Some(tag) == image.tag.as_ref());
        if tagged.is_empty() {
            let why = format!("An image does not exist locally with the tag: {}", image.familiar_name());
            return Err(Error::new(Kind::NotFound, why));
        }

        let repository = self.repository(image, login).await?;
        let push = Push { engine: self, repository, image, progress };
        for (tag, stored_image) in tagged {
            push.tag(&tag, &stored_image).await?;
        }
        Ok(())
    }

    /// Returns the node's tags in a repository, sorted, each with its image.
    fn local_tags(&self, repository: &ImageReference) -> Vec<(String, Arc<Image>)> {
        let mut tagged = Vec::new();
        for local in self.runtime().images().list() {
            for name in local.tags.iter().filter_map(|tag| ImageReference::tagged(tag).ok()) {
                if name.domain == repository.domain
                    && name.path == repository.path
                    && let Some(tag) = name.tag
                {
                    tagged.push((tag, local.image.clone()));
                }
            }
        }
        tagged.sort_by(|(a, _), (b, _)| a.cmp(b));
        tagged
    }
}

struct Push<'a> {
    engine: &'a Engine,
    repository: Repository,
    /// The registry and repository to push to. The tag in this reference is ignored.
    image: &'a ImageReference,
    progress: &'a Progress,
}

/// A Docker image manifest. The field order matches Docker's, so that this engine and Docker produce the same digest
/// for the same image.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    schema_version: u32,
    media_type: &'static str,
    config: Descriptor,
    layers: Vec<Descriptor>,
}

impl Push<'_> {
    /// Pushes one tag: the image's layers, its configuration, and finally its manifest.
    async fn tag(&self, tag: &str, image: &Image) -> Result<()> {
        let layers = self.upload_layers(&image.config.diff_ids).await?;
        let config = self.upload_config(image).await?;

        let manifest =
            encode_manifest(&Manifest { schema_version: 2, media_type: MANIFEST, config, layers: layers.clone() })?;
        let digest = digest(&manifest);
        let size = manifest.len();
        self.repository.put_manifest(tag, MANIFEST, manifest).await.map_err(refused)?;
        self.record_push(image, &digest, layers).await?;

        self.engine.runtime().emit_transfer(&format!("{}:{tag}", self.image.familiar_name()), /* pushed */ true);
        self.progress.status(format!("{tag}: digest: {digest} size: {size}")).await;
        let aux = json!({"Tag": tag, "Digest": digest, "Size": size});
        self.progress.line(json!({"progressDetail": {}, "aux": aux})).await;
        Ok(())
    }

    async fn upload_layers(&self, diff_ids: &[String]) -> Result<Vec<Descriptor>> {
        for diff_id in diff_ids.iter().rev() {
            self.progress.step(&short(diff_id), "Preparing").await;
        }
        let mut layers: Vec<Descriptor> = Vec::new();
        for diff_id in diff_ids {
            let (digest, size) = self.layer(diff_id).await?;
            layers.push(Descriptor { media_type: LAYER.into(), size, digest, platform: None });
        }
        Ok(layers)
    }

    async fn upload_config(&self, image: &Image) -> Result<Descriptor> {
        if self.repository.has(&image.id).await.map_err(refused)?.is_none() {
            let config = image.config_json.clone().into_bytes();
            self.repository.upload_bytes(&image.id, config).await.map_err(refused)?;
        }
        let size = image.config_json.len() as u64;
        Ok(Descriptor { media_type: CONFIG.into(), size, digest: image.id.clone(), platform: None })
    }

    /// Stores the image's new digest, and remembers that the registry has its layers.
    async fn record_push(&self, image: &Image, digest: &str, layers: Vec<Descriptor>) -> Result<()> {
        let repository = self.image.repository();
        let mut seen = Vec::new();
        for (diff_id, layer) in image.config.diff_ids.iter().zip(layers) {
            seen.push((
                diff_id.clone(),
                Blob { digest: layer.digest, size: layer.size, repository: repository.clone() },
            ));
        }

        let digests = BTreeSet::from([format!("{repository}@{digest}")]);
        let engine = self.engine.clone();
        let config = image.config_json.clone();
        blocking(move || {
            let images = engine.runtime().images();
            let mut import = images.begin_import()?;
            import.image(config.into_bytes(), &[], digests)?;
            images.add(import)?;
            images.saw_blobs(seen)
        })
        .await
    }

    /// Ensures that the registry has a layer, and returns the blob's digest and size.
    async fn layer(&self, diff_id: &str) -> Result<(String, u64)> {
        let id = short(diff_id);

        // Avoid the upload if a known blob of this layer is in this repository, or in another on the same registry.
        let mut checked = BTreeSet::new();
        for blob in self.engine.runtime().images().blobs(diff_id) {
            let Some((registry, path)) = blob.repository.split_once('/') else { continue };
            let is_new_digest = checked.insert(blob.digest.clone());
            if is_new_digest && self.repository.has(&blob.digest).await.map_err(refused)?.is_some() {
                self.progress.step(&id, "Layer already exists").await;
                return Ok((blob.digest, blob.size));
            }
            let can_mount = registry == self.image.domain && path != self.image.path;
            if can_mount && self.repository.mount(&blob.digest, path).await.map_err(refused)? {
                self.progress.step(&id, &format!("Mounted from {path}")).await;
                return Ok((blob.digest, blob.size));
            }
        }
        self.compress_and_upload(diff_id).await
    }

    async fn compress_and_upload(&self, diff_id: &str) -> Result<(String, u64)> {
        let id = short(diff_id);
        let engine = self.engine.clone();
        let wanted = diff_id.to_owned();
        // The import only provides a temporary directory, which is deleted when the import is dropped.
        let (import, file, (digest, size)) = blocking(move || {
            let images = engine.runtime().images();
            let import = images.begin_import()?;
            let file = import.dir().join("blob");
            let packed = images.pack(&wanted, &file)?;
            Ok((import, file, packed))
        })
        .await?;

        if self.repository.has(&digest).await.map_err(refused)?.is_some() {
            self.progress.step(&id, "Layer already exists").await;
            return Ok((digest, size));
        }
        let blob = Descriptor { media_type: LAYER.into(), size, digest: digest.clone(), platform: None };
        self.repository.upload(&blob, &file, self.progress.bar(&id, "Pushing", size)).await.map_err(refused)?;
        drop(import);
        self.progress.step(&id, "Pushed").await;
        Ok((digest, size))
    }
}

/// Converts a registry error from a push into an engine error. If credentials are missing, the message omits the URL,
/// as Docker's does for a push.
fn refused(error: registry_client::Error) -> Error {
    match error {
        registry_client::Error::NoLogin { .. } => Error::new(Kind::Internal, "no basic auth credentials"),
        error => failed(error),
    }
}

fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", hex(&Sha256::digest(bytes)))
}

fn encode_manifest(manifest: &Manifest) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    let indented = serde_json::ser::PrettyFormatter::with_indent(b"   ");
    let written = manifest.serialize(&mut serde_json::Serializer::with_formatter(&mut text, indented));
    written.map_err(|error| Error::new(Kind::Internal, format!("failed to write a manifest: {error}")))?;
    Ok(text)
}
