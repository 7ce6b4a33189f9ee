//! The programs in the built-in lab images: web server, tea shop, load balancer, monitor, registry, redeploy, console,
//! init and network commands.
//!
//! They are all part of the swarmlab binary. A lab runs dozens of them, so they use little memory and no async runtime.
//!
//! The images themselves, with their names, files and configuration, are defined in the `builtin` module of
//! `container-runtime`.

mod addresses;
mod applets;
mod board;
mod compat;
mod connections;
mod console;
mod deadline;
mod docker;
mod fetch;
mod http;
mod init;
mod installed;
mod monitor;
mod proxy;
mod redeploy;
mod registry;
mod resolve;
mod server;
mod shop;
mod web;

use std::io;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ring::rand::{SecureRandom, SystemRandom};

pub use applets::{APPLETS, DIR as APPLETS_DIR, applet_supports};
pub use board::Board;
pub use console::Console;
pub use docker::Docker;
pub use installed::exec_installed;
pub use monitor::trial::{TrialError, try_query, try_rules};

/// A JavaScript module for creating DOM elements, shared by all of swarmlab's web pages.
pub const ELEMENTS: &str = include_str!("elements.js");

/// Returns 32 cryptographically random hexadecimal digits.
fn random_name() -> io::Result<String> {
    let mut bytes = [0; 16];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| io::Error::other("the system's random number generator failed"))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// Returns an environment variable, unless it is empty.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Locks a mutex and ignores poisoning, because every update is a single step and can't leave the data inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Converts a program's result to its exit code, and prints any error.
fn exit_code(program: &str, result: Result<(), impl std::error::Error>) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("{program}: {error}");
    ExitCode::FAILURE
}

/// Runs the program named by the first argument. This is the entry point of `swarmlab lab-image PROGRAM ...`, and of
/// the binary when it is invoked as one of the [`APPLETS`].
pub fn main(args: impl IntoIterator<Item = String>) -> ExitCode {
    let mut args = args.into_iter();
    let program = args.next();
    match program.as_deref() {
        Some("web") => web::main(args.collect()),
        Some("probe") => web::probe(args.collect()),
        Some("storefront") => shop::storefront::main(&Vec::from_iter(args)),
        Some("orders") => shop::orders::main(),
        Some("customers") => shop::customers::main(),
        Some("proxy") => proxy::main(args.collect()),
        Some("monitor") => monitor::main(args.collect()),
        Some("redeploy") => redeploy::main(args.collect()),
        Some("registry") => registry::main(args.collect()),
        Some("console") => console::main(args.collect()),
        Some("init") => init::main(args.collect()),
        other => other.and_then(|name| applets::main(name, args.collect())).unwrap_or_else(|| {
            let names = APPLETS.join(", ");
            eprintln!("swarmlab lab-image: unknown program {other:?}; expected one of web, probe, storefront, orders, customers, proxy, monitor, registry, redeploy, console, init, {names}");
            ExitCode::from(2)
        }),
    }
}
