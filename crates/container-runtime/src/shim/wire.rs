//! The protocol between the daemon and a shim, on the container's control socket.
//!
//! Each connection has one purpose, which is set by the client's first frame, a [`Request`]. `Start`, `Signal`,
//! `Resize` and `Status` get one [`Reply`], and then the connection closes. `Watch`, `Follow`, `Attach` and `Exec` turn
//! the connection into a stream. A frame consists of a kind byte, a little-endian length and the payload.

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::program::ExecSpec;

/// The size of a frame header in bytes.
pub(crate) const HEADER: usize = 5;
/// The maximum payload size. A larger frame means that the peer isn't speaking this protocol.
pub(crate) const MAX_FRAME: usize = 2 << 20;

/// The type of a frame's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    /// JSON: a [`Request`] to the shim, or a [`Reply`] from it.
    Json = 0,
    /// Bytes for standard input, or from standard output.
    Data = 1,
    /// Bytes from standard error.
    Err = 2,
    /// The end of standard input.
    Eof = 3,
}

/// A request from a client to the shim.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Start the waiting init process. The reply is sent once its `exec` has succeeded or failed.
    Start,
    /// Send a signal to the init process or, on an exec stream, to the exec process.
    Signal { signal: i32 },
    /// Resize the container's terminal or, on an exec stream, the exec's terminal.
    Resize { height: u16, width: u16 },
    /// Get the PID of the container's init process, and whether the container has started.
    Status,
    /// Stream [`Reply::Notice`]s.
    Watch,
    /// Stream [`Notice::LogGrew`] until the container exits.
    Follow,
    /// Stream new output and accept input.
    Attach { stdin: bool, stdout: bool, stderr: bool },
    /// Run a process; the stream carries its output and ends with [`Notice::ExecDied`].
    Exec(ExecSpec),
}

/// A message from the shim to a client.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Reply {
    Ok { pid: i32 },
    Status { pid: i32, started: bool },
    Error(Error),
    Notice(Notice),
}

/// An unsolicited notification from the shim.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Notice {
    Started { at: i64 },
    Exited { code: i32, oom: bool, at: i64 },
    ExecDied { id: String, code: i32 },
    LogGrew,
}

/// Appends an encoded frame to `out`.
pub(crate) fn frame(kind: Kind, payload: &[u8], out: &mut Vec<u8>) {
    out.reserve(HEADER + payload.len());
    out.push(kind as u8);
    out.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    out.extend_from_slice(payload);
}

/// Appends a JSON frame to `out`.
pub(crate) fn json<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    // These types contain only strings, numbers and lists, so encoding can't fail.
    let body = serde_json::to_vec(value).unwrap_or_default();
    frame(Kind::Json, &body, out);
}

/// Parses a frame header into the kind and the payload length.
pub(crate) fn header(bytes: &[u8; HEADER]) -> Result<(Kind, usize)> {
    let kind = match bytes[0] {
        0 => Kind::Json,
        1 => Kind::Data,
        2 => Kind::Err,
        3 => Kind::Eof,
        other => {
            return Err(Error::internal(format!("unknown frame kind {other} on the shim's socket")));
        }
    };
    let len = u32::from_le_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]) as usize;
    if len > MAX_FRAME {
        return Err(Error::internal(format!("oversized frame ({len} bytes) on the shim's socket")));
    }
    Ok((kind, len))
}
