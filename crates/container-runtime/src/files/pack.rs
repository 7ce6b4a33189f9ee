//! Writes container files to a tar archive. Identical files produce identical archives.
//!
//! Directories are traversed by file descriptor, so that concurrent changes can't lead the traversal out of the
//! directory tree. The caller chooses what to archive.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, readlinkat};
use nix::libc;
use nix::sys::stat::{FileStat, Mode, SFlag, fstatat};

use crate::confined;
use crate::error::{Context, Error, Result};

/// The maximum directory depth. Each level holds a file descriptor open.
pub(super) const MAX_DEPTH: usize = 256;
/// The maximum number of entries in one directory or one archive.
const MAX_ENTRIES: usize = 2_000_000;
/// The maximum length of a name that fits in a tar header.
const MAX_HEADER_NAME_LEN: usize = 100;

/// Returns the file type bits of `stat`.
pub(super) fn kind(stat: &FileStat) -> SFlag {
    SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT
}

/// Returns the mtime as seconds since the Unix epoch and nanoseconds. The raw fields are 32-bit on some targets.
#[allow(clippy::useless_conversion)]
pub(super) fn modified(stat: &FileStat) -> (i64, i64) {
    (stat.st_mtime.into(), stat.st_mtime_nsec.into())
}

/// Returns the sorted entry names of a directory.
pub(super) fn names(folder: impl AsFd) -> Result<Vec<OsString>> {
    let what = || "failed to read a directory in the container".to_owned();
    if !confined::has_data(&folder) {
        return Ok(Vec::new());
    }
    let entries = std::fs::read_dir(format!("/proc/self/fd/{}", folder.as_fd().as_raw_fd())).context(what)?;
    let mut names = Vec::new();
    for entry in entries {
        names.push(entry.context(what)?.file_name());
        if names.len() > MAX_ENTRIES {
            return Err(Error::invalid(format!("a directory in the container has more than {MAX_ENTRIES} entries")));
        }
    }
    names.sort();
    Ok(names)
}

pub(super) fn enter(folder: impl AsFd, name: &OsStr) -> nix::Result<OwnedFd> {
    confined::open(folder, name, OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW, Mode::empty())
}

/// A tar archive writer. The archive is incomplete until `finish` is called.
pub(super) struct Packer<W> {
    out: W,
    entries: usize,
    /// The archive path at which each hard-linked file first appeared, keyed by device and inode. The file's content is
    /// only stored at that path.
    linked: BTreeMap<(u64, u64), Vec<u8>>,
    /// The latest mtime to write to the archive, in seconds since the Unix epoch. Later mtimes are clamped to this
    /// value.
    pub latest: Option<i64>,
    /// The newest mtime seen so far.
    pub newest: i64,
}

impl<W: Write> Packer<W> {
    pub(super) fn new(out: W) -> Self {
        Packer { out, entries: 0, linked: BTreeMap::new(), latest: None, newest: 0 }
    }

