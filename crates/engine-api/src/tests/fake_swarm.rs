//! A fake swarm backend. It acts either as a node that isn't in a swarm, or as the only manager of a swarm that is
//! stored in memory. No orchestrator runs, so services get no tasks.

use std::sync::{Arc, Mutex};

use container_engine::{SwarmFuture, SwarmNetworks};
use container_runtime::{Error, Kind, Result};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use swarm_manager::control_api::{
    ClusterView, ControlError, ControlErrorKind, ControlRequest, ControlResponse, Decision, handle, refusal,
};
use swarm_manager::store::{Proposal, ProposalId, Store, StoreAction, SwarmEvent};
use swarm_types::*;
use tokio::sync::{broadcast, mpsc};

use crate::{NetworkStatus, Swarm, SwarmReply};

/// A fake `Swarm` backend. Its default value acts as a node that isn't in a swarm.
#[derive(Default)]
pub struct FakeSwarm {
    manager: Option<Mutex<(Store, IdSource)>>,
}

impl FakeSwarm {
    /// Creates a swarm with this node as its manager.
    pub fn new() -> Self {
        let cluster = Cluster::new(ClusterId::from_bits(1));
        let mut store = Store::default();
        apply(&mut store, vec![StoreAction::Create(Object::Cluster(Arc::new(cluster)))]).unwrap();
        Self { manager: Some(Mutex::new((store, IdSource::from_seed(1)))) }
    }

    fn ask(&self, request: &ControlRequest) -> std::result::Result<ControlResponse, ControlError> {
        let Some(manager) = &self.manager else { return Err(none()) };
        let (store, ids) = &mut *manager.lock().unwrap();
        match handle(now(), ids, request, store, &ClusterView::default())? {
            Decision::Answer(answer) => Ok(answer),
            Decision::Propose { actions, answer } => match apply(store, actions) {
                Ok(()) => Ok(answer),
                Err(refused) => Err(refusal(request, &refused)),
            },
        }
    }
}

fn now() -> Timestamp {
    Timestamp::from_nanos(container_runtime::now_nanos())
}

fn apply(store: &mut Store, actions: Vec<StoreAction>) -> std::result::Result<(), swarm_manager::store::Refused> {
    let proposal = Proposal { id: ProposalId::default(), now: now(), atomic: true, actions };
    let applied = store.apply(store.version().0 + 1, proposal);
    applied.refused.into_iter().next().map_or(Ok(()), |(_, refused)| Err(refused))
}

fn none() -> ControlError {
    ControlError::new(ControlErrorKind::Unavailable, "not in a swarm")
}

fn refused<T: Send + 'static>() -> SwarmReply<'static, T> {
    ready(Err(none())).boxed()
}

impl Swarm for FakeSwarm {
    fn control(&self, request: ControlRequest) -> SwarmReply<'_, ControlResponse> {
        ready(self.ask(&request)).boxed()
    }

    fn init(&self, _: InitOptions) -> SwarmReply<'_, NodeId> {
        refused()
    }

    fn join(&self, _: JoinOptions) -> SwarmReply<'_, NodeId> {
        refused()
    }

    fn leave(&self, _: bool) -> SwarmReply<'_, ()> {
        refused()
    }

    fn unlock(&self, _: SecretString) -> SwarmReply<'_, ()> {
        refused()
    }

    fn info(&self) -> BoxFuture<'_, SwarmInfo> {
        let info = match &self.manager {
            Some(_) => SwarmInfo { state: LocalNodeState::Active, control_available: true, ..SwarmInfo::default() },
            None => SwarmInfo::default(),
        };
        ready(info).boxed()
    }

    fn counts(&self) -> BoxFuture<'_, Option<SwarmCounts>> {
        ready(None).boxed()
    }

    fn events(&self) -> broadcast::Receiver<SwarmEvent> {
        broadcast::Sender::new(1).subscribe()
    }

    fn logs(&self, _: LogRequest) -> SwarmReply<'_, mpsc::Receiver<LogMessage>> {
        refused()
    }

    fn networks(&self) -> BoxFuture<'_, Vec<Arc<Network>>> {
        ready(Vec::new()).boxed()
    }

    fn network(&self, _: NetworkId) -> BoxFuture<'_, Option<NetworkStatus>> {
        ready(None).boxed()
    }

    fn can_encrypt(&self) -> std::result::Result<(), String> {
        Ok(())
    }
}

impl SwarmNetworks for FakeSwarm {
    fn reserve<'a>(
        &'a self,
        _: &'a str,
        network: &'a str,
        _: Vec<String>,
    ) -> SwarmFuture<'a, Result<(SwarmAttachment, String)>> {
        ready(Err(Error::new(Kind::NotFound, format!("network {network} not found")))).boxed()
    }

    fn release(&self, _: &str, _: Vec<String>) {}

    fn join(&self, _: JoiningContainer) -> SwarmFuture<'_, Result<()>> {
        ready(Ok(())).boxed()
    }

    fn leave<'a>(&'a self, _: &'a str, _: Option<NetworkId>) -> SwarmFuture<'a, ()> {
        ready(()).boxed()
    }
}
