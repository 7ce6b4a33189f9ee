//! Evaluates placement constraints against node objects from the Engine API. As in SwarmKit, keys and values are
//! case-insensitive, label names are case-sensitive, and a missing label counts as the empty string.

use serde_json::Value;

use super::snapshot::text;

/// One constraint, such as `node.role == worker`.
pub(crate) struct Constraint<'s> {
    pub(crate) key: &'s str,
    equal: bool,
    value: &'s str,
}

impl<'s> Constraint<'s> {
    /// Parses a constraint. Returns `None` if it has no operator; managers reject such a constraint too.
    pub(crate) fn parse(text: &'s str) -> Option<Self> {
        let equal = text.contains("==");
        let (key, value) = text.split_once(if equal { "==" } else { "!=" })?;
        Some(Self { key: key.trim(), equal, value: value.trim() })
    }

    /// Returns the constraint without spaces around its operator.
    pub(crate) fn normalized(&self) -> String {
        format!("{}{}{}", self.key, if self.equal { "==" } else { "!=" }, self.value)
    }

    pub(crate) fn allows(&self, node: &Value) -> bool {
        let actual = match self.key.to_ascii_lowercase().as_str() {
            "node.id" => Some(text(node, "/ID")),
            "node.hostname" => Some(text(node, "/Description/Hostname")),
            "node.ip" => Some(text(node, "/Status/Addr")),
            "node.role" => Some(text(node, "/Spec/Role")),
            "node.platform.os" => Some(text(node, "/Description/Platform/OS")),
            "node.platform.arch" => Some(text(node, "/Description/Platform/Architecture")),
            _ => self
                .label(node, "node.labels.", "/Spec/Labels")
                .or_else(|| self.label(node, "engine.labels.", "/Description/Engine/Labels")),
        };

        // No node satisfies a constraint with an unknown key, whatever the operator.
        actual.is_some_and(|actual| actual.eq_ignore_ascii_case(self.value) == self.equal)
    }

    /// If the key starts with `prefix`, looks up the rest of it in the node's labels at `pointer`.
    fn label<'n>(&self, node: &'n Value, prefix: &str, pointer: &str) -> Option<&'n str> {
        let (start, name) = self.key.split_at_checked(prefix.len())?;
        if !start.eq_ignore_ascii_case(prefix) {
            return None;
        }
        Some(node.pointer(pointer).and_then(|labels| labels[name].as_str()).unwrap_or_default())
    }
}

/// Simulates a newly joined node, with the same platform as `template`, a new name and no labels.
pub(super) fn new_node(template: Option<&Value>, role: &str) -> Value {
    let platform = template.and_then(|node| node.pointer("/Description/Platform"));
    serde_json::json!({
        "ID": "new", "Spec": { "Role": role }, "Description": { "Hostname": "new-node", "Platform": platform },
    })
}
