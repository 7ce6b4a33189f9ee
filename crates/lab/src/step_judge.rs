//! Decides whether a step passes. Every front end feeds a [`StepJudge`] with rounds of observations, so all of them agree.
//!
//! A step passes in a round in which
//! - all of its checks pass,
//! - each has been passing for its whole `stable_for`, and
//! - for an exercise, the swarm has converged. Until then a check may be looking at tasks that are about to be replaced, or at a
//!   dead node that the managers still list as ready.
//!
//! A front end chooses only a [`WaitPolicy`]: how long to keep looking at a step that doesn't pass. A wait for
//! convergence ends early once the answer is known: see [`StepJudge::set_quiet_for`] and [`StepJudge::rule_out`].

use core::time::Duration;

use crate::{Check, CheckResult, Status, Step, StepKind};

/// A gap between two observations counts as at most this long towards the time that a check must keep passing
/// (`stable_for`). A longer gap proves little, because a crash-looping task may happen to be running both times.
const MAX_GAP: Duration = Duration::from_secs(1);
/// The maximum time to wait for the swarm to converge after an exercise's checks pass. Without this limit, an unrelated
/// task that keeps restarting could stop the exercise from ever passing.
const MAX_CONVERGENCE: Duration = Duration::from_secs(30);
/// How long logs, DNS and connections may lag behind the managers' state.
pub const PROPAGATION: Duration = Duration::from_secs(3);
/// On a busy machine, nodes are slow to report that a task has exited. The delay is assumed to be at most the API's
/// latency multiplied by this factor.
const LAG_FACTOR: u32 = 10;
/// The upper bound on the assumed delay before a task's exit is reported.
const MAX_LAG: Duration = Duration::from_secs(10);
/// How often a probe of a quiet lab must fail to count. One failure may be chance, as when another client's requests disturb a
/// round robin.
const MIN_PROBES: u32 = 3;
const REPEAT_INTERVAL: Duration = Duration::from_millis(40);

/// One observation of all of a step's checks.
#[derive(Debug, Clone)]
pub struct Round {
    /// When the round ended, relative to any fixed epoch. It must not decrease.
    pub at: Duration,
    /// One result for each check, in order.
    pub results: Vec<CheckResult>,
    /// A description of a change that is still in progress in the swarm and affects the step, if there is one.
    pub activity: Option<String>,
    /// How long the API requests that determined `activity` took. This indicates how busy the machine is.
    pub latency: Duration,
}

/// How long a front end keeps polling a step that doesn't pass. The policy never affects what counts as passing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitPolicy {
    /// Wait for the checks one after the other, giving each the timeout from its `eventually` rule.
    Timeouts,
    /// Wait as long as the swarm is converging.
    WhileConverging {
        /// The additional time to wait after the swarm has converged.
        grace: Duration,
        /// The maximum total wait.
        limit: Duration,
    },
    /// Wait indefinitely, for a live display of the learner's progress.
    Forever,
}

/// The state of a step after its checks have been observed once more.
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
    /// How long the check has been passing; `None` while it fails.
    passing: Option<Duration>,
    /// When the check started passing.
    since: Duration,
    /// Whether the check only started passing after the time allowed for the step had run out.
    late: bool,
    /// How much of the check's timeout is used up.
    waited: Duration,
    /// The IDs of the tasks that must keep running, as last seen.
    tasks: Vec<String>,
    /// In how many of the latest rounds the check has failed.
    failures: u32,
    /// Whether waiting can't make the check pass.
    is_ruled_out: bool,
}

impl History {
    fn record(&mut self, passes: bool, now: Duration, gap: Duration, has_expired: bool) {
        if self.passing.is_none() {
            self.since = now;
            self.late = has_expired;
        }

        self.passing = match self.passing {
            _ if !passes => None,
            None => Some(Duration::ZERO),
            Some(so_far) => Some(so_far + gap.min(MAX_GAP)),
        };
    }
}

/// Decides whether one step passes, from repeated observations of its checks.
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
    /// When all checks started passing together.
    all_since: Option<Duration>,
    lag: Duration,
    expired: bool,
    /// The factor by which timeouts are multiplied.
    stretch: u32,
    /// The factor by which elapsed time is currently divided.
    slowdown: u32,
    /// How much of the policy's `limit` is used up.
    waited: Duration,
    /// For how long nothing had happened in the lab before the first round.
    quiet_for: Duration,
    /// Whether one final failure ends the wait.
    wants_only_verdict: bool,
}

fn passes(result: &CheckResult) -> bool {
    matches!(result.status, Status::Pass | Status::Skip)
}

