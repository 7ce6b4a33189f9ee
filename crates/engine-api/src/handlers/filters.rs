//! The filters that several endpoints share.

use container_runtime::now_nanos;
use docker_api::Filters;
use docker_api::query::ListFiltered;
use docker_api::time::{UnixTime, parse_since};
use regex::{Regex, RegexBuilder};

use crate::call::Call;
use crate::reply::{ApiError, Result};

/// The values of a filter that Docker treats as regular expressions.
pub(crate) struct Patterns(Vec<(String, Option<Regex>)>);

impl Patterns {
    /// Compiles the values of the filter `key`. An invalid expression matches only itself.
    pub fn of(filters: &Filters, key: &str) -> Self {
        let compile = |text: &str| RegexBuilder::new(text).size_limit(1 << 20).build().ok();
        Self(filters.get(key).map(|text| (text.to_owned(), compile(text))).collect())
    }

    /// Returns whether the filter is absent, or one of its values matches part of `text`.
    pub fn matches(&self, text: &str) -> bool {
        let matches = |(value, pattern): &(String, Option<Regex>)| {
            value == text || pattern.as_ref().is_some_and(|it| it.is_match(text))
        };
        self.0.is_empty() || self.0.iter().any(matches)
    }
}

/// The filters that select which unused objects are pruned.
pub(crate) struct PruneFilter {
    /// All filters, including those specific to one kind of object.
    pub filters: Filters,
    until: Option<UnixTime>,
}

impl PruneFilter {
    /// Parses a request's filters. `known` lists the filters that are valid for this kind of object.
    pub fn read(call: &Call, known: &[&str]) -> Result<Self> {
        let ListFiltered { filters } = call.query()?;
        filters.validate(known)?;
        Ok(Self { until: until(&filters)?, filters })
    }

    /// Returns whether an object with this creation time and these labels should be removed.
    pub fn matches<'a>(&self, created: UnixTime, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        let too_recent = self.until.is_some_and(|until| created > until);
        let excluded = self.filters.contains("label!") && self.filters.matches_labels("label!", &label);
        !too_recent && !excluded && self.filters.matches_labels("label", label)
    }
}

/// Parses a filter that is true, false or absent.
pub(crate) fn optional_bool(filters: &Filters, key: &str) -> Result<Option<bool>> {
    if filters.contains(key) { Ok(Some(filters.boolean(key, false)?)) } else { Ok(None) }
}

/// Parses the `until` filter, which is a duration or a time, such as `240h` or `2026-01-31`.
pub(crate) fn until(filters: &Filters) -> Result<Option<UnixTime>> {
    match filters.get("until").collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [until] => Ok(Some(parse_since(until, UnixTime::from_nanos(now_nanos().into()))?)),
        _ => Err(ApiError::bad_request("more than one until filter specified")),
    }
}
