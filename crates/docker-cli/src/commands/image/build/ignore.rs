//! `.dockerignore`: excludes files from the build context.
//!
//! Patterns use Go's syntax, plus `**` for any number of directories. The last matching pattern wins, and a leading `!`
//! re-includes files.

use crate::context::Choice;

/// The maximum number of patterns in a `.dockerignore` file. Any further patterns have no effect.
const MAX_PATTERNS: usize = 10_000;

/// The patterns of a `.dockerignore` file.
#[derive(Debug, Default)]
pub struct Patterns(Vec<Pattern>);

#[derive(Debug)]
struct Pattern {
    parts: Vec<String>,
    negated: bool,
}

impl Pattern {
    fn parse(line: &str) -> Self {
        let negated = line.starts_with('!');
        let path = if negated { line[1..].trim() } else { line };

        let mut parts: Vec<String> = Vec::new();
        for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
            match part {
                ".." => drop(parts.pop()),
                part => parts.push(part.to_owned()),
            }
        }
        Pattern { parts, negated }
    }
}

impl Patterns {
    /// Parses the contents of a `.dockerignore` file.
    pub fn parse(text: &str) -> Self {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).take(MAX_PATTERNS);
        let patterns = lines.map(Pattern::parse);
        Self(patterns.filter(|pattern| !pattern.parts.is_empty()).collect())
    }

    /// Decides whether to include a path, given relative to the build context.
    pub fn choose(&self, path: &str) -> Choice {
        let parts: Vec<&str> = path.split('/').collect();
        // A pattern that matches a directory also matches everything in it.
        let applies = |pattern: &Pattern| (1..=parts.len()).any(|end| path_matches(&pattern.parts, &parts[..end]));
        match self.0.iter().rev().find(|pattern| applies(pattern)) {
            None | Some(Pattern { negated: true, .. }) => Choice::Packed,
            Some(_) if self.0.iter().any(|pattern| pattern.negated) => Choice::Searched,
            Some(_) => Choice::LeftOut,
        }
    }
}

fn path_matches(pattern: &[String], path: &[&str]) -> bool {
    // `reachable[n]` is true if the pattern so far matches the first `n` path components.
    let mut reachable = vec![false; path.len() + 1];
    reachable[0] = true;
    for part in pattern {
        let mut next = vec![false; path.len() + 1];
        for at in 0..=path.len() {
            next[at] = match part.as_str() {
                "**" => reachable[..=at].contains(&true),
                part => at > 0 && reachable[at - 1] && name_matches(part.as_bytes(), path[at - 1].as_bytes()),
            };
        }
        reachable = next;
    }
    reachable[path.len()]
}

/// Matches one path component against a pattern with `*` and `?`.
fn name_matches(pattern: &[u8], name: &[u8]) -> bool {
    let mut in_pattern = 0;
    let mut in_name = 0;
    // The position after the last `*`, and the end of what that `*` has consumed.
    let mut last_star = None;

    while in_name < name.len() {
        match pattern.get(in_pattern) {
            Some(b'*') => {
                in_pattern += 1;
                last_star = Some((in_pattern, in_name));
            }
            Some(byte) if *byte == b'?' || *byte == name[in_name] => {
                in_pattern += 1;
                in_name += 1;
            }
            _ => {
                // Backtrack and let the last `*` consume one more byte.
                let Some((after_star, consumed)) = last_star else { return false };
                in_pattern = after_star;
                in_name = consumed + 1;
                last_star = Some((in_pattern, in_name));
            }
        }
    }

    pattern[in_pattern..].iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_patterns_win_and_directories_match_their_contents() {
        let patterns = Patterns::parse("# note\n*.log\n/target\n**/tmp\ndocs/**/*.md\n");
        for path in ["a.log", "target", "target/debug/x", "a/b/tmp", "tmp/x", "docs/a.md", "docs/a/b.md"] {
            assert_eq!(patterns.choose(path), Choice::LeftOut, "{path}");
        }
        for path in ["a/b.log", "src/target", "docs/a.txt", "x"] {
            assert_eq!(patterns.choose(path), Choice::Packed, "{path}");
        }
        let patterns = Patterns::parse("*\n!src\nsrc/secret\n");
        assert_eq!((patterns.choose("a"), patterns.choose("src/b")), (Choice::Searched, Choice::Packed));
        assert_eq!(patterns.choose("src/secret"), Choice::Searched);
    }
}
