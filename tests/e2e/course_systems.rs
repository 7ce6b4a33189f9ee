//! Takes a class from each course system's download to its upload file. All students are made up.
#![allow(clippy::unwrap_used)]

mod repositories;
mod slips;
mod teacher;

use std::io::{Cursor, Write};

use teacher::{Columns, Teacher};

const ASSIGNMENT: &str = r#"format_version = 1
id = "hw"
title = "Homework"
due = "2026-10-05"
time_zone = "Asia/Seoul"
[late]
costs = 20
[[exercise]]
from = "labels/label"
points = 5
"#;

/// A sheet as it was handed out, with nothing after the prompt.
const BLANK: &str = "# Homework\n\n## 1\n\n```console {step=label}\nmanager1$ \n```\n";

/// Returns an answer sheet that names `student` and sets the label to `tea`. Only `green` is right.
fn sheet(student: &str, tea: &str) -> Vec<u8> {
    let answer = format!("manager1$ docker node update --label-add tea={tea} manager1");
    format!(
        "# Homework\n\n- Assignment: `hw`\n- Student: {student}\n\n## 1\n\n```console {{step=label}}\n{answer}\n```\n"
    )
    .into()
}

/// Returns a sheet that earns all 5 points and names nobody.
fn right() -> Vec<u8> {
    sheet("", "green")
}

fn wrong() -> Vec<u8> {
    sheet("", "black")
}

