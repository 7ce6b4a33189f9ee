//! Reads what a slot's earlier tasks say about its current one. This module does no I/O.

use std::ops::Range;
use std::time::Duration;

use jiff::Timestamp;
use lab_cluster::inspect::objects::Task;

/// The number of exited tasks in one slot that counts as a crash loop.
const CRASH_LOOP_FAILURES: usize = 2;

/// The error messages that swarmlab and Docker report for a task whose container disappeared because its node lost
/// power or lost its disk. The replacement task is likely to succeed.
const NODE_LOSS_ERRORS: [&str; 3] = ["No such container", "shim was killed", "non-zero exit (255)"];

/// A task that exits after a longer life than this says nothing about its successor. A verdict can't wait forever.
const SHORT_LIFE: Duration = Duration::from_secs(30);
/// Docker's default.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Returns how long an earlier task in this one's slot lived, if this one hasn't clearly outlasted it yet.
///
/// A task keeps its timestamps through a stop or in a saved state, but its process starts over at some time during `boot`. In
/// doubt, the earlier task started early and this one late.
pub(super) fn unproven(all: &[Task], task: &Task, boot: Range<Timestamp>, now: Timestamp) -> Option<Duration> {
    let uptime = now.duration_since(task.status.since()?.max(boot.end)).unsigned_abs();
    life_to_outlast(all, task, boot.start).filter(|life| uptime < probation(*life))
}

/// Returns how long a task has to run after one with this short life. No two crashes take exactly as long.
pub(super) fn probation(life: Duration) -> Duration {
    life + life / 4 + Duration::from_secs(1)
}

/// Returns the longest short life among the tasks with this one's slot and spec that have exited by themselves.
///
/// Any single life may mislead: a stop of the lab or a `docker kill` cuts it short, and an earlier stop makes it look long. A life
/// that spans the time when the cluster `booted` counts from then.
pub(super) fn life_to_outlast(all: &[Task], task: &Task, booted: Timestamp) -> Option<Duration> {
    let failures = failures_like(all, task);
    // A replacement is created at once, but started only after the restart delay.
    let delay = match failures.clone().count() {
        0 | 1 => Duration::ZERO,
        _ => task.spec.restart_policy.delay.map_or(RESTART_DELAY, |nanos| Duration::from_nanos(nanos.unsigned_abs())),
    };

    let life = |failed: &Task| {
        let created: Timestamp = failed.created_at.parse().ok()?;
        let started = created.checked_add(delay).ok()?;
        let exited = failed.status.since()?;
        let started = if (started..exited).contains(&booted) { booted } else { started };
        Some(exited.duration_since(started).try_into().unwrap_or_default())
    };
    failures
        .filter(|failed| failed.status.state != "rejected")
        .filter_map(life)
        .filter(|life| *life <= SHORT_LIFE)
        .max()
}

/// Returns whether this task's slot is in a crash loop, in which case a replacement task is expected to fail too.
pub(super) fn is_crash_looping(all: &[Task], task: &Task) -> bool {
    failures_like(all, task).count() >= CRASH_LOOP_FAILURES
}

