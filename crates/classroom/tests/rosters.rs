//! Tests that a roster reads the same however it was saved, and that no input makes the readers panic.
#![allow(clippy::unwrap_used)]

use classroom::course::{Directory, Gradebook, Label, Match, RosterFormat, System, read_time};
use classroom::due::Due;
use classroom::{Files, Roster, archive, decode_name};
use encoding_rs::{EUC_KR, GBK, SHIFT_JIS, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn read(bytes: &[u8]) -> String {
    let (roster, notes) = Roster::read("roster", bytes);
    let students = roster.students.iter().map(|student| format!("{}={}", student.id, student.name));
    students.chain(notes.iter().map(|note| note.found.clone())).collect::<Vec<_>>().join("; ")
}

/// Returns a workbook whose worksheets have these `<row>` elements.
fn workbook(sheets: &[&str]) -> Vec<u8> {
    const RELATIONS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let mut files = Files::new();
    let mut add = |path: &str, text: String| files.add("", path, text.into()).unwrap();

    let mut listed = String::new();
    let mut related = String::new();
    for (n, rows) in sheets.iter().enumerate() {
        listed += &format!(r#"<sheet name="S{n}" sheetId="{n}" r:id="r{n}"/>"#);
        related += &format!(r#"<Relationship Id="r{n}" Type="{RELATIONS}/worksheet" Target="worksheets/{n}.xml"/>"#);
        add(&format!("xl/worksheets/{n}.xml"), format!("<worksheet><sheetData>{rows}</sheetData></worksheet>"));
    }

    add(
        "_rels/.rels",
        format!(
            r#"<Relationships><Relationship Id="r" Type="{RELATIONS}/officeDocument" Target="xl/workbook.xml"/></Relationships>"#
        ),
    );
    add("xl/workbook.xml", format!(r#"<workbook xmlns:r="{RELATIONS}"><sheets>{listed}</sheets></workbook>"#));
    add("xl/_rels/workbook.xml.rels", format!("<Relationships>{related}</Relationships>"));
    archive::pack("", &files)
}

fn cell(at: &str, text: &str) -> String {
    format!(r#"<c r="{at}" t="inlineStr"><is><t>{text}</t></is></c>"#)
}

#[test]
fn legacy_encodings_and_translated_headers_are_recognized() {
    for (encoding, text, expected) in [
        (EUC_KR, "번호,학번,이름\n1,20260001,김하늘\n", "20260001=김하늘"),
        (EUC_KR, "id,name\n7,김하늘\n", "7=김하늘"),
        (SHIFT_JIS, "学籍番号,氏名\n7,山田 花子\n", "7=山田 花子"),
        (GBK, "学号,姓名\n7,王芳\n", "7=王芳"),
        (WINDOWS_1251, "Логин;ФИО\nanna;Анна Иванова\n", "anna=Анна Иванова"),
        (WINDOWS_1252, "Matrikel-Nr.;Name;Vorname\n7;Groß;Jürgen\n", "7=Jürgen Groß"),
        (WINDOWS_1252, "Numéro étudiant;Prénom;Nom\n7;Zoé;Lefèvre\n", "7=Zoé Lefèvre"),
        (
            WINDOWS_1250,
            "Nr albumu;Imię;Nazwisko\n7;Łukasz;Wróblewski\n8;Żaneta;Dąbrowska\n",
            "7=Łukasz Wróblewski; 8=Żaneta Dąbrowska",
        ),
    ] {
        assert_eq!(
            (read(&encoding.encode(text).0), read(text.as_bytes())),
            (expected.into(), expected.into()),
            "{text}"
        );
    }
}

#[test]
fn titles_totals_empty_columns_and_repeated_headers_are_skipped() {
    for text in [
        "Operating Systems, autumn 2026\n\n;ID;;Name\n;7;;Ada Quill\n",
        "Name:,CS 101\n,,\nStudent ID (campus),Name,,\n7,Ada Quill,,\nStudent ID (campus),Name,,\n",
        "ID,Name\n7,\"Ada\nQuill\"\n",
        "ID,Name\n7,Ada Quill\nTotal:,1\n",
        "번호,학번,이름\n1,7,Ada Quill\n합계,1명,\n",
        "ID\tName\r\n7\u{a0}\tAda Quill\r\n",
    ] {
        assert_eq!(read(text.as_bytes()), "7=Ada Quill", "{text}");
    }
    assert_eq!(read(b"ID,Name\ntotal,Tom Talbot\n"), "total=Tom Talbot");
    assert!(read(b"ID,Name,ID\n1,Ada,7\n").starts_with("columns 1 and 3 could both be the id"));
    assert!(read(b"\xd0\xcf\x11\xe0 and so on").contains("old .xls format"));
}

#[test]
fn a_workbook_is_read_from_the_sheet_that_has_the_students() {
    let notes = format!("<row>{}</row>", cell("A1", "Notes"));
    let header = [cell("B3", "학번"), cell("D3", "이름")].concat();
    let students = format!(
        r#"<row>{}</row><row>{header}</row><row><c r="B4"><v>2.0260001E7</v></c>{}</row>"#,
        cell("A1", "출석부"),
        cell("D4", "김하늘")
    );
    // A stray cell in the last column of the last row must not be read as a rectangle.
    let stray = format!("{students}<row>{}</row>", cell("XFD1048576", "x"));
    assert_eq!(read(&workbook(&[&notes, &stray])), "20260001=김하늘");
    let section = students.replace("2.0260001E7", "7");
    assert_eq!(read(&workbook(&[&students, &notes, &section])), "20260001=김하늘; 7=김하늘");
}

/// Reads a German worksheet. Each student is a participant number, a name, an email address and a group.
fn german_worksheet(students: &[(u32, &str, &str, &str)]) -> Gradebook {
    let mut text =
        "ID,Vollständiger Name,E-Mail-Adresse,Status,Gruppe,Bewertung,Bestwertung,Bewertung kann geändert werden,\
         Zuletzt geändert (Abgabe),Zuletzt geändert (Bewertung),Feedback als Kommentar\n"
            .to_owned();
    for (number, name, email, group) in students {
        text += &format!("Teilnehmer/in{number},{name},{email},,{group},,\"10,00\",Ja,-,-,\n");
    }
    Gradebook::read("w.csv", text.as_bytes(), &RosterFormat::default()).unwrap()
}

#[test]
fn moodles_worksheet_is_recognized_in_any_language() {
    let book = german_worksheet(&[
        (7, "Ada Quill", "a@x", "Team A"),
        (8, "Bob Ng", "b@x", "Team A"),
        (9, "Cy Reed", "c@x", "Team B"),
    ]);
    assert_eq!(book.system(), Some(System::Moodle));

    let columns = book.moodle().unwrap();
    assert_eq!(book.header[columns.grade.unwrap()], "Bewertung");
    assert_eq!(book.header[columns.submitted], "Zuletzt geändert (Abgabe)");
    assert_eq!(book.header[columns.feedback.unwrap()], "Feedback als Kommentar");
}

#[test]
fn moodles_folders_are_identified_by_participant_number_or_group() {
    let book = german_worksheet(&[
        (7, "Ada Quill", "a@x", "Team A"),
        (8, "Bob Ng", "b@x", "Team A"),
        (9, "Cy Reed", "c@x", "Team B"),
    ]);
    let mut directory = Directory::new(Roster::read("r.csv", b"id,email\ncy,c@x\nbob,b@x\nada,a@x\n").0);

    // These are positions in the roster.
    let cy = 0;
    let bob = 1;
    let ada = 2;
    assert_eq!(directory.link(&book), [Some(ada), Some(bob), Some(cy)]);
    assert_eq!(directory.identify("Teilnehmer_8_assignsubmission_file"), Match::Found(vec![bob]));
    // Ada's name comes with Bob's number, and then with a number that may belong to a namesake.
    assert_eq!(directory.identify("Ada Quill_8_assignsubmission_file"), Match::Ambiguous(vec![bob, ada]));
    assert_eq!(directory.identify("Ada Quill_77_assignsubmission_file"), Match::Ambiguous(vec![ada]));
    // This number is the group's, and only happens to be a student's too.
    assert_eq!(directory.identify("Team A_9_assignsubmission_file"), Match::Found(vec![bob, ada]));
}

#[test]
fn an_address_that_spells_a_name_does_not_tell_namesakes_apart() {
    let book = german_worksheet(&[(11, "Kim Lee", "kim.lee2@x", "A"), (12, "Kim Lee", "kim.lee@x", "B")]);
    let roster = b"id,name,email\n100001,Kim Lee,kim.lee2@x\n100002,Kim Lee,kim.lee@x\n";
    let mut directory = Directory::new(Roster::read("r.csv", roster).0);
    directory.link(&book);

    assert_eq!(directory.find("Kim Lee"), Match::Ambiguous(vec![0, 1]));
    for name in ["Kim Lee.md", "hw-kim-lee.zip"] {
        assert_eq!(directory.identify(name), Match::Ambiguous(vec![0, 1]), "{name}");
    }
    for (name, student) in [
        ("Kim Lee_11_assignsubmission_file", 0),
        ("Kim Lee_12_assignsubmission_file", 1),
        ("kim.lee2.md", 0),
        ("kim.lee@x.md", 1),
        ("Homework_kim.lee_attempt_2026-10-05-21-59-00_sheet.md", 1),
    ] {
        assert_eq!(directory.identify(name), Match::Found(vec![student]), "{name}");
    }
}

#[test]
fn a_student_is_found_by_anything_that_the_roster_has() {
    let text = "Student ID,Username,Name,Email\n\
                100001,aq,Ada Quill,ada.q@x.edu\n\
                100002,aq2,Ada Quill,q2@x.edu\n\
                100003,jg,Jürgen Groß,j@x.edu\n";
    let book = Gradebook::read("r.csv", text.as_bytes(), &RosterFormat::default()).unwrap();
    let mut directory = Directory::new(book.roster());
    directory.link(&book);

    // These are positions in the roster.
    let ada = 0;
    let other_ada = 1;
    let juergen = 2;
    for (name, student) in [
        ("aq.zip", ada),
        ("ada.q@x.edu.md", ada),
        ("Quill, Ada (100002).zip", other_ada),
        ("Ada Quill aq2 final.zip", other_ada),
        ("JUERGEN_GROSS.md", juergen),
        ("12-34 - Jürgen Groß - Oct 5, 2026 959 PM", juergen),
    ] {
        assert_eq!(directory.identify(name), Match::Found(vec![student]), "{name}");
    }

    assert_eq!(directory.identify("Ada Quill.zip"), Match::Ambiguous(vec![ada, other_ada]));
    assert_eq!(directory.identify("aq2 and Jürgen Groß.zip"), Match::Ambiguous(vec![other_ada, juergen]));
    // In a name that a course system generated, a word that equals a login is a coincidence.
    for stranger in ["Aq2 Lovelace_13_assignsubmission_file", "smithzoe_78_803_aq2-template.md"] {
        assert_eq!(directory.identify(stranger), Match::Nobody, "{stranger}");
    }

    let pair: Vec<Match> =
        directory.find_all("Jürgen Groß (with Ada Quill 100002)").into_iter().map(|(_, found)| found).collect();
    assert_eq!(pair, [Match::Found(vec![juergen]), Match::Found(vec![other_ada])]);
}

/// Pieces of real files, so that random input gets past the first check.
fn fragments() -> impl Strategy<Value = String> {
    let known = "id|Name|Student|ID|Section|SIS Login ID|Last modified (a)|Last modified (b)|Participant 1|10.00|Points Possible|x \\|1|\
                 _assignsubmission_|_attempt_|2026-10-05-21-59-00|_LATE_|_12_| - |1-2|\\.txt|Oct|PM|9:59|,|,|,|;|\n|\n|\"|ü|김|[ -~]";
    prop::collection::vec(prop::string::string_regex(known).unwrap(), 0..60).prop_map(|parts| parts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(36), ..ProptestConfig::default() })]

    #[test]
    fn no_roster_or_file_name_causes_a_panic(text in fragments(), name in fragments(), bytes in any::<Vec<u8>>()) {
        let _ = (read(&bytes), decode_name(&bytes), Label::parse(&name));
        let _ = read_time(&name, Some(&Due::read("2026-10-05", Some("UTC")).unwrap()));
        if let Ok(book) = Gradebook::read("r.csv", text.as_bytes(), &RosterFormat::default()) {
            let mut directory = Directory::new(book.roster());
            let links = directory.link(&book);
            prop_assert!(links.into_iter().enumerate().all(|(row, link)| link == Some(row)));
            let _ = (directory.identify(&name), directory.find_all(&name));
        }
    }

    #[test]
    fn no_damaged_worksheet_causes_a_panic(at in any::<prop::sample::Index>(), damage in "[ -~]{0,6}") {
        let mut rows = format!(r#"<row r="1">{}</row><row r="2"><c r="A2" s="1" t="s"><v>7</v></c></row>"#, cell("A1", "id"));
        rows.insert_str(at.index(rows.len()), &damage);
        read(&workbook(&[&rows]));
    }
}
