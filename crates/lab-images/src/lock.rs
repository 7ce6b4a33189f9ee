//! Named locks between the processes and threads that use the cache. Each name is one byte of a single lock file, so the
//! kernel releases the lock when its holder exits.

use std::fs::File;
use std::path::Path;

use container_runtime::Result;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

use crate::io_error;

/// A set of locks, which are held until this value is dropped. Locks in the same set never conflict.
pub(crate) struct Locks(File);

impl Locks {
    /// Creates an empty set for the cache in `dir`.
    pub fn new(dir: &Path) -> Result<Self> {
        let path = dir.join("locks");
        let file = File::options().read(true).write(true).create(true).truncate(false).open(&path);
        file.map(Self).map_err(io_error("open", &path))
    }

    /// Waits until nobody holds `name` exclusively, and keeps others from taking it exclusively.
    pub fn share(&self, name: &str) -> Result<()> {
        self.wait(name, libc::F_RDLCK)
    }

    /// Waits until nobody else holds `name`, and takes it.
    pub fn take(&self, name: &str) -> Result<()> {
        self.wait(name, libc::F_WRLCK)
    }

    /// Takes `name` if nobody else holds it.
    pub fn try_take(&self, name: &str) -> bool {
        fcntl(&self.0, FcntlArg::F_OFD_SETLK(&range(name, libc::F_WRLCK))).is_ok()
    }

    fn wait(&self, name: &str, kind: libc::c_int) -> Result<()> {
        loop {
            match fcntl(&self.0, FcntlArg::F_OFD_SETLKW(&range(name, kind))) {
                Err(Errno::EINTR) => {}
                locked => return locked.map(drop).map_err(io_error("lock", Path::new("the image cache"))),
            }
        }
    }
}

impl Drop for Locks {
    fn drop(&mut self) {
        // Closing the file isn't enough, because a child process that another thread is starting has a copy of it.
        let everything = libc::flock { l_start: 0, l_len: 0, ..range("", libc::F_UNLCK) };
        let _ = fcntl(&self.0, FcntlArg::F_OFD_SETLK(&everything));
    }
}

fn range(name: &str, kind: libc::c_int) -> libc::flock {
    let digest = registry_client::digest_of(name.as_bytes());
    let offset = libc::off_t::from_str_radix(&digest[digest.len() - 15..], 16).unwrap_or_default();
    libc::flock { l_type: kind as libc::c_short, l_whence: 0, l_start: offset, l_len: 1, l_pid: 0 }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_name_can_be_taken_once_all_who_share_it_are_gone() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second, third] = [(); 3].map(|()| Locks::new(dir.path()).unwrap());
        first.share("a").unwrap();
        second.share("a").unwrap();
        assert!(third.try_take("b") && !third.try_take("a"));
        drop(first);
        assert!(!third.try_take("a"));
        drop(second);
        assert!(third.try_take("a"));
    }
}
