//! Everything that a command needs in order to run: the engine client, and the [`Host`] that performs the command's
//! I/O.
//!
//! Commands do no I/O themselves. On Linux, [`crate::native`] implements `Host`. In a web page, a `Host` can wrap an
//! engine compiled to WebAssembly.

pub mod client;

use crate::error::{CliError, Result, fail_if_any};
use client::{ByteStream, Client, ClientError, Request, Response};
use docker_api::time::UnixTime;
use futures_util::StreamExt;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

#[allow(deprecated)]
pub use crate::compat::Joined;

/// A boxed future that doesn't have to be `Send`.
pub type Local<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// The type of a local file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Folder,
    /// A symlink. Returned only when symlinks aren't followed.
    Link,
    /// A device, a pipe or a socket.
    Other,
}

/// Whether a path is included when its directory is archived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// Include the path.
    Packed,
    /// Exclude the directory itself, but search it, because some of the files in it may be included.
    Searched,
    /// Exclude the path and everything in it.
    LeftOut,
}

/// Decides which paths in a directory are archived.
pub type Chooser = Box<dyn Fn(&str) -> Choice + Send>;

/// Options for creating a tar archive.
pub struct Packing {
    /// The local path to archive.
    pub path: String,
    /// Whether to follow `path` if it is a symlink.
    pub follow: bool,
    /// The name that `path` gets in the archive. If this is `.`, only the directory's contents are archived.
    pub name: String,
    /// Filters the directory's contents. If `None`, everything is included.
    pub chooser: Option<Chooser>,
    /// Whether the archive records the root user as the owner of every file, instead of the file's actual owner.
    pub roots: bool,
}

/// How entry paths are rewritten when an archive is extracted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Renamed {
    /// The number of leading path components to strip.
    pub without: usize,
    /// The path prefix that replaces the stripped components. May be empty.
    pub below: String,
}

/// A failed file operation. [`Host`] reports these as text, so this is the one place that tells them apart.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error("no such file or directory")]
    NotFound,
    #[error("is a directory")]
    IsDirectory,
    #[error("{0}")]
    Other(String),
}

impl From<String> for FileError {
    fn from(message: String) -> Self {
        match message.as_str() {
            "no such file or directory" => Self::NotFound,
            "is a directory" => Self::IsDirectory,
            _ => Self::Other(message),
        }
    }
}

/// The interface through which commands do all their I/O.
pub trait Host {
    /// Sends a request and resolves when the response headers arrive.
    fn send(&self, request: Request) -> Local<'_, std::result::Result<Response, ClientError>>;
    /// Sends a request that upgrades its connection to a bidirectional stream.
    fn converse(&self, request: Request) -> Local<'_, std::result::Result<Box<dyn Conversation>, ClientError>>;
    /// Connects standard input and output to the engine, and copies data both ways until the connection closes.
    fn relay(&self) -> Local<'_, std::result::Result<(), ClientError>> {
        Box::pin(async { Err(ClientError::Broken("streams are not supported in this environment".into())) })
    }
    /// Returns the current time.
    fn now(&self) -> UnixTime;
    /// Sleeps for `duration`.
    fn sleep(&self, duration: Duration) -> Local<'_, ()>;
    /// Waits for the next interrupt (Ctrl-C). The first call starts listening for interrupts. From then on, an
    /// interrupt that arrives while no call is waiting makes the next call complete immediately.
    fn interrupted(&self) -> Local<'_, ()>;
    /// Returns the value of an environment variable.
    fn env(&self, name: &str) -> Option<String>;
    /// Returns the working directory.
    fn folder(&self) -> String {
        "/".into()
    }
    /// Reads a whole file of at most `limit` bytes. The error is the operating system's message.
    fn read_file(&self, path: &str, limit: usize) -> std::result::Result<Vec<u8>, String>;
    /// Opens a file, or standard input if `path` is `None`, as a byte stream.
    fn open_input(&self, path: Option<&str>) -> std::result::Result<ByteStream, String>;
    /// Creates a file. Fails if it already exists.
    fn create_file(&self, path: &str, content: &str) -> std::result::Result<(), String>;
    /// Returns the type of the file at a path. The error is the operating system's message.
    fn look(&self, _path: &str, _follow: bool) -> std::result::Result<FileKind, String> {
        Err("no such file or directory".into())
    }
    /// Creates a tar archive of a file or directory.
    fn pack(&self, _packing: Packing) -> std::result::Result<ByteStream, String> {
        Err("files are not supported in this environment".into())
    }
    /// Extracts a tar archive into a directory. Nothing is written outside that directory.
    fn unpack<'a>(
        &'a self,
        _archive: ByteStream,
        _folder: &'a str,
        _renamed: Renamed,
    ) -> Local<'a, std::result::Result<(), String>> {
        Box::pin(async { Err("files are not supported in this environment".into()) })
    }
    /// Runs `docker-credential-NAME ACTION` with the given input, and returns its output or its error message.
    fn run_credential_helper(&self, _name: &str, _action: &str, _input: &str) -> std::result::Result<String, String> {
        Err("credential helpers are not supported in this environment".into())
    }
    /// Returns the client configuration directory.
    fn settings(&self) -> String {
        let set = |name| self.env(name).filter(|value| !value.is_empty());
        set("DOCKER_CONFIG").unwrap_or_else(|| format!("{}/.docker", set("HOME").unwrap_or_default()))
    }
    /// Returns the values of `--context` and `--host`. Each is empty if it wasn't given.
    fn named(&self) -> (&str, &str) {
        ("", "")
    }
    /// Returns the names of a directory's entries.
    fn list_folder(&self, _path: &str) -> std::result::Result<Vec<String>, String> {
        Err("files are not supported in this environment".into())
    }
    /// Removes a directory recursively. Succeeds if it doesn't exist.
    fn remove_folder(&self, _path: &str) -> std::result::Result<(), String> {
        Err("files are not supported in this environment".into())
    }
    /// Creates a directory and any missing parents, accessible only to the owner. Succeeds if it already exists.
    fn make_folder(&self, path: &str) -> std::result::Result<(), String>;
    /// Writes or replaces a file that only its owner may read. After an error the old file is unchanged.
    fn write_file<'a>(&'a self, path: &'a str, content: ByteStream) -> Local<'a, std::result::Result<(), String>>;
    /// Reads a line from standard input.
    fn read_line(&self) -> std::result::Result<String, String>;
    /// Reads a line from standard input without echoing it. On a terminal, shows `prompt` first.
    fn read_secret(&self, prompt: &str) -> std::result::Result<String, String>;
    /// Writes to standard output.
    fn out(&self, bytes: &[u8]);
    /// Writes to standard error.
    fn err(&self, bytes: &[u8]);
    /// Returns `true` if standard input is a terminal.
    fn stdin_is_terminal(&self) -> bool;
    /// Returns `true` if standard output is a terminal.
    fn stdout_is_terminal(&self) -> bool;
    /// Returns the terminal's rows and columns, if there is a terminal.
    fn terminal_size(&self) -> Option<(u16, u16)>;
}

