//! Identifies the distribution and what it runs in, so that a remedy can be one that works here.

use std::fs;

/// A family of distributions that share a package manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Distribution {
    Debian,
    Ubuntu,
    Fedora,
    Suse,
    Arch,
    Alpine,
    NixOs,
    Unknown,
}

/// The owner of the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kernel {
    /// The distribution, so its packages provide modules.
    Own,
    /// Windows, which updates the kernel together with WSL.
    Wsl,
    /// The machine that runs the container in which swarmlab runs.
    Host,
}

/// The system that swarmlab runs on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Platform {
    pub(crate) distribution: Distribution,
    /// Who provides the kernel and its settings.
    pub kernel: Kernel,
}

impl Distribution {
    /// Reads the `ID` and `ID_LIKE` lines of os-release(5).
    fn of(os_release: &str) -> Self {
        let ids = |key: &str| os_release.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
        let mut words = [ids("ID="), ids("ID_LIKE=")].into_iter().flat_map(|ids| ids.split([' ', '"', '\'']));
        words.find_map(Self::from_id).unwrap_or(Self::Unknown)
    }

    fn from_id(id: &str) -> Option<Self> {
        match id {
            "debian" => Some(Self::Debian),
            "ubuntu" => Some(Self::Ubuntu),
            "fedora" | "rhel" => Some(Self::Fedora),
            "suse" | "opensuse" => Some(Self::Suse),
            "arch" => Some(Self::Arch),
            "alpine" => Some(Self::Alpine),
            "nixos" => Some(Self::NixOs),
            _ => None,
        }
    }
}

impl Platform {
    /// Examines this machine.
    pub fn detect() -> Self {
        let os_release = fs::read_to_string("/etc/os-release").or_else(|_| fs::read_to_string("/usr/lib/os-release"));
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let kernel = if ["/.dockerenv", "/run/.containerenv"].iter().any(|file| fs::exists(file).unwrap_or(false))
            || std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        {
            Kernel::Host
        } else if release.to_lowercase().contains("microsoft") {
            Kernel::Wsl
        } else {
            Kernel::Own
        };
        Self { distribution: Distribution::of(&os_release.unwrap_or_default()), kernel }
    }

    /// Says how to get a kernel module, which is built by the kernel option `option`.
    pub fn load_module(self, module: &str, option: &str) -> String {
        let otherwise = match (self.kernel, self.distribution) {
            (Kernel::Host, _) => {
                return format!("outside this container, run `sudo modprobe {module}` (the kernel needs {option})");
            }
            (Kernel::Wsl, _) => "run `wsl --update` in Windows, or ",
            (_, Distribution::Ubuntu) => "run `sudo apt-get install linux-modules-extra-$(uname -r)`, or ",
            (_, Distribution::Fedora) => "run `sudo dnf install kernel-modules-extra-$(uname -r)`, or ",
            (_, Distribution::Arch) => "reboot into the kernel that is installed, or ",
            _ => "",
        };
        format!("sudo modprobe {module}; if that fails, {otherwise}use a kernel built with {option}")
    }

    /// Says how root can get writable cgroups.
    pub fn enable_cgroups(self) -> &'static str {
        match self.kernel {
            Kernel::Host => {
                "run `findmnt -nlt cgroup,cgroup2 -o TARGET | xargs -n 1 mount -o remount,bind,rw`, or start the container \
                 with --privileged"
            }
            _ => "mount cgroup2 writable at /sys/fs/cgroup, and boot with cgroup_enable=memory",
        }
    }

    /// Says how to get `/dev/net/tun`, if this is a container without it.
    pub fn add_tun_device(self) -> Option<&'static str> {
        let remedy = "start the container with --device /dev/net/tun; if its host lacks that, run `sudo modprobe tun` there \
                      (the kernel needs CONFIG_TUN)";
        (self.kernel == Kernel::Host && !fs::exists("/dev/net/tun").unwrap_or(false)).then_some(remedy)
    }

    /// Says how to get `newuidmap` and `newgidmap`.
    pub fn install_uidmap(self) -> &'static str {
        match self.distribution {
            Distribution::Debian | Distribution::Ubuntu => "sudo apt-get install uidmap",
            Distribution::Fedora => "sudo dnf install shadow-utils",
            Distribution::Suse => "sudo zypper install shadow",
            Distribution::Arch => "sudo pacman -S shadow",
            Distribution::Alpine => "sudo apk add shadow-subids",
            Distribution::NixOs | Distribution::Unknown => "install the package that has newuidmap and newgidmap",
        }
    }

    /// Says how to give the user subordinate IDs. `taken` has the lines of `/etc/subuid` and `/etc/subgid`, because users who
    /// share a range can read each other's containers.
    pub fn add_id_ranges(self, taken: &str) -> String {
        let first = taken.lines().filter_map(end_of_range).fold(100_000, u64::max);
        let range = format!("{first}-{}", first + 65_535);
        match self.distribution {
            Distribution::NixOs => "set `users.users.NAME.autoSubUidGidRange = true` in configuration.nix".into(),
            _ => format!("sudo usermod --add-subuids {range} --add-subgids {range} $USER"),
        }
    }
}

/// Returns the first ID after a range that is written as `USER:FIRST:COUNT`.
fn end_of_range(line: &str) -> Option<u64> {
    line.split(':').skip(1).map(|field| field.trim().parse::<u32>().ok().map(u64::from)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_id_range_belongs_to_nobody_else() {
        let platform = Platform { distribution: Distribution::Debian, kernel: Kernel::Own };
        assert!(platform.add_id_ranges("").contains("--add-subuids 100000-165535 "));
        assert!(
            platform.add_id_ranges("bob:165536:65536\n\nada:100000:65536").contains("--add-subuids 231072-296607 ")
        );
    }

    #[test]
    fn a_derivative_gets_the_remedies_of_its_closest_ancestor() {
        for (os_release, command) in [
            ("NAME=Mint\nID=linuxmint\nID_LIKE=\"ubuntu debian\"\n", "apt-get"),
            ("VERSION_ID=9\nID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\n", "dnf"),
            ("ID=\"opensuse-tumbleweed\"\nID_LIKE=\"opensuse suse\"\n", "zypper"),
            ("ID=manjaro\nID_LIKE=arch\n", "pacman"),
            ("", "the package that has"),
        ] {
            let platform = Platform { distribution: Distribution::of(os_release), kernel: Kernel::Own };
            assert!(platform.install_uidmap().contains(command), "{os_release}");
        }
    }

    #[test]
    fn a_module_is_requested_from_whoever_owns_the_kernel() {
        let remedy =
            |kernel| Platform { distribution: Distribution::Ubuntu, kernel }.load_module("vxlan", "CONFIG_VXLAN");
        assert!(remedy(Kernel::Own).contains("linux-modules-extra"));
        assert!(remedy(Kernel::Wsl).contains("wsl --update") && !remedy(Kernel::Wsl).contains("apt-get"));
        assert!(remedy(Kernel::Host).starts_with("outside this container"));
    }
}
