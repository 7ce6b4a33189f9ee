//! The server of the marking page. It speaks the workbench's protocol, and knows nothing about marks.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use lab_learner::terminal::Opened;
use lab_runner::error::CliError;
use lab_runner::listener;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};

use crate::files::Files;
use crate::hosts::AllowedHosts;
use crate::site::{self, MAX_CONNECTIONS, Site};
use crate::terminals::{Sent, Terminals};
use crate::{homework, message};

/// The maximum size of a request, in bytes. One may name an answer of every student.
const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// A terminal's rows and columns until the page reports them.
const SIZE: (u16, u16) = (16, 120);

/// The gradebook behind the page.
pub trait Backend: Send + Sync {
    /// Answers a request. A `task` in the answer is Markdown, which the page receives as HTML.
    fn answer(&self, request: &Value) -> Result<Value, CliError>;

    /// Returns the options with which `swarmlab grade` and `swarmlab mark` work on a request's assignment.
    fn options(&self, request: &Value) -> Result<Vec<OsString>, CliError>;
}

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
enum Request {
    Seen {
        terminal: u32,
        at: u64,
    },
    Size {
        terminal: u32,
        rows: u16,
        columns: u16,
    },
    /// Opens a shell in the cluster of a replayed answer.
    Shell {
        item: String,
        node: String,
    },
    /// Replays the answers that have no replay.
    Grade,
    /// Closes the terminal.
    Close,
    #[serde(other)]
    ForBackend,
}

/// Serves the page under the path `/KEY/`, forever.
pub async fn serve(listener: TcpListener, key: String, backend: Arc<dyn Backend>) {
    let site = Arc::new(Site {
        files: Files::for_marking().into(),
        key,
        hosts: AllowedHosts { is_public: false, names: Vec::new() },
    });
    let on_connection = |stream, _| {
        let site = site.clone();
        let backend = backend.clone();
        site::connection(stream, move |request| {
            let on_socket = |upgrade| drop(tokio::spawn(serve_page(backend.clone(), upgrade)));
            std::future::ready(Ok(site::answer(&site, request, on_socket)))
        })
    };
    listener::connections(listener, MAX_CONNECTIONS, on_connection).await;
}

async fn serve_page(backend: Arc<dyn Backend>, upgrade: OnUpgrade) -> Result<(), tungstenite::Error> {
    let Ok(upgraded) = upgrade.await else { return Ok(()) };
    let config = WebSocketConfig::default().max_message_size(Some(MAX_MESSAGE_BYTES));
    let mut socket = WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config)).await;

    let changed = Arc::new(Notify::new());
    let notifier = changed.clone();
    let terminals = Terminals::new(move || notifier.notify_one());
    let mut page = Page { backend, terminals, sent: Sent::new(), process: Arc::default() };
    let mut listed = Value::Null;

    loop {
        if listed != page.terminals.list() {
            listed = page.terminals.list();
            socket.feed(Message::text(json!({ "terminals": listed }).to_string())).await?;
        }
        while let Some(frame) = page.terminals.next(&mut page.sent) {
            socket.feed(Message::binary(frame)).await?;
        }
        socket.flush().await?;

        let received = tokio::select! {
            received = socket.next() => received.transpose()?,
            () = changed.notified() => continue,
        };
        match received {
            Some(Message::Text(text)) => {
                if let Some(reply) = page.reply(&text) {
                    socket.feed(Message::text(json!({ "reply": reply }).to_string())).await?;
                }
            }
            Some(Message::Binary(frame)) => {
                if let Some((terminal, keys)) = message::typed(&frame) {
                    page.terminals.send_input(terminal, keys);
                }
            }
            Some(Message::Close(_)) | None => return Ok(()),
            Some(_) => {}
        }
    }
}

/// One open page. It has at most one terminal, which ends with it.
struct Page {
    backend: Arc<dyn Backend>,
    terminals: Arc<Terminals>,
    sent: Sent,
    /// The ID of the terminal's process, or 0 if none is running.
    process: Arc<AtomicU32>,
}

impl Page {
    /// Handles a request. That blocks the server, which has one user, and whose requests must run in order anyway.
    fn reply(&mut self, text: &str) -> Option<Value> {
        let request: Value = serde_json::from_str(text).unwrap_or_default();
        match self.handle(&request) {
            Ok(value) => Some(json!({ "id": request.get("id")?, "value": value })),
            Err(error) => Some(json!({ "id": request["id"], "error": error.to_string() })),
        }
    }

    fn handle(&mut self, request: &Value) -> Result<Value, CliError> {
        match Request::deserialize(request).map_err(CliError::other)? {
            Request::Seen { terminal, at } => self.terminals.acknowledge(&mut self.sent, terminal, at),
            Request::Size { terminal, rows, columns } => self.terminals.resize(terminal, (rows, columns)),
            Request::Shell { item, node } => {
                self.run(&format!("{item} on {node}"), request, "mark", &["shell", "--", &item, &node])?
            }
            Request::Grade => self.run("Replays", request, "grade", &[])?,
            Request::Close => self.close(),
            Request::ForBackend => {
                let mut answer = self.backend.answer(request)?;
                if let Some(Value::String(task)) = answer.get_mut("task") {
                    *task = homework::text::without_pictures(task);
                }
                return Ok(answer);
            }
        }
        Ok(true.into())
    }

    fn run(&mut self, title: &str, request: &Value, subcommand: &str, args: &[&str]) -> Result<(), CliError> {
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("swarmlab")
            .arg(subcommand)
            .args(self.backend.options(request)?)
            .args(args)
            .env("TERM", "xterm-256color");
        self.close();

        let opened = Opened::on_host(command, SIZE).map_err(CliError::io("cannot open a terminal"))?;
        self.process = Arc::new(opened.process_id().unwrap_or(0).into());
        let process = self.process.clone();
        self.terminals.open(title, SIZE, "", |_| Ok(opened), move || process.store(0, Ordering::SeqCst));
        Ok(())
    }

    fn close(&self) {
        if let id @ 1.. = self.process.swap(0, Ordering::SeqCst) {
            // It then removes its clusters.
            let _ = kill(Pid::from_raw(id.cast_signed()), Signal::SIGTERM);
        }
        self.terminals.clear();
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.close();
    }
}
