//! Tests that each report format follows its specification and escapes student input.
#![allow(clippy::unwrap_used)]

use crate::class;

use class::made_up::{grade, graded_class as made_up, sheet, submissions, upload};
use classroom::grade::Grade;
use classroom::report::{ClassGrades, student, systems, table, teacher};
use lab::Status;
use serde_json::Value;

fn of(class: &ClassGrades, id: &str) -> Grade {
    class.of(id).unwrap_or_else(|| panic!("{id}")).clone()
}

#[test]
fn a_class_has_a_grade_for_everybody() {
    let class = made_up();
    let all: Vec<_> =
        class.grades.iter().map(|grade| (grade.student.id.as_str(), grade.points.map(|p| p.to_string()))).collect();
    let points = |points: &str| Some(points.to_owned());
    assert_eq!(
        all,
        [
            ("ada", points("10")),
            // Bob earned 2.75 points, and loses 10% for being late.
            ("bob", points("2.48")),
            ("cy", None),
            ("di", None),
            ("eve", points("0")),
            ("<img src=x>", points("0"))
        ]
    );
}

#[test]
fn the_json_of_a_class_round_trips_and_is_reproducible() {
    let class = made_up();
    assert_eq!(serde_json::from_str::<ClassGrades>(&class.json()).unwrap(), class);
    assert_eq!(made_up().json(), class.json());
}

#[test]
fn a_student_report_has_the_task_the_results_and_further_reading() {
    let assignment = class::assignment();
    let class = made_up();
    let text = student::markdown(&assignment, &class::edition("bob"), &of(&class, "bob"));
    for part in [
        "**Bob Ng: 2.48 of 10 points.** Submitted 22 hours 1 minute late, so you lose 10% of the 2.75 points that you earned.",
        "> On Saturdays the manager has enough to do without sending email.",
        "- ✗ Eight replicas of `mailer` are running.\n  - expected `the count: 3`\n  - seen ``only `none`, <b>sadly</b>``\n  - to see for yourself, run: `manager1$ docker service ls`",
        "- 0 of 1 hidden checks passed. Only your teacher can see them.",
        "**Further reading:** [Services, “One on every machine”](https://example.org/book/chapter-3.html#one-on-every-machine)",
        "**Further reading:** [Publishing ports](https://example.org/ports)",
        "did not finish within 60 s",
        "[exit code 1]",
    ] {
        assert!(text.contains(part), "{part:?} is missing:\n{text}");
    }

    for hidden in ["not in luck", "Customers", "/Placement", "Ada"] {
        assert!(!text.contains(hidden), "{hidden:?} is revealed:\n{text}");
    }

    // A riddle reveals no expected value, so the line after it is already the count of hidden checks.
    let riddle = text.split("Who answers at port").nth(1).unwrap();
    assert!(riddle.lines().nth(1).unwrap().starts_with("- 0 of 1"), "{riddle}");
}

#[test]
fn a_student_report_explains_why_there_is_no_score() {
    let assignment = class::assignment();
    let class = made_up();

    let trouble = student::markdown(&assignment, &class::edition("cy"), &of(&class, "cy"));
    assert!(trouble.contains("not your fault") && trouble.contains("Your answer will be graded again"), "{trouble}");
    let unreadable = student::markdown(&assignment, &class::edition("di"), &of(&class, "di"));
    assert!(unreadable.contains("`di.rar:1`: RAR archives aren't supported. Expected: a .zip"), "{unreadable}");
}

/// Asserts that a page has only expected, properly closed tags, and no unescaped student input in attributes.
fn assert_well_formed(html: &str) {
    let known = [
        "html",
        "head",
        "meta",
        "title",
        "style",
        "body",
        "header",
        "main",
        "section",
        "h1",
        "h2",
        "h3",
        "p",
        "ul",
        "ol",
        "li",
        "b",
        "a",
        "code",
        "pre",
        "br",
        "table",
        "thead",
        "tbody",
        "tfoot",
        "tr",
        "th",
        "td",
        "div",
        "span",
        "details",
        "summary",
        "label",
        "input",
        "script",
        "blockquote",
        "strong",
        "em",
    ];

    let mut open: Vec<&str> = Vec::new();
    let mut rest = html.strip_prefix("<!DOCTYPE html>").unwrap();
    while let Some((_, after)) = rest.split_once('<') {
        let (tag, more) = after.split_once('>').unwrap();
        let name = tag.trim_start_matches('/').split([' ', '\n']).next().unwrap();
        assert!(known.contains(&name), "<{tag}>");
        assert!(tag.matches('"').count() % 2 == 0 && !tag.contains(" on"), "<{tag}>");

        rest = more;
        if tag.starts_with('/') {
            assert_eq!(open.pop(), Some(name), "</{name}>");
        } else if !["meta", "br", "input"].contains(&name) {
            open.push(name);
        }
        // Skip scripts and styles, in which `<` starts no tag.
        if name == "script" || name == "style" {
            rest = &more[more.find("</").unwrap_or(0)..];
        }
    }
    assert_eq!(open, [""; 0]);
}

