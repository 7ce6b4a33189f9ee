//! Probes whether the kernel supports the link types and nftables features that we need. The probes create real
//! objects, so only run them in a throwaway network namespace.

use std::net::Ipv4Addr;
use std::time::Duration;

use netlink::{Attributes, Error, Family, Socket, route};

use crate::apply::{NetError, NetNamespace};
use crate::rules::lower::Balancer;
use crate::rules::support::Missing;
use crate::rules::table::{Action, Base, Chain, DSTNAT, FILTER, Hook, Match, Rule, SRCNAT, Table};

/// The features that [`probe`] tests, in order.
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

/// The substitute for `nft-numgen`. [`probe`] tests it last, and only if `nft-numgen` is unsupported.
pub const STATISTIC: &str = "xt-statistic";

/// Tests each feature. Returns its name and, if it is unsupported, the kernel's error.
pub async fn probe() -> Vec<(&'static str, Result<(), String>)> {
    let mut found = links();
    found.push(("tap", crate::apply::try_tap()));
    let created = NetNamespace::current()
        .and_then(|namespace| namespace.create_table(&table("probe", vec![]), Balancer::Numgen).map(|()| namespace));
    match created {
        Ok(namespace) => {
            found.push(("nftables", Ok(())));
            let create =
                |name, chain, balancer| namespace.create_table(&table(name, vec![chain]), balancer).map_err(why);
            let (imitated, mut substitute) = (Missing::known(), None);
            for (name, chain) in chains() {
                let result = match (name, imitated) {
                    ("nft-fib", Missing { fib: true, .. }) | ("nft-numgen", Missing { numgen: true, .. }) => {
                        Err(format!("turned off by {}", crate::rules::IMITATE_MISSING))
                    }
                    _ => create(name, chain.clone(), Balancer::Numgen),
                };
                if name == "nft-numgen" && result.is_err() {
                    substitute = Some((STATISTIC, create(STATISTIC, chain, Balancer::Statistic)));
                }
                found.push((name, result));
            }
            found.extend(substitute);
        }
        Err(error) => {
            let why = why(error);
            let rest = ABILITIES.into_iter().skip_while(|name| *name != "nftables");
            found.extend(rest.map(|name| (name, Err(why.clone()))));
        }
    }
    found
}

fn links() -> Vec<(&'static str, Result<(), String>)> {
    let vxlan = route::Vxlan { id: 4097, port: 4789, ..route::Vxlan::default() };
    let requests = [
        ("bridge", route::create_bridge("probe0")),
        ("veth", route::create_pair("probe1", Attributes::new(), "probe2", Attributes::new())),
        ("vxlan", route::create_vxlan("probe3", Attributes::new(), &vxlan)),
    ];
    let socket = Socket::open(Family::Route);
    let ask = |ask: &dyn Fn(&Socket) -> Result<(), Error>| match &socket {
        Ok(socket) => ask(socket).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    let mut found: Vec<_> =
        requests.iter().map(|(name, request)| (*name, ask(&|socket| socket.execute(request)))).collect();
    // Use the loopback interface, which always exists.
    let netem = ask(&|socket| {
        socket.execute(&route::set_delay(socket.index_of("lo")?, Duration::from_millis(1), Duration::ZERO, 1000))
    });
    found.push(("netem", netem));
    found
}

/// Returns only the kernel's message, because the feature's name already says what was attempted.
fn why(error: NetError) -> String {
    match error {
        NetError::Netlink { why, .. } => why,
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
