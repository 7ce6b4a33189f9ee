//! Tests that run the allocator against a store and apply its proposals.
#![allow(clippy::unwrap_used)]

mod leaks;
mod subnets;

use super::*;
use crate::store::Proposal;

struct Swarm {
    store: Store,
    allocator: Allocator,
    index: u64,
}

fn network(bits: u128, name: &str) -> Network {
    Network {
        id: NetworkId::from_bits(bits),
        meta: Meta::default(),
        spec: NetworkSpec {
            annotations: Annotations::named(name),
            driver: Some(Driver { name: "overlay".to_owned(), ..Driver::default() }),
            ingress: name == "ingress",
            ..NetworkSpec::default()
        },
        driver_state: None,
        ipam: None,
        pending_delete: false,
    }
}

fn service(bits: u128, name: &str, ports: Vec<PortConfig>, networks: &[&str]) -> Service {
    let attach = |target: &&str| NetworkAttachmentConfig { target: (*target).to_owned(), ..Default::default() };
    Service {
        id: ServiceId::from_bits(bits),
        meta: Meta::default(),
        spec: ServiceSpec {
            annotations: Annotations::named(name),
            task: TaskSpec { networks: networks.iter().map(attach).collect(), ..TaskSpec::default() }.into(),
            mode: ServiceMode::Replicated { replicas: 1 },
            update: None,
            rollback: None,
            endpoint: Some(EndpointSpec { ports, ..EndpointSpec::default() }),
        },
        spec_version: Version(1),
        previous_spec: None,
        previous_spec_version: None,
        endpoint: None,
        update_status: None,
        job_status: None,
    }
}

fn task(bits: u128, service: &Service) -> Task {
    Task {
        id: TaskId::from_bits(bits),
        meta: Meta::default(),
        service_id: Some(service.id),
        slot: bits as u64,
        node_id: None,
        spec: service.spec.task.clone(),
        spec_version: Version(1),
        service_annotations: Arc::new(service.spec.annotations.clone()),
        status: TaskStatus::default(),
        desired_state: DesiredState::Running,
        networks: Vec::new(),
        endpoint: None,
        assigned_resources: Vec::new(),
        job_iteration: None,
    }
}

fn mesh() -> Object {
    Object::Network(network(1, "ingress").into())
}

fn port(published: u16) -> PortConfig {
    PortConfig { target_port: 80, published_port: published, ..PortConfig::default() }
}

impl Swarm {
    fn new(objects: Vec<Object>) -> Self {
        let mut swarm = Self { store: Store::default(), allocator: Allocator::new(), index: 0 };
        swarm.allocator.start(Timestamp::ZERO, &swarm.store);
        swarm.apply(objects.into_iter().map(StoreAction::Create).collect());
        swarm.settle();
        swarm
    }

    fn apply(&mut self, actions: Vec<StoreAction>) {
        self.index += 1;
        let now = Timestamp::from_secs(1);
        let proposal = Proposal { id: Default::default(), now, atomic: false, actions };
        for event in &self.store.apply(self.index, proposal).events {
            self.allocator.handle(now, event, &self.store);
        }
    }

    fn settle(&mut self) {
        for _ in 0..1_000 {
            let actions = self.allocator.poll_actions(Timestamp::from_secs(1), &self.store);
            if actions.is_empty() {
                return;
            }
            self.apply(actions);
        }
        panic!("the allocator did not converge");
    }

    fn task(&self, bits: u128) -> &Task {
        self.store.tasks().get(TaskId::from_bits(bits)).unwrap()
    }

    /// Returns a node's load balancer addresses.
    fn addresses(&self, bits: u128) -> Vec<String> {
        let node = self.store.nodes().get(NodeId::from_bits(bits)).unwrap();
        node.attachments.values().flat_map(|attachment| &attachment.addresses).map(Cidr::to_string).collect()
    }

