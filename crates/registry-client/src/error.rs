//! Registry errors. The messages match Docker Engine's.

use http::StatusCode;

/// The result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// A failed registry operation. The error never contains credentials, so any URL in it is shown without its query
/// string.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The registry rejected the request. `code` and `message` are empty if it only sent a status.
    #[error("{}", rejection_message(*status, code, message))]
    Refused {
        /// HTTP status.
        status: u16,
        /// The registry's error code, such as `MANIFEST_UNKNOWN`.
        code: String,
        /// The registry's error message.
        message: String,
    },
    /// The registry requires credentials, but none were given.
    #[error("{request}: no basic auth credentials")]
    NoLogin {
        /// The request, formatted as `Get "URL"`.
        request: String,
    },
    /// The registry was unreachable, or the connection broke or timed out.
    #[error("{request}: {why}")]
    Failed {
        /// The request, formatted as `Get "URL"`.
        request: String,
        /// The cause of the failure.
        why: String,
    },
    /// The response is malformed, or doesn't match its digest or length.
    #[error("{0}")]
    Damaged(String),
    /// A local failure, such as a file that can't be written.
    #[error("{0}")]
    Here(String),
}

impl Error {
    /// Returns whether the registry responded with 404 Not Found.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Returns whether the credentials were missing or rejected.
    pub fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Refused { status: 401, .. } | Self::NoLogin { .. })
    }
}

fn rejection_message(status: u16, code: &str, message: &str) -> String {
    if code.is_empty() && message.is_empty() {
        let reason = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason()).unwrap_or_default();
        return format!("received unexpected HTTP status: {status} {reason}").trim_end().to_owned();
    }
    match code {
        "" => message.to_owned(),
        code => format!("{}: {message}", code.to_lowercase().replace('_', " ")),
    }
}
