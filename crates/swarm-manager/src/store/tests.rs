//! Tests of the store's invariants: atomicity, rejection of stale updates, and complete snapshots.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use proptest::prelude::*;
use swarm_types::*;

use super::*;

fn service(bits: u128, name: &str) -> Service {
    Service {
        id: ServiceId::from_bits(bits),
        meta: Meta::default(),
        spec: ServiceSpec {
            annotations: Annotations::named(name),
            task: Arc::new(TaskSpec::default()),
            mode: ServiceMode::Global,
            update: None,
            rollback: None,
            endpoint: None,
        },
        spec_version: Version(1),
        previous_spec: None,
        previous_spec_version: None,
        endpoint: None,
        update_status: None,
        job_status: None,
    }
}

fn task(bits: u128, service: u128) -> Task {
    Task {
        id: TaskId::from_bits(bits),
        meta: Meta::default(),
        service_id: Some(ServiceId::from_bits(service)),
        slot: 1,
        node_id: None,
        spec: Arc::new(TaskSpec::default()),
        spec_version: Version(1),
        service_annotations: Arc::new(Annotations::default()),
        status: TaskStatus::default(),
        desired_state: DesiredState::Ready,
        networks: Vec::new(),
        endpoint: None,
        assigned_resources: Vec::new(),
        job_iteration: None,
    }
}

fn create_service(bits: u128, name: &str) -> StoreAction {
    StoreAction::Create(Object::Service(Arc::new(service(bits, name))))
}

fn create_task(bits: u128, service: u128) -> StoreAction {
    StoreAction::Create(Object::Task(Arc::new(task(bits, service))))
}

fn propose(store: &mut Store, atomic: bool, actions: Vec<StoreAction>) -> Applied {
    let index = store.version().0 + 1;
    let now = Timestamp::from_secs(index as i64);
    store.apply(index, Proposal { id: ProposalId::default(), now, atomic, actions })
}

fn status(state: TaskState) -> TaskStatus {
    TaskStatus { state, ..TaskStatus::default() }
}

#[test]
fn an_atomic_proposal_with_one_refusal_changes_nothing() {
    let mut store = Store::default();
    let atomic = true;
    propose(&mut store, atomic, vec![create_service(1, "web"), create_task(1, 1)]);
    let before = store.snapshot();

    let renamed = StoreAction::Update(Object::Service(Arc::new(Service {
        meta: *store.services().by_name("web").unwrap().meta(),
        ..service(1, "renamed")
    })));
    let applied = propose(
        &mut store,
        atomic,
        vec![
            renamed,
            create_service(2, "web"),
            create_task(2, 2),
            StoreAction::AssignTask {
                id: TaskId::from_bits(1),
                read: Version(1),
                node: NodeId::from_bits(1),
                resources: Vec::new(),
                status: status(TaskState::Assigned),
            },
            StoreAction::Remove(ObjectId::Task(TaskId::from_bits(1))),
            create_service(3, "WEB"),
        ],
    );

    // Only the last action is refused: names ignore case, so `WEB` conflicts with the new `web`.
    assert!(applied.events.is_empty());
    assert!(matches!(applied.refused.as_slice(), [(5, Refused::NameTaken { .. })]), "{:?}", applied.refused);

    // The objects and their indexes are as before. Only the store's version has advanced.
    assert_eq!(store.snapshot().objects, before.objects);
    assert_eq!(store.version(), Version(2));
    assert_eq!(store.services().by_name("web").unwrap().id, ServiceId::from_bits(1));
    assert!(store.services().by_name("renamed").is_none());
    assert_eq!(store.service_tasks(ServiceId::from_bits(1)).count(), 1);
    assert_eq!(store.service_tasks(ServiceId::from_bits(2)).count(), 0);
    assert_eq!(store.node_tasks(NodeId::from_bits(1)).count(), 0);
}

#[test]
fn non_atomic_actions_are_applied_independently() {
    let mut store = Store::default();
    let applied =
        propose(&mut store, false, vec![create_service(1, "a"), create_service(2, "A"), create_service(3, "b")]);
    assert_eq!((applied.events.len(), applied.refused.len()), (2, 1));
    assert_eq!(store.services().len(), 2);
}