    /// Assigns a task to a node, as the scheduler would.
    fn place(&mut self, task: u128, node: u128) {
        let current = self.task(task);
        let status = TaskStatus { state: TaskState::Assigned, ..TaskStatus::default() };
        let id = current.id;
        let read = current.meta.version;
        let node = NodeId::from_bits(node);
        self.apply(vec![StoreAction::AssignTask { id, read, node, resources: Vec::new(), status }]);
        self.settle();
    }

    fn endpoint(&self, bits: u128) -> &ServiceEndpoint {
        self.store.services().get(ServiceId::from_bits(bits)).unwrap().endpoint.as_ref().unwrap()
    }
}

#[test]
fn a_task_without_networks_becomes_pending_immediately() {
    let web = service(1, "web", vec![], &[]);
    let swarm = Swarm::new(vec![Object::Task(task(1, &web).into()), Object::Service(web.into())]);
    let status = &swarm.task(1).status;
    assert_eq!((status.state, status.message.as_str()), (TaskState::Pending, "pending task scheduling"));
    assert!(swarm.task(1).endpoint.is_some());
}

#[test]
fn a_service_without_ports_or_networks_is_not_rewritten() {
    let swarm = Swarm::new(vec![mesh(), Object::Service(service(1, "web", vec![], &[]).into())]);
    let web = swarm.store.services().get(ServiceId::from_bits(1)).unwrap();
    assert_eq!((web.meta.version, &web.endpoint), (Version(1), &None));
}

#[test]
fn services_get_ports_and_tasks_inherit_them() {
    let web = service(1, "web", vec![port(0)], &[]);
    let db = service(2, "db", vec![port(0)], &[]);
    let swarm = Swarm::new(vec![
        mesh(),
        Object::Task(task(1, &web).into()),
        Object::Service(web.into()),
        Object::Service(db.into()),
    ]);
    assert_eq!(swarm.endpoint(1).ports[0].published_port, 30_000);
    assert_eq!(swarm.endpoint(2).ports[0].published_port, 30_001);
    assert_eq!(swarm.task(1).endpoint.as_ref().unwrap().ports[0].published_port, 30_000);
}

#[test]
fn a_port_conflict_blocks_the_task_and_is_reported() {
    let web = service(1, "web", vec![port(8080)], &[]);
    let other = service(2, "other", vec![port(8080)], &[]);
    let mut swarm = Swarm::new(vec![mesh(), Object::Service(web.into())]);
    swarm.apply(vec![
        StoreAction::Create(Object::Task(task(1, &other).into())),
        StoreAction::Create(Object::Service(other.into())),
    ]);
    swarm.settle();
    let expected = "port '8080' is already in use by service 'web' (0000000000000000000000001) as an ingress port";
    assert_eq!((swarm.task(1).status.state, swarm.task(1).status.err.as_str()), (TaskState::New, expected));

    swarm.apply(vec![StoreAction::Remove(ObjectId::Service(ServiceId::from_bits(1)))]);
    swarm.settle();
    assert_eq!(swarm.task(1).status.state, TaskState::Pending);
    assert_eq!(swarm.task(1).status.err, "");
}

#[test]
fn networks_get_subnets_and_vxlan_ids_and_services_get_addresses() {
    let web = service(1, "web", vec![port(80)], &["front"]);
    let swarm = Swarm::new(vec![
        Object::Network(network(1, "ingress").into()),
        Object::Network(network(2, "front").into()),
        Object::Task(task(1, &web).into()),
        Object::Service(web.into()),
    ]);

    let front = swarm.store.networks().get(NetworkId::from_bits(2)).unwrap();
    assert_eq!(front.ipam.as_ref().unwrap().configs[0].subnet, "10.0.1.0/24");
    assert_eq!(front.ipam.as_ref().unwrap().configs[0].gateway, "10.0.1.1");
    assert_eq!(front.driver_state.as_ref().unwrap().options[networks::VXLAN_OPTION], "4097");
    let vips: Vec<String> = swarm.endpoint(1).virtual_ips.iter().map(|vip| vip.address.to_string()).collect();
    assert_eq!(vips, ["10.0.0.2/24", "10.0.1.2/24"]);
    let addresses: Vec<String> = swarm.task(1).networks.iter().map(|a| a.addresses[0].to_string()).collect();
    assert_eq!(addresses, ["10.0.0.3/24", "10.0.1.3/24"]);
}

