//! Converts swarm networks, endpoints and published ports to and from JSON.

use container_engine::CONFIG_FROM;
use serde_json::{Value, json};
use swarm_types::{
    Cidr, Driver, EndpointMode, EndpointSpec, IpamConfig, IpamOptions, Labels, Network, NetworkAttachment,
    NetworkAttachmentConfig, NetworkSpec, PortConfig, PortProtocol, PublishMode, ServiceEndpoint,
};

use super::{Fields, InvalidField, Result, Writer, annotations, driver, object, read_annotations, read_driver, time};

/// Formats a swarm network for `GET /networks`. Unlike other swarm objects, a swarm network is shown in the same JSON
/// format as a local network.
pub fn network(from: &Network) -> Value {
    // What the allocator has decided takes precedence over the spec.
    let ipam = from.ipam.as_ref().or(from.spec.ipam.as_ref());
    let driver = from.driver_state.as_ref().or(from.spec.driver.as_ref());
    let subnets: Vec<_> = ipam.iter().flat_map(|ipam| &ipam.configs).map(engine_ipam_config).collect();
    let mut options = driver.map(|driver| driver.options.clone()).unwrap_or_default();
    let config_from = options.remove(CONFIG_FROM).unwrap_or_default();

    json!({
        "Name": from.spec.annotations.name,
        "Id": from.id.to_string(),
        "Created": time(from.meta.created_at),
        "Scope": "swarm",
        "Driver": driver_name(driver).unwrap_or("overlay"),
        "EnableIPv4": true,
        "EnableIPv6": from.spec.ipv6,
        "IPAM": {
            "Driver": driver_name(ipam.map(|ipam| &ipam.driver)).unwrap_or("default"),
            "Options": ipam_options(from),
            "Config": subnets,
        },
        "Internal": from.spec.internal,
        "Attachable": from.spec.attachable,
        "Ingress": from.spec.ingress,
        "ConfigFrom": {"Network": config_from},
        "ConfigOnly": false,
        "Containers": null,
        "Options": options,
        // Docker shows `null` for a swarm network without labels.
        "Labels": Some(&from.spec.annotations.labels).filter(|labels| !labels.is_empty()),
    })
}

fn driver_name(driver: Option<&Driver>) -> Option<&str> {
    driver.map(|driver| driver.name.as_str()).filter(|name| !name.is_empty())
}

/// Returns the IPAM driver options that the user set. If there are any, this also adds the `ipam.serial` option, as
/// Docker does.
fn ipam_options(from: &Network) -> Option<Labels> {
    let mut options = from.spec.ipam.as_ref().map(|ipam| ipam.driver.options.clone()).filter(|all| !all.is_empty())?;
    options.insert("com.docker.network.ipam.serial".to_owned(), "true".to_owned());
    Some(options)
}

/// Formats one subnet of a local or swarm network.
pub(crate) fn engine_ipam_config(from: &IpamConfig) -> Value {
    Writer::default()
        .text("Subnet", &from.subnet)
        .text("IPRange", &from.range)
        .text("Gateway", &from.gateway)
        .map("AuxiliaryAddresses", &from.reserved)
        .build()
}

/// Parses the body of `POST /networks/create` for a swarm network.
pub fn read_network_create(body: &Value) -> Result<NetworkSpec> {
    let fields = Fields::new(body, "NetworkCreate")?;
    let ipam = fields.nested("IPAM", read_ipam)?;
    let spec = NetworkSpec {
        annotations: read_annotations(&fields)?,
        driver: Some(Driver { name: fields.string("Driver")?, options: fields.map("Options")? }),
        ipv6: fields.boolean("EnableIPv6")?,
        internal: fields.boolean("Internal")?,
        attachable: fields.boolean("Attachable")?,
        ingress: fields.boolean("Ingress")?,
        ipam,
        scope: fields.string("Scope")?,
    };

    let config_from = fields.nested("ConfigFrom", |from| from.string("Network"))?;
    match config_from.filter(|name| !name.is_empty()) {
        Some(name) => with_config_from(spec, name),
        None => Ok(spec),
    }
}

