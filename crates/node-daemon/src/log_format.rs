//! Formats the daemon's log as dockerd does: `time="..." level=error msg="..." key=value`, one line per event.
//!
//! Root on a node reads this log, and chooses some of its text. So values are escaped and shortened, anything that looks like a
//! join token or an unlock key is masked, and no statement can flood the log.

use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Write};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// The maximum number of characters of one value.
const MAX_CHARS: usize = 1000;
/// How join tokens and unlock keys begin.
const SECRET_PREFIXES: [&str; 2] = ["SWMTKN-", "SWMKEY-"];

/// In each `WINDOW`, one statement may write `MAX_LINES` lines, of which `MAX_REPEATS` may be the same. Its next line says how
/// many were suppressed.
const WINDOW: Duration = Duration::from_secs(60);
const MAX_LINES: usize = 100;
const MAX_REPEATS: usize = 5;

/// The format of the daemon's log.
#[derive(Default)]
pub struct DockerdFormat {
    quotas: Mutex<HashMap<Identifier, Quota>>,
}

impl<S, N> FormatEvent<S, N> for DockerdFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);

        // Anyone who asks for debug output wants all of it.
        let level = *event.metadata().level();
        if level <= Level::INFO {
            let mut quotas = self.quotas.lock().unwrap_or_else(PoisonError::into_inner);
            match quotas.entry(event.metadata().callsite()).or_default().admit(Instant::now(), &fields) {
                None => return Ok(()),
                Some(0) => {}
                Some(count) => drop(fields.others.insert("suppressed", count.to_string())),
            }
        }
        out.write_str(&line(Timestamp::now(), level, &fields))
    }
}

/// Returns the line for a warning that can't go through `tracing`.
pub fn warning(message: &str) -> String {
    line(Timestamp::now(), Level::WARN, &Fields { message: message.to_owned(), ..Fields::default() })
}

#[derive(Default, Hash)]
struct Fields {
    message: String,
    others: BTreeMap<&'static str, String>,
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.message = value.to_owned(),
            name => drop(self.others.insert(name, value.to_owned())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

/// What one statement has logged lately.
#[derive(Default)]
struct Quota {
    window_start: Option<Instant>,
    /// The hashes of the lines in this window.
    written: Vec<u64>,
    suppressed: u64,
}

impl Quota {
    /// Returns the number of lines that were suppressed before this one, or `None` if this one is suppressed too.
    fn admit(&mut self, now: Instant, line: &impl Hash) -> Option<u64> {
        if self.window_start.is_none_or(|start| now - start >= WINDOW) {
            self.window_start = Some(now);
            self.written.clear();
        }

        let mut hasher = DefaultHasher::new();
        line.hash(&mut hasher);
        let hash = hasher.finish();
        let repeats = self.written.iter().filter(|written| **written == hash).count();
        if self.written.len() >= MAX_LINES || repeats >= MAX_REPEATS {
            self.suppressed += 1;
            return None;
        }

        self.written.push(hash);
        Some(std::mem::take(&mut self.suppressed))
    }
}

fn line(time: Timestamp, level: Level, fields: &Fields) -> String {
    let level = match level {
        Level::ERROR => "error",
        Level::WARN => "warning",
        Level::INFO => "info",
        _ => "debug",
    };

    let mut line = format!("time=\"{time:.9}\" level={level} msg={}", quoted(&cleaned(&fields.message)));
    for (key, value) in &fields.others {
        let value = cleaned(value);
        let is_plain = !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || "-._/@^+".contains(c));
        let _ = write!(line, " {key}={}", if is_plain { value } else { quoted(&value) });
    }
    line + "\n"
}

/// Shortens a value, and masks the secrets that a user may have typed in the wrong place.
fn cleaned(value: &str) -> String {
    let mut text: String = value.chars().take(MAX_CHARS).collect();
    if text.len() < value.len() {
        text += "...";
    }

    for prefix in SECRET_PREFIXES {
        let mut parts = text.split(prefix);
        let mut masked = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let rest = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "-+/=".contains(c));
            let _ = write!(masked, "{prefix}*****{rest}");
        }
        text = masked;
    }
    text
}

/// Quotes text as Go does, so that it can neither end the line nor control a terminal.
fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        let _ = match c {
            '"' | '\\' | '\n' | '\r' | '\t' => write!(out, "{}", c.escape_default()),
            _ if c.is_ascii_control() => write!(out, "\\x{:02x}", u32::from(c)),
            _ if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}') => write!(out, "\\u{:04x}", u32::from(c)),
            _ => out.write_char(c),
        };
    }
    out + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_line(message: &str, others: &[(&'static str, &str)]) -> String {
        let others = others.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        line(Timestamp::UNIX_EPOCH, Level::ERROR, &Fields { message: message.to_owned(), others })
    }

    #[test]
    fn a_line_has_dockerds_format_whatever_its_text() {
        let line =
            error_line("fatal task error", &[("task.id", "a1"), ("error", "\"é\"\n\\\u{1b}[2J\u{9b}"), ("none", "")]);
        let expected = r#"time="1970-01-01T00:00:00.000000000Z" level=error msg="fatal task error" error="\"é\"\n\\\x1b[2J\u009b" none="" task.id=a1"#;
        assert_eq!(line, format!("{expected}\n"));
        assert!(error_line(&"é".repeat(1 << 20), &[]).len() < 3 * MAX_CHARS);
    }

    #[test]
    fn tokens_and_unlock_keys_are_masked() {
        let line = error_line("dial SWMTKN-1-abc-def:2377 SWMTKN-1-x", &[("key", "SWMKEY-1-a+b/c")]);
        assert!(line.ends_with("msg=\"dial SWMTKN-*****:2377 SWMTKN-*****\" key=\"SWMKEY-*****\"\n"), "{line}");
    }

    #[test]
    fn a_flood_is_suppressed_and_counted() {
        let start = Instant::now();
        let mut quota = Quota::default();
        assert_eq!((0..10).filter_map(|_| quota.admit(start, &"same")).count(), MAX_REPEATS);
        assert_eq!(quota.admit(start, &"other"), Some(5));

        assert_eq!((0..200).filter_map(|number| quota.admit(start, &number)).count(), 94);
        assert_eq!(quota.admit(start + WINDOW, &"same"), Some(106));
    }
}
