//! Resolves a user's reference to an object, trying the full ID, then the exact name, then an ID prefix.

use std::sync::Arc;

use swarm_types::*;

use super::{ControlError, ControlErrorKind};
use crate::store::{Store, Stored, Table};

/// Finds a network by ID, name or ID prefix.
pub(super) fn network<'a>(store: &'a Store, text: &str) -> Result<&'a Arc<Network>, ControlError> {
    by_name_or_id(store.networks(), text)
}

/// Finds a service by ID, name or ID prefix.
pub(super) fn service<'a>(store: &'a Store, text: &str) -> Result<&'a Arc<Service>, ControlError> {
    by_name_or_id(store.services(), text)
}

/// Finds a secret by ID, name or ID prefix.
pub(super) fn secret<'a>(store: &'a Store, text: &str) -> Result<&'a Arc<Secret>, ControlError> {
    by_name_or_id(store.secrets(), text)
}

/// Finds a config by ID, name or ID prefix.
pub(super) fn config<'a>(store: &'a Store, text: &str) -> Result<&'a Arc<Config>, ControlError> {
    by_name_or_id(store.configs(), text)
}

/// Finds a node by ID, hostname or ID prefix. Hostnames aren't necessarily unique.
pub(super) fn node<'a>(store: &'a Store, text: &str) -> Result<&'a Arc<Node>, ControlError> {
    if let Some(node) = by_id(store.nodes(), text) {
        return Ok(node);
    }
    find_unique(text, store.nodes(), |node| node.description.as_ref().is_some_and(|d| d.hostname == text))
}

/// Finds a task by ID, name or ID prefix.
pub(super) fn task<'a>(store: &'a Store, text: &str) -> Result<&'a Arc<Task>, ControlError> {
    if let Some(task) = by_id(store.tasks(), text) {
        return Ok(task);
    }
    find_unique(text, store.tasks(), |task| task.name() == text)
}

fn by_name_or_id<'a, T>(table: &'a Table<T>, text: &str) -> Result<&'a Arc<T>, ControlError>
where
    T: Stored,
    T::Kind: IdKind,
{
    if let Some(object) = by_id(table, text).or_else(|| table.by_name(text)) {
        return Ok(object);
    }
    find_unique(text, table, |_| false)
}

fn by_id<'a, T>(table: &'a Table<T>, text: &str) -> Option<&'a Arc<T>>
where
    T: Stored,
    T::Kind: IdKind,
{
    text.parse::<Id<T::Kind>>().ok().and_then(|id| table.get(id))
}

/// Finds the unique object whose name matches or, failing that, whose ID starts with `text`.
fn find_unique<'a, T>(
    text: &str,
    table: &'a Table<T>,
    named: impl Fn(&'a Arc<T>) -> bool,
) -> Result<&'a Arc<T>, ControlError>
where
    T: Stored,
    T::Kind: IdKind,
{
    let kind = T::Kind::NAME;
    let shown: String = text.chars().take(256).collect();
    if text.is_empty() {
        return Err(super::error::invalid("invalid argument"));
    }

    let mut found: Vec<&Arc<T>> = table.iter().filter(|object| named(object)).collect();
    if found.is_empty() && text.len() <= ID_DIGITS {
        found = table.iter().filter(|object| object.id().to_string().starts_with(text)).collect();
    }

    match found.as_slice() {
        [object] => Ok(object),
        [] => Err(ControlError::new(ControlErrorKind::NotFound, format!("{kind} {shown} not found"))),
        many => Err(ControlError::new(
            ControlErrorKind::InvalidArgument,
            format!("{kind} {shown} is ambiguous ({} matches found)", many.len()),
        )),
    }
}
