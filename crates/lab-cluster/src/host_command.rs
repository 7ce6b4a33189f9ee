//! The commands that a chapter can run at the `lab$` prompt, on the learner's machine: `swarmlab fault`, `swarmlab
//! backup` and `curl` to a published port.
//!
//! All of these commands are built into swarmlab. No external program is run on the learner's machine, because labs may
//! be untrusted.

use std::fmt::Write as _;
use std::mem::discriminant;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use clap::error::ErrorKind::{DisplayHelp, DisplayHelpOnMissingArgumentOrSubcommand, DisplayVersion};
use clap::{Parser, Subcommand};
use lab::FaultMatch;

use crate::engine::{Cluster, Direction, EngineError, ExecResult, Fault, FaultState, Port, riddle};
use crate::host_http;
use crate::problems::{self, Problem};

/// A `lab$` command line, including the program name.
#[derive(Debug, Parser)]
#[command(name = "lab$", multicall = true, disable_help_flag = true, disable_help_subcommand = true)]
struct Line {
    #[command(subcommand)]
    program: Program,
}

#[derive(Debug, Subcommand)]
enum Program {
    #[command(subcommand)]
    Swarmlab(Swarmlab),
    #[command(disable_help_flag = true)]
    Curl(Curl),
}

/// The subset of `curl` that chapters use, implemented by [`host_http`].
#[derive(Debug, Clone, PartialEq, clap::Args)]
pub struct Curl {
    /// Print only the response
    #[arg(short, long)]
    silent: bool,
    /// Print errors even with --silent
    #[arg(short = 'S', long)]
    show_error: bool,
    /// Fail on HTTP status 400 and above
    #[arg(short, long)]
    fail: bool,
    /// The URL to request
    url: String,
}

/// A parsed `lab$` command.
#[derive(Debug, Clone, PartialEq)]
pub enum HostCommand {
    /// `swarmlab fault ...`
    Fault(FaultAction),
    /// `swarmlab backup ...`
    Backup(BackupAction),
    /// `curl ...`
    Curl(Curl),
}

#[derive(Debug, Subcommand)]
enum Swarmlab {
    Fault {
        #[command(subcommand)]
        action: FaultAction,
    },
    Backup {
        #[command(subcommand)]
        action: BackupAction,
    },
}

/// `swarmlab backup ...`. The backup is stored and deleted with the lab, so a chapter can't name a learner's files.
#[derive(Debug, Clone, PartialEq, Subcommand)]
pub enum BackupAction {
    /// Back up the swarm state of a manager that is switched off; the lab keeps the latest backup
    Take {
        /// The manager
        node: String,
    },
    /// Restore the backup to a node that is switched off, replacing its swarm state
    Restore {
        /// The node
        node: String,
    },
}

impl BackupAction {
    /// Runs the command and returns its output.
    pub fn run(&self, cluster: &dyn Cluster) -> Result<String, EngineError> {
        match self {
            Self::Take { node } => cluster.back_up(node).map(|()| format!("{node}: swarm state backed up\n")),
            Self::Restore { node } => cluster.restore(node).map(|()| format!("{node}: backup restored\n")),
        }
    }
}

