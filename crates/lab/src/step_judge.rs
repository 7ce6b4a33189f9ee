//! Decides whether a step passes. Every front end feeds a [`StepJudge`] with rounds of observations, so all of them agree.
//!
//! A step passes in a round in which
//! - all of its checks pass,
//! - each has been passing for its whole `stable_for`, and
//! - for an exercise, the swarm has converged. Until then a check may be looking at tasks that are about to be replaced, or at a
//!   dead node that the managers still list as ready.
//!
//! A front end chooses only a [`WaitPolicy`]: how long to keep looking at a step that doesn't pass.

use core::time::Duration;

use crate::{Check, CheckKind, CheckResult, Status, Step, StepKind};

/// The most that the time between two rounds counts towards `stable_for`. A crash loop may be running in both of two rounds that
/// are far apart.
const MAX_GAP: Duration = Duration::from_secs(1);
/// A swarm that never converges delays a pass by this much, so that an unrelated restart loop can't block an exercise.
const MAX_CONVERGENCE: Duration = Duration::from_secs(30);
/// How long logs, DNS and connections may lag behind the managers' state.
pub const PROPAGATION: Duration = Duration::from_secs(3);
/// On a loaded machine a task's exit is reported late. It's assumed to take up to this many times the API's latency.
const LAG_FACTOR: u32 = 10;
/// The most that is allowed for that.
const MAX_LAG: Duration = Duration::from_secs(10);

/// One look at all checks of a step.
#[derive(Debug, Clone)]
pub struct Round {
    /// When it ended, from any fixed start. It must not go backwards.
    pub at: Duration,
    /// One result for each check, in order.
    pub results: Vec<CheckResult>,
    /// What the swarm is still working on that concerns the step.
    pub activity: Option<String>,
    /// How long the managers took to report that; a measure of the machine's load.
    pub latency: Duration,
}

/// How long a front end keeps looking at a step that doesn't pass. It never decides what passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitPolicy {
    /// Each check gets the timeout of its `eventually`, one after the other.
    Timeouts,
    /// As long as the swarm is converging.
    WhileConverging {
        /// How much longer after that.
        grace: Duration,
        /// The longest wait in all.
        limit: Duration,
    },
    /// Without an end, for a display that follows the learner.
    Forever,
}

/// Where a step stands after a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The step passes.
    Passed,
    /// All checks pass right now, but not yet for long enough, or the swarm hasn't converged.
    Confirming,
    /// A check fails, and the wait isn't over.
    Waiting,
    /// A check fails, and the wait is over.
    Failed,
}

/// The history of one check.
#[derive(Debug, Clone, Default)]
struct History {
    /// How long it has been passing; `None` while it fails.
    passing: Option<Duration>,
    /// When it started passing.
    since: Duration,
    /// Whether the wait was already over when it started passing.
    late: bool,
    /// How much of its timeout is used up.
    waited: Duration,
}

/// Follows one step from its first round to its verdict.
#[derive(Debug, Clone)]
pub struct StepJudge {
    checks: Vec<Check>,
    is_exercise: bool,
    policy: WaitPolicy,
    history: Vec<History>,
    results: Vec<CheckResult>,
    first: Option<Duration>,
    previous: Option<Duration>,
    last_activity: Option<Duration>,
    /// Since when all checks have been passing.
    all_since: Option<Duration>,
    lag: Duration,
    expired: bool,
}

fn passes(result: &CheckResult) -> bool {
    matches!(result.status, Status::Pass | Status::Skip)
}

impl StepJudge {
    /// A judge of the step's checks.
    pub fn new(step: &Step, policy: WaitPolicy) -> Self {
        Self {
            checks: step.checks.clone(),
            is_exercise: step.kind == StepKind::Exercise,
            policy,
            history: vec![History::default(); step.checks.len()],
            results: Vec::new(),
            first: None,
            previous: None,
            last_activity: None,
            all_since: None,
            lag: Duration::ZERO,
            expired: false,
        }
    }

    /// The checks that each round must observe.
    pub fn checks(&self) -> &[Check] {
        &self.checks
    }

    /// Whether a round with these results needs its `activity`, which costs requests to find out.
    pub fn needs_activity(&self, results: &[CheckResult]) -> bool {
        match results.iter().all(passes) {
            true => self.is_exercise,
            false => self.policy != WaitPolicy::Timeouts,
        }
    }

    /// The pause between two rounds that the checks ask for.
    pub fn interval(&self) -> Duration {
        let intervals = self.checks.iter().filter_map(|check| Some(check.eventually?.interval));
        intervals.min().unwrap_or(Duration::from_millis(250)).min(MAX_GAP)
    }