fn zip(files: &[(&str, Vec<u8>)]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (path, content) in files {
        archive.start_file(*path, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(content).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

const MOODLE_HEADER: &str = "Identifier,Full name,Email address,Status,Grade,Maximum Grade,Grade can be changed,\
                             Last modified (submission),Last modified (grade),Feedback comments";

#[test]
fn moodles_download_becomes_a_grading_worksheet() {
    needs!(Namespaces);
    let teacher = Teacher::new("[extensions]\n\"cy@example.edu\" = \"2026-10-07\"\n");

    write_moodle_worksheet_and_download(&teacher);

    let printed = teacher.run("grade download.zip --roster worksheet.csv --trusted", 1);
    assert!(printed.contains("syllabus.pdf: ignored") && printed.contains("scaled to its maximum of 10"), "{printed}");
    assert!(teacher.read("grades/moodle.csv").starts_with(MOODLE_HEADER));

    let grades = teacher.points_in("grades/moodle.csv", Columns { student: 2, points: 4 }).replace("@example.edu", "");
    // Jürgen loses 20% for being late, Cy has an extension, Eve is Haneul's partner, and Gus's PDF is unreadable.
    assert_eq!(grades, "ada=10 ada2=0 jg=8 cy=10 haneul=10 eve=10 fay=0 gus=");

    // The apostrophe keeps a spreadsheet from reading Eve's name as a formula.
    let upload = teacher.read("grades/moodle.csv");
    assert!(
        upload.contains(",'=Eve Moss,") && upload.contains(",-,") && upload.contains("which costs 20%"),
        "{upload}"
    );

    let feedback = teacher.feedback();
    assert!(
        feedback.contains_key("eve moss_16_assignsubmission_file_/feedback.html") && feedback.len() == 7,
        "{:?}",
        feedback.keys()
    );

    regrading_explains_changed_marks(&teacher);
}

fn write_moodle_worksheet_and_download(teacher: &Teacher) {
    let on_time = "Monday, 5 October 2026, 11:30 PM";
    let late = "Tuesday, 6 October 2026, 9:00 AM";
    let students = [
        ("Ada Quill", "ada", on_time),
        ("Ada Quill", "ada2", on_time),
        ("Jürgen Groß", "jg", late),
        ("Cy Reed", "cy", late),
        ("김하늘", "haneul", on_time),
        ("=Eve Moss", "eve", "-"),
        ("Fay Lund", "fay", "-"),
        ("Gus Hale", "gus", on_time),
    ];

    // The participant numbers, from 11, link these rows to the file names below.
    let mut worksheet = format!("\u{feff}{MOODLE_HEADER}\n");
    for (number, (name, mail, time)) in (11..).zip(students) {
        worksheet +=
            &format!("Participant {number},{name},{mail}@example.edu,Submitted,,10.00,Yes,\"{time}\",-,earlier\n");
    }
    teacher.write("worksheet.csv", worksheet);

    teacher.write(
        "download.zip",
        zip(&[
            ("Ada Quill_11_assignsubmission_file/hw.zip", zip(&[("hw/sheet.md", right())])),
            ("Ada Quill_11_assignsubmission_file/README.md", b"# Notes".into()),
            ("Ada Quill_12_assignsubmission_file_/sheet.md", wrong()),
            ("Ju\u{308}rgen Groß_13_assignsubmission_file/first.md", wrong()),
            ("Ju\u{308}rgen Groß_13_assignsubmission_file/second.md", right()),
            ("Cy Reed_14_assignsubmission_file_sheet.md", right()),
            ("김하늘_15_assignsubmission_file/sheet.md", sheet("haneul@example.edu, eve@example.edu", "green")),
            ("Gus Hale_18_assignsubmission_file/answers.pdf", b"%PDF".into()),
            ("syllabus.pdf", b"%PDF".into()),
        ]),
    );
}

fn regrading_explains_changed_marks(teacher: &Teacher) {
    // The new settings drop Cy's extension and set Gus's mark by hand.
    teacher.configure("[[adjustment]]\nstudent = \"Gus Hale\"\npoints = 4\ncomment = \"<b>Send text</b>\"\n");
    let printed = teacher.run("grade download.zip --roster worksheet.csv --trusted", 0);
    assert!(printed.contains("2 grades since the previous run"), "{printed}");
    let changes = teacher.read("grades/changes.txt");
    assert!(changes.contains("5 of 5 points -> 4 of 5 points: withdrawn: The deadline was extended"), "{changes}");
    assert!(changes.contains("not readable -> 4 of 5 points: The teacher set the total to 4"), "{changes}");

    // The mark survives regrading, and its comment is escaped.
    assert!(teacher.run("grade download.zip --roster worksheet.csv --trusted", 0).contains("0 grades since"));
    for report in ["grades/moodle.csv", "grades/class.html"] {
        assert!(teacher.read(report).contains("&lt;b&gt;Send text"), "{report}");
    }

    let table = teacher.run("class table . grades", 0);
    assert!(table.contains("gus@example.edu,4,4,8,10"), "{table}");
}

const CANVAS_GRADEBOOK: &str = r#"Student,ID,SIS User ID,SIS Login ID,Section,Quiz (990),Homework (991),Current Score
,,,,,,Manual Posting,
"    Points Possible",,,,,3.00,5.00,(read only)
"Quill, Ada",51,1001,aquill,CS1,3,,
"Quill, Ada",52,1002,aquill2,CS1,2,,
"Groß, Jürgen",53,1003,jgross,CS1,,,
"Reed, Cy",54,1004,creed,CS1,,,
"Moss, Eve",55,1005,emoss,CS1,,,
"Lund, Fay",56,1006,flund,CS1,,,
"Hale, Gus",57,1007,ghale,CS1,,EX,
"Ng, Hal",58,1008,hng,CS1,,,
"Student, Test",99,,8f3a,CS1,,,
"#;

#[test]
fn canvass_download_becomes_a_gradebook_import() {
    needs!(Namespaces);
    let teacher = Teacher::new("[extensions]\ncreed = \"2026-10-07\"\n");
    teacher.write("roster.csv", CANVAS_GRADEBOOK);
    let download = zip(&[
        ("quillada_51_801_hw.zip", zip(&[("hw/sheet.md", right())])),
        ("quillada_51_802_screenshot.png", b"\x89PNG".into()),
        ("quillada_52_803_sheet.md", wrong()),
        ("grojrgen_LATE_53_804_sheet-1.md", right()),
        ("reedcy_LATE_54_805_sheet.md", right()),
        ("mosseve_55_806_sheet.md", sheet("Eve Moss and Fay Lund", "green")),
    ]);
    teacher.write("submissions/all.zip", zip(&[("export/submissions.zip", download)]));
    teacher.write("submissions/final.md", sheet("somebody", "green"));
    let points_by_login = || teacher.points_in("grades/canvas.csv", Columns { student: 3, points: 5 });

    // Canvas flags late work but gives no time, so those grades wait for the teacher.
    let printed = teacher.run("grade submissions --trusted", 1);
    assert!(printed.contains("the late penalty of 53, 54 is unknown"), "{printed}");
    assert_eq!(points_by_login(), "aquill=5 aquill2=0 emoss=5 flund=5");

    // The teacher can waive the penalty.
    let printed = teacher.run("grade submissions --trusted --ignore-status", 1);
    assert!(printed.contains("final.md: unmatched: `somebody` is not in the roster"), "{printed}");
    assert!(printed.contains("[late] was not applied to 53, 54, because Canvas says"), "{printed}");
    assert_eq!(points_by_login(), "aquill=5 aquill2=0 jgross=5 creed=5 emoss=5 flund=5");

    // The teacher supplies the missing owner and times. Jürgen now loses 20%, but Cy has an extension.
    teacher.configure("[extensions]\ncreed = \"2026-10-07\"\n[owners]\n\"final.md\" = \"Hal Ng\"\n");
    teacher.write(
        "submitted.csv",
        "student,time\njgross,2026-10-06 09:00\ncreed,2026-10-06 09:00\nhng,2026-10-05 09:00\n",
    );
    teacher.run("grade submissions --trusted", 0);
    assert!(
        teacher.read("grades/canvas.csv").starts_with("Student,ID,SIS User ID,SIS Login ID,Section,Homework (991)\n")
    );
    assert_eq!(points_by_login(), "aquill=5 aquill2=0 jgross=4 creed=5 emoss=5 flund=5 hng=5");

    // Feedback keeps the name and format of the student's file. A ZIP archive starts with `PK`.
    let feedback = teacher.feedback();
    assert!(
        feedback["quillada_51_801_hw.zip"].starts_with(b"PK")
            && feedback["quillada_52_803_sheet.md"].starts_with(b"# Homework")
    );
    assert!(teacher.read("grades/account.txt").contains("quillada_51_802_screenshot.png: ignored"));
}

#[test]
fn blackboards_download_becomes_a_grade_center_upload() {
    needs!(Namespaces);
    let teacher = Teacher::new("[extensions]\nc_reed = 2026-10-07\n");
    teacher.write("assignment.toml", format!("groups = [[\"emoss\", \"flund\"]]\n{}", teacher.read("assignment.toml")));
    let column = "Homework [Total Pts: 20 Score] |4711";
    write_blackboard_roster(&teacher, column);
    write_blackboard_download(&teacher);

    // Points are scaled to the column's 20. Jürgen loses 20%, Cy has an extension, and Fay is in Eve's group.
    teacher.run("grade download.tar.gz --trusted", 0);
    assert_eq!(
        teacher.points_in("grades/blackboard.csv", Columns { student: 2, points: 6 }),
        "aquill=20 aquill2=0 jgross=16 c_reed=20 emoss=20 flund=20"
    );
    let upload = teacher.read("grades/blackboard.csv");
    assert!(
        upload.contains(column) && upload.contains("Group work by emoss, flund.") && upload.contains(",HTML\n"),
        "{upload}"
    );
    assert_eq!(teacher.read("grades/grades.csv").lines().count(), 7, "the header and six students");

    two_shards_give_the_same_reports_as_one_run(&teacher);
}

fn write_blackboard_roster(teacher: &Teacher, column: &str) {
    let mut roster = format!(
        "\u{feff}Last Name\tFirst Name\tUsername\tStudent ID\tLast Access\tAvailability\t{column}\tGrading Notes\tNotes Format\t\
         Feedback to Learner\tFeedback Format\r\n"
    );
    for row in [
        "Quill\tAda\taquill",
        "Quill\tAda\taquill2",
        "Groß\tJürgen\tjgross",
        "Reed\tCy\tc_reed",
        "Moss\tEve\temoss",
        "Lund\tFay\tflund",
    ] {
        roster.push_str(&format!("{row}\t\t\tYes\t\t\t\t\t\r\n"));
    }

    // Blackboard's `.xls` file is tab-separated text in UTF-16.
    teacher.write("roster.xls", roster.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
}

fn write_blackboard_download(teacher: &Teacher) {
    for (name, content) in [
        ("aquill_attempt_2026-10-04-10-00-00_sheet.md", wrong()),
        ("aquill_attempt_2026-10-04-10-00-00.txt", b"Name: Ada Quill (aquill)".into()),
        ("aquill_attempt_2026-10-05-23-00-00_hw.zip", zip(&[("sheet.md", right())])),
        ("aquill2_attempt_2026-10-05-10-00-00_sheet.md", wrong()),
        ("jgross_attempt_2026-10-06-00-30-00_sheet.md", right()),
        ("c_reed_attempt_2026-10-06-00-30-00_sheet.md", right()),
        ("emoss_attempt_2026-10-05-10-00-00_sheet.md", right()),
    ] {
        teacher.write(&format!("gradebook_CS1_Homework_2026-10-08-12-00-00/Home_work_{name}"), content);
    }
    teacher.write("gradebook_CS1_Homework_2026-10-08-12-00-00/index.html", "<html>");
    assert_eq!(teacher.sh("tar czf download.tar.gz gradebook_*").code, Some(0));
}

fn two_shards_give_the_same_reports_as_one_run(teacher: &Teacher) {
    let reports = |folder: &str| {
        ["grades.csv", "blackboard.csv", "account.txt"].map(|name| teacher.read(&format!("{folder}/{name}")))
    };
    let whole = reports("grades");

    teacher.run("grade download.tar.gz --trusted --shard 1/2 --out one", 0);
    let incomplete = teacher.run("grade download.tar.gz --merge one --out early", 2);
    assert!(incomplete.contains("1 of the answers are in none of the shards"));

    teacher.run("grade download.tar.gz --trusted --shard 2/2 --out two", 0);
    teacher.run("grade download.tar.gz --merge one two --out merged", 0);
    assert_eq!(reports("merged"), whole);
}

#[test]
fn gradescopes_export_and_autograder_use_its_metadata() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher
        .write("roster.csv", "id,name,email\nada,Ada,ada@example.edu\nbob,Bob,bob@example.edu\ncy,Cy,cy@example.edu\n");

    // In the export, Ada (found by email) and Bob (by ID) hand in together a day late, which costs 20%.
    let index = "---
submission_1:
  :submitters:
  - :name: A
    :email: ada@example.edu
  - :name: B
    :sid: bob
  :created_at: 2026-10-06 01:00:00.000000000 Z
";
    teacher.write(
        "submissions.zip",
        zip(&[("a_export/submission_metadata.yml", index.into()), ("a_export/submission_1/sheet.md", right())]),
    );
    teacher.run("grade submissions.zip --trusted", 0);
    assert_eq!(teacher.points(), "ada=4 bob=4 cy=0");

    // In the autograder, Cy hands in on October 6. Gradescope's due date for Cy decides whether that is late.
    teacher.write("run/submission/hw/sheet.md", right());
    teacher.write("run/submission/shot.png", "png");
    for (due_date, expected) in [
        ("2026-10-05T23:59:00+09:00", "which costs 20% of the 5 points"),
        ("2026-10-09T23:59:00+09:00", "5 of 5 points\\nThe deadline was extended"),
    ] {
        let metadata = serde_json::json!({
            "created_at": "2026-10-06T01:00:00Z",
            "users": [{ "email": "cy@example.edu", "assignment": { "due_date": due_date } }],
        });
        teacher.write("run/submission_metadata.json", metadata.to_string());
        let printed = teacher.run("grade run/submission --trusted --format gradescope", 0);
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
fn a_student_cannot_hand_in_for_another() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("assignment.toml", format!("keep = \"last\"\ngroup_size = 2\n{ASSIGNMENT}"));
    teacher.write("roster.csv", "id,name\nada,Ada Quill\nbob,Bob Ng\ncyd,Cy Reed\neve,Eve Moss\neva,Eve Moss\n");

    // Bob names Ada on a wrong answer, and Cy's archive imitates a Moodle download. Two students are called Eve Moss.
    teacher.write("submissions/ada.md", right());
    teacher.write("submissions/bob.md", sheet("bob, ada", "black"));
    let forged = ["Ada Quill_1_assignsubmission_file/sheet.md", "Bob Ng_2_assignsubmission_file/sheet.md"];
    teacher.write("submissions/cyd.zip", zip(&forged.map(|path| (path, sheet("cyd, ada, bob", "black")))));
    teacher.write("submissions/Eve Moss.md", right());

    let printed = teacher.run("grade submissions --trusted", 1);
    for part in [
        "Eve Moss.md: ambiguous (eve, eva)",
        "names 3 students, but `group_size` is 2",
        "who handed in work of their own",
    ] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
    assert!(teacher.points().starts_with("ada=5 bob=0 cyd=0 "));
}

#[test]
fn bad_rosters_settings_and_archives_are_errors_that_name_the_cause() {
    let teacher = Teacher::new("");
    teacher.write("submissions/ada.md", right());

    // The roster's columns have unknown names, so the settings must identify them.
    teacher.write("roster.csv", "Campus no.,Called\nada,Ada\n");
    for command in ["class students", "class handout", "grade submissions --trusted"] {
        assert!(teacher.run(command, 2).contains("its columns are `Campus no.`, `Called`"), "{command}");
    }
    teacher.configure("[roster]\nid = \"campus no\"\nname = 2\n");
    assert_eq!(teacher.run("class students", 0), "ada\n");

    teacher.configure("[roster]\nid = 1\n[extensions]\naad = \"2026-10-09\"\n");
    assert!(teacher.run("class students", 2).contains("`aad` is not in the roster"));
    teacher.configure("[roster]\nid = 1\n");

    let mut nested = zip(&[("ada.md", right()), ("bob.md", right())]);
    for _ in 0..4 {
        nested = zip(&[("inner.zip", nested)]);
    }

    for (archive, cause) in [(nested, "nested in 3 other archives"), (oversized_zip(), "more than 8 GiB")] {
        teacher.write("download.zip", archive);
        assert!(teacher.run("grade download.zip --trusted", 2).contains(cause), "{cause}");
    }
}

/// Returns a small archive whose central directory claims that each of its three files has almost 4 GiB.
fn oversized_zip() -> Vec<u8> {
    const ENTRY_SIGNATURE: &[u8] = b"PK\x01\x02";
    const SIZE_HIGH_BYTE: usize = 27;

    let mut archive = zip(&["a.md", "b.md", "c.md"].map(|name| (name, right())));
    let entries: Vec<usize> = (0..archive.len() - 4).filter(|at| archive[*at..].starts_with(ENTRY_SIGNATURE)).collect();
    for entry in entries {
        archive[entry + SIZE_HIGH_BYTE] = 0xf0;
    }
    archive
}

#[test]
fn a_scaffolded_exercise_and_lab_verify_as_they_are() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("secret.txt", "correct horse battery staple");
    teacher.run("class add own-shop", 0);
    assert!(teacher.run("class add own-shop", 2).contains("already has"));
    assert!(teacher.run("class verify --variants 1", 0).contains("no constraint"));
    teacher.run("class add copied --from 3/workers-only", 0);
    teacher.run("class add second", 0);
    teacher.run("new course", 0);
    teacher.run("new course --lab backups", 0);
    assert!(teacher.run("new course", 2).contains("already exists"));
    teacher.run("run backups --labs course", 0);
    teacher.run("book build --labs course --dest site", 0);
    assert!(teacher.read("site/first-lab.html").contains("create-shop"));
}

#[test]
fn nothing_in_an_untidy_download_is_lost_or_overwritten() {
    needs!(Namespaces);
    let teacher = Teacher::new("[roster]\ngroup = \"Team\"\n");

    // Fay, the last student, already has 900 points and hands in nothing, so the upload must leave her out.
    let gradebook = "Student,ID,SIS Login ID,Section,Team,Homework (9)\n\
                     Points Possible,,,,,\"1,000.00\"\n\
                     Ada Quill,0,ada,CS1,-,\n\
                     Bob Ng,1,bob,CS1,-,\n\
                     Cyd Reed,2,cyd,CS1,-,\n\
                     Dee Moss,3,dee,CS1,-,\n\
                     Eli Hale,4,eli,CS1,-,\n\
                     Fay Lund,5,fay,CS1,-,900\n";
    teacher.write("roster.csv", gradebook);

    // The folder `TA Bob` isn't Bob's work, and `-` isn't a team. Dee and Eli each have a wrong and a right version.
    teacher.write(
        "all.zip",
        zip(&[
            ("TA Bob/ada.md", right()),
            ("TA Bob/cyd.md", wrong()),
            ("sheet.md", sheet("bob", "green")),
            ("dee/sheet.md", wrong()),
            ("dee/sheet-2.md", right()),
            ("eli/old/sheet.md", wrong()),
            ("eli/v2/sheet.md", right()),
        ]),
    );
    teacher.run("grade all.zip --trusted --ignore-status", 0);
    assert_eq!(
        teacher.points_in("grades/canvas.csv", Columns { student: 2, points: 4 }),
        "ada=1000 bob=1000 cyd=0 dee=1000 eli=1000"
    );

    // Robert Ng and Fay Miller only resemble students in the roster, so both are reported.
    let index = "submission_1:\n  :submitters:\n  - :name: Ada Quill\n  - :name: Robert Ng\n";
    let files = [
        ("submission_metadata.yml", index.into()),
        ("submission_1/sheet.md", right()),
        ("Fay Miller.md", sheet("1077", "green")),
    ];
    teacher.write("all.zip", zip(&files));
    let printed = teacher.run("grade all.zip --trusted", 1);
    assert!(printed.contains("`Robert Ng` is also listed") && printed.contains("the sheet names `1077`"), "{printed}");
}

const CLASS: &str = "id,name,email\nada,Ada Quill,ada@example.edu\nbob,Bob Ng,bob@example.edu\ncy,Cy Reed,cy@example.edu\n\
                     dee,Dee Moss,dee@example.edu\neli,Eli Hale,eli@example.edu\n123456,Fay Lund,fay@example.edu\n";

#[test]
fn a_blank_sheet_never_hides_other_work() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("roster.csv", CLASS);

    grade_blank_sheets_in_a_plain_folder(&teacher);
    teacher.start_over();
    grade_blank_sheets_from_blackboard(&teacher);
}

fn grade_blank_sheets_in_a_plain_folder(teacher: &Teacher) {
    // Ada and Dee have a right sheet among blank ones.
    teacher.write("in/ada.zip", zip(&[("sheet.md", BLANK.into()), ("sheet-ada.md", right())]));
    teacher.write("in/dee/sheet-1.md", BLANK);
    teacher.write("in/dee/sheet-2.md", right());
    teacher.write("in/dee/sheet-3.md", BLANK);

    // The grader can't read Bob's PDF, Cy's command outside the answer block, or the plain text of student 123456.
    teacher.write("in/bob.zip", zip(&[("sheet.md", BLANK.into()), ("answers.pdf", b"%PDF".into())]));
    teacher.write("in/cy.md", format!("{BLANK}manager1$ docker node ls\n"));
    teacher.write("in/answers.txt", "Student: 00123456\nmanager1$ docker node ls\n");

    // Eli has done no work.
    teacher.write("in/eli.zip", zip(&[("sheet.md", BLANK.into()), ("README.md", b"# Homework".into())]));

    // Neither setting may choose a blank sheet as the attempt that counts.
    for setting in ["attempts = 1", "keep = \"last\""] {
        teacher.write("assignment.toml", format!("{setting}\n{ASSIGNMENT}"));
        let printed = teacher.run("grade in --trusted", 1);
        assert!(printed.contains("answers in `answers.pdf` can't be read"), "{printed}");
        // Work that can't be read gets no mark. Only Eli, who has no work at all, gets 0.
        assert_eq!(teacher.points(), "ada=5 bob= cy= dee=5 eli=0 123456=", "{setting}");
    }
}

fn grade_blank_sheets_from_blackboard(teacher: &Teacher) {
    let hand_in = |user: &str, suffix: &str, content: &[u8]| {
        teacher.write(&format!("more/Homework_{user}_attempt_2026-10-04-10-00-00{suffix}"), content);
    };

    // Ada answers in Blackboard's text field and Bob in a README, so they get no mark instead of 0.
    let command = "manager1$ docker node ls";
    let receipt = format!("Name: Ada Quill (ada)\nSubmission Field:\n<p>{command}</p>");
    hand_in("ada", "_sheet.md", BLANK.as_bytes());
    hand_in("ada", ".txt", receipt.as_bytes());
    hand_in("bob", "_hw.zip", &zip(&[("sheet.md", BLANK.into()), ("README.md", command.into())]));

    // Cy and Dee name each other. Neither her blank sheet nor her wrong draft may hide their right answer.
    hand_in("cy", "_sheet.md", &sheet("cy, dee", "green"));
    hand_in("dee", "_draft.md", &wrong());
    hand_in("dee", "_sheet.md", format!("Student: cy, dee\n{BLANK}").as_bytes());

    teacher.configure("");
    teacher.run("grade more --trusted", 1);
    assert!(teacher.points().starts_with("ada= bob= cy=5 dee=5 "));
}

#[test]
fn partners_get_their_mark_however_they_are_listed() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("roster.csv", CLASS);

    let plural = String::from_utf8(sheet("ada, bob", "green")).unwrap().replace("Student", "Students");
    teacher.write("in/ada.md", &plural);
    teacher.write("in/cy.md", sheet("Reed, Cy; Moss, Dee", "green"));

    // Eli and Fay (123456) hand in the same file. Her copy is late, but his is on time and counts for both.
    let same = zip(&[("sheet.md", sheet("eli\n\n- Student 2: Fay Lund", "green"))]);
    teacher.write("in/eli.zip", &same);
    teacher.write("in/123456.zip", &same);
    teacher.write("submitted.csv", "eli,2026-10-05 09:00\n123456,2026-10-06 09:00\n");
    teacher.run("grade in --trusted --ignore-status", 0);
    assert_eq!(teacher.points(), "ada=5 bob=5 cy=5 dee=5 eli=5 123456=5");

    teacher.start_over();
    a_canvas_group_needs_a_list_of_its_members(&teacher);
}

fn a_canvas_group_needs_a_list_of_its_members(teacher: &Teacher) {
    // Canvas names a group's file after the group, and gives only one member's ID.
    teacher
        .write("roster.csv", "Student,ID,SIS Login ID,Section,Homework (9)\nAda Quill,51,ada,A,\nBob Ng,52,bob,A,\n");
    teacher.write("canvas/team1_51_801_sheet.md", right());
    let printed = teacher.run("grade canvas --trusted", 1);
    assert!(printed.contains("`team1` seems to be a group") && printed.contains("has no maximum"), "{printed}");
    assert_eq!(teacher.points_in("grades/canvas.csv", Columns { student: 2, points: 4 }), "ada=5");

    // Another form of Bob's name isn't mistaken for a group.
    teacher.write("nickname/ngrobert_52_802_sheet.md", right());
    teacher.run("grade nickname --trusted --out apart", 0);

    // Bob gets the group's mark once the teacher lists its members.
    teacher.write("assignment.toml", format!("groups = [[\"ada\", \"bob\"]]\n{ASSIGNMENT}"));
    teacher.run("grade canvas --trusted", 0);
    assert_eq!(teacher.points_in("grades/canvas.csv", Columns { student: 2, points: 4 }), "ada=5 bob=5");
}

#[test]
fn a_partner_gets_no_silent_zero() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("roster.csv", CLASS);

    // The zero bytes make the sheet unreadable, so neither partner gets a mark.
    teacher.write("in/ada.md", [sheet("ada, bob", "green"), vec![0; 64]].concat());
    teacher.run("grade in --trusted", 1);
    assert!(teacher.points().starts_with("ada= bob= cy=0 "));

    // `whales` could be a romanized name or a group with Bob in it, so his 0 waits until the teacher names the owner.
    teacher.start_over();
    teacher.write("roster.csv", "Student,ID,SIS Login ID,Section\n김하늘,51,sky,A\nBob Ng,52,bob,A\n");
    teacher.write("canvas/whales_51_801_sheet.md", right());
    assert!(teacher.run("grade canvas --trusted", 0).contains("if `whales` is a group"));
    assert!(!teacher.read("grades/canvas.csv").contains("bob"));
    teacher.configure("[owners]\n\"whales_51_801_sheet.md\" = \"sky\"\n");
    teacher.run("grade canvas --trusted", 0);
    assert!(teacher.read("grades/canvas.csv").contains("bob,A,0"));
}

