//! Pulls and pushes images, for `docker pull`, `docker push` and swarm tasks. This module ties together the registry
//! client, the image store and the node's settings.
//!
//! An image name without a registry refers to Docker Hub. Lab nodes can't reach Docker Hub, so such an image must
//! already be on the node.

mod progress;
mod pull;
mod push;
mod trust;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;
use registry_client::{Document, Login, Manifest, Platform, Proxies, Repository, Server};

pub use progress::Progress;

use super::Engine;

/// The default registry, for names that don't specify one.
pub const DOCKER_HUB: &str = "docker.io";

/// The node's registry settings and pull locks.
#[derive(Default)]
pub struct Registries {
    /// The registries that may be accessed without TLS, by name or CIDR range.
    insecure: Vec<String>,
    /// A lock per image. Concurrent pulls of the same image run one after another, so that the later pull can reuse the
    /// downloaded layers.
    pulls: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

impl Registries {
    /// Creates the settings from the operator's list of insecure registries.
    pub fn new(insecure: Vec<String>) -> Self {
        Self { insecure, pulls: Mutex::default() }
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
    /// Opens a repository after checking that its registry is reachable.
    async fn repository(&self, image: &ImageReference, login: Option<Login>) -> Result<Repository> {
        let repository = self.server(&image.domain).await.map(|server| Repository::new(server, &image.path, login))?;
        repository.reach().await.map_err(failed)?;
        Ok(repository)
    }

    async fn server(&self, domain: &str) -> Result<Server> {
        let (name, host) = (domain.to_owned(), self.runtime().host());
        let insecure = self.registries().insecure.clone();
        let trust = tokio::task::spawn_blocking(move || trust::of(&name, &insecure, host)).await;
        let trust =
            trust.map_err(|error| Error::new(Kind::Internal, format!("failed to read certificates: {error}")))??;
        let proxies = Proxies::from_variables(|name| std::env::var(name).ok());
        Ok(Server::new(domain, &trust).map_err(failed)?.through(proxies))
    }

    /// Checks that a registry accepts the credentials.
    pub async fn try_login(&self, registry: &str, login: Login) -> Result<()> {
        Repository::new(self.server(registry).await?, "", Some(login)).try_login().await.map_err(failed)
    }

    /// Fetches an image's manifest and supported platforms from its registry.
    pub async fn look_up(&self, image: &ImageReference, login: Option<Login>) -> Result<(Manifest, Vec<Platform>)> {
        let repository = self.repository(image, login).await?;
        let manifest = repository.manifest(wanted(image)).await.map_err(failed)?;
        let platforms = match manifest.read().map_err(failed)? {
            Document::Index(all) => all.into_iter().filter_map(|one| one.platform).collect(),
            Document::Image { config, .. } => {
                let config = repository.document(&config).await.map_err(failed)?;
                let platform = serde_json::from_slice(&config);
                vec![
                    platform
                        .map_err(|error| Error::new(Kind::Internal, format!("invalid image configuration: {error}")))?,
                ]
            }
        };
        Ok((manifest, platforms))
    }
}

/// Returns the digest or tag to request for an image, defaulting to `latest`.
fn wanted(image: &ImageReference) -> &str {
    image.digest.as_deref().or(image.tag.as_deref()).unwrap_or("latest")
}

/// Converts a registry error into an engine error.
fn failed(error: registry_client::Error) -> Error {
    let kind = match &error {
        error if error.is_not_found() => Kind::NotFound,
        _ => Kind::Internal,
    };
    Error::new(kind, error.to_string())
}

/// Returns the first 12 digits of a digest, for display.
fn short(digest: &str) -> String {
    digest.strip_prefix("sha256:").unwrap_or(digest).chars().take(12).collect()
}

/// Runs slow file operations on a blocking thread.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::new(Kind::Internal, format!("a background file operation failed: {error}")))?
}
