//! Allocates swarm-wide resources: published ports, IP addresses, subnets and VXLAN IDs.
//!
//! The allocator moves a task from `NEW` to `PENDING` once the task's addresses and its service's endpoint are
//! allocated. The store is the only source of truth. The allocator only keeps an index of the store's allocations, and
//! `start` rebuilds that index, so nothing can leak. Allocations in an in-flight proposal are tentative until the next
//! call to `poll_actions`.
//!
//! Each node has an address on the ingress network and on every network that its tasks use (see the `nodes` module).
//! Networks always have IPv4 addresses. If a network's spec also enables IPv6, then tasks, nodes and services get one
//! address of each family.

mod ipam;
mod networks;
mod nodes;
mod ports;

#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use swarm_types::*;

use crate::component::{Component, MAX_ACTIONS};
use crate::store::{Event, Store, StoreAction};
use ipam::Owner;
use networks::{NetworkError, Networks, Proposed, ingress, resolve};
use ports::{PortError, Ports};

/// The component that allocates ports, addresses, subnets and VXLAN IDs. See the module documentation.
#[derive(Debug, Default)]
pub struct Allocator {
    ports: Ports,
    networks: Networks,
    /// Objects that need to be checked for missing allocations.
    new_networks: BTreeSet<NetworkId>,
    new_services: BTreeSet<ServiceId>,
    new_tasks: BTreeSet<TaskId>,
    new_nodes: BTreeSet<NodeId>,
    /// Objects whose allocation failed. The allocator tries them again when a resource is freed or added.
    blocked_networks: BTreeSet<NetworkId>,
    blocked_services: BTreeSet<ServiceId>,
    blocked_tasks: BTreeSet<TaskId>,
    blocked_nodes: BTreeSet<NodeId>,
    /// The objects in the allocator's last proposal. They are checked again in case Raft dropped the proposal. A task
    /// is removed from the front of this queue when its allocation reaches the store.
    in_flight: VecDeque<ObjectId>,
}

/// The addresses newly reserved for one object.
type NewAddresses = Vec<(NetworkId, Vec<Cidr>)>;

/// A network that a task joins, with the aliases and addresses that its spec requests there.
struct AttachmentRequest<'a> {
    network: &'a Network,
    aliases: &'a [String],
    addresses: &'a [String],
}

/// The reason that an allocation is blocked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum Blocked {
    #[error(transparent)]
    Port(#[from] PortError),
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// The task is only waiting for its service's endpoint to be allocated.
    #[error("waiting for the service's endpoint")]
    Endpoint,
}

impl Allocator {
    /// Creates an idle allocator.
    pub fn new() -> Self {
        Self::default()
    }

    fn claim_service(&mut self, service: &Service) {
        if let Some(endpoint) = &service.endpoint {
            self.ports.claim(service.id, endpoint);
            for vip in &endpoint.virtual_ips {
                self.networks.claim(vip.network_id, vip.address, Owner::Service(service.id));
            }
        }
    }

    fn release_service(&mut self, service: &Service, store: &Store) {
        if let Some(endpoint) = &service.endpoint {
            self.ports.release(service.id, endpoint);
            self.release_virtual_ips(service.id, endpoint, store);
        }
    }

    /// Frees the virtual IPs that are no longer used by the service or by any of its live tasks.
    ///
    /// Until a task terminates, it keeps serving on the virtual IP that it was created with, even if its service is
    /// updated or removed.
    fn release_virtual_ips(&mut self, service: ServiceId, endpoint: &ServiceEndpoint, store: &Store) {
        let current = || store.services().get(service).and_then(|service| service.endpoint.as_ref());
        let live_tasks = || store.service_tasks(service).filter(|task| !task.status.state.is_terminal());
        for vip in &endpoint.virtual_ips {
            let mut endpoints = current().into_iter().chain(live_tasks().filter_map(|task| task.endpoint.as_deref()));
            if !endpoints.any(|endpoint| endpoint.virtual_ips.contains(vip)) {
                self.networks.release(vip.network_id, vip.address, Owner::Service(service));
            }
        }
    }

    fn claim_task(&mut self, task: &Task) {
        if task.status.state.is_terminal() {
            return;
        }

        for attachment in &task.networks {
            for address in &attachment.addresses {
                self.networks.claim(attachment.network_id, *address, Owner::Task(task.id));
            }
        }

        if let (Some(service), Some(endpoint)) = (task.service_id, &task.endpoint) {
            for vip in &endpoint.virtual_ips {
                self.networks.claim(vip.network_id, vip.address, Owner::Service(service));
            }
        }
    }