/// `swarmlab fault ...`
#[derive(Debug, Clone, PartialEq, Subcommand)]
pub enum FaultAction {
    /// Cut a node's power and keep its disk
    Kill {
        /// The node, or a comma-separated list with --one or --any
        #[arg(required = true, value_delimiter = ',', value_name = "NODE")]
        nodes: Vec<String>,
        /// The options for picking one of the nodes in secret.
        #[command(flatten)]
        riddle: Riddle,
    },
    /// Freeze a node
    Pause {
        /// The node
        node: String,
    },
    /// Start a killed node or resume a frozen one
    Start {
        /// The node
        node: String,
    },
    /// Drop a node's packets on a port
    Block {
        /// The node
        node: String,
        /// Comma-separated source or destination ports, such as 4789/udp, 2377/tcp or 7946 (both protocols)
        #[arg(long = "port", required = true, value_delimiter = ',')]
        ports: Vec<Port>,
        /// Only affect traffic to and from this other node
        #[arg(long, value_name = "NODE")]
        peer: Option<String>,
        /// Only block incoming packets
        #[arg(long = "in", conflicts_with = "outward")]
        inward: bool,
        /// Only block outgoing packets
        #[arg(long = "out")]
        outward: bool,
        /// Block one of the ports without revealing which; the choice is fixed for each node
        #[arg(long)]
        one: bool,
    },
    /// Cut nodes off from others
    Partition {
        /// Comma-separated nodes on one side
        #[arg(required = true, value_delimiter = ',')]
        nodes: Vec<String>,
        /// Comma-separated nodes on the other side [default: all others]
        #[arg(long, value_name = "NODE", value_delimiter = ',')]
        from: Vec<String>,
    },
    /// Drop some of the packets that a node sends and receives
    Loss {
        /// The node
        node: String,
        /// The percentage of packets to drop
        #[arg(value_parser = percent)]
        percent: f64,
        /// Only affect traffic to and from this other node
        #[arg(long, value_name = "NODE")]
        peer: Option<String>,
    },
    /// Delay a node's outgoing packets
    Delay {
        /// The node, or a comma-separated list with --one or --any
        #[arg(required = true, value_delimiter = ',', value_name = "NODE")]
        nodes: Vec<String>,
        /// The delay in milliseconds
        #[arg(value_parser = clap::value_parser!(u32).range(1..=60_000))]
        ms: u32,
        /// The random variation of the delay in milliseconds
        #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=60_000))]
        jitter: u32,
        /// The options for picking one of the nodes in secret.
        #[command(flatten)]
        riddle: Riddle,
    },
    /// Lower the MTU between a node and the others, so that large overlay packets are lost
    Mtu {
        /// The node
        node: String,
        /// The largest packet that gets through, from 576 to 1499 bytes; the nodes' own TCP connections aren't affected
        #[arg(value_parser = clap::value_parser!(u16).range(576..=1499))]
        bytes: u16,
        /// Only affect traffic to and from this other node
        #[arg(long, value_name = "NODE")]
        peer: Option<String>,
    },
    /// Give a node a small disk for everything but /root, or resize it; the first time, this restarts the node
    Disk {
        /// The node
        node: String,
        /// The size, from 8M to 1G
        #[arg(value_parser = disk_size)]
        size: u64,
    },
    /// Remove all network faults, or only those that involve a node
    Heal {
        /// The node
        node: Option<String>,
    },
    /// List active faults and nodes that are down
    Ls {
        /// Output format
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
}

/// Options that apply a fault to one of several nodes without revealing which.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::Args)]
pub struct Riddle {
    /// Pick one of the nodes without revealing which; the choice is the same each time
    #[arg(long)]
    one: bool,
    /// Like --one, but pick the node at random
    #[arg(long, conflicts_with = "one")]
    any: bool,
    /// Makes the choice of `--any` repeatable.
    #[arg(skip)]
    seed: Option<u64>,
}

impl Riddle {
    /// Picks the node that gets the fault. Also returns the list of candidates, which is displayed instead of the
    /// chosen node's name to keep the choice secret.
    fn pick(self, nodes: &[String]) -> Result<(String, Vec<String>), EngineError> {
        let clock = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.subsec_micros().into());
        let chance = || (self.seed.unwrap_or_else(clock) % nodes.len() as u64) as usize;
        match (nodes, self) {
            (_, Self { any: true, .. }) => Ok((nodes[chance()].clone(), nodes.to_vec())),
            ([node], _) => Ok((node.clone(), Vec::new())),
            (_, Self { one: true, .. }) => Ok((riddle("slow", nodes).unwrap_or_default(), nodes.to_vec())),
            _ => Err(EngineError::Spec(
                "specify a single node, or add --one to have swarmlab pick one of the listed nodes".to_owned(),
            )),
        }
    }
}

/// The output format of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable text
    Table,
    /// JSON for scripts
    Json,
}

/// The error for a loss rate that isn't a valid percentage.
#[derive(Debug, thiserror::Error)]
#[error("expected a percentage greater than 0 and at most 100")]
struct InvalidPercent;

fn percent(text: &str) -> Result<f64, InvalidPercent> {
    match text.trim_end_matches('%').parse::<f64>() {
        Ok(percent) if percent > 0.0 && percent <= 100.0 => Ok(percent),
        _ => Err(InvalidPercent),
    }
}

/// The error for a disk size that is malformed or out of range.
#[derive(Debug, thiserror::Error)]
#[error("expected a size from 8M to 1G, such as 32M")]
struct InvalidDiskSize;

