//! Resolves user-supplied paths in a container, including symlinks, and archives them.

use std::ffi::OsStr;
use std::io::Write;
use std::os::fd::AsFd;

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, readlinkat};
use nix::sys::stat::{FileStat, SFlag, fstat, fstatat};

use super::pack::{Packer, enter, kind, modified};
use crate::confined;
use crate::error::{Context, Error, Result};
use crate::rootfs::Root;

/// The maximum number of symlinks in one path. This matches the kernel's limit.
const MAX_SYMLINKS: usize = 40;

/// The metadata of a path in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathStat {
    /// The last component of the path. It may also be `.` or `/`.
    pub name: String,
    /// The size in bytes.
    pub size: i64,
    /// The file type and permissions, as in `stat(2)`.
    pub mode: u32,
    /// The modification time, in nanoseconds since the Unix epoch.
    pub modified: i64,
    /// For a symlink, the fully resolved absolute target. Otherwise empty.
    pub link_target: String,
}

/// Splits a path into components. As in Docker, `.` and `..` are resolved lexically.
fn parts(path: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts
}

/// Resolves all symlinks in `path`, and returns the result relative to the container's root directory. Components that
/// don't exist are kept unchanged.
pub(super) fn follow(root: &Root, path: &str) -> Result<String> {
    // A stack, with the next component on top.
    let mut remaining: Vec<String> = parts(path).into_iter().rev().map(str::to_owned).collect();
    let mut resolved = Vec::new();
    let mut links = 0;

    while let Some(part) = remaining.pop() {
        match part.as_str() {
            "" | "." => continue,
            ".." => {
                resolved.pop();
                continue;
            }
            _ => {}
        }

        let folder = root.open_at(&resolved.join("/"), OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW);
        let Ok(target) = folder.and_then(|folder| readlinkat(&folder, part.as_str())) else {
            resolved.push(part);
            continue;
        };

        // The component is a symlink, so continue with the components of its target.
        links += 1;
        if links > MAX_SYMLINKS {
            return Err(Error::invalid(format!("too many links in {path}")));
        }
        let target = target.to_string_lossy();
        if target.starts_with('/') {
            resolved.clear();
        }
        remaining.extend(target.split('/').rev().map(str::to_owned));
    }
    Ok(resolved.join("/"))
}

/// A resolved path.
struct Found {
    /// The parent directory. `name` is relative to this directory. If the path is `/` itself, `name` is `.`.
    parent: String,
    name: String,
    stat: FileStat,
}

/// Looks up a path. A final symlink is followed only if the path is written as `link/` or `link/.`.
fn find(root: &Root, path: &str) -> Result<Found> {
    let follows_last = path.ends_with('/') || path.ends_with("/.");
    let components = parts(path);
    let resolved = match components.split_last() {
        Some((last, parent)) if !follows_last => format!("{}/{last}", follow(root, &parent.join("/"))?),
        _ => follow(root, path)?,
    };

    let (parent, name) = resolved.rsplit_once('/').unwrap_or(("", &resolved));
    let name = if name.is_empty() { "." } else { name };
    let folder = root.open_at(parent, OFlag::O_PATH | OFlag::O_DIRECTORY).map_err(|error| missing(path, error))?;
    let stat = fstatat(&folder, name, AtFlags::AT_SYMLINK_NOFOLLOW).map_err(|error| missing(path, error))?;

    // Hide the files of kernel pseudo-filesystems, such as `/proc`.
    if !confined::has_data(&folder) {
        return Err(missing(path, Errno::ENOENT));
    }
    if follows_last && kind(&stat) != SFlag::S_IFDIR && !components.is_empty() {
        return Err(missing(path, Errno::ENOTDIR));
    }
    Ok(Found { parent: parent.to_owned(), name: name.to_owned(), stat })
}

