//! The NAT rules that send a container's queries for 127.0.0.11:53 to another port. As in Docker, this leaves port 53 free
//! for a DNS server in the container.

use std::net::SocketAddr;

use crate::apply::{NetError, NetNamespace};
use crate::rules::Protocol;
use crate::rules::table::{
    Action, Chain, DSTNAT, Datum, End, Family, Field, Hook, Kind, Mapped, Rule, Set, Table, Target,
};

const TABLE: &str = "swarmlab-dns";
const MAP: &str = "servers";

/// Redirects the namespace's own UDP and TCP traffic for `from` to another port, unless the rules are already there.
pub(super) async fn install(namespace: &NetNamespace, from: SocketAddr, to_port: u16) -> Result<(), NetError> {
    let family = Family::of(from.ip());
    let address = Datum::Address(from.ip());
    let fields = vec![Field::Address(family, End::Destination), Field::Protocol, Field::Port(End::Destination)];

    let elements = [Protocol::Udp, Protocol::Tcp].map(|protocol| {
        let key = vec![address.clone(), Datum::Protocol(protocol), Datum::Port(from.port())];
        (key, Target::Values(vec![address.clone(), Datum::Port(to_port)]))
    });
    let map = Set {
        name: MAP.into(),
        key: fields.iter().map(|field| field.kind()).collect(),
        mapped: Mapped::Values(vec![Kind::Address(family), Kind::Port]),
        elements: elements.into(),
    };

    let rule = Rule::new([], Action::Translate(family, fields, MAP.into()));
    let chain = Chain::base("output", true, Hook::Output, DSTNAT, vec![rule]);
    let table = Table { name: TABLE.into(), sets: vec![map], chains: vec![chain] };
    namespace.replace(TABLE, Some(&table), "").await.map(drop)
}
