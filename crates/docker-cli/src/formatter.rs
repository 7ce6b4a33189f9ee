//! Formats the engine's JSON as table rows and as multi-line reports, such as the output of `docker info`. This module
//! does no I/O, and callers pass in the current time.

pub mod container;
pub mod context;
pub mod disk;
pub mod event;
pub mod image;
pub mod info;
pub mod inspect;
pub mod list;
pub mod network;
pub mod node;
mod page;
pub mod secret;
pub mod service;
pub mod service_page;
pub mod stats;
pub mod tabwriter;
pub mod task;
pub mod units;
pub mod version;
pub mod volume;

use docker_api::time::UnixTime;
use image_reference::ImageReference;
use page::Page;
use serde_json::{Map, Value};

/// Uppercases the first letter and lowercases the rest, as Docker does for states.
pub fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    match chars.next() {
        Some(first) => first.to_uppercase().chain(chars.as_str().to_lowercase().chars()).collect(),
        None => String::new(),
    }
}

/// Returns the first 12 characters of an ID, without the `sha256:` prefix.
pub fn short_id(id: &str) -> String {
    let id = id.split_once(':').map_or(id, |(_, hex)| hex);
    id.chars().take(12).collect()
}

/// Truncates text to a display width, ending it with an ellipsis if it was too long.
pub fn ellipsis(text: &str, width: usize) -> String {
    use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};
    if text.width() <= width {
        return text.to_owned();
    }

    let mut out = String::new();
    let mut used = 0;
    for c in text.chars() {
        used += c.width().unwrap_or(0);
        if used > width.saturating_sub(1) {
            break;
        }
        out.push(c);
    }
    out + "…"
}

/// Formats an image reference for lists. A reference with a tag is shown in short form (`nginx:1.27`) without its
/// digest.
pub fn display_image(image: &str) -> String {
    match image.parse::<ImageReference>() {
        Ok(reference) if reference.tag.is_some() => ImageReference { digest: None, ..reference }.familiar(),
        _ => image.to_owned(),
    }
}

/// Formats a JSON object whose values are strings as `key=value,...`.
pub fn labels(value: Option<&Value>, sorted: bool) -> String {
    let Some(Value::Object(map)) = value else {
        return String::new();
    };
    let mut pairs: Vec<String> = map.iter().map(|(k, v)| format!("{k}={}", v.as_str().unwrap_or(""))).collect();
    if sorted {
        pairs.sort();
    }
    pairs.join(",")
}

/// Returns the nanoseconds elapsed since a timestamp from the engine, or 0 if the timestamp is invalid.
///
/// The result is capped at about 292 years, the maximum of a Go duration. Go's zero time (the year 1) is therefore
/// shown as 292 years ago.
pub fn age(time: &str, now: UnixTime) -> i128 {
    let age = UnixTime::parse_rfc3339(time).map_or(0, |then| now.as_nanos() - then.as_nanos());
    age.clamp(i64::MIN.into(), i64::MAX.into())
}

/// Formats a time as Go does: `2024-05-01 10:00:00.123 +0000 UTC`.
pub fn go_time(time: UnixTime) -> String {
    let text = time.to_string();
    text.replace('T', " ").replace('Z', " +0000 UTC")
}

/// The JSON key under which a list row stores an object's labels. A template such as `{{.Label "name"}}` looks up the
/// label under this key.
pub const LABEL_METHOD: &str = "\0Label";

/// Builds a list row from pairs of field name and value. The names are the ones that `--format` templates use, such as
/// `ID`.
pub fn row<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Object(fields.into_iter().map(|(k, v)| (k.to_owned(), v)).collect::<Map<_, _>>())
}

/// Compares names in natural order, so that `web.2` sorts before `web.10`.
pub fn natural_order(mut a: &str, mut b: &str) -> std::cmp::Ordering {
    loop {
        let a_digits = leading_digits(a);
        let b_digits = leading_digits(b);

        // Compare the next number or character. If it is equal, it has the same length on both sides.
        let equal_length = if !a_digits.is_empty() && !b_digits.is_empty() {
            if a_digits != b_digits {
                return number_order(a_digits, b_digits);
            }
            a_digits.len()
        } else {
            match (a.chars().next(), b.chars().next()) {
                (Some(x), Some(y)) if x == y => x.len_utf8(),
                (x, y) => return x.cmp(&y),
            }
        };

        a = &a[equal_length..];
        b = &b[equal_length..];
    }
}

fn leading_digits(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    &text[..end]
}

/// Compares numbers of any length by value, and then by their number of leading zeros.
fn number_order(a: &str, b: &str) -> std::cmp::Ordering {
    let a_value = a.trim_start_matches('0');
    let b_value = b.trim_start_matches('0');
    (a_value.len(), a_value, a.len()).cmp(&(b_value.len(), b_value, b.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_numbers_order_by_number() {
        let mut names = vec!["web.10", "web.2", "db", "web.1", "web"];
        names.sort_by(|a, b| natural_order(a, b));
        assert_eq!(names, ["db", "web", "web.1", "web.2", "web.10"]);
    }

    #[test]
    fn text_is_truncated_by_display_width() {
        assert_eq!(ellipsis("abcdef", 4), "abc…");
        assert_eq!(ellipsis("abcd", 4), "abcd");
        assert_eq!(ellipsis("도커스웜", 5), "도커…");
        assert_eq!(short_id("sha256:0123456789abcdef"), "0123456789ab");
        assert_eq!(
            display_image("docker.io/library/nginx:1@sha256:".to_owned().as_str()),
            "docker.io/library/nginx:1@sha256:"
        );
        assert_eq!(capitalize("pREPARING"), "Preparing");
    }
}
