//! Formats `docker service inspect --pretty`. Docker's uneven spacing is reproduced because scripts parse this output.

use super::units::{bytes_size, human_duration};
use super::{Page, age};
use crate::spec::json::{array, at, int, strings, text};
use docker_api::time::{UnixTime, format_duration};
use go_template::print::print;
use serde_json::Value;
use std::collections::BTreeMap;

/// Renders the service. `networks` maps network IDs to names.
pub fn page(service: &Value, networks: &BTreeMap<String, String>, now: UnixTime) -> String {
    let spec = &service["Spec"];
    let task = &spec["TaskTemplate"];
    let container = &task["ContainerSpec"];

    let mut out = Page::default();
    out.line(format_args!("\nID:\t\t{}", text(service, "ID")));
    out.line(format_args!("Name:\t\t{}", text(spec, "Name")));
    out.pairs("Labels:", at(spec, "Labels"), " ", "=");
    write_mode(&mut out, spec);
    write_update_status(&mut out, service, now);
    write_placement(&mut out, task);
    write_update_config(&mut out, "UpdateConfig:", "Update order:      ", at(spec, "UpdateConfig"));
    write_update_config(&mut out, "RollbackConfig:", "Rollback order:    ", at(spec, "RollbackConfig"));

    write_container(&mut out, container);
    write_privileges(&mut out, container);
    write_files(&mut out, container);
    write_log_driver(&mut out, task);
    write_resources(&mut out, task);

    write_networks(&mut out, task, networks);
    let endpoint_mode = text(spec, "EndpointSpec.Mode");
    out.line(format_args!("Endpoint Mode:\t{endpoint_mode}"));
    write_ports(&mut out, service);
    write_health(&mut out, container);
    out.finish() + "\n"
}

fn write_networks(out: &mut Page, task: &Value, networks: &BTreeMap<String, String>) {
    // A network that no longer exists is shown by its ID.
    let ids = array(task, "Networks").iter().map(|network| text(network, "Target"));
    let names: Vec<&str> = ids.map(|id| networks.get(id).map_or(id, String::as_str)).collect();
    if !names.is_empty() {
        out.line(format_args!("Networks: {} ", names.join(" ")));
    }
}

fn write_mode(out: &mut Page, spec: &Value) {
    let kind = if at(spec, "Mode.Global").is_some() {
        "\tGlobal"
    } else if at(spec, "Mode.Replicated").is_some() {
        "\tReplicated"
    } else {
        ""
    };
    out.line(format_args!("Service Mode:{kind}"));
    if let Some(n) = at(spec, "Mode.Replicated.Replicas") {
        out.line(format_args!(" Replicas:\t{n}"));
    }
}

fn write_update_status(out: &mut Page, service: &Value, now: UnixTime) {
    let Some(status) = at(service, "UpdateStatus").filter(|s| !text(s, "State").is_empty()) else {
        return;
    };
    out.line(format_args!("UpdateStatus:\n State:\t\t{}", text(status, "State")));
    let ago = |key: &str| human_duration(age(text(status, key), now));
    if at(status, "StartedAt").is_some() {
        out.line(format_args!(" Started:\t{} ago", ago("StartedAt")));
    }
    if text(status, "State") == "completed" && at(status, "CompletedAt").is_some() {
        out.line(format_args!(" Completed:\t{} ago", ago("CompletedAt")));
    }
    out.line(format_args!(" Message:\t{}", text(status, "Message")));
}

fn write_placement(out: &mut Page, task: &Value) {
    out.line(format_args!("Placement:"));
    let Some(placement) = at(task, "Placement") else {
        return;
    };

    let constraints = strings(placement, "Constraints");
    if !constraints.is_empty() {
        out.line(format_args!(" Constraints:\t[{}]", constraints.join(" ")));
    }

    let preferences: Vec<String> = array(placement, "Preferences")
        .iter()
        .filter(|p| at(p, "Spread").is_some())
        .map(|p| format!("spread={}", text(p, "Spread.SpreadDescriptor")))
        .collect();
    if !preferences.is_empty() {
        out.line(format_args!(" Preferences:   [{}]", preferences.join(" ")));
    }

    if int(placement, "MaxReplicas") > 0 {
        out.line(format_args!(" Max Replicas Per Node:   {}", int(placement, "MaxReplicas")));
    }
}

