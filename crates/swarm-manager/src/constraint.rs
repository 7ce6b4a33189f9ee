//! Parses placement constraints such as `node.role == manager` and matches them against nodes.
//!
//! The control API uses this module to reject invalid constraints. The scheduler uses it to filter nodes, and the
//! orchestrators use it to evict tasks from nodes that no longer match. Comparisons ignore ASCII case and match the
//! whole value. If a node has no value for a key, such as a missing label, the value is taken to be empty, so `==`
//! fails and `!=` succeeds. A constraint with an unknown key matches no node.

use std::net::IpAddr;

use swarm_types::{Cidr, Node, NodeRole};

/// One parsed constraint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constraint {
    key: Key,
    negated: bool,
    value: String,
}

/// The node attribute that a constraint tests.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Key {
    Id,
    Hostname,
    Ip,
    Role,
    Os,
    Architecture,
    NodeLabel(String),
    EngineLabel(String),
    Unknown,
}

/// The error returned for an invalid constraint. The messages match SwarmKit's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConstraintError {
    /// The expression contains neither `==` nor `!=`.
    #[error("constraint expected one operator from ==, !=")]
    NoOperator,
    /// The key is invalid.
    #[error("key '{0}' is invalid")]
    Key(String),
    /// The value is invalid.
    #[error("value '{0}' is invalid")]
    Value(String),
}

impl Constraint {
    /// Parses one expression.
    pub fn parse(expression: &str) -> Result<Self, ConstraintError> {
        // If the expression contains both operators, split at `==` even if `!=` comes first, as SwarmKit does.
        let (negated, parts) = match (expression.split_once("=="), expression.split_once("!=")) {
            (Some(parts), _) => (false, parts),
            (None, Some(parts)) => (true, parts),
            (None, None) => return Err(ConstraintError::NoOperator),
        };

        let key = parts.0.trim();
        let value = parts.1.trim();
        if !is_key(key) {
            return Err(ConstraintError::Key(shortened(key)));
        }
        if !is_value(value) {
            return Err(ConstraintError::Value(shortened(value)));
        }
        Ok(Self { key: Key::parse(key), negated, value: value.to_owned() })
    }

    /// Returns whether a node satisfies the constraint.
    pub fn matches(&self, node: &Node) -> bool {
        let description = node.description.as_ref();
        match &self.key {
            Key::Id => self.compare(&node.id.to_string()),
            Key::Hostname => self.compare(description.map_or("", |d| &d.hostname)),
            Key::Os => self.compare(description.map_or("", |d| &d.os)),
            Key::Architecture => self.compare(description.map_or("", |d| &d.architecture)),
            Key::Role => self.compare(match node.role {
                NodeRole::Worker => "worker",
                NodeRole::Manager => "manager",
            }),
            Key::NodeLabel(label) => self.compare(node.spec.annotations.labels.get(label).map_or("", String::as_str)),
            Key::EngineLabel(label) => {
                self.compare(description.and_then(|d| d.engine_labels.get(label)).map_or("", String::as_str))
            }
            Key::Ip => self.matches_ip(&node.status.addr),
            Key::Unknown => false,
        }
    }

    fn compare(&self, actual: &str) -> bool {
        self.value.eq_ignore_ascii_case(actual) != self.negated
    }

    fn matches_ip(&self, addr: &str) -> bool {
        let actual: Option<IpAddr> = addr.parse().ok();
        if let Ok(wanted) = self.value.parse::<IpAddr>() {
            return (actual == Some(wanted)) != self.negated;
        }
        match self.value.parse::<Cidr>() {
            Ok(subnet) => actual.is_some_and(|ip| subnet.contains(ip)) != self.negated,
            Err(_) => false,
        }
    }
}

/// Parses a list of expressions, stopping at the first error.
pub fn parse_all(expressions: &[String]) -> Result<Vec<Constraint>, ConstraintError> {
    expressions.iter().map(|expression| Constraint::parse(expression)).collect()
}

/// Returns whether a node satisfies all of the constraints.
pub fn all_match(constraints: &[Constraint], node: &Node) -> bool {
    constraints.iter().all(|constraint| constraint.matches(node))
}

