//! Connects to registries, using the machine's certificates, proxies and Docker Hub mirrors.

use container_runtime::{Error, Host, Kind, Result};
use image_reference::ImageReference;
use registry_client::{Document, Login, Platform, Proxies, Repository, Server, choose};

use super::{Cause, DOCKER_HUB, Description, Failure, PullError, blocking, failed, trust, wanted};

/// The server behind the name `docker.io`.
const DOCKER_HUB_SERVER: &str = "registry-1.docker.io";

/// How to reach registries. `/etc/docker/daemon.json` adds its `insecure-registries` and `registry-mirrors`.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Remote {
    /// The registries that may be accessed without TLS, by name or CIDR range.
    pub insecure: Vec<String>,
    /// The URLs of Docker Hub mirrors, which are tried in order before Docker Hub.
    pub mirrors: Vec<String>,
    /// The URL of a registry that replaces Docker Hub and the mirrors in `daemon.json`.
    pub docker_hub: Option<String>,
    /// Whether the registry that an image names must be at a public address. Mirrors are exempt.
    pub public_only: bool,
    /// The file system in which to look for the settings, if it isn't this process's.
    pub host: Option<Host>,
    /// Whether a daemon has loaded `daemon.json` already, so that a mistake made in it since is no error.
    pub has_loaded_settings: bool,
}

impl Remote {
    /// Calls `work` for each repository that may have the image, until it succeeds.
    ///
    /// # Errors
    /// Fails with the error of the registry that the image names, because mirrors are optional.
    pub async fn first<T, F>(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
        work: impl Fn(Repository) -> F,
    ) -> std::result::Result<T, Failure>
    where
        F: Future<Output = std::result::Result<T, Failure>>,
    {
        self.try_each(image, login, work).await
    }

    /// Like [`first`](Self::first), for any error type, such as [`PullError`].
    ///
    /// # Errors
    /// As for [`first`](Self::first).
    pub async fn try_each<T, E, F>(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
        work: impl Fn(Repository) -> F,
    ) -> std::result::Result<T, E>
    where
        E: From<Error> + Into<Failure>,
        F: Future<Output = std::result::Result<T, E>>,
    {
        let (mirrors, origin) = self.servers(&image.domain).await?;
        let open = |server| Repository::new(server, &image.path, login.cloned());

        for mirror in mirrors {
            match work(open(mirror)).await.map_err(Into::<Failure>::into) {
                Ok(found) => return Ok(found),
                Err(failure) => tracing::info!(image = image.familiar(), "a mirror failed: {}", failure.error),
            }
        }

        let origin = origin.prefer_tls().await;
        work(open(origin)).await
    }

    /// Fetches an image's documents, and returns them with the repository that has its layers.
    ///
    /// # Errors
    /// The errors match Docker's.
    pub async fn describe(
        &self,
        image: &ImageReference,
        login: Option<&Login>,
        platform: &Platform,
    ) -> std::result::Result<(Description, Repository), Failure> {
        self.first(image, login, |repository| async move {
            repository.reach().await.map_err(|error| Failure::of(error, image))?;
            Ok((Description::fetch(&repository, image, platform).await?, repository))
        })
        .await
    }

    /// Checks that a registry accepts the credentials.
    ///
    /// # Errors
    /// A rejection has the kind [`Kind::Forbidden`], and the same message as in `docker login`.
    pub async fn try_login(&self, registry: &str, login: Login) -> Result<()> {
        let repository = Repository::new(self.origin(registry).await?, "", Some(login));
        repository.try_login().await.map_err(|error| match error {
            registry_client::Error::Refused { .. } => Error::new(Kind::Forbidden, error.to_string()),
            _ => failed(error),
        })
    }

    /// Returns the server for a registry's name.
    pub(super) async fn origin(&self, domain: &str) -> Result<Server> {
        Ok(self.servers(domain).await?.1.prefer_tls().await)
    }

    /// Returns a registry's mirrors, and the registry itself.
    async fn servers(&self, domain: &str) -> Result<(Vec<Server>, Server)> {
        let remote = self.clone();
        let domain = domain.to_owned();
        blocking(move || remote.load_servers(&domain)).await
    }

