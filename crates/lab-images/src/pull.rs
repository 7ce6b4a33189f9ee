//! Decides whether a name is served from the cache or from its registry, and downloads what is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use container_engine::registry::{
    Cause, Description, Failure, Progress, PullError, RecentFailures, Remote, blocking, is_builtin, read_platform,
    short,
};
use container_runtime::{Error, Kind};
use futures_util::{StreamExt, TryStreamExt, stream};
use image_reference::ImageReference;
use registry_client::{Descriptor, Login, Platform, Repository};
use serde::{Deserialize, Serialize};

use crate::cache::{Cache, Scratch};
use crate::cleanup::too_large;
use crate::helper::{Job, failed};
use crate::index::Index;
use crate::lock::Locks;
use crate::settings::Settings;
use crate::{io_error, now};

type Result<T, E = PullError> = std::result::Result<T, E>;

/// How many layers of an image are downloaded at once, as in Docker.
const PARALLEL_LAYERS: usize = 3;
/// How long to wait for a registry to confirm the tag of an image that is already cached.
const REVALIDATION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a registry that didn't respond is left alone, so that a network that drops packets delays only one task.
const OUTAGE: Duration = Duration::from_secs(60);

/// Where a lab's nodes can get images.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// Which images they can get.
    pub source: Source,
    /// Names of the form `NAME[:TAG]@DIGEST`. In this lab, each tag means that digest.
    pub pinned: Vec<String>,
}

/// Which images a lab's nodes can get.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// Only the pinned images, from the cache. A result then doesn't depend on what else the user has pulled.
    #[default]
    Pinned,
    /// Any image in the cache.
    Cache,
    /// Any image in the cache or in a registry that the settings allow.
    Registries,
}

impl Access {
    /// Returns the access to a source, without pinned images.
    pub fn to(source: Source) -> Self {
        Self { source, pinned: Vec::new() }
    }

    /// Returns the name with the digest that it is pinned to, if it is pinned.
    fn pin(&self, image: &ImageReference) -> Option<ImageReference> {
        let pins = self.pinned.iter().filter_map(|pin| pin.parse::<ImageReference>().ok());
        pins.filter(|pin| pin.repository() == image.repository()).find(|pin| match &image.digest {
            Some(_) => pin.digest == image.digest,
            None => pin.tag.as_deref().unwrap_or("latest") == image.tag.as_deref().unwrap_or("latest"),
        })
    }
}

/// Pulls images into the cache, for a lab's nodes or for the user.
pub struct Puller {
    pub(crate) cache: Cache,
    /// The lab's access, or `None` for the user, who may use any registry.
    access: Option<Access>,
    /// The time and reason of each registry's last slow failure.
    outages: Mutex<BTreeMap<String, (Instant, String)>>,
    /// The images whose documents a registry has just failed to provide.
    failed_lookups: RecentFailures,
    /// The same for their layers.
    failed_downloads: RecentFailures,
}

/// An image in the cache. Its layers stay there at least as long as this value exists.
pub struct Pulled {
    /// The image's documents.
    pub description: Description,
    /// Whether any layer had to be downloaded.
    pub downloaded: bool,
    _lease: Arc<Locks>,
}

impl Puller {
    /// Creates a puller for the user's own commands. It always asks the registry, and reports a failure to do so.
    pub fn for_user(cache: Cache) -> Self {
        Self {
            cache,
            access: None,
            outages: Mutex::default(),
            failed_lookups: RecentFailures::default(),
            failed_downloads: RecentFailures::default(),
        }
    }

    /// Creates a puller for a lab's nodes.
    pub fn for_lab(cache: Cache, access: Access) -> Self {
        Self { access: Some(access), ..Self::for_user(cache) }
    }

