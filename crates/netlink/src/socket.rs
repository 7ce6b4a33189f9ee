//! A blocking netlink socket. The kernel processes a request during the `send` call and queues the reply before
//! returning, so calls block only while the kernel is working.

use std::ops::ControlFlow;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Mutex, PoisonError};

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, setsockopt, sockopt};
use nix::sys::time::TimeVal;

use crate::attributes::{self, Attributes};

/// The size of `struct nlmsghdr` in bytes.
const HEADER_SIZE: usize = 16;
/// The size of the receive buffer. A datagram from the kernel fills at most half of the buffer.
const RECEIVE_BUFFER_SIZE: usize = 1 << 16;
/// The receive timeout. The kernel normally replies immediately, so the timeout only expires if the kernel silently
/// drops a request.
const RECEIVE_TIMEOUT: TimeVal = TimeVal::new(10, 0);
/// The maximum number of attempts at a dump (a listing of kernel objects). A dump is retried if a concurrent change
/// interrupts it.
const MAX_DUMP_ATTEMPTS: usize = 10;
/// The largest message size, in bytes, that is assumed to fit in a socket's default send buffer.
const DEFAULT_SEND_LIMIT: usize = 100 << 10;
/// `NLMSGERR_ATTR_MSG`, the kernel's extended error message.
const ERROR_MESSAGE: u16 = 1;

/// The kernel subsystem that a socket talks to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// Links, addresses, routes, neighbours and qdiscs.
    Route,
    /// nftables and connection tracking.
    Netfilter,
}

/// An error returned by the kernel, or a failure to communicate with it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}{}", .errno.desc(), .words.as_ref().map(|words| format!(": {words}")).unwrap_or_default())]
pub struct Error {
    /// The error code.
    pub errno: Errno,
    /// The kernel's extended error message, if any.
    pub words: Option<String>,
}

impl From<Errno> for Error {
    fn from(errno: Errno) -> Self {
        Self { errno, words: None }
    }
}

impl Error {
    /// Returns whether the target of the request, or an object that it refers to, doesn't exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self.errno, Errno::ENOENT | Errno::ENODEV)
    }

    /// Returns whether the object already exists.
    pub fn is_already_exists(&self) -> bool {
        self.errno == Errno::EEXIST
    }
}

/// A message to the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    kind: u16,
    flags: u16,
    head: Vec<u8>,
    attributes: Attributes,
}

impl Request {
    /// Creates a request from its message type, flags, fixed header and attributes. `flags` holds any additional
    /// `NLM_F_*` flags. The flags that every request needs are added automatically.
    pub fn new(kind: u16, flags: i32, head: impl Into<Vec<u8>>, attributes: Attributes) -> Self {
        Self { kind, flags: flags as u16, head: head.into(), attributes }
    }

    /// Creates a dump request, which lists all kernel objects of one type.
    pub fn list(kind: u16, head: impl Into<Vec<u8>>, attributes: Attributes) -> Self {
        Self::new(kind, libc::NLM_F_DUMP, head, attributes)
    }

    /// Replaces the fixed header.
    pub(crate) fn with_head(self, head: Vec<u8>) -> Self {
        Self { head, ..self }
    }

    fn is_dump(&self) -> bool {
        self.flags & libc::NLM_F_DUMP as u16 == libc::NLM_F_DUMP as u16
    }

    fn write(&self, into: &mut Vec<u8>, sequence: u32, want_ack: bool) -> Result<(), Error> {
        let attributes = self.attributes.bytes().ok_or(Errno::EMSGSIZE)?;
        let length = HEADER_SIZE + self.head.len() + attributes.len();
        let acknowledge = if want_ack { libc::NLM_F_ACK as u16 } else { 0 };
        into.extend(u32::try_from(length).map_err(|_| Errno::EMSGSIZE)?.to_ne_bytes());
        into.extend(self.kind.to_ne_bytes());
        into.extend((self.flags | libc::NLM_F_REQUEST as u16 | acknowledge).to_ne_bytes());
        into.extend(sequence.to_ne_bytes());
        into.extend([0; 4]);
        into.extend(&self.head);
        into.extend(attributes);
        into.resize(into.len().next_multiple_of(4), 0);
        Ok(())
    }
}

/// A message from the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The message type.
    pub kind: u16,
    /// The fixed header for this message type, followed by the attributes.
    pub body: Vec<u8>,
}

/// One message within a received datagram.
struct Part<'a> {
    kind: u16,
    flags: u16,
    sequence: u32,
    body: &'a [u8],
}

impl Part<'_> {
    /// Interprets the message as an acknowledgement.
    fn result(&self) -> Result<(), Error> {
        let code = self.body.get(..4).and_then(attributes::number).unwrap_or(0).cast_signed();
        if code == 0 {
            return Ok(());
        }
        let errno = Errno::from_raw(code.saturating_neg());
        if self.flags & libc::NLM_F_ACK_TLVS as u16 == 0 {
            return Err(errno.into());
        }
        // The error code is followed by the request's header and, unless `NLM_F_CAPPED` is set, its body.
        let request_length = match self.flags & libc::NLM_F_CAPPED as u16 {
            0 => self.body.get(4..8).and_then(attributes::number).unwrap_or(0) as usize,
            _ => HEADER_SIZE,
        };
        let ack_attributes = self.body.get(4 + request_length.next_multiple_of(4)..).unwrap_or_default();
        Err(Error { errno, words: attributes::find(ack_attributes, ERROR_MESSAGE).map(attributes::text) })
    }
}

