//! Periodically scrapes a job's targets and parses the Prometheus text format.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use super::labels::{Labels, NAME};
use super::targets::Target;
use super::{Monitor, now};
use crate::fetch::{self, Server};

/// The maximum number of samples per scrape. More than this indicates a mistake or an attack.
const MAX_SAMPLES: usize = 2000;
/// The maximum number of targets scraped per job.
const MAX_TARGETS: usize = 200;

/// The reason a target counts as down.
#[derive(Debug, thiserror::Error)]
enum ScrapeError {
    #[error(transparent)]
    Request(std::io::Error),
    #[error("server returned HTTP status {0}")]
    Status(u16),
    #[error("the target returned more than {MAX_SAMPLES} samples")]
    TooManySamples,
    #[error("expected a metric name and a value, got {0:?}")]
    InvalidLine(String),
}

/// Repeatedly discovers and scrapes a job's targets. Never returns.
pub fn scrape_forever(monitor: &Monitor, job: usize) {
    let interval = monitor.config.interval(job);
    loop {
        let began = Instant::now();
        let mut found = monitor.targets.find(&monitor.config.scrape_configs[job]);
        found.truncate(MAX_TARGETS);

        // Scrape in parallel, so that a slow target doesn't delay the others.
        std::thread::scope(|scope| {
            for target in &mut found {
                scope.spawn(|| scrape(monitor, target, interval));
            }
        });

        // When a target has disappeared, mark its series as stale.
        let at = now();
        let mut store = monitor.store.write().unwrap_or_else(PoisonError::into_inner);
        for stale in monitor.targets.replace(job, found) {
            stale.series.iter().for_each(|labels| store.end(labels, at));
        }
        store.forget(at);
        drop(store);

        std::thread::sleep(interval.saturating_sub(began.elapsed()));
    }
}

/// Fetches a target's metrics and stores them.
fn scrape(monitor: &Monitor, target: &mut Target, limit: Duration) {
    let began = Instant::now();
    let at = now();
    let answer = fetch::get(Server::Host(&target.address), &target.path, limit);
    target.took = began.elapsed().as_secs_f64();
    target.scraped = at;

    let scraped = match answer {
        Ok((200, body)) => read(&String::from_utf8_lossy(&body)),
        Ok((code, _)) => Err(ScrapeError::Status(code)),
        Err(error) => Err(ScrapeError::Request(error)),
    };
    target.error = scraped.as_ref().err().map(ScrapeError::to_string);

    // Even a failed scrape yields two samples about the scrape itself.
    let up = if scraped.is_ok() { 1.0 } else { 0.0 };
    let mut samples =
        vec![(Labels::of(&[(NAME, "up")]), up), (Labels::of(&[(NAME, "scrape_duration_seconds")]), target.took)];
    samples.extend(scraped.unwrap_or_default());
    store_samples(monitor, target, samples, at);
}

/// Stores the samples of one scrape, and marks the target's other series as stale.
fn store_samples(monitor: &Monitor, target: &mut Target, samples: Vec<(Labels, f64)>, at: i64) {
    let mut store = monitor.store.write().unwrap_or_else(PoisonError::into_inner);
    let mut seen = BTreeSet::new();
    for (mut labels, value) in samples {
        // The target's configured labels override labels in the scraped data, so that one target can't impersonate
        // another.
        for (name, configured) in &target.labels.0 {
            if let Some(exported) = labels.0.insert(name.clone(), configured.clone()) {
                labels.set(&format!("exported_{name}"), exported);
            }
        }
        if store.add(&labels, at, value) {
            seen.insert(labels);
        }
    }

    for stale in target.series.difference(&seen) {
        store.end(stale, at);
    }
    target.series = seen;
}

/// Parses one `name{label="value"} 1.5` sample per line. Timestamps and comments are ignored.
fn read(text: &str) -> Result<Vec<(Labels, f64)>, ScrapeError> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut samples = Vec::new();
    for line in lines {
        if samples.len() == MAX_SAMPLES {
            return Err(ScrapeError::TooManySamples);
        }
        samples.push(sample(line).ok_or_else(|| ScrapeError::InvalidLine(cut(line)))?);
    }
    Ok(samples)
}

fn cut(line: &str) -> String {
    line.chars().take(60).collect()
}

/// Parses a line such as `name{label="value"} 1.5`.
pub(super) fn sample(line: &str) -> Option<(Labels, f64)> {
    let name_end = line.find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':')?;
    if name_end == 0 {
        return None;
    }
    let mut labels = Labels::of(&[(NAME, &line[..name_end])]);
    let mut rest = line[name_end..].trim_start();

    if let Some(inside) = rest.strip_prefix('{') {
        rest = read_labels(inside, &mut labels)?;
    }

    let value = rest.split_whitespace().next()?;
    Some((labels, value.parse().ok()?))
}

/// Adds the `label="value"` pairs at the start of `text` to `labels`. Returns the text after the closing brace.
fn read_labels<'a>(text: &'a str, labels: &mut Labels) -> Option<&'a str> {
    let mut rest = text.trim_start();
    while !rest.starts_with('}') {
        let (label, after_equals) = rest.split_once('=')?;
        let (value, after_value) = quoted(after_equals.trim_start())?;
        labels.set(label.trim(), value);
        rest = after_value.trim_start();
        rest = rest.strip_prefix(',').unwrap_or(rest).trim_start();
    }
    rest.strip_prefix('}')
}

/// Parses a quoted string and returns it with the remaining text. The escapes are `\\`, `\"` and `\n`.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.strip_prefix('"')?.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Some((value, &text[at + 2..])),
            '\\' => value.push(match chars.next()?.1 {
                'n' => '\n',
                other => other,
            }),
            other => value.push(other),
        }
    }
    None
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn samples_are_read_with_labels_escapes_and_odd_numbers() {
        let text = "# HELP a b\n# TYPE a gauge\na 1\nb{x=\"1\",y=\"a \\\"b\\\" }\\n\",} +Inf 1395066363000\n\nc{} 1.5e+3\nd NaN";
        let all = read(text).unwrap();
        assert_eq!(all[0], (Labels::of(&[(NAME, "a")]), 1.0));
        assert_eq!(all[1], (Labels::of(&[(NAME, "b"), ("x", "1"), ("y", "a \"b\" }\n")]), f64::INFINITY));
        assert_eq!(all[2], (Labels::of(&[(NAME, "c")]), 1500.0));
        assert!(all[3].1.is_nan());
        for invalid in ["a", "{x=\"1\"} 1", "a{x=1} 1", "a{x=\"1} 1", "a b", "<html>"] {
            assert!(read(invalid).is_err(), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_scrape_output_does_not_panic(text in "[a-z{}=\", \\\\\n0-9.#é]{0,60}") {
            let _ = read(&text);
        }
    }
}
