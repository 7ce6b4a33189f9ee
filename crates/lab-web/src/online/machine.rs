//! Reads the emulated machine from a release's online book, or from the output of `book/online/make`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde_json::Value;

use super::Tree;
use crate::files::read_tree;

/// The machine's directory in an online book.
pub const DIRECTORY: &str = "machine";
const MANIFEST: &str = "machine.json";
/// The keys of the manifest that name a file.
const PARTS: [&str; 4] = ["script", "wasm", "hash", "image"];
/// How much of an archive is read, in bytes after decompression.
const MAX_ARCHIVE_BYTES: u64 = 1 << 30;
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The emulator and the image that it starts from.
pub struct Machine {
    pub(super) manifest: Value,
    pub(super) files: Tree,
}

/// Why a machine can't be used.
#[derive(Debug, thiserror::Error)]
#[error(
    "{}: {problem}. Set --online to this release's swarmlab-{RELEASE}-online-book.tar.gz, or to the output of \
     `book/online/make`",
    path.display()
)]
pub struct MachineError {
    path: PathBuf,
    #[source]
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("no virtual machine image found")]
    Missing,
    #[error("this machine is from another release of swarmlab")]
    OtherRelease,
    #[error("the machine's {0} is missing or incomplete")]
    Incomplete(&'static str),
    #[error("{MANIFEST} is damaged ({0})")]
    Manifest(#[from] serde_json::Error),
    #[error("can't read it ({0})")]
    Io(#[from] io::Error),
}

impl Machine {
    /// Reads a machine's directory, an online book's directory, or an online book's `.tar.gz`.
    pub fn read(path: &Path) -> Result<Self, MachineError> {
        read_files(path).and_then(Self::validate).map_err(|problem| MachineError { path: path.to_owned(), problem })
    }

    fn validate(files: Tree) -> Result<Self, Problem> {
        let manifest: Value = serde_json::from_slice(files.get(MANIFEST).ok_or(Problem::Missing)?)?;

        // The pages and the program in the machine have to speak the same protocol.
        if manifest["release"] != RELEASE {
            return Err(Problem::OtherRelease);
        }

        for part in PARTS {
            let content = manifest[part]["file"].as_str().and_then(|name| files.get(name));
            if content.is_none_or(|content| manifest[part]["bytes"] != content.len()) {
                return Err(Problem::Incomplete(part));
            }
        }
        Ok(Self { manifest, files })
    }
}

fn read_files(path: &Path) -> Result<Tree, Problem> {
    if path.is_file() {
        return Ok(read_archive(path)?);
    }

    let directory = [path.to_owned(), path.join(DIRECTORY)].into_iter().find(|path| path.join(MANIFEST).is_file());
    Ok(read_tree(&directory.ok_or(Problem::Missing)?)?)
}

fn read_archive(path: &Path) -> io::Result<Tree> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(path)?).take(MAX_ARCHIVE_BYTES));
    let mut files = Tree::new();

    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.to_string_lossy().into_owned();
        let names: Vec<&str> = path.split('/').skip_while(|name| *name != DIRECTORY).skip(1).collect();

        if entry.header().entry_type().is_file() && !names.is_empty() && !names.contains(&"..") {
            entry.read_to_end(files.entry(names.join("/")).or_default())?;
        }
    }
    Ok(files)
}
