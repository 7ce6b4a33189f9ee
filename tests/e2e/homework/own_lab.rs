//! An assignment has its own steps, disks, hints and progress.

use std::fs;

use serde_json::Value;

use super::{GREEN, Student};
use crate::support::Terminal;

#[test]
fn each_exercise_and_the_chapter_resume_with_their_own_files_and_hints() {
    needs!(Namespaces);
    let mut student = Student::with("hint_costs = 50", &[("eight", "chapter-1/scale-web"), ("tea", "tea/label")]);
    for lab in ["chapter-1", "eight", "tea"] {
        student.ok(&["start", lab]);
        student.sh("manager1", &format!("echo {lab} >>mine"));
    }
    assert_eq!(student.command(&["check", "eight"]).output().unwrap().status.code(), Some(2));

    student.ok(&["start", "chapter-1", "--at", "scale-web"]);
    assert!(student.ok(&["hint"]).contains("Hint 1 of"));
    assert_eq!(student.sh("manager1", "cat mine"), "chapter-1\n");

    // The work follows its directory.
    let moved = student.teacher.join("moved");
    fs::rename(&student.folder, &moved).unwrap();
    student.folder = moved;
    for (exercise, solution) in [("tea", GREEN), ("eight", "docker service scale -d web=8")] {
        assert!(student.ok(&["start", exercise]).contains(&format!("Resumed {exercise}")));
        student.sh("manager1", &format!("[ \"$(cat mine)\" = {exercise} ] && {solution}"));
        student.ok(&["check", "--wait"]);
    }

    assert!(student.ok(&["check"]).starts_with("Exercise 1: More visitors (eight)"));
    let status: Value = serde_json::from_str(&student.ok(&["status", "--format", "json"])).unwrap();
    assert_eq!(Vec::from_iter(status["steps"].as_array().unwrap().iter().map(|step| &step["state"])), ["done", "done"]);
    student.submit(&["--no-replay"]);
    assert!(
        !student.sheet().contains("- Hints") && student.sheet().matches(">>mine").count() == 2,
        "{}",
        student.sheet()
    );
    student.gets_all_points();
}

#[test]
fn learn_leads_through_the_assignment() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label"), ("more", "more/label")]);
    let mut learn = student.command(&["learn"]);
    learn.env("TERM", "xterm-256color");
    let mut screen = Terminal::open(learn, (40, 200));

    for (title, advice, keys) in
        [("Exercise 1 of 2", "Ctrl-G n goes to", "\x07n"), ("Exercise 2 of 2", "is the last exercise", "\x07q")]
    {
        screen.until_shown("is recorded as your answer");
        screen.until_shown(title);
        screen.until_shown("manager1$");
        screen.types(&format!("{GREEN}\r"));
        screen.until_shown(advice);
        screen.types(keys);
    }
    assert_eq!(screen.finish(), Some(0));

    student.submit(&["--no-replay"]);
    student.gets_all_points();
}

/// Release 0.3.0 opened the lab `tea` itself, and noted the handout as its origin.
#[test]
fn homework_that_was_begun_on_a_chapters_disks_is_kept() {
    needs!(Namespaces);
    let book = [("book/src/tea.md", super::CHAPTER), ("labs/tea/lab.toml", super::LAB)];
    let student = Student::with_files("", &[("mine", "tea/label")], &book);
    student.ok(&["start", "tea", "--labs", student.teacher.to_str().unwrap()]);
    student.sh("manager1", "echo green >colour");
    student.ok(&["hint"]);

    let progress = student.teacher.join(".local/state/swarmlab/progress.json");
    let text = fs::read_to_string(&progress).unwrap();
    fs::write(progress, text.replace(student.teacher.to_str().unwrap(), student.folder.to_str().unwrap())).unwrap();
    let notes =
        r#"{"format_version":1,"now":"mine","typed":{"mine":[{"node":"manager1","line":"echo green >colour"}]}}"#;
    fs::write(student.folder.join(".typed.json"), notes).unwrap();

    // The running lab goes on, and the next `start` takes over its disks.
    student.sh("manager1", "cp colour copy");
    assert!(student.ok(&["start"]).contains("Resumed mine"));
    student.sh("manager1", &GREEN.replace("green", "$(cat copy)"));
    student.submit(&["--no-replay"]);
    assert!(student.sheet().contains("- Hints: `mine` 1"), "{}", student.sheet());
    student.gets_all_points();
}

#[test]
fn check_names_the_programs_that_an_answer_takes_from_the_students_machine() {
    needs!(Namespaces, Program("jq"));
    let student = Student::with("", &[("tea", "tea/label")]);
    student.ok(&["start", "tea"]);

    // Looking around with such a program is harmless, and so is a typo.
    student.sh("manager1", "docker info -f json | jq .Name");
    student.sh("manager1", &format!("dokcer ps; {GREEN} | sed s/a/b/"));
    assert!(!student.ok(&["check", "--wait"]).contains("Warning"));

    student.sh("manager1", "docker node update --label-add cup=big $(docker info -f json | jq -r .Name)");
    let printed = student.ok(&["check", "--wait"]);
    assert!(printed.contains("Your commands use programs from your own machine: `jq`."), "{printed}");
}
