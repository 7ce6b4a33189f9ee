//! `tcpdump [-n] [-A] [-c COUNT] [-i INTERFACE] [FILTER]`, with tcpdump's output format for the protocols that the labs
//! use: IP, UDP, TCP, ICMP, VXLAN and ESP. For other protocols, use the real `/usr/bin/tcpdump` if it is installed on
//! the learner's machine.
//!
//! [`filter`] selects packets and [`show`] formats them, both without I/O. Not supported: name resolution (`-n` is
//! always on), capture files, and relative TCP sequence numbers (`-S` is always on).

mod filter;
mod packet;
mod show;

use std::ffi::CString;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::errno::Errno;
use nix::libc;

use super::{Argument, Arguments, reason};
use crate::installed::explain;
use crate::server::{SignalError, exit_on_stop_signal};
use filter::{Filter, FilterError};
use packet::Packet;

const USAGE: &str = "usage: tcpdump [-n] [-A] [-c COUNT] [-i INTERFACE] [FILTER], with filters such as: port 4789, esp, udp and host 10.77.0.12";
/// The number of bytes captured per packet. This is tcpdump's default snapshot length.
const SNAPSHOT: usize = 262_144;

struct Options {
    interface: String,
    count: Option<u64>,
    /// Whether to also print each packet as ASCII (`-A`).
    text: bool,
    filter: Filter,
}

/// An invalid or unsupported command line.
#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("option -i needs an interface")]
    MissingInterface,
    #[error("option -c needs a number")]
    InvalidCount,
    #[error("unknown option {0}")]
    UnknownOption(String),
    #[error(transparent)]
    Filter(#[from] FilterError),
}

#[derive(Debug, thiserror::Error)]
enum CaptureError {
    #[error("{interface}: {}", reason(.source))]
    Io { interface: String, source: io::Error },
    #[error(transparent)]
    Signals(#[from] SignalError),
}

pub(super) fn supports(args: &[String]) -> bool {
    read(args.to_vec()).is_ok()
}

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let options = match read(args) {
        Ok(options) => options,
        Err(what) => {
            explain("tcpdump", &format!("tcpdump: {what}\n{USAGE}"));
            return ExitCode::FAILURE;
        }
    };
    crate::exit_code("tcpdump", capture(&options))
}

/// Prints packets until the count is reached or a stop signal arrives, and then prints a summary.
fn capture(options: &Options) -> Result<(), CaptureError> {
    let captured = Arc::new(AtomicU64::new(0));
    let so_far = Arc::clone(&captured);
    exit_on_stop_signal(move |_| {
        eprint!("{}", summary(&so_far));
        0
    })?;

    let interface = &options.interface;
    let failed = |source| CaptureError::Io { interface: interface.clone(), source };
    let socket = listen(interface).map_err(failed)?;
    eprintln!("tcpdump: verbose output suppressed, use -v[v]... for full protocol decode");
    eprintln!("listening on {interface}, link-type EN10MB (Ethernet), snapshot length {SNAPSHOT} bytes");

    match print(&socket, options, &captured) {
        Ok(()) => eprint!("{}", summary(&captured)),
        // The reader closed the pipe, which is not an error.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        Err(error) => return Err(failed(error)),
    }
    Ok(())
}

fn read(args: Vec<String>) -> Result<Options, UsageError> {
    let mut interface = "eth0".to_owned();
    let mut count = None;
    let mut text = false;
    let mut words = Vec::new();

    let mut args = Arguments::new(args);
    while let Some(arg) = args.next() {
        let name = match arg {
            Argument::Option(name) => name,
            Argument::Operand(word) => {
                words.push(word);
                continue;
            }
        };
        match name.as_str() {
            "-i" => interface = args.value().ok_or(UsageError::MissingInterface)?,
            "-c" => count = Some(args.count().ok_or(UsageError::InvalidCount)?),
            "-A" => text = true,
            // Accept and ignore these options, because the output is always numeric and unbuffered.
            "-n" | "-S" | "-l" | "-U" => {}
            _ => return Err(UsageError::UnknownOption(name)),
        }
    }

    Ok(Options { interface, count, text, filter: Filter::read(&words.join(" "))? })
}

