//! Generates a hint from a check's current result. This hint is shown before the hints that the lab's author wrote.

use crate::model::{Check, LAB_NODE, Location};
use crate::{CheckResult, Object, Probe, Status};

pub(crate) const ADVICE: &str = "\n  why     ";
pub(crate) const COMMAND: &str = "\n  look at it yourself: ";

/// The optional parts of a hint from [`state_hint`]. Reports store the hint as a single string, and this type extracts
/// the parts from that string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HintParts<'a> {
    /// The author's explanation of the observed value.
    pub advice: Option<&'a str>,
    /// A command with which the learner can inspect the checked state, including its prompt.
    pub command: Option<&'a str>,
}

impl<'a> HintParts<'a> {
    /// Finds the advice and the command in `hint`. Treat both as untrusted text: the hint also quotes command output,
    /// which could be mistaken for advice or a command if the hint has none.
    pub fn of(hint: &'a str) -> Self {
        let (rest, command) = hint.rsplit_once(COMMAND).map_or((hint, None), |(rest, command)| (rest, Some(command)));
        Self { advice: rest.rsplit_once(ADVICE).and_then(|(_, advice)| advice.lines().next()), command }
    }
}

/// Describes the expected and actual state, with a command to inspect it. Returns `None` if the check passed or was
/// skipped.
pub fn state_hint(check: &Check, result: &CheckResult) -> Option<String> {
    if !matches!(result.status, Status::Fail | Status::Error) {
        return None;
    }
    if check.riddle {
        return Some(riddle_hint(check, result));
    }

    let look = match &check.look {
        Some(with_prompt) if with_prompt.contains("$ ") => Some(with_prompt.clone()),
        Some(command) => Some(format!("{}$ {command}", check.node)),
        None => inspect_command(check, result),
    };

    let error_prefix = if result.status == Status::Error { "could not be checked: " } else { "" };
    let mut hint = format!("{}\n  wanted  {}\n  now     {error_prefix}{}", check.words, result.expected, result.seen);
    if let Some(advice) = check.expect.as_ref().and_then(|predicate| predicate.feedback.advice(&result.seen)) {
        hint.push_str(&format!("{ADVICE}{advice}"));
    }
    if let Some(look) = look {
        hint.push_str(&format!("{COMMAND}{look}"));
    }
    Some(hint)
}

/// Shows only what the author wrote, because the expected and observed values would give away the answer.
fn riddle_hint(check: &Check, result: &CheckResult) -> String {
    if let Some(wanted) = check.wanted().filter(|_| check.is_discreet()) {
        return format!("{}\n  wanted  {wanted}", check.words);
    }
    if result.status == Status::Fail
        && let Some(expect) = &check.expect
        && let Some(advice) = expect.feedback.riddle_advice(&result.seen)
    {
        return format!("{}{ADVICE}{advice}", check.words);
    }
    check.words.clone()
}

/// Returns a command that shows the learner the state that the check reads.
fn inspect_command(check: &Check, result: &CheckResult) -> Option<String> {
    let command = match check.probe() {
        Probe::Object(object) => object_inspect_command(object, result),
        Probe::Api { path, .. } => api_inspect_command(path)?,
        Probe::Command { run, .. } => run.to_owned(),
        Probe::Http { from: Location::Node, url, .. } if check.node == LAB_NODE => format!("curl {url}"),
        Probe::Http { from: Location::Node, url, .. } => format!("wget -qO- {url}"),
        Probe::Http { from: Location::Container(name), url, .. } => in_container(name, &format!("wget -qO- {url}")),
        Probe::File { source: Location::Node, path } => format!("cat {path}"),
        Probe::File { source: Location::Container(name), path } => in_container(name, &format!("cat {path}")),
        Probe::Dns { container, name, .. } => in_container(container, &format!("getent ahosts {name}")),
    };
    Some(format!("{}$ {command}", check.node))
}

/// Returns a command with which the learner can inspect the object's first incorrect property. If the object doesn't
/// exist, the command lists all objects of that kind instead.
fn object_inspect_command(object: Object<'_>, result: &CheckResult) -> String {
    let label = result.seen.split_once(": ").map(|(label, _)| label);
    let mismatched = object.kind.properties().iter().find(|property| Some(property.label) == label);
    match mismatched {
        Some(property) => object.inspect_command(property),
        None => object.list(),
    }
}

/// Returns the `docker` command that shows the same state as an API path.
fn api_inspect_command(path: &str) -> Option<String> {
    let without_query = path.split('?').next().unwrap_or_default();
    let mut parts = without_query.trim_start_matches('/').splitn(3, '/');

    let command = match (parts.next()?, parts.next(), parts.next()) {
        ("nodes", None, _) => "docker node ls".to_owned(),
        ("nodes", Some(id), _) => format!("docker node inspect --pretty {id}"),
        ("services", None, _) => "docker service ls".to_owned(),
        ("services", Some(name), None) => format!("docker service inspect --pretty {name}"),
        ("tasks", None, _) => {
            format!("docker service ps {}", service_in(path).unwrap_or("$(docker service ls -q)"))
        }
        ("swarm" | "info", None, _) => "docker info".to_owned(),
        ("containers", Some("json"), None) => "docker ps -a".to_owned(),
        ("containers", Some(name), _) => format!("docker inspect {name}"),
        ("networks", None, _) => "docker network ls".to_owned(),
        ("networks", Some(name), _) => format!("docker network inspect {name}"),
        ("images", _, _) => "docker images".to_owned(),
        ("volumes", None, _) => "docker volume ls".to_owned(),
        ("secrets", _, _) => "docker secret ls".to_owned(),
        ("configs", _, _) => "docker config ls".to_owned(),
        _ => return None,
    };
    Some(command)
}

fn in_container(container: &str, command: &str) -> String {
    format!("docker exec $(docker ps -q -f name={container}) {command}")
}

/// Extracts the service name from a percent-encoded `filters={"service":["web"]}` query.
fn service_in(path: &str) -> Option<&str> {
    let (_, after) = path.split_once("%22service%22%3A%5B%22")?;
    let end = after.find('%')?;
    after.get(..end)
}
