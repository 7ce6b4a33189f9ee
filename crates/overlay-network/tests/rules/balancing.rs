//! Tests of virtual IPs: which backend gets a connection, which source address it sees, and the effect of rule changes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use overlay_network::NetNamespace;
use overlay_network::rules::{OverlayRules, Protocol};

use super::namespaces::{SILENCE_TIMEOUT, TIMEOUT, ask, in_namespaces};
use super::overlay::*;

/// Counts the occurrences of each name.
fn count(names: impl IntoIterator<Item = String>) -> BTreeMap<String, usize> {
    names.into_iter().fold(BTreeMap::new(), |mut counts, name| {
        *counts.entry(name).or_default() += 1;
        counts
    })
}

#[test]
fn backends_take_turns_and_see_the_load_balancer() {
    in_namespaces(|| {
        let net = Overlay::new(4);
        net.balancer.overlay(&rules(vec![service(0, &[1, 2, 3])]));
        let client = &net.containers[0];
        let even: BTreeMap<String, usize> = ["1", "2", "3"].map(|name| (name.to_owned(), 20)).into();

        for v4 in FAMILIES {
            let tcp: Vec<_> = (0..60).map(|_| client.connect(target(v4, 0)).unwrap()).collect();
            assert!(tcp.iter().all(|connection| connection.seen == balancer(v4)));
            assert_eq!(count(tcp.into_iter().map(|connection| connection.server)), even);

            // Keep all sockets open, so that no two share a source port and become a single flow.
            let sockets: Vec<_> = (0..60).map(|_| client.udp(target(v4, 0))).collect();
            let udp: Vec<_> = sockets.iter().map(|socket| ask(socket, TIMEOUT).unwrap()).collect();
            assert!(udp.iter().all(|(_, seen)| *seen == balancer(v4)));
            assert_eq!(count(udp.into_iter().map(|(server, _)| server)), even);
        }
    });
}

#[test]
fn a_flow_stays_with_its_backend() {
    in_namespaces(|| {
        let net = Overlay::new(3);
        net.balancer.overlay(&rules(vec![service(0, &[1, 2])]));
        for v4 in FAMILIES {
            let socket = net.containers[0].udp(target(v4, 0));
            let servers: BTreeSet<String> = (0..20).map(|_| ask(&socket, TIMEOUT).unwrap().0).collect();
            assert_eq!(servers.len(), 1);
            let mut connection = net.containers[0].connect(target(v4, 0)).unwrap();
            assert!((0..20).all(|_| connection.echoes().unwrap()));
        }
    });
}

#[test]
fn a_backend_that_leaves_keeps_its_connections_and_gets_no_new_ones() {
    in_namespaces(|| {
        let net = Overlay::new(4);
        let client = &net.containers[0];
        for v4 in FAMILIES {
            net.balancer.overlay(&rules(vec![service(0, &[1, 2, 3])]));
            let mut connections: Vec<_> = (0..6).map(|_| client.connect(target(v4, 0)).unwrap()).collect();

            net.balancer.overlay(&rules(vec![service(0, &[1, 3])]));
            // Backends 1 and 3 share the new connections, while backend 2 keeps its third of the old ones.
            let fresh = count((0..20).map(|_| client.connect(target(v4, 0)).unwrap().server));
            assert_eq!(fresh, [("1".to_owned(), 10), ("3".to_owned(), 10)].into());
            assert_eq!(connections.iter().filter(|connection| connection.server == "2").count(), 2);
            assert!(connections.iter_mut().all(|connection| connection.echoes().unwrap()));

            // Connections also survive the removal of the last backend.
            net.balancer.overlay(&rules(vec![service(0, &[])]));
            assert!(connections.iter_mut().all(|connection| connection.echoes().unwrap()));
            assert_eq!(client.connect(target(v4, 0)).err().unwrap().kind(), ErrorKind::ConnectionRefused);
        }
    });
}

#[test]
fn without_backends_a_service_refuses_at_once() {
    in_namespaces(|| {
        let net = Overlay::new(1);
        net.balancer.overlay(&rules(vec![service(0, &[]), service(1, &[0])]));
        for v4 in FAMILIES {
            let tcp = net.containers[0].connect(target(v4, 0)).err().unwrap();
            let udp = net.containers[0].ask(target(v4, 0)).unwrap_err();
            assert_eq!((tcp.kind(), udp.kind()), (ErrorKind::ConnectionRefused, ErrorKind::ConnectionRefused));
        }
    });
}

#[test]
fn a_client_may_be_its_own_backend() {
    in_namespaces(|| {
        let net = Overlay::new(1);
        net.balancer.overlay(&rules(vec![service(0, &[0])]));
        for v4 in FAMILIES {
            let mut connection = net.containers[0].connect(target(v4, 0)).unwrap();
            assert_eq!((connection.server.as_str(), connection.seen), ("0", balancer(v4)));
            assert!(connection.echoes().unwrap());
            assert_eq!(net.containers[0].ask(target(v4, 0)).unwrap().0, "0");
        }
    });
}

