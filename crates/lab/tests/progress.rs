//! Tests the rules of [`Progress`] with examples and with random sequences of events.
#![allow(clippy::unwrap_used)]

use lab::ProgressEvent as Event;
use lab::{Completion, Evidence, FaultMatch, Lab, Progress, Step, StepKind, StepState, Typed};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// Builds a lab with demos that change the cluster (`made`, `more`, `after`), a read-only demo (`look`), demos that
/// inject a fault and have no checks (`cut`, `dark`), a fault demo with a check (`slow`), and an exercise.
fn lab() -> Lab {
    let api = "[[step.check]]\nkind = \"api\"\npath = \"/services\"\nexpect = { count = 1 }\nwords = \"w\"\n";
    let command = "[[step.check]]\nkind = \"command\"\nrun = \"true\"\nwords = \"w\"\n";
    let exercise = format!("kind = \"exercise\"\nhints = [\"a\", \"b\"]\nsolution = \"s\"\nreset = \"r\"\n{api}");
    let steps = [
        ("made", "manager1$ make", api),
        ("look", "manager1$ look", ""),
        ("cut", "lab$ swarmlab fault kill worker1\nlab$ swarmlab fault kill manager1", ""),
        ("more", "manager1$ more", api),
        ("task", "Do it.", &exercise),
        ("after", "manager1$ after", api),
        ("dark", "lab$ swarmlab fault kill manager1", ""),
        ("slow", "lab$ swarmlab fault delay worker1 100ms", command),
    ];

    let block = |(id, text, _): (&str, &str, &str)| {
        format!("```{} {{step={id}}}\n{text}\n```\n", if id == "task" { "exercise" } else { "console" })
    };
    let tables = steps.map(|(id, _, table)| format!("[[step]]\nid = \"{id}\"\n{table}")).concat();
    let file = format!("format_version = 1\ntitle = \"T\"\n[cluster]\nmanagers = 1\nworkers = 1\n{tables}");
    lab::parse("c.md", &steps.map(block).concat(), "labs/t/lab.toml", &file).unwrap()
}

fn evidence(typed: Typed, claimed: bool, started: bool) -> Evidence {
    let mut evidence = Evidence::default();
    evidence.typed = typed;
    evidence.claimed = claimed;
    evidence.started = started;
    evidence
}

fn own_work() -> Evidence {
    evidence(Typed::Exact, false, true)
}

fn after(lab: &Lab, events: &[Event<'_>]) -> Progress {
    let mut progress = Progress::default();
    events.iter().for_each(|event| progress.apply(lab, *event));
    progress
}

fn current<'l>(lab: &'l Lab, progress: &Progress) -> &'l str {
    progress.current(lab).map_or("", |step| &step.id)
}

#[test]
fn going_back_keeps_the_points_and_leads_through_the_finished_steps_again() {
    let lab = lab();
    let step = |id| lab.step(id).unwrap();
    let mut progress = after(&lab, &["made", "more", "task"].map(|id| Event::Passed(step(id), own_work())));
    for event in [Event::Rebuilt, Event::Replayed(step("made")), Event::Prepared(Some(step("more")))] {
        progress.apply(&lab, event);
    }
    assert!(!progress.step(step("made")).is_pending());

    for id in ["more", "task"] {
        assert_eq!((current(&lab, &progress), progress.step(step(id)).state), (id, StepState::Done));
        progress.apply(&lab, Event::Passed(step(id), own_work()));
    }
    assert_eq!(current(&lab, &progress), "after");
}

#[test]
fn the_prepared_step_stays_current_until_it_is_finished() {
    let lab = lab();
    let step = |id| lab.step(id).unwrap();
    let mut progress = after(
        &lab,
        &[Event::Solved(step("made")), Event::Prepared(Some(step("made"))), Event::Noticed(step("more"), own_work())],
    );
    assert_eq!(current(&lab, &progress), "made");
    progress.apply(&lab, Event::Passed(step("made"), own_work()));
    assert_eq!((current(&lab, &progress), progress.step(step("made")).state), ("task", StepState::Done));

    let progress = after(&lab, &[Event::Prepared(Some(step("made"))), Event::Selected(step("task"))]);
    assert_eq!(current(&lab, &progress), "task");
}

