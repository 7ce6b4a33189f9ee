//! The container's own IP addresses. Listing them costs more than a request, so they are kept until the kernel reports a change.

use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::libc::{RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR};
use nix::sys::socket::{AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, socket};

#[derive(Default)]
pub(crate) struct Addresses {
    known: Vec<String>,
    /// Receives the changes since `known` was listed.
    changes: Option<OwnedFd>,
}

impl Addresses {
    /// Returns the sorted addresses of all interfaces except loopback.
    pub fn current(&mut self) -> &[String] {
        let is_quiet =
            |changes: &OwnedFd| recv(changes.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT) == Err(Errno::EAGAIN);
        if !self.changes.as_ref().is_some_and(is_quiet) {
            // Subscribe first, so that no change falls between the two.
            let changes = subscribe().ok();
            let listed = list();
            self.changes = changes.filter(|_| listed.is_ok());
            self.known = listed.unwrap_or_default();
        }
        &self.known
    }
}

fn subscribe() -> nix::Result<OwnedFd> {
    let changes = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkRoute)?;
    bind(changes.as_raw_fd(), &NetlinkAddr::new(0, (RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR).cast_unsigned()))?;
    Ok(changes)
}

fn list() -> nix::Result<Vec<String>> {
    let mut all = Vec::new();
    for interface in nix::ifaddrs::getifaddrs()?.filter(|interface| interface.interface_name != "lo") {
        let Some(address) = interface.address else { continue };
        if let Some(ipv4) = address.as_sockaddr_in() {
            all.push(ipv4.ip().to_string());
        } else if let Some(ipv6) = address.as_sockaddr_in6() {
            all.push(ipv6.ip().to_string());
        }
    }

    all.sort();
    all.dedup();
    Ok(all)
}
