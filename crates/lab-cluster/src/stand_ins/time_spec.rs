//! Parses the times that `journalctl --since` and `--until` take, a subset of those in systemd.time(7).

use jiff::civil::{Date, Time};
use jiff::{SignedDuration, Timestamp, Zoned};

/// The names of each unit, and its length in seconds.
const UNITS: [(&[&str], i64); 5] = [
    (&["", "s", "sec", "second", "seconds"], 1),
    (&["m", "min", "minute", "minutes"], 60),
    (&["h", "hr", "hour", "hours"], 3600),
    (&["d", "day", "days"], 24 * 3600),
    (&["w", "week", "weeks"], 7 * 24 * 3600),
];

/// Returns the time that `text` names, or `None` if it's invalid. Dates and times of day are in the time zone of `now`.
pub fn parse(text: &str, now: &Zoned) -> Option<Timestamp> {
    let text = text.trim();
    if let Some(span) = text.strip_suffix(" ago").or(text.strip_prefix('-')) {
        return now.timestamp().checked_sub(duration(span)?).ok();
    }
    if let Some(seconds) = text.strip_prefix('@') {
        return Timestamp::from_second(seconds.parse().ok()?).ok();
    }

    let local = match text {
        "now" => return Some(now.timestamp()),
        "today" => now.date().into(),
        "yesterday" => now.date().yesterday().ok()?.into(),
        _ => match (text.parse::<Timestamp>(), text.split_once([' ', 'T'])) {
            (Ok(with_offset), _) => return Some(with_offset),
            (_, Some((date, time))) => date.parse::<Date>().ok()?.to_datetime(time_of_day(time)?),
            (_, None) if text.contains(':') => now.date().to_datetime(time_of_day(text)?),
            (_, None) => text.parse::<Date>().ok()?.into(),
        },
    };
    now.time_zone().to_timestamp(local).ok()
}

/// Parses `9:05` or `09:05:30`.
fn time_of_day(text: &str) -> Option<Time> {
    match text.split(':').map(|number| number.parse().ok()).collect::<Option<Vec<i8>>>()?[..] {
        [hour, minute] => Time::new(hour, minute, 0, 0).ok(),
        [hour, minute, second] => Time::new(hour, minute, second, 0).ok(),
        _ => None,
    }
}

/// Parses `10 minutes` or `1h 30min`.
fn duration(text: &str) -> Option<SignedDuration> {
    let mut seconds = 0_i64;
    let mut rest = text;
    loop {
        let (number, after) = split_while(rest, |c| c.is_ascii_digit());
        let (unit, after) = split_while(after, |c| c.is_ascii_alphabetic());
        let (_, length) = UNITS.iter().find(|(names, _)| names.contains(&unit))?;
        seconds = seconds.checked_add(number.parse::<i64>().ok()?.checked_mul(*length)?)?;

        rest = after.trim_start();
        if rest.is_empty() {
            return Some(SignedDuration::from_secs(seconds));
        }
    }
}

fn split_while(text: &str, belongs: fn(char) -> bool) -> (&str, &str) {
    let text = text.trim_start();
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn now() -> Zoned {
        "2027-01-03T04:00:00Z".parse::<Timestamp>().unwrap().to_zoned(jiff::tz::TimeZone::fixed(jiff::tz::offset(9)))
    }

    #[test]
    fn the_usual_spellings_are_understood() {
        for (text, expected) in [
            ("now", "2027-01-03T04:00:00Z"),
            ("today", "2027-01-02T15:00:00Z"),
            ("yesterday", "2027-01-01T15:00:00Z"),
            ("10 minutes ago", "2027-01-03T03:50:00Z"),
            ("1h 30min ago", "2027-01-03T02:30:00Z"),
            ("-5m", "2027-01-03T03:55:00Z"),
            ("9:05", "2027-01-03T00:05:00Z"),
            ("2027-01-02", "2027-01-01T15:00:00Z"),
            ("2027-01-02 10:00:30", "2027-01-02T01:00:30Z"),
            ("2027-01-02T10:00:00Z", "2027-01-02T10:00:00Z"),
            ("@60", "1970-01-01T00:01:00Z"),
        ] {
            assert_eq!(parse(text, &now()).map(|time| time.to_string()).as_deref(), Some(expected), "{text}");
        }
        for text in ["", "10m", "ago", "5 fortnights ago", "25:00", "2027-13-01", "-", "99999999999999999w ago"] {
            assert_eq!(parse(text, &now()), None, "{text}");
        }
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config {
            rng_seed: proptest::test_runner::RngSeed::Fixed(97),
            failure_persistence: None,
            ..Default::default()
        })]

        #[test]
        fn a_span_never_leads_to_the_future(span in "([0-9]{1,19}|[a-zé:@ -]|min|hours){0,6}") {
            let time = parse(&format!("{span} ago"), &now());
            proptest::prop_assert!(time.is_none_or(|time| time <= now().timestamp()));
        }
    }
}
