//! Loads the firewall into the node's network namespace, as the nftables table `inet ufw`.
//!
//! The rules apply to packets from and to the node itself. A connection to a published port is translated before routing, so it
//! takes the `forward` hook instead. There, Docker's rules come before ufw's on a real host, and accept the containers' traffic.
//! Here, each table decides separately, so this one lets that traffic through.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use netlink::filter::{self, Expression, Hook, Verdict};
use netlink::{Error, Request, Socket};
use nix::libc;
use overlay_network::Cidr;

use super::error::UfwError;
use super::firewall::{Firewall, Traffic};
use super::rule::{Action, Family, Protocol, Rule};

const TABLE: &str = "ufw";
/// The names of Docker's bridges. `+` stands for any ending.
const BRIDGES: [&str; 3] = ["docker0", "docker_gwbridge", "br-+"];
/// Bits of a packet's conntrack state.
const INVALID: u32 = 1;
const ESTABLISHED_OR_RELATED: u32 = 2 | 4;
/// The offsets of the ports in a TCP or UDP header.
const SOURCE_PORT: u32 = 0;
const DESTINATION_PORT: u32 = 2;

/// The expressions that a packet has to pass.
type Condition = Vec<Expression>;

/// Returns whether the firewall is active.
pub fn is_loaded() -> Result<bool, UfwError> {
    Ok(socket()?.has_table(TABLE)?)
}

/// Replaces the kernel's rules in one transaction.
pub fn load(firewall: &Firewall) -> Result<(), UfwError> {
    let mut requests = vec![filter::create_table(TABLE, "swarmlab's stand-in for ufw")];
    for traffic in Traffic::ALL {
        requests.extend(chain(firewall, traffic));
    }
    Ok(socket()?.replace_table(TABLE, requests)?)
}

/// Removes the kernel's rules, if there are any.
pub fn unload() -> Result<(), UfwError> {
    Ok(socket()?.replace_table(TABLE, Vec::new())?)
}

fn socket() -> Result<Socket, Error> {
    Socket::open(netlink::Family::Netfilter)
}

/// Returns the requests that create one base chain: the built-in exceptions, the user's rules, and the policy.
fn chain(firewall: &Firewall, traffic: Traffic) -> Vec<Request> {
    let (name, point) = match traffic {
        Traffic::Incoming => ("input", libc::NF_INET_LOCAL_IN),
        Traffic::Outgoing => ("output", libc::NF_INET_LOCAL_OUT),
        Traffic::Routed => ("forward", libc::NF_INET_FORWARD),
    };
    let hook = Hook { kind: "filter".into(), point: point.cast_unsigned(), priority: 0 };

    let mut rules = exceptions(traffic);
    for (family, rule) in firewall.rules() {
        let rule_traffic = if rule.selector.is_outgoing { Traffic::Outgoing } else { Traffic::Incoming };
        if rule_traffic == traffic {
            rules.extend(compile(rule, family));
        }
    }
    rules.push(vec![verdict(firewall.policy(traffic), None)]);

    let rules = rules.iter().map(|rule| filter::add_rule(TABLE, name, rule));
    std::iter::once(filter::create_chain(TABLE, name, Some(&hook))).chain(rules).collect()
}

/// Returns the rules that come before the user's, like ufw's `before.rules`.
fn exceptions(traffic: Traffic) -> Vec<Vec<Expression>> {
    let with = |condition: Condition, action| [condition, vec![verdict(action, None)]].concat();
    let allow = |condition| with(condition, Action::Allow);
    // IPv6 can't find its neighbours without ICMPv6.
    let icmp6 = allow(protocol(libc::IPPROTO_ICMPV6 as u8));
    let icmp = allow(protocol(libc::IPPROTO_ICMP as u8));

    let mut rules = vec![allow(state(ESTABLISHED_OR_RELATED))];
    match traffic {
        Traffic::Incoming => {
            rules.extend([
                allow(interface(libc::NFT_META_IIFNAME, "lo")),
                icmp6,
                with(state(INVALID), Action::Deny),
                icmp,
            ]);
        }
        Traffic::Outgoing => rules.extend([allow(interface(libc::NFT_META_OIFNAME, "lo")), icmp6]),
        Traffic::Routed => {
            for side in [libc::NFT_META_IIFNAME, libc::NFT_META_OIFNAME] {
                rules.extend(BRIDGES.map(|bridge| allow(interface(side, bridge))));
            }
            rules.extend([icmp6, icmp]);
        }
    }
    rules
}

