//! Extracts a layer archive into a directory that overlayfs can use, converting Docker's whiteouts to overlayfs
//! whiteouts. The kernel resolves every path with the layer's directory as `/`.

use std::cell::Cell;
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
use tar::{Entry, EntryType, Header};

use super::archive::Limits;
use super::framing::Recorder;
use super::lenient::{self, Gap};
use super::sparse::SparseFile;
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
    /// What error messages call the archive.
    pub subject: Subject,
}

/// What error messages call an archive.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Subject {
    #[default]
    Layer,
    BuildContext,
    Archive,
}

/// Where an entry is extracted.
struct Destination<'a> {
    /// The path, relative to the directory that is treated as `/`.
    path: &'a str,
    parent: OwnedFd,
    /// The last component of the path.
    name: &'a str,
}

impl Destination<'_> {
    fn is_directory(&self) -> bool {
        open(&self.parent, self.name, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).is_ok()
    }

    fn unpack_failed(&self) -> String {
        format!("failed to unpack {}", self.path)
    }
}

/// What becomes of a layer's deletions on a file system that can't store them, such as overlayfs.
#[derive(Default)]
pub(super) struct Deletions {
    /// Whether they are left out instead of failing. The layer's archive can still be reconstructed.
    pub are_optional: bool,
    /// Whether one was left out, so that the layer must not be mounted.
    pub are_incomplete: Cell<bool>,
}

/// How an archive is interpreted.
enum Purpose<'a> {
    /// An image layer. The archive's headers and padding are recorded, so that it can be reconstructed later.
    Layer(&'a Recorder, &'a Deletions),
    /// Plain files. Whiteouts have no special meaning, and device nodes are skipped.
    Files(ExtractOptions),
}

/// Extracts a layer, and records the headers and padding needed to reconstruct its archive. Returns the total size of
/// the layer's files.
pub(super) fn unpack(
    tar: impl Read,
    to: &Path,
    recorder: &Recorder,
    deletions: &Deletions,
    privilege: Privilege,
    limits: &Limits,
) -> Result<u64> {
    let root = File::open(to).context(|| format!("failed to open {}", to.display()))?;
    Unpacker::new(root.into(), Purpose::Layer(recorder, deletions), privilege, limits)
        .extract_all(recorder.reading(tar), limits)
}

