//! The ways in which a run can fail. Each message includes its cause, because a violation is reported as one line.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_gossip::Stats;
use swarm_gossip::view::RemoteEndpoint;
use swarm_manager::consensus::ConsensusError;
use swarm_types::*;

use crate::addresses::AddressError;
use crate::client::{DurabilityError, LAST};
use crate::data_plane::{PathError, PlaneError};
use crate::gossip::GossipError;
use crate::history::HistoryError;
use crate::host::HostError;

/// The reason that a run failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SimError {
    #[error("timed out waiting for {what}")]
    Timeout { what: String },
    #[error(
        "the clients' final requests did not complete in time: {}",
        .source.as_ref().map(ToString::to_string).unwrap_or_default()
    )]
    FinalRequests { source: Option<Box<InvariantError>> },
    #[error("the swarm did not converge in time: {source}")]
    NotConverged { source: Box<Self> },
    #[error("the swarm did not converge in time after a host {how}: {source}")]
    NotReconverged { how: &'static str, source: Box<InvariantError> },
    #[error("a node was given up, or the leader changed, after all hosts had paused together")]
    FailoverAfterPause,
    #[error("host {host} tried to connect to an unknown manager")]
    UnknownManager { host: usize },
    #[error(transparent)]
    Bootstrap(ConsensusError),
    #[error("the manager on host {host} failed: {source}")]
    Manager { host: usize, source: ConsensusError },
    #[error("control request failed: {source}")]
    ClientRequest { source: ConsensusError },
    #[error("the operator's request failed: {source}")]
    OperatorRequest { source: ConsensusError },
    #[error("certificate renewal failed: {source}")]
    Renewal { source: ConsensusError },
    #[error("failed to join the Raft group: {source}")]
    JoinGroup { source: ConsensusError },
    #[error("host {host} failed to force a new cluster: {source}")]
    ForceNewCluster { host: usize, source: ConsensusError },
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    Invariant(#[from] InvariantError),
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Plane(#[from] PlaneError),
    #[error(transparent)]
    Path(#[from] PathError),
    #[error(transparent)]
    Gossip(#[from] GossipError),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Durability(#[from] DurabilityError),
}

/// A violated invariant, or the reason that the swarm hasn't converged yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvariantError {
    #[error("on host {host}: {source}")]
    OnHost { host: usize, source: Box<Self> },
    #[error("there is no leader")]
    NoLeader,
    #[error("there is no swarm")]
    NoSwarm,
    #[error("host {host} applied different changes than another manager at index {index}")]
    ChangesDiffer { host: usize, index: u64 },
    #[error("the stores of hosts {other} and {host} differ at {version:?}")]
    StoresDiffer { host: usize, other: usize, version: Version },
    #[error("task {task} was deleted while it should be running")]
    RunningTaskDeleted { task: TaskId },
    #[error("host {host} was given task {task}, which has no node")]
    UnassignedTaskSent { host: usize, task: TaskId },
    #[error("task {task} went back from {old_state:?}/{old_desired:?} to {state:?}/{desired:?}")]
    TaskWentBack {
        task: TaskId,
        old_state: TaskState,
        old_desired: DesiredState,
        state: TaskState,
        desired: DesiredState,
    },
    #[error("task {task} moved from one node to another")]
    TaskMoved { task: TaskId },
    #[error("task {task} is {state:?} without a node")]
    TaskWithoutNode { task: TaskId, state: TaskState },
    #[error("a task has an unknown node")]
    TaskOnUnknownNode,
    #[error("task {task} is {state:?}, should be {desired:?}: {err}")]
    TaskNotRunning { task: String, state: TaskState, desired: DesiredState, err: String },
    #[error("task {task} is reported as running on host {host}, but has no running container")]
    NoContainer { task: String, host: usize },
    #[error("task {task} references {referenced}, but received {received}")]
    WrongSecretsOrConfigs { task: TaskId, referenced: String, received: String },
    #[error("host {host} runs task {id}, which is not in the store")]
    RunsUnknownTask { host: usize, id: TaskId },
    #[error("host {host} runs task {id}, which is assigned to another node")]
    RunsForeignTask { host: usize, id: TaskId },
    #[error("node {node} is {state:?}")]
    WrongNodeState { node: NodeId, state: NodeState },
    #[error("host {host} is not in the swarm")]
    NotInSwarm { host: usize },
    #[error("host {host} should be a {role:?}, but its manager flags (store, certificate, disk, Raft) are {flags:?}")]
    WrongRole { host: usize, role: NodeRole, flags: [bool; 4] },
    #[error("host {host} lacks the newest network keys")]
    StaleKeys { host: usize },
    #[error("host {host} and the managers disagree on the node's addresses")]
    AddressesDiffer { host: usize },
    #[error("host {host} lacks a network that it is attached to")]
    MissingNetwork { host: usize },
    #[error("host {host} still has network {network}, which was removed")]
    LeftoverNetwork { host: usize, network: NetworkId },
    #[error("service {name} has {have} of {expected} tasks")]
    WrongTaskCount { name: String, have: usize, expected: usize },
    #[error("job {name} has {have} of {expected} completions")]
    WrongCompletionCount { name: String, have: usize, expected: usize },
    #[error("the last service is gone")]
    LastServiceGone,
    #[error("service {LAST} is spread unevenly: {counts:?}")]
    UnevenSpread { counts: BTreeMap<NodeId, usize> },
    #[error("{new} has not replaced {old}")]
    RotationUnfinished { new: String, old: String },
    #[error("{addr} trusts {trusts}, not {root}")]
    WrongTrustRoot { addr: String, trusts: String, root: String },
    #[error("there is an unlock key, but autolock is disabled")]
    UnexpectedUnlockKey,
    #[error("autolock is enabled, but there is no unlock key")]
    MissingUnlockKey,
    #[error("the operator does not know the unlock key")]
    UnknownUnlockKey,
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error(transparent)]
    Durability(#[from] DurabilityError),
    #[error(transparent)]
    View(#[from] ViewError),
}

/// A difference between what a host knows and what really runs.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ViewError {
    #[error("host {host} on network {network}: {source}")]
    InView { host: usize, network: NetworkId, source: Box<Self> },
    #[error("the kernel of host {host} on network {network}: {source}")]
    InKernel { host: usize, network: NetworkId, source: Box<Self> },
    #[error("host {host} rejected gossip messages: {stats:?}")]
    RejectedGossip { host: usize, stats: Stats },
    #[error("{ip} on network {network} belongs to both {other:?} and {holder:?}")]
    DuplicateAddress { ip: IpAddr, network: NetworkId, other: Box<(usize, String)>, holder: Box<(usize, String)> },
    #[error("host {host} does not see host {other}")]
    MissingPeer { host: usize, other: usize },
    #[error("host {host} sees node {node}, which is gone")]
    StalePeer { host: usize, node: NodeId },
    #[error("host {host} is missing a record of host {other}: {record:?}")]
    MissingRecord { host: usize, other: usize, record: Box<EndpointRecord> },
    #[error("host {host} has a stale record of host {other}: {record:?}")]
    StaleRecord { host: usize, other: usize, record: Box<EndpointRecord> },
    #[error("{record:?} of host {other} is not in the view")]
    MissingEndpoint { other: usize, record: Box<EndpointRecord> },
    #[error("{endpoint:?} is in the view but does not exist on host {other}")]
    StaleEndpoint { other: usize, endpoint: RemoteEndpoint },
    #[error("service {service} is not in the view")]
    MissingService { service: ServiceId },
    #[error("service {name} is in the view but has no tasks")]
    StaleService { name: String },
    #[error("service {name} has unexpected virtual IPs {vips:?}")]
    WrongVirtualIps { name: String, vips: Vec<IpAddr> },
    #[error("service {name} has backends {backends:?}, but its serving tasks are {serving:?}")]
    WrongBackends { name: String, backends: BTreeSet<IpAddr>, serving: BTreeSet<IpAddr> },
    #[error("a task has an unknown node")]
    TaskOnUnknownNode,
    #[error("a host has no gossip state")]
    NoGossipState,
    #[error("host {host} does not publish task {task} at {addresses:?}")]
    TaskNotPublished { host: usize, task: String, addresses: Vec<IpAddr> },
    #[error("task {task} is running but not serving")]
    TaskNotServing { task: String },
    #[error("task {task} is published with virtual IPs other than {vips:?}")]
    WrongPublishedVirtualIps { task: String, vips: Vec<IpAddr> },
    #[error("endpoint {name} is published but has no live task in the store")]
    EndpointWithoutTask { name: String },
    #[error(transparent)]
    Path(#[from] PathError),
}
