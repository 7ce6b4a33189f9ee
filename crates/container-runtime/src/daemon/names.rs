//! Generates default names for containers and services from an adjective and a place.

use std::collections::BTreeSet;

use crate::error::Result;
use crate::id::random_id;

const FIRST: [&str; 24] = [
    "amber", "brave", "calm", "deft", "eager", "fair", "gentle", "hardy", "idle", "jolly", "keen", "lively", "merry",
    "nimble", "open", "proud", "quiet", "rapid", "sunny", "tidy", "upbeat", "vivid", "warm", "zesty",
];
const SECOND: [&str; 24] = [
    "anchor", "bay", "canal", "dock", "estuary", "ferry", "gulf", "harbour", "island", "jetty", "keel", "lagoon",
    "marina", "narrows", "ocean", "pier", "quay", "reef", "strait", "tide", "upwell", "voyage", "wharf", "yard",
];

/// Returns a random name that isn't in `taken`. Fails only if the system's random number generator is unavailable.
pub fn choose_name(taken: &BTreeSet<String>) -> Result<String> {
    let mut tries = 0;
    loop {
        let id = random_id()?;
        let byte = |i: usize| usize::from_str_radix(&id[i..i + 2], 16).unwrap_or(0);
        let mut name = format!("{}_{}", FIRST[byte(0) % FIRST.len()], SECOND[byte(2) % SECOND.len()]);
        if tries > 3 {
            name.push_str(&id[4..8]);
        }
        if !taken.contains(&name) {
            return Ok(name);
        }
        tries += 1;
    }
}

/// Returns whether [`choose_name`] may have chosen this name.
pub fn is_default_name(name: &str) -> bool {
    let Some((first, rest)) = name.split_once('_') else { return false };
    let mut suffixes = SECOND.iter().filter_map(|second| rest.strip_prefix(second));
    FIRST.contains(&first) && suffixes.any(|suffix| suffix.bytes().all(|byte| byte.is_ascii_hexdigit()))
}
