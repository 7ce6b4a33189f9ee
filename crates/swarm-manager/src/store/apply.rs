//! Applies Raft proposals to the store. This is the only way that the store changes.

use std::sync::Arc;

use swarm_types::*;

use super::table::{Stored, Table};
use super::{Event, Proposal, Refused, Store, StoreAction};

/// The result of applying a proposal.
#[derive(Debug, Clone, Default)]
pub struct Applied {
    /// The changes, in order.
    pub events: Vec<Event>,
    /// The rejected actions, by their index in the proposal.
    pub refused: Vec<(usize, Refused)>,
}

impl Store {
    /// Applies the proposal at `index` in the Raft log. If any action in an atomic proposal is rejected, none of its
    /// actions take effect, but the store's version still advances.
    pub fn apply(&mut self, index: u64, proposal: Proposal) -> Applied {
        debug_assert!(index > self.version.0, "proposals must be applied once and in order");
        let version = Version(index);
        let now = proposal.now;
        let stamp = Meta { version, created: version, created_at: now, updated_at: now };

        let mut applied = Applied { events: Vec::with_capacity(proposal.actions.len()), refused: Vec::new() };
        for (position, action) in proposal.actions.into_iter().enumerate() {
            match self.apply_action(stamp, action) {
                Ok(event) => applied.events.push(event),
                Err(refused) => {
                    applied.refused.push((position, refused));
                    if proposal.atomic {
                        self.undo(std::mem::take(&mut applied.events));
                        break;
                    }
                }
            }
        }

        self.version = version;
        applied
    }

    fn undo(&mut self, events: Vec<Event>) {
        for event in events.into_iter().rev() {
            match event {
                Event::Created(object) => drop(self.take(object.id())),
                Event::Updated { old, .. } | Event::Removed(old) => drop(self.put(old)),
            }
        }
    }

    fn take(&mut self, id: ObjectId) -> Option<Object> {
        match id {
            ObjectId::Cluster(id) => self.clusters.take(id).map(Object::Cluster),
            ObjectId::Node(id) => self.nodes.take(id).map(Object::Node),
            ObjectId::Service(id) => self.services.take(id).map(Object::Service),
            ObjectId::Task(id) => {
                let old = self.tasks.take(id);
                self.index_task(old.as_deref(), None);
                old.map(Object::Task)
            }
            ObjectId::Network(id) => self.networks.take(id).map(Object::Network),
            ObjectId::Secret(id) => self.secrets.take(id).map(Object::Secret),
            ObjectId::Config(id) => self.configs.take(id).map(Object::Config),
        }
    }

    fn apply_action(&mut self, stamp: Meta, action: StoreAction) -> Result<Event, Refused> {
        match action {
            StoreAction::Create(object) => self.create(object, stamp),
            StoreAction::Update(object) => self.update(object, stamp),
            StoreAction::Remove(id) => self.take(id).map(Event::Removed).ok_or(Refused::NotFound(id)),

            StoreAction::AllocateTask { id, read, networks, endpoint, status } => self.edit_task(id, stamp, |task| {
                unchanged(task, read)?;
                advances(task, status.state)?;
                task.networks = networks;
                task.endpoint = endpoint;
                task.status = status;
                Ok(())
            }),
            StoreAction::AssignTask { id, read, node, resources, status } => self.edit_task(id, stamp, |task| {
                unchanged(task, read)?;
                advances(task, status.state)?;
                task.node_id = Some(node);
                task.assigned_resources = resources;
                task.status = status;
                Ok(())
            }),
            StoreAction::SetTaskStatus { id, status } => self.edit_task(id, stamp, |task| {
                advances(task, status.state)?;
                task.status = status;
                Ok(())
            }),
            StoreAction::SetDesiredState { id, desired } => self.edit_task(id, stamp, |task| {
                if desired < task.desired_state {
                    let from = task.desired_state.as_str().to_owned();
                    let to = desired.as_str().to_owned();
                    return Err(Refused::Backwards { id: ObjectId::Task(id), from, to });
                }
                task.desired_state = desired;
                Ok(())
            }),

            StoreAction::SetNodeStatus { id, status } => {
                let node = edited(&self.nodes, id, stamp, |node| node.status = status)?;
                self.replace(Object::Node(node))
            }
            StoreAction::SetNodeDescription { id, description } => {
                let node = edited(&self.nodes, id, stamp, |node| node.description = Some(description))?;
                self.replace(Object::Node(node))
            }
            StoreAction::SetNodeAttachments { id, attachments } => {
                let node = edited(&self.nodes, id, stamp, |node| node.attachments = attachments)?;
                self.replace(Object::Node(node))
            }

            StoreAction::SetNetworkKeys { id, keys } => {
                keys_advance(found(&self.clusters, id)?, &keys)?;
                let cluster = edited(&self.clusters, id, stamp, |cluster| cluster.network_keys = keys)?;
                self.replace(Object::Cluster(cluster))
            }

            StoreAction::SetServiceEndpoint { id, endpoint } => {
                let service = edited(&self.services, id, stamp, |service| service.endpoint = Some(endpoint))?;
                self.replace(Object::Service(service))
            }
            StoreAction::SetUpdateStatus { id, spec_version, status } => {
                let current = found(&self.services, id)?.spec_version;
                if current != spec_version {
                    return Err(Refused::Stale { id: ObjectId::Service(id), read: spec_version, current });
                }
                let service = edited(&self.services, id, stamp, |service| service.update_status = Some(status))?;
                self.replace(Object::Service(service))
            }
        }
    }

