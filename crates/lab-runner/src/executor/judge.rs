//! Observes the cluster and passes the results to a [`StepJudge`], which decides whether a step passes. Callers only
//! choose how long to wait.

use std::time::{Duration, Instant};

use lab::report::CheckReport;
use lab::{Check, CheckResult, Eventually, Round, Standing, Status, Step, StepJudge, StepKind, WaitPolicy};

use lab_cluster::speed;
use lab_cluster::stopwatch::Stopwatch;

use super::observe::Observer;
use super::{Event, Executor, Listener, Purpose, convergence, names, outlook};

/// The wait policy for checking a learner's work. A wrong answer is reported promptly once the swarm has converged.
/// Until then, the checks might still pass, so the wait continues up to `limit`.
pub const LEARNER_WAIT: WaitPolicy =
    WaitPolicy::WhileConverging { grace: lab::PROPAGATION, limit: Duration::from_secs(60) };

/// The wait for a condition of a starting state that has none of its own. The previous step may pass before its tasks run.
const GIVEN_WAIT: Eventually =
    Eventually { timeout: Duration::from_secs(20), interval: Duration::from_millis(250), stable_for: Duration::ZERO };

/// If API requests take longer than this, the machine counts as overloaded, and nodes may be missing heartbeats. An
/// idle machine responds in tens of milliseconds.
const OVERLOADED: Duration = Duration::from_secs(1);

/// What a learner is told of the swarm's activity, if naming a task or a node could give the exercise away.
const SECRET_ACTIVITY: &str = "tasks or nodes are changing";

/// How long a verdict waits for the swarm's next attempt at a task. Docker's default restart delay is 5 s.
const RETRY_TIMEOUT: Duration = Duration::from_secs(12);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The longest that the grader sleeps between two looks at an answer.
const MAX_GRADING_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the grader's polling interval, which is longer than the `usual` one because many clusters share the CPUs. It grows while
/// an exercise fails on a swarm that has converged: that answer is almost certainly wrong, and only has to sit out its grace period.
fn grading_interval(usual: Duration, stalled_for: Duration) -> Duration {
    (usual * 2).max(stalled_for / 2).min(MAX_GRADING_INTERVAL)
}

/// Returns an explanation if this machine is slower than stretched waits can make up for.
pub fn too_slow() -> Option<String> {
    let slowdown = speed::lasting_slowdown();
    (slowdown > speed::MAX_STRETCH).then(|| {
        format!(
            "this machine is currently {slowdown} times slower than labs need. Close other programs, or use a faster machine"
        )
    })
}

/// Which certainty lets a wait for convergence end before its grace period is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Haste {
    /// None does.
    None,
    /// No check's result can change any more.
    AllResults,
    /// One check can't pass any more.
    Verdict,
}

/// The verdict on a step.
#[derive(Debug, Clone)]
pub struct Judged {
    /// The results of its checks, in order.
    pub checks: Vec<CheckReport>,
    /// For a failed step, a description of any change that the swarm was still making at the last observation.
    pub in_progress: Option<String>,
    /// Whether the cluster responded so slowly that a failure may be the machine's fault.
    pub slow: bool,
}

impl Judged {
    /// Returns the step's status. A step without checks passes.
    pub fn status(&self) -> Status {
        if self.checks.is_empty() { Status::Pass } else { Status::of_all(self.checks.iter().map(|c| c.status)) }
    }

    /// Returns the first check that neither passed nor was skipped.
    pub fn failure(&self) -> Option<&CheckReport> {
        self.checks.iter().find(|check| !matches!(check.status, Status::Pass | Status::Skip))
    }
}

