//! The error type of `swarmlab` commands.

use std::fmt::Display;
use std::process::ExitCode;

use crate::content::ContentError;
use lab_cluster::engine::EngineError;

/// An error that prevents a command from doing its work. It results in exit code 2.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// A chapter or lab couldn't be found or parsed.
    #[error(transparent)]
    Content(#[from] ContentError),
    /// The cluster's engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// An error from a crate that depends on this one.
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
    /// An invalid command line, an unknown name, or another error that is only a message.
    #[error("{0}")]
    Usage(String),
}

impl CliError {
    /// Creates an error from a message.
    pub fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// Returns a function that wraps an I/O error, prefixing it with `what`.
    pub fn io<E: Display>(what: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::Usage(format!("{what}: {error}"))
    }

    /// Prints the error to standard error and returns exit code 2.
    pub fn report(self) -> ExitCode {
        eprintln!("swarmlab: {self}");
        ExitCode::from(2)
    }
}
