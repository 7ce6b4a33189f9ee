//! What a test may need from the machine, how to probe for it, and how to get it.

use std::process::Command;

/// The builds of Docker's CLI that our output is compared with, by version and API version. Messages differ in other
/// versions. conda-forge's 28.3.1, which CI installs, doesn't know its own version.
const DOCKER_CLIS: [&str; 3] = ["28.2.", "28.3.", "unknown-version 1.51"];

/// Something that a test needs and a machine may lack.
///
/// Root runs most tests as an ordinary user too, so the kernel's features are probed as an ordinary user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Capability<'a> {
    /// Permission to create a user namespace, and the other namespaces and mounts inside it. Every swarm has an ingress network,
    /// so requiring this also requires [`Self::Vxlan`] and [`Self::Nftables`].
    Namespaces,
    /// A kernel with VXLAN devices.
    Vxlan,
    /// A kernel with nftables, including NAT and connection tracking.
    Nftables,
    /// Permission to create namespaces and network devices without a user namespace.
    Root,
    /// Permission to open `/dev/net/tun`. If only root has it, root gives the calling thread a device of its own, which
    /// the threads and processes that it starts afterwards inherit.
    Tun,
    /// Version 28.2 or 28.3 of Docker's CLI on the `PATH`.
    DockerCli,
    /// A program on the `PATH`, in a version that the tests were written for.
    Program(&'a str),
    /// Writable cgroups, if root runs the tests.
    Cgroups,
    /// A `/tmp` that isn't on overlayfs, so that containers' layers are stored there.
    LocalDisk,
    /// Permission to attach files to loop devices.
    LoopDevices,
    /// Permission to enter other users' processes (`CAP_SYS_PTRACE`).
    Ptrace,
    /// Time for a test that takes a minute or more, or that hosts a class. `SWARMLAB_LONG_TESTS=1` grants it.
    Time,
}

impl<'a> Capability<'a> {
    pub(crate) fn name(self) -> &'a str {
        match self {
            Self::Namespaces => "namespaces",
            Self::Vxlan => "vxlan",
            Self::Nftables => "nftables",
            Self::Root => "root",
            Self::Tun => "tun",
            Self::Cgroups => "cgroups",
            Self::LocalDisk => "local-disk",
            Self::LoopDevices => "loop-devices",
            Self::Ptrace => "ptrace",
            Self::Time => "time",
            Self::DockerCli => "docker-28",
            Self::Program(name) => name,
        }
    }

    /// Returns everything that requiring this capability tests, in order. Without namespaces, fixing anything else wouldn't help,
    /// so they come first.
    pub(crate) fn with_prerequisites(self) -> Vec<Self> {
        let sandbox = [Self::Namespaces, Self::Vxlan, Self::Nftables];
        match self {
            Self::Namespaces => sandbox.into(),
            Self::Root | Self::Tun => sandbox.into_iter().chain([self]).collect(),
            _ => vec![self],
        }
    }

    /// Returns whether the calling test can use the capability. Unlike [`require`](crate::require), it reports nothing.
    pub fn probe(self) -> bool {
        match self {
            #[cfg(target_os = "linux")]
            Self::Namespaces => crate::kernel::missing_feature().is_none(),
            #[cfg(target_os = "linux")]
            Self::Vxlan | Self::Nftables => crate::kernel::has(self.name()),
            #[cfg(target_os = "linux")]
            Self::Tun => crate::kernel::provide_tun(),
            #[cfg(target_os = "linux")]
            Self::Cgroups => !Self::Root.probe() || machine_check::has_writable_cgroups(),
            #[cfg(target_os = "linux")]
            Self::LocalDisk => !machine_check::is_on_overlay("/tmp".as_ref()),
            #[cfg(not(target_os = "linux"))]
            Self::Namespaces | Self::Vxlan | Self::Nftables | Self::Tun | Self::Cgroups | Self::LocalDisk => false,
            Self::LoopDevices => std::fs::File::open("/dev/loop-control").is_ok(),
            Self::Ptrace => has_capabilities(&own_status(), 1 << 19),
            Self::Time => std::env::var_os("SWARMLAB_LONG_TESTS").is_some_and(|value| value == "1"),
            Self::Root => can_administer(&own_status()),
            Self::DockerCli => has_docker_cli(),
            Self::Program(name) => crate::programs::is_usable(name),
        }
    }
}

/// Says how to get the capability with this name.
pub(crate) fn remedy(name: &str) -> String {
    let remedy = match name {
        #[cfg(target_os = "linux")]
        "namespaces" => return crate::kernel::sandbox_remedy(),
        #[cfg(target_os = "linux")]
        "vxlan" => return machine_check::Machine::detect().module("vxlan", "CONFIG_VXLAN").advice,
        #[cfg(target_os = "linux")]
        "nftables" => {
            let options = "CONFIG_NF_TABLES_INET, CONFIG_NFT_NAT, CONFIG_NFT_MASQ and CONFIG_NFT_CT";
            return machine_check::Machine::detect().module("nf_tables", options).advice;
        }
        "root" => "run the tests as root",
        #[cfg(target_os = "linux")]
        "tun" => machine_check::Platform::detect()
            .add_tun_device()
            .unwrap_or("run `sudo modprobe tun && sudo chmod 666 /dev/net/tun`"),
        #[cfg(target_os = "linux")]
        "cgroups" => machine_check::Platform::detect().enable_cgroups(),
        "local-disk" => "start the container with --volume /tmp",
        "loop-devices" => "run `sudo modprobe loop`, or start the container with --privileged",
        "ptrace" => "start the container with --cap-add SYS_PTRACE",
        "time" => "set SWARMLAB_LONG_TESTS=1, which adds a few minutes",
        "ipv6" => "enable IPv6 in the kernel",
        "web-libraries" => "build with network access, or set SWARMLAB_WEB_LIBRARIES as the build's warning describes",
        "axe-core" => "run `npm ci --prefix .ci`",
        "docker-28" => "put version 28.2 or 28.3 of Docker's CLI on the PATH",
        program => return crate::programs::remedy(program),
    };
    remedy.to_owned()
}

fn can_administer(status: &str) -> bool {
    /// `CAP_NET_ADMIN` and `CAP_SYS_ADMIN`.
    const NEEDED: u64 = 1 << 12 | 1 << 21;
    has_capabilities(status, NEEDED)
}

fn own_status() -> String {
    std::fs::read_to_string("/proc/self/status").unwrap_or_default()
}

fn has_capabilities(status: &str, needed: u64) -> bool {
    let effective = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    effective.is_some_and(|bits| bits & needed == needed)
}

fn has_docker_cli() -> bool {
    // The client describes itself even though no engine answers.
    let format = "{{.Client.Version}} {{.Client.DefaultAPIVersion}}";
    let version = Command::new("docker").args(["--host", "unix:///dev/null", "version", "--format", format]).output();
    let version = version.map(|output| output.stdout).unwrap_or_default();
    DOCKER_CLIS.iter().any(|known| version.starts_with(known.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_in_a_default_docker_container_does_not_count_as_root() {
        assert!(can_administer("Name:\tx\nCapEff:\t000001ffffffffff\n"));
        assert!(!can_administer("CapEff:\t00000000a80425fb\n"));
        assert!(!can_administer(""));
    }
}
