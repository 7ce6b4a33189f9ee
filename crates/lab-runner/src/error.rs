//! The error of a command that couldn't do its work.

use std::fmt::Display;
use std::process::ExitCode;

use crate::content::ContentError;
use lab_cluster::engine::EngineError;

/// Why a command could not do its work: exit code 2.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The content.
    #[error(transparent)]
    Content(#[from] ContentError),
    /// The engine.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// An error of a crate above this one.
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
    /// A wrong command line, or a name that is not known.
    #[error("{0}")]
    Usage(String),
}

impl Failure {
    /// A wrong command line.
    pub fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// Names what could not be read or written.
    pub fn io<E: Display>(what: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::Usage(format!("{what}: {error}"))
    }

    /// Tells the failure.
    pub fn report(self) -> ExitCode {
        eprintln!("swarmlab: {self}");
        ExitCode::from(2)
    }
}
