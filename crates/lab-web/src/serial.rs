//! The serial line of the online book's emulated machine. The browser page uses the same protocol over this line as it
//! does with `swarmlab serve`.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::libc::{O_NOCTTY, O_NONBLOCK};
use nix::sys::termios::{BaudRate, ControlFlags, SetArg, cfmakeraw, cfsetspeed, tcgetattr, tcsetattr};
use tokio::io::Join;
use tokio::net::unix::pipe::{Receiver, Sender};

/// A bidirectional serial line.
pub type Line = Join<Receiver, Sender>;

/// Opens a serial device in raw mode.
#[allow(clippy::disallowed_methods, reason = "runs in the online book's machine")]
pub fn open(device: &Path) -> io::Result<Line> {
    let line = File::options().read(true).write(true).custom_flags(O_NOCTTY | O_NONBLOCK).open(device)?;
    let mut mode = tcgetattr(&line)?;
    cfmakeraw(&mut mode);
    // Without flow control, a large message would overflow the kernel's buffer.
    mode.control_flags |= ControlFlags::CRTSCTS;
    cfsetspeed(&mut mode, BaudRate::B115200)?;
    tcsetattr(&line, SetArg::TCSANOW, &mode)?;
    // A tty can be polled like a pipe.
    Ok(tokio::io::join(Receiver::from_file_unchecked(line.try_clone()?)?, Sender::from_file_unchecked(line)?))
}

/// Waits until the browser sends something. Nothing may be sent to the browser before then: the emulated machine's
/// snapshot is taken during this wait, and browsers only ever run the machine from that snapshot.
pub async fn await_page(line: &Line) -> io::Result<()> {
    line.reader().readable().await
}
