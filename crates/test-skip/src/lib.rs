//! The only way for a test to skip: it probes for a named capability, and finds it missing.
//!
//! On a developer's machine, a skip prints a note. CI sets [`ALLOWED`], and then a skip of any other capability fails
//! the test, so a machine that lacks something can't turn tests green.

use std::process::Command;

/// The environment variable that lists, separated by commas, the capabilities that may be missing. If it is unset, all
/// may be.
pub const ALLOWED: &str = "SWARMLAB_ALLOWED_SKIPS";

/// The builds of Docker's CLI that our output is compared with, by version and API version. Messages differ in other
/// versions. conda-forge's 28.3.1, which CI installs, doesn't know its own version.
const DOCKER_CLIS: [&str; 3] = ["28.2.", "28.3.", "unknown-version 1.51"];

/// Reports that the calling test, or a part of it, is skipped because `capability` is missing.
///
/// # Panics
/// If [`ALLOWED`] is set and doesn't list `capability`.
#[track_caller]
pub fn skip(capability: &str) {
    let allowed = std::env::var(ALLOWED).ok();
    assert!(
        may_skip(capability, allowed.as_deref()),
        "this machine lacks `{capability}`, and {ALLOWED} doesn't list it"
    );
    println!("note: skipped because this machine lacks `{capability}`");
}

fn may_skip(capability: &str, allowed: Option<&str>) -> bool {
    allowed.is_none_or(|list| list.split(',').any(|name| name == capability))
}

/// Returns `present`, after [skipping](skip) if it is `false`.
#[track_caller]
fn require(capability: &str, present: bool) -> bool {
    if !present {
        skip(capability);
    }
    present
}

/// Requires the capability `root`: permission to create namespaces and network devices.
#[track_caller]
pub fn require_root() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    require("root", can_administer(&status))
}

fn can_administer(status: &str) -> bool {
    /// `CAP_NET_ADMIN` and `CAP_SYS_ADMIN`.
    const NEEDED: u64 = 1 << 12 | 1 << 21;
    let effective = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    effective.is_some_and(|bits| bits & NEEDED == NEEDED)
}

/// Requires a program on the `PATH`. The capability has the program's name.
#[track_caller]
pub fn require_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    require(name, std::env::split_paths(&path).any(|directory| directory.join(name).is_file()))
}

/// Requires the capability `docker-28`: version 28.2 or 28.3 of Docker's CLI on the `PATH`.
#[track_caller]
pub fn require_docker_cli() -> bool {
    // The client describes itself even though no engine answers.
    let format = "{{.Client.Version}} {{.Client.DefaultAPIVersion}}";
    let version = Command::new("docker").args(["--host", "unix:///dev/null", "version", "--format", format]).output();
    let version = version.map(|output| output.stdout).unwrap_or_default();
    require("docker-28", DOCKER_CLIS.iter().any(|known| version.starts_with(known.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_allows_only_the_capabilities_that_it_names() {
        assert!(may_skip("root", None));
        assert!(may_skip("root", Some("ipv6,root")));
        assert!(!may_skip("root", Some("")));
        assert!(!may_skip("ip", Some("ipv6")));
    }

    #[test]
    fn root_in_a_default_docker_container_does_not_count_as_root() {
        assert!(can_administer("Name:\tx\nCapEff:\t000001ffffffffff\n"));
        assert!(!can_administer("CapEff:\t00000000a80425fb\n"));
        assert!(!can_administer(""));
    }
}
