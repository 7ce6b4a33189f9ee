//! Detects whether the daemon is the machine's real root user, or is root only inside a user namespace.

use std::fs;

use serde::{Deserialize, Serialize};

/// The number of user and group IDs that must be mapped to run ordinary images.
const REQUIRED_IDS: u32 = 1 << 16;

/// The kind of root privilege that a process has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Privilege {
    /// The machine's real root user.
    Machine,
    /// The root user of a user namespace that also maps other users.
    Namespace,
    /// The root user of a user namespace that has no other usable users, or an ordinary user.
    Alone,
}

impl Privilege {
    /// Detects the privilege of the current process.
    pub fn current() -> Self {
        if !nix::unistd::geteuid().is_root() {
            return Self::Alone;
        }

        let read = |name: &str| fs::read_to_string(format!("/proc/self/{name}")).unwrap_or_default();
        Self::of(&read("uid_map"), &read("gid_map"), &read("setgroups"))
    }

    fn of(uid_map: &str, gid_map: &str, setgroups: &str) -> Self {
        // The initial user namespace has an identity mapping for all 2^32 - 1 IDs.
        if uid_map.contains("4294967295") {
            return Self::Machine;
        }
        let has_users = setgroups.trim() != "deny" && maps_required_ids(uid_map) && maps_required_ids(gid_map);
        if has_users { Self::Namespace } else { Self::Alone }
    }

    /// Returns whether the process has root privileges only inside a user namespace, and not on the whole machine.
    pub fn is_confined(self) -> bool {
        self != Self::Machine
    }

    /// Returns whether files and processes can belong to users other than root.
    pub fn has_users(self) -> bool {
        self != Self::Alone
    }
}

fn maps_required_ids(map: &str) -> bool {
    let low_ranges = id_ranges(map).take_while(|(first, _)| *first < REQUIRED_IDS);
    low_ranges.map(|(_, count)| count).sum::<u32>() >= REQUIRED_IDS
}

/// Parses a UID or GID map. For each range, returns its first ID inside the namespace and its length.
pub(crate) fn id_ranges(map: &str) -> impl Iterator<Item = (u32, u32)> + '_ {
    map.lines().filter_map(|line| {
        let mut numbers = line.split_whitespace().filter_map(|number| number.parse().ok());
        let inside = numbers.next()?;
        let _outside = numbers.next()?;
        let count = numbers.next()?;
        Some((inside, count))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn privilege_is_detected_from_id_maps() {
        let full = "         0          0 4294967295\n";
        assert_eq!(Privilege::of(full, full, "allow\n"), Privilege::Machine);
        let partial = "         0 1879048192      65536\n";
        assert_eq!(Privilege::of(partial, partial, "allow\n"), Privilege::Namespace);
        let two = "         0       1000          1\n         1     100000      65536\n";
        assert_eq!(Privilege::of(two, two, "allow\n"), Privilege::Namespace);
        let one = "         0       1000          1\n";
        assert_eq!(Privilege::of(one, one, "deny\n"), Privilege::Alone);
        assert_eq!(Privilege::of(partial, partial, "deny\n"), Privilege::Alone);
    }
}
