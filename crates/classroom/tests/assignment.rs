//! Tests parsing assignments, generating per-student versions and handouts, and parsing the generated answer sheets.
#![allow(clippy::unwrap_used)]

use crate::class;

use std::collections::BTreeMap;

use classroom::assignment::{Assignment, New, copy, create};
use classroom::sheet::{self, Sheet, Typed};
use lab::StepKind;

#[test]
fn the_sample_assignment_parses() {
    let assignment = class::assignment();
    assert_eq!(assignment.exercises().collect::<Vec<_>>(), ["restart-never", "mailer", "open"]);
    assert_eq!(assignment.due.as_ref().unwrap().shown(), "Monday, 5 October 2026, 23:59 (Europe/Berlin)");

    let edition = assignment.edition_of("ada").unwrap();
    let mailer = edition.exercises.get(1).unwrap();
    let weights: Vec<_> = mailer.checks.iter().map(|check| (check.weight, check.hidden)).collect();
    assert_eq!((mailer.points.to_string().as_str(), weights), ("3", vec![(1, false), (1, false), (2, true)]));
    assert_eq!((mailer.node().as_str(), mailer.step().kind), ("manager1", StepKind::Exercise));

    let open = edition.exercises.get(2).unwrap();
    assert_eq!(open.before().iter().map(|step| step.id.as_str()).collect::<Vec<_>>(), ["network"]);
    assert!(open.step().task.contains(&format!("port **{}**", edition.values["port"])), "{}", open.step().task);
}

#[test]
fn weights_from_release_0_1_0_are_extended_to_checks_that_were_added_since() {
    let folder = class::folder("chapter-3/restart-never\"", "chapter-3/coupons\"\nweights = [3]");
    let edition = Assignment::read(&folder, &class::book()).unwrap().edition_of("ada").unwrap();

    let checks = &edition.exercises[0].checks;
    assert!(checks.len() > 1 && checks.iter().all(|check| check.weight == 3), "{checks:?}");
}

#[test]
fn every_error_is_reported_with_file_and_line() {
    // Each case is a text in the assignment's folder, its replacement, and part of the resulting message.
    let cases: &[(&str, &str, &str)] = &[
        ("id = \"week-3\"", "id = \"Week 3\"", "assignment.toml:2: `id = \"Week 3\"`"),
        ("attempts = 3", "atempts = 3", "assignment.toml:7: unknown key `atempts`"),
        ("due = 2026-10-05T23:59:00", "due = \"soon\"", "assignment.toml:5: `due` in assignment.toml is \"soon\""),
        ("Europe/Berlin", "Europe/Bärlin", "assignment.toml:5: `due`"),
        (
            "chapter-3/restart-never",
            "chapter-3/restart-nevr",
            "assignment.toml:23: no exercise `restart-nevr` in `chapter-3`",
        ),
        ("chapter-3/restart-never", "chapter-3/scale", "assignment.toml:23: `chapter-3/scale` is a demo"),
        ("chapter-3/restart-never", "chapter-33/x", "assignment.toml:23: the book has no chapter `chapter-33`"),
        (
            "id = \"mailer\"",
            "id = \"open\"",
            "assignment.toml:40: duplicate exercise `open` (first defined on line 27)",
        ),
        (
            "weights = [1, 1, 2]",
            "weights = [1, 1]",
            "assignment.toml:27: 2 weights are listed for the 3 checks of `mailer`",
        ),
        ("points = 5", "points = 0.001", "assignment.toml:43: `points`"),
        ("http://localhost:@port@/", "http://localhost:@prot@/", "undefined placeholder `@prot@`"),
        ("to = 8999", "to = 1", "assignment.toml:20: `port` has an empty range, from 8100 to 1"),
        ("\"teapot\"", "\"te'apot\"", "assignment.toml:19: invalid values for `shop`"),
        ("correct horse battery staple", "x", "assignment.toml:18: [variant] needs a secret"),
        ("{step=network}", "{step=netwrk}", "exercises/teahouse/chapter.md:9: the step `netwrk` has no [[step]]"),
        ("format_version = 1", "format_version = ", "assignment.toml:1: invalid TOML"),
        ("id = \"week-3\"", "id =\u{a0}\"week-3\"", "this line has a non-breaking"),
        ("id = \"week-3\"", "id = “week-3”", "this line has curly ones"),
    ];

    for (from, to, expected) in cases {
        let message = match Assignment::read(&class::folder(from, to), &class::book()) {
            Ok(_) => String::new(),
            Err(found) => found.iter().map(|diagnostic| format!("{diagnostic}\n")).collect(),
        };
        assert!(message.contains(expected), "{from} -> {to}: expected {expected:?} in:\n{message}");
    }
}

