//! What tells one storefront from another: its version, and its task.

use serde::Serialize;

use super::order::Tea;

/// A version of the storefront, which is also its image's tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Release {
    pub version: &'static str,
    /// The class of the page's body, which selects the colours and the layout.
    pub theme: &'static str,
    pub motto: &'static str,
    pub teas: &'static [Tea],
    /// Where it sends orders.
    pub orders_path: &'static str,
}

const FIRST: Release = Release {
    version: "1.0",
    theme: "garden",
    motto: "Three good teas, packed to order.",
    teas: &[Tea::Assam, Tea::Sencha, Tea::Oolong],
    orders_path: "/orders",
};
const SECOND: Release =
    Release { version: "2.0", theme: "autumn", motto: "A new look, and now with rooibos.", teas: &Tea::ALL, ..FIRST };
/// The bad release. It's healthy and looks fine, but it expects a newer order service than there is.
const THIRD: Release = Release {
    version: "3.0",
    theme: "evening",
    motto: "Now with express checkout.",
    orders_path: "/v2/orders",
    ..SECOND
};
pub(super) const RELEASES: [Release; 3] = [FIRST, SECOND, THIRD];

/// The task that answers.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Task {
    pub hostname: String,
    pub slot: Option<String>,
    pub node: Option<String>,
}

impl std::fmt::Display for Task {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.hostname)?;
        self.slot.iter().try_for_each(|slot| write!(f, ", slot {slot}"))?;
        self.node.iter().try_for_each(|node| write!(f, ", on {node}"))
    }
}
