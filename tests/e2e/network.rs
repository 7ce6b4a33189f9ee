//! Tests swarm networking with real traffic: DNS, virtual IPs, the routing mesh and node failures.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::support::Cluster;

/// Sends a request from a container, and returns the hostname of the task that responded.
fn answering(c: &Cluster, node: &str, container: &str, url: &str) -> Option<String> {
    let page = c.fetch(node, container, url)?;
    Some(page.lines().find_map(|line| line.strip_prefix("hostname:")).unwrap_or(&page).trim().to_owned())
}

/// Sends `count` requests from a container, and returns how many each task served.
///
/// It first waits until all `tasks` respond, because a task counts as running before its server starts listening, and
/// each node learns about the task at a different time.
fn shares(c: &Cluster, node: &str, container: &str, url: &str, tasks: usize, count: usize) -> BTreeMap<String, usize> {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let seen: Vec<Option<String>> = (0..tasks).map(|_| answering(c, node, container, url)).collect();
        if seen.iter().flatten().collect::<BTreeSet<_>>().len() == tasks {
            break;
        }
        assert!(Instant::now() < deadline, "{url} from {node}: not {tasks} tasks: {seen:?}");
    }

    let mut shares = BTreeMap::new();
    for _ in 0..count {
        let host = answering(c, node, container, url).unwrap_or_else(|| panic!("{url} does not answer"));
        *shares.entry(host).or_default() += 1;
    }
    shares
}

#[test]
fn tasks_on_different_nodes_find_and_reach_each_other_by_name() {
    needs!(Namespaces);
    for c in Cluster::each(1, 2) {
        c.ok("manager1 network create -d overlay --subnet 10.5.0.0/24 shop");
        c.ok("manager1 service create -d --name web --network name=shop,alias=store --replicas 4 swarmlab/web:1.0");
        c.ok("manager1 service create -d --name client --network shop --mode global swarmlab/tools:1.0 sleep infinity");
        c.running("web", "4/4");
        c.running("client", "3/3");

        every_client_reaches_all_four_tasks(&c);
        scale_down_to_one_task(&c);
        other_networks_are_isolated(&c);

        c.refused("manager1 network rm shop", 1, "is in use by service");
        c.ok("manager1 service rm web client lonely");
        c.until("manager1 network rm shop other", |out| out == "shop\nother");
    }
}

fn every_client_reaches_all_four_tasks(c: &Cluster) {
    for node in ["manager1", "worker1", "worker2"] {
        let client = c.container_of(node, "client");
        let shares = shares(c, node, &client, "http://web/", 4, 8);
        assert_eq!(shares.values().copied().collect::<Vec<_>>(), [2, 2, 2, 2], "an even spread from {node}");
        assert!(c.fetch(node, &client, "http://store/").is_some(), "by its alias");

        // `tasks.web` resolves to each task, and `web` to the service's one virtual IP.
        let tasks = c.ok(&format!("{node} exec {client} nslookup tasks.web"));
        assert_eq!(tasks.matches("10.5.0.").count(), 4, "{tasks}");
        let vip = c.ok(&format!("{node} exec {client} nslookup web"));
        assert_eq!(vip.matches("10.5.0.").count(), 1, "{vip}");
    }
}

/// Scaling down removes the stopped tasks from DNS and the load balancer.
fn scale_down_to_one_task(c: &Cluster) {
    c.ok("manager1 service scale -d web=1");
    let client = c.container_of("worker1", "client");
    c.until(&format!("worker1 exec {client} nslookup tasks.web"), |out| out.matches("10.5.0.").count() == 1);
    assert_eq!(shares(c, "worker1", &client, "http://web/", 1, 3).len(), 1);
}

/// Names and addresses on other networks are neither resolvable nor reachable.
fn other_networks_are_isolated(c: &Cluster) {
    c.ok("manager1 network create -d overlay other");
    c.ok("manager1 service create -d --name lonely --network other --constraint node.hostname==worker1 swarmlab/tools:1.0 sleep infinity");
    c.running("lonely", "1/1");
    let lonely = c.container_of("worker1", "lonely");
    assert_ne!(c.docker(&format!("worker1 exec {lonely} nslookup web")).code, Some(0), "as {}", c.user.name());
    assert!(c.fetch("worker1", &lonely, "http://10.5.0.2/").is_none());
}

