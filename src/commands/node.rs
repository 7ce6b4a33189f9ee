//! `swarmlab node`: runs this machine as a node, so that several machines can form a real swarm.
//!
//! The command checks for conflicts, starts the node daemon through [`own_machine`], and prints the next steps once the
//! daemon responds.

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
use lab_cluster::engine::{EngineError, log_tail};
use lab_runner::error::CliError;
use lab_sandbox::own_machine::{self, Groups};
use lab_sandbox::state;
use lab_teach::live_class::addresses;

/// The socket of Docker Engine.
const DOCKER_SOCKET: &str = "/var/run/docker.sock";

/// The name of an abstract socket that allows only one node per network namespace. Two would remove each other's
/// bridges.
const LOCK_NAME: &str = "swarmlab-node";

/// The timeout for API requests to an engine.
const API_TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `swarmlab node`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "This is meant for teaching, not for production: anyone who can use the socket or run a container has \
     root access to this machine. Ports 2377/tcp, 7946/tcp, 7946/udp and 4789/udp must be open between the \
     machines. If this machine has several addresses, choose one with `docker swarm init --advertise-addr \
     ADDRESS`."
)]
pub struct Args {
    /// Node name in the swarm [default: this machine's hostname]
    #[arg(long)]
    name: Option<String>,
    /// Directory for images, volumes and the node's swarm membership
    #[arg(long, value_name = "FOLDER", default_value = "/var/lib/swarmlab")]
    state_dir: PathBuf,
    /// Socket that `docker` connects to
    #[arg(long, value_name = "PATH", default_value = "/run/swarmlab/docker.sock")]
    socket: PathBuf,
    /// Group that may use the socket in addition to root
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Engine label, for constraints on `engine.labels`; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// Registry to access without TLS; may be repeated
    #[arg(long = "insecure-registry", value_name = "HOST:PORT")]
    insecure_registries: Vec<String>,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    if !state::privileged() {
        return Err(CliError::usage(
            "running a node requires root, because it creates bridges and mounts on this machine; run it with `sudo`",
        ));
    }
    let name = match &args.name {
        Some(name) => name.clone(),
        None => {
            nix::unistd::gethostname().map_err(CliError::io("cannot get the hostname"))?.to_string_lossy().into_owned()
        }
    };
    check_name(&name).map_err(CliError::usage)?;
    let group = args.group.as_deref().map(group_of).transpose()?;
    let (state_dir, socket) = (absolute(&args.state_dir)?, absolute(&args.socket)?);
    let _lock = lock_machine(&socket)?;

    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&state_dir)
        .map_err(|error| CliError::usage(format!("cannot create {}: {error}", state_dir.display())))?;
    let log = state_dir.join("daemon.log");
    let groups = Groups::create(&state_dir);
    let config = serde_json::json!({
        "node_name": name, "state_dir": state_dir, "socket": socket, "cgroup_parent": groups.as_ref().map(Groups::path),
        "labels": args.labels, "insecure-registries": args.insecure_registries,
    });
    let daemon = daemon(&state_dir, &config.to_string(), &log)
        .map_err(CliError::io("cannot write to the node's state directory"))?;
    let mut answered = false;
    let ended = own_machine::run(daemon, &mut || {
        answered = true;
        if let Some(group) = group
            && let Err(error) = chown(&socket, None, Some(group.as_raw()))
        {
            eprintln!("swarmlab: cannot change the group of {}, so only root can use it: {error}", socket.display());
        }
        print_instructions(&name, &socket, &state_dir);
    });
    if let Err(error) = node_daemon::clear_network(&state_dir) {
        eprintln!("swarmlab: cannot remove all of the node's network configuration: {error}");
    }
    let _ = fs::remove_file(&socket);
    match ended.map_err(EngineError::from)? {
        0 => {
            eprintln!("{name} and its containers have stopped. Its state is kept in {}.", state_dir.display());
            Ok(ExitCode::SUCCESS)
        }
        code => {
            let how = if answered { "failed" } else { "did not start" };
            Err(CliError::usage(format!(
                "the node {how} (exit code {code}); the last lines of {} are:\n{}",
                log.display(),
                log_tail(&log)
            )))
        }
    }
}

/// Checks that `name` is a valid hostname (RFC 1123). It appears in `docker node ls` and in constraints.
fn check_name(name: &str) -> Result<(), String> {
    let good = |part: &str| {
        let fits = part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        fits && (1..=63).contains(&part.len()) && !part.starts_with('-') && !part.ends_with('-')
    };
    match name.len() <= 253 && name.split('.').all(good) {
        true => Ok(()),
        false => Err(format!("{name:?} is not a valid hostname; use letters, digits and `-`, as in `--name laptop7`")),
    }
}

