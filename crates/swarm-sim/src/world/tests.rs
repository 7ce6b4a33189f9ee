//! Scripted scenarios with exact expectations. Random runs only show that the swarm converges eventually.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use swarm_gossip::view::network_view;
use swarm_manager::control_api::{ControlRequest, Rotate};
use swarm_manager::manager::Manager;
use swarm_types::*;

use crate::client::service;
use crate::runtime::STEADY;
use crate::world::World;
use crate::world::bootstrap::OVERLAY;
use crate::world::views::PROPAGATION_TIME;

/// Runs the simulation for `span` and returns each change of the node's state in the leader's store, with the elapsed
/// time.
fn watch_node(world: &mut World<'_>, node: NodeId, span: Duration) -> Vec<(Duration, NodeState)> {
    let start = world.now;
    let mut seen = Vec::new();
    let end = start.plus(span);
    while world.now < end {
        world.step().unwrap();
        let store = world.leader().and_then(|leader| world.hosts[leader].manager.as_ref()).map(Manager::store);
        let Some(state) = store.and_then(|store| store.nodes().get(node)).map(|node| node.status.state) else {
            continue;
        };
        if seen.last().is_none_or(|(_, last)| *last != state) {
            seen.push((world.now.since(start), state));
        }
    }
    seen
}

fn swarm<'a>(seed: u64, trace: &'a mut dyn FnMut(&str)) -> World<'a> {
    let mut world = World::of(IdSource::from_seed(seed), 3, 2, trace);
    world.form_swarm().unwrap();
    world
}

/// Uses Docker's timings: a session expires three heartbeat periods (15 s) after the last heartbeat, an election takes
/// 10 to 20 s, and a new leader waits six periods (30 s) for nodes to reconnect.
#[test]
fn a_dead_leader_is_marked_down_within_a_minute() {
    for seed in 0..5 {
        let mut silent = |_: &str| {};
        let mut world = swarm(seed, &mut silent);
        let leader = world.leader().unwrap();
        let dead = world.hosts[leader].node;
        let alive = world.hosts[4].node;
        kill(&mut world, leader);

        let seen = watch_node(&mut world, dead, Duration::from_secs(120));
        // Check only the last two states. Before them, the store still holds the node state that the old leader wrote.
        let [.., (unknown_after, NodeState::Unknown), (down_after, NodeState::Down)] = seen[..] else {
            panic!("seed {seed}: {seen:?}");
        };
        assert!(down_after < Duration::from_secs(60), "seed {seed}: {seen:?}");
        let unknown_for = down_after - unknown_after;
        assert!(unknown_for <= Duration::from_secs(31), "seed {seed}: {seen:?}");

        let other = watch_node(&mut world, alive, Duration::from_secs(5));
        assert_eq!(other.last().unwrap().1, NodeState::Ready, "seed {seed}");
    }
}

/// The leader dies before a dead worker's session expires, so the new leader never hears from that worker.
#[test]
fn a_new_leader_marks_a_previously_dead_node_down() {
    for seed in 0..5 {
        let mut silent = |_: &str| {};
        let mut world = swarm(seed, &mut silent);
        let leader = world.leader().unwrap();
        let worker = 4;
        let dead = world.hosts[worker].node;
        for host in [worker, leader] {
            kill(&mut world, host);
        }

        let seen = watch_node(&mut world, dead, Duration::from_secs(120));
        let down = *seen.last().unwrap();
        assert_eq!(down.1, NodeState::Down, "seed {seed}: {seen:?}");
        assert!(down.0 < Duration::from_secs(60), "seed {seed}: {seen:?}");
    }
}