#[test]
fn the_account_gives_every_reason_for_a_file() {
    let teacher = Teacher::new("");
    teacher.write("roster.csv", "Student,ID,SIS Login ID,Section\n김하늘,51,sky,A\nJürgen Groß,52,jg,A\n");
    teacher.write("in/whales_51_801_sheet.md", b"docker\0\0\0\0\0\0\0\0\0");
    teacher.write("in/grojrgen_52_802_sheet.md", b"docker\0\0\0\0\0\0\0\0\0");
    teacher.run("grade in --trusted", 1);
    let account = teacher.read("grades/account.txt");
    let reason = |id| account.lines().find_map(|line| line.split_once(&format!("unreadable ({id}): "))).unwrap().1;
    assert!(reason(51).contains("if `whales` is a group") && reason(51).ends_with(reason(52)), "{account}");
}

#[test]
fn a_download_without_its_gradebook_says_how_to_get_a_file_to_upload() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("roster.csv", "Section,SIS Login ID,Student,ID\nA,ada,Ada Quill,51\n");
    for (folder, name, export) in [
        ("canvas", "quillada_51_801_sheet.md", "the export of Canvas's Gradebook"),
        ("moodle", "Ada Quill_7_assignsubmission_file/sheet.md", "Moodle's grading worksheet"),
        ("blackboard", "Homework_ada_attempt_2026-10-04-10-00-00_sheet.md", "the download of Blackboard's"),
    ] {
        teacher.write(&format!("{folder}/{name}"), right());
        let printed = teacher.run(&format!("grade {folder} --trusted --ignore-status"), 0);
        assert!(printed.contains(&format!("there is no file to upload; to get one, pass {export}")), "{printed}");
        teacher.start_over();
    }
}

