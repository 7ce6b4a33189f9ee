//! Extracts a layer archive into a directory that overlayfs can use, converting Docker's whiteouts to overlayfs
//! whiteouts. The kernel resolves every path with the layer's directory as `/`.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag};
use nix::libc;
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, UtimensatFlags, fchmodat, fstatat, mkdirat, mknodat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchownat, linkat, symlinkat, unlinkat};

use super::archive::Limits;
use super::framing::Recorder;
use super::lenient::{self, Gap};
use crate::confined;
use crate::error::{Context, Error, Result};
use crate::privilege::Privilege;

const WHITEOUT: &str = ".wh.";
const OPAQUE: &str = ".wh..wh..opq";

/// Options for extracting files into an existing directory.
#[derive(Debug, Clone, Default)]
pub(crate) struct ExtractOptions {
    /// The destination directory, relative to the directory that is treated as `/`. It has no leading or trailing
    /// slashes.
    pub below: String,
    /// The UID and GID that override the owner of every file.
    pub owner: Option<(u32, u32)>,
    /// The permissions that override those of every file.
    pub mode: Option<u32>,
    /// Refuse to replace a file with a directory, or a directory with a file.
    pub same_kind: bool,
    /// Fail on device nodes instead of skipping them.
    pub no_devices: bool,
}

/// How an archive is interpreted.
enum Purpose<'a> {
    /// An image layer. The archive's headers and padding are recorded, so that it can be reconstructed later.
    Layer(&'a Recorder),
    /// Plain files. Whiteouts have no special meaning, and device nodes are skipped.
    Files(ExtractOptions),
}

/// Extracts a layer, and records the headers and padding needed to reconstruct its archive. Returns the total size of
/// the layer's files.
pub(super) fn unpack(
    tar: impl Read,
    to: &Path,
    recorder: &Recorder,
    privilege: Privilege,
    limits: &Limits,
) -> Result<u64> {
    let root = File::open(to).context(|| format!("failed to open {}", to.display()))?;
    Unpacker::new(root.into(), Purpose::Layer(recorder), privilege, limits).all(recorder.reading(tar), limits)
}

/// Extracts files under an open directory, resolving symlinks as if it were `/`. Returns the total size of the files.
pub(crate) fn unpack_files(
    tar: impl Read,
    root: OwnedFd,
    options: ExtractOptions,
    privilege: Privilege,
    limits: &Limits,
) -> Result<u64> {
    Unpacker::new(root, Purpose::Files(options), privilege, limits).all(tar, limits)
}

struct Unpacker<'a> {
    root: OwnedFd,
    purpose: Purpose<'a>,
    privilege: Privilege,
    /// Whether the owner must keep access to a layer's files, because this process isn't root. The recorded headers
    /// have the original modes.
    needs_owner_access: bool,
    bytes: u64,
    /// The maximum total size of the extracted files. The archive itself can be far smaller because of sparse files.
    max_bytes: u64,
    /// Directory mtimes. They are applied last, because adding entries changes a directory's mtime.
    times: BTreeMap<String, u64>,
}

impl<'a> Unpacker<'a> {
    fn new(root: OwnedFd, purpose: Purpose<'a>, privilege: Privilege, limits: &Limits) -> Self {
        let needs_owner_access = matches!(purpose, Purpose::Layer(_)) && !nix::unistd::geteuid().is_root();
        Unpacker {
            root,
            purpose,
            privilege,
            needs_owner_access,
            bytes: 0,
            max_bytes: limits.layer_bytes,
            times: BTreeMap::new(),
        }
    }

