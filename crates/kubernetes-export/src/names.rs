//! Kubernetes' rules for names, and the assignment of valid, distinct names to a stack's objects.

use std::collections::BTreeMap;

/// The longest label, in bytes.
const MAX_LABEL: usize = 63;

/// A set of objects whose names must differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Service,
    Config,
    Secret,
    Volume,
}

/// The names that have been assigned.
#[derive(Debug, Default)]
pub struct Names(BTreeMap<(Kind, String), String>);

impl Names {
    /// Returns the Kubernetes name for a Compose name, which is the same on every call. If `a_b` and `a-b` are both
    /// asked for, the second gets `a-b-2`.
    pub fn get(&mut self, kind: Kind, name: &str) -> String {
        if let Some(assigned) = self.0.get(&(kind, name.to_owned())) {
            return assigned.clone();
        }
        // The name of a Service must start with a letter.
        let needs_prefix = kind == Kind::Service && !label(name).starts_with(|c: char| c.is_ascii_alphabetic());
        let wanted = if needs_prefix { format!("service-{name}") } else { name.to_owned() };
        let assigned = distinct(&wanted, |name| self.0.iter().any(|(key, taken)| key.0 == kind && taken == name));
        self.0.insert((kind, name.to_owned()), assigned.clone());
        assigned
    }

    /// Returns `true` if this Compose name has been asked for.
    pub fn has(&self, kind: Kind, name: &str) -> bool {
        self.0.contains_key(&(kind, name.to_owned()))
    }
}

/// Converts a name to an RFC 1123 label: lowercase letters, digits and `-`.
fn label(name: &str) -> String {
    let name = name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let name: String = name.trim_start_matches('-').chars().take(MAX_LABEL).collect();
    if name.is_empty() { "unnamed".to_owned() } else { name.trim_end_matches('-').to_owned() }
}

/// Converts a name to a label that isn't taken, by adding a number if necessary.
pub fn distinct(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let base = label(name);
    let mut candidate = base.clone();
    let mut number = 1;
    while is_taken(&candidate) {
        number += 1;
        let suffix = format!("-{number}");
        candidate = format!("{}{suffix}", &base[..base.len().min(MAX_LABEL - suffix.len())]);
    }
    candidate
}

/// Returns `true` for an RFC 1123 label.
pub fn is_label(name: &str) -> bool {
    label(name) == name
}

/// Returns `true` for an RFC 1123 subdomain.
pub fn is_domain(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Returns `true` for a non-empty value of a Kubernetes label.
pub fn is_value(value: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    value.len() <= MAX_LABEL
        && value.starts_with(is_alphanumeric)
        && value.ends_with(is_alphanumeric)
        && value.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c))
}

/// Returns `true` for the key of a Kubernetes label or annotation.
pub fn is_key(key: &str) -> bool {
    key.split_once('/').map_or(is_value(key), |(prefix, name)| is_domain(prefix) && is_value(name))
}
