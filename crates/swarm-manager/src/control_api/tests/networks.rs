//! Tests for network validation and its Docker-compatible error messages.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use swarm_types::*;

use super::fixture::{Leader, publishing, spec};
use crate::control_api::*;

fn create(name: &str, edit: impl FnOnce(&mut NetworkSpec)) -> ControlRequest {
    let mut spec = NetworkSpec { annotations: Annotations::named(name), ..NetworkSpec::default() };
    edit(&mut spec);
    ControlRequest::CreateNetwork(Box::new(spec))
}

fn config(subnet: &str, range: &str, gateway: &str) -> IpamConfig {
    let [subnet, range, gateway] = [subnet, range, gateway].map(str::to_owned);
    IpamConfig { subnet, range, gateway, ..IpamConfig::default() }
}

fn with(configs: Vec<IpamConfig>) -> ControlRequest {
    create("n", |spec| spec.ipam = Some(IpamOptions { configs, ..IpamOptions::default() }))
}

fn subnet(text: &str) -> ControlRequest {
    with(vec![config(text, "", "")])
}

#[test]
fn invalid_subnets_and_addresses_are_refused() {
    let mut leader = Leader::of(1, 0);
    let only_subnet = |text: &str| config(text, "", "");
    let range = |text: &str| config("10.1.0.0/24", text, "");
    let gateway = |text: &str| config("10.1.0.0/24", "", text);
    let mut aux = only_subnet("10.1.0.0/24");
    aux.reserved = [("router".to_owned(), "10.2.0.1".to_owned())].into();

    for (ipam, message) in [
        (only_subnet("10.1"), "invalid subnet 10.1: invalid CIDR block notation"),
        (only_subnet("10.1.0.0/33"), "invalid subnet 10.1.0.0/33: invalid CIDR block notation"),
        (only_subnet("10.1.0.7/24"), "invalid subnet 10.1.0.7/24: it should be 10.1.0.0/24"),
        (range("x"), "invalid ip-range x: invalid CIDR block notation"),
        (range("10.2.0.0/25"), "invalid ip-range 10.2.0.0/25: parent subnet 10.1.0.0/24 doesn't contain ip-range"),
        (range("fd00::/64"), "invalid ip-range fd00::/64: parent subnet is an IPv4 block"),
        (gateway("x"), "invalid gateway x: invalid address"),
        (gateway("10.1.1.1"), "invalid gateway 10.1.1.1: parent subnet 10.1.0.0/24 doesn't contain this address"),
        (gateway("fd00::1"), "invalid gateway fd00::1: parent subnet is an IPv4 block"),
        (aux, "invalid auxiliary address router: parent subnet 10.1.0.0/24 doesn't contain this address"),
    ] {
        assert_eq!(leader.refused(&with(vec![ipam])), format!("invalid network config:\n{message}"));
    }
}

#[test]
fn all_errors_in_a_subnet_config_are_listed() {
    let mut leader = Leader::of(1, 0);
    let many = config("10.1.0.7/24", "10.1.0.0/16", "");
    let message = leader.refused(&with(vec![many]));
    assert_eq!(
        message,
        "invalid network config:\n* invalid subnet 10.1.0.7/24: it should be 10.1.0.0/24\n* invalid ip-range \
         10.1.0.0/16: CIDR block is bigger than its parent subnet 10.1.0.7/24"
    );
}

#[test]
fn a_gateway_must_be_a_free_address() {
    let mut leader = Leader::of(1, 0);

    // The gateway can't be the network address, the broadcast address or a reserved address.
    for (gateway, reserved) in [("10.1.0.0", None), ("10.1.0.255", None), ("10.1.0.9", Some("10.1.0.9"))] {
        let mut taken = config("10.1.0.0/24", "", gateway);
        taken.reserved = reserved.into_iter().map(|text| ("a".to_owned(), text.to_owned())).collect();
        assert!(leader.refused(&with(vec![taken])).ends_with("Address already in use"), "{gateway}");
    }

    leader.ask(&with(vec![config("10.1.0.0/24", "10.1.0.128/25", "10.1.0.1"), config("fd01::/64", "", "")])).unwrap();
}

#[test]
fn overlapping_subnets_are_refused() {
    let mut leader = Leader::of(1, 0);
    let overlap = "invalid pool request: Pool overlaps with other one on this address space";
    let twice = with(vec![config("10.9.0.0/24", "", ""), config("10.9.0.128/25", "", "")]);
    assert_eq!(leader.refused(&twice), overlap);
    leader
        .ask(&create("other", |spec| {
            spec.ipam = Some(IpamOptions { configs: vec![config("10.1.0.0/24", "", "")], ..IpamOptions::default() });
        }))
        .unwrap();
    for text in ["10.1.0.0/24", "10.1.0.128/25", "10.0.0.0/8"] {
        let refused = leader.ask(&subnet(text)).unwrap_err();
        assert_eq!((refused.kind, refused.message.as_str()), (ControlErrorKind::PermissionDenied, overlap), "{text}");
    }
    leader.ask(&subnet("10.1.1.0/24")).unwrap();
}

