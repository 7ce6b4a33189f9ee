//! A teacher marks a class, with commands and in the page. All students are made up.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Stdio;

use classroom::assignment::Assignment;
use classroom::{Files, archive, csv};
use serde_json::Value;

use crate::serve::Book;
use crate::support::{Account, Browser, has_web_libraries, users};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");
const WORKSHEET: &str = "Identifier,Full name,Email address,Status,Grade,Maximum Grade,Grade can be changed,\
                         Last modified (submission),Last modified (grade),Feedback comments\n";
const MARKUP: &str = "<img src=x onerror='window.ran = true'>";

/// Returns a teacher in the folder of an assignment with an exercise of 8 points and a written question of 2.
fn teacher(with_gradebook: bool) -> Account {
    from_fixture("gradebook-1", with_gradebook)
}

fn from_fixture(name: &str, with_gradebook: bool) -> Account {
    let fixture = Path::new(FIXTURES).join(name);
    let mut teacher = Account::new(users().pop().unwrap());
    for entry in walkdir::WalkDir::new(&fixture).into_iter().flatten().filter(|entry| entry.file_type().is_file()) {
        let name = entry.path().strip_prefix(&fixture).unwrap();
        if with_gradebook || !name.starts_with("hw/gradebook") {
            teacher.write(name, fs::read(entry.path()).unwrap());
        }
    }
    teacher.cwd = teacher.home.join("hw");
    teacher
}

/// Returns a sheet whose lab called the exercise solved. Only `hello` is right.
fn sheet(student: &str, word: &str, written: &str) -> String {
    format!(
        "- Student: {student}\n\n```console {{step=note}}\nmanager1$ echo {word} > /root/note\n#: exit 0\n#: check passed 1 of 1\n```\n\n\
         ```text {{question=why}}\n{written}\n```\n"
    )
}

#[test]
fn a_gradebook_of_version_1_keeps_its_marks() {
    let rows = ["ada,Ada Quill,,6,6,10,60", "bob,Bob Marsh,,8,8,10,80", "cy,Cy Reed,,excused,0,0,"];
    teacher(true).expect("class table ..", 0, &rows);
}

#[test]
fn a_mark_of_version_1_stays_with_its_student_and_its_points() {
    let teacher = teacher(true);
    let settings = fs::read_to_string(teacher.cwd.join("assignment.toml")).unwrap();
    teacher.write("hw/assignment.toml", settings.replace("{ points = 2,", "{ points = 1.5,"));
    teacher.expect("class table ..", 0, &["ada,Ada Quill,,6,", "bob,Bob Marsh,,8,"]);
}

#[test]
fn a_gradebook_of_version_2_keeps_its_marks_and_what_was_published() {
    let teacher = from_fixture("gradebook-2", true);
    let rows = [",8.5,10,10,10,100,hw", ",7.5,5,7.5,10,75,oral", ",9,6,9,10,90,oral", ",excused,7,7,10,70,none"];
    teacher.expect("class table ..", 0, &rows);
    teacher.expect(
        "mark publish",
        0,
        &["4 differences", "nothing or 80 or 90 -> 75", "nothing -> excused", "canvas.csv"],
    );

    let upload = fs::read_to_string(teacher.cwd.join("grades/canvas.csv")).unwrap();
    teacher.write("hw/after.csv", upload.replacen('\n', "\nPoints Possible,,,,100\n", 1));
    teacher.expect("mark publish after.csv", 0, &["after.csv", "0 differences"]);
    teacher.expect("mark publish ../roster.csv", 2, &["no export of Moodle, Canvas or Blackboard"]);
}

#[test]
fn the_teacher_is_told_when_a_mark_makes_another_attempt_count() {
    needs!(Namespaces);
    let teacher = teacher(false);
    for (download, written, points) in [("first", "The disk.", "1"), ("second", "The node's disk.", "0")] {
        teacher.write(format!("hw/{download}/ada.md"), sheet("ada", "hello", written));
        teacher.expect(&format!("grade {download} --trusted"), 1, &[]);
        let said = teacher.expect(&format!("mark give {points} ada/why"), 0, &[]);
        assert_eq!(said.contains("That was for attempt 2. Now attempt 1 counts"), download == "second", "{said}");
    }
}

