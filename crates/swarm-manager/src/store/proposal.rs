//! Proposals and their compact encoding in the Raft log.
//!
//! A service's tasks are created, allocated and assigned thousands at a time, and are almost identical apart from their
//! IDs. In each group of similar actions (a *kind*), the first action is therefore written in full as a template. Each
//! action then stores only how it differs from the template, which takes about 50 bytes instead of 1,500. Decoding
//! restores the original actions, and the decoded tasks share one spec in memory.
//!
//! The legacy encoding, which lists every action in full, can still be read. An older manager that only knows the
//! legacy encoding stops when it reads a compact proposal, because the `actions` field is missing. This is deliberate:
//! if the older manager kept running, it would skip changes that the other managers apply.

use std::borrow::Cow;
use std::sync::Arc;

use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};
use swarm_types::*;

use super::action::StoreAction;

/// The number of recent templates to search for a match when encoding an action. If none matches, the action becomes a
/// new template.
const MAX_COMPARED_KINDS: usize = 200;

/// An entry in the Raft log.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(try_from = "EncodedProposal")]
pub struct Proposal {
    /// The ID used to report the outcome to the proposer.
    pub id: ProposalId,
    /// When the proposal was created. Becomes the `updated_at` of the affected objects.
    pub now: Timestamp,
    /// `true` if the actions succeed or fail together, as for user requests. `false` if each action is independent, as
    /// for proposals from control plane components.
    pub atomic: bool,
    /// The changes, in order.
    pub actions: Vec<StoreAction>,
}

/// A proposal ID: the proposer's Raft ID and a serial number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct ProposalId {
    /// The proposer's Raft ID.
    pub proposer: u64,
    /// The proposer's serial number for this proposal. The first number is the proposer's start time in nanoseconds, so
    /// numbers are unique across restarts.
    pub serial: u64,
}

/// An action in the compact Raft log encoding: the index of a template action, and the fields in which this action
/// differs from the template. Only actions on tasks can differ from their template.
#[derive(Serialize, Deserialize)]
struct EncodedAction<'a>(usize, Option<OwnFields<'a>>);

/// The fields in which a task action can differ from its template in the compact encoding: task ID, slot, node ID and
/// networks. IDs are stored as integers, and unused fields are empty.
#[derive(Serialize, Deserialize)]
struct OwnFields<'a>(u128, u64, Option<u128>, Cow<'a, [NetworkAttachment]>);

impl<'a> OwnFields<'a> {
    fn new(id: TaskId, slot: u64, node: Option<NodeId>, networks: &'a [NetworkAttachment]) -> Self {
        Self(id.bits(), slot, node.map(Id::bits), Cow::Borrowed(networks))
    }
}

impl Serialize for Proposal {
    /// Encodes each action as the index of a template and the fields in which the action may differ from it, so that
    /// similar actions store their common part only once.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut templates: Vec<&StoreAction> = Vec::new();
        let mut actions = Vec::with_capacity(self.actions.len());
        for action in &self.actions {
            // Only actions on tasks have fields of their own and can share a template.
            let fields = own_fields(action);
            let template = if fields.is_some() { find_template(&templates, action) } else { None };
            if let Some(index) = template {
                actions.push(EncodedAction(index, fields));
            } else {
                actions.push(EncodedAction(templates.len(), fields));
                templates.push(action);
            }
        }

        let mut encoded = serializer.serialize_struct("Proposal", 5)?;
        encoded.serialize_field("id", &self.id)?;
        encoded.serialize_field("now", &self.now)?;
        encoded.serialize_field("atomic", &self.atomic)?;
        encoded.serialize_field("kinds", &templates)?;
        encoded.serialize_field("each", &actions)?;
        encoded.end()
    }
}

/// Returns the index of the most recent template that matches an action.
fn find_template(kinds: &[&StoreAction], action: &StoreAction) -> Option<usize> {
    (0..kinds.len()).rev().take(MAX_COMPARED_KINDS).find(|index| matches_template(kinds[*index], action))
}

/// A proposal as stored in the Raft log. The compact encoding uses the `kinds` and `each` fields, and the legacy
/// encoding uses `actions`.
#[derive(Deserialize)]
struct EncodedProposal {
    id: ProposalId,
    now: Timestamp,
    atomic: bool,
    kinds: Option<Vec<StoreAction>>,
    each: Option<Vec<EncodedAction<'static>>>,
    actions: Option<Vec<StoreAction>>,
}

/// The reason that an [`EncodedProposal`] can't be decoded.
#[derive(Debug, thiserror::Error)]
enum MalformedProposal {
    #[error("an action refers to a missing entry of `kinds`")]
    MissingTemplate,
    #[error("an action's task fields don't match its entry in `kinds`")]
    WrongTemplate,
    #[error("a proposal must have either `kinds` and `each`, or `actions`")]
    UnknownEncoding,
}

impl TryFrom<EncodedProposal> for Proposal {
    type Error = MalformedProposal;

