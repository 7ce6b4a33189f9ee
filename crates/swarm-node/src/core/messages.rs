//! The refusals of a node, in Docker's words.

use std::net::SocketAddr;
use std::path::Path;

use super::{NodeError, NodeErrorKind};

/// A request for the managers, on a node outside any swarm.
pub fn not_in_swarm() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to \
         swarm and try again.",
    )
}

/// A request for the managers, on a worker.
pub fn not_a_manager() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this \
         command on a manager node or promote the current node to a manager.",
    )
}

/// Leaving without being in a swarm.
pub fn no_swarm() -> NodeError {
    NodeError::new(NodeErrorKind::Unavailable, "This node is not part of a swarm")
}

/// Joining or initialising twice.
pub fn already_in_swarm() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.",
    )
}

/// Unlocking what is not locked.
pub fn not_locked() -> NodeError {
    NodeError::new(NodeErrorKind::FailedPrecondition, "swarm is not locked")
}

/// A request for the managers, on one that waits for its unlock key.
pub fn locked() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.",
    )
}

/// Leaving without force, on a manager that waits for its unlock key.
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

/// An unlock key of another swarm, or of another time.
pub fn wrong_unlock_key() -> NodeError {
    NodeError::new(NodeErrorKind::InvalidArgument, "swarm could not be unlocked: invalid key provided")
}

/// A new lock for a manager that goes on alone: the key would be told to nobody.
pub fn lock_later() -> NodeError {
    NodeError::new(
        NodeErrorKind::InvalidArgument,
        "--autolock cannot be combined with --force-new-cluster: use `docker swarm update --autolock=true` afterwards",
    )
}

/// A join has not finished in time and goes on in the background.
pub fn join_goes_on() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use \
         the \"docker info\" command to see the current swarm status of your node.",
    )
}

/// The node leaves before it had entered.
pub fn left_while_joining() -> NodeError {
    NodeError::new(NodeErrorKind::Unavailable, "the node was told to leave the swarm while it was joining")
}

/// The swarm port cannot be had.
pub fn cannot_listen(addr: SocketAddr, error: &std::io::Error) -> String {
    format!("failed to listen on remote API address: listen tcp {addr}: bind: {error}")
}

/// The leader cannot connect to a new manager.
pub const PROSPECTIVE_MEMBER: &str = "could not connect to prospective new cluster member using its advertised address";

/// A join with a token that is none (any more).
pub fn invalid_token() -> NodeError {
    NodeError::new(
        NodeErrorKind::InvalidArgument,
        "rpc error: code = InvalidArgument desc = A valid join token is necessary to join this cluster",
    )
}

/// A node that was removed, and still has its certificate.
pub fn removed_node() -> NodeError {
    NodeError::new(
        NodeErrorKind::FailedPrecondition,
        "rpc error: code = PermissionDenied desc = Permission denied: node was removed from the swarm",
    )
}

/// A node that was demoted, and asks with its old certificate for what only managers may have.
pub fn former_manager(what: &str) -> NodeError {
    let message =
        format!("rpc error: code = PermissionDenied desc = {what} requested with the certificate of a former manager");
    NodeError::new(NodeErrorKind::FailedPrecondition, message)
}

/// A raft message from a member of the group that this one was made from by force.
pub fn left_behind() -> NodeError {
    NodeError::new(
        NodeErrorKind::FailedPrecondition,
        "this manager goes on without the group that you are a member of (--force-new-cluster): ask to join it anew",
    )
}

/// Making a swarm of a manager that has nothing to make it of.
pub fn no_state() -> NodeError {
    NodeError::new(
        NodeErrorKind::Unavailable,
        "This manager has not received the swarm's state yet, and so cannot go on alone. Use another manager that still \
         has it, or restore the whole folder from a backup.",
    )
}

/// The folder `dir` has a raft log, and not the keys that open it. Going on would make an empty swarm in its place.
pub fn half_a_backup(dir: &Path) -> NodeError {
    NodeError::new(
        NodeErrorKind::FailedPrecondition,
        format!(
            "{} is missing, and the raft log beside it cannot be read without it. Restore the whole folder from the backup, \
             or use \"docker swarm init\" without --force-new-cluster to begin a new swarm.",
            dir.join("identity").display()
        ),
    )
}

/// A manager leaves without force. `counts`: managers that are reached and that are not, where a leader is known.
pub fn leaving_manager(counts: Option<(usize, usize)>) -> NodeError {
    let mut message = "You are attempting to leave the swarm on a node that is participating as a manager. ".to_owned();
    match counts {
        Some((1, 0)) => {
            message += "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. ";
            return NodeError::new(NodeErrorKind::Unavailable, message);
        }
        // Without this one the others have no majority of the group.
        Some((reachable, unreachable)) if reachable <= unreachable + 2 => {
            let (left, all) = (reachable.saturating_sub(1), reachable + unreachable);
            message += &format!(
                "Removing this node leaves {left} managers out of {all}. Without a Raft quorum your swarm will be \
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
