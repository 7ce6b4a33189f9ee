//! What of a lab can be done on a swarm that is not its own, where only a manager's API is reached. Whatever else a step needs is the
//! reason for which it is skipped. The rules are about words, so an author can overrule them: `skip = { remote = "..." }`.

use lab::{Check, CheckKind, LAB_NODE, Location, Step};

use lab_cluster::engine::Elsewhere;

/// Nouns of `docker` that are about the swarm.
const OF_THE_SWARM: [&str; 8] = ["service", "network", "secret", "config", "stack", "node", "info", "version"];

/// What changes machines.
const OF_MACHINES: [&str; 4] = ["node update", "node rm", "node promote", "node demote"];

/// Programs that look into the network of the machine they run on.
const OF_A_NETWORK: [&str; 5] = ["netview", "curl", "wget", "ping", "tcpdump"];

/// Words of steps that count machines.
const COUNTED: [&str; 10] = [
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

/// How the names of a lab's machines begin, before their numbers.
const MACHINES: [&str; 2] = ["manager", "worker"];

/// Why the step cannot be done there, if so.
pub fn out_of_reach(step: &Step, swarm: Elsewhere) -> Option<String> {
    let commands = step.way().iter().map(|command| (command.node.as_str(), command.line.as_str()));
    let asked = step.checks.iter().map(|check| (check.node.as_str(), line_of(check)));
    for (node, line) in commands.chain(asked) {
        if node == LAB_NODE {
            return Some("it is about the lab's own machines and network, and this swarm has others".to_owned());
        }
        if node != "manager1" {
            return Some(format!("it works on {node} itself, and of this swarm only a manager's API is reached"));
        }
        if let Some(command) = about_a_machine(line) {
            return Some(format!(
                "`docker {command}` is about a machine, and of this swarm only a manager's API is reached"
            ));
        }
        let mut programs = line.split(['|', ';', '&', '(', '\n']).filter_map(|part| part.split_whitespace().next());
        if let Some(program) = programs.find(|program| OF_A_NETWORK.contains(program)) {
            return Some(format!(
                "`{program}` looks into a machine's network, and of this swarm only a manager's API is reached"
            ));
        }
        if line.contains("--mount") && !line.contains("type=tmpfs") {
            return Some("its containers keep files on machines that are not the lab's".to_owned());
        }
    }
    let looks_inside = |check: &Check| match &check.kind {
        CheckKind::Api { .. } | CheckKind::Command { .. } | CheckKind::File { source: Location::Node, .. } => false,
        CheckKind::Http { .. } | CheckKind::Dns { .. } | CheckKind::File { .. } => true,
    };
    if step.checks.iter().any(looks_inside) {
        return Some("it looks into containers, which may be on any machine of this swarm".to_owned());
    }
    (!swarm.same_machines && counts_machines(step))
        .then(|| "it counts or names the machines of the lab's own swarm, and this one has others".to_owned())
}

fn line_of(check: &Check) -> &str {
    match &check.kind {
        CheckKind::Command { run, .. } => run,
        _ => "",
    }
}

/// The first command of `docker` in a line that is not about the swarm.
fn about_a_machine(line: &str) -> Option<String> {
    line.split("docker ").skip(1).find_map(|rest| {
        let mut words = rest.split_whitespace();
        let (noun, verb) = (words.next()?, words.next().unwrap_or_default());
        let both = format!("{noun} {verb}");
        if OF_MACHINES.contains(&both.as_str()) {
            return Some(both);
        }
        (!OF_THE_SWARM.contains(&noun) && !noun.starts_with('-')).then(|| noun.to_owned())
    })
}

fn counts_machines(step: &Step) -> bool {
    let commands = step.way().iter().flat_map(|command| {
        [Some(command.line.as_str()), command.recording.as_ref().map(|recording| recording.text.as_str())]
    });
    let mut texts: Vec<String> = commands.flatten().map(str::to_owned).collect();
    // paths, filters and commands, whatever the kind of the check
    let checks = step.checks.iter().filter(|check| !check.skip.contains_key("remote"));
    texts.extend(checks.map(|check| format!("{:?} {:?}", check.kind, check.expect)));
    let digit = |c: char| c.is_ascii_digit();
    let names = |text: &str| MACHINES.iter().any(|stem| text.split(stem).skip(1).any(|rest| rest.starts_with(digit)));
    // "on 5 nodes"
    let counts = |text: &str| text.match_indices(" nodes").any(|(at, _)| text[..at].ends_with(digit));
    texts.iter().any(|text| names(text) || counts(text) || COUNTED.iter().any(|word| text.contains(word)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn of_the_chapter_on_services_a_swarm_elsewhere_can_do_what_needs_no_machine() {
        let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../");
        let read = |path: &str| std::fs::read_to_string(format!("{root}{path}")).unwrap();
        let (chapter, file) = ("book/src/chapter-3.md", "labs/chapter-3/lab.toml");
        let lab = lab::parse(chapter, &read(chapter), file, &read(file)).unwrap();
        let why = |id: &str, same_machines| out_of_reach(lab.step(id).unwrap(), Elsewhere { same_machines });
        for id in ["create", "ls", "inspect", "logs", "scale", "restart-never", "tidy"] {
            assert_eq!(why(id, false), None, "{id}");
        }
        for id in ["spread", "global", "ready", "pending"] {
            assert!(why(id, false).unwrap().contains("counts or names"), "{id}");
            assert_eq!(why(id, true), None, "{id}");
        }
        for (id, reason) in
            [("kill-one", "works on worker1"), ("kill-node", "own machines"), ("granted", "`docker node update`")]
        {
            assert!(why(id, true).unwrap().contains(reason), "{id}");
        }
    }
}
