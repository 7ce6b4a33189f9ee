//! The engine labels and generic resources that an operator configures for a node. They correspond to `labels` and
//! `node-generic-resources` in Docker's `daemon.json`. Placement constraints are matched against the labels, and
//! services can reserve the resources.

use std::collections::BTreeMap;

use swarm_types::{GenericResource, Labels};

/// An engine's labels and generic resources.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Offer {
    /// The labels as they were given, such as `disk=ssd`.
    pub labels: Vec<String>,
    /// The generic resources, sorted by kind.
    pub generic: Vec<GenericResource>,
}

/// An invalid engine label or generic resource.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)] // the messages describe the variants
pub enum OfferError {
    #[error("invalid label '{label}': empty name")]
    EmptyLabelName { label: String },
    #[error("conflict labels for {key}={first} and {key}={second}")]
    ConflictingLabels { key: String, first: String, second: String },
    #[error("could not parse GenericResource: incorrect term {term}, missing '=' or malformed expression")]
    MalformedResource { term: String },
    #[error("could not parse GenericResource: cannot ask for negative resource {kind}")]
    NegativeResource { kind: String },
}

impl Offer {
    /// Parses labels (`KEY=VALUE`) and generic resources. The errors match Docker's.
    ///
    /// `GPU=2` is a count of identical resources. `GPU=UUID1` is a named resource, and may be repeated.
    pub fn parse(labels: &[String], resources: &[String]) -> Result<Self, OfferError> {
        check_labels(labels)?;
        Ok(Self { labels: labels.to_vec(), generic: parse_resources(resources)? })
    }

    /// Returns the labels that are reported to the managers. Labels without a value are omitted.
    pub fn engine_labels(&self) -> Labels {
        let pair = |label: &String| label.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        self.labels.iter().filter_map(pair).collect()
    }
}

fn check_labels(labels: &[String]) -> Result<(), OfferError> {
    let mut by_key: BTreeMap<&str, &str> = BTreeMap::new();
    for label in labels {
        let (key, value) = label.split_once('=').unwrap_or((label, ""));
        if key.trim().is_empty() {
            return Err(OfferError::EmptyLabelName { label: label.clone() });
        }
        if let Some(first) = by_key.insert(key, value)
            && first != value
        {
            return Err(OfferError::ConflictingLabels { key: key.into(), first: first.into(), second: value.into() });
        }
    }
    Ok(())
}

fn parse_resources(resources: &[String]) -> Result<Vec<GenericResource>, OfferError> {
    let mut by_kind: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for term in resources.iter().flat_map(|text| text.split(',')) {
        let parts: Vec<&str> = term.split('=').map(str::trim).collect();
        let [kind, value] = parts[..] else { return Err(OfferError::MalformedResource { term: term.into() }) };
        by_kind.entry(kind).or_default().push(value);
    }

    // A single number is a count. Multiple values are names, even if they look like numbers.
    let mut generic = Vec::new();
    for (kind, values) in by_kind {
        if let [only] = values[..]
            && let Ok(count) = only.parse::<i64>()
        {
            if count < 0 {
                return Err(OfferError::NegativeResource { kind: kind.into() });
            }
            generic.push(GenericResource::Discrete { kind: kind.into(), value: count });
        } else {
            for name in values {
                generic.push(GenericResource::Named { kind: kind.into(), value: name.into() });
            }
        }
    }
    Ok(generic)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn texts(list: &[&str]) -> Vec<String> {
        list.iter().map(|text| (*text).to_owned()).collect()
    }

    fn named(kind: &str, value: &str) -> GenericResource {
        GenericResource::Named { kind: kind.into(), value: value.into() }
    }

    #[test]
    fn single_number_is_a_count_and_anything_else_is_a_name() {
        let offer = Offer::read(&[], &texts(&["SSD=3", "GPU=UUID1,GPU=UUID2", "PORT=1", "PORT=2"])).unwrap();
        let ssd = GenericResource::Discrete { kind: "SSD".into(), value: 3 };
        assert_eq!(
            offer.generic,
            [named("GPU", "UUID1"), named("GPU", "UUID2"), named("PORT", "1"), named("PORT", "2"), ssd]
        );
    }

    #[test]
    fn the_managers_see_labels_that_have_a_value() {
        let offer = Offer::read(&texts(&["disk=ssd", "rack=a=1", "plain"]), &[]).unwrap();
        let seen: Vec<(String, String)> = offer.engine_labels().into_iter().collect();
        assert_eq!(seen, [("disk".into(), "ssd".into()), ("rack".into(), "a=1".into())]);
    }

    #[test]
    fn invalid_labels_and_resources_produce_dockers_errors() {
        for (labels, resources, message) in [
            (["=x"].as_slice(), [].as_slice(), "empty name"),
            (&["a=1", "a=2"], &[], "conflict labels for a=1 and a=2"),
            (&[], &["GPU"], "incorrect term GPU, missing '='"),
            (&[], &["GPU=-1"], "cannot ask for negative resource GPU"),
        ] {
            let error = Offer::read(&texts(labels), &texts(resources)).unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }
}
