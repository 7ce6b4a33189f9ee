//! Pulls an image: fetches the manifest and the missing layers, then adds everything to the image store atomically.

use std::collections::BTreeSet;
use std::fs::File;
use std::time::Instant;

use container_runtime::image::{Blob, ImageImport, SharedLayers};
use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;
use registry_client::{Descriptor, Login, Platform, Repository};

use super::gateway::{Gateway, Request};
use super::{
    DOCKER_HUB, Description, Failure, Outside, Progress, Route, blocking, no_access, read_platform, short, wanted,
};
use crate::Engine;

type Pulled = std::result::Result<(), Failure>;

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

        let pulled = match self.registries().route_to(image).await {
            Route::Direct => {
                let pulled = self.pull_directly(image, login.as_ref(), &platform, progress).await;
                return pulled.map_err(|failure| failure.error);
            }
            Route::Either(gateway) => match self.pull_directly(image, login.as_ref(), &platform, progress).await {
                // Fall back to the gateway. If that fails too, report the direct attempt's failure.
                Err(direct) if direct.is_unavailable => {
                    self.pull_through(gateway, image, login, &platform, progress).await.map_err(|_| direct)
                }
                pulled => pulled,
            },
            Route::Gateway(gateway) => {
                match self.pull_from_lab_mirrors(image, login.as_ref(), &platform, progress).await {
                    Some(pulled) => pulled,
                    None => self.pull_through(gateway, image, login, &platform, progress).await,
                }
            }
            Route::None => Err(no_access(image)),
        };

        match pulled {
            // An offline lab can't reach Docker Hub, so its built-in and locally built images count as up to date.
            Err(failure) if failure.is_unavailable && image.domain == DOCKER_HUB && self.has_image(image) => {
                progress.status(format!("Status: Image is up to date for {}", image.familiar())).await;
                Ok(())
            }
            pulled => pulled.map_err(|failure| failure.error),
        }
    }

    /// Pulls all tags of a repository. For an outside repository, a lab's node pulls only `latest`.
    pub async fn pull_all(&self, image: &ImageReference, login: Option<Login>, progress: &Progress) -> Result<()> {
        if matches!(self.registries().route_to(image).await, Route::None | Route::Gateway(_)) {
            self.pull(image, login, "", progress).await?;
            let note = "Only the tag latest was pulled: a lab's node can't list an outside repository's tags";
            progress.status(note.to_owned()).await;
            return Ok(());
        }

        let platform = read_platform("")?;
        let repository = self.repository(image, login).await?;
        self.download_all_tags(&repository, image, &platform, progress).await.map_err(|failure| failure.error)
    }

    async fn download_all_tags(
        &self,
        repository: &Repository,
        image: &ImageReference,
        platform: &Platform,
        progress: &Progress,
    ) -> Pulled {
        for tag in repository.tags().await.map_err(|error| Failure::of(error, image))? {
            let image = ImageReference::tagged(&format!("{}:{tag}", image.repository())).map_err(Error::from)?;
            let description = Description::fetch(repository, &image, platform).await?;
            self.download(repository, &image, description, platform, progress).await?;
        }
        Ok(())
    }

    /// Pulls the image of a swarm task, if a pull is necessary and possible.
    ///
    /// A failed pull is only logged, because the node may already have the image. If the node doesn't have it, creating
    /// the container fails later.
    pub async fn pull_for_task(&self, image: &str, login: Option<Login>) {
        let _ = self.try_pull_for_task(image, login).await;
    }

    /// Like [`pull_for_task`](Self::pull_for_task), but also returns the failure.
    ///
    /// # Errors
    /// As for [`pull`](Self::pull). The task can still run if the node has the image.
    pub async fn try_pull_for_task(&self, image: &str, login: Option<Login>) -> Result<()> {
        let image = ImageReference::tagged(image)?;
        if super::is_builtin(&image) || (image.digest.is_some() && self.has_image(&image)) {
            return Ok(());
        }

        // A service's tasks arrive together, and each must see the failure of the one before it.
        let registries = self.registries();
        let queue = registries.pull_lock(format!("tasks of {image}"));
        let _turn = queue.lock().await;
        registries
            .task_failures
            .check(&image, login.as_ref(), Instant::now())
            .map_err(|recent| recent.failure.error)?;

        let pulled = self.pull(&image, login.clone(), "", &Progress::default()).await;
        if let Err(error) = &pulled {
            tracing::warn!(image = image.familiar(), "failed to pull a task's image: {error}");
            // Recording the failure keeps retries from hitting a rate limit. A lab's node doesn't need to: the gateway
            // records outside failures, and the registries inside a lab have no rate limits.
            if !matches!(registries.outside, Outside::Gateway(_)) {
                registries.task_failures.record(&image, login.as_ref(), &error.clone().into(), Instant::now());
            }
        }
        pulled
    }

    fn has_image(&self, image: &ImageReference) -> bool {
        let images = self.runtime().images();
        images.resolve(&image.to_string()).is_ok_and(|found| !images.has_lost_layers(&found))
    }

    async fn pull_directly(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
        platform: &Platform,
        progress: &Progress,
    ) -> Pulled {
        let (description, repository) = self.remote().describe(image, login, platform).await?;
        self.download(&repository, image, description, platform, progress).await
    }

    /// Returns `None` if no mirror inside the lab has the image.
    async fn pull_from_lab_mirrors(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
        platform: &Platform,
        progress: &Progress,
    ) -> Option<Pulled> {
        let found = self.lab_mirrors(image).await?.describe(image, login, platform).await;
        let log = |failure: &Failure| tracing::info!(image = image.familiar(), "a mirror failed: {}", failure.error);
        let (description, repository) = found.inspect_err(log).ok()?;
        Some(self.download(&repository, image, description, platform, progress).await)
    }

    /// Downloads the layers that the node lacks, and stores the image.
    async fn download(
        &self,
        repository: &Repository,
        image: &ImageReference,
        description: Description,
        platform: &Platform,
        progress: &Progress,
    ) -> Pulled {
        progress.pulling(image).await;
        let mut import = self.begin_pull(image, &description, platform)?;

        let mut missing: Vec<&(Descriptor, String)> = Vec::new();
        for layer @ (blob, diff_id) in &description.layers {
            let is_repeated = missing.iter().any(|(_, other)| other == diff_id);
            let exists = self.runtime().images().has_layer(diff_id) || is_repeated;
            progress.step(&short(&blob.digest), if exists { "Already exists" } else { "Pulling fs layer" }).await;
            if !exists {
                missing.push(layer);
            }
        }

        for (blob, diff_id) in missing {
            let name = short(&blob.digest);
            let file = import.dir().join("blob");
            let bar = progress.bar(&name, "Downloading", blob.size);
            repository.blob(blob, &file, &bar).await.map_err(|error| Failure::of(error, image))?;
            progress.step(&name, "Verifying Checksum").await;
            progress.step(&name, "Download complete").await;
            import = unpack(import, blob, diff_id, move || open_and_unlink(&file)).await?;
            progress.step(&name, "Pull complete").await;
        }
        Ok(self.finish_pull(image, &description, import, progress).await?)
    }

    /// Has the gateway put the image in its cache, and links to the layers there.
    async fn pull_through(
        &self,
        gateway: &Gateway,
        image: &ImageReference,
        login: Option<Login>,
        platform: &Platform,
        progress: &Progress,
    ) -> Pulled {
        let request = Request::Pull { image: image.to_string(), login };
        let (documents, _connection) =
            gateway.ask(&request, progress).await.unwrap_or_else(|| Err(no_access(image)))?;
        let description = Description::new(documents)?;
        let mut import = self.begin_pull(image, &description, platform)?;

        let shared = SharedLayers::for_this_process(&gateway.layers);
        for (blob, diff_id) in &description.layers {
            if self.runtime().images().has_layer(diff_id) || import.has(diff_id) || import.link(&shared, diff_id)? {
                continue;
            }

            // The cache isn't mounted on this node, so ask for a copy.
            let name = format!("{}@{}", image.repository(), description.manifest.digest);
            let gateway = gateway.clone();
            let wanted = diff_id.clone();
            import = unpack(import, blob, diff_id, move || gateway.layer(name, wanted)).await?;
        }
        Ok(self.finish_pull(image, &description, import, progress).await?)
    }

    fn begin_pull(
        &self,
        image: &ImageReference,
        description: &Description,
        platform: &Platform,
    ) -> Result<ImageImport> {
        description.check(image, platform)?;
        let mut import = self.runtime().images().begin_import()?;
        // As in Docker, a pull by digest doesn't create a tag, because the tag may have moved to another image.
        let names = if image.digest.is_none() { std::slice::from_ref(image) } else { &[] };
        let digests = BTreeSet::from([format!("{}@{}", image.repository(), description.manifest.digest)]);
        import.image(description.config_json().into(), names, digests)?;
        Ok(import)
    }

    async fn finish_pull(
        &self,
        image: &ImageReference,
        description: &Description,
        import: ImageImport,
        progress: &Progress,
    ) -> Result<()> {
        let before = self.runtime().images().resolve(&image.to_string());
        let up_to_date = before.is_ok_and(|before| before.id == description.id);

        let engine = self.clone();
        let seen = seen(image, description);
        blocking(move || {
            let images = engine.runtime().images();
            images.add(import)?;
            images.saw_blobs(seen)
        })
        .await?;

        self.runtime().emit_transfer(&image.familiar(), false);
        progress.status(format!("Digest: {}", description.manifest.digest)).await;
        let outcome = if up_to_date { "Image is up to date" } else { "Downloaded newer image" };
        progress.status(format!("Status: {outcome} for {}", image.familiar())).await;
        Ok(())
    }
}

