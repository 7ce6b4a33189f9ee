//! Limits on how much the agent stores and sends.

use swarm_types::TaskStatus;

/// The maximum number of tasks on one node. The kernel runs out of processes, mounts and network links well before this
/// limit, so only a faulty manager would assign more. Excess tasks are rejected.
pub const MAX_TASKS: usize = 20_000;

/// The maximum number of statuses in one message. At about 300 bytes each, a message stays well below a megabyte.
pub const MAX_STATUSES_PER_MESSAGE: usize = 1_000;

/// The maximum length of the `err` and `message` fields of a task status. Every manager keeps each status in memory and
/// in its Raft log, so long error messages from the container runtime must be truncated.
pub const MAX_ERR_BYTES: usize = 4 * 1024;

/// Truncates the strings in a status to `MAX_ERR_BYTES`.
pub(crate) fn clamp(status: &mut TaskStatus) {
    for text in [&mut status.err, &mut status.message] {
        if text.len() > MAX_ERR_BYTES {
            let end = text.floor_char_boundary(MAX_ERR_BYTES);
            text.truncate(end);
        }
    }
}
