//! Says what to do about a missing feature of the sandbox, on this particular machine.

use std::collections::BTreeMap;
use std::fs;

use crate::{Kernel, Platform};

/// The options of `docker run` with which a container can run labs.
const CONTAINER_OPTIONS: &str = "--cap-add SYS_ADMIN --cap-add NET_ADMIN --security-opt seccomp=unconfined \
                                 --security-opt apparmor=unconfined --security-opt systempaths=unconfined";

/// The sysctls that forbid user namespaces when they are 0, each with a value that allows them.
const SWITCHES: [(&str, u32); 2] = [("user.max_user_namespaces", 28633), ("kernel.unprivileged_userns_clone", 1)];
const CAPABILITIES: u64 = 1 << 12 | 1 << 21;
const APPARMOR: &str = "kernel.apparmor_restrict_unprivileged_userns";

/// What to do about a missing feature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remedy {
    /// The setting that is to blame, if one is.
    pub cause: Option<String>,
    /// The instructions, which include `command`.
    pub advice: String,
    /// A shell command that applies the remedy with `sudo`, if that is possible from here.
    pub command: Option<String>,
}

impl Remedy {
    fn advice(advice: impl Into<String>) -> Self {
        Self { cause: None, advice: advice.into(), command: None }
    }
}

/// The facts that decide which remedy fits.
#[derive(Debug, Clone)]
pub struct Machine {
    platform: Platform,
    sysctls: BTreeMap<&'static str, String>,
    has_overlayfs: bool,
    /// Whether not even root could get `CAP_NET_ADMIN` and `CAP_SYS_ADMIN` here.
    lacks_capabilities: bool,
}

impl Machine {
    /// Examines this machine.
    pub fn detect() -> Self {
        let read = |name: &'static str| {
            Some((name, fs::read_to_string(format!("/proc/sys/{}", name.replace('.', "/"))).ok()?))
        };
        let sysctls = SWITCHES.iter().map(|(name, _)| *name).chain([APPARMOR]).filter_map(read).collect();
        let has_overlayfs = fs::read_to_string("/proc/filesystems").is_ok_and(|list| list.contains("\toverlay\n"));

        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let bound = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
        let lacks_capabilities = bound.is_some_and(|bits| bits & CAPABILITIES != CAPABILITIES);
        Self { platform: Platform::detect(), sysctls, has_overlayfs, lacks_capabilities }
    }

    /// Returns the remedy for a feature that the kernel module `name` provides, which the kernel option `option` builds.
    pub fn module(&self, name: &str, option: &str) -> Remedy {
        let advice = self.platform.load_module(name, option);
        match self.platform.kernel {
            Kernel::Host if self.lacks_capabilities => {
                Remedy::advice(format!("{}. If that doesn't help: {advice}", self.for_container().advice))
            }
            Kernel::Host => Remedy::advice(advice),
            _ => Remedy { cause: None, advice, command: Some(format!("sudo modprobe {name}")) },
        }
    }

    /// Returns the remedy for one of the [features](crate::FEATURES). `programs` is the path of the program that needs it,
    /// or a directory with a trailing slash for all programs below it.
    pub fn remedy(&self, feature: &str, programs: &str) -> Remedy {
        let in_container = self.platform.kernel == Kernel::Host;
        match feature {
            "overlayfs" if self.has_overlayfs => {
                Remedy::advice("set SWARMLAB_STATE_DIR to a directory on a local disk or tmpfs")
            }
            "overlayfs" => self.module("overlay", "CONFIG_OVERLAY_FS"),
            _ if in_container && self.lacks_capabilities => self.for_container(),
            "proc" | "sysfs" | "devpts" => self.for_policy(),
            _ => self.for_sysctls(programs).unwrap_or_else(|| self.for_policy()),
        }
    }

    fn has(&self, sysctl: &str, value: &str) -> bool {
        self.sysctls.get(sysctl).is_some_and(|found| found.trim() == value)
    }

    /// A container sees its host's sysctls, but can't change them.
    fn for_container(&self) -> Remedy {
        let mut advice = format!("start the container with {CONTAINER_OPTIONS}");
        for (name, value) in SWITCHES.iter().filter(|(name, _)| self.has(name, "0")) {
            advice += &format!("; on its host, run `sudo sysctl -w {name}={value}`");
        }
        if self.has(APPARMOR, "1") {
            advice += &format!("; for users other than root, also run `sudo sysctl -w {APPARMOR}=0` on its host");
        }
        Remedy::advice(advice)
    }

    fn for_sysctls(&self, programs: &str) -> Option<Remedy> {
        if let Some((name, value)) = SWITCHES.iter().find(|(name, _)| self.has(name, "0")) {
            let command = format!("sudo sysctl -w {name}={value}");
            let advice = format!("{command} (to make it permanent, add it to /etc/sysctl.d/90-swarmlab.conf)");
            return Some(Remedy { cause: Some(format!("{name} is 0")), advice, command: Some(command) });
        }

        self.has(APPARMOR, "1").then(|| {
            let command = install_profile(programs);
            let advice = format!(
                "to allow them for all programs, or in a container, run `sudo sysctl -w {APPARMOR}=0` on the machine \
                 itself; for {programs} only: {command}"
            );
            let cause = "AppArmor restricts unprivileged user namespaces (Ubuntu 23.10 and newer)";
            Remedy { cause: Some(cause.into()), advice, command: Some(command) }
        })
    }

    fn for_policy(&self) -> Remedy {
        if self.platform.kernel == Kernel::Host {
            return self.for_container();
        }
        Remedy::advice(
            "a container or a security policy is probably blocking this: run swarmlab outside the container, start the \
             container with --privileged, or run swarmlab as root",
        )
    }
}

/// Returns the command that lets `programs` use user namespaces under AppArmor.
fn install_profile(programs: &str) -> String {
    // Each copy of swarmlab gets a profile of its own, so that allowing one doesn't lock out another.
    let hash = programs.bytes().fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    let name = format!("swarmlab-{hash:08x}");

    // `?` matches any one byte, so a path can't become syntax for the shell or for AppArmor.
    let is_plain = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || "/._- ".contains(c);
    let mut pattern: String = programs.chars().map(|c| if is_plain(c) { c } else { '?' }).collect();
    if pattern.ends_with('/') {
        pattern += "**";
    }

    format!(
        "echo 'abi <abi/4.0>, profile {name} \"{pattern}\" flags=(unconfined) {{ userns, }}' | sudo tee /etc/apparmor.d/{name} \
         && sudo apparmor_parser -r /etc/apparmor.d/{name}"
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::platform::Distribution;

    fn ubuntu(kernel: Kernel) -> Machine {
        let platform = Platform { distribution: Distribution::Ubuntu, kernel };
        Machine {
            platform,
            sysctls: [(APPARMOR, "1\n".to_owned())].into(),
            has_overlayfs: true,
            lacks_capabilities: kernel == Kernel::Host,
        }
    }

    #[test]
    fn a_container_on_ubuntu_needs_options_and_no_profile() {
        for feature in ["user-namespaces", "mount", "proc"] {
            let remedy = ubuntu(Kernel::Host).remedy(feature, "/usr/bin/swarmlab");
            assert!(remedy.advice.contains(CONTAINER_OPTIONS) && remedy.command.is_none(), "{remedy:?}");
        }
    }

    #[test]
    fn a_path_stays_text_in_the_profile() {
        let command = ubuntu(Kernel::Own).remedy("mount", "/home/ada's \"{공부}\" $(x)/target/").command.unwrap();
        assert!(command.contains(r#" "/home/ada?s ??공부?? ??x?/target/**" "#), "{command}");
    }
}
