//! Copies files into an image during a build: expands patterns, computes content digests, and writes the files into a
//! container that is never started. Dockerfile parsing is done elsewhere.

use std::fs::File;
use std::io::{BufWriter, Read, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{AtFlags, OFlag};
use nix::sys::stat::{Mode, SFlag, fstatat};
use sha2::{Digest, Sha256};

use super::pack::{Packer, enter, kind, names};
use super::tree::Scope;
use super::writable_layer::scratch;
use super::{blocking, paths};
use crate::confined;
use crate::daemon::{ContainerMetadata, Runtime};
use crate::error::{Context, Error, Kind, Result};
use crate::id::ContainerId;
use crate::image::{ExtractOptions, Limits, decompress, unpack_files};
use crate::rootfs::{self, Root};

/// Where files are copied from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A directory in the daemon's filesystem.
    Folder(PathBuf),
    /// A container's filesystem.
    Container(ContainerId),
}

/// The parameters of a `COPY` or `ADD`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Copying {
    /// The paths to copy, relative to the top of the source directory or container. They may contain the wildcards `*`,
    /// `?` and `[a-z]`.
    pub sources: Vec<String>,
    /// The destination, relative to the container's root directory. A trailing slash means that the destination is a
    /// directory.
    pub to: String,
    /// The owner, as `user[:group]` in the container. Empty means the root user.
    pub owner: String,
    /// Overrides the permissions of all copied files.
    pub mode: Option<u32>,
    /// Whether archives are extracted instead of copied.
    pub unpacks: bool,
}

/// A file or directory to copy. For a directory, only its contents are copied. A file may get a new name at the
/// destination.
struct Item {
    /// The parent directory. `name` is relative to it.
    parent: String,
    name: String,
    is_dir: bool,
}

impl<K: ContainerMetadata> Runtime<K> {
    /// Returns a content digest of the files to copy, prefixed with `file:`, `dir:` or `multi:`. Timestamps are
    /// ignored.
    ///
    /// # Errors
    /// Fails if a source is missing, or if there are several sources and the destination doesn't end with `/`.
    pub async fn digest_files(&self, from: &Source, copying: &Copying) -> Result<String> {
        let copying = copying.clone();
        let digest = move |root: &Root| {
            let items = choose(root, &copying.sources)?;
            if items.len() > 1 && !copying.to.ends_with('/') {
                return Err(Error::invalid(
                    "When using COPY with more than one source file, the destination must be a directory and end with a /",
                ));
            }
            let mut packer = Packer::new(Hasher(Sha256::new()));
            packer.latest = Some(0);
            for item in &items {
                pack(root, item, &item.name, &mut packer)?;
            }
            let what = match items.as_slice() {
                [one] if one.is_dir => "dir",
                [_] => "file",
                _ => "multi",
            };
            Ok(format!("{what}:{}", crate::id::hex(&packer.finish()?.0.finalize())))
        };
        self.with_source(from, digest).await
    }

    /// Copies files into a container that isn't running. Returns their newest mtime, in seconds since the Unix epoch.
    pub async fn copy_files(&self, from: &Source, copying: &Copying, to: &ContainerId) -> Result<i64> {
        // The names of the copied files depend on whether the destination is an existing directory.
        let wanted = copying.to.clone();
        let dir_exists = move |_: &_, root: &Root| {
            let folder = root.open_at(&paths::follow(root, &wanted)?, OFlag::O_PATH | OFlag::O_DIRECTORY);
            Ok(folder.is_ok())
        };
        let dir_exists = self.with_files(to, Scope::Layers, dir_exists).await?;
        let is_dir = dir_exists || copying.to.ends_with('/');
        let (ours, folder) = (copying.clone(), self.inner.setup.containers_dir.clone());
        let gather = move |root: &Root| {
            let items = choose(root, &ours.sources)?;
            let mut packer = Packer::new(BufWriter::new(scratch(&folder)?));
            let mut archives = Vec::new();
            for item in &items {
                if ours.unpacks
                    && !item.is_dir
                    && let Some(archive) = archive(root, item)?
                {
                    archives.push(archive);
                    continue;
                }
                let name = if is_dir || item.is_dir { &item.name } else { last(&ours.to) };
                pack(root, item, name, &mut packer)?;
            }
            let newest = packer.newest;
            let packed = packer.finish()?.into_inner().map_err(std::io::IntoInnerError::into_error);
            let one_file = matches!(items.as_slice(), [item] if !item.is_dir) && archives.is_empty();
            archives.push(packed.context(|| "failed to write the files to a temporary archive".into())?);
            Ok((archives, newest, one_file && !is_dir))
        };
        let (archives, newest, is_file) = self.with_source(from, gather).await?;
        let (copying, privilege) = (copying.clone(), self.inner.setup.privilege);
        let put = move |_: &_, root: &Root| {
            let owner = match copying.owner.as_str() {
                // If the user namespace maps only one user, the root user owns every file, regardless of the requested
                // owner.
                owner if owner.is_empty() || !privilege.has_users() => (0, 0),
                owner => {
                    let user = rootfs::resolve_user(root, owner, &[], privilege)?;
                    // As in Docker, a bare number is used as both the UID and the GID.
                    let gid = if owner.bytes().all(|byte| byte.is_ascii_digit()) { user.uid } else { user.gid };
                    (user.uid, gid)
                }
            };
            let to = if is_file { copying.to.rsplit_once('/').map_or("/", |(parent, _)| parent) } else { &copying.to };
            let below = paths::follow(root, to)?;
            root.mkdir_all(&below, 0o755)?;
            for mut archive in archives {
                archive.rewind().context(|| "failed to rewind the temporary archive".into())?;
                let top = root
                    .open_at(".", OFlag::O_RDONLY | OFlag::O_DIRECTORY)
                    .context(|| "failed to open the container's root".into())?;
                let options = ExtractOptions {
                    below: below.clone(),
                    owner: Some(owner),
                    mode: copying.mode,
                    same_kind: true,
                    no_devices: false,
                };
                unpack_files(decompress(archive)?, top, options, privilege, &Limits::default())?;
            }
            Ok(())
        };
        self.with_files(to, Scope::Layers, put).await?;
        Ok(newest)
    }

