//! The node's event loop and the handle on it.
//!
//! One task of a single-threaded runtime owns all of the swarm's state on this node ([`Core`]): the agent, and on
//! managers the [`swarm_manager::manager::Manager`]. Everything that takes time (connections, the disk, containers)
//! happens elsewhere and comes back as [`Mail`]; the loop itself never waits. In each turn it takes one input in, then
//! carries out what manager and agent want until both are quiet.
//!
//! `active_node` is a node's life in one swarm, `managing` what a manager adds, `serving` what other nodes ask of it,
//! `forwarding` the way of requests to the leader, `raft_group` a manager's way into the raft group, `joining` the ways
//! into a swarm, `locking` the way back in for a manager that waits for its key, `alone` the way on for one that has lost
//! the others, `logs` the output of tasks on all nodes.

mod active_node;
mod address;
mod alone;
mod first_certificate;
mod forwarding;
mod handle;
mod identity;
mod info;
mod issuing;
mod joining;
pub mod locking;
mod logs;
mod managing;
pub mod messages;
mod new_root;
mod raft_group;
mod renewal;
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
use tokio::time::Instant;
use tracing::{error, info, warn};

pub use handle::NodeHandle;
/// A refusal with Docker's words: `kind` decides the HTTP status.
pub use swarm_manager::control_api::ControlError as NodeError;
pub use swarm_manager::control_api::ControlErrorKind as NodeErrorKind;
use swarm_manager::manager::TICK;
pub use swarm_manager::store::SwarmEvent;

use crate::agent_io::LinkEvent;
use crate::clock::Clock;
use crate::runner::{RunnerEvent, TaskRunner};
use crate::storage::{DirLock, RaftLog, StorageError, Written, create_private_dir};
use crate::transport::{Incoming, Loss, SWARM_PORT};
use active_node::{ActiveNode, Turn};
use forwarding::Unheard;
use handle::{Command, Reply};
use identity::Identity;
use joining::{Entered, Joining};
use raft_group::{GroupChecked, GroupJoined};
use renewal::Renewed;

/// Messages that may wait for the event loop before their senders do.
const MAILBOX: usize = 1024;

/// What a node is started with.
pub struct NodeOptions {
    /// Where everything of the swarm is kept, in the folder `swarm` below.
    pub state_dir: PathBuf,
    /// The advertised address if the user gives none.
    pub advertise_addr: Option<IpAddr>,
    /// Where to listen if the user names no address; default: everywhere.
    pub listen_addr: Option<IpAddr>,
    /// Where to listen if the user names no port; 2377 but in tests.
    pub port: u16,
    /// How long raft's ticks last; [`TICK`] but in tests.
    pub tick: Duration,
    /// Runs tasks.
    pub runner: Arc<dyn TaskRunner>,
    /// The node's time.
    pub clock: Clock,
}

impl NodeOptions {
    /// The options of a node that leaves everything else to the user.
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

/// Starts a node's event loop with what is on its disk. It ends by [`NodeHandle::shutdown`].
pub fn start(options: NodeOptions) -> Result<(NodeHandle, JoinHandle<()>), StorageError> {
    let dir = options.state_dir.join("swarm");
    create_private_dir(&options.state_dir)?;
    let lock = DirLock::take(&options.state_dir)?;
    let (handle, commands) = NodeHandle::new();
    let (mailbox, mail) = mpsc::channel(MAILBOX);
    let (written, writes) = mpsc::unbounded_channel();
    let (lost, losses) = mpsc::channel(64);
    let runner_events = options.runner.events();
    let context =
        Context { options: Arc::new(options), dir, mailbox, written, lost, events: handle.event_sender(), epoch: 0 };
    let mut core = Core { context, joining: None, active: None, locked: None, broken: None, _lock: lock };
    if let Err(error) = core.restore() {
        error!("this node is not in its swarm: {error}");
        core.broken = Some(error.to_string());
    }
    let inputs = Inputs { commands, mail, writes, losses, runner_events };
    let running = tokio::spawn(core.run(inputs));
    Ok((handle, running))
}

/// What the parts of the event loop share.
#[derive(Clone)]
pub(crate) struct Context {
    options: Arc<NodeOptions>,
    /// The folder of the swarm's state.
    dir: PathBuf,
    mailbox: mpsc::Sender<(u64, Mail)>,
    written: mpsc::UnboundedSender<(u64, Written)>,
    lost: mpsc::Sender<Loss>,
    events: broadcast::Sender<SwarmEvent>,
    /// Which stay in a swarm this is: mail of an earlier one is dropped.
    epoch: u64,
}

impl Context {
    /// Does something elsewhere, whose result comes back as mail.
    fn spawn(&self, work: impl Future<Output = Mail> + Send + 'static) {
        let (mailbox, epoch) = (self.mailbox.clone(), self.epoch);
        tokio::spawn(async move {
            let mail = work.await;
            let _ = mailbox.send((epoch, mail)).await;
        });
    }