#[test]
fn demos_that_were_jumped_over_are_done_only_if_they_were_typed() {
    let lab = lab();
    let step = |id| lab.step(id).unwrap();
    let progress = after(
        &lab,
        &[
            Event::Noticed(step("more"), own_work()),
            Event::Typed(step("made"), Typed::No),
            Event::Typed(step("look"), Typed::Similar),
        ],
    );
    let states = ["made", "look", "cut", "more"].map(|id| progress.step(step(id)).state.name());
    assert_eq!(states, ["passed by", "done", "passed by", "done"]);

    let progress = after(&lab, &[Event::Selected(step("task")), Event::Passed(step("task"), own_work())]);
    assert_eq!(progress.step(step("made")).state, StepState::Open, "naming a later step skips nothing");
}

#[test]
fn a_demo_that_an_exercise_made_true_is_not_done_even_if_the_learner_asks() {
    let lab = lab();
    let [more, task, demo] = ["more", "task", "after"].map(|id| lab.step(id).unwrap());
    let asked = Event::Passed(demo, evidence(Typed::No, true, false));
    let state = |events: &[Event<'_>]| after(&lab, events).step(demo).state;
    let first = Event::Passed(more, own_work());
    let solved = Event::Passed(task, own_work());

    assert_eq!(state(&[first, Event::Failing(demo), solved, asked]), StepState::Open);
    assert_eq!(state(&[first, solved, Event::Failing(demo), asked]), StepState::Done, "as with a client outside");
    assert_eq!(state(&[first, solved, Event::Failing(demo), Event::Reset(task), solved, asked]), StepState::Open);
}

#[test]
fn a_fault_belongs_to_one_step_and_finishes_it_only_if_there_is_nothing_to_check() {
    let lab = lab();
    let step = |id| lab.step(id).unwrap();
    let mut progress = after(&lab, &[Event::Fault("kill worker1"), Event::Fault("kill manager1")]);
    assert_eq!((progress.step(step("cut")).state, current(&lab, &progress)), (StepState::Done, "more"));
    progress.apply(&lab, Event::Fault("delay worker1 1s"));
    assert_eq!((progress.step(step("slow")).state, current(&lab, &progress)), (StepState::Open, "slow"));
    progress.apply(&lab, Event::Passed(step("slow"), Evidence::default()));
    assert_eq!(progress.step(step("slow")).state, StepState::Done);
}

#[test]
fn a_steps_first_fault_needs_only_the_kind_but_a_further_one_has_to_be_exact() {
    let lab = lab();
    let owner = |progress: &Progress, exact: &str| {
        let compare = |command: &lab::Command| match &command.line {
            line if line.ends_with(exact) => FaultMatch::Exact,
            line if line.contains(" kill ") => FaultMatch::SameKind,
            _ => FaultMatch::Different,
        };
        progress.step_of_fault(&lab, compare).map(|step| step.id.as_str())
    };
    assert_eq!(owner(&Progress::default(), "kill worker9"), Some("cut"));

    let struck = after(&lab, &[Event::Injected(lab.step("cut").unwrap())]);
    assert_eq!(owner(&struck, "kill manager1"), Some("cut"));
    assert_eq!(owner(&struck, "kill worker9"), Some("dark"));
}

#[test]
fn a_reset_does_not_make_hints_unread() {
    let lab = lab();
    let step = lab.step("task").unwrap();
    let hint = Event::HintRequested { step, costs: true };
    assert_eq!(after(&lab, &[hint]).step(step).hints, 1);
    assert_eq!(after(&lab, &[hint, hint, hint, hint, Event::Reset(step)]).step(step).hints, 3);
}

fn event(kind: u8, step: &Step, evidence: Evidence) -> Event<'_> {
    match kind {
        0 => Event::Selected(step),
        1 => Event::MovedPast(step),
        2 => Event::Fault(step.faults().next().unwrap_or("heal")),
        3 => Event::Started(step),
        4 => Event::Failing(step),
        5 => Event::CheckFailed(step),
        6 => Event::Passed(step, evidence),
        7 => Event::Noticed(step, evidence),
        8 => Event::Typed(step, evidence.typed),
        9 => Event::Solved(step),
        10 => Event::Replayed(step),
        11 => Event::Prepared(Some(step)),
        12 => Event::Prepared(None),
        13 => Event::Reset(step),
        _ => Event::Announced,
    }
}

