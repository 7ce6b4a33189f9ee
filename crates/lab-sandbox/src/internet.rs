//! Connects a sandbox's network to the outside through slirp4netns, a network stack in user space. It runs outside the
//! sandbox with the caller's privileges, and appears in the lab's network as a router and a DNS server.

use std::io::Read;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::Pid;

use crate::process::pipe;
use crate::{SandboxError, io_error};

/// The interface that leads to slirp4netns. The sandbox's init process attaches it to the lab's bridge.
pub(crate) const LINK: &str = "internet0";
/// The addresses that slirp4netns takes in the lab's network.
pub(crate) const ROUTER: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 2);
pub(crate) const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 3);

/// Finds slirp4netns on the `PATH`.
pub fn find_program() -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .map(|dir| dir.join("slirp4netns"))
        .find(|program| program.is_absolute() && program.is_file())
}

/// Starts `program` for the network namespace of the process `init`, and waits until [`LINK`] exists. It runs until the
/// returned descriptor is closed.
pub(crate) fn connect(program: &Path, init: Pid) -> Result<OwnedFd, SandboxError> {
    let (mut ready, ready_write) = pipe()?;
    let (exit, keep_running) = pipe()?;
    // The guard is single-threaded, so no other child can inherit these.
    for inherited in [ready_write.as_fd(), exit.as_fd()] {
        fcntl(inherited, FcntlArg::F_SETFD(FdFlag::empty())).map_err(io_error("pass a pipe to slirp4netns"))?;
    }

    let mut command = Command::new(program);
    command.args(["--cidr=10.77.0.0/24", "--disable-host-loopback"]);
    command.args([format!("--ready-fd={}", ready_write.as_raw_fd()), format!("--exit-fd={}", exit.as_raw_fd())]);
    let child = command.arg(init.to_string()).arg(LINK).spawn();
    let mut child = child.map_err(io_error(format!("start {}", program.display())))?;
    drop((ready_write, exit));

    if ready.read(&mut [0]).unwrap_or(0) == 0 {
        let status = child.wait().map_err(io_error("wait for slirp4netns"))?;
        let why = format!("slirp4netns failed ({status}); check that you may read and write /dev/net/tun");
        return Err(SandboxError::Refused(why));
    }
    Ok(keep_running)
}
