//! Tests the rules of [`StepJudge`] on random timelines in virtual time.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use lab::{CheckResult, Round, Standing, Status, Step, StepJudge, WaitPolicy};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const TICK: Duration = Duration::from_millis(250);
const WAITS: [WaitPolicy; 3] = [
    WaitPolicy::Timeouts,
    WaitPolicy::WhileConverging { grace: Duration::from_secs(3), limit: Duration::from_secs(10) },
    WaitPolicy::Forever,
];

/// Builds an exercise with one check per element of `stable_for`. The element is the number of ticks for which that
/// check must keep passing.
fn exercise(stable_for: &[u32]) -> Step {
    let check = |ticks: &u32| {
        let rule = format!("{{ timeout = \"5s\", stable_for = \"{}ms\" }}", (TICK * *ticks).as_millis());
        format!("[[step.check]]\nkind = \"swarm\"\nwords = \"w\"\neventually = {rule}\n")
    };
    let text = "format_version = 1\ntitle = \"T\"\n[cluster]\n[[step]]\nid = \"a\"\nkind = \"exercise\"\n\
                hints = [\"h\"]\nsolution = \"s\"\nreset = \"r\"\n";
    let text = format!("{text}{}", stable_for.iter().map(check).collect::<String>());
    lab::parse("c.md", "```exercise {step=a}\nDo it.\n```\n", "labs/t/lab.toml", &text).unwrap().steps.remove(0)
}

fn round(at: Duration, passes: &[bool], busy: bool) -> Round {
    let result = |pass: &bool| CheckResult {
        status: if *pass { Status::Pass } else { Status::Fail },
        expected: String::new(),
        seen: String::new(),
        asked: String::new(),
    };
    let activity = busy.then(|| "a task is starting".to_owned());
    Round { at, results: passes.iter().map(result).collect(), activity, latency: Duration::ZERO }
}