fn node(bits: u128) -> Node {
    Node::new(NodeId::from_bits(bits), NodeRole::Worker)
}

#[test]
fn every_node_is_on_the_ingress_network_and_on_those_of_its_tasks() {
    let web = service(1, "web", vec![], &["front"]);
    let mut swarm = Swarm::new(vec![
        Object::Node(node(1).into()),
        Object::Node(node(2).into()),
        Object::Network(network(1, "ingress").into()),
        Object::Network(network(2, "front").into()),
        Object::Task(task(1, &web).into()),
        Object::Service(web.into()),
    ]);

    // Nodes 1 and 2 start with only an address on `ingress`.
    assert_eq!(swarm.addresses(1), ["10.0.0.2/24"]);
    assert_eq!(swarm.addresses(2), ["10.0.0.3/24"]);

    // Task 1 brings node 1 onto `front`, where the gateway, the virtual IP and the task hold .1 to .3.
    swarm.place(1, 1);
    assert_eq!(swarm.addresses(1), ["10.0.0.2/24", "10.0.1.4/24"]);
    assert_eq!(swarm.addresses(2), ["10.0.0.3/24"]);

    // A new leader keeps the existing allocations unchanged.
    swarm.allocator.start(Timestamp::ZERO, &swarm.store);
    let log_index_before = swarm.index;
    swarm.settle();
    assert_eq!(swarm.index, log_index_before);

    let status = TaskStatus { state: TaskState::Failed, ..TaskStatus::default() };
    swarm.apply(vec![StoreAction::SetTaskStatus { id: TaskId::from_bits(1), status }]);
    swarm.settle();
    assert_eq!(swarm.addresses(1), ["10.0.0.2/24"], "no task is left on the network");
    let front = NetworkId::from_bits(2);
    assert_eq!(swarm.allocator.networks.in_use(front), 2, "gateway and virtual address");

    swarm.apply(vec![StoreAction::Remove(ObjectId::Node(NodeId::from_bits(1)))]);
    swarm.settle();
    assert_eq!(swarm.allocator.networks.in_use(NetworkId::from_bits(1)), 2, "gateway and the other node");
}

/// Returns the task by which a standalone container on `node` joins a network.
fn attachment_task(bits: u128, node: u128, network: &str) -> Task {
    let attachment = Some(AttachmentSpec { container_id: "c1".to_owned() });
    let config = NetworkAttachmentConfig { target: network.to_owned(), ..Default::default() };
    Task {
        spec: TaskSpec { attachment, networks: vec![config], ..TaskSpec::default() }.into(),
        node_id: Some(NodeId::from_bits(node)),
        service_id: None,
        ..task(bits, &service(1, "none", vec![], &[]))
    }
}

#[test]
fn an_attachment_gets_its_address_without_scheduling() {
    let front = NetworkId::from_bits(2);
    let mut swarm = Swarm::new(vec![
        Object::Node(node(1).into()),
        Object::Network(network(2, "front").into()),
        Object::Task(attachment_task(1, 1, "front").into()),
    ]);

    assert_eq!(swarm.task(1).status.state, TaskState::Assigned);
    assert_eq!(swarm.task(1).networks[0].addresses, ["10.0.0.2/24".parse().unwrap()]);
    assert_eq!(swarm.addresses(1), ["10.0.0.3/24"], "the node's load balancer");

    swarm.apply(vec![StoreAction::Remove(ObjectId::Task(TaskId::from_bits(1)))]);
    swarm.settle();
    assert!(swarm.addresses(1).is_empty(), "the node leaves the network with its last task");
    assert_eq!(swarm.allocator.networks.in_use(front), 1, "only the gateway");
}

