//! The labels that identify series and targets.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

/// The label that holds a metric's name.
pub const NAME: &str = "__name__";

/// A set of labels, sorted by their names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct Labels(pub BTreeMap<String, String>);

/// The labels by which series are grouped or matched.
#[derive(Debug, Clone)]
pub enum Grouping {
    /// Only these labels: `by (...)` or `on (...)`.
    By(Vec<String>),
    /// All labels except these and the metric name: `without (...)` or `ignoring (...)`.
    Without(Vec<String>),
}

impl Grouping {
    fn keeps(&self, name: &String) -> bool {
        match self {
            Self::By(names) => names.contains(name),
            Self::Without(names) => name != NAME && !names.contains(name),
        }
    }
}

impl Labels {
    /// Creates a label set from name-value pairs.
    pub fn of(pairs: &[(&str, &str)]) -> Self {
        Self(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    /// Returns a label's value. As in Prometheus, a missing label is the same as an empty one.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Sets a label; an empty value removes it.
    pub fn set(&mut self, name: &str, value: impl Into<String>) {
        let value = value.into();
        match value.is_empty() {
            true => drop(self.0.remove(name)),
            false => drop(self.0.insert(name.to_owned(), value)),
        }
    }

    /// Removes the metric name, as most PromQL operations do.
    pub fn unnamed(mut self) -> Self {
        self.0.remove(NAME);
        self
    }

    /// Returns the labels that identify this series' group.
    pub fn grouped(&self, grouping: &Grouping) -> Self {
        let kept = self.0.iter().filter(|(name, _)| grouping.keeps(name));
        Self(kept.map(|(name, value)| (name.clone(), value.clone())).collect())
    }
}

impl Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.get(NAME))?;
        let rest = self.0.iter().filter(|(name, _)| *name != NAME);
        let rest: Vec<String> = rest.map(|(name, value)| format!("{name}={value:?}")).collect();
        match rest.is_empty() && !self.get(NAME).is_empty() {
            true => Ok(()),
            false => write!(f, "{{{}}}", rest.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_written_as_prometheus_writes_them() {
        let shown = |pairs: &[(&str, &str)]| Labels::of(pairs).to_string();
        assert_eq!(shown(&[(NAME, "up"), ("job", "nodes"), ("instance", "a")]), r#"up{instance="a", job="nodes"}"#);
        assert_eq!(shown(&[(NAME, "up")]), "up");
        assert_eq!(shown(&[]), "{}");
    }

    #[test]
    fn groups_keep_or_drop_what_is_named() {
        let labels = Labels::of(&[(NAME, "up"), ("job", "nodes"), ("instance", "a")]);
        assert_eq!(labels.grouped(&Grouping::By(vec!["job".into()])), Labels::of(&[("job", "nodes")]));
        assert_eq!(labels.grouped(&Grouping::Without(vec!["job".into()])), Labels::of(&[("instance", "a")]));
    }
}
