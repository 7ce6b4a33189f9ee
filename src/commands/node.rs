//! `swarmlab node`: runs this machine as a node, so that several machines can form a real swarm.

use std::io::Write;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use lab_cluster::local_node::{LocalNode, Options};
use lab_runner::error::CliError;
use lab_teach::live_class::addresses;

/// Arguments of `swarmlab node`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "This command is meant for teaching, not for production: anyone who can use the node's Docker socket \
     or run a container has root access to this machine. Ports 2377/tcp, 7946/tcp, 7946/udp and 4789/udp must be open \
     between the machines in the swarm. If this machine has several addresses, choose one with `docker swarm init \
     --advertise-addr ADDRESS`."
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
    execute(args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: Args) -> Result<(), CliError> {
    let Args { name, state_dir, socket, group, labels, insecure_registries } = args;
    let node = LocalNode::claim(Options { name, state_dir, socket, group, labels, insecure_registries });
    let node = node.map_err(CliError::other)?;
    node.run(&|| print_instructions(&node)).map_err(CliError::other)?;
    eprintln!("{} and its containers have stopped. Its state is kept in {}.", node.name, node.state_dir.display());
    Ok(())
}

/// Prints the commands to run next.
fn print_instructions(node: &LocalNode) {
    let LocalNode { name, socket, state_dir, .. } = node;
    say!(
        "{name} is running as a node. In another terminal, run as root:\n\n  export DOCKER_HOST=unix://{}",
        socket.display()
    );
    if node.is_swarm_member() {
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
            format!("   # if the other machines can't reach this address, try: {}", others.join(", "))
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
    fn first_steps_list_alternative_addresses() {
        let [one, two] = [[192, 168, 1, 5].into(), [10, 0, 0, 7].into()];
        assert!(first_steps(&[one]).starts_with("  docker swarm init --advertise-addr 192.168.1.5\n"));
        assert!(first_steps(&[one, two]).contains(
            "--advertise-addr 192.168.1.5   # if the other machines can't reach this address, try: 10.0.0.7"
        ));
        assert!(first_steps(&[]).contains("--advertise-addr ADDRESS\n"));
    }
}
