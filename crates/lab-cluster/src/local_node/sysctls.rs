//! Restores the machine's kernel settings after a node has changed them.
//!
//! The original values are also kept in a file, so that the next node can restore them if this one is killed.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

const FORMAT: FileFormat = FileFormat { name: "the machine's saved network settings", version: 1, max_bytes: 1 << 20 };
const ROOT: &str = "/proc/sys/net";

/// Each setting that the daemon writes, its value, and the settings that the kernel changes with it. `*` is every interface.
const CHANGED: [(&str, &str, &[&str]); 4] = [
    ("ipv4/ip_forward", "1", &["ipv4/conf/*/forwarding", "ipv4/conf/all/accept_redirects"]),
    ("ipv6/conf/all/forwarding", "1", &["ipv6/conf/*/forwarding"]),
    ("bridge/bridge-nf-call-iptables", "0", &[]),
    ("bridge/bridge-nf-call-ip6tables", "0", &[]),
];

/// The settings from before the node started.
#[derive(Serialize, Deserialize)]
pub(super) struct Sysctls {
    format_version: u32,
    /// A reboot resets the settings, which makes the file obsolete.
    boot_id: String,
    /// Paths below [`ROOT`] and their values, in the order in which to restore them.
    values: Vec<(String, String)>,
}

impl Sysctls {
    /// Records the current settings in `file`, unless a killed node has left the original ones there.
    pub fn save(file: &Path) -> io::Result<Self> {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let earlier: Option<Self> = FORMAT.read(file).map_err(io::Error::other)?;
        if let Some(earlier) = earlier.filter(|earlier| earlier.boot_id == boot_id) {
            return Ok(earlier);
        }

        let mut keys = Vec::new();
        for (key, needed, side_effects) in CHANGED {
            if read(key).is_some_and(|value| value != needed) {
                keys.push(key.to_owned());
                keys.extend(side_effects.iter().copied().flat_map(expand));
            }
        }

        let values = keys.into_iter().filter_map(|key| read(&key).map(|value| (key, value))).collect();
        let saved = Self { format_version: FORMAT.version, boot_id, values };
        versioned_file::write(file, &saved)?;
        Ok(saved)
    }

    /// Writes back the values that have changed, and removes `file`.
    pub fn restore(self, file: &Path) -> io::Result<()> {
        for (key, original) in self.values {
            if read(&key).is_some_and(|value| value != original) {
                fs::write(path(&key), original)?;
            }
        }
        fs::remove_file(file)
    }
}

fn expand(pattern: &str) -> Vec<String> {
    let Some((folder, name)) = pattern.split_once('*') else { return vec![pattern.to_owned()] };
    let interfaces = fs::read_dir(path(folder)).into_iter().flatten().flatten();
    interfaces.map(|interface| format!("{folder}{}{name}", interface.file_name().display())).collect()
}

fn read(key: &str) -> Option<String> {
    Some(fs::read_to_string(path(key)).ok()?.trim().to_owned())
}

fn path(key: &str) -> PathBuf {
    Path::new(ROOT).join(key)
}