/// Opens a packet socket that captures traffic in both directions, without link-layer headers.
fn listen(interface: &str) -> io::Result<OwnedFd> {
    let name = CString::new(interface).map_err(|_| Errno::ENODEV)?;
    // SAFETY: `name` is a valid C string that outlives the call.
    let index = unsafe { libc::if_nametoindex(name.as_ptr()) };
    if index == 0 {
        return Err(Errno::ENODEV.into());
    }

    // The protocol is set together with the interface. Until then, the socket would receive from all interfaces.
    // SAFETY: `socket` takes no pointers, and the new descriptor has no other owner.
    let socket = unsafe {
        let file = libc::socket(libc::AF_PACKET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0);
        OwnedFd::from_raw_fd(Errno::result(file)?)
    };

    // SAFETY: `sockaddr_ll` is valid when zeroed. `address` outlives the call and is passed with its size.
    unsafe {
        let mut address: libc::sockaddr_ll = std::mem::zeroed();
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
        address.sll_ifindex = index.cast_signed();
        Errno::result(libc::bind(socket.as_raw_fd(), (&raw const address).cast(), size_of_val(&address) as u32))?;
    }
    Ok(socket)
}

fn print(socket: &OwnedFd, options: &Options, captured: &AtomicU64) -> io::Result<()> {
    let mut buffer = vec![0; SNAPSHOT];
    while options.count.is_none_or(|count| captured.load(Ordering::Relaxed) < count) {
        let (ether_type, bytes) = match receive(socket, &mut buffer) {
            Err(Errno::EINTR) => continue,
            received => received?,
        };
        let packet = Packet::read(ether_type, bytes);
        if !options.filter.matches(&packet) {
            continue;
        }

        let mut line = format!("{} {}\n", clock(), show::describe(&packet));
        if options.text {
            line.push_str(&show::text(bytes));
            line.push('\n');
        }

        // Count the packet before printing it. If a signal interrupts `tcpdump` in between, the summary must not count
        // fewer packets than were printed.
        captured.fetch_add(1, Ordering::Relaxed);
        let mut out = io::stdout().lock();
        out.write_all(line.as_bytes())?;
        out.flush()?;
    }
    Ok(())
}

/// Waits for a packet, and returns its EtherType and its bytes.
fn receive<'b>(socket: &OwnedFd, buffer: &'b mut [u8]) -> Result<(u16, &'b [u8]), Errno> {
    // SAFETY: `sockaddr_ll` is valid when zeroed.
    let mut from: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    let mut length = size_of_val(&from) as libc::socklen_t;
    let room = buffer.len();

    // SAFETY: `buffer` and `from` outlive the call and are passed with their sizes.
    let size = unsafe {
        libc::recvfrom(socket.as_raw_fd(), buffer.as_mut_ptr().cast(), room, 0, (&raw mut from).cast(), &raw mut length)
    };
    let size = Errno::result(size)?.cast_unsigned().min(room);
    Ok((u16::from_be(from.sll_protocol), &buffer[..size]))
}

/// Returns the current time of day in the local time zone.
fn clock() -> String {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let seconds = now.as_secs().try_into().unwrap_or_default();
    // SAFETY: `tm` holds integers and one pointer, so it is valid when zeroed. Both arguments outlive the call.
    let time = unsafe {
        let mut time: libc::tm = std::mem::zeroed();
        libc::localtime_r(&raw const seconds, &raw mut time);
        time
    };
    format!("{:02}:{:02}:{:02}.{:06}", time.tm_hour, time.tm_min, time.tm_sec, now.subsec_micros())
}

fn summary(captured: &AtomicU64) -> String {
    let count = captured.load(Ordering::Relaxed);
    let packets = if count == 1 { "packet" } else { "packets" };
    format!("{count} {packets} captured\n{count} {packets} received by filter\n0 packets dropped by kernel\n")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn options_are_parsed_or_rejected() {
        let read = |line: &str| read(line.split(' ').map(str::to_owned).collect());
        let options = read("-nAc3 -i lo port 4789").unwrap();
        assert_eq!((options.interface.as_str(), options.count, options.text), ("lo", Some(3), true));
        assert_eq!(read("-l").unwrap().interface, "eth0");
        let refused = |line| read(line).err().unwrap().to_string();
        assert_eq!(refused("-c 0"), "option -c needs a number");
        assert_eq!(refused("-w file"), "unknown option -w");
        assert_eq!(refused("portt 4789"), "syntax error in filter at \"portt\"");
    }
}