/// Parses a size in MiB or GiB, and returns bytes. A small disk is in memory, which sets the upper limit.
fn disk_size(text: &str) -> Result<u64, InvalidDiskSize> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let number = u64::from(number.parse::<u16>().map_err(|_| InvalidDiskSize)?);
    let mebibytes = match unit.to_ascii_lowercase().as_str() {
        "m" | "mb" | "mib" => number,
        "g" | "gb" | "gib" => number << 10,
        _ => 0,
    };
    (8..=1024).contains(&mebibytes).then_some(mebibytes << 20).ok_or(InvalidDiskSize)
}

fn describe_small_disk(node: &str, bytes: u64) -> String {
    format!("{node}: has a disk of {} MiB", bytes >> 20)
}

const SUPPORTED: &str = "`swarmlab fault kill|pause|start|block|partition|loss|delay|mtu|disk|heal|ls ...`, \
     `swarmlab backup take|restore NODE` and `curl [-sSf] localhost:PORT`";

/// The reason why a `lab$` command is invalid. It displays as a single line that says what was expected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The command is incomplete.
    #[error("expected {SUPPORTED}")]
    Incomplete,
    /// An argument is wrong. The text is the argument parser's explanation.
    #[error("{0}; `lab$` supports {SUPPORTED}")]
    Argument(String),
    /// `curl` was given another machine's address.
    #[error(transparent)]
    Url(#[from] host_http::NotLocalUrl),
}

/// Parses a `lab$` command.
pub fn parse(line: &str) -> Result<HostCommand, ParseError> {
    match Line::try_parse_from(line.split_whitespace()).map_err(|error| shorten(&error))?.program {
        Program::Swarmlab(Swarmlab::Fault { action }) => Ok(HostCommand::Fault(action)),
        Program::Swarmlab(Swarmlab::Backup { action }) => Ok(HostCommand::Backup(action)),
        Program::Curl(curl) => {
            host_http::port(&curl.url)?;
            Ok(HostCommand::Curl(curl))
        }
    }
}

/// Returns the faults that a step injects or heals.
pub fn faults_of(step: &lab::Step) -> impl Iterator<Item = FaultAction> {
    step.fault_commands().filter_map(|command| match parse(&command.line) {
        Ok(HostCommand::Fault(action)) => Some(action),
        _ => None,
    })
}

/// Reduces clap's message to one line.
fn shorten(error: &clap::Error) -> ParseError {
    // For these kinds of error, the message is a whole help page.
    if matches!(error.kind(), DisplayHelp | DisplayHelpOnMissingArgumentOrSubcommand | DisplayVersion) {
        return ParseError::Incomplete;
    }

    let text = error.to_string();
    let first_paragraph: Vec<&str> = text.lines().map(str::trim).take_while(|line| !line.is_empty()).collect();
    ParseError::Argument(first_paragraph.join(" ").trim_start_matches("error: ").to_owned())
}

impl HostCommand {
    /// Lets `seed` decide the command's random choice, if there is one of each.
    pub fn seeded(mut self, seed: Option<u64>) -> Self {
        if let Self::Fault(FaultAction::Kill { riddle, .. } | FaultAction::Delay { riddle, .. }) = &mut self {
            riddle.seed = seed;
        }
        self
    }

    /// Returns how closely it resembles a step's command.
    pub fn compare(&self, command: &lab::Command) -> FaultMatch {
        match (self, &parse(&command.line)) {
            (_, Ok(wanted)) if wanted == self => FaultMatch::Exact,
            (Self::Fault(done), Ok(Self::Fault(wanted))) if discriminant(done) == discriminant(wanted) => {
                FaultMatch::SameKind
            }
            (Self::Backup(done), Ok(Self::Backup(wanted))) if discriminant(done) == discriminant(wanted) => {
                FaultMatch::SameKind
            }
            _ => FaultMatch::Different,
        }
    }

    /// Returns the nodes that the command names.
    pub fn nodes(&self) -> Vec<&str> {
        match self {
            Self::Fault(action) => action.nodes(),
            Self::Backup(BackupAction::Take { node } | BackupAction::Restore { node }) => vec![node],
            Self::Curl(_) => Vec::new(),
        }
    }

    /// Runs the command.
    pub fn run(&self, cluster: &dyn Cluster) -> Result<ExecResult, EngineError> {
        let started = Instant::now();
        let (exit_code, stdout, stderr) = match self {
            Self::Fault(action) => (0, action.run(cluster)?, String::new()),
            Self::Backup(action) => (0, action.run(cluster)?, String::new()),
            Self::Curl(curl) => host_http::curl(cluster, &curl.url, curl.silent && !curl.show_error, curl.fail)?,
        };

        let output = format!("{stdout}{stderr}").into_bytes();
        let stdout = stdout.into_bytes();
        let stderr = stderr.into_bytes();
        Ok(ExecResult { exit_code, stdout, stderr, output, duration: started.elapsed(), ..ExecResult::default() })
    }
}