/// Options for attaching the local standard streams to a container.
#[derive(Debug, Clone, Default)]
pub struct AttachOptions {
    /// Whether to forward standard input.
    pub stdin: bool,
    /// Whether the container has a TTY. If so, the stream isn't multiplexed and the local terminal is put in raw mode.
    pub tty: bool,
    /// The key sequence for detaching.
    pub detach_keys: String,
    /// The API path for terminal resizes, such as `/containers/ID/resize`.
    pub resize: Option<String>,
    /// The API path for forwarding signals, such as `/containers/ID/kill`.
    pub signals: Option<String>,
}

/// A bidirectional stream to a container.
pub trait Conversation {
    /// Starts catching signals, so that they don't kill this process and [`run`](Self::run) can forward them to the
    /// container.
    ///
    /// Call this before starting the container, because a signal may arrive right after the container's first output.
    fn catch_signals(&mut self);
    /// Copies data until the container closes the stream. Returns `true` if the user detached instead.
    fn run<'a>(self: Box<Self>, client: &'a Client, options: AttachOptions) -> Local<'a, Result<bool>>
    where
        Self: 'a;
}

/// The state passed to every command.
pub struct Context {
    /// The engine client.
    pub client: Client,
    /// The full command name, such as `docker service create`.
    pub path: String,
}

impl Context {
    /// Returns the [`Host`] through which the command does its I/O.
    pub fn host(&self) -> &dyn Host {
        self.client.host()
    }

    /// Makes a local path absolute and removes `.` and `..` components.
    pub fn absolute(&self, path: &str) -> String {
        let folder = if path.starts_with('/') { String::new() } else { self.host().folder() };
        crate::compose::clean(&format!("{folder}/{path}"))
    }

    /// Reads a whole file of at most `limit` bytes.
    pub(crate) fn read_file(&self, path: &str, limit: usize) -> std::result::Result<Vec<u8>, FileError> {
        Ok(self.host().read_file(path, limit)?)
    }

    /// Copies a stream to standard output.
    pub async fn print_all(&self, mut pieces: ByteStream) -> Result {
        while let Some(piece) = pieces.next().await {
            self.host().out(&piece.map_err(CliError::new)?);
        }
        Ok(())
    }

    /// Writes a line to standard output.
    pub fn line(&self, text: impl std::fmt::Display) {
        self.host().out(format!("{text}\n").as_bytes());
    }

    /// Writes text to standard output without adding a newline.
    pub fn print(&self, text: &str) {
        self.host().out(text.as_bytes());
    }

    /// Writes a line to standard error.
    pub fn warn(&self, text: impl std::fmt::Display) {
        self.host().err(format!("{text}\n").as_bytes());
    }

    /// Asks for confirmation. Only `y` or `Y` counts as yes.
    pub fn confirm(&self, question: &str) -> Result<bool> {
        self.print(&format!("{question} [y/N] "));
        let answer = self.host().read_line().map_err(CliError::new)?;
        Ok(answer.trim().eq_ignore_ascii_case("y"))
    }

    /// Prints a heading, followed by the names of the objects that a `prune` command removed. Prints nothing if no
    /// objects were removed.
    pub fn print_deleted(&self, what: &str, names: &[String]) {
        if !names.is_empty() {
            self.print(&format!("Deleted {what}:\n{}\n\n", names.join("\n")));
        }
    }

    /// Deletes the named objects of a collection such as `/services`, and prints the name of each that was deleted.
    pub(crate) async fn delete_each(&self, collection: &str, names: &[String], query: &str) -> Result {
        self.each(names, async |name| {
            self.client.delete(&client::path(collection, name, ""), query).await?;
            Ok(name.to_owned())
        })
        .await
    }

    /// Runs `action` for each name and prints what it returns. If `action` fails for a name, the remaining names are
    /// still processed, and all errors are reported at the end.
    pub async fn each<'a, F>(&'a self, names: &'a [String], action: F) -> Result
    where
        F: AsyncFn(&'a str) -> Result<String>,
    {
        let mut errors = Vec::new();
        for name in names {
            match action(name).await {
                Ok(text) if text.is_empty() => {}
                Ok(text) => self.line(text),
                Err(error) => errors.push(error.message),
            }
        }
        fail_if_any(&errors)
    }
}
