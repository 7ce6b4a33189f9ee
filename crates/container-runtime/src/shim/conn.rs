//! A non-blocking, framed client connection to the shim. The frames are defined in `wire`.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

use serde::Serialize;

use super::wire::{self, Kind};

/// The maximum amount of output buffered for one client. If the output comes from an exec process, that process is
/// blocked until the client catches up. If it comes from the container's main process, a client that lags far behind is
/// disconnected instead, so that a suspended terminal can't stall the container.
pub(super) const BACKLOG: usize = 1 << 20;

/// The role of a connection, which is set by its first frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    New,
    Watch,
    Follow,
    Attach { stdin: bool, stdout: bool, stderr: bool },
    Exec(u64),
}

pub(super) struct Conn {
    pub stream: UnixStream,
    pub role: Role,
    input: Vec<u8>,
    out: VecDeque<u8>,
    /// Whether to close the connection once the buffered output is written.
    pub finish: bool,
    pub dead: bool,
}

impl Conn {
    pub(super) fn new(stream: UnixStream) -> std::io::Result<Conn> {
        stream.set_nonblocking(true)?;
        Ok(Conn { stream, role: Role::New, input: Vec::new(), out: VecDeque::new(), finish: false, dead: false })
    }

    /// Reads the available input. Returns `false` if the client has disconnected.
    pub(super) fn fill(&mut self, buf: &mut [u8]) -> bool {
        match self.stream.read(buf) {
            Ok(0) => false,
            Ok(n) => {
                self.input.extend_from_slice(&buf[..n]);
                true
            }
            Err(e) => matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        }
    }

    /// Returns the next complete frame. A malformed frame closes the connection.
    pub(super) fn next_frame(&mut self) -> Option<(Kind, Vec<u8>)> {
        let head = self.input.first_chunk::<{ wire::HEADER }>()?;
        let Ok((kind, len)) = wire::header(head) else {
            self.dead = true;
            return None;
        };
        let end = wire::HEADER + len;
        if self.input.len() < end {
            return None;
        }

        let payload = self.input[wire::HEADER..end].to_vec();
        self.input.drain(..end);
        if self.input.is_empty() {
            self.input.shrink_to(4096);
        }
        Some((kind, payload))
    }

    pub(super) fn send(&mut self, kind: Kind, payload: &[u8]) {
        let mut bytes = Vec::new();
        wire::frame(kind, payload, &mut bytes);
        self.push(&bytes);
    }

    pub(super) fn send_json<T: Serialize>(&mut self, value: &T) {
        let mut bytes = Vec::new();
        wire::json(value, &mut bytes);
        self.push(&bytes);
    }

    // Write directly to the socket if nothing is queued, so that the queue normally never allocates.
    fn push(&mut self, mut bytes: &[u8]) {
        if self.out.is_empty() {
            while !bytes.is_empty() {
                match self.stream.write(bytes) {
                    Ok(n) => bytes = &bytes[n..],
                    Err(e) if e.kind() == ErrorKind::Interrupted => {}
                    Err(e) if e.kind() == ErrorKind::WouldBlock => break,
                    Err(_) => {
                        self.dead = true;
                        return;
                    }
                }
            }
        }
        self.out.extend(bytes);
    }

    pub(super) fn flush(&mut self) {
        while !self.out.is_empty() {
            let (front, _) = self.out.as_slices();
            match self.stream.write(front) {
                Ok(n) => drop(self.out.drain(..n)),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) if e.kind() == ErrorKind::WouldBlock => return,
                Err(_) => {
                    self.dead = true;
                    return;
                }
            }
        }
        self.out.shrink_to(4096);
    }

    pub(super) fn backlog(&self) -> usize {
        self.out.len()
    }
}
