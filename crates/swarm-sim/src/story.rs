//! What befalls a swarm as a list: who asks for something when, and what goes wrong. The seed of a story decides everything
//! else, and a story itself is drawn from a seed, so that one number names it. Any act can be left out, and the rest still
//! makes a story: that is how [`crate::shrink`] finds out what a failure needs.
//!
//! Hosts are numbered from 0, the managers of the beginning first; all times are in milliseconds.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use swarm_types::{IdSource, Timestamp};

/// When virtual time begins.
pub(crate) const START: Timestamp = Timestamp::from_secs(1_700_000_000);

/// A swarm, and what happens to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Story {
    /// Decides everything that the acts leave open.
    pub seed: u64,
    /// Hosts that are managers at the beginning.
    pub managers: usize,
    /// The other hosts.
    pub workers: usize,
    /// What happens, and when: counted from the moment in which the swarm is complete.
    pub acts: Vec<(u64, Act)>,
    /// How many times slower than usual the acts come. So much longer also waits a task that failed until it is started anew:
    /// else a day would hold little but restarts.
    pub pace: u32,
}

/// Something that must never be, was.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Violation {
    /// When, in virtual time.
    pub at: Duration,
    /// What.
    pub reason: String,
    /// What there was to tell of the story's acts when they happened, by their positions.
    pub told: BTreeMap<usize, String>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after {:.3} s: {}", self.at.as_secs_f64(), self.reason)
    }
}

impl std::error::Error for Violation {}

/// Something that happens. What is impossible when its turn comes does not happen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    /// A user asks for something. This number and what is there then decide what for.
    Request(u64),
    /// One of the slow users reads a service, chosen by the number from those that are there, and thinks about it.
    Read {
        /// Which of them.
        user: usize,
        /// Which service, and of which manager.
        choice: u64,
    },
    /// That user writes what it has read, with a change.
    Write {
        /// Which.
        user: usize,
    },
    /// A host's processes are killed.
    Kill {
        /// Which.
        host: usize,
        /// When they start again.
        back_after: u64,
    },
    /// A host loses its power, and what was not on its disk.
    PowerFailure {
        /// Which.
        host: usize,
        /// When it has power again.
        back_after: u64,
    },
    /// A worker loses its power and all of its disk but who it is.
    DiskFailure {
        /// Which.
        host: usize,
        /// When it has another disk.
        back_after: u64,
    },
    /// These hosts reach each other, and nobody else.
    CutOff {
        /// Who.
        hosts: Vec<usize>,
        /// How long.
        time: u64,
    },
    /// The network is bad.
    BadNetwork {
        /// Lost messages of a thousand.
        lost: u64,
        /// Doubled ones of a thousand.
        doubled: u64,
        /// The longest usual delay.
        delay: u64,
        /// How long.
        time: u64,
    },
    /// A manager loses all of its disk, and comes back as another node. Only where the others are a majority.
    ReplaceManager {
        /// Which.
        host: usize,
    },
    /// A worker leaves the swarm, and comes back as another node.
    Leave {
        /// Which.
        host: usize,
    },
    /// All managers but one are lost; after a while the operator has that one go on alone.
    LoseMajority {
        /// The one that is left.
        survivor: usize,
        /// When the operator gives the others up.
        patience: u64,
    },
    /// A manager's disk is copied, while its processes are stopped for a moment.
    BackUp {
        /// Whose.
        host: usize,
    },
    /// All managers are lost, and the last copy of one takes their place.
    Restore,
    /// The managers are locked, or get another unlock key.
    Lock,
    /// They are not locked any more.
    EndLock,
    /// The swarm is to have another root certificate.
    NewRoot,
}

/// A story, and how it ended.
pub struct Told<'a>(pub &'a Story, pub &'a Violation);

/// Milliseconds.
const DAY: u64 = 24 * 3_600_000;

/// Users that think before they write.
pub(crate) const SLOW_USERS: usize = 3;

