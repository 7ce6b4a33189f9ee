//! The `filters` query parameter: `{"label":["a=b"],"name":["web"]}`, or the older `{"label":{"a=b":true}}`.
//!
//! This module doesn't define what a filter means for an object. [`Filters`] provides the matching rules that Docker's
//! objects share (exact, prefix, label, boolean), and each list route checks its keys with [`Filters::validate`].

use crate::limits::{MAX_FILTER_VALUES, MAX_FILTERS};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The filters of one request. For each filter key, an object must match at least one of that key's values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filters(BTreeMap<String, BTreeSet<String>>);

impl Filters {
    /// Parses the query parameter. An empty string means no filters.
    pub fn from_json(text: &str) -> Result<Self, FilterError> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        if text.len() > MAX_FILTERS {
            return Err(FilterError::TooLarge);
        }
        let Ok(Value::Object(map)) = serde_json::from_str::<Value>(text) else {
            return Err(FilterError::Malformed);
        };

        let mut filters = Self::default();
        let mut count = 0;
        for (key, values) in map {
            let values = filter_values(values).ok_or(FilterError::Malformed)?;
            count += values.len();
            filters.0.insert(key, values);
            if count > MAX_FILTER_VALUES {
                return Err(FilterError::TooLarge);
            }
        }
        Ok(filters)
    }

    /// Serializes the filters in the same format as the Docker CLI. Every engine since API 1.22 accepts this format.
    pub fn to_json(&self) -> String {
        let mut map = serde_json::Map::new();
        for (key, values) in &self.0 {
            let values = values.iter().map(|v| (v.clone(), Value::Bool(true))).collect();
            map.insert(key.clone(), Value::Object(values));
        }
        Value::Object(map).to_string()
    }

    /// Adds a value for `key`.
    pub fn add(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.0.entry(key.into()).or_default().insert(value.into());
    }

    /// Returns `true` if there are no filters.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `true` if there is a filter for `key`.
    pub fn contains(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Returns the values for `key` in sorted order.
    pub fn get(&self, key: &str) -> impl Iterator<Item = &str> {
        self.0.get(key).into_iter().flatten().map(String::as_str)
    }

    /// Returns all keys in sorted order.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns an error if a key is not in `accepted`.
    pub fn validate(&self, accepted: &[&str]) -> Result<(), FilterError> {
        match self.keys().find(|key| !accepted.contains(key)) {
            Some(key) => Err(FilterError::Unknown(key.to_owned())),
            None => Ok(()),
        }
    }

    /// Returns `true` if one of the filter values for `key` equals `candidate`, or if there is no filter for `key`.
    pub fn matches_exactly(&self, key: &str, candidate: &str) -> bool {
        self.0.get(key).is_none_or(|values| values.is_empty() || values.contains(candidate))
    }

    /// Like [`Self::matches_exactly`], but a value also matches if it is a prefix of `candidate`. Used for IDs and for
    /// names of swarm objects.
    pub fn matches_prefix(&self, key: &str, candidate: &str) -> bool {
        self.0
            .get(key)
            .is_none_or(|values| values.is_empty() || values.iter().any(|v| candidate.starts_with(v.as_str())))
    }

    /// Like [`Self::matches_exactly`], but a value also matches if it is a substring of `candidate`. Used for container
    /// and network names.
    pub fn matches_part(&self, key: &str, candidate: &str) -> bool {
        self.0.get(key).is_none_or(|values| values.is_empty() || values.iter().any(|v| candidate.contains(v.as_str())))
    }

    /// Returns `true` if the object's labels match every `name` or `name=value` filter under `key`.
    pub fn matches_labels<'a>(&self, key: &str, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.get(key).all(|wanted| match wanted.split_once('=') {
            Some((name, value)) => label(name) == Some(value),
            None => label(wanted).is_some(),
        })
    }

    /// Returns the value of a boolean filter such as `dangling` or `is-task`, or `default` if it is absent.
    pub fn boolean(&self, key: &str, default: bool) -> Result<bool, FilterError> {
        let Some(values) = self.0.get(key).filter(|values| !values.is_empty()) else {
            return Ok(default);
        };
        let is = |words: &[&str]| values.iter().any(|value| words.contains(&value.as_str()));
        match (is(&["1", "true"]), is(&["0", "false"])) {
            (true, false) => Ok(true),
            (false, true) => Ok(false),
            _ => {
                let values: Vec<&str> = self.get(key).collect();
                Err(FilterError::Value { key: key.to_owned(), values: values.join(" ") })
            }
        }
    }
}