#[test]
fn a_handout_holds_no_hidden_check_no_solution_and_no_secret() {
    let assignment = class::assignment();
    let edition = assignment.edition_of("ada").unwrap();
    let (files, found) = assignment.handout(&edition, Some("ada"));
    assert_eq!(found, []);

    let bytes: Vec<u8> = files.iter().flat_map(|(path, content)| [path.as_bytes(), content].concat()).collect();
    let all = String::from_utf8(bytes).unwrap();
    let mut secrets: Vec<String> = [
        "correct horse",
        "colleagues",
        "do not tell",
        "Customers on port",
        "not in luck",
        "/Placement/",
        "solution",
        "reset",
        "Who answers",
        "bob",
    ]
    .map(str::to_owned)
    .to_vec();
    for exercise in &edition.exercises {
        secrets.extend(exercise.step().solution.iter().map(|command| command.line.clone()));
    }

    for secret in secrets {
        assert!(!all.contains(&secret), "{secret:?} is handed out:\n{all}");
    }

    // The public text is there, with every `@placeholder@` filled in.
    assert!(all.contains("--publish") && !all.contains('@') && all.contains("opens soon"), "{all}");
}

#[test]
fn a_handout_parses_as_an_assignment() {
    let assignment = class::assignment();
    let edition = assignment.edition_of("ada").unwrap();
    let (files, _) = assignment.handout(&edition, Some("ada"));
    let handout = Assignment::read(&files, &class::book()).unwrap_or_else(|found| panic!("{found:#?}"));
    assert_eq!(
        (&handout.edition, &handout.due, handout.student.as_deref()),
        (&assignment.edition, &assignment.due, Some("ada"))
    );

    let handout_edition = handout.edition_of("ada").unwrap();
    let tasks = |edition: &classroom::assignment::Edition| {
        edition
            .exercises
            .iter()
            .map(|e| (e.id.clone(), e.title.clone(), e.points, e.step().task.clone()))
            .collect::<Vec<_>>()
    };
    assert_eq!(tasks(&handout_edition), tasks(&edition));

    let open = handout_edition.exercises.get(2).unwrap();
    // The exercise keeps its visible check and its hint, but not its solution.
    assert_eq!(open.checks.len(), 1);
    assert_eq!(open.step().solution.len(), 0);
    assert_eq!(open.step().hints.len(), 1);

    let sheet = sheet::write(&handout, &handout_edition, Some("ada"), &BTreeMap::new(), &BTreeMap::new());
    assert_eq!(Some(sheet.as_bytes()), files.get(sheet::FILE));
}

#[test]
fn a_solution_leaked_in_the_task_text_is_reported() {
    let folder = class::folder(
        "Open the shop:",
        "Open the shop by `docker service create --name @shop@ --replicas @count@ --network @shop@-net --publish @port@:80 swarmlab/web:1.0`:",
    );
    let assignment = Assignment::read(&folder, &class::book()).unwrap();
    let (_, found) = assignment.handout(&assignment.edition_of("ada").unwrap(), None);
    let message: Vec<String> = found.iter().map(ToString::to_string).collect();
    assert!(
        message.iter().any(|line| line.starts_with("exercises/teahouse/chapter.md:15: the solution of `open`")),
        "{message:?}"
    );
}

#[test]
fn a_new_assignment_is_valid_without_edits() {
    let book = class::book();
    let chapters: Vec<_> = book.iter().collect();
    let new = New {
        id: "orchestration-1",
        chapters: &chapters,
        due: "2026-10-05",
        time_zone: "Europe/Berlin",
        random: [7; 32],
    };

    let files = create(&new).unwrap();
    let assignment = Assignment::read(&files, &book).unwrap_or_else(|found| panic!("{found:#?}"));
    assert_eq!((assignment.title.as_str(), assignment.exercises().count()), ("Orchestration 1", 7));
    assert!(!files.get("README.md").unwrap().is_empty());
    assert!(create(&New { id: "a b", ..new }).is_err());
}

#[test]
fn a_copied_book_exercise_can_use_placeholders() {
    let book = class::book();
    let mut folder = class::folder("chapter-3/workers-only", "post/workers-only");
    for (path, content) in copy(&book[0], "workers-only", "post").unwrap().iter() {
        let text = std::str::from_utf8(content).unwrap().replace("mailer", "@shop@-mail");
        folder.add("folder", path, text.into_bytes()).unwrap();
    }

    let assignment = Assignment::read(&folder, &book).unwrap_or_else(|found| panic!("{found:#?}"));
    let edition = assignment.edition_of("ada").unwrap();
    let mailer = &edition.exercises[1];
    assert!(
        mailer.step().task.contains(&format!("`{}-mail` with **eight**", edition.values["shop"])),
        "{}",
        mailer.step().task
    );
    assert_eq!(mailer.before().len(), 0);
}

#[test]
fn a_copied_exercise_includes_its_prerequisites() {
    let book = class::book();
    let again = copy(&book[0], "use-again", "again").unwrap();
    let chapter = std::str::from_utf8(again.get("exercises/again/chapter.md").unwrap()).unwrap();
    assert!(chapter.contains("{step=create write}") && !chapter.contains("{step=short-lived}"), "{chapter}");
}

