//! Pulls and pushes images, for `docker pull`, `docker push` and swarm tasks. This module ties together the registry
//! client, the image store and the node's settings.
//!
//! A node reaches Docker Hub and other outside registries directly, through a lab's [gateway], or not at all. See
//! [`Outside`].

mod description;
mod failure;
pub mod gateway;
mod progress;
mod pull;
mod push;
mod remote;
mod trust;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;
use registry_client::{Document, Login, Manifest, Platform, Repository};
use serde::{Deserialize, Serialize};

pub use description::{Description, read_platform};
pub use failure::{Cause, Failure, PullError, RecentFailures};
use gateway::{Gateway, Request};
pub use progress::Progress;
pub use remote::{Remote, split_url};

use super::{Engine, RegistryConfig};

/// The default registry, for names that don't specify one.
pub const DOCKER_HUB: &str = "docker.io";

/// How many failed lookups are remembered for [`Engine::warning_for_image`].
const REMEMBERED_FAILURES: usize = 16;

/// How a node reaches Docker Hub and other registries outside its own network.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outside {
    /// It never contacts Docker Hub, and connects to any other registry itself.
    #[default]
    NoDockerHub,
    /// It connects to every registry itself, as Docker does.
    Direct,
    /// It asks a lab's gateway.
    Gateway(Gateway),
}

/// The way to one registry.
enum Route<'a> {
    None,
    Direct,
    Gateway(&'a Gateway),
    /// Directly, or else through the gateway. A name such as `localhost:5000` may mean the node or the lab's machine.
    Either(&'a Gateway),
}

/// Returns whether a name is reserved for the built-in images. Such a name is never looked up outside a lab.
pub fn is_builtin(image: &ImageReference) -> bool {
    image.domain == DOCKER_HUB && image.path.starts_with("swarmlab/")
}

/// The node's registry settings and pull locks.
#[derive(Default)]
pub struct Registries {
    /// The registries that may be accessed without TLS, by name or CIDR range.
    insecure: Vec<String>,
    outside: Outside,
    /// The latest failed lookups of outside images, by name.
    failures: Mutex<VecDeque<(String, String)>>,
    /// The tasks' failed pulls, on a node without a gateway.
    task_failures: RecentFailures,
    /// A lock per image. Concurrent pulls of the same image run one after another, so that the later pull can reuse the
    /// downloaded layers.
    pulls: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

impl Registries {
    /// Creates the settings from the operator's list of insecure registries.
    pub fn new(insecure: Vec<String>) -> Self {
        Self { insecure, ..Self::default() }
    }

    /// Sets how outside registries are reached.
    #[must_use]
    pub fn reaching(self, outside: Outside) -> Self {
        Self { outside, ..self }
    }

    async fn route(&self, registry: &str) -> Route<'_> {
        match &self.outside {
            Outside::NoDockerHub if registry == DOCKER_HUB => Route::None,
            Outside::NoDockerHub | Outside::Direct => Route::Direct,
            Outside::Gateway(gateway) if registry != DOCKER_HUB && gateway.is_in_lab(registry).await => {
                Route::Either(gateway)
            }
            Outside::Gateway(gateway) if registry == DOCKER_HUB || gateway.socket.exists() => Route::Gateway(gateway),
            Outside::Gateway(_) => Route::Direct,
        }
    }

    async fn route_to(&self, image: &ImageReference) -> Route<'_> {
        if is_builtin(image) { Route::None } else { self.route(&image.domain).await }
    }

    fn remember(&self, image: &ImageReference, failure: Option<&Failure>) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.retain(|(name, _)| *name != image.to_string());
        failures.truncate(REMEMBERED_FAILURES - 1);
        if let Some(failure) = failure.filter(|_| !is_builtin(image)) {
            failures.push_front((image.to_string(), failure.error.message.clone()));
        }
    }

    fn pull_lock(&self, image: String) -> Arc<tokio::sync::Mutex<()>> {
        let mut pulls = self.pulls.lock().unwrap_or_else(PoisonError::into_inner);
        pulls.retain(|_, pull_lock| pull_lock.strong_count() > 0);
        if let Some(pull_lock) = pulls.get(&image).and_then(Weak::upgrade) {
            return pull_lock;
        }
        let pull_lock = Arc::default();
        pulls.insert(image, Arc::downgrade(&pull_lock));
        pull_lock
    }
}

