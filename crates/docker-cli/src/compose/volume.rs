//! The short syntax for a service's volume: `SOURCE:TARGET:OPTIONS`.

use serde_json::{Value, json};

const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

/// A malformed volume in the short syntax.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VolumeError {
    #[error("invalid empty volume spec")]
    Empty,
    #[error("invalid spec: {text}: empty section between colons")]
    EmptySection { text: String },
    #[error("invalid spec: {text}: too many colons")]
    TooManyColons { text: String },
}

/// Converts the short syntax to the long syntax.
pub fn long_form(text: &str) -> Result<Value, VolumeError> {
    if text.is_empty() {
        return Err(VolumeError::Empty);
    }

    // One or two bytes are too short for `SOURCE:TARGET`, so they are the target even if one is a colon.
    let parts = if text.len() <= 2 { vec![text] } else { split(text) };
    if parts.iter().any(|part| part.is_empty()) {
        return Err(VolumeError::EmptySection { text: text.to_owned() });
    }
    let (source, target, options) = match parts[..] {
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(VolumeError::TooManyColons { text: text.to_owned() }),
    };

    let is_path = source.starts_with(['.', '/', '~']) || source.starts_with(r"\\") || has_drive(source);
    let kind = if is_path { "bind" } else { "volume" };
    let mut volume = json!({ "type": kind });
    if !source.is_empty() {
        volume["source"] = source.into();
    }
    volume["target"] = target.into();

    for option in options.split(',') {
        match option {
            "ro" => volume["read_only"] = true.into(),
            "rw" => {
                if let Some(fields) = volume.as_object_mut() {
                    fields.shift_remove("read_only");
                }
            }
            "nocopy" => volume["volume"] = json!({ "nocopy": true }),
            option if PROPAGATIONS.contains(&option) => volume["bind"] = json!({ "propagation": option }),
            // Docker ignores unknown options.
            _ => {}
        }
    }
    Ok(volume)
}

/// Splits at colons, except after a single letter. Docker takes that for a Windows drive on every system.
fn split(mut text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    loop {
        let skip = if has_drive(text) { text.find(':').map_or(0, |colon| colon + 1) } else { 0 };
        let Some(end) = text[skip..].find(':').map(|colon| skip + colon) else { break };
        parts.push(&text[..end]);
        text = &text[end + 1..];
    }
    parts.push(text);
    parts
}

fn has_drive(text: &str) -> bool {
    let mut chars = text.chars();
    chars.next().is_some_and(char::is_alphabetic) && chars.next() == Some(':')
}

/// Returns whether a path is absolute on Windows, in which case it is passed on unchanged.
pub fn is_windows_path(path: &str) -> bool {
    path.starts_with(r"\\")
        || (has_drive(path) && path.split_once(':').is_some_and(|(_, rest)| rest.starts_with(['/', '\\'])))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_a_bind_mount_and_a_name_is_a_volume() {
        assert_eq!(long_form("/data").unwrap(), json!({"type": "volume", "target": "/data"}));
        assert_eq!(
            long_form("tins:/data:ro").unwrap(),
            json!({"type": "volume", "source": "tins", "target": "/data", "read_only": true})
        );
        assert_eq!(long_form("./a:/b:rw").unwrap(), json!({"type": "bind", "source": "./a", "target": "/b"}));
        assert!(long_form("aa:bb:cc:dd").unwrap_err().to_string().ends_with("too many colons"));
        assert!(long_form("aa::bb").unwrap_err().to_string().ends_with("empty section between colons"));
    }
}