    /// Returns how to reach a registry, or the reason not to.
    pub(crate) fn remote(&self, registry: &str) -> Result<Remote> {
        let settings = Settings::read()?;
        let remote = match self.access.as_ref().map(|access| access.source) {
            None => settings.remote(),
            Some(Source::Registries) => settings.remote_for_node(registry).ok_or_else(|| not_allowed(registry))?,
            Some(_) => return Err(unavailable("this lab is offline and never downloads images".into())),
        };
        if let Some(setting) = settings.offline() {
            return Err(unavailable(format!("swarmlab is offline because {setting}")));
        }

        let outages = self.outages.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((since, why)) = outages.get(registry)
            && since.elapsed() < OUTAGE
        {
            return Err(unavailable(why.clone()));
        }
        Ok(remote)
    }

    fn pin(&self, image: &ImageReference) -> Result<ImageReference> {
        if is_builtin(image) {
            let why = format!("{}: names under swarmlab/ are reserved for the built-in images", image.familiar());
            return Err(Error::new(Kind::NotFound, why).into());
        }

        let Some(access) = &self.access else { return Ok(image.clone()) };
        match access.pin(image) {
            Some(pinned) => Ok(pinned),
            None if access.source == Source::Pinned => {
                Err(unavailable(format!("{} isn't one of the images that the assignment lists", image.familiar())))
            }
            None => Ok(image.clone()),
        }
    }

    /// Returns an image's documents, without downloading its layers.
    ///
    /// # Errors
    /// Fails if neither the cache nor the registry has the image.
    pub async fn describe(&self, image: &ImageReference, login: Option<&Login>) -> Result<Description, Failure> {
        let image = self.pin(image)?;
        self.resolve(&image, login).await.map_err(|error| self.advise(&image, error))
    }

    /// Returns the documents of a cached image, without contacting its registry.
    pub(crate) fn cached(&self, image: &ImageReference) -> Result<Option<Description>> {
        Ok(self.cache.index()?.find(&self.pin(image)?).and_then(|(digest, _)| self.cache.description(digest)))
    }

    /// Finds the documents that a name refers to, in the cache or in the registry.
    async fn resolve(&self, image: &ImageReference, login: Option<&Login>) -> Result<Description> {
        // Nodes often ask for the same name at once. They take turns, so that the later ones reuse the first answer.
        let _turn = self.lock(image.to_string()).await?;
        let index = self.cache.index()?;
        let for_node = self.access.is_some();
        let found = index.find(image);
        let cached = found.and_then(|(digest, _)| self.cache.description(digest));

        // The registry can't change what a digest means, and a node never replaces an image from an archive.
        let is_loaded = found.is_some_and(|(_, entry)| entry.loaded);
        let is_final = image.digest.is_some() || (for_node && is_loaded);
        if is_final && let Some(cached) = cached {
            return Ok(cached);
        }

        // Only a node's request falls back to the cached image, for example when the registry is unavailable.
        let fallback = if for_node { cached } else { None };
        let answer = self.look_up(&index, image, login, fallback.is_some()).await;
        match (answer, fallback) {
            // A node without credentials may use a private image that the user has put in the cache.
            (Err(error), Some(cached)) if error.failure.is_unavailable || login.is_none() => Ok(cached),
            (answer, _) => answer,
        }
    }

    /// Returns the registry's answer about a name, reusing a recent one if possible.
    async fn look_up(
        &self,
        index: &Index,
        image: &ImageReference,
        login: Option<&Login>,
        has_fallback: bool,
    ) -> Result<Description> {
        let remote = self.remote(&image.domain)?;

        let for_node = self.access.is_some();
        let recent_digest = if for_node { index.recent_answer(image, now()) } else { None };
        if let Some(digest) = image.digest.as_deref().or(recent_digest)
            && let Some(description) = self.cache.description(digest)
        {
            return Ok(description);
        }

        let request = self.ask_registry(&remote, image, login, has_fallback);
        unless_just_refused(&self.failed_lookups, image, login, request).await
    }

