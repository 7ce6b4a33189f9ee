//! The runtime's error type. Each error has a message for the user and a [`Kind`], which `engine-api` maps to an HTTP
//! status.

use std::io;

use image_reference::ReferenceError;

/// The class of an error, from which the node daemon derives a status code and an exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Kind {
    /// The named container, image or exec does not exist (404).
    NotFound,
    /// The request conflicts with the current state (409). For example, the name or image is in use, or the container
    /// is stopped.
    Conflict,
    /// The object exists, but the user may not modify it or take it over (403).
    Forbidden,
    /// The request is invalid (400).
    InvalidArgument,
    /// The program to run does not exist in the container (exit code 127).
    CommandNotFound,
    /// The program to run is not executable (exit code 126).
    CommandNotExecutable,
    /// The operation is not supported on this machine or in this mode (501 or 500).
    Unsupported,
    /// Stored state failed its checksum.
    Corrupt,
    /// A disk, kernel or shim failure (500).
    Internal,
}

/// A runtime error: a kind, and a message that says what failed and, if known, how to fix it.
#[derive(Debug, Clone, thiserror::Error, serde::Serialize, serde::Deserialize)]
#[error("{message}")]
pub struct Error {
    /// The kind of error.
    pub kind: Kind,
    /// The message.
    pub message: String,
}

/// The result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Creates an error from a kind and a complete message.
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Error { kind, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Kind::InvalidArgument, message)
    }

    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(Kind::Conflict, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(Kind::NotFound, message)
    }

    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(Kind::Internal, message)
    }

    /// Returns the exit code that `docker run` uses when a start fails with this error.
    pub fn exit_code(&self) -> i32 {
        match self.kind {
            Kind::CommandNotFound => 127,
            Kind::CommandNotExecutable => 126,
            _ => 128,
        }
    }
}

impl From<ReferenceError> for Error {
    fn from(error: ReferenceError) -> Self {
        Self::invalid(error.to_string())
    }
}

/// Adds context to an I/O error. If the disk is full or memory has run out, the message also gets a hint, because only
/// the user can fix those problems.
pub(crate) trait Context<T> {
    /// Prefixes the error with the operation that failed.
    fn context(self, what: impl FnOnce() -> String) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for std::result::Result<T, E> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T> {
        self.map_err(|e| {
            let e: io::Error = e.into();
            let hint = match e.raw_os_error() {
                Some(nix::libc::ENOSPC) => " (the disk is full: free up space on the state directory's filesystem)",
                Some(nix::libc::ENOMEM) => " (out of memory)",
                _ => "",
            };
            Error::internal(format!("{}: {e}{hint}", what()))
        })
    }
}