    /// The node's time.
    fn now(&self) -> Timestamp {
        self.options.clock.now()
    }

    fn wrap<T>(&self, make: fn(T) -> Mail) -> impl Fn(T) -> (u64, Mail) + Clone + Send + Sync + 'static
    where
        T: 'static,
    {
        let epoch = self.epoch;
        move |content| (epoch, make(content))
    }
}

/// What comes back to the event loop.
pub(crate) enum Mail {
    /// A connection to the swarm port.
    Incoming(Box<Incoming>),
    /// A raft message of another manager.
    Raft { from: NodeId, bytes: Vec<u8> },
    /// A message of another node's agent.
    Agent { connection: u64, node: NodeId, message: AgentMessage },
    /// Its connection ended.
    AgentGone { connection: u64, node: NodeId },
    /// Something happened on the agent's own link (of this number).
    Link(u64, LinkEvent),
    /// A task's container.
    Runtime(TaskId, RuntimeEvent),
    /// A join got its certificate, or did not.
    Entered(Box<Result<Entered, NodeError>>),
    /// The leader's answer to a manager that wants into the raft group.
    GroupJoined(Result<GroupJoined, NodeError>),
    /// A prospective member of the raft group was looked at.
    GroupChecked(Box<GroupChecked>),
    /// An authority signed a node's certificate, or did not.
    Signed(Box<issuing::Signed>),
    /// A new certificate.
    Renewed(Box<Result<Renewed, NodeError>>),
    /// A log stream that nobody connected for.
    LogExpired(u64),
    /// A request that did not reach the leader: to be passed on anew.
    Control(Box<Unheard>),
}

struct Inputs {
    commands: mpsc::Receiver<Command>,
    mail: mpsc::Receiver<(u64, Mail)>,
    writes: mpsc::UnboundedReceiver<(u64, Written)>,
    losses: mpsc::Receiver<Loss>,
    runner_events: mpsc::UnboundedReceiver<(TaskId, RunnerEvent)>,
}

/// All of the swarm's state on this node.
struct Core {
    context: Context,
    joining: Option<Joining>,
    active: Option<Box<ActiveNode>>,
    /// A manager's identity that waits for the unlock key.
    locked: Option<Identity>,
    /// Why what is on disk cannot be used. It stays there until the node leaves the swarm, or a backup takes its place.
    broken: Option<String>,
    _lock: DirLock,
}

impl Core {
    /// Goes on where the daemon was before it ended.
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
            // The files of a failed init or join belong to no swarm.
            return active_node::remove_state(&self.context.dir);
        };
        if identity.is_locked() {
            info!("node {} is a locked manager: it waits for the unlock key", identity.node);
            self.locked = Some(identity);
            return Ok(());
        }
        info!("node {} is in a swarm", identity.node);
        self.context.epoch += 1;
        self.active = Some(Box::new(ActiveNode::restore(self.context.clone(), identity)?));
        Ok(())
    }

    /// Whether a node outside any swarm has a raft log: of a backup that is not whole, or of an init that a crash cut off. It stays until
    /// the node makes or joins a swarm.
    fn has_log_without_identity(&self) -> bool {
        RaftLog::exists(&self.context.dir.join("raft"))
    }

    async fn run(mut self, mut inputs: Inputs) {
        let mut shutdown = None;
        self.settle();
        while shutdown.is_none() {
            self.follow_clock();
            let deadline = self.deadline().map(|at| self.context.options.clock.instant(at));
            tokio::select! {
                Some((epoch, mail)) = inputs.mail.recv() => {
                    if epoch == self.context.epoch {
                        self.mail(mail);
                    }
                }
                Some((generation, written)) = inputs.writes.recv() => {
                    if let Some(active) = &mut self.active {
                        active.written(generation, written);
                    }
                }
                Some(command) = inputs.commands.recv() => match command {
                    Command::Shutdown(reply) => shutdown = Some(reply),
                    command => self.command(command),
                },
                Some((task, event)) = inputs.runner_events.recv() => {
                    if let Some(active) = &mut self.active {
                        active.lanes.happened(task, event);
                    }
                }
                Some(loss) = inputs.losses.recv() => {
                    if let Some(active) = &mut self.active {
                        active.raft_loss(self.context.now(), loss);
                    }
                }
                () = sleep_until(deadline) => self.tick(),
                else => break,
            }
            self.settle();
        }
        // Dropping the active node ends the raft log's thread after what is queued.
        drop(self);
        if let Some(reply) = shutdown {
            let _ = reply.send(());
        }
    }

    /// Carries out what manager and agent want, until both are quiet.
    fn settle(&mut self) {
        let turn = match &mut self.active {
            Some(active) => active.settle(self.context.now()),
            None => return,
        };
        match turn {
            Turn::Quiet => {}
            Turn::Left(reply) => {
                let result = self.forget_swarm();
                if let Some(reply) = reply {
                    let _ = reply.send(result);
                }
            }
            Turn::NotEntered(reply, error) => {
                if let Err(error) = self.forget_swarm() {
                    warn!("what is left of a swarm that this node is not in: {error}");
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

    /// Where the machine's clock was set, everybody goes on waiting as long as before; only a certificate's time may have come.
    fn follow_clock(&mut self) {
        let Some(by) = self.context.options.clock.follow() else { return };
        info!("the machine's clock was set by {} ms", by / 1_000_000);
        if let Some(joining) = &mut self.joining {
            joining.clock_set(by);
        }
        if let Some(active) = &mut self.active {
            active.clock_set(by);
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

    fn mail(&mut self, mail: Mail) {
        match mail {
            Mail::Entered(result) => self.entered(*result),
            mail => {
                if let Some(active) = &mut self.active {
                    active.mail(self.context.now(), mail);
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
            Command::Shutdown(reply) => drop(reply.send(())),
        }
    }

    /// Why nothing can be asked of the managers here.
    fn no_manager(&self) -> NodeError {
        match (&self.active, &self.locked) {
            (Some(_), _) => messages::not_a_manager(),
            (None, Some(_)) => messages::locked(),
            (None, None) => messages::not_in_swarm(),
        }
    }

    /// `docker swarm leave`.
    fn leave(&mut self, force: bool, reply: Reply<()>) {
        if self.locked.is_some() || self.broken.is_some() {
            return self.leave_unread(force, reply);
        }
        if let Some(joining) = self.joining.take() {
            joining.give_up();
            self.context.epoch += 1;
            let _ = reply.send(Ok(()));
            return;
        }
        let Some(active) = &mut self.active else {
            let _ = reply.send(Err(messages::no_swarm()));
            return;
        };
        match active.leave_warning().filter(|_| !force) {
            Some(warning) => drop(reply.send(Err(warning))),
            None => active.leave(self.context.now(), reply),
        }
    }

    /// Out of the swarm: nothing of it stays.
    fn forget_swarm(&mut self) -> Result<(), NodeError> {
        self.active = None;
        self.context.epoch += 1;
        self.context.options.runner.networks(None);
        active_node::remove_state(&self.context.dir)
            .map_err(|error| NodeError::new(NodeErrorKind::Internal, error.to_string()))
    }
}

/// Waits for a point in time, or for ever.
async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Seeds of the core's random choices; not for secrets.
fn seed() -> u64 {
    let mut bytes = [0; 8];
    match ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut bytes) {
        Ok(()) => u64::from_le_bytes(bytes),
        // Without entropy TLS does not work either; the clock keeps nodes apart.
        Err(_) => u64::from_le_bytes(crate::clock::now().as_nanos().to_le_bytes()),
    }
}

/// A random 128 bits for ids that must be unique in the world.
fn random_id<K>() -> swarm_types::Id<K> {
    swarm_types::Id::from_bits((u128::from(seed()) << 64) | u128::from(seed()))
}

/// How long a join may take before the caller is told that it goes on in the background, as Docker's.
const JOIN_PATIENCE: Duration = Duration::from_secs(20);
