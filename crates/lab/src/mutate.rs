//! Generates mutants: copies of an exercise's solution with one small change each, which are probably wrong answers. If
//! a mutant still passes, either a check is missing or the changed part of the solution doesn't matter.

use core::ops::Range;
use std::sync::LazyLock;

use regex::Regex;

use crate::{Command, LAB_NODE};

/// Flags that only change what the client prints or waits for. A solution is still correct without them.
const CLIENT_FLAGS: [&str; 6] = ["-d", "--detach", "-q", "--quiet", "--format", "--no-trunc"];
/// Flags of `docker` that take no value.
const SWITCHES: &[&str] = &[
    "-a",
    "-f",
    "-i",
    "-t",
    "-it",
    "--all",
    "--attachable",
    "--autolock",
    "--force",
    "--force-new-cluster",
    "--init",
    "--internal",
    "--no-healthcheck",
    "--no-resolve-image",
    "--password-stdin",
    "--prune",
    "--raw",
    "--read-only",
    "--rm",
    "--rollback",
    "--rotate",
    "--with-registry-auth",
];

/// A replacement of part of a command line, with its description.
struct Edit {
    what: String,
    range: Range<usize>,
    text: String,
}

impl Edit {
    fn replace(line: &str, range: Range<usize>, text: String) -> Self {
        // Include the whole word for context, as in `web=8 -> web=9`.
        let start = line[..range.start].rfind([' ', '\n']).map_or(0, |at| at + 1);
        let end = line[range.end..].find([' ', '\n']).map_or(line.len(), |at| range.end + at);
        let what = format!("{} -> {}{text}{}", &line[start..end], &line[start..range.start], &line[range.end..end]);
        Self { what, range, text }
    }

    fn drop(line: &str, range: Range<usize>) -> Self {
        Self { what: format!("drop {}", line[range.clone()].trim()), range, text: String::new() }
    }
}

/// Returns every mutant with its name. A name starts with the number of the changed command, as in `2: drop --force`.
pub(crate) fn mutants(solution: &[Command], nodes: &[String]) -> Vec<(String, Vec<Command>)> {
    let mut all: Vec<(String, Vec<Command>)> = Vec::new();
    for (index, command) in solution.iter().enumerate() {
        for (what, changed) in changes(command, solution.len() > 1, nodes) {
            let mut commands = solution.to_vec();
            commands.splice(index..=index, changed);
            if all.iter().all(|(_, known)| *known != commands) {
                all.push((format!("{}: {what}", index + 1), commands));
            }
        }
    }
    all
}

/// Returns the ways to change one command, each with its description. `None` drops the command.
fn changes(command: &Command, may_drop: bool, nodes: &[String]) -> Vec<(String, Option<Command>)> {
    let mut changes = Vec::new();
    if may_drop {
        changes.push(("drop the command".to_owned(), None));
    }

    // Also try running the command on a different node, but only if it runs on a worker. All managers would give
    // the same result.
    if command.node.starts_with("worker")
        && let Some(node) = other_node(&command.node, nodes)
    {
        changes.push((format!("run on {node}"), Some(Command { node: node.clone(), ..command.clone() })));
    }

    for edit in edits(command, nodes) {
        let mut line = command.line.clone();
        line.replace_range(edit.range, &edit.text);
        changes.push((edit.what, Some(Command { line, ..command.clone() })));
    }
    changes
}

/// Returns the next node with the same role, or any other node if there is none.
fn other_node<'n>(node: &str, nodes: &'n [String]) -> Option<&'n String> {
    let at = nodes.iter().position(|known| known == node)?;
    let mut others = nodes[at + 1..].iter().chain(&nodes[..at]);
    let role = node.trim_end_matches(|c: char| c.is_ascii_digit());
    others.clone().find(|other| other.starts_with(role)).or_else(|| others.next())
}

struct Patterns {
    flag: Regex,
    image: Regex,
    name: Regex,
    node: Regex,
    number: Regex,
    operator: Regex,
    setting: Regex,
}

#[expect(
    clippy::unwrap_used,
    reason = "the regular expressions are constants, so this module's tests would catch an invalid one"
)]
static PATTERNS: LazyLock<Patterns> = LazyLock::new(|| Patterns {
    flag: Regex::new(r#" (--?[a-z][a-z-]*)(?:([= ])((?:'[^']*'|"[^"]*"|[^\s'"()|;&])+))?"#).unwrap(),
    image: Regex::new(r"swarmlab/[a-z]+:[\w.]+").unwrap(),
    name: Regex::new(r"(?m)(?:--name[= ]|docker stack deploy .* )([a-z][\w-]*)(?: |$)").unwrap(),
    node: Regex::new(r"\b(?:manager|worker)\d+\b").unwrap(),
    number: Regex::new(r#"(?m)[ =:'"](\d+(?:\.\d+)?)(?:[a-zA-Z]{0,2}(?:[ ,:'"]|$))"#).unwrap(),
    operator: Regex::new(r"(?:node|engine)\.[\w.-]+ ?(==|!=)").unwrap(),
    setting: Regex::new(r"\n +(?:- .+|[\w.-]+: .+)").unwrap(),
});

/// Returns the first group of every match. Matches may overlap: the `:` in `8080:80` ends one and starts the next.
fn groups<'l>(pattern: &Regex, line: &'l str) -> Vec<regex::Match<'l>> {
    let mut found = Vec::new();
    let mut from = 0;
    while let Some(group) = pattern.captures_at(line, from).and_then(|captures| captures.get(1)) {
        from = group.end();
        found.push(group);
    }
    found
}

