//! Tests that the current code can use the files that commit e53e8ebc wrote, which counts as released.
//! `tests/fixtures/release-e53e8ebc/README.md` describes the files.
#![allow(clippy::unwrap_used)]

use serde_json::Value;

use crate::release_0_2_0::{STATE, assert_keeps_keys, assert_lab_resumes};
use crate::release_0_3_0::{account_from, assert_keeps_flags, assert_portable_files_are_read, read};
use crate::support::{Account, CommandResult, eventually};

fn account() -> Account {
    account_from(include_bytes!("../fixtures/release-e53e8ebc/home.tar.gz"))
}

#[test]
fn every_command_keeps_its_flags() {
    assert_keeps_flags(include_str!("../fixtures/release-e53e8ebc/flags.txt"));
}

#[test]
fn a_lab_with_autolock_is_resumed_unlocked_and_its_backup_is_restored() {
    needs!(Namespaces);
    let account = account();
    assert!(read(&account, &format!("{STATE}/labs/lab-chapter-7/kept")).contains("unlock_keys"));

    account.expect("start 7 --labs course", 0, &["Resumed chapter-7 where you left off"]);
    account
        .expect_on_manager("docker info --format '{{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}}'", "true");
    account.expect("stop", 0, &[]);
    assert_lab_resumes(&account);
}

#[test]
fn homework_is_resumed_with_its_recorded_commands() {
    needs!(Namespaces);
    let mut account = account();
    account.cwd = account.home.join("handout");
    account.expect("start", 0, &["Resumed note where you left off"]);
    account.expect_on_manager("cat greeting", "hello");

    account.expect("submit --yes --no-replay", 0, &["week-1-ada.zip"]);
    let sheet = read(&account, "handout/sheet.md");
    assert!(sheet.contains("echo hello > greeting") && sheet.contains("--name web"), "{sheet}");
}

/// An account whose playground is deleted even if the test fails.
struct Playground(Account);

impl Drop for Playground {
    fn drop(&mut self) {
        let _ = self.0.command(&["cluster", "down", "play"]).output();
    }
}

#[test]
fn a_playground_is_resumed_with_its_containers_logs() {
    needs!(Namespaces);
    let playground = Playground(account());
    let account = &playground.0;
    let sh = |line: &str| {
        CommandResult::of(account.command(&["cluster", "exec", "play", "manager1", "sh", "-c", line]).output().unwrap())
    };

    account.expect("cluster up play", 0, &[]);
    assert_eq!(sh("cat /root/notes.txt").out, "kept\n");
    let exited = sh("docker logs exited");
    assert_eq!([exited.out, exited.err], ["out\nunfinished", "err\n"]);
    assert!(sh("docker logs --timestamps exited").out.starts_with("2027-01-03T"));
    eventually("the log has the lines of the old task and the new one", || {
        let logs = sh("docker service logs --raw talker");
        if logs.out == "started\nstarted\n" { Ok(()) } else { Err(format!("{logs:?}")) }
    });

    let numbers: String = (415..=1000).map(|number| format!("{number}\n")).collect();
    assert_eq!(sh("docker logs rotated").out, numbers);
    account.expect("cluster stop play", 0, &[]);
    account.expect("cluster up play", 0, &[]);
    assert_eq!(sh("docker logs rotated").out, numbers);
}

#[test]
fn an_assignment_keeps_its_grades_and_decisions() {
    needs!(Namespaces);
    let account = account();
    let grades = || serde_json::from_str::<Value>(&read(&account, "assignment/grades/grades.json")).unwrap();
    let old = grades();

    for line in ["class handout assignment", "grade assignment/submissions --trusted"] {
        assert!(!account.expect(line, 0, &[]).contains("kept-"), "{line}");
    }
    assert_keeps_keys(&old["grades"], &grades()["grades"], "");
    assert_eq!([0, 1].map(|student| grades()["grades"][student]["points"].as_f64()), [Some(5.5), Some(0.5)]);
}

#[test]
fn exported_work_an_image_archive_and_an_open_class_are_read() {
    assert_portable_files_are_read(&account(), "/FFDW-N120-2PXD-FZ34-30GH");
}
