//! Checks that nothing is allocated twice or leaked, in both long and random sequences of operations.

use std::collections::BTreeMap;
use std::net::IpAddr;

use proptest::prelude::*;

use super::*;

/// An operation on the swarm. The numbers in each variant select the existing objects to operate on.
#[derive(Debug, Clone)]
enum Op {
    CreateNetwork {
        ipv6: bool,
        small: bool,
    },
    RemoveNetwork(u8),
    CreateService {
        networks: Vec<u8>,
        ports: u8,
        dnsrr: bool,
    },
    UpdateService {
        index: u8,
        networks: Vec<u8>,
        ports: u8,
    },
    RemoveService(u8),
    CreateTask(u8),
    Place {
        task: u8,
        node: u8,
    },
    End(u8),
    RemoveTask(u8),
    Attach {
        network: u8,
        node: u8,
    },
    AddNode,
    RemoveNode(u8),
    /// Leadership changes, and the new allocator rebuilds its state from the store.
    NewLeader,
    /// One of the allocator's proposals is dropped before it reaches the log.
    LoseProposal,
}

fn op() -> impl Strategy<Value = Op> {
    let networks = || proptest::collection::vec(any::<u8>(), 0..3);
    prop_oneof![
        2 => (any::<bool>(), any::<bool>()).prop_map(|(ipv6, small)| Op::CreateNetwork { ipv6, small }),
        1 => any::<u8>().prop_map(Op::RemoveNetwork),
        3 => (networks(), 0u8..3, any::<bool>())
            .prop_map(|(networks, ports, dnsrr)| Op::CreateService { networks, ports, dnsrr }),
        2 => (any::<u8>(), networks(), 0u8..3)
            .prop_map(|(index, networks, ports)| Op::UpdateService { index, networks, ports }),
        2 => any::<u8>().prop_map(Op::RemoveService),
        8 => any::<u8>().prop_map(Op::CreateTask),
        6 => (any::<u8>(), any::<u8>()).prop_map(|(task, node)| Op::Place { task, node }),
        4 => any::<u8>().prop_map(Op::End),
        3 => any::<u8>().prop_map(Op::RemoveTask),
        2 => (any::<u8>(), any::<u8>()).prop_map(|(network, node)| Op::Attach { network, node }),
        1 => Just(Op::AddNode),
        1 => any::<u8>().prop_map(Op::RemoveNode),
        1 => Just(Op::NewLeader),
        1 => Just(Op::LoseProposal),
    ]
}

/// The simulated swarm that the test applies its operations to.
struct Simulation {
    swarm: Swarm,
    next: u128,
}

fn pick<T: Clone>(all: Vec<T>, number: u8) -> Option<T> {
    (!all.is_empty()).then(|| all[usize::from(number) % all.len()].clone())
}

impl Simulation {
    fn new() -> Self {
        Self { swarm: Swarm::new(vec![mesh(), Object::Node(node(1).into())]), next: 10 }
    }

    fn create(&mut self, object: Object) {
        self.swarm.apply(vec![StoreAction::Create(object)]);
    }

    fn next_id(&mut self) -> u128 {
        self.next += 1;
        self.next
    }

    fn overlays(&self) -> Vec<String> {
        self.swarm.store.networks().iter().filter(|n| !n.spec.ingress).map(|n| n.id.to_string()).collect()
    }

    fn attachments(&self, numbers: &[u8]) -> Vec<NetworkAttachmentConfig> {
        let targets = numbers.iter().filter_map(|number| pick(self.overlays(), *number));
        targets.map(|target| NetworkAttachmentConfig { target, ..Default::default() }).collect()
    }

    fn services(&self) -> Vec<Arc<Service>> {
        self.swarm.store.services().iter().cloned().collect()
    }

    fn tasks(&self) -> Vec<Arc<Task>> {
        self.swarm.store.tasks().iter().cloned().collect()
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.swarm.store.nodes().iter().map(|node| node.id).collect()
    }

