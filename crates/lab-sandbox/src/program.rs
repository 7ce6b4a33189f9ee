//! The binary that runs in a sandbox: a copy of the swarmlab binary with the book and labs erased, so that solutions
//! and checks can't be read.
//!
//! The copy is made once per build, in the user's cache, and each sandbox has its own hard link to the copy. The link
//! keeps a running lab working when a rebuild or update deletes the cached copy: every new container bind-mounts the
//! binary, and a deleted file can't be bind-mounted.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, PoisonError};

use digest_io::IoWrapper;
use nix::sys::statvfs::{FsFlags, statvfs};

use crate::{SandboxError, embedded};

/// The binary's file name in a sandbox's state directory.
pub const PROGRAM: &str = "program";
/// The prefix of cached copies. The build ID follows it.
const COPY: &str = "node-";

/// Installs the binary in the state directory and returns the path to execute. Falls back to the running binary if no
/// copy can be written.
///
/// # Errors
/// Fails if neither the cache nor the state directory allows programs.
pub fn put(dir: &Path) -> Result<PathBuf, SandboxError> {
    if embedded::is_empty() {
        // The running binary has no embedded book, so it needs no copy. This happens with the `docker` engine, where
        // the erased copy boots a sandbox inside each node's container.
        return Ok(PathBuf::from("/proc/self/exe"));
    }

    let installed = dir.join(PROGRAM);
    let cache = cache().filter(|cache| allows_programs(cache));
    if cache.is_none() && !allows_programs(dir) {
        return Err(SandboxError::Refused(format!(
            "{} is mounted `noexec`, and the cache directory can't hold programs either: set SWARMLAB_STATE_DIR to a \
             directory you own that allows programs",
            dir.parent().unwrap_or(dir).display()
        )));
    }

    Ok(match install(cache.as_deref(), dir, &installed) {
        Ok(()) => installed,
        Err(error) => {
            tracing::warn!(%error, "couldn't remove the exercise solutions from the nodes' copy of swarmlab, so they can be read on the nodes");
            let _ = fs::remove_file(&installed);
            PathBuf::from("/proc/self/exe")
        }
    })
}

/// Makes the binary available at `installed`, in the state directory `dir`: as a link to this build's copy in `cache`,
/// or else as a copy of its own.
fn install(cache: Option<&Path>, dir: &Path, installed: &Path) -> io::Result<()> {
    /// When several sandboxes boot concurrently, as during grading, this lock ensures that only one thread copies the
    /// binary while the others wait.
    static COPYING: Mutex<()> = Mutex::new(());

    let Some(cache) = cache else { return copy_to(installed) };
    let id = build_id()?;
    let cached = cache.join(format!("{COPY}{id}"));

    let copying = COPYING.lock().unwrap_or_else(PoisonError::into_inner);
    if !cached.exists() {
        if copy_to(&cached).is_err() {
            return copy_to(installed);
        }
        remove_other_builds(cache, &cached);
    }
    drop(copying);

    if fs::hard_link(&cached, installed).is_ok() {
        return Ok(());
    }

    // Hard links can't cross file systems, and the state directory is often on a tmpfs. Create the hard link in the
    // cache instead, and symlink to it from the state directory.
    let link = cache.join(super::cgroup::id_of(dir));
    let _ = fs::remove_file(&link);
    fs::hard_link(&cached, &link)?;
    std::os::unix::fs::symlink(&link, installed)
}

/// Returns `false` if `dir` is on a file system that is mounted `noexec`.
pub fn allows_programs(dir: &Path) -> bool {
    !statvfs(dir).is_ok_and(|found| found.flags().contains(FsFlags::ST_NOEXEC))
}

/// Removes the sandbox's hard link from the cache, if it has one there.
pub fn forget(dir: &Path) {
    if let Ok(link) = fs::read_link(dir.join(PROGRAM)) {
        let _ = fs::remove_file(link);
    }
}

/// Returns swarmlab's cache directory, if it is writable.
pub fn cache() -> Option<PathBuf> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache =
        absolute("XDG_CACHE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".cache")))?.join("swarmlab");
    fs::create_dir_all(&cache).ok()?;
    nix::unistd::access(&cache, nix::unistd::AccessFlags::W_OK).ok().map(|()| cache)
}