    /// Extracts a build context into a new directory. This function blocks.
    pub fn unpack_context(&self, archive: impl Read, folder: &Path) -> Result<()> {
        let what = || format!("failed to create {}", folder.display());
        std::fs::create_dir(folder).context(what)?;
        let top = File::open(folder).context(what)?;
        let limits = Limits::default();
        let unpacked = unpack_files(
            decompress(archive)?,
            top.into(),
            ExtractOptions { no_devices: true, ..ExtractOptions::default() },
            self.inner.setup.privilege,
            &limits,
        );
        unpacked.map(drop).map_err(|error| {
            Error::new(error.kind, error.message.replacen("invalid layer", "invalid build context", 1))
        })
    }

    /// Reads a text file from an extracted build context.
    ///
    /// # Errors
    /// Fails if the file doesn't exist, isn't UTF-8 or exceeds the size limit.
    pub fn read_context(&self, folder: &Path, path: &str, max_bytes: usize) -> Result<String> {
        let missing = || Error::invalid(format!("Cannot locate specified Dockerfile: {path}"));
        let root = Root::open(folder)?;
        let file = root.open_at(path, OFlag::O_RDONLY | OFlag::O_NONBLOCK).map(File::from).map_err(|_| missing())?;
        if !file.metadata().is_ok_and(|file| file.is_file()) {
            return Err(missing());
        }
        let mut text = Vec::new();
        file.take(max_bytes as u64 + 1).read_to_end(&mut text).context(|| format!("failed to read {path}"))?;
        if text.len() > max_bytes {
            return Err(Error::invalid(format!("{path} is longer than {max_bytes} bytes")));
        }
        String::from_utf8(text).map_err(|_| Error::invalid(format!("{path} is not UTF-8")))
    }

    async fn with_source<T: Send + 'static>(
        &self,
        from: &Source,
        work: impl FnOnce(&Root) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        match from.clone() {
            Source::Folder(folder) => blocking(move || work(&Root::open(&folder)?)).await,
            Source::Container(id) => self.with_files(&id, Scope::Mounted, move |_, root| work(root)).await,
        }
    }
}

struct Hasher(Sha256);

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

