//! Tests a single engine's networking with real traffic: user-defined bridges, DNS, multiple networks, published ports,
//! and recovery after a daemon restart.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

/// Returns a command line for `manager1`, with the placeholders `TOOLS`, `WEB` and `FETCH` expanded.
fn line(text: &str) -> String {
    let text = text.replace("FETCH", "curl -s -m 3").replace("TOOLS", "swarmlab/tools:1.0");
    format!("manager1 {}", text.replace("WEB", "swarmlab/web:1.0"))
}

/// Retries a request until the web server responds, because a container counts as running before its server starts
/// listening.
#[track_caller]
fn reach(c: &Cluster, text: &str) {
    c.until(&line(text), |out| out.contains("hostname"));
}

#[test]
fn containers_on_a_user_defined_network_reach_each_other() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let docker = |text: &str| c.ok(&line(text));
        let id = docker("network create --subnet 10.77.0.0/24 --label tier=front own");
        docker("network create other");
        assert!(docker("network ls --filter label=tier=front").contains("own"));

        docker("run -d --name web --network own --network-alias shop --ip 10.77.0.9 WEB");
        assert_eq!(docker("inspect -f '{{.NetworkSettings.Networks.own.IPAddress}}' web"), "10.77.0.9");
        for name in ["web", "shop", "web.own", "10.77.0.9"] {
            reach(&c, &format!("run --rm --network own TOOLS FETCH http://{name}/"));
        }
        assert!(docker("run --rm --network own TOOLS nslookup 10.77.0.9").contains("web.own"));
        assert!(docker("exec web cat /etc/hosts").contains("10.77.0.9"));
        assert!(docker("exec web cat /etc/resolv.conf").contains("nameserver 127.0.0.11"));

        // The container is unreachable from the default network, both by name and by address. The lookup may fail
        // immediately, or only after the host's DNS server times out.
        assert_ne!(c.docker(&line("run --rm TOOLS FETCH http://web/")).code, Some(0));
        assert_ne!(c.docker(&line("run --rm TOOLS FETCH http://10.77.0.9/")).code, Some(0));

        web_joins_and_leaves_a_second_network(&c);
        another_container_shares_the_network_namespace_of_web(&c);

        // Removing the container removes its endpoint.
        docker("rm -f web");
        assert_eq!(docker("network inspect -f '{{len .Containers}}' own"), "0");
        assert_eq!(docker("network rm own"), "own");
        c.refused(&line(&format!("network inspect {id}")), 1, "not found");
    }
}

fn web_joins_and_leaves_a_second_network(c: &Cluster) {
    let docker = |text: &str| c.ok(&line(text));
    let front_page = || docker("exec web FETCH http://localhost/");
    docker("network connect --alias late other web");
    let second_address = docker("inspect -f '{{.NetworkSettings.Networks.other.IPAddress}}' web");
    assert!(front_page().contains(&second_address));
    assert!(docker("exec web ls /sys/class/net").contains("eth1"));
    reach(c, "run --rm --network other TOOLS FETCH http://late/");
    c.refused(&line("network connect other web"), 1, "endpoint with name web already exists in network other");
    c.refused(
        &line("network rm other"),
        1,
        "error while removing network: network other has active endpoints (name:\"web\"",
    );

    docker("network disconnect other web");
    assert!(!front_page().contains(&second_address));
    assert!(!docker("exec web ls /sys/class/net").contains("eth1"));
    reach(c, "run --rm --network own TOOLS FETCH http://web/"); // The first network is still connected.
    assert_eq!(docker("network rm other"), "other");
}

fn another_container_shares_the_network_namespace_of_web(c: &Cluster) {
    let docker = |text: &str| c.ok(&line(text));
    reach(c, "run --rm --network container:web TOOLS FETCH http://127.0.0.1/");
    assert_eq!(docker("run --rm --network container:web TOOLS hostname"), docker("exec web hostname"));
    c.refused(
        &line("run --rm --network container:web -p 80:80 TOOLS true"),
        125,
        "port publishing and the container type",
    );
}

