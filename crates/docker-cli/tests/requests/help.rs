//! Compares the structure of help pages: usage, aliases, flags with their types, and subcommands. Descriptions are not
//! compared.

use crate::official::Docker;
use docker_cli::command::{Action, read};

/// The commands for which this CLI supports all of Docker's flags.
const COMPLETE: &[&str] = &[
    "commit",
    "config",
    "config create",
    "config inspect",
    "config ls",
    "config rm",
    "login",
    "logout",
    "pull",
    "push",
    "save",
    "container prune",
    "diff",
    "export",
    "image prune",
    "import",
    "network",
    "network connect",
    "network create",
    "network disconnect",
    "network inspect",
    "network ls",
    "network prune",
    "network rm",
    "pause",
    "port",
    "secret",
    "secret create",
    "secret inspect",
    "secret ls",
    "secret rm",
    "service",
    "service create",
    "service inspect",
    "service ls",
    "service ps",
    "service update",
    "stack",
    "stack config",
    "stack deploy",
    "stack ls",
    "stack ps",
    "stack rm",
    "stack services",
    "swarm",
    "swarm ca",
    "swarm init",
    "swarm join",
    "system df",
    "system prune",
    "unpause",
    "update",
    "volume inspect",
    "volume prune",
    "volume rm",
];

/// The flags of services that Docker 28, with whose help pages ours are compared, lacks.
const SINCE_29: [&str; 2] = ["--memory-swap bytes", "--memory-swappiness int"];

/// Compares the help pages. Returns their count and a report of the differences.
pub fn compare(docker: &Docker) -> Result<(usize, String), String> {
    let mut differences = String::new();
    for command in COMPLETE {
        let words: Vec<String> = command.split(' ').chain(["--help"]).map(str::to_owned).collect();
        let page = match read(&docker_cli::commands::root(), &words) {
            Ok((_, Action::Print(page))) => page,
            _ => return Err(format!("docker {command} --help prints no page")),
        };

        let official = facts(&docker.help(command)?);
        let mut ours = facts(&page);
        ours.retain(|fact| !(command.starts_with("service") && SINCE_29.contains(&fact.as_str())));
        let mut lines = Vec::new();
        lines.extend(official.iter().filter(|fact| !ours.contains(fact)).map(|fact| format!("  docker: {fact}\n")));
        lines.extend(ours.iter().filter(|fact| !official.contains(fact)).map(|fact| format!("  ours: {fact}\n")));
        if !lines.is_empty() {
            differences.push_str(&format!("== docker {command} --help\n{}", lines.concat()));
        }
    }
    Ok((COMPLETE.len(), differences))
}

/// Extracts the usage line, aliases, subcommands and flag signatures from a help page.
fn facts(page: &str) -> Vec<String> {
    let mut facts = Vec::new();
    let mut section = "";
    for line in page.lines() {
        if !line.starts_with(' ') {
            section = line;
            if line.starts_with("Usage:") {
                facts.push(line.to_owned());
            }
            continue;
        }

        let text = line.trim();
        match section {
            "Aliases:" => facts.push(text.to_owned()),
            "Commands:" => facts.extend(text.split_whitespace().next().map(str::to_owned)),
            "Options:" if starts_flag(line) => {
                // Two spaces separate the signature from the description.
                let signature = text.split("  ").next().unwrap_or(text);
                facts.push(signature.to_owned());
            }
            _ => {}
        }
    }
    facts
}

/// A flag is indented by 2 to 6 spaces. A line that is indented further continues a description.
fn starts_flag(line: &str) -> bool {
    line.trim().starts_with('-') && line.starts_with("  ") && line.find('-').is_some_and(|at| at <= 6)
}
