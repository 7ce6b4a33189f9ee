//! A download of submissions as a tree, whether it is on disk or in archives. Contents are read on demand, links are never
//! followed, and nothing is unpacked under a name that an archive chose.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use classroom::submission::Entry;
use classroom::{decode_name, limits};
use zip::ZipArchive;

/// How much of a `.zip` file is read to list it: enough for [`limits::DOWNLOAD_ENTRIES`] long names.
const MAX_LISTING_BYTES: u64 = 48 << 20;
/// How much of one submission is read. What `classroom` accepts is less, but it chooses the files.
const MAX_SUBMISSION_BYTES: usize = 8 * limits::FILES_BYTES;
/// The unpacked size up to which a student's archive is searched for the files that are small enough.
const MAX_UPLOAD_BYTES: u64 = 256 << 20;

/// The entries of a folder, by name.
pub type Children = BTreeMap<String, Node>;

/// A file or folder.
#[derive(Clone)]
pub enum Node {
    /// Anything on disk.
    Disk(PathBuf),
    /// A folder in an archive.
    Folder(Rc<Children>),
    /// An entry of a `.zip` file.
    Zipped(Rc<RefCell<ZipArchive<Metered>>>, usize),
    /// The offset and length of an entry of a `.tar` file, in a temporary file.
    Spooled(Rc<File>, u64, u64),
    /// A link in an archive.
    Link,
}

/// Why an archive can't be listed.
pub enum OpenError {
    /// It isn't an archive, or it is damaged.
    Unreadable,
    /// It exceeds a limit.
    TooLarge(Limit),
}

/// The limit that an archive exceeds.
#[derive(Debug, thiserror::Error)]
pub enum Limit {
    #[error("there is no room to unpack it; set TMPDIR to a larger disk")]
    Disk(#[source] io::Error),
    #[error("it unpacks to more than {} GiB", limits::DOWNLOAD_BYTES >> 30)]
    Bytes,
    #[error("it has more than {} entries", limits::DOWNLOAD_ENTRIES)]
    Entries,
    #[error("it is nested in {} other archives", limits::DOWNLOAD_NESTED)]
    Nesting,
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull => Self::TooLarge(Limit::Disk(error)),
            _ => Self::Unreadable,
        }
    }
}

/// A reader that fails once it has used up a number of bytes.
pub struct Metered<R = BufReader<File>> {
    inner: R,
    left: Rc<Cell<u64>>,
}

impl<R: Read> Read for Metered<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.left.set(self.left.get().saturating_sub(count as u64));
        if self.left.get() == 0 { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(count) }
    }
}

impl Seek for Metered {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.inner.seek(to)
    }

    fn stream_position(&mut self) -> io::Result<u64> {
        self.inner.stream_position()
    }
}

/// What the archives of one download have used of its limits.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    bytes: u64,
    entries: usize,
}

impl Usage {
    /// Returns a usage that leaves only as much as one student's archive may unpack to.
    pub fn for_one_upload() -> Self {
        Self { bytes: limits::DOWNLOAD_BYTES - MAX_UPLOAD_BYTES, entries: limits::DOWNLOAD_ENTRIES - limits::ENTRIES }
    }

    fn add(&mut self, size: u64) -> Result<(), OpenError> {
        self.bytes = self.bytes.saturating_add(size);
        self.entries += 1;

        if self.entries > limits::DOWNLOAD_ENTRIES {
            return Err(too_many());
        }
        if self.bytes > limits::DOWNLOAD_BYTES {
            return Err(OpenError::TooLarge(Limit::Bytes));
        }
        Ok(())
    }
}

fn too_many() -> OpenError {
    OpenError::TooLarge(Limit::Entries)
}

