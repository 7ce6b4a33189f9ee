//! Validated path components: repository names, tags, digests and upload IDs. Each can only be created by parsing, so
//! client input can't escape the storage directory.

use std::cmp::Ordering;
use std::{fmt, io};

use ring::digest::{Context, SHA256};

use crate::random_name;

/// The maximum length of a repository name, as in Docker's registry.
const MAX_NAME_LENGTH: usize = 255;
/// The maximum length of a tag (OCI distribution specification).
const MAX_TAG_LENGTH: usize = 128;

macro_rules! checked_text {
    ($name:ident, $what:literal) => {
        #[doc = $what]
        #[derive(Debug, Clone, PartialEq, Eq, Hash)]
        pub struct $name(String);

        impl $name {
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

checked_text!(Name, "A repository name: lowercase alphanumeric components separated by slashes.");
checked_text!(Tag, "A tag.");
checked_text!(Digest, "`sha256:` and 64 hex digits. Other algorithms are unsupported because clients don't use them.");
checked_text!(UploadId, "The ID of an upload.");

impl Name {
    pub fn new(text: &str) -> Option<Self> {
        let fits = text.len() <= MAX_NAME_LENGTH && text.split('/').all(is_part);
        fits.then(|| Self(text.to_owned()))
    }
}

/// Returns whether `part` consists of lowercase alphanumeric runs joined by `.`, `_`, `__` or dashes.
fn is_part(part: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let separators = part.split(plain).filter(|between| !between.is_empty());
    let known = |between: &str| matches!(between, "." | "_" | "__") || between.chars().all(|c| c == '-');
    part.starts_with(plain) && part.ends_with(plain) && separators.into_iter().all(known)
}

/// Compares repository names by path component, so that those with a common parent stay together in the catalog.
pub fn by_parts(a: &str, b: &str) -> Ordering {
    a.split('/').cmp(b.split('/'))
}

impl Tag {
    pub fn new(text: &str) -> Option<Self> {
        let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let fits = text.len() <= MAX_TAG_LENGTH && text.starts_with(word);
        (fits && text.chars().all(|c| word(c) || matches!(c, '.' | '-'))).then(|| Self(text.to_owned()))
    }
}

impl Digest {
    pub fn new(text: &str) -> Option<Self> {
        let hex = text.strip_prefix("sha256:")?;
        let fits = hex.len() == 64 && hex.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'a'..=b'f'));
        fits.then(|| Self(text.to_owned()))
    }

    /// Computes the digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        let mut hash = Context::new(&SHA256);
        hash.update(bytes);
        Self::from_hash(hash)
    }

    /// Finishes an incremental hash.
    pub fn from_hash(hash: Context) -> Self {
        Self(format!("sha256:{}", hex::encode(hash.finish())))
    }

    /// Returns the hex digits without the algorithm prefix.
    pub fn hex(&self) -> &str {
        &self.0["sha256:".len()..]
    }
}

impl UploadId {
    pub fn new(text: &str) -> Option<Self> {
        let fits = text.len() == 32 && text.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'a'..=b'f'));
        fits.then(|| Self(text.to_owned()))
    }

    /// Generates an unguessable ID.
    pub fn generate() -> io::Result<Self> {
        random_name().map(Self)
    }
}

/// A tag or digest that identifies a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    Tag(Tag),
    Digest(Digest),
}

impl Reference {
    pub fn new(text: &str) -> Option<Self> {
        match text.contains(':') {
            true => Digest::new(text).map(Self::Digest),
            false => Tag::new(text).map(Self::Tag),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_dockers_grammar_and_cannot_traverse_paths() {
        for good in ["shop", "team/shop", "a.b_c__d---e/f0", &"a".repeat(255)] {
            assert!(Name::new(good).is_some(), "{good}");
        }
        for bad in
            ["", ".", "..", "../shop", "shop/", "/shop", "a//b", "Shop", "a..b", "a___b", "_uploads", "a/.b", "a\0"]
        {
            assert!(Name::new(bad).is_none(), "{bad}");
        }
        assert!(Name::new(&"a".repeat(256)).is_none());
        for bad in ["", ".", "..", "-a", "a/b", "a:b", &"a".repeat(129)] {
            assert!(Tag::new(bad).is_none(), "{bad}");
        }
        assert!(Tag::new("1.0-rc_1").is_some());
    }

    #[test]
    fn digests_are_computed_and_validated() {
        let empty = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(Digest::of(b"").as_str(), empty);
        assert_eq!(Digest::new(empty), Some(Digest::of(b"")));
        assert!(Digest::new(&empty.to_uppercase()).is_none() && Digest::new("sha256:../../etc").is_none());
    }

    #[test]
    fn repositories_sort_by_path_component() {
        let mut names = ["a-b", "a/b", "a", "a0"];
        names.sort_by(|a, b| by_parts(a, b));
        assert_eq!(names, ["a", "a/b", "a-b", "a0"]);
    }
}
