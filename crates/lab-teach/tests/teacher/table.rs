//! A course's table: imported marks, dropped ones, and the copy that makes it quick.

use std::fs;

use lab_runner::content::Content;
use lab_teach::assignment::write_handouts;
use lab_teach::marking::course::{Course as Term, Part};
use lab_teach::marking::{Action, Marker};

use crate::course::{Course, content, give, sheet};

/// Returns a folder with a course whose assignments `one` and `two` Ann solved, and of which Ben solved only `one`.
fn term(settings: &str) -> Course {
    let term = Course::new();
    term.write("course.toml", format!("format_version = 1\n{settings}"));
    for (name, word) in [("one", "right"), ("two", "third")] {
        let week = Course::new();
        week.write("roster.csv", "id,name\nann,Ann Oak\nben,Ben Elm\n");
        week.edit("assignment.toml", "week-3", name);
        write_handouts(&week.class(), None, &week.path("handout")).unwrap();
        week.write("in/ann.md", sheet("ann", "right"));
        week.write("in/ben.md", sheet("ben", word));
        week.grade("in");
        fs::rename(week.path(""), term.path(name)).unwrap();
    }
    term
}

/// Returns the rows without the students' names, and what is open; or else the error.
fn table(term: &Course) -> String {
    let built = Term::read(&term.path("")).and_then(|course| Term::term(&[course], |_, part| part.summary(&content())));
    match built {
        Ok(table) => {
            let rows = table.rows[1..].iter().map(|row| row[3..].join(","));
            Vec::from_iter(rows.chain(table.open.into_iter().map(|(_, matter)| matter))).join(" | ")
        }
        Err(error) => error.to_string(),
    }
}

#[test]
fn marks_are_imported_and_the_lowest_is_dropped() {
    let term =
        term("drop_lowest = 1\nnever_drop = [\"oral\"]\n[[import]]\nid = \"oral\"\nfile = \"oral.csv\"\npoints = 2\n");
    for (file, expected) in [
        ("id,points\nann,0.5\nben,2\n", "1,1,0.5,2.5,4,62.5,none | 1,0.33,2,3,3,100,two"),
        (
            "\u{feff}Name;Score\r\nElm, Ben;1,5\r\nAnn Oak;EX\r\n",
            "1,1,excused,1,1,100,one | 1,0.33,1.5,2.5,3,83.33,two",
        ),
        (
            "id,points\nann,2\nbne,2\n",
            "`bne` in oral.csv is no single student of the course | oral.csv has no points for ben",
        ),
        ("id,name,points\nann,Ben Elm,2\n", "the row of ann has `Ben Elm`, which is another student's"),
        ("id,name,points\nann,Annie,0.5\nben,,2\n", "1,1,0.5,2.5,4,62.5,none"),
        ("id,points\nann,20\n", "`20` for ann; expected 0 to 2 points"),
        ("id,points\nann,1,5\n", "line 2 has more cells than the header"),
        ("id,points\nann,1\nann,2\n", "duplicate id"),
        ("id,first try,second try\nann,1,2\n", "set `column`"),
    ] {
        term.write("oral.csv", file);
        assert!(table(&term).contains(expected), "{file}: {}", table(&term));
    }
}

#[test]
fn an_empty_course_file_is_refused() {
    let term = term("");
    term.write("course.toml", "\n");
    assert!(table(&term).contains("the file is empty"));
}

#[test]
fn the_reports_copy_of_the_marks_is_used_until_anything_changes() {
    let term = term("");
    let open = || Marker::open(&term.path("two"), None, Some("tutor"), &Content::Embedded).unwrap();
    let changes: [(&dyn Fn(), &str); 4] = [
        (&|| drop(open().decide(&["ben/restart-never".into()], &give("0.5"), "")), "1,0.5,1.5,2,75"),
        (&|| drop(open().decide(&["ben".into()], &Action::Excuse, "")), "1,excused,1,1,100"),
        (&|| term.edit("two/assignment.toml", "points = 1", "points = 3"), "1,3,4,4,100"),
        (&|| term.edit("two/roster.csv", "Elm\n", "Elm\ncam,Cam\n"), ",0,0,4,0"),
    ];

    for (change, expected) in changes {
        open().write_reports(false).unwrap();
        term.edit("two/grades/.term.json", "\"open\":[]", "\"open\":[\"from the copy\"]");
        assert_eq!(Part { dir: term.path("two") }.summary(&content()).unwrap().unwrap().open, ["from the copy"]);

        change();
        assert!(table(&term).contains(expected) && !table(&term).contains("copy"), "{}", table(&term));
    }
}

#[test]
fn a_student_whose_address_has_changed_keeps_one_row() {
    let term = term("");
    term.write("one/roster.csv", "name,email\nAnn Oak,ann@example.org\nBen Elm,ben@example.org\n");
    term.write("two/roster.csv", "name,email\nAnn Oak,ann@example.com\nBen Elm,ben@example.org\n");
    assert_eq!(table(&term), "1,1,2,2,100 | 1,0.33,1.33,2,66.5");
}
