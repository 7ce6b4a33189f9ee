//! Judges the cluster that a student has worked in, as an exam does instead of replaying their commands.

use std::time::Duration;

use classroom::assignment::Exercise;
use classroom::grade::Replay;
use lab::Status;

use crate::executor::{Executor, Haste, too_slow};
use crate::replay::{step_with_all_checks, wait_policy};
use lab_cluster::engine::{Cluster, Engine};
use lab_cluster::stopwatch::Stopwatch;

/// How often a cluster is judged while its failure may be the machine's fault.
const ATTEMPTS: u32 = 4;
/// The pause before another attempt, in which the other students' verdicts may end.
const PAUSE: Duration = Duration::from_secs(5);

/// Applies all of an exercise's checks, including the hidden ones. The result has no commands. If the machine was too busy to tell,
/// it has a `trouble`, which leaves the mark to the teacher.
pub fn judge(engine: &dyn Engine, cluster: &dyn Cluster, exercise: &Exercise) -> Replay {
    let step = step_with_all_checks(exercise);
    let lacks = |feature: &str| engine.lacks(feature);
    let mut verdict = Replay { exercise: exercise.id.clone(), commands: Vec::new(), checks: Vec::new(), trouble: None };

    for attempt in 0..ATTEMPTS {
        if attempt > 0 {
            std::thread::sleep(PAUSE);
        }
        let clock = Stopwatch::start();
        let executor = Executor::for_grading(cluster, &lacks);
        let judged = executor.judge_with(&step, wait_policy(&step), Haste::AllResults, &mut |_| {});
        let passes = judged.status() == Status::Pass;
        let has_error = judged.checks.iter().any(|check| check.status == Status::Error);

        let slowness = judged.slow.then(|| "the cluster answered too slowly to be judged".to_owned());
        let trouble = clock.stall().map(|stall| stall.to_string()).or_else(too_slow).or(slowness);
        verdict.trouble = trouble.filter(|_| !passes);
        verdict.checks = judged.checks;
        if verdict.trouble.is_none() && !has_error {
            break;
        }
    }

    // A check that couldn't run in any attempt, on a machine that kept up, was broken by the student.
    for check in verdict.checks.iter_mut().filter(|check| check.status == Status::Error) {
        check.status = Status::Fail;
    }
    verdict
}
