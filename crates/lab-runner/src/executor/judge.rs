//! Observes the cluster and passes the results to a [`StepJudge`], which decides whether a step passes. Callers only
//! choose how long to wait.

use std::time::{Duration, Instant};

use lab::report::CheckReport;
use lab::{Check, CheckResult, Round, Standing, Status, Step, StepJudge, StepKind, WaitPolicy};

use lab_cluster::speed;
use lab_cluster::stopwatch::Stopwatch;

use super::observe::Observer;
use super::{Event, Executor, Listener, Purpose, convergence, names};

/// The wait policy for checking a learner's work. A wrong answer is reported promptly once the swarm has converged.
/// Until then, the checks might still pass, so the wait continues up to `limit`.
pub const LEARNER_WAIT: WaitPolicy =
    WaitPolicy::WhileConverging { grace: lab::PROPAGATION, limit: Duration::from_secs(60) };

/// If API requests take longer than this, the machine counts as overloaded, and nodes may be missing heartbeats. An
/// idle machine responds in tens of milliseconds.
const OVERLOADED: Duration = Duration::from_secs(1);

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
        let asked_at = jiff::Timestamp::now();
        let mut judged = self.poll(step, policy, listen);

        // The learner may have just removed the cause of a crash loop, which shows only in the swarm's next attempt.
        let has_failed = judged.status() == Status::Fail && judged.in_progress.is_none();
        if has_failed && policy != WaitPolicy::Timeouts && self.await_retry(step, asked_at, listen) {
            judged = self.poll(step, policy, listen);
        }

        judged.checks.iter().for_each(|check| listen(Event::CheckDone(check)));
        judged
    }

    /// Waits until the swarm has tried each failing task again after `since`. Returns whether there was any to wait for.
    fn await_retry(&self, step: &Step, since: jiff::Timestamp, listen: &mut Listener<'_>) -> bool {
        let clock = Stopwatch::start();
        let mut has_waited = false;
        while clock.elapsed() < RETRY_TIMEOUT
            && let Some(activity) = convergence::pending_retry(self.cluster, step, since)
        {
            has_waited = true;
            listen(Event::Converging(&activity));
            std::thread::sleep(RETRY_INTERVAL);
        }
        has_waited
    }

    fn poll(&self, step: &Step, policy: WaitPolicy, listen: &mut Listener<'_>) -> Judged {
        let mut judge = StepJudge::new(step, policy);
        let mut slow = false;
        let mut stalled_since = Instant::now();
        let in_progress = loop {
            let began = Instant::now();
            let round = self.round(&mut judge, step);
            slow |= round.latency > OVERLOADED;
            let activity = round.activity.clone();
            let is_passing = round.results.iter().all(|result| matches!(result.status, Status::Pass | Status::Skip));
            if !is_passing {
                // A slow machine gets more time before the step fails.
                judge.set_slowdown(speed::stretch());
            }

            match judge.observe(round) {
                Standing::Passed => break None,
                Standing::Failed => break activity,
                // An exercise that fails on a converged swarm has stalled, and the grader polls it less and less often.
                Standing::Waiting if step.kind == StepKind::Exercise && activity.is_none() => {}
                Standing::Confirming | Standing::Waiting => stalled_since = Instant::now(),
            }

            report_wait(step, &judge.results(), activity.as_deref(), listen);

            // Sleep and poll again, because there is no event to wait for.
            let interval = self.poll_interval(&judge, stalled_since);
            std::thread::sleep(speed::pause(interval, began.elapsed()));
        };

        let mut results = judge.results();
        self.excuse_slow_machine(step, &mut results);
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
            && speed::slowdown() > speed::MAX_STRETCH
            && let Some(activity) = convergence::in_progress(self.cluster, step)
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
        let start = Step { kind: StepKind::Demo, checks: step.given.clone(), ..step.clone() };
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
        let clock = Stopwatch::start();
        let round = self.observe_round(judge, step);
        if clock.stall().is_some() { self.observe_round(judge, step) } else { round }
    }

    fn observe_round(&self, judge: &mut StepJudge, step: &Step) -> Round {
        let timed_activity = || {
            let started = Instant::now();
            (convergence::in_progress(self.cluster, step), started.elapsed())
        };

        // For an exercise, find out first whether the swarm is still converging, and only then run the checks. Their
        // results only count if the swarm had already converged when they ran.
        let activity_before_checks = (step.kind == StepKind::Exercise).then(timed_activity);

        let observer = Observer::new(self.cluster);
        let results: Vec<CheckResult> =
            judge.checks().iter().map(|check| self.observe_with(&observer, check)).collect();
        for index in 0..results.len() {
            if let Some(tasks) = observer.followed_tasks(&judge.checks()[index]) {
                judge.follow_tasks(index, tasks);
            }
        }

        let (activity, latency) = match activity_before_checks {
            Some(measured) => measured,
            None if judge.needs_activity(&results) => timed_activity(),
            None => (None, Duration::ZERO),
        };
        Round { at: self.began.elapsed(), results, activity, latency }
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
