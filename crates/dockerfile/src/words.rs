//! Word splitting, quote removal and variable expansion for instruction arguments.

use std::iter::Peekable;
use std::str::Chars;

/// The maximum length of an expanded string. Without a limit, a series of definitions such as `ENV B=$A$A` could grow
/// the string exponentially.
const MAX_EXPANSION: usize = 1 << 20;

/// Expands variables like a shell (`$A`, `${A}`, `${A:-default}`, `${A:+alternative}`) and removes quotes. `value`
/// looks up a variable.
///
/// # Errors
/// Fails if a quote or brace is not closed, or if the result is too long.
pub fn expand(word: &str, escape: char, value: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let mut expansion = Expansion { escape, value, depth: 0 };
    let expanded = expansion.text(&mut word.chars().peekable(), None);
    expanded.map_err(|reason| format!("failed to process {word:?}: {reason}"))
}

struct Expansion<'a> {
    escape: char,
    value: &'a dyn Fn(&str) -> Option<String>,
    depth: usize,
}

impl Expansion<'_> {
    /// Reads from `chars` and expands variables until the input ends or the `end` character has been consumed.
    fn text(&mut self, chars: &mut Peekable<Chars<'_>>, end: Option<char>) -> Result<String, String> {
        let mut out = String::new();
        while let Some(char) = chars.next() {
            match char {
                char if Some(char) == end => return Ok(out),
                '\'' if end != Some('"') => loop {
                    match chars.next() {
                        Some('\'') => break,
                        Some(char) => out.push(char),
                        None => {
                            return Err("unexpected end of statement while looking for matching single-quote".into());
                        }
                    }
                },
                '"' => out.push_str(&self.text(chars, Some('"'))?),
                '$' => out.push_str(&self.variable(chars)?),
                char if char == self.escape => match chars.next() {
                    // Inside double quotes, only these characters can be escaped.
                    Some(next) if end == Some('"') && !['"', '$', self.escape].contains(&next) => {
                        out.extend([char, next]);
                    }
                    Some(next) => out.push(next),
                    None => out.push(char),
                },
                char => out.push(char),
            }
            if out.len() > MAX_EXPANSION {
                return Err(format!("the expanded text is longer than {MAX_EXPANSION} bytes"));
            }
        }
        match end {
            None => Ok(out),
            Some('"') => Err("unexpected end of statement while looking for matching double-quote".into()),
            Some(_) => Err("syntax error: missing '}'".into()),
        }
    }

    fn variable(&mut self, chars: &mut Peekable<Chars<'_>>) -> Result<String, String> {
        let is_braced = chars.next_if_eq(&'{').is_some();
        let mut name = String::new();
        while let Some(char) = chars.next_if(|char| char.is_ascii_alphanumeric() || *char == '_') {
            name.push(char);
            if name.len() == 1 && char.is_ascii_digit() {
                break;
            }
        }
        if !is_braced {
            return Ok(if name.is_empty() { "$".into() } else { (self.value)(&name).unwrap_or_default() });
        }
        if name.is_empty() {
            return Err("syntax error: bad substitution".into());
        }
        let known = (self.value)(&name);
        let empty_is_unset = chars.next_if_eq(&':').is_some();
        let is_set = known.as_ref().is_some_and(|value| !empty_is_unset || !value.is_empty());
        match chars.next() {
            Some('}') if !empty_is_unset => Ok(known.unwrap_or_default()),
            Some(kind @ ('-' | '+' | '?')) => {
                self.depth += 1;
                if self.depth > 32 {
                    return Err("variables are nested too deeply".into());
                }
                let word = self.text(chars, Some('}'))?;
                self.depth -= 1;
                match (kind, is_set) {
                    ('-', true) | ('?', true) => Ok(known.unwrap_or_default()),
                    ('-', false) | ('+', true) => Ok(word),
                    ('+', false) => Ok(String::new()),
                    _ => Err(format!("{name}: {}", if word.is_empty() { "is not allowed to be unset" } else { &word })),
                }
            }
            Some(other) => Err(format!("unsupported modifier ({other}) in substitution")),
            None => Err("syntax error: missing '}'".into()),
        }
    }
}

/// Splits at whitespace that is neither quoted nor escaped. Quotes are kept for [`expand`].
pub(crate) fn split(text: &str, escape: char) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            char if quote == Some(char) => quote = None,
            '"' | '\'' if quote.is_none() => quote = Some(char),
            char if char == escape && quote != Some('\'') => {
                word.push(char);
                word.extend(chars.next());
                continue;
            }
            char if char.is_whitespace() && quote.is_none() => {
                if !word.is_empty() {
                    words.push(std::mem::take(&mut word));
                }
                continue;
            }
            _ => {}
        }
        word.push(char);
    }
    if !word.is_empty() {
        words.push(word);
    }
    words
}

/// Parses a JSON array of strings, or returns `None` if `text` isn't one.
pub(crate) fn json(text: &str) -> Option<Vec<String>> {
    text.starts_with('[').then(|| serde_json::from_str(text).ok()).flatten()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn filled(word: &str) -> Result<String, String> {
        expand(word, '\\', &|name| match name {
            "A" => Some("a b".into()),
            "E" => Some(String::new()),
            _ => None,
        })
    }

    #[test]
    fn variables_and_quotes_follow_shell_rules() {
        for (word, expected) in [
            ("$A-${A}x", "a b-a bx"),
            ("'$A' \"$A\"", "$A a b"),
            ("\\$A", "$A"),
            ("\"\\q\\\"\"", "\\q\""),
            ("${N:-else $A}${E:-e}${E-e}", "else a be"),
            ("${A:+yes}${N:+no}", "yes"),
            ("$N|$", "|$"),
        ] {
            assert_eq!(filled(word).as_deref(), Ok(expected), "{word}");
        }
        assert!(filled("\"x").unwrap_err().contains("failed to process \"\\\"x\": unexpected end of statement"));
        assert!(filled("${N:?must be there}").unwrap_err().contains("N: must be there"));
        assert!(filled("${A").is_err() && filled("${}").is_err() && filled("${A/x}").is_err());
    }

    #[test]
    fn words_end_at_blanks_outside_of_quotes() {
        assert_eq!(split("a=\"b c\" d\\ e 'f  g'", '\\'), ["a=\"b c\"", "d\\ e", "'f  g'"]);
    }

    proptest! {
        #[test]
        fn expansion_never_panics(text in "[$A{}:\\-+\"'\\\\ ]{0,40}") {
            let _ = filled(&text);
            let _ = split(&text, '\\');
        }
    }
}
