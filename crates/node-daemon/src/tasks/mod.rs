//! Runs the swarm's tasks as containers on the engine.
//!
//! A task's container has the task's name and Docker's `com.docker.swarm.*` labels. The container's metadata includes
//! the task ID, so that the container can be found after a daemon restart. The agent decides when a task runs.

mod attachments;
mod bridges;
pub mod checkpoint;
mod container;
mod events;
mod files;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use container_engine::{Engine, EngineConfig, memory_bytes, open_local, processors};
use container_runtime::{ContainerId, Host, Inspect, LogLine, LogOptions, Options, State, Status};
use futures_util::{Stream, StreamExt};
use image_reference::familiar;
use registry_client::Login;
use swarm_manager::task_template::TaskContext;
use swarm_node::core::NodeHandle;
use swarm_node::networking::{Folders, NetworkFacts, Networking, task_networks};
use swarm_node::runner::{
    Exit, LogMessage, LogSource, LogStream, Recovered, RunnerError, RunnerEvent, RunnerFuture, RunningTask, Stopped,
    TaskInputs, TaskLogRequest, TaskRunner,
};
use swarm_types::{NodeDescription, NodeId, PortConfig, PublishMode, Resources, Task, TaskId, Timestamp};
use tokio::sync::mpsc;

use attachments::{Attachments, LocalNetworks};

/// The CPU architecture that the node reports.
const ARCHITECTURE: &str = std::env::consts::ARCH;

/// The directory in which network namespaces are bind-mounted to keep them alive, as in Docker.
const NETNS_DIR: &str = "/var/run/docker/netns";

/// A task runner backed by the container engine.
#[derive(Clone)]
pub struct EngineTasks {
    engine: Engine,
    networks: Arc<Attachments>,
    hostname: String,
    /// The directory for the tasks' secrets and configs.
    files: Option<PathBuf>,
    /// Held while swarm-scoped bridges are created or removed, so that none is removed before its first container exists.
    bridges: Arc<tokio::sync::Mutex<()>>,
}

impl EngineTasks {
    /// Opens a node's container engine and connects it to the swarm networks. `hostname` is the node's name, for use in
    /// templates. See [`Engine::open_with`] for the last two arguments. This must be called within a Tokio runtime.
    pub async fn open<E: From<container_runtime::Error>>(
        state_dir: &Path,
        options: Options,
        hostname: impl Into<String>,
        config: EngineConfig,
        on_bridge_error: impl FnOnce(container_runtime::Error) -> Result<(), E>,
    ) -> Result<Self, E> {
        let (runtime, local) = open_local(state_dir, options).await?;
        let folders = Folders {
            state_dir: state_dir.to_owned(),
            netns_dir: PathBuf::from(NETNS_DIR),
            // Create the network namespaces in the node's user namespace, so that users on the node can enter them.
            users: runtime.host().map(Host::users),
        };
        let networking = Networking::start(folders, Arc::new(LocalNetworks(local.clone())), local.dns().clone());
        let networks = Attachments::new(networking);

        let engine = Engine::open_with(state_dir, runtime, local, networks.clone(), config, on_bridge_error).await?;
        let files = files::folder(state_dir);
        Ok(Self { engine, networks, hostname: hostname.into(), files, bridges: Arc::default() })
    }

    /// Returns the container engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the swarm networks on this node.
    pub fn networking(&self) -> &Networking {
        &self.networks.networking
    }

    /// Sets the handle for reaching the managers, once the node has started.
    pub fn set_node(&self, node: NodeHandle) {
        self.networks.set_node(node);
    }

    fn container(&self, task: TaskId) -> Option<ContainerId> {
        self.engine.of_task(&task.to_string())
    }

    /// Pulls a task's image, creates its bridges, files and container, and returns the container's ID.
    async fn create_container(&self, task: &Task, inputs: &TaskInputs) -> Result<String, RunnerError> {
        // An attachment task's container already exists, as does that of a task that was prepared before.
        if let Some(container) = self.networks.arrived(task, inputs)? {
            return Ok(container);
        }
        if let Some(id) = self.container(task.id) {
            return Ok(id.to_string());
        }

        let is_builtin_image = self.pull_image(task).await?;

        let networks = task_networks(task, &inputs.networks).map_err(refused)?;
        let wanted_bridges = bridges::of(task, inputs);
        let _bridges_lock = if wanted_bridges.is_empty() { None } else { Some(self.bridges.lock().await) };
        let bridges = bridges::create(&self.engine, &wanted_bridges).await.map_err(failed)?;

        let context = TaskContext::of(task, &self.hostname, ARCHITECTURE);
        let lab_node = is_builtin_image.then_some(self.hostname.as_str());
        let mut request = container::container(task, &context, networks, bridges, lab_node, &self.engine.config().log)?;
        request.config.mounts.extend(files::write(task, inputs, &context, self.files.as_deref())?);
        let settings = container::host_settings(task);
        let options = container::network_options(task);

        match self.engine.create_on_host(request, settings, options, Some(task.name())).await {
            Ok((id, _)) => Ok(id.to_string()),
            Err(error) => {
                files::remove(self.files.as_deref(), task.id);
                Err(failed(error))
            }
        }
    }

