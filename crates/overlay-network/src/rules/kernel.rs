//! Loads nftables tables into the kernel over netlink.
//!
//! A [`NetNamespace`] remembers the tables that it loads, and then sends only the [`difference`]. The kernel refuses the
//! difference if anyone else has changed the namespace's ruleset since. After that or any other failure, the table is
//! replaced as a whole.
//!
//! The first table that a handle loads has a digest of its contents in its comment, so another process can tell whether
//! it is up to date. Comments can't be edited, so the first change replaces that table with one that has no digest.
//!
//! # Why a replacement takes three transactions
//!
//! Deleting and recreating a table in one transaction is atomic for the ruleset, but not for a packet in flight. The
//! packet first traverses the new chain, whose rules aren't active yet. If the transaction commits at that moment, the
//! packet continues to the old chain, whose rules are no longer active. So neither set of rules applies to the packet.
//! In a test that replaced tables continuously, 1 in 50,000 connections to a virtual IP was refused.
//!
//! So we create the new table under a temporary name, then replace the real table, and finally delete the temporary
//! one. During each transaction, one complete table stays unchanged.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::PoisonError;

use netlink::filter::{self, INET};
use netlink::route;

use super::lower::{Balancer, difference};
use super::support::Missing;
use super::table::Table;
use super::{
    FAULT_TABLE, FaultRule, NODE_TABLE, NodeRules, OVERLAY_TABLE, OverlayRules, fault_table, lower, node_settings,
    node_table, overlay_table,
};
use crate::apply::remembered::LoadedTable;
use crate::apply::{NetError, NetNamespace, netlink};

/// The prefix of the comment that is attached to each of our nftables tables. It identifies swarmlab as the table's
/// creator, and gives the version of the [`lower`] module that compiled the table.
const COMMENT_PREFIX: &str = "swarmlab 1";
/// The suffix that is added to the comment on a node's nftables table if the table's rules publish UDP ports.
const UDP: &str = " udp";
/// The name suffix of the temporary table used during a replacement.
const TEMPORARY_SUFFIX: &str = "-next";
/// The maximum number of attempts to replace a table. An attempt fails if another process changes the tables after we
/// list them and before our transaction runs.
const MAX_ATTEMPTS: usize = 3;

impl NetNamespace {
    /// Replaces the rules of an overlay's namespace. Returns whether they changed.
    ///
    /// After a change, UDP flows to removed backends are deleted from conntrack. They would otherwise persist as long
    /// as the client keeps sending. An answer that such a backend hasn't sent yet is lost, unless you use
    /// [`Self::apply_overlay_rules_draining`].
    pub async fn apply_overlay_rules(&self, rules: &OverlayRules) -> Result<bool, NetError> {
        self.apply_overlay_rules_draining(rules, &BTreeSet::new()).await
    }

    /// Like [`Self::apply_overlay_rules`], but the `draining` backends keep their UDP flows, as all backends keep their
    /// TCP connections. Once one is gone, delete its flows with [`Self::flush_udp_conntrack`].
    pub async fn apply_overlay_rules_draining(
        &self,
        rules: &OverlayRules,
        draining: &BTreeSet<IpAddr>,
    ) -> Result<bool, NetError> {
        let changed = self.replace_overlay_rules(rules).await?;
        if changed {
            self.flush_stale_backends(rules, draining)?;
        }
        Ok(changed)
    }

    /// Like [`Self::apply_overlay_rules`], but leaves conntrack alone.
    pub(crate) async fn replace_overlay_rules(&self, rules: &OverlayRules) -> Result<bool, NetError> {
        Ok(self.replace(OVERLAY_TABLE, overlay_table(rules).as_ref(), "").await?.is_some())
    }

    /// Replaces the rules of the node's namespace and sets the sysctls that they need. Returns whether the rules
    /// changed. After a change, UDP flows that the new rules would send elsewhere are deleted from conntrack.
    ///
    /// Call this after creating the bridges, because the sysctls of missing bridges are skipped.
    pub async fn apply_node_rules(&self, rules: &NodeRules) -> Result<bool, NetError> {
        self.set_sysctls(&node_settings(rules))?;
        // Listing conntrack entries takes milliseconds, and is only needed if the old or the new rules publish UDP
        // ports. Note in the table's comment whether the new rules publish any, so that the next call can tell. The
        // listing can then often be skipped, such as at boot.
        let note = if rules.has_udp_ports() { UDP } else { "" };
        let Some(former) = self.replace(NODE_TABLE, node_table(rules).as_ref(), note).await? else {
            return Ok(false);
        };
        if rules.has_udp_ports() || former.ends_with(UDP) {
            self.flush_stale_ports(rules)?;
        }
        Ok(true)
    }

    /// Removes the rules of the node's namespace. The sysctls stay, because other programs may rely on them.
    pub async fn remove_node_rules(&self) -> Result<(), NetError> {
        self.replace(NODE_TABLE, None, "").await.map(drop)
    }

