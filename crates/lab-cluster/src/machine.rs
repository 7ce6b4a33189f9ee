//! Checks whether this machine can run labs, and gives a remedy for everything that is missing.
//!
//! [`probe`] tests each kernel feature by using it. The findings are printed by `swarmlab doctor` and when a cluster
//! fails to boot.

use std::fs;
use std::sync::{Mutex, OnceLock, PoisonError};

use machine_check::{FEATURES, Machine, Platform};
use overlay_network::apply::tap_remedy;
use overlay_network::{ABILITIES, STATISTIC};
use serde::Serialize;

use crate::speed;
use lab_sandbox::{SandboxError, disks, probe, state};

/// The free space that a lab's images and containers need.
const DISK_NEEDED: u64 = 256 << 20;
/// With less free space than this, labs with many nodes may fill the disk.
const DISK_COMFORTABLE: u64 = 1 << 30;

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// A stable identifier, such as `user-namespaces`.
    pub id: &'static str,
    /// Whether labs can run.
    pub severity: Severity,
    /// What the check found.
    pub what: String,
    /// How to fix the problem. Empty if there is nothing to do.
    pub remedy: String,
    /// The part of the remedy that is a shell command with `sudo`, if swarmlab can offer to run it.
    #[serde(skip)]
    pub command: Option<String>,
}

/// How much a finding matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The check passed.
    Ok,
    /// Labs can run, but with limitations.
    Note,
    /// Labs can't run until this is fixed.
    Missing,
}

impl Finding {
    pub(crate) fn ok(id: &'static str, what: impl Into<String>) -> Self {
        Self { id, severity: Severity::Ok, what: what.into(), remedy: String::new(), command: None }
    }

    pub(crate) fn note(id: &'static str, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { id, severity: Severity::Note, what: what.into(), remedy: remedy.into(), command: None }
    }

    pub(crate) fn missing(id: &'static str, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { id, severity: Severity::Missing, what: what.into(), remedy: remedy.into(), command: None }
    }
}

/// Formats the findings that prevent labs from running.
pub fn describe(findings: &[Finding]) -> String {
    let lines: Vec<String> = findings
        .iter()
        .filter(|finding| finding.severity == Severity::Missing)
        .map(|finding| format!("  {}: {}\n    remedy: {}", finding.id, finding.what, finding.remedy))
        .collect();
    lines.join("\n")
}

/// Returns why this process can't limit a lab's resources as grading must, with the remedy, or `None` if it can.
pub fn lacks_limits() -> Option<String> {
    const PURPOSE: &str = "to stop a student's commands from using up this machine's memory or disk space";

    if !state::privileged() {
        return Some(format!("grading needs root privileges {PURPOSE}; run this command with sudo"));
    }
    let remedy = Platform::detect().enable_cgroups();
    (!machine_check::has_writable_cgroups()).then(|| format!("grading needs writable cgroups {PURPOSE}; {remedy}"))
}

/// Runs all checks on this machine, except for the [trial](crate::trial).
pub fn check() -> Vec<Finding> {
    let mut findings = vec![system()];
    findings.extend(kernel_findings(probe::run()));
    findings.push(disk());
    findings.extend(lab_disks());
    findings.extend(image_layers());
    findings.extend(grading_layers());
    findings.extend(programs());
    findings.push(machine_speed());
    if !state::privileged() {
        findings.push(users());
    }
    remember_command(&findings);
    findings
}

/// Returns what keeps this machine from creating a sandbox with containers. It takes a few milliseconds.
pub fn obstacles() -> Vec<Finding> {
    // The online book's kernel is built for labs.
    let mut findings = if crate::IN_PAGE { Vec::new() } else { kernel_findings(probe::run_quickly()) };
    findings.retain(|finding| finding.severity == Severity::Missing);
    remember_command(&findings);
    findings
}

static COMMAND: Mutex<Option<String>> = Mutex::new(None);

fn remember_command(findings: &[Finding]) {
    *COMMAND.lock().unwrap_or_else(PoisonError::into_inner) =
        findings.iter().find_map(|finding| finding.command.clone());
}

/// Returns the first [command](Finding::command) of this process's latest check, once. Checks run deep inside a boot, and only
/// the command line can ask the user.
pub fn take_command() -> Option<String> {
    COMMAND.lock().unwrap_or_else(PoisonError::into_inner).take()
}

