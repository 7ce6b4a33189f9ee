//! Released names that only forward to their replacements.

use crate::scenario::Scenario;

/// The former name of [`Scenario`].
#[deprecated(since = "0.2.0", note = "renamed to `Scenario`")]
pub type Story = Scenario;

/// The former name of [`Op`](crate::Op).
pub use crate::scenario::Op as Act;

// This is a re-export because a type alias can't be used as a tuple constructor.
/// The former name of [`Reproducer`](crate::Reproducer).
pub use crate::scenario::Reproducer as Told;
