//! Parses the times that course systems write for people to read, in the teacher's language.

use jiff::Timestamp;
use jiff::civil::DateTime;

use crate::due::{Due, moment};
use crate::text::words;

/// How each month's name begins in English, German, French, Spanish, Italian, Portuguese and Dutch.
const MONTHS: [&str; 12] = [
    "jan ene gen",
    "feb fev",
    "mar mrz maa",
    "apr avr abr",
    "may mai mag mei",
    "jun juin giu",
    "jul juil lug",
    "aug aou ago",
    "sep set",
    "oct okt ott out",
    "nov",
    "dec dez dic",
];

/// Parses a time such as `Monday, 5 October 2026, 9:59 PM` or `2026년 10월 5일 오후 9:59`. Without a UTC offset, it is in the
/// time zone of `due`. Returns `None` if the text isn't a date with a time, or if day and month could be swapped.
pub fn read_time(text: &str, due: Option<&Due>) -> Option<Timestamp> {
    let text = text.trim();
    let (before, zone) = text.rsplit_once(' ').unwrap_or_default();
    let is_zone = zone.starts_with(['+', '-'])
        || (zone.bytes().all(|byte| byte.is_ascii_uppercase()) && !["", "AM", "PM"].contains(&zone));
    if is_zone {
        // Other abbreviations, such as `CST`, are ambiguous.
        return moment(&format!("{}{}", local_time(before)?, if ["UTC", "GMT"].contains(&zone) { "Z" } else { zone }));
    }
    moment(text).or_else(|| due?.resolve(local_time(text)?))
}

/// Parses a date that is followed by a time of day.
pub(super) fn local_time(text: &str) -> Option<DateTime> {
    let words = words(&separate_digits(text));
    let is_number = |word: &&String| word.bytes().all(|byte| byte.is_ascii_digit());
    let numbers: Vec<i16> = words.iter().filter(is_number).map(|word| word.parse().ok()).collect::<Option<_>>()?;

    // Search backwards from the year, because a weekday such as mardi or martes also looks like a month's name.
    let year_at = words.iter().position(|word| word.len() == 4 && is_number(&word))?;
    let named_month = words[..year_at].iter().rev().find_map(|word| month_of(word));

    // The three forms are `2026-10-06`, `6 October 2026` and `06.10.2026`. In Korean, `월` marks the month.
    let (year, month, day, time) = match (named_month, &numbers[..]) {
        (_, [year @ 1000..=9999, month, day, time @ ..]) => (*year, *month, *day, time),
        (Some(month), [day, year @ 1000..=9999, time @ ..]) => (*year, month, *day, time),
        // A date with slashes is rejected, because its month may come before its day.
        (None, [day, month, year @ 1000..=9999, time @ ..]) if text.contains(['.', '월']) && !text.contains('/') => {
            (*year, *month, *day, time)
        }
        _ => return None,
    };

    let (hour, minute, second) = match *time {
        // A file name can't have a colon, so 9:59 appears as `959`.
        [joined] if joined >= 100 => (joined / 100, joined % 100, 0),
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let hour = hour_of_day(hour, &words);

    // A number that is too large becomes -1, which `DateTime::new` rejects.
    let [month, day, hour, minute, second] =
        [month, day, hour, minute, second].map(|part| i8::try_from(part).unwrap_or(-1));
    DateTime::new(year, month, day, hour, minute, second, 0).ok()
}

/// Puts a space wherever a digit touches another character, as in `5일` and `9:59PM`.
fn separate_digits(text: &str) -> String {
    let mut spaced = String::new();
    for c in text.chars().take(200) {
        if spaced.chars().next_back().is_some_and(|last| last.is_ascii_digit() != c.is_ascii_digit()) {
            spaced.push(' ');
        }
        spaced.push(c);
    }
    spaced
}

/// Returns the number of the month that `word` names, from 1.
fn month_of(word: &str) -> Option<i16> {
    let at = MONTHS.iter().position(|starts| starts.split(' ').any(|start| word.starts_with(start)))?;
    i16::try_from(at + 1).ok()
}

/// Converts an hour to the 24-hour clock, if one of `words` means AM or PM.
fn hour_of_day(hour: i16, words: &[String]) -> i16 {
    match hour {
        ..=12 if has_mark(words, &["pm", "p", "오후", "午後", "下午"]) => hour % 12 + 12,
        ..=12 if has_mark(words, &["am", "오전", "午前", "上午"]) => hour % 12,
        _ => hour,
    }
}

fn has_mark(words: &[String], marks: &[&str]) -> bool {
    words.iter().any(|word| marks.iter().any(|mark| word == mark || (!mark.is_ascii() && word.contains(mark))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stated_zone_is_used_or_refused() {
        let due = Due::read("2026-10-05", Some("Asia/Seoul")).ok();
        for text in
            ["2026-10-05 20:00:00 UTC", "2026-10-05 13:00 -07", "5 Oct 2026, 10:00 PM +02:00", "2026-10-06 05:00"]
        {
            assert_eq!(read_time(text, due.as_ref()), moment("2026-10-05T20:00Z"), "{text}");
        }
        assert_eq!(read_time("2026-10-05 20:00 CST", due.as_ref()), None);
    }

    #[test]
    fn one_time_reads_the_same_in_every_language() {
        for text in [
            "Tuesday, 6 October 2026, 9:59 PM",
            "Tuesday, October 6, 2026, 9:59\u{202f}PM",
            "Dienstag, 6. Oktober 2026, 21:59",
            "mardi 6 octobre 2026, 21:59",
            "martes, 6 de octubre de 2026, 21:59",
            "2026년 10월 6일, 화요일, 오후 9:59",
            "화요일, 6 10월 2026, 9:59 PM",
            "2026年 10月 6日(火曜日) 21:59",
            "Oct 6, 2026 959 PM",
            "2026-10-06-21-59-00",
            "06.10.2026 21:59",
        ] {
            assert_eq!(local_time(text), Some(DateTime::constant(2026, 10, 6, 21, 59, 0, 0)), "{text}");
        }
        assert_eq!(local_time("6 October 2026, 12:05 AM").map(|time| time.hour()), Some(0));
        for text in ["-", "", "6/10/2026 21:59", "6 October 2026", "2026-13-01 10:00"] {
            assert_eq!(local_time(text), None, "{text}");
        }
    }
}
