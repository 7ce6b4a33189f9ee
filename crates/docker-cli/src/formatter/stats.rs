//! Formats container resource usage for `docker stats`.

use super::list::Kind;
use super::units::{bytes_size, human_size};
use super::{row, short_id};
use crate::spec::json::{array, at, int, text};
use serde_json::{Value, json};

/// The layout of `docker stats`.
pub const LIST: Kind = Kind {
    headers: &[
        ("BlockIO", "BLOCK I/O"),
        ("CPUPerc", "CPU %"),
        ("Container", "CONTAINER"),
        ("ID", "CONTAINER ID"),
        ("MemPerc", "MEM %"),
        ("MemUsage", "MEM USAGE / LIMIT"),
        ("Name", "NAME"),
        ("NetIO", "NET I/O"),
        ("PIDs", "PIDS"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}\t{{.PIDs}}",
    type_name: "*container.statsContext",
    raw: None,
};

/// Converts one sample of a container's resource usage to a list row. `container` is the name or ID that the user gave.
pub fn list_row(stats: &Value, container: &str, trunc: bool) -> Value {
    let id = text(stats, "id");
    let used = int(stats, "memory_stats.usage") - cache(stats);
    let limit = int(stats, "memory_stats.limit");
    let memory_share = if limit > 0 { used as f64 / limit as f64 * 100.0 } else { 0.0 };

    row([
        ("BlockIO", json!(block_io(stats))),
        ("CPUPerc", json!(format!("{:.2}%", cpu_share(stats)))),
        ("Container", json!(container)),
        ("ID", json!(if trunc { short_id(id) } else { id.to_owned() })),
        ("MemPerc", json!(format!("{memory_share:.2}%"))),
        ("MemUsage", json!(format!("{} / {}", bytes_size(used as f64), bytes_size(limit as f64)))),
        ("Name", json!(text(stats, "name").trim_start_matches('/'))),
        ("NetIO", json!(network_io(stats))),
        ("PIDs", json!(int(stats, "pids_stats.current").to_string())),
    ])
}

fn block_io(stats: &Value) -> String {
    let mut read = 0;
    let mut written = 0;
    for entry in array(&stats["blkio_stats"], "io_service_bytes_recursive") {
        match text(entry, "op").chars().next() {
            Some('r' | 'R') => read += int(entry, "value"),
            Some('w' | 'W') => written += int(entry, "value"),
            _ => {}
        }
    }
    size_pair(read, written)
}

fn network_io(stats: &Value) -> String {
    let mut received = 0;
    let mut sent = 0;
    for network in at(stats, "networks").and_then(Value::as_object).map_or(Vec::new(), |map| map.values().collect()) {
        received += int(network, "rx_bytes");
        sent += int(network, "tx_bytes");
    }
    size_pair(received, sent)
}

fn size_pair(first: i64, second: i64) -> String {
    format!("{} / {}", human_size(first as f64, 3), human_size(second as f64, 3))
}

/// Returns the size of the reclaimable page cache. The kernel counts this cache as used memory, but `docker stats`
/// subtracts it.
fn cache(stats: &Value) -> i64 {
    ["memory_stats.stats.total_inactive_file", "memory_stats.stats.inactive_file"]
        .iter()
        .map(|path| int(stats, path))
        .find(|n| *n > 0)
        .unwrap_or(0)
}

fn cpu_share(stats: &Value) -> f64 {
    let difference =
        |path: &str| (int(stats, &format!("cpu_stats.{path}")) - int(stats, &format!("precpu_stats.{path}"))) as f64;
    let container_delta = difference("cpu_usage.total_usage");
    let system_delta = difference("system_cpu_usage");
    let cpus = match int(stats, "cpu_stats.online_cpus") {
        0 => at(stats, "cpu_stats.cpu_usage").map_or(0, |usage| array(usage, "percpu_usage").len() as i64),
        n => n,
    };
    if container_delta > 0.0 && system_delta > 0.0 { container_delta / system_delta * cpus as f64 * 100.0 } else { 0.0 }
}
