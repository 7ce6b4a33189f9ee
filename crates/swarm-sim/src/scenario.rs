//! Scenarios: timed lists of client requests and faults.
//!
//! A scenario's seed determines every random choice that the list doesn't specify. The list itself is generated from
//! the seed, so one number identifies a whole run. A scenario stays valid when any operation is removed, which
//! [`crate::shrink`] relies on.
//!
//! Hosts are numbered from 0, starting with the initial managers. All times are in milliseconds.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use swarm_types::{IdSource, Timestamp};

/// The start of virtual time.
pub(crate) const START: Timestamp = Timestamp::from_secs(1_700_000_000);

/// The size of a swarm and the operations to apply to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario {
    /// The seed for all random choices that the operations don't specify.
    pub seed: u64,
    /// The initial number of managers.
    pub managers: usize,
    /// The initial number of workers.
    pub workers: usize,
    /// The operations, each with its time in milliseconds after the swarm has formed.
    pub acts: Vec<(u64, Op)>,
    /// The factor by which the simulated time between operations is stretched. The restart delay of failing tasks is
    /// stretched too, because otherwise a simulated day would consist mostly of restarts.
    pub pace: u32,
}

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Violation {
    /// The virtual time of the violation.
    pub at: Duration,
    /// A description of the violation.
    pub reason: String,
    /// For each operation, the first line that it added to the simulation's trace. The key is the operation's index in
    /// the scenario.
    pub told: BTreeMap<usize, String>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after {:.3} s: {}", self.at.as_secs_f64(), self.reason)
    }
}

impl std::error::Error for Violation {}

/// A client request, an operator action or a fault. If the operation is impossible at its scheduled time, it is
/// skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// Sends a client request. This number and the cluster's current state determine which request is sent.
    Request(u64),
    /// A simulated user reads a service. A later `Write` updates the service based on this read, which may be stale by
    /// then.
    Read {
        /// The index of the user.
        user: usize,
        /// Selects the service and the manager to read it from.
        choice: u64,
    },
    /// A simulated user updates the service that they read in their last `Read`.
    Write {
        /// The index of the user.
        user: usize,
    },
    /// Kills a host's processes.
    Kill {
        /// The index of the host.
        host: usize,
        /// The time until the processes restart, in milliseconds.
        back_after: u64,
    },
    /// Cuts a host's power, which loses unsynced writes.
    PowerFailure {
        /// The index of the host.
        host: usize,
        /// The time until power returns, in milliseconds.
        back_after: u64,
    },
    /// Cuts a worker's power and erases its disk, except for its identity.
    DiskFailure {
        /// The index of the host.
        host: usize,
        /// The time until the host restarts, in milliseconds.
        back_after: u64,
    },
    /// Partitions some hosts from the rest.
    CutOff {
        /// The hosts on one side of the partition.
        hosts: Vec<usize>,
        /// The duration in milliseconds.
        time: u64,
    },
    /// Degrades the network.
    BadNetwork {
        /// The number of messages lost per thousand.
        lost: u64,
        /// The number of messages duplicated per thousand.
        doubled: u64,
        /// The maximum delay in milliseconds, not counting outliers.
        delay: u64,
        /// The duration in milliseconds.
        time: u64,
    },
    /// Erases a manager's disk and rejoins it as a new node. Skipped unless the other managers form a quorum.
    ReplaceManager {
        /// The index of the host.
        host: usize,
    },
    /// Makes a worker leave the swarm and rejoin as a new node.
    Leave {
        /// The index of the host.
        host: usize,
    },
    /// Destroys all managers but one. After a delay, the operator runs `docker swarm init --force-new-cluster` on the
    /// surviving manager.
    LoseMajority {
        /// The index of the surviving manager.
        survivor: usize,
        /// The time until the operator runs `docker swarm init --force-new-cluster`, in milliseconds.
        patience: u64,
    },
    /// Stops a manager briefly and backs up its disk.
    BackUp {
        /// The index of the host.
        host: usize,
    },
    /// Destroys all managers and restores the latest backup.
    Restore,
    /// Enables autolock, or rotates the unlock key if it is already enabled.
    Lock,
    /// Disables autolock.
    EndLock,
    /// Rotates the root CA.
    NewRoot,
}

/// Formats a failing scenario and its violation as a regression test.
pub struct Reproducer<'a>(pub &'a Scenario, pub &'a Violation);

/// One day in milliseconds.
const DAY: u64 = 24 * 3_600_000;

/// The number of simulated users who pause between reading a service and updating it.
pub(crate) const SLOW_USERS: usize = 3;

impl Scenario {
    /// Generates the scenario for `seed`. Requests and faults are injected for the duration `time`, and then the swarm
    /// must recover.
    pub fn of(seed: u64, time: Duration) -> Self {
        let mut random = IdSource::from_seed(seed);
        let mut draw = |below: u64| random.below(below);
        let managers = [1, 3, 3, 5][index(draw(4))];
        let workers = 1 + index(draw(5));
        let hosts = managers + workers;
        let end_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);

        let mut acts = Vec::new();
        add_requests(&mut acts, &mut draw, end_ms);

