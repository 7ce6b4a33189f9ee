//! Tests for subnets, ranges, gateways and requested addresses.

use super::*;

fn config(subnet: &str, range: &str, gateway: &str) -> IpamConfig {
    let [subnet, range, gateway] = [subnet, range, gateway].map(str::to_owned);
    IpamConfig { subnet, range, gateway, ..IpamConfig::default() }
}

/// Creates a swarm with a `front` network (ID 2) that has the given subnets, and a service on it with `tasks` tasks.
fn swarm(configs: Vec<IpamConfig>, ipv6: bool, tasks: u128) -> Swarm {
    let mut front = network(2, "front");
    front.spec.ipv6 = ipv6;
    front.spec.ipam = Some(IpamOptions { configs, ..IpamOptions::default() });
    let web = service(1, "web", vec![], &["front"]);
    let mut objects: Vec<Object> = (1..=tasks).map(|bits| Object::Task(task(bits, &web).into())).collect();
    objects.extend([mesh(), Object::Node(node(1).into()), Object::Network(front.into()), Object::Service(web.into())]);
    Swarm::new(objects)
}

fn configs(swarm: &Swarm) -> Vec<[String; 2]> {
    let front = swarm.store.networks().get(NetworkId::from_bits(2)).unwrap();
    front.ipam.as_ref().unwrap().configs.iter().map(|c| [c.subnet.clone(), c.gateway.clone()]).collect()
}

fn addresses(swarm: &Swarm, task: u128) -> Vec<String> {
    swarm.task(task).networks[0].addresses.iter().map(Cidr::to_string).collect()
}

fn vips(swarm: &Swarm) -> Vec<String> {
    swarm.endpoint(1).virtual_ips.iter().map(|vip| vip.address.to_string()).collect()
}

#[test]
fn a_range_limits_allocation_and_the_gateway_is_configurable() {
    let swarm = swarm(vec![config("10.5.0.0/16", "10.5.7.0/24", "10.5.255.254")], false, 1);
    assert_eq!(configs(&swarm), [["10.5.0.0/16", "10.5.255.254"]]);
    assert_eq!(vips(&swarm), ["10.5.7.0/16"]);
    assert_eq!(addresses(&swarm, 1), ["10.5.7.1/16"]);
    let quirk = self::swarm(vec![config("10.5.0.0/16", "10.5.7.0/24", "")], false, 1);
    assert_eq!(configs(&quirk)[0][1], "10.5.7.0", "Docker takes the gateway from the range as well");
}

#[test]
fn reserved_addresses_are_not_allocated() {
    let mut with_reserved = config("10.5.0.0/29", "", "");
    let reserved = [("router", "10.5.0.1"), ("printer", "10.5.0.3")];
    with_reserved.reserved =
        reserved.into_iter().map(|(name, address)| (name.to_owned(), address.to_owned())).collect();
    let swarm = swarm(vec![with_reserved], false, 2);
    assert_eq!(configs(&swarm), [["10.5.0.0/29", "10.5.0.2"]]);
    assert_eq!(vips(&swarm), ["10.5.0.4/29"]);
    assert_eq!([addresses(&swarm, 1), addresses(&swarm, 2)].concat(), ["10.5.0.5/29", "10.5.0.6/29"]);
}

#[test]
fn a_full_subnet_overflows_into_the_next() {
    let both = vec![config("10.5.0.0/30", "", ""), config("10.6.0.0/24", "", "")];
    let swarm = swarm(both, false, 2);
    assert_eq!(vips(&swarm), ["10.5.0.2/30"]);
    assert_eq!([addresses(&swarm, 1), addresses(&swarm, 2)].concat(), ["10.6.0.2/24", "10.6.0.3/24"]);
    let front = swarm.store.networks().get(NetworkId::from_bits(2)).unwrap();
    let ids = &front.driver_state.as_ref().unwrap().options[networks::VXLAN_OPTION];
    assert_eq!(ids, "4097,4098", "one for each subnet");
}

#[test]
fn a_full_network_blocks_tasks_until_an_address_is_freed() {
    let mut swarm = swarm(vec![config("10.5.0.0/29", "", "")], false, 5);
    let states = |swarm: &Swarm| (1..=5).map(|bits| swarm.task(bits).status.state).collect::<Vec<_>>();
    use TaskState::{New, Pending};
    assert_eq!(states(&swarm), [Pending, Pending, Pending, Pending, New]);
    assert_eq!(swarm.task(5).status.err, "could not find an available IP on network front");
    swarm.apply(vec![StoreAction::Remove(ObjectId::Task(TaskId::from_bits(2)))]);
    swarm.settle();
    assert_eq!(swarm.task(5).status.state, Pending);
    assert_eq!(addresses(&swarm, 5), ["10.5.0.4/29"]);
}

