//! Reads and writes the JSON files that users keep across upgrades. `docs/formats.md` lists them.
//!
//! If a file is damaged or comes from a newer swarmlab, reading it fails with an error that names the file. It never
//! returns an empty default, because the caller would then overwrite the file with that default.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// One kind of stored file.
#[derive(Debug, Clone, Copy)]
pub struct FileFormat {
    /// The name of this kind of file in error messages, including the article, such as "the saved class".
    pub name: &'static str,
    /// The newest `format_version` that this build reads, and the one that it writes.
    pub version: u32,
    /// The maximum file size. A larger file is reported as damaged.
    pub max_bytes: u64,
}

/// Why a stored file can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{name} {} {problem}", path.display())]
pub struct FormatError {
    name: &'static str,
    path: PathBuf,
    /// What is wrong with the file.
    pub problem: Problem,
}

/// What is wrong with a stored file.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The operating system refused to read it.
    #[error("can't be read: {0}")]
    Unreadable(io::Error),
    /// The contents are invalid.
    #[error("is damaged: {0}")]
    Damaged(String),
    /// A newer swarmlab wrote it.
    #[error("was written by a newer swarmlab (format version {found}; this swarmlab reads versions up to {supported})")]
    Newer {
        /// The file's version.
        found: u32,
        /// The newest version that this build reads.
        supported: u32,
    },
}

impl FormatError {
    /// Returns the full error message for the user. `remedy` is an instruction, such as "delete it", that says how to
    /// continue without the file.
    pub fn with_remedy(&self, remedy: &str) -> String {
        let upgrade = if matches!(self.problem, Problem::Newer { .. }) { "upgrade swarmlab, or " } else { "" };
        format!("{self}\nThe file was not changed. To continue, {upgrade}{remedy}.")
    }
}

/// Returns the version that is assumed for a file without a `format_version`.
pub fn first_version() -> u32 {
    1
}

impl FileFormat {
    /// Reads a file of this format; `None` if there is no such file.
    pub fn read<T: DeserializeOwned>(&self, path: &Path) -> Result<Option<T>, FormatError> {
        match File::open(path) {
            Ok(file) => self.parse(path, file).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.error(path, Problem::Unreadable(error))),
        }
    }

    /// Reads a document of this format from `source`. Errors name `path`.
    pub fn parse<T: DeserializeOwned>(&self, path: &Path, source: impl Read) -> Result<T, FormatError> {
        #[derive(Deserialize)]
        struct Header {
            #[serde(default = "first_version")]
            format_version: u32,
        }

        let mut bytes = Vec::new();
        let read = source.take(self.max_bytes + 1).read_to_end(&mut bytes);
        read.map_err(|error| self.error(path, Problem::Unreadable(error)))?;
        if bytes.len() as u64 > self.max_bytes {
            return Err(self.damaged(path, format!("it is larger than {} bytes", self.max_bytes)));
        }

        // Read only the version first, because a newer format may have a completely different structure.
        let header: Header = serde_json::from_slice(&bytes).map_err(|error| self.damaged(path, error))?;
        match header.format_version {
            0 => Err(self.damaged(path, "its `format_version` is 0, but versions start at 1")),
            found if found > self.version => Err(self.error(path, Problem::Newer { found, supported: self.version })),
            _ => serde_json::from_slice(&bytes).map_err(|error| self.damaged(path, error)),
        }
    }

    /// Returns the error for a file of this format with invalid contents.
    pub fn damaged(&self, path: &Path, why: impl ToString) -> FormatError {
        self.error(path, Problem::Damaged(why.to_string()))
    }

    fn error(&self, path: &Path, problem: Problem) -> FormatError {
        FormatError { name: self.name, path: path.to_owned(), problem }
    }
}

/// Atomically replaces a file, and makes it readable only by its owner. After a power loss, the file holds either the
/// old or the new value.
pub fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    atomic_file::write_private(path, &serde_json::to_vec(value)?)
}

/// Replaces a file atomically, creating its directory if necessary. Unlike [`write()`], this doesn't sync to disk.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(folder)?;
    atomic_file::write(path, content)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const FORMAT: FileFormat = FileFormat { name: "the counter", version: 2, max_bytes: 64 };

    #[derive(Debug, Deserialize)]
    struct Counter {
        count: u32,
    }

    fn parse(text: &str) -> Result<u32, String> {
        let parsed = FORMAT.parse::<Counter>(Path::new("a.json"), text.as_bytes());
        parsed.map(|counter| counter.count).map_err(|error| error.to_string())
    }

    #[test]
    fn known_versions_and_files_without_a_version_are_read() {
        assert_eq!(parse(r#"{"count": 1}"#), Ok(1));
        assert_eq!(parse(r#"{"format_version": 2, "count": 2}"#), Ok(2));
    }

    #[test]
    fn a_newer_file_is_reported_as_newer_whatever_its_shape() {
        let error = parse(r#"{"format_version": 3, "count": "many"}"#).unwrap_err();
        assert!(error.starts_with("the counter a.json was written by a newer swarmlab (format version 3"), "{error}");
    }

    #[test]
    fn truncated_incomplete_and_oversized_files_are_damaged() {
        let oversized = format!(r#"{{"count": 1{}}}"#, " ".repeat(64));
        for text in ["", r#"{"count": "#, "{}", r#"{"format_version": 0, "count": 1}"#, &oversized] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with("the counter a.json is damaged: "), "{text}: {error}");
        }
    }
}
