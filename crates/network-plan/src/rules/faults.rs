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

    // A forwarded packet counts as both incoming and outgoing. To avoid applying a fault to the packet twice, faults
    // that treat both directions alike only get rules for the incoming direction.
    let mut forward = drop_rules(faults, Side::In);
    forward.extend(drop_rules(faults.iter().filter(|fault| !is_symmetric(fault)), Side::Out));

    let chains = vec![
        Chain::filter("input", Hook::Input, PRIORITY, drop_rules(faults, Side::In)),
        Chain::filter("forward", Hook::Forward, PRIORITY, forward),
        Chain::filter("output", Hook::Output, PRIORITY, drop_rules(faults, Side::Out)),
    ];
    Some(Table { name: TABLE.into(), sets: Vec::new(), chains })
}

/// Returns the rules that drop the faults' packets in one direction.
fn drop_rules<'a>(faults: impl IntoIterator<Item = &'a FaultRule>, side: Side) -> Vec<Rule> {
    let mut rules = Vec::new();
    for fault in faults {
        let (FaultRule::Drop { peer, .. } | FaultRule::Loss { peer, .. }) = fault;
        for condition in drop_conditions(fault, side) {
            let not_loopback = Match::interface_is_not(side, "lo");
            let mut matches = vec![not_loopback];
            matches.extend(peer.map(|peer| peer_match(peer, side)));
            matches.extend(condition);
            rules.push(Rule::new(matches, Action::Drop));
        }
    }
    rules
}

/// Returns whether a fault treats incoming and outgoing packets identically. This is never true of a fault that names a
/// peer address.
fn is_symmetric(fault: &FaultRule) -> bool {
    match fault {
        FaultRule::Drop { peer, direction, .. } => peer.is_none() && *direction == Direction::Both,
        FaultRule::Loss { peer, .. } => peer.is_none(),
    }
}

fn peer_match(peer: IpAddr, side: Side) -> Match {
    let end = match side {
        Side::In => End::Source,
        Side::Out => End::Destination,
    };
    Match::Network(end, peer, if peer.is_ipv4() { 32 } else { 128 })
}

/// Returns one entry for each rule that a fault needs in one direction: the rule's condition apart from the peer, or
/// `None` if the rule drops all of the peer's packets.
fn drop_conditions(fault: &FaultRule, side: Side) -> Vec<Option<Match>> {
    match fault {
        FaultRule::Loss { percent, .. } => {
            // Out-of-range values are clamped, and `as` converts NaN to 0.
            let chances = (percent.clamp(0.0, 100.0) * f64::from(CHANCES / 100)).round() as u32;
            let drops_everything = chances >= CHANCES;
            if drops_everything { vec![None] } else { vec![Some(Match::Chance(chances))] }
        }
        FaultRule::Drop { direction, .. } if !applies_to(*direction, side) => Vec::new(),
        FaultRule::Drop { protocol, port: None, .. } => {
            vec![protocol.map(|protocol| Match::Transport(BTreeSet::from([protocol])))]
        }
        FaultRule::Drop { protocol, port: Some(port), .. } => {
            let mut conditions = Vec::new();
            for candidate in [Protocol::Tcp, Protocol::Udp, Protocol::Sctp] {
                if protocol.is_none_or(|protocol| protocol == candidate) {
                    conditions.push(Some(Match::Port(candidate, End::Destination, *port)));
                    conditions.push(Some(Match::Port(candidate, End::Source, *port)));
                }
            }
            conditions
        }
    }
}

fn applies_to(direction: Direction, side: Side) -> bool {
    match side {
        Side::In => direction != Direction::Out,
        Side::Out => direction != Direction::In,
    }
}
