//! Evaluates a learner's rules or query on made-up samples, in virtual time.
//!
//! A series is written as in `promtool test rules`, with one sample a second: `up{node="a"} 1+0x9 0+0x20`. The term
//! `A+BxN` stands for `A` and then `N` more values, each `B` greater than the one before.

use std::time::Duration;

use super::labels::Labels;
use super::promql::{Query, Value};
use super::rules::Rules;
use super::samples::Store;
use super::scrape;

/// The maximum number of samples in a series.
const MAX_SAMPLES: usize = 3600;

/// The reason why rules or a query couldn't be tried.
#[derive(Debug, thiserror::Error)]
pub enum TrialError {
    /// The author's series is malformed or too long.
    #[error(
        "invalid series `{0}`: expected a name, labels and at most {MAX_SAMPLES} values, such as `up{{job=\"a\"}} 1+0x9`"
    )]
    Series(String),
    /// The monitor rejects the learner's text.
    #[error("{0}")]
    Rejected(String),
}

fn rejected(error: impl std::error::Error) -> TrialError {
    TrialError::Rejected(error.to_string())
}

/// Evaluates a rule file after each second, and returns the monitor's log with the second before each line.
///
/// # Errors
/// Fails if the file or a series is invalid.
pub fn try_rules(yaml: &str, series: &[&str]) -> Result<Vec<String>, TrialError> {
    let mut rules = Rules::parse(yaml).map_err(rejected)?;
    let mut log = Vec::new();
    play(series, |store, now| {
        log.extend(rules.evaluate(store, now).iter().map(|line| format!("{} {line}", now / 1000)));
    })?;
    Ok(log)
}

/// Evaluates a query at the last sample, and returns a line for each result, rounded to six decimal places.
///
/// # Errors
/// Fails if the query or a series is invalid.
pub fn try_query(query: &str, series: &[&str]) -> Result<Vec<String>, TrialError> {
    let query = Query::parse(query).map_err(rejected)?;
    let mut end = 0;
    let store = play(series, |_, now| end = now)?;

    Ok(match query.at(&store, end).map_err(rejected)? {
        Value::Number(number) => vec![format!("scalar: {number:.6}")],
        Value::Vector(all) => all.iter().map(|(labels, value)| format!("{labels} => {value:.6}")).collect(),
    })
}

/// Stores the samples in order, and calls `tick` after each second with the time in milliseconds.
fn play(series: &[&str], mut tick: impl FnMut(&mut Store, i64)) -> Result<Store, TrialError> {
    let parsed = series.iter().map(|text| parse(text).ok_or_else(|| TrialError::Series((*text).to_owned())));
    let series = parsed.collect::<Result<Vec<_>, _>>()?;
    let length = series.iter().map(|(_, values)| values.len()).max().unwrap_or(0);

    let mut store = Store::new(Duration::from_secs(MAX_SAMPLES as u64));
    for (index, now) in (0..length).zip((0..).step_by(1000)) {
        for (labels, values) in &series {
            if let Some(value) = values.get(index) {
                store.add(labels, now, *value);
            }
        }
        tick(&mut store, now);
    }
    Ok(store)
}

fn parse(text: &str) -> Option<(Labels, Vec<f64>)> {
    let (name, terms) = text.rsplit_once('}')?;
    let (labels, _) = scrape::series(&format!("{name}}}")).filter(|(_, rest)| rest.is_empty())?;

    let mut values = Vec::new();
    for term in terms.split_whitespace() {
        let (start, rest) = term.split_once('+')?;
        let (step, count) = rest.split_once('x')?;
        let start: f64 = start.parse().ok()?;
        let step: f64 = step.parse().ok()?;
        let count: u16 = count.parse().ok()?;

        values.extend((0..=count).map(|index| start + step * f64::from(index)));
        if values.len() > MAX_SAMPLES {
            return None;
        }
    }
    Some((labels, values))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn text_between_the_labels_and_the_values_is_rejected() {
        assert!(try_query("up", &[r#"up{node="a"} 1+0x9"#]).is_ok());
        for series in [r#"up{node="a"} b} 1+0x9"#, r#"up{node="a"}} 1+0x9"#, "up 1} 1+0x9"] {
            assert!(matches!(try_query("up", &[series]), Err(TrialError::Series(_))), "{series}");
        }
    }

    #[test]
    fn a_rule_file_may_use_comments_templates_and_optional_keys() {
        let yaml = "---
groups:
- name: empty
  rules:
- name: targets # all of them
  interval: 1s
  labels: {team: shop, level: 1}
  rules:
  - record: node:up
    expr: up
    labels:
  - alert: Down
    expr: |
      # A failed scrape.
      node:up == 0
    for: '5s'
    keep_firing_for: 3s
    labels: {level: 2, host: '{{ $labels.node }}'}
";
        let alert = r#"{alertname="Down", host="a", level="2", node="a", team="shop"}"#;
        for text in [yaml.to_owned(), format!("\u{feff}{}", yaml.replace('\n', "\r\n"))] {
            let log = try_rules(&text, &[r#"up{node="a"} 1+0x9 0+0x9 1+0x9"#]).unwrap();
            assert_eq!(log, [format!("15 FIRING {alert}"), format!("23 RESOLVED {alert}")]);
        }
    }
}
