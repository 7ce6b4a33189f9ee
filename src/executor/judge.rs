//! Judges a step for a learner who waits for the verdict.
//!
//! The runner is as patient as each check's author says. A learner wants a wrong state to be called wrong at once, and a
//! right one that the swarm is still working on not to be called wrong at all. So what holds is told as soon as it does,
//! and what does not is waited for only while something is under way.

use std::time::{Duration, Instant};

use lab::report::CheckReport;
use lab::{Check, CheckKind, CheckResult, Eventually, Status, Step, Verdict, Watch};

use super::{Event, Executor, Listener, motion};

/// What a command set in motion may take so long to show itself, as a task or by the name servers.
pub const MOMENT: Duration = Duration::from_secs(3);
/// The longest wait whatever goes on: a service whose tasks end at once keeps the swarm busy for ever.
const LONGEST: Duration = Duration::from_secs(60);
/// An idle machine says within some hundredths of a second what the swarm is busy with.
const SLOW: Duration = Duration::from_millis(300);
/// So many times as long as that takes, a change may take to show itself.
const SLOWER: u32 = 20;
/// The pause between two looks.
const INTERVAL: Duration = Duration::from_millis(250);

/// A step as a learner's cluster shows it.
#[derive(Debug, Clone)]
pub struct Judged {
    /// Its checks, in order.
    pub checks: Vec<CheckReport>,
    /// What the swarm is still busy with, where a check does not hold yet.
    pub under_way: Option<String>,
    /// The cluster answered so slowly that what does not hold may only be late.
    pub slow: bool,
}

/// Whether it must hold for some time.
fn lasts(check: &Check) -> bool {
    check.eventually.is_some_and(|rule| !rule.stable_for.is_zero())
}

impl Judged {
    /// The step's status; one without checks only shows something.
    pub fn status(&self) -> Status {
        if self.checks.is_empty() { Status::Pass } else { Status::of_all(self.checks.iter().map(|c| c.status)) }
    }
}

impl Executor<'_> {
    /// How long a check that does not hold is waited for while nothing is under way. Whoever grades is more patient than a
    /// learner: many clusters share the machine, and what goes by the network shows itself last.
    fn moment(&self, check: &Check) -> Duration {
        match check.kind {
            _ if !self.grades => MOMENT,
            CheckKind::Api { .. } => MOMENT * 4 / 3,
            _ => MOMENT * 4,
        }
    }

    /// Makes the checks of a step until all hold, or one does not and nothing is under way any more that could change
    /// it. `under_way` says what the swarm is busy with.
    pub fn judge(&self, step: &Step, under_way: &dyn Fn() -> Option<String>, listen: &mut Listener<'_>) -> Judged {
        let began = Instant::now();
        let mut quiet_since = began;
        // how long is decided here, for all checks together
        let rule = |own: Option<Eventually>| Eventually {
            timeout: LONGEST * 2,
            interval: INTERVAL,
            stable_for: own.map_or(Duration::ZERO, |rule| rule.stable_for),
        };
        let mut watches: Vec<Watch> = step.checks.iter().map(|c| Watch::new(Some(rule(c.eventually)))).collect();
        let mut results: Vec<Option<(CheckResult, bool)>> = vec![None; step.checks.len()];
        let mut slowest = Duration::ZERO;
        let denies = step.denies();
        let mut was_busy = false;
        let busy = loop {
            for ((check, watch), slot) in step.checks.iter().zip(&mut watches).zip(&mut results) {
                if matches!(slot, Some((_, true))) {
                    continue;
                }
                listen(Event::Check(&check.words));
                // whoever grades shares the machine with others: the end of a container may be told late
                watch.hold_longer(if self.grades { slowest * SLOWER } else { Duration::ZERO });
                let result = self.look(check);
                let done = matches!(watch.observe(began.elapsed(), result.clone()), Verdict::Done(_));
                *slot = Some((result, done));
            }
            let all = results.iter().all(|slot| matches!(slot, Some((_, true))));
            if all && !denies {
                // of what a node runs that is not heard of, the managers tell old news
                let old_news = self.grades && began.elapsed() < LONGEST && step.checks.iter().any(lasts);
                if !old_news || motion::of_nodes(self.cluster).is_none() {
                    break None;
                }
                let again = step.checks.iter().zip(&mut watches).zip(&mut results);
                for ((check, watch), slot) in again.filter(|((check, _), _)| lasts(check)) {
                    *watch = Watch::new(Some(rule(check.eventually)));
                    *slot = slot.take().map(|(result, _)| (result, false));
                }
            }
            let asked = Instant::now();
            let busy = under_way();
            slowest = slowest.max(asked.elapsed());
            if let Some(what) = &busy {
                listen(Event::Check(what));
                quiet_since = Instant::now();
                was_busy = true;
            }
            if all {
                // what held before anybody did anything may hold no longer, once that has taken effect
                if !was_busy || quiet_since.elapsed() >= MOMENT || began.elapsed() >= LONGEST {
                    break None;
                }
                let again = step.checks.iter().zip(&mut watches).zip(&mut results);
                for ((check, watch), slot) in again.filter(|((check, _), _)| check.always.is_some()) {
                    (*watch, *slot) = (Watch::new(Some(rule(check.eventually))), None);
                }
            }
            let open = step.checks.iter().zip(&results).filter(|(_, slot)| !matches!(slot, Some((_, true))));
            let moment = open.map(|(check, _)| self.moment(check)).max().unwrap_or(MOMENT);
            // who grades shares the machine with others, and it may be busy with these
            let moment = if self.grades { moment + slowest * SLOWER } else { moment };
            if quiet_since.elapsed() >= moment || began.elapsed() >= LONGEST {
                break busy;
            }
            // what is looked at gives no event: it is asked over sockets
            std::thread::sleep(if self.grades { INTERVAL * 2 } else { INTERVAL });
        };
        let mut checks = Vec::new();
        for (check, slot) in step.checks.iter().zip(results) {
            let result = slot.map_or_else(|| CheckResult::trouble(check, "it was not looked at"), |(result, _)| result);
            let report = CheckReport::new(check, result);
            listen(Event::CheckDone(&report));
            checks.push(report);
        }
        Judged { checks, under_way: busy, slow: slowest > SLOW }
    }
}
