//! Imitates a path whose MTU is smaller than that of the interfaces at its ends.
//!
//! Lowering an interface's MTU wouldn't do, because its kernel would then fragment packets to fit. Instead, the receiver drops what
//! is too long, as a tunnel or a cloud's network does. TCP is spared, as if a router clamped its segment size. That leaves the usual
//! symptom: the machines' own connections work, but large packets inside VXLAN or ESP vanish.

use std::net::Ipv4Addr;

use netlink::filter::{self, Expression, Hook, Verdict};
use netlink::{Attributes, route};
use nix::libc;

use super::{NetError, NetNamespace, netlink};

const TABLE: &str = "swarmlab-mtu";
const CHAIN: &str = "prerouting";
/// The chain runs before conntrack reassembles fragments, which it does at -400.
const PRIORITY: i32 = -450;
/// The kernel's default for the number of segments that a link takes as one packet (`GSO_MAX_SEGS`).
const MAX_SEGMENTS: u32 = 65535;
/// Offsets in the IPv4 header.
const TOTAL_LENGTH: u32 = 2;
const SOURCE: u32 = 12;

impl NetNamespace {
    /// Drops the packets from each address that are longer than its MTU, in bytes, unless they are TCP. Replaces all earlier
    /// limits. The link that delivers the packets must [send single segments](Self::send_single_segments).
    pub fn limit_path_mtus(&self, limits: &[(Ipv4Addr, u16)]) -> Result<(), NetError> {
        let mut requests = Vec::new();
        if !limits.is_empty() {
            let hook =
                Hook { kind: "filter".into(), point: libc::NF_INET_PRE_ROUTING.cast_unsigned(), priority: PRIORITY };
            requests.extend([filter::create_table(TABLE, "swarmlab"), filter::create_chain(TABLE, CHAIN, Some(&hook))]);
            requests
                .extend(limits.iter().map(|(source, mtu)| filter::add_rule(TABLE, CHAIN, &drop_longer(*source, *mtu))));
        }
        self.filter()?.replace_table(TABLE, requests).map_err(netlink(format!("change nftables table {TABLE}")))
    }

    /// Turns a link's segmentation offload off or on. With it, a veth passes up to 64 KiB of a tunnelled TCP stream as one
    /// packet, whose length says nothing about the packets on a real cable.
    pub fn send_single_segments(&self, link: &str, is_single: bool) -> Result<(), NetError> {
        let limit = Attributes::new().number(libc::IFLA_GSO_MAX_SEGS, if is_single { 1 } else { MAX_SEGMENTS });
        self.socket.execute(&route::change_link(link, limit)).map_err(netlink(format!("set the offload of {link}")))
    }
}

fn drop_longer(source: Ipv4Addr, mtu: u16) -> [Expression; 9] {
    let header = |offset, length| Expression::payload(libc::NFT_PAYLOAD_NETWORK_HEADER, offset, length);
    [
        Expression::meta(libc::NFT_META_NFPROTO),
        Expression::compare(libc::NFT_CMP_EQ, [libc::NFPROTO_IPV4 as u8]),
        header(SOURCE, 4),
        Expression::compare(libc::NFT_CMP_EQ, source.octets()),
        Expression::meta(libc::NFT_META_L4PROTO),
        Expression::compare(libc::NFT_CMP_NEQ, [libc::IPPROTO_TCP as u8]),
        header(TOTAL_LENGTH, 2),
        Expression::compare(libc::NFT_CMP_GT, mtu.to_be_bytes()),
        Expression::Decide(Verdict::Drop),
    ]
}
