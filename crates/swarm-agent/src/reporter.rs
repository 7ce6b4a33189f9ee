//! Keeps the latest status of each task until the managers have stored it.

use std::collections::BTreeMap;

use swarm_types::*;

use crate::limits::MAX_STATUSES_PER_MESSAGE;

/// Task statuses that the managers haven't stored yet. A task's newer status replaces its older status, even if the
/// older status was never sent.
#[derive(Debug, Default)]
pub(crate) struct Reporter {
    pending: BTreeMap<TaskId, Report>,
}

#[derive(Debug)]
struct Report {
    status: TaskStatus,
    /// Whether the status was sent in the current session and is awaiting acknowledgement.
    sent: bool,
}

impl Reporter {
    /// Queues a task's latest status.
    pub fn observe(&mut self, task: TaskId, status: TaskStatus) {
        self.pending.insert(task, Report { status, sent: false });
    }

    /// Drops the pending status of a task that was removed.
    pub fn forget(&mut self, task: TaskId) {
        self.pending.remove(&task);
    }

    /// Marks all unacknowledged statuses for resending.
    pub fn resend(&mut self) {
        for report in self.pending.values_mut() {
            report.sent = false;
        }
    }

    /// Returns the next batch of unsent statuses, up to the limit for one message.
    pub fn take_batch(&mut self) -> Vec<(TaskId, TaskStatus)> {
        let unsent = self.pending.iter_mut().filter(|(_, report)| !report.sent);
        unsent
            .take(MAX_STATUSES_PER_MESSAGE)
            .map(|(task, report)| {
                report.sent = true;
                (*task, report.status.clone())
            })
            .collect()
    }

    /// Drops the statuses that the managers acknowledged. If a task has a newer status by now, the newer status stays
    /// queued.
    pub fn stored(&mut self, tasks: &[(TaskId, TaskState)]) {
        for (task, state) in tasks {
            if self.pending.get(task).is_some_and(|r| r.sent && r.status.state <= *state) {
                self.pending.remove(task);
            }
        }
    }

    /// Returns whether any sent status is awaiting acknowledgement.
    pub fn awaits_answer(&self) -> bool {
        self.pending.values().any(|report| report.sent)
    }
}