/// Extracts files under an open directory, resolving symlinks as if it were `/`. Returns the total size of the files.
pub(crate) fn unpack_files(
    tar: impl Read,
    root: OwnedFd,
    options: ExtractOptions,
    privilege: Privilege,
    limits: &Limits,
) -> Result<u64> {
    Unpacker::new(root, Purpose::Files(options), privilege, limits).extract_all(tar, limits)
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
        let needs_owner_access = matches!(purpose, Purpose::Layer(..)) && !nix::unistd::geteuid().is_root();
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

    /// Extracts every entry of an archive, and returns the total size of its files.
    fn extract_all(mut self, tar: impl Read, limits: &Limits) -> Result<u64> {
        // The tar reader expects content and padding that some archives leave out. `gap` supplies zeros in their place.
        let gap = Gap::default();
        let mut archive = tar::Archive::new(gap.filling(tar));
        let mut absent_bytes = 0_u64;

        for (n, entry) in archive.entries().map_err(|error| self.invalid(error))?.enumerate() {
            if n >= limits.layer_entries {
                return Err(Error::invalid(format!("a layer has more than {} entries", limits.layer_entries)));
            }
            let mut entry = entry.map_err(|error| self.invalid(error))?;
            self.extract(&mut entry)?;

            // An entry may state a size without having content. Skipping it still takes time, so limit the total.
            absent_bytes = absent_bytes.saturating_add(gap.after(&entry));
            if absent_bytes > self.max_bytes {
                return Err(Error::invalid(format!("the entries of a layer claim more than {} bytes", self.max_bytes)));
            }
        }

        self.set_directory_times();
        // Consume the trailing padding, which is part of the archive but not of any entry.
        std::io::copy(&mut archive.into_inner(), &mut std::io::sink()).map_err(|error| self.invalid(error))?;
        Ok(self.bytes)
    }

    fn options(&self) -> Option<&ExtractOptions> {
        match &self.purpose {
            Purpose::Layer(..) => None,
            Purpose::Files(options) => Some(options),
        }
    }

    fn is_layer(&self) -> bool {
        matches!(self.purpose, Purpose::Layer(..))
    }

    /// Returns the error for a malformed archive.
    fn invalid(&self, why: impl std::fmt::Display) -> Error {
        let subject = match self.options().map_or(Subject::Layer, |options| options.subject) {
            Subject::Layer => "layer",
            Subject::BuildContext => "build context",
            Subject::Archive => "archive",
        };
        Error::invalid(format!("invalid {subject}: {why}"))
    }

    /// Normalizes a path by removing `.` and repeated slashes. Rejects `..`, invalid UTF-8 and overly long paths.
    fn clean_path(&self, raw: &[u8]) -> Result<String> {
        let raw: &[u8] = if self.is_layer() { &lenient::collapse(raw) } else { raw };
        let text = std::str::from_utf8(raw).map_err(|_| {
            Error::invalid(format!("the path {:?} is not UTF-8; rename the file", String::from_utf8_lossy(raw)))
        })?;

        let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
        if parts.contains(&"..") || text.contains('\0') {
            return Err(self.invalid(format!("unsafe path {text:?}")));
        }
        if text.len() > 4096 || parts.len() > 256 || parts.iter().any(|part| part.len() > 255) {
            return Err(self.invalid(format!("path too long ({} bytes, {} components)", text.len(), parts.len())));
        }
        Ok(parts.join("/"))
    }

    /// Prefixes a path from the archive with the destination directory.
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

    /// Extracts one entry of the archive. In an image layer, a name that starts with `.wh.` marks a deletion.
    fn extract(&mut self, entry: &mut Entry<'_, impl Read>) -> Result<()> {
        let kind = lenient::kind(entry);
        if kind == EntryType::XGlobalHeader {
            return Ok(());
        }

        let sparse = SparseFile::of(entry).map_err(|error| self.invalid(error))?;
        let archive_path = match &sparse {
            Some(SparseFile { name: Some(real_name), .. }) => self.clean_path(real_name)?,
            _ => self.clean_path(&entry.path_bytes())?,
        };

        // An entry for the top directory only carries its attributes.
        let is_root_entry = archive_path.is_empty();
        let path = self.placed(archive_path);
        if is_root_entry {
            let top = if path.is_empty() { "." } else { &path };
            return self.set_attributes(top, entry.header(), /* directory */ true);
        }

        let (dir, name) = split(&path);
        let to = Destination { path: &path, parent: self.open_or_create_dir(dir)?, name };
        if !self.is_layer() && !confined::has_data(&to.parent) {
            return Err(Error::invalid(format!("cannot write to /{path}: it is on a kernel pseudo-filesystem")));
        }
        if self.is_layer()
            && let Some(hidden) = name.strip_prefix(WHITEOUT)
        {
            return self.create_whiteout(&to, hidden);
        }

        let header = entry.header();
        let mode = lenient::number(&header.as_old().mode, header.mode()).map_err(|error| self.invalid(error))?;
        if kind == EntryType::Directory {
            self.create_directory(&to)?;
            return self.set_attributes(&path, header, /* directory */ true);
        }
        self.create_non_directory(&to, entry, sparse, Mode::from_bits_truncate(mode & 0o7777))
    }

    /// Converts Docker's deletion marker for the file `hidden` to that of overlayfs.
    fn create_whiteout(&self, to: &Destination<'_>, hidden: &str) -> Result<()> {
        if to.name == OPAQUE {
            return self.mark_opaque(&to.parent);
        }
        if hidden.starts_with(WHITEOUT) {
            return Ok(()); // internal aufs metadata
        }
        if matches!(hidden, "" | "." | "..") {
            return Err(self.invalid(format!("a whiteout (deletion marker) has the invalid target {hidden:?}")));
        }

        self.remove_existing(&to.parent, hidden)?;
        self.unless_optional(mknodat(&to.parent, hidden, SFlag::S_IFCHR, Mode::empty(), 0))
            .context(|| format!("failed to create the whiteout {}", to.path))
    }

    /// Passes on the result of storing a deletion, unless the file system refused one that is optional.
    fn unless_optional(&self, stored: nix::Result<()>) -> nix::Result<()> {
        match (&self.purpose, stored) {
            (Purpose::Layer(_, deletions), Err(Errno::EPERM | Errno::EOPNOTSUPP)) if deletions.are_optional => {
                deletions.are_incomplete.set(true);
                Ok(())
            }
            _ => stored,
        }
    }

    fn create_directory(&self, to: &Destination<'_>) -> Result<()> {
        let what = || format!("failed to create {}", to.path);
        match mkdirat(&to.parent, to.name, Mode::S_IRWXU) {
            // A directory may appear twice, or after its contents. Any other kind of file at its path is replaced.
            Err(Errno::EEXIST) if to.is_directory() => Ok(()),
            Err(Errno::EEXIST) => {
                self.may_replace(to.path, "non-directory", "directory")?;
                self.remove_existing(&to.parent, to.name)?;
                mkdirat(&to.parent, to.name, Mode::S_IRWXU).context(what)
            }
            result => result.context(what),
        }
    }

    /// Creates a file, link, FIFO or device, replacing whatever is at its path.
    fn create_non_directory(
        &mut self,
        to: &Destination<'_>,
        entry: &mut Entry<'_, impl Read>,
        sparse: Option<SparseFile>,
        mode: Mode,
    ) -> Result<()> {
        if to.is_directory() {
            self.may_replace(to.path, "directory", "non-directory")?;
        }
        self.remove_existing(&to.parent, to.name)?;

        let what = || to.unpack_failed();
        match entry.header().entry_type() {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                self.extract_file(to, entry, sparse)?
            }
            EntryType::Symlink => {
                let target = entry.link_name_bytes().unwrap_or_default().into_owned();
                let target =
                    CString::new(target).map_err(|_| self.invalid("a symlink's target contains a NUL byte"))?;
                symlinkat(target.as_c_str(), &to.parent, to.name).context(what)?;
            }
            // A hard link shares the attributes of its target.
            EntryType::Link => return self.create_hard_link(to, &entry.link_name_bytes().unwrap_or_default()),
            EntryType::Fifo => mknodat(&to.parent, to.name, SFlag::S_IFIFO, mode, 0).context(what)?,
            EntryType::Char | EntryType::Block => {
                if self.options().is_some_and(|options| options.no_devices) {
                    return Err(self.invalid(format!("{} is a device file, which is not allowed", to.path)));
                }
                if self.privilege.is_confined() || !self.is_layer() {
                    return Ok(()); // Device nodes need real root, and each container gets a fresh /dev anyway.
                }
                create_device(to, entry.header(), mode).context(what)?;
            }
            _ => return Ok(()),
        }
        self.set_attributes(to.path, entry.header(), false)
    }

    fn extract_file(
        &mut self,
        to: &Destination<'_>,
        entry: &mut Entry<'_, impl Read>,
        sparse: Option<SparseFile>,
    ) -> Result<()> {
        let size = sparse.as_ref().map_or(entry.size(), |sparse| sparse.size);
        let mut file = self.create_file(to, size)?;

        // A tar archive stores a sparse file without its holes, so the archived bytes differ from the extracted file.
        // To reconstruct the archive later, those bytes must be recorded in full, not as a reference to the file.
        let copied = match (sparse, &self.purpose) {
            (Some(sparse), _) => sparse.extract(entry, &mut file),
            (None, Purpose::Layer(recorder, _)) if entry.header().entry_type() != EntryType::GNUSparse => {
                recorder.file(to.path, size, || std::io::copy(entry, &mut file)).context(|| to.unpack_failed())?
            }
            _ => std::io::copy(entry, &mut file),
        };
        self.check_copy(to, copied, size)
    }

    /// Creates an empty file, and counts the `size` that it will have towards the limit.
    fn create_file(&mut self, to: &Destination<'_>, size: u64) -> Result<File> {
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW;
        let mode = Mode::S_IRUSR | Mode::S_IWUSR;
        let file = confined::open(&to.parent, to.name, flags, mode).context(|| to.unpack_failed())?;

        self.bytes = self.bytes.saturating_add(size);
        if self.bytes > self.max_bytes {
            return Err(Error::invalid(format!("the files of a layer total more than {} bytes", self.max_bytes)));
        }
        Ok(file.into())
    }

    /// Checks that `expected` bytes were copied. Any error that isn't from the operating system is the archive's fault.
    fn check_copy(&self, to: &Destination<'_>, copied: std::io::Result<u64>, expected: u64) -> Result<()> {
        match copied {
            Ok(count) if count == expected => Ok(()),
            Ok(_) => Err(self.invalid(format!("the archive ends in the middle of {}", to.path))),
            Err(error) if error.raw_os_error().is_some() => Err(error).context(|| to.unpack_failed()),
            Err(error) => Err(self.invalid(error)),
        }
    }

    fn create_hard_link(&self, to: &Destination<'_>, target: &[u8]) -> Result<()> {
        let target = self.placed(self.clean_path(target)?);
        let failed = |errno: Errno| self.invalid(format!("cannot hard-link {} to {target}: {errno}", to.path));

        let (target_dir, target_name) = split(&target);
        let target_dir = self.at(target_dir, OFlag::O_PATH | OFlag::O_DIRECTORY).map_err(failed)?;
        linkat(&target_dir, target_name, &to.parent, to.name, AtFlags::empty()).map_err(failed)
    }

    fn at(&self, path: &str, flags: OFlag) -> nix::Result<OwnedFd> {
        open(&self.root, path, flags)
    }

    fn open_or_create_dir(&self, dir: &str) -> Result<OwnedFd> {
        let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY;
        let not_a_directory = |errno: Errno| self.invalid(format!("{dir} is not a directory: {errno}"));
        match self.at(dir, flags) {
            Err(Errno::ENOENT) => {}
            result => return result.map_err(not_a_directory),
        }

        let (parent, name) = split(dir);
        match mkdirat(self.open_or_create_dir(parent)?, name, Mode::from_bits_truncate(0o755)) {
            Ok(()) | Err(Errno::EEXIST) => {}
            Err(errno) => return Err(errno).context(|| format!("failed to create {dir}")),
        }
        // Opening the directory can still fail, for example if its path is a dangling symlink. Report the error instead
        // of retrying.
        self.at(dir, flags).map_err(not_a_directory)
    }

    fn remove_existing(&self, parent: &OwnedFd, name: &str) -> Result<()> {
        if fstatat(parent, name, AtFlags::AT_SYMLINK_NOFOLLOW).is_err() {
            return Ok(());
        }
        if let Purpose::Layer(recorder, _) = &self.purpose {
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

    /// Sets the owner, mode and mtime of an extracted entry.
    fn set_attributes(&mut self, path: &str, header: &Header, directory: bool) -> Result<()> {
        let (dir, name) = split(path);
        let parent = self.at(dir, OFlag::O_RDONLY | OFlag::O_DIRECTORY).context(|| format!("failed to enter {dir}"))?;

        if self.privilege.has_users() {
            self.set_owner(&parent, path, header)?;
        }

        if header.entry_type() != EntryType::Symlink {
            let mode = self.permissions(header, directory);
            fchmodat(parent.as_fd(), name, mode, FchmodatFlags::FollowSymlink).context(|| attributes_failed(path))?;
        }

        let mtime = header.mtime().unwrap_or(0).min(i64::MAX as u64);
        if directory {
            self.times.insert(path.to_owned(), mtime);
        } else {
            set_time(&parent, name, mtime);
        }
        Ok(())
    }

    fn set_owner(&self, parent: &OwnedFd, path: &str, header: &Header) -> Result<()> {
        let (_, name) = split(path);
        let (uid, gid) = self.owner(header).map_err(|error| self.invalid(error))?;
        match fchownat(parent, name, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)), AtFlags::AT_SYMLINK_NOFOLLOW) {
            Err(Errno::EINVAL) => Err(Error::invalid(format!(
                "{path} belongs to {uid}:{gid}, but a lab has only the IDs up to 65535; change the file's owner"
            ))),
            result => result.context(|| attributes_failed(path)),
        }
    }

    fn permissions(&self, header: &Header, directory: bool) -> Mode {
        let bits = self.options().and_then(|options| options.mode).or(header.mode().ok()).unwrap_or(0o644);
        let mut mode = Mode::from_bits_truncate(bits & 0o7777);
        if self.needs_owner_access {
            mode |= if directory { Mode::S_IRWXU } else { Mode::S_IRUSR };
        }
        mode
    }

    /// Returns the UID and GID that an entry gets.
    fn owner(&self, header: &Header) -> std::io::Result<(u32, u32)> {
        if let Some(owner) = self.options().and_then(|options| options.owner) {
            return Ok(owner);
        }
        let uid = lenient::number(&header.as_old().uid, header.uid())?;
        let gid = lenient::number(&header.as_old().gid, header.gid())?;
        Ok((uid as u32, gid as u32))
    }

    fn set_directory_times(&self) {
        for (path, mtime) in &self.times {
            let (dir, name) = split(path);
            if let Ok(parent) = self.at(dir, OFlag::O_RDONLY | OFlag::O_DIRECTORY) {
                set_time(&parent, name, *mtime);
            }
        }
    }

    /// Marks a directory as opaque, so that overlayfs hides its contents in lower layers.
    fn mark_opaque(&self, dir: &OwnedFd) -> Result<()> {
        // The name of the extended attribute depends on whether overlayfs is mounted in a user namespace.
        let name = if self.privilege.is_confined() { c"user.overlay.opaque" } else { c"trusted.overlay.opaque" };
        // SAFETY: the name is NUL-terminated, the value has the given length, and the descriptor is open.
        let result = unsafe { libc::fsetxattr(dir.as_raw_fd(), name.as_ptr(), c"y".as_ptr().cast(), 1, 0) };
        self.unless_optional(Errno::result(result).map(drop)).context(|| {
            "failed to mark a directory as opaque (the state directory's filesystem must support extended attributes)".into()
        })
    }
}