/// Returns the failed tasks with this task's slot and spec. An update may have fixed the cause of other failures.
pub(super) fn failures_like<'t>(all: &'t [Task], task: &'t Task) -> impl Iterator<Item = &'t Task> + Clone {
    // A global service has one task per node and no slots.
    let identity =
        |task: &'t Task| (&task.service, task.slot, (task.slot == 0).then_some(&task.node), task.spec_digest);
    let has_exited = |task: &Task| matches!(&*task.status.state, "failed" | "rejected" | "complete");
    let was_lost = |task: &Task| NODE_LOSS_ERRORS.iter().any(|error| task.status.err.contains(error));
    all.iter().filter(move |other| has_exited(other) && !was_lost(other) && identity(other) == identity(task))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use lab_cluster::inspect::query::TASKS;
    use serde_json::json;

    use super::*;

    #[test]
    fn tasks_lost_with_their_node_are_not_a_crash_loop() {
        let is_crash_loop = |errors: [&str; 2]| {
            let failed = |error| json!({ "Slot": 1, "Status": { "State": "failed", "Err": error } });
            let tasks = TASKS.parse(&errors.map(failed).into()).unwrap();
            is_crash_looping(&tasks, &tasks[0])
        };
        assert!(is_crash_loop(["task: non-zero exit (1)", "task: non-zero exit (137)"]));
        assert!(!is_crash_loop(["task: non-zero exit (1)", "No such container: 7765cf51"]));
        assert!(!is_crash_loop(["task: non-zero exit (137): the container's shim was killed"; 2]));
    }

    /// Calls [`unproven`] for a task that has run since second 100, after tasks with these states and times of creation and exit.
    /// The boot takes two seconds.
    fn short_life(booted: i64, now: i64, history: &[(&str, i64, i64)]) -> Option<u64> {
        let at = |second: i64| Timestamp::from_second(second).unwrap();
        let task = |state: &str, created, changed| json!({ "Slot": 1, "CreatedAt": at(created).to_string(), "Status": { "State": state, "Timestamp": at(changed).to_string() } });

        let mut tasks = vec![task("running", 95, 100)];
        tasks.extend(history.iter().map(|&(state, created, ended)| task(state, created, ended)));
        let tasks = TASKS.parse(&tasks.into()).unwrap();
        unproven(&tasks, &tasks[0], at(booted)..at(booted + 2), at(now)).map(|life| life.as_secs())
    }

    #[test]
    fn time_in_a_stopped_lab_is_no_part_of_a_life() {
        assert_eq!(short_life(90, 100, &[("complete", 0, 95)]), Some(5));
        assert_eq!(short_life(90, 100, &[("complete", -9, 0), ("complete", 0, 95)]), Some(5));
        assert_eq!(short_life(50, 100, &[("complete", 0, 95)]), None);

        assert_eq!(short_life(900, 909, &[("complete", 90, 95)]), Some(5));
        assert_eq!(short_life(900, 910, &[("complete", 90, 95)]), None);
        assert_eq!(
            short_life(900, 903, &[("complete", 0, 95)]),
            None,
            "a life before the stop stays as long as it was"
        );
    }

    #[test]
    fn one_odd_life_doesnt_hide_a_crash_loop() {
        let after = |booted, last| short_life(booted, 106, &[("complete", 40, 51), ("complete", 51, 62), last]);

        assert_eq!(after(99, ("failed", 62, 99)), Some(6), "an earlier stop stretched it");
        assert_eq!(after(98, ("complete", 62, 99)), Some(6), "its exit was reported after the boot");
        assert_eq!(after(0, ("failed", 89, 95)), Some(6), "someone killed it");
    }

    #[test]
    fn a_task_is_unproven_until_it_has_outlasted_a_short_lived_predecessor() {
        let life_at = |now, history: &[(&str, i64, i64)]| short_life(0, now, history);

        let every_six_seconds = [("failed", 78, 84), ("complete", 84, 95)];
        assert_eq!(life_at(106, &every_six_seconds), Some(6));
        assert_eq!(life_at(109, &every_six_seconds), None);
        assert_eq!(life_at(100, &[]), None);
        assert_eq!(life_at(100, &[("failed", 0, 95)]), None, "one exit after a long life is no crash loop");
        assert_eq!(life_at(100, &[("rejected", 90, 95)]), None, "it never ran");
        assert_eq!(life_at(100, &[("shutdown", 90, 95)]), None, "the swarm stopped it");
    }

    #[test]
    fn any_change_of_the_spec_ends_a_crash_loop() {
        let task = |user, state| json!({ "Slot": 1, "Spec": { "ContainerSpec": { "User": user } }, "Status": { "State": state } });
        let tasks = json!([task("ada", "failed"), task("ada", "failed"), task("ada", "ready"), task("root", "ready")]);
        let tasks = TASKS.parse(&tasks).unwrap();

        assert!(is_crash_looping(&tasks, &tasks[2]));
        assert!(!is_crash_looping(&tasks, &tasks[3]));
    }
}