    fn release_task(&mut self, task: &Task, store: &Store) {
        for attachment in &task.networks {
            for address in &attachment.addresses {
                self.networks.release(attachment.network_id, *address, Owner::Task(task.id));
            }
        }
        if let (Some(service), Some(endpoint)) = (task.service_id, &task.endpoint) {
            self.release_virtual_ips(service, endpoint, store);
        }
    }

    /// Queues every object whose allocation failed for another attempt. Called after a resource was freed or added.
    fn retry_blocked(&mut self) {
        self.new_networks.append(&mut self.blocked_networks);
        self.new_services.append(&mut self.blocked_services);
        self.new_tasks.append(&mut self.blocked_tasks);
        self.new_nodes.append(&mut self.blocked_nodes);
    }

    fn network_actions(&mut self, store: &Store, actions: &mut Vec<StoreAction>) {
        let mut proposed = Proposed::default();
        for id in std::mem::take(&mut self.new_networks) {
            let Some(network) = store.networks().get(id).filter(|network| network.ipam.is_none()) else { continue };
            match self.networks.allocate_network(network, store, &mut proposed) {
                Ok(allocated) => {
                    actions.push(StoreAction::Update(Object::Network(Arc::new(allocated))));
                    self.in_flight.push_back(ObjectId::Network(id));
                }
                Err(_) => drop(self.blocked_networks.insert(id)),
            }
        }
    }

    fn service_actions(&mut self, store: &Store, actions: &mut Vec<StoreAction>) {
        // Allocate ports for only one service per proposal. The allocator doesn't record the ports as used until the
        // proposal is applied, so a second service could get the same ports.
        let mut ports_given = false;
        for id in std::mem::take(&mut self.new_services) {
            let Some(service) = store.services().get(id).filter(|service| !has_endpoint(service, store)) else {
                continue;
            };

            let wants_ports = service.spec.endpoint.as_ref().is_some_and(|endpoint| !endpoint.ports.is_empty());
            if (wants_ports && ports_given) || actions.len() >= MAX_ACTIONS {
                self.new_services.insert(id);
                continue;
            }

            match self.allocate_endpoint(service, store) {
                Ok((endpoint, _)) => {
                    ports_given |= wants_ports;
                    actions.push(StoreAction::SetServiceEndpoint { id, endpoint });
                    self.in_flight.push_back(ObjectId::Service(id));
                }
                Err(_) => drop(self.blocked_services.insert(id)),
            }
        }
    }

    /// Allocates the ports and virtual IPs requested in a service's spec. Returns the resulting endpoint and the newly
    /// reserved addresses.
    fn allocate_endpoint(
        &mut self,
        service: &Service,
        store: &Store,
    ) -> Result<(ServiceEndpoint, NewAddresses), Blocked> {
        let spec = service.spec.endpoint.clone().unwrap_or_default();
        let previous = service.endpoint.as_ref();
        let old_ports = previous.map(|endpoint| endpoint.ports.as_slice()).unwrap_or_default();
        let ports = self.ports.allocate(service.id, &spec.ports, old_ports)?;

        let (virtual_ips, fresh) = if spec.mode == EndpointMode::Vip {
            self.allocate_virtual_ips(service, store)?
        } else {
            (Vec::new(), NewAddresses::new())
        };
        Ok((ServiceEndpoint { spec, ports, virtual_ips }, fresh))
    }

    /// Returns a service's virtual IPs on all of its networks, and the addresses that were newly reserved for them.
    fn allocate_virtual_ips(
        &mut self,
        service: &Service,
        store: &Store,
    ) -> Result<(Vec<VirtualIp>, NewAddresses), Blocked> {
        // Keep the existing virtual IPs, in the same order.
        let networks = service_networks(service, store)?;
        let previous_vips = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
        let mut virtual_ips: Vec<VirtualIp> =
            previous_vips.filter(|vip| networks.iter().any(|network| network.id == vip.network_id)).cloned().collect();

        // Add virtual IPs on the remaining networks.
        let mut fresh = NewAddresses::new();
        for network in networks {
            if virtual_ips.iter().any(|vip| vip.network_id == network.id) {
                continue;
            }
            match self.networks.allocate(network, &[]) {
                Ok(addresses) => {
                    let vip = |address: &Cidr| VirtualIp { network_id: network.id, address: *address };
                    virtual_ips.extend(addresses.iter().map(vip));
                    fresh.push((network.id, addresses));
                }
                Err(error) => {
                    self.roll_back(&fresh);
                    return Err(error.into());
                }
            }
        }
        Ok((virtual_ips, fresh))
    }

