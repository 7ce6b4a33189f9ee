//! Turns on IP forwarding in the network namespaces of Docker Engine's load balancers.
//!
//! Docker Engine turns forwarding on in its own namespace, and expects the namespaces that it creates to inherit the setting.
//! The kernel copies it from the machine's initial namespace instead, which a lab must not change. Without forwarding, a load
//! balancer drops every reply, so virtual IPs and published ports time out.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout};
use nix::sched::{CloneFlags, setns};

/// The entry point of `swarmlab sandbox-init forwarding DIR`. Turns on IP forwarding in each load balancer's network
/// namespace that Docker Engine mounts in `dir`. Returns only after an error. The process must have a single thread.
pub fn watch(dir: &Path) -> io::Result<()> {
    let mounts = File::open("/proc/self/mountinfo")?;
    let own = File::open("/proc/self/ns/net")?;
    loop {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_load_balancer = name == "ingress_sbox" || name.starts_with("lb_");
            if !is_load_balancer {
                continue;
            }

            // Entering fails if the namespace isn't mounted yet, or no longer is.
            let has_entered =
                File::open(entry.path()).is_ok_and(|namespace| setns(namespace, CloneFlags::CLONE_NEWNET).is_ok());
            if has_entered {
                fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
                // Staying would keep the namespace alive after Docker Engine has removed it.
                setns(&own, CloneFlags::CLONE_NEWNET)?;
            }
        }

        // Wait until the mounts change.
        match nix::poll::poll(&mut [PollFd::new(mounts.as_fd(), PollFlags::POLLPRI)], PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
}
