//! From a story that ends badly to a short one that does so too.
//!
//! Acts are left out in halves, quarters and so on down to single ones, as long as the rest still fails (Zeller and Hildebrandt,
//! "Simplifying and Isolating Failure-Inducing Input"). Whatever is left out changes when everything after it happens, to the
//! microsecond, and a failure may hang on that: so a shorter story is tried with a few other seeds before it is given up.

use crate::story::Story;

/// Seeds that are tried for each shorter story.
const SEEDS: u64 = 6;

/// The shortest story that was found to fail. `fails` is asked at most `tries` times.
pub fn shrink(story: &Story, mut tries: usize, fails: &mut dyn FnMut(&Story) -> bool) -> Story {
    let mut best = story.clone();
    let mut fails_with_some_seed = |shorter: Story| {
        (0..SEEDS).map(|more| Story { seed: shorter.seed.wrapping_add(more), ..shorter.clone() }).find(|story| {
            tries = tries.saturating_sub(1);
            tries > 0 && fails(story)
        })
    };
    let mut size = best.acts.len().div_ceil(2).max(1);
    loop {
        let (mut index, before) = (0, best.acts.len());
        while index < best.acts.len() {
            let mut shorter = best.clone();
            shorter.acts.drain(index..(index + size).min(best.acts.len()));
            match fails_with_some_seed(shorter) {
                Some(failing) => best = failing,
                None => index += size,
            }
        }
        if size == 1 && best.acts.len() == before {
            break;
        }
        size = size.div_ceil(2).min(best.acts.len().max(1));
    }
    // nobody needs to read of hosts that have no part in it
    while best.workers > 0
        && let Some(smaller) = fails_with_some_seed(Story { workers: best.workers - 1, ..best.clone() })
    {
        best = smaller;
    }
    best
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::time::Duration;

    use swarm_types::IdSource;

    use super::*;
    use crate::story::Violation;
    use crate::story::{Act, Told};
    use crate::world::{World, run_in};

    /// A life with disks that say that all is safe on them when nothing is.
    fn with_lying_disks(story: &Story) -> Result<(), Violation> {
        let mut silent = |_: &str| {};
        let mut world = World::of(IdSource::from_seed(story.seed), story.managers, story.workers, &mut silent);
        world.disks_lie = true;
        // raft gives up by a panic for some holes in its log
        let panicked = |_| Err(Violation { reason: "it panicked".to_owned(), ..Violation::default() });
        catch_unwind(AssertUnwindSafe(|| run_in(&mut world, story).map(drop))).unwrap_or_else(panicked)
    }

    #[test]
    #[ignore = "a minute: `.ci/run deep` runs it"]
    fn what_lying_disks_lead_to_is_told_in_a_few_acts() {
        let fails = |story: &Story| with_lying_disks(story).is_err();
        let story = (0..).map(|seed| Story::of(seed, Duration::from_secs(10))).find(fails).unwrap();
        let short = shrink(&story, 100, &mut |story| fails(story));
        let violation = with_lying_disks(&short).unwrap_err();
        let told = Told(&short, &violation).to_string();
        assert!(short.acts.len() <= 5 && short.acts.len() < story.acts.len(), "{told}");
        let loses_power = |(_, act): &(u64, Act)| matches!(act, Act::PowerFailure { .. });
        assert!(short.acts.iter().any(loses_power), "{told}");
        assert_eq!(crate::run(&short, &mut |_| {}).map(drop), Ok(()), "with honest disks it ends well");
    }
}
