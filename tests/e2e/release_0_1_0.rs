//! Tests that the current code can use every kind of file that release 0.1.0 wrote, and that it rejects damaged files
//! and newer formats without changing them. `tests/fixtures/release-0.1.0/README.md` describes the files.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::support::{Account, CommandResult, subdirectories, users};

/// The files are compiled in because the tests also run as a user who can't read the checkout.
macro_rules! fixtures {
    ($($path:literal,)*) => { &[$(($path, include_bytes!(concat!("../fixtures/release-0.1.0/", $path)))),*] };
}

const FIXTURES: &[(&str, &[u8])] = fixtures![
    "assignment/assignment.toml",
    "assignment/exercises/shop/chapter.md",
    "assignment/exercises/shop/lab.toml",
    "assignment/grades/grades.json",
    "assignment/grades/replays/49fd17282128cbce6399248877d5d71a.json",
    "assignment/grades/replays/91bdb4202f1df2f117b9b96d9891219c.json",
    "assignment/grades/replays/d1b845af520d97042877e44e94692623.json",
    "assignment/roster.csv",
    "assignment/secret.txt",
    "assignment/submissions/bob.md",
    "assignment/submissions/submitted.csv",
    "assignment/submissions/week-1-ada.zip",
    "class.json",
    "course/book/src/SUMMARY.md",
    "course/book/src/chapter-7.md",
    "course/labs/chapter-7/lab.toml",
    "docker-flags.txt",
    "handout/assignment.toml",
    "handout/exercises/shop/chapter.md",
    "handout/exercises/shop/lab.toml",
    "handout/sheet.md",
    "progress.json",
    "stopped-lab.tar.gz",
    "student/.typed.json",
    "student/sheet.md",
];

const PROGRESS: &str = ".local/state/swarmlab/progress.json";
const CLASS: &str = ".local/state/swarmlab/class/class.json";
const LAB: &str = "lab-chapter-7";
const LIST_CONFIGS: &str = "docker config ls --format '{{.Name}}' | sort";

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

/// Returns the account of a learner who upgraded swarmlab after `swarmlab stop`.
fn learner() -> Account {
    let account = account();
    account.write(PROGRESS, text("progress.json").replace("@COURSE@", account.home.join("course").to_str().unwrap()));
    account.create_dir(&account.runtime());
    let mut tar = Command::new("tar");
    tar.arg("-xpzf").arg(account.home.join("stopped-lab.tar.gz")).arg("--no-same-owner").current_dir(account.runtime());
    if let Some(uid) = account.user.uid() {
        tar.uid(uid).gid(uid);
    }
    assert!(tar.status().unwrap().success());
    account
}

fn json(account: &Account, args: &[&str]) -> Value {
    let done = CommandResult::of(account.command(args).output().unwrap());
    assert_eq!(done.code, Some(0), "{args:?}: {done:?}");
    serde_json::from_str(&done.out).unwrap()
}

/// Runs the command `line` once with a truncated JSON file and once with a newer format version. The command must name
/// the file in its error and leave the file unchanged.
fn expect_refusals(account: &Account, path: &Path, line: &str) {
    let original = fs::read_to_string(path).unwrap();
    let mut newer: Value = serde_json::from_str(&original).unwrap();
    newer["format_version"] = 999.into();
    for (contents, why) in [(&original[..original.len() / 2], "damaged"), (&newer.to_string(), "newer")] {
        fs::write(path, contents).unwrap();
        account.expect(line, 2, &[path.to_str().unwrap(), why]);
        assert_eq!(fs::read_to_string(path).unwrap(), contents);
    }
    fs::write(path, original).unwrap();
}

#[test]
fn progress_a_stopped_lab_and_its_backup_are_resumed() {
    needs!(Namespaces);
    let account = learner();
    account.expect("start", 0, &["Moved the disks of lab-chapter-7", "Resumed chapter-7 where you left off"]);

    let status = json(&account, &["status", "--format", "json"]);
    let states: Vec<&Value> = status["steps"].as_array().unwrap().iter().map(|step| &step["state"]).collect();
    assert_eq!(states, ["done", "done", "open"]);

    let files = "cat /root/notes.txt && docker exec keeper cat /data/file /written";
    account.expect_on_manager(files, "my notes\nin the volume\nin the container");
    account.expect_on_manager(LIST_CONFIGS, "after-backup\nbefore-backup");
    account.expect("fault ls", 0, &["9999/tcp"]);
    account.expect("check web", 0, &[]);

    only_an_intact_backup_is_restored(&account);
}

