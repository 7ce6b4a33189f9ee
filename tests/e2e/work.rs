//! `swarmlab work`: moves a learner's progress, files and homework to another account.
#![allow(clippy::unwrap_used)]

use std::fs;

use crate::support::{Account, users};

const VERSION_1: &str = include_str!("../fixtures/work-1/swarmlab-work.json");

#[test]
fn files_return_to_a_rebuilt_lab_and_replace_work_only_with_consent() {
    needs!(Namespaces);
    let exporter = Account::new(users().pop().unwrap());
    exporter.expect("start 7 --at inspect", 0, &[]);

    // Only the small binary file `a/차` can be exported, not the link or the large file.
    let script = r"mkdir -p a; printf '\377\0' >a/차; chmod 700 a/차; ln -sf /etc/passwd link; truncate -s 5M big";
    exporter.expect_on_manager(script, "");
    exporter.expect("work export", 0, &["1 file", "big: it's larger than 4 MiB", "link: it isn't a regular file"]);
    exporter.expect("work export", 2, &["already exists"]);
    exporter.expect("stop", 0, &[]);

    // Without `--yes`, an import leaves existing work alone.
    let importer = Account::new(users().remove(0));
    importer.write("work.json", fs::read(exporter.home.join("swarmlab-work.json")).unwrap());
    importer.expect("start 7", 0, &[]);
    importer.expect_on_manager("touch own", "");
    importer.expect("work import work.json", 2, &["your progress, files and cluster in chapter-7", "--yes"]);
    importer.expect_on_manager("ls", "own");

    importer.expect("work import work.json --yes", 0, &["Imported chapter-7"]);
    importer.expect("work import work.json", 0, &["already have everything"]);
    importer.expect("start 77", 2, &["no chapter"]);
    importer.expect("start", 0, &["chapter-7: Volumes"]);
    // `own` is gone, and the imported file has its two bytes and its mode.
    importer.expect_on_manager("echo $(ls) $(od -An -tx1 a/차) $(stat -c %a a/차)", "a ff 00 700");
}

#[test]
fn version_1_from_the_online_book_continues_and_is_handed_in() {
    needs!(Namespaces);
    let mut account = Account::new(users().pop().unwrap());
    account.write("work.json", format!("\u{feff}{}", VERSION_1.replace('\n', "\r\n")));
    let printed = account.expect("work import work.json", 0, &["chapter-7"]);

    account.expect("start", 0, &["Step 3:"]);
    account.expect_on_manager("cat tea.txt", "oolong");

    account.cwd = printed.split_once("a handout to ").unwrap().1.trim().trim_end_matches('.').into();
    account.expect("submit --no-replay --yes", 0, &[">note", "tea-ada.zip"]);
}

#[test]
fn a_damaged_or_newer_file_changes_nothing() {
    let account = Account::new(users().pop().unwrap());
    for (text, words) in [
        (VERSION_1[..100].to_owned(), "is damaged"),
        (r#"{ "format_version": 1, "chapters": {} }"#.to_owned(), "missing field `files`"),
        (VERSION_1.replace("manager1/tea.txt", "../../tea.txt"), "isn't a valid name"),
        (r#"{ "format_version": 2 }"#.to_owned(), "newer swarmlab"),
    ] {
        account.write("work.json", text);
        account.expect("work import work.json", 2, &["work.json", words]);
    }
    assert!(!account.home.join(".local").exists());
}

#[test]
fn an_online_book_needs_a_whole_machine_of_this_release() {
    let account = Account::new(users().pop().unwrap());
    account.write("cut.tar.gz", b"\x1f\x8b\x08");
    account.write("old/machine.json", r#"{ "chapters": {} }"#);
    account.write("part/machine.json", format!(r#"{{ "release": "{}" }}"#, env!("CARGO_PKG_VERSION")));

    for (machine, words) in [
        ("none", "no virtual machine image"),
        ("cut.tar.gz", "can't read"),
        ("old", "another release"),
        ("part", "incomplete"),
    ] {
        account.expect(&format!("book build --online {machine}"), 2, &[words, "online-book.tar.gz"]);
    }
}