    /// Recursively archives the entry `name` in `folder`. Inside the archive, its path is `archive_path`.
    pub(super) fn add_tree(
        &mut self,
        folder: impl AsFd,
        name: &OsStr,
        archive_path: &[u8],
        depth: usize,
    ) -> Result<()> {
        let stat = match fstatat(&folder, name, AtFlags::AT_SYMLINK_NOFOLLOW) {
            // The entry was deleted after its directory was listed.
            Err(Errno::ENOENT) if depth > 0 => return Ok(()),
            stat => stat.context(|| reading(archive_path))?,
        };
        self.add_entry(&folder, name, archive_path, &stat)?;
        if kind(&stat) != SFlag::S_IFDIR {
            return Ok(());
        }
        match enter(&folder, name) {
            Ok(folder) => self.add_contents(&folder, archive_path, depth + 1),
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) if depth > 0 => Ok(()),
            Err(error) => Err(error).context(|| reading(archive_path)),
        }
    }

    /// Archives the contents of a directory under the path prefix `archive_path`.
    pub(super) fn add_contents(&mut self, folder: &OwnedFd, archive_path: &[u8], depth: usize) -> Result<()> {
        if depth > MAX_DEPTH {
            return Err(Error::invalid(format!(
                "the container's directories are nested more than {MAX_DEPTH} levels deep"
            )));
        }
        for name in names(folder)? {
            let mut path = archive_path.to_owned();
            if !path.is_empty() && !path.ends_with(b"/") {
                path.push(b'/');
            }
            path.extend_from_slice(name.as_bytes());
            self.add_tree(folder, &name, &path, depth)?;
        }
        Ok(())
    }

    /// Archives a single file, directory, link or device without recursing. Sockets are skipped.
    pub(super) fn add_entry(
        &mut self,
        folder: impl AsFd,
        name: &OsStr,
        archive_path: &[u8],
        stat: &FileStat,
    ) -> Result<()> {
        self.newest = self.newest.max(modified(stat).0);
        let mut header = self.header_for(stat);
        let kind = kind(stat);

        // Only the first name of a hard-linked file has the content. Later names link to it.
        if kind != SFlag::S_IFDIR && stat.st_nlink > 1 {
            let inode = (stat.st_dev, stat.st_ino);
            if let Some(first) = self.linked.get(&inode).cloned() {
                header.set_entry_type(tar::EntryType::Link);
                return self.write(header, archive_path, &first, None);
            }
            self.linked.insert(inode, archive_path.to_owned());
        }

        match kind {
            SFlag::S_IFDIR => {
                header.set_entry_type(tar::EntryType::Directory);
                let mut archive_path = archive_path.to_owned();
                if !archive_path.ends_with(b"/") {
                    archive_path.push(b'/');
                }
                self.write(header, &archive_path, b"", None)
            }
            SFlag::S_IFLNK => {
                header.set_entry_type(tar::EntryType::Symlink);
                let target = readlinkat(&folder, name).context(|| reading(archive_path))?.into_vec();
                self.write(header, archive_path, &target, None)
            }
            SFlag::S_IFREG => {
                // The file's type may have changed since the `stat` call. Opening it is still safe: `O_NONBLOCK` keeps
                // a FIFO from blocking, and devices can't be opened because the tree is mounted `nodev`.
                let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
                let file = confined::open(&folder, name, flags, Mode::empty()).context(|| reading(archive_path))?;
                let size = u64::try_from(stat.st_size).unwrap_or(0);
                header.set_entry_type(tar::EntryType::Regular);
                header.set_size(size);
                self.write(header, archive_path, b"", Some((&mut File::from(file), size)))
            }
            SFlag::S_IFIFO => {
                header.set_entry_type(tar::EntryType::Fifo);
                self.write(header, archive_path, b"", None)
            }
            SFlag::S_IFCHR | SFlag::S_IFBLK => {
                let is_char = kind == SFlag::S_IFCHR;
                header.set_entry_type(if is_char { tar::EntryType::Char } else { tar::EntryType::Block });
                header.set_device_major(libc::major(stat.st_rdev)).context(|| reading(archive_path))?;
                header.set_device_minor(libc::minor(stat.st_rdev)).context(|| reading(archive_path))?;
                self.write(header, archive_path, b"", None)
            }
            _ => Ok(()),
        }
    }

    /// Returns a header with a file's mode, owner and clamped mtime, and a size of zero.
    fn header_for(&self, stat: &FileStat) -> tar::Header {
        let (mtime, _) = modified(stat);
        let mtime = self.latest.map_or(mtime, |latest| mtime.min(latest));

        let mut header = tar::Header::new_gnu();
        header.set_mode(stat.st_mode & 0o7777);
        header.set_uid(stat.st_uid.into());
        header.set_gid(stat.st_gid.into());
        header.set_mtime(u64::try_from(mtime).unwrap_or(0));
        header.set_size(0);
        header
    }

    /// Adds an empty marker file, such as a whiteout.
    pub(super) fn mark(&mut self, archive_path: &[u8]) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(0);
        self.write(header, archive_path, b"", None)
    }

    /// Writes the end-of-archive marker and returns the underlying writer.
    pub(super) fn finish(mut self) -> Result<W> {
        self.put(&[0; 1024])?;
        self.out.flush().context(|| "failed to write the archive".into())?;
        Ok(self.out)
    }

    /// Writes one entry. `link` is the target of a link, and `content` is a regular file and its size.
    fn write(
        &mut self,
        mut header: tar::Header,
        path: &[u8],
        link: &[u8],
        content: Option<(&mut File, u64)>,
    ) -> Result<()> {
        self.entries += 1;
        if self.entries > MAX_ENTRIES {
            return Err(Error::invalid(format!("the container has more than {MAX_ENTRIES} files")));
        }

        // A name that doesn't fit gets an entry of its own, and is truncated in the header.
        for (kind, text) in [(tar::EntryType::GNULongLink, link), (tar::EntryType::GNULongName, path)] {
            if text.len() > MAX_HEADER_NAME_LEN {
                self.write_long_name(kind, text)?;
            }
        }
        copy_truncated(path, &mut header.as_old_mut().name);
        copy_truncated(link, &mut header.as_old_mut().linkname);
        header.set_cksum();
        self.put(header.as_bytes())?;

        let Some((file, size)) = content else { return Ok(()) };
        // The file's size may change while it is read. The size in the tar header is already fixed, so truncate or
        // zero-pad the content to match it.
        let size_in_whole_blocks = size.next_multiple_of(512);
        let mut padded = file.take(size).chain(std::io::repeat(0)).take(size_in_whole_blocks);
        std::io::copy(&mut padded, &mut self.out).map(drop).context(|| "failed to write the archive".into())
    }

    /// Writes a GNU long-name entry, which precedes a header whose path or link target doesn't fit.
    fn write_long_name(&mut self, kind: tar::EntryType, text: &[u8]) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..13].copy_from_slice(b"././@LongLink");
        header.set_entry_type(kind);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_size(text.len() as u64 + 1);
        header.set_cksum();
        self.put(header.as_bytes())?;

        let mut text = text.to_owned();
        text.push(0);
        text.resize(text.len().next_multiple_of(512), 0);
        self.put(&text)
    }

    fn put(&mut self, bytes: &[u8]) -> Result<()> {
        self.out.write_all(bytes).context(|| "failed to write the archive".into())
    }
}

fn copy_truncated(name: &[u8], header_field: &mut [u8]) {
    let length = name.len().min(MAX_HEADER_NAME_LEN);
    header_field[..length].copy_from_slice(&name[..length]);
}

fn reading(path: &[u8]) -> String {
    format!("failed to read {} in the container", String::from_utf8_lossy(path))
}
