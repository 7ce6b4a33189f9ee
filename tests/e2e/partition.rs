//! Tests network partitions: what keeps working on each side, and that all nodes agree afterwards, with no stale
//! entries.
#![allow(clippy::unwrap_used)]

use crate::support::{Cluster, Shares, poll};

/// Creates an overlay network, a service that runs on the workers and publishes port 8080, and two client containers
/// per node: one on the overlay network and one on the host network.
fn shop(c: &Cluster, nodes: &[&str], replicas: usize) {
    c.ok("manager1 network create -d overlay --subnet 10.5.0.0/24 shop");
    c.ok(&format!(
        "manager1 service create -d --name web --network shop --publish 8080:80 --replicas {replicas} --constraint node.role==worker swarmlab/web:1.0"
    ));
    c.ok("manager1 service create -d --name client --network shop --mode global swarmlab/tools:1.0 sleep infinity");
    for node in nodes {
        c.ok(&format!("{node} run -d --name probe --network host swarmlab/tools:1.0 sleep infinity"));
    }
    c.running("web", &format!("{replicas}/{replicas}"));
    c.running("client", &format!("{0}/{0}", nodes.len()));
}

/// Waits until a node's client container resolves the service's tasks to exactly the addresses in `tasks`, and reaches
/// every task through the service name. Each attempt looks up the client container again, because the swarm replaces
/// that container after a partition heals.
fn finds(c: &Cluster, node: &str, service: &str, tasks: &[String]) {
    let names = || {
        let client = c.container_of(node, "client");
        (c.addresses(node, &client, &format!("tasks.{service}")), c.addresses(node, &client, service).len())
    };
    let what = format!("as {}: {node} knows the tasks of {service} and its one virtual address", c.user.name());
    poll(&what, names, |(found, virtual_ips)| found == tasks && *virtual_ips == 1);
    spreads(c, node, || c.container_of(node, "client"), &format!("http://{service}/"), tasks.len());
}

/// Waits until a container's connections are spread evenly over the given number of swarm tasks.
fn spreads(c: &Cluster, node: &str, container: impl Fn() -> String, url: &str, tasks: usize) {
    let even = vec![2; tasks];
    let what = format!("as {}: an even spread of {url} from {node}", c.user.name());
    let even = |shares: &Shares| !shares.contains_key("-") && shares.values().copied().collect::<Vec<_>>() == even;
    poll(&what, || c.count_responses(node, &container(), url, tasks * 2), even);
}

/// Like [`spreads`], but for the published port at `address`, from a node's host network.
fn published(c: &Cluster, node: &str, address: &str, tasks: usize) {
    spreads(c, node, || "probe".to_owned(), &format!("http://{address}:8080/"), tasks);
}

/// Returns the addresses of a service's containers on a node.
fn on(c: &Cluster, node: &str, service: &str) -> Vec<String> {
    let ids = c.ok(&format!("{node} ps -q -f label=com.docker.swarm.service.name={service}"));
    let ids: Vec<&str> = ids.split_whitespace().collect();
    let output =
        c.ok(&format!("{node} inspect -f '{{{{.NetworkSettings.Networks.shop.IPAddress}}}}' {}", ids.join(" ")));
    let mut addresses: Vec<String> = output.split_whitespace().map(str::to_owned).collect();
    addresses.sort();
    addresses
}

#[test]
fn services_run_in_every_partition_without_quorum_and_the_swarm_recovers() {
    needs!(Namespaces);
    let nodes = ["manager1", "manager2", "manager3", "worker1", "worker2"];
    for c in Cluster::each(3, 2) {
        shop(&c, &nodes, 4);
        let all = c.allocated_addresses("web");
        assert_eq!(all.len(), 4);
        let parts = [["manager1", "worker1"], ["manager2", "worker2"]];
        let tasks = parts.map(|[_, worker]| on(&c, worker, "web"));
        assert_eq!(tasks.concat().len(), 4);
        let ids = |worker: &str| c.ok(&format!("{worker} ps -q --no-trunc -f label=com.docker.swarm.service.name=web"));
        let before = parts.map(|[_, worker]| ids(worker));

        c.fault("partition manager1,worker1 --from manager2,manager3,worker2");
        c.fault("partition manager2,worker2 --from manager3");
        for manager in ["manager1", "manager2", "manager3"] {
            poll(
                &format!("{manager} has no leader"),
                || c.docker(&format!("{manager} node ls")),
                |done| done.code == Some(1) && done.err.contains("The swarm does not have a leader"),
            );
        }
        for (part, tasks) in parts.iter().zip(&tasks) {
            for node in part {
                finds(&c, node, "web", tasks);
                for address in part {
                    published(&c, node, address, tasks.len());
                }
            }
        }
        c.refused("manager1 service scale -d web=3", 1, "The swarm does not have a leader");

        c.fault("heal");
        assert_eq!(c.fault("ls"), "Nothing is broken.\n");
        let members = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
        for manager in ["manager1", "manager2", "manager3"] {
            c.until(&format!("{manager} node ls --format '{members}'"), |out| {
                let count = |status: &str| out.lines().filter(|line| line.trim_end().ends_with(status)).count();
                (count("Ready Leader"), count("Ready Reachable"), count("Ready")) == (1, 2, 2)
            });
        }
        for node in nodes {
            finds(&c, node, "web", &all);
        }
        assert_eq!(parts.map(|[_, worker]| ids(worker)), before, "as {}: nothing was restarted", c.user.name());

        c.ok("manager2 service update -d --image swarmlab/web:2.0 --update-parallelism 0 web");
        let image = "manager3 service ps -f desired-state=running --format '{{.Image}} {{.CurrentState}}' web";
        c.until(image, |out| out.lines().filter(|line| line.starts_with("swarmlab/web:2.0 Running")).count() == 4);
        let new = c.allocated_addresses("web");
        assert_eq!(new.len(), 4);
        for node in nodes {
            finds(&c, node, "web", &new);
            published(&c, node, "127.0.0.1", 4);
            let page = c.fetch(node, "probe", "http://127.0.0.1:8080/").unwrap();
            assert!(page.contains("version: 2.0"), "as {}: {node}: {page}", c.user.name());
        }
    }
}