#[test]
fn exhausted_pools_require_an_explicit_subnet() {
    let mut leader = Leader::of(1, 0);
    let mut cluster = Cluster::clone(leader.store.cluster().unwrap());
    cluster.default_address_pool = vec!["10.1.0.0/24".to_owned()];
    leader.apply(vec![crate::store::StoreAction::Update(Object::Cluster(Arc::new(cluster)))]);
    leader
        .ask(&create("all", |spec| {
            spec.ipam = Some(IpamOptions { configs: vec![config("10.1.0.0/24", "", "")], ..IpamOptions::default() });
        }))
        .unwrap();
    assert_eq!(leader.refused(&create("n", |_| {})), "all predefined address pools have been fully subnetted");
    leader.ask(&subnet("10.2.0.0/24")).unwrap();
}

#[test]
fn drivers_and_options_are_checked() {
    let mut leader = Leader::of(1, 0);
    let with_driver = |driver| create("n", |spec| spec.driver = driver);
    assert_eq!(
        leader.refused(&with_driver(driver("weave", &[]))),
        "rpc error: code = InvalidArgument desc = error during lookup of plugin weave"
    );
    assert_eq!(leader.ask(&with_driver(driver("macvlan", &[]))).unwrap_err().kind, ControlErrorKind::Unimplemented);

    let vxlan = "com.docker.network.driver.overlay.vxlanid_list";
    for bad in ["x", "-1", "16777216", "1,x"] {
        assert!(
            leader.refused(&with_driver(driver("overlay", &[(vxlan, bad)]))).starts_with("invalid vxlan id value"),
            "{bad}"
        );
    }
    assert_eq!(
        leader.refused(&with_driver(driver("overlay", &[(vxlan, "5000, 5000")]))),
        "could not assign vxlan id 5000: it is listed twice"
    );

    assert_eq!(
        leader.refused(&create("n", |spec| spec.scope = "local".to_owned())),
        "cannot downgrade network scope for overlay networks"
    );
    let label =
        create("n", |spec| drop(spec.annotations.labels.insert(PREDEFINED_LABEL.to_owned(), "true".to_owned())));
    assert_eq!(leader.ask(&label).unwrap_err().kind, ControlErrorKind::PermissionDenied);

    leader.ask(&with_driver(driver("overlay", &[(vxlan, "5000,5001")]))).unwrap();
    assert_eq!(leader.refused(&create("N", |_| {})), "network with name N already exists");
}

fn driver(name: &str, options: &[(&str, &str)]) -> Option<Driver> {
    let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Some(Driver { name: name.to_owned(), options })
}

#[test]
fn the_ingress_network_is_unique_and_removable_only_when_unused() {
    let mut leader = Leader::of(1, 0).with_ingress();
    let prefix = "rpc error: code =";
    let both = create("mesh", |spec| {
        spec.ingress = true;
        spec.attachable = true;
    });
    assert_eq!(leader.refused(&both), format!("{prefix} InvalidArgument desc = ingress network cannot be attachable"));

    let id = leader.store.networks().by_name("ingress").unwrap().id;
    let mesh = || create("mesh", |spec| spec.ingress = true);
    assert_eq!(
        leader.refused(&mesh()),
        format!("{prefix} AlreadyExists desc = ingress network ({id}) is already present")
    );

    let mut web = spec("web");
    web.endpoint = Some(EndpointSpec {
        ports: vec![PortConfig { target_port: 80, ..PortConfig::default() }],
        ..EndpointSpec::default()
    });
    let web = leader.create(&web);
    let remove = ControlRequest::RemoveNetwork("ingress".into());
    assert_eq!(
        leader.refused(&remove),
        format!(
            "{prefix} FailedPrecondition desc = ingress network cannot be removed because service {web} depends on it"
        )
    );

    leader.ask(&ControlRequest::RemoveService("web".into())).unwrap();
    leader.ask(&remove).unwrap();
    leader.ask(&mesh()).unwrap();

    let other = create("n", |spec| {
        spec.ingress = true;
        spec.driver = driver("bridge", &[]);
    });
    assert_eq!(leader.refused(&other), "Ingress network can only be global scope network");
}

