//! Tests that the current code can use every kind of file that release 0.2.0 (commit 279f2090) wrote.
//! `tests/fixtures/release-0.2.0/README.md` describes the files.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;

use serde_json::Value;

use crate::server::Server;
use crate::support::{Account, users};

/// The files are compiled in because the tests also run as a user who can't read the checkout.
macro_rules! fixtures {
    ($($path:literal,)*) => { &[$(($path, include_bytes!(concat!("../fixtures/release-0.2.0/", $path)))),*] };
}

const FIXTURES: &[(&str, &[u8])] = fixtures![
    "assignment/assignment.toml",
    "assignment/exercises/note/chapter.md",
    "assignment/exercises/note/lab.toml",
    "assignment/exercises/own-shop/chapter.md",
    "assignment/exercises/own-shop/lab.toml",
    "assignment/grades/grades.json",
    "assignment/grades/replays/02103b67eeec4b9afc19d461ab8ec4ee.json",
    "assignment/grades/replays/ba5dcacadc03cc0aad9f286336882f04.json",
    "assignment/grades/replays/ff1e4b69844fc22c9eca4d81a9a05fec.json",
    "assignment/roster.csv",
    "assignment/secret.txt",
    "assignment/submissions/bob.md",
    "assignment/submissions/submitted.csv",
    "assignment/submissions/week-1-ada.zip",
    "class.json",
    "course/book/src/SUMMARY.md",
    "course/book/src/chapter-7.md",
    "course/labs/chapter-7/lab.toml",
    "handout/.typed.json",
    "handout/assignment.toml",
    "handout/exercises/note/chapter.md",
    "handout/exercises/note/lab.toml",
    "handout/exercises/own-shop/chapter.md",
    "handout/exercises/own-shop/lab.toml",
    "handout/sheet.md",
    "image-cache.tar.gz",
    "images.tar.gz",
    "images.toml",
    "progress.json",
    "stopped-labs.tar.gz",
];

pub const STATE: &str = ".local/state/swarmlab";

fn text(name: &str) -> &'static str {
    std::str::from_utf8(FIXTURES.iter().find(|(path, _)| *path == name).unwrap().1).unwrap()
}

/// Returns an ordinary user's account with all the fixtures in its home directory.
fn account() -> Account {
    let account = Account::new(users().pop().unwrap());
    for (path, contents) in FIXTURES {
        account.write(path, contents);
    }
    account
}

/// Gives the account an empty image cache of its own, and the released settings.
pub fn with_own_cache(mut account: Account) -> Account {
    account.use_own_cache();
    account.user.env.push(("XDG_CONFIG_HOME", account.home.join(".config").into()));
    account.write(".config/swarmlab/images.toml", text("images.toml"));
    account
}

/// Returns the account of a learner who upgraded swarmlab after `swarmlab stop`.
fn learner() -> Account {
    let account = account();
    let progress = text("progress.json").replace("@HOME@", account.home.to_str().unwrap());
    account.write(format!("{STATE}/progress.json"), progress);
    unpack(&account, "stopped-labs.tar.gz", STATE);
    account
}

pub fn unpack(account: &Account, archive: &str, to: &str) {
    account.create_dir(&account.home.join(to));

    let mut tar = Command::new("tar");
    tar.args(["-xpzf", archive, "--no-same-owner", "-C", to]).current_dir(&account.home);
    if let Some(uid) = account.user.uid() {
        tar.uid(uid).gid(uid);
    }
    assert!(tar.status().unwrap().success());
}

#[test]
fn progress_a_stopped_lab_its_cached_image_and_its_backup_are_resumed() {
    needs!(Namespaces);
    let account = with_own_cache(learner());
    unpack(&account, "image-cache.tar.gz", ".cache/swarmlab");
    assert_lab_resumes(&account);
}

