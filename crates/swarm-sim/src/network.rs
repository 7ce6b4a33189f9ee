//! The simulated network: partitions, loss and latency.
//!
//! Raft messages may be lost, duplicated and reordered. Agents talk to managers over TCP-like connections, which
//! deliver messages reliably and in order until they break.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_types::IdSource;

/// The maximum delay on a healthy network, not counting outliers.
const NORMAL_DELAY: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) struct Network {
    random: IdSource,
    /// The hosts that a network partition currently separates from the rest.
    cut_off: BTreeSet<usize>,
    /// The loss and duplication rates of Raft messages, per thousand.
    pub loss: u64,
    pub doubled: u64,
    /// The maximum delay, not counting outliers.
    pub delay: Duration,
}

impl Network {
    pub fn new(seed: u64) -> Self {
        Self { random: IdSource::from_seed(seed), cut_off: BTreeSet::new(), loss: 0, doubled: 0, delay: NORMAL_DELAY }
    }

    pub fn partition(&mut self, hosts: BTreeSet<usize>) {
        self.cut_off = hosts;
    }

    pub fn heal(&mut self) {
        self.cut_off.clear();
        self.loss = 0;
        self.doubled = 0;
        self.delay = NORMAL_DELAY;
    }

    /// Returns whether the network is free of loss, duplication and extra delay. It may still be partitioned.
    pub fn is_calm(&self) -> bool {
        self.loss == 0 && self.doubled == 0 && self.delay <= NORMAL_DELAY
    }

    pub fn reaches(&self, from: usize, to: usize) -> bool {
        from == to || self.cut_off.contains(&from) == self.cut_off.contains(&to)
    }

    /// Returns a random delay for one message. One message in a hundred takes ten times as long.
    pub fn draw_delay(&mut self) -> Duration {
        let mut random = self.random.clone();
        let delay = self.draw_delay_with(&mut random);
        self.random = random;
        delay
    }

    /// Returns a random delay for each delivered copy of a datagram. There are no copies if it is lost, and two if it
    /// is duplicated.
    pub fn draw_copies(&mut self) -> Vec<Duration> {
        let mut random = self.random.clone();
        let copies = self.draw_copies_with(&mut random);
        self.random = random;
        copies
    }

    /// Decides at random whether a connection breaks while a message is being sent.
    pub fn breaks(&mut self) -> bool {
        let mut random = self.random.clone();
        let breaks = self.breaks_with(&mut random);
        self.random = random;
        breaks
    }

    /// Like [`Self::draw_delay`], but uses the given random source.
    pub fn draw_delay_with(&self, random: &mut IdSource) -> Duration {
        let most = u64::try_from(self.delay.as_micros()).unwrap_or(u64::MAX);
        let usual = Duration::from_micros(100 + random.below(most));
        if random.below(100) == 0 { usual * 10 } else { usual }
    }

    /// Like [`Self::draw_copies`], but uses the given random source.
    pub fn draw_copies_with(&self, random: &mut IdSource) -> Vec<Duration> {
        if random.below(1000) < self.loss {
            return Vec::new();
        }
        let mut copies = vec![self.draw_delay_with(random)];
        if random.below(1000) < self.doubled {
            copies.push(self.draw_delay_with(random) * 3);
        }
        copies
    }

    /// Like [`Self::breaks`], but uses the given random source.
    pub fn breaks_with(&self, random: &mut IdSource) -> bool {
        // Connections survive packet loss, so model resets at a tenth of the loss rate.
        random.below(10_000) < self.loss
    }
}
