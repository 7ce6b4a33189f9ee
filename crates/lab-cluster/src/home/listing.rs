//! Lists a home directory with a fingerprint of each file, and keeps the list of what the lab wrote.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use digest_io::IoWrapper;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use versioned_file::FileFormat;
use walkdir::DirEntry;

/// The fingerprint of each file, by its path in the home directory.
pub type Listing = BTreeMap<String, String>;

/// The fingerprint of every directory.
pub const DIRECTORY: &str = "directory";
/// The start of the names of swarmlab's own records in a home directory.
pub(super) const OWN_PREFIX: &str = ".swarmlab";

const WRITTEN: &str = ".swarmlab-written";
const FORMAT: FileFormat = FileFormat { name: "the list of the lab's files", version: 1, max_bytes: 8 << 20 };
const MAX_LISTED: usize = 2000;
const FINGERPRINT_DIGITS: usize = 16;

#[derive(Serialize, Deserialize)]
struct Written {
    format_version: u32,
    files: Listing,
}

/// Visits everything but the node's own files and the records of what happened on it, without following links.
pub(super) fn walk(home: &Path) -> impl Iterator<Item = Result<DirEntry, walkdir::Error>> {
    let is_record = |entry: &DirEntry| {
        let name = entry.file_name().to_string_lossy();
        entry.depth() == 1 && (name.starts_with(OWN_PREFIX) || name == ".bash_history" || is_plain_bashrc(entry))
    };
    let walk = lab_sandbox::usage::walk(home).follow_root_links(false).same_file_system(true).min_depth(1);
    walk.into_iter().filter_entry(move |entry| !is_record(entry))
}

fn is_plain_bashrc(entry: &DirEntry) -> bool {
    let is_candidate =
        entry.file_name() == ".bashrc" && entry.metadata().is_ok_and(|file| file.is_file() && file.len() < 1 << 20);
    is_candidate && fs::read(entry.path()).is_ok_and(|text| lab_sandbox::is_plain_bashrc(&text))
}

/// Returns `None` for a file that is missing, unreadable or special.
pub(super) fn fingerprint(path: &Path) -> Option<String> {
    let mut hash = IoWrapper(Sha256::new());
    match path.symlink_metadata().ok()?.file_type() {
        kind if kind.is_dir() => return Some(DIRECTORY.to_owned()),
        kind if kind.is_symlink() => hash.0.update(format!("link to {:?}", fs::read_link(path).ok()?)),
        kind if kind.is_file() => drop(io::copy(&mut fs::File::open(path).ok()?, &mut hash).ok()?),
        _ => return None,
    }
    Some(hex::encode(hash.0.finalize()).chars().take(FINGERPRINT_DIGITS).collect())
}

pub(super) fn of_paths(home: &Path, paths: impl IntoIterator<Item = String>) -> Listing {
    paths.into_iter().filter_map(|path| fingerprint(&home.join(&path)).map(|fingerprint| (path, fingerprint))).collect()
}

pub(super) fn of_all(home: &Path) -> Listing {
    let name_of = |entry: DirEntry| Some(entry.path().strip_prefix(home).ok()?.to_str()?.to_owned());
    of_paths(home, walk(home).flatten().filter_map(name_of).take(MAX_LISTED))
}

pub(super) fn mark_as_written(home: &Path, files: Listing) -> io::Result<()> {
    let written = Written { format_version: FORMAT.version, files };
    atomic_file::write(&home.join(WRITTEN), &serde_json::to_vec(&written)?)
}

/// Returns what the lab wrote. Without a readable record, every file counts as the learner's.
pub(super) fn written(home: &Path) -> Listing {
    let path = Some(home.join(WRITTEN)).filter(|path| path.symlink_metadata().is_ok_and(|file| file.is_file()));
    let written: Option<Written> = path.and_then(|path| FORMAT.read(&path).ok()?);
    written.map(|written| written.files).unwrap_or_default()
}