/// Removes the cached binaries of other builds. A running lab keeps its binary, because it has a hard link to it.
fn remove_other_builds(cache: &Path, copy: &Path) {
    for entry in fs::read_dir(cache).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(COPY) && entry.path() != copy {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn copy_to(to: &Path) -> io::Result<()> {
    let next = atomic_file::AtomicFile::create(to, atomic_file::PRIVATE)?;
    let mut copy = next.as_file();
    io::copy(&mut File::open("/proc/self/exe")?, &mut copy)?;
    let book = range_in_file(embedded::bytes())?;
    copy.seek(SeekFrom::Start(book.start))?;
    io::copy(&mut io::repeat(0).take(book.end - book.start), &mut copy)?;

    copy.set_permissions(fs::Permissions::from_mode(0o755))?;
    next.commit()
}

/// Returns the offsets of `bytes` in this program's file.
fn range_in_file(bytes: &[u8]) -> io::Result<Range<u64>> {
    let from = bytes.as_ptr() as u64;
    let maps = fs::read_to_string("/proc/self/maps")?;
    let hex = |text: &str| u64::from_str_radix(text, 16).ok();
    let found = maps.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let offset = hex(words.nth(1)?)?;
        let start = hex(start)?;
        let end = hex(end)?;
        let inside = (start..end).contains(&from) && from + bytes.len() as u64 <= end;
        inside.then(|| offset + (from - start))
    });

    let start =
        found.ok_or_else(|| io::Error::other("couldn't locate the embedded workbook in the swarmlab binary"))?;
    Ok(start..start + bytes.len() as u64)
}

/// A string that differs between any two builds of this program.
pub fn build_identity() -> &'static str {
    static IDENTITY: LazyLock<String> = LazyLock::new(|| {
        // If the program can't be read at all, use an identity that is unique to this process. Files that another build
        // has cached are then never reused.
        let unique = |_| format!("{}-{}", std::process::id(), jiff::Timestamp::now());
        build_id().or_else(|_| program_digest()).unwrap_or_else(unique)
    });
    &IDENTITY
}

/// Hashes the program, as a fallback for linkers that write no build ID or an ID of an unexpected length. This takes
/// longer because it reads the whole program.
fn program_digest() -> io::Result<String> {
    use sha2::Digest;
    let mut digest = IoWrapper(sha2::Sha256::new());
    io::copy(&mut File::open("/proc/self/exe")?, &mut digest)?;
    Ok(hex::encode(digest.0.finalize()))
}

/// Reads the build ID from the ELF note near the start of the binary.
fn build_id() -> io::Result<String> {
    /// The note's header: name length, ID length, type (`NT_GNU_BUILD_ID`) and name. See elf(5).
    const HEAD: [u8; 16] = *b"\x04\0\0\0\x14\0\0\0\x03\0\0\0GNU\0";
    let mut start = vec![0; 16 << 10];
    let length = File::open("/proc/self/exe")?.read(&mut start)?;
    let at = start[..length].windows(HEAD.len()).position(|window| window == HEAD);
    let id = at.and_then(|at| start.get(at + HEAD.len()..at + HEAD.len() + 20));
    let id = id.ok_or_else(|| io::Error::other("the swarmlab binary has no build ID"))?;
    Ok(hex::encode(id))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_boots_all_get_a_complete_binary() {
        static BOOK: [u8; 8] = *b"the book";
        embedded::register(embedded::Archive { index: &[], bytes: &BOOK, magic: b"the" });
        let folder = tempfile::tempdir().unwrap();
        let cache = folder.path().join("cache");
        fs::create_dir(&cache).unwrap();
        let exe_len = fs::metadata("/proc/self/exe").unwrap().len();

        std::thread::scope(|scope| {
            for number in 0..8 {
                let dir = folder.path().join(number.to_string());
                let cache = &cache;
                scope.spawn(move || {
                    fs::create_dir(&dir).unwrap();
                    install(Some(cache), &dir, &dir.join(PROGRAM)).unwrap();
                    let found = fs::metadata(dir.join(PROGRAM)).unwrap();
                    assert_eq!((found.len(), found.permissions().mode() & 0o777), (exe_len, 0o755));
                });
            }
        });
        assert_eq!(fs::read_dir(&cache).unwrap().count(), 1, "expected one copy and no temporary files");
    }
}
