//! Turns the engine's container events into reports about tasks: exits and changes of health.

use std::collections::BTreeMap;

use container_engine::{Engine, single_user_note};
use container_runtime::{EventKind, HealthStatus, Status};
use swarm_node::networking::Networking;
use swarm_node::runner::{Exit, RunnerEvent};
use swarm_types::TaskId;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;

use super::exit;

const TASK_LABEL: &str = "com.docker.swarm.task.id";

/// Reports events in the background, until the receiver is dropped.
pub(super) fn subscribe(engine: Engine, networking: Networking) -> mpsc::UnboundedReceiver<(TaskId, RunnerEvent)> {
    let (sender, receiver) = mpsc::unbounded_channel();
    let (_, mut events) = engine.events().subscribe();
    let reporter = Reporter { engine, networking, sender };

    tokio::spawn(async move {
        loop {
            let event = match events.recv().await {
                Ok(event) => event,
                Err(RecvError::Lagged(lost)) => {
                    tracing::warn!(lost, "missed some container events; rechecking all tasks");
                    reporter.recheck_all();
                    continue;
                }
                Err(RecvError::Closed) => return,
            };
            let Some(task) = reporter.task_of(&event.id, &event.attributes) else { continue };

            let report = match event.cause {
                Some(EventKind::Health(HealthStatus::Healthy)) => {
                    reporter.report_healthy(task, &event.id);
                    continue;
                }
                Some(EventKind::Health(HealthStatus::Unhealthy)) => RunnerEvent::Unhealthy,
                Some(EventKind::Exited { code, oom }) => {
                    let message = reporter.explain_exit(&event.id, code).unwrap_or_default();
                    RunnerEvent::Exited(Exit { code, oom, message })
                }
                _ => continue,
            };
            if reporter.sender.send((task, report)).is_err() {
                return;
            }
        }
    });
    receiver
}

struct Reporter {
    engine: Engine,
    networking: Networking,
    sender: mpsc::UnboundedSender<(TaskId, RunnerEvent)>,
}

impl Reporter {
    /// Returns the task that a container runs. Any container can carry a task's label, so the label only decides if the
    /// task's own container is already removed, as after `docker rm --force`.
    fn task_of(&self, container: &str, labels: &BTreeMap<String, String>) -> Option<TaskId> {
        let task = labels.get(TASK_LABEL)?;
        let is_own = self.engine.of_task(task).is_none_or(|own| own.as_str() == container);
        if is_own { task.parse().ok() } else { None }
    }

    /// Reports the state of every task. This may report an exit or a health status a second time, which is harmless.
    fn recheck_all(&self) {
        for container in self.engine.runtime().list() {
            let Some(task) = self.task_of(container.id.as_str(), &container.labels) else { continue };
            let health = container.state.health.as_ref().map(|health| health.status);

            match (container.state.status, health) {
                (Status::Exited, _) => {
                    let _ = self.sender.send((task, RunnerEvent::Exited(exit(container.state))));
                }
                (Status::Running, Some(HealthStatus::Healthy)) => self.report_healthy(task, container.id.as_str()),
                (Status::Running, Some(HealthStatus::Unhealthy)) => {
                    let _ = self.sender.send((task, RunnerEvent::Unhealthy));
                }
                _ => {}
            }
        }
    }

    /// Adds a container to the load balancer, and then reports its task as healthy.
    fn report_healthy(&self, task: TaskId, container: &str) {
        let serving = self.networking.serve(container, true);
        let sender = self.sender.clone();

        // The update can take seconds if the network reconciler is busy, and must not delay the reports of other
        // containers' exits.
        tokio::spawn(async move {
            serving.await;
            let _ = sender.send((task, RunnerEvent::Healthy));
        });
    }

    /// Returns the runtime's error for an exited container, or else a likely reason for exit code 1.
    fn explain_exit(&self, container: &str, code: i32) -> Option<String> {
        let runtime = self.engine.runtime();
        let id = runtime.resolve(container).ok()?;
        let container = runtime.inspect(&id).ok()?;
        if container.state.error.is_some() || code != 1 {
            return container.state.error;
        }

        let image = runtime.images().resolve(&container.image_id).ok()?;
        single_user_note(&image).map(str::to_owned)
    }
}