impl Executor<'_> {
    /// Observes a step until it passes or the wait is over.
    pub fn judge(&self, step: &Step, policy: WaitPolicy, listen: &mut Listener<'_>) -> Judged {
        self.judge_with(step, policy, Haste::None, listen)
    }

    /// Like [`judge`](Self::judge), but answers as soon as the answer is known.
    pub fn judge_with(&self, step: &Step, policy: WaitPolicy, haste: Haste, listen: &mut Listener<'_>) -> Judged {
        let haste = if policy == WaitPolicy::Timeouts { Haste::None } else { haste };
        let asked_at = jiff::Timestamp::now();
        // The grader has just run the answer, so it needn't ask.
        let may_be_quiet = haste != Haste::None && !self.is_grading();
        let changed_at =
            may_be_quiet.then(|| outlook::last_change(self.cluster, asked_at)).flatten().unwrap_or(asked_at);

        let mut judge = StepJudge::new(step, policy);
        judge.set_quiet_for(asked_at.duration_since(changed_at).unsigned_abs());
        let mut judged = self.poll(&mut judge, step, haste, listen);

        let is_decided = haste == Haste::Verdict && judge.is_ruled_out();
        let has_failed = judged.status() == Status::Fail && judged.in_progress.is_none();
        let in_effect_at = asked_at.min(changed_at + lab::PROPAGATION);
        if is_decided {
            judged.in_progress = None;
        } else if has_failed && policy != WaitPolicy::Timeouts && self.await_retry(step, in_effect_at, listen) {
            // The learner may have just removed the cause of a crash loop, which shows only in the swarm's next attempt.
            judged = self.poll(&mut StepJudge::new(step, policy), step, haste, listen);
        }

        judged.checks.iter().for_each(|check| listen(Event::CheckDone(check)));
        judged
    }

    /// Waits until the swarm has tried each failing task again after `since`, and the new task has failed too or has outlasted
    /// the old one. Returns whether there was any to wait for.
    fn await_retry(&self, step: &Step, since: jiff::Timestamp, listen: &mut Listener<'_>) -> bool {
        let clock = Stopwatch::start();
        let mut has_waited = false;
        while let Some(retry) = convergence::pending_retry(self.cluster, step, since)
            && clock.elapsed() < RETRY_TIMEOUT + retry.probation
        {
            has_waited = true;
            listen(Event::Converging(if step.has_secret_start() { SECRET_ACTIVITY } else { &retry.activity }));
            std::thread::sleep(RETRY_INTERVAL);
        }
        has_waited
    }

    fn poll(&self, judge: &mut StepJudge, step: &Step, haste: Haste, listen: &mut Listener<'_>) -> Judged {
        if haste == Haste::Verdict {
            judge.want_only_verdict();
        }

        let mut slow = false;
        let mut stalled_since = Instant::now();
        let in_progress = loop {
            let began = Instant::now();
            let round = self.round_with(judge, step, haste, listen);
            slow |= round.latency > OVERLOADED;
            let activity = round.activity.clone();
            let is_passing = round.results.iter().all(|result| matches!(result.status, Status::Pass | Status::Skip));

            match judge.observe(round) {
                Standing::Passed => break None,
                Standing::Failed => break activity,
                // An exercise that fails on a converged swarm has stalled, and the grader polls it less and less often.
                Standing::Waiting if step.kind == StepKind::Exercise && activity.is_none() => {}
                Standing::Confirming | Standing::Waiting => stalled_since = Instant::now(),
            }

            if !is_passing {
                // A slow machine gets more time before the step fails.
                judge.set_slowdown(speed::stretch());
            }
            report_wait(step, &judge.results(), activity.as_deref(), listen);

            // Sleep and poll again, because there is no event to wait for.
            let interval = self.poll_interval(judge, stalled_since);
            std::thread::sleep(speed::pause(interval, began.elapsed()));
        };

        let mut results = judge.results();
        if !judge.is_ruled_out() {
            self.excuse_slow_machine(step, &mut results);
        }
        Judged { checks: self.reports(&step.checks, results), in_progress, slow }
    }

    fn poll_interval(&self, judge: &StepJudge, stalled_since: Instant) -> Duration {
        if self.is_grading() { grading_interval(judge.interval(), stalled_since.elapsed()) } else { judge.interval() }
    }

    /// Turns failures into errors if the machine is too slow and the swarm is still working on the step, because they
    /// then prove nothing. The grader decides that for itself: there, the student's commands may be the cause.
    pub(super) fn excuse_slow_machine(&self, step: &Step, results: &mut [CheckResult]) {
        let failed = |result: &CheckResult| result.status == Status::Fail;
        if !self.is_grading()
            && results.iter().any(failed)
            && let Some(activity) = convergence::in_progress(self.cluster, step)
            && speed::slowdown() > speed::MAX_STRETCH
            && let Some(note) = too_slow()
        {
            for result in results.iter_mut().filter(|result| failed(result)) {
                result.status = Status::Error;
                result.seen = format!("{}, and {activity}; {note}", result.seen);
            }
        }
    }

    /// Waits for an exercise's starting state, and returns the first condition that is still unmet.
    pub fn await_given(&self, step: &Step, policy: WaitPolicy) -> Option<CheckReport> {
        let mut start = Step { kind: StepKind::Demo, checks: step.given.clone(), ..step.clone() };
        for check in &mut start.checks {
            check.eventually.get_or_insert(GIVEN_WAIT);
        }
        self.judge(&start, policy, &mut |_| {}).failure().cloned()
    }

    /// Returns whether a step passes right now, without waiting for a failing check to recover.
    pub fn passes_now(&self, step: &Step) -> bool {
        let mut judge = StepJudge::new(step, WaitPolicy::Timeouts);
        loop {
            let began = Instant::now();
            let round = self.round(&mut judge, step);
            match judge.observe(round) {
                Standing::Passed => return true,
                Standing::Confirming => std::thread::sleep(speed::pause(judge.interval(), began.elapsed())),
                Standing::Waiting | Standing::Failed => return false,
            }
        }
    }

    /// Observes all of a judge's checks once. That is repeated after a stall, in which requests time out.
    pub fn round(&self, judge: &mut StepJudge, step: &Step) -> Round {
        self.round_with(judge, step, Haste::None, &mut |_| {})
    }

    fn round_with(&self, judge: &mut StepJudge, step: &Step, haste: Haste, listen: &mut Listener<'_>) -> Round {
        let clock = Stopwatch::start();
        let round = self.observe_round(judge, step, haste, listen);
        if clock.stall().is_some() { self.observe_round(judge, step, haste, listen) } else { round }
    }

    fn observe_round(&self, judge: &mut StepJudge, step: &Step, haste: Haste, listen: &mut Listener<'_>) -> Round {
        let observer = Observer::new(self.cluster);
        let mut activity = None;
        let mut latency = Duration::ZERO;
        let mut survey = || {
            let survey = convergence::survey(self.cluster, step);
            activity = survey.activity;
            latency = survey.latency;
            survey.swarm
        };

        // For an exercise, find out first whether the swarm is still converging, and only then run the checks. Their
        // results only count if the swarm had already converged when they ran.
        let is_exercise = step.kind == StepKind::Exercise;
        let mut specs_are_final = false;
        if is_exercise && let Some(view) = survey() {
            specs_are_final = haste != Haste::None && !outlook::specs_may_change(&view.services);
            observer.adopt(view);
        }

        let mut results = Vec::new();
        let mut is_blocked = false;
        for index in 0..judge.checks().len() {
            let check = &judge.checks()[index];
            if is_blocked {
                results.push(CheckResult::untried(check));
                judge.rule_out(index, false);
                listen(Event::Observed(index, Status::Skip));
                continue;
            }

            let (result, failure) = self.observe_with(&observer, check);
            is_blocked = blocks_later_checks(check, &result);
            let is_ruled_out = specs_are_final && failure.is_some_and(|seen| lab::has_wrong_spec(check, &seen));
            if let Some(tasks) = observer.followed_tasks(check) {
                judge.follow_tasks(index, tasks);
            }
            judge.rule_out(index, is_ruled_out);
            listen(Event::Observed(index, result.status));
            results.push(result);
        }

        if !is_exercise && judge.needs_activity(&results) {
            survey();
        }
        if self.purpose == Purpose::Learning && step.has_secret_start() {
            activity = activity.map(|_| SECRET_ACTIVITY.to_owned());
        }
        Round { at: self.began.elapsed(), results, activity, latency }
    }

    /// Observes checks once, without judging their step.
    pub fn observe_all(&self, checks: &[Check]) -> Vec<CheckResult> {
        let mut is_blocked = false;
        let observe = |check: &Check| {
            let result = if is_blocked { CheckResult::untried(check) } else { self.observe_once(check) };
            is_blocked |= blocks_later_checks(check, &result);
            result
        };
        checks.iter().map(observe).collect()
    }

    /// Builds reports from these results. In failed checks, ids are replaced with names.
    pub fn reports(&self, checks: &[Check], results: Vec<CheckResult>) -> Vec<CheckReport> {
        let known = std::cell::OnceCell::new();
        let mut reports = Vec::new();
        for (check, mut result) in checks.iter().zip(results) {
            if result.status != Status::Pass {
                names::substitute(&mut result, &|| known.get_or_init(|| names::Names::of(self.cluster)));
            }
            if self.purpose == Purpose::Learning {
                result = result.concealed(check);
            }
            reports.push(CheckReport::new(check, result));
        }
        reports
    }
}

fn blocks_later_checks(check: &Check, result: &CheckResult) -> bool {
    check.is_discreet() && !matches!(result.status, Status::Pass | Status::Skip)
}

/// Reports what a step is waiting for: the swarm's `activity`, or else the first check that doesn't pass.
fn report_wait(step: &Step, results: &[CheckResult], activity: Option<&str>, listen: &mut Listener<'_>) {
    let pending = step.checks.iter().zip(results).find(|(_, result)| result.status != Status::Pass);
    listen(match activity {
        Some(activity) => Event::Converging(activity),
        None => Event::Check(pending.map_or("", |(check, _)| &check.words)),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grader_looks_less_often_at_an_answer_that_has_stalled() {
        let after = |seconds| grading_interval(Duration::from_millis(250), Duration::from_secs(seconds)).as_millis();
        assert_eq!([0, 1, 2, 4, 60].map(after), [500, 500, 1000, 2000, 2000]);
    }
}