    /// Replaces the rules for injected network faults, and returns whether they changed. An empty list removes the
    /// nftables table that holds them.
    pub async fn apply_faults(&self, faults: &[FaultRule]) -> Result<bool, NetError> {
        Ok(self.replace(FAULT_TABLE, fault_table(faults).as_ref(), "").await?.is_some())
    }

    /// Creates a table, which must not exist yet.
    pub(crate) fn create_table(&self, table: &Table, balancer: Balancer) -> Result<(), NetError> {
        self.load_modules(balancer)?;
        let requests = lower::create(table, "", balancer)?;
        self.filter()?.change_filter(&requests).map_err(netlink(format!("create nftables table {}", table.name)))
    }

    fn load_modules(&self, balancer: Balancer) -> Result<(), NetError> {
        if balancer == Balancer::Statistic {
            // If the module is missing, only a table that needs it should fail.
            let _ = self.filter()?.execute(&filter::load_statistic_match());
        }
        Ok(())
    }

    fn set_sysctls(&self, settings: &[(String, String)]) -> Result<(), NetError> {
        if settings.is_empty() {
            return Ok(());
        }

        self.within(|| {
            for (key, value) in settings {
                let path = Path::new("/proc/sys").join(key);
                let set_failed = |error| crate::apply::io(format!("set {key} to {value}"))(error);
                match std::fs::read_to_string(&path) {
                    Ok(now) if now.trim() == value => {}
                    Ok(_) => crate::apply::sysctl::write(key, value).map_err(set_failed)?,
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                        tracing::debug!(%key, "skipping a sysctl that does not exist");
                    }
                    Err(error) => return Err(set_failed(error)),
                }
            }
            Ok(())
        })?
    }

    /// Replaces the table called `name` with `table`, or deletes it if `table` is `None`. `note` is appended to the
    /// table's comment.
    ///
    /// Returns `None` if nothing changed. Otherwise returns the previous table's comment, which is empty if there was
    /// no table.
    pub(crate) async fn replace(
        &self,
        name: &str,
        table: Option<&Table>,
        note: &'static str,
    ) -> Result<Option<String>, NetError> {
        let assumed = Missing::known();
        self.replace_without(assumed, name, table, note).or_else(|error| match self.detect_missing() {
            missing if missing == assumed => Err(error),
            missing => self.replace_without(missing, name, table, note),
        })
    }

    /// Like [`Self::replace`], but avoids the `missing` expressions.
    fn replace_without(
        &self,
        missing: Missing,
        name: &str,
        table: Option<&Table>,
        note: &'static str,
    ) -> Result<Option<String>, NetError> {
        let balancer = missing.balancer();
        self.load_modules(balancer)?;

        // Without the `fib` expression, the table has to list the namespace's addresses.
        let adapted = match table {
            Some(table) if missing.fib => Some(table.with_local_addresses(&self.local_addresses()?)),
            _ => None,
        };
        let wanted = adapted.as_ref().or(table);

        // The table is forgotten unless this call succeeds.
        let mut loaded_tables = self.loaded_tables.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = loaded_tables.extract_if(.., |loaded| loaded.table.name == name).next();
        let Some(wanted) = wanted else {
            return Ok(self.commit(name, None, "", balancer)?.map(|commit| commit.previous_comment));
        };

        let editable = previous.is_some();
        if let Some(mut loaded) = previous.filter(|loaded| loaded.note == note) {
            match self.update_in_place(&mut loaded, wanted, balancer) {
                Ok(changed) => {
                    let previous_comment = changed.then(|| loaded.comment.clone());
                    loaded_tables.push(loaded);
                    return Ok(previous_comment);
                }
                Err(reason) => tracing::debug!(name, %reason, "replacing a whole nftables table"),
            }
        }

        // The generation tells an editable table apart from all earlier and later ones.
        let generation = self.filter()?.filter_generation().map_err(netlink("list nftables tables"))?;
        let comment = if editable {
            format!("{COMMENT_PREFIX} generation {generation}{note}")
        } else {
            format!("{COMMENT_PREFIX} {:032x}{note}", digest(&wanted.to_string()))
        };
        let commit = self.commit(name, Some(wanted), &comment, balancer)?;

        let generation = generation.wrapping_add(commit.as_ref().map_or(0, |commit| commit.transactions));
        loaded_tables.push(LoadedTable { table: wanted.clone(), comment, note, editable, generation });
        Ok(commit.map(|commit| commit.previous_comment))
    }

    /// Turns a loaded table into `wanted`, and returns whether they differed. After an error, it must be replaced.
    fn update_in_place(&self, loaded: &mut LoadedTable, wanted: &Table, balancer: Balancer) -> Result<bool, NetError> {
        let socket = self.filter()?;
        if loaded.table == *wanted {
            let tables = socket.tables().map_err(netlink("list nftables tables"))?;
            if !plan_replacement(&tables, &wanted.name, Some(wanted), &loaded.comment).is_empty() {
                return Err(NetError::Invalid("another program has deleted or replaced the table".into()));
            }
            return Ok(false);
        }
        if !loaded.editable {
            return Err(NetError::Invalid("the table's comment has a digest of its contents".into()));
        }

        let rule_handles =
            |chain: &str| socket.rule_handles(&wanted.name, chain).map_err(netlink("list nftables rules"));
        let transactions = difference::transactions(&loaded.table, wanted, balancer, rule_handles)?;
        for requests in transactions.iter().filter(|requests| !requests.is_empty()) {
            socket.change_filter_at(loaded.generation, requests).map_err(netlink("edit nftables table"))?;
            loaded.generation = loaded.generation.wrapping_add(1);
        }

        loaded.table = wanted.clone();
        Ok(true)
    }

    fn local_addresses(&self) -> Result<Vec<IpAddr>, NetError> {
        let addresses = self.list(&route::list_addresses(), route::Address::read, "list addresses")?;
        Ok(addresses.iter().map(|address| address.ip).collect())
    }

    /// Replaces or deletes the kernel's table. Returns `None` if it was already up to date.
    fn commit(
        &self,
        name: &str,
        table: Option<&Table>,
        comment: &str,
        balancer: Balancer,
    ) -> Result<Option<Commit>, NetError> {
        let socket = self.filter()?;
        let mut attempt = 1;
        loop {
            let tables = socket.tables().map_err(netlink("list nftables tables"))?;
            let transactions = plan_replacement(&tables, name, table, comment);
            if transactions.is_empty() {
                return Ok(None);
            }
            let previous_comment =
                find_table(&tables, name).and_then(|existing| existing.comment.clone()).unwrap_or_default();

            // Compile all transactions before running the first.
            let mut batches = Vec::new();
            for transaction in &transactions {
                batches.push(transaction.requests(comment, balancer)?);
            }

            match batches.iter().try_for_each(|requests| socket.change_filter(requests)) {
                Ok(()) => return Ok(Some(Commit { previous_comment, transactions: batches.len() as u32 })),
                // Another process created or deleted a table in the meantime, so list the tables again.
                Err(error) if attempt < MAX_ATTEMPTS && (error.is_not_found() || error.is_already_exists()) => {
                    attempt += 1
                }
                Err(error) => return Err(netlink(format!("change nftables table {name}"))(error)),
            }
        }
    }
}

