//! Parses a container's exposed and published ports: `ExposedPorts`, `PortBindings` and `PublishAllPorts`.

use container_engine::{DesiredPort, DesiredPorts, MAX_PORTS, Port, port_range};
use serde_json::{Map, Value};

use super::{Fields, InvalidField, Result};

/// Parses the port settings from `Config` and `HostConfig`.
pub fn read_ports(config: &Fields<'_>, host: Option<&Fields<'_>>) -> Result<DesiredPorts> {
    let mut settings = DesiredPorts::default();
    for text in config.set("ExposedPorts")? {
        settings.exposed.extend(read_port(&text)?);
    }

    let Some(host) = host else { return Ok(settings) };
    settings.publish_all = host.boolean("PublishAllPorts")?;
    if let Some(bindings) = host.get("PortBindings") {
        let Value::Object(bindings) = bindings else {
            return Err(InvalidField::Value(format!("{} must be an object", host.path("PortBindings"))));
        };
        read_bindings(bindings, &mut settings)?;
    }

    check_count(&settings)?;
    Ok(settings)
}

fn check_count(settings: &DesiredPorts) -> Result<()> {
    if settings.publish.len() > MAX_PORTS || settings.exposed.len() > MAX_PORTS {
        return Err(InvalidField::Value(format!("a container may publish and expose at most {MAX_PORTS} ports")));
    }
    Ok(())
}

fn read_bindings(bindings: &Map<String, Value>, settings: &mut DesiredPorts) -> Result<()> {
    for (text, list) in bindings {
        let ports = read_port(text)?;
        settings.exposed.extend(&ports);

        let list = match list {
            Value::Array(list) => list,
            Value::Null => continue,
            _ => return Err(InvalidField::Value(format!("HostConfig.PortBindings[{text:?}] must be a list"))),
        };
        for binding in list {
            settings.publish.extend(read_binding(binding, &ports)?);
            // Each binding repeats a whole range, so a short request could fill the memory.
            check_count(settings)?;
        }
    }
    Ok(())
}

/// Parses one `HostIp` and `HostPort` pair, which applies to each of the container's `ports`.
fn read_binding(binding: &Value, ports: &[Port]) -> Result<Vec<DesiredPort>> {
    let binding = Fields::new(binding, "HostConfig.PortBindings")?;
    let host_ip = match binding.string("HostIp")?.as_str() {
        "" => None,
        ip => Some(ip.parse().map_err(|_| InvalidField::Value(format!("invalid IP address: {ip}")))?),
    };
    let host_port = binding.string("HostPort")?;
    let host_ports = port_range(host_port.split('/').next().unwrap_or(""))
        .ok_or_else(|| InvalidField::Value(format!("invalid port specification: \"{host_port}\"")))?;
    Ok(ports.iter().map(|port| DesiredPort { port: *port, host_ip, host_ports }).collect())
}

/// Parses a port or a range of ports, such as `80`, `80/tcp` or `80-82/udp`.
pub fn read_port(text: &str) -> Result<Vec<Port>> {
    Port::parse_all(text).ok_or_else(|| InvalidField::Value(format!("invalid port specification: \"{text}\"")))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use serde_json::json;
    use swarm_types::PortProtocol;

    use super::*;

    fn read(config: Value, host: Value) -> Result<DesiredPorts> {
        read_ports(&Fields::new(&config, "Config")?, Some(&Fields::new(&host, "HostConfig")?))
    }

    fn tcp(number: u16) -> Port {
        Port { number, protocol: PortProtocol::Tcp }
    }

    #[test]
    fn bindings_accept_addresses_ports_ranges_and_defaults() {
        let settings = read(
            json!({"ExposedPorts": {"90": {}}}),
            json!({"PortBindings": {
                "80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "8080"}, {"HostIp": "", "HostPort": ""}],
                "53/udp": [{"HostPort": "5300-5310"}],
                "81/tcp": null,
            }}),
        )
        .unwrap();

        let dns = Port { number: 53, protocol: PortProtocol::Udp };
        assert_eq!(
            settings.all(),
            [
                DesiredPort { port: dns, host_ip: None, host_ports: (5300, 5310) },
                DesiredPort { port: tcp(80), host_ip: None, host_ports: (0, 0) },
                DesiredPort { port: tcp(80), host_ip: Some([127, 0, 0, 1].into()), host_ports: (8080, 8080) },
            ]
        );
        assert_eq!(settings.exposed, BTreeSet::from([dns, tcp(80), tcp(81), tcp(90)]));
    }

    #[test]
    fn reading_stops_at_the_limit() {
        let mut bindings = vec![json!({}); MAX_PORTS + 1];
        bindings.push(json!({"HostIp": "never read"}));

        let error = read(json!({}), json!({"PortBindings": {"80/tcp": bindings}})).unwrap_err();
        assert!(error.to_string().contains("at most"), "{error}");
    }

    #[test]
    fn publish_all_adds_the_remaining_exposed_ports() {
        let mut settings = read(
            json!({"ExposedPorts": {"80/tcp": {}, "90-91/tcp": {}}}),
            json!({"PublishAllPorts": true, "PortBindings": {"80/tcp": [{"HostPort": "8080"}]}}),
        )
        .unwrap();
        settings.expose(&["92/tcp".into(), "nonsense".into()]);
        let ports: Vec<_> = settings.all().iter().map(|binding| (binding.port.number, binding.host_ports.0)).collect();
        assert_eq!(ports, [(80, 8080), (90, 0), (91, 0), (92, 0)]);
    }

    #[test]
    fn rejects_invalid_ports() {
        for host in [
            json!({"PortBindings": {"0/tcp": []}}),
            json!({"PortBindings": {"80/xyz": []}}),
            json!({"PortBindings": {"80": [{"HostPort": "65536"}]}}),
            json!({"PortBindings": {"80": [{"HostPort": "20-10"}]}}),
            json!({"PortBindings": {"80": [{"HostPort": "+80"}]}}),
            json!({"PortBindings": {"80": [{"HostIp": "nowhere"}]}}),
            json!({"PortBindings": {"1-60000": []}}),
            json!({"PortBindings": [80]}),
        ] {
            assert!(read(json!({}), host.clone()).is_err(), "{host}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_a_port_or_refused(text in "[0-9/a-z-]{0,12}") {
            if let Ok(ports) = read_port(&text) {
                prop_assert!(ports.iter().all(|port| port.number > 0));
            }
        }
    }
}
