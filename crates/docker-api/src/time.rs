//! Time formats of the Engine API: Go's RFC 3339 with nanoseconds, and the values of `since` and `until`.
//!
//! Callers pass in the current time. All output is in UTC, like the engine's.

use jiff::Timestamp;
use std::fmt;

/// The zero value of Go's time type. In a required timestamp field, the Engine API uses this value to mean "never".
pub const ZERO: &str = "0001-01-01T00:00:00Z";

/// A point in time, in seconds and nanoseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixTime {
    /// Whole seconds, negative before 1970.
    pub seconds: i64,
    /// Nanoseconds after `seconds`, below 1e9.
    pub nanos: u32,
}

impl UnixTime {
    /// Creates a time from seconds and nanoseconds. `nanos` is clamped to 999,999,999.
    pub fn new(seconds: i64, nanos: u32) -> Self {
        Self { seconds, nanos: nanos.min(999_999_999) }
    }

    /// Creates a time from nanoseconds since the Unix epoch.
    pub fn from_nanos(nanos: i128) -> Self {
        // Dividing an `i128` is very slow on a 32-bit CPU, such as the online book's.
        if let Ok(nanos) = i64::try_from(nanos) {
            return Self { seconds: nanos.div_euclid(1_000_000_000), nanos: nanos.rem_euclid(1_000_000_000) as u32 };
        }

        let seconds = nanos.div_euclid(1_000_000_000);
        Self {
            seconds: seconds.clamp(i64::MIN as i128, i64::MAX as i128) as i64,
            nanos: nanos.rem_euclid(1_000_000_000) as u32,
        }
    }

    /// Returns the nanoseconds since the Unix epoch.
    pub fn as_nanos(self) -> i128 {
        self.seconds as i128 * 1_000_000_000 + self.nanos as i128
    }

    /// Returns `true` if this is Go's zero time, [`ZERO`].
    pub fn is_zero_time(self) -> bool {
        self.seconds == -62_135_596_800
    }

    /// Parses an RFC 3339 timestamp with any UTC offset.
    pub fn parse_rfc3339(text: &str) -> Result<Self, TimeError> {
        let invalid = || TimeError::Invalid(text.chars().take(64).collect());
        if text.len() > 64 {
            return Err(invalid());
        }
        let time: Timestamp = text.parse().map_err(|_| invalid())?;
        Ok(Self::from_nanos(time.as_nanosecond()))
    }

    /// Formats the time as Unix seconds with nine decimals, for use in the query string of a `logs` or `events`
    /// request.
    pub fn to_param(self) -> String {
        format!("{}.{:09}", self.seconds, self.nanos)
    }
}

/// Formats as `2024-05-01T10:00:00.123Z`. The fraction has no trailing zeros and is omitted if it is zero.
impl fmt::Display for UnixTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ok(time) = Timestamp::new(self.seconds, 0) else {
            return f.write_str(ZERO);
        };
        write!(f, "{}", time.strftime("%Y-%m-%dT%H:%M:%S"))?;
        if self.nanos != 0 {
            let fraction = format!("{:09}", self.nanos);
            write!(f, ".{}", fraction.trim_end_matches('0'))?;
        }
        f.write_str("Z")
    }
}

/// Formats a log timestamp, which always has nine decimals: `2024-05-01T10:00:00.123000000Z`.
pub fn format_fixed(time: UnixTime) -> String {
    let whole = UnixTime::new(time.seconds, 0).to_string();
    format!("{}.{:09}Z", whole.trim_end_matches('Z'), time.nanos)
}

/// Parses a `since` or `until` query parameter: `SECONDS` or `SECONDS.FRACTION`. Returns `None` if it is empty.
///
/// The fraction is padded on the right, so `1.5` is one and a half seconds.
pub fn parse_param(text: &str) -> Result<Option<UnixTime>, TimeError> {
    if text.is_empty() {
        return Ok(None);
    }

    let invalid = || TimeError::Invalid(text.chars().take(64).collect());
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let seconds: i64 = seconds.parse().map_err(|_| invalid())?;
    if fraction.len() > 9 || !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return Err(invalid());
    }
    let nanos = if fraction.is_empty() { 0 } else { format!("{fraction:0<9}").parse().map_err(|_| invalid())? };
    Ok(Some(UnixTime { seconds, nanos }))
}

