//! One file of a learner's work. Text is stored as text, so that it can be rescued without swarmlab.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};

/// A regular file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct File {
    pub(super) mode: u32,
    /// Shared, so that an unchanged file is neither copied nor compared byte by byte.
    pub(super) content: Arc<Vec<u8>>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    mode: u32,
    #[serde(flatten)]
    content: Encoded,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoded {
    Text(String),
    Base64(String),
}

impl File {
    /// Keeps only the permissions that are safe on the learner's machine. The owner can always read the file.
    pub(super) fn new(mode: u32, content: Vec<u8>) -> Self {
        Self { mode: (mode & 0o755) | 0o400, content: Arc::new(content) }
    }
}

impl From<File> for Stored {
    fn from(File { mode, content }: File) -> Self {
        // JSON needs six bytes for other control characters, so the work could outgrow its limit.
        let is_plain = content.iter().all(|byte| *byte >= b' ' || byte.is_ascii_whitespace());
        let content = match std::str::from_utf8(&content) {
            Ok(text) if is_plain => Encoded::Text(text.to_owned()),
            _ => Encoded::Base64(BASE64_STANDARD.encode(content.as_slice())),
        };
        Self { mode, content }
    }
}

impl TryFrom<Stored> for File {
    type Error = base64::DecodeError;

    fn try_from(Stored { mode, content }: Stored) -> Result<Self, Self::Error> {
        let content = match content {
            Encoded::Text(text) => text.into_bytes(),
            Encoded::Base64(text) => BASE64_STANDARD.decode(text)?,
        };
        Ok(Self::new(mode, content))
    }
}
