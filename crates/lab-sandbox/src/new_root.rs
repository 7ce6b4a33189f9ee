//! Prepares mount points in a root file system that isn't entered yet.
//!
//! A node's root is on its disk, so its users may have left anything there, such as a link where `/run` should be. Until
//! the root is entered, such a link would lead to the sandbox's own files. Nothing here follows one. None of the node's
//! processes runs at this time, so a path stays as it was checked.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};

use nix::mount::MsFlags;

use crate::mounts::{bind, bind_read_only, mount_tmpfs};
use crate::{SandboxError, io_error};

/// A root file system. Its methods take absolute paths as they will be seen inside it.
pub struct NewRoot<'a>(pub &'a Path);

impl NewRoot<'_> {
    /// Makes `path` and its parents real directories, and returns where it is now.
    pub fn dir(&self, path: impl AsRef<Path>) -> Result<PathBuf, SandboxError> {
        let path = path.as_ref();
        let mut here = self.0.to_owned();
        for name in path.components().filter(|name| matches!(name, Component::Normal(_))) {
            here.push(name);
            if !here.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                clear(&here).and_then(|()| fs::create_dir(&here)).map_err(failed(path))?;
            }
        }
        Ok(here)
    }

    /// Makes `path` a symbolic link to `target`.
    pub fn link(&self, target: impl AsRef<Path>, path: impl AsRef<Path>) -> Result<(), SandboxError> {
        let here = self.place_of(path.as_ref())?;
        if fs::read_link(&here).is_ok_and(|found| found == target.as_ref()) {
            return Ok(());
        }
        clear(&here).and_then(|()| symlink(target, &here)).map_err(failed(path.as_ref()))
    }

    /// Makes `path` a regular file, and returns where it is now.
    pub fn file(&self, path: impl AsRef<Path>) -> Result<PathBuf, SandboxError> {
        let here = self.place_of(path.as_ref())?;
        if !here.symlink_metadata().is_ok_and(|found| found.is_file()) {
            clear(&here).and_then(|()| fs::File::create_new(&here)).map_err(failed(path.as_ref()))?;
        }
        Ok(here)
    }

    /// Mounts the file or directory `source` at `path`.
    pub fn bind(&self, source: impl AsRef<Path>, path: impl AsRef<Path>) -> Result<(), SandboxError> {
        let mount_point = if source.as_ref().is_file() { self.file(path)? } else { self.dir(path)? };
        bind(source.as_ref(), &mount_point, MsFlags::empty())
    }

    /// Mounts the directory `source` read-only at `path`.
    pub fn bind_read_only(&self, source: impl AsRef<Path>, path: impl AsRef<Path>) -> Result<(), SandboxError> {
        bind_read_only(source.as_ref(), &self.dir(path)?)
    }

    /// Mounts an empty tmpfs at `path`.
    pub fn tmpfs(&self, path: impl AsRef<Path>, options: &str) -> Result<(), SandboxError> {
        mount_tmpfs(&self.dir(path)?, options)
    }

    /// Creates the parents of `path`, and returns where it is now.
    fn place_of(&self, path: &Path) -> Result<PathBuf, SandboxError> {
        Ok(self.dir(path.parent().unwrap_or(path))?.join(path.file_name().unwrap_or_default()))
    }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> SandboxError {
    io_error(format!("create {} on the node", path.display()))
}

/// Frees a name. What has it is renamed to `NAME.replaced-N`, unless it's an empty directory.
#[allow(clippy::disallowed_methods, reason = "moves whole directories")]
fn clear(path: &Path) -> io::Result<()> {
    let is_taken = |path: &Path| path.symlink_metadata().is_ok();
    if !is_taken(path) || fs::remove_dir(path).is_ok() {
        return Ok(());
    }

    let mut number = 1_u64;
    loop {
        let mut aside = path.as_os_str().to_owned();
        aside.push(format!(".replaced-{number}"));
        if !is_taken(aside.as_ref()) {
            return fs::rename(path, aside);
        }
        number += 1;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn links_are_not_followed_and_nothing_is_lost() {
        let top = tempfile::tempdir().unwrap();
        let [inside, outside] = ["root", "outside"].map(|name| top.path().join(name));
        fs::create_dir_all(inside.join("bin")).unwrap();
        fs::create_dir(&outside).unwrap();
        fs::write(inside.join("bin/script"), "mine").unwrap();
        symlink(&outside, inside.join("var")).unwrap();
        symlink(outside.join("file"), inside.join("marker")).unwrap();

        let root = NewRoot(&inside);
        for _ in 0..2 {
            assert_eq!(root.dir("/var/lib").unwrap(), inside.join("var/lib"));
            root.file("/marker").unwrap();
            root.link("usr/bin", "/bin").unwrap();
        }

        assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
        assert_eq!(fs::read_link(inside.join("var.replaced-1")).unwrap(), outside);
        assert_eq!(fs::read_to_string(inside.join("bin.replaced-1/script")).unwrap(), "mine");
        assert_eq!(fs::read_dir(&inside).unwrap().count(), 6);
    }
}
