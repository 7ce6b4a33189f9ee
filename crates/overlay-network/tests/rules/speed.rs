//! Benchmarks. Run them with `cargo test -p overlay-network --test main rules:: -- --ignored --nocapture --test-threads=1
//! speed`.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use nix::sched::{CpuSet, sched_setaffinity};
use nix::sys::resource::{UsageWho, getrusage};
use nix::unistd::Pid;
use overlay_network::NetNamespace;
use overlay_network::rules::*;

use super::namespaces::{Net, in_namespaces};
use super::node::{Node, node_address};
use super::overlay::{self, Overlay};
use super::publishing::ingress;

/// Returns this process's user and system CPU time in seconds. On a shared machine, CPU time is a more reliable measure
/// than wall-clock time.
fn cpu_seconds() -> f64 {
    let usage = getrusage(UsageWho::RUSAGE_SELF).unwrap();
    let seconds = |time: nix::sys::time::TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
    seconds(usage.user_time()) + seconds(usage.system_time())
}

/// Returns the median.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// A rate, per second of wall-clock time and per second of CPU time.
#[derive(Clone, Copy)]
struct Rate {
    by_clock: f64,
    by_cpu: f64,
}

impl Rate {
    fn of(f: impl FnOnce() -> f64) -> Self {
        let clock = Instant::now();
        let cpu = cpu_seconds();
        let done = f();
        Self { by_clock: done / clock.elapsed().as_secs_f64(), by_cpu: done / (cpu_seconds() - cpu) }
    }

    fn median(rates: &[Self]) -> Self {
        Self {
            by_clock: median(rates.iter().map(|rate| rate.by_clock).collect()),
            by_cpu: median(rates.iter().map(|rate| rate.by_cpu).collect()),
        }
    }
}

/// Alternates between two benchmarks, so that background load affects both equally, and prints the medians.
fn compare(what: &str, rounds: usize, mut one: impl FnMut() -> Rate, mut other: impl FnMut() -> Rate) {
    let (first, second): (Vec<Rate>, Vec<Rate>) = (0..rounds).map(|_| (one(), other())).unzip();
    let first = Rate::median(&first);
    let second = Rate::median(&second);

    println!(
        "note: {what}: {:.1} and {:.1} per second (ratio {:.2}); {:.1} and {:.1} per CPU second (ratio {:.2})",
        first.by_clock,
        second.by_clock,
        second.by_clock / first.by_clock,
        first.by_cpu,
        second.by_cpu,
        second.by_cpu / first.by_cpu
    );
}

/// Returns rules for `services` services with `backends + extra` backends each.
fn many(services: u16, backends: u16, extra: u16) -> OverlayRules {
    let mut rules = OverlayRules { load_balancer: vec!["10.0.255.254".parse().unwrap()], ..OverlayRules::default() };
    for number in 0..services {
        let first = 0x0a01_0000 + u32::from(number) * u32::from(backends);
        rules.services.push(VirtualService {
            name: format!("service-{number}"),
            virtual_ips: vec![IpAddr::from([10, 0, (number / 200) as u8, (number % 200) as u8 + 2])],
            backends: (first..first + u32::from(backends + extra)).map(|ip| IpAddr::from(ip.to_be_bytes())).collect(),
            ports: Vec::new(),
        });
    }
    rules
}

/// Applies rules, and returns the milliseconds of wall-clock and of CPU time that it took.
async fn time_rules(namespace: &NetNamespace, rules: &OverlayRules, changed: bool) -> (f64, f64) {
    let clock = Instant::now();
    let cpu = cpu_seconds();
    assert_eq!(namespace.apply_overlay_rules(rules).await.unwrap(), changed);
    (clock.elapsed().as_secs_f64() * 1000.0, (cpu_seconds() - cpu) * 1000.0)
}