#[test]
fn the_teachers_introduction_names_no_students() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    let introduction = "Students: work alone, please.";
    teacher.write("assignment.toml", format!("text = \"{introduction}\"\n{ASSIGNMENT}"));
    teacher.write("roster.csv", CLASS);
    teacher.write("in/ada.md", sheet(&format!("ada\n\n{introduction}"), "green"));
    teacher.run("grade in --trusted --ignore-status", 0);
    assert!(teacher.read("grades/account.txt").contains("ada.md: graded (ada)\n"));
}

#[test]
fn the_teachers_times_take_precedence_and_typing_errors_are_reported() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("roster.csv", CLASS);

    // The download says that Ada and Bob were a day late, and has no time for Cy.
    let index = "submission_1:\n  :submitters:\n  - :name: Ada Quill\n  :created_at: 2026-10-06 01:00:00.0 Z\n";
    teacher.write("in/submission_metadata.yml", index);
    teacher.write("in/submission_1/sheet.md", right());
    teacher.write("in/bob/sheet.md", right());
    teacher.write("in/submitted.csv", "bob,2026-10-06T01:00:00Z,bob\n");
    teacher.write("in/final.md", sheet("cy", "green"));

    // The teacher's times make only Cy late. The typos are a time for Dee, who has no work, and 45 of 5 points for Eli.
    let times = "ada,2026-10-05 09:00\nbob,2026-10-05 09:00\ncy,2026-10-06 09:00\ndee,2026-10-06 09:00\n";
    teacher.write("submitted.csv", times);
    teacher.configure("[[adjustment]]\nstudent = \"eli\"\npoints = 45\n");
    let printed = teacher.run("grade in --trusted", 0);
    assert_eq!(teacher.points(), "ada=5 bob=5 cy=4 dee=0 eli=45 123456=0");
    assert!(printed.contains("lists `dee`, which matches no") && !printed.contains("lists `cy`"), "{printed}");
    assert!(printed.contains("gives `eli` more than the maximum"), "{printed}");

    // When a single file is graded, the other students' times aren't reported as typos.
    let alone = teacher.run("grade in/final.md --trusted", 0);
    assert!(alone.contains("4 of 5") && !alone.contains("matches no"), "{alone}");

    // The teacher's time also overrides the late one in a Blackboard file name.
    teacher.start_over();
    teacher.write("renamed/Homework_x9_attempt_2026-10-06-10-00-00_sheet.md", sheet("ada", "green"));
    teacher.run("grade renamed --trusted", 0);
    assert!(teacher.points().starts_with("ada=5 "));

    repeated_times_and_bad_extensions_are_errors(&teacher, times);
}

