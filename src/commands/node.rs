//! `swarmlab node`: this machine as a node, so that several machines form a real swarm. Says what stands in its way and, once it
//! answers, what to type. Its processes are [`own_machine`]'s, everything else the daemon's.

use std::fs::{self, DirBuilder, File};
use std::io::{ErrorKind, Write};
use std::net::IpAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, chown};
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use nix::unistd::{Gid, Group};

use lab_cluster::engine::api::{self, ApiError};
use lab_cluster::engine::{EngineError, log_end};
use lab_runner::error::Failure;
use lab_sandbox::own_machine::{self, Groups};
use lab_sandbox::state;
use lab_teach::live_class::addresses;

/// Where genuine Docker answers.
const DOCKER: &str = "/var/run/docker.sock";

/// A name that one process in each network namespace can have: two nodes there would undo each other's bridges.
const ONLY_ONE: &str = "swarmlab-node";

/// Longest time for the node to say whether it is in a swarm.
const ANSWER: Duration = Duration::from_secs(10);

/// Arguments of `swarmlab node`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "It is for a class, not for real services: whoever may use the socket, or run a container, is root on this \
                        machine. Between the machines, 2377/tcp, 7946/tcp, 7946/udp and 4789/udp must be open. Which of several \
                        addresses the others shall use is said to the swarm: `docker swarm init --advertise-addr ADDRESS`."
)]
pub struct Args {
    /// The node's name in the swarm [default: this machine's host name]
    #[arg(long)]
    name: Option<String>,
    /// Keeps images, volumes, and the node's membership of its swarm
    #[arg(long, value_name = "FOLDER", default_value = "/var/lib/swarmlab")]
    state_dir: PathBuf,
    /// Where `docker` reaches the node
    #[arg(long, value_name = "PATH", default_value = "/run/swarmlab/docker.sock")]
    socket: PathBuf,
    /// Who may use the socket besides root
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// A label of the node's engine, for constraints on `engine.labels`; may be given more than once
    #[arg(long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// A registry that is spoken to without encryption; may be given more than once
    #[arg(long = "insecure-registry", value_name = "HOST:PORT")]
    insecure_registries: Vec<String>,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(Failure::report)
}

fn execute(args: &Args) -> Result<ExitCode, Failure> {
    if !state::privileged() {
        return Err(Failure::usage(
            "a node of your own machine makes bridges and mounts there: start it as root, by `sudo`",
        ));
    }
    let name = match &args.name {
        Some(name) => name.clone(),
        None => nix::unistd::gethostname().map_err(Failure::io("the host name"))?.to_string_lossy().into_owned(),
    };
    check_name(&name).map_err(Failure::usage)?;
    let group = args.group.as_deref().map(group_of).transpose()?;
    let (state_dir, socket) = (absolute(&args.state_dir)?, absolute(&args.socket)?);
    let _only_one = alone(&socket)?;

    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&state_dir)
        .map_err(|error| Failure::usage(format!("make {}: {error}", state_dir.display())))?;
    let log = state_dir.join("daemon.log");
    let groups = Groups::make(&state_dir);
    let config = serde_json::json!({
        "node_name": name, "state_dir": state_dir, "socket": socket, "cgroup_parent": groups.as_ref().map(Groups::path),
        "labels": args.labels, "insecure-registries": args.insecure_registries,
    });
    let daemon = daemon(&state_dir, &config.to_string(), &log).map_err(Failure::io("the node's state folder"))?;
    let mut answered = false;
    let ended = own_machine::run(daemon, &mut || {
        answered = true;
        if let Some(group) = group
            && let Err(error) = chown(&socket, None, Some(group.as_raw()))
        {
            eprintln!("swarmlab: {}: only root may use it: {error}", socket.display());
        }
        welcome(&name, &socket, &state_dir);
    });
    if let Err(error) = node_daemon::clear_network(&state_dir) {
        eprintln!("swarmlab: some of the node's network is left on this machine: {error}");
    }
    let _ = fs::remove_file(&socket);
    match ended.map_err(EngineError::from)? {
        0 => {
            eprintln!("{name} has ended, and its containers with it. What it knows stays in {}.", state_dir.display());
            Ok(ExitCode::SUCCESS)
        }
        code => {
            let how = if answered { "failed" } else { "did not start" };
            Err(Failure::usage(format!(
                "the node {how} (exit code {code}); {} ends with:\n{}",
                log.display(),
                log_end(&log)
            )))
        }
    }
}

/// A host name (RFC 1123), as `docker node ls` shows it and constraints name it.
fn check_name(name: &str) -> Result<(), String> {
    let good = |part: &str| {
        let fits = part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        fits && (1..=63).contains(&part.len()) && !part.starts_with('-') && !part.ends_with('-')
    };
    match name.len() <= 253 && name.split('.').all(good) {
        true => Ok(()),
        false => Err(format!("{name:?} is no host name: use letters, digits and `-`, as in `--name laptop7`")),
    }
}