#[test]
fn every_node_of_a_network_shows_its_services_tasks_and_nodes() {
    needs!(Namespaces);
    for c in Cluster::each(1, 1) {
        c.ok("manager1 network create -d overlay --subnet 10.5.0.0/24 shop");
        c.ok("manager1 network create -d overlay idle");
        assert_eq!(
            c.ok("manager1 network inspect -f '{{json .Containers}}' shop"),
            "null",
            "a node without tasks isn't attached"
        );
        c.refused("worker1 network inspect shop", 1, "network shop not found");

        predefined_names_are_refused(&c);

        c.ok("manager1 service create -d --name web --network shop --replicas 2 --placement-pref spread=node.id --publish 8080:80 swarmlab/web:1.0");
        c.running("web", "2/2");
        every_node_shows_the_whole_service(&c);

        let swarm_networks = |node: &str| c.ok(&format!("{node} network ls -f scope=swarm --format '{{{{.Name}}}}'"));
        assert_eq!(swarm_networks("manager1"), "idle\ningress\nshop");
        assert_eq!(
            swarm_networks("worker1"),
            "ingress\nshop",
            "a worker lists only the networks that it's attached to"
        );

        c.refused("worker1 network rm shop", 1, "This node is not a swarm manager");
        c.refused("manager1 network rm shop", 1, "is in use by service");

        // Both nodes detach from the network once its last task is gone.
        c.ok("manager1 service rm web");
        c.until("worker1 network ls -f scope=swarm --format '{{.Name}}'", |out| out == "ingress");
        c.until("manager1 network inspect -f '{{json .Containers}}' shop", |out| out == "null");
    }
}

/// A manager has swarm-scoped `host` and `bridge` networks in addition to its local ones.
fn predefined_names_are_refused(c: &Cluster) {
    c.refused("manager1 network create host", 1, "network with name host already exists");
    c.refused("manager1 network create -d overlay bridge", 1, "network with name bridge already exists");
    c.refused("manager1 network create none", 1, "operation is not permitted on predefined none network");
    c.refused("worker1 network create host", 1, "operation is not permitted on predefined host network");
}

fn every_node_shows_the_whole_service(c: &Cluster) {
    // `web` has one virtual IP on `ingress` and one on `shop`.
    let vips = c.ok("manager1 service inspect -f '{{range .Endpoint.VirtualIPs}}{{.Addr}} {{end}}' web");
    let vip = vips.split(' ').find_map(|vip| vip.strip_suffix("/24").filter(|ip| ip.starts_with("10.5."))).unwrap();
    let task_names = c.ok("manager1 service ps --no-trunc --format '{{.Name}}.{{.ID}}' web");

    let vip_and_tasks =
        r#"{{with index .Services "web"}}{{.VIP}}{{range .Tasks}} {{.Name}}={{.EndpointIP}}{{end}}{{end}}"#;
    let ports = r#"{{with index .Services "web"}}{{.Ports}}{{end}}"#;
    for node in ["manager1", "worker1"] {
        let inspect = format!("{node} network inspect");
        let shown = c.until(&format!("{inspect} -v -f '{vip_and_tasks}' shop"), |out| {
            out.starts_with(&format!("{vip} ")) && task_names.lines().all(|name| out.contains(name))
        });
        assert_eq!(shown.matches("=10.5.0.").count(), 2, "{shown}");
        c.until(&format!("{inspect} -f '{{{{len .Peers}}}}' shop"), |out| out == "2");

        plain_inspect_shows_only_local_endpoints(c, node);
        assert_eq!(c.ok(&format!("{inspect} -v -f '{ports}' ingress")), "[Target: 80, Publish: 8080]");
    }
}

/// A node has two endpoints on `shop`: its own task, and its load balancer `shop-endpoint`.
fn plain_inspect_shows_only_local_endpoints(c: &Cluster, node: &str) {
    let inspect = format!("{node} network inspect");
    let container = c.container_of(node, "web");

    let rows = "{{range .Containers}}{{.Name}} {{.MacAddress}} {{.IPv4Address}},{{end}}";
    let endpoints = c.ok(&format!("{inspect} -f '{rows}' shop"));
    assert!(endpoints.contains("shop-endpoint 02:42:0a:05:00:"), "as {}: {endpoints}", c.user.name());
    assert_eq!(endpoints.matches("/24,").count(), 2, "{endpoints}");

    assert!(c.ok(&format!("{inspect} shop")).contains(&format!("\"{container}")), "the container by its id");
    assert!(!c.ok(&format!("{inspect} shop")).contains("Services"), "only with --verbose");
}