/// `times` has four lines, one of which is Ada's.
fn repeated_times_and_bad_extensions_are_errors(teacher: &Teacher, times: &str) {
    for name in ["ada", "Ada Quill"] {
        teacher.write("submitted.csv", format!("{times}{name},2026-10-07 09:00\n"));
        assert!(teacher.run("grade in --trusted", 2).contains("submitted.csv:5: `ada` is listed twice"));
    }

    for (line, cause) in [("ada = 2026-07-10", "isn't before"), ("ada.quill = 2026-10-07", "put quotes around")] {
        teacher.configure(&format!("[extensions]\n{line}\n"));
        assert!(teacher.run("class students", 2).contains(cause), "{line}");
    }
}

#[test]
fn work_from_outside_the_roster_is_not_credited_to_a_similar_student() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    teacher.write("roster.csv", CLASS);

    // This Cy Reed has another email address than the one in the roster, and `li_ada` only ends like `ada`.
    let index = "submission_1:\n  :submitters:\n  - :name: Cy Reed\n    :email: other@example.edu\nsubmission_2:\n";
    teacher.write("in/submission_metadata.yml", index);
    teacher.write("in/submission_1/sheet.md", right());
    for user in ["li_ada", "bob"] {
        teacher.write(&format!("in/Home_work_{user}_attempt_2026-10-04-10-00-00_sheet.md"), right());
    }

    let printed = teacher.run("grade in --trusted", 1);
    for part in ["submission_1: unmatched", "ambiguous (ada)", "submission_2: unreadable: Gradescope lists it"] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
    assert!(teacher.points().starts_with("ada=0 bob=5 cy=0 "));

    teacher.write("list.csv", "name,email\nAda Quill,other@example.edu\n");
    assert!(teacher.run("grade in --trusted --roster list.csv", 1).contains("but ada@example.edu in the roster"));

    // The work counts once the sheet itself names Cy.
    teacher.write("in/submission_1/sheet.md", sheet("cy", "green"));
    teacher.run("grade in --trusted", 1);
    assert!(teacher.read("grades/account.txt").contains("submission_1: graded (cy)\n"));
}