fn read_ipam(fields: &Fields<'_>) -> Result<IpamOptions> {
    Ok(IpamOptions {
        driver: Driver { name: fields.string("Driver")?, options: fields.map("Options")? },
        configs: fields.list("Config", read_ipam_config)?,
    })
}

fn read_ipam_config(fields: &Fields<'_>) -> Result<IpamConfig> {
    Ok(IpamConfig {
        subnet: fields.string("Subnet")?,
        range: fields.string("IPRange")?,
        gateway: fields.string("Gateway")?,
        reserved: fields.map("AuxiliaryAddresses")?,
    })
}

/// Makes a network depend on a configuration-only network. It can't have a configuration of its own then.
fn with_config_from(mut spec: NetworkSpec, name: String) -> Result<NetworkSpec> {
    let refused = |what: &str| {
        Err(InvalidField::Value(format!("{what} are not supported if the network depends on a configuration network")))
    };

    let has_ipam = spec.ipam.as_ref().is_some_and(|ipam| !ipam.configs.is_empty() || !ipam.driver.options.is_empty());
    if has_ipam || spec.ipv6 || !spec.annotations.labels.is_empty() {
        return refused("user-specified configurations");
    }

    let driver = spec.driver.get_or_insert_default();
    if !driver.options.is_empty() {
        return refused("network driver options");
    }
    if driver.name == "overlay" || spec.ingress {
        return refused("overlay networks");
    }

    driver.options.insert(CONFIG_FROM.to_owned(), name);
    Ok(spec)
}

/// Formats a network attachment in a service spec.
pub fn attachment_config(from: &NetworkAttachmentConfig) -> Value {
    Writer::default()
        .text("Target", &from.target)
        .list("Aliases", from.aliases.iter().cloned())
        .map("DriverOpts", &from.driver_options)
        .build()
}

/// Parses a network attachment in a service spec.
pub fn read_attachment_config(fields: &Fields<'_>) -> Result<NetworkAttachmentConfig> {
    Ok(NetworkAttachmentConfig {
        target: fields.string("Target")?,
        aliases: fields.strings("Aliases")?,
        addresses: Vec::new(),
        driver_options: fields.map("DriverOpts")?,
    })
}

/// Formats a task's network attachment. If this node has no information about the network, the result includes only the
/// network's ID instead of its details.
pub fn attachment(from: &NetworkAttachment, network: Option<&Network>) -> Value {
    let network = match network {
        Some(network) => attached_network(network),
        None => json!({"ID": from.network_id.to_string()}),
    };
    Writer::default().put("Network", network).list("Addresses", from.addresses.iter().map(Cidr::to_string)).build()
}

fn attached_network(network: &Network) -> Value {
    let spec = annotations(Writer::default(), &network.spec.annotations)
        .some("DriverConfiguration", network.spec.driver.as_ref().map(driver))
        .flag("IPv6Enabled", network.spec.ipv6)
        .flag("Internal", network.spec.internal)
        .flag("Attachable", network.spec.attachable)
        .flag("Ingress", network.spec.ingress)
        .some("IPAMOptions", network.spec.ipam.as_ref().map(swarm_ipam))
        .text("Scope", if network.spec.scope.is_empty() { "swarm" } else { &network.spec.scope });

    object(network.id, &network.meta)
        .put("Spec", spec.build())
        .some("DriverState", network.driver_state.as_ref().map(driver))
        .some("IPAMOptions", network.ipam.as_ref().map(swarm_ipam))
        .build()
}

fn swarm_ipam(from: &IpamOptions) -> Value {
    let config = |c: &IpamConfig| {
        Writer::default().text("Subnet", &c.subnet).text("Range", &c.range).text("Gateway", &c.gateway).build()
    };
    Writer::default().put("Driver", driver(&from.driver)).list("Configs", from.configs.iter().map(config)).build()
}

