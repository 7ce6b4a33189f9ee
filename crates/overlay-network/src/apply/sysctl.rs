//! Writes network sysctls without busy-waiting for the kernel.
//!
//! `forwarding` and `disable_ipv6` need the machine-wide lock on network devices (RTNL). If it's taken, the kernel doesn't sleep, but
//! restarts the `write` until it's free. With many clusters, those writers take the CPUs away from the lock's holder.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;

use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

use super::packet_port::request_for;

nix::ioctl_read_bad!(
    /// Reads an interface's IPv4 address, under the RTNL lock.
    get_address,
    libc::SIOCGIFADDR,
    libc::ifreq
);

/// Sets a sysctl in the calling thread's namespace. `key` is its path below `/proc/sys`.
pub(crate) fn write(key: &str, value: &str) -> io::Result<()> {
    let mut file = File::options().write(true).open(format!("/proc/sys/{key}"))?;
    if !needs_lock(key) {
        return file.write_all(value.as_bytes());
    }

    // This request sleeps until it gets the lock, which is then almost always still free for the write. Its result doesn't matter.
    let socket = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    let mut request = request_for("lo");
    // SAFETY: The socket is open, and the kernel reads and writes one `ifreq`.
    let _ = unsafe { get_address(socket.as_raw_fd(), &raw mut request) };
    file.write_all(value.as_bytes())
}

fn needs_lock(key: &str) -> bool {
    matches!(key.rsplit('/').next(), Some("ip_forward" | "forwarding" | "disable_ipv6"))
}
