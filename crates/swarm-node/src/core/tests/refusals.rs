//! Tests that a rejected request changes neither the node's state directory nor its behavior.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use swarm_manager::control_api::{ControlRequest, Rotate};
use swarm_types::Version;

use super::*;

/// The contents of a directory tree. Directories map to `None`.
type Content = BTreeMap<PathBuf, Option<Vec<u8>>>;

fn content(dir: &Path) -> Content {
    let mut found = Content::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.append(&mut content(&path));
            found.insert(path, None);
        } else {
            let bytes = std::fs::read(&path).unwrap();
            found.insert(path, Some(bytes));
        }
    }
    found
}

/// Asserts that a directory is unchanged, except that a running manager may have appended to its Raft log.
fn assert_untouched(before: &Content, after: &Content, what: &str) {
    let names = |content: &Content| content.keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(before), names(after), "{what}");
    for (path, bytes) in before {
        let same = match (bytes, &after[path]) {
            (Some(old), Some(new)) if path.to_str().unwrap().contains("/raft/log-") => new.starts_with(old),
            (old, new) => old == new,
        };
        assert!(same, "{what}: {} changed", path.display());
    }
}

/// A bound port without a listener, which refuses connections.
struct ClosedPort {
    addr: SocketAddr,
    _socket: tokio::net::TcpSocket,
}

impl ClosedPort {
    fn at(ip: IpAddr) -> Self {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::new(ip, 0)).unwrap();
        Self { addr: socket.local_addr().unwrap(), _socket: socket }
    }
}

/// Returns invalid init options, each with a fragment of its expected error.
fn refused_inits(ip: IpAddr) -> Vec<(InitOptions, String)> {
    let taken = std::net::TcpListener::bind((ip, 0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    // Keep the port bound until the test process exits.
    std::mem::forget(taken);
    let with = |change: &dyn Fn(&mut InitOptions)| {
        let mut options = init_options();
        change(&mut options);
        options
    };

    let cases: [(InitOptions, &str); 12] = [
        (with(&|o| o.listen_addr = "no-such-interface".into()), "listening address must be"),
        (with(&|o| o.listen_addr = "1.2.3.4:99999".into()), "invalid address"),
        (with(&|o| o.listen_addr = format!("{ip}:{port}")), "failed to listen on remote API address"),
        (with(&|o| o.advertise_addr = "0.0.0.0".into()), "advertise address must be"),
        (with(&|o| o.data_path_addr = "0.0.0.0".into()), "data path address must be"),
        (with(&|o| o.default_addr_pool = vec!["10.0.0.0/40".into()]), "invalid base pool"),
        (
            with(&|o| {
                o.default_addr_pool = vec!["10.0.0.0/8".into()];
                o.subnet_size = 31;
            }),
            "subnet size is out of range",
        ),
        (with(&|o| o.data_path_port = 80), "Datapath port number is not in valid range"),
        (with(&|o| o.spec.node_cert_expiry = Duration::from_secs(60)), "minimum certificate expiry time"),
        (with(&|o| o.spec.heartbeat_period = Duration::ZERO), "heartbeat time period must be larger"),
        (with(&|o| o.spec.raft.election_tick = 1), "invalid raft settings"),
        (with(&|o| o.spec.annotations.name = "mine".into()), "modification of cluster name is not allowed"),
    ];
    cases.map(|(options, fragment)| (options, fragment.to_owned())).into()
}

/// Returns join options that fail locally or on the manager, each with a fragment of its expected error.
fn refused_joins(manager: &TestNode, token: &SecretString, closed: SocketAddr) -> Vec<(JoinOptions, &'static str)> {
    let with = |change: &dyn Fn(&mut JoinOptions)| {
        let mut options = join_options(manager, token);
        change(&mut options);
        options
    };
    let (without_secret, _) = token.0.rsplit_once('-').unwrap();
    let other_secret = SecretString(format!("{without_secret}-0{}", "1".repeat(24)));
    let other_swarm = SecretString(format!("SWMTKN-1-{}-{}", "0".repeat(50), "1".repeat(25)));

    vec![
        (with(&|o| o.token = SecretString("SWMTKN-1-x".into())), "invalid join token"),
        (with(&|o| o.token = other_secret.clone()), "A valid join token is necessary"),
        (with(&|o| o.token = other_swarm.clone()), "remote CA does not match fingerprint"),
        (with(&|o| o.remote_addrs.clear()), "at least 1 RemoteAddr is required"),
        (with(&|o| o.remote_addrs = vec![":1".into()]), "the host is missing"),
        (with(&|o| o.remote_addrs = vec![closed.to_string()]), "connection refused"),
        (with(&|o| o.listen_addr = "no-such-interface".into()), "listening address must be"),
        (with(&|o| o.advertise_addr = "0.0.0.0".into()), "advertise address must be"),
        (with(&|o| o.data_path_addr = "no-such-interface".into()), "data path address must be"),
    ]
}

#[tokio::test]
async fn outside_a_swarm_a_refused_init_or_join_leaves_no_trace() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let node = TestNode::start("node1");
    let before = content(node.dir.path());

    for (options, fragment) in refused_inits(node.ip) {
        for force_new_cluster in [false, true] {
            let options = InitOptions { force_new_cluster, ..options.clone() };
            let refused = timeout(TIMEOUT, node.handle.swarm_init(options)).await.unwrap().unwrap_err();
            assert!(refused.message.contains(&fragment), "{refused} instead of {fragment}");
            assert_eq!(content(node.dir.path()), before, "{fragment}");
        }
    }

    let closed = ClosedPort::at(manager.ip);
    for (options, fragment) in refused_joins(&manager, &token, closed.addr) {
        let refused = timeout(TIMEOUT, node.handle.swarm_join(options)).await.unwrap().unwrap_err();
        assert!(refused.message.contains(fragment), "{refused} instead of {fragment}");
        assert_eq!(content(node.dir.path()), before, "{fragment}");
    }

    assert!(node.handle.swarm_leave(true).await.is_err());
    assert!(node.handle.swarm_unlock(SecretString::default()).await.is_err());
    assert_eq!(content(node.dir.path()), before);
    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Inactive);
    assert_eq!(manager.nodes().await.unwrap().len(), 1, "no node was admitted");
    node.join(&manager, &token).await.unwrap();
}

