//! Reads what a slot's earlier tasks say about its current one. This module does no I/O.

use lab_cluster::inspect::objects::Task;

/// The number of exited tasks in one slot that counts as a crash loop.
const CRASH_LOOP_FAILURES: usize = 2;

/// The error messages that swarmlab and Docker report for a task whose container disappeared because its node lost
/// power or lost its disk. The replacement task is likely to succeed.
const NODE_LOSS_ERRORS: [&str; 3] = ["No such container", "shim was killed", "non-zero exit (255)"];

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

    #[test]
    fn any_change_of_the_spec_ends_a_crash_loop() {
        let task = |user, state| json!({ "Slot": 1, "Spec": { "ContainerSpec": { "User": user } }, "Status": { "State": state } });
        let tasks = json!([task("ada", "failed"), task("ada", "failed"), task("ada", "ready"), task("root", "ready")]);
        let tasks = TASKS.parse(&tasks).unwrap();

        assert!(is_crash_looping(&tasks, &tasks[2]));
        assert!(!is_crash_looping(&tasks, &tasks[3]));
    }
}