/// The leader dies, and its successor dies before the grace period for nodes to reconnect has ended. The third leader
/// restarts the grace period, so a dead node can stay `UNKNOWN` for more than six heartbeat periods. The node is still
/// marked as down eventually, and its tasks are rescheduled.
#[test]
fn a_second_leader_change_delays_marking_a_dead_node_down() {
    for seed in 0..3 {
        let mut silent = |_: &str| {};
        let managers = 5;
        let workers = 2;
        let mut world = World::of(IdSource::from_seed(seed), managers, workers, &mut silent);
        world.form_swarm().unwrap();
        let leader = world.leader().unwrap();
        let worker = managers + workers - 1;
        let node = world.hosts[worker].node;

        run_seven_replicas(&mut world, leader);
        assert!(running(&world).contains(&node));

        let died = world.now;
        cut_power(&mut world, worker, seed);
        cut_power(&mut world, leader, seed);
        wait_for_successor(&mut world, leader);

        // The successor dies 20 s into its 30 s grace period.
        watch_node(&mut world, node, Duration::from_secs(20));
        let successor = world.leader().unwrap();
        cut_power(&mut world, successor, seed);
        let seen = watch_node(&mut world, node, Duration::from_secs(90));
        let (down_after, last_state) = *seen.last().unwrap();
        assert_eq!(last_state, NodeState::Down, "seed {seed}: {seen:?}");
        let min_election = Duration::from_secs(8);
        let grace_period = Duration::from_secs(30);
        assert!(
            down_after > min_election + grace_period,
            "seed {seed}: expected at least an election and six periods: {seen:?}"
        );

        // Allow for an election, the successor's term, another election, the grace period, and rescheduling.
        let due = died.plus(Duration::from_secs(40 + 20 + 40 + 30 + 30));
        let gone = [worker, leader, successor].map(|host| world.hosts[host].node);
        world
            .until("seven tasks on the surviving nodes", due, |world| {
                let nodes = running(world);
                nodes.len() == 7 && nodes.iter().all(|node| !gone.contains(node))
            })
            .unwrap();
    }
}

fn run_seven_replicas(world: &mut World<'_>, leader: usize) {
    let web = ServiceSpec {
        annotations: Annotations::named("web"),
        task: TaskSpec {
            container: ContainerSpec { image: STEADY.to_owned(), ..ContainerSpec::default() },
            ..TaskSpec::default()
        }
        .into(),
        mode: ServiceMode::Replicated { replicas: 7 },
        update: None,
        rollback: None,
        endpoint: None,
    };
    let create = ControlRequest::CreateService(Box::new(web));
    world.on_manager(leader, |manager, now| manager.control(now, &create).map(drop)).unwrap();
    let deadline = world.now.plus(Duration::from_secs(30));
    world.until("a task on every node", deadline, |world| running(world).len() == 7).unwrap();
}

/// Returns the node of each running task, according to the leader.
fn running(world: &World<'_>) -> Vec<NodeId> {
    let Some(store) = world.leader_store() else { return Vec::new() };
    store
        .tasks()
        .iter()
        .filter(|task| task.status.state == TaskState::Running && task.desired_state == DesiredState::Running)
        .filter_map(|task| task.node_id)
        .collect()
}

fn wait_for_successor(world: &mut World<'_>, old_leader: usize) {
    let deadline = world.now.plus(Duration::from_secs(60));
    world.until("a new leader", deadline, |world| world.leader().is_some_and(|leader| leader != old_leader)).unwrap();
}

fn cut_power(world: &mut World<'_>, host: usize, seed: u64) {
    world.hosts[host].power_failure(&mut IdSource::from_seed(seed));
    world.break_connections_to(host);
}

fn kill(world: &mut World<'_>, host: usize) {
    world.hosts[host].kill();
    world.break_connections_to(host);
}

