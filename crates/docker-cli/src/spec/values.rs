//! Parsers for structured flag values such as ulimits, secrets and command lines. Mounts, ports, networks and addresses
//! have their own modules.

use crate::flags::{CsvError, parse_csv};
use serde_json::{Value, json};
use std::str::Chars;

pub use crate::compat::mount;
pub use crate::compat::{
    credential_spec, env_file, file_reference, generic_resource, preference, split_words, sysctl, ulimit,
};

/// An invalid value of one of this module's flags.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OptionError {
    #[error("EOF found after escape character")]
    TrailingEscape,
    #[error("EOF found when expecting closing quote")]
    UnclosedQuote,
    #[error("invalid field '{field}' must be a key=value pair")]
    NotAPair { field: String },
    #[error("invalid field in {what} request: {key}")]
    UnknownKey { what: String, key: String },
    #[error("source is required")]
    MissingSource,
    #[error("invalid mode specified: strconv.ParseUint: parsing {value:?}: invalid syntax")]
    FileMode { value: String },
    #[error("invalid ulimit argument: {text}")]
    UlimitFormat { text: String },
    #[error("invalid ulimit type: {name}")]
    UnknownUlimit { name: String },
    #[error("strconv.ParseInt: parsing {text:?}: invalid syntax")]
    UlimitNumber { text: String },
    #[error("ulimit soft limit must be less than or equal to hard limit: {soft} > {hard}")]
    SoftAboveHard { soft: i64, hard: i64 },
    #[error("placement preference must be of the format \"<strategy>=<arg>\"")]
    PreferenceFormat,
    #[error("unsupported placement preference {other} (only spread is supported)")]
    UnknownPreference { other: String },
    #[error("invalid credential spec: value must be prefixed with \"config://\", \"file://\", or \"registry://\"")]
    CredentialSpec,
    #[error("invalid generic-resource format `{text}` expected `name=value`")]
    ResourceFormat { text: String },
    #[error(
        "invalid generic-resource request `{kind}={value}`, Named Generic Resources is not supported for service create or update"
    )]
    NamedResource { kind: String, value: String },
    #[error("sysctl '{text}' is not allowed")]
    ForbiddenSysctl { text: String },
    #[error("variable '{name}' contains whitespaces")]
    WhitespaceInName { name: String },
    #[error("no variable name on line '{line}'")]
    MissingName { line: String },
    #[error(transparent)]
    Csv(#[from] CsvError),
}

/// Splits a command line into words as a shell does, without expansions.
pub(crate) fn parse_words(text: &str) -> Result<Vec<String>, OptionError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            ' ' | '\t' | '\r' | '\n' => words.extend(word.take()),
            '#' if word.is_none() => break,
            '\\' => {
                let next = chars.next().ok_or(OptionError::TrailingEscape)?;
                word.get_or_insert_default().push(next);
            }
            '\'' | '"' => read_quoted(&mut chars, c, word.get_or_insert_default())?,
            other => word.get_or_insert_default().push(other),
        }
    }

    words.extend(word);
    Ok(words)
}

/// Appends everything up to the closing `quote` to `word`. A backslash escapes only in double quotes.
fn read_quoted(chars: &mut Chars<'_>, quote: char, word: &mut String) -> Result<(), OptionError> {
    loop {
        match chars.next().ok_or(OptionError::UnclosedQuote)? {
            c if c == quote => return Ok(()),
            '\\' if quote == '"' => word.push(chars.next().ok_or(OptionError::TrailingEscape)?),
            other => word.push(other),
        }
    }
}

/// Returns `true` if `text` uses the `key=value,...` form.
pub(super) fn is_long_form(text: &str) -> bool {
    let is_word = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric() || c == '_');
    text.match_indices('=').any(|(at, _)| is_word(text[..at].chars().last()) && is_word(text[at + 1..].chars().next()))
}

