//! Helpers that probe DNS names, virtual IPs and published ports from a cluster's containers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Cluster;

/// How long a swarm may take to converge. It's generous because test machines are busy.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Calls `ask` until its result satisfies `wanted`. On timeout, panics with the last result.
#[track_caller]
pub fn poll<T: std::fmt::Debug>(what: &str, ask: impl Fn() -> T, wanted: impl Fn(&T) -> bool) -> T {
    super::wait::within(TIMEOUT, what, || {
        let answer = ask();
        if wanted(&answer) { Ok(answer) } else { Err(format!("{answer:?}")) }
    })
}

/// The number of responses from each hostname.
pub type Shares = BTreeMap<String, usize>;

impl Cluster {
    /// Fetches a URL with `curl` from a container on the node.
    pub fn fetch(&self, node: &str, container: &str, url: &str) -> Option<String> {
        let done = self.docker(&format!("{node} exec {container} curl -s -m 3 {url}"));
        (done.code == Some(0)).then_some(done.out)
    }

    /// Sends `count` requests from a container, and counts the responses by hostname. Failures are counted under `-`.
    pub fn count_responses(&self, node: &str, container: &str, url: &str, count: usize) -> Shares {
        let mut shares = Shares::new();
        for _ in 0..count {
            let page = self.fetch(node, container, url).unwrap_or_else(|| "-".into());
            let host = page.lines().find_map(|line| line.strip_prefix("hostname:")).unwrap_or(&page).trim().to_owned();
            *shares.entry(host).or_default() += 1;
        }
        shares
    }

    /// Resolves `name` in a container, and returns the addresses in `10.5.0.0/24`, sorted and including duplicates.
    pub fn addresses(&self, node: &str, container: &str, name: &str) -> Vec<String> {
        let done = self.docker(&format!("{node} exec {container} nslookup -type=a {name}"));
        let found = done.out.split_whitespace().filter(|word| word.starts_with("10.5.0."));
        let mut found: Vec<String> = found.map(str::to_owned).collect();
        found.sort();
        found
    }

    /// Waits for a container of a service on a node, and returns its id.
    pub fn container_of(&self, node: &str, service: &str) -> String {
        let line = format!("{node} ps -q -f label=com.docker.swarm.service.name={service}");
        self.until(&line, |out| !out.is_empty())
    }

    /// Waits until a service's replica count is `count`, such as `2/2`.
    pub fn running(&self, service: &str, count: &str) {
        self.until(&format!("manager1 service ls -f name={service} --format {{{{.Replicas}}}}"), |out| out == count);
    }

    /// Returns the sorted addresses in `10.5.0.0/24` that the managers allocated to those tasks of a service that
    /// should be running.
    pub fn allocated_addresses(&self, service: &str) -> Vec<String> {
        let tasks = self.ok(&format!("manager1 service ps -q --no-trunc -f desired-state=running {service}"));
        let tasks: Vec<&str> = tasks.split_whitespace().collect();
        let format = "{{range .NetworksAttachments}}{{range .Addresses}}{{.}} {{end}}{{end}}";
        let output = self.ok(&format!("manager1 inspect --type task -f '{format}' {}", tasks.join(" ")));
        let addresses = output.split_whitespace().filter(|address| address.starts_with("10.5.0."));
        let mut addresses: Vec<String> = addresses.map(|address| address.split('/').next().unwrap().into()).collect();
        addresses.sort();
        addresses
    }

    /// Runs `swarmlab fault LINE`, which must succeed, and returns its output.
    pub fn fault(&self, line: &str) -> String {
        let mut args = vec!["fault", "--cluster", "c"];
        args.extend(line.split(' '));
        self.user.ok(&args)
    }
}
