//! Exposes the standard streams of a container or exec instance as channels.

use bytes::Bytes;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use super::client;
use crate::shim::wire::{self, Kind, Notice, Reply, Request};

/// A message from a client to an attached process.
#[derive(Debug, Clone)]
pub enum Input {
    /// Bytes for standard input.
    Data(Bytes),
    /// Closes standard input.
    Eof,
    /// The terminal's new size.
    Resize {
        /// Rows.
        height: u16,
        /// Columns.
        width: u16,
    },
    /// A signal for an exec instance's process. It is ignored on a container's stream; use `kill` instead.
    Signal(i32),
}

/// A message from an attached process to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Data from standard output or the terminal.
    Stdout(Bytes),
    /// Data from standard error.
    Stderr(Bytes),
    /// The process exited with this code. This is the last message.
    Exit(i32),
}

/// A connection to the standard streams of a running process.
///
/// Both channels are bounded, so an exec process blocks if its output is read too slowly. Dropping `input` leaves
/// `output` open. Dropping `output` closes the connection, but the process keeps running.
#[derive(Debug)]
pub struct Attached {
    /// Sends input to the process.
    pub input: mpsc::Sender<Input>,
    /// Receives the process's output. The channel closes after [`Output::Exit`], or earlier if the connection to the
    /// shim is lost.
    pub output: mpsc::Receiver<Output>,
}

/// Connects a shim stream to a pair of channels. The shim's acknowledgement must already have been read.
pub(crate) fn attach(stream: UnixStream) -> Attached {
    let (input, from_client) = mpsc::channel(16);
    let (to_client, output) = mpsc::channel(16);
    let (reader, writer) = tokio::io::split(stream);

    // One Tokio task handles both input and output. It closes the connection when the output ends or the receiver is
    // dropped.
    tokio::spawn(async move {
        tokio::select! {
            () = forward_input(from_client, writer) => {}
            () = forward_output(reader, &to_client) => {}
            () = to_client.closed() => {}
        }
    });
    Attached { input, output }
}

/// Sends a client's input to the shim. It never returns, because the output continues after the input ends.
async fn forward_input(mut from_client: mpsc::Receiver<Input>, mut writer: WriteHalf<UnixStream>) {
    while let Some(input) = from_client.recv().await {
        let mut bytes = Vec::new();
        match input {
            Input::Data(data) => {
                for part in data.chunks(wire::MAX_FRAME) {
                    wire::frame(Kind::Data, part, &mut bytes);
                }
            }
            Input::Eof => wire::frame(Kind::Eof, &[], &mut bytes),
            Input::Resize { height, width } => wire::json(&Request::Resize { height, width }, &mut bytes),
            Input::Signal(signal) => wire::json(&Request::Signal { signal }, &mut bytes),
        }
        if writer.write_all(&bytes).await.is_err() {
            break;
        }
    }
    std::future::pending::<()>().await;
}

/// Sends a process's output to the client, until the shim or the client disconnects.
async fn forward_output(mut reader: ReadHalf<UnixStream>, to_client: &mpsc::Sender<Output>) {
    while let Ok(Some((kind, bytes))) = client::next(&mut reader).await {
        let out = match kind {
            Kind::Data => Output::Stdout(bytes.into()),
            Kind::Err => Output::Stderr(bytes.into()),
            Kind::Eof => continue,
            Kind::Json => match client::reply(&bytes) {
                Ok(Reply::Notice(Notice::Exited { code, .. } | Notice::ExecDied { code, .. })) => Output::Exit(code),
                _ => continue,
            },
        };
        if to_client.send(out).await.is_err() {
            break;
        }
    }
}
