//! Runs every command of "From symptom to cause" in a node, except those that the page marks as only for real hosts.

use std::collections::BTreeSet;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::{WEB, expect, run, until};
use crate::support::Cluster;

const PAGE: &str = include_str!("../../../book/src/troubleshooting.md");
const REAL_HOSTS_ONLY: char = '†';
/// The programs that the page may name without an option. With one, any word counts as a program.
const PROGRAMS: [&str; 9] = ["docker", "systemctl", "journalctl", "ufw", "curl", "ping", "echo", "dmesg", "iptables"];

/// The arguments that a reader adds where the page names only a command.
const COMPLETIONS: [(&str, &str); 8] = [
    ("docker service ps", "NAME"),
    ("docker service ps --no-trunc", "NAME"),
    ("docker service inspect", "NAME"),
    ("docker pull", WEB),
    ("docker stop", "CONTAINER"),
    ("docker rm", "CONTAINER"),
    ("ping", "-c 1 worker1"),
    ("curl localhost:PORT", "-f"),
];
/// Repairs that this healthy swarm refuses, each with the start of Docker's reason.
const REFUSED: [(&str, &str); 2] =
    [("docker swarm leave", "You are attempting to leave the swarm"), ("docker swarm unlock", "swarm is not locked")];

/// Returns the page's commands for a node, and those that it marks.
fn commands() -> (Vec<String>, BTreeSet<String>) {
    let mut texts = Vec::new();
    let mut marked = BTreeSet::new();
    let mut is_in_block = false;
    for (event, range) in Parser::new_ext(PAGE, Options::ENABLE_TABLES).into_offset_iter() {
        match event {
            Event::Code(code) if PAGE[range.end..].starts_with(REAL_HOSTS_ONLY) => marked.extend([code.to_string()]),
            Event::Code(code) => texts.push(code.to_string()),
            Event::Start(Tag::CodeBlock(_)) | Event::End(TagEnd::CodeBlock) => is_in_block = !is_in_block,
            // A comment follows each command in a block.
            Event::Text(text) if is_in_block => {
                texts.extend(text.lines().filter_map(|line| line.split("  ").next()).map(str::to_owned))
            }
            _ => {}
        }
    }

    let mut seen = BTreeSet::new();
    texts.retain(|text| is_command(text) && seen.insert(text.clone()));
    (texts, marked)
}

fn is_command(text: &str) -> bool {
    let mut words = text.split(' ');
    let program = words.next().unwrap();
    let has_option = words.next().is_some_and(|word| word.starts_with('-'));
    PROGRAMS.contains(&program) || (has_option && program.chars().all(|c| c.is_ascii_lowercase()))
}

/// Replaces the placeholders, and doesn't wait for updates.
fn fill_in(command: &str) -> String {
    let completion = COMPLETIONS.iter().find(|(bare, _)| *bare == command).map_or("", |(_, rest)| rest);
    let line = format!("{command} {completion}")
        .replace("NAME:TAG", WEB)
        .replace("DIGEST", &format!("$(docker image inspect --format '{{{{.Id}}}}' {WEB})"))
        .replace("NAME", "shop")
        .replace("SERVICE", "shop")
        .replace("CONTAINER", "own")
        .replace("MANAGER", "manager1")
        .replace("service update", "service update -d")
        .replace("service rollback", "service rollback -d");
    if line.contains(":PORT") { format!("docker exec own {}", line.replace("PORT", "80")) } else { line }
}

#[test]
fn every_command_of_the_page_runs_in_a_node() {
    needs!(Namespaces);
    let (commands, marked) = commands();
    assert!(commands.len() > 30, "{commands:?}");
    assert_eq!(
        BTreeSet::from_iter(marked.iter().filter_map(|text| text.split(' ').next())),
        ["dmesg", "ethtool"].into()
    );

    let c = Cluster::one(1, 1);
    let service =
        format!("docker service create -d --name shop {WEB} && docker service update -d --label-add a=b shop");
    expect(&c, &format!("{service} && docker run -d --name own {WEB}"), 0, &[]);
    until(&c, "docker exec own curl -sf localhost");

    for command in &commands {
        let line = fill_in(command);
        match REFUSED.iter().find(|(refused, _)| refused == command) {
            Some((_, reason)) => drop(expect(&c, &line, 1, &[reason])),
            None => {
                // As the page says, an update can be refused because an earlier one has just changed the service.
                let mut attempts = (0..5).map(|_| run(&c, "manager1", &line));
                let (code, output) = attempts.find(|(_, output)| !output.contains("out of sequence")).unwrap();
                assert_eq!(code, 0, "{line}: {output}");
            }
        }
    }
}
