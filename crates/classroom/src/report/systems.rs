//! Exports grades in the formats of other grading systems.
//!
//! An infrastructure error must not become a grade. For a system that can rerun a submission, the export function
//! returns [`None`] after an infrastructure error. The caller then exits with a failure status, which triggers the
//! rerun.

use lab::Status;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use serde_json::{Value, json};

use super::student::brief;
use super::{Badge, ClassGrades, result, summary};
use crate::grade::{CheckGrade, ExerciseGrade, Grade, Standing};
use crate::text::cut;

/// The values that the Classroom 50 grading system passes to a grader in environment variables. They are copied into
/// the result, and Classroom 50 checks that they identify the right submission and repository.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Repository {
    /// The `CLASSROOM` environment variable.
    pub classroom: String,
    /// The `ASSIGNMENT` environment variable.
    pub assignment: String,
    /// The `ASSIGNMENT_TYPE` environment variable: `individual` or `group`.
    pub assignment_type: String,
    /// The `OWNER` environment variable.
    pub owner: String,
    /// The `SUBMISSION_TAG` environment variable.
    pub submission: String,
    /// The `COMMIT_URL` environment variable.
    pub commit: String,
    /// The `RELEASE_URL` environment variable.
    pub release: String,
    /// The `REVIEW_URL` environment variable.
    pub review: String,
    /// The submission time (RFC 3339, UTC).
    pub datetime: String,
}

/// Renders Gradescope's `results.json` (<https://gradescope-autograders.readthedocs.io/en/latest/specs/>).
pub fn gradescope(grade: &Grade) -> Option<String> {
    gradescope_with(grade, &[])
}

/// Like [`gradescope`], but with remarks in plain text, such as the teacher's comment.
pub fn gradescope_with(grade: &Grade, remarks: &[String]) -> Option<String> {
    if grade.standing == Standing::Trouble {
        return None;
    }

    let tests = grade.exercises.iter().enumerate().map(|(at, exercise)| {
        let passed = exercise.status == Status::Pass;
        json!({
            "score": exercise.points.unwrap_or_default(),
            "max_score": exercise.most,
            "status": if passed { "passed" } else { "failed" },
            "name": exercise.title,
            "name_format": "text",
            "number": (at + 1).to_string(),
            "output": brief(exercise),
            "output_format": "text",
            "visibility": "visible",
        })
    });

    let notes = grade.notes.iter().map(|note| format!("\n{note}"));
    Some(pretty(&json!({
        "score": grade.points.unwrap_or_default(),
        "output": format!("{}{}", summary(grade, remarks).join("\n"), notes.collect::<String>()),
        "output_format": "text",
        "visibility": "visible",
        "tests": tests.collect::<Vec<_>>(),
    })))
}

/// Renders Exercism's `results.json`, version 3 (<https://exercism.org/docs/building/tooling/test-runners/interface>).
/// Each check is a test, and hidden checks are omitted.
pub fn exercism(grade: &Grade) -> String {
    let mut tests: Vec<Value> = Vec::new();
    for (task, exercise) in grade.exercises.iter().enumerate() {
        if !exercise.answered {
            tests.push(json!({
                "name": exercise.title, "status": "fail", "message": brief(exercise), "test_code": "", "task_id": task + 1,
            }));
        }
        for check in exercise.checks.iter().filter(|check| !check.hidden) {
            tests.push(exercism_test(exercise, check, task + 1));
        }
    }

    let broken = matches!(grade.standing, Standing::Trouble | Standing::Unreadable);
    let all_passed = grade.exercises.iter().all(|exercise| matches!(exercise.status, Status::Pass | Status::Skip));
    let status = if broken {
        "error"
    } else if all_passed {
        "pass"
    } else {
        "fail"
    };

    let notes = grade.notes.iter().map(|note| format!("\n{note}"));
    let message = if broken {
        Value::from(cut(&format!("{}{}", result(grade), notes.collect::<String>()), 65_000))
    } else {
        Value::Null
    };
    pretty(&json!({ "version": 3, "status": status, "message": message, "tests": tests }))
}

fn exercism_test(exercise: &ExerciseGrade, check: &CheckGrade, task_id: usize) -> Value {
    let report = &check.report;
    let status = match report.status {
        Status::Pass | Status::Skip => "pass",
        Status::Fail => "fail",
        Status::Error => "error",
    };
    let details =
        if check.riddle { report.words.clone() } else { format!("expected {}\nseen {}", report.expected, report.seen) };
    let ran = exercise.commands.iter().map(|ran| format!("{}$ {}\n{}\n", ran.node, ran.command, ran.output.trim_end()));

    json!({
        "name": report.words,
        "status": status,
        "message": if status == "pass" { Value::Null } else { details.into() },
        "output": cut(&ran.collect::<String>(), 499),
        "test_code": if check.riddle { "" } else { &report.command },
        "task_id": task_id,
    })
}

/// Renders the `result.json` of the Classroom 50 grading system (`classroom50/result/v1`). That format only accepts
/// integers, so scores are in hundredths of a point.
pub fn classroom50(grade: &Grade, repository: &Repository) -> Option<String> {
    if grade.standing == Standing::Trouble {
        return None;
    }

    let tests = grade.exercises.iter().map(|exercise| {
        json!({
            "test-name": exercise.title,
            "passed": exercise.status == Status::Pass,
            "score": exercise.points.unwrap_or_default().in_hundredths(),
            "max-score": exercise.most.in_hundredths(),
            "output": brief(exercise),
        })
    });

    Some(pretty(&json!({
        "schema": "classroom50/result/v1",
        "classroom": repository.classroom,
        "assignment": repository.assignment,
        "assignment_type": repository.assignment_type,
        "owner": repository.owner,
        // Early releases of Classroom 50 used this key instead of `owner`.
        "usernames": [repository.owner],
        "submission": repository.submission,
        "commit": repository.commit,
        "release": repository.release,
        "review": repository.review,
        "datetime": repository.datetime,
        "score": grade.points.unwrap_or_default().in_hundredths(),
        "max-score": grade.most.in_hundredths(),
        "tests": tests.collect::<Vec<_>>(),
    })))
}

/// Renders JUnit XML for CI pipelines, with a suite per student and a test case per exercise.
pub fn junit(class: &ClassGrades) -> String {
    let mut document = Report::new(class.assignment.id.as_str());
    for grade in &class.grades {
        let mut suite = TestSuite::new(grade.student.id.as_str());
        suite.add_property(("result", result(grade).as_str()));
        for exercise in &grade.exercises {
            let mut case = TestCase::new(exercise.id.as_str(), status(exercise));
            case.set_classname(class.assignment.id.as_str());
            suite.add_test_case(case);
        }
        document.add_test_suite(suite);
    }
    // This only fails if the writer does, and writing to a string can't fail.
    document.to_string().unwrap_or_default()
}

fn status(exercise: &ExerciseGrade) -> TestCaseStatus {
    let kind = match exercise.status {
        Status::Pass => return TestCaseStatus::success(),
        Status::Skip => {
            let mut skipped = TestCaseStatus::skipped();
            skipped.set_message("This exercise can't be graded on this machine.");
            return skipped;
        }
        Status::Fail => NonSuccessKind::Failure,
        Status::Error => NonSuccessKind::Error,
    };
    let mut status = TestCaseStatus::non_success(kind);
    // Don't include the error's cause in the message, because the cause may name a check that is hidden from students.
    status.set_message(Badge::of(exercise).word);
    status.set_description(brief(exercise));
    status
}

fn pretty(value: &Value) -> String {
    format!("{value:#}\n")
}