#[test]
fn dns_round_robin_has_no_virtual_address() {
    let mut web = service(1, "web", vec![], &["front"]);
    web.spec.endpoint.as_mut().unwrap().mode = EndpointMode::DnsRoundRobin;
    let front = Object::Network(network(2, "front").into());
    let swarm = Swarm::new(vec![front, Object::Task(task(1, &web).into()), Object::Service(web.into())]);
    assert_eq!(swarm.store.services().get(ServiceId::from_bits(1)).unwrap().endpoint, None);
    assert_eq!(swarm.task(1).endpoint.as_ref().unwrap().spec.mode, EndpointMode::DnsRoundRobin);
    assert_eq!(swarm.task(1).networks.len(), 1);
}

#[test]
fn a_missing_network_is_reported() {
    let web = service(1, "web", vec![], &["nowhere"]);
    let mut swarm = Swarm::new(vec![Object::Task(task(1, &web).into()), Object::Service(web.into())]);
    assert_eq!(swarm.task(1).status.err, "network nowhere not found");
    swarm.apply(vec![StoreAction::Create(Object::Network(network(3, "nowhere").into()))]);
    swarm.settle();
    assert_eq!(swarm.task(1).status.state, TaskState::Pending);
}

#[test]
fn a_new_leader_knows_what_is_in_use() {
    let web = service(1, "web", vec![port(0)], &["front"]);
    let front = Object::Network(network(2, "front").into());
    let web_task = Object::Task(task(1, &web).into());
    let mut swarm = Swarm::new(vec![mesh(), front, web_task, Object::Service(web.clone().into())]);
    let taken = swarm.task(1).networks[0].addresses[0];
    swarm.allocator.start(Timestamp::ZERO, &swarm.store);
    swarm.settle();
    swarm.apply(vec![
        StoreAction::Create(Object::Task(task(2, &web).into())),
        StoreAction::Create(Object::Service(service(3, "api", vec![port(0)], &[]).into())),
    ]);
    swarm.settle();
    assert_ne!(swarm.task(2).networks[0].addresses[0], taken);
    assert_eq!(swarm.endpoint(3).ports[0].published_port, 30_001);
}

/// Regression test for simulator seeds 910143, 910371 and 911037, where an address was reallocated while the old task's
/// node was still using it.
#[test]
fn a_new_leader_does_not_reuse_recently_freed_addresses() {
    let web = service(1, "web", Vec::new(), &["front"]);
    let front = Object::Network(network(2, "front").into());
    let mut swarm = Swarm::new(vec![front, Object::Service(web.clone().into())]);
    let mut freed = std::collections::BTreeSet::new();

    for tasks in [[1, 2, 3], [11, 12, 13], [21, 22, 23], [31, 32, 33]] {
        swarm.apply(tasks.map(|bits| StoreAction::Create(Object::Task(task(bits, &web).into()))).into());
        swarm.settle();
        let allocated = tasks.map(|bits| swarm.task(bits).networks[0].addresses[0]);
        assert!(allocated.iter().all(|address| !freed.contains(address)), "{allocated:?} of {freed:?}");

        // Remove the newest tasks so that the store has no record of their addresses.
        let [_oldest, newest @ ..] = tasks;
        freed.extend(newest.map(|bits| swarm.task(bits).networks[0].addresses[0]));
        swarm.apply(newest.map(|bits| StoreAction::Remove(ObjectId::Task(TaskId::from_bits(bits)))).into());

        // A new leader rebuilds its state from the store.
        swarm.allocator.start(Timestamp::ZERO, &swarm.store);
        swarm.settle();
    }
}

/// The allocator claims a node's addresses again whenever the node's attachments change. Doing so must not change which
/// address is allocated next.
#[test]
fn a_node_change_does_not_rewind_the_address_cursor() {
    let front = network(2, "front");
    let back = network(3, "back");
    let web = service(1, "web", Vec::new(), &["front"]);
    let db = service(2, "db", Vec::new(), &["back"]);
    let services = [&web, &db].map(|service| Object::Service(service.clone().into()));
    let objects = [Object::Network(front.into()), Object::Network(back.into()), Object::Node(node(7).into())];
    let mut swarm = Swarm::new(objects.into_iter().chain(services).collect());
    run(&mut swarm, 1, &web);
    let freed = run(&mut swarm, 2, &web);
    swarm.apply(vec![StoreAction::Remove(ObjectId::Task(TaskId::from_bits(2)))]);
    swarm.settle();

    // The first task on the other network changes the node's attachments.
    run(&mut swarm, 3, &db);
    assert_ne!(run(&mut swarm, 4, &web), freed);
}

