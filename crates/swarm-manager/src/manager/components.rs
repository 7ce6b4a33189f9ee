//! The control plane components that run on the leader. The manager drives all of them through the `Component` trait.
//! The dispatcher has its own field, because the manager also passes agent messages to it.

use swarm_types::IdSource;

use crate::allocator::Allocator;
use crate::ca::RootRotator;
use crate::component::Component;
use crate::dispatcher::Dispatcher;
use crate::orchestrator::{ConstraintEnforcer, ServiceOrchestrator, TaskReaper};
use crate::scheduler::Scheduler;

pub(super) struct Components {
    pub dispatcher: Dispatcher,
    others: Vec<Box<dyn Component + Send>>,
}

impl Components {
    pub fn new(ids: &mut IdSource) -> Self {
        let others: Vec<Box<dyn Component + Send>> = vec![
            Box::new(ServiceOrchestrator::new(IdSource::from_seed(ids.next_u64()))),
            Box::new(Allocator::new()),
            Box::new(Scheduler::new()),
            Box::new(TaskReaper::new()),
            Box::new(ConstraintEnforcer::new()),
            Box::new(RootRotator::default()),
        ];
        Self { dispatcher: Dispatcher::new(IdSource::from_seed(ids.next_u64())), others }
    }

    pub fn iter(&self) -> impl Iterator<Item = &dyn Component> {
        let others = self.others.iter().map(|component| &**component as &dyn Component);
        others.chain([&self.dispatcher as &dyn Component])
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut dyn Component> {
        let others = self.others.iter_mut().map(|component| &mut **component as &mut dyn Component);
        others.chain([&mut self.dispatcher as &mut dyn Component])
    }
}
