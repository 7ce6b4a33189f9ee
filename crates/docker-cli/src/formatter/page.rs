//! Collects the lines of a report, such as `docker info` or `inspect --pretty`.

use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::{Arguments, Display, Write};

/// A report that is being written.
#[derive(Default)]
pub(super) struct Page(String);

impl Page {
    pub fn line(&mut self, text: Arguments<'_>) {
        // Ignore the result, because writing to a `String` can't fail.
        let _ = writeln!(self.0, "{text}");
    }

    pub fn line_if_set(&mut self, label: &str, value: &str) {
        if !value.is_empty() {
            self.line(format_args!("{label} {value}"));
        }
    }

    /// Writes a title and one line for each item, unless there are none.
    pub fn list(&mut self, title: &str, indent: &str, items: &[impl Display]) {
        if !items.is_empty() {
            self.line(format_args!("{title}"));
        }
        for item in items {
            self.line(format_args!("{indent}{item}"));
        }
    }

    /// Writes a title and the sorted entries of a map, unless there are none.
    pub fn pairs(&mut self, title: &str, value: Option<&Value>, indent: &str, separator: &str) {
        let Some(Value::Object(map)) = value else {
            return;
        };
        let sorted: BTreeMap<_, _> = map.iter().collect();
        if !sorted.is_empty() {
            self.line(format_args!("{title}"));
        }
        for (key, value) in sorted {
            match value.as_str().unwrap_or("") {
                "" => self.line(format_args!("{indent}{key}")),
                value => self.line(format_args!("{indent}{key}{separator}{value}")),
            }
        }
    }

    pub fn finish(self) -> String {
        self.0
    }
}
