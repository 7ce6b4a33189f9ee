//! Shrinks a failing scenario to a shorter scenario that still fails.
//!
//! The shrinker tries removing half of the operations, then a quarter, and so on down to single operations, and keeps
//! each removal after which the scenario still fails (Zeller and Hildebrandt, "Simplifying and Isolating
//! Failure-Inducing Input"). Removing an operation shifts the timing of everything after it, and a failure may depend
//! on exact timing. So each candidate is tried with several seeds before it is rejected.

use crate::scenario::Scenario;

/// The number of seeds tried for each shortened scenario.
const SEEDS: u64 = 6;

/// Returns the shortest failing scenario found. Calls `fails` at most `tries` times.
pub fn shrink(scenario: &Scenario, mut tries: usize, fails: &mut dyn FnMut(&Scenario) -> bool) -> Scenario {
    let mut best = scenario.clone();

    // Remove chunks of `size` operations, halving the size until no single operation can be removed.
    let mut size = best.acts.len().div_ceil(2).max(1);
    loop {
        let length_before = best.acts.len();
        best = remove_chunks(best, size, &mut tries, fails);

        if size == 1 && best.acts.len() == length_before {
            break;
        }
        size = size.div_ceil(2).min(best.acts.len().max(1));
    }

    // Drop workers that the failure doesn't need, to make the result easier to read.
    while best.workers > 0 {
        let candidate = Scenario { workers: best.workers - 1, ..best.clone() };
        let Some(smaller) = find_failing_seed(&candidate, &mut tries, fails) else { break };
        best = smaller;
    }
    best
}

/// Removes each chunk of `size` operations without which the scenario still fails.
fn remove_chunks(
    mut best: Scenario,
    size: usize,
    tries: &mut usize,
    fails: &mut dyn FnMut(&Scenario) -> bool,
) -> Scenario {
    let mut chunk_start = 0;
    while chunk_start < best.acts.len() {
        let mut shorter = best.clone();
        let chunk_end = (chunk_start + size).min(best.acts.len());
        shorter.acts.drain(chunk_start..chunk_end);
        match find_failing_seed(&shorter, tries, fails) {
            Some(failing) => best = failing,
            None => chunk_start += size,
        }
    }
    best
}

/// Returns the scenario with the first of a few seeds that makes it fail. Each attempt uses up one of `tries`.
fn find_failing_seed(
    scenario: &Scenario,
    tries: &mut usize,
    fails: &mut dyn FnMut(&Scenario) -> bool,
) -> Option<Scenario> {
    for offset in 0..SEEDS {
        let candidate = Scenario { seed: scenario.seed.wrapping_add(offset), ..scenario.clone() };
        *tries = tries.saturating_sub(1);
        if *tries > 0 && fails(&candidate) {
            return Some(candidate);
        }
    }
    None
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::time::Duration;

    use swarm_types::IdSource;

    use super::*;
    use crate::scenario::Violation;
    use crate::scenario::{Op, Reproducer};
    use crate::world::{World, run_in};

    /// Runs a scenario with disks that acknowledge syncs without persisting anything.
    fn with_lying_disks(scenario: &Scenario) -> Result<(), Violation> {
        let mut silent = |_: &str| {};
        let mut world = World::of(IdSource::from_seed(scenario.seed), scenario.managers, scenario.workers, &mut silent);
        world.disks_lie = true;
        // The Raft library panics on some gaps in its log.
        let panicked = |_| Err(Violation { reason: "the simulation panicked".to_owned(), ..Violation::default() });
        catch_unwind(AssertUnwindSafe(|| run_in(&mut world, scenario).map(drop))).unwrap_or_else(panicked)
    }

    #[test]
    #[ignore = "takes a minute; `.ci/run deep` runs it"]
    fn a_failure_caused_by_lying_disks_shrinks_to_a_few_operations() {
        let fails = |scenario: &Scenario| with_lying_disks(scenario).is_err();
        let scenario = (0..).map(|seed| Scenario::of(seed, Duration::from_secs(10))).find(fails).unwrap();
        let short = shrink(&scenario, 100, &mut |scenario| fails(scenario));
        let violation = with_lying_disks(&short).unwrap_err();
        let reproducer = Reproducer(&short, &violation).to_string();
        assert!(short.acts.len() <= 5 && short.acts.len() < scenario.acts.len(), "{reproducer}");
        let loses_power = |(_, op): &(u64, Op)| matches!(op, Op::PowerFailure { .. });
        assert!(short.acts.iter().any(loses_power), "{reproducer}");
        assert_eq!(crate::run(&short, &mut |_| {}).map(drop), Ok(()), "the scenario should pass with working disks");
    }
}