impl FaultAction {
    /// Returns the nodes that the command names.
    pub fn nodes(&self) -> Vec<&str> {
        match self {
            Self::Pause { node } | Self::Start { node } | Self::Disk { node, .. } => vec![node],
            Self::Kill { nodes, .. } | Self::Delay { nodes, .. } => nodes.iter().map(String::as_str).collect(),
            Self::Block { node, peer, .. } | Self::Loss { node, peer, .. } | Self::Mtu { node, peer, .. } => {
                std::iter::once(node).chain(peer).map(String::as_str).collect()
            }
            Self::Partition { nodes, from } => nodes.iter().chain(from).map(String::as_str).collect(),
            Self::Heal { node } => node.iter().map(String::as_str).collect(),
            Self::Ls { .. } => Vec::new(),
        }
    }

    /// Returns whether the learner has to find out which node or port it hits.
    pub fn is_secret(&self) -> bool {
        match self {
            Self::Kill { riddle, .. } | Self::Delay { riddle, .. } => riddle.one || riddle.any,
            Self::Block { one, .. } => *one,
            _ => false,
        }
    }

    /// Returns whether it's [secret](Self::is_secret), and hasn't been undone.
    pub fn is_secretly_in(&self, broken: &FaultState) -> bool {
        let is_result = |injected: &Fault| match (self, injected) {
            (Self::Block { node, .. }, Fault::Block { node: hit, among, .. }) => node == hit && !among.is_empty(),
            (Self::Delay { nodes, .. }, Fault::Delay { node: hit, among, .. }) => {
                nodes.contains(hit) && !among.is_empty()
            }
            _ => false,
        };
        let is_in_force = match self {
            Self::Kill { nodes, .. } => broken.nodes.iter().any(|down| nodes.contains(&down.name)),
            _ => broken.faults.iter().any(is_result),
        };
        self.is_secret() && is_in_force
    }

    /// Runs the command and returns its output.
    pub fn run(&self, cluster: &dyn Cluster) -> Result<String, EngineError> {
        match self {
            Self::Kill { nodes, riddle } => {
                let (node, among) = riddle.pick(nodes)?;
                let label = if among.is_empty() { node.clone() } else { format!("one of {}", among.join(", ")) };
                cluster.kill_node(&node).map(|()| format!("{label}: power cut\n"))
            }
            Self::Pause { node } => cluster.pause_node(node).map(|()| format!("{node}: frozen\n")),
            Self::Start { node } => cluster.start_node(node).map(|()| format!("{node}: running\n")),
            Self::Disk { node, size } => {
                cluster.limit_disk(node, *size).map(|()| describe_small_disk(node, *size) + "\n")
            }
            Self::Heal { node } => heal(cluster, node.as_deref()),
            Self::Ls { format } => list(cluster, *format, false),
            Self::Block { .. } | Self::Partition { .. } | Self::Loss { .. } | Self::Delay { .. } | Self::Mtu { .. } => {
                let fault = self.fault(cluster)?;
                cluster.fault(&fault).map(|()| format!("{fault}\n"))
            }
        }
    }

    /// Converts the command to a network fault that lists all involved nodes explicitly.
    fn fault(&self, cluster: &dyn Cluster) -> Result<Fault, EngineError> {
        Ok(match self.clone() {
            Self::Block { node, ports, peer, inward, outward, one } => {
                let direction = if inward {
                    Direction::In
                } else if outward {
                    Direction::Out
                } else {
                    Direction::Both
                };
                require_distinct_peer(&node, peer.as_deref())?;

                // With `--one`, only one port is blocked, and the learner sees the ports that it is `among`.
                let secret_port = if one { riddle(&node, &ports) } else { None };
                match secret_port {
                    Some(port) => Fault::Block { node, peer, direction, ports: vec![port], among: ports },
                    None => Fault::Block { node, peer, direction, ports, among: Vec::new() },
                }
            }
            Self::Partition { nodes, from } => partition(cluster, nodes, from)?,
            Self::Loss { node, percent, peer } => {
                require_distinct_peer(&node, peer.as_deref())?;
                Fault::Loss { node, percent, peer }
            }
            Self::Mtu { node, bytes, peer } => {
                require_distinct_peer(&node, peer.as_deref())?;
                Fault::Mtu { node, bytes, peer }
            }
            Self::Delay { ms, jitter, .. } if jitter > ms => {
                return Err(EngineError::Spec(format!("a jitter of {jitter} ms is more than the delay of {ms} ms")));
            }
            Self::Delay { nodes, ms, jitter, riddle } => {
                let (node, among) = riddle.pick(&nodes)?;
                Fault::Delay { node, ms, jitter, among }
            }
            other => return Err(EngineError::Spec(format!("{other:?} isn't a network fault"))),
        })
    }
}

