//! A table of objects of one kind, indexed by ID and name.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::*;

/// An object that can be stored in a [`Table`].
pub trait Stored: Sized {
    /// The marker type of the object's ID.
    type Kind: 'static;

    /// Returns the object's ID.
    fn id(&self) -> Id<Self::Kind>;
    /// Returns the object's metadata.
    fn meta(&self) -> &Meta;
    /// Returns the object's metadata for the store to update.
    fn meta_mut(&mut self) -> &mut Meta;
    /// Returns the object's name, or `None` if objects of this kind don't need unique names.
    fn unique_name(&self) -> Option<&str>;
    /// Converts the object to an [`Object`].
    fn wrap(this: Arc<Self>) -> Object;
    /// Converts the ID to an [`ObjectId`].
    fn wrap_id(id: Id<Self::Kind>) -> ObjectId;
}

macro_rules! stored {
    ($($type:ident, $kind:ident, |$o:ident| $name:expr;)*) => {$(
        impl Stored for $type {
            type Kind = $kind;
            fn id(&self) -> Id<$kind> { self.id }
            fn meta(&self) -> &Meta { &self.meta }
            fn meta_mut(&mut self) -> &mut Meta { &mut self.meta }
            fn unique_name(&self) -> Option<&str> { let $o = self; $name }
            fn wrap(this: Arc<Self>) -> Object { Object::$type(this) }
            fn wrap_id(id: Id<$kind>) -> ObjectId { ObjectId::$type(id) }
        }
    )*};
}

stored! {
    Cluster, ClusterKind, |c| Some(&c.spec.annotations.name);
    Node, NodeKind, |_n| None;
    Service, ServiceKind, |s| Some(&s.spec.annotations.name);
    Task, TaskKind, |_t| None;
    Network, NetworkKind, |n| Some(&n.spec.annotations.name);
    Secret, SecretKind, |s| Some(&s.spec.annotations.name);
    Config, ConfigKind, |c| Some(&c.spec.annotations.name);
}

/// The objects of one kind.
#[derive(Debug, Clone)]
pub struct Table<T: Stored> {
    objects: BTreeMap<Id<T::Kind>, Arc<T>>,
    // The keys are lowercase, because SwarmKit's names are case-insensitive.
    names: BTreeMap<String, Id<T::Kind>>,
}

impl<T: Stored> Default for Table<T> {
    fn default() -> Self {
        Self { objects: BTreeMap::new(), names: BTreeMap::new() }
    }
}

impl<T: Stored> Table<T> {
    /// Returns the object with this ID.
    pub fn get(&self, id: Id<T::Kind>) -> Option<&Arc<T>> {
        self.objects.get(&id)
    }

    /// Returns the object with this name, ignoring case.
    pub fn by_name(&self, name: &str) -> Option<&Arc<T>> {
        self.names.get(&name.to_lowercase()).and_then(|id| self.objects.get(id))
    }

    /// Returns all objects, sorted by ID.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<T>> {
        self.objects.values()
    }

    /// Returns the number of objects.
    pub fn len(&self) -> usize {
        self.objects.len()
    }

    /// Returns whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// Returns the ID of another object with the same name, if there is one.
    pub(super) fn name_holder(&self, object: &T) -> Option<Id<T::Kind>> {
        let name = object.unique_name().filter(|name| !name.is_empty())?;
        self.names.get(&name.to_lowercase()).copied().filter(|holder| *holder != object.id())
    }

    /// Returns the names in use.
    #[cfg(test)]
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.names.keys()
    }

    /// Returns a mutable reference so that the caller can replace the object. The replacement must have the same ID and
    /// name.
    pub(super) fn get_mut(&mut self, id: Id<T::Kind>) -> Option<&mut Arc<T>> {
        self.objects.get_mut(&id)
    }

    pub(super) fn put(&mut self, object: Arc<T>) -> Option<Arc<T>> {
        let id = object.id();
        let name = object.unique_name().map(str::to_lowercase);
        let old = self.objects.insert(id, object);
        if let Some(old_name) = old.as_ref().and_then(|old| old.unique_name().map(str::to_lowercase)) {
            self.names.remove(&old_name);
        }
        if let Some(name) = name.filter(|name| !name.is_empty()) {
            self.names.insert(name, id);
        }
        old
    }

    pub(super) fn take(&mut self, id: Id<T::Kind>) -> Option<Arc<T>> {
        let old = self.objects.remove(&id)?;
        if let Some(name) = old.unique_name() {
            self.names.remove(&name.to_lowercase());
        }
        Some(old)
    }
}
