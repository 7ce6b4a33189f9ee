//! Tests that the current code can use every kind of file that release 0.3.0 (commit 2b8f73f3) wrote.
//! `tests/fixtures/release-0.3.0/README.md` describes the files.
#![allow(clippy::unwrap_used)]

use std::fs;

use serde_json::Value;

use crate::release_0_2_0::{STATE, assert_keeps_keys, assert_lab_resumes, unpack, with_own_cache};
use crate::server::Server;
use crate::support::{Account, users};

fn account() -> Account {
    account_from(include_bytes!("../fixtures/release-0.3.0/home.tar.gz"))
}

/// Returns an account whose home directory has the contents of a `.tar.gz` archive.
pub fn account_from(home: &[u8]) -> Account {
    let account = with_own_cache(Account::new(users().pop().unwrap()));
    account.write("home.tar.gz", home);
    unpack(&account, "home.tar.gz", ".");

    let progress = format!("{STATE}/progress.json");
    account.write(&progress, read(&account, &progress).replace("@HOME@", account.home.to_str().unwrap()));
    account
}

pub fn read(account: &Account, path: &str) -> String {
    fs::read_to_string(account.home.join(path)).unwrap()
}

#[test]
fn every_command_keeps_its_flags() {
    assert_keeps_flags(include_str!("../fixtures/release-0.3.0/flags.txt"));
}

/// Asserts that the command on each line exists, and has the flags that follow it.
pub fn assert_keeps_flags(lines: &str) {
    let mut parser = swarmlab::parser();
    parser.build();

    for line in lines.lines() {
        let mut command = &parser;
        for word in line.split(' ') {
            let name = word.trim_start_matches('-');
            let is_flag = |arg: &clap::Arg| {
                arg.get_long() == Some(name) || arg.get_short().is_some_and(|short| name.chars().eq([short]))
            };
            match command.find_subcommand(word) {
                Some(subcommand) => command = subcommand,
                None => assert!(word != name && command.get_arguments().any(is_flag), "{word} in {line}"),
            }
        }
    }
}

#[test]
fn a_lab_and_homework_are_resumed() {
    needs!(Namespaces);
    let mut account = account();
    assert_lab_resumes(&account);
    account.expect("stop", 0, &[]);

    account.cwd = account.home.join("handout");
    account.expect("start", 0, &["Resumed note where you left off"]);
    account.expect("submit --yes --no-replay", 0, &["week-1-ada.zip"]);
    let sheet = read(&account, "handout/sheet.md");
    assert!(sheet.contains("echo hello > greeting") && sheet.contains("--name web"), "{sheet}");
}

#[test]
fn commands_rerun_over_their_output_and_give_the_same_grades() {
    needs!(Namespaces);
    let account = account();
    let grades = || serde_json::from_str::<Value>(&read(&account, "assignment/grades/grades.json")).unwrap();
    let old = grades();

    for (line, dir, file) in [
        ("class handout assignment", "handout", "ada/sheet.md"),
        ("class ci assignment --for gitlab", "gitlab", ".gitlab-ci.yml"),
        ("grade assignment/submissions --trusted", "grades", "grades.csv"),
    ] {
        account.write(format!("assignment/{dir}/{file}"), "edited");
        account.expect(line, 0, &["kept-1"]);
        assert_eq!(read(&account, &format!("assignment/{dir}/.swarmlab-output/kept-1/{file}")), "edited");
        assert!(!account.expect(line, 0, &[]).contains("kept-"), "{line}");
    }

    assert_keeps_keys(&old["grades"], &grades()["grades"], "");
    assert_eq!([0, 1].map(|student| grades()["grades"][student]["points"].as_f64()), [Some(5.0), Some(0.5)]);
}

#[test]
fn exported_work_an_image_archive_and_an_open_class_are_read() {
    assert_portable_files_are_read(&account(), "/1FVK-MV2Y-0KAA-K1E2-37V8");
}

/// Asserts that the account's class reopens with its code, and that another account can use its work and its images.
pub fn assert_portable_files_are_read(account: &Account, class_code: &str) {
    let file = format!("{STATE}/class/class.json");
    let mut class: Value = serde_json::from_str(&read(account, &file)).unwrap();
    class["at"] = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().into();
    account.write(file, class.to_string());

    let teacher =
        Server::start(account.command(&["class", "open", "assignment", "--listen", "127.0.0.1:0"]), "http://");
    assert!(teacher.output.contains(class_code), "{}", teacher.output);

    let other = with_own_cache(Account::new(users().pop().unwrap()));
    for name in ["swarmlab-work.json", "images.tar"] {
        other.write(name, fs::read(account.home.join(name)).unwrap());
    }
    other.expect("work import swarmlab-work.json", 0, &["Imported chapter-7"]);
    if cfg!(target_arch = "x86_64") {
        other.expect("image load images.tar", 0, &["Loaded waits:1"]);
    }
}
