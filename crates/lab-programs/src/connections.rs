//! Serves TCP connections, each on a thread of its own.
//!
//! The thread that accepts a connection also serves it, while another one waits for the next. Steady traffic therefore starts no
//! threads and wakes one per request. Either would otherwise be a good part of an idle lab's CPU time.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread::{self, Scope};
use std::time::Duration;

use nix::sys::socket::{Shutdown, shutdown};

/// How long to wait after `accept` fails for lack of descriptors or memory, so that other connections can finish.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// The most threads that wait for a connection.
const MAX_ACCEPTING: usize = 2;

/// The limits on a server's connections.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Connections {
    max: usize,
    stack_bytes: usize,
}

impl Connections {
    /// Allows up to `max` concurrent connections, each with a thread stack of `stack_bytes`.
    pub fn new(max: usize, stack_bytes: usize) -> Self {
        Self { max, stack_bytes }
    }

    /// Calls `answer` for each connection, or `refuse` for one over the limit. Returns only after [`stop`], once all connections
    /// have been served.
    pub fn serve(self, listener: &TcpListener, refuse: impl Fn(&TcpStream) + Sync, answer: impl Fn(&TcpStream) + Sync) {
        let pool =
            Pool { limits: self, listener, refuse: &refuse, answer: &answer, open: 0.into(), accepting: 1.into() };
        thread::scope(|scope| pool.work(scope));
    }
}

/// Makes [`Connections::serve`] stop listening once no connection is queued. The listener must be reachable at 127.0.0.1.
pub(crate) fn stop(listener: &TcpListener) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    // Wake a thread that is already blocked. If this is refused, another connection has done that.
    let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, listener.local_addr()?.port()));
    Ok(())
}

struct Pool<'a> {
    limits: Connections,
    listener: &'a TcpListener,
    refuse: &'a (dyn Fn(&TcpStream) + Sync),
    answer: &'a (dyn Fn(&TcpStream) + Sync),
    open: AtomicUsize,
    /// The number of threads that wait for a connection, or are about to.
    accepting: AtomicUsize,
}

impl Pool<'_> {
    /// Runs a thread that `accepting` already counts.
    fn work<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>) {
        while let Some(stream) = self.accept() {
            if !increment_below(&self.open, self.limits.max) {
                (self.refuse)(&stream);
                continue;
            }

            self.hand_over(scope);
            // A panic ends only its own connection.
            let _ = catch_unwind(AssertUnwindSafe(|| (self.answer)(&stream)));
            self.open.fetch_sub(1, SeqCst);

            if !increment_below(&self.accepting, MAX_ACCEPTING) {
                return;
            }
        }
    }

    /// Returns the next connection, or `None` once the server has stopped.
    fn accept(&self) -> Option<TcpStream> {
        loop {
            match self.listener.accept() {
                Ok((stream, _)) => return Some(stream),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::InvalidInput) => {
                    // This refuses later clients, and wakes the other threads with `InvalidInput`.
                    let _ = shutdown(self.listener.as_raw_fd(), Shutdown::Read);
                    return None;
                }
                Err(_) => thread::sleep(ACCEPT_BACKOFF),
            }
        }
    }

    /// Stops counting this thread as accepting. If it was the last, a new one takes its place.
    fn hand_over<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>) {
        if self.accepting.try_update(SeqCst, SeqCst, |count| (count > 1).then(|| count - 1)).is_ok() {
            return;
        }

        let builder = thread::Builder::new().stack_size(self.limits.stack_bytes);
        if builder.spawn_scoped(scope, || self.work(scope)).is_err() {
            // At the process limit, clients wait until a thread is free.
            self.accepting.fetch_sub(1, SeqCst);
        }
    }
}

/// Increments `counter` if it's below `limit`, and returns whether it was.
fn increment_below(counter: &AtomicUsize, limit: usize) -> bool {
    counter.try_update(SeqCst, SeqCst, |count| (count < limit).then_some(count + 1)).is_ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;
    use std::io::{Read, Write};

    use super::*;

    /// Starts a server that greets with `+` or refuses with `-`. It then answers one byte with its thread's ID, or panics at a `!`.
    fn start(listener: &TcpListener, max: usize) -> thread::JoinHandle<()> {
        let listener = listener.try_clone().unwrap();
        let answer = |mut stream: &TcpStream| {
            let mut request = [0];
            let _ = stream.write_all(b"+").and_then(|()| stream.read(&mut request));
            assert_ne!(&request, b"!", "deliberate panic in the handler");
            let _ = write!(stream, "{:?}", thread::current().id());
        };
        thread::spawn(move || Connections::new(max, 1 << 20).serve(&listener, |mut to| drop(to.write(b"-")), answer))
    }

    fn connect(listener: &TcpListener, greeting: u8) -> TcpStream {
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut first = [0];
        client.read_exact(&mut first).unwrap();
        assert_eq!(first, [greeting]);
        client
    }

    fn finish(mut client: TcpStream, request: &[u8]) -> String {
        client.write_all(request).unwrap();
        io::read_to_string(client).unwrap()
    }

    #[test]
    fn a_connection_is_counted_until_its_handler_returns_or_panics() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        start(&listener, 5);
        for request in [b"!", b".", b"!"] {
            let clients = [(); 5].map(|()| connect(&listener, b'+'));
            connect(&listener, b'-');
            assert_eq!(clients.map(|client| finish(client, request).is_empty()), [request == b"!"; 5]);
        }
    }

    #[test]
    fn steady_traffic_starts_no_threads() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        start(&listener, 5);
        let threads = BTreeSet::from_iter((0..100).map(|_| finish(connect(&listener, b'+'), b".")));
        assert!(threads.len() <= MAX_ACCEPTING, "{threads:?}");
    }

    #[test]
    fn a_stopped_server_refuses_new_connections_and_finishes_the_open_ones() {
        for open in (0..4).cycle().take(100) {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let server = start(&listener, 5);
            finish(connect(&listener, b'+'), b".");
            let clients = Vec::from_iter((0..open).map(|_| connect(&listener, b'+')));

            stop(&listener).unwrap();
            while nix::sys::socket::getsockopt(&listener, nix::sys::socket::sockopt::AcceptConn).unwrap() {
                thread::yield_now();
            }

            for client in clients {
                assert!(!server.is_finished());
                assert!(finish(client, b".").starts_with("ThreadId"));
            }
            server.join().unwrap();
        }
    }

    #[test]
    fn connections_that_are_queued_at_the_stop_are_served() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let clients = [(); 3].map(|()| TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        stop(&listener).unwrap();

        let server = start(&listener, 5);
        assert!(clients.into_iter().all(|client| finish(client, b".").starts_with("+ThreadId")));
        server.join().unwrap();
    }
}