/// Runs a task on node 7 and returns the task's address.
fn run(swarm: &mut Swarm, bits: u128, owner: &Service) -> Cidr {
    swarm.apply(vec![StoreAction::Create(Object::Task(task(bits, owner).into()))]);
    swarm.settle();
    swarm.place(bits, 7);
    swarm.task(bits).networks[0].addresses[0]
}

/// Regression test for simulator seed 215, where a virtual IP was reallocated as a task's address while other tasks
/// were still serving traffic for that virtual IP.
#[test]
fn a_virtual_ip_stays_reserved_until_its_last_task_terminates() {
    assert_vip_outlives(|web| StoreAction::Remove(ObjectId::Service(web.id)));
    assert_vip_outlives(|web| {
        let mut detached = web.clone();
        Arc::make_mut(&mut detached.spec.task).networks.clear();
        StoreAction::Update(Object::Service(detached.into()))
    });
}

/// Checks that a service's virtual IP stays reserved after `leave_network`, until the service's task is removed.
fn assert_vip_outlives(leave_network: fn(&Service) -> StoreAction) {
    // Use a tiny subnet so that the network fills up.
    let mut front = network(2, "front");
    let configs = vec![IpamConfig { subnet: "10.0.1.0/29".into(), ..IpamConfig::default() }];
    front.spec.ipam = Some(IpamOptions { configs, ..IpamOptions::default() });
    let web = service(1, "web", Vec::new(), &["front"]);
    let task_of_web = Object::Task(task(1, &web).into());
    let mut swarm = Swarm::new(vec![Object::Network(front.into()), Object::Service(web.into()), task_of_web]);
    let vip = swarm.endpoint(1).virtual_ips[0].address;
    assert_eq!(swarm.task(1).endpoint.as_ref().unwrap().virtual_ips[0].address, vip);

    let action = leave_network(swarm.store.services().get(ServiceId::from_bits(1)).unwrap());
    swarm.apply(vec![action]);
    swarm.settle();

    // A new leader must also keep the virtual IP reserved.
    swarm.allocator.start(Timestamp::ZERO, &swarm.store);

    // Six more services ask for a virtual IP. Of the six usable addresses, the gateway, the old virtual IP and the
    // task hold three.
    let other_services = 10..16;
    let others: Vec<_> = other_services.clone().filter_map(|bits| allocate_vip(&mut swarm, bits)).collect();
    assert_eq!(others.len(), 3, "{others:?}: the network is full");
    assert!(!others.contains(&vip), "{others:?}");

    // Removing the task frees two addresses: its own and the old virtual IP.
    swarm.apply(vec![StoreAction::Remove(ObjectId::Task(TaskId::from_bits(1)))]);
    swarm.settle();
    let addresses: Vec<Cidr> = other_services
        .filter_map(|bits| swarm.store.services().get(ServiceId::from_bits(bits))?.endpoint.clone())
        .flat_map(|endpoint| endpoint.virtual_ips.into_iter().map(|vip| vip.address))
        .collect();
    assert_eq!(addresses.len(), 5, "the blocked services should get the freed addresses: {addresses:?}");
    assert!(addresses.contains(&vip), "{addresses:?}");
}

/// Creates a service on the network `front` and returns its virtual IP, if it got one.
fn allocate_vip(swarm: &mut Swarm, bits: u128) -> Option<Cidr> {
    let other = service(bits, &format!("other{bits}"), Vec::new(), &["front"]);
    swarm.apply(vec![StoreAction::Create(Object::Service(other.into()))]);
    swarm.settle();
    let created = swarm.store.services().get(ServiceId::from_bits(bits)).unwrap();
    created.endpoint.as_ref().map(|endpoint| endpoint.virtual_ips[0].address)
}