#[test]
fn a_network_in_use_cannot_be_removed() {
    let mut leader = Leader::of(1, 0);
    leader.ask(&create("n", |_| {})).unwrap();
    let web = leader.create(&on_network("web", "n"));

    let service = leader.store.services().get(web).unwrap();
    let task = Task {
        id: TaskId::from_bits(1),
        meta: Meta::default(),
        service_id: Some(web),
        slot: 1,
        node_id: None,
        spec: Arc::clone(&service.spec.task),
        spec_version: Version(1),
        service_annotations: Arc::new(Annotations::default()),
        status: TaskStatus { state: TaskState::Running, ..TaskStatus::default() },
        desired_state: DesiredState::Running,
        networks: Vec::new(),
        endpoint: None,
        assigned_resources: Vec::new(),
        job_iteration: None,
    };
    leader.apply(vec![crate::store::StoreAction::Create(Object::Task(Arc::new(task)))]);

    let message = leader.refused(&ControlRequest::RemoveNetwork("n".into()));
    assert!(message.ends_with(&format!("is in use by service {web}")), "{message}");

    leader.ask(&ControlRequest::RemoveService("web".into())).unwrap();
    // The network can be removed while the task is still running, because `docker stack rm` doesn't wait for tasks to
    // stop.
    leader.ask(&ControlRequest::RemoveNetwork("n".into())).unwrap();
}

fn on_network(name: &str, target: &str) -> ServiceSpec {
    let mut spec = spec(name);
    Arc::make_mut(&mut spec.task).networks =
        vec![NetworkAttachmentConfig { target: target.into(), ..Default::default() }];
    spec
}

fn named(name: &str, ipam: IpamConfig) -> ControlRequest {
    create(name, |spec| spec.ipam = Some(IpamOptions { configs: vec![ipam], ..IpamOptions::default() }))
}

/// Each request must fail without changing the store, and [`Leader::refused`] checks this. The expected messages come
/// from Docker 20.10.
#[test]
fn invalid_networks_and_ports_are_refused_without_side_effects() {
    let mut leader = leader_with_full_pool();
    let invalid = "rpc error: code = InvalidArgument desc = ";

    let with_name = |name: &str| named(name, config("10.98.0.0/24", "", ""));
    assert_eq!(leader.refused(&with_name("used")), "network with name used already exists");
    assert_eq!(leader.refused(&with_name("ingress")), "network with name ingress already exists");
    assert_eq!(leader.refused(&with_name("a b")), format!("{invalid}name must be valid as a DNS name component"));
    assert_eq!(leader.refused(&with_name(&"a".repeat(64))), format!("{invalid}name must be 63 characters or fewer"));

    let unknown_driver = create("n", |spec| spec.driver = driver("weave", &[]));
    assert_eq!(leader.refused(&unknown_driver), format!("{invalid}error during lookup of plugin weave"));

    // Port 65536 isn't tested, because it would be rejected before reaching the control API.
    let mut no_target_port = publishing("late", 81, PublishMode::Ingress);
    no_target_port.endpoint.as_mut().unwrap().ports[0].target_port = 0;
    assert_eq!(
        leader.refused(&create_service(no_target_port)),
        format!("{invalid}EndpointSpec: a published port needs a target port between 1 and 65535")
    );
}

/// The expected messages come from Docker 28, which is stricter about subnets than Docker 20.10.
#[test]
fn unusable_subnets_are_refused() {
    let mut leader = leader_with_full_pool();
    for text in ["x", "10.70.0.0/33"] {
        assert_eq!(
            leader.refused(&subnet(text)),
            format!("invalid network config:\ninvalid subnet {text}: invalid CIDR block notation")
        );
    }

    let with_gateway = |cidr: &str, gateway: &str| named("n", config(cidr, "", gateway));
    assert_eq!(
        leader.refused(&with_gateway("10.74.0.0/24", "10.71.0.1")),
        "invalid network config:\ninvalid gateway 10.71.0.1: parent subnet 10.74.0.0/24 doesn't contain this address"
    );
    assert_eq!(
        leader.refused(&with_gateway("10.78.0.0/24", "10.78.0.0")),
        "failed to allocate gateway (10.78.0.0): Address already in use"
    );

    // The fixture's `used` network has 10.99.0.0/24.
    let overlapping = subnet("10.99.0.0/25");
    assert_eq!(
        leader.refused(&overlapping),
        "invalid pool request: Pool overlaps with other one on this address space"
    );
    assert_eq!(leader.refused(&create("n", |_| {})), "all predefined address pools have been fully subnetted");
}

