//! `swarmlab cluster`: manages playground clusters, which don't belong to a chapter.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use crate::commands::args::Listen;
use crate::commands::ports::{forward_json, forwards};
use lab_cluster::engine::{
    self, ClusterSpec, EngineError, ImageAccess, ImageSource, Lifetime, NodePlan, Progress, Role,
};
use lab_learner::active_lab::homework::released::cluster_called;
use lab_learner::active_lab::playground;
use lab_runner::error::CliError;
use lab_runner::executor::convergence;
use lab_sandbox::disks::DiskStore;

/// The default cluster name.
const DEFAULT: &str = "default";

/// Arguments of `swarmlab cluster`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Args)]
struct UpArgs {
    /// Cluster name
    #[arg(default_value = DEFAULT)]
    name: String,
    /// Number of managers [default: 1]
    #[arg(long, conflicts_with = "plain")]
    managers: Option<usize>,
    /// Number of workers [default: 0]
    #[arg(long, conflicts_with = "plain")]
    workers: Option<usize>,
    /// Start this many standalone engines instead of a swarm
    #[arg(long)]
    plain: Option<usize>,
    /// Engine that runs the nodes: embedded, docker or dockerd [default: the cluster's own, or embedded]
    #[arg(long)]
    engine: Option<String>,
    /// How long managers wait for a heartbeat from the leader before starting an election, such as 1s [default:
    /// 10s]
    #[arg(long, value_name = "TIME", value_parser = election)]
    election_timeout: Option<Duration>,
    /// Run in the foreground, and delete the cluster when this command exits
    #[arg(long)]
    foreground: bool,
    /// Limit processes, memory and disk for untrusted commands, and fail if the limits can't be enforced
    #[arg(long)]
    strict: bool,
    /// Give the nodes and their containers a route to the internet and your local network (needs slirp4netns)
    #[arg(long, conflicts_with = "strict")]
    internet: bool,
    /// Let every node read and write this directory at /shared
    #[arg(long, value_name = "DIR", value_parser = directory, conflicts_with = "strict")]
    share: Option<PathBuf>,
    #[command(flatten)]
    listen: Listen,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Start a cluster, or resume one that was stopped or lost power
    ///
    /// A resumed cluster has its own nodes and engine. Repeat --internet, --share and --listen if you still want them.
    Up(UpArgs),
    /// Stop a cluster and keep its files, volumes and services
    Stop {
        /// Cluster name
        #[arg(default_value = DEFAULT)]
        name: String,
    },
    /// List published ports and their addresses on this machine
    Ports {
        /// Cluster name
        #[arg(default_value = DEFAULT)]
        name: String,
        /// Output format
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Print the shell command that points DOCKER_HOST at a node
    Env {
        /// Cluster name
        #[arg(default_value = DEFAULT)]
        name: String,
        /// Node name [default: the first node]
        node: Option<String>,
    },
    /// Run a command on a node
    Exec {
        /// Cluster name
        name: String,
        /// Node name
        node: String,
        /// Program and arguments
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Stop a cluster and delete all its data
    Down {
        /// Cluster name
        #[arg(default_value = DEFAULT)]
        name: String,
    },
    /// List running clusters and stopped playgrounds
    Ls {
        /// Output format
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Cut a node's power, pause it, or start it again
    #[command(hide = true)]
    Node {
        /// Cluster name
        name: String,
        /// Node name
        node: String,
        /// Action to perform
        #[arg(value_enum)]
        action: NodeAction,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Table,
    Json,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum NodeAction {
    Kill,
    Pause,
    Start,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(args.action).unwrap_or_else(CliError::report)
}

fn execute(action: Action) -> Result<ExitCode, CliError> {
    match action {
        Action::Up(args) => up(&args)?,
        Action::Stop { name } => stop(&name)?,
        Action::Env { name, node } => print_env(&cluster_called(&name), node)?,
        Action::Exec { name, node, command } => {
            // `swarmlab cp` records its files itself.
            let is_homework = playground(Some(&name))?.is_none() && command[0] != "swarmlab";
            let command = if is_homework { lab_learner::journal::recorded(&command) } else { command };
            let code = engine::attach(&cluster_called(&name))?.run(&node, &command)?;
            return Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)));
        }
        Action::Down { name } => {
            engine::end(&cluster_called(&name))?;
            println!("{name} is down.");
        }
        Action::Ports { name, format } => ports(&cluster_called(&name), format)?,
        Action::Ls { format } => ls(format)?,
        Action::Node { name, node, action } => {
            let cluster = engine::attach(&cluster_called(&name))?;
            match action {
                NodeAction::Kill => cluster.kill_node(&node)?,
                NodeAction::Pause => cluster.pause_node(&node)?,
                NodeAction::Start => cluster.start_node(&node)?,
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn cluster_spec(args: &UpArgs, engine: &str) -> Result<ClusterSpec, CliError> {
    if (args.internet || args.share.is_some()) && !["embedded", "dockerd"].contains(&engine) {
        return Err(CliError::usage(format!("--internet and --share aren't supported with --engine {engine}")));
    }
    if engine == "dockerd" && args.election_timeout.is_some() {
        return Err(CliError::usage(
            "--election-timeout isn't supported with --engine dockerd, because Docker Engine's election timeout is \
             fixed at 10 s",
        ));
    }

    // `--plain` asks for nodes that are in no swarm. Otherwise, the default is a swarm of one manager.
    let plain = args.plain.unwrap_or(0);
    let form_swarm = plain == 0;
    let default_managers = if form_swarm { 1 } else { 0 };
    Ok(ClusterSpec {
        name: args.name.clone(),
        managers: args.managers.unwrap_or(default_managers),
        workers: args.workers.unwrap_or(0),
        plain,
        form_swarm,
        lifetime: if args.foreground { Lifetime::Foreground } else { Lifetime::Detached },
        listen: args.listen.address()?,
        binds: Vec::new(),
        settings: BTreeMap::new(),
        election_timeout: args.election_timeout,
        heartbeat: None,
        persistent: !args.foreground && !args.strict,
        playground: true,
        resume: false,
        snapshot: None,
        strict: args.strict,
        host_dir: args.share.clone(),
        internet: args.internet,
        images: ImageAccess::to(ImageSource::Registries),
    })
}

fn print_env(name: &str, node: Option<String>) -> Result<(), CliError> {
    let cluster = engine::attach(name)?;
    if playground(Some(name))?.is_none() {
        eprintln!(
            "Warning: changes from a client on this machine aren't recorded for your homework. Make them in `swarmlab shell`."
        );
    }

    let first = || cluster.nodes().first().map(|node| node.name.clone());
    let node = node.or_else(first).unwrap_or_default();
    println!("export DOCKER_HOST=unix://{}", cluster.socket(&node)?.display());

    // With these plugins, Docker's CLI builds with BuildKit, even if the engine says that it has none.
    if ["docker-buildx", "docker-compose"].into_iter().any(|name| docker_endpoint::find_plugin(name).is_some()) {
        println!("export DOCKER_BUILDKIT=0");
    }
    Ok(())
}

#[derive(Debug, thiserror::Error)]
enum InvalidElectionTimeout {
    #[error("expected a number with a unit, such as 500ms")]
    Malformed,
    #[error(
        "must be at most {}, the election timeout that Docker Engine uses",
        lab::show_duration(lab::limits::ELECTION)
    )]
    TooLong,
}

fn election(text: &str) -> Result<Duration, InvalidElectionTimeout> {
    let time = lab::parse_duration(text).ok_or(InvalidElectionTimeout::Malformed)?;
    if time <= lab::limits::ELECTION { Ok(time) } else { Err(InvalidElectionTimeout::TooLong) }
}

fn directory(text: &str) -> std::io::Result<PathBuf> {
    let path = std::fs::canonicalize(text)?;
    if path.is_dir() { Ok(path) } else { Err(std::io::ErrorKind::NotADirectory.into()) }
}

fn print_progress(cluster: &str, progress: Progress) {
    match progress {
        Progress::Sandbox { nodes } => eprintln!("Booting {}", lab_runner::report::count(nodes, "node")),
        Progress::NodeReady { node } => eprintln!("  {node} is ready"),
        Progress::Joined { node } => eprintln!("  {node} joined the swarm"),
        Progress::Done { elapsed } => eprintln!("{cluster} is up after {:.1} s.", elapsed.as_secs_f32()),
    }
}

/// Returns the spec that resumes a stopped playground. Fails if the arguments describe another cluster.
fn resuming(spec: ClusterSpec, args: &UpArgs, nodes: &[NodePlan], engine: &str) -> Result<ClusterSpec, CliError> {
    let count = |role| nodes.iter().filter(|node| node.role == role).count();
    let counts = [(args.managers, Role::Manager), (args.workers, Role::Worker), (args.plain, Role::Plain)];
    let has_same_nodes = counts.into_iter().all(|(asked, role)| asked.is_none_or(|asked| asked == count(role)));
    let has_same_engine = args.engine.as_ref().is_none_or(|asked| asked == engine);
    if !(has_same_nodes && has_same_engine && spec.persistent) {
        return Err(CliError::usage(format!(
            "{name} is a stopped cluster ({}, on {engine}), and these options describe another one. Resume it with \
             `swarmlab cluster up {name}`, delete it with `swarmlab cluster down {name}`, or use another name",
            node_names(nodes),
            name = spec.name,
        )));
    }

    Ok(ClusterSpec {
        managers: count(Role::Manager),
        workers: count(Role::Worker),
        plain: count(Role::Plain),
        election_timeout: spec.election_timeout.or_else(|| nodes.first()?.election_timeout),
        resume: true,
        ..spec
    })
}

fn node_names(nodes: &[NodePlan]) -> String {
    Vec::from_iter(nodes.iter().map(|node| node.name.as_str())).join(" ")
}

fn stop(name: &str) -> Result<(), CliError> {
    let cluster = match engine::attach(name) {
        Err(EngineError::NoSuchCluster { is_stopped: true, .. }) => None,
        attached => Some(attached?),
    };
    if engine::engine_of_disks(name).is_none() {
        return Err(CliError::usage(format!(
            "{name} is a temporary cluster, so it can't be resumed. Copy what you need with `swarmlab cp --cluster {name}`, \
             then run `swarmlab cluster down {name}`"
        )));
    }

    match cluster {
        Some(cluster) => cluster.halt()?,
        None => drop(engine::cut_power(name)?),
    }
    let command =
        if engine::stopped_playground(name).is_some() { format!("cluster up {name}") } else { "start".into() };
    println!("{name} is stopped. Run `swarmlab {command}` to resume it.");
    Ok(())
}

fn print_banner(spec: &ClusterSpec) {
    let name = &spec.name;
    if spec.resume {
        println!("Resumed {name} with its files, volumes and services.");
    }

    println!("Use it:     eval \"$(swarmlab cluster env {name})\"");
    println!("Log in:     swarmlab shell --cluster {name}");
    if spec.persistent {
        println!("Stop it:    swarmlab cluster stop {name}  (keeps your work for `cluster up {name}`)");
    } else {
        println!("This cluster is temporary: its data is deleted when it stops.");
    }
    println!("Delete it:  swarmlab cluster down {name}  (deletes its files, volumes and services)");
}

fn up(args: &UpArgs) -> Result<(), CliError> {
    let engine =
        engine::engine_of_disks(&args.name).or_else(|| args.engine.clone()).unwrap_or_else(|| "embedded".into());
    let mut spec = cluster_spec(args, &engine)?;
    if let Some(nodes) = engine::stopped_playground(&args.name) {
        spec = resuming(spec, args, &nodes, &engine)?;
    }

    let cluster = engine::by_name(&engine)?.boot(&spec, &mut |progress| print_progress(&spec.name, progress))?;
    if spec.resume {
        convergence::await_resumed(&*cluster);
    }
    print_banner(&spec);

    if spec.lifetime == Lifetime::Foreground {
        // Wait for a signal. The cluster stops when this process exits.
        nix::unistd::pause();
    }
    drop(cluster);
    Ok(())
}

fn ports(name: &str, format: Format) -> Result<(), EngineError> {
    let forwards = forwards(&*engine::attach(name)?)?;
    match format {
        Format::Json => {
            let ports: Vec<_> = forwards.ports.iter().map(forward_json).collect();
            println!("{:#}", serde_json::json!({ "format_version": 1, "ports": ports }));
        }
        Format::Table if forwards.ports.is_empty() => println!("No ports are published."),
        Format::Table => forwards.ports.iter().for_each(|forward| println!("{forward}")),
    }
    Ok(())
}

fn ls(format: Format) -> Result<(), EngineError> {
    let clusters = engine::list()?;
    let mut stopped = DiskStore::open()?.names();
    stopped.retain(|name| engine::stopped_playground(name).is_some());

    match format {
        Format::Json => {
            let text = serde_json::json!({ "format_version": 1, "clusters": clusters, "stopped": stopped });
            println!("{text:#}");
        }
        Format::Table if clusters.is_empty() => {
            println!("No clusters are running. Start one with `swarmlab cluster up`.");
        }
        Format::Table => {
            println!("{:<24}  {:<9}  NODES", "NAME", "ENGINE");
            for cluster in clusters {
                println!("{:<24}  {:<9}  {}", cluster.name, cluster.engine, node_names(&cluster.nodes));
            }
        }
    }

    if format == Format::Table && !stopped.is_empty() {
        eprintln!("Stopped: {}. `swarmlab cluster up NAME` resumes one.", Vec::from_iter(stopped).join(", "));
    }
    Ok(())
}
