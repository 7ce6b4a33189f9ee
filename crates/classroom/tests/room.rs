//! Tests what the teacher sees in a live class, including with invalid messages and disconnected students.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use classroom::room::help::Why;
use classroom::room::message::{ClientMessage, Mark, Reply, State, StepStatus, notice};
use classroom::room::plan::{Plan, PlanStep};
use classroom::room::{BEAT, Position, Presence, Room, limits};
use serde_json::Value;

const CODE: &str = "swarmlab start --class 10.0.0.1:7788/Y00G-40R4-0M37-ZW01-2209";

fn plan() -> Plan {
    let step_at = |at: usize| PlanStep {
        chapter: "chapter-3".into(),
        step: format!("step-{at}"),
        label: at.to_string(),
        title: format!("The <{at}th>"),
        exercise: at.is_multiple_of(2),
    };
    Plan { title: "Services".into(), chapter: Some("chapter-3".into()), steps: (1..=6).map(step_at).collect() }
}

/// Returns the state of a student who has solved all steps before this one.
fn at(student: &str, step: usize) -> State {
    let solved = |at| (format!("step-{at}"), Mark { is: StepStatus::Solved, ..Mark::default() });
    State {
        student: format!("word-of-{student}"),
        name: student.into(),
        chapter: "chapter-3".into(),
        at: (step <= 6).then(|| format!("step-{step}")),
        steps: (1..step).map(solved).collect(),
        hand: 0,
    }
}

fn tried(state: State, step: usize, tries: u32) -> State {
    let mut state = state;
    state.steps.insert(format!("step-{step}"), Mark { tries, ..Mark::default() });
    state
}

fn here(room: &mut Room, state: State, now: i64) -> Reply {
    room.handle_message(&ClientMessage::Here(state), now).unwrap()
}

fn calls(room: &Room, now: i64) -> Vec<(String, Why)> {
    room.calls(now).into_iter().map(|call| (call.student.name.clone(), call.why)).collect()
}

#[test]
fn raised_hands_come_before_stuck_students() {
    let mut room = Room::new(plan());
    here(&mut room, State { hand: 1, ..at("Bob", 5) }, 50);
    here(&mut room, State { hand: 1, ..at("Ada", 5) }, 20);
    here(&mut room, tried(at("Cy", 5), 5, 3), 10);
    here(&mut room, at("Di", 2), 0);
    here(&mut room, at("Eve", 5), 0);

    let first = [("Ada", Why::Hand), ("Bob", Why::Hand), ("Cy", Why::Tried(3))];
    let expected = |more: &[(&str, Why)]| -> Vec<(String, Why)> {
        first.iter().chain(more).map(|(name, why)| ((*name).to_owned(), *why)).collect()
    };
    assert_eq!(calls(&room, 60), expected(&[]));
    assert_eq!(calls(&room, 700), expected(&[("Di", Why::Long)]), "the others are past step 2, and nobody is past 5");
}

#[test]
fn a_hand_is_down_once_the_teacher_was_there_and_can_go_up_again() {
    let mut room = Room::new(plan());
    let up = |hand| State { hand, ..at("Ada", 1) };
    assert_eq!(here(&mut room, up(1), 1), Reply { helped: 0 });
    assert!(room.helped(1) && !room.helped(2));
    assert_eq!((here(&mut room, up(1), 2), calls(&room, 2)), (Reply { helped: 1 }, vec![]));
    here(&mut room, up(2), 3);
    assert_eq!(calls(&room, 3).len(), 1);
    here(&mut room, up(0), 4);
    assert_eq!(calls(&room, 4).len(), 0, "the student lowered their hand");
}

#[test]
fn students_are_identified_by_id_not_by_name() {
    let mut room = Room::new(plan());
    let namesake = || State { student: "another".into(), ..at("ada", 2) };

    // Ada, whose id is `word-of-Ada`, and a namesake join at time 0. Then Ada disconnects.
    here(&mut room, at("Ada", 1), 0);
    here(&mut room, namesake(), 0);
    room.handle_message(&ClientMessage::Gone { student: "word-of-Ada".into() }, 5).unwrap();
    assert_eq!((room.present(), room.students().len()), (1, 2));

    // Ada returns to her own entry.
    let returned_at = 9;
    here(&mut room, at("Ada", 3), returned_at);
    let names: Vec<String> = room.names().into_values().collect();
    assert_eq!((names, room.present()), (vec!["Ada".to_owned(), "ada (2)".to_owned()], 2));

    // Both miss five heartbeats.
    room.mark_silent(returned_at + 5 * BEAT);
    assert!(room.students().iter().all(|one| one.presence == Presence::Silent));

    room.handle_message(&ClientMessage::Leave { student: "another".into() }, 10).unwrap();
    assert_eq!(room.students().len(), 1, "the student who left is deleted");
    // A message that was in flight when the student left is rejected.
    room.handle_message(&ClientMessage::Here(namesake()), 11).unwrap_err();
    assert_eq!(room.students().len(), 1);
}