#[test]
fn a_refused_network_removal_gives_the_reason() {
    let mut leader = leader_with_full_pool();
    let [used, open, ingress] =
        ["used", "open", "ingress"].map(|name| leader.store.networks().by_name(name).unwrap().id);

    let attach = attach_container(&leader, "open");
    let Ok(ControlResponse::Created { id: ObjectId::Task(task), .. }) = leader.ask(&attach) else {
        panic!("expected an attachment")
    };
    let publisher = leader.create(&publishing("web", 82, PublishMode::Ingress));
    let member = leader.create(&on_network("on", "used"));

    let failed = "rpc error: code = FailedPrecondition desc = ";
    for (name, message) in [
        ("used", format!("{failed}network {used} is in use by service {member}")),
        ("open", format!("{failed}network {open} is in use by task {task}")),
        ("ingress", format!("{failed}ingress network cannot be removed because service {publisher} depends on it")),
        ("none-such", "network none-such not found".to_owned()),
    ] {
        assert_eq!(leader.refused(&ControlRequest::RemoveNetwork(name.to_owned())), message);
    }
    assert_eq!(leader.store.networks().by_name("ingress").unwrap().id, ingress);
}

#[test]
fn taken_ports_are_refused() {
    let mut leader = leader_with_full_pool();
    let web = leader.create(&publishing("web", 82, PublishMode::Ingress));
    let dns = leader.create(&publishing("dns", 53, PublishMode::Host));

    let invalid = "rpc error: code = InvalidArgument desc = ";
    for mode in [PublishMode::Ingress, PublishMode::Host] {
        assert_eq!(
            leader.refused(&create_service(publishing("late", 82, mode))),
            format!("{invalid}port '82' is already in use by service 'web' ({web}) as an ingress port")
        );
    }
    assert_eq!(
        leader.refused(&create_service(publishing("late", 53, PublishMode::Ingress))),
        format!("{invalid}port '53' is already in use by service 'dns' ({dns}) as a host-published port")
    );

    // Port 0 requests a dynamically assigned port.
    leader.create(&publishing("any", 0, PublishMode::Ingress));
}

#[test]
fn services_and_containers_cannot_attach_to_unsuitable_networks() {
    let mut leader = leader_with_full_pool();
    assert_eq!(leader.refused(&create_service(on_network("late", "none-such"))), "network none-such not found");
    assert_eq!(
        leader.refused(&create_service(on_network("late", "ingress"))),
        "rpc error: code = InvalidArgument desc = Service cannot be explicitly attached to the ingress network \
         \"ingress\""
    );

    assert_eq!(
        leader.refused(&attach_container(&leader, "used")),
        "rpc error: code = PermissionDenied desc = network used not manually attachable"
    );
    assert_eq!(
        leader.refused(&attach_container(&leader, "none-such")),
        "rpc error: code = NotFound desc = network none-such not found"
    );
}

fn create_service(spec: ServiceSpec) -> ControlRequest {
    ControlRequest::CreateService(Box::new(spec))
}

fn attach_container(leader: &Leader, network: &str) -> ControlRequest {
    ControlRequest::AttachNetwork {
        node: leader.store.nodes().iter().next().unwrap().id,
        network: network.to_owned(),
        container_id: "c0ffee".to_owned(),
        addresses: Vec::new(),
    }
}

fn leader_with_full_pool() -> Leader {
    let mut leader = Leader::of(1, 1).with_ingress();
    let mut cluster = Cluster::clone(leader.store.cluster().unwrap());
    cluster.default_address_pool = vec!["10.60.0.0/24".to_owned()];
    leader.apply(vec![crate::store::StoreAction::Update(Object::Cluster(Arc::new(cluster)))]);

    // Use up the default pool, and create networks for a service and for a container.
    leader.ask(&named("pool", config("10.60.0.0/24", "", ""))).unwrap();
    leader.ask(&named("used", config("10.99.0.0/24", "", ""))).unwrap();
    let create_open = create("open", |spec| {
        let configs = vec![config("10.97.0.0/24", "", "")];
        spec.attachable = true;
        spec.ipam = Some(IpamOptions { configs, ..IpamOptions::default() });
    });
    leader.ask(&create_open).unwrap();
    leader
}

#[test]
fn services_can_use_predefined_networks() {
    let mut leader = Leader::of(1, 0);
    let on = |target: &str| ControlRequest::CreateService(Box::new(on_network("web", target)));
    assert_eq!(
        leader.refused(&on("none")),
        "could not find the corresponding predefined swarm network: network none not found"
    );

    let mut host = Network {
        id: NetworkId::from_bits(5 << 100),
        meta: Meta::default(),
        spec: NetworkSpec { annotations: Annotations::named("host"), ..NetworkSpec::default() },
        driver_state: None,
        ipam: None,
        pending_delete: false,
    };
    host.spec.annotations.labels.insert(PREDEFINED_LABEL.to_owned(), "true".to_owned());
    let id = host.id;
    leader.apply(vec![crate::store::StoreAction::Create(Object::Network(Arc::new(host)))]);

    leader.ask(&on("host")).unwrap();
    assert_eq!(leader.service("web").spec.task.networks[0].target, id.to_string());
    assert!(leader.refused(&ControlRequest::RemoveNetwork("host".into())).contains("is a swarm predefined network"));
}
