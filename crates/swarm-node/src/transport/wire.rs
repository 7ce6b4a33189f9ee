//! The messages that nodes exchange.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_manager::control_api::{ControlError, ControlRequest, ControlResponse};
use swarm_types::{DispatcherMessage, LogRequest, ManagerPeer, NodeAvailability, NodeId, NodeRole, SecretString};

use crate::ca::Peer;
use crate::runner::TaskLogRequest;

/// The protocol version, which must match on both sides.
pub const VERSION: u32 = 4;

/// The maximum number of times that a request is forwarded. A request only exceeds this limit if two managers each
/// think that the other is the leader.
pub const MAX_HOPS: u8 = 2;

/// The first message on a connection.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Hello {
    /// The sender's [`VERSION`].
    pub version: u32,
    /// The number of times that the request has been forwarded.
    pub hops: u8,
    /// The purpose of the connection.
    pub request: Request,
}

/// The purpose of a connection, which determines the messages that follow.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    /// Fetches the root certificate in PEM format. The response is an `Answer<String>`.
    Root,
    /// Requests a node certificate. The response is an `Answer<Issued>`.
    Issue(Box<IssueRequest>),
    /// Asks to add a manager, which must already be listening, to the Raft group. The response is an `Answer<Joined>`.
    JoinGroup {
        /// The new manager's address.
        addr: String,
        /// If a manager is forwarding the request, the node that made it. `None` if the request is the sender's own.
        node: Option<NodeId>,
    },
    /// Opens a stream of Raft messages, one per frame. The receiver only responds if it refuses the stream, in which
    /// case it sends an `Answer<()>`.
    Raft {
        /// The sender's Raft ID.
        from: u64,
    },
    /// A control API request. The response is an `Answer<ControlResponse>`.
    Control(Box<ControlRequest>),
    /// Opens an agent session. After an `Answer<()>`, the agent sends `AgentMessage`s and the manager sends
    /// [`ManagerFrame`]s.
    Session,
    /// Requests task logs. The response is an `Answer<()>`, followed by `Vec<LogMessage>` frames until the logs end.
    Logs(Box<LogRequest>),
    /// Delivers the log that [`ManagerFrame::LogOpen`] requested, as `Vec<LogMessage>` frames. There is no response.
    LogStream {
        /// The stream ID from the request.
        stream: u64,
    },
}

/// The response to a request.
pub type Answer<T> = Result<T, ControlError>;
/// The response to [`Request::Control`].
pub type ControlAnswer = Answer<ControlResponse>;

/// A request for a certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct IssueRequest {
    /// The PKCS #10 certificate signing request, in DER format.
    pub request: Vec<u8>,
    /// The join token of a new node. Without one, the request renews an existing node's certificate.
    pub token: Option<SecretString>,
    /// The initial availability of a new node.
    pub availability: NodeAvailability,
    /// If a manager is forwarding a renewal request, the node that made it. `None` if the request is the sender's own.
    pub node: Option<NodeId>,
}

/// An issued node certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Issued {
    /// The node that it was issued to.
    pub node: NodeId,
    /// The role that it grants.
    pub role: NodeRole,
    /// The certificate, in PEM format.
    pub certificate: String,
    /// The root certificate, in PEM format.
    pub root: String,
    /// The swarm's current managers.
    pub managers: Vec<ManagerPeer>,
}

/// The response to a successful request to join the Raft group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Joined {
    /// The new member's Raft ID.
    pub raft_id: u64,
    /// All members, by Raft ID.
    pub members: BTreeMap<u64, ManagerPeer>,
    /// The swarm's Raft settings.
    pub raft: swarm_types::RaftSpec,
}

/// A message from a manager to an agent within a session.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ManagerFrame {
    /// A message from the dispatcher.
    Dispatcher(DispatcherMessage),
    /// Asks the agent to send a task's log over a separate connection ([`Request::LogStream`]), so that a slow reader
    /// blocks nothing else.
    LogOpen {
        /// The stream ID.
        stream: u64,
        /// The log to send.
        request: TaskLogRequest,
    },
}

impl Request {
    /// Returns whether `peer` is authorized to make this request. `None` is a client without a certificate.
    pub fn allowed(&self, peer: Option<&Peer>) -> bool {
        let manager = peer.is_some_and(|peer| peer.role == NodeRole::Manager);
        match self {
            Self::Root => true,
            Self::Issue(issue) => match (&issue.token, issue.node) {
                (Some(_), None) => true,
                (Some(_), Some(_)) => false,
                (None, None) => peer.is_some(),
                (None, Some(_)) => manager,
            },
            Self::Session | Self::LogStream { .. } => peer.is_some(),
            // Any node may send these requests on its own behalf, and managers may forward them for other nodes.
            Self::Control(request) if request.own_node().is_some() => {
                manager || peer.is_some_and(|peer| request.own_node() == Some(peer.node))
            }
            Self::JoinGroup { .. } | Self::Raft { .. } | Self::Control(_) | Self::Logs(_) => manager,
        }
    }

    /// Returns a name for errors and logs. It contains no secrets.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Root => "root certificate",
            Self::Issue(_) => "certificate",
            Self::JoinGroup { .. } => "raft membership",
            Self::Raft { .. } => "raft",
            Self::Control(_) => "control",
            Self::Session => "session",
            Self::Logs(_) | Self::LogStream { .. } => "logs",
        }
    }
}
