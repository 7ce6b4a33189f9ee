//! The error type of commands: a message for standard error and an exit code.

use std::fmt;

/// The exit code for invalid flags, and for engine errors in `run` and `create`.
pub const EXIT_USAGE: u8 = 125;

/// A command failure. If the message is empty, nothing is printed and only the exit code is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CliError {
    /// Text for standard error, without a final newline.
    pub message: String,
    /// Exit code of the process.
    pub code: u8,
}

impl CliError {
    /// Creates an error with exit code 1.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), code: 1 }
    }

    /// Creates an error with exit code 1 that shows the message of `error`.
    pub(crate) fn from_error(error: impl std::error::Error) -> Self {
        Self::new(error.to_string())
    }

    /// Creates an error with the given exit code.
    pub fn with_code(code: u8, message: impl Into<String>) -> Self {
        Self { message: message.into(), code }
    }

    /// Creates an error without a message, to pass on the exit code of a container or of a `docker exec` command.
    pub fn silent(code: u8) -> Self {
        Self { message: String::new(), code }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for CliError {}

impl From<String> for CliError {
    fn from(message: String) -> Self {
        Self::new(message)
    }
}

/// Fails with one line for each of `errors`, unless there are none.
pub(crate) fn fail_if_any(errors: &[String]) -> Result {
    if errors.is_empty() { Ok(()) } else { Err(CliError::new(errors.join("\n"))) }
}

/// The result type of commands.
pub type Result<T = ()> = std::result::Result<T, CliError>;