impl Key {
    fn parse(text: &str) -> Self {
        let lower = text.to_ascii_lowercase();
        // A prefix such as `node.labels.` is case-insensitive, but the label name after it is case-sensitive.
        let label = |prefix: &str| lower.starts_with(prefix).then(|| text[prefix.len()..].to_owned());
        match lower.as_str() {
            "node.id" => Self::Id,
            "node.hostname" => Self::Hostname,
            "node.ip" => Self::Ip,
            "node.role" => Self::Role,
            "node.platform.os" => Self::Os,
            "node.platform.arch" => Self::Architecture,
            _ => match (label("node.labels."), label("engine.labels.")) {
                (Some(name), _) if !name.is_empty() => Self::NodeLabel(name),
                (_, Some(name)) if !name.is_empty() => Self::EngineLabel(name),
                _ => Self::Unknown,
            },
        }
    }
}

fn is_key(text: &str) -> bool {
    let mut bytes = text.bytes();
    bytes.next().is_some_and(|b| b.is_ascii_alphabetic() || b == b'_')
        && text.len() > 1
        && bytes.all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
}

fn is_value(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b.is_ascii_whitespace() || br":-_.*()?+[]\^$|/".contains(&b))
}

fn shortened(text: &str) -> String {
    text.chars().take(256).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use swarm_types::*;

    fn node() -> Node {
        Node {
            spec: NodeSpec {
                annotations: Annotations {
                    name: String::new(),
                    labels: [("Zone".to_owned(), "east".to_owned())].into_iter().collect(),
                },
                ..NodeSpec::default()
            },
            description: Some(NodeDescription {
                hostname: "Manager1".into(),
                os: "linux".into(),
                architecture: "x86_64".into(),
                engine_labels: [("disk".to_owned(), "ssd".to_owned())].into_iter().collect(),
                ..NodeDescription::default()
            }),
            status: NodeStatus { addr: "10.77.0.11".into(), ..NodeStatus::default() },
            ..Node::new(NodeId::from_bits(7), NodeRole::Manager)
        }
    }

    #[test]
    fn constraints_match_as_swarmkits_do() {
        let node = node();
        for (text, expected) in [
            ("node.role==manager", true),
            ("node.role == worker", false),
            ("NODE.ROLE!=Worker", true),
            ("node.hostname==manager1", true),
            ("node.id==0000000000000000000000007", true),
            ("node.platform.os!=windows", true),
            ("node.platform.arch==x86_64", true),
            ("node.labels.Zone==EAST", true),
            ("node.labels.zone==east", false),
            ("node.labels.zone!=east", true),
            ("engine.labels.disk==ssd", true),
            ("node.ip==10.77.0.11", true),
            ("node.ip==10.77.0.0/24", true),
            ("node.ip!=10.77.0.0/24", false),
            ("node.ip==0.0.0.0/0", true),
            ("node.ip==10.78.0.0/16", false),
            ("node.ip==fd00::/8", false),
            ("node.ip!=nonsense", false),
            ("node.unheardof!=x", false),
        ] {
            assert_eq!(Constraint::parse(text).unwrap().matches(&node), expected, "{text}");
        }
    }

    #[test]
    fn a_node_without_description_has_empty_values() {
        let node = Node { description: None, ..node() };
        assert!(!Constraint::parse("node.hostname==manager1").unwrap().matches(&node));
        assert!(Constraint::parse("engine.labels.disk!=ssd").unwrap().matches(&node));
    }

    #[test]
    fn malformed_expressions_get_specific_errors() {
        for (text, message) in [
            ("node.role", "constraint expected one operator from ==, !="),
            ("=manager", "constraint expected one operator from ==, !="),
            ("node role==manager", "key 'node role' is invalid"),
            ("==manager", "key '' is invalid"),
            ("node.role==", "value '' is invalid"),
            ("node.role==a>b", "value 'a>b' is invalid"),
        ] {
            assert_eq!(Constraint::parse(text).unwrap_err().to_string(), message, "{text}");
        }
    }
}