#[test]
fn a_check_that_the_teacher_tightens_is_no_question_about_each_student() {
    needs!(Namespaces);
    let teacher = teacher(false);
    let lab = fs::read_to_string(teacher.cwd.join("exercises/note/lab.toml")).unwrap();
    teacher.write("hw/exercises/note/lab.toml", lab.replace("expect = \"hello\"", "expect = { contains = \"hel\" }"));
    teacher.expect("class handout", 0, &[]);
    let blank = fs::read_to_string(teacher.cwd.join("handout/hw/sheet.md")).unwrap();
    let edition = blank.lines().find(|line| line.contains("Edition")).unwrap();
    for student in ["ada", "bob"] {
        teacher.write(format!("hw/in/{student}.md"), format!("{edition}\n{}", sheet(student, "help", "")));
    }
    teacher.expect("grade in --trusted", 0, &["2 solved"]);

    teacher.write("hw/exercises/note/lab.toml", lab);
    teacher.expect("mark publish", 2, &["you have edited the exercises"]);
    teacher.expect("class update", 0, &[]);
    teacher.expect("mark publish", 2, &["run `swarmlab grade` first"]);
    teacher.expect("grade --trusted", 0, &["your update changed the checks of `note`", "2 sheets", "2 grades since"]);
}

#[test]
fn a_failed_pick_from_dockers_output_is_a_question_without_the_labs_verdict() {
    needs!(Namespaces);
    let teacher = teacher(false);
    let picked = sheet("ada", "$(docker network ls -q | head -1)", "");
    teacher.write("hw/in/ada.md", picked.replace("#: check passed 1 of 1\n", ""));
    teacher.write("hw/in/bob.md", picked.replace("ada", "bob").replace("passed 1", "passed 0"));
    teacher.expect("grade in --trusted", 1, &["the points of ada for `note` aren't certain", "by their position"]);
}

#[test]
fn the_books_solutions_are_public_and_its_values_are_no_hints() {
    needs!(Namespaces);
    let mut account = Account::new(users().pop().unwrap());
    let settings = "format_version = 1\nid = 'hw'\ntitle = 'Homework'\nhints = false\n\
                    exercise = [{ from = 'chapter-15/runbook' }]\nquestion = [{ id = 'why', text = 'Why *pause*?', points = 1 }]";
    account.write("hw/assignment.toml", settings);
    account.expect("class handout hw", 0, &["the book has the solution to `runbook`", "--incidents"]);

    let frozen = fs::read(account.home.join("hw/frozen.json")).unwrap();
    let assignment =
        Assignment::read_frozen(&lab_runner::folder::read(&account.home.join("hw")).unwrap(), &frozen).unwrap();
    let edition = assignment.edition_of("").unwrap();
    let solution =
        edition.exercises[0].step().solution.iter().map(|command| format!("{}$ {}\n", command.node, command.line));
    account.write("hw/in/ada.md", format!("```console {{step=runbook}}\n{}```\n", String::from_iter(solution)));
    account.expect("grade hw/in --trusted", 0, &["1 solved", "1  answer has the book's solution"]);

    account.cwd = account.home.join("hw/handout/hw");
    account.expect("learn --plain", 0, &["Why pause?", "Write your answer in the block"]);
    let printed = account.expect("check", 1, &["not yet"]);
    assert!(["pause", "web:1.0", "rollback", "hint"].iter().all(|word| !printed.contains(word)), "{printed}");
    account.expect("stop --discard", 0, &[]);
}

