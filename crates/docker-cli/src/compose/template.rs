//! Variable interpolation in Compose files: `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME-default}`,
//! `${NAME:?message}`, `${NAME?message}`, and `$$` for a literal `$`.
//!
//! As in Docker, modifiers also apply without braces. `$TAG-alpine` treats `alpine` as the default, so it expands to
//! just the value of `TAG`.

/// A string whose variables can't be substituted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TemplateError {
    #[error("{text}")]
    Malformed { text: String },
    #[error("required variable {name} is missing a value: {message}")]
    MissingVariable { name: String, message: String },
}

/// Interpolates the variables in `text`.
pub fn fill(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<String, TemplateError> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        out.push_str(&rest[..at]);
        rest = &rest[at + 1..];

        // `$$` is a literal dollar sign.
        if let Some(after) = rest.strip_prefix('$') {
            out.push('$');
            rest = after;
            continue;
        }

        // Anything else must be `${EXPRESSION}` or `$EXPRESSION`.
        let (inner, closing) = match rest.strip_prefix('{') {
            Some(inner) => (inner, "}"),
            None => (rest, ""),
        };
        let (expression, after) = inner.split_at(expression_len(inner));
        if expression.is_empty() || !after.starts_with(closing) {
            return Err(TemplateError::Malformed { text: text.to_owned() });
        }
        out.push_str(&value(expression, variable)?);
        rest = &after[closing.len()..];
    }

    out.push_str(rest);
    Ok(out)
}

/// Returns the combined length of the variable name and its modifier (such as `:-default`), or 0 if `text` doesn't
/// start with a name.
fn expression_len(text: &str) -> usize {
    let is_name = |(at, c): (usize, char)| c == '_' || c.is_ascii_alphabetic() || (at > 0 && c.is_ascii_digit());
    let name = text.char_indices().take_while(|entry| is_name(*entry)).count();
    let after = &text[name..];
    let modified = after.trim_prefix(':').starts_with(['-', '?']);
    if name == 0 || !modified { name } else { name + after.find('}').unwrap_or(after.len()) }
}

/// Evaluates a variable name with an optional modifier.
fn value(substitution: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<String, TemplateError> {
    // The order in which the operators (`:-`, `-`, `:?`, `?`) are tried matters, because a default value may itself
    // contain an operator. This is the same order as in Docker.
    for operator in [":-", "-", ":?", "?"] {
        let Some((name, operand)) = substitution.split_once(operator) else { continue };
        let accepts_empty = !operator.starts_with(':');
        return match variable(name) {
            Some(value) if accepts_empty || !value.is_empty() => Ok(value),
            _ if operator.ends_with('-') => Ok(operand.to_owned()),
            _ => Err(TemplateError::MissingVariable { name: name.to_owned(), message: operand.to_owned() }),
        };
    }
    Ok(variable(substitution).unwrap_or_default())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn filled(text: &str) -> Result<String, String> {
        fill(text, &|name| match name {
            "TAG" => Some("1".into()),
            "EMPTY" => Some(String::new()),
            _ => None,
        })
        .map_err(|error| error.to_string())
    }

    #[test]
    fn interpolation_matches_docker() {
        for (text, wanted) in [
            ("web:$TAG", "web:1"),
            ("web:${TAG}-x", "web:1-x"),
            ("web:$TAG-alpine", "web:1"),
            ("${NO:-a b}${EMPTY:-c}${EMPTY-d}${NO-}", "a bc"),
            ("$$TAG ${TAG:?x}${NO}$NO", "$TAG 1"),
            ("100%", "100%"),
        ] {
            assert_eq!(filled(text).unwrap(), wanted, "{text}");
        }
        assert_eq!(filled("${NO:?say so}").unwrap_err(), "required variable NO is missing a value: say so");
        for text in ["a${", "$", "$1", "${}", "${TAG", "${a b}"] {
            assert_eq!(filled(text).unwrap_err(), text);
        }
    }

    proptest! {
        #[test]
        fn interpolation_never_panics(text in "[$\\{\\}a:?é-]{0,20}") {
            let _ = filled(&text);
        }
    }
}