#[test]
fn an_update_of_an_older_version_is_refused() {
    let mut store = Store::default();
    propose(&mut store, true, vec![create_service(1, "web")]);
    let read = store.services().by_name("web").unwrap().clone();
    let update = StoreAction::Update(Object::Service(read));
    assert!(propose(&mut store, true, vec![update.clone()]).refused.is_empty());
    let refused = propose(&mut store, true, vec![update]).refused;
    assert!(matches!(refused.as_slice(), [(0, Refused::Stale { read: Version(1), current: Version(2), .. })]));
    let meta = store.services().by_name("web").unwrap().meta;
    assert_eq!((meta.created_at, meta.updated_at), (Timestamp::from_secs(1), Timestamp::from_secs(2)));
}

#[test]
fn states_of_tasks_only_advance() {
    let mut store = Store::default();
    let atomic = false;
    let id = TaskId::from_bits(1);
    propose(&mut store, atomic, vec![create_task(1, 1)]);
    let set = |state| StoreAction::SetTaskStatus { id, status: status(state) };
    let desire = |desired| StoreAction::SetDesiredState { id, desired };

    let applied = propose(
        &mut store,
        atomic,
        vec![
            set(TaskState::Running),
            set(TaskState::Ready),
            desire(DesiredState::Shutdown),
            desire(DesiredState::Running),
            set(TaskState::Shutdown),
        ],
    );

    let refused_positions: Vec<usize> = applied.refused.iter().map(|(index, _)| *index).collect();
    assert_eq!(refused_positions, [1, 3], "running to ready, and shutdown to running");
    assert!(applied.refused.iter().all(|(_, refused)| matches!(refused, Refused::Backwards { .. })));
}

#[test]
fn an_assignment_of_a_task_that_changed_is_refused() {
    let mut store = Store::default();
    let id = TaskId::from_bits(1);
    propose(&mut store, false, vec![create_task(1, 1)]);
    propose(&mut store, false, vec![StoreAction::SetDesiredState { id, desired: DesiredState::Shutdown }]);
    let assign = StoreAction::AssignTask {
        id,
        read: Version(1),
        node: NodeId::from_bits(1),
        resources: Vec::new(),
        status: status(TaskState::Assigned),
    };
    assert!(matches!(propose(&mut store, false, vec![assign]).refused.as_slice(), [(0, Refused::Stale { .. })]));
}

#[test]
fn the_status_of_an_update_is_refused_when_the_spec_changed_since() {
    let mut store = Store::default();
    propose(&mut store, true, vec![create_service(1, "web")]);
    let status =
        UpdateStatus { state: UpdateState::Updating, started_at: None, completed_at: None, message: String::new() };
    let set = |version| StoreAction::SetUpdateStatus {
        id: ServiceId::from_bits(1),
        spec_version: Version(version),
        status: status.clone(),
    };
    assert!(propose(&mut store, false, vec![set(1)]).refused.is_empty());
    assert_eq!(propose(&mut store, false, vec![set(2)]).refused.len(), 1);
}

/// Generates actions on so few IDs, names and versions that they often conflict.
fn action() -> impl Strategy<Value = StoreAction> {
    let ids = || 0..4u128;
    let versions = || 0..30u64;
    let names = "[ab]{1,2}";
    let states = prop::sample::select(TaskState::ALL.to_vec());

    prop_oneof![
        (ids(), names).prop_map(|(bits, name)| create_service(bits, &name)),
        (ids(), names, versions()).prop_map(|(bits, name, version)| {
            let meta = Meta { version: Version(version), ..Meta::default() };
            StoreAction::Update(Object::Service(Arc::new(Service { meta, ..service(bits, &name) })))
        }),
        ids().prop_map(|bits| StoreAction::Remove(ObjectId::Service(ServiceId::from_bits(bits)))),
        (ids(), 0..3u128).prop_map(|(bits, service)| create_task(bits, service)),
        ids().prop_map(|bits| StoreAction::Remove(ObjectId::Task(TaskId::from_bits(bits)))),
        (ids(), versions(), 0..2u128).prop_map(|(bits, version, node)| StoreAction::AssignTask {
            id: TaskId::from_bits(bits),
            read: Version(version),
            node: NodeId::from_bits(node),
            resources: Vec::new(),
            status: status(TaskState::Assigned),
        }),
        (ids(), states).prop_map(|(bits, state)| StoreAction::SetTaskStatus {
            id: TaskId::from_bits(bits),
            status: status(state),
        }),
    ]
}