    fn all(mut self, tar: impl Read, limits: &Limits) -> Result<u64> {
        let bad = |e: std::io::Error| Error::invalid(format!("invalid layer: {e}"));
        let gap = Gap::default();
        let mut archive = tar::Archive::new(gap.filling(tar));
        let mut absent_bytes = 0_u64;

        for (n, entry) in archive.entries().map_err(bad)?.enumerate() {
            if n >= limits.layer_entries {
                return Err(Error::invalid(format!("a layer has more than {} entries", limits.layer_entries)));
            }
            let mut entry = entry.map_err(bad)?;
            self.entry(&mut entry)?;

            absent_bytes = absent_bytes.saturating_add(gap.after(&entry));
            if absent_bytes > self.max_bytes {
                return Err(Error::invalid(format!("the entries of a layer claim more than {} bytes", self.max_bytes)));
            }
        }

        self.directory_times();
        // Consume the trailing padding, which is part of the archive but not of any entry.
        std::io::copy(&mut archive.into_inner(), &mut std::io::sink()).map_err(bad)?;
        Ok(self.bytes)
    }

    fn options(&self) -> Option<&ExtractOptions> {
        match &self.purpose {
            Purpose::Layer(_) => None,
            Purpose::Files(options) => Some(options),
        }
    }

    fn path(&self, raw: &[u8]) -> Result<String> {
        match self.purpose {
            Purpose::Layer(_) => clean(&lenient::collapse(raw)),
            Purpose::Files(_) => clean(raw),
        }
    }

    fn placed(&self, path: String) -> String {
        match self.options().map_or("", |options| &options.below) {
            "" => path,
            below if path.is_empty() => below.to_owned(),
            below => format!("{below}/{path}"),
        }
    }

    fn may_replace(&self, path: &str, old: &str, new: &str) -> Result<()> {
        match self.options() {
            Some(ExtractOptions { same_kind: true, below, .. }) => {
                Err(Error::invalid(format!("cannot overwrite {old} \"/{path}\" with {new} \"/{below}\"")))
            }
            _ => Ok(()),
        }
    }

