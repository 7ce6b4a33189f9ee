//! Allocation of routing mesh ports. Each port belongs to one service across the whole swarm.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::*;

/// The range for dynamically assigned ports. It matches SwarmKit's and is below Linux's ephemeral ports.
const DYNAMIC: std::ops::RangeInclusive<u16> = 30_000..=32_767;

/// The service that holds each published port.
#[derive(Debug, Default)]
pub(super) struct Ports {
    used: BTreeMap<(PortProtocol, u16), ServiceId>,
}

/// The reason that a port can't be allocated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum PortError {
    #[error("port '{port}' is already in use by service {holder} as an ingress port")]
    Taken { port: u16, holder: ServiceId },
    #[error("cannot assign a published port: all ports from {} to {} are in use", DYNAMIC.start(), DYNAMIC.end())]
    Exhausted,
}

impl Ports {
    /// Marks a service's ports as in use.
    pub fn claim(&mut self, service: ServiceId, endpoint: &ServiceEndpoint) {
        for port in mesh_ports(&endpoint.ports) {
            self.used.entry((port.protocol, port.published_port)).or_insert(service);
        }
    }

    /// Frees a service's ports.
    pub fn release(&mut self, service: ServiceId, endpoint: &ServiceEndpoint) {
        for port in mesh_ports(&endpoint.ports) {
            let key = (port.protocol, port.published_port);
            if self.used.get(&key) == Some(&service) {
                self.used.remove(&key);
            }
        }
    }

    /// Returns the number of ports in use.
    #[cfg(test)]
    pub fn in_use(&self) -> usize {
        self.used.len()
    }

    /// Allocates the ports requested in a service's spec. Previously assigned ports keep their numbers.
    pub fn allocate(
        &self,
        service: ServiceId,
        wanted: &[PortConfig],
        before: &[PortConfig],
    ) -> Result<Vec<PortConfig>, PortError> {
        // Reserve the explicit port numbers first, so that no dynamic port takes one of them.
        let mut taken = BTreeSet::new();
        for port in mesh_ports(wanted) {
            let key = (port.protocol, port.published_port);
            if let Some(holder) = self.used.get(&key).filter(|holder| **holder != service) {
                return Err(PortError::Taken { port: port.published_port, holder: *holder });
            }
            taken.insert(key);
        }

        // Then the numbers that were assigned earlier, so that no new port takes one of those either.
        let mut ports = wanted.to_vec();
        for port in ports.iter_mut().filter(|port| needs_number(port)) {
            let previous = before.iter().filter(|old| is_dynamic_assignment_of(old, port));
            let numbers = previous.map(|old| old.published_port);
            // A port without an earlier number stays 0.
            port.published_port = self.take_first(service, port.protocol, numbers, &mut taken).unwrap_or(0);
        }

        // The ports that are still 0 get new numbers from the dynamic range.
        for port in ports.iter_mut().filter(|port| needs_number(port)) {
            let number = self.take_first(service, port.protocol, DYNAMIC, &mut taken);
            port.published_port = number.ok_or(PortError::Exhausted)?;
        }
        Ok(ports)
    }

    /// Returns the first of `numbers` that is free, and adds it to `taken`.
    fn take_first(
        &self,
        service: ServiceId,
        protocol: PortProtocol,
        mut numbers: impl Iterator<Item = u16>,
        taken: &mut BTreeSet<(PortProtocol, u16)>,
    ) -> Option<u16> {
        numbers.find(|&number| self.is_available_to(service, &(protocol, number)) && taken.insert((protocol, number)))
    }

    fn is_available_to(&self, service: ServiceId, port: &(PortProtocol, u16)) -> bool {
        self.used.get(port).is_none_or(|holder| *holder == service)
    }
}

fn needs_number(port: &PortConfig) -> bool {
    port.publish_mode == PublishMode::Ingress && port.published_port == 0
}

/// Returns whether `assigned` is the port `wanted` with a number from the dynamic range.
fn is_dynamic_assignment_of(assigned: &PortConfig, wanted: &PortConfig) -> bool {
    assigned.publish_mode == PublishMode::Ingress
        && DYNAMIC.contains(&assigned.published_port)
        && assigned.protocol == wanted.protocol
        && assigned.target_port == wanted.target_port
        && assigned.name == wanted.name
}

fn mesh_ports(ports: &[PortConfig]) -> impl Iterator<Item = &PortConfig> {
    ports.iter().filter(|p| p.publish_mode == PublishMode::Ingress && p.published_port != 0)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn port(target: u16, published: u16) -> PortConfig {
        PortConfig { target_port: target, published_port: published, ..PortConfig::default() }
    }

    fn endpoint(ports: Vec<PortConfig>) -> ServiceEndpoint {
        ServiceEndpoint { ports, ..ServiceEndpoint::default() }
    }

    const WEB: ServiceId = ServiceId::from_bits(1);
    const DB: ServiceId = ServiceId::from_bits(2);

    #[test]
    fn dynamic_ports_start_at_30000_and_are_stable() {
        let mut ports = Ports::default();
        let first = ports.allocate(WEB, &[port(80, 0), port(443, 0)], &[]).unwrap();
        assert_eq!(first, [port(80, 30_000), port(443, 30_001)]);
        ports.claim(WEB, &endpoint(first.clone()));
        assert_eq!(ports.allocate(DB, &[port(80, 0)], &[]).unwrap(), [port(80, 30_002)]);
        // The second port keeps its number after the first is removed.
        assert_eq!(ports.allocate(WEB, &[port(443, 0)], &first).unwrap(), [port(443, 30_001)]);

        let added_in_front = ports.allocate(WEB, &[port(22, 0), port(80, 0), port(443, 0)], &first).unwrap();
        assert_eq!(added_in_front, [port(22, 30_002), port(80, 30_000), port(443, 30_001)]);
    }

    #[test]
    fn a_port_has_one_service_until_it_is_released() {
        let mut ports = Ports::default();
        let web = endpoint(vec![port(80, 8080)]);
        ports.claim(WEB, &web);
        let err = ports.allocate(DB, &[port(80, 8080)], &[]).unwrap_err();
        assert_eq!(err, PortError::Taken { port: 8080, holder: WEB });
        let udp = PortConfig { protocol: PortProtocol::Udp, ..port(80, 8080) };
        assert!(ports.allocate(DB, &[udp], &[]).is_ok());
        let host = PortConfig { publish_mode: PublishMode::Host, ..port(80, 8080) };
        assert!(ports.allocate(DB, &[host], &[]).is_ok());
        ports.release(DB, &web);
        assert!(ports.allocate(DB, &[port(80, 8080)], &[]).is_err(), "only its holder frees a port");
        ports.release(WEB, &web);
        assert!(ports.allocate(DB, &[port(80, 8080)], &[]).is_ok());
    }

    #[test]
    fn exhausting_the_dynamic_range_is_an_error() {
        let mut ports = Ports::default();
        let all: Vec<PortConfig> = DYNAMIC.map(|number| port(number, number)).collect();
        ports.claim(WEB, &endpoint(all));
        assert_eq!(ports.allocate(DB, &[port(80, 0)], &[]).unwrap_err(), PortError::Exhausted);
    }
}
