//! A hash of everything that happened in a run, used to detect nondeterminism.

use swarm_manager::store::Event;
use swarm_types::Object;

/// A non-cryptographic hash: FNV-1a, applied to 64-bit words instead of bytes.
#[derive(Debug)]
pub(crate) struct Digest(u64);

impl Default for Digest {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Digest {
    /// Returns the hash of everything added so far.
    pub fn value(&self) -> u64 {
        self.0
    }

    pub fn add(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(17);
    }

    /// Adds a store event to the hash.
    pub fn event(&mut self, event: &Event) {
        let object = event.object();
        self.add(match event {
            Event::Created(_) => 1,
            Event::Updated { .. } => 2,
            Event::Removed(_) => 3,
        });
        self.add(object.meta().version.0);

        match object {
            Object::Task(task) => {
                self.add(task.id.bits() as u64);
                self.add(task.status.state as u64);
                self.add(task.desired_state as u64);
                self.add(task.node_id.map_or(0, |node| node.bits() as u64));
            }
            Object::Node(node) => {
                self.add(node.id.bits() as u64);
                self.add(node.status.state as u64);
            }
            Object::Service(service) => self.add(service.id.bits() as u64),
            _ => {}
        }
    }
}
