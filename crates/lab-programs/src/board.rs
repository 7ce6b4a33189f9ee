//! The versioned state of a lab or a swarm, as displayed in the browser.
//!
//! The state consists of named JSON values. Each value records the version at which it last changed, so a browser page
//! receives only the values that it hasn't seen. This module does no I/O.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// A set of named JSON values with change tracking.
#[derive(Debug, Default)]
pub struct Board {
    /// The current version, incremented on every change.
    now: u64,
    parts: BTreeMap<String, (u64, Value)>,
}

impl Board {
    /// Sets a value, or removes it if `value` is `null`. Returns whether anything changed.
    pub fn set(&mut self, name: &str, value: Value) -> bool {
        let known = self.parts.get(name).map_or(&Value::Null, |(_, known)| known);
        if *known == value {
            return false;
        }
        self.now += 1;
        self.parts.insert(name.to_owned(), (self.now, value));
        true
    }

    /// Returns the current version, which increases with every change.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Returns the value called `name`, or `null` if there is none.
    pub fn get(&self, name: &str) -> &Value {
        self.parts.get(name).map_or(&Value::Null, |(_, value)| value)
    }

    /// Returns the names of the existing values that start with `prefix`.
    pub fn names<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a String> {
        let all = self.parts.range(prefix.to_owned()..).take_while(move |(name, _)| name.starts_with(prefix));
        all.filter(|(_, (_, value))| !value.is_null()).map(|(name, _)| name)
    }

    /// Forgets the removals that happened at or before version `moment`, so that they are no longer reported as
    /// changes. Call this only after all browser pages have seen that version.
    pub fn forget(&mut self, moment: u64) {
        self.parts.retain(|_, (at, value)| *at > moment || !value.is_null());
    }

    /// Returns the current version and the values that changed after version `moment`. Removed values are `null`.
    pub fn since(&self, moment: u64) -> (u64, Map<String, Value>) {
        let changed = self.parts.iter().filter(|(_, (at, _))| *at > moment);
        (self.now, changed.map(|(name, (_, value))| (name.clone(), value.clone())).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_page_is_sent_what_it_has_not_seen_and_nothing_else() {
        let mut board = Board::default();
        assert!(board.set("lab", json!("on")));
        assert!(board.set("run:a/0", json!(1)));
        let (moment, all) = board.since(0);
        assert_eq!(Value::from(all), json!({ "lab": "on", "run:a/0": 1 }));

        assert!(!board.set("lab", json!("on")), "the value is unchanged");
        assert!(board.since(moment).1.is_empty());
        assert!(board.set("lab", json!("off")));
        assert!(board.set("run:a/0", Value::Null) && !board.set("run:a/0", Value::Null));
        let (moment, news) = board.since(moment);
        assert_eq!(Value::from(news), json!({ "lab": "off", "run:a/0": null }));

        assert_eq!(board.names("run:").count(), 0);
        board.forget(moment);
        assert_eq!(Value::from(board.since(0).1), json!({ "lab": "off" }));
    }
}