#[test]
#[ignore = "a measurement"]
fn replacing_the_rules_of_many_services() {
    in_namespaces(|| {
        let net = Net::new();
        for (services, backends) in [(1, 2), (10, 10), (100, 10), (200, 20), (1000, 2)] {
            let without_extra = || many(services, backends, 0);
            let with_extra = || many(services, backends, 1);
            let (changed_times, unchanged_time) = net.with(async |namespace| {
                // Add and remove one extra backend per service, so that each round changes the rules.
                time_rules(&namespace, &with_extra(), true).await;
                let mut changed_times = Vec::new();
                for round in 0..9 {
                    let rules = if round % 2 == 0 { without_extra() } else { with_extra() };
                    changed_times.push(time_rules(&namespace, &rules, true).await);
                }

                // Applying the last round's rules again changes nothing.
                let unchanged_time = time_rules(&namespace, &without_extra(), false).await;
                (changed_times, unchanged_time)
            });

            let (clock, cpu) = changed_times.into_iter().unzip();
            let (unchanged_clock, unchanged_cpu) = unchanged_time;
            println!(
                "note: {services} services, {backends} backends each: {:.1} ms, {:.1} ms of CPU time; unchanged: {:.1} and {:.1} ms",
                median(clock),
                median(cpu),
                unchanged_clock,
                unchanged_cpu
            );
            net.overlay(&OverlayRules::default());
        }
    });
}

#[test]
#[ignore = "a measurement"]
fn changing_one_backend() {
    const ROUNDS: u32 = 100;
    in_namespaces(|| {
        for services in [5, 100] {
            let net = Overlay::new(1);
            let fewer = many(services, 3, 0);
            let mut more = fewer.clone();
            more.services[0].backends.push(IpAddr::from([10, 2, 0, 1]));

            // A closed connection leaves a conntrack entry behind.
            net.balancer.overlay(&overlay::rules(vec![overlay::service(0, &[0])]));
            net.containers[0].connect(overlay::target(true, 0)).unwrap().close().unwrap();

            let mut cpu = Vec::new();
            net.balancer.with(async |namespace| {
                for round in 0..ROUNDS {
                    cpu.push(time_rules(&namespace, if round % 2 == 0 { &more } else { &fewer }, true).await.1);
                }
            });
            println!("note: {services} services: {:.2} ms of CPU time", median(cpu));
        }
    });
}

/// Pins the calling thread to one CPU. The client and the server each get their own CPU, as they would on an idle
/// machine.
fn pin_to_cpu(number: usize) {
    let mut set = CpuSet::new();
    set.set(number).unwrap();
    // Ignore the error that occurs if only one CPU is available, because the benchmark still works in that case.
    let _ = sched_setaffinity(Pid::from_raw(0), &set);
}

/// Starts a server that answers each 100-byte request with 4 KiB, like a small web server.
fn greet(net: &Net, port: u16) {
    let listener = net.run(|| TcpListener::bind(("0.0.0.0", port)).unwrap());
    std::thread::spawn(move || {
        pin_to_cpu(1);
        for mut stream in listener.incoming().flatten() {
            if stream.read_exact(&mut [0; 100]).is_ok() {
                let _ = stream.write_all(&[0; 4096]);
            }
        }
    });
}

/// Measures connections per second.
fn connections(net: &Net, to: SocketAddr) -> Rate {
    const CONNECTIONS: u32 = 400;
    let connect = || {
        for _ in 0..CONNECTIONS {
            let mut stream = TcpStream::connect(to).unwrap();
            stream.write_all(&[0; 100]).unwrap();
            let mut answer = Vec::new();
            assert_eq!(stream.read_to_end(&mut answer).unwrap(), 4096);
        }
        f64::from(CONNECTIONS)
    };
    net.run(|| {
        pin_to_cpu(0);
        Rate::of(connect)
    })
}

#[test]
#[ignore = "a measurement"]
fn connections_through_a_virtual_address() {
    in_namespaces(|| {
        let net = Overlay::new(2);
        greet(&net.containers[1], 90);
        let direct = SocketAddr::new(overlay::address(true, 1), 90);
        net.balancer.overlay(&overlay::rules(vec![overlay::service(0, &[1])]));
        let through = SocketAddr::new(overlay::virtual_ip(true, 0), 90);
        let client = &net.containers[0];
        compare("connections", 15, || connections(client, direct), || connections(client, through));
    });
}

