//! Tests of local bridges against a real kernel. They work as root and as an unprivileged user, because each test
//! re-executes itself in new user, network and mount namespaces.
#![allow(clippy::unwrap_used)]

use crate::reexec;

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::libc;
use overlay_network::plan::{AddressPool, LinkKind, LinkPlan, Namespace, NetPlan};
use overlay_network::{BridgeDriver, BridgeNetwork, EndpointInfo, EndpointRequest, NetNamespace};

/// Re-executes the test in new namespaces, and runs `inside` in that child process.
fn in_namespaces(inside: impl AsyncFnOnce()) {
    if reexec::is_child() {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(inside());
        return;
    }
    test_skip::needs!(Namespaces);
    reexec::run();
}

/// A process with its own network namespace, standing in for a container.
struct Container(Child);

impl Container {
    fn start() -> Self {
        let mut command = Command::new("sleep");
        command.arg("1000").stdin(Stdio::null());
        // SAFETY: The closure only makes system calls between fork and exec.
        unsafe {
            command.pre_exec(|| match libc::unshare(libc::CLONE_NEWNET) {
                0 => Ok(()),
                _ => Err(std::io::Error::last_os_error()),
            });
        }
        Self(command.spawn().unwrap())
    }

    fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn links() -> Vec<String> {
    NetNamespace::current().unwrap().observe(&NetPlan::default()).await.unwrap().links.into_keys().collect()
}

const AUTOMATIC: EndpointRequest = EndpointRequest { ipv4: None, ipv6: None, mac: None };

/// Opens a bridge driver and sets up a network with the ID `default` on the `docker0` bridge.
async fn docker0(dir: &Path) -> BridgeDriver {
    let mut driver = BridgeDriver::open(dir).await.unwrap();
    driver.ensure(&BridgeNetwork::docker0("default")).await.unwrap();
    driver
}

fn network(id: &str, subnet: &str) -> BridgeNetwork {
    BridgeNetwork::new(id, BridgeNetwork::bridge_name(id), vec![AddressPool::of(subnet.parse().unwrap(), None)])
}

fn ip(info: &EndpointInfo) -> Ipv4Addr {
    info.ipv4().unwrap().0
}

/// Runs `f` on a new thread in the container's network namespace.
fn inside<T: Send + 'static>(pid: u32, f: impl FnOnce() -> T + Send + 'static) -> T {
    let namespace = std::fs::File::open(format!("/proc/{pid}/ns/net")).unwrap();
    let entered = move || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        f()
    };
    std::thread::spawn(entered).join().unwrap()
}

/// Opens a listener in a container. A socket stays in the namespace in which it was created.
fn listen(pid: u32, address: Ipv4Addr) -> TcpListener {
    inside(pid, move || TcpListener::bind((address, 80)).unwrap())
}

fn reaches(pid: u32, address: Ipv4Addr) -> bool {
    let to = SocketAddr::new(IpAddr::V4(address), 80);
    inside(pid, move || TcpStream::connect_timeout(&to, Duration::from_millis(500)).is_ok())
}

#[test]
fn a_container_gets_eth0_with_dockers_addresses() {
    in_namespaces(async || {
        let dir = tempfile::tempdir().unwrap();
        let mut driver = docker0(dir.path()).await;
        let container = Container::start();
        let endpoint = driver.attach("default", "0123456789abcdef", &AUTOMATIC, container.pid(), "eth0").await.unwrap();
        assert_eq!(endpoint.ipv4(), Some((Ipv4Addr::new(172, 17, 0, 2), 16)));
        assert_eq!(endpoint.gateway4(), Some(Ipv4Addr::new(172, 17, 0, 1)));
        assert_eq!(endpoint.mac.to_string(), "02:42:ac:11:00:02");
        BridgeDriver::route(container.pid(), "eth0", &endpoint).await.unwrap();

        let namespace = NetNamespace::of_pid(container.pid()).unwrap();
        let seen = namespace.observe(&NetPlan::default()).await.unwrap();
        let eth0 = &seen.links["eth0"];
        assert!(eth0.up && seen.links["lo"].up);
        assert_eq!((eth0.mac, eth0.mtu), (Some(endpoint.mac), 1500));
        assert_eq!(eth0.addresses, endpoint.addresses);

        let has_ipv6 = inside(container.pid(), || {
            let addresses = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
            addresses.lines().any(|line| line.ends_with("eth0"))
        });
        assert!(!has_ipv6, "IPv6 should be disabled on an IPv4-only network");

        let again = driver.attach("default", "0123456789abcdef", &AUTOMATIC, container.pid(), "eth0").await.unwrap();
        assert_eq!(again, endpoint, "attaching should be idempotent");
        driver.detach("default", "0123456789abcdef").await.unwrap();
        driver.detach("default", "0123456789abcdef").await.unwrap();
        assert_eq!(links().await, ["docker0", "lo"]);
    });
}