    fn entry<R: Read>(&mut self, e: &mut tar::Entry<'_, R>) -> Result<()> {
        let bad = |err: std::io::Error| Error::invalid(format!("invalid layer: {err}"));
        let kind = lenient::kind(e);
        if kind == tar::EntryType::XGlobalHeader {
            return Ok(());
        }

        let path = self.path(&e.path_bytes())?;
        let is_root_entry = path.is_empty();
        let path = self.placed(path);
        if is_root_entry {
            return self.attributes(if path.is_empty() { "." } else { &path }, e, true);
        }
        let (dir, name) = path.rsplit_once('/').unwrap_or((".", &path));
        let parent = self.parent(dir)?;
        let is_layer = self.options().is_none();
        if !is_layer && !confined::has_data(&parent) {
            return Err(Error::invalid(format!("cannot write to /{path}: it is on a kernel pseudo-filesystem")));
        }
        if name == OPAQUE && is_layer {
            // Mark the directory as opaque. The name of the extended attribute for this depends on whether overlayfs is
            // mounted in a user namespace.
            return self.opaque(&parent);
        }
        if let Some(hidden) = name.strip_prefix(WHITEOUT).filter(|_| is_layer) {
            if hidden.starts_with(".wh.") {
                return Ok(()); // internal aufs metadata
            }
            if matches!(hidden, "" | "." | "..") {
                return Err(Error::invalid(format!(
                    "invalid layer: a whiteout (deletion marker) has the invalid target {hidden:?}"
                )));
            }
            self.clear(&parent, hidden)?;
            return mknodat(parent.as_fd(), hidden, SFlag::S_IFCHR, Mode::empty(), 0)
                .context(|| format!("failed to create the whiteout {path}"));
        }
        let mode = lenient::number(&e.header().as_old().mode, e.header().mode()).map_err(bad)?;
        let mode = Mode::from_bits_truncate(mode & 0o7777);
        if kind == tar::EntryType::Directory {
            // A directory may appear twice, or after its contents. Any other kind of file at its path is replaced.
            match mkdirat(parent.as_fd(), name, Mode::S_IRWXU) {
                Ok(()) => {}
                Err(Errno::EEXIST) => {
                    if open(&parent, name, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).is_err() {
                        self.may_replace(&path, "non-directory", "directory")?;
                        self.clear(&parent, name)?;
                        mkdirat(parent.as_fd(), name, Mode::S_IRWXU).context(|| format!("failed to create {path}"))?;
                    }
                }
                Err(err) => return Err(err).context(|| format!("failed to create {path}")),
            }
            return self.attributes(&path, e, true);
        }
        if open(&parent, name, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).is_ok() {
            self.may_replace(&path, "directory", "non-directory")?;
        }
        self.clear(&parent, name)?;
        let what = || format!("failed to unpack {path}");
        match kind {
            tar::EntryType::Regular | tar::EntryType::Continuous | tar::EntryType::GNUSparse => {
                let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW;
                let mode = Mode::S_IRUSR | Mode::S_IWUSR;
                let mut file = File::from(confined::open(&parent, name, flags, mode).context(what)?);
                let size = e.size();
                if self.bytes.saturating_add(size) > self.max_bytes {
                    return Err(Error::invalid(format!(
                        "the files of a layer total more than {} bytes",
                        self.max_bytes
                    )));
                }
                // A tar archive stores a sparse file without its holes, so the archived bytes differ from the extracted
                // file. To reconstruct the archive later, those bytes must be recorded in full, not as a reference to
                // the file.
                let n = match &self.purpose {
                    Purpose::Layer(recorder) if kind != tar::EntryType::GNUSparse => {
                        recorder.file(&path, size, || std::io::copy(e, &mut file)).context(what)?
                    }
                    _ => std::io::copy(e, &mut file),
                };
                let n = match n {
                    Err(error) if error.raw_os_error().is_some() => Err(error).context(what),
                    n => n.map_err(bad),
                }?;
                if n != size {
                    return Err(Error::invalid(format!("invalid layer: the archive ends in the middle of {path}")));
                }
                self.bytes += n;
            }
            tar::EntryType::Symlink => {
                let target = e.link_name_bytes().unwrap_or_default().into_owned();
                let target = CString::new(target)
                    .map_err(|_| Error::invalid("invalid layer: a symlink's target contains a NUL byte"))?;
                symlinkat(target.as_c_str(), parent.as_fd(), name).context(what)?;
            }
            tar::EntryType::Link => {
                let target = self.placed(self.path(&e.link_name_bytes().unwrap_or_default())?);
                let (tdir, tname) = target.rsplit_once('/').unwrap_or((".", &target));
                let from = self.at(tdir, OFlag::O_PATH | OFlag::O_DIRECTORY).map_err(|err| {
                    Error::invalid(format!("invalid layer: cannot hard-link {path} to {target}: {err}"))
                })?;
                return linkat(from.as_fd(), tname, parent.as_fd(), name, AtFlags::empty()).map_err(|err| {
                    Error::invalid(format!("invalid layer: cannot hard-link {path} to {target}: {err}"))
                });
            }
            tar::EntryType::Fifo => mknodat(parent.as_fd(), name, SFlag::S_IFIFO, mode, 0).context(what)?,
            tar::EntryType::Char | tar::EntryType::Block => {
                if self.options().is_some_and(|options| options.no_devices) {
                    return Err(Error::invalid(format!(
                        "invalid layer: {path} is a device file, which is not allowed"
                    )));
                }
                if self.privilege.is_confined() || !is_layer {
                    return Ok(()); // Device nodes need real root, and each container gets a fresh /dev anyway.
                }
                let number = |r: std::io::Result<Option<u32>>| r.ok().flatten().unwrap_or(0);
                let device = libc::makedev(number(e.header().device_major()), number(e.header().device_minor()));
                let t = if kind == tar::EntryType::Char { SFlag::S_IFCHR } else { SFlag::S_IFBLK };
                mknodat(parent.as_fd(), name, t, mode, device).context(what)?;
            }
            _ => return Ok(()),
        }
        self.attributes(&path, e, false)
    }

