//! Diagnostics for errors in a chapter or a `lab.toml`.

use core::fmt;

/// An error in a source file, with its location and what was expected instead.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Diagnostic {
    /// The file path, as passed to [`crate::parse`].
    pub file: String,
    /// The 1-based line number.
    pub line: usize,
    /// A description of the error.
    pub found: String,
    /// A description of valid input.
    pub expected: String,
    /// A suggestion, usually the most similar known names.
    pub help: Option<String>,
}

impl Diagnostic {
    /// Creates a diagnostic without a suggestion.
    pub fn new(file: &str, line: usize, found: impl Into<String>, expected: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line, found: found.into(), expected: expected.into(), help: None }
    }

    /// Suggests the names in `known` that are similar to `name`, if there are any.
    pub fn did_you_mean<'a>(mut self, name: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        let near = nearest(name, known);
        if !near.is_empty() {
            let near: Vec<String> = near.iter().map(|n| format!("`{n}`")).collect();
            self.help = Some(format!("did you mean {}?", near.join(" or ")));
        }
        self
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}\n  expected: {}", self.file, self.line, self.found, self.expected)?;
        match &self.help {
            Some(help) => write!(f, "\n  {help}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Diagnostic {}

/// Returns up to three names from `known` that are similar to `name`, best match first.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    // Long untrusted input would make the comparison slow, and no known name is that long.
    if name.len() > 80 {
        return Vec::new();
    }

    let mut scored: Vec<(f64, &str)> = known.into_iter().map(|known| (similarity(name, known), known)).collect();
    scored.retain(|(score, _)| *score >= 0.75);
    scored.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
    scored.dedup_by(|a, b| a.1 == b.1);
    scored.into_iter().take(3).map(|(_, n)| n).collect()
}

/// Scores two names from 0 to 1. They count as very similar if one starts with the other.
fn similarity(name: &str, candidate: &str) -> f64 {
    let is_prefix = !name.is_empty() && (candidate.starts_with(name) || name.starts_with(candidate));
    let score = strsim::jaro_winkler(name, candidate);
    if is_prefix { score.max(0.9) } else { score }
}

/// Returns a suffix such as `; did you mean ...?` or `; the choices are ...` for a message about an unknown name.
pub fn suggestion(name: &str, known: &[&str]) -> String {
    let near = nearest(name, known.iter().copied());
    let list = |names: &[&str]| names.iter().map(|n| format!("`{n}`")).collect::<Vec<_>>().join(", ");
    match (near.is_empty(), known.is_empty()) {
        (false, _) => format!("; did you mean {}?", list(&near)),
        (true, true) => "; there are none to choose from".to_owned(),
        (true, false) => format!("; the choices are {}", list(known)),
    }
}

/// Maps byte offsets to line numbers.
#[derive(Debug)]
pub(crate) struct Lines {
    starts: Vec<usize>,
}

impl Lines {
    pub(crate) fn new(text: &str) -> Self {
        let mut starts = vec![0];
        starts.extend(text.bytes().enumerate().filter(|(_, b)| *b == b'\n').map(|(i, _)| i + 1));
        Self { starts }
    }

    /// Returns the 1-based line that contains the byte at `offset`.
    pub(crate) fn at(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }
}