#[test]
fn decisions_last_and_work_adds_up() {
    needs!(Namespaces);
    let teacher = teacher(false);
    teacher.expect("mark list", 2, &["no work yet"]);
    for student in ["ada", "bob"] {
        teacher.write(format!("hw/in/{student}.md"), sheet(student, "helo", ""));
    }

    // The run dies once it has the work, and the download is gone before the next.
    let mut killed = teacher.command(&["grade", "in", "--trusted"]).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(killed.stderr.take().unwrap()));
    assert!(lines.any(|line| line.unwrap().contains("Replaying")));
    killed.kill().unwrap();
    killed.wait().unwrap();
    fs::remove_dir_all(teacher.cwd.join("in")).unwrap();
    teacher.expect("grade --trusted", 1, &["points of ada, bob for `note`"]);

    teacher.expect("grade --trusted --student ada --accept-replays", 0, &[]);
    assert!(!teacher.expect("grade --trusted", 1, &["points of bob"]).contains("points of ada"));
    teacher.expect("class table ..", 1, &["ada,Ada Quill,,0,0,10,0", "bob,Bob Marsh,,,,10,"]);
    teacher.expect("mark give 80 bob/note", 2, &["0 to 8 points"]);
    teacher.expect("mark give 4 bob/note -m Typo. --author tutor", 0, &["Total: 4"]);

    teacher.write("hw/mail.md", sheet("bob", "hello", ""));
    teacher.expect("grade mail.md --trusted", 1, &["trial", "--keep"]);
    teacher.expect("class table .", 0, &["bob,Bob Marsh,,4,"]);
    teacher.write("hw/late/cy.md", sheet("cy", "hello", ""));
    assert!(!teacher.expect("grade late/cy.md --trusted", 0, &["trial"]).contains("bob"));
    teacher.expect("grade late --trusted", 0, &["3 of 3 submitted"]);
    teacher.expect("grade mail.md --trusted --keep --student bob", 1, &["changed since tutor gave 4"]);
    teacher.expect("mark accept bob/note", 0, &["Total: 8"]);
    teacher.expect("mark show bob/note", 0, &["tutor gave 4: “Typo.”", "accepted it"]);

    // A second assignment, in which nobody has answered anything right, has a third of the weight.
    for name in ["assignment.toml", "exercises/note/chapter.md", "exercises/note/lab.toml"] {
        teacher.write(
            Path::new("quiz").join(name),
            fs::read_to_string(teacher.cwd.join(name)).unwrap().replace("hw", "quiz"),
        );
    }
    teacher.write("quiz/in/ada.md", "- Student: ada\n\n```console {step=note}\n```\n");
    teacher.expect("grade ../quiz/in --assignment ../quiz --trusted", 0, &[]);
    teacher.expect("mark excuse cy --assignment ../quiz", 0, &[]);
    teacher.expect("class table ..", 0, &["bob,Bob Marsh,,8,0,8,20,60", "cy,Cy Reed,,8,excused,8,10,80"]);
}

/// Writes Moodle's download for 30 students. Ten of them need a decision, and all answer the written question.
fn download_from_moodle(teacher: &Account) {
    let mut roster = "id,name,email\n".to_owned();
    let mut worksheet = WORKSHEET.to_owned();
    let mut download = Files::new();
    for number in 10..40 {
        let id = format!("s{number}");
        let status = if number == 17 { "Draft (not submitted)" } else { "Submitted for grading" };
        let grade = if number == 18 { "60.00" } else { "" };
        roster += &format!("{id},Student {number},{id}@example.org\n");
        worksheet += &format!(
            "Participant {number},Student {number},{id}@example.org,{status},{grade},100.00,Yes,\"Thursday, 1 October 2026, 10:00 AM\",-,\n"
        );

        let word = ["helo", "helo", "helo", "helo", "bye", "Hello", "HELLO"].get(number - 10).unwrap_or(&"hello");
        let written = if number == 10 { MARKUP.to_owned() } else { format!("The disk stays ({number}).") };
        let (path, signed) = match number {
            19 => ("final.md".to_owned(), "me"),
            _ => (format!("Student {number}_{number}_assignsubmission_file/sheet.md"), &*id),
        };
        download.add("", &path, sheet(signed, word, &written).into()).unwrap();
    }

    teacher.write("roster.csv", roster);
    teacher.write("hw/worksheet.csv", worksheet);
    teacher.write("hw/download.zip", archive::pack("", &download));
}

/// Waits for an item, and types keys.
fn at(browser: &mut Browser, item: &str, keys: &str) {
    browser.until(&format!("document.querySelector('[aria-busy=false] #item')?.dataset.item.startsWith('{item}')"));
    browser.types(keys);
}

