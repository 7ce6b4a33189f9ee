//! Per-student variants: a placeholder such as `@port@` has a different value for each student.
//!
//! Values are derived from the class secret and the student's id, so they don't need to be stored and can't be
//! predicted without the secret.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::digest;

/// The possible values of a placeholder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Choice {
    /// One of these strings.
    OneOf(Vec<String>),
    /// An integer from an inclusive range.
    Number {
        /// The minimum.
        from: i64,
        /// The maximum.
        to: i64,
    },
}

impl Choice {
    fn count(&self) -> u64 {
        match self {
            Self::OneOf(texts) => texts.len() as u64,
            Self::Number { from, to } => to.abs_diff(*from) + 1,
        }
    }

    fn nth(&self, n: u64) -> String {
        match self {
            Self::OneOf(texts) => usize::try_from(n).ok().and_then(|n| texts.get(n)).cloned().unwrap_or_default(),
            Self::Number { from, .. } => from.saturating_add_unsigned(n).to_string(),
        }
    }
}

/// The placeholders of an assignment, by name.
pub type Choices = BTreeMap<String, Choice>;

/// The value of each placeholder in one student's variant.
pub type Values = BTreeMap<String, String>;

/// Derives the value of each placeholder for one student. Different placeholders get different values where possible.
pub fn draw(choices: &Choices, secret: &[u8], assignment: &str, student: &str) -> Values {
    let mut values = Values::new();
    for (name, choice) in choices {
        let drawn = digest::keyed(secret, format!("{assignment}\0{}\0{name}", student.to_lowercase()).as_bytes());
        let (first, _) = drawn.split_at(16);
        let number = first.iter().fold(0u128, |number, byte| number << 8 | u128::from(*byte));
        let count = choice.count().max(1);
        let start = (number % u128::from(count)) as u64;

        // If another placeholder has the drawn value, take the next free one.
        let others = (0..count.min(values.len() as u64 + 1)).map(|step| choice.nth((start + step) % count));
        let free = others.into_iter().find(|value| !values.values().any(|taken| taken == value));
        values.insert(name.clone(), free.unwrap_or_else(|| choice.nth(start)));
    }
    values
}

/// Returns the first value of each placeholder, which depends on no student and no secret.
pub(crate) fn first(choices: &Choices) -> Values {
    choices.iter().map(|(name, choice)| (name.clone(), choice.nth(0))).collect()
}

/// Returns the name and 1-based line of each `@name@` placeholder in `text`.
pub fn placeholders(text: &str) -> Vec<(&str, usize)> {
    let mut found = Vec::new();
    for (line, text) in text.lines().enumerate() {
        let mut rest = text;
        while let Some((_, after)) = rest.split_once('@') {
            match after.split_once('@') {
                Some((name, more)) if is_name(name) => {
                    found.push((name, line + 1));
                    rest = more;
                }
                _ => rest = after,
            }
        }
    }
    found
}

/// Returns whether `name` is a valid placeholder name.
pub(crate) fn is_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.len() <= 40
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
}

/// Replaces the placeholders in `text` with their values.
pub fn fill(text: &str, values: &Values) -> String {
    values.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("@{name}@"), value))
}

/// Like [`fill`], but for TOML. A string that consists only of a numeric placeholder becomes a number, so `expect =
/// "@replicas@"` is valid TOML before substitution and has the right type after it.
pub fn fill_toml(text: &str, choices: &Choices, values: &Values) -> String {
    let numbers = choices.iter().filter(|(_, choice)| matches!(choice, Choice::Number { .. }));
    let numbers = numbers.filter_map(|(name, _)| Some((name, values.get(name)?)));
    let bare = numbers.fold(text.to_owned(), |text, (name, value)| {
        text.replace(&format!("\"@{name}@\""), value).replace(&format!("'@{name}@'"), value)
    });
    fill(&bare, values)
}