impl StepJudge {
    /// Creates a judge for the step's checks.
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
            stretch: 1,
            slowdown: 1,
            waited: Duration::ZERO,
            quiet_for: Duration::ZERO,
            wants_only_verdict: false,
        }
    }

    /// Counts the time for which nothing had happened in the lab before the first round towards the policy's `grace`.
    pub fn set_quiet_for(&mut self, time: Duration) {
        self.quiet_for = time;
    }

    /// Records whether waiting can't make the check at `index` pass, before the round is [observed](Self::observe). Such a
    /// check gets no `grace`. See [`has_wrong_spec`](crate::has_wrong_spec).
    pub fn rule_out(&mut self, index: usize, is_ruled_out: bool) {
        if let Some(history) = self.history.get_mut(index) {
            history.is_ruled_out = is_ruled_out;
        }
    }

    /// Lets a wait for convergence end as soon as one failure is final. By default, it goes on while another check's result
    /// may still change, because each may carry points.
    pub fn want_only_verdict(&mut self) {
        self.wants_only_verdict = true;
    }

    /// Returns whether the last round has shown that waiting can't make the step pass.
    pub fn is_ruled_out(&self) -> bool {
        self.history.iter().any(|history| history.is_ruled_out)
    }

    /// Multiplies the checks' timeouts and the policy's `limit` by `factor`, for a slow machine. The largest factor
    /// given so far applies. What counts as passing doesn't change.
    pub fn stretch(&mut self, factor: u32) {
        self.stretch = self.stretch.max(factor);
    }

    /// Sets how many times too slow the machine is now. From the previous round until the next call, elapsed time is divided
    /// by `factor` before it counts towards the checks' timeouts and the policy's `limit`. Unlike with
    /// [`stretch`](Self::stretch), a busy moment doesn't lengthen the rest of the wait.
    pub fn set_slowdown(&mut self, factor: u32) {
        self.slowdown = factor.max(1);
    }

    /// Returns the checks that each round must observe.
    pub fn checks(&self) -> &[Check] {
        &self.checks
    }

    /// Returns whether the caller must fill in [`Round::activity`] for a round with these results. The caller should
    /// otherwise skip that field, because it takes extra API requests.
    pub fn needs_activity(&self, results: &[CheckResult]) -> bool {
        match results.iter().all(passes) {
            true => self.is_exercise,
            false => self.policy != WaitPolicy::Timeouts,
        }
    }

    /// Returns the polling interval that the checks ask for.
    pub fn interval(&self) -> Duration {
        // In a lab that has settled, a probe is repeated only to rule out chance.
        if let WaitPolicy::WhileConverging { grace, .. } = self.policy
            && self.quiet_for >= grace
            && self.last_activity.is_none()
            && self.history.iter().any(|history| (1..MIN_PROBES).contains(&history.failures))
        {
            return REPEAT_INTERVAL;
        }

        let intervals = self.checks.iter().filter_map(|check| Some(check.eventually?.interval));
        intervals.min().unwrap_or(Duration::from_millis(250)).min(MAX_GAP)
    }

    /// Records the [tasks that must keep running](crate::Object::tasks_to_follow) for the check at `index`, before the
    /// round is [observed](Self::observe). If one has been replaced, the check's `stable_for` starts over: a crash loop
    /// without a restart delay can have a running task in every round.
    pub fn follow_tasks(&mut self, index: usize, tasks: Vec<String>) {
        let Some(history) = self.history.get_mut(index) else { return };
        if history.tasks.iter().any(|task| !tasks.contains(task)) {
            history.passing = None;
        }
        history.tasks = tasks;
    }

    /// Records a round and returns the step's new state.
    pub fn observe(&mut self, round: Round) -> Standing {
        let now = round.at;
        self.record(round);
        if (0..self.checks.len()).all(|index| self.has_lasted(index)) && self.has_converged(now) {
            return Standing::Passed;
        }

        // If a check started passing before the deadline, keep waiting until it completes its `stable_for` period. This
        // way, the result doesn't depend on the exact deadline.
        self.expired = self.is_wait_over(now);
        let all_pass = self.all_since.is_some();
        if all_pass && (!self.expired || self.unconfirmed().all(|history| !history.late)) {
            Standing::Confirming
        } else if !all_pass && (!self.expired || self.unconfirmed().any(|history| !history.late)) {
            Standing::Waiting
        } else {
            Standing::Failed
        }
    }

    /// Adds one round of results to the history of each check, and charges the time since the last round to the timeouts.
    fn record(&mut self, round: Round) {
        let now = round.at;
        let gap = now.saturating_sub(self.previous.unwrap_or(now));
        self.first.get_or_insert(now);
        self.previous = Some(now);

        // A slow round suggests that nodes report late too. The allowance for that never shrinks.
        self.lag = self.lag.max((round.latency * LAG_FACTOR).min(MAX_LAG));
        if round.activity.is_some() {
            self.last_activity = Some(now);
        }

        self.charge_timeouts(gap / self.slowdown);
        for (history, result) in self.history.iter_mut().zip(&round.results) {
            history.record(passes(result), now, gap, self.expired);
            history.failures = if result.status == Status::Fail { history.failures.saturating_add(1) } else { 0 };
        }
        self.results = round.results;

        let all_pass = self.history.iter().all(|history| history.passing.is_some());
        if all_pass {
            self.all_since.get_or_insert(now);
        } else {
            self.all_since = None;
        }
    }

    fn is_wait_over(&self, now: Duration) -> bool {
        match self.policy {
            WaitPolicy::Timeouts => self.next_to_wait_for().is_none(),
            WaitPolicy::WhileConverging { grace, limit } => {
                let quiet_since = self.last_activity.or(self.first).unwrap_or(now);
                self.waited >= limit.saturating_mul(self.stretch)
                    || now >= quiet_since + grace + self.lag
                    || self.is_failure_known(now, grace)
            }
            WaitPolicy::Forever => false,
        }
    }

    /// Returns whether the rest of the grace period can't change the result.
    fn is_failure_known(&self, now: Duration, grace: Duration) -> bool {
        let quiet_for = self.quiet_for + now.saturating_sub(self.first.unwrap_or(now));
        let has_settled = self.last_activity.is_none() && quiet_for >= grace + self.lag;
        let is_final = |(check, history): (&Check, &History)| {
            history.is_ruled_out || (has_settled && history.failures >= if check.reads_api() { 1 } else { MIN_PROBES })
        };

        let mut failing = self.checks.iter().zip(&self.history).filter(|(_, history)| history.passing.is_none());
        match self.wants_only_verdict {
            true => failing.any(is_final),
            false => self.all_since.is_none() && failing.all(is_final) && self.has_converged(now),
        }
    }

    /// Returns the checks that pass, but haven't done so for long enough.
    fn unconfirmed(&self) -> impl Iterator<Item = &History> {
        let indexes = (0..self.checks.len()).filter(|index| !self.has_lasted(*index));
        indexes.map(|index| &self.history[index]).filter(|history| history.passing.is_some())
    }

    /// Returns the results of the last round. A check that hasn't yet passed for its whole `stable_for` is reported as
    /// failed.
    pub fn results(&self) -> Vec<CheckResult> {
        let mut results = self.results.clone();
        for (index, result) in results.iter_mut().enumerate() {
            if result.status == Status::Pass && !self.has_lasted(index) {
                let stable_for = crate::show_duration(self.stable_for(index));
                result.status = Status::Fail;
                result.seen = match self.history[index].tasks.is_empty() {
                    true => format!("{}, but it hasn't stayed that way for {stable_for}", result.seen),
                    false => format!("tasks that keep running: the same ones haven't stayed up for {stable_for}"),
                };
            }
        }
        results
    }

    fn stable_for(&self, index: usize) -> Duration {
        self.checks[index].eventually.map_or(Duration::ZERO, |rule| rule.stable_for)
    }

    fn has_lasted(&self, index: usize) -> bool {
        let history = &self.history[index];
        let Some(observed) = history.passing else { return false };

        let stable_for = self.stable_for(index);
        let skipped = self.results.get(index).is_some_and(|result| result.status == Status::Skip);
        if skipped || stable_for.is_zero() {
            return true;
        }

        // The check must pass for an extra `lag`, in case nodes report task failures late. Measure that by the clock.
        // `passing` grows by at most `MAX_GAP` per round, so using it would take many more rounds on a slow machine.
        let elapsed = self.previous.unwrap_or_default().saturating_sub(history.since);
        observed >= stable_for && elapsed >= stable_for + self.lag
    }

    fn has_converged(&self, now: Duration) -> bool {
        let Some(last_activity) = self.last_activity.filter(|_| self.is_exercise) else { return true };

        // Wait a little longer after the swarm converges if the step has a check such as "no request has failed". Such
        // a check passes from the start, and a failed request may only show up after a delay.
        let lags = |check: &Check| check.always.is_some() && !check.reads_api();
        let quiet = if self.checks.iter().any(lags) { now >= last_activity + PROPAGATION } else { now > last_activity };
        quiet || self.all_since.is_some_and(|since| now >= since + MAX_CONVERGENCE)
    }

    /// Returns the first check that hasn't passed and hasn't used up its timeout.
    fn next_to_wait_for(&self) -> Option<usize> {
        let timeout =
            |index: usize| self.checks[index].eventually.map_or(Duration::ZERO, |rule| rule.timeout * self.stretch);
        (0..self.checks.len()).find(|index| !self.has_lasted(*index) && self.history[*index].waited < timeout(*index))
    }

    fn charge_timeouts(&mut self, time: Duration) {
        self.waited += time;
        if let Some(index) = self.next_to_wait_for() {
            self.history[index].waited += time;
        }
    }
}