/// A netlink socket, bound to the network namespace in which it was opened. Concurrent requests are serialized.
#[derive(Debug)]
pub struct Socket {
    file: OwnedFd,
    /// The sequence number of the next request.
    next: Mutex<u32>,
}

impl Socket {
    /// Opens a socket in the calling thread's network namespace.
    pub fn open(family: Family) -> Result<Self, Error> {
        let protocol = match family {
            Family::Route => SockProtocol::NetlinkRoute,
            Family::Netfilter => SockProtocol::NetlinkNetFilter,
        };
        let file = nix::sys::socket::socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
        setsockopt(&file, sockopt::ReceiveTimeout, &RECEIVE_TIMEOUT)?;

        for option in [libc::NETLINK_EXT_ACK, libc::NETLINK_CAP_ACK] {
            let on: libc::c_int = 1;
            // SAFETY: The value is an int of the given length.
            //
            // The result is ignored. If the kernel lacks the option, the socket still works, but its errors are less
            // detailed.
            unsafe {
                let length = size_of_val(&on) as libc::socklen_t;
                libc::setsockopt(file.as_raw_fd(), libc::SOL_NETLINK, option, (&raw const on).cast(), length);
            }
        }
        Ok(Self { file, next: Mutex::new(1) })
    }

    /// Sends a request and returns the kernel's replies.
    pub fn ask(&self, request: &Request) -> Result<Vec<Message>, Error> {
        for _ in 1..MAX_DUMP_ATTEMPTS {
            let (answers, interrupted) = self.try_ask(request)?;
            if !interrupted {
                return Ok(answers);
            }
        }
        // Accept the last attempt even if a concurrent change interrupts it. Each returned entry is valid, though the
        // entries together may not be a consistent snapshot.
        self.try_ask(request).map(|(answers, _)| answers)
    }

    /// Sends a request once. Returns the replies, and whether the dump was interrupted by a change.
    fn try_ask(&self, request: &Request) -> Result<(Vec<Message>, bool), Error> {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let sequence = reserve_sequence(&mut next, 1);
        let mut bytes = Vec::new();
        request.write(&mut bytes, sequence, !request.is_dump())?;
        self.send(&bytes)?;

        // Collect replies until an acknowledgement (an error message, possibly with code 0) or the end of the dump.
        let mut answers = Vec::new();
        let mut interrupted = false;
        let mut result = Ok(());
        self.receive(|part| {
            if part.sequence != sequence {
                return ControlFlow::Continue(());
            }
            interrupted |= part.flags & libc::NLM_F_DUMP_INTR as u16 != 0;
            if i32::from(part.kind) == libc::NLMSG_ERROR || i32::from(part.kind) == libc::NLMSG_DONE {
                result = part.result();
                return ControlFlow::Break(());
            }
            answers.push(Message { kind: part.kind, body: part.body.to_vec() });
            ControlFlow::Continue(())
        })?;
        result.map(|()| (answers, interrupted))
    }

    /// Sends a request and waits for its acknowledgement.
    pub fn execute(&self, request: &Request) -> Result<(), Error> {
        self.ask(request).map(drop)
    }

