//! Parses and formats durations such as `500ms`, `30s`, `2m` and `1m30s`.

use core::time::Duration;

/// Each unit in milliseconds. `ms` comes before `m`, which it starts with.
const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)];

/// Parses a duration such as `1m30s`, `30s` or `500ms`. Returns `None` for invalid input, including a number without a
/// unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    if text.is_empty() || text.len() > 32 {
        return None;
    }

    let mut rest = text;
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let number: u64 = rest.get(..digits)?.parse().ok()?;
        rest = rest.get(digits..)?;

        let (unit, millis) = UNITS.into_iter().find(|(unit, _)| rest.starts_with(unit))?;
        total = total.checked_add(Duration::from_millis(number.checked_mul(millis)?))?;
        rest = rest.strip_prefix(unit)?;
    }
    Some(total)
}

/// Formats a duration in the syntax of [`parse_duration`], with millisecond precision.
pub fn show_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    if millis == 0 {
        return "0s".to_owned();
    }

    let parts =
        [(millis / 3_600_000, "h"), (millis / 60_000 % 60, "m"), (millis / 1000 % 60, "s"), (millis % 1000, "ms")];
    parts.iter().filter(|(number, _)| *number > 0).map(|(number, unit)| format!("{number}{unit}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit_and_survive_a_round_trip() {
        assert_eq!(parse_duration("1m30s"), Some(Duration::from_secs(90)));
        assert_eq!(parse_duration("250ms"), Some(Duration::from_millis(250)));
        for bad in ["", "30", "s", "3 s", "-1s", "1.5s", "99999999999999999999s", "18446744073709551615h", "1d"] {
            assert_eq!(parse_duration(bad), None, "{bad}");
        }
        for text in ["1m30s", "250ms", "2m", "1s500ms", "0s"] {
            assert_eq!(parse_duration(text).map(show_duration).as_deref(), Some(text));
        }
    }

    #[test]
    fn long_durations_are_shown_in_hours() {
        for (seconds, text) in [(3599, "59m59s"), (3600, "1h"), (5401, "1h30m1s"), (365 * 86_400, "8760h")] {
            assert_eq!(show_duration(Duration::from_secs(seconds)), text);
            assert_eq!(parse_duration(text), Some(Duration::from_secs(seconds)));
        }
    }
}
