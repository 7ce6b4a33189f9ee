//! A sandbox that holds one node of a lab whose others are elsewhere: in a container of Docker's, say, that is the node's
//! machine. All are on one network, and a [switch](super::switch) outside does for them together what sandbox-init does for nodes
//! that are in one sandbox.
//!
//! ```text
//! switch (outside) ── machine (first process of a container) ── guard ── sandbox-init ── node init
//! ```
//!
//! Each line is a connection whose end ends everything to its right.

use std::fs;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use nix::unistd::Pid;
use overlay_network::NetNamespace;
use serde::{Deserialize, Serialize};

use crate::protocol::{self, Reply};
use crate::{Sandbox, SandboxError, SandboxSpec, io_error};

/// In the folder of doors: where the switch listens for the machine ...
pub const SWITCH_SOCKET: &str = "switch.sock";
/// ... where the machine's sandbox-init listens ...
pub const SANDBOX_SOCKET: &str = "sandbox.sock";
/// ... and its node's init.
pub const NODE_SOCKET: &str = "init.sock";

/// What the machine says of its troubles is written there.
pub const LOG: &str = "log";

/// What of a lab a sandbox holds.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Share {
    /// The node.
    pub node: String,
    /// The network interface here that leads to the others. The sandbox takes it.
    pub uplink: String,
    /// Whether the lab's gateway is here as well.
    pub gateway: bool,
    /// The folder in which those outside find the sockets.
    pub doors: PathBuf,
}

/// The mode `swarmlab sandbox-init machine DOORS`: makes the sandbox that the switch asks for, and lives as long as that does.
pub fn machine(doors: &Path) -> ExitCode {
    let serve = || -> Result<(), SandboxError> {
        let switch = protocol::connect(&doors.join(SWITCH_SOCKET)).map_err(io_error("reach the switch"))?;
        let Some((spec, _)) = protocol::recv::<SandboxSpec>(switch.as_fd())? else { return Ok(()) };
        let sandbox = match Sandbox::boot(&spec) {
            Ok(sandbox) => sandbox,
            Err(error) => {
                return protocol::send(switch.as_fd(), &Reply::Failed { message: error.to_string() }, &[]);
            }
        };
        protocol::send(switch.as_fd(), &Reply::Done, &[])?;
        // it says nothing more: this returns at its end
        let _ = protocol::recv::<Reply>(switch.as_fd());
        sandbox.shutdown()
    };
    match serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = fs::write(doors.join(LOG), error.to_string());
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Lets every user in who can come near.
pub fn open_to_all(path: &Path) -> Result<(), SandboxError> {
    fs::set_permissions(path, fs::Permissions::from_mode(0o777)).map_err(io_error(format!("open {}", path.display())))
}

/// Gives the interface to the process that becomes sandbox-init, in its network namespace.
pub fn plug_in(share: &Share, init: Pid) -> Result<(), SandboxError> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(io_error("start event loop"))?;
    let moved = async {
        let there = NetNamespace::of_pid(init.as_raw().cast_unsigned())?;
        NetNamespace::current()?.move_link(&share.uplink, &there).await
    };
    runtime.block_on(moved).map_err(|error| SandboxError::Remote(format!("the way to the other nodes: {error}")))
}
