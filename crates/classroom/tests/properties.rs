//! Property tests: arbitrary input never causes a panic or exceeds a limit, and generated output round-trips.
#![allow(clippy::unwrap_used)]

use crate::class;

use std::collections::BTreeMap;

use classroom::archive::{pack, unpack};
use classroom::assignment::Assignment;
use classroom::report::{html, markdown};
use classroom::sheet::{self, Sheet, Typed};
use classroom::submission::{Content, Entry, RawSubmission};
use classroom::{Files, Roster, csv, decode, limits, variant};
use proptest::prelude::*;

fn some_files() -> impl Strategy<Value = Files> {
    let content = prop_oneof![prop::collection::vec(any::<u8>(), 0..400), Just(b"same ".repeat(2000))];
    prop::collection::btree_map("[a-zäß ]{1,8}(/[a-z.]{2,6}x){0,2}", content, 0..6).prop_map(|all| {
        let mut files = Files::new();
        for (path, content) in all {
            let _refused = files.add("made up", &path, content);
        }
        files
    })
}

fn upload_of(content: Content) -> RawSubmission {
    RawSubmission { name: "ada".into(), submitted: None, content }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: proptest::test_runner::RngSeed::Fixed(32), ..ProptestConfig::default() })]

    #[test]
    fn packed_files_are_unpacked_as_they_were(files in some_files()) {
        let packed = pack("", &files);
        let (unpacked, found) = unpack("x.zip", &packed);
        prop_assert_eq!(found, vec![]);
        prop_assert_eq!(unpacked, files);
    }

    #[test]
    fn a_damaged_archive_never_exceeds_the_limits(
        files in some_files(),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut packed = pack("top", &files);
        for (at, byte) in damage {
            let at = at.index(packed.len());
            packed[at] = byte;
        }
        for bytes in [&packed[..], &packed[..cut.index(packed.len())]] {
            let (unpacked, _) = unpack("x.zip", bytes);
            prop_assert!(unpacked.iter().map(|(_, content)| content.len()).sum::<usize>() <= limits::FILES_BYTES);
        }
    }

    #[test]
    fn any_submission_has_a_sheet_or_a_note(start in prop::sample::select(vec![&b""[..], b"PK\x03\x04", b"\x1f\x8b\x08\0", b"```console {step=open}\n"]), rest in prop::collection::vec(any::<u8>(), 0..600)) {
        let bytes = [start, &rest].concat();
        let assignment = class::assignment();
        let folder = vec![("../x".to_owned(), Entry::File(bytes.clone())), ("sheet.md".to_owned(), Entry::File(bytes.clone()))];
        let any = assignment.edition_of("").unwrap();
        let all = classroom::submission::collect(&assignment, &any, &class::roster(), [upload_of(Content::File(bytes)), upload_of(Content::Folder(folder))]);
        prop_assert!(all.iter().all(|one| one.sheet.is_some() || !one.notes.is_empty()));
    }

    #[test]
    fn any_roster_has_unique_ids(bytes in prop::collection::vec(any::<u8>(), 0..400), text in "(id|name|[;,\t\"\n]|[a-c]){0,60}") {
        for bytes in [bytes, format!("id,name\n{text}").into_bytes()] {
            let (roster, _) = Roster::read("roster.csv", &bytes);
            let ids: std::collections::BTreeSet<_> = roster.students.iter().map(|student| student.id.to_lowercase()).collect();
            prop_assert_eq!(ids.len(), roster.students.len());
            let _text = decode("x", &bytes);
        }
    }

    #[test]
    fn a_table_is_read_as_it_was_written(rows in prop::collection::vec(prop::collection::vec("[a-zA-Z0-9][a-zA-Z0-9,;\"\n]{0,8}x", 3), 1..5)) {
        let text: String = rows.iter().map(|row| csv::row(row.iter().map(String::as_str))).collect();
        let (read, found) = csv::read("x.csv", &text);
        prop_assert_eq!(found, vec![]);
        let trimmed: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(|cell| cell.trim().to_owned()).collect()).collect();
        prop_assert_eq!(read.into_iter().map(|row| row.cells).collect::<Vec<_>>(), trimmed);
    }

    #[test]
    fn no_cell_begins_as_a_formula(text in "\\PC{0,3}.{0,10}") {
        let row = csv::row([text.as_str(), "x"]);
        let (rows, _) = csv::read("x.csv", &row);
        let cell = &rows[0].cells[0];
        prop_assert!(!cell.starts_with(['=', '@']), "{row:?}");
        prop_assert!(!cell.starts_with(['+', '-']) || text.parse::<f64>().is_ok(), "{row:?}");
    }

    #[test]
    fn typed_commands_are_read_back(lines in prop::collection::vec("[!-~]{1,6}([ -~\n`>$#\"]{0,30}[!-\\[\\]-~])?", 1..5)) {
        // As in a shell, an unterminated here-document consumes the following lines.
        prop_assume!(lines.iter().all(|line| !line.contains("<<") && !line.ends_with('\\')));
        let assignment = class::assignment();
        let edition = class::edition("ada");
        let typed: Vec<Typed> = lines.iter().map(|line| Typed { node: "worker1".into(), line: line.clone() }).collect();
        let answers = BTreeMap::from([("open".to_owned(), typed.clone())]);
        let text = sheet::write(&assignment, &edition, Some("ada"), &answers, &BTreeMap::new());
        let (sheet, found) = Sheet::read("sheet.md", &text, &assignment, &edition);
        prop_assert_eq!(found, vec![]);
        let squeeze = |line: &str| line.lines().map(str::trim_end).collect::<Vec<_>>().join("\n");
        let read: Vec<String> = sheet.answers["open"].iter().map(|command| squeeze(&command.line)).collect();
        prop_assert_eq!(read, typed.iter().map(|one| squeeze(&one.line)).collect::<Vec<_>>());
    }

    #[test]
    fn arbitrary_sheets_and_assignments_never_panic(text in "([`#\\-@= \n]|console|\\{step=|open|\\}|manager1\\$ |\\[\\[exercise\\]\\]|from|\"){0,80}") {
        let assignment = class::assignment();
        let edition = class::edition("ada");
        let _read = Sheet::read("sheet.md", &text, &assignment, &edition);
        let mut folder = class::folder("", "");
        folder.add("x", "assignment.toml", text.into_bytes()).unwrap();
        prop_assert!(Assignment::read(&folder, &[]).is_err());
    }

    #[test]
    fn nothing_that_a_student_writes_is_html(text in "([<>&\"'`*_\\[\\]()!\n\\\\]|script|img src=x|javascript:|https://a|[a-z ]){0,40}") {
        let written = format!("- {}\n- {}\n\n{}\n| {} |\n", markdown::plain(&text), markdown::code(&text), markdown::block("text", &text), markdown::plain(&text));
        let html = html::from_markdown(&written);
        for tag in html.split('<').skip(1) {
            let name = tag.trim_start_matches('/').split([' ', '>']).next().unwrap();
            prop_assert!(["ul", "li", "p", "code", "pre"].contains(&name), "<{} in {} from {:?}", tag, html, written);
        }
        let escaped = html::escape(&text);
        prop_assert!(!escaped.contains(['<', '>', '"', '\'']));
    }

    #[test]
    fn a_variant_is_one_of_the_choices(student in ".{0,12}", from in -5i64..5, more in 0i64..9) {
        let choices = BTreeMap::from([
            ("n".to_owned(), variant::Choice::Number { from, to: from + more }),
            ("m".to_owned(), variant::Choice::Number { from, to: from + more }),
        ]);
        let values = variant::draw(&choices, b"secret", "a", &student);
        for value in values.values() {
            prop_assert!((from..=from + more).contains(&value.parse().unwrap()));
        }
        prop_assert!(more == 0 || values["n"] != values["m"]);
    }
}
