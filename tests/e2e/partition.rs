//! Tests network partitions: what keeps working on each side, and that all nodes agree afterwards, with no stale
//! entries.
#![allow(clippy::unwrap_used)]

use crate::support::{Cluster, Shares, poll};

/// Creates an overlay network, a service that runs on the workers and publishes port 8080, and two client containers
/// per node: one on the overlay network and one on the host network.
fn deploy_shop(c: &Cluster, nodes: &[&str], replicas: usize) {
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
fn await_tasks(c: &Cluster, node: &str, service: &str, tasks: &[String]) {
    let resolve = || {
        let client = c.container_of(node, "client");
        let task_ips = c.addresses(node, &client, &format!("tasks.{service}"));
        let virtual_ips = c.addresses(node, &client, service);
        (task_ips, virtual_ips)
    };
    let what = format!("as {}: {node} knows the tasks of {service} and its one virtual address", c.user.name());
    poll(&what, resolve, |(task_ips, virtual_ips)| task_ips == tasks && virtual_ips.len() == 1);

    await_even_spread(c, node, || c.container_of(node, "client"), &format!("http://{service}/"), tasks.len());
}

/// Waits until a container's connections are spread evenly over the given number of swarm tasks.
fn await_even_spread(c: &Cluster, node: &str, container: impl Fn() -> String, url: &str, tasks: usize) {
    let two_each = vec![2; tasks];
    let what = format!("as {}: an even spread of {url} from {node}", c.user.name());
    let is_even =
        |shares: &Shares| !shares.contains_key("-") && shares.values().copied().collect::<Vec<_>>() == two_each;
    poll(&what, || c.count_responses(node, &container(), url, tasks * 2), is_even);
}

/// Like [`await_even_spread`], but for the published port at `address`, from a node's host network.
fn await_published_port(c: &Cluster, node: &str, address: &str, tasks: usize) {
    await_even_spread(c, node, || "probe".to_owned(), &format!("http://{address}:8080/"), tasks);
}

/// Returns the addresses of a service's containers on a node.
fn task_addresses_on(c: &Cluster, node: &str, service: &str) -> Vec<String> {
    let ids = c.ok(&format!("{node} ps -q -f label=com.docker.swarm.service.name={service}"));
    let ids: Vec<&str> = ids.split_whitespace().collect();
    let output =
        c.ok(&format!("{node} inspect -f '{{{{.NetworkSettings.Networks.shop.IPAddress}}}}' {}", ids.join(" ")));
    let mut addresses: Vec<String> = output.split_whitespace().map(str::to_owned).collect();
    addresses.sort();
    addresses
}

/// Returns the IDs of `web`'s containers on each worker.
fn web_containers(c: &Cluster) -> [String; 2] {
    let list = "ps -q --no-trunc -f label=com.docker.swarm.service.name=web";
    ["worker1", "worker2"].map(|worker| c.ok(&format!("{worker} {list}")))
}

/// One side of a partition, and the tasks of `web` that run there.
struct Side {
    nodes: [&'static str; 2],
    task_addresses: Vec<String>,
}

impl Side {
    fn record(c: &Cluster, manager: &'static str, worker: &'static str) -> Self {
        Self { nodes: [manager, worker], task_addresses: task_addresses_on(c, worker, "web") }
    }

    fn serves_from_its_own_tasks(&self, c: &Cluster) {
        for node in self.nodes {
            await_tasks(c, node, "web", &self.task_addresses);
            for address in self.nodes {
                await_published_port(c, node, address, self.task_addresses.len());
            }
        }
    }
}

#[test]
fn services_run_in_every_partition_without_quorum_and_the_swarm_recovers() {
    needs!(Namespaces, Time);
    let nodes = ["manager1", "manager2", "manager3", "worker1", "worker2"];
    for c in Cluster::each(3, 2) {
        deploy_shop(&c, &nodes, 4);
        let all = c.allocated_addresses("web");
        assert_eq!(all.len(), 4);

        // manager3 will be alone on a third side.
        let sides = [Side::record(&c, "manager1", "worker1"), Side::record(&c, "manager2", "worker2")];
        assert_eq!(sides.iter().map(|side| side.task_addresses.len()).sum::<usize>(), 4);
        let containers_before = web_containers(&c);

        separate_all_managers(&c);
        for side in &sides {
            side.serves_from_its_own_tasks(&c);
        }
        c.refused("manager1 service scale -d web=3", 1, "The swarm does not have a leader");

        heal_and_await_a_leader(&c);
        for node in nodes {
            await_tasks(&c, node, "web", &all);
        }
        assert_eq!(web_containers(&c), containers_before, "as {}: nothing was restarted", c.user.name());

        update_reaches_every_node(&c, &nodes);
    }
}

fn separate_all_managers(c: &Cluster) {
    c.fault("partition manager1,worker1 --from manager2,manager3,worker2");
    c.fault("partition manager2,worker2 --from manager3");
    for manager in ["manager1", "manager2", "manager3"] {
        poll(
            &format!("{manager} has no leader"),
            || c.docker(&format!("{manager} node ls")),
            |done| done.code == Some(1) && done.err.contains("The swarm does not have a leader"),
        );
    }
}

fn heal_and_await_a_leader(c: &Cluster) {
    c.fault("heal");
    assert_eq!(c.fault("ls"), "Nothing is broken.\n");

    // Every manager sees one leader, two followers and two workers.
    let members = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
    for manager in ["manager1", "manager2", "manager3"] {
        c.until(&format!("{manager} node ls --format '{members}'"), |out| {
            let count = |status: &str| out.lines().filter(|line| line.trim_end().ends_with(status)).count();
            count("Ready Leader") == 1 && count("Ready Reachable") == 2 && count("Ready") == 2
        });
    }
}

fn update_reaches_every_node(c: &Cluster, nodes: &[&str]) {
    c.ok("manager2 service update -d --image swarmlab/web:2.0 --update-parallelism 0 web");
    let image = "manager3 service ps -f desired-state=running --format '{{.Image}} {{.CurrentState}}' web";
    c.until(image, |out| out.lines().filter(|line| line.starts_with("swarmlab/web:2.0 Running")).count() == 4);

    let new = c.allocated_addresses("web");
    assert_eq!(new.len(), 4);
    for node in nodes {
        await_tasks(c, node, "web", &new);
        await_published_port(c, node, "127.0.0.1", 4);
        let page = c.fetch(node, "probe", "http://127.0.0.1:8080/").unwrap();
        assert!(page.contains("version: 2.0"), "as {}: {node}: {page}", c.user.name());
    }
}

#[test]
fn no_node_keeps_stale_task_addresses_after_a_partition() {
    needs!(Namespaces, Time);
    let nodes = ["manager1", "worker1", "worker2"];
    for c in Cluster::each(1, 2) {
        deploy_shop(&c, &nodes, 2);
        c.ok("manager1 service create -d --name api --network shop --replicas 2 --constraint node.role==worker swarmlab/web:1.0");
        c.running("api", "2/2");
        let services = ["web", "api"];
        for service in services {
            await_tasks(&c, "worker2", service, &c.allocated_addresses(service));
        }

        isolate_worker2_until_its_tasks_are_replaced(&c, &services);

        c.fault("heal");
        assert_eq!(c.fault("ls"), "Nothing is broken.\n");
        c.until("manager1 node ls --format '{{.Status}}'", |out| out == "Ready\nReady\nReady");

        // worker2 stops the task that was replaced, and runs only the global service.
        c.until("worker2 ps --format '{{.Label \"com.docker.swarm.service.name\"}}'", |out| out == "client");
        for node in nodes {
            for service in services {
                await_tasks(&c, node, service, &c.allocated_addresses(service));
            }
            await_published_port(&c, node, "127.0.0.1", 2);
        }
    }
}

fn isolate_worker2_until_its_tasks_are_replaced(c: &Cluster, services: &[&str]) {
    assert_eq!(c.fault("partition worker2"), "worker2 is cut off from manager1, worker1\n");
    // Kill one of the two tasks on the partitioned node, where the managers can't see it happen. The second task
    // keeps running, although the managers will start a replacement elsewhere.
    c.ok(&format!("worker2 kill {}", c.container_of("worker2", "web")));

    for service in services {
        let list_tasks = "manager1 service ps -f desired-state=running --format '{{.Node}} {{.CurrentState}}'";
        c.until(&format!("{list_tasks} {service}"), |out| {
            out.lines().filter(|line| line.starts_with("worker1 Running")).count() == 2
        });
        await_tasks(c, "worker1", service, &c.allocated_addresses(service));
        await_tasks(c, "manager1", service, &c.allocated_addresses(service));
    }
    c.until("manager1 node ls --format '{{.Hostname}} {{.Status}}'", |out| out.contains("worker2 Down"));
}

/// A Bash script that opens one connection to each of `web`'s two tasks, and keeps the requests unfinished until
/// `/tmp/finish` exists. It writes the responses to `/tmp/page`.
const HOLD_TWO_REQUESTS: &str = r#"trap "" PIPE
    for fd in 3 4; do eval "exec $fd<>/dev/tcp/web/80"; printf "GET / HTTP/1.0\r\n" >&$fd; done
    touch /tmp/open
    until [ -e /tmp/finish ]; do printf "X-More: 1\r\n" >&3; printf "X-More: 1\r\n" >&4; sleep 0.5; done
    for fd in 3 4; do printf "\r\n" >&$fd; cat <&$fd >>/tmp/page; done
    touch /tmp/done"#;

#[test]
fn blocked_gossip_only_breaks_connections_to_unknown_tasks_and_recovers() {
    needs!(Namespaces);
    let nodes = ["manager1", "worker1", "worker2"];
    for c in Cluster::each(1, 2) {
        deploy_shop(&c, &nodes, 2);
        let all = c.allocated_addresses("web");

        let clients = ["manager1", "worker1"].map(|node| (node, c.container_of(node, "client")));
        for (node, client) in &clients {
            await_tasks(&c, node, "web", &all);
            c.ok(&format!("{node} exec -d {client} bash -c '{HOLD_TWO_REQUESTS}'"));
            c.until(&format!("{node} exec {client} ls /tmp"), |out| out.contains("open"));
        }

        // Nodes gossip on port 7946.
        c.fault("block worker1 --port 7946");
        let known_tasks = |node: &str| c.addresses(node, &c.container_of(node, "client"), "tasks.web").len();
        poll("manager1 drops worker1's task", || known_tasks("manager1"), |count| *count == 1);
        poll("worker1 drops the remote task", || known_tasks("worker1"), |count| *count == 1);
        for (node, client) in &clients {
            finish_held_requests(&c, node, client);
        }

        c.fault("heal");
        assert_eq!(c.fault("ls"), "Nothing is broken.\n");
        for node in nodes {
            await_tasks(&c, node, "web", &all);
            await_published_port(&c, node, "127.0.0.1", 2);
        }
    }
}

fn finish_held_requests(c: &Cluster, node: &str, client: &str) {
    c.ok(&format!("{node} exec {client} touch /tmp/finish"));
    c.until(&format!("{node} exec {client} ls /tmp"), |out| out.contains("done"));

    // Of the two open connections, only one gets a response: the connection to the task that this node can
    // still resolve. The other connection must be closed, not left hanging.
    let pages = c.ok(&format!("{node} exec {client} cat /tmp/page"));
    assert_eq!(pages.matches("version: 1.0").count(), 1, "as {}: {node}: {pages}", c.user.name());
    await_even_spread(c, node, || client.to_owned(), "http://web/", 1);
}