pub fn assert_lab_resumes(account: &Account) {
    account.expect("image ls", 0, &["waits:1"]);
    account.expect("start", 0, &["Resumed chapter-7 where you left off"]);

    let status: Value = serde_json::from_str(&account.expect("status --format json", 0, &[])).unwrap();
    assert_eq!(status["steps"][1]["state"], "done");
    assert_eq!(status["steps"][2]["state"], "open");

    let files = "cat /root/notes.txt && docker exec keeper cat /data/file /written";
    account.expect_on_manager(files, "my notes\nin the volume\nin the container");
    account.expect_on_manager("docker cp cached:/hello /tmp && wc -c </tmp/hello", "132");
    account.expect("fault ls", 0, &["9999/tcp"]);
    account.expect("check web", 0, &[]);

    // The backup takes the swarm back to before the second config.
    let configs = "docker config ls --format '{{.Name}}' | sort";
    account.expect_on_manager(configs, "after-backup\nbefore-backup");
    account.expect("fault kill manager1", 0, &[]);
    account.expect("backup restore manager1", 0, &[]);
    account.expect("fault start manager1", 0, &[]);
    account.expect_on_manager(configs, "before-backup");
}

#[test]
fn homework_continues_with_its_journal_and_its_recorded_commands() {
    needs!(Namespaces);
    let mut account = learner();
    account.cwd = account.home.join("handout");
    account.expect("start", 0, &["Resumed note where you left off"]);
    account.expect("shell manager1 -- cp greeting copy", 0, &[]);
    account.expect("submit --yes --no-replay", 0, &["week-1-ada.zip"]);

    let sheet = fs::read_to_string(account.cwd.join("sheet.md")).unwrap();
    let mut expected = commands(text("handout/sheet.md"));
    expected.insert(1, "cp greeting copy");
    assert_eq!(commands(&sheet), expected);
}

fn commands(sheet: &str) -> Vec<&str> {
    sheet.lines().filter_map(|line| line.strip_prefix("manager1$ ")).collect()
}

#[test]
fn an_assignment_gets_the_same_grades_in_the_same_format() {
    needs!(Namespaces);
    let account = account();
    account.expect("grade assignment/submissions --trusted", 0, &["Replaying 3 answers"]);

    let old: Value = serde_json::from_str(text("assignment/grades/grades.json")).unwrap();
    let new = fs::read(account.home.join("assignment/grades/grades.json")).unwrap();
    let new: Value = serde_json::from_slice(&new).unwrap();
    assert_keeps_keys(&old, &new, "");
    for student in 0..2 {
        for key in ["student", "standing", "points"] {
            assert_eq!(new["grades"][student][key], old["grades"][student][key]);
        }
    }

    // The old cache's files stay as they are.
    for (path, contents) in FIXTURES.iter().filter(|(path, _)| path.contains("/replays/")) {
        assert_eq!(fs::read(account.home.join(path)).unwrap(), *contents);
    }
}

/// Asserts that every value in `old` has one of the same type at the same place in `new`.
pub fn assert_keeps_keys(old: &Value, new: &Value, path: &str) {
    assert_eq!(std::mem::discriminant(old), std::mem::discriminant(new), "{path}");
    for (key, value) in old.as_object().into_iter().flatten() {
        assert_keeps_keys(value, &new[key], &format!("{path}/{key}"));
    }
    for (index, value) in old.as_array().into_iter().flatten().enumerate() {
        assert_keeps_keys(value, &new[index], &format!("{path}/{index}"));
    }
}

#[test]
fn an_open_class_continues_with_its_code_and_students() {
    // A saved live class expires 12 hours after it was last saved.
    let mut class: Value = serde_json::from_str(text("class.json")).unwrap();
    class["at"] = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().into();
    let account = account();
    account.write(format!("{STATE}/class/class.json"), class.to_string());

    let teacher =
        Server::start(account.command(&["class", "open", "assignment", "--listen", "127.0.0.1:0"]), "http://");
    assert!(teacher.output.contains("/PSTD-P3SA-DRD0-2XJR-P15B"), "{}", teacher.output);
    assert!(teacher.get("/6PV04EJ13GNW/class.json").contains(r#""Ada""#));
}

#[test]
#[cfg(target_arch = "x86_64")]
fn an_image_archive_loads_and_the_settings_apply() {
    needs!(Namespaces);
    let account = with_own_cache(account());
    account.expect("image load images.tar.gz", 0, &["Loaded waits:1"]);
    account.expect("image ls", 0, &["waits:1", "sha256:552f809da7d3", "2GB"]);
}