#[test]
fn a_virtual_address_answers_pings_itself_and_other_addresses_are_direct() {
    in_namespaces(|| {
        let net = Overlay::new(2);
        net.balancer.overlay(&rules(vec![service(0, &[])]));
        let client = &net.containers[0];
        for v4 in FAMILIES {
            let direct = client.connect((address(v4, 1), PORT).into()).unwrap();
            assert_eq!(direct.seen, address(v4, 0));
            if test_skip::require_program("ping") {
                let to = virtual_ip(v4, 0).to_string();
                let ping = || Command::new("ping").args(["-c1", "-W2", &to]).stdout(Stdio::null()).status().unwrap();
                assert!(client.run(ping).success());
            }
        }
    });
}

#[test]
fn udp_flows_move_away_from_a_removed_backend() {
    in_namespaces(|| {
        let net = Overlay::new(3);
        let client = &net.containers[0];
        let backend_of = |socket: &std::net::UdpSocket| ask(socket, TIMEOUT).unwrap().0;
        for v4 in FAMILIES {
            // Services 0 and 1 both start with container 1 as their backend. Each gets one UDP flow.
            net.balancer.overlay(&rules(vec![service(0, &[1]), service(1, &[1])]));
            let to_service0 = client.udp(target(v4, 0));
            let to_service1 = client.udp(target(v4, 1));
            assert_eq!(backend_of(&to_service0), "1");
            assert_eq!(backend_of(&to_service1), "1");

            net.balancer.overlay(&rules(vec![service(0, &[2]), service(1, &[1, 2])]));
            assert_eq!(backend_of(&to_service0), "2", "the old backend was removed from this service");
            assert_eq!(backend_of(&to_service1), "1", "the old backend still belongs to the other service");

            net.balancer.overlay(&rules(vec![service(1, &[1, 2])]));
            assert!(ask(&to_service0, SILENCE_TIMEOUT).is_err(), "the service is gone");
        }
    });
}

#[test]
fn tcp_to_a_removed_container_is_reset_after_a_conntrack_flush() {
    in_namespaces(|| {
        let net = Overlay::new(3);
        for v4 in FAMILIES {
            net.balancer.overlay(&rules(vec![service(0, &[1])]));
            let mut connection = net.containers[0].connect(target(v4, 0)).unwrap();
            assert!(connection.echoes().unwrap());

            // Open and close a connection. Flushing must not count or delete its conntrack entry, because a new
            // connection may reuse the port.
            net.containers[0].connect(target(v4, 0)).unwrap().close().unwrap();
            net.balancer.overlay(&rules(vec![service(0, &[2])]));
            assert!(connection.echoes().unwrap());

            let gone = BTreeSet::from([address(v4, 1)]);
            let flush = |protocol| {
                net.balancer.with(async |namespace| namespace.flush_conntrack(protocol, &gone).await.unwrap())
            };
            assert_eq!(flush(Protocol::Udp), 0);
            assert_eq!(flush(Protocol::Tcp), 1, "only the open connection counts");
            assert_eq!(flush(Protocol::Tcp), 0, "its entry is already gone");
            assert_eq!(connection.echoes().unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
    });
}

#[test]
fn no_connection_fails_while_the_rules_are_replaced() {
    in_namespaces(|| {
        let net = Overlay::new(4);
        net.balancer.overlay(&rules(vec![service(0, &[1, 2, 3])]));

        // Backend 3 comes and goes. Its container stays, so a node would let it drain.
        let draining = BTreeSet::from(FAMILIES.map(|v4| address(v4, 3)));
        let apply = async |namespace: &NetNamespace, rules: OverlayRules| {
            assert!(namespace.apply_overlay_rules_draining(&rules, &draining).await.unwrap());
        };

        // One thread connects continuously, while this one replaces the rules.
        let done = AtomicBool::new(false);
        let made = std::thread::scope(|scope| {
            let connecting = scope.spawn(|| {
                let mut made = 0;
                while !done.load(Ordering::Relaxed) {
                    for v4 in FAMILIES {
                        net.containers[0].connect(target(v4, 0)).unwrap();
                        net.containers[0].ask(target(v4, 0)).unwrap();
                        made += 2;
                    }
                }
                made
            });

            for round in 0..200 {
                let backends: &[usize] = if round % 2 == 0 { &[1, 2] } else { &[1, 2, 3] };
                net.balancer.with(async |namespace| apply(&namespace, rules(vec![service(0, backends)])).await);
            }

            // A handle that is kept edits the table instead. Another service comes and goes meanwhile.
            net.balancer.with(async |namespace| {
                for round in 0..60 {
                    let backends: &[usize] = if round % 2 == 0 { &[1, 2] } else { &[1, 2, 3] };
                    let other: &[usize] = if round % 3 == 0 { &[] } else { &[1] };
                    apply(&namespace, rules(vec![service(0, backends), service(1, other)])).await;
                }
            });
            done.store(true, Ordering::Relaxed);
            connecting.join().unwrap()
        });

        println!("note: {made} connections during the changes");
        assert!(made >= 100, "only {made} connections were made meanwhile");
    });
}

#[test]
fn without_an_address_of_the_load_balancer_a_service_refuses() {
    in_namespaces(|| {
        let net = Overlay::new(2);
        let only_v4 = OverlayRules { load_balancer: vec![balancer(true)], ..rules(vec![service(0, &[1])]) };
        net.balancer.overlay(&only_v4);
        assert_eq!(net.containers[0].connect(target(true, 0)).unwrap().server, "1");
        let refused = net.containers[0].connect(target(false, 0)).err().unwrap();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    });
}
