//! Former names that released code may still use.

use crate::connection::ProgressFn;

/// Deprecated alias for [`ProgressFn`].
#[deprecated(since = "0.2.0", note = "renamed to `ProgressFn`")]
pub type Told = ProgressFn;
