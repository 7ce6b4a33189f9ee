//! The in-memory sample store.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::labels::Labels;

/// The maximum number of series. A lab has a few hundred.
const MAX_SERIES: usize = 5000;

/// A timestamped value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Sample {
    /// The timestamp in milliseconds since the Unix epoch.
    pub at: i64,
    /// The value, or `None` to mark the series as stale until its next sample.
    pub value: Option<f64>,
}

/// Formats a sample value as Go does.
pub fn format_value(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        value => value.to_string(),
    }
}

/// The samples of all series.
#[derive(Debug)]
pub struct Store {
    retention: i64,
    series: BTreeMap<Labels, VecDeque<Sample>>,
}

impl Store {
    /// Creates a store that keeps samples for `retention`.
    pub fn new(retention: Duration) -> Self {
        Self { retention: i64::try_from(retention.as_millis()).unwrap_or(i64::MAX), series: BTreeMap::new() }
    }

    /// Adds a sample. Returns `false` if the series is new and the store is full.
    pub fn add(&mut self, labels: &Labels, at: i64, value: f64) -> bool {
        let sample = Sample { at, value: Some(value) };
        if let Some(samples) = self.series.get_mut(labels) {
            Self::push(samples, sample, self.retention);
        } else if self.series.len() < MAX_SERIES {
            self.series.insert(labels.clone(), VecDeque::from([sample]));
        } else {
            return false;
        }
        true
    }

    /// Marks a series as stale from time `at`.
    pub fn end(&mut self, labels: &Labels, at: i64) {
        if let Some(samples) = self.series.get_mut(labels)
            && samples.back().is_some_and(|last| last.value.is_some())
        {
            Self::push(samples, Sample { at, value: None }, self.retention);
        }
    }

    fn push(samples: &mut VecDeque<Sample>, sample: Sample, retention: i64) {
        // Drop out-of-order samples, which occur if the clock is set back.
        if samples.back().is_some_and(|last| last.at >= sample.at) {
            return;
        }
        while samples.pop_front_if(|first| first.at < sample.at.saturating_sub(retention)).is_some() {}
        samples.push_back(sample);
    }

    /// Removes the series that have no samples within the retention period.
    pub fn forget(&mut self, now: i64) {
        let since = now.saturating_sub(self.retention);
        self.series.retain(|_, samples| samples.back().is_some_and(|last| last.at >= since));
    }

    /// Iterates over all series, each with its samples in time order.
    pub fn iter(&self) -> impl Iterator<Item = (&Labels, &VecDeque<Sample>)> {
        self.series.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_and_out_of_order_samples_are_dropped() {
        let mut store = Store::new(Duration::from_secs(1));
        let labels = Labels::of(&[("a", "b")]);
        for at in [0, 500, 400, 1200] {
            store.add(&labels, at, 1.0);
        }
        let times = |store: &Store| store.iter().flat_map(|(_, all)| all.iter().map(|one| one.at)).collect::<Vec<_>>();
        assert_eq!(times(&store), [500, 1200]);
        store.forget(2200);
        assert_eq!(times(&store), [500, 1200]);
        store.forget(2201);
        assert!(times(&store).is_empty());
    }
}