/// Asserts that the indexes agree with the tables.
fn assert_indices_consistent(store: &Store) {
    for service in store.services().iter() {
        let named = store.services().by_name(&service.spec.annotations.name).unwrap();
        assert_eq!(named.id, service.id);
    }
    assert_eq!(store.services.names().count(), store.services().len());

    let mut service_tasks: Vec<TaskId> =
        (0..4).flat_map(|bits| store.service_tasks(ServiceId::from_bits(bits))).map(|task| task.id).collect();
    service_tasks.sort();
    assert_eq!(service_tasks, store.tasks().iter().map(|task| task.id).collect::<Vec<_>>());

    for node in (0..2).map(NodeId::from_bits) {
        let on_node: Vec<TaskId> = store.node_tasks(node).map(|task| task.id).collect();
        let expected: Vec<TaskId> =
            store.tasks().iter().filter(|task| task.node_id == Some(node)).map(|task| task.id).collect();
        assert_eq!(on_node, expected);
    }
}

/// The legacy encoding of a proposal, which lists every action in full.
#[derive(serde::Serialize)]
struct LegacyProposal {
    id: ProposalId,
    now: Timestamp,
    atomic: bool,
    actions: Vec<StoreAction>,
}

#[test]
fn tasks_with_one_spec_encode_compactly_and_share_it_when_decoded() {
    let spec = Arc::new(TaskSpec {
        container: ContainerSpec { env: vec!["KEY=value".repeat(100)], ..ContainerSpec::default() },
        ..TaskSpec::default()
    });
    let tasks = (1..=1000).map(|bits| Task { slot: bits as u64, spec: spec.clone(), ..task(bits, 1) });
    let actions: Vec<StoreAction> = tasks.map(|task| StoreAction::Create(Object::Task(Arc::new(task)))).collect();
    let proposal = Proposal { id: ProposalId::default(), now: Timestamp::ZERO, atomic: false, actions };

    let bytes = rmp_serde::to_vec_named(&proposal).unwrap();
    assert!(bytes.len() < 50_000, "{} bytes", bytes.len());
    let read: Proposal = rmp_serde::from_slice(&bytes).unwrap();
    assert_eq!(read, proposal);

    let specs = read.actions.iter().map(|action| match action {
        StoreAction::Create(Object::Task(task)) => Arc::as_ptr(&task.spec),
        other => panic!("{other:?}"),
    });
    assert_eq!(specs.collect::<std::collections::BTreeSet<_>>().len(), 1);
}

proptest! {
    #[test]
    fn proposals_round_trip_in_both_encodings(
        actions in prop::collection::vec(action(), 0..20),
    ) {
        let id = ProposalId { proposer: 1, serial: 2 };
        let now = Timestamp::from_secs(3);
        let atomic = true;
        let proposal = Proposal { id, now, atomic, actions: actions.clone() };
        let written = rmp_serde::to_vec_named(&proposal).unwrap();
        prop_assert_eq!(&rmp_serde::from_slice::<Proposal>(&written).unwrap(), &proposal);
        let legacy = rmp_serde::to_vec_named(&LegacyProposal { id, now, atomic, actions }).unwrap();
        prop_assert_eq!(&rmp_serde::from_slice::<Proposal>(&legacy).unwrap(), &proposal);
    }

    #[test]
    fn indices_snapshots_and_events_agree_with_the_tables(
        proposals in prop::collection::vec((any::<bool>(), prop::collection::vec(action(), 1..6)), 1..30)
    ) {
        let mut store = Store::default();
        let mut follower = Store::default();
        for (atomic, actions) in proposals {
            let before = store.snapshot();
            let applied = propose(&mut store, atomic, actions.clone());
            if atomic && !applied.refused.is_empty() {
                prop_assert_eq!(store.snapshot().objects, before.objects);
            }

            propose(&mut follower, atomic, actions);
            prop_assert_eq!(store.snapshot(), follower.snapshot());
            assert_indices_consistent(&store);

            let restored = Store::restore(store.snapshot());
            prop_assert_eq!(restored.snapshot(), store.snapshot());
            assert_indices_consistent(&restored);
        }
    }
}