#[test]
fn containers_reach_the_bridge_and_each_other() {
    in_namespaces(async || {
        let dir = tempfile::tempdir().unwrap();
        let mut driver = docker0(dir.path()).await;
        let one = Container::start();
        let two = Container::start();
        let first = driver.attach("default", "aaaaaaaaaaaa", &AUTOMATIC, one.pid(), "eth0").await.unwrap();
        driver.attach("default", "bbbbbbbbbbbb", &AUTOMATIC, two.pid(), "eth0").await.unwrap();

        let _listener = listen(one.pid(), ip(&first));
        TcpStream::connect((ip(&first), 80)).unwrap();
        assert!(reaches(two.pid(), ip(&first)));
    });
}

#[test]
fn networks_have_bridges_of_their_own_and_a_container_can_be_on_several() {
    in_namespaces(async || {
        let dir = tempfile::tempdir().unwrap();
        let mut driver = docker0(dir.path()).await;
        let subnet = driver.choose_subnet().await.unwrap().unwrap();
        assert_eq!(subnet.to_string(), "172.18.0.0/16", "docker0 uses the first default subnet");
        let mut custom = network("0123456789abcdef", &subnet.to_string());
        custom.mtu = 1400;
        driver.ensure(&custom).await.unwrap();
        assert_eq!(driver.choose_subnet().await.unwrap().unwrap().to_string(), "172.19.0.0/16");
        assert_eq!(links().await, ["br-0123456789ab", "docker0", "lo"]);

        // One container joins both networks, with fixed addresses on the custom one. The other joins only that one.
        let both = Container::start();
        let other = Container::start();
        driver.attach("default", "both", &AUTOMATIC, both.pid(), "eth0").await.unwrap();
        let request = EndpointRequest {
            ipv4: Some(Ipv4Addr::new(172, 18, 7, 7)),
            mac: Some(overlay_network::Mac([2, 0, 0, 0, 0, 9])),
            ..AUTOMATIC
        };
        let eth1 = driver.attach(&custom.id, "both", &request, both.pid(), "eth1").await.unwrap();
        assert_eq!((ip(&eth1), eth1.mac.to_string().as_str()), (Ipv4Addr::new(172, 18, 7, 7), "02:00:00:00:00:09"));
        driver.attach(&custom.id, "other", &AUTOMATIC, other.pid(), "eth0").await.unwrap();

        let seen = NetNamespace::of_pid(both.pid()).unwrap().observe(&NetPlan::default()).await.unwrap();
        assert!(seen.links.contains_key("eth0"));
        assert_eq!((seen.links["eth1"].mtu, seen.links["eth1"].mac), (1400, request.mac));
        let _listener = listen(both.pid(), ip(&eth1));
        assert!(reaches(other.pid(), ip(&eth1)));

        let taken = driver.reserve(&custom.id, "third", &request).unwrap_err();
        assert_eq!(taken.to_string(), "Address already in use");

        // Removal is idempotent, and leaves the default network alone.
        driver.remove(&custom.id).await.unwrap();
        driver.remove(&custom.id).await.unwrap();
        assert_eq!(links().await.iter().filter(|name| name.starts_with("br-")).count(), 0);
        assert!(driver.lookup(&custom.id, "both").is_none() && driver.lookup("default", "both").is_some());
    });
}

#[test]
fn without_icc_containers_reach_the_node_but_not_each_other() {
    in_namespaces(async || {
        let dir = tempfile::tempdir().unwrap();
        let mut driver = BridgeDriver::open(dir.path()).await.unwrap();
        driver.ensure(&BridgeNetwork::gateway("gw", "172.18.0.0/16".parse().unwrap())).await.unwrap();
        let ingress = driver.reserve_ingress("gw").unwrap();
        assert_eq!(ip(&ingress), Ipv4Addr::new(172, 18, 0, 2));

        let container1 = Container::start();
        let container2 = Container::start();
        let endpoint1 = driver.attach("gw", "one", &AUTOMATIC, container1.pid(), "eth1").await.unwrap();
        driver.attach("gw", "two", &AUTOMATIC, container2.pid(), "eth1").await.unwrap();
        assert_eq!(ip(&endpoint1), Ipv4Addr::new(172, 18, 0, 3), "the ingress network keeps its address");

        let _listener = listen(container1.pid(), ip(&endpoint1));
        TcpStream::connect((ip(&endpoint1), 80)).unwrap();
        assert!(!reaches(container2.pid(), ip(&endpoint1)));
        let node = TcpListener::bind(("172.18.0.1", 80)).unwrap();
        assert!(reaches(container2.pid(), Ipv4Addr::new(172, 18, 0, 1)));

        drop(node);
        driver.reconcile(|_, _| false).await.unwrap();
        assert_eq!(driver.lookup("gw", "one"), None);
        assert!(
            driver.lookup("gw", overlay_network::INGRESS_ENDPOINT).is_some(),
            "reconciling should keep the ingress endpoint"
        );
    });
}

