//! Compiles [`FaultRule`]s into a separate nftables table, so that faults can be added and removed without touching
//! other rules.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::table::*;
use super::{Direction, FaultRule, Protocol};

/// The table's name.
pub const TABLE: &str = "swarmlab-fault";
/// The chain priority: after DNAT and before any filter chain.
const PRIORITY: i32 = -10;

/// Returns the table that injects `faults`, or `None` if there are none.
pub fn table(faults: &[FaultRule]) -> Option<Table> {
    if faults.is_empty() {
        return None;
    }
    let chain = |name: &str, hook, sides: &[Side]| {
        let mut rules = Vec::new();
        for side in sides {
            let loopback = Match::Interface(*side, "lo".into(), false);
            for matches in faults.iter().flat_map(|fault| drop_matches(fault, *side)) {
                let rule = Rule::new([vec![loopback.clone()], matches].concat(), Action::Drop);
                rules.push(rule);
            }
        }
        Chain::base(name, false, hook, PRIORITY, rules)
    };
    // A forwarded packet counts as both incoming and outgoing. To avoid applying a fault to the packet twice, faults
    // that treat both directions alike only get rules for the incoming direction.
    let mut forward = chain("forward", Hook::Forward, &[Side::In]);
    let out = faults.iter().filter(|fault| !is_symmetric(fault)).flat_map(|fault| drop_matches(fault, Side::Out));
    forward.rules.extend(out.map(|matches| {
        let loopback = Match::Interface(Side::Out, "lo".into(), false);
        Rule::new([vec![loopback], matches].concat(), Action::Drop)
    }));
    let chains = vec![chain("input", Hook::Input, &[Side::In]), forward, chain("output", Hook::Output, &[Side::Out])];
    Some(Table { name: TABLE.into(), sets: Vec::new(), chains })
}

/// Returns whether a fault treats incoming and outgoing packets identically. This is never true of a fault that names a
/// peer address.
fn is_symmetric(fault: &FaultRule) -> bool {
    match fault {
        FaultRule::Drop { peer, direction, .. } => peer.is_none() && *direction == Direction::Both,
        FaultRule::Loss { peer, .. } => peer.is_none(),
    }
}

/// Returns the lists of conditions for one direction. A packet is dropped if it satisfies all conditions in any one
/// list.
fn drop_matches(fault: &FaultRule, side: Side) -> Vec<Vec<Match>> {
    let end = match side {
        Side::In => End::Source,
        Side::Out => End::Destination,
    };
    let from = |peer: &Option<IpAddr>| -> Vec<Match> {
        peer.iter().map(|peer| Match::Network(end, *peer, if peer.is_ipv4() { 32 } else { 128 })).collect()
    };
    match fault {
        FaultRule::Loss { peer, percent } => {
            // Out-of-range values are clamped, and `as` converts NaN to 0.
            let chances = (percent.clamp(0.0, 100.0) * f64::from(CHANCES / 100)).round() as u32;
            let drawn = if chances < CHANCES { vec![Match::Chance(chances)] } else { Vec::new() };
            vec![[from(peer), drawn].concat()]
        }
        FaultRule::Drop { direction, .. } if !applies_to(*direction, side) => Vec::new(),
        FaultRule::Drop { peer, protocol, port: None, .. } => {
            let transport = protocol.map(|protocol| Match::Transport(BTreeSet::from([protocol])));
            vec![[from(peer), transport.into_iter().collect()].concat()]
        }
        FaultRule::Drop { peer, protocol, port: Some(port), .. } => {
            let all = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
            let protocols = all.into_iter().filter(|candidate| protocol.is_none_or(|protocol| protocol == *candidate));
            let ends = |protocol| [End::Destination, End::Source].map(|end| Match::Port(protocol, end, *port));
            protocols.flat_map(ends).map(|port| [from(peer), vec![port]].concat()).collect()
        }
    }
}

fn applies_to(direction: Direction, side: Side) -> bool {
    match side {
        Side::In => direction != Direction::Out,
        Side::Out => direction != Direction::In,
    }
}
