//! Parses Dockerfiles and applies their instructions to an image configuration. This crate does no I/O: the caller
//! handles files, containers and images.
//!
//! [`parse`] parses a whole file and reports errors with Docker's messages and a line number. [`expand_word`] substitutes
//! variables when a step runs. [`Settings`] accumulates the image configuration.
//!
//! Features that need BuildKit, such as heredocs and `RUN --mount`, are rejected with a specific error. Parser
//! directives other than `escape` are ignored.

mod compat;
mod error;
mod lines;
mod parse;
mod settings;
mod words;

pub use compat::{expand, trigger};
pub use error::{ExpansionError, InstructionError};
pub use parse::{Call, Command, Copying, Dockerfile, Step, parse, parse_trigger};
pub use settings::{Settings, joined};
pub use words::expand_word;

/// The maximum size of a Dockerfile in bytes.
pub const MAX_DOCKERFILE: usize = 1 << 20;

/// An error in a Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An error on a specific line (1-based).
    #[error("dockerfile parse error on line {0}: {1}")]
    At(usize, String),
    /// An error about the file as a whole.
    #[error("{0}")]
    Whole(String),
}
