//! Creates and extracts tar archives of local files on blocking threads.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::mpsc;

use super::stdio::reason;
use crate::client::ByteStream;
use crate::context::{Choice, Chooser, FileKind, Packing, Renamed};

type ChunkSender = mpsc::Sender<Result<Bytes, String>>;

/// An archive can't be created or extracted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error("{path}: directories are nested more than 256 levels deep")]
    TooDeep { path: PathBuf },
    #[error("cannot overwrite non-directory {at:?} with directory {folder:?}")]
    NotADirectory { at: PathBuf, folder: PathBuf },
    #[error("cannot overwrite directory {at:?} with non-directory {folder:?}")]
    IsADirectory { at: PathBuf, folder: PathBuf },
    #[error("the archive contains an unsafe path: {path}")]
    UnsafePath { path: PathBuf },
    #[error("the archive contains a path through a symlink: {path}")]
    ThroughSymlink { path: PathBuf },
    #[error("{}", reason(.0))]
    Io(#[from] io::Error),
    #[error("lstat {path}: {}", reason(.source))]
    Stat { path: String, source: io::Error },
    #[error("{path}: {}", reason(.source))]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Thread(#[from] tokio::task::JoinError),
}

pub fn look(path: &str, follow: bool) -> io::Result<FileKind> {
    let found = if follow { fs::metadata(path) } else { fs::symlink_metadata(path) };
    let kind = found?.file_type();
    Ok(match kind {
        kind if kind.is_file() => FileKind::File,
        kind if kind.is_dir() => FileKind::Folder,
        kind if kind.is_symlink() => FileKind::Link,
        _ => FileKind::Other,
    })
}

/// Starts creating a tar archive in the background and returns it as a stream. If a file can't be read, the stream
/// yields an error.
pub fn pack(packing: Packing) -> Result<ByteStream, ArchiveError> {
    let path = PathBuf::from(&packing.path);
    let path = if packing.follow { fs::canonicalize(&path) } else { fs::symlink_metadata(&path).map(|_| path) };
    let path = path.map_err(|source| ArchiveError::Stat { path: packing.path.clone(), source })?;

    let (sender, pieces) = mpsc::channel(4);
    tokio::task::spawn_blocking(move || write_archive(&path, packing, &sender));
    Ok(Box::pin(futures_util::stream::unfold(pieces, |mut pieces| async move {
        pieces.recv().await.map(|piece| (piece, pieces))
    })))
}

fn write_archive(path: &Path, packing: Packing, sender: &ChunkSender) {
    let writer = io::BufWriter::with_capacity(64 << 10, ChannelWriter(sender.clone()));
    let mut packer =
        Packer { tar: tar::Builder::new(writer), chooser: packing.chooser, roots: packing.roots, depth: 0 };
    packer.tar.follow_symlinks(false);

    let packed = packer.add(path, Path::new(&packing.name), "");
    let packed = packed.and_then(|()| packer.tar.finish().map_err(ArchiveError::Io));
    if let Err(error) = packed {
        // Send the error before the tar builder is dropped. Dropping the builder writes the end-of-archive marker,
        // which would make the archive look complete.
        let _ = sender.blocking_send(Err(error.to_string()));
    }
}

struct ChannelWriter(ChunkSender);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Packer<W: Write> {
    tar: tar::Builder<W>,
    chooser: Option<Chooser>,
    roots: bool,
    depth: usize,
}

impl<W: Write> Packer<W> {
    /// Adds `path` to the archive recursively. `relative` is `path` without the prefix of the directory that is being
    /// archived. The callback that decides which files to include receives `relative`.
    fn add(&mut self, path: &Path, name: &Path, relative: &str) -> Result<(), ArchiveError> {
        let failed = |source| ArchiveError::File { path: path.to_owned(), source };
        let metadata = fs::symlink_metadata(path).map_err(failed)?;
        if metadata.file_type().is_socket() {
            return Ok(());
        }

        let choice = match &self.chooser {
            Some(chooser) if !relative.is_empty() => chooser(relative),
            _ => Choice::Packed,
        };
        if choice == Choice::Packed {
            self.add_entry(path, name, &metadata).map_err(failed)?;
        }
        // A directory that is neither packed nor left out is still searched for files to pack.
        if choice == Choice::LeftOut || !metadata.is_dir() {
            return Ok(());
        }

        self.add_children(path, name, relative)
    }

