//! Copies a directory tree to another file system with everything that a node's disk depends on: owners, modes,
//! timestamps, hard links, holes in sparse files, and the device files and extended attributes that overlayfs uses to
//! record deletions.
//!
//! The caller must be allowed to read every file and to assign every owner, and the source directory must not change
//! during the copy.

use std::collections::HashMap;
use std::ffi::{CStr, CString};
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::libc;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{Whence, lseek};

/// The kernel's limit for one attribute's value, and for a file's list of attribute names.
const MAX_ATTRIBUTE_BYTES: usize = 64 << 10;

/// The type and mode of the file that stands for a whiteout where the file system can't store one: a socket with only the
/// sticky bit, which no program has a use for. Copying it to another file system makes it a whiteout again.
const STAND_IN: u32 = libc::S_IFSOCK | libc::S_ISVTX;

/// Copies `from` to `to`, which must not exist. Symbolic links are not followed.
pub fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    copy_tree_as(from, to, &|id| id)
}

/// Like [`copy_tree`], but translates user and group IDs with `owner`.
pub fn copy_tree_as(from: &Path, to: &Path, owner: &dyn Fn(u32) -> u32) -> io::Result<()> {
    let named = |path: &Path, error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let mut walk = Walk { pending: vec![(from.to_owned(), to.to_owned())], ..Walk::default() };
    while let Some((source, target)) = walk.pending.pop() {
        walk.copy(&source, &target).map_err(|error| named(&source, error))?;
    }

    // Copy the metadata last, and in reverse order so that each directory comes after its contents. Adding files
    // changes a directory's modification time, and the directory's final mode may forbid access to its contents.
    for (source, target, metadata) in walk.copied.iter().rev() {
        copy_metadata(source, target, metadata, owner).map_err(|error| named(source, error))?;
    }
    Ok(())
}

/// The state of copying a tree's contents.
#[derive(Default)]
struct Walk {
    /// The source and target of each entry that is still to be copied.
    pending: Vec<(PathBuf, PathBuf)>,
    /// The source and target of each copied entry, with the metadata that the target still lacks.
    copied: Vec<(PathBuf, PathBuf, Metadata)>,
    /// The first copy of each file that has several links, by inode.
    hard_links: HashMap<u64, PathBuf>,
}

impl Walk {
    /// Copies one entry. A directory's contents are only queued.
    fn copy(&mut self, source: &Path, target: &Path) -> io::Result<()> {
        let metadata = fs::symlink_metadata(source)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(source)? {
                let name = entry?.file_name();
                self.pending.push((source.join(&name), target.join(name)));
            }
        } else if let Some(first) = self.hard_links.get(&metadata.ino()) {
            return fs::hard_link(first, target);
        } else if metadata.nlink() > 1 {
            self.hard_links.insert(metadata.ino(), target.to_owned());
        }

        create(source, target, &metadata)?;
        self.copied.push((source.to_owned(), target.to_owned(), metadata));
        Ok(())
    }
}

fn create_whiteout(target: &Path) -> nix::Result<()> {
    match mknod(target, SFlag::S_IFCHR, Mode::empty(), 0) {
        Err(Errno::EPERM) => mknod(target, SFlag::S_IFSOCK, Mode::S_ISVTX, 0),
        created => created,
    }
}

fn create(source: &Path, target: &Path, metadata: &Metadata) -> io::Result<()> {
    if metadata.is_dir() {
        fs::DirBuilder::new().mode(0o700).create(target)
    } else if metadata.is_symlink() {
        std::os::unix::fs::symlink(fs::read_link(source)?, target)
    } else if metadata.is_file() {
        copy_contents(&File::open(source)?, &File::create_new(target)?, metadata.len())
    } else if metadata.mode() == STAND_IN || (metadata.file_type().is_char_device() && metadata.rdev() == 0) {
        Ok(create_whiteout(target)?)
    } else {
        let kind = SFlag::from_bits_truncate(metadata.mode() & libc::S_IFMT);
        Ok(mknod(target, kind, Mode::S_IRUSR, metadata.rdev())?)
    }
}

/// Copies a file's contents. Holes are skipped, so that a sparse file can't fill the destination's disk.
fn copy_contents(mut source: &File, mut target: &File, length: u64) -> io::Result<()> {
    let mut end = 0;
    loop {
        let start = match lseek(source, end, Whence::SeekData) {
            Err(Errno::ENXIO) => return target.set_len(length),
            start => start?,
        };
        end = lseek(source, start, Whence::SeekHole)?;
        let offset = SeekFrom::Start(u64::try_from(start).map_err(io::Error::other)?);
        source.seek(offset)?;
        target.seek(offset)?;
        io::copy(&mut source.take(u64::try_from(end - start).map_err(io::Error::other)?), &mut target)?;
    }
}