#[tokio::test]
async fn refused_requests_leave_a_manager_unchanged() {
    let manager = TestNode::start("manager1");
    let id = manager.init().await;
    let other = TestNode::start("manager2");
    other.init().await;
    let other_token = other.cluster().await.root_ca.join_tokens.worker;
    manager.wait_for_nodes("one ready node", all_ready(1)).await;
    let cluster = manager.cluster().await;
    let before = content(manager.dir.path());
    let untouched = |what: &str| assert_untouched(&before, &content(manager.dir.path()), what);

    for (options, fragment) in refused_inits(manager.ip) {
        let forced = InitOptions { force_new_cluster: true, ..options.clone() };
        let refused = manager.handle.swarm_init(forced).await.unwrap_err();
        assert!(refused.message.contains(&fragment), "{refused} instead of {fragment}");
        untouched(&fragment);
        let refused = manager.handle.swarm_init(options).await.unwrap_err();
        assert!(refused.message.starts_with("This node is already part of a swarm."), "{refused}");
        untouched("init on a manager");
    }

    let refused = manager.join(&other, &other_token).await.unwrap_err();
    assert!(refused.message.starts_with("This node is already part of a swarm."), "{refused}");
    untouched("joining another swarm");
    assert!(manager.handle.swarm_leave(false).await.is_err());
    untouched("leaving without force");
    assert!(manager.handle.swarm_unlock(SecretString::default()).await.is_err());
    untouched("unlocking what is not locked");

    for (request, fragment) in refused_updates(&cluster) {
        let refused = manager.handle.control(request).await.unwrap_err();
        assert!(refused.message.contains(fragment), "{refused} instead of {fragment}");
        untouched(fragment);
    }
    assert_eq!(manager.cluster().await, cluster);

    let manager = manager.restart().await;
    let nodes = manager.wait_for_nodes("the same node, ready again", all_ready(1)).await;
    assert_eq!(nodes[0].id, id);
    assert_eq!(manager.cluster().await.root_ca, cluster.root_ca);
}