#[test]
fn moodles_participant_numbers_belong_to_one_assignment() {
    needs!(Namespaces);
    let teacher = Teacher::new("");

    // Ada is participant 11 in the first week and 21 in the second, but has one row in the table.
    for week in [1, 2] {
        let header = "Identifier,Full name,Status,Grade,Maximum Grade,Grade can be changed,Last modified (submission),\
                      Last modified (grade),Feedback comments";
        teacher.write(&format!("{week}.csv"), format!("{header}\nParticipant {week}1,Ada Quill,,,5.00,Yes,-,-,\n"));
        teacher.write(&format!("{week}/Ada Quill_{week}1_assignsubmission_file/sheet.md"), sheet("Ada Quill", "green"));
        teacher.run(&format!("grade {week} --roster {week}.csv --trusted --ignore-status --out week-{week}"), 0);
    }
    let table = teacher.run("class table week-1 week-2", 0);
    // She has 5 points in each week, which makes 10 of 10.
    assert!(table.contains("Ada Quill,,5,5,10,10"), "{table}");

    // The first week's worksheet doesn't fit the second week's download.
    assert!(
        teacher.run("grade 2 --roster 1.csv --trusted --ignore-status", 0).contains("pass this assignment's worksheet")
    );
    assert!(!teacher.home.join("grades/moodle.csv").exists());

    // A worksheet without names comes from anonymous grading.
    teacher.write("roster.csv", CLASS);
    teacher.write("2.csv", teacher.read("2.csv").replace("Ada Quill", ""));
    assert!(teacher.run("grade 2 --roster 2.csv --trusted --ignore-status", 0).contains("with anonymous submissions"));
}

#[test]
fn a_class_may_attach_more_than_fits_in_memory() {
    needs!(Namespaces);
    let teacher = Teacher::new("");
    let log = "a line of a log\n".repeat(60_000);
    teacher.write("green.log", format!("{log}green"));
    teacher.write("black.log", format!("{log}black"));

    // The sheets are equal, so only the end of an attachment decides the mark.
    let mut expected = Vec::new();
    for number in 10..90 {
        let (log, points) = if number == 42 { ("black.log", 0) } else { ("green.log", 5) };
        let folder = format!("in/s{number}/work");
        teacher.write(&format!("{folder}/sheet.md"), sheet("", "$(tail -n 1 c:d.log)"));
        for name in ["a.log", "b.log", "c:d.log"] {
            std::fs::hard_link(teacher.home.join(log), teacher.home.join(&folder).join(name)).unwrap();
        }
        expected.push(format!("s{number}={points}"));
    }

    // The 80 students attach three logs of nearly 1 MB each, which together exceed this limit.
    let memory_limit_mib = 192;
    let done = teacher.run_within(memory_limit_mib, "grade in --trusted --ignore-status");

    assert_eq!(done.code, Some(0), "{done:?}");
    assert_eq!(teacher.points(), expected.join(" "));
}
