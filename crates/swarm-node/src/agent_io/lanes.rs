//! Passes the agent's commands to the task runner.
//!
//! Each task has its own command queue, called a lane. A lane runs its commands in order, except that a stop command
//! cancels a pending prepare or start command. Container events are reported in lifecycle order.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use swarm_agent::{RuntimeCommand, RuntimeEvent};
use swarm_types::TaskId;
use tokio::sync::mpsc;

use super::pacer::Pacer;
use crate::runner::{Recovered, RunnerEvent, RunningTask, Stopped, TaskInputs, TaskRunner};

/// A callback that delivers a task's event to the event loop.
type Report = Arc<dyn Fn(TaskId, RuntimeEvent) -> ReportFuture + Send + Sync>;
type ReportFuture = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

/// The command queues of all tasks, one per task.
pub struct Lanes {
    runner: Arc<dyn TaskRunner>,
    report: Report,
    pacer: Arc<Pacer>,
    lanes: BTreeMap<TaskId, Lane>,
}

struct Lane {
    commands: mpsc::UnboundedSender<RuntimeCommand>,
    events: mpsc::UnboundedSender<RunnerEvent>,
}

impl Lanes {
    /// Creates an empty set of per-task command queues. Results are converted with `wrap` and sent to `mailbox`.
    pub fn new<M: Send + 'static>(
        runner: Arc<dyn TaskRunner>,
        mailbox: mpsc::Sender<M>,
        wrap: impl Fn(TaskId, RuntimeEvent) -> M + Send + Sync + 'static,
    ) -> Self {
        let report: Report = Arc::new(move |task, event| {
            let mailbox = mailbox.clone();
            let message = wrap(task, event);
            Box::pin(async move { drop(mailbox.send(message).await) })
        });
        Self { runner, report, pacer: Arc::new(Pacer::new()), lanes: BTreeMap::new() }
    }

    /// Queues a command from the agent on its task's lane. The first command spawns the lane's worker.
    pub fn command(&mut self, command: RuntimeCommand) {
        let task = match &command {
            RuntimeCommand::Prepare { task, .. } | RuntimeCommand::Recover { task } => task.id,
            RuntimeCommand::Start { task } | RuntimeCommand::Stop { task, .. } | RuntimeCommand::Remove { task } => {
                *task
            }
        };

        let lane = self
            .lanes
            .entry(task)
            .or_insert_with(|| spawn_lane(task, self.runner.clone(), self.pacer.clone(), self.report.clone()));

        // This can't fail, because the queue's receiver keeps running as long as the sender exists.
        let _ = lane.commands.send(command);
    }

    /// Queues an event from a task's container. Events for unknown tasks are dropped.
    pub fn happened(&mut self, task: TaskId, event: RunnerEvent) {
        if let Some(lane) = self.lanes.get(&task) {
            let _ = lane.events.send(event);
        }
    }

    /// Closes a task's command queue once the task's container has been removed.
    pub fn removed(&mut self, task: TaskId) {
        self.lanes.remove(&task);
    }
}

/// Runs one task's commands in order, and reports its container's events between them.
async fn run(
    task: TaskId,
    runner: Arc<dyn TaskRunner>,
    pacer: Arc<Pacer>,
    mut commands: mpsc::UnboundedReceiver<RuntimeCommand>,
    mut events: mpsc::UnboundedReceiver<RunnerEvent>,
    report: Report,
) {
    // A command that arrived while the previous one was running.
    let mut next = None;
    loop {
        let command = match next.take() {
            Some(command) => command,
            None => tokio::select! {
                biased;
                Some(event) = events.recv() => {
                    report(task, translate(event)).await;
                    continue;
                }
                command = commands.recv() => match command {
                    Some(command) => command,
                    None => return,
                },
            },
        };

        if let Some(event) = execute(command, &*runner, &pacer, &mut commands, &mut next).await {
            report(task, event).await;
        }
    }
}

