//! What a namespace's handle remembers of netfilter's state, so that it needn't send or list that again.

use netlink::conntrack::Connection;
use network_plan::rules::table::{Family, Table};

/// A table as this process left it in the kernel.
pub(crate) struct LoadedTable {
    pub table: Table,
    pub comment: String,
    /// The note at the end of the comment.
    pub note: &'static str,
    /// Whether the comment has no digest, so that the contents may change.
    pub editable: bool,
    /// The generation of the namespace's ruleset, unless someone else has changed it.
    pub generation: u32,
}

/// The open connections of one address family. Only a packet can open a connection, so the list stays complete until
/// the namespace's packet counters change. It may include entries that have since expired or been deleted.
pub(crate) struct Listing {
    pub family: Family,
    /// The namespace's IP statistics just before the connections were listed.
    pub counters: Vec<u64>,
    pub open: Vec<Connection>,
}