impl Node {
    /// Returns whether this is a folder.
    pub fn is_folder(&self) -> bool {
        match self {
            Self::Disk(path) => path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()),
            other => matches!(other, Self::Folder(_)),
        }
    }

    /// Lists a folder. A file has no children.
    pub fn children(&self) -> Rc<Children> {
        match self {
            Self::Folder(children) => children.clone(),
            Self::Disk(path) if self.is_folder() => {
                let mut children = Children::new();
                for entry in fs::read_dir(path).into_iter().flatten().flatten() {
                    let name = free_name(&children, decode_name(entry.file_name().as_bytes()));
                    children.insert(name, Self::Disk(entry.path()));
                }
                Rc::new(children)
            }
            _ => Rc::default(),
        }
    }

    /// Returns this folder without the entry at a relative path.
    pub fn without(&self, path: &Path) -> Self {
        let mut parts = path.iter();
        let name = decode_name(parts.next().unwrap_or_default().as_bytes());
        let rest = parts.as_path();

        let mut children = (*self.children()).clone();
        if let Some(child) = children.remove(&name).filter(|_| !rest.as_os_str().is_empty()) {
            children.insert(name, child.without(rest));
        }
        Self::Folder(Rc::new(children))
    }

    fn copy(&self, limit: u64, to: &mut impl io::Write) -> io::Result<u64> {
        match self {
            Self::Disk(path) if path.symlink_metadata()?.is_file() => io::copy(&mut File::open(path)?.take(limit), to),
            Self::Zipped(archive, index) => {
                let mut archive = archive.borrow_mut();
                let entry = archive.by_index(*index)?;
                // One more byte makes the reader reach the end, where it verifies the checksum.
                let size = entry.size().saturating_add(1);
                io::copy(&mut entry.take(limit.min(size)), to)
            }
            Self::Spooled(file, offset, length) => {
                (&**file).seek(SeekFrom::Start(*offset))?;
                io::copy(&mut (&**file).take(limit.min(*length)), to)
            }
            _ => Err(io::ErrorKind::InvalidInput.into()),
        }
    }

    /// Reads a file, stopping one byte past `limit` so that an oversized file can be detected.
    pub fn read(&self, limit: usize) -> Entry {
        let mut bytes = Vec::new();
        match self {
            Self::Link => Entry::Link,
            Self::Disk(path) if path.is_symlink() => Entry::Link,
            _ => self.copy(limit as u64 + 1, &mut bytes).map_or(Entry::NoFile, |_| Entry::File(bytes)),
        }
    }

    /// Lists an archive as a folder.
    pub fn open(&self, usage: &mut Usage) -> Result<Self, OpenError> {
        let mut file = match self {
            Self::Disk(path) if path.symlink_metadata()?.is_file() => File::open(path)?,
            _ => {
                let mut file = tempfile::tempfile()?;
                self.copy(limits::DOWNLOAD_BYTES, &mut file)?;
                file
            }
        };

        let mut magic = [0; 2];
        file.read_exact_at(&mut magic, 0)?;
        file.rewind()?;
        let entries = match &magic {
            b"PK" => list_zip(file, usage)?,
            [0x1f, 0x8b] => list_tar(flate2::read::MultiGzDecoder::new(BufReader::new(file)), usage)?,
            _ => list_tar(BufReader::new(file), usage)?,
        };

        let mut root = Children::new();
        for (path, node) in entries {
            let parts: Vec<&str> = path.split(['/', '\\']).filter(|part| !["", "."].contains(part)).collect();
            insert(&mut root, &parts, node, 0);
        }
        Ok(Self::Folder(Rc::new(root)))
    }
}

/// Returns a name that isn't taken. An archive may hold a name twice, and two names on disk may decode to the same.
fn free_name(children: &Children, name: String) -> String {
    if children.contains_key(&name) { format!("({}) {name}", children.len()) } else { name }
}

fn insert(children: &mut Children, parts: &[&str], node: Node, depth: usize) {
    if let [folder, rest @ ..] = parts
        && !rest.is_empty()
        && depth < 2 * limits::DEPTH
        && let Node::Folder(inside) =
            children.entry((*folder).to_owned()).or_insert_with(|| Node::Folder(Rc::default()))
    {
        return insert(Rc::make_mut(inside), rest, node, depth + 1);
    }
    children.insert(free_name(children, parts.join("/")), node);
}

