//! Extracts the tar archive given to `docker load` into a scratch directory. The archive may be compressed. The layer
//! archives inside it aren't extracted here. Entry names are only used as lookup keys, never as paths on disk.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::path::{Component, Path, PathBuf};

use crate::error::{Context, Error, Result};

/// Size limits for image archives.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The maximum uncompressed size of an archive, in bytes.
    pub archive_bytes: u64,
    /// The maximum number of entries in the outer archive.
    pub archive_entries: usize,
    /// The maximum uncompressed size of a layer, in bytes.
    pub layer_bytes: u64,
    /// The maximum number of entries in a layer.
    pub layer_entries: usize,
    /// The maximum size of a manifest, index or configuration, in bytes.
    pub json_bytes: u64,
    /// The maximum number of layers in an image. The limit comes from overlayfs.
    pub layers: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            archive_bytes: 16 << 30,
            archive_entries: 100_000,
            layer_bytes: 16 << 30,
            layer_entries: 2_000_000,
            json_bytes: 8 << 20,
            layers: 125,
        }
    }
}

/// The files of an archive, by normalised name.
pub(super) struct Contents {
    files: BTreeMap<String, PathBuf>,
    links: BTreeMap<String, String>,
    max_json: u64,
}

impl Contents {
    /// Extracts the archive into `dir`.
    pub(super) fn unpack(input: impl Read, dir: &Path, limits: &Limits) -> Result<Contents> {
        let mut contents = Contents { files: BTreeMap::new(), links: BTreeMap::new(), max_json: limits.json_bytes };
        let mut bytes_left = limits.archive_bytes;
        let plain = decompress(input)?;
        let mut tar = tar::Archive::new(plain);

        for (index, entry) in tar.entries().map_err(invalid_tar)?.enumerate() {
            let mut entry = match entry {
                Ok(entry) => entry,
                // If even the first header is malformed, the input isn't a tar archive at all.
                Err(error) if index == 0 && error.kind() == std::io::ErrorKind::Other => {
                    return Err(Error::invalid(
                        "invalid tar archive: expected a file from `docker save` or `swarmlab image save`",
                    ));
                }
                Err(error) => return Err(invalid_tar(error)),
            };
            if index >= limits.archive_entries {
                return Err(Error::invalid(format!("the archive has more than {} entries", limits.archive_entries)));
            }

            let path = entry.path().map_err(invalid_tar)?;
            let Some(name) = normal(&path) else {
                return Err(Error::invalid(format!("the archive contains an unsafe path: {}", path.display())));
            };

            match entry.header().entry_type() {
                tar::EntryType::Regular | tar::EntryType::Continuous => {
                    bytes_left = bytes_left.checked_sub(entry.size()).ok_or_else(|| {
                        Error::invalid(format!("the archive is larger than {} bytes", limits.archive_bytes))
                    })?;
                    let to = dir.join(format!("f{index}"));
                    extract_file(&mut entry, &to)?;
                    contents.files.insert(name, to);
                }
                // Older versions of `docker save` store a duplicate layer as a link.
                tar::EntryType::Symlink | tar::EntryType::Link => {
                    let target = link_target(&entry, &name)?;
                    contents.links.insert(name, target);
                }
                _ => {}
            }
        }
        Ok(contents)
    }

    fn path(&self, name: &str) -> Option<&Path> {
        let mut name = collapse(Path::new(name))?;
        for _ in 0..8 {
            if let Some(p) = self.files.get(&name) {
                return Some(p);
            }
            name = self.links.get(&name)?.clone();
        }
        None
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.path(name).is_some()
    }

    pub(super) fn open(&self, name: &str) -> Result<(File, u64)> {
        let path = self
            .path(name)
            .ok_or_else(|| Error::invalid(format!("the archive refers to {name:?} but does not contain it")))?;
        let file = File::open(path).context(|| format!("failed to read {name}"))?;
        let size = file.metadata().context(|| format!("failed to read {name}"))?.len();
        Ok((file, size))
    }

    /// Reads a file that is no larger than the JSON size limit.
    pub(super) fn json(&self, name: &str) -> Result<Vec<u8>> {
        let (file, size) = self.open(name)?;
        if size > self.max_json {
            return Err(Error::invalid(format!(
                "{name} is too large: {size} bytes, but the limit is {}",
                self.max_json
            )));
        }
        let mut bytes = Vec::with_capacity(size as usize);
        BufReader::new(file).read_to_end(&mut bytes).context(|| format!("failed to read {name}"))?;
        Ok(bytes)
    }
}