    fn load_servers(&self, domain: &str) -> Result<(Vec<Server>, Server)> {
        if domain != DOCKER_HUB {
            return Ok((Vec::new(), self.named_server(domain)?));
        }

        let (daemon_mirrors, origin) = match &self.docker_hub {
            Some(url) => (Vec::new(), self.server_at(url)?),
            None => (self.daemon_json()?.registry_mirrors, self.named_server(DOCKER_HUB_SERVER)?),
        };
        let is_new =
            |url: &&String| !self.mirrors.iter().any(|known| known.trim_end_matches('/') == url.trim_end_matches('/'));
        let mirrors = self.mirrors.iter().chain(daemon_mirrors.iter().filter(is_new)).map(|url| self.server_at(url));
        Ok((mirrors.collect::<Result<_>>()?, origin))
    }

    /// Reads the file again. Labs that were written when no daemon could be restarted rely on that.
    fn daemon_json(&self) -> Result<trust::Settings> {
        match trust::settings(self.host) {
            Err(_) if self.has_loaded_settings => Ok(trust::Settings::default()),
            settings => settings,
        }
    }

    /// Returns the server that an image names, to which `public_only` applies.
    fn named_server(&self, name: &str) -> Result<Server> {
        let server = self.server(name, None)?;
        Ok(if self.public_only { server.public_only() } else { server })
    }

    fn server_at(&self, url: &str) -> Result<Server> {
        let (plain, name) = split_url(url)?;
        self.server(name, Some(plain))
    }

    fn server(&self, name: &str, plain: Option<bool>) -> Result<Server> {
        let mut insecure = self.daemon_json()?.insecure_registries;
        insecure.extend_from_slice(&self.insecure);

        let server = trust::server(name, &insecure, plain, self.host)?;
        let proxies = Proxies::from_variables(|name| std::env::var(name).ok());
        Ok(server.through(proxies))
    }
}

/// Splits a mirror's URL into whether it uses plain HTTP, and its `HOST[:PORT]`.
///
/// # Errors
/// Fails if the URL has another scheme, credentials or a path.
pub fn split_url(url: &str) -> Result<(bool, &str)> {
    let (scheme, name) = url.trim_end_matches('/').split_once("://").unwrap_or_default();
    if !["http", "https"].contains(&scheme) || name.is_empty() || name.contains(['/', '@', '?', '#', ' ']) {
        // A URL with credentials must not appear in a message.
        let shown = url.rsplit('@').next().unwrap_or_default();
        let why = format!("invalid registry URL {shown:?}: expected https://HOST[:PORT] or http://HOST[:PORT]");
        return Err(Error::new(Kind::InvalidArgument, why));
    }
    Ok((scheme == "http", name))
}

impl Description {
    /// Fetches an image's documents from one repository.
    ///
    /// # Errors
    /// The errors match Docker's.
    pub async fn fetch(
        repository: &Repository,
        image: &ImageReference,
        platform: &Platform,
    ) -> std::result::Result<Description, Failure> {
        Ok(Self::download(repository, image, platform).await?)
    }

    /// Like [`fetch`](Self::fetch), but an error has its cause.
    ///
    /// # Errors
    /// The errors match Docker's.
    pub async fn download(
        repository: &Repository,
        image: &ImageReference,
        platform: &Platform,
    ) -> std::result::Result<Description, PullError> {
        let refused = |error| PullError::of(error, image);
        let mut documents = Vec::new();
        let mut manifest = repository.manifest(wanted(image)).await.map_err(refused)?;
        if let Document::Index(images) = manifest.read().map_err(refused)? {
            let chosen = choose(&images, platform).map_err(refused)?;
            documents.push(manifest.bytes);
            manifest = repository.manifest(&chosen.digest).await.map_err(refused)?;
        }

        let config = match manifest.read().map_err(refused)? {
            Document::Image { config, .. } => repository.document(&config).await.map_err(refused)?,
            // `Description::new` rejects a nested index.
            Document::Index(_) => Vec::new(),
        };
        documents.extend([manifest.bytes, config]);

        let unusable = |error| PullError::new(Cause::Registry, error);
        let Ok(texts) = documents.into_iter().map(String::from_utf8).collect() else {
            return Err(unusable(Error::new(Kind::Internal, "the image configuration is not UTF-8")));
        };
        Description::new(texts).map_err(unusable)
    }
}