/// Returns the small changes that can be made to a command's text.
fn edits(command: &Command, nodes: &[String]) -> Vec<Edit> {
    let line = command.line.as_str();
    let mut edits = Vec::new();

    // Drop a flag, or a line of a YAML file.
    if command.node != LAB_NODE {
        edits.extend(flags(line).into_iter().map(|range| Edit::drop(line, range)));
    }
    edits.extend(PATTERNS.setting.find_iter(line).map(|setting| Edit::drop(line, setting.range())));

    // Use another image, or add one to a number.
    let images: Vec<_> = PATTERNS.image.find_iter(line).collect();
    for image in &images {
        let other = if image.as_str() == "swarmlab/web:1.0" { "swarmlab/web:2.0" } else { "swarmlab/web:1.0" };
        edits.push(Edit::replace(line, image.range(), other.to_owned()));
    }
    for number in groups(&PATTERNS.number, line) {
        let irrelevant = images.iter().any(|image| image.range().contains(&number.start()))
            || line[..number.start()].ends_with("sleep ");
        if !irrelevant && let Ok(value) = number.as_str().parse::<f64>() {
            edits.push(Edit::replace(line, number.range(), (value + 1.0).to_string()));
        }
    }

    // Misspell a name, choose another node, or negate a constraint.
    for name in groups(&PATTERNS.name, line) {
        edits.push(Edit::replace(line, name.range(), format!("{}x", name.as_str())));
    }
    for node in PATTERNS.node.find_iter(line) {
        edits.extend(other_node(node.as_str(), nodes).map(|other| Edit::replace(line, node.range(), other.clone())));
    }
    for operator in groups(&PATTERNS.operator, line) {
        let negated = if operator.as_str() == "==" { "!=" } else { "==" };
        edits.push(Edit::replace(line, operator.range(), negated.to_owned()));
    }
    edits
}

/// Returns the byte range of each `docker` flag in a line, including its value.
fn flags(line: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut from = 0;
    while let Some(captures) = PATTERNS.flag.captures_at(line, from) {
        let (Some(whole), Some(flag)) = (captures.get(0), captures.get(1)) else { break };
        let name = flag.as_str();
        let has_value = match captures.get(2).map(|separator| separator.as_str()) {
            Some(" ") => name == "--format" || !(SWITCHES.contains(&name) || CLIENT_FLAGS.contains(&name)),
            separator => separator.is_some(),
        };
        from = if has_value { whole.end() } else { flag.end() };

        let program = line[..whole.start()].rsplit(['|', ';', '&', '(']).next().unwrap_or_default();
        if program.split_whitespace().any(|word| word == "docker") && !CLIENT_FLAGS.contains(&name) {
            found.push(whole.start()..from);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn command(node: &str, line: &str) -> Command {
        Command { node: node.into(), line: line.into(), source_line: 1, exit: 0, save: None, recording: None }
    }

    fn nodes() -> Vec<String> {
        ["manager1", "worker1", "worker2"].map(str::to_owned).into()
    }

    fn names(solution: &[Command]) -> Vec<String> {
        mutants(solution, &nodes()).into_iter().map(|(name, _)| name).collect()
    }

    #[test]
    fn every_kind_of_change_is_made_once() {
        let line =
            "docker service create -d --name web -p 8080:80 --constraint 'node.hostname==worker2' swarmlab/web:1.0";
        let expected = [
            "1: drop --name web",
            "1: drop -p 8080:80",
            "1: drop --constraint 'node.hostname==worker2'",
            "1: swarmlab/web:1.0 -> swarmlab/web:2.0",
            "1: 8080:80 -> 8081:80",
            "1: 8080:80 -> 8080:81",
            "1: web -> webx",
            "1: 'node.hostname==worker2' -> 'node.hostname==worker1'",
            "1: 'node.hostname==worker2' -> 'node.hostname!=worker2'",
        ];
        assert_eq!(names(&[command("manager1", line)]), expected);
    }

    #[test]
    fn commands_prompts_and_lines_of_files_are_changed() {
        let solution =
            [command("worker1", "docker swarm leave --force"), command("manager1", "cat >a <<E\na:\n  image: x\nE")];
        let expected =
            ["1: drop the command", "1: run on worker2", "1: drop --force", "2: drop the command", "2: drop image: x"];
        assert_eq!(names(&solution), expected);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_mutant_always_differs_from_the_solution(line in "(docker|--name|-p|worker1|node.a==|[0-9]{1,3}|[ :='\"\n\u{a0}é]|\\PC){0,20}") {
            let solution = [command("manager1", &line)];
            for (_, commands) in mutants(&solution, &nodes()) {
                prop_assert_ne!(&commands[..], &solution[..]);
            }
        }
    }
}
