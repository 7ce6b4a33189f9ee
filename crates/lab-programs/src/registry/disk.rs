//! The registry's storage. Each blob is stored once, and each repository has small link files for its blobs, manifests
//! and tags. The layout matches Docker's registry, so the two registries can use each other's volumes.
//!
//! Files are written under a temporary name and then renamed, so a crash never leaves a partial file. Uploads are
//! handled in [`super::uploads`]. There is no garbage collection.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use super::manifest;
use super::names::{Digest, Name, Reference, Tag, by_parts};

/// The registry's files, which are stored under `docker/registry/v2` as in Docker's registry.
#[derive(Debug)]
pub struct Store {
    root: PathBuf,
}

/// Converts a "not found" error to `None`.
fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(error),
    }
}

impl Store {
    /// Opens the store in `folder`. Missing directories are created, so that an unwritable volume fails at startup.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let root = folder.join("docker/registry/v2");
        fs::create_dir_all(root.join("blobs"))?;
        fs::create_dir_all(root.join("repositories"))?;
        Ok(Self { root })
    }

    pub fn repository(&self, name: &Name) -> PathBuf {
        self.root.join("repositories").join(name.as_str())
    }

    fn blob_file(&self, digest: &Digest) -> PathBuf {
        let hex = digest.hex();
        self.root.join("blobs/sha256").join(&hex[..2]).join(hex).join("data")
    }

    fn layer(&self, name: &Name, digest: &Digest) -> PathBuf {
        self.repository(name).join("_layers/sha256").join(digest.hex())
    }

    fn revision(&self, name: &Name, digest: &Digest) -> PathBuf {
        self.repository(name).join("_manifests/revisions/sha256").join(digest.hex())
    }

    fn tag(&self, name: &Name, tag: &Tag) -> PathBuf {
        self.repository(name).join("_manifests/tags").join(tag.as_str())
    }

    /// Opens a blob in this repository and returns it with its length.
    pub fn blob(&self, name: &Name, digest: &Digest) -> io::Result<Option<(File, u64)>> {
        if !self.layer(name, digest).join("link").exists() {
            return Ok(None);
        }
        let Some(file) = found(File::open(self.blob_file(digest)))? else { return Ok(None) };
        let length = file.metadata()?.len();
        Ok(Some((file, length)))
    }

    /// Moves a completed upload into the store as a blob.
    #[allow(clippy::disallowed_methods, reason = "names a finished upload by its digest")]
    pub fn commit_blob(&self, name: &Name, digest: &Digest, file: &Path) -> io::Result<()> {
        let path = self.blob_file(digest);
        fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
        fs::rename(file, path)?;
        write_link(&self.layer(name, digest), digest)
    }

    /// Makes a blob from another repository available in this repository (a cross-repository mount). Returns whether
    /// the blob exists.
    pub fn mount(&self, name: &Name, digest: &Digest, from: &Name) -> io::Result<bool> {
        if self.blob(from, digest)?.is_none() {
            return Ok(false);
        }
        write_link(&self.layer(name, digest), digest)?;
        Ok(true)
    }

    /// Removes a blob from a repository. Returns whether it existed.
    pub fn remove_blob(&self, name: &Name, digest: &Digest) -> io::Result<bool> {
        Ok(found(fs::remove_dir_all(self.layer(name, digest)))?.is_some())
    }

    /// Returns whether the repository has this manifest.
    pub fn has_manifest(&self, name: &Name, digest: &Digest) -> bool {
        self.revision(name, digest).join("link").exists()
    }

    /// Returns a manifest's digest and contents.
    pub fn manifest(&self, name: &Name, reference: &Reference) -> io::Result<Option<(Digest, Vec<u8>)>> {
        let digest = match reference {
            Reference::Digest(digest) => digest.clone(),
            Reference::Tag(tag) => {
                let Some(text) = found(fs::read_to_string(self.tag(name, tag).join("current/link")))? else {
                    return Ok(None);
                };
                let broken =
                    || io::Error::other(format!("the link file of tag {name}:{tag} does not contain a valid digest"));
                Digest::new(text.trim()).ok_or_else(broken)?
            }
        };
        if !self.has_manifest(name, &digest) {
            return Ok(None);
        }

        let Some(file) = found(File::open(self.blob_file(&digest)))? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(manifest::MAX_SIZE).read_to_end(&mut bytes)?;
        Ok(Some((digest, bytes)))
    }

    /// Stores a manifest and points `tag` to it.
    pub fn put_manifest(&self, name: &Name, tag: Option<&Tag>, bytes: &[u8]) -> io::Result<Digest> {
        let digest = Digest::of(bytes);
        let path = self.blob_file(&digest);
        if !path.exists() {
            write(&path, bytes)?;
        }
        write_link(&self.revision(name, &digest), &digest)?;

        if let Some(tag) = tag {
            let tag = self.tag(name, tag);
            write_link(&tag.join("index/sha256").join(digest.hex()), &digest)?;
            write_link(&tag.join("current"), &digest)?;
        }
        Ok(digest)
    }

    /// Removes a tag, or a manifest and all tags that point to it. Returns whether it existed.
    pub fn remove_manifest(&self, name: &Name, reference: &Reference) -> io::Result<bool> {
        let digest = match reference {
            Reference::Tag(tag) => return Ok(found(fs::remove_dir_all(self.tag(name, tag)))?.is_some()),
            Reference::Digest(digest) => digest,
        };

        for tag in self.tags(name)?.unwrap_or_default().iter().filter_map(|tag| Tag::new(tag)) {
            let current = found(fs::read_to_string(self.tag(name, &tag).join("current/link")))?;
            if current.is_some_and(|current| current.trim() == digest.as_str()) {
                found(fs::remove_dir_all(self.tag(name, &tag)))?;
            }
        }
        Ok(found(fs::remove_dir_all(self.revision(name, digest)))?.is_some())
    }

    /// Returns a repository's sorted tags, or `None` if the repository doesn't exist.
    pub fn tags(&self, name: &Name) -> io::Result<Option<Vec<String>>> {
        let Some(entries) = found(fs::read_dir(self.repository(name).join("_manifests/tags")))? else {
            return Ok(None);
        };
        let named = entries.flatten().filter(|entry| entry.path().join("current/link").exists());
        let mut tags: Vec<String> = named.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        tags.sort_unstable();
        Ok(Some(tags))
    }

    /// Returns all repositories that have a manifest, sorted by path component.
    pub fn repositories(&self) -> Vec<String> {
        let mut all = Vec::new();
        self.visit(&mut |name, folder| {
            if folder.join("_manifests").is_dir() {
                all.push(name.to_owned());
            }
        });
        all.sort_unstable_by(|a, b| by_parts(a, b));
        all
    }

    /// Calls `show` with the repository name and path of every directory under `repositories`.
    pub fn visit(&self, show: &mut dyn FnMut(&str, &Path)) {
        let mut folders = vec![(String::new(), self.root.join("repositories"))];
        while let Some((name, folder)) = folders.pop() {
            for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
                let part = entry.file_name().to_string_lossy().into_owned();
                // Directories that start with `_` hold a repository's data and are not repositories.
                if !part.starts_with('_') && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    let name = if name.is_empty() { part } else { format!("{name}/{part}") };
                    show(&name, &entry.path());
                    folders.push((name, entry.path()));
                }
            }
        }
    }
}

/// Writes the `link` file that marks the digest as present.
fn write_link(folder: &Path, digest: &Digest) -> io::Result<()> {
    write(&folder.join("link"), digest.as_str().as_bytes())
}

/// Writes a file atomically.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;
    let mut file = atomic_file::AtomicFile::create(path, atomic_file::ORDINARY)?;
    file.write_all(bytes)?;
    file.as_file().sync_data()?;
    file.commit()
}
