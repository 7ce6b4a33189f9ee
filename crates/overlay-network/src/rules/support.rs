//! Finds out which optional nftables expressions the kernel lacks. WSL 2 before version 2.7 has no `fib`, and LinuxKit
//! has neither `fib` nor `numgen`.

use std::net::Ipv4Addr;
use std::sync::OnceLock;

use netlink::filter;

use super::lower::{self, Balancer};
use super::table::{Action, Chain, DSTNAT, Hook, Match, Rule, Table};
use crate::apply::NetNamespace;

/// The environment variable that imitates such a kernel, for tests: `fib`, `numgen`, or both separated by a comma.
pub const IMITATE_MISSING: &str = "SWARMLAB_NFT_WITHOUT";

/// The result of [`NetNamespace::detect_missing`]. All namespaces share one kernel.
static DETECTED: OnceLock<Missing> = OnceLock::new();

/// The optional expressions that can't be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Missing {
    pub fib: bool,
    pub numgen: bool,
}

impl Missing {
    /// Returns what is known so far. Most kernels have both expressions, so they aren't probed until a table is refused.
    pub fn known() -> Self {
        DETECTED.get().copied().unwrap_or_else(|| {
            let names = std::env::var(IMITATE_MISSING).unwrap_or_default();
            let has = |name| names.split(',').any(|listed| listed.trim() == name);
            Self { fib: has("fib"), numgen: has("numgen") }
        })
    }

    pub fn balancer(self) -> Balancer {
        if self.numgen { Balancer::Statistic } else { Balancer::Numgen }
    }
}

impl NetNamespace {
    /// Probes the kernel, unless this process already has. Each probe creates and deletes a table in one transaction,
    /// so no packet meets it.
    pub(super) fn detect_missing(&self) -> Missing {
        if let Some(detected) = DETECTED.get() {
            return *detected;
        }

        let known = Missing::known();
        match self.probe_expressions(known) {
            Some(found) => *DETECTED.get_or_init(|| found),
            None => known,
        }
    }

    fn probe_expressions(&self, known: Missing) -> Option<Missing> {
        let balance = Action::Balance(vec![Ipv4Addr::LOCALHOST.into()], None);
        Some(Missing {
            fib: known.fib || self.is_unsupported(Rule::new([Match::LocalDestination], Action::Accept))?,
            numgen: known.numgen || self.is_unsupported(Rule::new([], balance))?,
        })
    }

    /// Returns whether the kernel lacks an expression of `rule`, or `None` if the probe fails for an unrelated reason.
    fn is_unsupported(&self, rule: Rule) -> Option<bool> {
        let chains = vec![Chain::base("probe", true, Hook::Prerouting, DSTNAT, vec![rule])];
        let table = Table { name: "swarmlab-probe".into(), sets: Vec::new(), chains };
        let mut requests = lower::create(&table, "", Balancer::Numgen).ok()?;
        requests.push(filter::delete_table(&table.name));

        match self.filter().ok()?.change_filter(&requests) {
            Ok(()) => Some(false),
            Err(error) if error.is_not_found() => Some(true),
            Err(_) => None,
        }
    }
}
