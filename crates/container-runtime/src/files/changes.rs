//! Computes how a container's filesystem differs from its image by reading the overlayfs upper layer.
//!
//! A file in the upper layer has been added or modified. A character device with device number 0:0 is a whiteout, which
//! marks a deleted file. An extended attribute marks a directory as opaque, which hides its contents in lower layers.
//! File contents are not compared.

use std::ffi::OsStr;
use std::io::Write;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{AtFlags, OFlag};
use nix::libc;
use nix::sys::stat::{FileStat, SFlag, fstatat};

use super::pack::{MAX_DEPTH, Packer, enter, kind, names};
use crate::error::{Context, Error, Result};
use crate::image::builtin;
use crate::rootfs::Root;

/// The kind of a filesystem change. The values match Docker's API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// The path, or something under it, was modified.
    Modified = 0,
    /// The path was added.
    Added = 1,
    /// The path was deleted.
    Deleted = 2,
}

/// A path that differs from the image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The absolute path in the container.
    pub path: PathBuf,
    /// The kind of change.
    pub kind: ChangeKind,
}

/// Compares a container's writable layer with the layers below it.
pub(super) fn compare(upper: &Root, below: &Root) -> Result<Vec<Change>> {
    let mut comparison = Comparison { below, changes: Vec::new() };
    let upper = upper.open_at(".", OFlag::O_RDONLY | OFlag::O_DIRECTORY).context(|| reading(Path::new("/")))?;
    comparison.folder(&upper, Path::new("/"), 0)?;
    Ok(comparison.changes)
}

/// Archives the changes as an image layer.
pub(super) fn pack<W: Write>(upper: &Root, changes: &[Change], packer: &mut Packer<W>) -> Result<()> {
    for change in changes {
        let utf8_path = std::str::from_utf8(change.path.as_os_str().as_bytes()).ok();
        let path = utf8_path.and_then(|path| path.strip_prefix('/')).ok_or_else(|| {
            Error::invalid(format!("cannot add a file with a non-UTF-8 name to a layer: {}", change.path.display()))
        })?;

        // A layer records a deletion as an empty file with the prefix `.wh.` (a whiteout).
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
        if change.kind == ChangeKind::Deleted {
            let slash = if parent.is_empty() { "" } else { "/" };
            packer.mark(format!("{parent}{slash}.wh.{name}").as_bytes())?;
            continue;
        }

        let folder = upper.open_at(parent, OFlag::O_PATH | OFlag::O_DIRECTORY).context(|| reading(&change.path))?;
        let stat = fstatat(&folder, name, AtFlags::AT_SYMLINK_NOFOLLOW).context(|| reading(&change.path))?;
        packer.add_entry(&folder, OsStr::new(name), path.as_bytes(), &stat)?;
        if kind(&stat) == SFlag::S_IFDIR {
            // An opaque directory replaces the image's directory, which a layer records with a special whiteout.
            let subfolder = enter(&folder, OsStr::new(name)).context(|| reading(&change.path))?;
            if change.kind == ChangeKind::Modified && is_opaque(&subfolder) {
                packer.mark(format!("{path}/.wh..wh..opq").as_bytes())?;
            }
        }
    }
    Ok(())
}

/// Returns whether `path` is one of the engine's own files or mount points, such as `/proc`. If the image lacks such a
/// path, the engine creates it in the writable layer.
fn is_engine_mount_point(path: &Path) -> bool {
    const MOUNT_POINTS: [&str; 7] =
        ["/.dockerenv", "/dev", "/proc", "/sys", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];
    MOUNT_POINTS.iter().any(|mount_point| path == Path::new(mount_point)) || path.starts_with(builtin::OWN)
}

struct Comparison<'a> {
    below: &'a Root,
    changes: Vec<Change>,
}

/// A summary of the changes inside a directory.
#[derive(Default)]
struct Content {
    /// Whether anything inside changed.
    changed: bool,
    /// Whether the engine created a mount point inside the directory. Such mount points are not reported as changes.
    has_mount_point: bool,
}