    fn roll_back(&mut self, fresh: &NewAddresses) {
        for (network, addresses) in fresh {
            self.networks.roll_back(*network, addresses);
        }
    }

    fn task_actions(&mut self, now: Timestamp, store: &Store, actions: &mut Vec<StoreAction>) {
        // Cache each service's endpoint, because all of the service's tasks share it.
        let mut endpoints = BTreeMap::new();
        while actions.len() < MAX_ACTIONS {
            let Some(id) = self.new_tasks.pop_first() else { break };
            let Some(task) = store.tasks().get(id).filter(|task| awaits_allocation(task)) else { continue };

            match self.allocate_task(now, task, store, &mut endpoints) {
                Ok(allocated) => {
                    actions.push(allocated);
                    self.in_flight.push_back(ObjectId::Task(id));
                }
                Err(Blocked::Endpoint) => drop(self.blocked_tasks.insert(id)),
                Err(reason) => {
                    self.blocked_tasks.insert(id);
                    let err = explain(&reason, store);
                    if task.status.err != err {
                        let status = TaskStatus { timestamp: now, err, ..task.status.clone() };
                        actions.push(StoreAction::SetTaskStatus { id, status });
                    }
                }
            }
        }
    }

    fn allocate_task(
        &mut self,
        now: Timestamp,
        task: &Task,
        store: &Store,
        endpoints: &mut BTreeMap<ServiceId, Arc<ServiceEndpoint>>,
    ) -> Result<StoreAction, Blocked> {
        let mut requests = attachment_requests(task, store)?;

        // A service's task shares the service's endpoint, and joins the ingress network if it has ports there.
        let mut endpoint = task.endpoint.clone();
        if let Some(service) = task.service_id.and_then(|service| store.services().get(service)) {
            endpoint = Some(match endpoints.entry(service.id) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(unknown) => unknown.insert(self.endpoint_for_tasks(service, store)?).clone(),
            });
            if uses_mesh(service) {
                let network = ingress(store).ok_or(NetworkError::NoIngress)?;
                requests.insert(0, AttachmentRequest { network, aliases: &[], addresses: &[] });
            }
        }

        let attachments = self.allocate_attachments(&requests)?;
        let status = allocated_status(task, now);
        Ok(StoreAction::AllocateTask { id: task.id, read: task.meta.version, networks: attachments, endpoint, status })
    }

    /// Reserves a task's addresses on all of its networks, or on none.
    fn allocate_attachments(
        &mut self,
        requests: &[AttachmentRequest<'_>],
    ) -> Result<Vec<NetworkAttachment>, NetworkError> {
        let mut attachments = Vec::new();
        for request in requests {
            match self.networks.allocate(request.network, request.addresses) {
                Ok(addresses) => {
                    let aliases = request.aliases.to_vec();
                    attachments.push(NetworkAttachment { network_id: request.network.id, addresses, aliases });
                }
                Err(error) => {
                    for attachment in &attachments {
                        self.networks.roll_back(attachment.network_id, &attachment.addresses);
                    }
                    return Err(error);
                }
            }
        }
        Ok(attachments)
    }

    /// Returns the endpoint for a service's new tasks, or an error if the endpoint doesn't match the service's spec
    /// yet.
    fn endpoint_for_tasks(&mut self, service: &Service, store: &Store) -> Result<Arc<ServiceEndpoint>, Blocked> {
        if !has_endpoint(service, store) {
            // If the service's own allocation is blocked, report the reason as the task's error too.
            if self.blocked_services.contains(&service.id) {
                let (_, fresh) = self.allocate_endpoint(service, store)?;
                self.roll_back(&fresh);
            }
            return Err(Blocked::Endpoint);
        }

        let endpoint = service.endpoint.clone().unwrap_or_else(|| ServiceEndpoint {
            spec: service.spec.endpoint.clone().unwrap_or_default(),
            ..ServiceEndpoint::default()
        });
        Ok(Arc::new(endpoint))
    }
}

