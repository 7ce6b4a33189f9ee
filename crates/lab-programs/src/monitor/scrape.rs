//! Periodically scrapes a job's targets and parses the Prometheus text format.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use super::labels::{Labels, NAME};
use super::samples::Store;
use super::targets::{Series, SwarmCache, Target};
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

/// One line of a scrape.
struct Scraped {
    /// The series, as the target wrote it.
    text: Arc<str>,
    /// Its labels, including the target's.
    labels: Arc<Labels>,
    value: f64,
}

/// Repeatedly discovers and scrapes a job's targets. Never returns.
pub fn scrape_forever(monitor: &Monitor, job: usize) {
    let interval = monitor.config.interval(job);
    let mut cache = SwarmCache::new();
    loop {
        let began = Instant::now();
        let mut found = monitor.targets.find(&monitor.config.scrape_configs[job], &mut cache);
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
            stale.series.values().for_each(|labels| store.end(labels, at));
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
        Ok((200, body)) => read(&String::from_utf8_lossy(&body), target),
        Ok((code, _)) => Err(ScrapeError::Status(code)),
        Err(error) => Err(ScrapeError::Request(error)),
    };
    target.error = scraped.as_ref().err().map(ScrapeError::to_string);

    // Even a failed scrape yields two samples about the scrape itself.
    let own = format!("up {}\nscrape_duration_seconds {}", u8::from(scraped.is_ok()), target.took);
    let mut samples = read(&own, target).unwrap_or_default();
    samples.extend(scraped.unwrap_or_default());
    store_samples(&mut monitor.store.write().unwrap_or_else(PoisonError::into_inner), target, samples, at);
}

/// Stores the samples of one scrape, and marks the target's other series as stale.
fn store_samples(store: &mut Store, target: &mut Target, mut samples: Vec<Scraped>, at: i64) {
    samples.retain(|sample| store.add(&sample.labels, at, sample.value));
    let seen = Series::from_iter(samples.into_iter().map(|sample| (sample.text, sample.labels)));

    // A series that is merely spelled differently doesn't end, because it already has a sample at this time.
    for (_, stale) in target.series.iter().filter(|(text, _)| !seen.contains_key(*text)) {
        store.end(stale, at);
    }
    target.series = Arc::new(seen);
}

/// Parses one `name{label="value"} 1.5` sample per line. Timestamps and comments are ignored.
fn read(text: &str, target: &Target) -> Result<Vec<Scraped>, ScrapeError> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut samples = Vec::new();
    for line in lines {
        if samples.len() == MAX_SAMPLES {
            return Err(ScrapeError::TooManySamples);
        }
        let sample = of_known_series(line, target).or_else(|| of_new_series(line, target));
        samples.push(sample.ok_or_else(|| ScrapeError::InvalidLine(cut(line)))?);
    }
    Ok(samples)
}

/// Reuses the labels of the previous scrape, because building them is most of a scrape's work.
fn of_known_series(line: &str, target: &Target) -> Option<Scraped> {
    let (text, value) = line.rsplit_once(' ')?;
    let (text, labels) = target.series.get_key_value(text)?;
    Some(Scraped { text: text.clone(), labels: labels.clone(), value: value.parse().ok()? })
}

fn of_new_series(line: &str, target: &Target) -> Option<Scraped> {
    let (mut labels, rest) = series(line)?;
    let value = rest.split_whitespace().next()?.parse().ok()?;

    // The target's configured labels override labels in the scraped data, so that one target can't impersonate another.
    for (name, configured) in &target.labels.0 {
        if let Some(exported) = labels.0.insert(name.clone(), configured.clone()) {
            labels.set(&format!("exported_{name}"), exported);
        }
    }
    Some(Scraped { text: line.strip_suffix(rest)?.trim_end().into(), labels: labels.into(), value })
}

fn cut(line: &str) -> String {
    line.chars().take(60).collect()
}

/// Parses the `name{label="value"}` at the start of a line. Also returns the rest of the line.
pub(super) fn series(line: &str) -> Option<(Labels, &str)> {
    let name_end = line.find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':')?;
    if name_end == 0 {
        return None;
    }
    let mut labels = Labels::of(&[(NAME, &line[..name_end])]);
    let mut rest = line[name_end..].trim_start();

    if let Some(inside) = rest.strip_prefix('{') {
        rest = read_labels(inside, &mut labels)?;
    }
    Some((labels, rest))
}

/// Adds the `label="value"` pairs at the start of `text` to `labels`. Returns the text after the closing brace.
fn read_labels<'a>(text: &'a str, labels: &mut Labels) -> Option<&'a str> {
    let mut rest = text.trim_start();
    while !rest.starts_with('}') {
        let (label, after_equals) = rest.split_once('=')?;
        let (value, after_value) = quoted(after_equals.trim_start())?;
        labels.set(label.trim(), value);
        rest = after_value.trim_start();
        rest = rest.trim_prefix(',').trim_start();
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

    fn read(text: &str) -> Result<Vec<(Labels, f64)>, ScrapeError> {
        Ok(super::read(text, &Target::default())?.into_iter().map(|one| ((*one.labels).clone(), one.value)).collect())
    }

    #[test]
    fn a_series_continues_in_any_spelling_until_it_is_missing() {
        let mut store = Store::new(Duration::from_secs(60));
        let mut target = Target { labels: Labels::of(&[("job", "shop")]), ..Target::default() };
        let scrapes = [
            r#"a{job="x y"} 1"#,
            r#"a{job="x y"} 2"#,
            r#"a{job="x y",} 3 99"#,
            r#"a{job="x y",} 3 100"#,
            "",
            r#"a{job="x y"} 4"#,
        ];
        for (at, text) in (0..).zip(scrapes) {
            let samples = super::read(text, &target).unwrap();
            store_samples(&mut store, &mut target, samples, at);
        }

        let stored =
            store.iter().map(|(labels, samples)| (labels, Vec::from_iter(samples.iter().map(|one| one.value))));
        let labels = Labels::of(&[(NAME, "a"), ("job", "shop"), ("exported_job", "x y")]);
        assert_eq!(
            Vec::from_iter(stored),
            [(&labels, vec![Some(1.0), Some(2.0), Some(3.0), Some(3.0), None, Some(4.0)])]
        );
        assert!(super::read(r#"a{job="x y"} many"#, &target).is_err());
    }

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