    /// Asks the registry about a name. If the cache `has_fallback` for it, the registry gets only a short time to answer.
    async fn ask_registry(
        &self,
        remote: &Remote,
        image: &ImageReference,
        login: Option<&Login>,
        has_fallback: bool,
    ) -> Result<Description> {
        let platform = &read_platform("")?;
        let began = Instant::now();
        let limit = if has_fallback { REVALIDATION_TIMEOUT } else { Duration::MAX };
        let ask = |repository| self.ask_repository(repository, image, platform);
        let timed_answer = tokio::time::timeout(limit, remote.try_each(image, login, ask)).await;

        // After a timeout, the cached image counts as the answer, so that the nodes in the queue don't each wait. The registry
        // may only be slow, so that isn't an outage.
        let answer = match timed_answer {
            Ok(answer) => answer,
            Err(_timed_out) => {
                Ok(self.cached(image)?.ok_or_else(|| unavailable("the registry isn't responding".into()))?)
            }
        };

        self.record_answer(image, &answer, began)?;
        answer
    }

    /// Records the tag's digest, or an outage if the network was slow to fail the request that `began` at that time. A
    /// registry's own refusal is no outage, because it concerns only this image.
    fn record_answer(&self, image: &ImageReference, answer: &Result<Description>, began: Instant) -> Result<()> {
        match answer {
            Ok(description) if image.digest.is_none() => self
                .cache
                .edit(|index| {
                    index.answered(image, &description.manifest.digest, now());
                    Ok(())
                })
                .map_err(storage)?,
            Err(PullError { failure, cause: Cause::Other, .. })
                if failure.is_unavailable && began.elapsed() > REVALIDATION_TIMEOUT =>
            {
                let outage = (Instant::now(), failure.error.message.clone());
                self.outages.lock().unwrap_or_else(PoisonError::into_inner).insert(image.domain.clone(), outage);
            }
            _ => {}
        }
        Ok(())
    }

    /// Downloads and stores an image's documents, unless its tag points to documents that are already stored.
    async fn ask_repository(
        &self,
        repository: Repository,
        image: &ImageReference,
        platform: &Platform,
    ) -> Result<Description> {
        // Ask for the tag's digest with HEAD first, because only a manifest download counts toward Docker Hub's limit.
        if image.digest.is_none()
            && let Some(tag) = &image.tag
            && let Some(digest) = digest_of_tag(&repository, image, tag).await?
            && let Some(known) = self.cache.description(&digest)
        {
            return Ok(known);
        }

        let description = Description::download(&repository, image, platform).await?;
        description.check(image, platform).map_err(|error| PullError::new(Cause::Registry, error))?;
        self.cache.store_description(&description).map_err(storage)?;
        Ok(description)
    }

    /// Puts an image in the cache. Dropping the future cancels the downloads.
    ///
    /// # Errors
    /// After a failure, the cache has no new name.
    pub async fn pull(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
        progress: &Progress,
    ) -> Result<Pulled, Failure> {
        let pinned = self.pin(image)?;
        let pull = async {
            let description = self.resolve(&pinned, login).await?;
            description.check(image, &read_platform("")?)?;
            progress.pulling(image).await;

            let lease = self.lease_layers(&description).await?;
            let downloaded = self.fetch_layers(&pinned, login, &description, progress).await?;
            self.cache.add(&pinned, &description, false).map_err(storage)?;
            Ok(Pulled { description, downloaded, _lease: lease })
        };

        pull.await.map_err(|error: PullError| {
            // The layers of a broken download are kept for the next attempt.
            if !error.failure.is_unavailable {
                let _ = self.cache.sweep();
            }
            self.advise(&pinned, error)
        })
    }

    /// Keeps an image's layers from being removed until the result is dropped.
    async fn lease_layers(&self, description: &Description) -> Result<Arc<Locks>> {
        let lease = Arc::new(Locks::new(&self.cache.dir)?);
        let held = lease.clone();
        let layers = description.layers.clone();
        blocking(move || layers.iter().try_for_each(|(_, diff_id)| held.share(diff_id))).await?;
        Ok(lease)
    }