#[test]
fn published_ports_reach_only_their_containers() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let docker = |text: &str| c.ok(&line(text));
        docker("run -d --name web -p 8080:80 WEB");
        let ports = docker("port web");
        assert!(ports.starts_with("80/tcp -> 0.0.0.0:8080"), "{ports}");
        assert!(docker("ps --format {{.Ports}}").starts_with("0.0.0.0:8080->80/tcp"));
        let address = docker("inspect -f '{{.NetworkSettings.IPAddress}}' web");

        for host in ["127.0.0.1", "localhost", "manager1", "172.17.0.1", "[::1]"] {
            if host == "[::1]" && !ports.contains("[::]") {
                continue;
            }
            reach(&c, &format!("run --rm --network host TOOLS FETCH http://{host}:8080/"));
        }

        // Containers can reach the published port at the node's address. That includes the container that publishes the
        // port.
        reach(&c, "run --rm TOOLS FETCH http://172.17.0.1:8080/");
        reach(&c, "exec web curl -s -m 3 http://172.17.0.1:8080/");
        reach(&c, &format!("run --rm TOOLS FETCH http://{address}/"));

        // A second container can't take the port, so it's created but never starts.
        let taken = "Bind for 0.0.0.0:8080 failed: port is already allocated";
        c.refused(&line("run --name late -p 8080:80 WEB"), 125, taken);
        assert_eq!(docker("inspect -f {{.State.Status}} late"), "created");
        docker("rm late");

        the_engine_picks_unspecified_ports(&c, "any");

        // A port is released when its container stops, and allocated again when it starts.
        docker("stop -t 0 web");
        assert_eq!(docker("port web"), "");
        docker("run -d --rm --name next -p 8080:80 WEB");
        c.refused(&line("start web"), 1, taken);
        docker("rm -f next");
        docker("start web");
        reach(&c, "run --rm --network host TOOLS FETCH http://127.0.0.1:8080/");
        docker("rm -f web any");
    }
}

fn the_engine_picks_unspecified_ports(c: &Cluster, container: &str) {
    let docker = |text: &str| c.ok(&line(text));

    // Without a host port, the engine picks an ephemeral one (32768 or above). From a range, it picks the first.
    docker(&format!("run -d --name {container} -p 127.0.0.1::80 -p 9000-9010:81/udp WEB"));
    let ports = docker(&format!("port {container}"));
    assert!(ports.contains("80/tcp -> 127.0.0.1:") && ports.contains("81/udp -> 0.0.0.0:9000"), "{ports}");
    let port = docker(&format!("port {container} 80")).rsplit(':').next().unwrap().to_owned();
    assert!(port.parse::<u16>().unwrap() >= 32768, "{port}");
    reach(c, &format!("run --rm --network host TOOLS FETCH http://127.0.0.1:{port}/"));
}

#[test]
fn networks_names_and_ports_outlive_the_daemon() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let docker = |text: &str| c.ok(&line(text));
    docker("network create own");
    docker("run -d --name web --network own -p 8080:80 WEB");
    docker("run -d --name client --network own TOOLS sleep infinity");
    let shown = "inspect -f '{{.NetworkSettings.Networks.own.IPAddress}} {{.NetworkSettings.Ports}}' web";
    let before = docker(shown);

    c.restart_daemon("manager1");
    assert_eq!(c.until(&line(shown), |out| !out.is_empty()), before);
    reach(&c, "exec client curl -s -m 3 http://web/"); // DNS works again.
    reach(&c, "run --rm --network host TOOLS FETCH http://127.0.0.1:8080/");

    // The new daemon knows which ports and addresses are taken.
    c.refused(&line("run --rm -p 8080:80 WEB"), 125, "port is already allocated");
    docker("run -d --name third --network own TOOLS sleep infinity");
    let third = docker("inspect -f '{{.NetworkSettings.Networks.own.IPAddress}}' third");
    assert!(!before.starts_with(&third), "an address is not allocated twice");
    docker("rm -f web client third");
    docker("network rm own");

    // Networks and restart policies survive a power cut.
    docker("network create --subnet 10.77.0.0/24 kept");
    docker("run -d --name always --restart always --network kept --ip 10.77.0.7 WEB");
    c.power("manager1", "kill");
    c.power("manager1", "start");
    c.until(&line("inspect -f {{.State.Running}} always"), |out| out == "true");
    reach(&c, "run --rm --network kept TOOLS FETCH http://10.77.0.7/");
}

