//! The interface shared by all control plane components.

use swarm_types::Timestamp;

use crate::store::{Event, Store, StoreAction};

/// A control plane component that runs on the leader, watches the store and proposes changes to it.
///
/// The manager calls [`start`](Self::start) when it becomes the leader, [`handle`](Self::handle) for every applied
/// event, and [`tick`](Self::tick) whenever the deadline from [`poll_timeout`](Self::poll_timeout) passes. It calls
/// [`poll_actions`](Self::poll_actions) after any of these, unless the component already has a proposal in flight.
///
/// `handle` should only mark the affected objects, and `poll_actions` should decide by reading the store. A component
/// isn't notified when an action is rejected as stale (see [`StoreAction`]). Instead, the event that made the action
/// stale marks the object again.
pub trait Component {
    /// Returns a short name for logs, such as `scheduler`.
    fn name(&self) -> &'static str;

    /// Resets all state and scans the whole store. Called when this manager becomes the leader.
    fn start(&mut self, now: Timestamp, store: &Store);

    /// Handles an event that has already been applied to `store`.
    fn handle(&mut self, now: Timestamp, event: &Event, store: &Store);

    /// Called when the deadline from `poll_timeout` has passed.
    fn tick(&mut self, now: Timestamp, store: &Store);

    /// Returns the changes to propose, based on the current `store`. They are proposed as one non-atomic batch, so a
    /// rejected action doesn't affect the others.
    fn poll_actions(&mut self, now: Timestamp, store: &Store) -> Vec<StoreAction>;

    /// Returns when to call `tick` next, if at all.
    fn poll_timeout(&self) -> Option<Timestamp>;

    /// Shifts pending deadlines after the clock was adjusted by `offset_nanos`. The default implementation does
    /// nothing, which suits components without timers.
    fn clock_set(&mut self, offset_nanos: i64) {
        let _ = offset_nanos;
    }
}

/// The maximum number of actions in one proposal.
///
/// A component with more actions returns the first batch and is polled again after that batch is applied. SwarmKit
/// allows 200 changes per transaction, each carrying a whole task. Our limit is higher for two reasons: similar actions
/// are stored compactly in the Raft log, and each proposal costs a scan of all nodes and a disk write.
pub const MAX_ACTIONS: usize = 4_000;