#[test]
fn tasks_services_and_nodes_get_both_ipv4_and_ipv6() {
    let mut swarm = swarm(vec![config("fd05::/64", "", "")], true, 1);
    assert_eq!(configs(&swarm), [["10.0.1.0/24", "10.0.1.1"], ["fd05::/64", "fd05::1"]]);
    assert_eq!(vips(&swarm), ["10.0.1.2/24", "fd05::2/64"]);
    assert_eq!(addresses(&swarm, 1), ["10.0.1.3/24", "fd05::3/64"]);
    swarm.place(1, 1);
    assert_eq!(swarm.addresses(1), ["10.0.0.2/24", "10.0.1.4/24", "fd05::4/64"]);
}

#[test]
fn the_default_ipv6_subnet_is_derived_from_the_cluster_id() {
    fn subnets_of_cluster(id: u128) -> Vec<String> {
        let cluster = Cluster {
            default_address_pool: vec!["172.30.0.0/16".to_owned(), "172.20.0.0/16".to_owned()],
            subnet_size: 26,
            ..Cluster::new(ClusterId::from_bits(id))
        };
        let mut one = network(2, "one");
        one.spec.ipv6 = true;
        let mut two = network(3, "two");
        two.spec.ipv6 = true;
        let networks = [one, two].map(|network| Object::Network(network.into()));
        let swarm = Swarm::new(std::iter::once(Object::Cluster(cluster.into())).chain(networks).collect());

        let allocated = swarm.store.networks().iter();
        allocated.flat_map(|n| &n.ipam.as_ref().unwrap().configs).map(|config| config.subnet.clone()).collect()
    }

    // The IPv6 prefix is `fd` followed by the first ten hex digits of the ID.
    let id = 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef;
    let subnets = subnets_of_cluster(id);
    assert_eq!(subnets, ["172.20.0.0/26", "fd01:2345:6789::/64", "172.20.0.64/26", "fd01:2345:6789:1::/64"]);
    assert_eq!(subnets_of_cluster(id), subnets);

    let other_id = 0x9923_4567_89ab_cdef_0123_4567_89ab_cdef;
    assert_ne!(subnets_of_cluster(other_id), subnets);
}

#[test]
fn a_requested_address_is_allocated_or_reported_as_in_use() {
    let subnets = vec![config("10.5.0.0/24", "10.5.0.128/25", ""), config("fd05::/64", "", "")];
    let ipv6 = true;
    let service_tasks = 1;
    let mut swarm = swarm(subnets, ipv6, service_tasks);

    swarm.apply(vec![
        attach_container(11, &["10.5.0.9", "fd05::99"]),
        attach_container(12, &["10.5.0.9"]),
        attach_container(13, &["10.7.0.1"]),
    ]);
    swarm.settle();

    assert_eq!(addresses(&swarm, 11), ["10.5.0.9/24", "fd05::99/64"]);
    assert_eq!(swarm.task(12).status.err, "Address already in use: 10.5.0.9");
    assert_eq!(swarm.task(13).status.err, "address 10.7.0.1 is not on network front");

    // Task 12 gets the address once task 11 has released it.
    swarm.apply(vec![StoreAction::Remove(ObjectId::Task(TaskId::from_bits(11)))]);
    swarm.settle();
    assert_eq!(addresses(&swarm, 12)[0], "10.5.0.9/24");
}

/// Creates the task of a standalone container that requests addresses on `front`.
fn attach_container(bits: u128, requested: &[&str]) -> StoreAction {
    let mut attached = task(bits, &service(9, "none", vec![], &[]));
    let addresses = requested.iter().map(|text| (*text).to_owned()).collect();
    let networks =
        vec![NetworkAttachmentConfig { target: "front".to_owned(), addresses, ..NetworkAttachmentConfig::default() }];
    let attachment = Some(AttachmentSpec { container_id: format!("c{bits}") });
    attached.spec = TaskSpec { attachment, networks, ..TaskSpec::default() }.into();
    attached.node_id = Some(NodeId::from_bits(1));
    attached.service_id = None;
    StoreAction::Create(Object::Task(attached.into()))
}

