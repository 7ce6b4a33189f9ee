//! Puts counts, field names and Docker's errors into plain language.

use core::fmt::Display;

use serde_json::Value;

use crate::Pointer;

/// Formats a number with a singular or plural noun: `1 task`, `2 tasks`, `3 addresses`, `2 replies`.
pub fn count(number: usize, noun: &str) -> String {
    amount(number, noun)
}

/// Like [`count`], but also for fractions and for phrases such as `at least 2`.
pub(crate) fn amount(number: impl Display, noun: &str) -> String {
    match number.to_string().as_str() {
        "1" => format!("1 {noun}"),
        number => format!("{number} {}", plural(noun)),
    }
}

pub(crate) fn plural(noun: &str) -> String {
    match noun.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'o']) => format!("{stem}ies"),
        _ if noun.ends_with('s') => format!("{noun}es"),
        _ => format!("{noun}s"),
    }
}

/// Names the field that a pointer selects, such as `replicas` for `/Spec/Mode/Replicated/Replicas`.
pub fn subject(select: &Pointer) -> String {
    let Some(last) = select.last() else { return select.words() };
    let mut words = String::new();
    for (at, c) in last.char_indices() {
        let begins_word = c.is_ascii_uppercase() && at > 0 && !last.as_bytes()[at - 1].is_ascii_uppercase();
        if begins_word {
            words.push(' ');
        }
        words.push(c.to_ascii_lowercase());
    }
    words
}

/// Summarizes a response with an unexpected status: the first sentence of Docker's error, without the gRPC prefix. The
/// body is never shown in full.
pub fn summarize_error(wanted: u16, status: u16, body: &str) -> String {
    let message = serde_json::from_str::<Value>(body).ok().and_then(|v| Some(v.get("message")?.as_str()?.to_owned()));
    let Some(message) = message else {
        return match (wanted, status) {
            (404, ..400) => "it exists".to_owned(),
            (_, ..400) => "an answer".to_owned(),
            _ => format!("status {status}"),
        };
    };

    let message = message.rsplit_once(" desc = ").map_or(message.as_str(), |(_, message)| message);
    let first = message.split_once(". ").map_or(message, |(first, _)| first);
    first.lines().next().unwrap_or_default().trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_noun_agrees_with_its_number() {
        let phrases = [count(1, "reply"), count(2, "reply"), count(0, "day"), count(3, "address"), amount(0.5, "CPU")];
        assert_eq!(phrases, ["1 reply", "2 replies", "0 days", "3 addresses", "0.5 CPUs"]);
    }

    #[test]
    fn an_error_is_summarized_without_the_response_body() {
        let no_leader =
            r#"{"message": "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible"}"#;
        assert_eq!(summarize_error(200, 500, no_leader), "The swarm does not have a leader");
        assert_eq!(summarize_error(200, 404, r#"{"message": "No such container: shop"}"#), "No such container: shop");
        assert_eq!(summarize_error(404, 200, r#"[{"ID": "x"}]"#), "it exists");
        assert_eq!(summarize_error(503, 200, r#"[{"ID": "x"}]"#), "an answer");
        assert_eq!(summarize_error(200, 502, "<html>"), "status 502");
    }
}