#[test]
fn containers_attach_to_overlays_and_tasks_publish_host_mode_ports() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    containers_attach_to_an_overlay(&c);
    tasks_publish_host_mode_ports(&c);
}

fn containers_attach_to_an_overlay(c: &Cluster) {
    let docker = |text: &str| c.ok(&line(text));
    docker("network create -d overlay --attachable --subnet 10.88.0.0/24 att");
    docker("network create own");
    docker("run -d --name both --network own WEB");
    docker("network connect --alias late att both");
    let seen = docker(
        "inspect -f '{{range $name, $one := .NetworkSettings.Networks}}{{$name}}={{$one.IPAddress}} {{end}}' both",
    );
    assert!(seen.starts_with("att=10.88.0.") && seen.contains(" own=172."), "{seen}");
    assert!(docker("network inspect -f '{{range .Containers}}{{.Name}} {{end}}' att").contains("both"));

    let on_worker = |text: &str| c.docker(&format!("worker1 {}", text.replace("TOOLS", "swarmlab/tools:1.0")));
    assert_eq!(on_worker("run -d --name far --network att TOOLS sleep infinity").code, Some(0));
    for name in ["both", "late"] {
        let page = c.until(&format!("worker1 exec far curl -s -m 3 http://{name}/"), |out| !out.is_empty());
        assert!(page.contains("hostname"), "{page}");
    }

    // The kernel lists each route's destination and gateway in hexadecimal.
    let routes = on_worker("exec far cat /proc/net/route").out;
    let default_route = format!("\t00000000\t{:08X}\t", u32::from_ne_bytes([172, 18, 0, 1]));
    assert!(routes.contains(&default_route), "the default route uses docker_gwbridge: {routes}");

    // The overlay can be removed only after both containers have left it.
    c.refused(&line("network rm att"), 1, "");
    docker("network disconnect att both");
    assert!(!docker("exec both ls /sys/class/net").contains("eth1"));
    reach(c, "run --rm --network own TOOLS FETCH http://both/"); // The local network is still connected.
    assert_eq!(on_worker("rm -f far").code, Some(0));
    c.until(&line("network rm att"), |out| out == "att");
}

fn tasks_publish_host_mode_ports(c: &Cluster) {
    let docker = |text: &str| c.ok(&line(text));
    docker("service create -d --name web --mode global --publish mode=host,published=8090,target=80 WEB");
    c.until(&line("service ls --format {{.Replicas}}"), |out| out == "2/2");
    for node in ["manager1", "worker1"] {
        let page = format!("{node} run --rm --network host swarmlab/tools:1.0 curl -s -m 3 http://127.0.0.1:8090/");
        c.until(&page, |out| out.contains("hostname"));
        c.refused(
            &format!("{node} run --rm -p 8090:80 swarmlab/web:1.0"),
            125,
            "Bind for 0.0.0.0:8090 failed: port is already allocated",
        );
    }
    assert!(docker("service ps --format {{.Ports}} web").contains("*:8090->80/tcp"));
}

#[test]
fn prune_keeps_docker_gwbridge_while_in_a_swarm() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let docker = |text: &str| c.ok(&line(text));
    let page = line("run --rm --network host TOOLS curl -s -m 3 http://127.0.0.1:8080/");
    for _ in 0..2 {
        docker("service create --name web --publish 8080:80 WEB");
        c.until(&page, |out| out.contains("hostname"));
        docker("service rm web");
        assert!(!docker("system prune -f").contains("docker_gwbridge"));
        c.refused(&line("network rm docker_gwbridge"), 1, "has active endpoints");
    }
    docker("swarm leave --force");
    assert!(docker("network prune -f").contains("docker_gwbridge"), "outside of a swarm nothing needs it");
}
