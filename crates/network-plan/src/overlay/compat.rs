//! The former names of this module's items.

use super::{
    IngressLink, OverlayNetwork, OverlayPort, RemotePort, RemoteState, conflicts_with, ingress_veth, ingress_veth_name,
    veth, veth_name,
};
use crate::NetPlan;

/// The former name of `RemoteState`.
#[deprecated(since = "0.2.0", note = "renamed to `RemoteState`")]
pub type Surroundings<'a> = RemoteState<'a>;

/// The former name of `veth_name`.
#[deprecated(since = "0.2.0", note = "renamed to `veth_name`")]
pub fn cable_name(endpoint: &str) -> String {
    veth_name(endpoint)
}

/// The former name of `ingress_veth_name`.
#[deprecated(since = "0.2.0", note = "renamed to `ingress_veth_name`")]
pub fn ingress_cable_name(network: &str) -> String {
    ingress_veth_name(network)
}

/// The former name of `veth`.
#[deprecated(since = "0.2.0", note = "renamed to `veth`")]
pub fn cable(network: &OverlayNetwork, port: &OverlayPort) -> NetPlan {
    veth(network, port)
}

/// The former name of `ingress_veth`.
#[deprecated(since = "0.2.0", note = "renamed to `ingress_veth`")]
pub fn ingress_cable(network: &OverlayNetwork, ingress: &IngressLink, pin: &std::path::Path) -> NetPlan {
    ingress_veth(network, ingress, pin)
}

/// The former name of `conflicts_with`.
#[deprecated(since = "0.2.0", note = "renamed to `conflicts_with`")]
pub fn speaks_of(peer: &RemotePort, port: &OverlayPort) -> bool {
    conflicts_with(peer, port)
}
