//! A typed reader for TOML tables, used for `lab.toml` and other author-written files.
//!
//! It reports errors with line numbers in a uniform format, and continues after each one so that the author sees them
//! all in one run.

use core::time::Duration;
use std::collections::BTreeMap;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::diagnostic::{Diagnostic, Lines};
use crate::{duration::parse_duration, limits};

const MAX_REQUIRED_IMAGES: usize = 10;

/// Returns the image that a feature of the form `image:NAME` asks for.
pub fn required_image(feature: &str) -> Option<&str> {
    let is_plain =
        |name: &&str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "./:@_-".contains(c));
    feature.strip_prefix("image:").filter(is_plain)
}

/// Collects the diagnostics for one file.
#[derive(Debug)]
pub struct Sink<'a> {
    pub(crate) file: &'a str,
    pub(crate) lines: Lines,
    pub(crate) found: &'a mut Vec<Diagnostic>,
}

impl<'a> Sink<'a> {
    /// Creates a sink for `text`, which diagnostics refer to as `file`.
    pub fn new(file: &'a str, text: &str, found: &'a mut Vec<Diagnostic>) -> Self {
        Self { file, lines: Lines::new(text), found }
    }

    /// Parses `text`, which must be the text that this sink was created for. Reports a syntax error and returns `None` if
    /// it isn't valid TOML.
    pub fn parse<'t>(&mut self, text: &'t str) -> Option<Spanned<DeTable<'t>>> {
        let report = |error: toml::de::Error| {
            let line = error.span().map_or(1, |span| self.line(span.start));
            self.report(line, format!("invalid TOML: {}", error.message()), expected_syntax(text, line));
        };
        DeTable::parse(text).map_err(report).ok()
    }

    /// Returns the 1-based line that contains the byte at `offset`.
    pub fn line(&self, offset: usize) -> usize {
        self.lines.at(offset)
    }

    /// Reports an error.
    pub fn report(&mut self, line: usize, found: impl Into<String>, expected: impl Into<String>) {
        self.found.push(Diagnostic::new(self.file, line, found, expected));
    }
}

/// Returns what was expected instead of a TOML syntax error on the 1-based `line` of `text`. It names the usual results of
/// pasting from a web page or a word processor, which are hard to see.
fn expected_syntax(text: &str, line: usize) -> &'static str {
    let line = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    if line.contains(|c: char| c.is_whitespace() && !c.is_ascii() || c == '\u{200b}') {
        "ordinary spaces; this line has a non-breaking or other special space"
    } else if line.contains(['“', '”', '„', '‘', '’']) {
        "straight quotes (\") around text; this line has curly ones"
    } else if line.starts_with("```") {
        "only TOML; remove the ``` lines around it"
    } else {
        "TOML 1.0, see https://toml.io"
    }
}

/// A TOML table with a name for diagnostics.
#[derive(Debug)]
pub struct Table<'t, 'i> {
    /// The table's name in diagnostics, such as `[[step]] scale`.
    pub name: String,
    /// The 1-based line on which the table starts.
    pub line: usize,
    map: &'t DeTable<'i>,
}

impl<'t, 'i> Table<'t, 'i> {
    /// Creates a reader for `map`, which starts on `line`.
    pub fn new(name: impl Into<String>, line: usize, map: &'t DeTable<'i>) -> Self {
        Self { name: name.into(), line, map }
    }

    /// Reports every key that isn't in `known`.
    pub fn only(&self, known: &[&str], sink: &mut Sink<'_>) {
        for key in self.map.keys() {
            let name: &str = key.get_ref();
            if !known.contains(&name) {
                let line = sink.lines.at(key.span().start);
                let expected = format!("one of {}", list(known));
                let found = format!("unknown key `{name}` in {}", self.name);
                sink.found
                    .push(Diagnostic::new(sink.file, line, found, expected).did_you_mean(name, known.iter().copied()));
            }
        }
    }

    /// Returns whether the table contains `key`.
    pub fn has(&self, key: &str) -> bool {
        self.map.contains_key(key)
    }

    /// Returns the line of the value of `key`, or the table's line if the key is missing.
    pub fn line_of(&self, key: &str, sink: &Sink<'_>) -> usize {
        self.map.get(key).map_or(self.line, |v| sink.lines.at(v.span().start))
    }

    /// Returns the unconverted value of `key`.
    pub fn raw(&self, key: &str) -> Option<&'t Spanned<DeValue<'i>>> {
        self.map.get(key)
    }

