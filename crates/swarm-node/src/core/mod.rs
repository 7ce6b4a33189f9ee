//! The node's event loop and its handle.
//!
//! One task on a single-threaded runtime owns all of the node's swarm state (`Core`): the agent and, on managers, the
//! [`swarm_manager::manager::Manager`]. The loop never blocks. Slow work (network, disk, containers) runs elsewhere and
//! reports back as a `LoopEvent`. Each iteration handles one input, then processes the outputs of the manager and the agent
//! until none are left.
//!
//! The main modules are:
//!
//! - `active_node`: the state of a node that belongs to a swarm.
//! - `managing`: the additional state of a manager.
//! - `serving`: requests from other nodes.
//! - `forwarding`: routing requests to the leader.
//! - `raft_group`: adding managers to the Raft group.
//! - `joining`: creating and joining a swarm.
//! - `locking`: autolock.
//! - `disk_failure`: recovering from failed writes.
//! - `force_new_cluster`: recovering from a loss of quorum.
//! - `logs`: task logs from all nodes.

mod active_node;
mod address;
mod agent_log;
mod disk_failure;
mod first_certificate;
mod force_new_cluster;
mod forwarding;
mod handle;
mod held_sessions;
mod identity;
mod info;
mod issuing;
mod joining;
pub mod locking;
mod log_broker;
mod logs;
mod manager_log;
mod managing;
pub mod messages;
mod new_root;
mod raft_group;
mod renewal;
mod renewal_schedule;
mod secrets;
mod serving;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarm_agent::RuntimeEvent;
use swarm_types::{AgentMessage, NodeId, TaskId, Timestamp};
pub use swarm_types::{InitOptions, JoinOptions, LocalNodeState, LogRequest, SwarmCounts, SwarmInfo};
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

pub use address::advertise_candidates;
pub use handle::NodeHandle;
/// An error with Docker's wording. Its `kind` determines the HTTP status.
pub use swarm_manager::control_api::ControlError as NodeError;
pub use swarm_manager::control_api::ControlErrorKind as NodeErrorKind;
use swarm_manager::manager::TICK;
pub use swarm_manager::store::SwarmEvent;

use crate::agent_io::LinkEvent;
use crate::clock::{Clock, sleep_until};
use crate::runner::{RunnerEvent, TaskRunner};
use crate::storage::{DirLock, RaftLog, StorageError, Written, create_private_dir};
use crate::transport::{Incoming, Loss, SWARM_PORT};
use active_node::{ActiveNode, Turn};
use forwarding::PendingRequest;
use handle::{Command, Reply};
use identity::Identity;
use joining::{Entered, Joining};
use raft_group::{GroupChecked, GroupJoined};
use renewal::Renewed;

/// The number of events queued for the event loop before senders block.
const MAILBOX: usize = 1024;

/// The options for starting a node.
pub struct NodeOptions {
    /// The state directory. Swarm state is stored in its `swarm` subdirectory.
    pub state_dir: PathBuf,
    /// The advertise address to use if the user doesn't specify one.
    pub advertise_addr: Option<IpAddr>,
    /// The listen address to use if the user doesn't specify one. Defaults to all interfaces.
    pub listen_addr: Option<IpAddr>,
    /// The port to listen on if the user doesn't specify one. This is 2377 except in tests.
    pub port: u16,
    /// The length of a Raft tick. This is [`TICK`] except in tests.
    pub tick: Duration,
    /// Runs the node's tasks.
    pub runner: Arc<dyn TaskRunner>,
    /// The node's clock.
    pub clock: Clock,
}

impl NodeOptions {
    /// Returns the default options for the given state directory and runner.
    pub fn new(state_dir: PathBuf, runner: Arc<dyn TaskRunner>) -> Self {
        Self {
            state_dir,
            advertise_addr: None,
            listen_addr: None,
            port: SWARM_PORT,
            tick: TICK,
            runner,
            clock: Clock::default(),
        }
    }
}