/// Parses the value of `--since` or `--until`.
///
/// Accepts a Go duration (counted back from `now`), an RFC 3339 time, a date or time without a zone (read as UTC), or
/// Unix seconds.
pub fn parse_since(text: &str, now: UnixTime) -> Result<UnixTime, TimeError> {
    if let Ok(nanos) = parse_duration(text) {
        return Ok(UnixTime::from_nanos(now.as_nanos() - nanos as i128));
    }
    if let Ok(time) = UnixTime::parse_rfc3339(text) {
        return Ok(time);
    }

    // Complete a date, or a time that ends with its hour, minute or second.
    if text.contains('-') && text.len() <= 40 {
        let padded = match text.len() {
            10 => format!("{text}T00:00:00Z"), // 2006-01-02
            13 => format!("{text}:00:00Z"),    // 2006-01-02T15
            16 => format!("{text}:00Z"),       // 2006-01-02T15:04
            _ => format!("{text}Z"),
        };
        if let Ok(time) = UnixTime::parse_rfc3339(&padded) {
            return Ok(time);
        }
    }

    parse_param(text)?.ok_or_else(|| TimeError::Invalid(String::new()))
}

/// Parses a Go duration such as `1h30m`, `250ms` or `-1.5s` into nanoseconds. Only `0` may omit the unit.
pub fn parse_duration(text: &str) -> Result<i64, TimeError> {
    let excerpt = || text.chars().take(64).collect::<String>();
    let invalid = || TimeError::Duration(excerpt());
    let negative = text.starts_with('-');
    let mut rest = text.trim_prefix(['-', '+']);
    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() || rest.len() > 64 {
        return Err(invalid());
    }

    // Add up the parts, each of which is a number and a unit.
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total: i128 = 0;
    while !rest.is_empty() {
        let number_len = rest.find(|c: char| !is_numeric(c)).unwrap_or(rest.len());
        let (number, after_number) = rest.split_at(number_len);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
            return Err(invalid());
        }

        if after_number.is_empty() {
            return Err(TimeError::MissingUnit(excerpt()));
        }
        let unit_len = after_number.find(is_numeric).unwrap_or(after_number.len());
        let (unit, after_unit) = after_number.split_at(unit_len);
        let Some(scale) = unit_nanos(unit) else {
            return Err(TimeError::UnknownUnit { unit: unit.chars().take(16).collect(), text: excerpt() });
        };

        total += scaled(whole, fraction, scale).ok_or_else(invalid)?;
        rest = after_unit;
    }

    let total = if negative { -total } else { total };
    i64::try_from(total).map_err(|_| invalid())
}

fn unit_nanos(unit: &str) -> Option<i128> {
    Some(match unit {
        "ns" => 1,
        "us" | "µs" | "μs" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        _ => return None,
    })
}

/// Multiplies the decimal number `whole.fraction` by `scale`. Either part may be empty.
fn scaled(whole: &str, fraction: &str, scale: i128) -> Option<i128> {
    let parse = |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<i64>().ok().map(i128::from) };
    let fraction = &fraction[..fraction.len().min(18)];
    Some(parse(whole)? * scale + parse(fraction)? * scale / 10i128.pow(fraction.len() as u32))
}

/// Formats nanoseconds as a Go duration: `1h0m0s`, `1.5s`, `250ms`, `0s`.
pub fn format_duration(nanos: i64) -> String {
    if nanos == 0 {
        return "0s".into();
    }

    let sign = if nanos < 0 { "-" } else { "" };
    let n = nanos.unsigned_abs();
    let text = match n {
        0..1_000 => format!("{n}ns"),
        1_000..1_000_000 => format!("{}µs", decimal(n, 1_000)),
        1_000_000..1_000_000_000 => format!("{}ms", decimal(n, 1_000_000)),
        _ => {
            const MINUTE: u64 = 60_000_000_000;
            let hours = n / MINUTE / 60;
            let minutes = n / MINUTE % 60;
            let seconds = decimal(n % MINUTE, 1_000_000_000);
            match (hours, minutes) {
                (0, 0) => format!("{seconds}s"),
                (0, _) => format!("{minutes}m{seconds}s"),
                _ => format!("{hours}h{minutes}m{seconds}s"),
            }
        }
    };
    format!("{sign}{text}")
}