/// Runs `docker swarm ca --rotate` while a worker is down, and then kills the leader.
#[test]
fn ca_rotation_waits_for_all_nodes_across_a_leader_change() {
    let cluster = |world: &World<'_>| world.leader_store()?.cluster().cloned();
    for seed in 0..5 {
        let mut silent = |_: &str| {};
        let mut world = swarm(seed, &mut silent);
        let leader = world.leader().unwrap();
        let away = 4;
        kill(&mut world, away);

        let before = cluster(&world).unwrap();
        request_second_root(&mut world, leader, &before);
        let deadline = world.now.plus(Duration::from_secs(30));
        let renewed = |world: &World<'_>| (0..away).all(|host| world.hosts[host].credentials.issuer == b"second root");
        world.until("new certificates for all running nodes", deadline, renewed).unwrap();

        // A new leader keeps waiting for the missing worker.
        kill(&mut world, leader);
        wait_for_successor(&mut world, leader);
        let missing = world.hosts[away].node;
        watch_node(&mut world, missing, Duration::from_secs(30));
        assert_eq!(cluster(&world).unwrap().root_ca.certificate, "first root", "seed {seed}: a node is still down");

        // The rotation completes once all nodes are back.
        world.start(leader).unwrap();
        world.start(away).unwrap();
        let deadline = world.now.plus(Duration::from_secs(120));
        let over = |world: &World<'_>| {
            cluster(world).is_some_and(|c| c.root_ca.certificate == "second root" && c.root_ca.rotation.is_none())
        };
        world.until("the rotation to complete", deadline, over).unwrap();
        assert_ne!(cluster(&world).unwrap().root_ca.join_tokens, before.root_ca.join_tokens);
    }
}

fn request_second_root(world: &mut World<'_>, leader: usize, cluster: &Cluster) {
    let root = RootRotation {
        certificate: "second root".to_owned(),
        digest: format!("sha256:{}", "01".repeat(32)),
        public_key: b"second root".to_vec(),
        replaces: cluster.root_ca.digest.clone(),
        ..RootRotation::default()
    };
    let update = ControlRequest::UpdateCluster {
        version: cluster.meta.version,
        spec: Box::new(ClusterSpec { ca_force_rotate: 1, ..cluster.spec.clone() }),
        rotate: Rotate::default(),
        fresh: Some(super::certificates::secrets_with(root, 2)),
    };
    world.on_manager(leader, |manager, now| manager.control(now, &update).map(drop)).unwrap();
}

#[test]
fn without_a_change_of_leader_a_dead_node_is_down_after_three_periods() {
    let mut silent = |_: &str| {};
    let mut world = swarm(1, &mut silent);
    let dead = world.hosts[4].node;
    world.hosts[4].kill();
    let seen = watch_node(&mut world, dead, Duration::from_secs(60));
    let kinds: Vec<NodeState> = seen.iter().map(|(_, state)| *state).collect();
    assert_eq!(kinds, [NodeState::Ready, NodeState::Down]);
    let down = seen[1].0;
    assert!(down > Duration::from_secs(9) && down < Duration::from_secs(16), "{down:?}");
}

/// Right after a second manager joins, the original manager restarts and is demoted. At that point, the workers know
/// only the original manager.
#[test]
fn a_manager_is_not_removed_until_nodes_know_its_successor() {
    for seed in 0..8 {
        let mut silent = |_: &str| {};
        let mut world = World::of(IdSource::from_seed(seed), 1, 4, &mut silent);
        world.form_swarm().unwrap();

        request_role(&mut world, 1, NodeRole::Manager);
        let due = world.now.plus(Duration::from_secs(60));
        let members = |world: &World<'_>| world.hosts[0].manager.as_ref().map_or(0, |m| m.members().len());
        world.until("a second manager", due, |world| members(world) == 2).unwrap();

        kill(&mut world, 0);
        world.start(0).unwrap();
        world.until("a leader", due, |world| world.leader().is_some()).unwrap();

        // Keep requesting the demotion, because the leader rejects it until the second manager has responded to the
        // leader.
        while desired_role(&world, 0) != Some(NodeRole::Worker) {
            request_role(&mut world, 0, NodeRole::Worker);
            run(&mut world, Duration::from_millis(20));
        }

        run(&mut world, Duration::from_secs(60));
        let manager = world.hosts[1].manager.as_ref().unwrap();
        assert_eq!((world.leader(), manager.members().len()), (Some(1), 1), "seed {seed}");
        let ready = |node: &std::sync::Arc<Node>| node.status.state == NodeState::Ready;
        assert!(manager.store().nodes().iter().all(ready), "seed {seed}");
    }
}

