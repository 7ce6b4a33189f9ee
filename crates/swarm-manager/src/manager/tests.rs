//! Tests of the public `Manager` API, with an instant disk and no network.
#![allow(clippy::unwrap_used)]

use super::*;

fn config() -> ManagerConfig {
    ManagerConfig { raft_id: 1, node_id: NodeId::from_bits(7), raft: RaftSpec::default(), seed: 1 }
}

fn now() -> Timestamp {
    Timestamp::from_secs(1_000)
}

fn cluster() -> Cluster {
    Cluster::new(Id::from_bits(1))
}

fn node(bits: u128) -> Node {
    Node::new(NodeId::from_bits(bits), NodeRole::Manager)
}

/// Acknowledges every disk write immediately and returns all other outputs.
fn outputs(manager: &mut Manager) -> Vec<Output> {
    let mut rest = Vec::new();
    while let Some(output) = manager.poll_output() {
        match output {
            Output::Persist(persist) => manager.persisted(now(), persist.number).unwrap(),
            other => rest.push(other),
        }
    }
    rest
}

fn first_manager() -> Manager {
    let state = Manager::bootstrap_state(now(), &config(), "127.0.0.1:2377".to_owned(), cluster(), node(7)).unwrap();
    Manager::new(now(), config(), state).unwrap()
}

#[test]
fn the_first_manager_leads_once_its_state_is_persisted() {
    let mut manager = first_manager();
    assert!(!manager.is_leader());
    let outputs = outputs(&mut manager);
    assert!(manager.is_leader());
    assert!(outputs.iter().any(|output| matches!(output, Output::Leader { this: true, leader: Some(_) })));
    assert_eq!(manager.store().nodes().len(), 1);
}

#[test]
fn a_write_is_answered_only_after_it_is_persisted() {
    let mut manager = first_manager();
    outputs(&mut manager);
    let request = manager.write(now(), vec![StoreAction::Create(Object::Node(node(8).into()))]).unwrap();
    assert_eq!(manager.store().nodes().len(), 1);
    let outputs = outputs(&mut manager);
    assert!(outputs.contains(&Output::Answered { request, answer: Ok(Answer::Written) }));
    assert_eq!(manager.store().nodes().len(), 2);
}

#[test]
fn a_manager_that_does_not_lead_refuses_writes() {
    let mut manager = first_manager();
    let request = manager.write(now(), Vec::new()).unwrap();
    let refused = manager.poll_output().unwrap();
    assert!(
        matches!(refused, Output::Answered { request: r, answer: Err(_) } if r == request)
            || outputs(&mut manager)
                .iter()
                .any(|o| matches!(o, Output::Answered { request: r, answer: Err(_) } if *r == request))
    );
}

#[test]
fn a_member_that_is_added_twice_keeps_its_raft_id() {
    let mut manager = first_manager();
    outputs(&mut manager);
    manager.write(now(), vec![StoreAction::Create(Object::Node(node(8).into()))]).unwrap();
    manager.add_member(now(), NodeId::from_bits(8), "127.0.0.2:2377".to_owned()).unwrap();
    let raft_id = |outputs: &[Output]| {
        outputs.iter().find_map(|output| match output {
            Output::Answered { answer: Ok(Answer::Member { raft_id, .. }), .. } => Some(*raft_id),
            _ => None,
        })
    };
    let first = raft_id(&outputs(&mut manager)).unwrap();
    manager.add_member(now(), NodeId::from_bits(8), "127.0.0.2:2377".to_owned()).unwrap();
    assert_eq!(raft_id(&outputs(&mut manager)), Some(first));
}

#[test]
fn a_request_is_answered_after_it_was_written_and_its_tasks_follow() {
    let mut manager = first_manager();
    outputs(&mut manager);
    let spec = ServiceSpec {
        annotations: Annotations::named("web"),
        task: TaskSpec {
            container: ContainerSpec { image: "swarmlab/web:1.0".to_owned(), ..ContainerSpec::default() },
            ..TaskSpec::default()
        }
        .into(),
        mode: ServiceMode::Replicated { replicas: 3 },
        update: None,
        rollback: None,
        endpoint: None,
    };

    let request = manager.control(now(), &ControlRequest::CreateService(Box::new(spec.clone()))).unwrap();
    let answer = outputs(&mut manager).into_iter().find_map(|output| match output {
        Output::Answered { request: answered, answer } if answered == request => Some(answer),
        _ => None,
    });
    assert!(matches!(answer, Some(Ok(Answer::Control(ControlResponse::Created { .. })))));
    assert_eq!(manager.store().tasks().len(), 3);

    // The same request fails now, because the name is taken.
    manager.control(now(), &ControlRequest::CreateService(Box::new(spec))).unwrap();
    assert!(outputs(&mut manager).iter().any(|output| matches!(output, Output::Answered { answer: Err(_), .. })));
}

