//! The record of what a command wrote to a directory. `docs/formats.md` describes its file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use digest_io::IoWrapper;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use versioned_file::FileFormat;

use super::{OutputError, inside};
use crate::content::Content;

/// The subdirectory of an output directory that holds its records, and the files that were moved aside.
pub const OWN_DIR: &str = ".swarmlab-output";

const FORMAT: FileFormat = FileFormat { name: "the record of written files", version: 1, max_bytes: 64 << 20 };

/// What a command writes. Each kind has its own record, so several can share a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A built book.
    Book,
    /// The students' copies of an assignment.
    Handouts,
    /// The files of `class ci`.
    Autograder,
    /// The grader's reports and cache.
    Grades,
    /// The man pages.
    ManPages,
    /// Files that belong to the user from the start, such as a new assignment. They get no record, and replace nothing.
    UserFiles,
}

impl Kind {
    /// Returns whether `dir` holds output of this kind, from any release.
    pub fn is_in(self, dir: &Path) -> bool {
        self.record().is_some_and(|name| dir.join(name).is_file()) || self.is_unrecorded_in(dir)
    }

    pub(super) fn record(self) -> Option<PathBuf> {
        let name = match self {
            Self::Book => "book.json",
            Self::Handouts => "handouts.json",
            Self::Autograder => "autograder.json",
            Self::Grades => "grades.json",
            Self::ManPages => "man-pages.json",
            Self::UserFiles => return None,
        };
        Some(Path::new(OWN_DIR).join(name))
    }

    /// Recognizes the output of releases up to 0.3.0. This is a guess, so it only ever allows moving a file aside.
    fn is_unrecorded_in(self, dir: &Path) -> bool {
        let has = |name: &str| dir.join(name).exists();
        match self {
            Self::Book => has("toc.html") && has("index.html"),
            Self::Handouts => {
                fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| Content::is_handout(&entry.path()))
            }
            Self::Autograder => (has("grade.sh") && has("swarmlab.sha256")) || has("autograder.zip"),
            Self::Grades => {
                (has("grades.json") && (has("replays") || has("class.html"))) || (has("replays") && has("students"))
            }
            Self::ManPages => has("swarmlab.1"),
            Self::UserFiles => false,
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Record {
    format_version: u32,
    /// Whether a release that kept no record wrote here first, so that an unknown file may be ours.
    pub adopted: bool,
    /// The [`fingerprint`] of each file, by its path in the directory.
    pub files: BTreeMap<String, String>,
}

impl Record {
    pub fn read(dir: &Path, kind: Kind) -> Result<Self, OutputError> {
        if let Some(path) = kind.record().map(|name| dir.join(name))
            && let Some(record) = FORMAT.read::<Self>(&path)?
        {
            for name in record.files.keys() {
                inside(name.as_ref()).map_err(|error| FORMAT.damaged(&path, error))?;
            }
            return Ok(record);
        }
        Ok(Self { format_version: FORMAT.version, adopted: kind.is_unrecorded_in(dir), files: BTreeMap::new() })
    }
}

/// Describes a file's content, or a symbolic link's target. Fails for anything else.
pub(super) fn fingerprint(path: &Path) -> io::Result<String> {
    let found = path.symlink_metadata()?;
    if found.is_symlink() {
        return Ok(format!(
            "link:{}",
            hex::encode(Sha256::digest(fs::read_link(path)?.as_os_str().as_encoded_bytes()))
        ));
    }
    if !found.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }

    let mut digest = IoWrapper(Sha256::new());
    io::copy(&mut File::open(path)?, &mut digest)?;
    Ok(format!("sha256:{}", hex::encode(digest.0.finalize())))
}