/// Returns the last component of a path. When the path is archived, this is the name of the top-level entry.
fn last(path: &str) -> &str {
    match parts(path).last() {
        _ if path.is_empty() || path == "." || path.ends_with("/.") => ".",
        Some(name) => name,
        None => "/",
    }
}

pub(super) fn stat(root: &Root, path: &str) -> Result<PathStat> {
    let Found { stat, .. } = find(root, path)?;
    let (seconds, nanoseconds) = modified(&stat);
    let link_target = match kind(&stat) {
        SFlag::S_IFLNK => format!("/{}", follow(root, path)?),
        _ => String::new(),
    };
    Ok(PathStat {
        name: last(path).to_owned(),
        size: stat.st_size,
        mode: stat.st_mode,
        modified: seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds),
        link_target,
    })
}

/// Archives a path recursively.
pub(super) fn pack<W: Write>(root: &Root, path: &str, packer: &mut Packer<W>) -> Result<()> {
    let Found { parent, name, .. } = find(root, path)?;
    let folder = root.open_at(&parent, OFlag::O_PATH | OFlag::O_DIRECTORY).map_err(|error| missing(path, error))?;
    packer.add_tree(&folder, OsStr::new(&name), last(path).as_bytes(), 0)
}

/// Archives the entire filesystem, without an entry for the root directory itself.
pub(super) fn pack_root<W: Write>(root: &Root, packer: &mut Packer<W>) -> Result<()> {
    let top = enter(root, OsStr::new(".")).context(|| "failed to open the container's root".into())?;
    packer.add_contents(&top, b"", 0)
}

/// Converts a failed lookup into an error. The caller adds the container's name.
pub(super) fn missing(path: &str, error: Errno) -> Error {
    match error {
        Errno::ENOENT | Errno::ENOTDIR => Error::not_found(format!("Could not find the file {path}")),
        Errno::ELOOP => Error::invalid(format!("too many links in {path}")),
        Errno::ENAMETOOLONG => Error::invalid("the path is too long"),
        error => Error::internal(format!("failed to look up {path} in the container: {error}")),
    }
}

/// Returns whether a directory is on the same filesystem as the container's root directory.
pub(super) fn same_mount(root: &Root, folder: impl AsFd) -> bool {
    let device = |stat: FileStat| stat.st_dev;
    fstat(root).map(device).ok() == fstat(folder).map(device).ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_named_as_in_docker() {
        for (path, name) in [("/a", "a"), ("/a/", "a"), ("/a/.", "."), ("/", "/"), (".", "."), ("a/../b", "b")] {
            assert_eq!(last(path), name, "{path}");
        }
    }

    #[test]
    fn symlinks_resolve_inside_the_root() {
        let dir = tempfile::tempdir().unwrap();
        let link = |target: &str, name: &str| std::os::unix::fs::symlink(target, dir.path().join(name)).unwrap();
        std::fs::create_dir_all(dir.path().join("etc")).unwrap();
        std::fs::write(dir.path().join("etc/passwd"), "inside").unwrap();
        link("../../../../../../etc", "up");
        link("/etc/passwd", "absolute");
        link("round", "round");
        let root = Root::open(dir.path()).unwrap();

        assert_eq!(follow(&root, "/up/passwd").unwrap(), "etc/passwd");
        assert_eq!(follow(&root, "/../../up/../x").unwrap(), "x");
        assert_eq!(stat(&root, "absolute").unwrap().link_target, "/etc/passwd");
        assert_eq!(stat(&root, "up/passwd").unwrap().size, 6);
        assert!(follow(&root, "round").unwrap_err().message.contains("too many links"));

        let mut packer = Packer::new(Vec::new());
        pack(&root, "/up/", &mut packer).unwrap();
        let archive = packer.finish().unwrap();
        let mut archive = tar::Archive::new(archive.as_slice());
        let names = archive.entries().unwrap().map(|one| one.unwrap().path().unwrap().display().to_string());
        assert_eq!(names.collect::<Vec<_>>(), ["up/", "up/passwd"]);
    }
}