    fn add_children(&mut self, path: &Path, name: &Path, relative: &str) -> Result<(), ArchiveError> {
        const MAX_DEPTH: usize = 256;
        if self.depth == MAX_DEPTH {
            return Err(ArchiveError::TooDeep { path: path.to_owned() });
        }

        self.depth += 1;
        for inner in sorted_names(path).map_err(|source| ArchiveError::File { path: path.to_owned(), source })? {
            let shown = inner.to_string_lossy();
            let relative = if relative.is_empty() { shown.into_owned() } else { format!("{relative}/{shown}") };
            self.add(&path.join(&inner), &name.join(&inner), &relative)?;
        }
        self.depth -= 1;
        Ok(())
    }

    fn add_entry(&mut self, path: &Path, name: &Path, metadata: &fs::Metadata) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_metadata(metadata);
        if self.roots {
            header.set_uid(0);
            header.set_gid(0);
        }

        if metadata.is_symlink() {
            return self.tar.append_link(&mut header, name, fs::read_link(path)?);
        }
        if metadata.is_file() {
            // Read at most the number of bytes recorded in the tar header, in case the file has grown since its size
            // was read. A file that has shrunk results in an invalid archive.
            return self.tar.append_data(&mut header, name, fs::File::open(path)?.take(metadata.len()));
        }
        header.set_size(0);
        self.tar.append_data(&mut header, name, io::empty())
    }
}

fn sorted_names(folder: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.push(entry?.file_name());
    }
    names.sort();
    Ok(names)
}

/// Extracts an archive. Symlinks in the archive may point anywhere, which is safe because files are never written
/// through a symlink.
pub async fn unpack(mut archive: ByteStream, folder: PathBuf, renamed: Renamed) -> Result<(), ArchiveError> {
    let (sender, pieces) = mpsc::channel(4);
    let unpacking = tokio::task::spawn_blocking(move || {
        unpack_all(ChannelReader { pieces, piece: Bytes::new() }, &folder, &renamed)
    });
    while let Some(piece) = archive.next().await {
        if sender.send(piece).await.is_err() {
            break;
        }
    }
    drop(sender);
    unpacking.await?
}

struct ChannelReader {
    pieces: mpsc::Receiver<Result<Bytes, String>>,
    piece: Bytes,
}

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.pieces.blocking_recv() {
                Some(piece) => self.piece = piece.map_err(io::Error::other)?,
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.piece.len());
        buffer[..length].copy_from_slice(&self.piece.split_to(length));
        Ok(length)
    }
}

fn unpack_all(archive: impl Read, folder: &Path, renamed: &Renamed) -> Result<(), ArchiveError> {
    let mut unpacker = Unpacker { folder, renamed, links: BTreeSet::new(), modes: Vec::new() };
    let mut archive = tar::Archive::new(archive);
    for entry in archive.entries()? {
        unpacker.extract(entry?)?;
    }

    for (folder, mode) in unpacker.modes.into_iter().rev() {
        let _ = fs::set_permissions(folder, fs::Permissions::from_mode(mode & 0o777));
    }
    Ok(())
}

struct Unpacker<'a> {
    folder: &'a Path,
    renamed: &'a Renamed,
    /// The symlinks that have been extracted.
    links: BTreeSet<PathBuf>,
    /// The directories' permissions. They are set last, because a read-only directory couldn't be filled.
    modes: Vec<(PathBuf, u32)>,
}