fn invalid_tar(error: std::io::Error) -> Error {
    Error::invalid(format!("invalid tar archive: {error}"))
}

fn extract_file(entry: &mut tar::Entry<'_, impl Read>, to: &Path) -> Result<()> {
    let mut file = File::create(to).context(|| format!("failed to write {}", to.display()))?;
    if copy(entry, &mut file)? != entry.size() {
        return Err(Error::invalid("unexpected EOF: the archive ends in the middle of a file"));
    }
    Ok(())
}

/// Returns the normalised name of the entry that the link `name` points to.
fn link_target(entry: &tar::Entry<'_, impl Read>, name: &str) -> Result<String> {
    let target = entry.link_name().map_err(invalid_tar)?.unwrap_or_default();
    // A symlink is relative to its own directory, and a hard link to the top of the archive.
    let from_top = match entry.header().entry_type() {
        tar::EntryType::Symlink => Path::new(name).parent().unwrap_or(Path::new("")).join(&target),
        _ => target.to_path_buf(),
    };
    collapse(&from_top)
        .ok_or_else(|| Error::invalid(format!("the archive contains an unsafe link: {name} -> {}", target.display())))
}

// Copies all data from `from` to `to`. Unlike `io::copy`, this distinguishes read errors (a bad archive) from write
// errors (an internal failure).
fn copy(from: &mut impl Read, to: &mut impl Write) -> Result<u64> {
    let mut buf = vec![0; 64 << 10];
    let mut total = 0;
    loop {
        let n = match from.read(&mut buf) {
            Ok(0) => return Ok(total),
            Ok(n) => n,
            Err(e) if e.kind() == std::io::ErrorKind::Interrupted => continue,
            Err(e) => return Err(Error::invalid(format!("failed to read the archive: {e}"))),
        };
        to.write_all(&buf[..n]).context(|| "failed to store the archive".into())?;
        total += n as u64;
    }
}

/// Detects gzip or zstd compression from the magic bytes and decompresses the input.
pub(crate) fn decompress<'a>(input: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
    let mut input = BufReader::with_capacity(64 << 10, input);
    let mut head = Vec::new();
    input
        .by_ref()
        .take(6)
        .read_to_end(&mut head)
        .map_err(|e| Error::invalid(format!("failed to read the archive: {e}")))?;

    let whole = std::io::Cursor::new(head.clone()).chain(input);
    Ok(match head.as_slice() {
        [0x1f, 0x8b, ..] => Box::new(flate2::read::MultiGzDecoder::new(whole)),
        // A zstd stream may start with a skippable frame, whose magic number is 0x184D2A50 to 0x184D2A5F.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Box::new(super::zstd::Frames::new(whole)),
        [b'B', b'Z', b'h', ..] => {
            return Err(Error::invalid("bzip2 archives are not supported: repack with gzip or zstd"));
        }
        [0xfd, b'7', b'z', b'X', b'Z', ..] => {
            return Err(Error::invalid("xz archives are not supported: repack with gzip or zstd"));
        }
        [] => return Err(Error::invalid("the archive is empty")),
        _ => Box::new(whole),
    })
}

/// Normalizes a relative path. Returns `None` if it is absolute or contains `..`.
fn normal(path: &Path) -> Option<String> {
    let mut parts = Vec::new();
    for c in path.components() {
        match c {
            Component::Normal(p) => parts.push(p.to_str()?),
            Component::CurDir => {}
            _ => return None,
        }
    }
    (path.as_os_str().len() <= 4096).then(|| parts.join("/"))
}

/// Like `normal`, but resolves `..` as long as the path stays inside the archive.
fn collapse(path: &Path) -> Option<String> {
    let mut parts = Vec::new();
    for c in path.components() {
        match c {
            Component::Normal(p) => parts.push(p.to_str()?),
            Component::CurDir => {}
            Component::ParentDir => drop(parts.pop()?),
            _ => return None,
        }
    }
    Some(parts.join("/"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn escaping_paths_are_rejected() {
        assert_eq!(normal(Path::new("./a//b/")), Some("a/b".into()));
        assert_eq!(normal(Path::new("a/../b")), None);
        assert_eq!(normal(Path::new("/a")), None);
        assert_eq!(collapse(Path::new("x/../y/layer.tar")), Some("y/layer.tar".into()));
        assert_eq!(collapse(Path::new("x/../../y")), None);
    }
}