fn last(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

fn pack<W: Write>(root: &Root, item: &Item, name: &str, packer: &mut Packer<W>) -> Result<()> {
    let what = || format!("failed to read {}", item.name);
    let parent = root.open_at(&item.parent, OFlag::O_PATH | OFlag::O_DIRECTORY).context(what)?;
    match item.is_dir {
        true => packer.below(&enter(&parent, item.name.as_ref()).context(what)?, b"", 0),
        false => packer.all(&parent, item.name.as_ref(), name.as_bytes(), 0),
    }
}

/// Opens the file if it is a tar archive that can be extracted.
fn archive(root: &Root, item: &Item) -> Result<Option<File>> {
    let path = format!("{}/{}", item.parent, item.name);
    let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW;
    let file =
        confined::open(root, path.as_str(), flags, Mode::empty()).map_err(|error| paths::missing(&path, error))?;
    let mut file = File::from(file);
    let begins = |file: &File| -> Option<bool> {
        let mut block = [0; 512];
        decompress(file).ok()?.read_exact(&mut block).ok()?;
        let header = tar::Header::from_byte_slice(&block);
        // Require a valid checksum, and reject an all-zero block. Such a block is valid in an empty tar archive, but
        // many other kinds of file also start with zeros.
        let sum: u32 = block
            .iter()
            .enumerate()
            .map(|(at, byte)| if (148..156).contains(&at) { 32 } else { u32::from(*byte) })
            .sum();
        Some(block.iter().any(|byte| *byte != 0) && header.cksum().is_ok_and(|stored| stored == sum))
    };
    let is_archive = begins(&file) == Some(true);
    file.rewind().context(|| format!("failed to read {path}"))?;
    Ok(is_archive.then_some(file))
}

/// Expands the source patterns into the list of files to copy, in order. Symlinks in a source path are followed.
/// Symlinks inside a copied directory are not.
fn choose(root: &Root, sources: &[String]) -> Result<Vec<Item>> {
    let mut items = Vec::new();
    for source in sources {
        let mut depth = 0;
        for part in source.split('/').filter(|part| !part.is_empty() && *part != ".") {
            depth += if part == ".." { -1 } else { 1 };
            if depth < 0 {
                return Err(Error::invalid(format!("forbidden path outside the build context: {source} ()")));
            }
        }
        let mut found = vec![String::new()];
        for part in source.split('/').filter(|part| !part.is_empty() && *part != ".") {
            let mut next = Vec::new();
            for parent in found {
                if part == ".." {
                    next.push(parent.rsplit_once('/').map_or("", |(parent, _)| parent).to_owned());
                } else if part.contains(['*', '?', '[']) {
                    let folder = root.open_at(&paths::follow(root, &parent)?, OFlag::O_RDONLY | OFlag::O_DIRECTORY);
                    let names = folder.map_or(Ok(Vec::new()), names)?;
                    let fits = |name: &&std::ffi::OsString| matches(part.as_bytes(), name.as_bytes());
                    next.extend(names.iter().filter(fits).map(|name| format!("{parent}/{}", name.to_string_lossy())));
                } else {
                    next.push(format!("{parent}/{part}"));
                }
            }
            found = next;
        }
        let missing = || Error::new(Kind::NotFound, format!("stat {source}: file does not exist"));
        if found.is_empty() {
            return Err(missing());
        }
        for path in found {
            let full = paths::follow(root, &path)?;
            let (parent, name) = full.rsplit_once('/').unwrap_or(("", &full));
            let name = if name.is_empty() { "." } else { name };
            let folder = root.open_at(parent, OFlag::O_PATH | OFlag::O_DIRECTORY).map_err(|_| missing())?;
            let stat = fstatat(&folder, name, AtFlags::AT_SYMLINK_NOFOLLOW).map_err(|_| missing())?;
            let is_dir = kind(&stat) == SFlag::S_IFDIR;
            items.push(Item { parent: parent.to_owned(), name: name.to_owned(), is_dir });
        }
    }
    Ok(items)
}

/// Returns whether a name matches a pattern, like Go's `filepath.Match`.
fn matches(pattern: &[u8], name: &[u8]) -> bool {
    let (mut at, mut from) = (0, 0);
    // The backtracking point: if the text after the last `*` doesn't match, the `*` consumes one more byte.
    let mut star = None;
    while from < name.len() {
        if pattern.get(at) == Some(&b'*') {
            at += 1;
            star = Some((at, from));
        } else if let Some(length) = one(&pattern[at..], name[from]) {
            at += length;
            from += 1;
        } else if let Some((after, taken)) = star {
            (at, from) = (after, taken + 1);
            star = Some((after, taken + 1));
        } else {
            return false;
        }
    }
    pattern[at..].iter().all(|byte| *byte == b'*')
}

/// If the first element of `pattern` matches `byte`, returns the length of that element.
fn one(pattern: &[u8], byte: u8) -> Option<usize> {
    let (fits, length) = match pattern {
        [b'?', ..] => (true, 1),
        [b'[', rest @ ..] => {
            let end = rest.iter().skip(1).position(|end| *end == b']')? + 1;
            let (negated, set) = match &rest[..end] {
                [b'^', set @ ..] => (true, set),
                set => (false, set),
            };
            let in_range = |range: &[u8]| range[1] == b'-' && (range[0]..=range[2]).contains(&byte);
            ((set.contains(&byte) || set.windows(3).any(in_range)) != negated, end + 2)
        }
        [b'\\', escaped, ..] => (*escaped == byte, 2),
        [literal, ..] => (*literal == byte, 1),
        [] => (false, 0),
    };
    fits.then_some(length)
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn patterns_match_like_go() {
        for (pattern, name) in
            [("*.rs", "a.rs"), ("[a-c]?", "bx"), ("a*b*", "aXbY"), ("[^x]", "a"), ("\\*", "*"), ("*", "")]
        {
            assert!(matches(pattern.as_bytes(), name.as_bytes()), "{pattern} {name}");
        }
        for (pattern, name) in [("*.rs", "a.rsx"), ("[a-c]", "d"), ("[^a]", "a"), ("a", "ab"), ("[", "["), ("?", "")] {
            assert!(!matches(pattern.as_bytes(), name.as_bytes()), "{pattern} {name}");
        }
    }
}