    /// Sends independent requests in one datagram and returns the result of each. Pass at most about 200 requests,
    /// because the acknowledgements must fit in the socket's receive buffer.
    pub fn execute_each(&self, requests: &[Request]) -> Result<Vec<Result<(), Error>>, Error> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }

        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let first = reserve_sequence(&mut next, requests.len());
        let mut bytes = Vec::new();
        for (sequence, request) in sequence_from(first).zip(requests) {
            request.write(&mut bytes, sequence, true)?;
        }
        self.send(&bytes)?;

        let mut results = Vec::with_capacity(requests.len());
        self.receive(|part| {
            // The kernel processes and acknowledges the requests in order.
            let awaited = first.wrapping_add(u32::try_from(results.len()).unwrap_or(u32::MAX));
            if part.sequence == awaited && i32::from(part.kind) == libc::NLMSG_ERROR {
                results.push(part.result());
            }
            if results.len() == requests.len() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(results)
    }

    /// Sends requests as an atomic nftables batch, delimited by `begin` and `end`.
    ///
    /// # Errors
    /// Returns the error of the first request that failed. Nothing is changed in that case.
    pub fn execute_batch(&self, begin: &Request, requests: &[Request], end: &Request) -> Result<(), Error> {
        if requests.is_empty() {
            return Ok(());
        }

        // Only the last request asks for an acknowledgement. The other messages get a reply only if they fail.
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let begin_sequence = reserve_sequence(&mut next, requests.len() + 2);
        let last_request = begin_sequence.wrapping_add(u32::try_from(requests.len()).unwrap_or(u32::MAX));
        let mut bytes = Vec::new();
        begin.write(&mut bytes, begin_sequence, false)?;
        for (sequence, request) in sequence_from(begin_sequence).skip(1).zip(requests) {
            let want_ack = sequence == last_request;
            request.write(&mut bytes, sequence, want_ack)?;
        }
        end.write(&mut bytes, last_request.wrapping_add(1), false)?;
        self.send(&bytes)?;

        self.receive_batch_result(begin_sequence, last_request)
    }

    /// Waits for the replies to the batch with these sequence numbers, and returns the first error.
    fn receive_batch_result(&self, begin_sequence: u32, last_request: u32) -> Result<(), Error> {
        let mut first_failure = Ok(());
        self.receive(|part| {
            // This tests for `begin_sequence..=last_request`, even if the sequence numbers wrap around.
            let in_batch = part.sequence.wrapping_sub(begin_sequence) <= last_request.wrapping_sub(begin_sequence);
            if !in_batch || i32::from(part.kind) != libc::NLMSG_ERROR {
                return ControlFlow::Continue(());
            }

            // If an error affects the whole batch, the kernel reports it in reply to the batch's first message. That
            // may be the only reply, so don't wait for more.
            let reply = part.result();
            let batch_refused = part.sequence == begin_sequence && reply.is_err();
            if first_failure.is_ok() {
                first_failure = reply;
            }
            if batch_refused || part.sequence == last_request {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        first_failure
    }

    fn send(&self, bytes: &[u8]) -> Result<(), Error> {
        if bytes.len() > DEFAULT_SEND_LIMIT {
            // Only the machine's real root user may make the send buffer larger than `net.core.wmem_max`. For other
            // users, the kernel caps the buffer at that size.
            if setsockopt(&self.file, sockopt::SndBufForce, &bytes.len()).is_err() {
                let _ = setsockopt(&self.file, sockopt::SndBuf, &bytes.len());
            }
        }
        loop {
            match nix::sys::socket::send(self.file.as_raw_fd(), bytes, MsgFlags::empty()) {
                Ok(_) => return Ok(()),
                Err(Errno::EINTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
    }

    /// Passes each received message to `take`, until `take` returns `Break`.
    fn receive(&self, mut take: impl FnMut(Part<'_>) -> ControlFlow<()>) -> Result<(), Error> {
        // Most replies are tiny, so zeroing the buffer would cost more than receiving them.
        let mut buffer = Vec::<u8>::with_capacity(RECEIVE_BUFFER_SIZE);
        loop {
            // SAFETY: The buffer has room for the given number of bytes.
            let received = unsafe {
                libc::recv(self.file.as_raw_fd(), buffer.as_mut_ptr().cast(), RECEIVE_BUFFER_SIZE, libc::MSG_TRUNC)
            };
            match Errno::result(received).map(isize::cast_unsigned) {
                // SAFETY: The kernel has written `size` bytes, which fit in the buffer.
                Ok(size @ ..=RECEIVE_BUFFER_SIZE) => unsafe { buffer.set_len(size) },
                Ok(_) => return Err(Errno::EMSGSIZE.into()),
                Err(Errno::EINTR) => continue,
                Err(errno) => return Err(errno.into()),
            }

            for part in parts(&buffer) {
                if take(part).is_break() {
                    return Ok(());
                }
            }
        }
    }
}

/// Reserves `count` sequence numbers and returns the first.
fn reserve_sequence(next: &mut u32, count: usize) -> u32 {
    let first = *next;
    *next = next.wrapping_add(u32::try_from(count).unwrap_or(1));
    first
}

/// Returns consecutive sequence numbers that start at `first` and wrap around on overflow.
fn sequence_from(first: u32) -> impl Iterator<Item = u32> {
    (0..u32::MAX).map(move |offset| first.wrapping_add(offset))
}

/// Iterates over the messages in a datagram. Stops at the first truncated message.
fn parts(mut bytes: &[u8]) -> impl Iterator<Item = Part<'_>> {
    std::iter::from_fn(move || {
        let head = bytes.get(..HEADER_SIZE)?;
        let word = |at: usize| head.get(at..at + 4).and_then(attributes::number);
        let half = |at: usize| Some(u16::from_ne_bytes([*head.get(at)?, *head.get(at + 1)?]));
        let length = word(0)? as usize;
        let part = Part { kind: half(4)?, flags: half(6)?, sequence: word(8)?, body: bytes.get(HEADER_SIZE..length)? };
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(part)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_kernel_error_is_reported_and_the_socket_stays_usable() {
        // Looking up a nonexistent interface makes the kernel return an error, and needs no privileges.
        let socket = Socket::open(Family::Route).unwrap();
        let error = socket.link("nobody-has-it").unwrap_err();
        assert!(error.is_not_found(), "{error}");
        let lists = socket.ask(&crate::route::list_links()).unwrap();
        assert!(!lists.is_empty(), "the socket should still list the loopback interface after an error");
    }

    proptest! {
        #[test]
        fn reading_messages_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            for part in parts(&bytes) {
                let _ = part.result();
            }
        }
    }
}