/// Returns a partition between `nodes` and `from`, or all other nodes if `from` is empty.
fn partition(cluster: &dyn Cluster, nodes: Vec<String>, mut from: Vec<String>) -> Result<Fault, EngineError> {
    if from.is_empty() {
        from = cluster.nodes().iter().map(|node| node.name.clone()).filter(|name| !nodes.contains(name)).collect();
    }

    if let Some(node) = nodes.iter().find(|node| from.contains(node)) {
        return Err(EngineError::Spec(format!("{node} cannot be on both sides of a partition")));
    }
    if from.is_empty() {
        return Err(EngineError::Spec(
            "a partition needs nodes on both sides; one side has all the nodes but the other side is empty".to_owned(),
        ));
    }
    Ok(Fault::Partition { nodes, from })
}

fn require_distinct_peer(node: &str, peer: Option<&str>) -> Result<(), EngineError> {
    match peer {
        Some(peer) if peer == node => Err(EngineError::Spec(format!("--peer must be a node other than {node}"))),
        _ => Ok(()),
    }
}

fn heal(cluster: &dyn Cluster, node: Option<&str>) -> Result<String, EngineError> {
    let before = cluster.broken()?;
    cluster.heal(node)?;
    let after = cluster.broken()?;

    let mut text = String::new();
    for fault in before.faults.iter().filter(|fault| !after.faults.contains(fault)) {
        let _ = writeln!(text, "healed: {}", fault.solved());
    }
    // Healing one node of a partition leaves a new, smaller partition.
    for fault in after.faults.iter().filter(|fault| !before.faults.contains(fault)) {
        let _ = writeln!(text, "still active: {fault}");
    }
    if text.is_empty() {
        text.push_str("There were no network faults to heal.\n");
    }

    for down in after.nodes.iter().filter(|down| node.is_none_or(|node| node == down.name)) {
        let _ = writeln!(text, "{}", describe_down_node(down));
    }
    Ok(text)
}

/// Describes a node that is down.
pub fn describe_down_node(down: &crate::engine::DownNode) -> String {
    let state = if down.paused { "frozen" } else { "switched off" };
    format!("{name}: {state}; start it with `swarmlab fault start {name}`", name = down.name)
}

/// The text that is shown instead of a powered-off node's name when the learner has to find out which node it is.
pub const HIDDEN_NODE: &str =
    "a node is switched off; the exercise asks you to find that node, so its name isn't shown";

