//! Adds what labs need to a `book.toml`, and keeps the author's comments and layout.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::{Spanned, Table, Value};

/// The keys of `[output.html]`, with the theme's files that each must list.
pub const ASSETS: [(&str, &[&str]); 2] =
    [("additional-css", &["swarmlab.css"]), ("additional-js", &["reading.js", "swarmlab.js"])];

const PREPROCESSOR: &str = r#"# `swarmlab book build` does the same without mdBook.
[preprocessor.swarmlab]
command = "swarmlab preprocessor"
after = ["links"]
renderers = ["html"]
"#;

/// Why labs can't be added to a book.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error(transparent)]
    Invalid(#[from] toml::de::Error),
    #[error("`src` leads outside the book's directory; move the chapters into it")]
    SourceOutside,
    #[error("cannot add swarmlab's settings; write `[output.html]` and each preprocessor as a table with a header")]
    Layout(#[source] toml::de::Error),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Settings {
    book: Table,
    preprocessor: Table,
    output: Output,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Output {
    html: BTreeMap<String, Spanned<Value>>,
}

/// Returns the settings with our preprocessor, and our files from the directory `theme`. A book that already has the
/// preprocessor stays as its author set it up.
pub fn with_labs(text: &str, theme: &str) -> Result<String, SettingsError> {
    let settings: Settings = toml::from_str(text)?;
    let source = settings.book.get("src").and_then(Value::as_str).unwrap_or_default();
    if !lab_runner::paths::stays_inside(source.as_ref()) {
        return Err(SettingsError::SourceOutside);
    }
    if settings.preprocessor.contains_key("swarmlab") {
        return Ok(text.to_owned());
    }

    let mut edited = format!("{}\n\n{PREPROCESSOR}", text.trim_end().replace("\r\n", "\n"));
    for (key, files) in ASSETS {
        let paths: Vec<String> = files.iter().map(|file| Value::from(format!("{theme}/{file}")).to_string()).collect();
        edited = with_items(edited, key, &paths.join(", ")).map_err(SettingsError::Layout)?;
    }

    toml::from_str::<Settings>(&edited).map_err(SettingsError::Layout)?;
    Ok(if text.contains("\r\n") { edited.replace('\n', "\r\n") } else { edited })
}

/// Puts `items` first in a list of `[output.html]`, so that the author's styles take precedence.
fn with_items(mut text: String, key: &str, items: &str) -> Result<String, toml::de::Error> {
    let settings: Settings = toml::from_str(&text)?;
    let Some(list) = settings.output.html.get(key) else {
        let line = format!("{key} = [{items}]\n");
        let under_header = super::with_keys(&text, "[output.html]", "", &line);
        // A table that is written with dotted keys can't have a header too.
        let is_valid = under_header.parse::<Table>().is_ok();
        return Ok(if is_valid { under_header } else { format!("output.html.{line}{text}") });
    };

    text.insert_str(list.span().start + 1, &format!("{items}, "));
    Ok(text)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_authors_settings_are_extended_once() {
        for (text, styles) in [
            ("", 1),
            ("output.html.hash-files = false", 1),
            ("\u{feff}# mine\r\n[output.html] # pages\r\nadditional-css = [\r\n  'own.css', # mine\r\n]\r\n", 2),
            ("[output.html.fold]\nenable = true", 1),
            ("[output.html]\nadditional-css = []\nfold.enable = true\n", 1),
        ] {
            let edited = with_labs(text, "theme").unwrap();

            let html = &edited.parse::<Table>().unwrap()["output"]["html"];
            assert_eq!(html["additional-css"][0].as_str(), Some("theme/swarmlab.css"));
            assert_eq!(html["additional-css"].as_array().unwrap().len(), styles);
            assert_eq!(html["additional-js"].as_array().unwrap().len(), 2);
            assert_eq!(edited.matches("# mine").count(), text.matches("# mine").count());
            assert_eq!(with_labs(&edited, "theme").unwrap(), edited);
        }
    }

    #[test]
    fn settings_that_cannot_be_extended_are_refused() {
        for text in ["output = { html = {} }", "book.src = '../pages'", "[book"] {
            assert!(with_labs(text, "theme").is_err(), "{text}");
        }
    }
}