#[test]
fn a_swarm_starts_with_the_ingress_and_predefined_networks() {
    let mut manager = first_manager();
    outputs(&mut manager);
    let ingress = manager.store().networks().by_name("ingress").unwrap();
    assert!(ingress.spec.ingress);
    assert_eq!(ingress.ipam.as_ref().unwrap().configs[0].subnet, "10.0.0.0/24");
    assert_eq!(manager.store().nodes().get(NodeId::from_bits(7)).unwrap().attachments.len(), 1);
    for name in ["bridge", "host"] {
        let network = manager.store().networks().by_name(name).unwrap();
        assert!(network.is_predefined());
        assert_eq!((network.driver_name(), network.ipam.as_ref().unwrap().configs.len()), (name, 0));
    }
}

#[test]
fn missing_network_keys_are_generated_and_then_rotated_after_12_hours() {
    let mut manager = first_manager();
    let mut drawn = 0;
    outputs(&mut manager);
    manager.tick(now()).unwrap();
    assert!(rotate_if_requested(&mut manager, now(), &mut drawn));
    let first = manager.store().cluster().unwrap().network_keys.clone();
    assert_eq!(first.len(), 6);

    let mut time = now();
    let due = now().plus(KEY_ROTATION);
    while time < due {
        time = time.plus(Duration::from_secs(600)).min(due);
        manager.tick(time).unwrap();
        assert_eq!(rotate_if_requested(&mut manager, time, &mut drawn), time == due);
    }

    let second = &manager.store().cluster().unwrap().network_keys;
    assert_eq!(
        second.iter().filter(|key| first.contains(key)).count(),
        4,
        "each subsystem keeps two of its three keys"
    );
}

/// Rotates the network keys and returns `true` if the manager asks for it. `drawn` numbers the keys.
fn rotate_if_requested(manager: &mut Manager, now: Timestamp, drawn: &mut u8) -> bool {
    if !outputs(manager).contains(&Output::RotateNetworkKeys) {
        return false;
    }

    let draw = || {
        *drawn += 1;
        Some([*drawn; KEY_BYTES])
    };
    manager.rotate_network_keys(now, draw).unwrap();
    outputs(manager);
    true
}

fn using_config(name: &str, config: ConfigId) -> ServiceSpec {
    let reference = ConfigReference { config_id: config, config_name: "motd".to_owned(), target: None };
    let container =
        ContainerSpec { image: "swarmlab/web:1.0".to_owned(), configs: vec![reference], ..ContainerSpec::default() };
    ServiceSpec {
        annotations: Annotations::named(name),
        task: TaskSpec { container, ..TaskSpec::default() }.into(),
        mode: ServiceMode::Replicated { replicas: 1 },
        update: None,
        rollback: None,
        endpoint: None,
    }
}

/// Regression test for simulator seeds 29293418 and 700582, where a config was removed while a service that uses it was
/// being created.
#[test]
fn a_write_is_validated_after_earlier_writes_are_applied() {
    let mut manager = first_manager();
    outputs(&mut manager);
    let spec = ConfigSpec { annotations: Annotations::named("motd"), data: b"hello".to_vec(), templating: None };
    let create = ControlRequest::CreateConfig(Box::new(spec));
    manager.control(now(), &create).unwrap();
    outputs(&mut manager);
    let id = manager.store().configs().by_name("motd").unwrap().id;

    let create_service = ControlRequest::CreateService(Box::new(using_config("web", id)));
    let used = manager.control(now(), &create_service).unwrap();
    let removed = manager.control(now(), &ControlRequest::RemoveConfig(id.to_string())).unwrap();
    let read = manager.control(now(), &ControlRequest::GetConfig("motd".to_owned())).unwrap();
    assert!(manager.store().services().is_empty(), "nothing is on disk yet");

    let answers: Vec<(RequestId, bool)> = outputs(&mut manager)
        .into_iter()
        .filter_map(|output| match output {
            Output::Answered { request, answer } => Some((request, answer.is_ok())),
            _ => None,
        })
        .collect();
    // The read is answered first. The removal fails, because the service uses the config by then.
    assert_eq!(answers, [(read, true), (used, true), (removed, false)]);
    assert!(manager.store().configs().get(id).is_some());
}

#[test]
fn a_log_that_outgrows_the_store_is_compacted_before_the_snapshot_interval() {
    let mut manager = first_manager();
    outputs(&mut manager);
    let mut large = node(8);
    large.spec.annotations.labels.insert("padding".to_owned(), "x".repeat(100_000));

    let mut snapshots = 0;
    for _ in 0..25 {
        let create = StoreAction::Create(Object::Node(large.clone().into()));
        for action in [create, StoreAction::Remove(ObjectId::Node(large.id))] {
            manager.write(now(), vec![action]).unwrap();
        }
        while let Some(output) = manager.poll_output() {
            if let Output::Persist(persist) = output {
                snapshots += usize::from(persist.snapshot.is_some());
                manager.persisted(now(), persist.number).unwrap();
            }
        }
    }

    // About 2.5 MB were logged: enough for several snapshots, but far fewer than one per write.
    assert!((2..=5).contains(&snapshots), "{snapshots} snapshots");
}