/// Returns the tick at which the judge reaches a verdict, with the verdict and the checks' statuses.
fn verdict(
    step: &Step,
    policy: WaitPolicy,
    ticks: u32,
    at: impl Fn(u32) -> (Vec<bool>, bool),
) -> Option<(u32, Standing, Vec<Status>)> {
    let mut judge = StepJudge::new(step, policy);
    (0..ticks).find_map(|tick| {
        let (passes, busy) = at(tick);
        let standing = judge.observe(round(TICK * tick, &passes, busy));
        let statuses = judge.results().iter().map(|result| result.status).collect();
        matches!(standing, Standing::Passed | Standing::Failed).then_some((tick, standing, statuses))
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(32), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_step_passes_only_when_all_checks_have_lasted_at_once_and_every_policy_agrees(
        stable_for in prop::array::uniform2(0..8u32),
        timeline in prop::collection::vec((prop::array::uniform2(prop::bool::weighted(0.8)), prop::bool::weighted(0.2)), 60),
    ) {
        // For each tick, the timeline says whether each of two checks passes, and whether the swarm is busy.
        let step = exercise(&stable_for);
        let results_at = |tick: u32| timeline[tick as usize].0;
        let is_busy = |tick: u32| timeline[tick as usize].1;

        // The model: the step passes at the first quiet tick at which each check has passed for its `stable_for` ticks.
        let lasted = |tick: u32, check: usize| {
            tick >= stable_for[check] && (tick - stable_for[check]..=tick).all(|t| results_at(t)[check])
        };
        let first_pass = (0..60).find(|tick| lasted(*tick, 0) && lasted(*tick, 1) && !is_busy(*tick));

        for policy in WAITS {
            match verdict(&step, policy, 60, |tick| (results_at(tick).to_vec(), is_busy(tick))) {
                Some((tick, Standing::Passed, _)) => prop_assert_eq!(Some(tick), first_pass),
                // A policy may give up before that tick, but must then report exactly the checks that have lasted as passing.
                Some((tick, _, statuses)) => {
                    prop_assert!(first_pass.is_none_or(|pass| pass > tick) && statuses.contains(&Status::Fail));
                    for (check, status) in statuses.iter().enumerate() {
                        prop_assert_eq!(*status == Status::Pass, lasted(tick, check));
                    }
                }
                None => prop_assert_eq!(first_pass, None),
            }
        }
    }

    #[test]
    fn a_crash_loop_fails_whenever_the_wait_ends(up in 1..100u32, down in 1..20u32, phase in 0..120u32, busy: bool) {
        let step = exercise(&[120]);
        for policy in &WAITS[..2] {
            let looping = |tick| (vec![(tick + phase) % (up + down) < up], busy);
            prop_assert_eq!(verdict(&step, *policy, 1000, looping).map(|(_, standing, _)| standing), Some(Standing::Failed));
        }
    }

    #[test]
    fn a_right_answer_may_finish_its_stable_period_after_the_wait(stable_for in 0..200u32, starts in 0..10u32) {
        for policy in WAITS {
            let found = verdict(&exercise(&[stable_for]), policy, 1000, |tick| (vec![tick >= starts], false));
            prop_assert_eq!(found, Some((starts + stable_for, Standing::Passed, vec![Status::Pass])));
        }
    }
}

#[test]
fn a_dead_node_that_is_still_listed_as_ready_earns_no_pass() {
    let noticed = 20;
    let found = verdict(&exercise(&[0]), WAITS[1], 1000, |tick| (vec![tick < noticed], tick < noticed));
    assert_eq!(found.unwrap().1, Standing::Failed);
}

#[test]
fn a_swarm_that_never_converges_delays_a_pass_by_thirty_seconds() {
    let (tick, standing, _) = verdict(&exercise(&[0]), WAITS[1], 1000, |_| (vec![true], true)).unwrap();
    assert_eq!((TICK * tick, standing), (Duration::from_secs(30), Standing::Passed));
}

#[test]
fn two_rounds_far_apart_prove_nothing_about_the_time_between_them() {
    let mut judge = StepJudge::new(&exercise(&[12]), WaitPolicy::Forever);
    for at in [0, 60] {
        assert_eq!(judge.observe(round(Duration::from_secs(at), &[true], false)), Standing::Confirming);
    }
}

#[test]
fn a_slow_machine_waits_longer_but_needs_no_more_rounds() {
    let passes_at = |every: u64| {
        let mut judge = StepJudge::new(&exercise(&[12]), WaitPolicy::Forever);
        let slow = |at| Round { latency: Duration::from_millis(500), ..round(Duration::from_secs(at), &[true], false) };
        (0..60).map(|number| number * every).find(|at| judge.observe(slow(*at)) == Standing::Passed)
    };
    assert_eq!((passes_at(1), passes_at(4)), (Some(8), Some(12)));
}

#[test]
fn a_crash_loop_fails_even_if_a_task_runs_in_every_round() {
    let verdict = |lifetime: u32| {
        let mut judge = StepJudge::new(&exercise(&[12]), WAITS[1]);
        let mut standings = (0..100).map(|tick| {
            judge.follow_tasks(0, vec![format!("task-{}", tick / lifetime)]);
            judge.observe(round(TICK * tick, &[true], false))
        });
        standings.find(|standing| matches!(standing, Standing::Passed | Standing::Failed))
    };

    assert_eq!(verdict(8), Some(Standing::Failed));
    assert_eq!(verdict(100), Some(Standing::Passed));
}

/// Returns the tick at which the judge gives up on a swarm that never converges, if the machine is ten times too slow
/// during the first `slow_ticks`.
fn gives_up_at(policy: WaitPolicy, slow_ticks: u32) -> Option<u32> {
    let mut judge = StepJudge::new(&exercise(&[0]), policy);
    (0..1000).find(|tick| {
        judge.set_slowdown(if *tick <= slow_ticks { 10 } else { 1 });
        judge.observe(round(TICK * *tick, &[false], true)) == Standing::Failed
    })
}

#[test]
fn a_wait_grows_only_while_the_machine_is_slow() {
    let [timeouts, while_converging, _] = WAITS;
    for (policy, usual_ticks) in [(timeouts, 20), (while_converging, 40)] {
        assert_eq!(gives_up_at(policy, 0), Some(usual_ticks));
        assert_eq!(gives_up_at(policy, 10), Some(usual_ticks + 9), "ten slow ticks count as one");
        assert_eq!(gives_up_at(policy, u32::MAX), Some(usual_ticks * 10));
    }
}

/// Returns the tick at which two failing checks end a wait with three seconds of grace.
fn ticks_to_fail(step: &Step, busy_ticks: u32, prepare: impl Fn(&mut StepJudge)) -> u32 {
    let mut judge = StepJudge::new(step, WAITS[1]);
    prepare(&mut judge);
    (0..100)
        .find(|tick| judge.observe(round(TICK * *tick, &[false; 2], *tick < busy_ticks)) == Standing::Failed)
        .unwrap()
}

#[test]
fn the_grace_period_counts_from_the_last_change() {
    let step = exercise(&[0, 0]);
    let after = |seconds, busy| ticks_to_fail(&step, busy, |judge| judge.set_quiet_for(Duration::from_secs(seconds)));
    assert_eq!([0, 2, 3, 60].map(|seconds| after(seconds, 0)), [12, 4, 0, 0]);
    assert_eq!(after(60, 1), 12, "a swarm that is at work hasn't been quiet");
}

#[test]
fn a_probe_of_a_quiet_lab_must_fail_three_times() {
    let mut step = exercise(&[0, 0]);
    step.checks[1].kind = lab::CheckKind::File { source: lab::Location::Node, path: "/x".into() };
    assert_eq!(ticks_to_fail(&step, 0, |judge| judge.set_quiet_for(Duration::from_secs(60))), 2);
}

#[test]
fn a_wrong_spec_decides_the_verdict_but_not_the_other_checks() {
    let ticks = |ruled_out: usize, only_verdict: bool| {
        ticks_to_fail(&exercise(&[0, 0]), 4, |judge| {
            (0..ruled_out).for_each(|index| judge.rule_out(index, true));
            if only_verdict {
                judge.want_only_verdict();
            }
        })
    };
    assert_eq!(ticks(1, true), 0);
    assert_eq!(ticks(1, false), 3 + 12, "the other check may still earn its points");
    assert_eq!(ticks(2, false), 4, "the swarm has converged");
}