fn request_role(world: &mut World<'_>, host: usize, desired_role: NodeRole) {
    let leader = world.leader().unwrap();
    let node = world.leader_store().unwrap().nodes().get(world.hosts[host].node).unwrap();
    let spec = NodeSpec { desired_role, ..node.spec.clone() };
    let request = ControlRequest::UpdateNode { node: node.id.to_string(), version: node.meta.version, spec };
    world.on_manager(leader, |manager, now| manager.control(now, &request).map(|_| ())).unwrap();
}

fn desired_role(world: &World<'_>, host: usize) -> Option<NodeRole> {
    let node = world.leader_store()?.nodes().get(world.hosts[host].node)?;
    Some(node.spec.desired_role)
}

/// Network keys are rotated 12 hours after the leader is elected, and the new keys reach all agents.
#[test]
fn network_keys_are_rotated_and_distributed() {
    let mut silent = |_: &str| {};
    let mut world = World::of(IdSource::from_seed(1), 1, 1, &mut silent);
    world.form_swarm().unwrap();
    let newest = |world: &World<'_>| -> Vec<u64> { world.hosts.iter().map(|host| host.newest_key).collect() };
    world.advance_to(world.now.plus(Duration::from_secs(5))).unwrap();
    assert_eq!(newest(&world), [6; 2], "a new swarm has three keys for each of two subsystems");

    // Stop gossip, because 12 hours of it would dominate the test's run time.
    for host in 0..2 {
        world.gossip_sim.stop(host, world.now);
    }
    world.advance_to(world.now.plus(Duration::from_secs(12 * 3600 + 60))).unwrap();
    assert_eq!(newest(&world), [8; 2]);
}

/// Deploys a global service on an overlay network and waits for gossip to spread its endpoints.
fn deploy(world: &mut World<'_>) -> NetworkId {
    let leader = world.leader().unwrap();
    let network = world.hosts[leader].manager.as_ref().unwrap().store().networks().by_name(OVERLAY).unwrap().id;
    let mut spec = service("web", STEADY, ServiceMode::Global);
    let attachment = NetworkAttachmentConfig { target: network.to_string(), ..Default::default() };
    std::sync::Arc::make_mut(&mut spec.task).networks = vec![attachment];
    let create = ControlRequest::CreateService(Box::new(spec));
    world.on_manager(leader, |manager, now| manager.control(now, &create).map(|_| ())).unwrap();
    run(world, Duration::from_secs(30));
    network
}

fn run(world: &mut World<'_>, span: Duration) {
    let end = world.now.plus(span);
    while world.now < end {
        world.step().unwrap();
    }
}

/// Returns the remote hosts in a host's view of the network, and the number of backends of its service.
fn remote_hosts_and_backends(world: &World<'_>, host: usize, network: NetworkId) -> (Vec<usize>, usize) {
    let gossip = world.gossip_sim.members[host].gossip.as_ref().unwrap();
    let peers: std::collections::BTreeMap<_, _> = gossip.peers().map(|peer| (peer.id, peer.clone())).collect();
    let view = network_view(world.hosts[host].node, network, gossip.records(), &peers);
    let on = |at: &usize| view.remote.iter().any(|remote| remote.data_path == crate::gossip::address(*at).ip());
    let hosts = (0..world.hosts.len()).filter(on).collect();
    (hosts, view.services.first().map_or(0, |service| service.backends.len()))
}

