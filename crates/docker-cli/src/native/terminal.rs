//! Attaches the local terminal to a container, handling raw mode, resizes, detach keys and signals.

use super::keys::DetachKeys;
use super::stdio;
use crate::client::Client;
use crate::context::{AttachOptions, Conversation, Local};
use crate::error::{CliError, Result};
use docker_api::frame::{Decoder, Stream};
use docker_api::query::{KillContainer, QueryParams, Resize};
use hyper_util::rt::TokioIo;
use nix::sys::termios::{self, SetArg, Termios};
use std::io::IsTerminal;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::signal::unix::{Signal, SignalKind, signal};

type Socket = TokioIo<hyper::upgrade::Upgraded>;

/// A connection that was upgraded to a bidirectional stream.
pub struct Upgraded {
    read: ReadHalf<Socket>,
    write: WriteHalf<Socket>,
    caught: Caught,
}

/// The names and listeners of the signals that are forwarded to the container.
type Caught = Vec<(&'static str, Signal)>;

impl Upgraded {
    pub fn new(socket: Socket) -> Self {
        let (read, write) = tokio::io::split(socket);
        Self { read, write, caught: Caught::new() }
    }
}

impl Conversation for Upgraded {
    fn catch_signals(&mut self) {
        const SIGNALS: &[(&str, SignalKind)] = &[
            ("INT", SignalKind::interrupt()),
            ("TERM", SignalKind::terminate()),
            ("HUP", SignalKind::hangup()),
            ("QUIT", SignalKind::quit()),
            ("USR1", SignalKind::user_defined1()),
            ("USR2", SignalKind::user_defined2()),
        ];
        self.caught = SIGNALS.iter().filter_map(|(name, kind)| Some((*name, signal(*kind).ok()?))).collect();
    }

    fn run<'a>(self: Box<Self>, client: &'a Client, options: AttachOptions) -> Local<'a, Result<bool>>
    where
        Self: 'a,
    {
        Box::pin(run(*self, client, options))
    }
}

/// Copies data both ways until the container closes the stream. Returns `true` if the user detached instead.
async fn run(stream: Upgraded, client: &Client, options: AttachOptions) -> Result<bool> {
    let is_terminal = std::io::stdin().is_terminal();
    let _raw_mode = if options.tty && options.stdin && is_terminal { Some(Mode::raw()?) } else { None };
    let keys = if options.tty && is_terminal {
        Some(DetachKeys::parse(&options.detach_keys).map_err(CliError::from_error)?)
    } else {
        None
    };

    // All four run concurrently, until the first one ends.
    let output = copy_output(stream.read, options.tty);
    let detached =
        async { if options.stdin { copy_input(stream.write, keys).await } else { std::future::pending().await } };
    let size = forward_resizes(client, options.resize.as_deref());
    let signals = forward_signals(client, stream.caught, options.signals.as_deref());
    tokio::select! {
        result = output => result.map(|()| false),
        () = detached => Ok(true),
        () = size => Ok(false),
        error = signals => Err(error),
    }
}

async fn copy_output(mut read: ReadHalf<Socket>, raw: bool) -> Result {
    let mut buffer = vec![0; 32 * 1024];
    let mut decoder = Decoder::new();
    loop {
        let n = match read.read(&mut buffer).await {
            Ok(0) => return Ok(()),
            Ok(n) => n,
            // An engine may reset the connection once the container has exited.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return Ok(()),
            Err(error) => return Err(CliError::new(format!("error during connect: {error}"))),
        };

        if raw {
            stdio::out(&buffer[..n]);
            continue;
        }
        let decoded = decoder.decode(&buffer[..n], |piece| match piece.stream {
            Stream::Stderr | Stream::SystemError => stdio::err(piece.data),
            Stream::Stdin | Stream::Stdout => stdio::out(piece.data),
        });
        decoded.map_err(|e| CliError::new(e.to_string()))?;
    }
}

/// Forwards standard input, and returns only if the user detaches. After EOF, the container may still produce output.
async fn copy_input(mut write: WriteHalf<Socket>, mut keys: Option<DetachKeys>) {
    let mut stdin = tokio::io::stdin();
    let mut buffer = vec![0; 8 * 1024];
    loop {
        let n = match stdin.read(&mut buffer).await {
            Ok(0) | Err(_) => break,
            Ok(n) => n,
        };
        let (bytes, detached) = match &mut keys {
            Some(keys) => keys.filter(&buffer[..n]),
            None => (buffer[..n].to_vec(), false),
        };

        if write.write_all(&bytes).await.and(write.flush().await).is_err() {
            break;
        }
        if detached {
            return;
        }
    }

    // Half-close the connection to signal EOF. The read side stays open.
    let _ = write.shutdown().await;
    std::future::pending().await
}