fn copy_metadata(source: &Path, target: &Path, metadata: &Metadata, owner: &dyn Fn(u32) -> u32) -> io::Result<()> {
    // Set the owner first, because changing it clears setuid bits and file capabilities.
    std::os::unix::fs::lchown(target, Some(owner(metadata.uid())), Some(owner(metadata.gid())))?;
    copy_attributes(&c_path(source)?, &c_path(target)?)?;
    // A whiteout and its stand-in have different modes.
    if !metadata.is_symlink() && fs::symlink_metadata(target)?.file_type() == metadata.file_type() {
        fs::set_permissions(target, fs::Permissions::from_mode(metadata.mode() & 0o7777))?;
    }
    let since_epoch = metadata.modified()?.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let time = TimeSpec::from_duration(since_epoch);
    Ok(utimensat(nix::fcntl::AT_FDCWD, target, &time, &time, UtimensatFlags::NoFollowSymlink)?)
}

fn copy_attributes(source: &CStr, target: &CStr) -> io::Result<()> {
    let mut names = vec![0u8; MAX_ATTRIBUTE_BYTES];
    // SAFETY: the path is NUL-terminated, and the buffer has the length that is passed.
    let length = unsafe { libc::llistxattr(source.as_ptr(), names.as_mut_ptr().cast(), names.len()) };
    match Errno::result(length) {
        Err(Errno::EOPNOTSUPP) => return Ok(()),
        length => names.truncate(length?.cast_unsigned()),
    }

    for name in names.split_inclusive(|byte| *byte == 0) {
        let name = CStr::from_bytes_with_nul(name).map_err(io::Error::other)?;
        // Security modules such as SELinux label a file according to its location, so don't copy their labels.
        if name.to_bytes().starts_with(b"security.") && name != c"security.capability" {
            continue;
        }

        let mut value = vec![0u8; MAX_ATTRIBUTE_BYTES];
        // SAFETY: as above.
        let length = unsafe { libc::lgetxattr(source.as_ptr(), name.as_ptr(), value.as_mut_ptr().cast(), value.len()) };
        let length = Errno::result(length)?.cast_unsigned();
        // SAFETY: as above; the kernel filled `length` bytes of the buffer.
        Errno::result(unsafe { libc::lsetxattr(target.as_ptr(), name.as_ptr(), value.as_ptr().cast(), length, 0) })?;
    }
    Ok(())
}

fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes()).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::{FileExt, FileTypeExt};

    use super::*;

    #[test]
    fn a_copy_keeps_links_holes_modes_times_whiteouts_and_attributes() {
        const GIB: u64 = 1 << 30;

        test_skip::needs!(LocalDisk);
        let top = tempfile::tempdir().unwrap();
        let from = top.path().join("from");
        let to = top.path().join("to");
        fs::create_dir_all(from.join("opaque")).unwrap();
        fs::write(from.join("opaque/file"), "text").unwrap();
        fs::set_permissions(from.join("opaque/file"), fs::Permissions::from_mode(0o4750)).unwrap();
        fs::hard_link(from.join("opaque/file"), from.join("twin")).unwrap();
        std::os::unix::fs::symlink("/nowhere", from.join("link")).unwrap();
        mknod(&from.join("whiteout"), SFlag::S_IFCHR, Mode::empty(), 0).unwrap();

        let sparse = File::create(from.join("sparse")).unwrap();
        sparse.write_all_at(b"middle", GIB / 2).unwrap();
        sparse.set_len(GIB).unwrap();

        let attribute = c"user.overlay.opaque";
        let directory = c_path(&from.join("opaque")).unwrap();
        // SAFETY: all strings are NUL-terminated, and the value has one byte.
        assert_eq!(unsafe { libc::lsetxattr(directory.as_ptr(), attribute.as_ptr(), c"y".as_ptr().cast(), 1, 0) }, 0);

        copy_tree(&from, &to).unwrap();

        let copy = |name: &str| fs::symlink_metadata(to.join(name)).unwrap();
        for name in ["", "opaque", "opaque/file", "link", "whiteout", "sparse"] {
            let facts = |file: Metadata| (file.mode(), file.modified().unwrap());
            assert_eq!(facts(copy(name)), facts(fs::symlink_metadata(from.join(name)).unwrap()), "{name}");
        }
        assert_eq!(fs::read_to_string(to.join("twin")).unwrap(), "text");
        assert_eq!(copy("twin").ino(), copy("opaque/file").ino());
        assert_eq!(fs::read_link(to.join("link")).unwrap(), Path::new("/nowhere"));
        assert!(copy("whiteout").file_type().is_char_device());

        let mut middle = [0; 6];
        File::open(to.join("sparse")).unwrap().read_exact_at(&mut middle, GIB / 2).unwrap();
        assert_eq!((&middle, copy("sparse").len()), (b"middle", GIB));
        // The holes were kept: the 1 GiB file takes less than 8 MiB.
        let allocated_bytes = copy("sparse").blocks() * 512;
        assert!(allocated_bytes < 8 * 1024 * 1024);

        let directory = c_path(&to.join("opaque")).unwrap();
        let mut value = 0u8;
        // SAFETY: as above.
        let length = unsafe { libc::lgetxattr(directory.as_ptr(), attribute.as_ptr(), (&raw mut value).cast(), 1) };
        assert_eq!((length, value), (1, b'y'));
    }
}