    /// Applies `op` to the objects that its numbers `pick`. Does nothing if there is no suitable object.
    fn apply_op(&mut self, op: &Op) {
        match op {
            Op::CreateNetwork { ipv6, small } => self.create_network(*ipv6, *small),
            Op::RemoveNetwork(number) => self.remove_unused_network(*number),

            Op::CreateService { networks, ports, dnsrr } => self.create_service(networks, *ports, *dnsrr),
            Op::UpdateService { index, networks, ports } => self.update_service(*index, networks, *ports),
            Op::RemoveService(number) => {
                if let Some(service) = pick(self.services(), *number) {
                    self.swarm.apply(vec![StoreAction::Remove(ObjectId::Service(service.id))]);
                }
            }

            Op::CreateTask(number) => {
                if let Some(service) = pick(self.services(), *number) {
                    let bits = self.next_id();
                    self.create(Object::Task(task(bits, &service).into()));
                }
            }
            Op::Place { task, node } => {
                let pending = self.tasks().into_iter().filter(|t| t.status.state == TaskState::Pending).collect();
                if let (Some(task), Some(node)) = (pick(pending, *task), pick(self.nodes(), *node)) {
                    self.swarm.place(task.id.bits(), node.bits());
                }
            }
            Op::End(number) => {
                let alive = self.tasks().into_iter().filter(|t| !t.status.state.is_terminal()).collect();
                if let Some(task) = pick(alive, *number) {
                    let status = TaskStatus { state: TaskState::Failed, ..task.status.clone() };
                    self.swarm.apply(vec![StoreAction::SetTaskStatus { id: task.id, status }]);
                }
            }
            Op::RemoveTask(number) => {
                if let Some(task) = pick(self.tasks(), *number) {
                    self.swarm.apply(vec![StoreAction::Remove(ObjectId::Task(task.id))]);
                }
            }
            Op::Attach { network, node } => self.attach_container(*network, *node),

            Op::AddNode => {
                let bits = self.next_id();
                self.create(Object::Node(node(bits).into()));
            }
            Op::RemoveNode(number) => self.remove_node(*number),

            Op::NewLeader => {
                self.swarm.allocator = Allocator::new();
                self.swarm.allocator.start(Timestamp::ZERO, &self.swarm.store);
            }
            Op::LoseProposal => drop(self.swarm.allocator.poll_actions(Timestamp::ZERO, &self.swarm.store)),
        }
    }

    fn create_network(&mut self, ipv6: bool, small: bool) {
        let bits = self.next_id();
        let mut new = network(bits, &format!("n{bits}"));
        new.spec.ipv6 = ipv6;
        if small {
            // Use a tiny subnet so that it fills up quickly.
            let subnet = format!("192.168.{}.0/29", bits % 256);
            let configs = vec![IpamConfig { subnet, ..IpamConfig::default() }];
            new.spec.ipam = Some(IpamOptions { configs, ..IpamOptions::default() });
        }
        self.create(Object::Network(new.into()));
    }

    fn remove_unused_network(&mut self, number: u8) {
        // The control API refuses to remove a network that a service or attachment uses.
        let used: BTreeSet<String> = self
            .services()
            .iter()
            .flat_map(|service| service.spec.task.networks.clone())
            .chain(self.tasks().iter().flat_map(|task| task.spec.networks.clone()))
            .map(|config| config.target)
            .collect();
        let free = self.overlays().into_iter().filter(|id| !used.contains(id)).collect();
        if let Some(id) = pick(free, number) {
            self.swarm.apply(vec![StoreAction::Remove(ObjectId::Network(id.parse().unwrap()))]);
        }
    }

    fn create_service(&mut self, networks: &[u8], port_count: u8, dnsrr: bool) {
        let bits = self.next_id();
        let ports = (0..port_count).map(|_| port(0)).collect();
        let mut new = service(bits, &format!("s{bits}"), ports, &[]);
        new.spec.task = TaskSpec { networks: self.attachments(networks), ..TaskSpec::default() }.into();
        let endpoint = new.spec.endpoint.as_mut().unwrap();
        if dnsrr && endpoint.ports.is_empty() {
            endpoint.mode = EndpointMode::DnsRoundRobin;
        }
        self.create(Object::Service(new.into()));
    }

    fn update_service(&mut self, index: u8, networks: &[u8], port_count: u8) {
        if let Some(old) = pick(self.services(), index) {
            let mut new = Service::clone(&old);
            new.spec.task = TaskSpec { networks: self.attachments(networks), ..TaskSpec::default() }.into();
            let endpoint = new.spec.endpoint.as_mut().unwrap();
            if endpoint.mode == EndpointMode::Vip {
                endpoint.ports = (0..port_count).map(|number| port(9_000 + u16::from(number))).collect();
            }
            self.swarm.apply(vec![StoreAction::Update(Object::Service(new.into()))]);
        }
    }

    fn attach_container(&mut self, network: u8, node: u8) {
        let networks = self.attachments(&[network]);
        if !networks.is_empty()
            && let Some(node) = pick(self.nodes(), node)
        {
            let bits = self.next_id();
            let mut new = task(bits, &service(1, "none", vec![], &[]));
            let attachment = Some(AttachmentSpec { container_id: format!("c{bits}") });
            new.spec = TaskSpec { attachment, networks, ..TaskSpec::default() }.into();
            new.service_id = None;
            new.node_id = Some(node);
            self.create(Object::Task(new.into()));
        }
    }

