//! Timestamps in nanoseconds since the Unix epoch. The crates that do no I/O receive the time as input and never read a
//! clock.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Nanoseconds since 1970-01-01T00:00:00Z. Zero means "never", and is used for timestamps that haven't been set yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(i64);

impl Timestamp {
    /// The epoch, which stands for "never".
    pub const ZERO: Self = Self(0);

    /// Creates a timestamp from nanoseconds since the epoch.
    pub const fn from_nanos(nanos: i64) -> Self {
        Self(nanos)
    }

    /// Creates a timestamp from whole seconds since the epoch.
    pub const fn from_secs(secs: i64) -> Self {
        Self(secs.saturating_mul(1_000_000_000))
    }

    /// Returns the number of nanoseconds since the epoch.
    pub const fn as_nanos(self) -> i64 {
        self.0
    }

    /// Adds a duration, saturating at the maximum timestamp.
    #[must_use]
    pub fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is in the future.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    /// Shifts the timestamp by `offset_nanos`, forward or backward, to follow a clock adjustment.
    #[must_use]
    pub const fn moved(self, offset_nanos: i64) -> Self {
        Self(self.0.saturating_add(offset_nanos))
    }

    /// Returns whether the timestamp is unset.
    pub const fn is_zero(self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for Timestamp {
    /// Formats as RFC 3339 in UTC with nanoseconds, like Docker.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stamp = jiff::Timestamp::from_nanosecond(i128::from(self.0)).map_err(|_| fmt::Error)?;
        fmt::Display::fmt(&stamp, f)
    }
}

/// The error returned when a string is not an RFC 3339 timestamp.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not an RFC 3339 time")]
pub struct InvalidTimestamp(pub String);

impl FromStr for Timestamp {
    type Err = InvalidTimestamp;

    fn from_str(text: &str) -> Result<Self, InvalidTimestamp> {
        let invalid = || InvalidTimestamp(text.chars().take(64).collect());
        let stamp: jiff::Timestamp = text.parse().map_err(|_| invalid())?;
        i64::try_from(stamp.as_nanosecond()).map(Self).map_err(|_| invalid())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_prints_and_parses_as_rfc_3339() {
        let stamp: Timestamp = "2026-11-21T08:00:00.5Z".parse().unwrap();
        assert_eq!(stamp.to_string(), "2026-11-21T08:00:00.5Z");
        assert_eq!(stamp.plus(Duration::from_secs(1)).since(stamp), Duration::from_secs(1));
        assert_eq!(stamp.since(stamp.plus(Duration::from_secs(1))), Duration::ZERO);
    }
}
