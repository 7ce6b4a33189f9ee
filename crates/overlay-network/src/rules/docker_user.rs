//! Creates `DOCKER-USER`, the iptables chain in which a Docker host's administrator filters the containers' traffic.
//!
//! iptables keeps its rules in the nftables table `ip filter`, so the chain is created there without running any program.

use netlink::filter::{self, Expression, Hook, Verdict};
use nix::libc;

use super::table::FILTER;
use crate::apply::{NetError, NetNamespace, netlink};

const TABLE: &str = "filter";
const FORWARD: &str = "FORWARD";
const USER: &str = "DOCKER-USER";

impl NetNamespace {
    /// Creates an empty `DOCKER-USER` chain that sees every forwarded IPv4 packet, after DNAT.
    ///
    /// # Errors
    /// Fails if the kernel has no nftables, or if the namespace already has iptables' `filter` table.
    pub fn create_docker_user_chain(&self) -> Result<(), NetError> {
        let hook = Hook { kind: "filter".into(), point: libc::NF_INET_FORWARD.cast_unsigned(), priority: FILTER };
        let requests = [
            filter::create_table(TABLE, "for iptables"),
            filter::create_chain(TABLE, FORWARD, Some(&hook)),
            filter::create_chain(TABLE, USER, None),
            filter::add_rule(TABLE, FORWARD, &[Expression::Decide(Verdict::Jump(USER.into()))]),
        ];

        let requests = requests.map(|request| filter::in_family(libc::NFPROTO_IPV4 as u8, request));
        self.filter()?.change_filter(&requests).map_err(netlink(format!("create the {USER} chain")))
    }
}