#[test]
fn no_node_keeps_stale_task_addresses_after_a_partition() {
    needs!(Namespaces);
    let nodes = ["manager1", "worker1", "worker2"];
    for c in Cluster::each(1, 2) {
        shop(&c, &nodes, 2);
        c.ok("manager1 service create -d --name api --network shop --replicas 2 --constraint node.role==worker swarmlab/web:1.0");
        c.running("api", "2/2");
        let services = ["web", "api"];
        for service in services {
            finds(&c, "worker2", service, &c.allocated_addresses(service));
        }

        assert_eq!(c.fault("partition worker2"), "worker2 is cut off from manager1, worker1\n");
        // Kill one of the two tasks on the partitioned node, where the managers can't see it happen. The second task
        // keeps running, although the managers will start a replacement elsewhere.
        c.ok(&format!("worker2 kill {}", c.container_of("worker2", "web")));
        for service in services {
            let nodes = format!(
                "manager1 service ps -f desired-state=running --format '{{{{.Node}}}} {{{{.CurrentState}}}}' {service}"
            );
            c.until(&nodes, |out| out.lines().filter(|line| line.starts_with("worker1 Running")).count() == 2);
            finds(&c, "worker1", service, &c.allocated_addresses(service));
            finds(&c, "manager1", service, &c.allocated_addresses(service));
        }
        c.until("manager1 node ls --format '{{.Hostname}} {{.Status}}'", |out| out.contains("worker2 Down"));

        c.fault("heal");
        assert_eq!(c.fault("ls"), "Nothing is broken.\n");
        c.until("manager1 node ls --format '{{.Status}}'", |out| out == "Ready\nReady\nReady");
        c.until("worker2 ps --format '{{.Label \"com.docker.swarm.service.name\"}}'", |out| {
            let mut running: Vec<&str> = out.split_whitespace().collect();
            running.sort_unstable();
            running == ["client"]
        });
        for node in nodes {
            for service in services {
                finds(&c, node, service, &c.allocated_addresses(service));
            }
            published(&c, node, "127.0.0.1", 2);
        }
    }
}

#[test]
fn blocked_gossip_only_breaks_connections_to_unknown_tasks_and_recovers() {
    needs!(Namespaces);
    let nodes = ["manager1", "worker1", "worker2"];
    for c in Cluster::each(1, 2) {
        shop(&c, &nodes, 2);
        let all = c.allocated_addresses("web");
        // Open one connection to each task, and keep the requests unfinished until `/tmp/finish` exists.
        let request = "trap \"\" PIPE; \
                       for at in 3 4; do eval \"exec $at<>/dev/tcp/web/80\"; printf \"GET / HTTP/1.0\\r\\n\" >&$at; done; \
                       touch /tmp/open; \
                       until [ -e /tmp/finish ]; do printf \"X-More: 1\\r\\n\" >&3; printf \"X-More: 1\\r\\n\" >&4; sleep 0.5; done; \
                       for at in 3 4; do printf \"\\r\\n\" >&$at; cat <&$at >>/tmp/page; done; touch /tmp/done";
        let clients = ["manager1", "worker1"].map(|node| (node, c.container_of(node, "client")));
        for (node, client) in &clients {
            finds(&c, node, "web", &all);
            c.ok(&format!("{node} exec -d {client} bash -c '{request}'"));
            c.until(&format!("{node} exec {client} ls /tmp"), |out| out.contains("open"));
        }

        c.fault("block worker1 --port 7946");
        let known = |node: &str| c.addresses(node, &c.container_of(node, "client"), "tasks.web").len();
        poll("manager1 drops worker1's task", || known("manager1"), |count| *count == 1);
        poll("worker1 drops the remote task", || known("worker1"), |count| *count == 1);
        for (node, client) in &clients {
            c.ok(&format!("{node} exec {client} touch /tmp/finish"));
            c.until(&format!("{node} exec {client} ls /tmp"), |out| out.contains("done"));
            // Of the two open connections, only one gets a response: the connection to the task that this node can
            // still resolve. The other connection must be closed, not left hanging.
            let pages = c.ok(&format!("{node} exec {client} cat /tmp/page"));
            assert_eq!(pages.matches("version: 1.0").count(), 1, "as {}: {node}: {pages}", c.user.name());
            spreads(&c, node, || client.clone(), "http://web/", 1);
        }

        c.fault("heal");
        assert_eq!(c.fault("ls"), "Nothing is broken.\n");
        for node in nodes {
            finds(&c, node, "web", &all);
            published(&c, node, "127.0.0.1", 2);
        }
    }
}