/// Two of three managers exit. The cluster can't commit changes, but connections must still reach every task.
#[test]
fn without_a_quorum_no_view_loses_a_running_endpoint() {
    let mut silent = |_: &str| {};
    let mut world = swarm(3, &mut silent);
    let network = deploy(&mut world);
    for host in [0, 1] {
        world.hosts[host].manager = None;
        world.break_connections_to(host);
    }

    let end = world.now.plus(Duration::from_secs(120));
    while world.now < end {
        run(&mut world, Duration::from_secs(1));
        for host in 0..5 {
            let others: Vec<usize> = (0..5).filter(|other| *other != host).collect();
            assert_eq!(remote_hosts_and_backends(&world, host, network), (others, 5), "host {host}");
        }
    }

    assert_eq!(world.leader(), None);
    world.check_views(PROPAGATION_TIME).unwrap();
}

/// The only manager is partitioned from the workers, and then the partition heals.
#[test]
fn workers_partitioned_from_the_managers_keep_each_others_endpoints() {
    let mut silent = |_: &str| {};
    let mut world = World::of(IdSource::from_seed(4), 1, 3, &mut silent);
    world.form_swarm().unwrap();
    let network = deploy(&mut world);

    world.gossip_sim.record_disruption(&world.network, world.now);
    world.network.partition([0].into());

    // Hosts 1 to 3 are the workers. Every host runs one task, so at least their three backends must remain.
    let end = world.now.plus(Duration::from_secs(60));
    while world.now < end {
        run(&mut world, Duration::from_secs(1));
        for host in 1..4 {
            let (visible_hosts, backends) = remote_hosts_and_backends(&world, host, network);
            assert!(
                (1..4).all(|other| other == host || visible_hosts.contains(&other)),
                "host {host} sees {visible_hosts:?}"
            );
            assert!(backends >= 3, "host {host} has {backends} backends");
        }
    }
    assert_eq!(
        remote_hosts_and_backends(&world, 1, network),
        (vec![2, 3], 3),
        "unreachable tasks must not be backends"
    );

    world.heal();
    run(&mut world, Duration::from_secs(45));
    assert_eq!(remote_hosts_and_backends(&world, 1, network), (vec![0, 2, 3], 4));
    world.check_views(PROPAGATION_TIME).unwrap();
}

/// A task stops receiving connections as soon as it is told to stop.
#[test]
fn a_removed_service_disappears_from_all_views() {
    let mut silent = |_: &str| {};
    let mut world = swarm(5, &mut silent);
    let network = deploy(&mut world);
    assert_eq!(remote_hosts_and_backends(&world, 4, network), (vec![0, 1, 2, 3], 5));

    let leader = world.leader().unwrap();
    let remove = ControlRequest::RemoveService("web".to_owned());
    world.on_manager(leader, |manager, now| manager.control(now, &remove).map(|_| ())).unwrap();
    run(&mut world, Duration::from_millis(300));
    assert_eq!(remote_hosts_and_backends(&world, 4, network).1, 0, "tasks that are stopping must not be backends");

    run(&mut world, Duration::from_secs(10));
    world.check_views(PROPAGATION_TIME).unwrap();
    for member in &world.gossip_sim.members {
        assert!(member.published.values().all(|published| published.record.service.is_none()));
    }
}

/// Returns three values from the leader's store: the number of running tasks, the number of tasks that are starting
/// with the latest spec, and the state of the update.
fn progress(world: &World<'_>, name: &str) -> Option<(usize, usize, Option<UpdateState>)> {
    let store = world.hosts[world.leader()?].manager.as_ref()?.store();
    let service = store.services().by_name(name)?;
    let tasks: Vec<_> = store.tasks().iter().filter(|task| task.service_id == Some(service.id)).collect();
    let wanted = |task: &&&std::sync::Arc<Task>| task.desired_state <= DesiredState::Running;
    let runs = tasks.iter().filter(wanted).filter(|task| task.status.state == TaskState::Running);
    let coming = tasks.iter().filter(wanted).filter(|task| task.status.state < TaskState::Running);
    let coming = coming.filter(|task| task.spec_version == service.spec_version);
    Some((runs.count(), coming.count(), service.update_status.as_ref().map(|status| status.state)))
}