/// Detects likely copying. Returns the other students whose placeholder values match the commands in `written` better
/// than the submitter's own values do.
///
/// `right` is the model solution with the submitter's values filled in. Only the placeholders that it uses are
/// compared. `others` holds the other students' values.
///
/// A match means little if a placeholder has few possible values: a student who mistypes 3 as 4 may hit another
/// student's value. A match is therefore only reported if its odds of occurring by chance are at most one in 256.
pub fn fits<'a>(
    choices: &Choices,
    own_values: &Values,
    right: &str,
    written: &str,
    others: impl IntoIterator<Item = &'a (String, Values)>,
) -> Vec<&'a str> {
    let relevant: BTreeSet<&String> =
        own_values.iter().filter(|(_, value)| has_word(right, value)).map(|(name, _)| name).collect();

    // Collect the words of the answer into a set. Every student's values must be looked for, and most values are a
    // single word, so set lookups are faster than repeated text searches.
    let words: BTreeSet<&str> = written.split(|c: char| !c.is_alphanumeric()).collect();
    let is_written = |value: &String| {
        words.contains(value.as_str()) || (value.contains(|c: char| !c.is_alphanumeric()) && has_word(written, value))
    };
    let matching_bits = |values: &Values| {
        let matching = relevant.iter().copied().filter(|name| values.get(*name).is_some_and(is_written));
        bits(choices, matching)
    };

    // A match of n bits occurs by chance once in 2^n. Another student's values must beat the submitter's own, and
    // beat 7 bits to reach one in 256.
    let bits_to_beat = matching_bits(own_values).max(7);
    let perfect_bits = bits(choices, relevant.iter().copied());
    if bits_to_beat >= perfect_bits {
        // Stop early, because no other student's values can match better than the submitter's own.
        return Vec::new();
    }

    let scores = others.into_iter().map(|(student, values)| (student.as_str(), matching_bits(values)));
    let better: Vec<_> = scores.filter(|(_, score)| *score > bits_to_beat).collect();
    let best_score = better.iter().map(|(_, score)| *score).max().unwrap_or(bits_to_beat);
    better.into_iter().filter(|(_, score)| *score == best_score).map(|(student, _)| student).collect()
}

/// Returns how unlikely it is to hit the values of all these placeholders by chance, in bits.
fn bits<'n>(choices: &Choices, names: impl Iterator<Item = &'n String>) -> u32 {
    names.filter_map(|name| choices.get(name)).map(|choice| choice.count().max(1).ilog2()).sum()
}

/// Returns whether `text` contains `word` with no adjacent letter or digit.
fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        let before = text.get(..at).and_then(|before| before.chars().next_back());
        let after = text.get(at + word.len()..).and_then(|after| after.chars().next());
        !word.is_empty() && ![before, after].into_iter().flatten().any(char::is_alphanumeric)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choices() -> Choices {
        let shops = ["teapot", "kettle", "samovar"].map(str::to_owned).to_vec();
        Choices::from([
            ("port".into(), Choice::Number { from: 8100, to: 8999 }),
            ("shop".into(), Choice::OneOf(shops.clone())),
            ("store".into(), Choice::OneOf(shops)),
        ])
    }

    #[test]
    fn variants_are_deterministic_and_differ_between_students() {
        let variant_of = |student: &str| draw(&choices(), b"secret", "a1", student);
        assert_eq!(variant_of("ada"), variant_of("Ada"));
        assert_ne!(variant_of("ada"), draw(&choices(), b"another", "a1", "ada"));
        let ports: BTreeSet<String> = (0..40).filter_map(|n| variant_of(&format!("s{n}")).remove("port")).collect();
        assert!(ports.len() > 35, "{ports:?}");
        assert!((0..40).map(|n| variant_of(&format!("s{n}"))).all(|values| values.get("shop") != values.get("store")));
    }

    #[test]
    fn placeholders_are_filled_and_numbers_become_numbers() {
        let values = draw(&choices(), b"secret", "a1", "ada");
        let port = values.get("port").cloned().unwrap_or_default();
        let text = "expect = \"@port@\"\nrun = 'curl localhost:@port@/ me@example.org @prot@'";
        assert_eq!(
            fill_toml(text, &choices(), &values),
            format!("expect = {port}\nrun = 'curl localhost:{port}/ me@example.org @prot@'")
        );
        assert_eq!(placeholders(text), [("port", 1), ("port", 2), ("prot", 2)]);
    }

    #[test]
    fn a_copied_variant_is_detected_but_a_mistake_is_not() {
        let variant_of = |student: &str| draw(&choices(), b"secret", "a1", student);
        let sheet =
            |values: &Values| format!("docker service create --name {} -p {}:80 web", values["shop"], values["port"]);
        let ada = variant_of("ada");
        let classmates = ["bob", "cy", "di"].map(|name| (name.to_owned(), variant_of(name)));
        let matching_students = |written: &str| fits(&choices(), &ada, &sheet(&ada), written, &classmates);

        // Ada hands in Bob's answer, then her own, and then one that is merely wrong.
        assert_eq!(matching_students(&sheet(&variant_of("bob"))), ["bob"]);
        assert_eq!(matching_students(&sheet(&variant_of("ada"))), [""; 0]);
        assert_eq!(matching_students("docker service create --name kettle web"), [""; 0]);
    }
}
