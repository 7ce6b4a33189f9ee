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
use crate::image::{ExtractOptions, Limits, Subject, decompress, unpack_files};
use crate::privilege::Privilege;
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

/// Why the sources of a `COPY` or `ADD` can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SourcesError {
    /// There are several sources, but the destination isn't written as a directory.
    #[error("When using COPY with more than one source file, the destination must be a directory and end with a /")]
    NeedsDirectory,
    /// A source is missing, forbidden or unreadable.
    #[error(transparent)]
    Read(#[from] Error),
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
    pub async fn digest_sources(&self, from: &Source, copying: &Copying) -> std::result::Result<String, SourcesError> {
        let copying = copying.clone();
        self.with_source(from, move |root| Ok(digest(root, &copying))).await?
    }

    /// Copies files into a container that isn't running. Returns their newest mtime, in seconds since the Unix epoch.
    pub async fn copy_files(&self, from: &Source, copying: &Copying, to: &ContainerId) -> Result<i64> {
        // The names of the copied files depend on whether the destination is an existing directory.
        let destination = copying.to.clone();
        let dir_exists = self.with_files(to, Scope::Layers, move |_, root| is_directory(root, &destination)).await?;
        let into_dir = dir_exists || copying.to.ends_with('/');

        let request = copying.clone();
        let scratch_dir = self.inner.setup.containers_dir.clone();
        let gathered = self.with_source(from, move |root| gather(root, &request, into_dir, &scratch_dir)).await?;
        let newest = gathered.newest_mtime;

        let request = copying.clone();
        let privilege = self.inner.setup.privilege;
        self.with_files(to, Scope::Layers, move |_, root| extract(root, &request, gathered, privilege)).await?;
        Ok(newest)
    }

    /// Extracts a build context into a new directory. This function blocks.
    pub fn unpack_context(&self, archive: impl Read, folder: &Path) -> Result<()> {
        let what = || format!("failed to create {}", folder.display());
        std::fs::create_dir(folder).context(what)?;
        let top = File::open(folder).context(what)?;

        let options = ExtractOptions { no_devices: true, subject: Subject::BuildContext, ..ExtractOptions::default() };
        unpack_files(decompress(archive)?, top.into(), options, self.inner.setup.privilege, &Limits::default())?;
        Ok(())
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

fn digest(root: &Root, copying: &Copying) -> std::result::Result<String, SourcesError> {
    let items = choose(root, &copying.sources)?;
    if items.len() > 1 && !copying.to.ends_with('/') {
        return Err(SourcesError::NeedsDirectory);
    }

    // Hash an archive of the files, with all timestamps set to zero.
    let mut packer = Packer::new(Hasher(Sha256::new()));
    packer.latest = Some(0);
    for item in &items {
        pack(root, item, &item.name, &mut packer)?;
    }
    let Hasher(hash) = packer.finish()?;

    let prefix = match items.as_slice() {
        [item] if item.is_dir => "dir",
        [_] => "file",
        _ => "multi",
    };
    Ok(format!("{prefix}:{}", crate::id::hex(&hash.finalize())))
}

fn is_directory(root: &Root, path: &str) -> Result<bool> {
    let resolved = paths::follow(root, path)?;
    Ok(root.open_at(&resolved, OFlag::O_PATH | OFlag::O_DIRECTORY).is_ok())
}

/// The sources of a copy, as tar archives.
struct Gathered {
    archives: Vec<File>,
    newest_mtime: i64,
    /// Whether the destination is the path of the only copied file, instead of a directory.
    destination_is_file: bool,
}

/// Packs the sources of a copy into a temporary archive. Sources that `ADD` extracts are archives already, and are
/// returned as they are.
fn gather(root: &Root, copying: &Copying, into_dir: bool, scratch_dir: &Path) -> Result<Gathered> {
    let items = choose(root, &copying.sources)?;
    let mut packer = Packer::new(BufWriter::new(scratch(scratch_dir)?));
    let mut archives = Vec::new();
    for item in &items {
        if copying.unpacks
            && !item.is_dir
            && let Some(archive) = open_if_archive(root, item)?
        {
            archives.push(archive);
            continue;
        }
        // A file that isn't copied into a directory takes the destination's name.
        let name = if into_dir || item.is_dir { &item.name } else { last_component(&copying.to) };
        pack(root, item, name, &mut packer)?;
    }

    let is_one_file = matches!(items.as_slice(), [item] if !item.is_dir) && archives.is_empty();
    let newest_mtime = packer.newest;
    let packed = packer.finish()?.into_inner().map_err(std::io::IntoInnerError::into_error);
    archives.push(packed.context(|| "failed to write the files to a temporary archive".into())?);
    Ok(Gathered { archives, newest_mtime, destination_is_file: is_one_file && !into_dir })
}

/// Extracts the sources of a copy at its destination.
fn extract(root: &Root, copying: &Copying, gathered: Gathered, privilege: Privilege) -> Result<()> {
    let owner = resolve_owner(root, &copying.owner, privilege)?;
    let dir = if gathered.destination_is_file {
        copying.to.rsplit_once('/').map_or("/", |(parent, _)| parent)
    } else {
        &copying.to
    };
    let below = paths::follow(root, dir)?;
    root.mkdir_all(&below, 0o755)?;

    for mut archive in gathered.archives {
        archive.rewind().context(|| "failed to rewind the temporary archive".into())?;
        let top = root
            .open_at(".", OFlag::O_RDONLY | OFlag::O_DIRECTORY)
            .context(|| "failed to open the container's root".into())?;
        let options = ExtractOptions {
            below: below.clone(),
            owner: Some(owner),
            mode: copying.mode,
            same_kind: true,
            ..ExtractOptions::default()
        };
        unpack_files(decompress(archive)?, top, options, privilege, &Limits::default())?;
    }
    Ok(())
}

/// Converts the value of `--chown` to a UID and a GID.
fn resolve_owner(root: &Root, owner: &str, privilege: Privilege) -> Result<(u32, u32)> {
    // If the user namespace maps only one user, the root user owns every file, regardless of the requested owner.
    if owner.is_empty() || !privilege.has_users() {
        return Ok((0, 0));
    }

    let user = rootfs::resolve_user(root, owner, &[], privilege)?;
    // As in Docker, a bare number is used as both the UID and the GID.
    let gid = if owner.bytes().all(|byte| byte.is_ascii_digit()) { user.uid } else { user.gid };
    Ok((user.uid, gid))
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

fn last_component(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

fn pack<W: Write>(root: &Root, item: &Item, name: &str, packer: &mut Packer<W>) -> Result<()> {
    let what = || format!("failed to read {}", item.name);
    let parent = root.open_at(&item.parent, OFlag::O_PATH | OFlag::O_DIRECTORY).context(what)?;
    match item.is_dir {
        true => packer.add_contents(&enter(&parent, item.name.as_ref()).context(what)?, b"", 0),
        false => packer.add_tree(&parent, item.name.as_ref(), name.as_bytes(), 0),
    }
}

/// Opens the file if it is a tar archive that can be extracted.
fn open_if_archive(root: &Root, item: &Item) -> Result<Option<File>> {
    let path = format!("{}/{}", item.parent, item.name);
    let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW;
    let file =
        confined::open(root, path.as_str(), flags, Mode::empty()).map_err(|error| paths::missing(&path, error))?;
    let mut file = File::from(file);

    let is_archive = starts_with_tar_header(&file);
    file.rewind().context(|| format!("failed to read {path}"))?;
    Ok(is_archive.then_some(file))
}

fn starts_with_tar_header(file: &File) -> bool {
    const CHECKSUM_FIELD: std::ops::Range<usize> = 148..156;

    let Ok(mut content) = decompress(file) else { return false };
    let mut block = [0; 512];
    if content.read_exact(&mut block).is_err() {
        return false;
    }
    // An all-zero block is valid in an empty tar archive, but many other kinds of file also start with zeros.
    if block.iter().all(|byte| *byte == 0) {
        return false;
    }

    // The checksum is the sum of the header's bytes, with spaces in place of the checksum itself.
    let Ok(stored) = tar::Header::from_byte_slice(&block).cksum() else { return false };
    block[CHECKSUM_FIELD].fill(b' ');
    stored == block.iter().copied().map(u32::from).sum::<u32>()
}

/// Expands the source patterns into the list of files to copy, in order. Symlinks in a source path are followed.
/// Symlinks inside a copied directory are not.
fn choose(root: &Root, sources: &[String]) -> Result<Vec<Item>> {
    let mut items = Vec::new();
    for source in sources {
        check_stays_inside(source)?;
        let found = expand(root, source)?;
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

fn components(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|part| !part.is_empty() && *part != ".")
}

/// Checks that no `..` in a source path leads above the top directory.
fn check_stays_inside(source: &str) -> Result<()> {
    let mut depth = 0;
    for part in components(source) {
        depth += if part == ".." { -1 } else { 1 };
        if depth < 0 {
            return Err(Error::invalid(format!("forbidden path outside the build context: {source} ()")));
        }
    }
    Ok(())
}

/// Expands the wildcards in a path, one component at a time.
fn expand(root: &Root, pattern: &str) -> Result<Vec<String>> {
    let mut found = vec![String::new()];
    for part in components(pattern) {
        let mut next = Vec::new();
        for parent in found {
            if part == ".." {
                next.push(parent.rsplit_once('/').map_or("", |(parent, _)| parent).to_owned());
            } else if part.contains(['*', '?', '[']) {
                next.extend(matching_children(root, &parent, part)?);
            } else {
                next.push(format!("{parent}/{part}"));
            }
        }
        found = next;
    }
    Ok(found)
}

/// Returns the paths of the entries of `parent` whose names match `pattern`.
fn matching_children(root: &Root, parent: &str, pattern: &str) -> Result<Vec<String>> {
    let Ok(folder) = root.open_at(&paths::follow(root, parent)?, OFlag::O_RDONLY | OFlag::O_DIRECTORY) else {
        return Ok(Vec::new());
    };
    let matching = names(folder)?.into_iter().filter(|name| matches(pattern.as_bytes(), name.as_bytes()));
    Ok(matching.map(|name| format!("{parent}/{}", name.to_string_lossy())).collect())
}

/// Returns whether a name matches a pattern, like Go's `filepath.Match`.
fn matches(pattern: &[u8], name: &[u8]) -> bool {
    let mut pattern_at = 0;
    let mut name_at = 0;
    // The backtracking point: if the text after the last `*` doesn't match, the `*` consumes one more byte.
    let mut star = None;

    while name_at < name.len() {
        if pattern.get(pattern_at) == Some(&b'*') {
            pattern_at += 1;
            star = Some((pattern_at, name_at));
        } else if let Some(length) = match_element(&pattern[pattern_at..], name[name_at]) {
            pattern_at += length;
            name_at += 1;
        } else if let Some((pattern_after_star, name_after_star)) = star {
            pattern_at = pattern_after_star;
            name_at = name_after_star + 1;
            star = Some((pattern_at, name_at));
        } else {
            return false;
        }
    }
    pattern[pattern_at..].iter().all(|byte| *byte == b'*')
}

/// If the first element of `pattern` matches `byte`, returns the length of that element.
fn match_element(pattern: &[u8], byte: u8) -> Option<usize> {
    let (fits, length) = match pattern {
        [b'?', ..] => (true, 1),
        [b'[', rest @ ..] => {
            let end = rest.iter().skip(1).position(|end| *end == b']')? + 1;
            let (negated, set) = match &rest[..end] {
                [b'^', set @ ..] => (true, set),
                set => (false, set),
            };
            let in_range = |range: &[u8]| range[1] == b'-' && (range[0]..=range[2]).contains(&byte);
            let in_set = set.contains(&byte) || set.windows(3).any(in_range);
            (in_set != negated, end + 2)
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
