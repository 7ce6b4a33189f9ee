//! Non-blocking I/O on TAP and TUN devices, and on packet sockets.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;

use super::{NetError, io};

/// Creates a non-blocking device in the calling thread's network namespace. `make` is [`netlink::tap`] or
/// [`netlink::tun`].
pub(crate) fn open(name: &str, make: fn(&str) -> std::io::Result<File>) -> Result<File, NetError> {
    let what = || format!("create tap device {name}");
    let file = make(name).map_err(io(what()))?;
    let failed = |errno: Errno| io(what())(errno.into());
    let flags = OFlag::from_bits_retain(fcntl(&file, FcntlArg::F_GETFL).map_err(failed)?);
    fcntl(&file, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK)).map_err(failed)?;
    Ok(file)
}

/// Checks that TAP devices are available by creating one.
pub(crate) fn try_tap() -> Result<(), NetError> {
    open("probe4", netlink::tap).map(drop)
}

/// Reads the next packet into `buffer` and returns its length, or `None` if no packet is waiting.
pub(crate) fn take(end: &mut File, buffer: &mut [u8]) -> Result<Option<usize>, NetError> {
    match end.read(buffer) {
        Ok(size) => Ok(Some(size)),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
        Err(error) => Err(io("read a packet")(error)),
    }
}

/// Writes a packet to the device. Returns `false` if the kernel rejects it as invalid.
pub(crate) fn put(end: &mut File, packet: &[u8]) -> Result<bool, NetError> {
    match end.write(packet) {
        Ok(_) => Ok(true),
        // Like a physical link, drop the packet if the queue is full or the interface is down.
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(true),
        Err(error) if matches!(error.raw_os_error(), Some(libc::EIO | libc::ENOBUFS)) => Ok(true),
        Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EMSGSIZE)) => Ok(false),
        Err(error) => Err(io("write a packet")(error)),
    }
}
