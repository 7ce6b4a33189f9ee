//! Executes the individual steps of a network plan, such as creating a link, in the kernel.

use std::fs::File;
use std::os::fd::AsFd;

use netlink::{Attributes, Request, route};
use nix::errno::Errno;
use swarm_types::Cidr;

use super::entries::{change_forwarding, change_neighbors};
use super::{NetError, NetNamespace, io, netlink, sysctl};
use crate::plan::{BridgePort, LinkKind, LinkPlan, Namespace, RoutePlan, Step, VxlanPlan};

impl NetNamespace {
    pub(super) async fn execute(&self, step: &Step, underlay: &NetNamespace) -> Result<(), NetError> {
        match step {
            Step::Create(link) => self.create(link, underlay),
            Step::Delete(name) => self.delete_link(name).await,
            Step::SetMac(name, mac) => {
                let request = route::change_link(name, route::of_link(None, Some(mac.0)));
                self.socket.execute(&request).map_err(netlink(format!("set address of {name} to {mac}")))
            }
            Step::SetMtu(name, mtu) => {
                let request = route::change_link(name, route::of_link(Some(*mtu), None));
                self.socket.execute(&request).map_err(netlink(format!("set mtu of {name} to {mtu}")))
            }
            Step::SetMaster(name, master) => self.set_master(name, master),
            Step::SetPort(name, port) => self.set_port_flags(name, *port),
            Step::AddAddress(name, cidr) => self.add_address(name, *cidr),
            Step::RemoveAddress(name, cidr) => self.remove_address(name, *cidr),
            Step::SetUp(name) => self.set_up(name, true).await,
            Step::AddRoute(route) => self.add_route(route),
            Step::Sysctl(..) => self.write_sysctls(std::slice::from_ref(step)),
            Step::Neighbors(link, remove, add) => change_neighbors(&self.socket, link, remove, add),
            Step::Forwarding(link, remove, add) => change_forwarding(&self.socket, link, remove, add),
        }
    }

    /// Executes the sysctls among `steps`, in order.
    pub(super) fn write_sysctls(&self, steps: &[Step]) -> Result<(), NetError> {
        self.within(|| {
            for step in steps {
                if let Step::Sysctl(key, value) = step {
                    sysctl::write(key, value).map_err(io(format!("set {key} to {value}")))?;
                }
            }
            Ok(())
        })?
    }

    /// Executes a request that identifies a link (a network interface) by its index.
    pub(super) fn execute_on_link(
        &self,
        link: &str,
        request: impl FnOnce(u32) -> Request,
    ) -> Result<(), netlink::Error> {
        self.socket.execute(&request(self.socket.index_of(link)?))
    }

    fn set_master(&self, name: &str, master: &str) -> Result<(), NetError> {
        let what = format!("attach {name} to bridge {master}");
        let index = self.socket.index_of(master).map_err(netlink(&what))?;
        self.socket.execute(&route::change_link(name, route::port_of(index))).map_err(netlink(what))
    }

    fn set_port_flags(&self, name: &str, port: BridgePort) -> Result<(), NetError> {
        let BridgePort { isolated, learning, flooding, hairpin } = port;
        let flags = route::BridgePort { hairpin, learning, flooding, isolated };
        self.execute_on_link(name, |index| route::change_port(index, flags))
            .map_err(netlink(format!("set the bridge port flags of {name} to {port:?}")))
    }

    fn add_address(&self, name: &str, cidr: Cidr) -> Result<(), NetError> {
        // IPv6 subnets and IPv4 /31 and /32 subnets have no broadcast address.
        let broadcast = Some(cidr.range().1).filter(|last| last.is_ipv4() && cidr.prefix < 31);
        self.execute_on_link(name, |index| route::set_address(index, cidr.address, cidr.prefix, broadcast))
            .map_err(netlink(format!("add {cidr} to {name}")))
    }

    fn remove_address(&self, name: &str, cidr: Cidr) -> Result<(), NetError> {
        match self.execute_on_link(name, |index| route::delete_address(index, cidr.address, cidr.prefix)) {
            Err(error) if error.errno == Errno::EADDRNOTAVAIL => Ok(()),
            result => result.map_err(netlink(format!("remove {cidr} from {name}"))),
        }
    }

    fn add_route(&self, route: &RoutePlan) -> Result<(), NetError> {
        let RoutePlan { destination, via, dev } = route;
        let what = format!("add route {destination} dev {dev}");
        if via.is_some_and(|via| via.is_ipv4() != destination.address.is_ipv4()) {
            return Err(NetError::Invalid(format!(
                "{what}: the next hop {via:?} is in a different address family than the destination"
            )));
        }
        self.execute_on_link(dev, |index| route::set_route(destination.address, destination.prefix, *via, index))
            .map_err(netlink(what))
    }

    fn create(&self, link: &LinkPlan, underlay: &NetNamespace) -> Result<(), NetError> {
        let what = format!("create link {}", link.name);
        let attributes = route::of_link(link.mtu, None);

        let result = match &link.kind {
            LinkKind::Existing => return Ok(()),
            LinkKind::Bridge => self.socket.execute(&route::create_bridge(&link.name)),
            LinkKind::Veth { peer, peer_mac, peer_namespace } => {
                // The namespace's file must stay open until the request has been sent.
                let file;
                let peer_location = match peer_namespace {
                    Namespace::Pid(pid) => route::in_namespace_of(*pid),
                    Namespace::Path(path) => {
                        let what = format!("{what} with its other end in {}", path.display());
                        file = File::open(path).map_err(io(what))?;
                        route::in_namespace(file.as_fd())
                    }
                };
                let peer_attributes = route::of_link(link.mtu, peer_mac.map(|mac| mac.0)).and(peer_location);
                self.socket.execute(&route::create_pair(&link.name, attributes, peer, peer_attributes))
            }
            LinkKind::Vxlan(plan) => self.create_vxlan(&link.name, attributes, plan, underlay),
        };
        result.map_err(netlink(what))
    }

    /// Creates a VXLAN link in this namespace. The request is sent through the underlay namespace (the one that carries
    /// traffic between nodes), so that the kernel opens the link's UDP socket there. The link isn't created in the
    /// underlay namespace and then moved, because a crash in between would leave the link behind.
    fn create_vxlan(
        &self,
        name: &str,
        common: Attributes,
        plan: &VxlanPlan,
        underlay: &NetNamespace,
    ) -> Result<(), netlink::Error> {
        let VxlanPlan { vni, port, local } = *plan;
        let vxlan = route::Vxlan { id: vni, port, local: Some(local), learning: false, proxy: true };
        let common = match &self.file {
            Some(file) => common.and(route::in_namespace(file.as_fd())),
            None => common,
        };
        underlay.socket.execute(&route::create_vxlan(name, common, &vxlan))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[test]
    fn a_next_hop_of_the_other_family_is_refused() {
        let namespace = NetNamespace::current().unwrap();
        let via = Some(IpAddr::from([10, 0, 0, 1]));
        let route = RoutePlan { destination: Cidr::ALL_IPV6, via, dev: "lo".into() };
        assert!(matches!(namespace.add_route(&route), Err(NetError::Invalid(_))));
    }
}
