//! What the customers remember of their visits, and the report that follows from it.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::ledger::{Ledger, LedgerError, Position, io_error};
use super::order::{Order, OrderId};

/// How many visits are remembered. That is 14 hours at one order a second.
pub(super) const MAX_VISITS: usize = 50_000;
/// How many failures and missing orders a report lists.
const LISTED: usize = 20;
/// How many of an address's latest visits decide its status. The routing mesh takes turns, so they reach up to four replicas.
const RECENT_VISITS: usize = 4;
/// Older visits don't count towards the status, in seconds.
const RECENT_SECONDS: i64 = 60;

/// One attempt to order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Visit {
    /// When it ended, in seconds since the Unix epoch.
    pub time: i64,
    /// The storefront's `HOST[:PORT]`.
    pub address: String,
    #[serde(flatten)]
    pub outcome: Outcome,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "lowercase")]
pub(super) enum Outcome {
    Confirmed { order: Order, version: String },
    Failed { reason: String },
}

/// The latest visits. They are kept in two files, of which the older is replaced when the newer is full.
pub(super) struct Visits {
    path: PathBuf,
    limit: usize,
    position: Position,
    latest: VecDeque<Visit>,
}

impl Visits {
    /// Loads the visits in `path`, and remembers up to `limit` from then on.
    pub fn open(path: PathBuf, limit: usize) -> Result<Self, LedgerError> {
        let mut visits = Self { path, limit, position: Position::default(), latest: VecDeque::new() };
        for path in [visits.older_file(), visits.path.clone()] {
            visits.position = Position::default();
            let mut ledger = Ledger::open(&path, &mut visits.position)?;
            ledger.read(|visit, _| {
                remember(&mut visits.latest, limit, visit);
                Ok::<_, LedgerError>(())
            })?;
        }
        Ok(visits)
    }

    /// Remembers a visit. If that fails, it's only missing from the file.
    pub fn add(&mut self, visit: Visit) -> Result<(), LedgerError> {
        let stored = self.store(&visit);
        remember(&mut self.latest, self.limit, visit);
        stored
    }

    fn store(&mut self, visit: &Visit) -> Result<(), LedgerError> {
        let older_file = self.older_file();
        let mut ledger = Ledger::open(&self.path, &mut self.position)?;
        // Skip what other customers with the same volume have written.
        ledger.read(|_: Visit, _| Ok::<_, LedgerError>(()))?;
        ledger.append(visit)?;

        if ledger.lines() >= self.limit {
            #[allow(clippy::disallowed_methods, reason = "rotates a file, and writes nothing")]
            std::fs::rename(&self.path, older_file).map_err(io_error(&self.path))?;
        }
        Ok(())
    }

    fn older_file(&self) -> PathBuf {
        self.path.with_extension("1.jsonl")
    }

    /// Returns the confirmed orders, oldest first.
    pub fn orders(&self) -> Vec<Order> {
        let order = |visit: &Visit| match visit.outcome {
            Outcome::Confirmed { order, .. } => Some(order),
            Outcome::Failed { .. } => None,
        };
        self.latest.iter().filter_map(order).collect()
    }

    /// Returns how checkouts go at `addresses` at the time `now`, without asking the shop anything.
    pub fn status(&self, addresses: &[String], now: i64) -> Status {
        let has_failed = |visit: &&Visit| matches!(visit.outcome, Outcome::Failed { .. });
        let recent = self.latest.iter().rev().take_while(|visit| visit.time > now - RECENT_SECONDS);
        let at_address = |address: &String| {
            let mut visits = recent.clone().filter(|visit| visit.address == *address).take(RECENT_VISITS);
            match visits.clone().count() {
                _ if visits.any(|visit| has_failed(&visit)) => Checkouts::Fail,
                RECENT_VISITS => Checkouts::Succeed,
                _ => Checkouts::Unknown,
            }
        };

        let failed = self.latest.iter().filter(has_failed).count();
        let checkouts = addresses.iter().map(at_address).max().unwrap_or(Checkouts::Unknown);
        Status { total: Counts { confirmed: self.latest.len() - failed, failed }, checkouts }
    }