/// Returns the number of entries that a ZIP64 archive declares in its end record (APPNOTE 4.3.14). Any other `.zip` file has
/// fewer than 65,536.
fn declared_entries(file: &File) -> io::Result<Option<u64>> {
    // The end records may be followed by a comment of up to 64 KiB.
    let length = file.metadata()?.len();
    let start = length.saturating_sub(65 << 10);
    let mut tail = vec![0; usize::try_from(length - start).unwrap_or_default()];
    file.read_exact_at(&mut tail, start)?;
    let record = tail.windows(40).rfind(|record| record.starts_with(b"PK\x06\x06"));
    Ok(record.and_then(|record| record.last_chunk()).map(|count| u64::from_le_bytes(*count)))
}

fn list_zip(file: File, usage: &mut Usage) -> Result<Vec<(String, Node)>, OpenError> {
    // The `zip` crate allocates memory for every declared entry.
    if declared_entries(&file)?.is_some_and(|count| count > limits::DOWNLOAD_ENTRIES as u64) {
        return Err(too_many());
    }

    // Only the listing is metered. Reading an entry has its own limit.
    let bytes_left = Rc::new(Cell::new(MAX_LISTING_BYTES));
    let archive = ZipArchive::new(Metered { inner: BufReader::new(file), left: bytes_left.clone() });
    let archive = archive.map_err(|_| if bytes_left.get() == 0 { too_many() } else { OpenError::Unreadable })?;
    bytes_left.set(u64::MAX);
    let count = archive.len();
    if count > limits::DOWNLOAD_ENTRIES {
        return Err(too_many());
    }

    let archive = Rc::new(RefCell::new(archive));
    let mut entries = Vec::new();
    for index in 0..count {
        let listing = archive.borrow();
        let entry = listing.by_index_data(index).map_err(|_| OpenError::Unreadable)?;
        usage.add(entry.size())?;

        let path = decode_name(entry.name_raw());
        // This is `mode & S_IFMT == S_IFLNK`.
        let is_link = entry.unix_mode().is_some_and(|mode| mode & 0o170_000 == 0o120_000);
        if !path.ends_with(['/', '\\']) {
            entries.push((path, if is_link { Node::Link } else { Node::Zipped(archive.clone(), index) }));
        }
    }
    Ok(entries)
}

fn list_tar(input: impl Read, usage: &mut Usage) -> Result<Vec<(String, Node)>, OpenError> {
    const MAX_HEADER_BYTES: u64 = 1 << 20;

    let spool = Rc::new(tempfile::tempfile()?);
    let mut offset = 0;
    let mut entries = Vec::new();

    // The `tar` crate reads a long name into memory, whatever its size. So allow it only the current entry's
    // content and the next entry's headers.
    let left = Rc::new(Cell::new(MAX_HEADER_BYTES));
    let mut archive = tar::Archive::new(Metered { inner: input, left: left.clone() });
    for entry in archive.entries()? {
        let mut entry = entry?;
        usage.add(entry.size())?;
        left.set(entry.size() + MAX_HEADER_BYTES);

        let path = decode_name(&entry.path_bytes());
        let kind = entry.header().entry_type();
        if kind.is_file() {
            let length = io::copy(&mut entry, &mut &*spool)?;
            entries.push((path, Node::Spooled(spool.clone(), offset, length)));
            offset += length;
        } else if kind.is_symlink() || kind.is_hard_link() {
            entries.push((path, Node::Link));
        }
    }
    Ok(entries)
}

pub fn has_extension(name: &str, extensions: &[&str]) -> bool {
    name.rsplit_once('.').is_some_and(|(_, end)| extensions.iter().any(|known| end.eq_ignore_ascii_case(known)))
}

pub fn is_archive(name: &str) -> bool {
    has_extension(name, &["zip", "tar", "gz", "tgz"])
}

/// Opens an archive that `classroom` couldn't unpack in memory, so that only its oversized files are left out.
fn open_if_large(name: &str, node: &Node) -> Option<Node> {
    let limit = limits::FILES_BYTES as u64;
    let mut usage = Usage::for_one_upload();
    if !is_archive(name) {
        return None;
    }
    let opened = node.open(&mut usage).ok()?;

    let unpacked = usage.bytes - Usage::for_one_upload().bytes;
    (unpacked > limit || node.copy(limit + 1, &mut io::sink()).ok()? > limit).then_some(opened)
}