    /// Takes in a round.
    pub fn observe(&mut self, round: Round) -> Standing {
        let now = round.at;
        let first = *self.first.get_or_insert(now);
        let gap = now.saturating_sub(self.previous.replace(now).unwrap_or(now));
        self.lag = self.lag.max((round.latency * LAG_FACTOR).min(MAX_LAG));
        if round.activity.is_some() {
            self.last_activity = Some(now);
        }
        self.charge_timeout(gap);
        for (history, result) in self.history.iter_mut().zip(&round.results) {
            if history.passing.is_none() {
                (history.since, history.late) = (now, self.expired);
            }
            history.passing = passes(result).then(|| history.passing.map_or(Duration::ZERO, |t| t + gap.min(MAX_GAP)));
        }
        self.results = round.results;
        let all_pass = self.history.iter().all(|history| history.passing.is_some());
        self.all_since = all_pass.then(|| self.all_since.unwrap_or(now));
        let all = 0..self.checks.len();
        if all.clone().all(|at| self.has_lasted(at)) && self.has_converged(now) {
            return Standing::Passed;
        }
        self.expired = match self.policy {
            WaitPolicy::Timeouts => self.next_to_wait_for().is_none(),
            WaitPolicy::WhileConverging { grace, limit } => {
                now >= first + limit || now >= self.last_activity.unwrap_or(first) + grace + self.lag
            }
            WaitPolicy::Forever => false,
        };
        // A check that started passing in time may finish its `stable_for`, so the result doesn't depend on when the wait ends.
        let mut unconfirmed = all.filter(|at| self.history[*at].passing.is_some() && !self.has_lasted(*at));
        match all_pass {
            true if !self.expired || unconfirmed.clone().all(|at| !self.history[at].late) => Standing::Confirming,
            false if !self.expired || unconfirmed.any(|at| !self.history[at].late) => Standing::Waiting,
            _ => Standing::Failed,
        }
    }

    /// The results of the last round. A check that hasn't lasted its `stable_for` yet has not passed.
    pub fn results(&self) -> Vec<CheckResult> {
        let result = |(at, result): (usize, &CheckResult)| match result.status {
            Status::Pass if !self.has_lasted(at) => {
                let stable_for = crate::show_duration(self.stable_for(at));
                let seen = format!("{}, but it hasn't stayed that way for {stable_for}", result.seen);
                CheckResult { status: Status::Fail, seen, ..result.clone() }
            }
            _ => result.clone(),
        };
        self.results.iter().enumerate().map(result).collect()
    }

    fn stable_for(&self, at: usize) -> Duration {
        self.checks[at].eventually.map_or(Duration::ZERO, |rule| rule.stable_for)
    }

    fn has_lasted(&self, at: usize) -> bool {
        let skipped = self.results.get(at).is_some_and(|result| result.status == Status::Skip);
        let (History { passing, since, .. }, stable_for) = (&self.history[at], self.stable_for(at));
        // The lag only has to go by. Counting it in observed time would take a slow machine many more rounds.
        let elapsed = self.previous.unwrap_or_default().saturating_sub(*since);
        let lasted = |observed| observed >= stable_for && elapsed >= stable_for + self.lag;
        passing.is_some_and(|observed| skipped || stable_for.is_zero() || lasted(observed))
    }

    fn has_converged(&self, now: Duration) -> bool {
        let Some(last_activity) = self.last_activity.filter(|_| self.is_exercise) else { return true };
        // A check such as "no request has failed" passes from the start, and its evidence arrives after the managers are done.
        let lags = |check: &Check| check.always.is_some() && !matches!(check.kind, CheckKind::Api { .. });
        let quiet = if self.checks.iter().any(lags) { now >= last_activity + PROPAGATION } else { now > last_activity };
        quiet || self.all_since.is_some_and(|since| now >= since + MAX_CONVERGENCE)
    }

    /// The first check that hasn't passed and still has time.
    fn next_to_wait_for(&self) -> Option<usize> {
        let timeout = |at: usize| self.checks[at].eventually.map_or(Duration::ZERO, |rule| rule.timeout);
        (0..self.checks.len()).find(|at| !self.has_lasted(*at) && self.history[*at].waited < timeout(*at))
    }

    fn charge_timeout(&mut self, time: Duration) {
        if let Some(at) = self.next_to_wait_for() {
            self.history[at].waited += time;
        }
    }
}
