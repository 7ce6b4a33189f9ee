//! Tests that a learner's progress treats the steps that a machine can't run as if they weren't in the chapter.
#![allow(clippy::unwrap_used)]

use lab::{Capabilities, Evidence, Lab, Progress, ProgressEvent, StepState, Typed};

const CHAPTER: &str = "
```console {step=slow}
lab$ swarmlab fault delay manager1 300
```
```console {step=measure}
manager1$ measure
```
```console {step=create}
manager1$ create
```
";

const LAB: &str = r#"
format_version = 1
title = "Delays"
[cluster]

[[step]]
id = "slow"
requires = ["delay"]

[[step]]
id = "measure"

[[step]]
id = "create"
needs = []
check = [{ kind = "api", path = "/services", expect = { count = 1 }, words = "There is a service." }]
"#;

fn without_delay() -> (Lab, Progress) {
    let lab = lab::parse("c.md", CHAPTER, "labs/c/lab.toml", LAB).unwrap();
    let mut progress = Progress::default();
    progress.optional = Capabilities::new("embedded", &|_| Some("no netem".to_owned())).unavailable(&lab.steps);
    (lab, progress)
}

#[test]
fn a_fault_that_cannot_be_injected_does_not_hold_up_later_steps() {
    let (lab, progress) = without_delay();
    assert_eq!(progress.optional["measure"][0].reason, "no netem");
    assert_eq!(progress.current(&lab).unwrap().id, "create");
    assert_eq!(progress.watched(&lab)[0].0.id, "create");
}

#[test]
fn no_event_finishes_an_optional_step() {
    let (lab, mut progress) = without_delay();
    let mut evidence = Evidence::default();
    evidence.typed = Typed::Exact;

    progress.apply(&lab, ProgressEvent::Fault("delay manager1 300"));
    for step in &lab.steps {
        progress.apply(&lab, ProgressEvent::Noticed(step, evidence));
        progress.apply(&lab, ProgressEvent::Passed(step, evidence));
        progress.apply(&lab, ProgressEvent::Solved(step));
        progress.apply(&lab, ProgressEvent::Replayed(step));
        progress.apply(&lab, ProgressEvent::MovedPast(step));
    }

    let states: Vec<StepState> = lab.steps.iter().map(|step| progress.step(step).state).collect();
    assert_eq!(states, [StepState::Open, StepState::Open, StepState::Done]);
    assert!(progress.current(&lab).is_none());
}