#[test]
fn copying_a_misspelled_exercise_suggests_the_right_one() {
    let book = class::book();
    assert!(copy(&book[0], "use-agian", "again").unwrap_err()[0].to_string().contains("did you mean `use-again`"));
}

#[test]
fn typed_commands_round_trip_through_the_sheet() {
    let assignment = class::assignment();
    let edition = class::edition("ada");
    let typed = |node: &str, line: &str| Typed { node: node.into(), line: line.into() };
    let answers = BTreeMap::from([(
        "restart-never".to_owned(),
        vec![typed("manager1", "cat > a.md <<EOF\n```\nmanager1$ x\nEOF"), typed("worker1", "docker ps \\\n  -a")],
    )]);
    let hints = BTreeMap::from([("open".to_owned(), 2), ("mailer".to_owned(), 0)]);

    let text = sheet::write(&assignment, &edition, Some("ada"), &answers, &hints);
    let (sheet, found) = Sheet::read("sheet.md", &text, &assignment, &edition);
    assert_eq!(found, []);
    assert_eq!((sheet.student.as_deref(), sheet.assignment.as_deref()), (Some("ada"), Some("week-3")));
    assert_eq!(sheet.hints, BTreeMap::from([("open".to_owned(), 2)]));
    let read: Vec<_> = sheet.answers["restart-never"].iter().map(|c| typed(&c.node, &c.line)).collect();
    assert_eq!(read, answers["restart-never"]);
    assert!(sheet.answers["open"].is_empty());
}

#[test]
fn sheet_problems_are_reported_with_their_line() {
    let assignment = class::assignment();
    let edition = class::edition("ada");
    let read = |text: &str| {
        let (sheet, found) = Sheet::read("sheet.md", text, &assignment, &edition);
        let message: Vec<String> = found.iter().map(|d| format!("{}: {}", d.line, d.found)).collect();
        (sheet, message)
    };

    assert_eq!(read("# Hello\n").1, ["1: the sheet contains no answers"]);
    assert_eq!(read("# Hello\n\n```\ndocker ps\n```\n").1, ["3: this code block has no exercise id"]);
    assert_eq!(
        read("- assignment: week-2\n```console {step=open}\nmanager1$ a\n```\n").1,
        ["1: this sheet is for a different assignment, `week-2`"]
    );
    assert_eq!(
        read("- Edition: old\n```console {step=open}\nmanager1$ a\n```\n").1,
        ["1: this sheet is for a different edition of the assignment (`old`), so the exercises may not match"]
    );

    // One sheet has a misspelled exercise, curly quotes and a second block for the same exercise.
    let (sheet, message) = read(
        "```console {step=opne}\nmanager1$ a\n```\n\
         ```console {step=open}\nmanager1$ b “x”\n```\n\
         ```console {step=open}\n$ c\n```\n",
    );
    assert_eq!(
        message,
        [
            "1: no exercise `opne` in this assignment",
            "5: the command contains `“`, a character that the shell doesn't understand (a word processor probably inserted it)",
            "7: duplicate answer to `open`"
        ]
    );
    assert_eq!(sheet.answers["open"].iter().map(|c| c.line.as_str()).collect::<Vec<_>>(), ["b “x”", "c"]);

    // A command is lost in a block without an exercise id, and outside any block.
    for lost in ["```console\nmanager1$ b\n```\n", "\n$ b\n"] {
        let (_, message) = read(&format!("```console {{step=open}}\nmanager1$ a\n```\n{lost}"));
        assert_eq!(message, ["5: this command is outside the exercise blocks, so it is not run"]);
    }
}

#[test]
fn a_missing_fence_does_not_swallow_the_next_answer() {
    let assignment = class::assignment();
    let edition = class::edition("ada");
    let text =
        "```console {step=mailer}\nmanager1$ a\n\n## 3. Open the shop\n\ntext\n\n```console {step=open}\nmanager1$ b\n";
    let (sheet, found) = Sheet::read("sheet.md", text, &assignment, &edition);
    let lines: Vec<_> = found.iter().map(|one| (one.line, one.found.as_str())).collect();
    assert_eq!(lines, [(1, "this code block is not closed"), (8, "this code block is not closed")]);
    let answers: Vec<_> =
        sheet.answers.iter().map(|(id, all)| (id.as_str(), all[0].line.as_str(), all[0].source_line)).collect();
    assert_eq!(answers, [("mailer", "a", 2), ("open", "b", 9)]);
}

#[test]
fn the_labs_weights_apply_unless_the_teacher_lists_others() {
    let assignment = Assignment::read(&class::folder("weights = [1, 1, 2]", ""), &class::book()).unwrap();
    let edition = assignment.edition_of("ada").unwrap();

    let weights: Vec<u32> = edition.exercises[1].checks.iter().map(|check| check.weight).collect();
    assert_eq!(weights, [1, 2, 1]);
}
