//! Released names that only adapt: former names, and functions that report their errors as text.

use crate::{Address, ConnectOptions, DEFAULT_HOST, Endpoint};

/// The former name of [`ConnectError`](crate::ConnectError).
pub use crate::ConnectError as Trouble;

/// Deprecated alias of [`ConnectOptions`].
#[deprecated(since = "0.2.0", note = "renamed to `ConnectOptions`")]
pub type Wanted<'a> = ConnectOptions<'a>;

/// Deprecated alias of [`DEFAULT_HOST`].
#[deprecated(since = "0.2.0", note = "renamed to `DEFAULT_HOST`")]
pub const USUAL: &str = DEFAULT_HOST;

/// Resolves the engine endpoint. `variable` looks up an environment variable.
///
/// # Errors
/// Returns Docker's error message if the address is invalid, or if a context or certificate is missing.
pub fn find(options: &ConnectOptions<'_>, variable: &dyn Fn(&str) -> Option<String>) -> Result<Endpoint, String> {
    crate::find::find_endpoint(options, variable).map_err(|error| error.to_string())
}

impl Address {
    /// Parses an address.
    ///
    /// # Errors
    /// Returns Docker's error message if the address is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::from_text(text).map_err(|error| error.to_string())
    }
}