fn write_update_config(out: &mut Page, title: &str, order: &str, config: Option<&Value>) {
    let Some(config) = config else { return };
    out.line(format_args!("{title}\n Parallelism:\t{}", int(config, "Parallelism")));
    if int(config, "Delay") > 0 {
        out.line(format_args!(" Delay:\t\t{}", format_duration(int(config, "Delay"))));
    }
    out.line(format_args!(" On failure:\t{}", text(config, "FailureAction")));
    if int(config, "Monitor") > 0 {
        out.line(format_args!(" Monitoring Period: {}", format_duration(int(config, "Monitor"))));
    }
    let ratio = at(config, "MaxFailureRatio").map_or("0".to_owned(), print);
    out.line(format_args!(" Max failure ratio: {ratio}\n {order}{}", text(config, "Order")));
}

fn write_container(out: &mut Page, container: &Value) {
    out.line(format_args!("ContainerSpec:\n Image:\t\t{}", text(container, "Image")));
    for (key, title) in [("Args", " Args:\t\t"), ("Env", " Env:\t\t")] {
        let words = strings(container, key);
        if !words.is_empty() {
            out.line(format_args!("{title}{} ", words.join(" ")));
        }
    }
    if !text(container, "Dir").is_empty() {
        out.line(format_args!(" Dir:\t\t{}", text(container, "Dir")));
    }
    if let Some(init) = at(container, "Init") {
        out.line(format_args!(" Init:\t\t{init}"));
    }
    if !text(container, "User").is_empty() {
        out.line(format_args!(" User: {}", text(container, "User")));
    }
}

fn write_privileges(out: &mut Page, container: &Value) {
    let add = strings(container, "CapabilityAdd");
    let drop = strings(container, "CapabilityDrop");
    if !add.is_empty() || !drop.is_empty() {
        out.line(format_args!("Capabilities:"));
    }
    if !add.is_empty() {
        out.line(format_args!(" Add: {}", add.join(", ")));
    }
    if !drop.is_empty() {
        out.line(format_args!(" Drop: {}", drop.join(", ")));
    }

    out.pairs("SysCtls:", at(container, "Sysctls"), " ", ": ");

    let ulimits = array(container, "Ulimits");
    if !ulimits.is_empty() {
        out.line(format_args!("Ulimits:"));
    }
    for limit in ulimits {
        out.line(format_args!(" {}: {}:{}", text(limit, "Name"), int(limit, "Soft"), int(limit, "Hard")));
    }
}

fn write_files(out: &mut Page, container: &Value) {
    let mounts = array(container, "Mounts");
    if !mounts.is_empty() {
        out.line(format_args!("Mounts:"));
    }
    for mount in mounts {
        out.line(format_args!(" Target:\t{}\n  Source:\t{}", text(mount, "Target"), text(mount, "Source")));
        let read_only = at(mount, "ReadOnly").and_then(Value::as_bool).unwrap_or(false);
        out.line(format_args!("  ReadOnly:\t{read_only}\n  Type:\t\t{}", text(mount, "Type")));
    }

    for (key, title, name) in [("Configs", "Configs:", "ConfigName"), ("Secrets", "Secrets:", "SecretName")] {
        let references = array(container, key);
        if !references.is_empty() {
            out.line(format_args!("{title}"));
        }
        for reference in references {
            out.line(format_args!(" Target:\t{}\n  Source:\t{}", text(reference, "File.Name"), text(reference, name)));
        }
    }
}

fn write_log_driver(out: &mut Page, task: &Value) {
    let Some(driver) = at(task, "LogDriver") else {
        return;
    };
    out.line(format_args!("Log Driver:"));
    if !text(driver, "Name").is_empty() {
        out.line(format_args!(" Name:\t\t{}", text(driver, "Name")));
    }
    out.pairs(" LogOpts:", at(driver, "Options"), "  ", ":       ");
    out.line(format_args!(""));
}