    /// Pulls a task's image, and returns whether it's based on a built-in one. A failed pull matters only if the node
    /// doesn't have the image.
    async fn pull_image(&self, task: &Task) -> Result<bool, RunnerError> {
        let image = &task.spec.container.image;
        let login = task.spec.container.registry_login.as_ref().and_then(|login| Login::from_header(&login.0));
        let pulled = self.engine.try_pull_for_task(image, login).await;
        match (self.engine.runtime().images().resolve(image), pulled) {
            (Ok(found), _) => Ok(found.machine_userland),
            // Docker 28 reports only "No such image", and Docker 29.7 only why the pull failed. The message has both
            // parts, so that a search for either one finds it.
            (Err(_), Err(why)) => Err(refused(format!("No such image: {}: {why}", familiar(image)))),
            (Err(_), Ok(())) => Err(refused(format!("No such image: {}", familiar(image)))),
        }
    }

    fn running(&self, inspect: &Inspect) -> RunningTask {
        RunningTask {
            container_id: inspect.id.to_string(),
            pid: inspect.state.known_as.unwrap_or(0),
            host_ports: self.host_ports(inspect),
            health_check: inspect.healthcheck.is_some(),
        }
    }

    /// Returns the task's host ports, listing each once rather than once per address family.
    fn host_ports(&self, inspect: &Inspect) -> Vec<PortConfig> {
        let mut ports: Vec<PortConfig> = Vec::new();
        for binding in self.engine.published(&inspect.id) {
            let port = PortConfig {
                protocol: binding.protocol,
                target_port: binding.port,
                published_port: binding.host_port,
                publish_mode: PublishMode::Host,
                ..PortConfig::default()
            };
            if !ports.contains(&port) {
                ports.push(port);
            }
        }
        ports
    }

    async fn run(&self, task: TaskId) -> Result<RunningTask, RunnerError> {
        if let Some(container_id) = self.networks.container(task) {
            return Ok(RunningTask { container_id, ..RunningTask::default() });
        }

        let id =
            self.container(task).ok_or_else(|| refused(format!("the container of task {task} no longer exists")))?;
        self.engine
            .start(&id)
            .await
            .map_err(|error| RunnerError { exit_code: error.exit_code(), message: error.message })?;

        let inspect = self.engine.runtime().inspect(&id).map_err(failed)?;
        if inspect.healthcheck.is_none() {
            self.networking().serve(id.as_str(), true).await;
        }
        Ok(self.running(&inspect))
    }
}

/// Opens a container's log. The stream ends at the first error.
async fn log_lines(engine: Engine, id: ContainerId, options: LogOptions) -> impl Stream<Item = LogLine> {
    if options.follow
        && let Ok(mut state) = engine.runtime().watch(&id)
    {
        // There is no log to follow until the container has started.
        let _ = state.wait_for(|state| matches!(state.status, Status::Running | Status::Exited)).await;
    }

    let lines = engine.runtime().logs(&id, options).await.ok();
    futures_util::stream::unfold(lines, |lines| async move {
        let mut lines = lines?;
        let line = lines.recv().await?.ok()?;
        Some((line, Some(lines)))
    })
}

/// Converts a container's final state to its exit status.
fn exit(state: State) -> Exit {
    Exit { code: state.exit_code, oom: state.oom_killed, message: state.error.unwrap_or_default() }
}

fn failed(error: container_runtime::Error) -> RunnerError {
    refused(error.message)
}

fn refused(message: impl Into<String>) -> RunnerError {
    RunnerError { message: message.into(), exit_code: 0 }
}

