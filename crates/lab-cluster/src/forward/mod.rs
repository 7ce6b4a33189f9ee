//! The port forwarder, which makes a lab's published ports reachable on the learner's machine, as in
//! `http://localhost:8080`.
//!
//! It runs outside the sandbox as `swarmlab forwarder DIR [ADDR]`, and exits when its connection to the sandbox's init
//! process closes. That init process opens the sockets to the nodes (see `dial`) and stores the list of forwarded ports
//! for `swarmlab start` and `swarmlab status`. If the forwarder dies, [`background`](crate::background) restarts it.
//!
//! `watch` queries the nodes' Docker APIs, `published` derives the ports from the responses, and `relay` forwards the
//! traffic. SCTP isn't forwarded, because few learners' machines support it.

mod dial;
mod published;
mod relay;
mod watch;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, PoisonError};

use tokio::sync::{Semaphore, mpsc};

use dial::Dialer;
use lab_sandbox::{Forward, Forwards, InitConnection, Local, NotForwarded, SandboxError, SandboxSpec};
use published::{Key, NodeView, Ports, merge};
use relay::{MAX_CONNECTIONS, Relay, RelayContext, SharedTargets};
use watch::{Report, Swarm};

/// The entry point of `swarmlab forwarder DIR [ADDR]`.
pub fn main(args: &[OsString]) -> ExitCode {
    let listen = args.get(1).map(|text| text.to_string_lossy().parse::<IpAddr>());
    let (Some(dir), Ok(listen)) = (args.first(), listen.transpose()) else {
        eprintln!("swarmlab forwarder is an internal command; don't run it directly");
        return ExitCode::from(2);
    };
    match run(Path::new(dir), listen) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(dir: &Path, listen: Option<IpAddr>) -> Result<(), SandboxError> {
    let exit_watch = InitConnection::connect(dir)?;
    let connection = InitConnection::connect(dir)?;
    let nodes = nodes(dir)?;

    std::thread::spawn(move || {
        exit_watch.wait_for_exit();
        std::process::exit(0);
    });

    let io = |source| SandboxError::Io { what: "start the async runtime".into(), source };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(io)?;
    runtime.block_on(serve(dir, &nodes, listen, Dialer::new(connection)));
    Ok(())
}

/// Reads the nodes' names and addresses.
fn nodes(dir: &Path) -> Result<BTreeMap<String, IpAddr>, SandboxError> {
    let io = |source| SandboxError::Io { what: "read sandbox.json".into(), source };
    let text = std::fs::read(dir.join("sandbox.json")).map_err(io)?;
    let spec: SandboxSpec = serde_json::from_slice(&text).map_err(|error| io(error.into()))?;
    Ok(spec.nodes.into_iter().map(|node| (node.name, node.address.into())).collect())
}

async fn serve(dir: &Path, nodes: &BTreeMap<String, IpAddr>, listen: Option<IpAddr>, dialer: Dialer) {
    let (report_sender, mut reports) = mpsc::channel(64);
    for name in nodes.keys() {
        let socket = lab_sandbox::state::node_dir(dir, name).join("docker.sock");
        tokio::spawn(watch::node(name.clone(), socket, report_sender.clone()));
    }
    drop(report_sender);

    let mut views: BTreeMap<String, NodeView> = BTreeMap::new();
    let mut listeners = Listeners {
        addresses: addresses(listen),
        nodes: nodes.clone(),
        mesh: SharedTargets::default(),
        open: BTreeMap::new(),
        context: RelayContext { dialer: dialer.clone(), connections: Arc::new(Semaphore::new(MAX_CONNECTIONS)) },
    };

    let mut last_sent = None;
    let mut sequence = 0;
    while let Some((name, report)) = reports.recv().await {
        sequence += 1;
        apply_report(views.entry(name).or_default(), report, sequence);
        let (ports, mesh) = merge(&views);
        listeners.mesh.lock().unwrap_or_else(PoisonError::into_inner).set(mesh);
        let forwards = Forwards { ready: views.len() == nodes.len(), ports: listeners.set(&ports).await };

        // The sandbox's init process keeps the list for `swarmlab status`.
        if last_sent.as_ref() != Some(&forwards) {
            let reported = forwards.clone();
            match dialer.ask(move |connection| connection.report_forwards(&reported)).await {
                Ok(()) => last_sent = Some(forwards),
                Err(why) => eprintln!("{why}"),
            }
        }
    }
}

fn apply_report(view: &mut NodeView, report: Report, sequence: u64) {
    match report {
        Report::Unreachable => view.connected = false,
        Report::Ports { swarm, container_ports } => {
            view.connected = true;
            view.container_ports = container_ports;
            match swarm {
                Swarm::Known(known) => {
                    view.swarm = Some(known);
                    view.sequence = sequence;
                }
                Swarm::NotManager => view.swarm = None,
                Swarm::Unknown => {}
            }
        }
    }
}

/// Returns the addresses to listen on. They always cover loopback, so that `localhost` works.
fn addresses(listen: Option<IpAddr>) -> Vec<IpAddr> {
    let mut v4 = vec![IpAddr::V4(Ipv4Addr::LOCALHOST)];
    let mut v6 = vec![IpAddr::V6(Ipv6Addr::LOCALHOST)];
    if let Some(address) = listen {
        let all = if address.is_ipv4() { &mut v4 } else { &mut v6 };
        if address.is_unspecified() {
            // A wildcard address already includes every other address of the same IP version.
            all.clear();
        }
        if !all.contains(&address) {
            all.push(address);
        }
    }
    v4.append(&mut v6);
    v4
}

/// An error from listening on a local port.
#[derive(Debug, thiserror::Error)]
#[error("port {port}: {error}")]
struct ListenError {
    port: u16,
    error: std::io::Error,
}

/// The listeners for the forwarded ports.
struct Listeners {
    addresses: Vec<IpAddr>,
    nodes: BTreeMap<String, IpAddr>,
    mesh: SharedTargets,
    open: BTreeMap<Key, Result<Relay, ListenError>>,
    context: RelayContext,
}

impl Listeners {
    /// Opens and closes listeners to match `ports`, and returns where each port is reachable. A port keeps the same
    /// local port number for as long as it is published, unless that is a substitute which something else then publishes.
    async fn set(&mut self, ports: &Ports) -> Vec<Forward> {
        // Close old listeners first, because a new listener may need the same port. Listeners that failed to open are
        // dropped too, so that they are retried.
        for (key, relay) in std::mem::take(&mut self.open) {
            let Ok(relay) = relay else { continue };
            if ports.contains_key(&key) && may_use(&key, relay.port, ports) {
                self.open.insert(key, Ok(relay));
            } else {
                relay.close().await;
            }
        }

        for key in ports.keys() {
            if !self.open.contains_key(key) {
                let relay = self.listen(key, ports);
                self.open.insert(key.clone(), relay);
            }
        }

        let external = self.addresses.iter().copied().find(|address| !address.is_loopback());
        let address = external.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let mut forwards = Vec::new();
        for (key, relay) in &self.open {
            let names = ports.get(key).into_iter().flatten().cloned().collect();
            let at = match relay {
                Ok(relay) => Ok(Local { address, port: relay.port }),
                Err(error) => Err(NotForwarded(error.to_string())),
            };
            forwards.push(Forward { names, protocol: key.protocol, published: key.port, node: key.node.clone(), at });
        }
        forwards
    }

    fn listen(&self, key: &Key, ports: &Ports) -> Result<Relay, ListenError> {
        let targets = match &key.node {
            None => Arc::clone(&self.mesh),
            Some(node) => {
                let targets = SharedTargets::default();
                let node_address = self.nodes.get(node).copied().into_iter().collect();
                targets.lock().unwrap_or_else(PoisonError::into_inner).set(node_address);
                targets
            }
        };

        let open = |port| {
            Relay::open(&self.addresses, port, key.protocol, key.port, &targets, &self.context)
                .map_err(|error| ListenError { port, error })
        };
        // The first candidate is the published port itself.
        let substitutes = candidates(key.port).skip(1).filter(|port| may_use(key, *port, ports));
        substitutes.fold(open(key.port), |opened, port| opened.or_else(|_| open(port)))
    }
}

/// Returns whether `key` may be forwarded from the port `local`. A published number is never a substitute for another.
fn may_use(key: &Key, local: u16, published: &Ports) -> bool {
    local == key.port || !published.keys().any(|other| other.port == local && other.protocol == key.protocol)
}

/// Returns the local ports to try for a published port. The first is `port` itself. Next comes `port` + 8000 if `port`
/// is privileged (80 becomes 8080), then `port` + 10000, which still resembles the original. The last choice is any
/// free port.
fn candidates(port: u16) -> impl Iterator<Item = u16> {
    let alike = (port < 1024).then(|| port + 8000);
    let recognized = port.checked_add(10_000);
    std::iter::once(port).chain(alike).chain(recognized).chain(std::iter::once(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fallback_ports_resemble_the_published_port() {
        assert_eq!(candidates(80).collect::<Vec<_>>(), [80, 8080, 10_080, 0]);
        assert_eq!(candidates(8080).collect::<Vec<_>>(), [8080, 18_080, 0]);
        assert_eq!(candidates(60_000).collect::<Vec<_>>(), [60_000, 0]);
    }

    #[test]
    fn loopback_is_always_covered() {
        let all = |listen: &str| addresses(listen.parse().ok()).iter().map(IpAddr::to_string).collect::<Vec<_>>();
        assert_eq!(all(""), ["127.0.0.1", "::1"]);
        assert_eq!(all("0.0.0.0"), ["0.0.0.0", "::1"]);
        assert_eq!(all("192.0.2.7"), ["127.0.0.1", "192.0.2.7", "::1"]);
        assert_eq!(all("::"), ["127.0.0.1", "::"]);
        assert_eq!(all("127.0.0.1"), ["127.0.0.1", "::1"]);
    }
}
