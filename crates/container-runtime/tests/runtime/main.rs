//! Integration tests that run real containers, both as the root user and in a user namespace that maps only one user
//! ID.
//!
//! The test binary also serves as the shim: `runtime shim DIR` and `runtime lab-image ..` behave as in swarmlab. The
//! harness runs the cases a second time in namespaces like those of the lab's sandbox. Arguments filter cases by name,
//! as in the standard harness.

#![allow(clippy::unwrap_used, missing_docs)]

mod archives;
mod cases;
mod sandbox;
mod support;

use std::process::ExitCode;

fn main() -> ExitCode {
    let called_as = std::env::args().next().and_then(|arg0| arg0.rsplit('/').next().map(str::to_owned));
    if let Some(name) = called_as.filter(|name| lab_programs::APPLETS.contains(&name.as_str())) {
        return lab_programs::main(std::iter::once(name).chain(std::env::args().skip(1)));
    }
    let mut args = std::env::args().skip(1);
    match args.next().as_deref() {
        Some("shim") => return container_runtime::shim::main(args),
        Some("lab-image") => return lab_programs::main(args),
        Some("sandbox-init") => return sandbox::init(args.collect()),
        _ => {}
    }
    support::run(std::env::args().skip(1).collect())
}