/// Returns invalid updates of `cluster`, each with a fragment of its expected error.
fn refused_updates(cluster: &Cluster) -> [(ControlRequest, &'static str); 3] {
    let update = |version: Version, change: &dyn Fn(&mut ClusterSpec)| {
        let mut spec = Box::new(cluster.spec.clone());
        change(&mut spec);
        ControlRequest::UpdateCluster { version, spec, rotate: Rotate::default(), fresh: None }
    };
    let version = cluster.meta.version;
    [
        (update(version, &|spec| spec.heartbeat_period = Duration::ZERO), "heartbeat time period"),
        (update(version, &|spec| spec.raft.election_tick = 1), "invalid raft settings"),
        (update(Version::default(), &|spec| spec.task_history_retention_limit = 1), "out of sequence"),
    ]
}

#[tokio::test]
async fn refused_requests_leave_a_worker_unchanged() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let worker = TestNode::start("worker1");
    let id = worker.join(&manager, &token).await.unwrap();
    manager.wait_for_nodes("two ready nodes", all_ready(2)).await;
    let before = content(worker.dir.path());

    let forced = InitOptions { force_new_cluster: true, ..init_options() };
    let refused = worker.handle.swarm_init(forced).await.unwrap_err();
    assert!(refused.message.contains("Worker nodes can't be used"), "{refused}");
    assert!(worker.handle.swarm_init(init_options()).await.is_err());
    assert!(worker.join(&manager, &token).await.is_err());
    assert_eq!(content(worker.dir.path()), before);
    assert_eq!(worker.handle.swarm_info().await.node_id, Some(id));
}

#[tokio::test]
async fn a_pending_join_blocks_other_joins_and_is_cancelled_by_leaving() {
    let node = TestNode::start("node1");
    let before = content(node.dir.path());
    // This listener accepts connections and never responds.
    let silent = std::net::TcpListener::bind((own_ip(), 0)).unwrap();
    let token = SecretString(format!("SWMTKN-1-{}-{}", "0".repeat(50), "1".repeat(25)));
    let mut options = join_options(&node, &token);
    options.remote_addrs = vec![silent.local_addr().unwrap().to_string()];
    let handle = node.handle.clone();
    let first_options = options.clone();
    let pending_join = tokio::spawn(async move { handle.swarm_join(first_options).await });
    // Wait for the node to connect, and keep both sockets open.
    let _open = tokio::task::spawn_blocking(move || (silent.accept().unwrap(), silent)).await.unwrap();

    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Pending);
    let forced = InitOptions { force_new_cluster: true, ..init_options() };
    for (refused, fragment) in [
        (node.handle.swarm_join(options).await, "This node is already part of a swarm."),
        (node.handle.swarm_init(init_options()).await, "This node is already part of a swarm."),
        (node.handle.swarm_init(forced).await, "This node is not a swarm manager."),
    ] {
        let refused = refused.unwrap_err();
        assert!(refused.message.starts_with(fragment), "{refused}");
    }
    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Pending);

    node.handle.swarm_leave(false).await.unwrap();
    assert!(pending_join.await.unwrap().is_err());
    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Inactive);
    assert_eq!(content(node.dir.path()), before);
}

#[tokio::test]
async fn a_manager_whose_port_is_taken_does_not_join() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.manager;
    let node = TestNode::start("manager2");
    let before = content(node.dir.path());
    let taken = std::net::TcpListener::bind(node.addr()).unwrap();
    let refused = node.join(&manager, &token).await.unwrap_err();
    assert!(refused.message.contains(&node.addr().to_string()), "{refused}");
    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Inactive);
    assert_eq!(content(node.dir.path()), before);
    drop(taken);
    node.join(&manager, &token).await.unwrap();
}

#[tokio::test]
async fn an_unreachable_manager_does_not_join() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.manager;
    let node = TestNode::start("manager2");
    let before = content(node.dir.path());
    let mut options = join_options(&manager, &token);
    let closed = ClosedPort::at(node.ip);
    options.advertise_addr = closed.addr.to_string();
    let refused = timeout(TIMEOUT, node.handle.swarm_join(options)).await.unwrap().unwrap_err();
    assert!(refused.message.contains("could not connect to prospective new cluster member"), "{refused}");
    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Inactive);
    assert_eq!(content(node.dir.path()), before);
    node.join(&manager, &token).await.unwrap();
}