impl Component for Allocator {
    fn name(&self) -> &'static str {
        "allocator"
    }

    fn start(&mut self, _now: Timestamp, store: &Store) {
        *self = Self::default();

        for network in store.networks().iter() {
            self.networks.claim_network(network);
            self.new_networks.insert(network.id);
        }

        for service in store.services().iter() {
            self.claim_service(service);
            self.new_services.insert(service.id);
        }

        for task in store.tasks().iter() {
            self.claim_task(task);
            if awaits_allocation(task) {
                self.new_tasks.insert(task.id);
            }
        }

        for node in store.nodes().iter() {
            self.claim_node(node);
            self.new_nodes.insert(node.id);
        }

        self.networks.reposition_cursor(store.version().0);
    }

    /// Records the addresses and ports that an event claims or releases, and queues the affected objects in the `new_*`
    /// sets for `poll_actions`. Blocked objects are retried when something they need may have become available.
    fn handle(&mut self, _now: Timestamp, event: &Event, store: &Store) {
        match event {
            Event::Created(Object::Network(network)) | Event::Updated { new: Object::Network(network), .. } => {
                self.networks.claim_network(network);
                self.new_networks.insert(network.id);
                self.retry_blocked();
                self.new_nodes.extend(store.nodes().iter().map(|node| node.id));
            }
            Event::Removed(Object::Network(network)) => {
                self.networks.release_network(network.id);
                self.retry_blocked();
                self.new_nodes.extend(store.nodes().iter().map(|node| node.id));
            }

            Event::Created(Object::Node(node)) => {
                self.claim_node(node);
                self.new_nodes.insert(node.id);
            }
            Event::Updated { old: Object::Node(old), new: Object::Node(new) } if old.attachments != new.attachments => {
                self.release_node(old);
                self.claim_node(new);
                self.new_nodes.insert(new.id);
                self.retry_blocked();
            }
            Event::Removed(Object::Node(node)) => {
                self.release_node(node);
                self.new_nodes.remove(&node.id);
                self.blocked_nodes.remove(&node.id);
                self.retry_blocked();
            }

            Event::Created(Object::Service(service)) => {
                self.claim_service(service);
                self.new_services.insert(service.id);
            }
            Event::Updated { old: Object::Service(old), new: Object::Service(new) } => {
                if old.endpoint != new.endpoint {
                    self.release_service(old, store);
                    self.claim_service(new);
                    self.retry_blocked();
                }
                self.blocked_services.remove(&new.id);
                self.new_services.insert(new.id);
            }
            Event::Removed(Object::Service(service)) => {
                self.release_service(service, store);
                self.retry_blocked();
            }

            Event::Created(Object::Task(task)) => {
                self.claim_task(task);
                if !task.networks.is_empty() {
                    self.new_nodes.extend(task.node_id);
                }
                if awaits_allocation(task) {
                    self.new_tasks.insert(task.id);
                }
            }
            Event::Updated { old: Object::Task(old), new: Object::Task(new) } => self.task_updated(old, new, store),
            Event::Removed(Object::Task(task)) => {
                self.new_tasks.remove(&task.id);
                self.blocked_tasks.remove(&task.id);
                self.release_task(task, store);
                if !task.networks.is_empty() {
                    self.new_nodes.extend(task.node_id);
                    self.retry_blocked();
                }
            }
            _ => {}
        }
    }

    fn tick(&mut self, _now: Timestamp, _store: &Store) {}

    fn poll_actions(&mut self, now: Timestamp, store: &Store) -> Vec<StoreAction> {
        // Raft may have dropped the last proposal, so check its objects again.
        self.networks.settle();
        for id in std::mem::take(&mut self.in_flight) {
            match id {
                ObjectId::Network(id) => drop(self.new_networks.insert(id)),
                ObjectId::Service(id) => drop(self.new_services.insert(id)),
                ObjectId::Task(id) => drop(self.new_tasks.insert(id)),
                ObjectId::Node(id) => drop(self.new_nodes.insert(id)),
                _ => {}
            }
        }

        let mut actions = Vec::new();
        self.network_actions(store, &mut actions);
        self.service_actions(store, &mut actions);
        self.task_actions(now, store, &mut actions);
        self.node_actions(store, &mut actions);
        actions
    }

    fn poll_timeout(&self) -> Option<Timestamp> {
        None
    }
}

impl Allocator {
    fn task_updated(&mut self, old: &Task, new: &Task, store: &Store) {
        let just_terminated = new.status.state.is_terminal() && !old.status.state.is_terminal();
        let networks_changed = old.networks != new.networks;

        // A node needs an address on each network that its live tasks use.
        if !new.networks.is_empty() && (old.node_id != new.node_id || networks_changed || just_terminated) {
            self.new_nodes.extend(new.node_id);
        }

        // Update the task's claims. The addresses that it releases may unblock other objects.
        if networks_changed || old.endpoint != new.endpoint || just_terminated {
            self.release_task(old, store);
            self.claim_task(new);
            if !old.networks.is_empty() {
                self.retry_blocked();
            }
        }

        if awaits_allocation(new) {
            // Retry the allocation, unless this update changed the task's error message. The allocator writes that
            // message itself, so such an update is no reason to retry.
            if old.status.err == new.status.err {
                self.blocked_tasks.remove(&new.id);
                self.new_tasks.insert(new.id);
            }
        } else {
            // The task no longer needs allocating, so `poll_actions` doesn't have to check it again.
            if self.in_flight.front() == Some(&ObjectId::Task(new.id)) {
                self.in_flight.pop_front();
            }
            self.new_tasks.remove(&new.id);
            self.blocked_tasks.remove(&new.id);
        }
    }
}