/// Parses a `--secret` or `--config` value. Returns the name of the secret or config, and its Engine API reference. The
/// caller adds the ID to the reference later.
pub(crate) fn parse_file_reference(text: &str, what: &str) -> Result<(String, Value), OptionError> {
    let fields = parse_csv(text)?;
    let mut name = String::new();
    let mut target = String::new();
    let mut uid = "0".to_owned();
    let mut gid = "0".to_owned();
    let mut mode = 0o444u32;

    for field in &fields {
        let (key, value) = match field.split_once('=') {
            Some((key, value)) if !key.is_empty() => (key, value),
            // The short form `NAME` means `source=NAME`.
            None if fields.len() == 1 => ("source", field.as_str()),
            _ => return Err(OptionError::NotAPair { field: field.to_owned() }),
        };
        match key.to_lowercase().as_str() {
            "source" | "src" => name = value.into(),
            "target" => target = value.into(),
            "uid" => uid = value.into(),
            "gid" => gid = value.into(),
            "mode" => mode = file_mode(value)?,
            _ => return Err(OptionError::UnknownKey { what: what.to_owned(), key: key.to_owned() }),
        }
    }

    if name.is_empty() {
        return Err(OptionError::MissingSource);
    }
    if target.is_empty() {
        target.clone_from(&name);
    }
    let file = json!({ "Name": target, "UID": uid, "GID": gid, "Mode": mode });
    Ok((name, json!({ "File": file })))
}

/// Parses file permissions, which are octal if they start with `0` or `0o`.
fn file_mode(value: &str) -> Result<u32, OptionError> {
    let parsed = match value.strip_prefix("0o").or(value.strip_prefix('0')) {
        Some(octal) if !octal.is_empty() => u32::from_str_radix(octal, 8),
        _ => value.parse(),
    };
    parsed.map_err(|_| OptionError::FileMode { value: value.to_owned() })
}

/// Parses `--ulimit NAME=SOFT[:HARD]`.
pub(crate) fn parse_ulimit(text: &str) -> Result<Value, OptionError> {
    const NAMES: &[&str] = &[
        "core",
        "cpu",
        "data",
        "fsize",
        "locks",
        "memlock",
        "msgqueue",
        "nice",
        "nofile",
        "nproc",
        "rss",
        "rtprio",
        "rttime",
        "sigpending",
        "stack",
    ];

    let (name, limits) = text.split_once('=').ok_or_else(|| OptionError::UlimitFormat { text: text.to_owned() })?;
    if !NAMES.contains(&name) {
        return Err(OptionError::UnknownUlimit { name: name.to_owned() });
    }

    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |text: &str| text.parse::<i64>().map_err(|_| OptionError::UlimitNumber { text: text.to_owned() });
    let soft = number(soft)?;
    let hard = number(hard)?;
    // -1 means unlimited, which is above any finite hard limit.
    if hard >= 0 && (soft > hard || soft == -1) {
        return Err(OptionError::SoftAboveHard { soft, hard });
    }
    Ok(json!({ "Name": name, "Hard": hard, "Soft": soft }))
}

/// Parses `--placement-pref spread=...`.
pub(crate) fn parse_preference(text: &str) -> Result<Value, OptionError> {
    match text.split_once('=') {
        None | Some(("", _)) => Err(OptionError::PreferenceFormat),
        Some(("spread", descriptor)) => Ok(json!({ "Spread": { "SpreadDescriptor": descriptor } })),
        Some((other, _)) => Err(OptionError::UnknownPreference { other: other.to_owned() }),
    }
}

/// Parses a `--credential-spec` value.
pub(crate) fn parse_credential_spec(text: &str) -> Result<Value, OptionError> {
    for (prefix, key) in [("config://", "Config"), ("file://", "File"), ("registry://", "Registry")] {
        if let Some(value) = text.strip_prefix(prefix) {
            return Ok(json!({ key: value }));
        }
    }
    match text {
        "" => Ok(json!({})),
        _ => Err(OptionError::CredentialSpec),
    }
}

