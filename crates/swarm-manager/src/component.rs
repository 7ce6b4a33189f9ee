//! The interface shared by all control plane components.

use swarm_types::Timestamp;

use crate::store::{Event, Store, StoreAction};

/// A control plane component that runs on the leader, watches the store and proposes changes to it.
///
/// The manager calls [`start`](Self::start) when it becomes the leader, [`handle`](Self::handle) for every applied
/// event, and [`tick`](Self::tick) whenever the deadline from [`poll_timeout`](Self::poll_timeout) passes. It calls
/// [`poll_actions`](Self::poll_actions) after any of these, unless the component already has a proposal in flight.
///
/// `handle` should only record which objects need attention, and `poll_actions` should read the store to decide what to
/// do. A component isn't notified when an action is rejected because its object has changed (see [`StoreAction`]). It
/// doesn't need to be, because that change produces an event, so the component looks at the object again.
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

    /// Called when the process has stood still for `stall`. Deadlines that draw a conclusion from silence are postponed.
    fn stalled(&mut self, now: Timestamp, stall: std::time::Duration) {
        let _ = (now, stall);
    }

    /// Sets how many tasks a node can run at a time. Called before [`start`](Self::start), and only if there is a limit.
    fn limit_tasks(&mut self, per_node: u32) {
        let _ = per_node;
    }
}

/// Returns how many tasks of one service may run on a node that can run `per_node` tasks. A fifth is held back, so that
/// other containers can start while a runaway service runs or stops.
pub fn service_share(per_node: u32) -> u32 {
    per_node - per_node / 5
}

/// The maximum number of actions in one proposal.
///
/// A component with more actions returns the first batch and is polled again after that batch is applied. SwarmKit
/// allows only 200 changes per transaction, but each of its changes contains a whole task. Our Raft log stores similar
/// actions compactly, so our limit can be higher. Large batches are also faster, because each proposal costs a scan of
/// all nodes and a disk write.
pub const MAX_ACTIONS: usize = 4_000;
