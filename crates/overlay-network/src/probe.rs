//! Probes whether the kernel supports the link types and nftables features that we need. The probes create real
//! objects, so only run them in a throwaway network namespace.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use netlink::{Attributes, Error, Family, Socket, route};

use crate::apply::{NetError, NetNamespace};
use crate::rules::lower::Balancer;
use crate::rules::support::Missing;
use crate::rules::table::{Action, Base, Chain, DSTNAT, FILTER, Hook, Match, Rule, SRCNAT, Table};

/// The features that [`probe`](crate::probe()) tests, in order.
pub const ABILITIES: [&str; 11] = [
    "bridge",
    "veth",
    "vxlan",
    "netem",
    "tap",
    "nftables",
    "nft-nat",
    "nft-masquerade",
    "nft-numgen",
    "nft-fib",
    "nft-conntrack",
];

/// The substitute for `nft-numgen`. [`probe`](crate::probe()) tests it last, and only if `nft-numgen` is unsupported.
pub const STATISTIC: &str = "xt-statistic";

/// The reason a feature is unsupported.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Unsupported {
    #[error(transparent)]
    Link(#[from] Error),
    #[error(transparent)]
    Tap(Arc<NetError>),
    #[error("{}", kernel_message(.0))]
    Nftables(#[source] Arc<NetError>),
    #[error("turned off by {}", crate::rules::IMITATE_MISSING)]
    Imitated,
}

/// A feature's name, and whether it is supported.
type Finding = (&'static str, Result<(), Unsupported>);

/// Tests each feature.
pub(crate) fn test_features() -> Vec<Finding> {
    let mut found = test_links();
    found.push(("tap", crate::apply::try_tap().map_err(|error| Unsupported::Tap(error.into()))));

    match test_nftables() {
        Ok(findings) => found.extend(findings),
        Err(error) => {
            // All remaining features need nftables.
            let reason = Unsupported::Nftables(error.into());
            let rest = ABILITIES.into_iter().skip_while(|name| *name != "nftables");
            found.extend(rest.map(|name| (name, Err(reason.clone()))));
        }
    }
    found
}

/// Tests the features of nftables. Fails if not even an empty table can be created.
fn test_nftables() -> Result<Vec<Finding>, NetError> {
    let namespace = NetNamespace::current()?;
    namespace.create_table(&table("probe", vec![]), Balancer::Numgen)?;
    let mut findings = vec![("nftables", Ok(()))];

    let treated_as_missing = Missing::known();
    // Without `numgen`, the `statistic` match balances connections. Its result is listed last.
    let mut statistic_finding = None;
    for (name, chain) in chains() {
        let result = match name {
            "nft-fib" if treated_as_missing.fib => Err(Unsupported::Imitated),
            "nft-numgen" if treated_as_missing.numgen => Err(Unsupported::Imitated),
            _ => test_chain(&namespace, name, chain.clone(), Balancer::Numgen),
        };
        if name == "nft-numgen" && result.is_err() {
            statistic_finding = Some((STATISTIC, test_chain(&namespace, STATISTIC, chain, Balancer::Statistic)));
        }
        findings.push((name, result));
    }

    findings.extend(statistic_finding);
    Ok(findings)
}

fn test_chain(namespace: &NetNamespace, name: &str, chain: Chain, balancer: Balancer) -> Result<(), Unsupported> {
    namespace.create_table(&table(name, vec![chain]), balancer).map_err(|error| Unsupported::Nftables(error.into()))
}

fn test_links() -> Vec<Finding> {
    let vxlan = route::Vxlan { id: 4097, port: 4789, ..route::Vxlan::default() };
    let requests = [
        ("bridge", route::create_bridge("probe0")),
        ("veth", route::create_pair("probe1", Attributes::new(), "probe2", Attributes::new())),
        ("vxlan", route::create_vxlan("probe3", Attributes::new(), &vxlan)),
    ];

    let socket = Socket::open(Family::Route);
    let socket = socket.as_ref().map_err(|error| Unsupported::Link(error.clone()));
    let mut found = Vec::new();
    for (name, request) in requests {
        found.push((name, socket.clone().and_then(|socket| Ok(socket.execute(&request)?))));
    }
    found.push(("netem", socket.and_then(test_netem)));
    found
}

fn test_netem(socket: &Socket) -> Result<(), Unsupported> {
    // Use the loopback interface, which always exists.
    let request = route::set_delay(socket.index_of("lo")?, Duration::from_millis(1), Duration::ZERO, 1000);
    Ok(socket.execute(&request)?)
}

/// Returns only the kernel's message, because the feature's name already says what was attempted.
fn kernel_message(error: &NetError) -> String {
    match error {
        NetError::Netlink { why, .. } => why.clone(),
        other => other.to_string(),
    }
}

fn table(name: &str, chains: Vec<Chain>) -> Table {
    Table { name: name.to_owned(), sets: Vec::new(), chains }
}

/// Returns a one-rule chain for each nftables feature.
fn chains() -> impl Iterator<Item = (&'static str, Chain)> {
    let localhost = Ipv4Addr::LOCALHOST.into();
    let base = |nat, hook, priority| Some(Base { nat, hook, priority });
    let prerouting = base(true, Hook::Prerouting, DSTNAT);
    let postrouting = base(true, Hook::Postrouting, SRCNAT);
    let filter = base(false, Hook::Prerouting, FILTER);
    let rules = [
        ("nft-nat", prerouting, Rule::new([], Action::Destination(localhost))),
        ("nft-masquerade", postrouting, Rule::new([], Action::Masquerade)),
        ("nft-numgen", prerouting, Rule::new([], Action::Balance(vec![localhost, localhost], None))),
        ("nft-fib", filter, Rule::new([Match::LocalDestination], Action::Accept)),
        ("nft-conntrack", filter, Rule::new([Match::Established], Action::Accept)),
    ];
    rules.into_iter().map(|(name, base, rule)| (name, Chain { name: "probe".to_owned(), base, rules: vec![rule] }))
}
