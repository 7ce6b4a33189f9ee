//! Target discovery from static addresses, DNS and a swarm's managers. Swarm targets get the same labels as with
//! Prometheus's `dockerswarm_sd_configs`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;

use super::config::{Config, Job, Role, Swarm};
use super::labels::Labels;
use crate::docker::{ApiError, Docker, InvalidHost};
use crate::lock;
use crate::resolve::{Kind, Resolver};

/// The timeout for requests to a manager.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The prefix of internal labels, which are removed after relabelling.
const META: &str = "__";
const SWARM: &str = "__meta_dockerswarm_";

/// The reason a swarm's targets couldn't be listed.
#[derive(Debug, thiserror::Error)]
enum DiscoveryError {
    #[error(transparent)]
    Host(#[from] InvalidHost),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("the response to {path} is not a JSON array")]
    NotAList { path: &'static str },
}

/// The labels of a target's series, by the text that names them in a scrape.
pub type Series = HashMap<Arc<str>, Arc<Labels>>;

/// A manager's response bodies, by path.
type Responses = BTreeMap<&'static str, Vec<u8>>;

/// For each of a job's swarm configurations, by index, the last responses and the targets that follow from them.
pub type SwarmCache = BTreeMap<usize, (Responses, Vec<Target>)>;

/// A scrape target.
#[derive(Debug, Clone, Default)]
pub struct Target {
    /// The address as `host:port`.
    pub address: String,
    /// The URL path of the metrics.
    pub path: String,
    /// The labels that are added to all series scraped from this target.
    pub labels: Labels,
    /// The series from the last scrape.
    pub series: Arc<Series>,
    /// The time of the last scrape, in milliseconds since the Unix epoch. The next field, `took`, is how many seconds
    /// that scrape lasted.
    pub scraped: i64,
    pub took: f64,
    pub error: Option<String>,
}

/// The most recently discovered targets of each job.
pub struct Targets(Vec<Mutex<Vec<Target>>>);

impl Targets {
    /// Creates an empty target list for each job.
    pub fn new(config: &Config) -> Self {
        Self(config.scrape_configs.iter().map(|_| Mutex::default()).collect())
    }

    /// Returns the targets of all jobs.
    pub fn all(&self) -> Vec<Target> {
        self.0.iter().flat_map(|job| lock(job).clone()).collect()
    }

    /// Discovers a job's targets. Targets that were already known keep their list of series.
    pub fn find(&self, job: &Job, cache: &mut SwarmCache) -> Vec<Target> {
        let mut found = discover(job, cache);
        let known = self.all();
        for target in &mut found {
            if let Some(old) = known.iter().find(|old| old.labels == target.labels) {
                target.series = old.series.clone();
            }
        }
        found
    }

    /// Replaces a job's targets. Returns the old targets that aren't in the new list.
    pub fn replace(&self, job: usize, targets: Vec<Target>) -> Vec<Target> {
        let Some(known) = self.0.get(job) else { return Vec::new() };
        let current: BTreeSet<Labels> = targets.iter().map(|target| target.labels.clone()).collect();
        let before = std::mem::replace(&mut *lock(known), targets);
        before.into_iter().filter(|old| !current.contains(&old.labels)).collect()
    }
}

/// Collects a job's targets from its static, DNS and swarm configurations.
fn discover(job: &Job, cache: &mut SwarmCache) -> Vec<Target> {
    let mut found: Vec<Labels> = Vec::new();

    for config in &job.static_configs {
        for address in &config.targets {
            let mut labels = Labels::of(&[("__address__", address)]);
            config.labels.iter().for_each(|(name, value)| labels.set(name, value));
            found.push(labels);
        }
    }

    for dns in &job.dns_sd_configs {
        for name in &dns.names {
            let port = dns.port.unwrap_or(80);
            for ip in Resolver::new().addresses(name, Some(Kind::A)) {
                let mut labels = Labels::of(&[("__address__", &format!("{ip}:{port}"))]);
                labels.set("__meta_dns_name", name);
                found.push(labels);
            }
        }
    }

    let mut targets: Vec<Target> = found.into_iter().filter_map(|labels| target(job, labels)).collect();
    for (index, swarm) in job.dockerswarm_sd_configs.iter().enumerate() {
        match ask(swarm).and_then(|responses| of_swarm(job, swarm, responses, cache.entry(index).or_default())) {
            Ok(all) => targets.extend(all),
            Err(why) => eprintln!("job {}: {}: {why}", job.job_name, swarm.host),
        }
    }

    targets.sort_by(|a, b| a.labels.cmp(&b.labels));
    targets.dedup_by(|a, b| a.labels == b.labels);
    targets
}

/// Applies the job's relabelling rules. Returns `None` if the target is dropped.
fn target(job: &Job, mut labels: Labels) -> Option<Target> {
    labels.set("job", &job.job_name);
    labels.set("__metrics_path__", &job.metrics_path);
    for rule in &job.relabel_configs {
        labels = rule.apply(labels)?;
    }

    let address = labels.get("__address__").to_owned();
    let path = labels.get("__metrics_path__").to_owned();
    if address.is_empty() {
        return None;
    }
    if labels.get("instance").is_empty() {
        labels.set("instance", &address);
    }
    labels.0.retain(|name, _| !name.starts_with(META));
    Some(Target { address, path, labels, ..Target::default() })
}

fn ask(swarm: &Swarm) -> Result<Responses, DiscoveryError> {
    let paths: &[&str] = match swarm.role {
        Role::Nodes => &["/nodes"],
        Role::Tasks => &["/nodes", "/services", "/tasks"],
    };
    let docker = Docker::from_host(&swarm.host)?;
    paths.iter().map(|path| Ok((*path, docker.bytes(path, TIMEOUT)?))).collect()
}

fn list(responses: &Responses, path: &'static str) -> Result<Vec<Value>, DiscoveryError> {
    responses.get(path).and_then(|body| serde_json::from_slice(body).ok()).ok_or(DiscoveryError::NotAList { path })
}

/// Returns a swarm's targets. It parses the responses only if they differ from the `last` ones.
fn of_swarm(
    job: &Job,
    swarm: &Swarm,
    responses: Responses,
    last: &mut (Responses, Vec<Target>),
) -> Result<Vec<Target>, DiscoveryError> {
    if responses != last.0 {
        let nodes: BTreeMap<String, Labels> =
            list(&responses, "/nodes")?.iter().map(|node| (text(&node["ID"]), node_labels(node))).collect();
        let found = match swarm.role {
            Role::Nodes => nodes.into_values().map(|labels| node_target(labels, swarm.port)).collect(),
            Role::Tasks => task_targets(swarm, &responses, &nodes)?,
        };
        *last = (responses, found.into_iter().filter_map(|labels| target(job, labels)).collect());
    }
    Ok(last.1.clone())
}

fn node_target(mut labels: Labels, port: u16) -> Labels {
    let address = format!("{}:{port}", labels.get(&format!("{SWARM}node_address")));
    labels.set("__address__", address);
    labels
}

/// Returns a target for each address and port of each task.
fn task_targets(
    swarm: &Swarm,
    responses: &Responses,
    nodes: &BTreeMap<String, Labels>,
) -> Result<Vec<Labels>, DiscoveryError> {
    let services: BTreeMap<String, Value> =
        list(responses, "/services")?.into_iter().map(|service| (text(&service["ID"]), service)).collect();

    let mut found = Vec::new();
    for task in list(responses, "/tasks")? {
        let service = services.get(&text(&task["ServiceID"])).unwrap_or(&Value::Null);
        let node = nodes.get(&text(&task["NodeID"])).cloned().unwrap_or_default();
        let common = task_labels(&task, service, node);
        let ports = scrape_ports(service, swarm.port);

        for (network, ip) in task_addresses(&task) {
            for port in &ports {
                let mut labels = common.clone();
                labels.set("__address__", format!("{ip}:{port}"));
                labels.set(&format!("{SWARM}network_name"), &network);
                found.push(labels);
            }
        }
    }
    Ok(found)
}

/// Returns the network name and the IP address for each of a task's addresses.
fn task_addresses(task: &Value) -> Vec<(String, &str)> {
    let mut addresses = Vec::new();
    for attached in task["NetworksAttachments"].as_array().into_iter().flatten() {
        for address in attached["Addresses"].as_array().into_iter().flatten() {
            let ip = address.as_str().and_then(|cidr| cidr.split('/').next()).unwrap_or_default();
            addresses.push((text(&attached["Network"]["Spec"]["Name"]), ip));
        }
    }
    addresses
}

/// Returns a service's published TCP ports, or `default` if it has none.
fn scrape_ports(service: &Value, default: u16) -> Vec<u64> {
    let published = service["Endpoint"]["Ports"].as_array().into_iter().flatten();
    let tcp = published.filter(|port| port["Protocol"] == "tcp");
    let ports: Vec<u64> = tcp.filter_map(|port| port["PublishedPort"].as_u64()).collect();
    if ports.is_empty() { vec![default.into()] } else { ports }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// Copies Docker labels under `prefix`, replacing the characters that Prometheus doesn't allow in label names.
fn own_labels(labels: &mut Labels, prefix: &str, object: &Value) {
    for (name, value) in object.as_object().into_iter().flatten() {
        let name: String = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        labels.set(&format!("{SWARM}{prefix}{name}"), text(value));
    }
}

fn node_labels(node: &Value) -> Labels {
    let mut labels = Labels::default();
    for (name, at) in [
        ("id", "/ID"),
        ("role", "/Spec/Role"),
        ("availability", "/Spec/Availability"),
        ("hostname", "/Description/Hostname"),
        ("platform_architecture", "/Description/Platform/Architecture"),
        ("platform_os", "/Description/Platform/OS"),
        ("engine_version", "/Description/Engine/EngineVersion"),
        ("status", "/Status/State"),
        ("address", "/Status/Addr"),
        ("manager_leader", "/ManagerStatus/Leader"),
        ("manager_reachability", "/ManagerStatus/Reachability"),
        ("manager_address", "/ManagerStatus/Addr"),
    ] {
        labels.set(&format!("{SWARM}node_{name}"), node.pointer(at).map(text).unwrap_or_default());
    }

    own_labels(&mut labels, "node_label_", &node["Spec"]["Labels"]);
    labels
}

fn task_labels(task: &Value, service: &Value, mut labels: Labels) -> Labels {
    for (name, value) in [
        ("task_id", &task["ID"]),
        ("task_desired_state", &task["DesiredState"]),
        ("task_state", &task["Status"]["State"]),
        ("task_slot", &task["Slot"]),
        ("task_container_id", &task["Status"]["ContainerStatus"]["ContainerID"]),
        ("service_id", &service["ID"]),
        ("service_name", &service["Spec"]["Name"]),
    ] {
        labels.set(&format!("{SWARM}{name}"), text(value));
    }

    let mode = if service["Spec"]["Mode"]["Global"].is_object() { "global" } else { "replicated" };
    labels.set(&format!("{SWARM}service_mode"), mode);
    own_labels(&mut labels, "service_label_", &service["Spec"]["Labels"]);
    own_labels(&mut labels, "container_label_", &task["Spec"]["ContainerSpec"]["Labels"]);
    labels
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_task_has_the_labels_of_its_service_and_its_node() {
        let node = json!({"ID": "n", "Spec": {"Role": "worker", "Labels": {"disk.kind": "ssd"}},
            "Description": {"Hostname": "worker1"}, "Status": {"State": "ready", "Addr": "10.77.0.12"}});
        let service =
            json!({"ID": "s", "Spec": {"Name": "shop", "Labels": {"metrics": "yes"}, "Mode": {"Replicated": {}}}});
        let task = json!({"ID": "t", "Slot": 2, "DesiredState": "running", "Status": {"State": "running"}});
        let labels = task_labels(&task, &service, node_labels(&node));
        for (name, value) in [
            ("node_hostname", "worker1"),
            ("node_label_disk_kind", "ssd"),
            ("service_name", "shop"),
            ("service_label_metrics", "yes"),
            ("service_mode", "replicated"),
            ("task_slot", "2"),
            ("node_manager_leader", ""),
        ] {
            assert_eq!(labels.get(&format!("{SWARM}{name}")), value, "{name}");
        }
    }

    #[test]
    fn a_swarms_targets_follow_its_responses() {
        let job: Job =
            serde_saphyr::from_str("{job_name: a, dockerswarm_sd_configs: [{host: 'unix:///a', role: nodes}]}")
                .unwrap();
        let mut last = Default::default();
        let mut address = |nodes: Value| {
            let responses = Responses::from([("/nodes", nodes.to_string().into_bytes())]);
            Some(of_swarm(&job, &job.dockerswarm_sd_configs[0], responses, &mut last).ok()?.pop()?.address)
        };

        for ip in ["10.77.0.11", "10.77.0.11", "10.77.0.12"] {
            assert_eq!(address(json!([{"Status": {"Addr": ip}}])), Some(format!("{ip}:80")));
        }
        assert_eq!([json!({}), json!({}), json!([])].map(address), [None, None, None]);
    }

    #[test]
    fn the_instance_label_defaults_to_the_address() {
        let job = |more: &str| -> Job { serde_saphyr::from_str(&format!("{{job_name: shop{more}}}")).unwrap() };
        let labels = Labels::of(&[("__address__", "10.0.1.3:80"), ("__meta_a", "worker1")]);
        let plain = target(&job(""), labels.clone()).unwrap();
        assert_eq!(plain.labels, Labels::of(&[("instance", "10.0.1.3:80"), ("job", "shop")]));
        let named = job(", relabel_configs: [{source_labels: [__meta_a], target_label: instance}]");
        assert_eq!(target(&named, labels.clone()).unwrap().labels.get("instance"), "worker1");
        let dropped = job(", relabel_configs: [{source_labels: [__meta_a], regex: worker1, action: drop}]");
        assert!(target(&dropped, labels).is_none());
    }
}
