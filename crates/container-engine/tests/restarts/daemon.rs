//! The daemon that the test kills. At startup, the daemon prints the existing containers. It then prints a line before
//! and after each action that it performs.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use container_engine::{Attachment, CreateContainer, Engine, RestartPolicy, SwarmFuture, SwarmNetworks, open_local};
use container_runtime::{CgroupMode, ContainerConfig, ContainerId, Error, Kind, Options, Result, Status};
use serde_json::json;
use swarm_types::{JoiningContainer, Mount, NetworkId, SwarmAttachment};

use crate::Random;

/// The number of concurrent loops that perform random actions. Each loop has its own containers.
const LANES: u64 = 3;
/// The maximum number of containers that each loop of random actions may have.
const MAX_PER_LANE: usize = 3;

pub fn main(args: &[String]) -> ExitCode {
    let [dir, seed] = args else { return ExitCode::from(2) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(run(Path::new(dir), seed.parse().unwrap())).unwrap();
    runtime.shutdown_background();
    ExitCode::SUCCESS
}

pub async fn open(dir: &Path) -> Result<Engine> {
    let options = Options { shim_exe: "/proc/self/exe".into(), cgroups: CgroupMode::Ignore, host: None };
    let (runtime, networks) = open_local(dir, options).await?;
    Engine::open(dir, runtime, networks, Arc::new(NoSwarm)).await
}

/// Reports the existing containers, and then acts at random. With a `seed` of 0, it removes them all instead.
async fn run(dir: &Path, seed: u64) -> Result<()> {
    let engine = open(dir).await?;
    for (inspect, record, _) in engine.list() {
        let info = record.endpoints.first().and_then(|endpoint| endpoint.info.as_ref());
        let found = json!({
            "name": inspect.name, "status": inspect.state.status, "task": record.task, "volumes": record.anonymous.len(),
            "has_restart_policy": record.restart == RestartPolicy::UnlessStopped, "pid": inspect.state.pid,
            "stopped": record.stopped_by_user,
            "address": info.and_then(|info| info.ipv4()).map(|(ip, _)| ip),
        });
        print_line(&found.to_string());
    }

    print_line("ready");
    if seed == 0 {
        for (inspect, ..) in engine.list() {
            engine.remove(&inspect.id, /* force */ true, /* volumes */ true).await?;
        }
        print_line("all removed");
        return Ok(());
    }

    let mut workers = Vec::new();
    for lane in 0..LANES {
        let nonzero_seed = seed.rotate_left(lane as u32) | 1;
        workers.push(tokio::spawn(work(engine.clone(), lane, Random(nonzero_seed))));
    }
    for worker in workers {
        worker.await.unwrap()?;
    }
    Ok(())
}

fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).unwrap();
}

/// Performs random actions on the containers of one `lane` until the process is killed.
async fn work(engine: Engine, lane: u64, mut random: Random) -> Result<()> {
    loop {
        let mut own: Vec<(ContainerId, String, Status)> = Vec::new();
        for (inspect, ..) in engine.list() {
            if inspect.name.starts_with(&format!("lane{lane}-")) {
                own.push((inspect.id, inspect.name, inspect.state.status));
            }
        }

        if own.is_empty() || (own.len() < MAX_PER_LANE && random.below(3) == 0) {
            let name = format!("lane{lane}-{}", container_runtime::now_nanos());
            print_line(&format!("begin create {name}"));
            engine.create(container(&name), Some(name.clone())).await?;
            print_line(&format!("end create {name}"));
            continue;
        }

        let (id, name, status) = &own[random.below(own.len() as u64) as usize];
        let no_grace = Some(Duration::ZERO);
        let action = match (status, random.below(4)) {
            (_, 0) => "remove",
            (Status::Running, 1) => "restart",
            (Status::Running, _) => "stop",
            _ => "start",
        };

        print_line(&format!("begin {action} {name}"));
        match action {
            "remove" => engine.remove(id, /* force */ true, /* volumes */ true).await?,
            "restart" => engine.restart(id, None, no_grace).await?,
            "stop" => drop(engine.stop(id, None, no_grace).await?),
            _ => drop(engine.start(id).await?),
        }
        print_line(&format!("end {action} {name}"));
    }
}

/// Builds a request to create a container. `name` is stored as the swarm task ID, so that the test can find it in the
/// engine's record of the container.
pub fn container(name: &str) -> CreateContainer {
    CreateContainer {
        config: ContainerConfig {
            image: "swarmlab/tools:1.0".into(),
            cmd: Some(vec!["sleep".into(), "1000".into()]),
            ..ContainerConfig::default()
        },
        mounts: vec![Mount { target: "/data".into(), ..Mount::default() }],
        restart: RestartPolicy::UnlessStopped,
        network: "bridge".into(),
        attachments: vec![Attachment::to("bridge")],
        task: Some(name.to_owned()),
        ..CreateContainer::default()
    }
}

/// A `SwarmNetworks` for a node that isn't in a swarm.
struct NoSwarm;

impl SwarmNetworks for NoSwarm {
    fn reserve<'a>(
        &'a self,
        _container: &'a str,
        network: &'a str,
        _addresses: Vec<String>,
    ) -> SwarmFuture<'a, Result<(SwarmAttachment, String)>> {
        Box::pin(async move { Err(Error::new(Kind::NotFound, format!("network {network} not found"))) })
    }

    fn release(&self, _container: &str, _reservations: Vec<String>) {}

    fn join(&self, _joining: JoiningContainer) -> SwarmFuture<'_, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn leave<'a>(&'a self, _container: &'a str, _network: Option<NetworkId>) -> SwarmFuture<'a, ()> {
        Box::pin(async {})
    }
}
