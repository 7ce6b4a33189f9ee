//! Formats nodes for `docker node ls` and `docker node inspect --pretty`.

use super::Page;
use super::list::Kind;
use super::units::bytes_size;
use super::{capitalize, row};
use crate::spec::json::{array, at, int, text, truth};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The layout of `docker node ls`.
pub const LIST: Kind = Kind {
    headers: &[
        ("ID", "ID"),
        ("Self", ""),
        ("Hostname", "HOSTNAME"),
        ("Status", "STATUS"),
        ("Availability", "AVAILABILITY"),
        ("ManagerStatus", "MANAGER STATUS"),
        ("EngineVersion", "ENGINE VERSION"),
        ("TLSStatus", "TLS STATUS"),
    ],
    table: "{{.ID}} {{if .Self}}*{{else}} {{ end }}\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t{{.ManagerStatus}}\t{{.EngineVersion}}",
    type_name: "*node.nodeContext",
    raw: Some((
        "node_id: {{.ID}}",
        "node_id: {{.ID}}\nhostname: {{.Hostname}}\nstatus: {{.Status}}\navailability: {{.Availability}}\nmanager_status: {{.ManagerStatus}}\n",
    )),
};

/// Converts a node to a list row. `info` is the `/info` response, which provides the local node ID and the cluster's
/// TLS info.
pub fn list_row(node: &Value, info: &Value) -> Value {
    let manager = match at(node, "ManagerStatus") {
        Some(status) if truth(status, "Leader") => "Leader".into(),
        Some(status) => capitalize(text(status, "Reachability")),
        None => String::new(),
    };

    let cluster = at(info, "Swarm.Cluster.TLSInfo");
    let node_tls = at(node, "Description.TLSInfo");
    let tls = match (cluster, node_tls) {
        (Some(cluster), Some(node_tls)) if cluster == node_tls => "Ready",
        (Some(_), Some(_)) => "Needs Rotation",
        _ => "Unknown",
    };

    row([
        ("ID", json!(text(node, "ID"))),
        ("Self", json!(text(node, "ID") == text(info, "Swarm.NodeID"))),
        ("Hostname", json!(text(node, "Description.Hostname"))),
        ("Status", json!(capitalize(text(node, "Status.State")))),
        ("Availability", json!(capitalize(text(node, "Spec.Availability")))),
        ("ManagerStatus", json!(manager)),
        ("EngineVersion", json!(text(node, "Description.Engine.EngineVersion"))),
        ("TLSStatus", json!(tls)),
    ])
}

/// Renders the output of `docker node inspect --pretty`.
pub fn page(node: &Value) -> String {
    let mut out = Page::default();
    out.line(format_args!("ID:\t\t\t{}", text(node, "ID")));
    if !text(node, "Spec.Name").is_empty() {
        out.line(format_args!("Name:\t\t\t{}", text(node, "Spec.Name")));
    }
    out.pairs("Labels:", at(node, "Spec.Labels"), " - ", "=");
    out.line(format_args!("Hostname:              \t{}", text(node, "Description.Hostname")));
    let created = docker_api::time::UnixTime::parse_rfc3339(text(node, "CreatedAt")).unwrap_or_default();
    out.line(format_args!("Joined at:             \t{}", super::go_time(created).to_lowercase()));

    write_status(&mut out, node);
    write_machine(&mut out, node);
    write_engine(&mut out, &node["Description"]["Engine"]);

    if let Some(tls) = at(node, "Description.TLSInfo") {
        out.line(format_args!("TLS Info:\n TrustRoot:\n{}", text(tls, "TrustRoot")));
        out.line(format_args!(" Issuer Subject:\t{}", text(tls, "CertIssuerSubject")));
        out.line(format_args!(" Issuer Public Key:\t{}", text(tls, "CertIssuerPublicKey")));
    }
    out.finish()
}

fn write_status(out: &mut Page, node: &Value) {
    out.line(format_args!("Status:"));
    out.line(format_args!(" State:\t\t\t{}", capitalize(text(node, "Status.State"))));
    if !text(node, "Status.Message").is_empty() {
        out.line(format_args!(" Message:              \t{}", capitalize(text(node, "Status.Message"))));
    }
    out.line(format_args!(" Availability:         \t{}", capitalize(text(node, "Spec.Availability"))));
    if !text(node, "Status.Addr").is_empty() {
        out.line(format_args!(" Address:\t\t{}", text(node, "Status.Addr")));
    }

    if let Some(status) = at(node, "ManagerStatus") {
        out.line(format_args!("Manager Status:"));
        out.line(format_args!(" Address:\t\t{}", text(status, "Addr")));
        out.line(format_args!(" Raft Status:\t\t{}", capitalize(text(status, "Reachability"))));
        out.line(format_args!(" Leader:\t\t{}", if truth(status, "Leader") { "Yes" } else { "No" }));
    }
}

fn write_machine(out: &mut Page, node: &Value) {
    out.line(format_args!("Platform:"));
    out.line(format_args!(" Operating System:\t{}", text(node, "Description.Platform.OS")));
    out.line(format_args!(" Architecture:\t\t{}", text(node, "Description.Platform.Architecture")));

    out.line(format_args!("Resources:"));
    out.line(format_args!(" CPUs:\t\t\t{}", int(node, "Description.Resources.NanoCPUs") / 1_000_000_000));
    let memory = match int(node, "Description.Resources.MemoryBytes") {
        0 => String::new(),
        bytes => bytes_size(bytes as f64),
    };
    out.line(format_args!(" Memory:\t\t{memory}"));
}

fn write_engine(out: &mut Page, engine: &Value) {
    let mut plugins: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for plugin in array(engine, "Plugins") {
        plugins.entry(text(plugin, "Type")).or_default().push(text(plugin, "Name"));
    }
    if !plugins.is_empty() {
        out.line(format_args!("Plugins:"));
        for (kind, names) in plugins {
            out.line(format_args!(" {kind}:\t\t{}", names.join(", ")));
        }
    }

    out.line(format_args!("Engine Version:\t\t{}", text(engine, "EngineVersion")));
    out.pairs("Engine Labels:", at(engine, "Labels"), " - ", "=");
}
