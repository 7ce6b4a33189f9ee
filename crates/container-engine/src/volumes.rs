//! Local volumes. Each is a data directory with a small metadata file next to it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use container_runtime::{Error, Host, Kind, Result, now_nanos, on_host};
use serde::{Deserialize, Serialize};
use swarm_types::Labels;

use super::mounted;

/// A volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// The name. Anonymous volumes are named with 64 hexadecimal digits.
    pub name: String,
    /// The creation time, in nanoseconds since the Unix epoch.
    pub created_at: i64,
    /// The labels.
    pub labels: Labels,
    /// The driver options.
    pub options: BTreeMap<String, String>,
}

/// The volumes of a node. The node's users can create symlinks in a volume. To keep those symlinks from reaching the
/// daemon's files, every path is resolved in the users' mount namespace.
#[derive(Debug)]
pub struct Volumes {
    dir: PathBuf,
    host: Option<Host>,
}

impl Volumes {
    pub(super) fn open(dir: &Path, host: Option<Host>) -> Result<Self> {
        on_host(host, || std::fs::create_dir_all(dir))?.map_err(|error| failed("creating", dir, &error))?;
        Ok(Self { dir: dir.to_owned(), host })
    }

    fn with_host<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        on_host(self.host, work)?
    }

    /// Returns all volumes, sorted by name.
    pub fn list(&self) -> Vec<Volume> {
        let mut all = on_host(self.host, || self.read_all()).unwrap_or_default();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Returns the volume with this name.
    pub fn get(&self, name: &str) -> Result<Volume> {
        self.with_host(|| self.read(name))
    }

    fn read_all(&self) -> Vec<Volume> {
        let files = std::fs::read_dir(&self.dir).into_iter().flatten().flatten();
        files.filter_map(|file| self.read(&file.file_name().to_string_lossy()).ok()).collect()
    }

    fn read(&self, name: &str) -> Result<Volume> {
        let missing = || Error::new(Kind::NotFound, format!("get {name}: no such volume"));
        check_name(name).map_err(|_| missing())?;
        let text = std::fs::read(self.dir.join(name).join("volume.json")).map_err(|_| missing())?;
        serde_json::from_slice(&text)
            .map_err(|error| Error::new(Kind::Corrupt, format!("the metadata of volume {name} is damaged: {error}")))
    }

    /// Returns the path of a volume's data directory.
    pub fn data(&self, name: &str) -> PathBuf {
        self.dir.join(name).join("_data")
    }

    /// Creates a volume unless it exists. Returns the volume and whether it was created.
    pub fn ensure(&self, name: &str, labels: Labels, options: BTreeMap<String, String>) -> Result<(Volume, bool)> {
        self.with_host(|| self.make(name, labels, options))
    }

    fn make(&self, name: &str, labels: Labels, options: BTreeMap<String, String>) -> Result<(Volume, bool)> {
        check_name(name)?;
        if let Ok(volume) = self.read(name) {
            return Ok((volume, false));
        }
        mounted::check(&options)
            .map_err(|error| Error::new(error.kind, format!("create {name}: {}", error.message)))?;

        let data = self.data(name);
        std::fs::create_dir_all(&data).map_err(|error| failed("creating", &data, &error))?;

        let volume = Volume { name: name.into(), created_at: now_nanos(), labels, options };
        let file = self.dir.join(name).join("volume.json");
        let text = serde_json::to_vec(&volume).map_err(|error| failed("writing", &file, &error))?;
        std::fs::write(&file, text).map_err(|error| failed("writing", &file, &error))?;
        Ok((volume, true))
    }

    /// Removes a volume and its files. The caller must have checked that it isn't in use.
    pub fn remove(&self, name: &str) -> Result<()> {
        let dir = self.dir.join(name);
        self.with_host(|| {
            if self.read(name)?.options.is_empty() {
                return std::fs::remove_dir_all(&dir).map_err(|error| failed("removing", &dir, &error));
            }
            // Delete the data directory only if it is empty after unmounting. Any files still visible in it belong to
            // another filesystem, not to the volume.
            let data = self.data(name);
            mounted::unmount_all(&data);
            std::fs::remove_dir(&data)
                .and_then(|()| std::fs::remove_dir_all(&dir))
                .map_err(|error| failed("removing", &data, &error))
        })
    }

    /// Returns the total size of a volume's files in bytes.
    pub fn size(&self, name: &str) -> u64 {
        self.with_host(|| Ok(container_runtime::disk::bytes_below(&self.data(name)))).unwrap_or_default()
    }
}

fn failed(what: &str, path: &Path, error: &dyn std::fmt::Display) -> Error {
    Error::new(Kind::Internal, format!("{what} {}: {error}", path.display()))
}

/// Validates a volume name by Docker's rules, which also rule out path traversal.
pub fn check_name(name: &str) -> Result<()> {
    if name.len() == 1 {
        let short = "volume name is too short, names should be at least two alphanumeric characters";
        return Err(Error::new(Kind::InvalidArgument, format!("create {name}: {short}")));
    }
    let ok = name.len() <= 255
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-'))
        && name.bytes().next().is_some_and(|first| first.is_ascii_alphanumeric());
    match ok {
        true => Ok(()),
        false => Err(Error::new(
            Kind::InvalidArgument,
            format!(
                "create {name}: {name:?} includes invalid characters for a local volume name, only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. If you intended to pass a host directory, use absolute path"
            ),
        )),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn volume_creation_is_idempotent_and_rejects_paths_as_names() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path(), None).unwrap();
        assert!(volumes.ensure("data", Labels::new(), BTreeMap::new()).unwrap().1);
        assert!(!volumes.ensure("data", Labels::new(), BTreeMap::new()).unwrap().1);
        assert_eq!(volumes.list().len(), 1);
        for bad in ["", "a", "../x", "a/b", ".hidden"] {
            assert!(volumes.ensure(bad, Labels::new(), BTreeMap::new()).is_err(), "{bad}");
            assert!(volumes.get(bad).is_err(), "{bad}");
        }
        volumes.remove("data").unwrap();
        assert_eq!(volumes.get("data").unwrap_err().to_string(), "get data: no such volume");
    }
}
