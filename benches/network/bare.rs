//! The baseline against which overlay networks are measured: a plain VXLAN tunnel between two network namespaces. The
//! namespaces are connected to a bridge, as the nodes of a cluster are. Unlike an overlay network, this setup has no
//! firewall, connection tracking or second bridge.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsRawFd;
use std::path::PathBuf;

use overlay_network::NetNamespace;
use overlay_network::plan::{
    ForwardTo, ForwardingEntry, LinkKind, LinkPlan, Mac, Namespace, Neighbor, NetPlan, VxlanPlan,
};
use swarm_types::Cidr;

use super::traffic::NetNs;
use crate::common::BenchResult;

/// A plain VXLAN tunnel between two namespaces.
pub struct Bare {
    /// The namespace at the client's end.
    pub client: NetNs,
    /// The namespace at the server's end.
    pub server: NetNs,
    /// The server's address inside the tunnel.
    pub address: IpAddr,
    _middle: NetNs,
}

fn underlay(end: u8) -> IpAddr {
    Ipv4Addr::new(10, 99, 0, end).into()
}

fn overlay(end: u8) -> IpAddr {
    Ipv4Addr::new(10, 98, 0, end).into()
}

fn file(netns: &NetNs) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", netns.file().as_raw_fd()))
}

fn cidr(address: IpAddr) -> Cidr {
    Cidr { address, prefix: 24 }
}

/// Plans the end of the tunnel at host number `local`, with static entries for its peer at `remote`.
fn tunnel_end(local: u8, remote: u8) -> NetPlan {
    let mut eth0 = LinkPlan::new("eth0", LinkKind::Existing);
    eth0.addresses.push(cidr(underlay(local)));

    let kind = LinkKind::Vxlan(VxlanPlan { vni: 99, port: 4789, local: underlay(local) });
    let mut vxlan = LinkPlan::new("vxlan0", kind);
    vxlan.mac = Some(Mac::of_ip(overlay_v4(local)));
    vxlan.mtu = Some(1450);
    vxlan.addresses.push(cidr(overlay(local)));

    let mac = Mac::of_ip(overlay_v4(remote));
    NetPlan {
        links: vec![LinkPlan::new("lo", LinkKind::Existing), eth0, vxlan],
        neighbors: BTreeMap::from([("vxlan0".into(), BTreeSet::from([Neighbor { ip: overlay(remote), mac }]))]),
        forwarding: BTreeMap::from([(
            "vxlan0".into(),
            BTreeSet::from([ForwardingEntry { mac, to: ForwardTo::Remote(underlay(remote)) }]),
        )]),
        ..NetPlan::default()
    }
}

impl Bare {
    /// Creates the namespaces and the tunnel. Must be called within a tokio runtime.
    pub async fn new() -> BenchResult<Self> {
        let middle = NetNs::new()?;
        let client = NetNs::new()?;
        let server = NetNs::new()?;
        let client_host = 1;
        let server_host = 2;

        // A bridge in the middle namespace connects the `eth0` of both ends.
        let mut links = vec![LinkPlan::new("lab0", LinkKind::Bridge)];
        for (number, netns) in [(client_host, &client), (server_host, &server)] {
            let peer_namespace = Namespace::Path(file(netns));
            let kind = LinkKind::Veth { peer: "eth0".into(), peer_mac: None, peer_namespace };
            let mut veth = LinkPlan::new(format!("port{number}"), kind);
            veth.master = Some("lab0".into());
            links.push(veth);
        }
        let inside = NetNamespace::at(&file(&middle))?;
        inside.apply(&NetPlan { links, ..NetPlan::default() }).await?;

        NetNamespace::at(&file(&client))?.apply(&tunnel_end(client_host, server_host)).await?;
        NetNamespace::at(&file(&server))?.apply(&tunnel_end(server_host, client_host)).await?;
        Ok(Self { client, server, address: overlay(server_host), _middle: middle })
    }
}

fn overlay_v4(end: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 98, 0, end)
}
