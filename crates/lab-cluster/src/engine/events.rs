//! Detects changes on a cluster's nodes through `GET /events`. [`Events`] ignores their contents, because the caller
//! queries the state afterwards, and a paused node never blocks it.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, socket};
use serde_json::Value;

use super::api::{self, ApiError};

/// The maximum number of reads from one node in each poll, so that an endless stream can't stall the caller.
const MAX_READS: usize = 64;

/// Returns the API path that subscribes to state-changing events. Exec events are filtered out, because every health
/// check produces them.
fn changes() -> String {
    let actions = ["connect", "create", "destroy", "die", "disconnect", "health_status", "remove", "start", "update"];
    lab::encode_query(&format!("/events?filters={}", serde_json::json!({ "event": actions })))
}

/// Returns the events that a node still remembers from this period, which must have ended. Exec events are left out.
pub fn between(socket: &Path, since: Timestamp, until: Timestamp, timeout: Duration) -> Result<Vec<Value>, ApiError> {
    let unix = |time: Timestamp| format!("{}.{:09}", time.as_second(), time.subsec_nanosecond());
    let path = format!("/events?since={}&until={}", unix(since), unix(until));
    let body = api::block_on(api::get_bytes(socket, &path, timeout))?;

    let events = serde_json::Deserializer::from_slice(&body).into_iter::<Value>().map_while(Result::ok);
    Ok(events.filter(|event| !event["Action"].as_str().is_some_and(|action| action.starts_with("exec_"))).collect())
}

/// The nodes' event streams, keyed by Docker socket. A node that is down has no stream.
#[derive(Debug, Default)]
pub struct Events(BTreeMap<PathBuf, Option<UnixStream>>);

impl Events {
    /// Replaces the set of watched nodes.
    pub fn listen_to(&mut self, sockets: impl IntoIterator<Item = PathBuf>) {
        let mut before = std::mem::take(&mut self.0);
        self.0 = sockets.into_iter().map(|socket| before.remove_entry(&socket).unwrap_or((socket, None))).collect();
    }

    /// Returns `true` if a node has sent an event, gone down or come back since the last call.
    pub fn happened(&mut self) -> bool {
        !self.wait(Duration::ZERO).is_empty()
    }

    /// Waits up to `timeout` for an event. Returns the sockets of the nodes that have sent one, gone down or come back
    /// since the last call.
    pub fn wait(&mut self, timeout: Duration) -> Vec<PathBuf> {
        let streams = self.0.values().flatten();
        let mut polled: Vec<PollFd> = streams.map(|stream| PollFd::new(stream.as_fd(), PollFlags::POLLIN)).collect();
        // Round up, so that a caller with a deadline doesn't spin during the last millisecond.
        let timeout = PollTimeout::try_from(timeout.as_nanos().div_ceil(1_000_000)).unwrap_or(PollTimeout::MAX);
        let is_quiet = poll(&mut polled, timeout) == Ok(0);

        let mut changed = Vec::new();
        for (socket, stream) in &mut self.0 {
            if is_quiet && stream.is_some() {
                continue;
            }
            if refresh(socket, stream) {
                changed.push(socket.clone());
            }
        }
        changed
    }
}

/// Reads a node's stream, or tries to subscribe if there is none. Returns whether the node has sent an event, gone down
/// or come back.
fn refresh(socket: &Path, stream: &mut Option<UnixStream>) -> bool {
    let Some(open) = stream else {
        *stream = subscribe(socket);
        return stream.is_some();
    };
    let Some(has_events) = drain(open) else {
        *stream = None;
        return true;
    };
    has_events
}

fn subscribe(path: &Path) -> Option<UnixStream> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let client = socket(AddressFamily::Unix, SockType::Stream, flags, None).ok()?;
    connect(client.as_raw_fd(), &UnixAddr::new(path).ok()?).ok()?;
    let mut stream = UnixStream::from(client);
    stream.write_all(format!("GET {} HTTP/1.1\r\nHost: docker\r\n\r\n", changes()).as_bytes()).ok()?;
    Some(stream)
}

/// Discards pending data and returns whether there was any, or `None` at the end of the stream.
fn drain(stream: &mut UnixStream) -> Option<bool> {
    let mut bytes = [0; 4096];
    for reads in 0..MAX_READS {
        match stream.read(&mut bytes) {
            Ok(1..) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Some(reads > 0),
            _ => return None,
        }
    }
    Some(true)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::Shutdown;
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn each_start_event_and_exit_of_a_node_is_reported_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("docker.sock");
        let mut events = Events::default();
        let mut twice = || {
            events.listen_to([path.clone()]);
            [events.happened(), events.happened()]
        };
        assert_eq!(twice(), [false, false], "it is off");
        let node = UnixListener::bind(&path).unwrap();
        assert_eq!(twice(), [true, false], "it is up but hasn't responded yet");
        let (mut stream, _) = node.accept().unwrap();
        stream.write_all(&[b' '; 10_000]).unwrap();
        assert_eq!(twice(), [true, false], "it sent an event");
        std::fs::remove_file(&path).unwrap();
        stream.shutdown(Shutdown::Both).unwrap();
        assert_eq!(twice(), [true, false], "it went down");
    }
}