/// Returns one nftables rule for each combination of a rule's protocols and ports.
fn compile(rule: &Rule, family: Family) -> Vec<Vec<Expression>> {
    let selector = &rule.selector;
    let (version, source, destination) = match family {
        Family::V4 => (libc::NFPROTO_IPV4, 12, 16),
        Family::V6 => (libc::NFPROTO_IPV6, 8, 24),
    };
    let side = if selector.is_outgoing { libc::NFT_META_OIFNAME } else { libc::NFT_META_IIFNAME };

    let mut common =
        vec![Expression::meta(libc::NFT_META_NFPROTO), Expression::compare(libc::NFT_CMP_EQ, [version as u8])];
    common.extend(selector.from.network.into_iter().flat_map(|from| network(source, from)));
    common.extend(selector.to.network.into_iter().flat_map(|to| network(destination, to)));
    common.extend(selector.interface.iter().flat_map(|name| interface(side, name)));

    let has_ports = !selector.from.ports.is_empty() || !selector.to.ports.is_empty();
    let protocols = match selector.protocol {
        None if has_ports => vec![Some(Protocol::TCP), Some(Protocol::UDP)],
        one => vec![one],
    };

    let mut rules = Vec::new();
    for transport in protocols {
        let transport_match = transport.map(|transport| protocol(transport.number)).unwrap_or_default();
        for from in ports(SOURCE_PORT, &selector.from.ports) {
            for to in ports(DESTINATION_PORT, &selector.to.ports) {
                let action = vec![verdict(rule.action, transport)];
                rules.push([common.clone(), transport_match.clone(), from.clone(), to, action].concat());
            }
        }
    }
    rules
}

/// Returns the alternatives that match the port at `offset`.
fn ports(offset: u32, ranges: &[RangeInclusive<u16>]) -> Vec<Condition> {
    let port = || Expression::payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, offset, 2);
    let condition = |range: &RangeInclusive<u16>| {
        let first = range.start().to_be_bytes();
        let last = range.end().to_be_bytes();
        match first == last {
            true => vec![port(), Expression::compare(libc::NFT_CMP_EQ, first)],
            false => vec![
                port(),
                Expression::compare(libc::NFT_CMP_GTE, first),
                Expression::compare(libc::NFT_CMP_LTE, last),
            ],
        }
    };
    if ranges.is_empty() { vec![Condition::new()] } else { ranges.iter().map(condition).collect() }
}

/// Matches the address at `offset` in the IP header.
fn network(offset: u32, network: Cidr) -> Condition {
    let address = match network.address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let mask = (!u128::MAX.unbounded_shr(network.prefix.into())).to_be_bytes()[..address.len()].to_vec();

    let field = Expression::payload(libc::NFT_PAYLOAD_NETWORK_HEADER, offset, address.len() as u32);
    vec![field, Expression::Mask { at: 0, mask }, Expression::compare(libc::NFT_CMP_EQ, address)]
}

fn interface(side: i32, name: &str) -> Condition {
    // Without the terminating NUL, only the start of the name is compared.
    let bytes = name.strip_suffix('+').map_or_else(|| format!("{name}\0"), str::to_owned);
    vec![Expression::meta(side), Expression::compare(libc::NFT_CMP_EQ, bytes)]
}

fn protocol(number: u8) -> Condition {
    vec![Expression::meta(libc::NFT_META_L4PROTO), Expression::compare(libc::NFT_CMP_EQ, [number])]
}

fn state(bits: u32) -> Condition {
    vec![
        Expression::Connection { key: libc::NFT_CT_STATE.cast_unsigned(), to: 0 },
        Expression::Mask { at: 0, mask: bits.to_ne_bytes().into() },
        Expression::compare(libc::NFT_CMP_NEQ, [0; 4]),
    ]
}

fn verdict(action: Action, transport: Option<Protocol>) -> Expression {
    match action {
        Action::Allow => Expression::Decide(Verdict::Accept),
        Action::Deny => Expression::Decide(Verdict::Drop),
        Action::Reject if transport == Some(Protocol::TCP) => {
            Expression::Reject { kind: libc::NFT_REJECT_TCP_RST.cast_unsigned(), code: None }
        }
        Action::Reject => Expression::Reject {
            kind: libc::NFT_REJECT_ICMPX_UNREACH.cast_unsigned(),
            code: Some(libc::NFT_REJECT_ICMPX_PORT_UNREACH as u8),
        },
    }
}