#[test]
fn finished_students_and_those_in_other_chapters_have_their_own_positions() {
    let mut room = Room::new(plan());
    here(&mut room, at("Ada", 7), 0);
    here(&mut room, State { chapter: "chapter-4".into(), ..at("Bob", 2) }, 0);
    // A student who works on an assignment may report a step of the lab that isn't one of the assignment's exercises.
    here(&mut room, State { at: Some("between".into()), ..at("Cy", 3) }, 0);
    let positions: Vec<&Position> = room.students().into_iter().map(|one| &one.position).collect();
    assert_eq!(positions, [&Position::Through, &Position::Elsewhere("chapter-4".into()), &Position::At(2)]);
    assert_eq!(
        room.crowd().iter().map(|step| (step.here, step.solved)).collect::<Vec<_>>()[..3],
        [(0, 2), (0, 2), (1, 1)]
    );
}

#[test]
fn a_full_class_evicts_the_longest_absent_student() {
    let mut room = Room::new(plan());
    for number in 0..limits::STUDENTS {
        here(&mut room, at(&format!("s{number}"), 1), 0);
    }
    assert!(room.handle_message(&ClientMessage::Here(at("late", 1)), 1).unwrap_err().contains("full"));
    room.handle_message(&ClientMessage::Gone { student: "word-of-s7".into() }, 2).unwrap();
    here(&mut room, at("late", 1), 3);
    assert_eq!(room.students().len(), limits::STUDENTS);
    assert!(!room.students().iter().any(|one| one.name == "s7"));
}

#[test]
fn invalid_messages_are_rejected() {
    let mut room = Room::new(plan());
    let many: BTreeMap<String, Mark> = (0..=limits::STEPS).map(|at| (at.to_string(), Mark::default())).collect();
    for invalid in [
        State { student: String::new(), ..at("a", 1) },
        State { student: "x".repeat(65), ..at("a", 1) },
        State { chapter: "a b".into(), ..at("a", 1) },
        State { steps: many, ..at("a", 1) },
        State { name: "\u{200b}".into(), ..at("a", 1) },
    ] {
        room.handle_message(&ClientMessage::Here(invalid), 0).unwrap_err();
    }
    here(&mut room, tried(at("a", 1), 1, u32::MAX), 0);
    assert_eq!((room.students().len(), room.students()[0].here().tries), (1, limits::COUNT));
}

#[test]
fn the_page_shows_everybody_and_runs_nothing_that_a_student_typed() {
    let mut room = Room::new(plan());
    let evil = "<script>alert(1)</script>\"'&";
    here(&mut room, State { hand: 1, ..tried(at(evil, 2), 2, 4) }, 0);
    here(&mut room, at("Ada", 3), 0);

    let page = room.page(CODE, 130);
    for part in [
        "<b>2</b> here",
        "&lt;script&gt;alert(1)&lt;/script&gt;&quot;'&amp;",
        "hand up for 2 min",
        "2. The &lt;2th&gt; <span class=\"quiet\">(tried 4 times)</span>",
        "connect-src 'self'",
        CODE,
    ] {
        assert!(page.contains(part), "{part} is missing:\n{page}");
    }
    assert!(!page.contains("<script>alert") && !page.contains("word-of-"), "{page}");
}

#[test]
fn the_page_is_sent_only_what_has_changed() {
    let mut room = Room::new(plan());
    here(&mut room, at("Ada", 1), 0);
    here(&mut room, at("Bob", 1), 0);
    let rows = |changes: &Value| {
        changes["rows"].as_array().unwrap().iter().map(|row| row[0].as_u64().unwrap()).collect::<Vec<_>>()
    };
    let all = room.changes(0, 0);
    let since = all["version"].as_u64().unwrap();
    assert_eq!((rows(&all), rows(&room.changes(since, 0))), (vec![1, 2], vec![]));

    here(&mut room, at("Ada", 1), 9);
    assert_eq!(room.version(), since, "a heartbeat isn't a change");

    here(&mut room, at("Bob", 2), 9);
    assert_eq!((rows(&room.changes(since, 9)), rows(&room.changes(u64::MAX, 9))), (vec![2], vec![1, 2]));
    assert_eq!(room.changes(since, 9)["order"], serde_json::json!([1, 2]));
}

#[test]
fn the_notice_discloses_every_field_that_is_sent() {
    let state = State { hand: 1, ..tried(at("Ada", 2), 2, 1) };
    let text = notice("Services", "10.0.0.1:7788");
    let Value::Object(sent) = serde_json::to_value(&state).unwrap() else { panic!("no object") };

    // If this fails because `State` has a new field, describe the field in the privacy notice and then list it here.
    let words = [
        ("student", "A random id"),
        ("name", "your name"),
        ("chapter", "the chapter"),
        ("at", "step that you are on"),
        ("steps", "for each step"),
        ("hand", "your hand is up"),
    ];
    assert_eq!(sent.len(), words.len());
    for (field, words) in words {
        assert!(sent.contains_key(field) && text.contains(words), "{field}: {words}");
    }
}