fn group_of(name: &str) -> Result<Gid, Failure> {
    let group = Group::from_name(name).map_err(Failure::io("the machine's groups"))?;
    group.map(|group| group.gid).ok_or_else(|| Failure::usage(format!("--group: this machine has no group {name:?}")))
}

fn absolute(path: &Path) -> Result<PathBuf, Failure> {
    std::path::absolute(path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

/// Refuses where another engine would be in the way; what is returned keeps others away.
fn alone(socket: &Path) -> Result<UnixListener, Failure> {
    if answers(Path::new(DOCKER)) {
        return Err(Failure::usage(
            "Docker runs on this machine, and both want the same bridges and ports. End it for the time being: `systemctl stop \
             docker.socket docker`. Or use it as it is: `docker swarm init`; its nodes and ours do not form one swarm",
        ));
    }
    if answers(socket) {
        return Err(Failure::usage(format!("{} is somebody's who answers: choose another --socket", socket.display())));
    }
    let name = SocketAddr::from_abstract_name(ONLY_ONE).map_err(Failure::io("a socket's name"))?;
    UnixListener::bind_addr(&name).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => Failure::usage(
            "this machine is a node already: end the other `swarmlab node` first. For several nodes on one machine there is \
             `swarmlab cluster up`",
        ),
        _ => Failure::io("a socket")(error),
    })
}

/// Whether an engine has this socket. One that was killed closes the connection instead of answering, and is gone a moment later.
fn answers(socket: &Path) -> bool {
    let asked = Instant::now();
    while UnixStream::connect(socket).is_ok() {
        let told = api::call(socket, "GET", "/_ping", None, ANSWER);
        if !matches!(told, Err(ApiError::Transport(_))) || asked.elapsed() >= ANSWER {
            return true;
        }
    }
    false
}

/// The daemon's command. Its log begins anew.
fn daemon(state_dir: &Path, config: &str, log: &Path) -> std::io::Result<Command> {
    let own = || {
        let mut options = File::options();
        options.create(true).write(true).truncate(true).mode(0o600);
        options
    };
    let path = state_dir.join("daemon.json");
    own().open(&path)?.write_all(config.as_bytes())?;
    drop(own().open(log)?);
    let log = File::options().append(true).open(log)?;
    let mut daemon = Command::new("/proc/self/exe");
    daemon.args(["node-daemon", "--config"]).arg(path).current_dir("/").stdin(std::process::Stdio::null());
    daemon.stdout(log.try_clone()?).stderr(log);
    Ok(daemon)
}

/// What to type now.
fn welcome(name: &str, socket: &Path, state_dir: &Path) {
    let info = api::call(socket, "GET", "/info", None, ANSWER).unwrap_or_default();
    let member = info["Swarm"]["LocalNodeState"].as_str().is_some_and(|state| state != "inactive");
    say!("{name} is a node. In another terminal, as root:\n\n  export DOCKER_HOST=unix://{}", socket.display());
    if member {
        say!("  docker info        # it is in the swarm that it was in before");
    } else {
        say!("{}", first_steps(&addresses::own()));
    }
    say!("\nCtrl-C ends the node and its containers. What it knows stays in {}.", state_dir.display());
    let _ = std::io::stdout().flush();
}

fn first_steps(addresses: &[IpAddr]) -> String {
    let address = addresses.first().map_or_else(|| "ADDRESS".to_owned(), IpAddr::to_string);
    let others = match addresses {
        [_, others @ ..] if !others.is_empty() => {
            let others: Vec<String> = others.iter().map(IpAddr::to_string).collect();
            format!("   # or {}: the one that the other machines reach", others.join(", "))
        }
        _ => String::new(),
    };
    format!(
        "  docker swarm init --advertise-addr {address}{others}\n\nThat is for the first machine. On the others, type the \
         `docker swarm join` that it prints."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_a_name_that_hosts_can_have() {
        for good in ["laptop7", "anna-s.local", "A1"] {
            assert_eq!(check_name(good), Ok(()));
        }
        for bad in ["", "a b", "-x", "x-", "a..b", "ä", "a/b", &"x".repeat(64)] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn who_has_several_addresses_is_told_to_choose() {
        let [one, two] = [[192, 168, 1, 5].into(), [10, 0, 0, 7].into()];
        assert!(first_steps(&[one]).starts_with("  docker swarm init --advertise-addr 192.168.1.5\n"));
        assert!(first_steps(&[one, two]).contains("--advertise-addr 192.168.1.5   # or 10.0.0.7: the one"));
        assert!(first_steps(&[]).contains("--advertise-addr ADDRESS\n"));
    }
}
