//! Adds advice to an error's message, and keeps the error as the cause.

use std::error::Error;

/// An error, followed by what the user can do about it.
#[derive(Debug, thiserror::Error)]
#[error("{source}; {remedy}")]
pub struct WithRemedy<E: Error> {
    source: E,
    remedy: &'static str,
}

/// Appends `remedy` to the message of `source`.
pub fn with_remedy<E: Error>(source: E, remedy: &'static str) -> WithRemedy<E> {
    WithRemedy { source, remedy }
}
