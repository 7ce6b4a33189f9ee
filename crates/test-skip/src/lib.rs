//! The only way for a test to skip: it probes for a named capability, and finds it missing.
//!
//! A skip prints a line such as `SKIPPED swarm::a_test: needs git`, which the test harness doesn't capture. The first skip
//! for each capability adds the remedy. CI reads these lines on an unprepared machine, and runs those tests again on a
//! prepared one. There it sets [`ALLOWED`], so a machine that lacks something can't turn tests green.

mod capability;
#[cfg(target_os = "linux")]
mod kernel;
mod programs;

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::{Mutex, PoisonError};

pub use capability::Capability;

/// The environment variable that lists, separated by commas, the capabilities that may be missing. If it is unset, all
/// may be.
pub const ALLOWED: &str = "SWARMLAB_ALLOWED_SKIPS";

/// The words before and after a test's name in the line that reports a skip.
const SKIPPED: &str = "SKIPPED ";
const NEEDS: &str = ": needs ";

/// Returns from the calling test if a [`Capability`] is missing, as in `needs!(Namespaces, Program("git"))`.
#[macro_export]
macro_rules! needs {
    ($($name:ident $(($argument:expr))?),+) => {
        if !($($crate::require($crate::Capability::$name $(($argument))?))&&+) {
            return;
        }
    };
}

/// Returns whether this machine has `capability`, after [skipping](skip) if it doesn't.
#[track_caller]
pub fn require(capability: Capability<'_>) -> bool {
    let missing = capability.with_prerequisites().into_iter().find(|needed| !needed.probe());
    if let Some(missing) = missing {
        skip(missing.name());
    }
    missing.is_none()
}

/// Reports that the calling test, or a part of it, is skipped because `capability` is missing.
///
/// # Panics
/// If [`ALLOWED`] is set and doesn't list `capability`.
#[track_caller]
pub fn skip(capability: &str) {
    static EXPLAINED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

    let allowed = std::env::var(ALLOWED).ok();
    assert!(
        may_skip(capability, allowed.as_deref()),
        "this machine lacks `{capability}`, and {ALLOWED} doesn't list it"
    );

    let mut note = format!("{SKIPPED}{}{NEEDS}{capability}\n", test_name());
    if EXPLAINED.lock().unwrap_or_else(PoisonError::into_inner).insert(capability.to_owned()) {
        note += &format!("  remedy: {}\n", capability::remedy(capability));
    }
    // The harness captures `eprintln!`, but not the stream itself.
    let _ = std::io::stderr().write_all(note.as_bytes());
}

fn may_skip(capability: &str, allowed: Option<&str>) -> bool {
    allowed.is_none_or(|list| list.split(',').any(|name| name == capability))
}

/// Reports the skips in a child process's standard error as the calling test's own.
#[track_caller]
pub fn forward(stderr: &str) {
    for (_, capability) in stderr.lines().filter_map(|line| line.strip_prefix(SKIPPED)?.split_once(NEEDS)) {
        skip(capability);
    }
}

/// Returns the name that selects the calling test. The standard harness gives that name to the test's thread. A program
/// without the harness is one test, named after the program.
fn test_name() -> String {
    if let Some(name) = std::thread::current().name().filter(|name| *name != "main") {
        return name.to_owned();
    }

    let program = std::env::current_exe().unwrap_or_default();
    let file_name = program.file_name().unwrap_or_default().to_string_lossy();
    file_name.split('-').next().unwrap_or_default().to_owned()
}

/// Returns whether the command line selects a test program that has no harness. It also answers `--list`.
pub fn is_selected() -> bool {
    let name = test_name();
    let args: Vec<String> = std::env::args().skip(1).collect();
    if !selects(&args, &name) {
        return false;
    }

    if args.iter().any(|arg| arg == "--list") {
        println!("{name}: test");
        return false;
    }
    println!("test {name} ...");
    true
}

/// Applies the standard harness's filters to a test that isn't ignored.
fn selects(args: &[String], name: &str) -> bool {
    let is_exact = args.iter().any(|arg| arg == "--exact");
    let matches = |filter: &String| if is_exact { name == filter } else { name.contains(filter.as_str()) };

    let mut filters = Vec::new();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--ignored" => return false,
            "--skip" | "--test-threads" | "--color" | "--format" | "--logfile" | "-Z" => {
                let value = args.next();
                if arg == "--skip" && value.is_some_and(matches) {
                    return false;
                }
            }
            flag if flag.starts_with('-') => {}
            _ => filters.push(arg),
        }
    }
    filters.is_empty() || filters.into_iter().any(matches)
}

/// Returns a temporary directory that can hold containers' layers, or `None` after a [`skip`]. If the usual one is on
/// overlayfs, root gives the calling thread one in memory.
#[cfg(target_os = "linux")]
#[track_caller]
pub fn dir_for_layers() -> Option<std::path::PathBuf> {
    let usual = std::env::temp_dir();
    if !machine_check::is_on_overlay(&usual) {
        return Some(usual);
    }
    if kernel::cover("/dev/shm", "mode=1777").is_err() {
        skip(Capability::LocalDisk.name());
        return None;
    }
    Some("/dev/shm".into())
}

/// Requires [`Capability::Root`].
#[track_caller]
pub fn require_root() -> bool {
    require(Capability::Root)
}

/// Requires a [`Capability::Program`].
#[track_caller]
pub fn require_program(name: &str) -> bool {
    require(Capability::Program(name))
}

/// Requires [`Capability::DockerCli`].
#[track_caller]
pub fn require_docker_cli() -> bool {
    require(Capability::DockerCli)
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
    fn a_program_without_the_harness_obeys_its_filters() {
        let selected = |line: &str| selects(&line.split_whitespace().map(String::from).collect::<Vec<_>>(), "official");
        for line in ["", "offi", "--exact other official", "--test-threads 2", "--skip other"] {
            assert!(selected(line), "{line}");
        }
        for line in ["other", "--exact offi", "--ignored", "--skip offi"] {
            assert!(!selected(line), "{line}");
        }
    }

    #[test]
    fn skips_are_visible_through_the_harness_with_one_remedy() -> std::io::Result<()> {
        if std::env::var_os("TEST_SKIP_CHILD").is_some() {
            require_program("nonesuch");
            forward("other output\nSKIPPED inner: needs nonesuch\n");
            return Ok(());
        }

        let name = "tests::skips_are_visible_through_the_harness_with_one_remedy";
        let mut child = std::process::Command::new(std::env::current_exe()?);
        let output = child.args([name, "--test-threads=1"]).env("TEST_SKIP_CHILD", "1").env_remove(ALLOWED).output()?;

        let line = format!("SKIPPED {name}: needs nonesuch\n");
        let expected = format!("{line}  remedy: install `nonesuch`, and put it on the PATH\n{line}");
        assert_eq!(String::from_utf8_lossy(&output.stderr), expected);
        Ok(())
    }
}