fn kernel_findings(probed: Result<Vec<probe::Ability>, SandboxError>) -> Vec<Finding> {
    let remedy = "set SWARMLAB_STATE_DIR to a directory you own on a local disk, such as ~/.swarmlab";
    match probed {
        Ok(abilities) => abilities.iter().map(|(name, result)| feature_finding(name, result)).collect(),
        Err(why) => vec![Finding::missing("state-folder", why.to_string(), remedy)],
    }
}

fn read(path: &str) -> Option<String> {
    fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

fn system() -> Finding {
    let Ok(uname) = nix::sys::utsname::uname() else {
        return Finding::missing("system", "couldn't determine the operating system", "use Linux 5.12 or newer");
    };
    let name = uname.sysname().to_string_lossy();
    let release = uname.release().to_string_lossy();
    if name != "Linux" {
        return Finding::missing(
            "system",
            format!("this machine runs {name} {release}, but nodes and containers need a Linux kernel"),
            "run swarmlab in a Linux virtual machine, such as WSL 2 on Windows or Lima on macOS",
        );
    }

    let mut numbers = release.split(['.', '-']).map(|part| part.parse::<u32>().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    if version >= (5, 12) {
        return Finding::ok("system", format!("Linux {release}"));
    }

    let remedy = if release.contains("Microsoft") {
        "WSL 1 has no Linux kernel: to switch to WSL 2, run `wsl --set-version DISTRIBUTION 2` in Windows"
    } else {
        "install a kernel of version 5.12 or newer"
    };
    Finding::missing("system", format!("Linux {release} is too old"), remedy)
}

/// Converts the probe's result for one kernel feature to a finding.
fn feature_finding(name: &str, result: &Result<(), probe::Refusal>) -> Finding {
    let load = |module: &str, option: &str| Machine::detect().module(module, option).advice;
    let why = match result {
        Ok(()) => return Finding::ok(static_id(name), "works"),
        Err(probe::Refusal(why)) => why,
    };

    let seen = format!("refused: {why}");
    match name {
        _ if FEATURES.contains(&name) => {
            let program = std::env::current_exe().unwrap_or_else(|_| "/path/to/swarmlab".into());
            let remedy = Machine::detect().remedy(name, &program.to_string_lossy());
            Finding {
                command: remedy.command,
                ..Finding::missing(static_id(name), remedy.cause.unwrap_or(seen), remedy.advice)
            }
        }
        "bridge" | "veth" => {
            let remedy = Machine::detect().module(name, &format!("CONFIG_{}", name.to_uppercase()));
            Finding { command: remedy.command, ..Finding::missing(static_id(name), seen, remedy.advice) }
        }

        // The features below are optional, because lab steps that use a single node work without them. If one is
        // missing, report a note rather than an error.
        "vxlan" => Finding::note("vxlan", networks(&seen), load("vxlan", "CONFIG_VXLAN")),
        "nftables" => {
            Finding::note("nftables", networks(&seen), load("nf_tables", "CONFIG_NF_TABLES and CONFIG_NF_TABLES_INET"))
        }
        "nft-nat" => Finding::note("nft-nat", networks(&seen), load("nft_chain_nat", "CONFIG_NFT_NAT")),
        "nft-masquerade" => Finding::note("nft-masquerade", networks(&seen), load("nft_masq", "CONFIG_NFT_MASQ")),
        "nft-numgen" => Finding::note("nft-numgen", "not available, so connections are balanced with xt-statistic", ""),
        "nft-fib" => {
            Finding::note("nft-fib", "not available, so published ports use a list of the node's addresses", "")
        }
        STATISTIC => Finding::note(STATISTIC, networks(&seen), load("nft_numgen", "CONFIG_NFT_NUMGEN")),
        "nft-conntrack" => Finding::note("nft-conntrack", networks(&seen), load("nft_ct", "CONFIG_NFT_CT")),
        "netem" => Finding::note(
            "netem",
            format!("{seen}; without netem, `swarmlab fault delay` delays packets in user space"),
            load("sch_netem", "CONFIG_NET_SCH_NETEM"),
        ),
        // The only remaining feature is `tap`.
        _ => Finding::note(
            "tap",
            format!("{seen}; encrypted networks need a TAP device"),
            Platform::detect().add_tun_device().unwrap_or(tap_remedy(why)),
        ),
    }
}

fn networks(seen: &str) -> String {
    format!("{seen}; overlay networks and published ports need this kernel feature")
}

/// Returns the reason why this kernel doesn't support `feature`, or `None` if it is supported. The kernel is probed
/// only once.
pub fn kernel_lacks(feature: &str) -> Option<String> {
    static ABILITIES: OnceLock<Vec<probe::Ability>> = OnceLock::new();
    // Each inner list is one way to support `feature`, and names all the kernel features that this way requires.
    let alternatives: &[&[&str]] = match feature {
        "delay" => &[&["netem"], &["bridge", "veth"]],
        "encryption" => &[&["vxlan", "tap"]],
        "vip" => &[&["vxlan", "nftables", "nft-nat", STATISTIC, "nft-conntrack"]],
        _ => return None,
    };

    // Don't report a probe that fails to run. In that case the cluster can't boot either, and the boot error reports
    // the problem.
    let abilities = ABILITIES.get_or_init(|| probe::run().unwrap_or_default());
    let is_refused = |name: &str| abilities.iter().any(|(known, result)| known == name && result.is_err());

    let mut missing: Vec<&str> = Vec::new();
    for required in alternatives {
        let first_refused = required.iter().copied().find(|name| is_refused(name));
        missing.extend(first_refused);
    }
    let has_working_alternative = missing.len() < alternatives.len();
    if has_working_alternative {
        return None;
    }
    Some(format!("this kernel has no {}; run `swarmlab doctor` to see how to fix that", missing.join(" and no ")))
}

/// Returns the static identifier for a feature name from the probe.
fn static_id(name: &str) -> &'static str {
    FEATURES.into_iter().chain(ABILITIES).chain([STATISTIC]).find(|known| *known == name).unwrap_or("other")
}

fn disk() -> Finding {
    let remedy = "free some space, or set SWARMLAB_STATE_DIR to a directory you own on a larger disk";
    // Measure where labs keep their disks. The runtime directory is a small tmpfs, and holds little more than sockets.
    let base = match disks::DiskStore::open() {
        Ok(store) => store.path().ancestors().find(|dir| dir.exists()).unwrap_or(store.path()).to_owned(),
        Err(error) => return Finding::missing("disk", error.to_string(), remedy),
    };
    let Ok(stat) = nix::sys::statvfs::statvfs(&base) else {
        return Finding::note("disk", format!("couldn't determine the free space in {}", base.display()), "");
    };

    // Convert to `u64`, because these fields are only 32 bits wide on some platforms.
    #[allow(clippy::useless_conversion)]
    let free = u64::from(stat.blocks_available()) * u64::from(stat.fragment_size());
    let what = format!("{} MiB free at {}", free >> 20, base.display());
    match free {
        _ if free < DISK_NEEDED => Finding::missing("disk", what, remedy),
        _ if free < DISK_COMFORTABLE => Finding::note("disk", what, remedy),
        _ => Finding::ok("disk", what),
    }
}

/// Checks that lab disks are persistent. Returns `None` if there is no state directory, because the `disk` check
/// reports that problem.
fn lab_disks() -> Option<Finding> {
    let store = lab_sandbox::disks::DiskStore::open().ok()?;
    Some(match store.volatile() {
        None if machine_check::is_on_overlay(store.path()) => Finding::note(
            "lab-disks",
            format!(
                "{} is on overlayfs, so a lab's images and containers are in memory until `swarmlab stop`",
                store.path().display()
            ),
            "to save memory, mount a volume there",
        ),
        None => Finding::ok("lab-disks", format!("labs keep their disks in {}", store.path().display())),
        Some(why) => Finding::note(
            "lab-disks",
            format!("labs may lose their disks at logout or reboot, because {why}"),
            "set SWARMLAB_STATE_DIR to a directory you own on a local disk",
        ),
    })
}

/// Checks that overlayfs can mark a directory as replaced, which it does with an extended attribute.
fn image_layers() -> Option<Finding> {
    let store = disks::DiskStore::open().ok()?;
    let dir = store.temporary_path();
    (!disks::has_user_attributes(dir)).then(|| {
        Finding::note(
            "image-layers",
            format!("{} has no extended attributes, so an image or container can't replace a directory", dir.display()),
            "set SWARMLAB_STATE_DIR to a directory on a local disk; a tmpfs needs Linux 6.6 or newer",
        )
    })
}

/// Checks that overlayfs can mark a directory as replaced in a cluster that runs untrusted commands. Its disks are always
/// on a tmpfs, to limit their size.
pub fn grading_layers() -> Option<Finding> {
    let shared_memory = std::path::Path::new("/dev/shm");
    (state::privileged() && shared_memory.is_dir() && !disks::has_user_attributes(shared_memory)).then(|| {
        Finding::note(
            "grading-layers",
            "on this kernel, an answer fails in grading if it deletes a directory of an image and creates it again",
            "grade with Linux 6.6 or newer, or without sudo and with --trusted",
        )
    })
}

/// Checks that the programs in a temporary cluster's images can run.
fn programs() -> Option<Finding> {
    let dir = state::base_dir().ok().filter(|dir| !lab_sandbox::allows_programs(dir))?;
    Some(Finding::note(
        "noexec",
        format!("{} is mounted `noexec`, so only the programs of the built-in images can run", dir.display()),
        "set SWARMLAB_STATE_DIR to a directory you own that allows programs",
    ))
}

fn machine_speed() -> Finding {
    let slowdown = speed::slowdown();
    let remedy = "close other programs, or give a virtual machine more CPUs";
    match slowdown {
        1 => Finding::ok("speed", "fast enough for the labs' timeouts"),
        2..=speed::MAX_STRETCH => {
            Finding::note("speed", format!("slow or busy, so labs wait up to {slowdown} times as long"), "")
        }
        _ => Finding::note("speed", format!("{slowdown} times slower than labs need, so steps may time out"), remedy),
    }
}

/// Returns why containers can't run as users other than root, with the remedy, or `None` if they can.
pub fn lacks_user_ids() -> Option<String> {
    let finding = (!state::privileged()).then(users).filter(|finding| finding.severity != Severity::Ok)?;
    Some(format!(
        "this step needs subordinate user IDs ({}); follow the advice on `user-ids` in `swarmlab doctor`, then stop and \
         start the lab",
        finding.what
    ))
}

fn has_subordinate_ids() -> bool {
    let name = nix::unistd::User::from_uid(nix::unistd::geteuid()).ok().flatten().map(|user| user.name);
    let owners = [name.unwrap_or_default(), nix::unistd::geteuid().to_string()];
    let is_mine = |line: &str| line.split_once(':').is_some_and(|(owner, _)| owners.iter().any(|mine| mine == owner));
    ["/etc/subuid", "/etc/subgid"].iter().all(|file| read(file).is_some_and(|text| text.lines().any(is_mine)))
}

fn is_installed(program: &str) -> bool {
    let dirs = ["/usr/bin", "/bin", "/usr/local/bin", "/run/wrappers/bin"];
    dirs.iter().any(|dir| fs::exists(format!("{dir}/{program}")).unwrap_or(false))
}

fn users() -> Finding {
    let platform = Platform::detect();
    let (missing, remedy) = if !is_installed("newuidmap") || !is_installed("newgidmap") {
        ("newuidmap is not installed", platform.install_uidmap().to_owned())
    } else if !has_subordinate_ids() {
        let taken = ["/etc/subuid", "/etc/subgid"].map(|file| read(file).unwrap_or_default());
        ("no subordinate ID range in /etc/subuid and /etc/subgid", platform.add_id_ranges(&taken.join("\n")))
    } else {
        return Finding::ok("user-ids", "containers can run as non-root users");
    };

    Finding::note(
        "user-ids",
        format!("{missing}: containers have no user but root, so images such as nginx, Redis and PostgreSQL fail"),
        format!("the book's required steps work without it; for other images: {remedy}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_missing_ability_carries_a_remedy() {
        for name in ["user-namespaces", "namespaces", "mount", "overlayfs", "proc", "sysfs", "devpts", "bridge", "veth"]
        {
            let finding = feature_finding(name, &Err(probe::Refusal("EPERM".into())));
            assert_eq!((finding.id, finding.severity), (name, Severity::Missing));
            assert!(!finding.remedy.is_empty(), "{name}");
        }
        let substituted = ["nft-numgen", "nft-fib"];
        let others =
            ABILITIES.into_iter().filter(|name| !["bridge", "veth"].contains(name) && !substituted.contains(name));
        for name in others.chain([STATISTIC]) {
            let finding = feature_finding(name, &Err(probe::Refusal("EPERM".into())));
            assert_eq!((finding.id, finding.severity), (name, Severity::Note), "single-node labs don't need it");
            assert!(finding.remedy.contains("sudo modprobe") && finding.remedy.contains("CONFIG_"), "{name}");
        }
    }

    #[test]
    fn only_what_is_missing_is_described() {
        let text = describe(&[Finding::ok("a", "fine"), Finding::missing("b", "seen", "do")]);
        assert_eq!(text, "  b: seen\n    remedy: do");
    }
}