impl Unpacker<'_> {
    /// Extracts one entry. It may replace a file, but a file and a directory never replace each other.
    fn extract(&mut self, mut entry: tar::Entry<'_, impl Read>) -> Result<(), ArchiveError> {
        let path = entry.path()?.into_owned();
        let Some(at) = self.target(&path)? else { return Ok(()) };
        let failed = |source| ArchiveError::File { path: at.clone(), source };
        if let Some(parent) = at.parent() {
            fs::create_dir_all(parent).map_err(failed)?;
        }

        let existing = fs::symlink_metadata(&at).ok();
        let kind = entry.header().entry_type();
        if kind.is_dir() {
            if self.links.contains(&at) {
                return Err(ArchiveError::ThroughSymlink { path });
            }
            return self.create_directory(&at, existing, entry.header().mode().unwrap_or(0o755));
        }
        if existing.is_some_and(|metadata| metadata.is_dir()) {
            return Err(ArchiveError::IsADirectory { at, folder: self.folder.to_owned() });
        }

        match kind {
            tar::EntryType::Link => {
                let link_target = entry.link_name().ok().flatten().unwrap_or_default().into_owned();
                if let Some(link_target) = self.target(&link_target)? {
                    let _ = fs::remove_file(&at);
                    fs::hard_link(link_target, &at).map_err(failed)?;
                }
            }
            tar::EntryType::Symlink
            | tar::EntryType::Regular
            | tar::EntryType::Continuous
            | tar::EntryType::GNUSparse => {
                let _ = fs::remove_file(&at);
                entry.unpack(&at).map_err(failed)?;
            }
            // Skip the container's devices and FIFOs.
            _ => {}
        }

        // Ask the file system, because a hard link to a symlink is a symlink too.
        if at.is_symlink() {
            self.links.insert(at);
        }
        Ok(())
    }

    /// Creates a directory, and records its `mode` for later. `existing` describes what is already at that path.
    fn create_directory(&mut self, at: &Path, existing: Option<fs::Metadata>, mode: u32) -> Result<(), ArchiveError> {
        // `at.is_dir()` follows symlinks, so a symlink to a directory is accepted too.
        let is_usable = existing.is_none_or(|metadata| metadata.is_dir() || at.is_dir());
        if !is_usable {
            return Err(ArchiveError::NotADirectory { at: at.to_owned(), folder: self.folder.to_owned() });
        }

        let failed = |source| ArchiveError::File { path: at.to_owned(), source };
        fs::create_dir_all(at).map_err(failed)?;
        // A later entry could redirect that symlink.
        let resolved = fs::canonicalize(at).map_err(failed)?;
        self.modes.push((resolved, mode));
        Ok(())
    }

    /// Returns the destination of an entry. Rejects paths that contain `..` or pass through a symlink from the archive.
    fn target(&self, path: &Path) -> Result<Option<PathBuf>, ArchiveError> {
        let mut parts = Vec::new();
        for part in path.components() {
            match part {
                Component::Normal(part) => parts.push(part),
                Component::CurDir | Component::RootDir => {}
                _ => return Err(ArchiveError::UnsafePath { path: path.to_owned() }),
            }
        }

        // Renaming replaces the leading components with a new prefix.
        let Renamed { without: stripped_count, below: new_prefix } = self.renamed;
        let mut at = self.folder.to_owned();
        if !new_prefix.is_empty() {
            at.push(new_prefix);
        }
        for part in parts.iter().skip(*stripped_count) {
            if self.links.contains(&at) {
                return Err(ArchiveError::ThroughSymlink { path: path.to_owned() });
            }
            at.push(part);
        }

        // Skip an entry, such as `./`, that names the destination directory itself.
        let is_destination = at == self.folder && path.components().count() > 0;
        Ok(if is_destination { None } else { Some(at) })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn archive(entries: &[(&str, tar::EntryType, &str)]) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        for (name, kind, text) in entries {
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_entry_type(*kind);
            header.set_mode(0o755);
            let is_file = *kind == tar::EntryType::Regular;
            header.set_size(if is_file { text.len() as u64 } else { 0 });
            if !is_file {
                header.set_link_name_literal(text).unwrap();
            }
            header.set_cksum();
            tar.append(&header, if is_file { text.as_bytes() } else { b"" }).unwrap();
        }
        tar.into_inner().unwrap()
    }

    #[test]
    fn extraction_cannot_escape_the_directory() {
        use tar::EntryType::{Directory, Link, Regular, Symlink};
        let dir = tempfile::tempdir().unwrap();
        let inside = dir.path().join("in");
        let outside = dir.path().join("out");
        fs::create_dir_all(&inside).unwrap();
        fs::create_dir_all(&outside).unwrap();
        fs::write(outside.join("secret"), "old").unwrap();

        let link_target = outside.to_str().unwrap();
        // Each case is an archive. An entry has a path, a type, and its content or link target.
        let cases: [&[(&str, tar::EntryType, &str)]; 6] = [
            &[("../out/new", Regular, "x")],
            &[("l", Symlink, link_target), ("l/new", Regular, "x")],
            &[("l", Symlink, link_target), ("h", Link, "l/secret")],
            &[("h", Link, "../out/secret")],
            &[("l", Symlink, link_target), ("h", Link, "l"), ("h/new", Regular, "x")],
            &[("l", Symlink, link_target), ("l", Directory, "")],
        ];
        for case in cases {
            assert!(unpack_all(archive(case).as_slice(), &inside, &Renamed::default()).is_err(), "{case:?}");
        }
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 1);

        // The cases above left the symlink `l` behind. A file replaces it instead of being written to its target.
        unpack_all(archive(&[("l", Regular, "x")]).as_slice(), &inside, &Renamed::default()).unwrap();
        assert_eq!(fs::read_to_string(inside.join("l")).unwrap(), "x");
    }
}