/// Parses `--generic-resource KIND=COUNT`.
pub(crate) fn parse_generic_resource(text: &str) -> Result<Value, OptionError> {
    let Some((kind, value)) = text.split_once('=') else {
        return Err(OptionError::ResourceFormat { text: text.to_owned() });
    };
    match value.parse::<i64>() {
        Ok(count) => Ok(json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": count } })),
        Err(_) => Err(OptionError::NamedResource { kind: kind.to_owned(), value: value.to_owned() }),
    }
}

/// Checks a container's `--sysctl` value. Only kernel parameters that can be set per namespace are allowed.
pub(crate) fn check_sysctl(text: &str) -> Result<(), OptionError> {
    const NAMES: &[&str] = &["msgmax", "msgmnb", "msgmni", "sem", "shmall", "shmmax", "shmmni", "shm_rmid_forced"];
    let allowed = text.split_once('=').is_some_and(|(key, _)| {
        key.starts_with("net.")
            || key.starts_with("fs.mqueue.")
            || key.strip_prefix("kernel.").is_some_and(|name| NAMES.contains(&name))
    });
    if !allowed {
        return Err(OptionError::ForbiddenSysctl { text: text.to_owned() });
    }
    Ok(())
}

/// Normalizes capabilities for the engine: uppercase, prefixed with `CAP_`, sorted and deduplicated.
pub fn capabilities(texts: &[String]) -> Vec<String> {
    let mut out: Vec<String> = texts.iter().map(|text| capability(text)).collect();
    out.sort();
    out.dedup();
    out
}

fn capability(text: &str) -> String {
    let upper = text.trim().to_uppercase();
    match upper.as_str() {
        "ALL" | "RESET" => upper,
        _ if upper.starts_with("CAP_") => upper,
        _ => format!("CAP_{upper}"),
    }
}

/// Parses an `--env-file`. Comments and blank lines are skipped, and a name without `=VALUE` takes its value from
/// `lookup`.
pub(crate) fn parse_env_file(text: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Result<Vec<String>, OptionError> {
    let mut out = Vec::new();
    for line in text.trim_start_matches('\u{feff}').lines() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        let name = line.split_once('=').map_or(line, |(name, _)| name);
        if name.contains(char::is_whitespace) {
            return Err(OptionError::WhitespaceInName { name: name.to_owned() });
        }
        if name.is_empty() {
            return Err(OptionError::MissingName { line: line.to_owned() });
        }

        if line.contains('=') {
            out.push(line.to_owned());
        } else if let Some(value) = lookup(name) {
            out.push(format!("{name}={value}"));
        }
    }
    Ok(out)
}

/// Resolves `-e` values. A name without `=VALUE` takes its value from `lookup`, or is left unchanged if the variable is
/// unset.
pub fn env_values(texts: &[String], lookup: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let mut out = Vec::new();
    for text in texts {
        if !text.contains('=')
            && let Some(value) = lookup(text)
        {
            out.push(format!("{text}={value}"));
        } else {
            out.push(text.clone());
        }
    }
    out
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn mounts_take_options_of_their_own_kind_only() {
        assert_eq!(
            mount("type=bind,src=/a,dst=/b,ro").unwrap(),
            json!({"Type": "bind", "Source": "/a", "Target": "/b", "ReadOnly": true})
        );
        assert_eq!(
            mount("src=data,target=/d,volume-nocopy,volume-opt=a=b").unwrap(),
            json!({"Type": "volume", "Source": "data", "Target": "/d", "VolumeOptions": {"NoCopy": true, "DriverConfig": {"Options": {"a": "b"}}}})
        );
        assert_eq!(mount("type=foo").unwrap_err(), "target is required");
        assert_eq!(
            mount("type=tmpfs,dst=/t,volume-nocopy").unwrap_err(),
            "cannot mix 'volume-*' options with mount type 'tmpfs'"
        );
        assert_eq!(mount("x").unwrap_err(), "invalid field 'x' must be a key=value pair");
    }

    #[test]
    fn words_split_as_in_a_shell() {
        assert_eq!(split_words("sh -c 'a b' \"c\\\" d\" e\\ f").unwrap(), ["sh", "-c", "a b", "c\" d", "e f"]);
        assert!(split_words("'open").is_err());
    }

    #[test]
    fn secrets_name_their_target() {
        let (name, reference) = file_reference("source=pw,target=/x,mode=0400", "secret").unwrap();
        assert_eq!(name, "pw");
        assert_eq!(reference["File"], json!({"Name": "/x", "UID": "0", "GID": "0", "Mode": 0o400}));
        assert_eq!(file_reference("target=x", "secret").unwrap_err(), "source is required");
    }

    #[test]
    fn limits_are_checked() {
        assert_eq!(ulimit("nofile=1:2").unwrap(), json!({"Name": "nofile", "Hard": 2, "Soft": 1}));
        assert_eq!(ulimit("foo=1").unwrap_err(), "invalid ulimit type: foo");
        assert_eq!(capabilities(&["net_admin".into(), "CAP_SYS_TIME".into()]), ["CAP_NET_ADMIN", "CAP_SYS_TIME"]);
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in ".{0,60}") {
            let _ = (split_words(&text), mount(&text));
            let _ = (file_reference(&text, "secret"), ulimit(&text), generic_resource(&text));
        }
    }
}
