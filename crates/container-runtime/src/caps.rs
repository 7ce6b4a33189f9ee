//! Linux capabilities: Docker's default set, `--cap-add` and `--cap-drop`, and restricting a process to a set of
//! capabilities.

use nix::errno::Errno;
use nix::libc;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// All Linux capabilities, indexed by capability number.
const ALL: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// The capabilities that Docker grants a container by default.
const DEFAULT: [&str; 14] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FSETID",
    "FOWNER",
    "MKNOD",
    "NET_RAW",
    "SETGID",
    "SETUID",
    "SETFCAP",
    "SETPCAP",
    "NET_BIND_SERVICE",
    "SYS_CHROOT",
    "KILL",
    "AUDIT_WRITE",
];

/// A set of capabilities, stored as a bit mask.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Caps(u64);

const EVERY: Caps = Caps((1 << ALL.len()) - 1);

impl Caps {
    /// Returns whether the set contains the named capability.
    #[cfg_attr(target_arch = "x86", allow(dead_code))] // only used by the seccomp filter
    pub(crate) fn has(self, name: &str) -> bool {
        number(name).is_some_and(|number| self.0 & (1 << number) != 0)
    }

    /// Restricts the process's bounding set to the capabilities in `self`. Neither this process nor its children can
    /// gain a capability outside the bounding set, whichever user they run as.
    pub(crate) fn limit_bounding_set(self) -> nix::Result<()> {
        for number in 0..u64::BITS {
            // SAFETY: neither call takes a pointer.
            match unsafe { libc::prctl(libc::PR_CAPBSET_READ, number, 0, 0, 0) } {
                1 if self.0 & (1 << number) == 0 => {
                    Errno::result(unsafe { libc::prctl(libc::PR_CAPBSET_DROP, number, 0, 0, 0) })?;
                }
                0 | 1 => {}
                // The capability number is higher than any that this kernel supports.
                _ => break,
            }
        }
        Ok(())
    }

    /// Sets this process's effective and permitted capabilities to exactly this set. See capset(2).
    pub(crate) fn apply(self) -> nix::Result<()> {
        const VERSION_3: u32 = 0x2008_0522;
        let low = self.0 as u32;
        let high = (self.0 >> 32) as u32;
        let header = [VERSION_3, 0];
        // The kernel expects the low 32 bits of the effective, permitted and inheritable sets, and then the high 32
        // bits of each.
        let sets = [low, low, 0, high, high, 0];
        // SAFETY: the kernel reads a two-word header and, for version 3, six words of data.
        Errno::result(unsafe { libc::syscall(libc::SYS_capset, header.as_ptr(), sets.as_ptr()) }).map(drop)
    }
}

/// Computes a container's capabilities from `--cap-add`, `--cap-drop` and `--privileged`.
pub(crate) fn resolve(add: &[String], drop: &[String], privileged: bool) -> Result<Caps> {
    // Apply `ALL` before individual names, so that `--cap-drop ALL --cap-add CHOWN` leaves only `CHOWN`.
    let is_all = |s: &String| matches!(s.to_ascii_uppercase().as_str(), "ALL" | "CAP_ALL");
    let mut set = if drop.iter().any(is_all) {
        0
    } else if privileged || add.iter().any(is_all) {
        EVERY.0
    } else {
        default_set()
    };

    for name in drop.iter().filter(|s| !is_all(s)) {
        set &= !bit_of(name, "CapDrop")?;
    }
    for name in add.iter().filter(|s| !is_all(s)) {
        set |= bit_of(name, "CapAdd")?;
    }
    Ok(Caps(set & bounding()))
}

fn default_set() -> u64 {
    DEFAULT.iter().filter_map(|name| number(name)).fold(0, |set, bit| set | 1 << bit)
}

/// Returns the bit of the named capability. `field` is the API field that named it, for the error message.
fn bit_of(name: &str, field: &str) -> Result<u64> {
    match number(name) {
        Some(number) => Ok(1 << number),
        None => Err(Error::invalid(format!("invalid {field}: unknown capability: \"{name}\""))),
    }
}

fn number(name: &str) -> Option<usize> {
    let upper = name.to_ascii_uppercase();
    let bare = upper.trim_prefix("CAP_");
    ALL.iter().position(|n| *n == bare)
}

/// Returns this process's bounding set, which is the upper limit on the capabilities that the process can request.
fn bounding() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("CapBnd:")).unwrap_or_default();
    u64::from_str_radix(mask.trim(), 16).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn dropping_all_and_adding_one_leaves_one_and_unknown_names_are_refused() {
        let s = |v: &[&str]| v.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>();
        assert_eq!(resolve(&s(&["chown"]), &s(&["all"]), false).unwrap(), Caps(1));
        assert!(resolve(&s(&["NOPE"]), &[], false).is_err());
        let d = resolve(&[], &s(&["CAP_MKNOD"]), false).unwrap();
        assert!(!d.has("MKNOD") && !d.has("SYS_ADMIN"));
    }
}