#[test]
fn pages_escape_student_input() {
    let assignment = class::assignment();
    let class = made_up();

    let page = teacher::html(&class);
    assert_well_formed(&page);
    assert_eq!(page.matches("<script").count(), 1, "only the page's own script");
    assert!(page.contains("&lt;script&gt;alert(1)"));
    for part in [
        "Cy Twombly</a>: only `none`",
        "grade these again",
        "Unreadable submissions",
        "◐",
        "What went wrong most often",
        "docker run -it never",
    ] {
        assert!(page.contains(part), "{part} is missing");
    }

    for id in ["ada", "bob", "cy", "di"] {
        let page = student::page(&assignment, &class::edition(id), &of(&class, id));
        assert_well_formed(&page);
        assert!(!page.contains("<script"), "{page}");
    }
}

#[test]
fn tables_have_a_row_for_each_student_and_no_formula() {
    let class = made_up();
    let csv = table::csv(&class);
    let (rows, found) = classroom::csv::read("grades.csv", csv.trim_start_matches('\u{feff}'));
    assert_eq!(found, []);
    let [header, _ada, bob, cy, _di, eve, _stranger] = &rows[..] else { panic!("expected seven rows:\n{csv}") };
    let email_column = 2;
    let points_column = 3;
    let first_exercise_column = 8;
    assert_eq!(header.cells[first_exercise_column..], ["restart-never", "mailer", "open"]);
    assert_eq!(bob.cells[..6], ["bob", "Bob Ng", "bob@example.org", "2.48", "10", "2.48 of 10 points"]);
    assert_eq!(cy.cells[points_column], "", "Cy has no points after an infrastructure error");
    assert_eq!(eve.cells[email_column], "'=1+1@example.org", "Eve's email address must not become a formula");
}

