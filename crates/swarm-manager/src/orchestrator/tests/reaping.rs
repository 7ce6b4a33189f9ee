//! Tests for which terminated tasks are kept as history and which are deleted.

use std::sync::Arc;

use swarm_types::*;

use super::harness::{World, secs};
use crate::store::StoreAction;

fn set_limit(world: &mut World, limit: i64) {
    let mut cluster = Cluster::clone(world.store.cluster().expect("a cluster"));
    cluster.spec.task_history_retention_limit = limit;
    world.apply(vec![StoreAction::Update(Object::Cluster(Arc::new(cluster)))]);
}

#[test]
fn a_slot_keeps_five_tasks_by_default() {
    let mut world = World::with_nodes(1);
    world.create("web", "crash", 1, |_| {});
    world.pass(secs(300));
    assert_eq!(world.show("web").len(), 5);
    set_limit(&mut world, 2);
    world.settle();
    assert_eq!(world.show("web").len(), 2);
    set_limit(&mut world, -1);
    world.pass(secs(100));
    assert_eq!(world.show("web").len(), 22);
}

#[test]
fn a_history_limit_of_zero_keeps_only_needed_tasks() {
    let mut world = World::with_nodes(1);
    set_limit(&mut world, 0);
    world.create("web", "crash", 2, |_| {});
    world.pass(secs(301));
    // While a replacement task waits for its restart delay, the task that it replaces isn't deleted.
    let waiting = ["1 n1 crash shutdown/failed", "1 n1 crash ready/ready"];
    assert_eq!(world.show("web")[..2], waiting);
    world.set_image("web", "web");
    world.pass(secs(60));
    assert_eq!(world.show("web"), ["1 n1 web running/running", "2 n1 web running/running"]);
}

#[test]
fn max_attempts_keeps_enough_history_to_count_restarts() {
    let mut world = World::with_nodes(1);
    set_limit(&mut world, 1);
    world.create("web", "crash", 1, |spec| {
        Arc::make_mut(&mut spec.task).restart = Some(RestartPolicy { max_attempts: 7, ..RestartPolicy::default() });
    });
    world.pass(secs(600));
    assert_eq!(world.show("web").len(), 8);
}

#[test]
fn a_new_leader_reaps_what_the_old_one_left() {
    let mut world = World::with_nodes(1);
    world.create("web", "web", 3, |_| {});
    world.settle();
    let tasks = world.tasks_of("web");
    world.remove_service("web");
    world.new_leader();
    world.settle();
    assert_eq!(tasks.len(), 3);
    assert_eq!(world.store.tasks().len(), 0);
}

/// Creates the attachment task for a standalone container on a node.
fn attach(world: &mut World, bits: u128, node: &str) -> TaskId {
    let id = TaskId::from_bits(bits);
    let attachment = Some(AttachmentSpec { container_id: format!("c{bits}") });
    let task = Task {
        id,
        meta: Meta::default(),
        service_id: None,
        slot: 0,
        node_id: Some(world.node(node).id),
        spec: Arc::new(TaskSpec { attachment, ..TaskSpec::default() }),
        spec_version: Version(0),
        service_annotations: Arc::default(),
        status: TaskStatus { state: TaskState::Assigned, ..TaskStatus::default() },
        desired_state: DesiredState::Running,
        networks: Vec::new(),
        endpoint: None,
        assigned_resources: Vec::new(),
        job_iteration: None,
    };
    world.apply(vec![StoreAction::Create(Object::Task(Arc::new(task)))]);
    id
}

#[test]
fn attachments_are_deleted_exactly_when_they_terminate() {
    let mut world = World::with_nodes(2);
    let [first, second, third] = [1, 2, 3].map(|bits| attach(&mut world, bits, "n1"));
    world.set_availability("n1", NodeAvailability::Drain);
    world.pass(secs(60));
    let task_ids = |world: &World| world.store.tasks().iter().map(|task| task.id).collect::<Vec<_>>();
    assert_eq!(task_ids(&world), [first, second, third], "draining a node doesn't affect standalone containers");
    let end = |id, state| StoreAction::SetTaskStatus { id, status: TaskStatus { state, ..TaskStatus::default() } };
    world.apply(vec![end(first, TaskState::Complete)]);
    world.settle();
    assert_eq!(task_ids(&world), [second, third]);
    world.apply(vec![end(second, TaskState::Orphaned)]);
    world.new_leader();
    world.settle();
    assert_eq!(task_ids(&world), [third]);
}