#[test]
fn a_network_with_ipv6_gives_addresses_of_both_families() {
    in_namespaces(async || {
        let has_ipv6 =
            std::fs::read_to_string("/proc/sys/net/ipv6/conf/lo/disable_ipv6").is_ok_and(|off| off.trim() == "0");
        if !has_ipv6 {
            test_skip::skip("ipv6");
            return;
        }

        let dir = tempfile::tempdir().unwrap();
        let mut driver = BridgeDriver::open(dir.path()).await.unwrap();
        let mut dual_stack = network("six", "172.18.0.0/16");
        dual_stack.pools.push(AddressPool::of("fd00:5::/64".parse().unwrap(), None));
        driver.ensure(&dual_stack).await.unwrap();

        let container1 = Container::start();
        let container2 = Container::start();
        let endpoint1 = driver.attach("six", "one", &AUTOMATIC, container1.pid(), "eth0").await.unwrap();
        let texts: Vec<String> = endpoint1.addresses.iter().map(ToString::to_string).collect();
        assert_eq!(texts, ["172.18.0.2/16", "fd00:5::2/64"]);
        assert_eq!(endpoint1.gateway6().unwrap().to_string(), "fd00:5::1");

        let request = EndpointRequest { ipv6: Some("fd00:5::99".parse().unwrap()), ..AUTOMATIC };
        let endpoint2 = driver.attach("six", "two", &request, container2.pid(), "eth0").await.unwrap();
        assert_eq!(endpoint2.ipv6(), Some(("fd00:5::99".parse().unwrap(), 64)));
        BridgeDriver::route(container2.pid(), "eth0", &endpoint2).await.unwrap();

        let to = endpoint1.ipv6().unwrap().0;
        let _listener = inside(container1.pid(), move || TcpListener::bind((to, 80)).unwrap());
        let reached = inside(container2.pid(), move || {
            TcpStream::connect_timeout(&SocketAddr::new(to.into(), 80), Duration::from_secs(2)).map(|_| ())
        });
        reached.unwrap();
    });
}

#[test]
fn leases_survive_a_restart_and_stale_ones_are_dropped() {
    in_namespaces(async || {
        let dir = tempfile::tempdir().unwrap();
        let container1 = Container::start();
        let container2 = Container::start();
        let mut driver = docker0(dir.path()).await;
        driver.attach("default", "aaaaaaaaaaaa", &AUTOMATIC, container1.pid(), "eth0").await.unwrap();
        let kept = driver.attach("default", "bbbbbbbbbbbb", &AUTOMATIC, container2.pid(), "eth0").await.unwrap();
        drop(driver);

        // A new driver loads both leases, and is told that only the second container still exists.
        let mut driver = docker0(dir.path()).await;
        assert_eq!(driver.lookup("default", "bbbbbbbbbbbb"), Some(kept.clone()));
        driver.reconcile(|_, container| container == "bbbbbbbbbbbb").await.unwrap();
        assert_eq!(driver.lookup("default", "aaaaaaaaaaaa"), None);
        // Only docker0, lo and the kept container's veth remain.
        let names = links().await;
        assert_eq!(names.len(), 3, "{names:?}");
        assert!(names[2].starts_with("veth"), "{names:?}");
        let freed = driver.reserve("default", "cccccccccccc", &AUTOMATIC).unwrap();
        assert_eq!(ip(&freed), Ipv4Addr::new(172, 17, 0, 2), "the freed address should be reused");

        // Edit the lease file without updating its checksum.
        drop(driver);
        let file = dir.path().join("default.leases");
        let text = std::fs::read_to_string(&file).unwrap().replace("172.17.0.3", "172.17.0.4");
        std::fs::write(&file, text).unwrap();
        let mut driver = docker0(dir.path()).await;
        assert_eq!(driver.lookup("default", "bbbbbbbbbbbb"), None, "a corrupt lease file should count as empty");

        // Attaching the container with its old address restores its lease.
        let request = EndpointRequest { ipv4: Some(ip(&kept)), ..AUTOMATIC };
        assert_eq!(driver.attach("default", "bbbbbbbbbbbb", &request, container2.pid(), "eth0").await.unwrap(), kept);
        assert!(driver.reserve("default", "dddddddddddd", &request).is_err(), "the address should be leased again");
        drop(container1);
    });
}

#[test]
fn applying_a_plan_twice_changes_nothing_the_second_time() {
    in_namespaces(async || {
        let peer = Container::start();
        let namespace = NetNamespace::current().unwrap();

        let mut bridge = LinkPlan::new("br0", LinkKind::Bridge);
        bridge.addresses = vec!["10.1.2.1/24".parse().unwrap()];
        bridge.mtu = Some(1400);

        let mut veth = LinkPlan::new(
            "cable0",
            LinkKind::Veth { peer: "eth0".into(), peer_mac: None, peer_namespace: Namespace::Pid(peer.pid()) },
        );
        veth.master = Some("br0".into());
        veth.mtu = Some(1400);

        let plan = NetPlan {
            links: vec![LinkPlan::new("lo", LinkKind::Existing), bridge, veth],
            sysctls: vec![("net/ipv4/ip_forward".into(), "1".into())],
            ..NetPlan::default()
        };
        assert!(!namespace.apply(&plan).await.unwrap().is_empty());
        assert_eq!(namespace.apply(&plan).await.unwrap(), vec![]);
    });
}
