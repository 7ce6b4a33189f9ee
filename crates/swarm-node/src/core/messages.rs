//! The errors that a node returns, worded as in Docker where Docker has an equivalent.

use std::net::SocketAddr;
use std::path::Path;

use super::{NodeError, NodeErrorKind};

/// A manager-only request was sent to a node that isn't in a swarm.
pub fn not_in_swarm() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to \
         swarm and try again.",
    )
}

/// A manager-only request was sent to a worker.
pub fn not_a_manager() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this \
         command on a manager node or promote the current node to a manager.",
    )
}

/// A request was sent to a manager that an error has stopped.
pub(super) fn manager_stopped(reason: &str) -> NodeError {
    NodeError::new(NodeErrorKind::Unavailable, format!("This manager has stopped: {reason}"))
}

/// The node was asked to leave but isn't in a swarm.
pub fn no_swarm() -> NodeError {
    NodeError::new(NodeErrorKind::Unavailable, "This node is not part of a swarm")
}

/// The node was asked to init or join but is already in a swarm.
pub fn already_in_swarm() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.",
    )
}

/// The node was asked to unlock but isn't locked.
pub fn not_locked() -> NodeError {
    NodeError::new(NodeErrorKind::FailedPrecondition, "swarm is not locked")
}

/// A manager-only request was sent to a locked manager.
pub fn locked() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.",
    )
}

/// A locked manager was asked to leave without `--force`.
pub fn leaving_locked() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.",
    )
}

/// The given unlock key is malformed.
pub fn no_unlock_key() -> NodeError {
    NodeError::new(NodeErrorKind::InvalidArgument, "invalid key string")
}

/// The unlock key belongs to another swarm or has been rotated.
pub fn wrong_unlock_key() -> NodeError {
    NodeError::new(NodeErrorKind::InvalidArgument, "swarm could not be unlocked: invalid key provided")
}

/// `--force-new-cluster` was combined with enabling autolock. This is refused, because the new unlock key would never
/// be shown to the user.
pub fn lock_later() -> NodeError {
    NodeError::new(
        NodeErrorKind::InvalidArgument,
        "--autolock cannot be combined with --force-new-cluster: use `docker swarm update --autolock=true` afterwards",
    )
}

/// A join timed out and continues in the background.
pub fn join_timed_out() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use \
         the \"docker info\" command to see the current swarm status of your node.",
    )
}

/// The former name of [`join_timed_out`].
#[deprecated(since = "0.2.0", note = "renamed to `join_timed_out`")]
pub fn join_goes_on() -> NodeError {
    join_timed_out()
}

/// The node was asked to leave before its join finished.
pub fn left_while_joining() -> NodeError {
    NodeError::new(NodeErrorKind::Unavailable, "the node was told to leave the swarm while it was joining")
}

/// The swarm port couldn't be bound.
pub fn cannot_listen(addr: SocketAddr, error: &std::io::Error) -> String {
    format!("failed to listen on remote API address: listen tcp {addr}: bind: {error}")
}

/// The leader cannot connect to a new manager.
///
/// The new manager recognizes this error by its text, so the text is part of the wire protocol.
pub const PROSPECTIVE_MEMBER: &str = "could not connect to prospective new cluster member using its advertised address";

/// The join token is invalid or has been rotated.
pub fn invalid_token() -> NodeError {
    NodeError::new(
        NodeErrorKind::InvalidArgument,
        "rpc error: code = InvalidArgument desc = A valid join token is necessary to join this cluster",
    )
}

/// A removed node connected with its old certificate.
pub fn removed_node() -> NodeError {
    NodeError::new(
        NodeErrorKind::FailedPrecondition,
        "rpc error: code = PermissionDenied desc = Permission denied: node was removed from the swarm",
    )
}

/// A demoted node used its old certificate for a manager-only request.
pub fn former_manager(what: &str) -> NodeError {
    let message =
        format!("rpc error: code = PermissionDenied desc = {what} requested with the certificate of a former manager");
    NodeError::new(NodeErrorKind::FailedPrecondition, message)
}

/// A Raft message came from a member of the old Raft group, which `--force-new-cluster` has replaced.
///
/// The sender recognizes this error by its text, so the text is part of the wire protocol.
pub fn left_behind() -> NodeError {
    NodeError::new(
        NodeErrorKind::FailedPrecondition,
        "this manager goes on without the group that you are a member of (--force-new-cluster): ask to join it anew",
    )
}

/// `--force-new-cluster` was used on a manager that has no swarm state.
pub fn no_state() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This manager has not received the swarm's state yet, so it cannot force a new cluster. Use another manager that still \
         has it, or restore the whole directory from a backup.",
    )
}

/// `dir` has a Raft log but not the keys to decrypt it. The request is refused, because carrying it out would overwrite
/// the log with the state of an empty swarm.
pub fn half_a_backup(dir: &Path) -> NodeError {
    NodeError::new(
        NodeErrorKind::FailedPrecondition,
        format!(
            "{} is missing, and the Raft log cannot be read without it. Restore the whole directory from the backup, \
             or use \"docker swarm init\" without --force-new-cluster to create a new swarm.",
            dir.join("identity").display()
        ),
    )
}

/// A manager was asked to leave without `--force`.
///
/// `counts` holds the numbers of reachable and unreachable managers, or `None` if there is no known leader.
pub fn leaving_manager(counts: Option<(usize, usize)>) -> NodeError {
    let mut message = "You are attempting to leave the swarm on a node that is participating as a manager. ".to_owned();
    match counts {
        Some((1, 0)) => {
            message += "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. ";
            return NodeError::new(NodeErrorKind::Unavailable, message);
        }
        Some((reachable, unreachable)) if leaving_loses_quorum(reachable, unreachable) => {
            let remaining = reachable.saturating_sub(1);
            let all = reachable + unreachable;
            message += &format!(
                "Removing this node leaves {remaining} managers out of {all}. Without a Raft quorum your swarm will be \
                 inaccessible. "
            );
        }
        Some(_) => {}
        None => message += "Doing so may lose the consensus of your cluster. ",
    }

    message += "The only way to restore a swarm that has lost consensus is to reinitialize it with \
                `--force-new-cluster`. Use `--force` to suppress this message.";
    NodeError::new(NodeErrorKind::Unavailable, message)
}

/// A manager that leaves stays a Raft member, so it counts as unreachable afterward.
fn leaving_loses_quorum(reachable: usize, unreachable: usize) -> bool {
    let still_reachable = reachable.saturating_sub(1);
    let majority = (reachable + unreachable) / 2 + 1;
    still_reachable < majority
}

/// Wraps an unexpected failure as an internal error.
pub(super) fn internal(error: impl std::fmt::Display) -> NodeError {
    NodeError::new(NodeErrorKind::Internal, error.to_string())
}