    fn try_from(encoded: EncodedProposal) -> Result<Self, Self::Error> {
        let EncodedProposal { id, now, atomic, kinds, each, actions } = encoded;
        let actions = match (kinds, each, actions) {
            (Some(kinds), Some(each), None) => {
                each.into_iter().map(|action| decode_action(&kinds, action)).collect::<Result<_, _>>()?
            }
            (None, None, Some(actions)) => actions,
            _ => return Err(MalformedProposal::UnknownEncoding),
        };
        Ok(Self { id, now, atomic, actions })
    }
}

fn decode_action(
    kinds: &[StoreAction],
    EncodedAction(index, fields): EncodedAction<'static>,
) -> Result<StoreAction, MalformedProposal> {
    let kind = kinds.get(index).ok_or(MalformedProposal::MissingTemplate)?;
    match fields {
        Some(fields) => from_template(kind, fields).ok_or(MalformedProposal::WrongTemplate),
        None => Ok(kind.clone()),
    }
}

/// Returns the fields that a task action doesn't share with its template.
fn own_fields(action: &StoreAction) -> Option<OwnFields<'_>> {
    Some(match action {
        StoreAction::Create(Object::Task(task)) => OwnFields::new(task.id, task.slot, task.node_id, &task.networks),
        StoreAction::AllocateTask { id, networks, .. } => OwnFields::new(*id, 0, None, networks),
        StoreAction::AssignTask { id, node, .. } => OwnFields::new(*id, 0, Some(*node), &[]),
        StoreAction::SetTaskStatus { id, .. }
        | StoreAction::SetDesiredState { id, .. }
        | StoreAction::Remove(ObjectId::Task(id)) => OwnFields::new(*id, 0, None, &[]),
        _ => return None,
    })
}

/// Returns whether two task actions differ only in their [`OwnFields`].
fn matches_template(kind: &StoreAction, action: &StoreAction) -> bool {
    use StoreAction::{AllocateTask, AssignTask, Create, Remove, SetDesiredState, SetTaskStatus};
    match (kind, action) {
        (Create(Object::Task(kind)), Create(Object::Task(task))) => same_shared_fields(kind, task),
        (
            AllocateTask { id: _, read: kind_read, networks: _, endpoint: kind_endpoint, status: kind_status },
            AllocateTask { id: _, read, networks: _, endpoint, status },
        ) => kind_read == read && kind_endpoint == endpoint && kind_status == status,
        (
            AssignTask { id: _, read: kind_read, node: _, resources: kind_resources, status: kind_status },
            AssignTask { id: _, read, node: _, resources, status },
        ) => kind_read == read && kind_resources == resources && kind_status == status,
        (SetTaskStatus { id: _, status: kind }, SetTaskStatus { id: _, status }) => kind == status,
        (SetDesiredState { id: _, desired: kind }, SetDesiredState { id: _, desired }) => kind == desired,
        (Remove(ObjectId::Task(_)), Remove(ObjectId::Task(_))) => true,
        _ => false,
    }
}

/// Decodes an action by combining its template with the action's own fields. Returns `None` if those fields don't
/// belong to that kind of action.
fn from_template(
    template: &StoreAction,
    OwnFields(own_id, own_slot, own_node, own_networks): OwnFields<'static>,
) -> Option<StoreAction> {
    let mut action = template.clone();
    let own_id = TaskId::from_bits(own_id);

    match &mut action {
        StoreAction::Create(Object::Task(task)) => {
            let task = Arc::make_mut(task);
            task.id = own_id;
            task.slot = own_slot;
            task.node_id = own_node.map(Id::from_bits);
            task.networks = own_networks.into_owned();
        }
        StoreAction::AllocateTask { id, networks, .. } => {
            *id = own_id;
            *networks = own_networks.into_owned();
        }
        StoreAction::AssignTask { id, node, .. } => {
            *id = own_id;
            *node = NodeId::from_bits(own_node?);
        }
        StoreAction::SetTaskStatus { id, .. }
        | StoreAction::SetDesiredState { id, .. }
        | StoreAction::Remove(ObjectId::Task(id)) => *id = own_id,
        _ => return None,
    }
    Some(action)
}

/// Returns whether two tasks differ only in their [`OwnFields`]. The destructuring pattern lists every field, so a
/// field added to `Task` can't be overlooked here.
fn same_shared_fields(template: &Task, task: &Task) -> bool {
    let Task {
        id: _,
        meta,
        service_id,
        slot: _,
        node_id: _,
        spec,
        spec_version,
        service_annotations,
        status,
        desired_state,
        networks: _,
        endpoint,
        assigned_resources,
        job_iteration,
    } = template;

    *service_id == task.service_id
        && *meta == task.meta
        && *spec_version == task.spec_version
        && *desired_state == task.desired_state
        && *job_iteration == task.job_iteration
        && *spec == task.spec
        && *service_annotations == task.service_annotations
        && *status == task.status
        && *endpoint == task.endpoint
        && *assigned_resources == task.assigned_resources
}
