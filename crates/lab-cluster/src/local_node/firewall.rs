//! Lets a node's containers through a firewall that drops forwarded packets, as ufw does and as a stopped Docker leaves it.
//!
//! A packet must be accepted by every table, so the node's own table can't overrule that. Like Docker, a node adds a chain
//! to iptables while it runs. Other nftables tables belong to their authors, who are told which rules to add.

use std::process::{Command, Stdio};

use netlink::filter::Table;
use netlink::{Family, Socket};
use nix::libc::{NF_INET_FORWARD, NFPROTO_INET, NFPROTO_IPV4, NFPROTO_IPV6};

const CHAIN: &str = "SWARMLAB-FORWARD";
/// The names of a node's bridges. `+` is iptables' wildcard.
const BRIDGES: [&str; 3] = ["docker0", "docker_gwbridge", "br-+"];
/// The programs for the tables that predate nftables, each with the file that lists the tables in use.
const LEGACY: [(&str, &str); 2] =
    [("iptables-legacy", "/proc/net/ip_tables_names"), ("ip6tables-legacy", "/proc/net/ip6_tables_names")];

/// The exceptions in the machine's firewall. They are removed on drop.
#[derive(Default)]
pub(super) struct Exceptions {
    added_with: Vec<Iptables>,
    /// What was changed, and what the user still has to change.
    pub notes: Vec<String>,
}

impl Exceptions {
    /// Adds exceptions wherever the policy is to drop forwarded packets.
    pub fn add() -> Self {
        let mut exceptions = Self::default();

        for (family, table, chain) in dropping_chains() {
            let is_added = match (family, table.as_str(), chain.as_str()) {
                ("ip", "filter", "FORWARD") => exceptions.add_with(Iptables("iptables-nft")),
                ("ip6", "filter", "FORWARD") => exceptions.add_with(Iptables("ip6tables-nft")),
                _ => false,
            };
            if !is_added {
                exceptions.advise(&nft_commands(&format!("{family} {table} {chain}")));
            }
        }

        for (program, table_list) in LEGACY {
            // Check the kernel's list first, because running the program would create the `filter` table.
            let table_names = std::fs::read_to_string(table_list).unwrap_or_default();
            let has_filter_table = table_names.lines().any(|name| name == "filter");
            let needs_exception = has_filter_table && Iptables(program).drops();
            if needs_exception && !exceptions.add_with(Iptables(program)) {
                exceptions.advise(&[format!("{program} -P FORWARD ACCEPT")]);
            }
        }
        exceptions
    }

    fn add_with(&mut self, iptables: Iptables) -> bool {
        // A node that was killed has left its chain behind.
        iptables.remove_chain();
        if iptables.add_chain().is_none() {
            iptables.remove_chain();
            return false;
        }

        self.added_with.push(iptables);
        self.notes.push(format!("the FORWARD policy of {} is DROP, so the chain {CHAIN} accepts the containers' traffic until the node stops", iptables.0));
        true
    }

    fn advise(&mut self, commands: &[String]) {
        self.notes.push(format!(
            "this machine's firewall drops forwarded packets. Unless it has exceptions for containers, other machines \
             can't reach published ports. To allow that, run as root:\n  {}",
            commands.join("\n  ")
        ));
    }
}

impl Drop for Exceptions {
    fn drop(&mut self) {
        for iptables in &self.added_with {
            iptables.remove_chain();
        }
    }
}

/// Returns the family, table and name of each nftables chain whose policy drops forwarded packets.
fn dropping_chains() -> Vec<(&'static str, String, String)> {
    // The daemon reports a kernel without nftables.
    let Ok(socket) = Socket::open(Family::Netfilter) else { return Vec::new() };

    let mut found = Vec::new();
    for table in socket.tables().unwrap_or_default() {
        let Some(family) = family_name(&table) else { continue };
        for chain in socket.chains(&table).unwrap_or_default() {
            if chain.drops && chain.hook.is_some_and(|hook| hook.point == NF_INET_FORWARD.cast_unsigned()) {
                found.push((family, chain.table, chain.name));
            }
        }
    }
    found
}

fn family_name(table: &Table) -> Option<&'static str> {
    match i32::from(table.family) {
        NFPROTO_INET => Some("inet"),
        NFPROTO_IPV4 => Some("ip"),
        NFPROTO_IPV6 => Some("ip6"),
        _ => None,
    }
}

fn nft_commands(chain: &str) -> [String; 4] {
    ["ct state established,related", "ct status dnat", r#"iifname "docker*""#, r#"iifname "br-*""#]
        .map(|condition| format!("nft 'insert rule {chain} {condition} accept'"))
}

/// One of the iptables programs.
#[derive(Clone, Copy)]
struct Iptables(&'static str);

impl Iptables {
    fn drops(self) -> bool {
        self.run("-S FORWARD").is_some_and(|rules| rules.lines().any(|rule| rule == "-P FORWARD DROP"))
    }

    /// Accepts what containers send, the replies, and connections to published ports.
    fn add_chain(self) -> Option<()> {
        self.run(&format!("-N {CHAIN}"))?;
        for bridge in BRIDGES {
            self.run(&format!("-A {CHAIN} -i {bridge} -j ACCEPT"))?;
            self.run(&format!("-A {CHAIN} -o {bridge} -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT"))?;
        }
        // It comes first, because a stopped Docker also leaves rules that drop packets to these bridges.
        self.run(&format!("-I FORWARD -j {CHAIN}")).map(drop)
    }

    fn remove_chain(self) {
        for operation in ["-D FORWARD -j", "-F", "-X"] {
            self.run(&format!("{operation} {CHAIN}"));
        }
    }

    /// Returns the program's output if it succeeds.
    fn run(self, arguments: &str) -> Option<String> {
        let output =
            Command::new(self.0).args(["--wait", "5"]).args(arguments.split(' ')).stdin(Stdio::null()).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
