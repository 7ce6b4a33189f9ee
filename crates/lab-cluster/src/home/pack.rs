//! Writes the learner's files in a home directory to a tar archive: everything that isn't as the lab wrote it.

use std::fs::{self, Metadata};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::listing;

/// The most that is packed from one node, in MiB. The online book has it all in memory.
pub const MAX_MIB: u64 = if crate::IN_PAGE { 16 } else { 256 };
/// The size that no archive reaches.
pub(super) const MAX_ARCHIVE_BYTES: usize = (MAX_MIB as usize * 2) << 20;
/// What each file counts for besides its content, in bytes. It covers the headers, and limits the number of files.
const BYTES_PER_FILE: u64 = 6 << 10;
const MAX_OMISSIONS_LISTED: usize = 20;

/// Packs the smallest files first, so that bulky data can't displace what the learner typed. Returns what was left out.
pub(super) fn pack(home: &Path, out: impl Write) -> io::Result<Vec<String>> {
    let mut left_out = Vec::new();
    let mut files = own_files(home, &mut left_out);
    files.sort_by_key(|(_, metadata)| size(metadata));

    if !files.is_empty() {
        let mut archive = tar::Builder::new(BufWriter::new(out));
        let mut room = MAX_MIB << 20;
        for (name, metadata) in files {
            match read(&home.join(&name), &metadata, &mut room) {
                Ok(content) => append(&mut archive, &name, &metadata, content)?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => left_out.push(omission(&name, &error)),
            }
        }
        archive.into_inner()?.flush()?;
    }

    left_out.truncate(MAX_OMISSIONS_LISTED);
    Ok(left_out)
}

/// Finds the learner's files, directories and links. Sockets and pipes have no content to keep.
fn own_files(home: &Path, left_out: &mut Vec<String>) -> Vec<(PathBuf, Metadata)> {
    let written = listing::written(home);
    let name_of = |path: &Path| path.trim_prefix(home).to_owned();

    let mut files = Vec::new();
    for entry in listing::walk(home) {
        // The entry's own metadata has a type that `tar` doesn't accept.
        let (name, metadata) = match entry {
            Ok(entry) => (name_of(entry.path()), fs::symlink_metadata(entry.path())),
            Err(error) => (name_of(error.path().unwrap_or(home)), Err(error.into())),
        };
        match metadata {
            Ok(metadata) => files.push((name, metadata)),
            Err(error) => left_out.push(omission(&name, &error)),
        }
    }

    files.retain(|(name, metadata)| {
        let recorded = name.to_str().and_then(|name| written.get(name));
        let is_the_labs = recorded.is_some() && recorded == listing::fingerprint(&home.join(name)).as_ref();
        !is_the_labs && (metadata.is_file() || metadata.is_dir() || metadata.is_symlink())
    });
    files
}

enum Content {
    Bytes(Vec<u8>),
    Link(PathBuf),
}

fn size(metadata: &Metadata) -> u64 {
    if metadata.is_file() { metadata.len() } else { 0 }
}

/// Reads a whole file before it is packed, because a running program may change its size.
fn read(path: &Path, metadata: &Metadata, room: &mut u64) -> io::Result<Content> {
    let too_large = || io::Error::other(format!("only {MAX_MIB} MiB are kept from each node"));
    *room = room.checked_sub(size(metadata) + BYTES_PER_FILE).ok_or_else(too_large)?;
    if metadata.is_symlink() {
        return fs::read_link(path).map(Content::Link);
    }

    let mut bytes = Vec::new();
    if metadata.is_file() {
        fs::File::open(path)?.take(metadata.len()).read_to_end(&mut bytes)?;
    }
    Ok(Content::Bytes(bytes))
}

fn append(
    archive: &mut tar::Builder<impl Write>,
    name: &Path,
    metadata: &Metadata,
    content: Content,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_metadata(metadata);
    // The learner owns the copy on their own machine, and must be able to read and delete it there.
    header.set_mode((metadata.mode() & 0o777) | if metadata.is_dir() { 0o700 } else { 0o400 });

    match content {
        Content::Link(target) => archive.append_link(&mut header, name, target),
        Content::Bytes(bytes) => {
            header.set_size(bytes.len() as u64);
            archive.append_data(&mut header, name, bytes.as_slice())
        }
    }
}

fn omission(name: &Path, error: &io::Error) -> String {
    format!("/root/{} ({error})", name.to_string_lossy().escape_debug())
}