/// Returns whether `event` shows the learner's own work on `step`. `is_about_step` means that the event was generated
/// for this step, and `before` and `after` are the progress around the event.
fn shows_own_work(step: &Step, event: Event<'_>, is_about_step: bool, before: &Progress, after: &Progress) -> bool {
    let was = before.step(step);
    let has_injected_fault = after.step(step).struck;
    let ran_commands = |typed: Typed| typed > Typed::No || has_injected_fault;

    match (step.kind, event) {
        // Several steps may call for the same fault.
        (StepKind::Demo, Event::Fault(_)) => step.checks.is_empty() && has_injected_fault && !was.struck,
        _ if !is_about_step => false,
        (StepKind::Exercise, Event::Passed(_, evidence)) => evidence.started || was.begun,
        (StepKind::Demo, Event::Passed(_, evidence) | Event::Noticed(_, evidence)) => {
            let is_claim_credible = was.seen_failing || !step.is_observable();
            ran_commands(evidence.typed) || (evidence.claimed && is_claim_credible)
        }
        (StepKind::Demo, Event::Typed(_, typed)) => ran_commands(typed) && was.state == StepState::PassedBy,
        _ => false,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(32), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_step_is_done_only_by_its_own_work_and_stays_done_until_it_is_reset(
        // An event has one of 15 kinds, is about one of the 8 steps, and comes with random evidence.
        events in prop::collection::vec((0..15u8, 0..8usize, 0..3usize, any::<[bool; 2]>()), 60),
    ) {
        let lab = lab();
        let mut progress = Progress::default();
        for (kind, at, typed, [claimed, started]) in events {
            let evidence = evidence([Typed::No, Typed::Similar, Typed::Exact][typed], claimed, started);
            let event = event(kind, &lab.steps[at], evidence);
            let before = progress.clone();
            progress.apply(&lab, event);

            for step in &lab.steps {
                let was_done = before.step(step).state == StepState::Done;
                let is_done = progress.step(step).state == StepState::Done;
                let is_about_step = step.number == at + 1;
                if was_done && !is_done {
                    prop_assert!(is_about_step && matches!(event, Event::Reset(_)), "{} was lost", step.id);
                }
                if is_done && !was_done {
                    let justified = shows_own_work(step, event, is_about_step, &before, &progress);
                    prop_assert!(justified, "{} is done after event {kind} about step {at}", step.id);
                }
            }

            let any_open = lab.steps.iter().any(|step| progress.step(step).state == StepState::Open);
            prop_assert!(!any_open || progress.current(&lab).is_some());
        }
    }
}

#[test]
fn only_the_learners_own_solution_completes_an_exercise_and_help_is_remembered() {
    let lab = lab();
    let task = lab.step("task").unwrap();
    let mut evidence = Evidence::default();
    evidence.started = true;
    let solved = Event::Passed(task, evidence);

    for (events, expected) in [
        (vec![Event::Replayed(task)], Completion::Open),
        (vec![Event::Solved(task)], Completion::Open),
        (vec![Event::HintRequested { step: task, costs: false }, solved], Completion::Done),
        (vec![solved, Event::SolutionOpened(task)], Completion::Done),
        (vec![Event::SolutionOpened(task), solved], Completion::Helped),
        (vec![Event::Solved(task), Event::Rebuilt, Event::Reset(task), solved], Completion::Helped),
    ] {
        let mut progress = Progress::default();
        events.iter().for_each(|event| progress.apply(&lab, *event));
        assert_eq!(progress.completion(task), expected, "{events:?}");
    }
}