#[test]
fn a_class_goes_from_moodles_download_to_its_upload_by_keyboard() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let teacher = teacher(false);
    download_from_moodle(&teacher);
    teacher.expect("grade download.zip --roster worksheet.csv --trusted", 1, &["swarmlab mark"]);
    let server = Book::of(teacher.command(&["mark", "--trusted", "--port", "0"]));
    assert!(server.get("/live/marking/main.js", server.host()).0.contains("404"));
    let browser = &mut Browser::open(&server.address);
    browser.keyboard_only = true;

    at(browser, "", "sStudent 19\n");
    at(browser, "s10/note", "o");
    browser.until("document.activeElement.matches('.xterm *')");
    browser.until_text(".xterm-rows", "manager1");
    browser.types("echo found $(cat /root/note)\n");
    browser.until_text(".xterm-rows", "found helo");
    browser.press("Shift+Tab");
    browser.press("Enter");
    browser.until("document.activeElement.id === 'item' && !document.querySelector('.xterm')");

    at(browser, "s10/note", "gp6");
    browser.press("Tab");
    browser.types("Check the spelling.\n");
    for (item, keys) in [("s14/note", "1"), ("s15/note", "u"), ("s14/note", "a"), ("s15/note", "1")] {
        at(browser, item, keys);
    }

    // A tutor gets there first.
    at(browser, "s16/note", "");
    teacher.expect("mark give 1 s16/note --author tutor", 0, &[]);
    browser.types("1");
    browser.until_text("[role=alert]", "has changed since you opened it");
    at(browser, "s16/note", "1");
    at(browser, "s17:draft", "a");

    at(browser, "s10/why", "");
    browser.until_text(".prose", MARKUP);
    assert_eq!(browser.value("window.ran"), Value::Null);
    // A comment waits for its item, and follows the level's.
    browser.types("p");
    browser.press("Tab");
    browser.types("Which disk?");
    browser.press("Escape");
    browser.types("j");
    at(browser, "s11/why", "k");
    at(browser, "s10/why", "2");
    (11..40).for_each(|number| at(browser, &format!("s{number}/why"), "1"));
    at(browser, "s18:course-grade", "p6\n");

    browser.until_text("[aria-busy=false] main", "Nothing needs you");
    browser.types("f");
    browser.until_text(".differences", "upload the file");
    browser.click_text("main button", "Download moodle.csv");
    let (rows, _) = csv::read("", &String::from_utf8(browser.downloaded("moodle.csv")).unwrap());
    let grades: Vec<&str> = rows[1..].iter().map(|row| row.cells[4].as_str()).collect();
    assert_eq!(grades, [&["60", "80", "80", "80", "20", "80", "80", "100", "60.00"][..], &["100"; 21]].concat());
    assert!(rows[6].cells[9].contains("Check the spelling.") && rows[1].cells[9].contains("stored? Which disk?"));
    teacher.expect("grade download.zip --roster worksheet.csv --trusted", 0, &["0 grades since"]);
}

#[test]
fn a_student_answers_in_the_page_and_the_teacher_reads_it() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let mut account = teacher(false);
    account.expect("class handout", 0, &[]);
    account.cwd = account.home.join("hw/handout/hw");
    let server = Book::of(account.command(&["serve", "--port", "0"]));
    let mut browser = Browser::open(&format!("{}?homework", server.address));

    for (name, text) in [("why", "docker stop keeps the disk"), ("message", "I was ill."), ("student", "ada")] {
        browser.click(&format!("[name={name}]"));
        browser.types(text);
    }
    browser.click_text("main button", "Replay and pack");
    browser.click_text("main button", "Download hw-ada.zip");
    account.write("hw/in/hw-ada.zip", browser.downloaded("hw-ada.zip"));

    account.cwd = account.home.join("hw");
    account.expect("grade in --trusted", 1, &["written answers of ada"]);
    account.expect("mark show ada/why", 0, &["Answer\n  docker stop keeps the disk\n", "Message\n  I was ill.\n\n"]);
}