fn write_resources(out: &mut Page, task: &Value) {
    let Some(resources) = at(task, "Resources") else {
        return;
    };
    out.line(format_args!("Resources:"));

    for section in ["Reservations", "Limits"] {
        let Some(amounts) = at(resources, section) else {
            continue;
        };
        let nano_cpus = int(amounts, "NanoCPUs");
        let memory = int(amounts, "MemoryBytes");
        // PIDs can be limited, but not reserved.
        let pids = if section == "Limits" { int(amounts, "Pids") } else { 0 };

        if nano_cpus > 0 || memory > 0 || pids > 0 {
            out.line(format_args!(" {section}:"));
        }
        if nano_cpus > 0 {
            out.line(format_args!("  CPU:\t\t{}", nano_cpus as f64 / 1e9));
        }
        if memory > 0 {
            out.line(format_args!("  Memory:\t{}", bytes_size(memory as f64)));
        }
        if pids > 0 {
            out.line(format_args!("  PIDs:\t\t{pids}"));
        }
    }
}

fn write_ports(out: &mut Page, service: &Value) {
    let ports = at(service, "Endpoint").map_or(&[][..], |endpoint| array(endpoint, "Ports"));
    if !ports.is_empty() {
        out.line(format_args!("Ports:"));
    }
    for (at_port, port) in ports.iter().enumerate() {
        let end = if at_port + 1 == ports.len() { " " } else { "" };
        out.line(format_args!(
            " PublishedPort = {}\n  Protocol = {}\n  TargetPort = {}\n  PublishMode = {}{end}",
            int(port, "PublishedPort"),
            text(port, "Protocol"),
            int(port, "TargetPort"),
            text(port, "PublishMode")
        ));
    }
}

fn write_health(out: &mut Page, container: &Value) {
    let Some(health) = at(container, "Healthcheck") else {
        return;
    };
    out.line(format_args!(" Healthcheck:\n  Interval = {}", format_duration(int(health, "Interval"))));
    out.line(format_args!("  Retries = {}", int(health, "Retries")));
    out.line(format_args!("  StartPeriod =\t{}", format_duration(int(health, "StartPeriod"))));
    out.line(format_args!("  Timeout =\t{}", format_duration(int(health, "Timeout"))));
    let tests = strings(health, "Test");
    if !tests.is_empty() {
        out.line(format_args!("  Tests:"));
    }
    for (at_test, test) in tests.iter().enumerate() {
        let end = if at_test + 1 == tests.len() { " " } else { "" };
        out.line(format_args!("\t Test = {test}{end}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn unset_fields_are_omitted() {
        let service = json!({
            "ID": "abc",
            "Spec": {
                "Name": "web", "Labels": {"b": "2", "a": ""}, "Mode": {"Replicated": {"Replicas": 2}},
                "TaskTemplate": {
                    "ContainerSpec": {"Image": "nginx:1", "Args": ["x", "y"], "Init": false},
                    "Placement": {"Constraints": ["node.role==worker"]},
                    "Resources": {"Limits": {"MemoryBytes": 67108864}, "Reservations": {}},
                },
                "UpdateConfig": {"Parallelism": 1, "FailureAction": "pause", "Monitor": 5000000000i64, "MaxFailureRatio": 0, "Order": "stop-first"},
                "EndpointSpec": {"Mode": "vip"},
            },
            "Endpoint": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}]},
        });

        // Make tabs and trailing spaces visible.
        let shown = page(&service, &BTreeMap::new(), UnixTime::default()).replace('\t', "<tab>");
        let shown: String = shown.lines().map(|line| format!("{line}|\n")).collect();
        let expected = r#"
|
ID:<tab><tab>abc|
Name:<tab><tab>web|
Labels:|
 a|
 b=2|
Service Mode:<tab>Replicated|
 Replicas:<tab>2|
Placement:|
 Constraints:<tab>[node.role==worker]|
UpdateConfig:|
 Parallelism:<tab>1|
 On failure:<tab>pause|
 Monitoring Period: 5s|
 Max failure ratio: 0|
 Update order:      stop-first|
ContainerSpec:|
 Image:<tab><tab>nginx:1|
 Args:<tab><tab>x y |
 Init:<tab><tab>false|
Resources:|
 Limits:|
  Memory:<tab>64MiB|
Endpoint Mode:<tab>vip|
Ports:|
 PublishedPort = 8080|
  Protocol = tcp|
  TargetPort = 80|
  PublishMode = ingress |
|
"#;
        assert_eq!(shown, expected.trim_start_matches('\n'));
    }
}