fn only_an_intact_backup_is_restored(account: &Account) {
    account.expect("fault kill manager1", 0, &[]);
    let backup = account.labs().join(LAB).join("backup.tar");
    let whole = fs::read(&backup).unwrap();
    let truncated = &whole[..whole.len() - 1024];
    fs::write(&backup, truncated).unwrap();
    account.expect("backup restore manager1", 2, &[backup.to_str().unwrap(), "is damaged"]);
    assert_eq!(fs::read(&backup).unwrap(), truncated);

    // The intact backup takes the swarm back to before the second config.
    fs::write(&backup, &whole).unwrap();
    account.expect("backup restore manager1", 0, &[]);
    account.expect("fault start manager1", 0, &[]);
    account.expect_on_manager(LIST_CONFIGS, "before-backup");
}

#[test]
fn damaged_or_newer_progress_and_lab_state_are_refused_and_left_untouched() {
    needs!(Namespaces);
    let account = learner();
    expect_refusals(&account, &account.home.join(PROGRESS), "start");
    let lab = account.runtime().join(LAB);
    expect_refusals(&account, &lab.join("kept"), "start");
    assert!(lab.join("sandbox.json").exists() && lab.join("nodes/manager1/home/notes.txt").exists());
    assert_eq!(subdirectories(&account.labs()), [] as [&str; 0]);

    account.expect("start", 0, &["Resumed chapter-7 where you left off"]);
    account.expect("stop", 0, &[]);
    expect_refusals(&account, &account.labs().join(LAB).join("kept"), "start");
}

#[test]
fn a_lab_file_runs() {
    needs!(Namespaces);
    let account = account();
    account.expect("run 7 --labs course --format plain", 0, &["`/root/greeting` says hello."]);
}

#[test]
fn a_handout_opens_and_recorded_commands_are_submitted() {
    needs!(Namespaces);
    let mut account = account();
    account.cwd = account.home.join("handout");
    account.expect("start shop", 0, &["Open the shop", "kettle"]);
    account.expect("stop --discard", 0, &[]);

    account.write("handout/.typed.json", text("student/.typed.json"));
    account.expect("submit --yes", 0, &["week-1-ada.zip"]);
    let commands = |sheet: &str| -> Vec<String> {
        sheet.lines().filter(|line| line.starts_with("manager1$")).map(str::to_owned).collect()
    };
    let sheet = fs::read_to_string(account.cwd.join("sheet.md")).unwrap();
    assert_eq!(commands(&sheet), commands(text("student/sheet.md")));
    assert!(account.cwd.join("week-1-ada.zip").is_file());
}

/// Collects the paths of the keys in `old` that are missing from `new` or have a different type there.
fn missing_keys(old: &Value, new: &Value, path: &str, missing: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in old {
                match new.get(key) {
                    Some(now) => missing_keys(value, now, &format!("{path}/{key}"), missing),
                    None => missing.push(format!("{path}/{key}")),
                }
            }
        }
        // The book's exercises may gain or lose checks, so only the elements that exist in both arrays are compared.
        (Value::Array(old), Value::Array(new)) => {
            old.iter().zip(new).for_each(|(old, new)| missing_keys(old, new, path, missing));
        }
        _ if std::mem::discriminant(old) != std::mem::discriminant(new) => missing.push(path.to_owned()),
        _ => {}
    }
}

#[test]
fn an_assignment_gives_its_sheet_and_zip_the_same_grades_without_trusting_the_old_cache() {
    needs!(Namespaces);
    let account = account();
    let replays = account.home.join("assignment/grades/replays");

    // All three answers are replayed although the old cache has them, and its files stay as they are.
    let old_cache = read_files(&replays);
    account.expect("grade assignment/submissions --trusted", 0, &["Replaying 3 answers"]);
    assert!(old_cache.iter().all(|file| read_files(&replays).contains(file)));
    assert!(!account.labs().exists());

    // The grades are the same, and the file keeps every key.
    let old: Value = serde_json::from_str(text("assignment/grades/grades.json")).unwrap();
    let new: Value = serde_json::from_slice(&fs::read(replays.with_file_name("grades.json")).unwrap()).unwrap();
    assert_eq!(marks(&new), marks(&old));
    let mut missing = Vec::new();
    missing_keys(&old, &new, "", &mut missing);
    assert_eq!(missing, [] as [&str; 0]);

    // A second run uses the new cache.
    assert!(!account.expect("grade assignment/submissions --trusted", 0, &[]).contains("Replaying"));
}

