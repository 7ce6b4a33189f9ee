//! Formats services for `docker service ls`.

use super::list::Kind;
use super::{display_image, row, short_id};
use crate::spec::json::{array, at, int, text};
use serde_json::{Value, json};

/// The layout of `docker service ls`.
pub const LIST: Kind = Kind {
    headers: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Mode", "MODE"),
        ("Replicas", "REPLICAS"),
        ("Image", "IMAGE"),
        ("Ports", "PORTS"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.Mode}}\t{{.Replicas}}\t{{.Image}}\t{{.Ports}}",
    type_name: "*service.serviceContext",
    raw: Some((
        "id: {{.ID}}",
        "id: {{.ID}}\nname: {{.Name}}\nmode: {{.Mode}}\nreplicas: {{.Replicas}}\nimage: {{.Image}}\nports: {{.Ports}}\n",
    )),
};

/// Converts a service to a list row.
pub fn list_row(service: &Value) -> Value {
    row([
        ("ID", json!(short_id(text(service, "ID")))),
        ("Name", json!(text(service, "Spec.Name"))),
        ("Mode", json!(mode(service))),
        ("Replicas", json!(replicas(service))),
        ("Image", json!(display_image(text(service, "Spec.TaskTemplate.ContainerSpec.Image")))),
        ("Ports", json!(ports(service))),
    ])
}

/// Returns the display name of the service's mode.
pub fn mode(service: &Value) -> &'static str {
    let modes = [
        ("Global", "global"),
        ("Replicated", "replicated"),
        ("ReplicatedJob", "replicated job"),
        ("GlobalJob", "global job"),
    ];
    let mode = &service["Spec"]["Mode"];
    modes.iter().find(|(key, _)| at(mode, key).is_some()).map_or("", |(_, words)| words)
}

fn replicas(service: &Value) -> String {
    let count = |key: &str| int(service, &format!("ServiceStatus.{key}"));
    let running = count("RunningTasks");
    let desired = count("DesiredTasks");
    let completed = count("CompletedTasks");
    let max_per_node = int(service, "Spec.TaskTemplate.Placement.MaxReplicas");

    match mode(service) {
        "replicated job" => {
            let total = int(service, "Spec.Mode.ReplicatedJob.TotalCompletions");
            format!("{running}/{desired} ({completed}/{total} completed)")
        }
        "global job" => format!("{running}/{desired} ({completed}/{} completed)", desired + completed),
        "replicated" if max_per_node > 0 => format!("{running}/{desired} (max {max_per_node} per node)"),
        _ => format!("{running}/{desired}"),
    }
}

/// Consecutive published ports and their targets.
struct Range<'a> {
    published: Span,
    target: Span,
    protocol: &'a str,
}

impl Range<'_> {
    /// Returns whether a port extends the range. Its target must follow the last one, unless all targets are the same.
    fn continues_with(&self, published: i64, target: i64, protocol: &str) -> bool {
        let is_next_target = target - self.target.last == 1;
        let is_only_target = target == self.target.first && target == self.target.last;
        protocol == self.protocol && published - self.published.last <= 1 && (is_next_target || is_only_target)
    }
}

struct Span {
    first: i64,
    last: i64,
}

impl Span {
    fn single(port: i64) -> Self {
        Self { first: port, last: port }
    }
}

impl std::fmt::Display for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { first, last } = self;
        if last > first { write!(f, "{first}-{last}") } else { write!(f, "{first}") }
    }
}

/// Formats the ingress ports, merging consecutive ones into ranges such as `*:80-81->80-81/tcp`.
fn ports(service: &Value) -> String {
    let Some(endpoint) = at(service, "Endpoint") else {
        return String::new();
    };
    let mut ports: Vec<&Value> = array(endpoint, "Ports").iter().collect();
    ports.sort_by_key(|port| (text(port, "Protocol"), int(port, "PublishedPort")));

    let mut ranges: Vec<Range<'_>> = Vec::new();
    for port in ports.into_iter().filter(|port| text(port, "PublishMode") == "ingress") {
        let published = int(port, "PublishedPort");
        let target = int(port, "TargetPort");
        let protocol = text(port, "Protocol");
        match ranges.last_mut() {
            Some(range) if range.continues_with(published, target, protocol) => {
                range.published.last = published;
                range.target.last = target;
            }
            _ => ranges.push(Range { published: Span::single(published), target: Span::single(target), protocol }),
        }
    }

    // Skip ports that haven't been allocated yet.
    let shown = ranges.iter().filter(|range| range.published.first > 0);
    let texts: Vec<String> =
        shown.map(|range| format!("*:{}->{}/{}", range.published, range.target, range.protocol)).collect();
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_ports(ports: &[(i64, i64, &str)]) -> String {
        let ports: Vec<Value> = ports
            .iter()
            .map(|(p, t, proto)| json!({"PublishedPort": p, "TargetPort": t, "Protocol": proto, "PublishMode": "ingress"}))
            .collect();
        super::ports(&json!({ "Endpoint": { "Ports": ports } }))
    }

    #[test]
    fn consecutive_ports_merge() {
        assert_eq!(with_ports(&[(80, 80, "tcp")]), "*:80->80/tcp");
        assert_eq!(
            with_ports(&[(80, 80, "tcp"), (81, 81, "tcp"), (90, 80, "tcp")]),
            "*:80-81->80-81/tcp, *:90->80/tcp"
        );
        assert_eq!(with_ports(&[(80, 80, "tcp"), (81, 80, "tcp")]), "*:80-81->80/tcp");
        assert_eq!(with_ports(&[(53, 53, "udp"), (53, 53, "tcp")]), "*:53->53/tcp, *:53->53/udp");
    }

    #[test]
    fn jobs_show_completed_tasks() {
        let job = json!({"Spec": {"Mode": {"ReplicatedJob": {"TotalCompletions": 5}}}, "ServiceStatus": {"RunningTasks": 1, "DesiredTasks": 2, "CompletedTasks": 3}});
        assert_eq!(list_row(&job)["Replicas"], "1/2 (3/5 completed)");
        assert_eq!(list_row(&job)["Mode"], "replicated job");
    }
}
