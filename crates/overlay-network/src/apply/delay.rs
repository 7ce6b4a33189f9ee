//! Delays an interface's outgoing packets with the kernel's `netem` qdisc.

use std::time::Duration;

use netlink::route;
use nix::errno::Errno;

use super::{NetError, NetNamespace, netlink};

/// The advice to show when `netem` isn't available.
pub const NETEM_REMEDY: &str = "sudo modprobe sch_netem; if that fails, use a kernel built with CONFIG_NET_SCH_NETEM";

/// The advice to show when the user may not open `/dev/net/tun`.
pub(super) const TAP_DENIED_REMEDY: &str =
    "sudo chmod 666 /dev/net/tun (udev normally does this; the device only lets users control their own networks)";
/// The advice to show when a TAP device can't be created for any other reason.
pub(super) const TAP_MISSING_REMEDY: &str = "sudo modprobe tun; if that fails, use a kernel built with CONFIG_TUN";

impl NetError {
    /// Returns the advice to show when creating a TAP or TUN device fails with this error.
    pub fn tap_remedy(&self) -> &'static str {
        let errno = match self {
            Self::Netlink { code, .. } => *code,
            Self::Io { source, .. } => source.raw_os_error(),
            Self::Ipam(_) | Self::Invalid(_) => None,
        };
        // `ErrorKind::PermissionDenied` would include `EPERM`, which `chmod` doesn't fix.
        if errno == Some(nix::libc::EACCES) { TAP_DENIED_REMEDY } else { TAP_MISSING_REMEDY }
    }
}

/// The length of the `netem` queue in packets. With the kernel's default of 1000, any fast transfer over a delayed link
/// would lose packets.
pub(super) const MAX_QUEUED_PACKETS: u32 = 20_000;

/// A packet delay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delay {
    /// The average delay.
    pub mean: Duration,
    /// The maximum deviation from the average, in either direction.
    pub jitter: Duration,
}

impl NetNamespace {
    /// Delays all of an interface's outgoing packets, or removes the delay if `delay` is `None`.
    ///
    /// Returns `false` and changes nothing if the kernel has no `netem`. Use
    /// [`insert_delay_line`](Self::insert_delay_line) in that case.
    pub async fn set_delay(&self, device: &str, delay: Option<Delay>) -> Result<bool, NetError> {
        let Some(delay) = delay else {
            return match self.execute_on_link(device, route::delete_delay) {
                Err(error) if !error.is_not_found() => {
                    Err(netlink(format!("remove the packet delay from {device}"))(error))
                }
                _ => Ok(true),
            };
        };

        let request = |index| route::set_delay(index, delay.mean, delay.jitter, MAX_QUEUED_PACKETS);
        match self.execute_on_link(device, request) {
            Ok(()) => Ok(true),
            // The kernel returns these errors if `netem` isn't built in and its module can't be loaded.
            Err(error) if matches!(error.errno, Errno::ENOENT | Errno::EOPNOTSUPP) => Ok(false),
            Err(error) => Err(netlink(format!("delay the packets of {device}"))(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::{io, tap_remedy};

    #[test]
    fn only_a_denied_device_file_calls_for_chmod() {
        let cases = [
            (Errno::EACCES, TAP_DENIED_REMEDY),
            (Errno::EPERM, TAP_MISSING_REMEDY),
            (Errno::ENOENT, TAP_MISSING_REMEDY),
        ];
        for (errno, remedy) in cases {
            let error = io("open /dev/net/tun")(errno.into());
            assert_eq!(error.tap_remedy(), remedy);
            assert_eq!(tap_remedy(&error.to_string()), remedy);
        }
    }
}