#[test]
fn a_published_port_answers_on_every_node_and_spreads_evenly() {
    needs!(Namespaces);
    for c in Cluster::each(1, 2) {
        c.ok("manager1 service create -d --name web --publish 8080:80 --replicas 2 --constraint node.role==worker swarmlab/web:1.0");
        c.running("web", "2/2");

        for node in ["manager1", "worker1", "worker2"] {
            c.ok(&format!("{node} run -d --name probe --network host swarmlab/tools:1.0 sleep infinity"));
            let mut addresses = vec!["127.0.0.1", "manager1", "worker1", "worker2"];
            if std::path::Path::new("/proc/sys/net/ipv6").exists() {
                addresses.extend(["[::1]", "localhost"]);
            }
            for address in addresses {
                let tasks = 2;
                let requests = 6;
                let shares = shares(&c, node, "probe", &format!("http://{address}:8080/"), tasks, requests);
                assert_eq!(shares.values().copied().collect::<Vec<_>>(), [3, 3], "{node} at {address}: {shares:?}");
            }
        }

        c.until("manager1 service ls --format '{{.Ports}}'", |out| out == "*:8080->80/tcp");
        c.refused(
            "manager1 service create -d --name other --publish 8080:80 swarmlab/web:1.0",
            1,
            "port '8080' is already in use by service 'web'",
        );
        c.ok("manager1 service rm web");
    }
}

#[test]
fn services_keep_running_without_a_manager() {
    needs!(Namespaces);
    let c = Cluster::one(1, 2);
    c.ok("manager1 network create -d overlay shop");
    c.ok("manager1 service create -d --name web --network shop --replicas 2 --constraint node.role==worker swarmlab/web:1.0");
    c.ok("manager1 service create -d --name client --network shop --mode global --constraint node.role==worker swarmlab/tools:1.0 sleep infinity");
    c.running("web", "2/2");
    c.running("client", "2/2");
    let client = c.container_of("worker1", "client");
    assert_eq!(shares(&c, "worker1", &client, "http://web/", 2, 4).len(), 2);

    c.power("manager1", "kill");
    let deadline = Instant::now() + Duration::from_secs(12);
    while Instant::now() < deadline {
        let seen: BTreeSet<_> = (0..2).map(|_| answering(&c, "worker1", &client, "http://web/")).collect();
        assert!(seen.len() == 2 && !seen.contains(&None), "names and tasks are still there: {seen:?}");
    }
}

#[test]
fn failed_second_attachment_leaves_no_dns_record_on_the_first_network() {
    needs!(Namespaces, Program("ip"));
    let c = Cluster::one(1, 0);
    c.user.sh("manager1", "ip link add taken type vxlan id 5000 dstport 4789");
    c.ok("manager1 network create -d overlay --attachable first");
    c.ok(
        "manager1 network create -d overlay --attachable -o com.docker.network.driver.overlay.vxlanid_list=5000 second",
    );
    c.ok("manager1 run -d --name asks --network first swarmlab/tools:1.0 sleep 1000");
    c.ok("manager1 create --name ghost --network first swarmlab/tools:1.0 sleep 1000");
    c.ok("manager1 network connect second ghost");
    c.refused("manager1 start ghost", 1, "failed to set up container networking: network second");
    c.until("manager1 exec asks sh -c 'nslookup asks && ! nslookup ghost'", |_| true);
}

#[test]
fn a_node_refuses_the_second_of_an_overlay_and_a_bridge_that_overlap() {
    needs!(Namespaces);
    const OVERLAP: &str = "Pool overlaps with other one on this address space";
    let c = Cluster::one(1, 0);

    // The managers don't know the nodes' bridges, so they accept a part of `docker0`'s subnet.
    c.ok("manager1 network create -d overlay --attachable --subnet 172.17.5.0/24 clash");
    c.ok("manager1 service create -d --name web --network clash swarmlab/web:1.0");
    let tasks = "manager1 service ps web --no-trunc --format '{{.CurrentState}} {{.Error}}'";
    c.until(tasks, |out| out.lines().any(|task| task.starts_with("Rejected") && task.contains(OVERLAP)));
    c.ok("manager1 service rm web");
    c.refused("manager1 run --rm --network clash swarmlab/tools:1.0 true", 125, OVERLAP);
    c.ok("manager1 run -d --name client swarmlab/tools:1.0 sleep 1000");
    c.refused("manager1 network connect clash client", 1, OVERLAP);

    // This overlay takes a part of the subnet that the next bridge would get.
    c.ok("manager1 network create -d overlay --attachable --subnet 172.19.0.0/24 first");
    c.ok("manager1 network connect first client");
    c.refused("manager1 network create --subnet 172.19.0.0/16 second", 1, OVERLAP);
    c.ok("manager1 network create second");
    assert_eq!(c.ok("manager1 network inspect second -f '{{(index .IPAM.Config 0).Subnet}}'"), "172.20.0.0/16");

    // The refused containers gave their addresses back.
    c.until("manager1 network rm clash", |out| out == "clash");
}