/// Restores a node from disk and starts its event loop, which runs until [`NodeHandle::shutdown`] is called.
pub fn start(options: NodeOptions) -> Result<(NodeHandle, JoinHandle<()>), StorageError> {
    let dir = options.state_dir.join("swarm");
    create_private_dir(&options.state_dir)?;
    let lock = DirLock::take(&options.state_dir)?;

    let (handle, commands) = NodeHandle::new();
    let (mailbox, loop_events) = mpsc::channel(MAILBOX);
    let (written, writes) = mpsc::unbounded_channel();
    let (lost, losses) = mpsc::channel(64);
    let runner_events = options.runner.events();
    let context =
        Context { options: Arc::new(options), dir, mailbox, written, lost, events: handle.event_sender(), epoch: 0 };

    let mut core = Core { context, joining: None, active: None, locked: None, broken: None, _lock: lock };
    if let Err(error) = core.restore() {
        error!("failed to restore this node's swarm state: {error}");
        core.broken = Some(error.to_string());
    }

    let inputs = Inputs { commands, loop_events, writes, losses, runner_events };
    let running = tokio::spawn(core.run(inputs));
    Ok((handle, running))
}

/// State shared by all parts of the event loop.
#[derive(Clone)]
pub(crate) struct Context {
    options: Arc<NodeOptions>,
    /// The directory that holds the swarm state.
    dir: PathBuf,
    mailbox: mpsc::Sender<(u64, LoopEvent)>,
    written: mpsc::UnboundedSender<(u64, Written)>,
    lost: mpsc::Sender<Loss>,
    events: broadcast::Sender<SwarmEvent>,
    /// Incremented whenever the node enters or leaves a swarm. Events from an earlier epoch are dropped.
    epoch: u64,
}

impl Context {
    /// Runs `work` in the background and delivers its result to the event loop.
    fn spawn(&self, work: impl Future<Output = LoopEvent> + Send + 'static) {
        let mailbox = self.mailbox.clone();
        let epoch = self.epoch;
        tokio::spawn(async move {
            let loop_event = work.await;
            let _ = mailbox.send((epoch, loop_event)).await;
        });
    }

    /// Returns the current time on the node's clock.
    fn now(&self) -> Timestamp {
        self.options.clock.now()
    }

    fn wrap<T>(&self, make: fn(T) -> LoopEvent) -> impl Fn(T) -> (u64, LoopEvent) + Clone + Send + Sync + 'static
    where
        T: 'static,
    {
        let epoch = self.epoch;
        move |content| (epoch, make(content))
    }
}

/// An event that background work (network, disk or containers) delivers to the event loop.
pub(crate) enum LoopEvent {
    /// A new connection to the swarm port.
    Incoming(Box<Incoming>),
    /// A Raft message from another manager.
    Raft { from: NodeId, bytes: Vec<u8> },
    /// A message from another node's agent.
    Agent { connection: u64, node: NodeId, message: AgentMessage },
    /// Another node's agent disconnected.
    AgentGone { connection: u64, node: NodeId },
    /// An event on the local agent's connection to a manager, with the number that identifies the connection.
    Link(u64, LinkEvent),
    /// An event from a task's container.
    Runtime(TaskId, RuntimeEvent),
    /// The result of a joining node's certificate request.
    Entered(Box<Result<Entered, NodeError>>),
    /// The leader's response to this manager's request to join the Raft group.
    GroupJoined(Result<GroupJoined, NodeError>),
    /// The result of checking that a prospective Raft member is reachable.
    GroupChecked(Box<GroupChecked>),
    /// The result of asking an external CA to sign a node certificate.
    Signed(Box<issuing::Signed>),
    /// The result of renewing this node's certificate.
    Renewed(Box<Result<Renewed, NodeError>>),
    /// A node didn't connect in time to send a requested log stream.
    LogExpired(u64),
    /// A request that hasn't reached the leader and must be routed again.
    Control(Box<PendingRequest>),
}

struct Inputs {
    commands: mpsc::Receiver<Command>,
    loop_events: mpsc::Receiver<(u64, LoopEvent)>,
    writes: mpsc::UnboundedReceiver<(u64, Written)>,
    losses: mpsc::Receiver<Loss>,
    runner_events: mpsc::UnboundedReceiver<(TaskId, RunnerEvent)>,
}

/// What wakes the event loop.
enum LoopInput {
    Command(Command),
    Event(u64, LoopEvent),
    Written(u64, Written),
    Loss(Loss),
    Runner(TaskId, RunnerEvent),
    Timeout,
}

