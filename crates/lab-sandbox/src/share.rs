//! A sandbox that holds only one of a lab's nodes, such as in a Docker container that acts as the node's machine. The
//! machines share a network, and the `switch` module, which runs outside them, does the job of the single init
//! process that the nodes would otherwise share.
//!
//! ```text
//! switch (outside) ── machine (first process of a container) ── guard ── sandbox-init ── node init
//! ```
//!
//! Each line in the diagram is a connection. When a connection closes, every process to its right exits.

use std::fs;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use nix::unistd::Pid;
use overlay_network::NetNamespace;
use serde::{Deserialize, Serialize};

use crate::protocol::{self, Reply};
use crate::{Sandbox, SandboxError, SandboxSpec, io_error, state};

/// The file name of the socket on which the lab's coordinator (`switch`) accepts the connection from the node's
/// container. The socket is in [`Share::doors`].
pub const SWITCH_SOCKET: &str = "switch.sock";
/// The name of the socket of the sandbox's init process. It is in the socket directory, [`Share::doors`].
pub const SANDBOX_SOCKET: &str = "sandbox.sock";
/// The name of the socket of the node's init process. It is in the socket directory, [`Share::doors`].
pub const NODE_SOCKET: &str = "init.sock";
/// The subdirectories of [`Share::doors`] through which the node reaches the lab daemon and the image gateway.
pub(crate) const SOCKET_DIRS: [&str; 2] = [state::INSIDE, state::DAEMON_ONLY];

/// The file name of the error log that is written by the node's container. The log is in the socket directory,
/// [`Share::doors`].
pub const LOG: &str = "log";

/// The part of a lab that one sandbox holds.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Share {
    /// The node.
    pub node: String,
    /// The interface that leads to the other nodes. It is moved into the sandbox.
    pub uplink: String,
    /// Whether this sandbox also provides the lab's gateway.
    pub gateway: bool,
    /// The socket directory, which is shared with processes outside the machine.
    pub doors: PathBuf,
}

/// The entry point of `swarmlab sandbox-init machine DIR`. Boots the sandbox that the lab's coordinator (`switch`)
/// requests, and runs until the coordinator disconnects.
pub fn machine(socket_dir: &Path) -> ExitCode {
    match serve(socket_dir) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = fs::write(socket_dir.join(LOG), error.to_string());
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(socket_dir: &Path) -> Result<(), SandboxError> {
    let switch = protocol::connect(&socket_dir.join(SWITCH_SOCKET))
        .map_err(io_error("connect to the process that coordinates the lab's nodes"))?;
    // The disks stay locked until this machine exits, even if the coordinator is killed.
    let Some((spec, _disk_lock)) = protocol::recv::<SandboxSpec>(switch.as_fd())? else { return Ok(()) };

    let sandbox = match Sandbox::boot(&spec) {
        Ok(sandbox) => sandbox,
        Err(error) => {
            return protocol::send(switch.as_fd(), &Reply::Failed { message: error.to_string() }, &[]);
        }
    };
    protocol::send(switch.as_fd(), &Reply::Done, &[])?;

    // The coordinator sends no further messages, so this call returns when it disconnects.
    let _ = protocol::recv::<Reply>(switch.as_fd());
    sandbox.shutdown()
}

/// Makes `path` accessible to every user who can reach its directory.
pub fn make_world_accessible(path: &Path) -> Result<(), SandboxError> {
    fs::set_permissions(path, fs::Permissions::from_mode(0o777)).map_err(io_error(format!("open {}", path.display())))
}

/// Moves the interface that leads to the other nodes into the sandbox's network namespace.
pub fn move_uplink(share: &Share, init: Pid) -> Result<(), SandboxError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(io_error("start the async runtime"))?;
    let moved = async {
        let target = NetNamespace::of_pid(init.as_raw().cast_unsigned())?;
        NetNamespace::current()?.move_link(&share.uplink, &target).await
    };
    runtime.block_on(moved).map_err(|source| SandboxError::Network {
        what: "couldn't move the network interface into the sandbox",
        source: source.into(),
    })
}
