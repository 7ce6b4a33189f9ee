//! swarmlab: the lab runner, the node daemon and a Docker-compatible CLI in one binary.
//!
//! This crate is a library so that Cargo can start compiling it while its dependencies are still being compiled.
//!
//! [`main`] only selects a mode, based on how the binary was invoked. Some modes are hidden: they are internal
//! subcommands that swarmlab runs as child processes. Two of these (`shim` and `sandbox-init`) fork and enter
//! namespaces, which requires a single-threaded process. Hidden modes are therefore dispatched before any thread,
//! runtime or argument parser exists.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

#[macro_use]
extern crate lab_runner;

// The binary uses it, but has no tests of its own.
#[cfg(test)]
mod allocator;
mod commands;

/// The book and the labs, embedded by `build.rs`.
mod book {
    include!(concat!(env!("OUT_DIR"), "/embedded.rs"));
}

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use lab_cluster::{IN_PAGE, copy, editor, engine, forward, home, netview, probe, stand_ins};
use lab_learner::active_lab::last_change;
use lab_learner::{daemon, hosted, journal};
use lab_runner::{executor, preprocessor};
use lab_sandbox::embedded::{self, Archive};

// For the test that tries every path argument.
#[doc(hidden)]
pub use commands::parser;

/// Runs the mode that the program name or the first argument selects.
pub fn main() -> ExitCode {
    embedded::register(Archive { index: book::FILES, bytes: &book::BYTES, magic: &book::MARK });
    let args: Vec<OsString> = std::env::args_os().collect();
    let called_as = args.first().and_then(|arg0| Path::new(arg0).file_name()).and_then(|name| name.to_str());
    let mode = args.get(1).and_then(|arg| arg.to_str());
    let rest = args.get(2..).unwrap_or_default();

    match (called_as, mode) {
        // This arm comes first, so that `docker probe` is treated as an unknown `docker` command and not as swarmlab's
        // internal `probe` subcommand.
        (Some("docker"), _) => docker_cli::main_observed(args.into_iter().skip(1), last_change::note),
        (Some("docker-compose"), _) => docker_cli::main(["compose".into()].into_iter().chain(args.into_iter().skip(1))),
        (Some(name), _) if lab_programs::APPLETS.contains(&name) => {
            let rest = strings(args.get(1..).unwrap_or_default());
            lab_programs::main(std::iter::once(name.to_owned()).chain(rest))
        }
        (Some(name), _) if stand_ins::NAMES.contains(&name) => stand_ins::main(name, &args[1..]),
        (Some("dockerd"), _) => node_daemon::dockerd(strings(&args[1..])),
        (Some(editor::NAME), _) => editor::main(&strings(args.get(1..).unwrap_or_default()).collect::<Vec<_>>()),
        (Some("netview"), _) => netview::main(args),

        // Under its own name, the first argument selects the mode.
        (_, Some("docker")) => docker_cli::main(args.into_iter().skip(2)),
        (_, Some("attendant")) => daemon::main(rest),
        (_, Some(hosted::MODE)) if !IN_PAGE => match rest {
            [exercise, node] => lab_web::seat::visit(exercise, node),
            _ => lab_web::seat::main(),
        },
        (_, Some(hosted::prompt::MODE)) if !IN_PAGE => hosted::prompt::main(),
        (_, Some(lab_cluster::background::SUPERVISOR)) => lab_cluster::background::supervise(rest),
        (_, Some("forwarder")) => forward::main(rest),
        (_, Some(lab_images::gateway::MODE)) => lab_images::gateway::main(rest),
        (_, Some(lab_images::helper::MODE)) => lab_images::helper::main(rest),
        (_, Some("sandbox-init")) => lab_sandbox::guard::main(rest),
        #[cfg(feature = "docker")]
        (_, Some(engine::docker::MODE)) => engine::docker::containers::main(rest),
        (_, Some(lab_sandbox::container_disks::ERASE_MODE)) => engine::docker::erase_main(rest),
        (_, Some("node-daemon")) => node_daemon::main(strings(rest)),
        (_, Some(engine::start_dockerd::MODE)) => engine::start_dockerd::main(rest),
        (_, Some("shim")) => container_runtime::shim::main(strings(rest)),
        (_, Some("lab-image")) => lab_programs::main(strings(rest)),
        (Some("mdbook-swarmlab"), _) if !IN_PAGE => preprocessor::main(args.get(1..).unwrap_or_default()),
        (_, Some("preprocessor")) if !IN_PAGE => preprocessor::main(rest),
        (_, Some(copy::MODE)) => copy::main(rest, journal::record_copies),
        (_, Some(home::MODE)) => home::main(rest, journal::record_copies),
        (_, Some("probe")) => match &strings(rest).collect::<Vec<_>>()[..] {
            [kind, file, stack] if kind == "stack" => docker_cli::print_stack_drift(file, stack),
            _ => probe::main(rest),
        },
        (_, Some(executor::answer_shell::MODE)) => executor::answer_shell::main(rest),
        (_, Some(journal::MODE)) => journal::main(rest),
        (_, Some(lab_learner::text_file::MODE)) => lab_learner::text_file::main(),
        _ => commands::main(args),
    }
}

/// Converts the arguments of an internal subcommand to strings. swarmlab only passes UTF-8 to its own processes.
fn strings(args: &[OsString]) -> impl Iterator<Item = String> + '_ {
    args.iter().map(|arg| arg.to_string_lossy().into_owned())
}
