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
        let mut tagged: Vec<(String, Arc<Image>)> = Vec::new();
        for one in self.runtime().images().list() {
            let names = one.tags.iter().filter_map(|tag| ImageReference::tagged(tag).ok());
            let ours = names.filter(|tag| (&tag.domain, &tag.path) == (&image.domain, &image.path));
            let tags = ours.filter_map(|tag| tag.tag).filter(|tag| all || Some(tag) == image.tag.as_ref());
            tagged.extend(tags.map(|tag| (tag, one.image.clone())));
        }
        if tagged.is_empty() {
            let why = format!("An image does not exist locally with the tag: {}", image.familiar_name());
            return Err(Error::new(Kind::NotFound, why));
        }
        tagged.sort_by(|a, b| a.0.cmp(&b.0));
        let repository = self.repository(image, login).await?;
        let push = Push { engine: self, repository, image, progress };
        for (tag, image) in tagged {
            push.tag(&tag, &image).await?;
        }
        Ok(())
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
    async fn tag(&self, tag: &str, image: &Image) -> Result<()> {
        let diff_ids = &image.config.diff_ids;
        for diff_id in diff_ids.iter().rev() {
            self.progress.step(&short(diff_id), "Preparing").await;
        }
        let mut layers: Vec<Descriptor> = Vec::new();
        for diff_id in diff_ids {
            let (digest, size) = self.layer(diff_id).await?;
            layers.push(Descriptor { media_type: LAYER.into(), size, digest, platform: None });
        }
        if self.repository.has(&image.id).await.map_err(refused)?.is_none() {
            let config = image.config_json.clone().into_bytes();
            self.repository.upload_bytes(&image.id, config).await.map_err(refused)?;
        }
        let size = image.config_json.len() as u64;
        let config = Descriptor { media_type: CONFIG.into(), size, digest: image.id.clone(), platform: None };
        let manifest = written(&Manifest { schema_version: 2, media_type: MANIFEST, config, layers: layers.clone() })?;
        let (digest, size) = (digest(&manifest), manifest.len());
        self.repository.put_manifest(tag, MANIFEST, manifest).await.map_err(refused)?;
        let named = format!("{}@{digest}", self.image.repository());
        let seen = diff_ids.iter().cloned().zip(layers.into_iter().map(|layer| self.seen(layer.digest, layer.size)));
        let (engine, config, seen) = (self.engine.clone(), image.config_json.clone(), seen.collect());
        blocking(move || {
            let images = engine.runtime().images();
            let mut import = images.begin_import()?;
            import.image(config.into_bytes(), &[], BTreeSet::from([named]))?;
            images.add(import)?;
            images.saw_blobs(seen)
        })
        .await?;
        self.engine.runtime().emit_transfer(&format!("{}:{tag}", self.image.familiar_name()), true);
        self.progress.status(format!("{tag}: digest: {digest} size: {size}")).await;
        let aux = json!({"Tag": tag, "Digest": digest, "Size": size});
        self.progress.line(json!({"progressDetail": {}, "aux": aux})).await;
        Ok(())
    }

    fn seen(&self, digest: String, size: u64) -> Blob {
        Blob { digest, size, repository: self.image.repository() }
    }

    /// Ensures that the registry has a layer, and returns the blob's digest and size.
    async fn layer(&self, diff_id: &str) -> Result<(String, u64)> {
        let id = short(diff_id);
        let mut checked = BTreeSet::new();
        for blob in self.engine.runtime().images().blobs(diff_id) {
            let Some((registry, path)) = blob.repository.split_once('/') else { continue };
            if checked.insert(blob.digest.clone())
                && self.repository.has(&blob.digest).await.map_err(refused)?.is_some()
            {
                self.progress.step(&id, "Layer already exists").await;
                return Ok((blob.digest, blob.size));
            }
            let can_mount = registry == self.image.domain && path != self.image.path;
            if can_mount && self.repository.mount(&blob.digest, path).await.map_err(refused)? {
                self.progress.step(&id, &format!("Mounted from {path}")).await;
                return Ok((blob.digest, blob.size));
            }
        }
        let (engine, wanted) = (self.engine.clone(), diff_id.to_owned());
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

fn written(manifest: &Manifest) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    let indented = serde_json::ser::PrettyFormatter::with_indent(b"   ");
    let written = manifest.serialize(&mut serde_json::Serializer::with_formatter(&mut text, indented));
    written.map_err(|error| Error::new(Kind::Internal, format!("failed to write a manifest: {error}")))?;
    Ok(text)
}
