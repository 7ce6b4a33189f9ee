//! API versions, the `/v1.24/` path prefix, and version negotiation.
//!
//! This crate doesn't track which JSON fields belong to which API version. Every client gets responses in the newest
//! format, which is safe because clients ignore unknown fields.

use std::fmt;
use std::str::FromStr;

/// An Engine API version. Versions are ordered from oldest to newest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiVersion {
    /// The major version, which has always been 1.
    pub major: u16,
    /// The minor version, incremented with each API change.
    pub minor: u16,
}

impl ApiVersion {
    /// The oldest version that Docker Engine 28 accepts.
    pub const MIN: Self = Self { major: 1, minor: 24 };
    /// The version that Docker 29.0 introduced.
    pub const DOCKER_29: Self = Self { major: 1, minor: 52 };
    /// The newest version that Docker 29 supports.
    pub const MAX: Self = Self { major: 1, minor: 55 };

    /// Splits a version prefix such as `/v1.43` off a request path. A path without a prefix uses the newest version.
    ///
    /// The prefix is only removed if it parses as a version, so routes such as `/version` are left intact.
    pub fn split_path(path: &str) -> (Option<Self>, &str) {
        let Some(rest) = path.strip_prefix("/v") else {
            return (None, path);
        };
        let end = rest.find('/').unwrap_or(rest.len());
        let (version, rest) = rest.split_at(end);
        match version.parse() {
            Ok(version) => (Some(version), if rest.is_empty() { "/" } else { rest }),
            Err(_) => (None, path),
        }
    }

    /// Checks that the engine supports the API version (`self`) that a client requested.
    pub fn check_supported(self) -> Result<Self, VersionError> {
        if self < Self::MIN {
            Err(VersionError::TooOld { client: self })
        } else if self > Self::MAX {
            Err(VersionError::TooNew { client: self })
        } else {
            Ok(self)
        }
    }

    /// Returns the API version that a client should use, given the version that the engine reported in `/_ping`.
    ///
    /// This is the older of the engine's and the client's versions, or 1.24 if the engine is too old to report a
    /// version.
    pub fn negotiate(engine: Option<Self>) -> Self {
        engine.unwrap_or(Self::MIN).min(Self::MAX)
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl FromStr for ApiVersion {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        let invalid = || VersionError::Invalid(text.chars().take(32).collect());
        let (major, minor) = text.split_once('.').ok_or_else(invalid)?;
        Ok(Self { major: number(major).ok_or_else(invalid)?, minor: number(minor).ok_or_else(invalid)? })
    }
}

/// Parses a number that consists only of digits.
fn number(text: &str) -> Option<u16> {
    if text.bytes().all(|b| b.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// An invalid or unsupported API version. The messages match Docker Engine's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VersionError {
    /// The version is not of the form `1.43`.
    #[error("invalid API version: {0:?}: expected the form 1.43")]
    Invalid(String),
    /// The version is older than [`ApiVersion::MIN`].
    #[error(
        "client version {client} is too old. Minimum supported API version is {}, please upgrade your client to a newer version",
        ApiVersion::MIN
    )]
    TooOld {
        /// The requested version.
        client: ApiVersion,
    },
    /// The version is newer than [`ApiVersion::MAX`].
    #[error("client version {client} is too new. Maximum supported API version is {}", ApiVersion::MAX)]
    TooNew {
        /// The requested version.
        client: ApiVersion,
    },
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn split_path_strips_only_version_prefixes() {
        let v = |minor| Some(ApiVersion { major: 1, minor });
        assert_eq!(ApiVersion::split_path("/v1.43/nodes"), (v(43), "/nodes"));
        assert_eq!(ApiVersion::split_path("/v1.43"), (v(43), "/"));
        assert_eq!(ApiVersion::split_path("/version"), (None, "/version"));
        assert_eq!(ApiVersion::split_path("/volumes"), (None, "/volumes"));
        assert_eq!(ApiVersion::split_path("/nodes"), (None, "/nodes"));
    }

    #[test]
    fn versions_order_by_number_not_by_text() {
        assert!("1.9".parse::<ApiVersion>().unwrap() < "1.24".parse().unwrap());
        for bad in ["", "1", "1.", ".1", "1.x", "1.2.3", "+1.2", "1.99999999"] {
            assert!(bad.parse::<ApiVersion>().is_err(), "{bad}");
        }
    }

    #[test]
    fn version_errors_state_the_supported_range() {
        let error = |text: &str| text.parse::<ApiVersion>().unwrap().check_supported().unwrap_err().to_string();
        assert!(error("1.23").contains("Minimum supported API version is 1.24"));
        assert!(error("1.99").ends_with("Maximum supported API version is 1.55"));
    }

    #[test]
    fn negotiation_picks_the_older_version() {
        assert_eq!(ApiVersion::negotiate("1.41".parse().ok()).to_string(), "1.41");
        assert_eq!(ApiVersion::negotiate("1.60".parse().ok()), ApiVersion::MAX);
        assert_eq!(ApiVersion::negotiate(None), ApiVersion::MIN);
    }
}