/// Formats the output of `swarmlab fault ls`. If `hides_nodes` is set, the names of nodes that are down are left out.
pub fn list(cluster: &dyn Cluster, format: Format, hides_nodes: bool) -> Result<String, EngineError> {
    let broken = cluster.broken()?;
    let problems = problems::find(cluster, &broken);

    if format == Format::Json {
        let nodes = if hides_nodes { &[][..] } else { &broken.nodes };
        let mut document = serde_json::json!({ "format_version": 1, "faults": broken.faults, "nodes": nodes });
        if !broken.small_disks.is_empty() {
            document["small_disks"] = serde_json::json!(broken.small_disks);
        }
        if !problems.is_empty() {
            document["problems"] = serde_json::json!(problems);
        }
        return Ok(format!("{document:#}\n"));
    }

    let nodes =
        broken.nodes.iter().map(|down| if hides_nodes { HIDDEN_NODE.to_owned() } else { describe_down_node(down) });
    let disks = broken.small_disks.iter().map(|(node, bytes)| describe_small_disk(node, *bytes));
    let injected = broken.faults.iter().map(Fault::to_string).chain(nodes).chain(disks);
    let lines = injected.chain(problems.iter().map(Problem::to_string));
    let text: String = lines.map(|line| line + "\n").collect();
    Ok(if text.is_empty() { "Nothing is broken.\n".to_owned() } else { text })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn faults_parse_as_on_the_command_line() {
        let action = |line: &str| match parse(&format!("swarmlab fault {line}")).unwrap() {
            HostCommand::Fault(action) => action,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            action("kill worker2"),
            FaultAction::Kill { nodes: vec!["worker2".into()], riddle: Riddle::default() }
        );

        assert_eq!(
            action("block worker1 --port 4789/udp,7946 --peer manager1 --in"),
            FaultAction::Block {
                node: "worker1".into(),
                ports: vec!["4789/udp".parse().unwrap(), "7946".parse().unwrap()],
                peer: Some("manager1".into()),
                inward: true,
                outward: false,
                one: false,
            }
        );

        let partition = FaultAction::Partition { nodes: vec!["a".into(), "b".into()], from: vec!["c".into()] };
        assert_eq!(action("partition a,b --from c"), partition);
        assert_eq!(action("loss a 12.5%"), FaultAction::Loss { node: "a".into(), percent: 12.5, peer: None });
        assert_eq!(
            action("delay a 100 --jitter 20"),
            FaultAction::Delay { nodes: vec!["a".into()], ms: 100, jitter: 20, riddle: Riddle::default() }
        );
        assert_eq!(action("heal"), FaultAction::Heal { node: None });
        assert_eq!(partition.nodes(), ["a", "b", "c"]);
    }

    #[test]
    fn a_seed_decides_the_random_choice() {
        let killed = |seed| match parse("swarmlab fault kill a,b,c --any").unwrap().seeded(Some(seed)) {
            HostCommand::Fault(FaultAction::Kill { nodes, riddle }) => riddle.pick(&nodes).unwrap().0,
            other => panic!("{other:?}"),
        };
        assert_eq!([3, 4, 5, 3].map(killed), ["a", "b", "c", "a"]);
    }

    #[test]
    fn common_curl_flags_parse() {
        for line in ["curl -s localhost:8080", "curl -sS http://localhost:8080/", "curl --silent --fail localhost:8080"]
        {
            assert!(matches!(parse(line), Ok(HostCommand::Curl(Curl { silent: true, .. }))), "{line}");
        }
    }

    #[test]
    fn invalid_commands_are_reported_in_one_line() {
        for (line, expected_fragment) in [
            ("", "expected `swarmlab fault"),
            ("ls -l", "ls"),
            ("docker ps", "docker"),
            ("swarmlab run 1", "run"),
            ("swarmlab fault", "expected `swarmlab fault"),
            ("swarmlab fault kil worker1", "kil"),
            ("swarmlab fault kill", "<NODE>"),
            ("swarmlab fault block worker1", "--port"),
            ("swarmlab fault block worker1 --port 0", "expected a port from 1 to 65535"),
            ("swarmlab fault block worker1 --port 1 --in --out", "--in"),
            ("swarmlab fault loss worker1 101", "expected a percentage greater than 0 and at most 100"),
            ("swarmlab fault loss worker1 NaN", "expected a percentage greater than 0 and at most 100"),
            ("swarmlab fault delay worker1 0", "0"),
            ("swarmlab fault disk worker1 32", "expected a size from 8M to 1G"),
            ("swarmlab fault disk worker1 2G", "expected a size from 8M to 1G"),
            ("swarmlab fault mtu worker1 1500", "576..=1499"),
            ("curl", "<URL>"),
            ("curl -o file localhost:80", "-o"),
            ("curl http://example.org/", "must use plain HTTP and point to localhost"),
        ] {
            let text = parse(line).unwrap_err().to_string();
            assert!(text.contains(expected_fragment) && !text.contains('\n'), "{line}: {text}");
        }
    }

    #[test]
    fn a_fault_matches_a_steps_command_however_it_is_spelled() {
        let wanted = lab::Command {
            node: lab::LAB_NODE.to_owned(),
            line: "swarmlab fault block worker1 --port 7946,4789/udp".to_owned(),
            source_line: 1,
            exit: 0,
            save: None,
            recording: None,
        };
        for (typed, expected) in [
            ("swarmlab fault block --port=7946 --port 4789/udp worker1", FaultMatch::Exact),
            ("swarmlab fault block worker2 --port 7946", FaultMatch::SameKind),
            ("swarmlab fault kill worker1", FaultMatch::Different),
            ("swarmlab backup take worker1", FaultMatch::Different),
        ] {
            assert_eq!(parse(typed).unwrap().compare(&wanted), expected, "{typed}");
        }
    }
}
