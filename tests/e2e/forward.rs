//! Tests forwarding published ports to the learner's machine. Most tests use the `bare` engine and fake the nodes'
//! Docker API, through which the forwarder discovers the ports.
#![allow(clippy::unwrap_used)]

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::chown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::support::{Cluster, User, eventually, processes, users};

/// A fake Docker API for one node.
#[derive(Clone, Default)]
struct FakeApi(Arc<Mutex<FakeState>>);

#[derive(Default)]
struct FakeState {
    services: Value,
    containers: Value,
    subscribers: Vec<UnixStream>,
}

impl FakeApi {
    /// Replaces the services and containers, and sends an event to all subscribers.
    fn set(&self, services: Value, containers: Value) {
        let mut api = self.0.lock().unwrap();
        api.services = services;
        api.containers = containers;
        for listener in &mut api.subscribers {
            let _ = listener.write_all(b"3\r\n{}\n\r\n");
        }
    }

    fn answer(&self, mut client: UnixStream) {
        let mut bytes = [0; 4096];
        let length = client.read(&mut bytes).unwrap_or(0);
        let request = String::from_utf8_lossy(&bytes[..length]).into_owned();
        let path = request.split(' ').nth(1).unwrap_or_default();

        let mut api = self.0.lock().unwrap();
        let node = |addr| json!({"Spec": {"Role": "manager"}, "Status": {"State": "ready", "Addr": addr}});
        let body = match path.split('?').next().unwrap_or_default() {
            "/events" => {
                let _ = client.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");
                api.subscribers.push(client);
                return;
            }
            "/services" => api.services.clone(),
            "/containers/json" => api.containers.clone(),
            "/nodes" => json!([node("10.77.0.11"), node("10.77.0.12")]),
            _ => json!({"ID": "swarm"}),
        };

        let body = body.to_string();
        let _ = write!(client, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    }
}

/// Serves a fake Docker API for a node of the cluster `c`.
fn fake_api(user: &User, node: &str) -> FakeApi {
    let socket = user.state().join("c/nodes").join(node).join("docker.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    chown(&socket, user.uid(), user.uid()).unwrap();
    let api = FakeApi::default();
    api.set(json!([]), json!([]));
    let server = api.clone();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            match client {
                Ok(client) => server.answer(client),
                Err(_) => return,
            }
        }
    });
    api
}

fn published(name: &str, protocol: &str, port: u16) -> Value {
    let ports = json!([{"Protocol": protocol, "TargetPort": 80, "PublishedPort": port, "PublishMode": "ingress"}]);
    json!({"Spec": {"Name": name, "EndpointSpec": {"Ports": ports}}, "Endpoint": {"Ports": ports}})
}

/// Returns a local port that is currently free.
fn free_port() -> u16 {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap().port()
}

/// Sends `GET /`, and returns the response or the reason for the failure.
fn get(at: impl Into<SocketAddr>) -> Result<String, String> {
    let mut stream = TcpStream::connect_timeout(&at.into(), Duration::from_secs(5)).map_err(|e| e.to_string())?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").map_err(|e| e.to_string())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).map_err(|e| e.to_string())?;
    if answer.starts_with("HTTP/1.1 200") { Ok(answer) } else { Err(answer) }
}

/// Starts the lab's web server on a node. Its responses contain the hostname.
fn web(user: &User, node: &str, port: u16) {
    user.sh(node, &format!("swarmlab lab-image web --port {port} >/dev/null 2>&1 &"));
}

fn ports(user: &User) -> Vec<Value> {
    let output: Value = serde_json::from_str(&user.ok(&["cluster", "ports", "c", "--format", "json"])).unwrap();
    output["ports"].as_array().unwrap().clone()
}

fn up(user: &User, more: &[&str]) {
    let mut args = vec!["cluster", "up", "c", "--plain", "2", "--engine", "bare"];
    args.extend(more);
    user.ok(&args);
}