/// Runs one command, and returns the event to report, if any. A command that arrives on `commands` during a prepare or
/// start is stored in `next`. If it's a stop or remove, it cancels the work, and there is nothing to report.
async fn execute(
    command: RuntimeCommand,
    runner: &dyn TaskRunner,
    pacer: &Pacer,
    commands: &mut mpsc::UnboundedReceiver<RuntimeCommand>,
    next: &mut Option<RuntimeCommand>,
) -> Option<RuntimeEvent> {
    let event = match command {
        RuntimeCommand::Prepare { task, networks, secrets, configs } => {
            let inputs = TaskInputs { secrets, configs, networks };
            match unless_stopped(runner.prepare(task, inputs), commands, next).await? {
                Ok(container_id) => RuntimeEvent::Prepared { container_id },
                Err(error) => RuntimeEvent::PrepareFailed { reason: error.message },
            }
        }

        RuntimeCommand::Start { task } => {
            match unless_stopped(pacer.start(runner.start(task)), commands, next).await? {
                Ok(running) => started(running),
                Err(error) => RuntimeEvent::StartFailed { reason: error.message, exit_code: error.exit_code },
            }
        }

        RuntimeCommand::Stop { task, grace } => match runner.stop(task, grace).await {
            // The exit is reported separately, as an event.
            Stopped::Ended => return None,
            Stopped::NothingRan => RuntimeEvent::Stopped,
        },

        RuntimeCommand::Remove { task } => {
            if let Err(error) = runner.remove(task).await {
                // The daemon finds and removes the leftover container on its next start.
                tracing::warn!("failed to remove the container of task {task}: {}", error.message);
            }
            RuntimeEvent::Removed
        }

        RuntimeCommand::Recover { task } => match runner.recover(task).await {
            Recovered::Absent => RuntimeEvent::Removed,
            Recovered::Prepared { container_id } => RuntimeEvent::Prepared { container_id },
            Recovered::Running(running) => started(running),
            Recovered::Exited(exit) => translate(RunnerEvent::Exited(exit)),
        },
    };
    Some(event)
}

/// Awaits `work`. If a stop or remove command arrives first, cancels `work`, stores the command in `next` and returns
/// `None`.
async fn unless_stopped<T>(
    work: impl Future<Output = T>,
    commands: &mut mpsc::UnboundedReceiver<RuntimeCommand>,
    next: &mut Option<RuntimeCommand>,
) -> Option<T> {
    tokio::pin!(work);
    tokio::select! {
        biased;
        result = &mut work => Some(result),
        command = commands.recv() => match command {
            Some(command @ (RuntimeCommand::Stop { .. } | RuntimeCommand::Remove { .. })) => {
                *next = Some(command);
                None
            }
            // Any other command waits until `work` has finished. No further command can arrive meanwhile, because the
            // agent waits for a response before it sends another.
            Some(command) => {
                let result = work.await;
                *next = Some(command);
                Some(result)
            }
            None => None,
        },
    }
}

fn started(running: RunningTask) -> RuntimeEvent {
    let RunningTask { container_id, pid, host_ports, health_check } = running;
    RuntimeEvent::Started { container_id, pid, host_ports, health_check }
}

fn translate(event: RunnerEvent) -> RuntimeEvent {
    match event {
        RunnerEvent::Healthy => RuntimeEvent::Healthy,
        RunnerEvent::Unhealthy => RuntimeEvent::Unhealthy,
        RunnerEvent::Exited(exit) => RuntimeEvent::Exited { code: exit.code, oom: exit.oom, message: exit.message },
    }
}

fn spawn_lane(task: TaskId, runner: Arc<dyn TaskRunner>, pacer: Arc<Pacer>, report: Report) -> Lane {
    let (commands, command_receiver) = mpsc::unbounded_channel();
    let (events, event_receiver) = mpsc::unbounded_channel();

    let work = Box::pin(run(task, runner, pacer.clone(), command_receiver, event_receiver, report));
    tokio::spawn(async move { pacer.in_turns(work).await });
    Lane { commands, events }
}