    fn at(&self, path: &str, flags: OFlag) -> nix::Result<OwnedFd> {
        open(&self.root, path, flags)
    }

    fn parent(&self, dir: &str) -> Result<OwnedFd> {
        match self.at(dir, OFlag::O_RDONLY | OFlag::O_DIRECTORY) {
            Ok(fd) => Ok(fd),
            Err(Errno::ENOENT) => {
                let (up, name) = dir.rsplit_once('/').unwrap_or((".", dir));
                let parent = self.parent(up)?;
                match mkdirat(parent.as_fd(), name, Mode::from_bits_truncate(0o755)) {
                    Ok(()) | Err(Errno::EEXIST) => {}
                    Err(e) => return Err(e).context(|| format!("failed to create {dir}")),
                }
                // Opening the directory can still fail, for example if its path is a dangling symlink. Report the error
                // instead of retrying.
                self.at(dir, OFlag::O_RDONLY | OFlag::O_DIRECTORY)
                    .map_err(|e| Error::invalid(format!("invalid layer: {dir} is not a directory: {e}")))
            }
            Err(e) => Err(Error::invalid(format!("invalid layer: {dir} is not a directory: {e}"))),
        }
    }

    fn clear(&self, parent: &OwnedFd, name: &str) -> Result<()> {
        if fstatat(parent, name, AtFlags::AT_SYMLINK_NOFOLLOW).is_err() {
            return Ok(());
        }
        if let Purpose::Layer(recorder) = &self.purpose {
            recorder.keep_contents(&self.root).context(|| format!("failed to replace {name}"))?;
        }
        match unlinkat(parent.as_fd(), name, UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(Errno::ENOENT) => Ok(()),
            Err(Errno::EISDIR) => {
                let path = format!("/proc/self/fd/{}/{name}", parent.as_raw_fd());
                std::fs::remove_dir_all(path).context(|| format!("failed to replace {name}"))
            }
            Err(e) => Err(e).context(|| format!("failed to replace {name}")),
        }
    }

    fn attributes<R: Read>(&mut self, path: &str, e: &tar::Entry<'_, R>, directory: bool) -> Result<()> {
        let h = e.header();
        let (dir, name) = path.rsplit_once('/').unwrap_or((".", path));
        let parent = self.at(dir, OFlag::O_RDONLY | OFlag::O_DIRECTORY).context(|| format!("failed to enter {dir}"))?;
        let what = || format!("failed to set the attributes of {path}");
        if self.privilege.has_users() {
            let id = |field: &[u8], parsed: std::io::Result<u64>| {
                lenient::number(field, parsed).map_err(|e| Error::invalid(format!("invalid layer: {e}")))
            };
            let (uid, gid) = match self.options().and_then(|options| options.owner) {
                Some(owner) => owner,
                None => (id(&h.as_old().uid, h.uid())? as u32, id(&h.as_old().gid, h.gid())? as u32),
            };
            fchownat(
                parent.as_fd(),
                name,
                Some(Uid::from_raw(uid)),
                Some(Gid::from_raw(gid)),
                AtFlags::AT_SYMLINK_NOFOLLOW,
            )
            .or_else(|errno| match errno {
                Errno::EINVAL => Err(Error::invalid(format!(
                    "{path} belongs to {uid}:{gid}, but a lab has only the IDs up to 65535; change the file's owner"
                ))),
                _ => Err(errno).context(what),
            })?;
        }
        let link = h.entry_type() == tar::EntryType::Symlink;
        if !link {
            let mode = self.options().and_then(|options| options.mode).or(h.mode().ok()).unwrap_or(0o644);
            let mut mode = Mode::from_bits_truncate(mode & 0o7777);
            if self.needs_owner_access {
                mode |= if directory { Mode::S_IRWXU } else { Mode::S_IRUSR };
            }
            fchmodat(parent.as_fd(), name, mode, FchmodatFlags::FollowSymlink).context(what)?;
        }
        let mtime = h.mtime().unwrap_or(0).min(i64::MAX as u64);
        if directory {
            self.times.insert(path.to_owned(), mtime);
        } else {
            set_time(&parent, name, mtime);
        }
        Ok(())
    }

