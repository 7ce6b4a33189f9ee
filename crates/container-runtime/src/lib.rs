//! A container runtime and image store for one machine, with or without root. `container-engine` is built on it.
//!
//! # Call order
//!
//! 1. [`Runtime::create`] writes the container's record. The image must exist. Nothing runs yet.
//! 2. [`Runtime::set_up`] starts the container's shim and returns the init PID in the daemon's PID namespace. The
//!    namespaces exist, the root filesystem is mounted, the command has been checked, and the init process is waiting.
//!    **At this point** the caller moves interfaces into `/proc/PID/ns/net` (where `lo` is already up), and calls
//!    [`Runtime::set_hosts`] and [`Runtime::set_name_service`] with the resulting addresses.
//! 3. [`Runtime::start`] executes the command, calling `set_up` first if necessary. If that fails, the container
//!    returns to the created state.
//! 4. The container exits by itself, or through [`Runtime::stop`] or [`Runtime::kill`]. [`Runtime::wait`] and the event
//!    listener report the exit.
//! 5. Call `set_up` and `start` again (same writable layer, new namespaces), or [`Runtime::remove`].
//!
//! # Process model
//!
//! The daemon owns none of a container's pipes or processes. Each container has a [`shim`], a separate process that
//! outlives the daemon. [`Runtime::open`] rediscovers shims and exited containers from the state directory.
//!
//! A shim gets `/dev/null` as stdin, a pipe for a single status line as stdout, `shim.log` as stderr, an empty
//! environment, and the daemon's namespaces and cgroup. It inherits nothing else. The container gets only its own three
//! streams and its configured environment.
//!
//! There is no polling. State changes are delivered through the listener passed to [`Runtime::open`] and through
//! [`Runtime::wait`].
//!
//! Networks, volume management, registries, restart policies and the Docker API's JSON are implemented in other crates.

mod atime;
mod caps;
mod compat;
pub mod config;
mod confined;
mod daemon;
mod descriptor;
pub mod disk;
pub mod durable;
mod environment;
mod error;
mod files;
mod host;
mod id;
pub mod image;
mod log;
mod members;
pub mod memory;
mod mounts;
mod plan;
mod privilege;
mod program;
mod resolution;
mod rootfs;
#[cfg_attr(target_arch = "x86", path = "no_seccomp.rs")]
mod seccomp;
pub mod shim;
pub mod signal;
mod tmpfs;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use atime::atime_flags;
#[allow(deprecated)]
pub use compat::Kept;
pub use config::{ContainerConfig, Healthcheck};
pub use daemon::events::{Event, EventKind};
pub use daemon::exec::{ExecConfig, ExecState};
pub use daemon::health::{Health, HealthStatus, Probe};
pub use daemon::logs::{HOST_LOGS, LogLine, LogOptions};
pub use daemon::names::{choose_name, is_default_name};
pub use daemon::record::{Inspect, State, Status};
pub use daemon::stream::{Attached, Input, Output};
pub use daemon::top::{Counts, Process, Stats, Traffic};
pub use daemon::{CgroupMode, ContainerMetadata, Options, Runtime};
pub use descriptor::close_all_but;
pub use durable::now_nanos;
pub use error::{Error, Kind, Result};
pub use files::{Change, ChangeKind, Copying, PathStat, Pieces, Source, SourcesError, Unpacking};
pub use host::{HOST, Host, OUTER_PROC, on_host, open_process, process};
pub use id::{ContainerId, hex, random_id};
pub use log::Stream;
pub use resolution::{NameService, Resolution, own_hosts, resolution};
pub use tmpfs::TmpfsOptions;

// Locks a mutex, ignoring poisoning. Each table is updated in a single step, so a panic can't leave it inconsistent.
pub(crate) fn lock<T>(m: &Mutex<T>) -> MutexGuard<'_, T> {
    m.lock().unwrap_or_else(PoisonError::into_inner)
}