    /// Iterates over all keys and values.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &'t Spanned<DeValue<'i>>)> {
        self.map.iter().map(|(k, v)| (k.get_ref().as_ref(), v))
    }

    /// Reports that `key` is missing.
    pub fn missing(&self, key: &str, expected: &str, sink: &mut Sink<'_>) {
        sink.report(self.line, format!("{} has no `{key}`", self.name), expected);
    }

    /// Reports that `value` is invalid for `key`.
    pub fn wrong(&self, key: &str, value: &Spanned<DeValue<'_>>, expected: &str, sink: &mut Sink<'_>) {
        let line = sink.lines.at(value.span().start);
        sink.report(line, format!("`{key}` in {} is {}", self.name, describe(value.get_ref())), expected);
    }

    /// Reads a non-empty string.
    pub fn text(&self, key: &str, sink: &mut Sink<'_>) -> Option<String> {
        let value = self.map.get(key)?;
        match value.get_ref().as_str() {
            Some(text) if text.len() > limits::TEXT_BYTES.max(limits::COMMAND_BYTES) => {
                self.wrong(key, value, &format!("at most {} bytes", limits::COMMAND_BYTES), sink);
                None
            }
            Some(text) if text.trim().is_empty() => {
                self.wrong(key, value, "a non-empty string", sink);
                None
            }
            Some(text) => Some(text.to_owned()),
            None => {
                self.wrong(key, value, "a quoted string", sink);
                None
            }
        }
    }

    /// Like [`text`](Self::text), but also reports a missing key.
    pub(crate) fn required_text(&self, key: &str, expected: &str, sink: &mut Sink<'_>) -> Option<String> {
        if !self.has(key) {
            self.missing(key, expected, sink);
        }
        self.text(key, sink)
    }

    /// Reads a string that must be one of the names in `choices`, and returns the corresponding value.
    pub fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)], sink: &mut Sink<'_>) -> Option<T> {
        let value = self.map.get(key)?;
        let names: Vec<&str> = choices.iter().map(|(n, _)| *n).collect();
        let expected = format!("one of {}", list(&names));
        let Some(text) = value.get_ref().as_str() else {
            self.wrong(key, value, &expected, sink);
            return None;
        };

        let chosen = choices.iter().find(|(n, _)| *n == text).map(|(_, t)| *t);
        if chosen.is_none() {
            let line = sink.lines.at(value.span().start);
            let found = format!("`{key} = \"{}\"` in {}", cut(text), self.name);
            sink.found.push(Diagnostic::new(sink.file, line, found, expected).did_you_mean(text, names));
        }
        chosen
    }

    /// Reads a boolean.
    pub fn flag(&self, key: &str, sink: &mut Sink<'_>) -> Option<bool> {
        let value = self.map.get(key)?;
        let flag = value.get_ref().as_bool();
        if flag.is_none() {
            self.wrong(key, value, "`true` or `false`", sink);
        }
        flag
    }

    /// Reads an integer within `range`.
    pub fn integer(&self, key: &str, range: core::ops::RangeInclusive<i64>, sink: &mut Sink<'_>) -> Option<i64> {
        let value = self.map.get(key)?;
        let number = integer(value.get_ref()).filter(|n| range.contains(n));
        if number.is_none() {
            self.wrong(key, value, &format!("a whole number from {} to {}", range.start(), range.end()), sink);
        }
        number
    }

    /// Like [`integer`](Self::integer), for a narrower type that can hold all of `range`.
    pub(crate) fn number<T: TryFrom<i64>>(
        &self,
        key: &str,
        range: core::ops::RangeInclusive<i64>,
        sink: &mut Sink<'_>,
    ) -> Option<T> {
        self.integer(key, range, sink)?.try_into().ok()
    }

    /// Reads a duration such as `"30s"`, no longer than `max`.
    pub fn duration(&self, key: &str, max: Duration, sink: &mut Sink<'_>) -> Option<Duration> {
        let value = self.map.get(key)?;
        let read = value.get_ref().as_str().and_then(parse_duration).filter(|d| *d <= max);
        if read.is_none() {
            let max = crate::show_duration(max);
            self.wrong(
                key,
                value,
                &format!("a quoted duration such as \"500ms\", \"30s\" or \"2m\", at most {max}"),
                sink,
            );
        }
        read
    }

    /// Reads a list of at most `max` strings.
    pub fn texts(&self, key: &str, max: usize, sink: &mut Sink<'_>) -> Option<Vec<String>> {
        let value = self.map.get(key)?;
        let expected = format!("a list of at most {max} strings");
        let Some(array) = value.get_ref().as_array().filter(|a| a.len() <= max) else {
            self.wrong(key, value, &expected, sink);
            return None;
        };

        let mut texts = Vec::new();
        for entry in array.iter() {
            match entry.get_ref().as_str().filter(|t| !t.trim().is_empty() && t.len() <= limits::TEXT_BYTES) {
                Some(text) => texts.push(text.to_owned()),
                None => self.wrong(key, entry, &expected, sink),
            }
        }
        Some(texts)
    }

    /// Reads a nested table.
    pub fn table(&self, key: &str, sink: &mut Sink<'_>) -> Option<Table<'t, 'i>> {
        let value = self.map.get(key)?;
        let line = sink.lines.at(value.span().start);
        match value.get_ref().as_table() {
            Some(map) => Some(Table::new(format!("`{key}` of {}", self.name), line, map)),
            None => {
                self.wrong(key, value, "a table", sink);
                None
            }
        }
    }

    /// Reads the array of tables `[[key]]`.
    pub fn tables(&self, key: &str, max: usize, sink: &mut Sink<'_>) -> Vec<Table<'t, 'i>> {
        let Some(value) = self.map.get(key) else { return Vec::new() };
        let Some(array) = value.get_ref().as_array() else {
            self.wrong(key, value, &format!("an array of TOML tables, each with a `[[{key}]]` header"), sink);
            return Vec::new();
        };
        if array.len() > max {
            self.wrong(key, value, &format!("at most {max} tables"), sink);
        }

        let mut tables = Vec::new();
        for (at, entry) in array.iter().take(max).enumerate() {
            let line = sink.lines.at(entry.span().start);
            match entry.get_ref().as_table() {
                Some(map) => tables.push(Table::new(format!("[[{key}]] number {}", at + 1), line, map)),
                None => self.wrong(key, entry, "a table", sink),
            }
        }
        tables
    }

    /// Reads `requires = ["vip", "image:nginx:1.27"]`.
    pub(crate) fn features(&self, known: &[&str], sink: &mut Sink<'_>) -> Vec<String> {
        let required = self.texts("requires", known.len() + MAX_REQUIRED_IMAGES, sink).unwrap_or_default();
        let line = self.line_of("requires", sink);
        for name in required.iter().filter(|n| !known.contains(&n.as_str()) && required_image(n).is_none()) {
            let found = format!("`requires` in {} names the unknown feature `{}`", self.name, cut(name));
            let diagnostic =
                Diagnostic::new(sink.file, line, found, format!("one or more of {}, or `image:NAME`", list(known)));
            sink.found.push(diagnostic.did_you_mean(name, known.iter().copied()));
        }
        required
    }

    /// Reads `skip = { dockerd = "reason" }`.
    pub(crate) fn skips(&self, engines: &[&str], sink: &mut Sink<'_>) -> BTreeMap<String, String> {
        let Some(table) = self.table("skip", sink) else { return BTreeMap::new() };
        table.only(engines, sink);
        let known: Vec<&str> = engines.iter().copied().filter(|e| table.has(e)).collect();
        known.into_iter().filter_map(|e| Some((e.to_owned(), table.text(e, sink)?))).collect()
    }
}

pub(crate) fn integer(value: &DeValue<'_>) -> Option<i64> {
    let number = value.as_integer()?;
    i64::from_str_radix(number.as_str(), number.radix()).ok()
}

/// Describes a value for diagnostics.
pub fn describe(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => format!("\"{}\"", cut(text)),
        DeValue::Integer(number) => format!("the number {number}"),
        DeValue::Float(number) => format!("the number {number}"),
        DeValue::Boolean(flag) => format!("`{flag}`"),
        DeValue::Datetime(_) => "a date".to_owned(),
        DeValue::Array(list) => format!("a list of {}", list.len()),
        DeValue::Table(_) => "a table".to_owned(),
    }
}

/// Truncates `text` to a length that fits in a message.
pub fn cut(text: &str) -> String {
    let mut out: String = text.chars().take(60).collect();
    if out.len() < text.len() {
        out.push('…');
    }
    out
}

pub(crate) fn list(names: &[&str]) -> String {
    names.iter().map(|n| format!("`{n}`")).collect::<Vec<_>>().join(", ")
}