#[test]
fn the_nbgrader_table_shows_the_late_penalty_and_omits_students_without_a_score() {
    let class = made_up();
    let nbgrader = table::nbgrader(&class::assignment(), &class);
    let (rows, _) = classroom::csv::read("grades.csv", &nbgrader);
    assert_eq!(rows[0].cells, table::NBGRADER);
    // Bob's row has the deadline and his time. It ends with his earned points, late penalty, score and the maximum.
    assert_eq!(
        rows[2].cells,
        [
            "week-3",
            "2026-10-05 21:59:00",
            "2026-10-06 20:00:00",
            "bob",
            "Ng",
            "Bob",
            "bob@example.org",
            "2.75",
            "0.27",
            "2.48",
            "10"
        ]
    );
    assert!(!nbgrader.contains("cy@"), "{nbgrader}");
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn keys(value: &Value) -> Vec<&str> {
    value.as_object().unwrap().keys().map(String::as_str).collect()
}

#[test]
fn gradescope_gets_a_score_per_exercise_and_no_result_after_an_error() {
    let class = made_up();
    let bob = json(&systems::gradescope(&of(&class, "bob")).unwrap());
    assert_eq!(bob["score"], 2.48);

    let known = [
        "score",
        "max_score",
        "status",
        "name",
        "name_format",
        "number",
        "output",
        "output_format",
        "tags",
        "visibility",
        "extra_data",
    ];
    for test in bob["tests"].as_array().unwrap() {
        assert!(keys(test).iter().all(|key| known.contains(key)), "{test}");
        assert!(["passed", "failed"].contains(&test["status"].as_str().unwrap()));
    }
    // Bob passed one check of `mailer`, which has a quarter of the weight.
    let mailer = &bob["tests"][1];
    assert_eq!((&mailer["score"], &mailer["max_score"]), (&Value::from(0.75), &Value::from(3)));

    // Grading Cy hit an infrastructure error, and Di uploaded an unreadable archive.
    assert!(systems::gradescope(&of(&class, "cy")).is_none());
    assert!(json(&systems::gradescope(&of(&class, "di")).unwrap())["output"].as_str().unwrap().contains("RAR"));
}

#[test]
fn exercism_reads_version_3() {
    let class = made_up();
    let of = |id| json(&systems::exercism(&of(&class, id)));
    let [ada, bob, cy] = ["ada", "bob", "cy"].map(of);
    assert_eq!(
        (&ada["version"], &ada["status"], &ada["message"]),
        (&Value::from(3), &Value::from("pass"), &Value::Null)
    );
    assert_eq!((&bob["status"], &cy["status"]), (&Value::from("fail"), &Value::from("error")));
    assert!(cy["message"].as_str().unwrap().contains("graded again"));

    for test in bob["tests"].as_array().unwrap() {
        assert_eq!(keys(test), ["name", "status", "message", "output", "test_code", "task_id"]);
        assert!(test["output"].as_str().unwrap().chars().count() <= 500);
    }
    assert!(!bob.to_string().contains("Customers"));
}

#[test]
fn classroom_50_reads_whole_numbers() {
    let class = made_up();
    let repository =
        systems::Repository { owner: "bob".into(), assignment_type: "individual".into(), ..Default::default() };
    let bob = json(&systems::classroom50(&of(&class, "bob"), &repository).unwrap());
    assert_eq!(
        (&bob["schema"], &bob["score"], &bob["max-score"]),
        (&Value::from("classroom50/result/v1"), &Value::from(248), &Value::from(1000))
    );
    for key in ["classroom", "assignment", "usernames", "submission", "commit", "release", "review", "datetime"] {
        assert!(bob.get(key).is_some(), "{key}");
    }
    assert_eq!(keys(&bob["tests"][0])[..4], ["test-name", "passed", "score", "max-score"]);
    assert!(systems::classroom50(&of(&class, "cy"), &repository).is_none());
}

#[test]
fn junit_has_a_suite_for_each_student() {
    let xml = systems::junit(&made_up());
    assert_eq!((xml.matches("<testsuite ").count(), xml.matches("<testcase ").count()), (6, 18));
    assert!(xml.contains("<error ") && xml.contains("<failure ") && !xml.contains("<img"), "{xml}");
}

#[test]
fn a_submission_after_the_cutoff_is_reported_as_not_accepted() {
    let assignment = class::assignment();
    let all = submissions(
        &assignment,
        vec![upload("ada.md", "2026-11-05T20:00:00Z", sheet(&class::edition("ada"), "ada", &[("open", "a")]))],
    );
    let class = ClassGrades::new(&assignment, &assignment.edition_of("").unwrap(), &class::roster(), &all, vec![]);
    let text = student::markdown(&assignment, &class::edition("ada"), &of(&class, "ada"));
    assert!(
        text.contains("Ada Lovelace: not accepted.** Submitted 30 days 22 hours late, after submissions had closed."),
        "{text}"
    );
}

#[test]
fn repeated_failures_are_reported_to_the_teacher() {
    let assignment = class::assignment();
    let text = |line: &str| sheet(&class::edition("ada"), "ada", &[("open", line)]);
    let uploads = vec![
        upload("ada1.md", "2026-10-05T10:00:00Z", text("a")),
        upload("ada2.md", "2026-10-05T11:00:00Z", text("b")),
    ];
    let uploads = uploads
        .into_iter()
        .map(|upload| classroom::submission::RawSubmission { name: format!("ada {}", upload.name), ..upload });

    let all = submissions(&assignment, uploads.collect());
    // Only the third exercise, `open`, is answered. Each letter says whether one of its checks passes or fails.
    let grades = all.iter().zip(["pff", "fff"]).map(|(one, open)| grade(&assignment, one, &["", "", open])).collect();
    let class = ClassGrades::new(&assignment, &assignment.edition_of("").unwrap(), &class::roster(), &all, grades);

    assert_eq!(
        class.stuck.iter().map(|one| (one.student.as_str(), one.exercise.as_str(), one.attempts)).collect::<Vec<_>>(),
        [("ada", "open", 2)]
    );
    assert_eq!(of(&class, "ada").attempt, 1, "the better attempt counts");
    assert_eq!(of(&class, "ada").exercises[2].status, Status::Fail);
}
