//! The program that a sandbox runs: this one without the book and the labs, whose solutions and checks nobody in a lab is to read.
//!
//! It is copied once for each build, to the user's cache. A sandbox has a name of its own for that file: every container is shown
//! it, and the kernel shows none that was removed, so without it a new build, or an update, would end a running lab's use.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, PoisonError};

use crate::embedded;

/// The program's name in a sandbox's folder.
pub const PROGRAM: &str = "program";
/// Begins the names of copies in the cache, before the build's id.
const COPY: &str = "node-";

/// Puts it into the sandbox's folder; where it can be started. Where no copy can be made, the sandbox runs this very program.
pub fn put(dir: &Path) -> PathBuf {
    if embedded::is_empty() {
        // this is such a copy: a sandbox in a node's machine
        return PathBuf::from("/proc/self/exe");
    }
    let here = dir.join(PROGRAM);
    match placed(cache().as_deref(), dir, &here) {
        Ok(()) => here,
        Err(error) => {
            tracing::warn!(%error, "nodes run a program that holds the book and its solutions");
            let _ = fs::remove_file(&here);
            PathBuf::from("/proc/self/exe")
        }
    }
}

fn placed(cache: Option<&Path>, dir: &Path, here: &Path) -> io::Result<()> {
    /// Several sandboxes may boot at the same time, as for grading: one of them makes the copy, and the others wait for it.
    static COPYING: Mutex<()> = Mutex::new(());
    let Some(cache) = cache else { return copy_to(here) };
    let id = build_id()?;
    let copy = cache.join(format!("{COPY}{id}"));
    let copying = COPYING.lock().unwrap_or_else(PoisonError::into_inner);
    if !copy.exists() {
        let next = cache.join(format!(".{COPY}{id}.{}", std::process::id()));
        let made = copy_to(&next).and_then(|()| fs::rename(&next, &copy));
        if made.is_err() {
            let _ = fs::remove_file(&next);
            return copy_to(here);
        }
        forget_older(cache, &copy);
    }
    drop(copying);
    if fs::hard_link(&copy, here).is_ok() {
        return Ok(());
    }
    // the folder is on another file system, usually in memory: the name of its own is beside the copy
    let kept = cache.join(super::cgroup::id_of(dir));
    let _ = fs::remove_file(&kept);
    fs::hard_link(&copy, &kept)?;
    std::os::unix::fs::symlink(&kept, here)
}

/// Removes the name that the program got outside of the sandbox's folder.
pub fn forget(dir: &Path) {
    if let Ok(kept) = fs::read_link(dir.join(PROGRAM)) {
        let _ = fs::remove_file(kept);
    }
}

/// The user's cache, where it can be written.
pub fn cache() -> Option<PathBuf> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache =
        absolute("XDG_CACHE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".cache")))?.join("swarmlab");
    fs::create_dir_all(&cache).ok()?;
    nix::unistd::access(&cache, nix::unistd::AccessFlags::W_OK).ok().map(|()| cache)
}

/// Copies of other builds; labs that run have names of their own for theirs.
fn forget_older(cache: &Path, copy: &Path) {
    for entry in fs::read_dir(cache).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(COPY) && entry.path() != copy {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn copy_to(to: &Path) -> io::Result<()> {
    let mut copy = File::create_new(to)?;
    io::copy(&mut File::open("/proc/self/exe")?, &mut copy)?;
    let book = range_in_file(embedded::bytes())?;
    copy.seek(SeekFrom::Start(book.start))?;
    io::copy(&mut io::repeat(0).take(book.end - book.start), &mut copy)?;
    copy.flush()?;
    copy.set_permissions(fs::Permissions::from_mode(0o755))
}

/// Where bytes of this program's memory are in its file.
fn range_in_file(bytes: &[u8]) -> io::Result<Range<u64>> {
    let from = bytes.as_ptr() as u64;
    let maps = fs::read_to_string("/proc/self/maps")?;
    let hex = |text: &str| u64::from_str_radix(text, 16).ok();
    let found = maps.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let offset = hex(words.nth(1)?)?;
        let (start, end) = (hex(start)?, hex(end)?);
        let inside = (start..end).contains(&from) && from + bytes.len() as u64 <= end;
        inside.then(|| offset + (from - start))
    });
    let start = found.ok_or_else(|| io::Error::other("the book is not found in the program"))?;
    Ok(start..start + bytes.len() as u64)
}

/// A string that differs between any two builds of this program.
pub fn build_identity() -> &'static str {
    static IDENTITY: LazyLock<String> = LazyLock::new(|| {
        // If the program can't be read at all, no other process gets this identity, so nothing stale is ever reused.
        let unique = |_| format!("{}-{}", std::process::id(), jiff::Timestamp::now());
        build_id().or_else(|_| program_digest()).unwrap_or_else(unique)
    });
    &IDENTITY
}

/// For linkers that write no build ID, or one of another length. This takes longer because it reads the whole program.
fn program_digest() -> io::Result<String> {
    use sha2::Digest;
    let mut digest = sha2::Sha256::new();
    io::copy(&mut File::open("/proc/self/exe")?, &mut digest)?;
    Ok(format!("{:x}", digest.finalize()))
}

/// What the linker names this build by: a note at the beginning of the file.
fn build_id() -> io::Result<String> {
    /// Lengths of the owner's name and of the id, the note's type, and the owner (elf(5), NT_GNU_BUILD_ID).
    const HEAD: [u8; 16] = *b"\x04\0\0\0\x14\0\0\0\x03\0\0\0GNU\0";
    let mut start = vec![0; 16 << 10];
    let length = File::open("/proc/self/exe")?.read(&mut start)?;
    let at = start[..length].windows(HEAD.len()).position(|window| window == HEAD);
    let id = at.and_then(|at| start.get(at + HEAD.len()..at + HEAD.len() + 20));
    let id = id.ok_or_else(|| io::Error::other("the program has no build id"))?;
    Ok(id.iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn sandboxes_that_boot_together_all_find_a_whole_program() {
        let folder = tempfile::tempdir().unwrap();
        let cache = folder.path().join("cache");
        fs::create_dir(&cache).unwrap();
        let own = fs::metadata("/proc/self/exe").unwrap().len();
        std::thread::scope(|scope| {
            for number in 0..8 {
                let (dir, cache) = (folder.path().join(number.to_string()), &cache);
                scope.spawn(move || {
                    fs::create_dir(&dir).unwrap();
                    placed(Some(cache), &dir, &dir.join(PROGRAM)).unwrap();
                    let found = fs::metadata(dir.join(PROGRAM)).unwrap();
                    assert_eq!((found.len(), found.permissions().mode() & 0o777), (own, 0o755));
                });
            }
        });
        assert_eq!(fs::read_dir(&cache).unwrap().count(), 1, "one copy, and nothing half done");
    }
}