    /// Counts the visits from `since` on, in seconds since the Unix epoch. Every one of `addresses` is listed.
    pub fn tally(&self, addresses: &[String], since: i64) -> Tally {
        let mut tally = Tally::default();
        tally.addresses.extend(addresses.iter().map(|address| (address.clone(), Counts::default())));

        for visit in self.latest.iter().rev().filter(|visit| visit.time >= since) {
            let at_address = tally.addresses.entry(visit.address.clone()).or_default();
            match &visit.outcome {
                Outcome::Confirmed { version, .. } => {
                    tally.total.confirmed += 1;
                    at_address.confirmed += 1;
                    *tally.versions.entry(version.clone()).or_default() += 1;
                }
                Outcome::Failed { reason } => {
                    tally.total.failed += 1;
                    at_address.failed += 1;
                    if tally.failures.len() < LISTED {
                        let address = visit.address.clone();
                        tally.failures.push(Failure { time: visit.time, address, reason: reason.clone() });
                    }
                }
            }
        }
        tally
    }
}

fn remember(latest: &mut VecDeque<Visit>, limit: usize, visit: Visit) {
    if latest.len() >= limit {
        latest.pop_front();
    }
    latest.push_back(visit);
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Counts {
    pub confirmed: usize,
    pub failed: usize,
}

/// How the latest checkouts went, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Checkouts {
    Succeed,
    /// There have been too few.
    Unknown,
    Fail,
}

#[derive(Debug, Serialize)]
pub(super) struct Status {
    #[serde(flatten)]
    pub total: Counts,
    pub checkouts: Checkouts,
}

#[derive(Debug, Serialize)]
pub(super) struct Failure {
    pub time: i64,
    pub address: String,
    pub reason: String,
}

/// The outcomes of some visits.
#[derive(Debug, Default, Serialize)]
pub(super) struct Tally {
    #[serde(flatten)]
    pub total: Counts,
    pub addresses: BTreeMap<String, Counts>,
    /// The confirmed orders, by the storefront's version.
    pub versions: BTreeMap<String, usize>,
    /// The latest failures, newest first.
    pub failures: Vec<Failure>,
}

/// What the shop says about the orders that it has confirmed.
#[derive(Debug, Default, Serialize)]
pub(super) struct Audit {
    /// How many of them it doesn't have. `None` means that it couldn't be asked, which must never pass for zero.
    pub missing: Option<usize>,
    /// The latest of the missing orders, newest first.
    pub missing_orders: Vec<Order>,
    /// Why the shop couldn't be asked.
    pub audit_error: Option<String>,
}

impl Audit {
    pub fn of(confirmed: &[Order], missing: &HashSet<OrderId>) -> Self {
        let lost = || confirmed.iter().rev().filter(|order| missing.contains(&order.id));
        Self {
            missing: Some(lost().count()),
            missing_orders: lost().take(LISTED).copied().collect(),
            audit_error: None,
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub tally: Tally,
    #[serde(flatten)]
    pub audit: Audit,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tally, audit } = self;
        write!(f, "confirmed: {}\nfailed: {}", tally.total.confirmed, tally.total.failed)?;
        match audit.missing {
            Some(missing) => write!(f, "\nmissing: {missing}")?,
            None => write!(f, "\nmissing: unknown ({})", audit.audit_error.as_deref().unwrap_or_default())?,
        }

        for (address, counts) in &tally.addresses {
            write!(f, "\nat {address}: {} confirmed, {} failed", counts.confirmed, counts.failed)?;
        }
        if let Some(last) = tally.failures.first() {
            write!(f, "\nlast failure: {} at {}: {}", clock(last.time), last.address, last.reason)?;
        }
        audit.missing_orders.iter().try_for_each(|order| write!(f, "\nmissing order {order}"))
    }
}

/// Formats the time of day in UTC, which is also the zone of Docker's logs.
pub(super) fn clock(time: i64) -> String {
    jiff::Timestamp::from_second(time).map(|time| time.strftime("%H:%M:%S UTC").to_string()).unwrap_or_default()
}