fn group_of(name: &str) -> Result<Gid, CliError> {
    let group = Group::from_name(name).map_err(CliError::io("cannot look up the group"))?;
    group.map(|group| group.gid).ok_or_else(|| CliError::usage(format!("--group: this machine has no group {name:?}")))
}

fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    std::path::absolute(path).map_err(|error| CliError::usage(format!("{}: {error}", path.display())))
}

/// Fails if another engine would conflict with this one. The returned listener is a lock that keeps other nodes from
/// starting.
fn lock_machine(socket: &Path) -> Result<UnixListener, CliError> {
    if is_serving(Path::new(DOCKER_SOCKET)) {
        return Err(CliError::usage(
            "Docker is running on this machine and uses the same bridges and ports. Stop it temporarily with \
             `systemctl stop docker.socket docker`, or use Docker itself with `docker swarm init`. Docker \
             nodes and swarmlab nodes can't join the same swarm",
        ));
    }
    if is_serving(socket) {
        return Err(CliError::usage(format!(
            "{} is in use by another engine; choose another --socket",
            socket.display()
        )));
    }
    let name = SocketAddr::from_abstract_name(LOCK_NAME).map_err(CliError::io("invalid name for the lock socket"))?;
    UnixListener::bind_addr(&name).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => CliError::usage(
            "this machine is already a node; stop the other `swarmlab node` first. To run several nodes on \
             one machine, use `swarmlab cluster up`",
        ),
        _ => CliError::io("cannot bind the lock socket")(error),
    })
}

/// Returns whether an engine is serving this socket. An engine that was just killed briefly accepts connections without
/// responding.
fn is_serving(socket: &Path) -> bool {
    let asked = Instant::now();
    while UnixStream::connect(socket).is_ok() {
        let response = api::call(socket, "GET", "/_ping", None, API_TIMEOUT);
        if !matches!(response, Err(ApiError::Transport(_))) || asked.elapsed() >= API_TIMEOUT {
            return true;
        }
    }
    false
}

/// Writes the daemon's configuration, truncates its log, and returns the command that starts it.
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

/// Prints the commands to run next.
fn print_instructions(name: &str, socket: &Path, state_dir: &Path) {
    let info = api::call(socket, "GET", "/info", None, API_TIMEOUT).unwrap_or_default();
    let member = info["Swarm"]["LocalNodeState"].as_str().is_some_and(|state| state != "inactive");
    say!(
        "{name} is running as a node. In another terminal, run as root:\n\n  export DOCKER_HOST=unix://{}",
        socket.display()
    );
    if member {
        say!("  docker info        # the node is still a member of its previous swarm");
    } else {
        say!("{}", first_steps(&addresses::local_addresses()));
    }
    say!("\nPress Ctrl-C to stop the node and its containers. Its state is kept in {}.", state_dir.display());
    let _ = std::io::stdout().flush();
}

fn first_steps(addresses: &[IpAddr]) -> String {
    let address = addresses.first().map_or_else(|| "ADDRESS".to_owned(), IpAddr::to_string);
    let others = match addresses {
        [_, others @ ..] if !others.is_empty() => {
            let others: Vec<String> = others.iter().map(IpAddr::to_string).collect();
            format!("   # or {}: use the address that the other machines can reach", others.join(", "))
        }
        _ => String::new(),
    };
    format!(
        "  docker swarm init --advertise-addr {address}{others}\n\nRun that on the first machine only. On the \
         others, run the `docker swarm join` command that it prints."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_must_be_valid_hostnames() {
        for good in ["laptop7", "anna-s.local", "A1"] {
            assert_eq!(check_name(good), Ok(()));
        }
        for bad in ["", "a b", "-x", "x-", "a..b", "ä", "a/b", &"x".repeat(64)] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn first_steps_list_alternative_addresses() {
        let [one, two] = [[192, 168, 1, 5].into(), [10, 0, 0, 7].into()];
        assert!(first_steps(&[one]).starts_with("  docker swarm init --advertise-addr 192.168.1.5\n"));
        assert!(first_steps(&[one, two]).contains("--advertise-addr 192.168.1.5   # or 10.0.0.7: use the address"));
        assert!(first_steps(&[]).contains("--advertise-addr ADDRESS\n"));
    }
}
