//! Compiles the difference between two versions of a [`Table`] into netlink requests. Sets change element by element,
//! and a chain whose rules differ is rewritten.
//!
//! # Why balancing rules are staged
//!
//! The map of a deleted rule is empty from the moment of the commit, even for a packet that is already in the chain.
//! That packet would find no backend. So an earlier transaction appends the new rules behind the old ones, where only
//! such a packet reaches them.

use std::collections::BTreeMap;

use netlink::{Request, filter};

use super::{
    Balancer, FIRST_NAMED, MAX_ELEMENTS_PER_MESSAGE, add_elements, add_rules, hook, invalid, named_set, values,
};
use crate::apply::NetError;
use crate::rules::table::{Action, Chain, Datum, Set, Table, Target};

/// Returns the two transactions that turn `old` into `new`. The first stages balancing rules, and the second makes the
/// whole change take effect. Either may be empty. `rule_handles` returns the handles of a chain's current rules.
///
/// Fails if a set's type or a chain's hook differs, because the kernel can't change those.
pub fn transactions(
    old: &Table,
    new: &Table,
    balancer: Balancer,
    rule_handles: impl Fn(&str) -> Result<Vec<u64>, NetError>,
) -> Result<[Vec<Request>; 2], NetError> {
    let table = &new.name;
    let chains = ChainChanges::between(old, new)?;
    let mut requests = Vec::new();

    // Rules refer to sets and chains, and elements refer to chains. So the old rules go first.
    for chain in chains.rewritten.iter().chain(&chains.removed) {
        requests.push(filter::flush_chain(table, &chain.name));
    }
    for chain in &chains.staged {
        let handles = rule_handles(&chain.name)?;
        requests.extend(handles.into_iter().map(|handle| filter::delete_rule(table, &chain.name, handle)));
    }

    for chain in &chains.added {
        requests.push(filter::create_chain(table, &chain.name, chain.base.map(hook).as_ref()));
    }
    requests.extend(shrink_sets(old, new));
    requests.extend(grow_sets(old, new)?);
    requests.extend(add_rules(table, chains.added.into_iter().chain(chains.rewritten), balancer)?);
    requests.extend(chains.removed.iter().map(|chain| filter::delete_chain(table, &chain.name)));

    Ok([add_rules(table, chains.staged, balancer)?, requests])
}

/// The chains that differ between two tables.
#[derive(Default)]
struct ChainChanges<'t> {
    added: Vec<&'t Chain>,
    removed: Vec<&'t Chain>,
    /// The changed chains that balance connections.
    staged: Vec<&'t Chain>,
    /// The other changed chains.
    rewritten: Vec<&'t Chain>,
}

impl<'t> ChainChanges<'t> {
    fn between(old: &'t Table, new: &'t Table) -> Result<Self, NetError> {
        let mut unmatched: BTreeMap<_, _> = old.chains.iter().map(|chain| (&chain.name, chain)).collect();
        let mut changes = Self::default();

        for chain in &new.chains {
            match unmatched.remove(&chain.name) {
                None => changes.added.push(chain),
                Some(before) if before == chain => {}
                Some(before) if before.base != chain.base => return Err(invalid("a chain's hook has changed")),
                Some(before) if only_balances(before) && only_balances(chain) => changes.staged.push(chain),
                Some(_) => changes.rewritten.push(chain),
            }
        }

        changes.removed.extend(unmatched.into_values());
        Ok(changes)
    }
}

fn only_balances(chain: &Chain) -> bool {
    !chain.rules.is_empty() && chain.rules.iter().all(|rule| matches!(rule.action, Action::Balance(..)))
}

/// Returns the requests that delete the elements and sets that only `old` has.
fn shrink_sets(old: &Table, new: &Table) -> Vec<Request> {
    let mut requests = Vec::new();
    for set in &old.sets {
        let after = find_set(new, &set.name);

        // Empty a map even if it is deleted next. On older kernels, its elements would keep their chains in use.
        let keys: Vec<_> = elements_not_in(set, after).map(|(key, _)| values(key)).collect();
        for chunk in keys.chunks(MAX_ELEMENTS_PER_MESSAGE) {
            requests.push(filter::delete_members(&old.name, &set.name, chunk));
        }

        if after.is_none() {
            requests.push(filter::delete_set(&old.name, &set.name));
        }
    }
    requests
}

/// Returns the requests that add the sets and elements that only `new` has.
fn grow_sets(old: &Table, new: &Table) -> Result<Vec<Request>, NetError> {
    let mut requests = Vec::new();
    for (number, set) in (FIRST_NAMED..).zip(&new.sets) {
        let lowered = named_set(&new.name, set, number);
        let before = find_set(old, &set.name);

        match before {
            None => requests.push(filter::create_set(&lowered)),
            Some(before) if before.key == set.key && before.mapped == set.mapped => {}
            Some(_) => return Err(invalid("a set's type has changed")),
        }
        requests.extend(add_elements(&lowered, elements_not_in(set, before)));
    }
    Ok(requests)
}

fn find_set<'t>(table: &'t Table, name: &str) -> Option<&'t Set> {
    table.sets.iter().find(|set| set.name == name)
}

/// Returns the elements of `set` that `other` lacks or maps to something else.
fn elements_not_in<'s>(set: &'s Set, other: Option<&Set>) -> impl Iterator<Item = (&'s Vec<Datum>, &'s Target)> {
    set.elements.iter().filter(move |(key, target)| other.and_then(|other| other.elements.get(*key)) != Some(*target))
}