/// Updates ten replicas two at a time and kills the leader midway. The new leader must continue at the same rate. At
/// least eight tasks must always be running with the `stop-first` order, and at least ten with `start-first`.
#[test]
fn an_update_keeps_its_parallelism_and_order_when_the_leader_dies() {
    for seed in 0..4 {
        update_while_the_leader_dies(seed, UpdateOrder::StopFirst, 8);
        update_while_the_leader_dies(seed, UpdateOrder::StartFirst, 10);
    }
}

/// Updates ten replicas two at a time and kills the leader midway. At least `min_running` tasks must always be running.
fn update_while_the_leader_dies(seed: u64, order: UpdateOrder, min_running: usize) {
    let mut silent = |_: &str| {};
    let mut world = swarm(seed, &mut silent);
    let leader = world.leader().unwrap();

    start_rolling_update(&mut world, leader, order);

    // Check the update's limits after every event, and kill the leader partway through.
    let began = world.now;
    let mut leader_died = false;
    loop {
        world.step().unwrap();
        if let Some((running, starting, state)) = progress(&world, "web") {
            let at = world.now.since(began);
            assert!(
                running >= min_running && starting <= 2,
                "seed {seed}, {order:?}, {at:?}: {running} running, {starting} starting"
            );
            if state == Some(UpdateState::Completed) {
                break;
            }
        }

        assert!(
            world.now.since(began) < Duration::from_secs(180),
            "seed {seed}, {order:?}: the update did not complete"
        );
        if !leader_died && world.now.since(began) > Duration::from_secs(1 + seed) {
            leader_died = true;
            world.hosts[leader].manager = None;
            world.break_connections_to(leader);
        }
    }
    assert!(leader_died, "seed {seed}, {order:?}: the update completed before the leader died");
}

/// Runs ten replicas of `web`, and starts replacing them two at a time.
fn start_rolling_update(world: &mut World<'_>, leader: usize, order: UpdateOrder) {
    let mut spec = service("web", STEADY, ServiceMode::Replicated { replicas: 10 });
    let delay = Duration::from_secs(1);
    let monitor = Some(Duration::from_secs(1));
    spec.update = Some(UpdateConfig { parallelism: 2, delay, order, monitor, ..UpdateConfig::default() });
    let create = ControlRequest::CreateService(Box::new(spec.clone()));
    world.on_manager(leader, |manager, now| manager.control(now, &create).map(drop)).unwrap();
    let due = world.now.plus(Duration::from_secs(30));
    world.until("ten tasks", due, |world| progress(world, "web").is_some_and(|(running, ..)| running == 10)).unwrap();

    std::sync::Arc::make_mut(&mut spec.task).force_update += 1;
    let store = world.hosts[leader].manager.as_ref().unwrap().store();
    let version = store.services().by_name("web").unwrap().meta.version;
    let update =
        ControlRequest::UpdateService { service: "web".into(), version, spec: Box::new(spec), rollback: false };
    world.on_manager(leader, |manager, now| manager.control(now, &update).map(drop)).unwrap();
}

#[test]
fn a_disputed_address_does_not_excuse_other_faults() {
    let mut silent = |_: &str| {};
    let mut world = swarm(0, &mut silent);
    let node = world.hosts[0].node;
    watch_node(&mut world, node, Duration::from_secs(30));
    world.check_views(PROPAGATION_TIME).unwrap();

    // Inject two faults: a second host claims an address that is in use, and that claim never reaches the other hosts.
    let members = &mut world.gossip_sim.members;
    let owner = members.iter().position(|member| !member.published.is_empty()).unwrap();
    let (key, claim) = members[owner].published.iter().next().map(|(key, one)| (key.clone(), one.clone())).unwrap();
    members[(owner + 1) % 5].published.insert(key, claim);
    let error = world.check_views(PROPAGATION_TIME).unwrap_err().to_string();
    assert!(error.contains("belongs to both"), "{error}");

    world.recovery.begin(world.hosts.len());
    let error = world.check_views(PROPAGATION_TIME).unwrap_err().to_string();
    assert!(error.contains("is missing a record"), "{error}");
}