impl Story {
    /// The story of a seed. So long things happen; then all is mended, and must come right again.
    pub fn of(seed: u64, time: Duration) -> Self {
        let mut random = IdSource::from_seed(seed);
        let mut draw = |below: u64| random.below(below);
        let managers = [1, 3, 3, 5][index(draw(4))];
        let workers = 1 + index(draw(5));
        let hosts = managers + workers;
        let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut acts = Vec::new();
        let mut at = 500;
        while at < time {
            acts.push((at, Act::Request(draw(1_000_000))));
            at += 200 + draw(4_000);
        }
        for user in 0..SLOW_USERS {
            let mut at = draw(8_000);
            while at < time {
                let write = at + draw(4_000);
                acts.extend([(at, Act::Read { user, choice: draw(1_000) }), (write, Act::Write { user })]);
                at = write + draw(8_000);
            }
        }
        // of ten stories one is without faults: what fails there fails everywhere
        let mut at = if draw(10) == 0 { time } else { 5_000 };
        while at < time {
            fault(&mut draw, managers, hosts).into_iter().for_each(|act| acts.push((at, act)));
            at += 500 + draw(15_000);
        }
        let mut at = if draw(5) == 0 { 1_000 } else { time };
        while at < time {
            acts.push((at, if draw(4) == 0 { Act::EndLock } else { Act::Lock }));
            at += 1_000 + draw(15_000);
        }
        let mut at = if draw(3) == 0 { draw(time) } else { time };
        while at < time {
            acts.push((at, Act::NewRoot));
            at += 1_000 + draw(60_000);
        }
        // once in a life at most
        match draw(10) {
            0 => acts.push((
                draw(time),
                Act::LoseMajority { survivor: index(draw(managers as u64)), patience: draw(20_000) },
            )),
            1 => {
                let copied = draw(time / 2);
                let lost = copied + draw(time / 2);
                acts.extend([(copied, Act::BackUp { host: index(draw(managers as u64)) }), (lost, Act::Restore)]);
            }
            _ => {}
        }
        acts.sort_by_key(|(at, _)| *at);
        Self { seed, managers, workers, acts, pace: 1 }
    }

    /// The same within a day: as much happens, with hours between in which keys and certificates grow old.
    pub fn in_a_day(mut self) -> Self {
        let last = self.acts.iter().map(|(at, _)| *at).max().unwrap_or(0);
        self.pace = u32::try_from(DAY / last.clamp(1, DAY)).unwrap_or(1);
        self.acts.iter_mut().for_each(|(at, _)| *at *= u64::from(self.pace));
        self
    }

    /// Whether anything goes wrong in it.
    pub(crate) fn has_faults(&self) -> bool {
        self.acts.iter().any(|(_, act)| act.is_fault())
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(0)
}

/// Something that goes wrong.
fn fault(draw: &mut impl FnMut(u64) -> u64, managers: usize, hosts: usize) -> Vec<Act> {
    let host = index(draw(hosts as u64));
    let worker = managers + index(draw((hosts - managers) as u64));
    let time = 100 + draw(40_000);
    vec![match draw(13) {
        0..=2 => Act::Kill { host, back_after: time },
        3 => Act::PowerFailure { host, back_after: time },
        4 => Act::DiskFailure { host: worker, back_after: time },
        5..=6 => Act::CutOff { hosts: (0..hosts).filter(|_| draw(3) == 0).collect(), time },
        7..=8 => Act::BadNetwork { lost: draw(300), doubled: draw(200), delay: 1 + draw(300), time },
        10 => Act::ReplaceManager { host: index(draw(managers as u64)) },
        11 => Act::Leave { host: worker },
        // the whole room loses power
        _ => return (0..hosts).map(|host| Act::PowerFailure { host, back_after: 100 + draw(5_000) }).collect(),
    }]
}

impl Act {
    /// Whether it is something that goes wrong, and not something that somebody wants.
    pub(crate) fn is_fault(&self) -> bool {
        !matches!(
            self,
            Self::Request(_) | Self::Read { .. } | Self::Write { .. } | Self::Lock | Self::EndLock | Self::NewRoot
        )
    }
}

/// A story that ended badly, as a test that can be pasted into `tests/stories.rs`.
impl fmt::Display for Told<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(Story { seed, managers, workers, acts, pace }, violation) = self;
        writeln!(f, "/// {violation}")?;
        writeln!(f, "#[test]\nfn name_it_after_what_must_hold() {{\n    holds(Story {{")?;
        writeln!(
            f,
            "        seed: {seed},\n        managers: {managers},\n        workers: {workers},\n        acts: vec!["
        )?;
        for (position, (at, act)) in acts.iter().enumerate() {
            if let Some(told) = violation.told.get(&position) {
                writeln!(f, "            // {told}")?;
            }
            writeln!(f, "            ({at}, Act::{}),", format!("{act:?}").replace('[', "vec!["))?;
        }
        write!(f, "        ],\n        pace: {pace},\n    }});\n}}")
    }
}