#[test]
fn a_published_port_is_reachable_on_the_machine_as_long_as_it_is_published() {
    needs!(Namespaces);
    for user in users() {
        up(&user, &[]);
        let api = fake_api(&user, "node1");
        let port = free_port();
        web(&user, "node1", port);
        api.set(json!([published("web", "tcp", port)]), json!([]));

        eventually("the port is reachable", || get((Ipv4Addr::LOCALHOST, port)).map(drop));
        let answer = get((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert!(answer.contains("hostname: node1") && answer.contains("client: 10.77.0.1"), "{answer}");

        // IPv6 works too, if this machine has it.
        if UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
            get((Ipv6Addr::LOCALHOST, port)).unwrap();
        }

        let output = user.ok(&["cluster", "ports", "c"]);
        assert_eq!(output, format!("web  http://localhost:{port}  (published port {port})\n"));
        assert_eq!(ports(&user)[0]["url"], format!("http://localhost:{port}"));

        // When node1 stops responding, the forwarder uses another node of the routing mesh.
        web(&user, "node2", port);
        user.ok(&["cluster", "node", "c", "node1", "kill"]);
        eventually("another node answers", || {
            let answer = get((Ipv4Addr::LOCALHOST, port))?;
            if answer.contains("hostname: node2") { Ok(()) } else { Err(answer) }
        });

        // Removing the service closes the port.
        api.set(json!([]), json!([]));
        await_closed_and_unlisted(&user, port);

        user.ok(&["cluster", "down", "c"]);
        eventually("the forwarder has exited", || match user.processes() {
            left if left.is_empty() => Ok(()),
            left => Err(format!("{left:?}")),
        });
    }
}

#[test]
fn a_forwarder_or_image_gateway_that_dies_is_restarted_until_its_cluster_is_down() {
    needs!(Namespaces);
    let c = Cluster::plain(1);
    let port = free_port();
    c.ok(&format!("node1 run -d -p {port}:80 swarmlab/web:1.0"));
    let await_port = || eventually("the port is reachable", || get((Ipv4Addr::LOCALHOST, port)).map(drop));
    await_port();

    for mode in ["forwarder", "image-gateway", "forwarder"] {
        let find = || c.user.processes().into_iter().find(|(_, line)| line.contains(mode)).map(|(pid, _)| pid);
        let killed = find().unwrap();
        kill(Pid::from_raw(killed), Signal::SIGKILL).unwrap();
        eventually("another one starts", || find().filter(|pid| *pid != killed).map(drop).ok_or(mode.to_owned()));
        await_port();
    }
    assert_eq!(ports(&c.user)[0]["url"], format!("http://localhost:{port}"));
    c.refused("node1 pull nosuch", 1, "nosuch:latest can't be downloaded: swarmlab is offline");

    c.user.ok(&["cluster", "down", "c"]);
    eventually("the helpers have exited", || match c.user.processes() {
        left if left.is_empty() => Ok(()),
        left => Err(format!("{left:?}")),
    });
}

fn await_closed_and_unlisted(user: &User, port: u16) {
    eventually("the port is closed", || match TcpStream::connect((Ipv4Addr::LOCALHOST, port)) {
        Ok(_) => Err("open".into()),
        Err(_) => Ok(()),
    });
    // The forwarder closes a listener before it reports the change, so wait for the report.
    eventually("the port isn't listed", || {
        let listed = user.ok(&["cluster", "ports", "c"]);
        if listed == "No ports are published.\n" { Ok(()) } else { Err(listed) }
    });
}

#[test]
fn unavailable_port_is_forwarded_from_another_and_reported() {
    needs!(Namespaces);
    for user in users() {
        up(&user, &[]);
        let api = fake_api(&user, "node1");
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = taken.local_addr().unwrap().port();
        web(&user, "node1", port);
        web(&user, "node2", 80);

        // A standalone container called `own` publishes the privileged port 80 on node2.
        let containers = json!([{"Names": ["/own"], "Ports": [{"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 80, "Type": "tcp"}]}]);
        // Both managers belong to one swarm, so they report the same services.
        let services = json!([published("web", "tcp", port)]);
        api.set(services.clone(), json!([]));
        fake_api(&user, "node2").set(services, containers);
        eventually("both are forwarded", || {
            if ports(&user).len() == 2 { Ok(()) } else { Err(format!("{:?}", ports(&user))) }
        });

        let all = ports(&user);
        let service = &all[0];
        let container = &all[1];
        let local_port = |entry: &Value| u16::try_from(entry["port"].as_u64().unwrap()).unwrap();
        assert_ne!(local_port(service), port);
        assert!(get((Ipv4Addr::LOCALHOST, local_port(service))).unwrap().contains("hostname: node1"));

        assert_eq!(container["node"], "node2");
        assert_eq!(container["published"], 80);
        // Docker lets everyone in a container listen on any port.
        let first_free = std::fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start").unwrap();
        if user.uid().is_some() && first_free.trim().parse::<u16>().unwrap() > 80 {
            assert_ne!(local_port(container), 80, "an ordinary user may not listen there");
        }
        assert!(get((Ipv4Addr::LOCALHOST, local_port(container))).unwrap().contains("hostname: node2"));

        let output = user.ok(&["cluster", "ports", "c"]);
        assert!(
            output.contains(&format!("own  http://localhost:{}  (port 80 of node2)", local_port(container))),
            "{output}"
        );
        user.ok(&["cluster", "down", "c"]);
    }
}

#[test]
fn udp_is_forwarded_in_both_directions() {
    // Only root can open a socket in a node's network namespace.
    needs!(Root, Ptrace);
    for user in users() {
        up(&user, &[]);
        let api = fake_api(&user, "node1");

        let echo = in_node(&user, "node1", || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap());
        let port = echo.local_addr().unwrap().port();
        std::thread::spawn(move || {
            let mut bytes = [0; 2048];
            while let Ok((length, from)) = echo.recv_from(&mut bytes) {
                let _ = echo.send_to(&bytes[..length], from);
            }
        });

        api.set(json!([published("dns", "udp", port)]), json!([]));
        eventually("it is forwarded", || if ports(&user).len() == 1 { Ok(()) } else { Err("not yet".into()) });
        let local = u16::try_from(ports(&user)[0]["port"].as_u64().unwrap()).unwrap();

        let clients: Vec<UdpSocket> = (0..3).map(|_| UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap()).collect();
        for (number, client) in clients.iter().enumerate() {
            client.connect((Ipv4Addr::LOCALHOST, local)).unwrap();
            client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            client.send(format!("hello {number}").as_bytes()).unwrap();
        }

        for (number, client) in clients.iter().enumerate() {
            let mut bytes = [0; 64];
            let length = client.recv(&mut bytes).unwrap();
            assert_eq!(bytes[..length], *format!("hello {number}").as_bytes(), "each client gets its own response");
        }
        user.ok(&["cluster", "down", "c"]);
    }
}

/// Runs `act` in a node's network namespace.
fn in_node<T: Send>(user: &User, node: &str, act: impl FnOnce() -> T + Send) -> T {
    // Start a process on the node that the host can find by its unique argument.
    let marker = format!("8{}", free_port());
    user.sh(node, &format!("sleep {marker} >/dev/null 2>&1 &"));
    let found = || processes(&format!("sleep {marker}")).first().map(|process| process.0);
    eventually("it runs", || found().map(drop).ok_or_else(|| "not yet".to_owned()));
    let pid = found().unwrap();

    std::thread::scope(|scope| {
        let inside = scope.spawn(|| {
            let file = File::open(format!("/proc/{pid}/ns/net")).unwrap();
            nix::sched::setns(file, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            act()
        });
        inside.join().unwrap()
    })
}

#[test]
fn other_addresses_are_bound_only_with_listen() {
    needs!(Namespaces);
    for user in users() {
        let refused = user.run(&["cluster", "up", "c", "--plain", "1", "--engine", "bare", "--listen", "192.0.2.1"]);
        assert_eq!(refused.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&refused.stderr).contains("--listen 192.0.2.1"), "{refused:?}");

        // Every address in 127.0.0.0/8 is local.
        let other = Ipv4Addr::new(127, 0, 0, 2);
        for (args, listened) in [(&[] as &[&str], false), (&["--listen", "127.0.0.2"], true)] {
            up(&user, args);
            let api = fake_api(&user, "node1");
            let port = free_port();
            web(&user, "node1", port);
            api.set(json!([published("web", "tcp", port)]), json!([]));

            eventually("the port is reachable", || get((Ipv4Addr::LOCALHOST, port)).map(drop));
            assert_eq!(get((other, port)).is_ok(), listened);
            user.ok(&["cluster", "down", "c"]);
        }
    }
}