impl Inputs {
    async fn next(&mut self, deadline: Option<tokio::time::Instant>) -> LoopInput {
        tokio::select! {
            Some((epoch, event)) = self.loop_events.recv() => LoopInput::Event(epoch, event),
            Some((generation, written)) = self.writes.recv() => LoopInput::Written(generation, written),
            Some(command) = self.commands.recv() => LoopInput::Command(command),
            Some((task, event)) = self.runner_events.recv() => LoopInput::Runner(task, event),
            Some(loss) = self.losses.recv() => LoopInput::Loss(loss),
            () = sleep_until(deadline) => LoopInput::Timeout,
        }
    }
}

/// All swarm state on this node.
struct Core {
    context: Context,
    joining: Option<Joining>,
    active: Option<Box<ActiveNode>>,
    /// The identity of a manager that is waiting for the unlock key.
    locked: Option<Identity>,
    /// Why the state on disk is unusable. The state is kept until the node leaves the swarm or a backup replaces it.
    broken: Option<String>,
    _lock: DirLock,
}

impl Core {
    /// Restores the state that the daemon had when it last stopped.
    fn restore(&mut self) -> Result<(), StorageError> {
        let (identity, repairs) = Identity::load(&self.context.dir)?;
        for repair in repairs {
            warn!("{repair}");
        }

        let Some(identity) = identity else {
            if self.has_log_without_identity() {
                warn!("{}", messages::half_a_backup(&self.context.dir).message);
                return Ok(());
            }
            // Clean up files left by a failed init or join.
            return active_node::remove_state(&self.context.dir);
        };
        if identity.is_locked() {
            info!("node {} is a locked manager and is waiting for the unlock key", identity.node);
            self.locked = Some(identity);
            return Ok(());
        }

        info!("node {} is in a swarm", identity.node);
        self.context.epoch += 1;
        self.active = Some(Box::new(ActiveNode::restore(self.context.clone(), identity)?));
        Ok(())
    }

    /// Returns whether the node has a Raft log but no identity file. An incomplete backup or a crash during `swarm
    /// init` can cause this. The log is kept until the node creates or joins a swarm.
    fn has_log_without_identity(&self) -> bool {
        RaftLog::exists(&self.context.dir.join("raft"))
    }

    async fn run(mut self, mut inputs: Inputs) {
        let mut shutdown = None;
        let mut stalls = swarm_types::StallDetector::default();
        self.settle();

        while shutdown.is_none() {
            self.follow_clock();
            let due = self.deadline();
            let input = inputs.next(due.map(|at| self.context.options.clock.instant(at))).await;

            let now = self.context.now();
            if let Some(stall) = stalls.wake(now, due)
                && let Some(active) = &mut self.active
            {
                info!("this daemon didn't run for {} ms, so its timeouts are postponed", stall.as_millis());
                active.stalled(now, stall);
            }

            match (input, &mut self.active) {
                (LoopInput::Command(Command::Shutdown(reply)), _) => shutdown = Some(reply),
                (LoopInput::Command(command), _) => self.command(command),
                (LoopInput::Timeout, _) => self.tick(),
                (LoopInput::Event(epoch, event), _) if epoch == self.context.epoch => self.handle_event(event),
                (LoopInput::Written(generation, written), Some(active)) => active.written(generation, written),
                (LoopInput::Runner(task, event), Some(active)) => active.lanes.happened(task, event),
                (LoopInput::Loss(loss), Some(active)) => active.raft_loss(now, loss),
                // The node has left the swarm that this was about.
                (LoopInput::Event(..), _) | (_, None) => {}
            }
            self.settle();
        }

        // Dropping the active node flushes the Raft log and stops its writer thread.
        drop(self);
        if let Some(reply) = shutdown {
            let _ = reply.send(());
        }
    }

    /// Processes all pending outputs, and deletes the swarm state if the node has left or failed to join.
    fn settle(&mut self) {
        let Some(active) = &mut self.active else { return };
        match active.settle(self.context.now()) {
            Turn::Quiet => {}
            Turn::Left(reply) => {
                let result = self.forget_swarm();
                if let Some(reply) = reply {
                    let _ = reply.send(result);
                }
            }
            Turn::NotEntered(reply, error) => {
                if let Err(error) = self.forget_swarm() {
                    warn!("failed to remove leftover swarm state: {error}");
                }
                let _ = reply.send(Err(error));
            }
        }
    }