#[test]
fn vxlan_ids_honour_requests_and_are_not_reused_immediately() {
    let mut requested = network(5, "asked");
    requested.spec.driver.as_mut().unwrap().options.insert(networks::VXLAN_OPTION.to_owned(), "77".to_owned());
    let mut swarm =
        Swarm::new(vec![mesh(), Object::Network(network(2, "one").into()), Object::Network(requested.into())]);
    let id = |swarm: &Swarm, bits| {
        let network = swarm.store.networks().get(NetworkId::from_bits(bits)).unwrap();
        network.driver_state.as_ref().unwrap().options[networks::VXLAN_OPTION].clone()
    };
    assert_eq!([id(&swarm, 1), id(&swarm, 2), id(&swarm, 5)], ["4096", "4097", "77"]);
    swarm.apply(vec![StoreAction::Remove(ObjectId::Network(NetworkId::from_bits(2)))]);
    swarm.apply(vec![StoreAction::Create(Object::Network(network(3, "two").into()))]);
    swarm.settle();
    assert_eq!(id(&swarm, 3), "4098");
}

#[test]
fn a_node_local_network_allocates_no_addresses() {
    let mut host = network(4, "host");
    host.spec.driver = Some(Driver { name: "host".to_owned(), ..Driver::default() });
    let web = service(1, "web", vec![], &["host"]);
    let mut swarm = Swarm::new(vec![
        Object::Node(node(1).into()),
        Object::Network(host.into()),
        Object::Task(task(1, &web).into()),
        Object::Service(web.into()),
    ]);
    assert_eq!(swarm.task(1).status.state, TaskState::Pending);
    assert_eq!(addresses(&swarm, 1), [""; 0]);
    assert!(swarm.endpoint(1).virtual_ips.is_empty());
    swarm.place(1, 1);
    assert_eq!(swarm.addresses(1), [""; 0], "nodes have no address on it either");
}

#[test]
fn updating_a_service_reallocates_its_ports_and_virtual_ips() {
    let web = service(1, "web", vec![port(8080)], &["front"]);
    let networks = [network(2, "front"), network(3, "back")].map(|network| Object::Network(network.into()));
    let mut swarm = Swarm::new([mesh(), Object::Service(web.into())].into_iter().chain(networks).collect());

    // The subnets are 10.0.0.0/24 for `ingress`, 10.0.1.0/24 for `front` and 10.0.2.0/24 for `back`.
    let vips = update_web(&mut swarm, |_| {});
    assert_eq!(vips, ["10.0.0.2/24", "10.0.1.2/24"]);
    assert_eq!(published_ports(&swarm), [8080]);

    let vips = update_web(&mut swarm, |spec| set_networks(spec, &["back", "front"]));
    assert_eq!(vips, ["10.0.0.2/24", "10.0.1.2/24", "10.0.2.2/24"]);
    let vips = update_web(&mut swarm, |spec| set_networks(spec, &["back"]));
    assert_eq!(vips, ["10.0.0.2/24", "10.0.2.2/24"]);

    update_web(&mut swarm, |spec| spec.endpoint.as_mut().unwrap().ports = vec![port(0), port(9090)]);
    assert_eq!(published_ports(&swarm), [30_000, 9090], "port 0 gets the first dynamic port");

    // Without published ports, the service leaves `ingress`.
    let vips = update_web(&mut swarm, |spec| spec.endpoint.as_mut().unwrap().ports.clear());
    assert_eq!(vips, ["10.0.2.2/24"]);
    assert!(published_ports(&swarm).is_empty());

    // DNS round robin needs no virtual IPs.
    let vips = update_web(&mut swarm, |spec| spec.endpoint.as_mut().unwrap().mode = EndpointMode::DnsRoundRobin);
    assert_eq!(vips, [""; 0]);
    for network_id in [1, 2, 3] {
        assert_eq!(swarm.allocator.networks.in_use(NetworkId::from_bits(network_id)), 1, "the gateway");
    }
}

/// Edits service 1 and returns its resulting virtual IPs.
fn update_web(swarm: &mut Swarm, edit: impl FnOnce(&mut ServiceSpec)) -> Vec<String> {
    let mut web = Service::clone(swarm.store.services().get(ServiceId::from_bits(1)).unwrap());
    edit(&mut web.spec);
    swarm.apply(vec![StoreAction::Update(Object::Service(web.into()))]);
    swarm.settle();
    swarm.endpoint(1).virtual_ips.iter().map(|vip| vip.address.to_string()).collect()
}

fn published_ports(swarm: &Swarm) -> Vec<u16> {
    swarm.endpoint(1).ports.iter().map(|port| port.published_port).collect()
}

fn set_networks(spec: &mut ServiceSpec, names: &[&str]) {
    let attach = |name: &&str| NetworkAttachmentConfig { target: (*name).to_owned(), ..Default::default() };
    Arc::make_mut(&mut spec.task).networks = names.iter().map(attach).collect();
}