    fn remove_node(&mut self, number: u8) {
        if self.nodes().len() > 1
            && let Some(id) = pick(self.nodes(), number)
        {
            let mut actions = Vec::new();
            for task in self.tasks().into_iter().filter(|task| task.node_id == Some(id)) {
                let status = TaskStatus { state: TaskState::Orphaned, ..task.status.clone() };
                actions.push(StoreAction::SetTaskStatus { id: task.id, status });
            }
            actions.push(StoreAction::Remove(ObjectId::Node(id)));
            self.swarm.apply(actions);
        }
    }

    /// Computes the owners of each address from the store alone.
    fn holders(&self) -> BTreeMap<(NetworkId, IpAddr), BTreeSet<String>> {
        let store = &self.swarm.store;
        let mut holders: BTreeMap<(NetworkId, IpAddr), BTreeSet<String>> = BTreeMap::new();
        let mut hold = |network, address, holder| holders.entry((network, address)).or_default().insert(holder);

        for network in store.networks().iter() {
            for config in network.ipam.iter().flat_map(|ipam| &ipam.configs) {
                hold(network.id, config.gateway.parse().unwrap(), "gateway".to_owned());
            }
        }

        for service in store.services().iter() {
            for vip in service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips) {
                hold(vip.network_id, vip.address.address, format!("service {}", service.id));
            }
        }

