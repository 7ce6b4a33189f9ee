//! The serial line of the machine that a page of the book emulates. The page speaks at its other end, as it does to a server.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::libc::{O_NOCTTY, O_NONBLOCK};
use nix::sys::termios::{BaudRate, SetArg, cfmakeraw, cfsetspeed, tcgetattr, tcsetattr};
use tokio::io::Join;
use tokio::net::unix::pipe::{Receiver, Sender};

/// Both directions.
pub type Line = Join<Receiver, Sender>;

/// Opens a line for bytes as they are.
pub fn open(device: &Path) -> io::Result<Line> {
    let line = File::options().read(true).write(true).custom_flags(O_NOCTTY | O_NONBLOCK).open(device)?;
    let mut mode = tcgetattr(&line)?;
    cfmakeraw(&mut mode);
    cfsetspeed(&mut mode, BaudRate::B115200)?;
    tcsetattr(&line, SetArg::TCSANOW, &mode)?;
    // a terminal is waited for as a pipe is
    Ok(tokio::io::join(Receiver::from_file_unchecked(line.try_clone()?)?, Sender::from_file_unchecked(line)?))
}

/// Waits until somebody speaks. A machine is saved in this state, and what it said before would be lost on the page.
pub async fn await_page(line: &Line) -> io::Result<()> {
    line.reader().readable().await
}
