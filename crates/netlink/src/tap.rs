//! TAP and TUN devices: network interfaces that are backed by a userspace program (`linux/if_tun.h`).

use std::fs::File;
use std::os::fd::AsRawFd;

use nix::libc;

nix::ioctl_write_ptr_bad!(
    /// Attaches an open `/dev/net/tun` file to the named device.
    set_interface,
    libc::TUNSETIFF,
    libc::ifreq
);

nix::ioctl_write_ptr_bad!(
    /// Sets the size of the virtio-net header that precedes each packet.
    set_header_size,
    libc::TUNSETVNETHDRSZ,
    libc::c_int
);
nix::ioctl_write_int_bad!(
    /// Tells the kernel which offloads, such as checksums and TCP segmentation, this process can handle.
    set_offload,
    libc::TUNSETOFFLOAD
);

/// Creates a TAP device in the calling thread's network namespace. Each read or write transfers one Ethernet frame. The
/// device is removed when the file is closed.
///
/// # Errors
/// Fails if `/dev/net/tun` is missing or can't be opened, or if the name is taken or too long.
pub fn tap(name: &str) -> std::io::Result<File> {
    device(name, libc::IFF_TAP)
}

/// Creates a TUN device, like [`tap`] but for IP packets. Each packet is preceded by a 24-byte header that describes
/// its pending offloads (`struct virtio_net_hdr_v1_hash_tunnel`).
///
/// # Errors
/// Fails in the same cases as [`tap`].
pub fn tun(name: &str) -> std::io::Result<File> {
    let file = device(name, libc::IFF_TUN | libc::IFF_VNET_HDR)?;
    // SAFETY: The file is open, and the kernel reads one int.
    unsafe { set_header_size(file.as_raw_fd(), &24) }?;
    Ok(file)
}

/// Enables checksum and TCP segmentation offload for VXLAN packets on a TUN device. The kernel and this process may
/// then exchange packets that have no checksums and hold many TCP segments. IPv4 only.
///
/// # Errors
/// Fails before Linux 6.17, which added support for this.
pub fn carry_unfinished(tun: &File) -> std::io::Result<()> {
    const TUNNELS: libc::c_uint = 0x80 | 0x100;
    let offered = libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6 | libc::TUN_F_TSO_ECN | TUNNELS;
    // SAFETY: The file is open, and the argument is a plain integer.
    unsafe { set_offload(tun.as_raw_fd(), offered as libc::c_int) }?;
    Ok(())
}

fn device(name: &str, kind: libc::c_int) -> std::io::Result<File> {
    let file = File::options().read(true).write(true).open("/dev/net/tun")?;
    // SAFETY: `ifreq` is plain data, for which all zeros is a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // Leave room for the terminating NUL.
    if name.is_empty() || name.len() >= request.ifr_name.len() {
        return Err(std::io::ErrorKind::InvalidInput.into());
    }
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (kind | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: The file is open, and the kernel reads and writes one `ifreq`.
    unsafe { set_interface(file.as_raw_fd(), &raw const request) }?;
    Ok(file)
}
