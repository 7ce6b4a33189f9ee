//! Synthetic submissions and synthetic results of running them, for testing without a cluster.
#![allow(dead_code, clippy::unwrap_used)]

use std::collections::BTreeMap;

use classroom::alike::Alike;
use classroom::assignment::{Assignment, Edition, Exercise};
use classroom::grade::{End, Grade, Ran, Replay};
use classroom::report::{ClassGrades, Stuck};
use classroom::sheet::{self, Typed};
use classroom::submission::{Content, RawSubmission, Submission, collect};
use lab::report::CheckReport;
use lab::{CheckResult, Status};

/// Builds a sheet from `(exercise, commands)` pairs, in which ` && ` separates commands.
pub fn sheet(edition: &Edition, student: &str, answers: &[(&str, &str)]) -> String {
    let assignment = super::assignment();
    let typed = |line: &str| Typed { node: "manager1".into(), line: line.into() };
    let answers: BTreeMap<String, Vec<Typed>> =
        answers.iter().map(|(id, lines)| ((*id).to_owned(), lines.split(" && ").map(typed).collect())).collect();
    sheet::write(&assignment, edition, Some(student), &answers, &BTreeMap::new())
}

pub fn upload(name: &str, submitted: &str, text: String) -> RawSubmission {
    RawSubmission {
        name: name.into(),
        submitted: classroom::due::moment(submitted),
        content: Content::File(text.into_bytes()),
    }
}

pub fn submissions(assignment: &Assignment, uploads: Vec<RawSubmission>) -> Vec<Submission> {
    collect(assignment, &assignment.edition_of("").unwrap(), &super::roster(), uploads)
}

/// Fakes the result of running an answer. `checks` has one letter per check: `p` (pass), `f` (fail), `e` (error) or `s`
/// (skip).
pub fn replay(exercise: &Exercise, submission: &Submission, checks: &str) -> Replay {
    let commands =
        submission.sheet.as_ref().and_then(|sheet| sheet.answers.get(&exercise.id)).cloned().unwrap_or_default();

    let checks = exercise.checks.iter().zip(checks.chars()).map(|(weighed, letter)| {
        let seen = if letter == 'p' { "as expected" } else { "only `none`, <b>sadly</b>" };
        let result = CheckResult {
            status: status(letter),
            expected: "the count: 3".into(),
            seen: seen.into(),
            asked: "manager1: GET /x".into(),
        };
        CheckReport::new(&weighed.check, result)
    });

    Replay {
        exercise: exercise.id.clone(),
        commands: commands.into_iter().map(ran).collect(),
        checks: checks.collect(),
        trouble: None,
    }
}

fn status(letter: char) -> Status {
    match letter {
        'p' => Status::Pass,
        'f' => Status::Fail,
        'e' => Status::Error,
        _ => Status::Skip,
    }
}

/// Fakes a command's result. It times out if it contains `never`, and fails if it contains `wrong`.
fn ran(command: lab::Command) -> Ran {
    Ran {
        line: command.source_line,
        node: command.node,
        end: if command.line.contains("never") {
            End::TimedOut(60)
        } else {
            End::Exit(i32::from(command.line.contains("wrong")))
        },
        output: format!("{}: <done>", command.line),
        command: command.line,
    }
}

/// Grades a submission with these check results, one string per exercise.
pub fn grade(assignment: &Assignment, submission: &Submission, checks: &[&str]) -> Grade {
    let edition = assignment.edition_of(&submission.student.id).unwrap();
    let replays: Vec<Replay> =
        edition.exercises.iter().zip(checks).map(|(exercise, checks)| replay(exercise, submission, checks)).collect();
    assignment.grade(&edition, &assignment.variants(&super::roster()), submission, &replays)
}

/// A command that attempts HTML and Markdown injection.
pub const NASTY: &str = "docker service create --name \"</pre><script>alert(1)</script>\" `x` ``` wrong";

/// Builds a graded class of five students. Ada has full points. Bob is half right and late. Cy has no score because of
/// an infrastructure error. Di's submission is unreadable. Eve submitted nothing.
pub fn graded_class() -> ClassGrades {
    let assignment = super::assignment();
    let answers = |id: &str, open: &str| {
        sheet(&super::edition(id), id, &[("restart-never", "docker ps"), ("mailer", NASTY), ("open", open)])
    };
    let uploads = vec![
        upload("ada.md", "2026-10-05T20:00:00Z", answers("ada", "docker info")),
        upload("bob.md", "2026-10-06T20:00:00Z", answers("bob", "docker run -it never")),
        upload("cy.md", "2026-10-05T20:00:00Z", answers("cy", "docker info")),
        upload("di.rar", "2026-10-05T20:00:00Z", "Rar!".into()),
        upload("<img src=x>.md", "2026-10-05T20:00:00Z", "```console {step=open}\n$ a\n```\n".into()),
    ];

    let all = submissions(&assignment, uploads);
    let grades = all.iter().filter(|one| one.counts).map(|one| {
        let checks: &[&str] = match one.student.id.as_str() {
            "ada" => &["p", "ppp", "ppp"],
            "cy" => &["p", "pep", "ppp"],
            _ => &["p", "fpf", "fff"],
        };
        grade(&assignment, one, checks)
    });

    let mut class =
        ClassGrades::new(&assignment, &assignment.edition_of("").unwrap(), &super::roster(), &all, grades.collect());
    class.alike.push(Alike { students: ["ada".into(), "cy".into()], percent: 80, lines: vec![NASTY.into()] });
    class.stuck.push(Stuck { student: "bob".into(), exercise: "open".into(), attempts: 3 });
    class
}