/// Formats an `EndpointSpec`.
pub fn endpoint_spec(from: &EndpointSpec) -> Value {
    let mode = match from.mode {
        EndpointMode::Vip => "vip",
        EndpointMode::DnsRoundRobin => "dnsrr",
    };
    Writer::default().put("Mode", mode).list("Ports", from.ports.iter().map(port)).build()
}

/// Parses an `EndpointSpec`.
pub fn read_endpoint_spec(fields: &Fields<'_>) -> Result<EndpointSpec> {
    let mode = match fields.string("Mode")?.as_str() {
        "" | "vip" => EndpointMode::Vip,
        "dnsrr" => EndpointMode::DnsRoundRobin,
        other => return Err(InvalidField::Value(format!("invalid resolution mode: {other}"))),
    };
    let ports = fields.list("Ports", read_port)?;
    Ok(EndpointSpec { mode, ports })
}

/// Formats a service's allocated endpoint.
pub fn endpoint(from: Option<&ServiceEndpoint>) -> Value {
    // Docker shows an empty spec if no ports or addresses are allocated.
    let decided = |endpoint: &&ServiceEndpoint| !endpoint.ports.is_empty() || !endpoint.virtual_ips.is_empty();
    let Some(from) = from.filter(decided) else { return json!({"Spec": {}}) };
    Writer::default()
        .put("Spec", endpoint_spec(&from.spec))
        .list("Ports", from.ports.iter().map(port))
        .list(
            "VirtualIPs",
            from.virtual_ips.iter().map(|vip| {
                Writer::default()
                    .put("NetworkID", vip.network_id.to_string())
                    .text("Addr", &vip.address.to_string())
                    .build()
            }),
        )
        .build()
}

/// Formats a published port.
pub fn port(from: &PortConfig) -> Value {
    let protocol = match from.protocol {
        PortProtocol::Tcp => "tcp",
        PortProtocol::Udp => "udp",
        PortProtocol::Sctp => "sctp",
    };
    let mode = match from.publish_mode {
        PublishMode::Ingress => "ingress",
        PublishMode::Host => "host",
    };
    Writer::default()
        .text("Name", &from.name)
        .put("Protocol", protocol)
        .number("TargetPort", from.target_port)
        .number("PublishedPort", from.published_port)
        .put("PublishMode", mode)
        .build()
}

fn read_port(fields: &Fields<'_>) -> Result<PortConfig> {
    let protocol = match fields.string("Protocol")?.as_str() {
        "" | "tcp" => PortProtocol::Tcp,
        "udp" => PortProtocol::Udp,
        "sctp" => PortProtocol::Sctp,
        other => {
            return Err(InvalidField::Value(format!(
                "invalid protocol {other:?} for a published port: expected tcp, udp or sctp"
            )));
        }
    };
    let publish_mode = match fields.string("PublishMode")?.as_str() {
        "" | "ingress" => PublishMode::Ingress,
        "host" => PublishMode::Host,
        other => return Err(InvalidField::Value(format!("invalid publish mode {other:?}: expected ingress or host"))),
    };

    Ok(PortConfig {
        name: fields.string("Name")?,
        protocol,
        target_port: port_number(fields, "TargetPort")?,
        published_port: port_number(fields, "PublishedPort")?,
        publish_mode,
    })
}

/// Parses a port number. Like the Docker CLI, this rejects ports above 65535. Docker Engine is less strict: it accepts
/// any 32-bit value and creates the service, but that service never runs.
fn port_number(fields: &Fields<'_>, key: &str) -> Result<u16> {
    let number: u32 = fields.int(key)?;
    let what = if key == "TargetPort" { "target" } else { "published" };
    u16::try_from(number)
        .map_err(|_| InvalidField::Value(format!("invalid {what} port ({number}): must be at most 65535")))
}

/// Parses an optional driver object.
pub fn read_driver_config(fields: &Fields<'_>, key: &str) -> Result<Option<Driver>> {
    fields.nested(key, read_driver)
}
