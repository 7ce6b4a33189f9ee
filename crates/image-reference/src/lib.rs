//! Parses image references and converts between the familiar form (`nginx`) and the normalized form
//! (`docker.io/library/nginx:latest`).
//!
//! This crate doesn't contact registries or check whether an image exists.

use std::fmt;
use std::str::FromStr;

const DEFAULT_DOMAIN: &str = "docker.io";
const OFFICIAL_PREFIX: &str = "library/";
const MAX_NAME: usize = 255;
const MAX_TAG: usize = 128;

/// A normalized reference: a registry domain, a path, an optional tag and an optional digest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageReference {
    /// The registry. Defaults to `docker.io`.
    pub domain: String,
    /// The repository within the registry. Official images start with `library/`.
    pub path: String,
    /// The tag, without the `:`.
    pub tag: Option<String>,
    /// The digest, such as `sha256:...`, without the `@`.
    pub digest: Option<String>,
}

impl ImageReference {
    /// Parses a reference and applies the default tag, so `nginx` becomes `nginx:latest`.
    pub fn tagged(text: &str) -> Result<Self, ReferenceError> {
        text.parse().map(Self::with_default_tag)
    }

    /// Sets the tag to `latest` if the reference has neither a tag nor a digest.
    pub fn with_default_tag(mut self) -> Self {
        if self.tag.is_none() && self.digest.is_none() {
            self.tag = Some("latest".into());
        }
        self
    }

    /// Returns the registry and path, such as `docker.io/library/nginx`.
    pub fn repository(&self) -> String {
        format!("{}/{}", self.domain, self.path)
    }

    /// Returns the familiar (short) name without tag or digest: `nginx`, `user/app`, `registry:5000/app`.
    pub fn familiar_name(&self) -> String {
        match self.domain.as_str() {
            DEFAULT_DOMAIN => self.path.trim_prefix(OFFICIAL_PREFIX).to_owned(),
            _ => self.repository(),
        }
    }

    /// Returns the whole reference in familiar form, such as `nginx:1.27`.
    pub fn familiar(&self) -> String {
        self.with_tag_and_digest(self.familiar_name())
    }

    fn with_tag_and_digest(&self, mut name: String) -> String {
        if let Some(tag) = &self.tag {
            name.push(':');
            name.push_str(tag);
        }
        if let Some(digest) = &self.digest {
            name.push('@');
            name.push_str(digest);
        }
        name
    }
}

/// Returns the familiar (short) form of the reference `text`, with `latest` as the default tag. An invalid reference is
/// returned unchanged.
pub fn familiar(text: &str) -> String {
    ImageReference::tagged(text).map_or_else(|_| text.to_owned(), |reference| reference.familiar())
}

/// Formats the normalized reference, such as `docker.io/library/nginx:1.27`.
impl fmt::Display for ImageReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.with_tag_and_digest(self.repository()))
    }
}

impl FromStr for ImageReference {
    type Err = ReferenceError;

    fn from_str(text: &str) -> Result<Self, ReferenceError> {
        if text.len() == 64 && is_lowercase_hex(text) {
            return Err(ReferenceError::IsId(text.into()));
        }

        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (rest, Some(parse_digest(digest)?)),
            None => (text, None),
        };

        // A colon before the last slash belongs to the registry's port.
        let last_part = rest.rsplit('/').next().unwrap_or(rest);
        let (name, tag) = match last_part.split_once(':') {
            Some((_, tag)) => {
                let name_len = rest.len() - ":".len() - tag.len();
                (&rest[..name_len], Some(parse_tag(tag)?))
            }
            None => (rest, None),
        };

        let (domain, path) = split_domain(name);
        check_path(&path)?;
        check_domain(&domain)?;
        if domain.len() + "/".len() + path.len() > MAX_NAME {
            return Err(ReferenceError::TooLong);
        }
        Ok(Self { domain, path, tag, digest })
    }
}

/// Splits a name into registry and path. The first component is a registry if it is `localhost` or contains a dot, a
/// port or an uppercase letter.
fn split_domain(name: &str) -> (String, String) {
    let (domain, path) = match name.split_once('/') {
        Some((first, rest)) if first.contains(['.', ':']) || first == "localhost" || first.to_lowercase() != first => {
            let domain = if first == "index.docker.io" { DEFAULT_DOMAIN } else { first };
            (domain, rest)
        }
        _ => (DEFAULT_DOMAIN, name),
    };
    let path = if domain == DEFAULT_DOMAIN && !path.contains('/') {
        format!("{OFFICIAL_PREFIX}{path}")
    } else {
        path.to_owned()
    };
    (domain.to_owned(), path)
}

fn check_domain(domain: &str) -> Result<(), ReferenceError> {
    let (host, port) = match domain.rsplit_once(':') {
        Some((host, port)) if !host.ends_with(':') && !port.ends_with(']') => (host, Some(port)),
        _ => (domain, None),
    };
    let port_ok = port.is_none_or(|p| !p.is_empty() && p.bytes().all(|b| b.is_ascii_digit()));
    let host_ok = match host.strip_circumfix('[', ']') {
        Some(v6) => !v6.is_empty() && v6.bytes().all(|b| b.is_ascii_hexdigit() || b == b':'),
        None => host.split('.').all(is_host_label),
    };
    if port_ok && host_ok { Ok(()) } else { Err(ReferenceError::Format) }
}