    fn create(&mut self, object: Object, stamp: Meta) -> Result<Event, Refused> {
        let object = match object {
            Object::Cluster(o) => checked_new(&self.clusters, o, stamp)?,
            Object::Node(o) => checked_new(&self.nodes, o, stamp)?,
            Object::Service(o) => checked_new(&self.services, o, stamp)?,
            Object::Task(o) => checked_new(&self.tasks, o, stamp)?,
            Object::Network(o) => checked_new(&self.networks, o, stamp)?,
            Object::Secret(o) => checked_new(&self.secrets, o, stamp)?,
            Object::Config(o) => checked_new(&self.configs, o, stamp)?,
        };
        self.put(object.clone());
        Ok(Event::Created(object))
    }

    fn update(&mut self, object: Object, stamp: Meta) -> Result<Event, Refused> {
        let object = match object {
            Object::Cluster(o) => checked_update(&self.clusters, o, stamp)?,
            Object::Node(o) => checked_update(&self.nodes, o, stamp)?,
            Object::Service(o) => checked_update(&self.services, o, stamp)?,
            Object::Task(o) => checked_update(&self.tasks, o, stamp)?,
            Object::Network(o) => checked_update(&self.networks, o, stamp)?,
            Object::Secret(o) => checked_update(&self.secrets, o, stamp)?,
            Object::Config(o) => checked_update(&self.configs, o, stamp)?,
        };
        self.replace(object)
    }

    /// Replaces a task with a copy modified by `edit`, unless `edit` fails.
    fn edit_task(
        &mut self,
        id: TaskId,
        stamp: Meta,
        edit: impl FnOnce(&mut Task) -> Result<(), Refused>,
    ) -> Result<Event, Refused> {
        let stored = self.tasks.get_mut(id).ok_or(Refused::NotFound(ObjectId::Task(id)))?;
        let mut task = Task::clone(stored);
        edit(&mut task)?;
        task.meta = task.meta.changed(stamp);
        let new = Arc::new(task);
        let old = std::mem::replace(stored, new.clone());
        self.index_task(Some(&old), Some(&new));
        Ok(Event::Updated { old: Object::Task(old), new: Object::Task(new) })
    }

    fn replace(&mut self, new: Object) -> Result<Event, Refused> {
        let old = self.put(new.clone()).ok_or(Refused::NotFound(new.id()))?;
        Ok(Event::Updated { old, new })
    }
}

fn found<T: Stored>(table: &Table<T>, id: Id<T::Kind>) -> Result<&Arc<T>, Refused> {
    table.get(id).ok_or_else(|| Refused::NotFound(T::wrap_id(id)))
}

fn unchanged<T: Stored>(current: &T, read: Version) -> Result<(), Refused> {
    let version = current.meta().version;
    if version == read { Ok(()) } else { Err(Refused::Stale { id: T::wrap_id(current.id()), read, current: version }) }
}

fn advances(current: &Task, to: TaskState) -> Result<(), Refused> {
    if to >= current.status.state {
        return Ok(());
    }
    let from = current.status.state.as_str().to_owned();
    Err(Refused::Backwards { id: ObjectId::Task(current.id), from, to: to.as_str().to_owned() })
}

fn name_free<T: Stored>(table: &Table<T>, object: &T) -> Result<(), Refused> {
    match table.name_holder(object) {
        None => Ok(()),
        Some(holder) => {
            let name = object.unique_name().unwrap_or_default().to_owned();
            Err(Refused::NameTaken { name, holder: T::wrap_id(holder) })
        }
    }
}

fn checked_new<T: Stored + Clone>(table: &Table<T>, mut object: Arc<T>, stamp: Meta) -> Result<Object, Refused> {
    if table.get(object.id()).is_some() {
        return Err(Refused::IdTaken(T::wrap_id(object.id())));
    }
    name_free(table, &object)?;
    // The proposal usually holds the only reference, so `make_mut` rarely copies.
    *Arc::make_mut(&mut object).meta_mut() = stamp;
    Ok(T::wrap(object))
}

fn checked_update<T: Stored + Clone>(table: &Table<T>, mut object: Arc<T>, stamp: Meta) -> Result<Object, Refused> {
    let current = found(table, object.id())?;
    unchanged(current.as_ref(), object.meta().version)?;
    name_free(table, &object)?;
    *Arc::make_mut(&mut object).meta_mut() = current.meta().changed(stamp);
    Ok(T::wrap(object))
}

fn edited<T: Stored + Clone>(
    table: &Table<T>,
    id: Id<T::Kind>,
    stamp: Meta,
    edit: impl FnOnce(&mut T),
) -> Result<Arc<T>, Refused> {
    let current = found(table, id)?;
    let mut object = T::clone(current);
    edit(&mut object);
    *object.meta_mut() = current.meta().changed(stamp);
    Ok(Arc::new(object))
}

/// Refuses network keys unless one of them is newer than all of the cluster's.
fn keys_advance(cluster: &Cluster, keys: &[EncryptionKey]) -> Result<(), Refused> {
    let newest = |keys: &[EncryptionKey]| keys.iter().map(|key| key.lamport_time).max().unwrap_or(0);
    let current = newest(&cluster.network_keys);
    let proposed = newest(keys);
    if proposed <= current {
        let id = ObjectId::Cluster(cluster.id);
        return Err(Refused::Backwards { id, from: format!("key {current}"), to: format!("key {proposed}") });
    }
    Ok(())
}