    /// Downloads and extracts the layers that the cache lacks. Returns `false` if there were none.
    async fn fetch_layers(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
        description: &Description,
        progress: &Progress,
    ) -> Result<bool> {
        let layers = self.cache.layers()?;
        let missing = &self.missing_layers(description, progress).await?;
        if missing.is_empty() {
            return Ok(false);
        }
        let limit = Settings::read()?.max_size();
        if description.download_size() > limit {
            return Err(too_large(limit).into());
        }

        let fetch_all = |repository| self.fetch_from(repository, image, missing, limit, progress);
        let fetch = async { self.remote(&image.domain)?.try_each(image, login, fetch_all).await };
        let fetched = unless_just_refused(&self.failed_downloads, image, login, fetch).await;

        if let Err(mut error) = fetched {
            // A layer may be missing only because it was cached with file owners that this user can no longer map.
            let [with_owners, _] = self.cache.all_layers();
            let is_unreadable = |diff_id| with_owners.get(diff_id).is_some() && layers.get(diff_id).is_none();
            if missing.iter().any(|(_, diff_id)| is_unreadable(diff_id)) {
                error.failure.error.message +=
                    ". The cached copy needs subordinate user IDs, which you no longer have; see `swarmlab doctor`";
            }
            return Err(error);
        }

        self.cache.make_room(limit, [description])?;
        Ok(true)
    }

    /// Reports whether each distinct layer is cached, and returns the blobs and diff IDs of those that aren't.
    async fn missing_layers<'a>(
        &self,
        description: &'a Description,
        progress: &Progress,
    ) -> Result<Vec<&'a (Descriptor, String)>> {
        let cached = self.cache.layers()?;
        let mut seen = BTreeSet::new();
        let mut missing = Vec::new();

        for layer in &description.layers {
            let (blob, diff_id) = layer;
            if !seen.insert(diff_id) {
                continue;
            }

            self.cache.restore_owners(diff_id).map_err(storage)?;
            if cached.get(diff_id).is_some() {
                progress.step(&short(&blob.digest), "Already exists").await;
            } else {
                progress.step(&short(&blob.digest), "Pulling fs layer").await;
                missing.push(layer);
            }
        }
        Ok(missing)
    }

    /// Fetches layers from one registry or mirror, several at a time.
    async fn fetch_from(
        &self,
        repository: Repository,
        image: &ImageReference,
        layers: &[&(Descriptor, String)],
        max_bytes: u64,
        progress: &Progress,
    ) -> Result<()> {
        // A layer is retried for a while, which would be wasted on a mirror that is down.
        repository.reach().await.map_err(|error| PullError::of(error, image))?;

        let fetches = layers.iter().map(|layer| self.fetch_layer(&repository, image, layer, max_bytes, progress));
        stream::iter(fetches).buffer_unordered(PARALLEL_LAYERS).try_collect::<()>().await
    }

    async fn fetch_layer(
        &self,
        repository: &Repository,
        image: &ImageReference,
        (blob, diff_id): &(Descriptor, String),
        max_bytes: u64,
        progress: &Progress,
    ) -> Result<()> {
        let name = short(&blob.digest);
        let mut download_lock = Locks::new(&self.cache.dir)?;
        if !download_lock.try_take(&format!("download {diff_id}")) {
            progress.step(&name, "Waiting").await;
            download_lock = self.lock(format!("download {diff_id}")).await?;
        }

        // Whoever held the lock may have downloaded the layer.
        if self.cache.layers()?.get(diff_id).is_none() {
            let scratch = self.cache.scratch().map_err(storage)?;
            let path = scratch.path.join("blob");
            let bar = progress.bar(&name, "Downloading", blob.size);
            repository.blob(blob, &path, &bar).await.map_err(|error| PullError::of(error, image))?;

            progress.step(&name, "Extracting").await;
            let extracted = self.extract(path, diff_id.clone(), max_bytes, scratch, download_lock).await;
            extracted.map_err(|error| {
                let cause = if error.kind == Kind::InvalidArgument { Cause::Registry } else { Cause::Storage };
                PullError::new(cause, failed(format_args!("failed to extract layer {}: {error}", blob.digest)))
            })?;
        }

        progress.step(&name, "Pull complete").await;
        Ok(())
    }

    /// Extracts the downloaded layer at `path` into the cache, on another thread.
    async fn extract(
        &self,
        path: PathBuf,
        diff_id: String,
        max_bytes: u64,
        scratch: Scratch,
        download_lock: Locks,
    ) -> Result<(), Error> {
        let layers = self.cache.layers_dir();

        blocking(move || {
            let input = File::open(&path).map_err(io_error("read", &path))?;
            let job = Job::Extract { layers, scratch: scratch.path.clone(), diff_id, max_bytes };
            let result = job.run(input.into(), Stdio::null());
            // This thread owns the lock and the directory, because it continues if the pull is canceled.
            drop((download_lock, scratch));
            result.map(drop)
        })
        .await
    }

    async fn lock(&self, name: String) -> Result<Locks> {
        let locks = Locks::new(&self.cache.dir)?;
        Ok(blocking(move || locks.take(&name).map(|()| locks)).await?)
    }

    /// Adds what the user can do about a failure.
    fn advise(&self, image: &ImageReference, error: PullError) -> Failure {
        let PullError { mut failure, cause, .. } = error;
        let name = image.familiar();
        let why = &failure.error.message;

        failure.error.message = match cause {
            Cause::Storage => {
                let dir = self.cache.dir.display();
                format!("{why}. Check that there is space for {dir}; `swarmlab image prune --all` frees some")
            }
            Cause::Credentials => {
                format!("{why}. To pull {name}, check your user name and password with `docker login`")
            }
            _ if failure.is_unavailable && crate::IN_PAGE => {
                format!(
                    "{name} can't be downloaded in a browser. Use one that `docker images` lists, or install swarmlab"
                )
            }
            _ if failure.is_unavailable => {
                let when = match cause {
                    Cause::RateLimit => "the rate limit has expired",
                    Cause::Registry => "the registry has recovered",
                    _ => "you are online",
                };
                let pull = match self.access {
                    Some(_) => format!("run `swarmlab image pull {name}` outside the lab"),
                    None => "try again".into(),
                };
                format!(
                    "{name} can't be downloaded: {why}. When {when}, {pull}. If you are offline, get the image as a file \
                     and run `swarmlab image load FILE`"
                )
            }
            _ => return failure,
        };
        failure
    }
}