    fn directory_times(&self) {
        for (path, mtime) in &self.times {
            let (dir, name) = path.rsplit_once('/').unwrap_or((".", path));
            if let Ok(parent) = self.at(dir, OFlag::O_RDONLY | OFlag::O_DIRECTORY) {
                set_time(&parent, name, *mtime);
            }
        }
    }

    fn opaque(&self, dir: &OwnedFd) -> Result<()> {
        let set = |name: &std::ffi::CStr| {
            // SAFETY: the name is NUL-terminated, the value has the given length, and the descriptor is open.
            let r = unsafe { libc::fsetxattr(dir.as_raw_fd(), name.as_ptr(), c"y".as_ptr().cast(), 1, 0) };
            Errno::result(r).map(drop)
        };
        let needed =
            if self.privilege.is_confined() { set(c"user.overlay.opaque") } else { set(c"trusted.overlay.opaque") };
        needed.context(|| {
            "failed to mark a directory as opaque (the state directory's filesystem must support extended attributes)".into()
        })
    }
}

// Errors are ignored, because a wrong timestamp is harmless.
fn set_time(parent: &OwnedFd, name: &str, seconds: u64) {
    let t = TimeSpec::from(Duration::from_secs(seconds));
    let _ = utimensat(parent.as_fd(), name, &t, &t, UtimensatFlags::NoFollowSymlink);
}

fn open(dir: &OwnedFd, path: &str, flags: OFlag) -> nix::Result<OwnedFd> {
    confined::open(dir, path, flags, Mode::empty())
}

/// Normalizes a path by removing `.` and repeated slashes. Rejects `..`, invalid UTF-8 and overly long paths.
fn clean(raw: &[u8]) -> Result<String> {
    let text = std::str::from_utf8(raw).map_err(|_| {
        Error::invalid(format!("the path {:?} is not UTF-8; rename the file", String::from_utf8_lossy(raw)))
    })?;
    let parts: Vec<&str> = text.split('/').filter(|p| !p.is_empty() && *p != ".").collect();
    if parts.contains(&"..") || text.contains('\0') {
        return Err(Error::invalid(format!("invalid layer: unsafe path {text:?}")));
    }
    if text.len() > 4096 || parts.len() > 256 || parts.iter().any(|p| p.len() > 255) {
        return Err(Error::invalid(format!(
            "invalid layer: path too long ({} bytes, {} components)",
            text.len(),
            parts.len()
        )));
    }
    Ok(parts.join("/"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn sparse_file_counts_at_its_full_size() {
        let mut header = tar::Header::new_gnu();
        header.set_path("hole").unwrap();
        header.set_entry_type(tar::EntryType::GNUSparse);
        header.set_mode(0o644);
        header.set_size(0);
        let gnu = header.as_gnu_mut().unwrap();
        gnu.realsize[..11].copy_from_slice(b"77777777777");
        gnu.sparse[0].offset[..11].copy_from_slice(b"77777777777");
        gnu.sparse[0].numbytes[..11].copy_from_slice(b"00000000000");
        header.set_cksum();
        let dir = tempfile::tempdir().unwrap();
        let limits = Limits { layer_bytes: 1 << 20, ..Limits::default() };
        let recorder = Recorder::create(&dir.path().join("notes")).unwrap();
        let refused =
            unpack(header.as_bytes().as_slice(), dir.path(), &recorder, Privilege::current(), &limits).unwrap_err();
        assert!(refused.message.contains("more than 1048576 bytes"), "{refused}");
        assert_eq!(std::fs::metadata(dir.path().join("hole")).map_or(0, |file| file.len()), 0);
    }
}