/// What one entry contributes to the [`Content`] of its directory.
enum Outcome {
    Changed,
    /// One of the engine's mount points, or an unchanged directory, which may lead to one.
    MountPoint,
    /// The entry can't be read, or is a whiteout that hides nothing.
    Skipped,
}

impl Comparison<'_> {
    /// Records the changes in one directory of the writable layer, recursively, and returns a summary of them.
    fn folder(&mut self, folder: &OwnedFd, path: &Path, depth: usize) -> Result<Content> {
        if depth > MAX_DEPTH {
            return Err(Error::invalid(format!(
                "the container's directories are nested more than {MAX_DEPTH} levels deep"
            )));
        }

        let mut content = Content::default();
        for name in names(folder)? {
            match self.entry(folder, &name, path.join(&name), depth)? {
                Outcome::Changed => content.changed = true,
                Outcome::MountPoint => content.has_mount_point = true,
                Outcome::Skipped => {}
            }
        }
        Ok(content)
    }

    /// Records the changes at and below `path`, which is the entry `name` in `folder`.
    fn entry(&mut self, folder: &OwnedFd, name: &OsStr, path: PathBuf, depth: usize) -> Result<Outcome> {
        let Ok(stat) = fstatat(folder, name, AtFlags::AT_SYMLINK_NOFOLLOW) else { return Ok(Outcome::Skipped) };
        let in_image = self.stat_in_image(&path);
        let is_dir = kind(&stat) == SFlag::S_IFDIR;
        // Overlayfs marks a deleted file with a character device numbered 0.
        let is_whiteout = kind(&stat) == SFlag::S_IFCHR && stat.st_rdev == 0;

        let change_kind = match in_image {
            Some(_) if is_whiteout => ChangeKind::Deleted,
            Some(_) => ChangeKind::Modified,
            None if is_whiteout => return Ok(Outcome::Skipped),
            None if is_engine_mount_point(&path) && (is_dir || stat.st_size == 0) => return Ok(Outcome::MountPoint),
            None => ChangeKind::Added,
        };

        // List the entry now, so that a directory comes before its contents.
        let change_index = self.changes.len();
        self.changes.push(Change { path: path.clone(), kind: change_kind });
        if !is_dir {
            return Ok(Outcome::Changed);
        }

        let Ok(subfolder) = enter(folder, name) else { return Ok(Outcome::Skipped) };
        let inside = self.folder(&subfolder, &path, depth + 1)?;
        let has_changed = match in_image {
            Some(original) => inside.changed || differs(&original, &stat) || is_opaque(&subfolder),
            // A new directory isn't a change if the engine only created it to hold a mount point.
            None => inside.changed || !inside.has_mount_point,
        };
        if has_changed {
            return Ok(Outcome::Changed);
        }
        self.changes.remove(change_index);
        Ok(Outcome::MountPoint)
    }

    fn stat_in_image(&self, path: &Path) -> Option<FileStat> {
        // Opening `parent` fails if the image has no directory at that path.
        let parent = path.parent()?.to_str()?;
        let folder = self.below.open_at(parent, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).ok()?;
        fstatat(&folder, path.file_name()?, AtFlags::AT_SYMLINK_NOFOLLOW).ok()
    }
}

/// Returns whether a directory's mode or owner changed. The mtime is ignored because any temporary file changes it.
fn differs(before: &FileStat, now: &FileStat) -> bool {
    let of = |stat: &FileStat| (stat.st_mode, stat.st_uid, stat.st_gid);
    of(before) != of(now)
}

/// Returns whether a directory is opaque, meaning that overlayfs hides its contents in lower layers.
fn is_opaque(folder: &OwnedFd) -> bool {
    [c"trusted.overlay.opaque", c"user.overlay.opaque"].into_iter().any(|name| {
        let mut value = [0u8; 1];
        let room = value.as_mut_ptr().cast();
        // SAFETY: the name is NUL-terminated, the buffer has the given length, and the descriptor is open.
        let length = unsafe { libc::fgetxattr(folder.as_fd().as_raw_fd(), name.as_ptr(), room, value.len()) };
        length == 1 && value[0] == b'y'
    })
}

fn reading(path: &Path) -> String {
    format!("failed to read {} in the container's writable layer", path.display())
}
