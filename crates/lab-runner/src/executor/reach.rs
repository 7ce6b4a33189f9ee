//! Decides which steps can run on a remote swarm, where only one manager's API is accessible.
//!
//! Steps that can't run there are skipped with a reason. This module predicts them from their text, which doesn't show what
//! a script or stack file does. The executor skips such a step once the proxy has forbidden one of its requests.

use lab::{Check, Command, LAB_NODE, Probe, Step};

use lab_cluster::engine::ExternalSwarm;

/// The `docker` subcommands that act on the swarm rather than on one machine.
const SWARM_COMMANDS: [&str; 8] = ["service", "network", "secret", "config", "stack", "node", "info", "version"];

/// The `docker` subcommands that modify nodes.
const NODE_COMMANDS: [&str; 4] = ["node update", "node rm", "node promote", "node demote"];

/// Programs that use the network of the machine they run on.
const NETWORK_TOOLS: [&str; 9] = ["netview", "curl", "wget", "ping", "tcpdump", "nc", "dig", "nslookup", "ssh"];

/// Text that indicates that a step depends on the number or names of the nodes.
const NODE_REFERENCES: [&str; 10] = [
    "/nodes",
    "/node/",
    "nodes\"",
    "managers\"",
    "workers\"",
    "NodeID",
    "node ls",
    "--mode global",
    "node.hostname",
    "{{.Node}}",
];

/// The prefixes of a lab's node names.
const NODE_PREFIXES: [&str; 2] = ["manager", "worker"];

/// Returns the reason why `step` can't run on a remote swarm, or `None` if it can.
pub fn remote_skip_reason(step: &Step, swarm: ExternalSwarm) -> Option<String> {
    if swarm.lab_forms_swarm {
        return Some("this chapter creates its own swarm, but a remote swarm's machines are already in one".to_owned());
    }

    let commands = step.commands_to_run().iter().map(|command| (command.node.as_str(), command.line.as_str()));
    let check_commands =
        step.checks.iter().map(|check| (check.node.as_str(), check.probe().command().unwrap_or_default()));
    if let Some(reason) = commands.chain(check_commands).find_map(|(node, line)| forbidden_command(node, line)) {
        return Some(reason);
    }

    let mut checks = step.checks.iter().filter(|check| !check.skip.contains_key("remote") && check.requires.is_empty());
    if let Some(reason) = checks.find_map(forbidden_observation) {
        return Some(reason);
    }

    if step.checks.iter().any(|check| check.probe().reaches_containers()) {
        return Some(
            "the step inspects containers, but in a remote swarm they may run on machines that swarmlab can't reach"
                .to_owned(),
        );
    }

    if !swarm.same_machines && counts_machines(step) {
        return Some(
            "the step depends on the number or names of the lab's nodes, but the remote swarm has different nodes"
                .to_owned(),
        );
    }
    None
}

/// Returns why a command line needs more than a manager's API.
fn forbidden_command(node: &str, line: &str) -> Option<String> {
    if node == LAB_NODE {
        return Some(
            "the step acts on the lab's own machines and network, which a remote swarm doesn't have".to_owned(),
        );
    }
    if node != "manager1" && node != lab::ANY_MANAGER {
        return Some(format!(
            "the step needs a shell on {node}, but only a manager's API is accessible on a remote swarm"
        ));
    }

    if let Some(command) = machine_command(line) {
        return Some(format!(
            "`docker {command}` needs access to a node, but only a manager's API is accessible on a remote swarm"
        ));
    }
    if let Some(program) = network_tool(line) {
        return Some(format!(
            "`{program}` needs access to a node's network, but only a manager's API is accessible on a remote swarm"
        ));
    }
    if line.contains("--mount") && !line.contains("type=tmpfs") {
        return Some("the step's containers would store files on machines that don't belong to the lab".to_owned());
    }
    None
}

/// Returns why the proxy would refuse the requests of an API check.
fn forbidden_observation(check: &Check) -> Option<String> {
    let paths = match check.probe() {
        Probe::Object(object) if object.tries_health_check(check) => {
            return Some(
                "the step tries a health check in a container, which a lab can't do on a remote swarm".to_owned(),
            );
        }
        Probe::Object(object) => {
            object.sources().iter().copied().filter(|path| object.depends_on(check, path)).collect()
        }
        Probe::Api { path, .. } => vec![path],
        _ => Vec::new(),
    };

    let path = paths.into_iter().find(|path| !ExternalSwarm::may_read(path))?;
    Some(format!("the step's checks read {path}, which a lab can't do on a remote swarm"))
}

/// Returns the first network tool that `line` runs on the node itself. The arguments of `docker` are for a container.
fn network_tool(line: &str) -> Option<&'static str> {
    let line = line.replace("\\\n", " ");
    let mut is_quoted = false;
    let commands = line.split(|c| {
        is_quoted ^= c == '\'';
        !is_quoted && "|;&(`\n".contains(c)
    });

    let is_separator = |c: char| c.is_whitespace() || "|;&('\"".contains(c);
    let mut words = commands.flat_map(|command| command.split(is_separator).take_while(|word| *word != "docker"));
    words.find_map(|word| NETWORK_TOOLS.into_iter().find(|tool| *tool == word))
}

