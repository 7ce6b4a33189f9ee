//! Tests that the cache never changes a response.

#![allow(clippy::unwrap_used)]

use swarm_types::{DesiredState, Meta, NetworkAttachment, NetworkSpec, TaskState, TaskStatus, Version};

use super::*;

const NETWORK: NetworkId = NetworkId::from_bits(1);

fn task(id: u128, state: TaskState) -> Arc<Task> {
    Arc::new(Task {
        id: TaskId::from_bits(id),
        meta: Meta::default(),
        service_id: None,
        slot: 1,
        node_id: None,
        spec: Arc::default(),
        spec_version: Version::default(),
        service_annotations: Arc::default(),
        status: TaskStatus { state, ..TaskStatus::default() },
        desired_state: DesiredState::Running,
        networks: vec![NetworkAttachment { network_id: NETWORK, addresses: Vec::new(), aliases: Vec::new() }],
        endpoint: None,
        assigned_resources: Vec::new(),
        job_iteration: None,
    })
}

fn list(cache: &mut JsonCache, tasks: &[Arc<Task>], network_name: &str) -> Vec<Value> {
    let mut spec = NetworkSpec::default();
    spec.annotations.name = network_name.to_owned();
    let network =
        Network { id: NETWORK, meta: Meta::default(), spec, driver_state: None, ipam: None, pending_delete: false };

    serde_json::from_str(&cache.tasks(tasks, [(NETWORK, Arc::new(network))].into())).unwrap()
}

#[test]
fn a_change_to_a_task_or_its_network_shows_at_once() {
    let mut cache = JsonCache::default();
    for (state, network) in [(TaskState::New, "front"), (TaskState::Running, "front"), (TaskState::Running, "back")] {
        let listed = list(&mut cache, &[task(1, state)], network);
        assert_eq!(listed[0]["Status"]["State"], state.as_str());
        assert_eq!(listed[0]["NetworksAttachments"][0]["Network"]["Spec"]["Name"], network);
        assert_eq!(list(&mut cache, &[task(1, state)], network), listed);
    }
    assert!(list(&mut cache, &[], "back").is_empty());
}

#[test]
fn a_list_that_exceeds_the_cache_is_complete() {
    let mut cache = JsonCache::default();
    let tasks: Vec<_> = (0..3000).map(|id| task(id, TaskState::Running)).collect();

    assert_eq!(list(&mut cache, &tasks, "front").len(), tasks.len());
    assert!(cache.tasks.entries.len() < tasks.len());
}