/// Reads the values of one filter key, or returns `None` if they are malformed.
fn filter_values(values: Value) -> Option<BTreeSet<String>> {
    match values {
        Value::Array(values) => values.iter().map(|value| value.as_str().map(str::to_owned)).collect(),
        // Before API 1.22, a filter was a JSON object that mapped each filter value to a boolean. The Docker
        // CLI still sends this format. The booleans are ignored.
        Value::Object(values) if values.values().all(Value::is_boolean) => {
            Some(values.into_iter().map(|(value, _)| value).collect())
        }
        _ => None,
    }
}

/// An invalid `filters` parameter (status 400). The messages match Docker Engine's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// The parameter is not JSON in either supported format.
    #[error("invalid filter")]
    Malformed,
    /// The parameter exceeds [`crate::limits`].
    #[error("invalid filter: more than {MAX_FILTERS} bytes or {MAX_FILTER_VALUES} values")]
    TooLarge,
    /// The route doesn't support this key.
    #[error("invalid filter '{0}'")]
    Unknown(String),
    /// The value is invalid for its key.
    #[error("invalid filter '{key}=[{values}]'")]
    Value {
        /// The filter key.
        key: String,
        /// All values of the key, separated by spaces.
        values: String,
    },
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn both_forms_mean_the_same() {
        let new = Filters::from_json(r#"{"label":["a=b","c"],"name":["web"]}"#).unwrap();
        let old = Filters::from_json(r#"{"label":{"a=b":true,"c":true},"name":{"web":true}}"#).unwrap();
        assert_eq!(new, old);
        assert_eq!(Filters::from_json(&new.to_json()).unwrap(), new);
        assert_eq!(Filters::from_json("").unwrap(), Filters::default());
    }

    #[test]
    fn malformed_filters_are_rejected() {
        for bad in ["{", "[]", "1", "null", r#"{"a":"b"}"#, r#"{"a":[1]}"#, r#"{"a":{"b":"c"}}"#] {
            assert_eq!(Filters::from_json(bad), Err(FilterError::Malformed), "{bad}");
        }
        assert_eq!(Filters::from_json(&"x".repeat(MAX_FILTERS + 1)), Err(FilterError::TooLarge));
    }

    #[test]
    fn errors_name_the_invalid_key_or_value() {
        let filters = Filters::from_json(r#"{"foo":["x"],"dangling":["maybe"]}"#).unwrap();
        assert_eq!(filters.validate(&["dangling"]).unwrap_err().to_string(), "invalid filter 'foo'");
        let error = filters.boolean("dangling", false).unwrap_err();
        assert_eq!(error.to_string(), "invalid filter 'dangling=[maybe]'");
    }

    #[test]
    fn all_keys_and_any_value_must_match() {
        let filters = Filters::from_json(r#"{"name":["web","db"],"label":["tier=front"]}"#).unwrap();
        assert!(filters.matches_prefix("name", "web-1") && filters.matches_exactly("name", "db"));
        assert!(!filters.matches_exactly("name", "web-1") && filters.matches_exactly("id", "anything"));
        assert!(filters.matches_labels("label", |key| (key == "tier").then_some("front")));
        assert!(!filters.matches_labels("label", |key| (key == "tier").then_some("back")));
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in ".{0,200}") {
            let _ = Filters::from_json(&text);
        }

        #[test]
        fn any_filters_survive_the_round_trip(map in proptest::collection::btree_map("[a-z]{1,8}", proptest::collection::btree_set(".{0,12}", 1..4), 0..4)) {
            let filters = Filters(map);
            prop_assert_eq!(Filters::from_json(&filters.to_json()).unwrap(), filters);
        }
    }
}