fn attributes_failed(path: &str) -> String {
    format!("failed to set the attributes of {path}")
}

// Errors are ignored, because a wrong timestamp is harmless.
fn set_time(parent: &OwnedFd, name: &str, seconds: u64) {
    let t = TimeSpec::from(Duration::from_secs(seconds));
    let _ = utimensat(parent.as_fd(), name, &t, &t, UtimensatFlags::NoFollowSymlink);
}

fn open(dir: &OwnedFd, path: &str, flags: OFlag) -> nix::Result<OwnedFd> {
    confined::open(dir, path, flags, Mode::empty())
}

fn create_device(to: &Destination<'_>, header: &Header, mode: Mode) -> nix::Result<()> {
    let major = header.device_major().ok().flatten().unwrap_or(0);
    let minor = header.device_minor().ok().flatten().unwrap_or(0);
    let kind = if header.entry_type() == EntryType::Char { SFlag::S_IFCHR } else { SFlag::S_IFBLK };
    mknodat(&to.parent, to.name, kind, mode, libc::makedev(major, minor))
}

/// Splits a path into its directory and its last component.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or((".", path))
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
        // The file is one hole of almost 8 GiB. The numbers are octal.
        gnu.realsize[..11].copy_from_slice(b"77777777777");
        gnu.sparse[0].offset[..11].copy_from_slice(b"77777777777");
        gnu.sparse[0].numbytes[..11].copy_from_slice(b"00000000000");
        header.set_cksum();

        let dir = tempfile::tempdir().unwrap();
        let limits = Limits { layer_bytes: 1 << 20, ..Limits::default() };
        let recorder = Recorder::create(&dir.path().join("notes")).unwrap();
        let refused = unpack(
            header.as_bytes().as_slice(),
            dir.path(),
            &recorder,
            &Default::default(),
            Privilege::current(),
            &limits,
        )
        .unwrap_err();
        assert!(refused.message.contains("more than 1048576 bytes"), "{refused}");
        assert_eq!(std::fs::metadata(dir.path().join("hole")).map_or(0, |file| file.len()), 0);
    }
}