/// Formats `value / unit` without trailing zeros. `unit` is a power of ten.
fn decimal(value: u64, unit: u64) -> String {
    let fraction = value % unit;
    let width = unit.ilog10() as usize;
    let text = format!("{}.{:0width$}", value / unit, fraction);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// An invalid time or duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// The input matches none of the supported formats.
    #[error("failed to parse value as time or duration: {0:?}")]
    Invalid(String),
    /// The input is not a Go duration.
    #[error("time: invalid duration {0:?}")]
    Duration(String),
    /// A number has no unit.
    #[error("time: missing unit in duration {0:?}")]
    MissingUnit(String),
    /// The unit is not one of Go's duration units.
    #[error("time: unknown unit {unit:?} in duration {text:?}")]
    UnknownUnit {
        /// The unknown unit.
        unit: String,
        /// The full input.
        text: String,
    },
}

/// Formats nanoseconds as an approximate duration, such as `5 seconds`, `About a minute` or `3 weeks`.
pub fn human_duration(nanos: i128) -> String {
    let seconds = nanos / 1_000_000_000;
    let minutes = seconds / 60;
    let hours = (nanos as f64 / 3.6e12 + 0.5) as i128;
    match seconds {
        ..1 => "Less than a second".into(),
        1 => "1 second".into(),
        2..60 => format!("{seconds} seconds"),
        _ if minutes == 1 => "About a minute".into(),
        _ if minutes < 60 => format!("{minutes} minutes"),
        _ if hours == 1 => "About an hour".into(),
        _ if hours < 48 => format!("{hours} hours"),
        _ if hours < 24 * 7 * 2 => format!("{} days", hours / 24),
        _ if hours < 24 * 30 * 2 => format!("{} weeks", hours / 24 / 7),
        _ if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        _ => format!("{} years", hours / 24 / 365),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn fractions_lose_their_trailing_zeros() {
        assert_eq!(UnixTime::new(0, 0).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(UnixTime::new(1, 120_000_000).to_string(), "1970-01-01T00:00:01.12Z");
        assert_eq!(format_fixed(UnixTime::new(1, 120_000_000)), "1970-01-01T00:00:01.120000000Z");
        assert!(UnixTime::parse_rfc3339(ZERO).unwrap().is_zero_time());
        assert_eq!(
            UnixTime::parse_rfc3339("2024-05-01T12:00:00.5+02:00").unwrap().to_string(),
            "2024-05-01T10:00:00.5Z"
        );
    }

    #[test]
    fn since_takes_durations_dates_and_seconds() {
        let now = UnixTime::new(100_000, 0);
        assert_eq!(parse_since("1m", now).unwrap(), UnixTime::new(99_940, 0));
        assert_eq!(parse_since("1970-01-02", now).unwrap(), UnixTime::new(86_400, 0));
        assert_eq!(parse_since("1970-01-02T01", now).unwrap(), UnixTime::new(90_000, 0));
        assert_eq!(parse_since("42.5", now).unwrap(), UnixTime::new(42, 500_000_000));
        assert!(parse_since("yesterday", now).is_err() && parse_since("", now).is_err());
        assert_eq!(parse_param("").unwrap(), None);
    }

    #[test]
    fn durations_parse_like_go() {
        assert_eq!(parse_duration("1h30m").unwrap(), 5_400_000_000_000);
        assert_eq!(parse_duration("-1.5s").unwrap(), -1_500_000_000);
        assert_eq!(parse_duration("10").unwrap_err().to_string(), "time: missing unit in duration \"10\"");
        assert_eq!(parse_duration("1d").unwrap_err().to_string(), "time: unknown unit \"d\" in duration \"1d\"");
        assert_eq!(parse_duration("abc").unwrap_err().to_string(), "time: invalid duration \"abc\"");
        for (nanos, text) in [
            (0, "0s"),
            (1_500_000_000, "1.5s"),
            (3_600_000_000_000, "1h0m0s"),
            (250_000_000, "250ms"),
            (90_000_000_000, "1m30s"),
        ] {
            assert_eq!(format_duration(nanos), text);
        }
    }

    proptest! {
        #[test]
        fn durations_round_trip(nanos in any::<i64>().prop_filter("i64::MIN cannot be negated", |n| *n != i64::MIN)) {
            prop_assert_eq!(parse_duration(&format_duration(nanos)).unwrap(), nanos);
        }

        #[test]
        fn times_round_trip(seconds in -60_000_000_000i64..200_000_000_000, nanos in 0u32..1_000_000_000) {
            let time = UnixTime::new(seconds, nanos);
            prop_assert_eq!(UnixTime::parse_rfc3339(&time.to_string()).unwrap(), time);
        }

        #[test]
        fn parsing_never_panics(text in ".{0,50}") {
            let _ = parse_since(&text, UnixTime::new(0, 0));
            let _ = parse_param(&text);
        }
    }
}