impl Engine {
    fn remote(&self) -> Remote {
        let configured = self.config().registries.clone();
        let has_loaded_settings = configured.is_some();
        let RegistryConfig { mut insecure, mirrors } = configured.unwrap_or_default();
        insecure.extend_from_slice(&self.registries().insecure);
        Remote { insecure, mirrors, host: self.runtime().host(), has_loaded_settings, ..Remote::default() }
    }

    /// Returns whether this node may pull from the Docker Hub mirror at `url`. A lab's node only uses mirrors inside the
    /// lab, because the gateway decides which other servers it can pull from.
    pub async fn may_use_mirror(&self, url: &str) -> bool {
        match (&self.registries().outside, split_url(url)) {
            (Outside::Direct, Ok(_)) => true,
            (Outside::Gateway(gateway), Ok((_, server))) => gateway.is_in_lab(server).await,
            _ => false,
        }
    }

    /// Returns a way to an image of Docker Hub that leads only to the mirrors inside the lab, if there are any.
    async fn lab_mirrors(&self, image: &ImageReference) -> Option<Remote> {
        if image.domain != DOCKER_HUB {
            return None;
        }

        let mut remote = self.remote();
        for url in std::mem::take(&mut remote.mirrors) {
            if self.may_use_mirror(&url).await {
                remote.mirrors.push(url);
            }
        }
        remote.docker_hub = Some(remote.mirrors.pop()?);
        Some(remote)
    }

    /// Opens a repository after checking that its registry is reachable.
    async fn repository(&self, image: &ImageReference, login: Option<Login>) -> Result<Repository> {
        let repository = Repository::new(self.remote().origin(&image.domain).await?, &image.path, login);
        repository.reach().await.map_err(failed)?;
        Ok(repository)
    }

    /// Returns whether the node itself connects to Docker Hub, which pushing to it requires.
    pub fn reaches_docker_hub(&self) -> bool {
        matches!(self.registries().outside, Outside::Direct)
    }

    /// Checks that a registry accepts the credentials.
    pub async fn try_login(&self, registry: &str, login: Login) -> Result<()> {
        let unsupported =
            || Error::new(Kind::Unsupported, "this engine has no registry access: login is not supported");
        match self.registries().route(registry).await {
            Route::Direct | Route::Either(_) => self.remote().try_login(registry, login).await,
            Route::Gateway(gateway) => {
                let request = Request::Login { registry: registry.to_owned(), login };
                let response = gateway.ask(&request, &Progress::default()).await.ok_or_else(unsupported)?;
                response.map(drop).map_err(|failure| failure.error)
            }
            Route::None => Err(unsupported()),
        }
    }

    /// Fetches an image's manifest and supported platforms from its registry.
    pub async fn look_up(&self, image: &ImageReference, login: Option<Login>) -> Result<(Manifest, Vec<Platform>)> {
        match self.registries().route_to(image).await {
            Route::Direct => self.look_up_directly(image, login.as_ref()).await.map_err(|failure| failure.error),
            Route::Either(gateway) => match self.look_up_directly(image, login.as_ref()).await {
                Ok(found) => Ok(found),
                // Fall back to the gateway. If that fails too, report the direct attempt's error.
                Err(direct) if direct.is_unavailable => {
                    look_up_through(gateway, image, login).await.map_err(|_| direct.error)
                }
                Err(direct) => Err(direct.error),
            },
            Route::Gateway(gateway) => {
                if let Some(mirrors) = self.lab_mirrors(image).await
                    && let Ok(found) = mirrors.first(image, login.as_ref(), |mirror| look_up_in(mirror, image)).await
                {
                    return self.finish_outside_lookup(image, Ok(found));
                }
                self.finish_outside_lookup(image, look_up_through(gateway, image, login).await)
            }
            Route::None => self.finish_outside_lookup(image, Err(no_access(image))),
        }
    }