impl Progress {
    /// Reports that the image has been found, and that its layers come next.
    pub async fn pulling(&self, image: &ImageReference) {
        self.line(serde_json::json!({"status": format!("Pulling from {}", image.path), "id": wanted(image)})).await;
    }
}

/// Opens a downloaded layer. Its disk space is freed when the file is closed.
fn open_and_unlink(path: &std::path::Path) -> Result<File> {
    let file =
        File::open(path).map_err(|error| Error::new(Kind::Internal, format!("failed to read a layer: {error}")))?;
    let _ = std::fs::remove_file(path);
    Ok(file)
}

/// Extracts the archive that `open` returns into the import, and verifies its diff ID.
async fn unpack<R: std::io::Read>(
    mut import: ImageImport,
    blob: &Descriptor,
    diff_id: &str,
    open: impl FnOnce() -> Result<R> + Send + 'static,
) -> Result<ImageImport> {
    let (actual, import) = blocking(move || Ok((import.layer(open()?)?.diff_id, import))).await?;
    if actual != diff_id {
        let why = format!("layer {} is damaged: its uncompressed digest is {actual}, expected {diff_id}", blob.digest);
        return Err(Error::new(Kind::Internal, why));
    }
    Ok(import)
}

/// Lists the gzip-compressed blobs of the pulled layers, by diff ID. The image store remembers that the registry has
/// these blobs, so that a later push doesn't have to upload them.
fn seen(image: &ImageReference, description: &Description) -> Vec<(String, Blob)> {
    let repository = image.repository();
    let packed = description.layers.iter().filter(|(layer, _)| layer.media_type.ends_with("gzip"));
    let blob =
        |layer: &Descriptor| Blob { digest: layer.digest.clone(), size: layer.size, repository: repository.clone() };
    packed.map(|(layer, diff_id)| (diff_id.clone(), blob(layer))).collect()
}
