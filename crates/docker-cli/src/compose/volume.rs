//! The short syntax for a service's volume: `SOURCE:TARGET:OPTIONS`.

use serde_json::{Value, json};

const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

/// Converts the short syntax to the long syntax.
pub fn long_form(text: &str) -> Result<Value, String> {
    if text.is_empty() {
        return Err("invalid empty volume spec".into());
    }
    let failed = |reason: &str| Err(format!("invalid spec: {text}: {reason}"));
    let parts: Vec<&str> = text.split(':').collect();
    if parts.iter().any(|part| part.is_empty()) {
        return failed("empty section between colons");
    }
    let (source, target, options) = match parts[..] {
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return failed("too many colons"),
    };
    let kind = if source.starts_with(['.', '/', '~']) { "bind" } else { "volume" };
    let mut volume = json!({ "type": kind });
    if !source.is_empty() {
        volume["source"] = source.into();
    }
    volume["target"] = target.into();
    for option in options.split(',') {
        match option {
            "ro" => volume["read_only"] = true.into(),
            "nocopy" => volume["volume"] = json!({ "nocopy": true }),
            option if PROPAGATIONS.contains(&option) => volume["bind"] = json!({ "propagation": option }),
            // Docker ignores unknown options.
            _ => {}
        }
    }
    Ok(volume)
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
        assert!(long_form("a:b:c:d").unwrap_err().ends_with("too many colons"));
        assert!(long_form("a::b").unwrap_err().ends_with("empty section between colons"));
    }
}
