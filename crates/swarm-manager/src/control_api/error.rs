//! Builds errors that match Docker's messages.
//!
//! Docker prefixes errors from SwarmKit with the gRPC code. Errors from the daemon itself have no prefix.

use swarm_types::*;

use super::{ControlError, ControlErrorKind, ControlRequest};
use crate::store::Refused;

/// Creates an error with SwarmKit's gRPC prefix.
pub(super) fn rpc(kind: ControlErrorKind, message: impl std::fmt::Display) -> ControlError {
    let code = match kind {
        ControlErrorKind::InvalidArgument => "InvalidArgument",
        ControlErrorKind::NotFound => "NotFound",
        ControlErrorKind::AlreadyExists => "AlreadyExists",
        ControlErrorKind::PermissionDenied => "PermissionDenied",
        ControlErrorKind::FailedPrecondition => "FailedPrecondition",
        ControlErrorKind::OutOfSequence => "Unknown",
        ControlErrorKind::Unavailable => "Unavailable",
        ControlErrorKind::Unimplemented => "Unimplemented",
        ControlErrorKind::Internal => "Unknown",
    };
    ControlError::new(kind, format!("rpc error: code = {code} desc = {message}"))
}

/// Creates an error for an invalid request.
pub(super) fn invalid(message: impl std::fmt::Display) -> ControlError {
    rpc(ControlErrorKind::InvalidArgument, message)
}

/// Creates an error for a request that the current state doesn't allow.
pub(super) fn precondition(message: impl std::fmt::Display) -> ControlError {
    rpc(ControlErrorKind::FailedPrecondition, message)
}

/// Creates the error for an object that changed after the client read it.
pub(super) fn out_of_sequence() -> ControlError {
    rpc(ControlErrorKind::OutOfSequence, "update out of sequence")
}

/// Creates the name conflict error for the given kind of object.
pub(super) fn name_taken(holder: ObjectId, name: &str) -> ControlError {
    let kind = ControlErrorKind::AlreadyExists;
    match holder {
        ObjectId::Service(_) => {
            rpc(kind, format!("name conflicts with an existing object: service {name} already exists"))
        }
        ObjectId::Secret(_) => rpc(kind, format!("secret {name} already exists")),
        ObjectId::Config(_) => rpc(kind, format!("config {name} already exists")),
        ObjectId::Network(_) => ControlError::new(kind, format!("network with name {name} already exists")),
        _ => rpc(kind, "name conflicts with an existing object"),
    }
}

/// Builds the error for a client whose request was rejected by the store. This happens if the store changed after the
/// request was validated but before the request's actions were applied.
pub fn refusal(request: &ControlRequest, refused: &Refused) -> ControlError {
    match refused {
        Refused::Stale { .. } | Refused::Backwards { .. } => out_of_sequence(),
        Refused::NameTaken { name, holder } => name_taken(*holder, name),
        Refused::NotFound(id) => {
            let name = request.target().map_or_else(|| id.to_string(), |(kind, name)| format!("{kind} {name}"));
            ControlError::new(ControlErrorKind::NotFound, format!("{name} not found"))
        }
        Refused::IdTaken(_) => rpc(ControlErrorKind::Internal, "object already exists"),
    }
}

impl ControlRequest {
    /// Returns the kind and name of the existing object that the request targets. The name is exactly as the user typed
    /// it.
    fn target(&self) -> Option<(&'static str, &str)> {
        Some(match self {
            Self::GetNode(name) | Self::UpdateNode { node: name, .. } | Self::RemoveNode { node: name, .. } => {
                ("node", name)
            }
            Self::GetService(name) | Self::UpdateService { service: name, .. } | Self::RemoveService(name) => {
                ("service", name)
            }
            Self::GetTask(name) => ("task", name),
            Self::GetNetwork(name) | Self::RemoveNetwork(name) => ("network", name),
            Self::GetSecret(name) | Self::UpdateSecret { secret: name, .. } | Self::RemoveSecret(name) => {
                ("secret", name)
            }
            Self::GetConfig(name) | Self::UpdateConfig { config: name, .. } | Self::RemoveConfig(name) => {
                ("config", name)
            }
            _ => return None,
        })
    }
}