/// Returns the path and contents of each file in a directory.
fn read_files(dir: &Path) -> Vec<(PathBuf, String)> {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    files.map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// Returns the student, standing and points of each grade in a `grades.json`.
fn marks(grades: &Value) -> Vec<[Value; 3]> {
    let mark = |grade: &Value| ["student", "standing", "points"].map(|key| grade[key].clone());
    grades["grades"].as_array().unwrap().iter().map(mark).collect()
}

#[test]
fn a_sheet_from_a_newer_release_is_neither_rewritten_nor_graded() {
    let account = account();
    let newer = text("student/sheet.md").replace("- Student:", "- Format: 999\n- Student:");
    let sheet = account.write("handout/sheet.md", &newer);
    account.expect("submit handout --yes", 2, &["handout/sheet.md", "newer"]);
    assert_eq!(fs::read_to_string(sheet).unwrap(), newer);
    let output =
        account.expect("grade handout/sheet.md --assignment assignment --trusted --format json", 0, &["newer"]);
    assert!(!output.contains("Replaying"), "{output}");
}

#[test]
fn an_open_class_continues_with_its_code_and_students() {
    let account = account();
    // A saved live class expires 12 hours after it was last saved.
    let mut class: Value = serde_json::from_str(text("class.json")).unwrap();
    class["at"] = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().into();
    let path = account.write(CLASS, class.to_string());
    let line = "class open assignment --listen 127.0.0.1:0 --format json";
    expect_refusals(&account, &path, line);

    let mut teacher = account.command(&line.split(' ').collect::<Vec<_>>()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(teacher.stdout.take().unwrap());
    let seen = fetch_class(&mut output);
    teacher.kill().unwrap();
    teacher.wait().unwrap();

    let (addresses, page) = seen.unwrap();
    assert!(addresses["class"].as_str().unwrap().ends_with("/AQP4-XTGQ-W5JD-PYN4-3Q2Q"), "{addresses}");
    assert!(page.contains(r#""Ada""#), "{page}");
}

/// Reads the addresses that `class open` prints, and returns them with the dashboard's `class.json`. It doesn't panic,
/// so that the caller can stop the server first.
fn fetch_class(output: &mut impl BufRead) -> Result<(Value, String), Box<dyn std::error::Error>> {
    let mut first_line = String::new();
    output.read_line(&mut first_line)?;
    let addresses: Value = serde_json::from_str(&first_line)?;
    let url = addresses["page"].as_str().unwrap_or_default().trim_start_matches("http://");
    let (host, key) = url.split_once('/').ok_or("no page")?;

    let mut stream = TcpStream::connect(host)?;
    write!(stream, "GET /{key}/class.json HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    Ok((addresses, page))
}

#[test]
fn every_docker_command_and_flag_is_still_offered() {
    let user = users().remove(0);
    let commands: Vec<_> = text("docker-flags.txt").lines().filter(|line| line.starts_with("docker")).collect();
    assert!(commands.len() > 100);

    for (command, flags) in commands.iter().map(|line| line.split_once(':').unwrap()) {
        // Use `--help` to find out which flags the command accepts. This is reliable, because the help text and the
        // parser are generated from the same declarations.
        let mut help = user.command(&command.split(' ').chain(["--help"]).collect::<Vec<_>>());
        // Point `DOCKER_HOST` at a socket that doesn't exist, so that a command that ignores `--help` can't reach this
        // machine's Docker daemon.
        help.env("DOCKER_HOST", format!("unix://{}/no.sock", user.state().display()));
        let help = CommandResult::of(help.output().unwrap()).out;
        assert!(
            help.contains(&format!("Usage:  {command} ")) || help.contains(&format!("Usage:  {command}\n")),
            "{help}"
        );

        for flag in flags.split_whitespace() {
            assert!(help.lines().any(|line| declares_flag(line, flag)), "{command} {flag}");
        }
    }
}

/// Returns whether `flag` is one of the first two words of a help line, as in `-q, --quiet`.
fn declares_flag(line: &str, flag: &str) -> bool {
    line.split([' ', ',']).filter(|word| !word.is_empty()).take(2).any(|word| word == flag)
}
