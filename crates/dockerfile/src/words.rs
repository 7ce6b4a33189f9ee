//! Word splitting, quote removal and variable expansion for instruction arguments.

use std::iter::Peekable;
use std::str::Chars;

use crate::{ExpansionError, InstructionError};

/// The maximum length of an expanded string. Without a limit, a series of definitions such as `ENV B=$A$A` could grow
/// the string exponentially.
const MAX_EXPANSION: usize = 1 << 20;

/// Expands variables like a shell (`$A`, `${A}`, `${A:-default}`, `${A:+alternative}`) and removes quotes. `value`
/// looks up a variable.
///
/// # Errors
/// Fails if a quote or brace is not closed, or if the result is too long.
pub fn expand_word(
    word: &str,
    escape: char,
    value: &dyn Fn(&str) -> Option<String>,
) -> Result<String, InstructionError> {
    let mut expansion = Expansion { escape, value, depth: 0 };
    let expanded = expansion.text(&mut word.chars().peekable(), None);
    expanded.map_err(|source| InstructionError::Expansion { word: word.to_owned(), source })
}

struct Expansion<'a> {
    escape: char,
    value: &'a dyn Fn(&str) -> Option<String>,
    depth: usize,
}

impl Expansion<'_> {
    /// Reads from `chars` and expands variables until the input ends or the `end` character has been consumed.
    fn text(&mut self, chars: &mut Peekable<Chars<'_>>, end: Option<char>) -> Result<String, ExpansionError> {
        let in_double_quotes = end == Some('"');
        let mut out = String::new();
        while let Some(char) = chars.next() {
            match char {
                char if Some(char) == end => return Ok(out),
                '\'' if !in_double_quotes => read_single_quoted(chars, &mut out)?,
                '"' => out.push_str(&self.text(chars, Some('"'))?),
                '$' => out.push_str(&self.variable(chars)?),
                char if char == self.escape => match chars.next() {
                    // Inside double quotes, the escape character stays unless it precedes `"`, `$` or itself.
                    Some(next) if in_double_quotes && !['"', '$', self.escape].contains(&next) => {
                        out.extend([self.escape, next]);
                    }
                    Some(next) => out.push(next),
                    None => out.push(char),
                },
                char => out.push(char),
            }
            if out.len() > MAX_EXPANSION {
                return Err(ExpansionError::TooLong { max_bytes: MAX_EXPANSION });
            }
        }

        match end {
            None => Ok(out),
            Some('"') => Err(ExpansionError::UnclosedDoubleQuote),
            Some(_) => Err(ExpansionError::UnclosedBrace),
        }
    }

    /// Expands the variable that follows a `$`: `NAME`, `{NAME}`, `{NAME-DEFAULT}`, `{NAME+REPLACEMENT}` or
    /// `{NAME?ERROR}`. A colon may precede the modifier.
    fn variable(&mut self, chars: &mut Peekable<Chars<'_>>) -> Result<String, ExpansionError> {
        let is_braced = chars.next_if_eq(&'{').is_some();
        let name = read_name(chars);

        if !is_braced {
            return Ok(if name.is_empty() { "$".into() } else { (self.value)(&name).unwrap_or_default() });
        }
        if name.is_empty() {
            return Err(ExpansionError::BadSubstitution);
        }

        let value = (self.value)(&name);
        let has_colon = chars.next_if_eq(&':').is_some();
        let modifier = match chars.next() {
            Some('}') if !has_colon => return Ok(value.unwrap_or_default()),
            Some(modifier @ ('-' | '+' | '?')) => modifier,
            Some(other) => return Err(ExpansionError::UnsupportedModifier(other)),
            None => return Err(ExpansionError::UnclosedBrace),
        };
        let word = self.nested_word(chars)?;

        // With a colon, an empty variable counts as unset.
        let value = if has_colon && value.as_deref() == Some("") { None } else { value };
        match modifier {
            '-' => Ok(value.unwrap_or(word)),
            '+' => Ok(if value.is_some() { word } else { String::new() }),
            _ => value.ok_or(ExpansionError::Unset { name, message: word }),
        }
    }

    /// Expands the word in `${NAME:-word}`, and consumes the closing brace.
    fn nested_word(&mut self, chars: &mut Peekable<Chars<'_>>) -> Result<String, ExpansionError> {
        self.depth += 1;
        if self.depth > 32 {
            return Err(ExpansionError::TooDeep);
        }
        let word = self.text(chars, Some('}'))?;
        self.depth -= 1;
        Ok(word)
    }
}

/// Reads a variable's name. As in a shell, a leading digit is a name by itself.
fn read_name(chars: &mut Peekable<Chars<'_>>) -> String {
    if let Some(digit) = chars.next_if(char::is_ascii_digit) {
        return digit.to_string();
    }
    std::iter::from_fn(|| chars.next_if(|char| char.is_ascii_alphanumeric() || *char == '_')).collect()
}

/// Copies text to `out` unchanged, and consumes the single quote that ends it.
fn read_single_quoted(chars: &mut Peekable<Chars<'_>>, out: &mut String) -> Result<(), ExpansionError> {
    for char in chars {
        if char == '\'' {
            return Ok(());
        }
        out.push(char);
    }
    Err(ExpansionError::UnclosedSingleQuote)
}

/// Splits at whitespace that is neither quoted nor escaped. Quotes are kept for [`expand_word`].
pub(crate) fn split(text: &str, escape: char) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;

    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        if char.is_whitespace() && quote.is_none() {
            if !word.is_empty() {
                words.push(std::mem::take(&mut word));
            }
            continue;
        }

        word.push(char);
        match char {
            _ if quote == Some(char) => quote = None,
            '"' | '\'' if quote.is_none() => quote = Some(char),
            // An escaped character has no special meaning. Single quotes turn escaping off.
            _ if char == escape && quote != Some('\'') => word.extend(chars.next()),
            _ => {}
        }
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
        crate::expand(word, '\\', &|name| match name {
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