    fn deadline(&self) -> Option<Timestamp> {
        let joining = self.joining.as_ref().and_then(Joining::deadline);
        let active = self.active.as_ref().and_then(|active| active.deadline());
        joining.into_iter().chain(active).min()
    }

    /// Handles a jump of the system clock. Timeouts keep their remaining duration, but certificate renewal is
    /// rescheduled according to the new system time.
    fn follow_clock(&mut self) {
        let Some(offset_nanos) = self.context.options.clock.follow() else { return };
        info!("the system clock jumped by {} ms", offset_nanos / 1_000_000);
        if let Some(joining) = &mut self.joining {
            joining.clock_set(offset_nanos);
        }
        if let Some(active) = &mut self.active {
            active.clock_set(offset_nanos);
        }
    }

    fn tick(&mut self) {
        let now = self.context.now();
        if let Some(joining) = &mut self.joining {
            joining.tick(now);
        }
        if let Some(active) = &mut self.active {
            active.tick(now);
        }
    }

    fn handle_event(&mut self, loop_event: LoopEvent) {
        match loop_event {
            LoopEvent::Entered(result) => self.entered(*result),
            loop_event => {
                if let Some(active) = &mut self.active {
                    active.handle_event(self.context.now(), loop_event);
                }
            }
        }
    }

    fn command(&mut self, command: Command) {
        match command {
            Command::Init(options, reply) => self.init(*options, reply),
            Command::Join(options, reply) => self.join(*options, reply),
            Command::Leave { force, reply } => self.leave(force, reply),
            Command::Unlock(key, reply) => drop(reply.send(self.unlock(&key))),
            Command::Info(reply) => drop(reply.send(self.info())),
            Command::Counts(reply) => drop(reply.send(self.counts())),
            Command::Control(request, reply) => match &mut self.active {
                Some(active) => active.control(self.context.now(), request, 0, reply),
                None => drop(reply.send(Err(self.no_manager()))),
            },
            Command::Logs(request, reply) => match &mut self.active {
                Some(active) => active.logs(*request, 0, reply),
                None => drop(reply.send(Err(self.no_manager()))),
            },
            Command::Describe => self.active.iter_mut().for_each(|active| active.describe()),
            Command::Shutdown(reply) => drop(reply.send(())),
        }
    }

    /// Returns the error that explains why this node can't serve manager-only requests.
    fn no_manager(&self) -> NodeError {
        match (&self.active, &self.locked) {
            (Some(_), _) => messages::not_a_manager(),
            (None, Some(_)) => messages::locked(),
            (None, None) => messages::not_in_swarm(),
        }
    }

    /// Handles `docker swarm leave`.
    fn leave(&mut self, force: bool, reply: Reply<()>) {
        if self.locked.is_some() || self.broken.is_some() {
            return self.leave_unreadable(force, reply);
        }
        if let Some(joining) = self.joining.take() {
            joining.cancel();
            self.context.epoch += 1;
            let _ = reply.send(Ok(()));
            return;
        }

        let Some(active) = &mut self.active else {
            let _ = reply.send(Err(messages::no_swarm()));
            return;
        };
        match active.leave_warning() {
            Some(warning) if !force => drop(reply.send(Err(warning))),
            _ => active.leave(self.context.now(), reply),
        }
    }

    /// Drops all swarm state, in memory and on disk.
    fn forget_swarm(&mut self) -> Result<(), NodeError> {
        self.active = None;
        self.context.epoch += 1;
        self.context.options.runner.networks(None);
        active_node::remove_state(&self.context.dir).map_err(messages::internal)
    }
}

/// Returns a seed for randomized decisions. Don't use it for secrets.
fn seed() -> u64 {
    let mut bytes = [0; 8];
    match ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut bytes) {
        Ok(()) => u64::from_le_bytes(bytes),
        // The system's random number generator failed, so fall back to the clock, which at least gives each node a
        // different seed. A better fallback isn't needed, because TLS can't work without that generator either.
        Err(_) => u64::from_le_bytes(crate::clock::now().as_nanos().to_le_bytes()),
    }
}

/// Returns a random 128-bit ID that is globally unique.
fn random_id<K>() -> swarm_types::Id<K> {
    swarm_types::Id::from_bits((u128::from(seed()) << 64) | u128::from(seed()))
}

/// How long `docker swarm join` waits. After that, the join continues in the background, as in Docker.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