/// Sends the terminal size to the engine, initially and after each resize. Never returns.
async fn forward_resizes(client: &Client, path: Option<&str>) {
    let changes = signal(SignalKind::window_change());
    if let (Some(path), Ok(mut changes)) = (path, changes) {
        loop {
            send_size(client, path).await;
            if changes.recv().await.is_none() {
                break;
            }
        }
    }
    std::future::pending().await
}

async fn send_size(client: &Client, path: &str) {
    let Some((rows, columns)) = size() else { return };
    let query = Resize { height: Some(rows), width: Some(columns) }.to_query();
    // Retry, because the engine rejects resize requests until the container has started. Until a request
    // succeeds, the container keeps the terminal size that it was created with.
    for _ in 0..10 {
        if client.post(path, &query, None).await.is_ok() {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
}

/// The number of SIGINT or SIGTERM signals after which the CLI exits, even if the container keeps running.
const MAX_INTERRUPTS: usize = 3;

/// Forwards signals to the container. Returns after [`MAX_INTERRUPTS`] SIGINT or SIGTERM signals.
async fn forward_signals(client: &Client, mut caught: Caught, path: Option<&str>) -> CliError {
    let Some(path) = path else {
        return std::future::pending().await;
    };

    let mut interrupts = 0;
    loop {
        let name = next_signal(&mut caught).await;
        interrupts += usize::from(["INT", "TERM"].contains(&name));
        if interrupts == MAX_INTERRUPTS {
            return CliError::new(format!("\ngot {MAX_INTERRUPTS} SIGTERM/SIGINTs, forcefully exiting"));
        }

        let query = KillContainer { signal: name.into() }.to_query();
        // Ignore errors, because the container may have just exited.
        let _ = client.post(path, &query, None).await;
    }
}

/// Waits for any of the signals and returns its name.
async fn next_signal(caught: &mut Caught) -> &'static str {
    std::future::poll_fn(|cx| {
        for (name, stream) in caught.iter_mut() {
            if stream.poll_recv(cx).is_ready() {
                return std::task::Poll::Ready(*name);
            }
        }
        std::task::Poll::Pending
    })
    .await
}

/// Returns the terminal's rows and columns, if there is a terminal.
pub fn size() -> Option<(u16, u16)> {
    nix::ioctl_read_bad!(get_size, nix::libc::TIOCGWINSZ, nix::libc::winsize);
    for descriptor in [nix::libc::STDOUT_FILENO, nix::libc::STDIN_FILENO] {
        let mut size = nix::libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
        // SAFETY: `TIOCGWINSZ` writes one `winsize`, and `size` is valid for that write. The descriptor isn't modified.
        let done = unsafe { get_size(descriptor, &mut size) };
        if done.is_ok() && size.ws_row > 0 && size.ws_col > 0 {
            return Some((size.ws_row, size.ws_col));
        }
    }
    None
}

/// A guard that restores the previous terminal mode when dropped.
pub struct Mode(Termios);

impl Mode {
    fn enter(change: impl FnOnce(&mut Termios)) -> nix::Result<Self> {
        let stdin = std::io::stdin();
        let before = termios::tcgetattr(&stdin)?;
        let mut wanted = before.clone();
        change(&mut wanted);
        termios::tcsetattr(&stdin, SetArg::TCSADRAIN, &wanted)?;
        Ok(Self(before))
    }

    /// Enters raw mode, so that every key goes to the container.
    fn raw() -> Result<Self> {
        Self::enter(termios::cfmakeraw)
            .map_err(|error| CliError::new(format!("cannot set the terminal to raw mode: {error}")))
    }

    /// Disables echo.
    pub fn hidden() -> nix::Result<Self> {
        Self::enter(|wanted| wanted.local_flags.remove(termios::LocalFlags::ECHO))
    }
}

impl Drop for Mode {
    fn drop(&mut self) {
        // Ignore errors, because there is nothing to restore if the terminal is gone.
        let _ = termios::tcsetattr(std::io::stdin(), SetArg::TCSADRAIN, &self.0);
    }
}
