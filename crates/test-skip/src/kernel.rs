//! Probes the kernel's features by using them, in a child process that belongs to an ordinary user.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::{fs, io};

use netlink::filter::{self, Expression, Hook};
use netlink::{Attributes, Family, Socket, route};
use nix::fcntl::{OFlag, open};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, SFlag, mknod};

const TUN: &str = "/dev/net/tun";
const CARGO_LOCKS: [&str; 2] = [".cargo-lock", ".cargo-build-lock"];
const NOBODY: u32 = 65534;
const NONE: Option<&str> = None;

/// Returns the first feature of a sandbox that an ordinary user can't have, by `swarmlab doctor`'s own probe.
pub(crate) fn missing_feature() -> Option<&'static str> {
    machine_check::FEATURES.into_iter().find(|feature| !has(feature))
}

/// Returns whether an ordinary user can have a feature of a sandbox, or `vxlan` or `nftables` inside one.
pub(crate) fn has(feature: &str) -> bool {
    static FINDINGS: OnceLock<String> = OnceLock::new();
    let findings = FINDINGS.get_or_init(|| {
        let output = as_ordinary_user(|| {
            if machine_check::probe(None, false) {
                machine_check::report("vxlan", create_vxlan());
                machine_check::report("nftables", create_nat_rule());
            }
            // SAFETY: The probe has left this child in no state to run a program.
            unsafe { nix::libc::_exit(0) }
        });
        String::from_utf8(output.map(|output| output.stdout).unwrap_or_default()).unwrap_or_default()
    });
    machine_check::parse(findings).any(|line| line == (feature, None))
}

fn create_vxlan() -> Result<(), netlink::Error> {
    let vxlan = route::Vxlan { id: 4097, port: 4789, ..route::Vxlan::default() };
    Socket::open(Family::Route)?.execute(&route::create_vxlan("probe", Attributes::new(), &vxlan))
}

fn create_nat_rule() -> Result<(), netlink::Error> {
    let hook = Hook { kind: "nat".into(), point: nix::libc::NF_INET_POST_ROUTING.cast_unsigned(), priority: 100 };
    let state = Expression::Connection { key: nix::libc::NFT_CT_STATE.cast_unsigned(), to: 0 };
    Socket::open(Family::Netfilter)?.change_filter(&[
        filter::create_table("probe", ""),
        filter::create_chain("probe", "probe", Some(&hook)),
        filter::add_rule("probe", "probe", &[state, Expression::Masquerade]),
    ])
}

/// Says how to get the [missing feature](missing_feature) for all test programs.
pub(crate) fn sandbox_remedy() -> String {
    let program = std::env::current_exe().unwrap_or_default();
    let programs = format!("{}/", test_programs_dir(&program).display());
    let feature = missing_feature().unwrap_or("namespaces");

    let remedy = machine_check::Machine::detect().remedy(feature, &programs);
    format!("{}; {}", remedy.cause.unwrap_or_else(|| format!("this machine refuses `{feature}`")), remedy.advice)
}

/// Returns the directory below which Cargo keeps `program` and the other test programs.
///
/// That is `deps` in the profile's directory, or from Cargo 1.100 `build`, with a subdirectory for each program. Cargo's lock
/// file marks the profile's directory in both layouts.
fn test_programs_dir(program: &Path) -> &Path {
    let is_profile_dir = |dir: &Path| CARGO_LOCKS.iter().any(|lock| dir.join(lock).exists());
    let found = program.ancestors().skip(1).find(|dir| dir.parent().is_some_and(is_profile_dir));
    found.or(program.parent()).unwrap_or(program)
}

/// Returns whether an ordinary user can open the TUN device, after trying to arrange that for the calling thread.
pub(crate) fn provide_tun() -> bool {
    ordinary_user_can(open_tun) || (create_private_tun().is_ok() && ordinary_user_can(open_tun))
}

fn open_tun() -> nix::Result<()> {
    open(TUN, OFlag::O_RDWR, Mode::empty()).map(drop)
}

/// Moves the calling thread to a mount namespace in which everyone may open the device. Only root can do that.
fn create_private_tun() -> io::Result<()> {
    let device = fs::metadata(TUN)?.rdev();

    cover("/dev/net", "mode=755")?;

    mknod(TUN, SFlag::S_IFCHR, Mode::empty(), device)?;
    fs::set_permissions(TUN, fs::Permissions::from_mode(0o666))
}

/// Mounts a tmpfs for the calling thread, and the threads and processes that it starts.
pub(crate) fn cover(dir: &str, options: &str) -> nix::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    mount(Some("tmpfs"), dir, Some("tmpfs"), MsFlags::empty(), Some(options))
}

fn ordinary_user_can(attempt: fn() -> nix::Result<()>) -> bool {
    as_ordinary_user(attempt).is_ok_and(|output| output.status.success())
}

fn as_ordinary_user(attempt: fn() -> nix::Result<()>) -> io::Result<std::process::Output> {
    let mut child = Command::new("/bin/sh");
    child.args(["-c", ":"]).current_dir("/");
    if nix::unistd::geteuid().is_root() {
        child.uid(NOBODY).gid(NOBODY);
    }

    // SAFETY: The attempts in this file only make system calls and allocate, and the C library's `fork` leaves its allocator
    // usable.
    unsafe { child.pre_exec(move || Ok(attempt()?)) };
    child.output()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_covers_the_test_programs_in_both_of_cargos_layouts() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let profile = root.path().join("build/target/debug");
        fs::create_dir_all(&profile)?;
        fs::write(profile.join(".cargo-lock"), "")?;

        assert_eq!(test_programs_dir(&profile.join("deps/e2e-01ab")), profile.join("deps"));
        assert_eq!(test_programs_dir(&profile.join("build/swarmlab/01ab/out/e2e-01ab")), profile.join("build"));
        assert_eq!(test_programs_dir(&root.path().join("copied/e2e")), root.path().join("copied"));
        Ok(())
    }
}
