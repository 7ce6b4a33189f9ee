//! Validates individual values, using SwarmKit's limits and error messages.

use serde::Serialize;
use swarm_types::*;

use super::error::invalid;
use super::{ControlError, ControlErrorKind};
use crate::task_template::TaskContext;

/// The maximum size of an encoded spec, chosen to fit in one Raft message.
const MAX_SPEC_BYTES: usize = 1024 * 1024;

/// Validates a service or network name, which must be usable as a DNS name.
pub(super) fn dns_name(name: &str) -> Result<(), ControlError> {
    if name.is_empty() {
        return Err(invalid("meta: name must be provided"));
    }
    let valid = name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric());
    if !valid {
        return Err(invalid("name must be valid as a DNS name component"));
    }
    if name.len() > 63 {
        return Err(invalid("name must be 63 characters or fewer"));
    }
    Ok(())
}

/// Validates a secret or config name.
pub(super) fn file_name(name: &str) -> Result<(), ControlError> {
    if name.is_empty() {
        return Err(invalid("name must be provided"));
    }
    let valid = name.len() <= 64
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric());
    if valid {
        return Ok(());
    }
    Err(invalid(
        "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]",
    ))
}

/// Rejects a value that is too large for the Raft log.
pub(super) fn size(what: &str, spec: &impl Serialize) -> Result<(), ControlError> {
    let bytes = rmp_serde::to_vec(spec)
        .map_err(|error| ControlError::new(ControlErrorKind::Internal, format!("{what}: {error}")))?
        .len();
    if bytes > MAX_SPEC_BYTES {
        return Err(invalid(format!("{what} is too large: {bytes} bytes, at most {MAX_SPEC_BYTES} are allowed")));
    }
    Ok(())
}

/// Returns whether `text` is a valid image reference: `[registry[:port]/]path[:tag][@digest]`.
pub(super) fn is_image_reference(text: &str) -> bool {
    let name_and_tag = match text.split_once('@') {
        Some((name_and_tag, digest)) if is_digest(digest) => name_and_tag,
        Some(_) => return false,
        None => text,
    };

    let (name, tag) = split_tag(name_and_tag);
    if tag.is_some_and(|tag| !is_tag(tag)) || name.is_empty() || name.len() > 255 {
        return false;
    }
    // A name of exactly 64 hex digits would be mistaken for an image ID.
    if name.len() == 64 && name.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b)) {
        return false;
    }

    // The first component is a registry only if it looks like a host name.
    let path = match name.split_once('/') {
        Some((domain, path)) if domain.contains(['.', ':']) || domain == "localhost" || has_upper(domain) => {
            if !is_domain(domain) {
                return false;
            }
            path
        }
        _ => name,
    };
    path.split('/').all(is_path_component)
}

/// Splits `name[:tag]`. A colon after the last slash starts the tag. A colon before it starts the registry's port.
fn split_tag(text: &str) -> (&str, Option<&str>) {
    let last_component = text.rfind('/').map_or(0, |slash| slash + 1);
    let Some(offset) = text[last_component..].find(':') else { return (text, None) };
    let colon = last_component + offset;
    (&text[..colon], Some(&text[colon + 1..]))
}

fn has_upper(text: &str) -> bool {
    text.bytes().any(|b| b.is_ascii_uppercase())
}

fn is_domain(text: &str) -> bool {
    let host = match text.split_once(':') {
        Some((host, port)) if !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit()) => host,
        Some(_) => return false,
        None => text,
    };
    host.split('.').all(is_domain_label)
}

fn is_domain_label(label: &str) -> bool {
    !label.is_empty()
        && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        && !label.starts_with('-')
        && !label.ends_with('-')
}

/// Returns whether `text` consists of lowercase letters and digits, separated by `.`, `_`, `__` or a run of `-`.
fn is_path_component(text: &str) -> bool {
    let alnum = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let separators = |run: &str| matches!(run, "" | "." | "_" | "__") || run.bytes().all(|b| b == b'-');
    text.bytes().next().is_some_and(alnum)
        && text.bytes().last().is_some_and(alnum)
        && text.bytes().all(|b| alnum(b) || b"._-".contains(&b))
        && text.split(|c: char| c.is_ascii_alphanumeric()).all(separators)
}

fn is_tag(text: &str) -> bool {
    let is_word_byte = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    (1..=128).contains(&text.len())
        && text.bytes().next().is_some_and(is_word_byte)
        && text.bytes().all(|b| is_word_byte(b) || b == b'.' || b == b'-')
}

fn is_digest(text: &str) -> bool {
    let Some((algorithm, hex)) = text.split_once(':') else { return false };
    let digits = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ => return false,
    };
    hex.len() == digits && hex.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// Validates the templates in a container spec by expanding them for a sample task.
pub(super) fn templates(service: &Annotations, container: &ContainerSpec) -> Result<(), ControlError> {
    let context = TaskContext::sample(service);
    let expansion_error = |what: &str, reason: String| invalid(format!("expanding {what}: {reason}"));
    let check = |what: &str, text: &str| context.expand(text).map(drop).map_err(|reason| expansion_error(what, reason));

    for env in &container.env {
        let what = format!("env failed: expanding env {env:?}");
        context.expand_variable(env).map_err(|reason| expansion_error(&what, reason))?;
    }
    for mount in &container.mounts {
        for (part, text) in [("source", &mount.source), ("target", &mount.target)] {
            check(&format!("mounts failed: expanding mount {part} {text:?}"), text)?;
        }
    }
    check("hostname failed", &container.hostname)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_references_are_validated() {
        let digest = format!("nginx@sha256:{}", "a".repeat(64));
        for good in [
            "nginx",
            "nginx:1.27-alpine",
            "user/app",
            "localhost:5000/app",
            "registry.example.com/a/b__c/d-e--f:v1",
            "LOCAL/app",
            &digest,
        ] {
            assert!(is_image_reference(good), "{good}");
        }

        let id = "a".repeat(64);
        for bad in
            ["", "Nginx", "nginx:", ":tag", "a//b", "nginx:ta g", "-a", "a-", "a.-b", "a@sha256:12", "a:b:c", &id]
        {
            assert!(!is_image_reference(bad), "{bad}");
        }
    }
}