    /// Remembers the outcome of a lookup outside the lab for `warning_for_image`, and converts its failure.
    fn finish_outside_lookup<T>(&self, image: &ImageReference, outcome: std::result::Result<T, Failure>) -> Result<T> {
        self.registries().remember(image, outcome.as_ref().err());
        outcome.map_err(|Failure { error, is_unavailable }| match is_unavailable {
            true => Error::new(Kind::Forbidden, error.message),
            false => error,
        })
    }

    async fn look_up_directly(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
    ) -> std::result::Result<(Manifest, Vec<Platform>), Failure> {
        self.remote().first(image, login, |repository| look_up_in(repository, image)).await
    }

    /// Explains why a service's tasks are unlikely to get this image: it isn't on this node, and its lookup has just
    /// failed. Docker's clients look up the image before they create a service, but don't show the reason for a failure.
    pub fn warning_for_image(&self, image: &str) -> Option<String> {
        let name = ImageReference::tagged(image).ok()?.to_string();
        let failures = self.registries().failures.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, reason) = failures.iter().find(|(failed, _)| *failed == name)?;
        self.runtime().images().resolve(image).is_err().then(|| reason.clone())
    }
}

async fn look_up_through(
    gateway: &Gateway,
    image: &ImageReference,
    login: Option<Login>,
) -> std::result::Result<(Manifest, Vec<Platform>), Failure> {
    let request = Request::Describe { image: image.to_string(), login };
    let response = gateway.ask(&request, &Progress::default()).await.ok_or_else(|| no_access(image))?;
    let (documents, _connection) = response?;
    let description = Description::new(documents)?;
    Ok((description.manifest.clone(), description.platforms()))
}

async fn look_up_in(
    repository: Repository,
    image: &ImageReference,
) -> std::result::Result<(Manifest, Vec<Platform>), Failure> {
    // Unlike a pull, a lookup reports the registry's own message.
    let refused = |error: registry_client::Error| Failure { error: failed(error.clone()), ..Failure::of(error, image) };
    repository.reach().await.map_err(refused)?;
    let manifest = repository.manifest(wanted(image)).await.map_err(refused)?;

    let platforms = match manifest.read().map_err(failed)? {
        Document::Index(images) => images.into_iter().filter_map(|image| image.platform).collect(),
        Document::Image { config, .. } => {
            let config = repository.document(&config).await.map_err(refused)?;
            let invalid = |error| Error::new(Kind::Internal, format!("invalid image configuration: {error}"));
            vec![serde_json::from_slice(&config).map_err(invalid)?]
        }
    };
    Ok((manifest, platforms))
}

/// Returns the error for an image that this node has no way to get.
fn no_access(image: &ImageReference) -> Failure {
    let reason = match is_builtin(image) {
        true => "no built-in image has this name and tag",
        false => "this engine has no registry access",
    };
    let why = format!(
        "pull access denied for {}: {reason}, and {} is not on this node. Load an archive with docker load, or use an image listed by docker images",
        image.familiar_name(),
        image.familiar()
    );
    Failure { error: Error::new(Kind::NotFound, why), is_unavailable: true }
}

/// Returns the digest or tag to request for an image, defaulting to `latest`.
fn wanted(image: &ImageReference) -> &str {
    image.digest.as_deref().or(image.tag.as_deref()).unwrap_or("latest")
}

/// Converts a registry error into an engine error.
fn failed(error: registry_client::Error) -> Error {
    let kind = if error.is_not_found() { Kind::NotFound } else { Kind::Internal };
    Error::new(kind, error.to_string())
}

/// Returns the first 12 digits of a digest, for display.
pub fn short(digest: &str) -> String {
    digest.trim_prefix("sha256:").chars().take(12).collect()
}

/// Runs slow file operations on a blocking thread.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::new(Kind::Internal, format!("a background file operation failed: {error}")))?
}