/// Returns the error message to show in the status of a task whose allocation is blocked.
fn explain(reason: &Blocked, store: &Store) -> String {
    match reason {
        Blocked::Port(PortError::Taken { port, holder }) => {
            let name = store.services().get(*holder).map_or("", |service| &service.spec.annotations.name);
            format!("port '{port}' is already in use by service '{name}' ({holder}) as an ingress port")
        }
        other => other.to_string(),
    }
}

fn awaits_allocation(task: &Task) -> bool {
    task.status.state == TaskState::New && task.desired_state <= DesiredState::Complete
}

/// Returns whether the service's endpoint matches its spec.
///
/// A service that needs no ports or virtual IPs gets no endpoint. Storing an empty endpoint would change the service's
/// version right after its creation, so an update from a client that had just read the service would be rejected.
fn has_endpoint(service: &Service, store: &Store) -> bool {
    let Some(endpoint) = &service.endpoint else {
        let spec = service.spec.endpoint.as_ref();
        let by_name = spec.is_some_and(|spec| spec.mode == EndpointMode::DnsRoundRobin);
        return spec.is_none_or(|spec| spec.ports.is_empty()) && (by_name || service.spec.task.networks.is_empty());
    };

    if endpoint.spec != service.spec.endpoint.clone().unwrap_or_default() {
        return false;
    }

    let wanted: BTreeSet<NetworkId> = match (endpoint.spec.mode, service_networks(service, store)) {
        (EndpointMode::DnsRoundRobin, _) => BTreeSet::new(),
        (EndpointMode::Vip, Ok(networks)) => networks.iter().filter(|n| allocates_addresses(n)).map(|n| n.id).collect(),
        (EndpointMode::Vip, Err(_)) => return false,
    };
    endpoint.virtual_ips.iter().map(|vip| vip.network_id).collect::<BTreeSet<_>>() == wanted
}

fn allocates_addresses(network: &Network) -> bool {
    network.ipam.as_ref().is_none_or(|ipam| !ipam.configs.is_empty())
}

fn uses_mesh(service: &Service) -> bool {
    let endpoint = service.spec.endpoint.as_ref();
    endpoint.is_some_and(|endpoint| {
        endpoint.mode == EndpointMode::Vip && endpoint.ports.iter().any(|p| p.publish_mode == PublishMode::Ingress)
    })
}

/// Returns the networks on which a service needs a virtual IP.
fn service_networks<'a>(service: &Service, store: &'a Store) -> Result<Vec<&'a Network>, NetworkError> {
    let mut networks: Vec<&Network> = Vec::new();
    if uses_mesh(service) {
        networks.push(ingress(store).ok_or(NetworkError::NoIngress)?);
    }

    for config in &service.spec.task.networks {
        let network = resolve(store, &config.target)?;
        if !networks.iter().any(|known| known.id == network.id) {
            networks.push(network);
        }
    }
    Ok(networks)
}

/// Returns one request for each distinct network in a task's spec.
fn attachment_requests<'a>(task: &'a Task, store: &'a Store) -> Result<Vec<AttachmentRequest<'a>>, Blocked> {
    let mut requests: Vec<AttachmentRequest<'_>> = Vec::new();
    for config in &task.spec.networks {
        let network = resolve(store, &config.target)?;
        if !requests.iter().any(|request| request.network.id == network.id) {
            requests.push(AttachmentRequest { network, aliases: &config.aliases, addresses: &config.addresses });
        }
    }
    Ok(requests)
}

/// Returns the status that a task gets along with its addresses.
fn allocated_status(task: &Task, now: Timestamp) -> TaskStatus {
    // A network attachment task belongs to a standalone container that is already on a node, so the task skips
    // scheduling.
    let (state, message) = match task.spec.attachment {
        Some(_) => (TaskState::Assigned, "attached to networks"),
        None => (TaskState::Pending, "pending task scheduling"),
    };
    TaskStatus {
        state,
        message: message.to_owned(),
        timestamp: now,
        err: String::new(),
        container: task.status.container.clone(),
        host_ports: task.status.host_ports.clone(),
    }
}
