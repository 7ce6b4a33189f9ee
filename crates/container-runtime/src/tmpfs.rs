//! The options of `docker run --tmpfs`, which are those of `mount -t tmpfs`.

use std::collections::BTreeMap;
use std::str::FromStr;

use nix::libc::{
    MOUNT_ATTR__ATIME, MOUNT_ATTR_NOATIME, MOUNT_ATTR_NODEV, MOUNT_ATTR_NODIRATIME, MOUNT_ATTR_NOEXEC,
    MOUNT_ATTR_NOSUID, MOUNT_ATTR_RDONLY, MOUNT_ATTR_STRICTATIME,
};
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The options with a value that Docker passes on. The kernel checks the values.
const PARAMETERS: [&str; 7] = ["size", "mode", "uid", "gid", "nr_inodes", "nr_blocks", "mpol"];

/// The parsed options of a tmpfs mount. As in Docker, the default is `noexec,nosuid,nodev`, and the last option wins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TmpfsOptions {
    /// A set of `MOUNT_ATTR_*` flags.
    pub(crate) attributes: u64,
    pub(crate) parameters: BTreeMap<String, String>,
}

impl TmpfsOptions {
    /// Returns whether the mount is read-only.
    pub fn is_read_only(&self) -> bool {
        self.attributes & MOUNT_ATTR_RDONLY != 0
    }

    /// Returns the value of an option such as `size`.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }
}

impl Default for TmpfsOptions {
    fn default() -> Self {
        Self { attributes: MOUNT_ATTR_NOEXEC | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV, parameters: BTreeMap::new() }
    }
}

impl FromStr for TmpfsOptions {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut options = Self::default();
        for option in text.split(',').filter(|option| !option.is_empty()) {
            if let Some((name, value)) = option.split_once('=').filter(|(name, _)| PARAMETERS.contains(name)) {
                options.parameters.insert(name.to_owned(), value.to_owned());
                continue;
            }

            options.attributes = apply_flag(options.attributes, option)
                .ok_or_else(|| Error::invalid(format!("invalid tmpfs option [{option:?}]")))?;
        }
        Ok(options)
    }
}

/// Returns `attributes` as `flag` changes them, or `None` if the flag is unknown.
fn apply_flag(attributes: u64, flag: &str) -> Option<u64> {
    let set = |bits: u64| attributes | bits;
    let clear = |bits: u64| attributes & !bits;
    let set_atime_mode = |mode: u64| clear(MOUNT_ATTR__ATIME) | mode;

    Some(match flag {
        "ro" => set(MOUNT_ATTR_RDONLY),
        "rw" => clear(MOUNT_ATTR_RDONLY),
        "noexec" => set(MOUNT_ATTR_NOEXEC),
        "exec" => clear(MOUNT_ATTR_NOEXEC),
        "nosuid" => set(MOUNT_ATTR_NOSUID),
        "suid" => clear(MOUNT_ATTR_NOSUID),
        "nodev" => set(MOUNT_ATTR_NODEV),
        "dev" => clear(MOUNT_ATTR_NODEV),
        "nodiratime" => set(MOUNT_ATTR_NODIRATIME),
        "diratime" => clear(MOUNT_ATTR_NODIRATIME),
        "noatime" => set_atime_mode(MOUNT_ATTR_NOATIME),
        "atime" => clear(MOUNT_ATTR_NOATIME),
        "strictatime" => set_atime_mode(MOUNT_ATTR_STRICTATIME),
        "nostrictatime" => clear(MOUNT_ATTR_STRICTATIME),
        // These are the kernel's defaults, or change nothing for a file system in memory.
        "defaults" | "relatime" | "norelatime" | "private" | "rprivate" => attributes,
        "sync" | "async" | "dirsync" | "mand" | "nomand" => attributes,
        _ => return None,
    })
}
