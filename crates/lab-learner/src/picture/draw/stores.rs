//! Draws which nodes hold each volume, secret and config.

use std::collections::{BTreeMap, BTreeSet};

use crate::picture::model::{Holder, Store, StoreKind};
use crate::picture::observe::ClusterView;
use lab_cluster::inspect::Swarm;
use lab_cluster::inspect::objects::Task;

/// The maximum number of users named for one node.
const MAX_USERS: usize = 8;

/// Returns the volumes, the secrets and the configs, each by name.
pub fn draw(seen: &ClusterView) -> Vec<Store> {
    let mut stores = volumes(seen);
    let Some(swarm) = &seen.swarm else { return stores };

    for (kind, stored) in [(StoreKind::Secret, &swarm.secrets), (StoreKind::Config, &swarm.configs)] {
        for name in stored.iter().map(|object| &object.spec.name).collect::<BTreeSet<_>>() {
            let tasks: Vec<&Task> = swarm.tasks.iter().filter(|task| mounts(task, kind, name)).collect();
            let holders = seen.nodes.iter().filter_map(|node| holder(seen, swarm, node, &tasks)).collect();
            stores.push(Store { kind, name: name.clone(), holders });
        }
    }
    stores
}

fn volumes(seen: &ClusterView) -> Vec<Store> {
    let mut volumes: BTreeMap<&String, Vec<Holder>> = BTreeMap::new();
    for (node, local) in &seen.local {
        for volume in &local.volumes {
            let mounting =
                local.containers.iter().filter(|found| found.mounts.iter().any(|mount| mount.name == volume.name));
            let users = distinct(mounting.map(|container| container.service().unwrap_or(container.name())));
            volumes.entry(&volume.name).or_default().push(Holder { node: node.clone(), users });
        }
    }
    volumes.into_iter().map(|(name, holders)| Store { kind: StoreKind::Volume, name: name.clone(), holders }).collect()
}

fn mounts(task: &Task, kind: StoreKind, name: &str) -> bool {
    let spec = &task.spec.container_spec;
    let references = if kind == StoreKind::Secret { &spec.secrets } else { &spec.configs };
    matches!(&*task.status.state, "starting" | "running") && references.iter().any(|reference| reference.name == name)
}

/// A manager has every secret and config in its Raft log. A worker has only those that its tasks mount.
fn holder(seen: &ClusterView, swarm: &Swarm, node: &str, tasks: &[&Task]) -> Option<Holder> {
    let member = seen.member(node)?;
    let here = tasks.iter().filter(|task| task.node == member.id && !seen.is_off(node));
    let services = here.filter_map(|task| swarm.services.iter().find(|service| service.id == task.service));
    let users = distinct(services.map(|service| service.spec.name.as_str()));

    (member.manager_status.is_some() || !users.is_empty()).then(|| Holder { node: node.to_owned(), users })
}

fn distinct<'n>(names: impl Iterator<Item = &'n str>) -> Vec<String> {
    names.collect::<BTreeSet<_>>().into_iter().take(MAX_USERS).map(str::to_owned).collect()
}