impl TaskRunner for EngineTasks {
    fn prepare(&self, task: Arc<Task>, inputs: TaskInputs) -> RunnerFuture<'_, Result<String, RunnerError>> {
        Box::pin(async move { self.create_container(&task, &inputs).await })
    }

    fn start(&self, task: TaskId) -> RunnerFuture<'_, Result<RunningTask, RunnerError>> {
        Box::pin(self.run(task))
    }

    fn stop(&self, task: TaskId, grace: Duration) -> RunnerFuture<'_, Stopped> {
        Box::pin(async move {
            if let Some((container, attachment)) = self.networks.removed(task) {
                self.networking().leave_network(&container, attachment.network).await;
            }

            let Some(id) = self.container(task) else { return Stopped::NothingRan };
            // Stop routing new connections to the task. Existing connections can finish during the stop grace period.
            self.networking().serve(id.as_str(), false).await;
            match self.engine.stop(&id, None, Some(grace)).await {
                Ok(true) => Stopped::Ended,
                Ok(false) => {
                    // Release the resources of a container that was set up but never started.
                    let _ = self.engine.runtime().stop(&id, None, Some(Duration::ZERO)).await;
                    Stopped::NothingRan
                }
                Err(error) => {
                    tracing::warn!(%task, "failed to stop the task's container: {error}");
                    Stopped::NothingRan
                }
            }
        })
    }

    fn remove(&self, task: TaskId) -> RunnerFuture<'_, Result<(), RunnerError>> {
        Box::pin(async move {
            files::remove(self.files.as_deref(), task);
            if let Some(id) = self.container(task) {
                self.engine.remove(&id, true, true).await.map_err(failed)?;
            }
            let _bridges = self.bridges.lock().await;
            bridges::remove_unused(&self.engine).await;
            Ok(())
        })
    }

    fn recover(&self, task: Arc<Task>) -> RunnerFuture<'_, Recovered> {
        Box::pin(async move {
            if let Some(attachment) = &task.spec.attachment {
                let running = RunningTask { container_id: attachment.container_id.clone(), ..RunningTask::default() };
                let known = self.engine.has_reservation(&attachment.container_id, &task.id.to_string());
                return if known { Recovered::Running(running) } else { Recovered::Absent };
            }

            let inspect = self.container(task.id).and_then(|id| self.engine.runtime().inspect(&id).ok());
            let Some(inspect) = inspect else { return Recovered::Absent };
            match inspect.state.status {
                Status::Created | Status::SetUp => Recovered::Prepared { container_id: inspect.id.to_string() },
                Status::Running => Recovered::Running(self.running(&inspect)),
                Status::Exited => Recovered::Exited(exit(inspect.state)),
            }
        })
    }

    fn events(&self) -> mpsc::UnboundedReceiver<(TaskId, RunnerEvent)> {
        events::subscribe(self.engine.clone(), self.networking().clone())
    }

    fn logs(&self, request: &TaskLogRequest, node: NodeId) -> LogStream {
        let keeps_log =
            |id: &ContainerId| self.engine.inspect(id).is_ok_and(|(_, record, _)| record.log.name != "none");
        let Some(id) = self.container(request.task).filter(keeps_log) else {
            return Box::pin(futures_util::stream::empty());
        };

        let wanted = &request.options;
        let options = LogOptions {
            follow: wanted.follow,
            tail: wanted.tail.map(|tail| usize::try_from(tail).unwrap_or(usize::MAX)),
            since: wanted.since.map(Timestamp::as_nanos),
            until: None,
            stdout: wanted.stdout,
            stderr: wanted.stderr,
        };
        let lines = futures_util::stream::once(log_lines(self.engine.clone(), id, options)).flatten();

        let TaskLogRequest { task, service, .. } = *request;
        Box::pin(lines.map(move |line| LogMessage {
            node,
            task,
            service,
            source: match line.stream {
                container_runtime::Stream::Stdout => LogSource::Stdout,
                container_runtime::Stream::Stderr => LogSource::Stderr,
            },
            timestamp: Timestamp::from_nanos(line.at),
            data: line.bytes.into(),
        }))
    }

    fn networks(&self, mut facts: Option<NetworkFacts>) {
        // As in Docker, each node adds its own default options, so the managers don't know about them.
        let config = self.engine.config();
        for network in facts.iter_mut().flat_map(|facts| &mut facts.networks) {
            if let Some(driver) = &mut Arc::make_mut(network).driver_state {
                config.networks.add_options(&driver.name, &mut driver.options);
            }
        }
        self.networking().facts(facts);
    }

    fn max_tasks(&self) -> Option<u32> {
        self.engine.max_containers()
    }

    fn description(&self) -> NodeDescription {
        let plugins = [
            ("Log", "gelf"),
            ("Log", "json-file"),
            ("Log", "local"),
            ("Log", "syslog"),
            ("Network", "bridge"),
            ("Network", "host"),
            ("Network", "null"),
            ("Network", "overlay"),
            ("Volume", "local"),
        ];

        let offer = self.engine.offer();
        NodeDescription {
            hostname: self.hostname.clone(),
            os: "linux".into(),
            architecture: ARCHITECTURE.into(),
            resources: Resources {
                nano_cpus: processors().saturating_mul(1_000_000_000),
                memory_bytes: memory_bytes(),
                generic: offer.generic.clone(),
                ..Resources::default()
            },
            engine_labels: offer.engine_labels(),
            engine_version: engine_api::ENGINE_VERSION.into(),
            plugins: plugins.iter().map(|(kind, name)| ((*kind).to_owned(), (*name).to_owned())).collect(),
            ..NodeDescription::default()
        }
    }
}