/// Returns the first `docker` subcommand in `line` that acts on a machine rather than on the swarm.
fn machine_command(line: &str) -> Option<String> {
    line.split("docker ").skip(1).find_map(|rest| {
        let mut words = rest.split_whitespace();
        let noun = words.next()?;
        let verb = words.next().unwrap_or_default();
        let subcommand = format!("{noun} {verb}");
        if NODE_COMMANDS.contains(&subcommand.as_str()) {
            return Some(subcommand);
        }
        (!SWARM_COMMANDS.contains(&noun) && !noun.starts_with('-')).then(|| noun.to_owned())
    })
}

/// Returns whether a step needs the number or names of the lab's nodes.
///
/// An author who has set `skip.remote` on the checks that count nodes vouches that the step's commands work on any swarm.
fn counts_machines(step: &Step) -> bool {
    let (exempt, checks): (Vec<&Check>, _) = step.checks.iter().partition(|check| check.skip.contains_key("remote"));
    let check_counts = |check: &&Check| match check.probe() {
        Probe::Object(object) if object.is_node() => true,
        // The `Debug` output includes the names, paths, filters and commands of every kind of check.
        probe => refers_to_nodes(&format!("{probe:?} {:?}", check.expect)),
    };
    let command_counts = |command: &Command| refers_to_nodes(&without_removed_constraints(&command.line));

    checks.iter().any(check_counts) || (exempt.is_empty() && step.commands_to_run().iter().any(command_counts))
}

/// Drops the values of `--constraint-rm`, which works whether or not the node that a constraint names exists.
fn without_removed_constraints(line: &str) -> String {
    let mut parts = line.split("--constraint-rm ");
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once(' ').map_or("", |(_, after_value)| after_value));
    std::iter::once(first).chain(rest).collect()
}

/// Returns whether a command prints something else than the chapter shows, because the swarm has other nodes.
pub fn prints_other_nodes(command: &Command, swarm: ExternalSwarm) -> bool {
    let recorded = command.recording.as_ref().map_or("", |recording| &recording.text);
    !swarm.same_machines && (refers_to_nodes(&command.line) || refers_to_nodes(recorded))
}

fn refers_to_nodes(text: &str) -> bool {
    let digit = |c: char| c.is_ascii_digit();
    let names_one = NODE_PREFIXES.iter().any(|stem| text.split(stem).skip(1).any(|rest| rest.starts_with(digit)));
    // Matches text such as "on 5 nodes".
    let counts_them = text.match_indices(" nodes").any(|(at, _)| text[..at].ends_with(digit));
    names_one || counts_them || NODE_REFERENCES.iter().any(|word| text.contains(word))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_network_tool_counts_wherever_the_node_itself_runs_it() {
        for line in ["for w in 1 2; do curl worker$w; done", "timeout 2 sh -c 'curl web'", "docker info && ! curl web"]
        {
            assert_eq!(network_tool(line), Some("curl"), "{line}");
        }
        for line in
            ["docker service create tools sh -c 'sleep 1; curl web'", "docker service create tools \\\n ping web"]
        {
            assert_eq!(network_tool(line), None, "{line}");
        }
    }

    #[test]
    fn remote_swarm_runs_only_the_steps_that_need_no_node_access() {
        let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../");
        let (_, lab) = crate::content::Content::Folder(root.into()).lab("chapter-3").unwrap();
        let same_nodes = ExternalSwarm { same_machines: true, lab_forms_swarm: false };
        let other_nodes = ExternalSwarm { same_machines: false, lab_forms_swarm: false };
        let skip_reason = |id: &str, swarm| remote_skip_reason(lab.step(id).unwrap(), swarm);

        // These steps run on any swarm.
        for id in [
            "create",
            "ls",
            "inspect",
            "logs",
            "scale",
            "restart-never",
            "spread",
            "global",
            "pending",
            "gifts",
            "tidy",
        ] {
            assert_eq!(skip_reason(id, other_nodes), None, "{id}");
        }

        // This one needs the nodes that the lab describes.
        assert!(skip_reason("workers-only", other_nodes).unwrap().contains("number or names"));
        assert_eq!(skip_reason("workers-only", same_nodes), None);

        // So does a command that depends on the nodes, unless the author has marked the checks that count them.
        let mut unmarked = lab.step("global").unwrap().clone();
        unmarked.checks.iter_mut().for_each(|check| check.skip.clear());
        assert!(remote_skip_reason(&unmarked, other_nodes).is_some());

        // Output is compared unless it shows other nodes.
        for (id, differs) in [("ls", false), ("spread", true), ("pending", true)] {
            let command = &lab.step(id).unwrap().commands[0];
            assert_eq!(prints_other_nodes(command, other_nodes), differs, "{id}");
            assert!(!prints_other_nodes(command, same_nodes), "{id}");
        }

        // These need access to a node, so they never run.
        for (id, reason) in
            [("kill-one", "a shell on worker1"), ("kill-node", "own machines"), ("granted", "`docker node update`")]
        {
            assert!(skip_reason(id, same_nodes).unwrap().contains(reason), "{id}");
        }
    }
}