/// Starts a server that discards everything that it receives.
fn sink(net: &Net, port: u16) {
    let listener = net.run(|| TcpListener::bind(("0.0.0.0", port)).unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                let mut buffer = vec![0; 1 << 20];
                while stream.read(&mut buffer).is_ok_and(|read| read > 0) {}
            });
        }
    });
}

/// Measures throughput in gigabits per second.
fn throughput(net: &Net, to: SocketAddr) -> Rate {
    let mut stream = net.run(|| TcpStream::connect(to).unwrap());
    let chunk = vec![0; 1 << 18];
    Rate::of(|| {
        let begun = Instant::now();
        let mut sent = 0;
        while begun.elapsed() < Duration::from_millis(400) {
            stream.write_all(&chunk).unwrap();
            sent += chunk.len();
        }
        sent as f64 * 8.0 / 1e9
    })
}

#[test]
#[ignore = "a measurement"]
fn throughput_through_a_virtual_address() {
    in_namespaces(|| {
        let net = Overlay::new(2);
        sink(&net.containers[1], 90);
        let direct = SocketAddr::new(overlay::address(true, 1), 90);
        net.balancer.overlay(&overlay::rules(vec![overlay::service(0, &[1])]));
        let through = SocketAddr::new(overlay::virtual_ip(true, 0), 90);
        let client = &net.containers[0];
        compare("Gbit", 9, || throughput(client, direct), || throughput(client, through));
    });
}

#[test]
#[ignore = "a measurement"]
fn through_the_ingress_network() {
    in_namespaces(|| {
        let node = Node::new();
        let (net, rules) = ingress(&node, 1);
        let task = &net.containers[0];
        // Port 90 measures throughput, and port 91 measures the connection rate.
        sink(task, 90);
        greet(task, 91);

        // Like a real container, the test container has a second interface on `docker_gwbridge`, through which the node
        // can reach it directly.
        node.net.veth("veth-task", task, "eth1");
        node.net.ip("link set veth-task master docker_gwbridge");
        task.ip("address add 172.18.0.3/16 dev eth1\nroute add 192.0.2.0/24 via 172.18.0.1");

        // The routing mesh gets ports 809x, and the host ports are 909x.
        publish_both_ways(&node, &net, rules);

        let at = |port| SocketAddr::new(node_address(true), port);
        let out = &node.outside;
        compare(
            "Gbit through a host port and through the routing mesh",
            9,
            || throughput(out, at(9090)),
            || throughput(out, at(8090)),
        );
        let by_port = || connections(out, at(9091));
        let by_mesh = || connections(out, at(8091));
        compare("connections through a host port and through the routing mesh", 15, by_port, by_mesh);

        // As a baseline, route straight to the container without any rules.
        node.net.node(&NodeRules::default());
        let direct = |port| SocketAddr::from(([172, 18, 0, 3], port));
        let gigabits = median((0..9).map(|_| throughput(out, direct(90)).by_cpu).collect());
        let rate = median((0..9).map(|_| connections(out, direct(91)).by_cpu).collect());
        println!("note: without any rules, per CPU second: {gigabits:.1} Gbit, {rate:.1} connections");
    });
}

/// Publishes the first container's ports 90 and 91 through the routing mesh (809x) and as host ports (909x).
fn publish_both_ways(node: &Node, net: &Overlay, mut rules: NodeRules) {
    rules.ingress.as_mut().unwrap().ports.insert((Protocol::Tcp, 8090));
    rules.ingress.as_mut().unwrap().ports.insert((Protocol::Tcp, 8091));

    let port = |host_port, target| PublishedPort {
        protocol: Protocol::Tcp,
        host_ip: None,
        host_port,
        to: ([172, 18, 0, 3], target).into(),
        bridge: "docker_gwbridge".into(),
    };
    rules.published = vec![port(9090, 90), port(9091, 91)];
    node.net.node(&rules);

    let service = |name: &str, published, target| VirtualService {
        name: name.into(),
        virtual_ips: Vec::new(),
        backends: vec![overlay::address(true, 0)],
        ports: vec![ServicePort { protocol: Protocol::Tcp, published, target }],
    };
    let mut services = overlay::rules(vec![service("sink", 8090, 90), service("greet", 8091, 91)]);
    services.ingress_interface = Some("eth1".into());
    net.balancer.overlay(&services);
}
