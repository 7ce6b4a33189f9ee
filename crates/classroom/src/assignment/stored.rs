//! The JSON form of frozen copies: a format version, a checksum and the content.
//!
//! Texts are stored as lists of lines. That keeps them reviewable, and a checkout that converts the document's line endings
//! changes neither them nor the checksum.

use lab::Diagnostic;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{digest, limits};

#[derive(Deserialize)]
struct Version {
    format_version: u64,
}

#[derive(Serialize, Deserialize)]
struct Document {
    format_version: u64,
    checksum: String,
    content: Value,
}

pub(super) fn write(format_version: u64, content: &impl Serialize) -> String {
    // Serializing plain data with string keys can't fail.
    let content = serde_json::to_value(content).unwrap_or_default();
    let document = Document { format_version, checksum: checksum(&content), content };
    serde_json::to_string_pretty(&document).unwrap_or_default() + "\n"
}

/// Parses the file `path`, in any version up to `newest`. `remedy` says what to do if it is damaged.
pub(super) fn read<T: DeserializeOwned>(path: &str, newest: u64, bytes: &[u8], remedy: &str) -> Result<T, Diagnostic> {
    let damaged =
        |why: &dyn core::fmt::Display| Diagnostic::new(path, 1, format!("the file is damaged ({why})"), remedy);
    if bytes.len() > limits::FROZEN_BYTES {
        return Err(damaged(&format!("it is larger than {} MiB", limits::FROZEN_BYTES >> 20)));
    }

    let bytes = bytes.trim_prefix("\u{feff}".as_bytes());
    let Version { format_version } = serde_json::from_slice(bytes).map_err(|error| damaged(&error))?;
    if format_version > newest {
        let found = format!("a newer swarmlab wrote this file (format version {format_version})");
        return Err(Diagnostic::new(path, 1, found, format!("format version {newest}; upgrade swarmlab")));
    }

    let document: Document = serde_json::from_slice(bytes).map_err(|error| damaged(&error))?;
    if document.checksum != checksum(&document.content) {
        return Err(damaged(&"its content doesn't match its checksum"));
    }
    serde_json::from_value(document.content).map_err(|error| damaged(&error))
}

fn checksum(content: &Value) -> String {
    let mut sorted = content.clone();
    sorted.sort_all_objects();
    digest::hex(&[sorted.to_string().as_bytes()])
}

/// Stores [`Files`](crate::Files), for `#[serde(with)]`. Reading validates their paths and sizes.
pub(super) mod files {
    use std::collections::BTreeMap;

    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::Files;

    /// A file with more lines is data that nobody reviews, and each line would cost memory.
    const MAX_LINES: usize = 5000;

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum File {
        Lines(Vec<String>),
        Base64(String),
    }

    impl File {
        fn of(content: &[u8]) -> Self {
            match core::str::from_utf8(content) {
                Ok(text) if !text.contains('\0') && text.lines().count() <= MAX_LINES => {
                    Self::Lines(text.split('\n').map(str::to_owned).collect())
                }
                _ => Self::Base64(STANDARD.encode(content)),
            }
        }
    }

    pub(crate) fn serialize<S: Serializer>(files: &Files, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(files.iter().map(|(path, content)| (path, File::of(content))))
    }

    pub(crate) fn deserialize<'d, D: Deserializer<'d>>(deserializer: D) -> Result<Files, D::Error> {
        let mut files = Files::new();
        for (path, file) in BTreeMap::<String, File>::deserialize(deserializer)? {
            let content = match file {
                File::Lines(lines) => lines.join("\n").into_bytes(),
                File::Base64(text) => STANDARD.decode(text).map_err(D::Error::custom)?,
            };
            files.add("", &path, content).map_err(|error| D::Error::custom(error.found))?;
        }
        Ok(files)
    }
}
