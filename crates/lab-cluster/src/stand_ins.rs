//! Stand-ins for programs that administrators use, but whose real versions can't work in a node. Most do the same job, and
//! the others name the lab's equivalent.

mod init;
mod journal;
mod journalctl;
mod power;
mod systemctl;
mod time_spec;
mod unit_status;

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

/// The programs' names.
pub const NAMES: [&str; 17] = [
    "apk",
    "apt",
    "apt-get",
    "dnf",
    "yum",
    "docker-machine",
    "scp",
    "ssh",
    "service",
    "systemctl",
    "journalctl",
    "reboot",
    "poweroff",
    "halt",
    "shutdown",
    "sudo",
    "ufw",
];

/// Runs the stand-in for one of the [`NAMES`].
pub fn main(name: &str, args: &[OsString]) -> ExitCode {
    let advice = match name {
        "sudo" => return sudo(args),
        "systemctl" => return systemctl::main(args),
        "service" => return systemctl::service(args),
        "journalctl" => return journalctl::main(args),
        "reboot" | "poweroff" | "halt" | "shutdown" => return power::main(name, args),
        "ufw" => return crate::ufw::main(args),
        "docker-machine" | "scp" | "ssh" => remote_access(name, args),
        _ => "a node uses your own machine's programs, so install the package there, or run it in a container.".into(),
    };
    eprintln!("{name} isn't available here: {advice}");
    ExitCode::FAILURE
}

/// Runs a command as it is, because a node's user is already root.
fn sudo(args: &[OsString]) -> ExitCode {
    let is_harmless = |arg: &&OsString| matches!(arg.to_str(), Some("-E" | "-H" | "-n" | "--preserve-env" | "--"));
    let command: Vec<&OsString> = args.iter().skip_while(is_harmless).collect();
    if command.first().is_none_or(|word| *word == "su" || word.as_encoded_bytes().starts_with(b"-")) {
        eprintln!("sudo: you are already root on this node, so run commands without sudo and its options.");
        return ExitCode::FAILURE;
    }

    // Like sudo, `env` accepts assignments before the command.
    let error = Command::new("env").args(command).exec();
    eprintln!("sudo: cannot run env: {error}. You are already root, so run the command without sudo.");
    ExitCode::FAILURE
}

/// Says how to reach the node that `args` name. If they name none, the machine's program runs instead.
fn remote_access(name: &str, args: &[OsString]) -> String {
    let hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
    let node = args.iter().find_map(|arg| node_of(&hosts, arg.to_str()?));
    if node.is_none() {
        lab_programs::exec_installed(name, args);
    }

    let node = node.unwrap_or("NODE");
    format!(
        "the lab's nodes run no SSH server. In a terminal on your own machine, use:\n  \
         swarmlab shell {node}  (in a playground, add --cluster NAME)\n  \
         swarmlab cp FILE {node}:PATH  (in a playground, add --cluster NAME)"
    )
}

/// Returns the node that `[USER@]HOST[:PATH]` refers to. A node's `/etc/hosts` lists the lab's nodes.
fn node_of<'a>(hosts: &'a str, destination: &str) -> Option<&'a str> {
    let login = destination.trim_start_matches("ssh://").split(':').next()?;
    let host = login.rsplit('@').next()?;

    let mut nodes = hosts.lines().filter_map(|line| line.split_once('\t')).filter(|(_, name)| *name != "localhost");
    nodes.find(|(address, name)| [*address, *name].contains(&host)).map(|(_, name)| name)
}