/// A finished replacement or deletion of a table.
struct Commit {
    /// The comment of the previous table, which is empty if there was none.
    previous_comment: String,
    /// The number of transactions that it took.
    transactions: u32,
}

/// Returns the transactions that replace the table `name` among the kernel's `tables` with `wanted`, or delete it.
fn plan_replacement(tables: &[filter::Table], name: &str, wanted: Option<&Table>, comment: &str) -> Vec<Transaction> {
    // An interrupted replacement leaves its temporary table behind.
    let temporary = format!("{name}{TEMPORARY_SUFFIX}");
    let mut leftovers = Vec::new();
    if find_table(tables, &temporary).is_some() {
        leftovers.push(temporary.clone());
    }

    match (find_table(tables, name), wanted) {
        // The kernel is up to date. A table's comment identifies its contents.
        (None, None) if leftovers.is_empty() => Vec::new(),
        (Some(existing), Some(_)) if leftovers.is_empty() && existing.comment.as_deref() == Some(comment) => Vec::new(),

        // A temporary copy handles packets while the real table is replaced.
        (Some(_), Some(wanted)) => vec![
            Transaction { delete: leftovers, create: Some(Table { name: temporary.clone(), ..wanted.clone() }) },
            Transaction { delete: vec![name.to_owned()], create: Some(wanted.clone()) },
            Transaction { delete: vec![temporary], create: None },
        ],

        (Some(_), None) => vec![Transaction { delete: [vec![name.to_owned()], leftovers].concat(), create: None }],
        (None, _) => vec![Transaction { delete: leftovers, create: wanted.cloned() }],
    }
}

fn find_table<'t>(tables: &'t [filter::Table], name: &str) -> Option<&'t filter::Table> {
    tables.iter().find(|table| table.family == INET && table.name == name)
}

/// One nftables transaction.
struct Transaction {
    delete: Vec<String>,
    create: Option<Table>,
}

impl Transaction {
    fn requests(&self, comment: &str, balancer: Balancer) -> Result<Vec<netlink::Request>, NetError> {
        let mut requests: Vec<_> = self.delete.iter().map(|name| filter::delete_table(name)).collect();
        if let Some(table) = &self.create {
            requests.extend(lower::create(table, comment, balancer)?);
        }
        Ok(requests)
    }
}

/// Computes the 128-bit FNV-1a hash, which is stable across builds. The hash doesn't need to be collision-resistant,
/// because the text never comes from another program.
fn digest(text: &str) -> u128 {
    const START: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    text.bytes().fold(START, |digest, byte| (digest ^ u128::from(byte)).wrapping_mul(PRIME))
}