fn is_host_label(part: &str) -> bool {
    !part.is_empty()
        && !part.starts_with('-')
        && !part.ends_with('-')
        && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
}

fn check_path(path: &str) -> Result<(), ReferenceError> {
    if path.bytes().any(|b| b.is_ascii_uppercase()) {
        return Err(ReferenceError::Uppercase(path.chars().take(MAX_NAME).collect()));
    }
    if path.split('/').all(component_ok) { Ok(()) } else { Err(ReferenceError::Format) }
}

/// Checks that a path component consists of groups of lowercase letters and digits. The allowed separators between
/// groups are `.`, `_`, `__` and any number of dashes.
fn component_ok(component: &str) -> bool {
    let bytes = component.as_bytes();
    let is_word = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return false;
    };
    if !is_word(*first) || !is_word(*last) {
        return false;
    }
    component
        .split(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit())
        .all(|separator| matches!(separator, "" | "." | "_" | "__") || separator.bytes().all(|b| b == b'-'))
}

fn parse_tag(tag: &str) -> Result<String, ReferenceError> {
    let ok = !tag.is_empty()
        && tag.len() <= MAX_TAG
        && !tag.starts_with(['.', '-'])
        && tag.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-'));
    if ok { Ok(tag.to_owned()) } else { Err(ReferenceError::Format) }
}

fn parse_digest(digest: &str) -> Result<String, ReferenceError> {
    let Some((algorithm, hex)) = digest.split_once(':') else {
        return Err(ReferenceError::Format);
    };
    let expected = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ => return Err(ReferenceError::Digest),
    };
    if hex.len() != expected || !is_lowercase_hex(hex) {
        return Err(ReferenceError::Format);
    }
    Ok(digest.to_owned())
}

fn is_lowercase_hex(text: &str) -> bool {
    text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

/// An invalid image reference. The messages match Docker's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReferenceError {
    /// The reference is malformed.
    #[error("invalid reference format")]
    Format,
    /// The repository name contains uppercase letters.
    #[error("invalid reference format: repository name ({0}) must be lowercase")]
    Uppercase(String),
    /// The input is an image ID, not a repository name.
    #[error("invalid repository name ({0}), cannot specify 64-byte hexadecimal strings")]
    IsId(String),
    /// The name is longer than 255 bytes.
    #[error("repository name must not be more than 255 characters")]
    TooLong,
    /// The digest uses an unknown algorithm.
    #[error("unsupported digest algorithm")]
    Digest,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parse(text: &str) -> Result<ImageReference, ReferenceError> {
        text.parse()
    }

    #[test]
    fn short_names_belong_to_the_default_registry() {
        for (text, full, familiar) in [
            ("nginx", "docker.io/library/nginx", "nginx"),
            ("nginx:1.27", "docker.io/library/nginx:1.27", "nginx:1.27"),
            ("user/app", "docker.io/user/app", "user/app"),
            ("localhost/app", "localhost/app", "localhost/app"),
            ("a__b/c--d.e", "docker.io/a__b/c--d.e", "a__b/c--d.e"),
            ("registry:5000/a/b:x", "registry:5000/a/b:x", "registry:5000/a/b:x"),
            ("index.docker.io/library/nginx", "docker.io/library/nginx", "nginx"),
        ] {
            let reference = parse(text).unwrap();
            assert_eq!(reference.to_string(), full);
            assert_eq!(reference.familiar(), familiar);
        }
        assert_eq!(ImageReference::tagged("a").unwrap().familiar(), "a:latest");
    }

    #[test]
    fn a_digest_may_follow_a_tag() {
        let digest = format!("sha256:{}", "a".repeat(64));
        let reference = parse(&format!("nginx:1@{digest}")).unwrap().with_default_tag();
        assert_eq!((reference.tag.as_deref(), reference.digest.as_deref()), (Some("1"), Some(digest.as_str())));
    }

    #[test]
    fn malformed_references_report_the_reason() {
        let bad = "|:x|a:|a//b|-a|a..b|a:b:c|a@sha256:12|a b|/a|a/|a___b|a:.x|re_g.io:5000/x|reg.io:/x";
        for bad in bad.split('|') {
            assert_eq!(parse(bad), Err(ReferenceError::Format), "{bad}");
        }
        let error = parse("UPPER").unwrap_err().to_string();
        assert_eq!(error, "invalid reference format: repository name (library/UPPER) must be lowercase");
        assert!(matches!(parse(&"a".repeat(64)), Err(ReferenceError::IsId(_))));
        assert_eq!(parse(&"z".repeat(300)), Err(ReferenceError::TooLong));
    }

    proptest! {
        #[test]
        fn parsed_references_round_trip(text in "[a-zA-Z0-9:/@._ -]{0,40}|\\PC{0,20}") {
            if let Ok(reference) = parse(&text) {
                prop_assert_eq!(parse(&reference.to_string()).unwrap(), reference.clone());
                prop_assert_eq!(parse(&reference.familiar()).unwrap(), reference);
            }
        }
    }
}
