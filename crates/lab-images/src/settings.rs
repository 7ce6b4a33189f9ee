//! The user's settings for images, in `images.toml`.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::PathBuf;

use container_engine::registry::{DOCKER_HUB, Remote, split_url};
use container_runtime::{Error, Kind, Result};
use serde::Deserialize;

use crate::io_error;

/// The registries that nodes may pull from without being listed in the settings. Each is open to anyone.
const PUBLIC_REGISTRIES: [&str; 14] = [
    DOCKER_HUB,
    "cgr.dev",
    "codeberg.org",
    "docker.elastic.co",
    "gcr.io",
    "ghcr.io",
    "lscr.io",
    "mcr.microsoft.com",
    "public.ecr.aws",
    "quay.io",
    "registry.access.redhat.com",
    "registry.fedoraproject.org",
    "registry.gitlab.com",
    "registry.k8s.io",
];
const MAX_FILE_BYTES: u64 = 64 << 10;
const DEFAULT_MAX_SIZE: u64 = 20_000_000_000;

/// The contents of `images.toml`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    /// More registries that nodes may pull from, as `HOST[:PORT]`.
    allow: Vec<String>,
    /// The registries that are accessed without TLS.
    insecure: Vec<String>,
    mirrors: Vec<Url>,
    docker_hub: Option<Url>,
    max_size: Option<Size>,
    offline: bool,
}

/// Why the settings file is invalid.
#[derive(Debug, thiserror::Error)]
enum ParseError {
    #[error("the file is larger than {} KiB", MAX_FILE_BYTES >> 10)]
    TooLarge,
    #[error("the file isn't UTF-8; save it with that encoding")]
    Encoding(#[from] std::str::Utf8Error),
    /// The line itself isn't quoted, because a node can see this message.
    #[error("line {line}: {}", source.message())]
    Toml { line: usize, source: toml::de::Error },
}

#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
struct Url(String);

impl TryFrom<String> for Url {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        split_url(&text)?;
        Ok(Self(text))
    }
}

/// A number of bytes.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
struct Size(u64);

#[derive(Debug, thiserror::Error)]
#[error("expected a whole number of MB or GB, such as \"20GB\"")]
struct InvalidSize;

impl TryFrom<String> for Size {
    type Error = InvalidSize;

    fn try_from(text: String) -> std::result::Result<Self, Self::Error> {
        let text = text.trim().to_uppercase();
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let factor = match unit.trim() {
            "KB" => 1_000,
            "MB" => 1_000_000,
            "GB" => 1_000_000_000,
            _ => return Err(InvalidSize),
        };
        let number: u64 = number.parse().map_err(|_| InvalidSize)?;
        number.checked_mul(factor).map(Self).ok_or(InvalidSize)
    }
}

/// Returns whether `SWARMLAB_OFFLINE` forbids contacting outside registries.
pub fn is_offline() -> bool {
    std::env::var_os("SWARMLAB_OFFLINE").is_some_and(|value| !value.is_empty() && value != "0")
}

impl Settings {
    /// Returns the path of the settings file.
    pub fn path() -> PathBuf {
        let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let home = || absolute("HOME").unwrap_or_else(|| "/".into()).join(".config");
        absolute("XDG_CONFIG_HOME").unwrap_or_else(home).join("swarmlab/images.toml")
    }

    /// Reads the settings file, which may be missing.
    pub fn read() -> Result<Self> {
        let path = Self::path();
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error("read", &path)(error)),
            _ => Self::parse(&bytes)
                .map_err(|why| Error::new(Kind::InvalidArgument, format!("{}: {why}", path.display()))),
        }
    }

    fn parse(bytes: &[u8]) -> std::result::Result<Self, ParseError> {
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(ParseError::TooLarge);
        }

        let text = std::str::from_utf8(bytes)?.trim_start_matches('\u{feff}');
        toml::from_str(text).map_err(|source: toml::de::Error| {
            let before = source.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            ParseError::Toml { line: before.matches('\n').count() + 1, source }
        })
    }

    /// Returns the limit on the cache's extracted layers, in bytes.
    pub fn max_size(&self) -> u64 {
        self.max_size.as_ref().map_or(DEFAULT_MAX_SIZE, |size| size.0)
    }

    /// Returns the setting that forbids contacting registries, if there is one.
    pub fn offline(&self) -> Option<String> {
        match (is_offline(), self.offline) {
            (true, _) => Some("SWARMLAB_OFFLINE is set".into()),
            (_, true) => Some(format!("`offline` is set in {}", Self::path().display())),
            _ => None,
        }
    }

    /// Returns how the user's own commands reach registries.
    pub fn remote(&self) -> Remote {
        let mut remote = Remote::default();
        remote.insecure.clone_from(&self.insecure);
        remote.mirrors = self.mirrors.iter().map(|url| url.0.clone()).collect();
        remote.docker_hub = self.docker_hub.as_ref().map(|url| url.0.clone());
        remote
    }

    /// Returns how to reach a registry on a node's behalf, or `None` if nodes may not use it.
    pub fn remote_for_node(&self, registry: &str) -> Option<Remote> {
        let is_allowed = self.allow.iter().any(|allowed| allowed.eq_ignore_ascii_case(registry));
        let mut remote = self.remote();
        remote.public_only = !is_allowed;
        (is_allowed || PUBLIC_REGISTRIES.contains(&registry)).then_some(remote)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_registries_may_have_private_addresses() {
        let settings =
            Settings::parse("\u{feff}allow = [\"Lab.example:5000\"]\r\nmax_size = \"2 gb\"\r\n".as_bytes()).unwrap();
        let public_only = |registry| settings.remote_for_node(registry).map(|remote| remote.public_only);
        assert_eq!(public_only("lab.example:5000"), Some(false));
        assert_eq!(public_only(DOCKER_HUB), Some(true));
        for other in ["lab.example", "lab.example:22", "docker.io:22", "docker.io.example", "localhost:5000"] {
            assert_eq!(public_only(other), None, "{other}");
        }
        assert_eq!(settings.max_size(), 2_000_000_000);
    }

    #[test]
    fn a_mistake_is_reported_with_its_line() {
        let cases: [(&[u8], &str); 6] = [
            (b"\nmirror = []", "line 2: unknown field `mirror`"),
            (b"max_size = \"20\"", "line 1: expected a whole number of MB or GB"),
            (b"max_size = \"99999999999999GB\"", "line 1: expected a whole number of MB or GB"),
            (b"mirrors = [\"mirror.example\"]", "line 1: invalid registry URL \"mirror.example\""),
            (b"docker_hub = \"https://ann:secret@hub.example\"", "line 1: invalid registry URL \"hub.example\""),
            (b"\xff\xfea\0", "the file isn't UTF-8"),
        ];
        for (text, expected) in cases {
            let message = Settings::parse(text).unwrap_err().to_string();
            assert!(message.starts_with(expected), "{message}");
        }
    }
}
