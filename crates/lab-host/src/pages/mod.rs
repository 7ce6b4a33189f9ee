//! The pages that the host renders itself. The templates escape all text.

pub mod student;
pub mod teacher;

use std::time::Duration;

const STYLE: &str = include_str!("pages.css");

/// Formats a length of time to the minute, such as `1 h 30 min`.
fn minutes(time: Duration) -> String {
    match time.as_secs().div_ceil(60) {
        minutes @ ..60 => format!("{minutes} min"),
        minutes if minutes % 60 == 0 => format!("{} h", minutes / 60),
        minutes => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}