/// Sends `request`, unless the registry has just refused the same one. Failures on this side aren't remembered, so
/// fixing the network or the settings takes effect immediately.
async fn unless_just_refused<T>(
    recent: &RecentFailures,
    image: &ImageReference,
    login: Option<&Login>,
    request: impl Future<Output = Result<T>>,
) -> Result<T> {
    recent.check(image, login, Instant::now())?;

    request.await.inspect_err(|error| {
        if matches!(error.cause, Cause::Credentials | Cause::RateLimit | Cause::Registry) {
            recent.record(image, login, error, Instant::now());
        }
    })
}

impl Cache {
    /// Extracts a layer again if the user has gained subordinate IDs since it was cached.
    pub(crate) fn restore_owners(&self, diff_id: &str) -> container_runtime::Result<()> {
        let [_, without_owners] = self.all_layers();
        if without_owners.get(diff_id).is_some() && self.layers()?.get(diff_id).is_none() {
            let scratch = self.scratch()?;
            let job = Job::RestoreOwners {
                layers: self.layers_dir(),
                scratch: scratch.path.clone(),
                diff_id: diff_id.into(),
            };
            job.run(Stdio::null(), Stdio::null())?;
        }
        Ok(())
    }
}

fn not_allowed(registry: &str) -> PullError {
    let path = Settings::path();
    unavailable(format!("labs may pull from {registry} only if it is in the list `allow` in {}", path.display()))
}

fn unavailable(why: String) -> PullError {
    Failure { error: Error::new(Kind::NotFound, why), is_unavailable: true }.into()
}

fn storage(error: Error) -> PullError {
    PullError::new(Cause::Storage, error)
}

/// Asks for a tag's digest with HEAD. Fails only if the registry is unavailable.
async fn digest_of_tag(repository: &Repository, image: &ImageReference, tag: &str) -> Result<Option<String>> {
    match repository.digest_of(tag).await.map_err(|error| PullError::of(error, image)) {
        Ok(digest) => Ok(digest),
        Err(error) if error.failure.is_unavailable => Err(error),
        // A response to HEAD has no body, so the next request gets the better error message.
        Err(_) => Ok(None),
    }
}
