//! How each kind of check is described to a learner.

use crate::{Check, HttpPart, LAB_NODE, Location, Object, Probe, humanize};

/// Describes what a check without conditions expects.
pub(crate) fn expected_by_default(probe: Probe<'_>) -> String {
    match probe {
        Probe::Object(object) => format!("a {} `{}`", object.kind.name(), object.name),
        Probe::Api { status: 200, .. } | Probe::Dns { .. } => "an answer".to_owned(),
        Probe::Api { status: 404, .. } => "nothing there".to_owned(),
        Probe::Api { status: 503, .. } => "an error (service unavailable)".to_owned(),
        Probe::Api { status, .. } => format!("status {status}"),
        Probe::Command { exit: Some(exit), .. } => format!("exit code {exit}"),
        Probe::Command { exit: None, .. } => "any exit code".to_owned(),
        Probe::Http { .. } => "a reply".to_owned(),
        Probe::File { .. } => "a file".to_owned(),
    }
}

/// Names the value that a check's conditions test.
pub(crate) fn subject(probe: Probe<'_>) -> String {
    match probe {
        Probe::Api { select, .. } if !select.is_whole() => humanize::subject(select),
        Probe::Object(_) | Probe::Api { .. } | Probe::Dns { .. } => "the answer".to_owned(),
        Probe::Command { times, .. } if times > 1 => format!("the outputs of {times} runs"),
        Probe::Command { .. } => "the output".to_owned(),
        Probe::Http { part, select, requests, .. } => {
            let what = match part {
                HttpPart::Status => "the status".to_owned(),
                HttpPart::Body => "the body".to_owned(),
                HttpPart::Json => select.words(),
            };
            if requests > 1 { format!("{what} of {requests} replies") } else { what }
        }
        Probe::File { .. } => "the file".to_owned(),
    }
}

/// Describes what a check asks, and where.
pub(crate) fn describe_request(check: &Check) -> String {
    let node = if check.node == LAB_NODE { "your machine" } else { &check.node };
    let within = |location: &Location| match location {
        Location::Node => String::new(),
        Location::Container(name) => format!(" in container {name}"),
    };
    let repeated = |times: u32| if times > 1 { format!(", {times} times") } else { String::new() };

    match check.probe() {
        Probe::Object(object) => format!("{node}: GET {}", object.sources().join(", ")),
        Probe::Api { path, .. } => format!("{node}: GET {path}"),
        Probe::Command { run, times, .. } => format!("{node}: {run}{}", repeated(times)),
        Probe::Http { from, url, requests, .. } => {
            format!("{node}: GET {url}{}{}", within(from), repeated(requests))
        }
        Probe::File { source, path } => format!("{node}: {path}{}", within(source)),
        Probe::Dns { container, name, record } => {
            format!("{node}: DNS {} {name} in container {container}", record.name())
        }
    }
}

/// Returns a command that shows the learner the state that the check reads, and in which it has `seen` this.
pub(crate) fn inspect_command(check: &Check, seen: &str) -> Option<String> {
    let command = match check.probe() {
        Probe::Object(object) => object_inspect_command(object, seen),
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
fn object_inspect_command(object: Object<'_>, seen: &str) -> String {
    let label = seen.split_once(": ").map(|(label, _)| label);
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
    format!("docker exec $(docker ps -q -f name=^{container}) {command}")
}

/// Extracts the service name from a percent-encoded `filters={"service":["web"]}` query.
fn service_in(path: &str) -> Option<&str> {
    let (_, after) = path.split_once("%22service%22%3A%5B%22")?;
    let end = after.find('%')?;
    after.get(..end)
}