        // One scenario in ten has no faults, to expose bugs that occur in normal operation.
        if draw(10) != 0 {
            let mut at = 5_000;
            while at < end_ms {
                for op in fault(&mut draw, managers, hosts) {
                    acts.push((at, op));
                }
                at += 500 + draw(15_000);
            }
        }

        // One scenario in five uses autolock.
        if draw(5) == 0 {
            let mut at = 1_000;
            while at < end_ms {
                acts.push((at, if draw(4) == 0 { Op::EndLock } else { Op::Lock }));
                at += 1_000 + draw(15_000);
            }
        }

        // One scenario in three rotates the root CA.
        if draw(3) == 0 {
            let mut at = draw(end_ms);
            while at < end_ms {
                acts.push((at, Op::NewRoot));
                at += 1_000 + draw(60_000);
            }
        }

        maybe_add_disaster(&mut acts, &mut draw, end_ms, managers);

        acts.sort_by_key(|(at, _)| *at);
        Self { seed, managers, workers, acts, pace: 1 }
    }

    /// Spreads the scenario's operations over a day, so that keys and certificates age between operations.
    pub fn in_a_day(mut self) -> Self {
        let last = self.acts.iter().map(|(at, _)| *at).max().unwrap_or(0);
        self.pace = u32::try_from(DAY / last.clamp(1, DAY)).unwrap_or(1);
        self.acts.iter_mut().for_each(|(at, _)| *at *= u64::from(self.pace));
        self
    }

    /// Returns whether the scenario contains any faults.
    pub(crate) fn has_faults(&self) -> bool {
        self.acts.iter().any(|(_, op)| op.is_fault())
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(0)
}

/// Adds client requests throughout the run.
fn add_requests(acts: &mut Vec<(u64, Op)>, draw: &mut impl FnMut(u64) -> u64, end_ms: u64) {
    let mut at = 500;
    while at < end_ms {
        acts.push((at, Op::Request(draw(1_000_000))));
        at += 200 + draw(4_000);
    }

    // Each slow user reads a service and writes it back later.
    for user in 0..SLOW_USERS {
        let mut at = draw(8_000);
        while at < end_ms {
            let write = at + draw(4_000);
            acts.extend([(at, Op::Read { user, choice: draw(1_000) }), (write, Op::Write { user })]);
            at = write + draw(8_000);
        }
    }
}

/// Adds at most one disaster: either a permanent loss of quorum or a restore from a backup.
fn maybe_add_disaster(acts: &mut Vec<(u64, Op)>, draw: &mut impl FnMut(u64) -> u64, end_ms: u64, managers: usize) {
    match draw(10) {
        0 => {
            let at = draw(end_ms);
            let survivor = index(draw(managers as u64));
            acts.push((at, Op::LoseMajority { survivor, patience: draw(20_000) }));
        }
        1 => {
            let copied = draw(end_ms / 2);
            let lost = copied + draw(end_ms / 2);
            acts.extend([(copied, Op::BackUp { host: index(draw(managers as u64)) }), (lost, Op::Restore)]);
        }
        _ => {}
    }
}

/// Generates a random fault.
fn fault(draw: &mut impl FnMut(u64) -> u64, managers: usize, hosts: usize) -> Vec<Op> {
    let host = index(draw(hosts as u64));
    let worker = managers + index(draw((hosts - managers) as u64));
    let time = 100 + draw(40_000);
    vec![match draw(13) {
        0..=2 => Op::Kill { host, back_after: time },
        3 => Op::PowerFailure { host, back_after: time },
        4 => Op::DiskFailure { host: worker, back_after: time },
        5..=6 => Op::CutOff { hosts: (0..hosts).filter(|_| draw(3) == 0).collect(), time },
        7..=8 => Op::BadNetwork { lost: draw(300), doubled: draw(200), delay: 1 + draw(300), time },
        10 => Op::ReplaceManager { host: index(draw(managers as u64)) },
        11 => Op::Leave { host: worker },
        // All hosts lose power at the same time.
        _ => return (0..hosts).map(|host| Op::PowerFailure { host, back_after: 100 + draw(5_000) }).collect(),
    }]
}

impl Op {
    /// Returns whether this is a fault rather than a client request or an operator action.
    pub(crate) fn is_fault(&self) -> bool {
        !matches!(
            self,
            Self::Request(_) | Self::Read { .. } | Self::Write { .. } | Self::Lock | Self::EndLock | Self::NewRoot
        )
    }
}

/// The output can be pasted into `tests/scenarios.rs`.
impl fmt::Display for Reproducer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(Scenario { seed, managers, workers, acts, pace }, violation) = self;
        writeln!(f, "/// {violation}")?;
        writeln!(f, "#[test]\nfn rename_me_after_the_expected_behaviour() {{\n    assert_passes(Scenario {{")?;
        writeln!(
            f,
            "        seed: {seed},\n        managers: {managers},\n        workers: {workers},\n        acts: vec!["
        )?;
        for (position, (at, op)) in acts.iter().enumerate() {
            if let Some(told) = violation.told.get(&position) {
                writeln!(f, "            // {told}")?;
            }
            writeln!(f, "            ({at}, Op::{}),", format!("{op:?}").replace('[', "vec!["))?;
        }
        write!(f, "        ],\n        pace: {pace},\n    }});\n}}")
    }
}