/// Reads the files of a submission, with their paths relative to it.
pub fn read_all(files: &[(String, Node)]) -> Vec<(String, Entry)> {
    let mut all = Vec::new();
    let mut left = MAX_SUBMISSION_BYTES;
    for (at, (path, node)) in files.iter().enumerate() {
        // An attempt's sheet or archive comes first.
        let opened = if at == 0 { open_if_large(path, node) } else { None };
        match opened {
            Some(opened) => read_into(String::new(), &opened, 0, &mut left, &mut all),
            None => read_into(path.clone(), node, 0, &mut left, &mut all),
        }
    }
    all
}

/// Adds a file, or everything in a folder, to `all`. `left` is the number of bytes that may still be read.
fn read_into(path: String, node: &Node, depth: usize, left: &mut usize, all: &mut Vec<(String, Entry)>) {
    if all.len() >= limits::ENTRIES || Path::new(&path).ends_with(".git") {
        return;
    }

    if node.is_folder() && depth < limits::DEPTH {
        // The sheet is usually at the top, so it must not come after a folder that uses up the limits.
        let children = node.children();
        let (folders, files): (Vec<_>, Vec<_>) = children.iter().partition(|(_, child)| child.is_folder());
        for (name, child) in files.into_iter().chain(folders) {
            let inner = if path.is_empty() { name.clone() } else { format!("{path}/{name}") };
            read_into(inner, child, depth + 1, left, all);
        }
        return;
    }

    // Read a file only if one of the maximum size still fits. Other files must also leave that much room for a
    // Markdown file, which may be the sheet.
    let room_needed = if path.ends_with(".md") { limits::FILES_BYTES } else { 2 * limits::FILES_BYTES };
    let entry = if *left > room_needed { node.read(limits::FILES_BYTES) } else { Entry::NoFile };
    if let Entry::File(bytes) = &entry {
        *left = left.saturating_sub(bytes.len());
    }
    all.push((path, entry));
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Write;

    use proptest::prelude::*;

    use super::*;

    /// Packs the files as a `.zip`, a `.tar` and a `.tar.gz` file.
    fn archives(files: &BTreeMap<String, Vec<u8>>) -> [Vec<u8>; 3] {
        let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
        let mut tar = tar::Builder::new(Vec::new());
        for (path, content) in files {
            zip.start_file(path.as_str(), zip::write::SimpleFileOptions::default()).unwrap();
            zip.write_all(content).unwrap();
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, path, &content[..]).unwrap();
        }

        let tar = tar.into_inner().unwrap();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), Default::default());
        gzip.write_all(&tar).unwrap();
        [zip.finish().unwrap().into_inner(), tar, gzip.finish().unwrap()]
    }

    fn unpack(archive: &[u8]) -> Option<BTreeMap<String, Vec<u8>>> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(archive).unwrap();
        let root = Node::Disk(file.path().to_owned()).open(&mut Usage::default()).ok()?;
        let content = |(path, entry)| if let Entry::File(bytes) = entry { Some((path, bytes)) } else { None };
        Some(read_all(&[(String::new(), root)]).into_iter().filter_map(content).collect())
    }

    #[test]
    fn too_many_entries_are_refused_before_they_are_listed() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&[&b"PK\x06\x06"[..], &[0; 28], &2_000_000u64.to_le_bytes(), &[0; 58]].concat()).unwrap();
        assert!(matches!(list_zip(file, &mut Usage::default()), Err(OpenError::TooLarge(_))));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(36), ..ProptestConfig::default() })]

        #[test]
        fn archives_are_read_whole_and_damage_causes_no_panic(
            files in prop::collection::btree_map("([a-c가é]{1,3}/){0,3}[a-z]{1,5}\\.md", any::<Vec<u8>>(), 1..6),
            damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
            cut in any::<prop::sample::Index>(),
        ) {
            for mut archive in archives(&files) {
                prop_assert_eq!(unpack(&archive), Some(files.clone()));
                for (at, byte) in &damage {
                    *at.get_mut(&mut archive) = *byte;
                }
                for bytes in [&archive[..], &archive[..cut.index(archive.len())]] {
                    let size: usize = unpack(bytes).unwrap_or_default().values().map(Vec::len).sum();
                    prop_assert!(size <= MAX_SUBMISSION_BYTES);
                }
            }
        }
    }
}
