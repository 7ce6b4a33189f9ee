//! Connects to registries, using the machine's certificates, proxies and Docker Hub mirrors.

use container_runtime::{Error, Host, Kind, Result};
use image_reference::ImageReference;
use registry_client::{Document, Login, Platform, Proxies, Repository, Server, choose};

use super::{DOCKER_HUB, Description, blocking, failed, trust, wanted};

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
}

/// Why a registry didn't provide an image.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub struct Failure {
    /// The error to report.
    pub error: Error,
    /// Whether there was no answer about the image, because the registry is unreachable, overloaded or off limits.
    pub is_unavailable: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, is_unavailable: false }
    }
}

impl Failure {
    /// Converts a registry error, using Docker's messages for missing or inaccessible images.
    pub fn of(error: registry_client::Error, image: &ImageReference) -> Self {
        use registry_client::Error::{Failed, Refused};
        let is_unavailable = matches!(error, Failed { .. } | Refused { status: 429 | 500.., .. });
        let message = match if let Refused { code, .. } = &error { code.as_str() } else { "" } {
            "MANIFEST_UNKNOWN" => format!("manifest for {} not found", image.familiar()),
            "NAME_UNKNOWN" => format!("repository {} not found", image.familiar_name()),
            "DENIED" => format!(
                "pull access denied for {}, repository does not exist or may require 'docker login'",
                image.familiar_name()
            ),
            _ => return Self { error: failed(error), is_unavailable },
        };
        Error::new(Kind::NotFound, format!("{message}: {error}")).into()
    }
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
        let (mirrors, origin) = self.servers(&image.domain).await?;
        let open = |server| Repository::new(server, &image.path, login.cloned());
        for mirror in mirrors {
            match work(open(mirror)).await {
                Ok(found) => return Ok(found),
                Err(failure) => tracing::info!(image = image.familiar(), "a mirror failed: {}", failure.error),
            }
        }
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
    /// A rejection has the same message as in `docker login`.
    pub async fn try_login(&self, registry: &str, login: Login) -> Result<()> {
        Repository::new(self.origin(registry).await?, "", Some(login)).try_login().await.map_err(failed)
    }

    /// Returns the server for a registry's name.
    pub(super) async fn origin(&self, domain: &str) -> Result<Server> {
        Ok(self.servers(domain).await?.1)
    }

    /// Returns a registry's mirrors, and the registry itself.
    async fn servers(&self, domain: &str) -> Result<(Vec<Server>, Server)> {
        let (remote, domain) = (self.clone(), domain.to_owned());
        blocking(move || {
            let named = |name: &str| {
                let server = remote.server(name, None)?;
                Ok::<_, Error>(if remote.public_only { server.public_only() } else { server })
            };
            if domain != DOCKER_HUB {
                return Ok((Vec::new(), named(&domain)?));
            }
            let (more, origin) = match &remote.docker_hub {
                Some(url) => (Vec::new(), remote.server_at(url)?),
                None => (trust::mirrors(remote.host)?, named(DOCKER_HUB_SERVER)?),
            };
            let mirrors = remote.mirrors.iter().chain(&more).map(|url| remote.server_at(url));
            Ok((mirrors.collect::<Result<_>>()?, origin))
        })
        .await
    }

    fn server_at(&self, url: &str) -> Result<Server> {
        let (plain, name) = split_url(url)?;
        self.server(name, Some(plain))
    }

    fn server(&self, name: &str, plain: Option<bool>) -> Result<Server> {
        let trust = trust::of(name, &self.insecure, plain, self.host)?;
        let proxies = Proxies::from_variables(|name| std::env::var(name).ok());
        Ok(Server::new(name, &trust).map_err(failed)?.through(proxies))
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
        let refused = |error| Failure::of(error, image);
        let mut documents = vec![repository.manifest(wanted(image)).await.map_err(refused)?];
        if let Document::Index(all) = documents[0].read().map_err(failed)? {
            let chosen = choose(&all, platform).map_err(failed)?;
            documents.push(repository.manifest(&chosen.digest).await.map_err(refused)?);
        }
        let config = match documents[documents.len() - 1].read().map_err(failed)? {
            Document::Image { config, .. } => repository.document(&config).await.map_err(refused)?,
            Document::Index(_) => Vec::new(),
        };
        let texts = documents.into_iter().map(|manifest| manifest.bytes).chain([config]).map(String::from_utf8);
        let texts = texts.collect::<std::result::Result<_, _>>();
        Ok(Description::new(texts.map_err(|_| Error::new(Kind::Internal, "the image configuration is not UTF-8"))?)?)
    }
}
