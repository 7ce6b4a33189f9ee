//! Runs 150 seeds, each a small swarm with faults. A failure prints the command that replays it.
#![allow(clippy::unwrap_used)]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use swarm_sim::{Scenario, run};

/// How long faults are injected for each seed, in seconds of virtual time.
const TIME: u64 = 30;

fn run_all(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let scenario = Scenario::of(seed, Duration::from_secs(TIME));
        let replay = format!("replay it: cargo sim -- --seed {seed} --time {TIME} --trace");
        match catch_unwind(AssertUnwindSafe(|| run(&scenario, &mut |_| {}))) {
            Ok(Ok(_)) => {}
            Ok(Err(violation)) => panic!("{violation}\n{replay}"),
            Err(_) => panic!("seed {seed} panicked\n{replay}"),
        }
    }
}

#[test]
fn a_few_seeds_keep_the_invariants() {
    run_all(0..7);
}

#[test]
fn a_few_other_seeds_keep_the_invariants() {
    run_all(75..82);
}

#[test]
#[ignore = "takes minutes; `.ci/run deep` runs it"]
fn seeds_7_to_74_keep_the_invariants() {
    run_all(7..75);
}

#[test]
#[ignore = "takes minutes; `.ci/run deep` runs it"]
fn seeds_82_to_149_keep_the_invariants() {
    run_all(82..150);
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    for seed in [3, 7] {
        let scenario = Scenario::of(seed, Duration::from_secs(TIME));
        let mut traces = [Vec::new(), Vec::new()];
        let reports: Vec<_> =
            traces.iter_mut().map(|lines| run(&scenario, &mut |line| lines.push(line.to_owned())).unwrap()).collect();
        assert_eq!(reports[0], reports[1]);
        assert_eq!(traces[0], traces[1]);
    }
}

/// Regression test: a manager restarted without answering a certificate renewal, and the response to a later request
/// with the same ID was mistaken for the missing answer.
#[test]
fn a_restarted_manager_does_not_answer_its_predecessors_requests() {
    run(&Scenario::of(2717, Duration::from_secs(90)), &mut |_| {}).unwrap();
}