        for task in store.tasks().iter().filter(|task| !task.status.state.is_terminal()) {
            for attachment in &task.networks {
                for cidr in &attachment.addresses {
                    hold(attachment.network_id, cidr.address, format!("task {}", task.id));
                }
            }
            // A task holds the virtual IPs that it was created with, even if its service no longer has them.
            for vip in task.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips) {
                let service = task.service_id.map(|service| service.to_string()).unwrap_or_default();
                hold(vip.network_id, vip.address.address, format!("service {service}"));
            }
        }

        for node in store.nodes().iter() {
            for attachment in node.attachments.values() {
                for cidr in &attachment.addresses {
                    hold(attachment.network_id, cidr.address, format!("node {}", node.id));
                }
            }
        }

        holders.retain(|(network, _), _| store.networks().get(*network).is_some());
        holders
    }

    fn check(&self) {
        assert!(self.swarm.allocator.networks.is_settled());

        // No address has two holders.
        let holders = self.holders();
        for ((network, address), names) in &holders {
            assert_eq!(names.len(), 1, "{address} on {network} is held by {names:?}");
        }

        // The allocator counts as many used addresses as the store holds.
        let store = &self.swarm.store;
        for network in store.networks().iter() {
            let known = holders.keys().filter(|(id, _)| *id == network.id).count();
            assert_eq!(self.swarm.allocator.networks.in_use(network.id), known, "on {}", network.spec.annotations.name);
        }

        // A live, allocated task has one address per IP family on each of its networks.
        for task in store.tasks().iter().filter(|t| t.status.state > TaskState::New && !t.status.state.is_terminal()) {
            for attachment in &task.networks {
                let Some(network) = store.networks().get(attachment.network_id) else { continue };
                let families = if network.spec.ipv6 { 2 } else { 1 };
                assert_eq!(attachment.addresses.len(), families, "task {} on {}", task.id, network.id);
            }
        }

        // No two services share a published port.
        let mut ports = BTreeMap::new();
        for service in store.services().iter() {
            for port in service.endpoint.iter().flat_map(|endpoint| &endpoint.ports) {
                let other = ports.insert((port.protocol, port.published_port), service.id);
                assert!(other.is_none_or(|other| other == service.id), "port {} twice", port.published_port);
            }
        }
    }

    /// Removes all tasks and services, and checks that no address leaked.
    fn end(&mut self) {
        let tasks = self.tasks().into_iter().map(|task| ObjectId::Task(task.id));
        let services = self.services().into_iter().map(|service| ObjectId::Service(service.id));
        let removals: Vec<StoreAction> = tasks.chain(services).map(StoreAction::Remove).collect();
        self.swarm.apply(removals);
        self.swarm.settle();
        self.check();
        for network in self.swarm.store.networks().iter().filter(|network| network.ipam.is_some()) {
            let gateways = if network.spec.ipv6 { 2 } else { 1 };
            let nodes = if network.spec.ingress { self.nodes().len() } else { 0 };
            assert_eq!(self.swarm.allocator.networks.in_use(network.id), gateways + nodes);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn nothing_is_allocated_twice_or_leaked(ops in proptest::collection::vec(op(), 1..120)) {
        let mut sim = Simulation::new();
        for op in &ops {
            sim.apply_op(op);
            if !matches!(op, Op::LoseProposal) {
                sim.swarm.settle();
                sim.check();
            }
        }
        sim.end();
    }
}

/// Creates and removes services on three networks, one of them with IPv6. Covers dynamic and fixed ports, DNS round
/// robin and attached containers.
#[test]
fn ten_thousand_tasks_and_services_leave_nothing_behind() {
    let mut sim = Simulation::new();
    for (bits, name) in [(2, "front"), (3, "back"), (4, "six")] {
        let mut new = network(bits, name);
        new.spec.ipv6 = name == "six";
        sim.create(Object::Network(new.into()));
    }
    sim.swarm.settle();

    // Each of the 100 rounds creates one service and 99 tasks.
    for round in 1..=100u8 {
        let uses_mesh = !round.is_multiple_of(5);
        let web = create_on_three_networks(&mut sim, uses_mesh);

        let tasks: Vec<u128> = (0..99).map(|_| sim.next_id()).collect();
        let create = |bits: &u128| StoreAction::Create(Object::Task(task(*bits, &web).into()));
        sim.swarm.apply(tasks.iter().map(create).collect());
        sim.apply_op(&Op::Attach { network: round, node: 0 });
        sim.swarm.settle();

        assign_to_first_node(&mut sim.swarm, &tasks);

        // The mesh adds the ingress network. There is one virtual IP per network, and a second on `six` for IPv6.
        let first_task = sim.swarm.task(tasks[0]);
        assert_eq!(first_task.networks.len(), if uses_mesh { 4 } else { 3 });
        let endpoint = first_task.endpoint.as_ref().unwrap();
        assert_eq!(endpoint.virtual_ips.len(), if uses_mesh { 5 } else { 0 });

        // Now and then, check the invariants, change the leader and lose a proposal.
        if round % 10 == 1 {
            sim.check();
            sim.apply_op(&Op::NewLeader);
            sim.apply_op(&Op::LoseProposal);
        }

        tear_down(&mut sim, web.id, &tasks);

        let in_use = |bits| sim.swarm.allocator.networks.in_use(NetworkId::from_bits(bits));
        let [ingress, front, back, six] = [1, 2, 3, 4].map(in_use);
        assert_eq!(ingress, 2, "the gateway and the node");
        assert_eq!([front, back, six], [1, 1, 2], "one gateway per IP family");
        assert_eq!(sim.swarm.allocator.ports.in_use(), 0, "in round {round}");
    }

    sim.end();
}

/// Creates a service that either publishes ports on the routing mesh or uses DNS round robin.
fn create_on_three_networks(sim: &mut Simulation, uses_mesh: bool) -> Service {
    let service_bits = sim.next_id();
    let ports = vec![port(0), port(8_080), PortConfig { protocol: PortProtocol::Udp, ..port(0) }];
    let mut web = service(service_bits, &format!("s{service_bits}"), ports, &["front", "back", "six"]);
    if !uses_mesh {
        // DNS round robin can't be used with the routing mesh.
        web.spec.endpoint = Some(EndpointSpec { mode: EndpointMode::DnsRoundRobin, ports: Vec::new() });
    }
    sim.create(Object::Service(web.clone().into()));
    web
}

/// Fails every second task, removes the service, and only then removes its tasks and all attached containers.
fn tear_down(sim: &mut Simulation, service: ServiceId, tasks: &[u128]) {
    let terminations = tasks.iter().step_by(2).map(|bits| StoreAction::SetTaskStatus {
        id: TaskId::from_bits(*bits),
        status: TaskStatus { state: TaskState::Failed, ..TaskStatus::default() },
    });
    sim.swarm.apply(terminations.collect());
    sim.swarm.apply(vec![StoreAction::Remove(ObjectId::Service(service))]);
    let attached = sim.tasks().into_iter().filter(|task| task.spec.attachment.is_some()).map(|task| task.id);
    let ids = attached.chain(tasks.iter().map(|bits| TaskId::from_bits(*bits)));
    sim.swarm.apply(ids.map(|id| StoreAction::Remove(ObjectId::Task(id))).collect());
    sim.swarm.settle();
}

/// Assigns the tasks to node 1, and then lets the allocator settle.
fn assign_to_first_node(swarm: &mut Swarm, tasks: &[u128]) {
    for bits in tasks {
        let read = swarm.task(*bits).meta.version;
        let status = TaskStatus { state: TaskState::Assigned, ..TaskStatus::default() };
        let id = TaskId::from_bits(*bits);
        let node = NodeId::from_bits(1);
        swarm.apply(vec![StoreAction::AssignTask { id, read, node, resources: Vec::new(), status }]);
    }
    swarm.settle();
}
