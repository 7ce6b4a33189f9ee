//! The error type of `swarmlab` commands.

use std::process::ExitCode;

use crate::content::ContentError;
use lab_cluster::engine::EngineError;

/// The environment variable that a parent process sets if it will ask the learner to confirm discarding work. With this
/// variable set, [`CliError::NeedsConsent`] prints only the objects that would be discarded, and the exit code is
/// [`NEEDS_CONSENT`].
pub const PARENT_ASKS: &str = "SWARMLAB_PARENT_ASKS";
/// The exit code that tells a parent process to ask the learner for confirmation; see [`PARENT_ASKS`].
pub const NEEDS_CONSENT: u8 = 3;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// An error that prevents a command from doing its work. It results in exit code 2.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// A chapter or lab couldn't be found or parsed.
    #[error(transparent)]
    Content(#[from] ContentError),
    /// The cluster's engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// An operation on a file, a socket, a process or the terminal failed.
    #[error("{context}: {source}")]
    Io {
        /// What couldn't be done, or the file that it was done to.
        context: String,
        /// The underlying error.
        source: Cause,
    },
    /// An error from a crate that depends on this one.
    #[error(transparent)]
    Other(Cause),
    /// The command needs confirmation to discard the objects listed in the string, but can't ask because there is no
    /// terminal.
    #[error("{0}\nThe lab wasn't changed. Pass `--yes` to discard the objects listed above.")]
    NeedsConsent(String),
    /// An invalid command line, an unknown name, or any other error that consists only of a message.
    #[error("{0}")]
    Usage(String),
}

/// An error whose message already includes that of its cause.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Explained {
    message: String,
    source: Cause,
}

impl CliError {
    /// Creates an error from a message.
    pub fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// Wraps an error of another type.
    pub fn other(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Other(Box::new(error))
    }

    /// Wraps an error, and shows `message` in place of its own.
    pub fn explained(message: String, error: impl Into<Cause>) -> Self {
        Self::other(Explained { message, source: error.into() })
    }

    /// Creates an error from the problems in a file, one per line.
    pub fn diagnostics(diagnostics: &[lab::Diagnostic]) -> Self {
        ContentError::Malformed(diagnostics.to_vec()).into()
    }

    /// Returns a function that wraps an I/O error, prefixing it with `context`.
    pub fn io<E: Into<Cause>>(context: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::caused_by(context, error)
    }

    /// Wraps an I/O error, for a `context` that is built at run time.
    pub fn caused_by(context: impl Into<String>, error: impl Into<Cause>) -> Self {
        Self::Io { context: context.into(), source: error.into() }
    }

    /// Prints the error to standard error and returns the exit code.
    pub fn report(self) -> ExitCode {
        if let Self::NeedsConsent(what) = &self
            && std::env::var_os(PARENT_ASKS).is_some()
        {
            eprintln!("swarmlab: {what}");
            return ExitCode::from(NEEDS_CONSENT);
        }

        eprintln!("swarmlab: {self}");
        // A full disk can be behind almost any error, and it also keeps the logs from saying so.
        if let Some(problem) = lab_cluster::problems::full_disk() {
            eprintln!("swarmlab: {problem}");
        }
        ExitCode::from(2)
    }
}
