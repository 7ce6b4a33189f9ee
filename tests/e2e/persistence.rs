//! Tests that a learner's lab survives logout, reboot and power loss, and that temporary clusters leave nothing in the
//! home directory.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::support::{Account, eventually, subdirectories, users};

const CHAPTER: &str = "# A lab\n\n```exercise {step=note}\nCreate `/root/note`.\n```\n";
const LAB: &str = r#"
format_version = 1
title = "A lab"
[cluster]
managers = 1
workers = 1
[[step]]
id = "note"
kind = "exercise"
hints = ["`touch` creates a file."]
solution = ["manager1$ touch /root/note"]
reset = ["manager1$ rm /root/note"]
[[step.check]]
kind = "command"
node = "manager1"
run = "ls /root"
expect = { contains = "note" }
words = "`/root/note` exists."
"#;
const NAME: &str = "lab-chapter-7";
const RESUMED: &str = "Resumed chapter-7 where you left off";
const GONE: &str = "The disks of chapter-7 are gone";

fn accounts() -> impl Iterator<Item = Account> {
    users().into_iter().map(|user| {
        let account = Account::new(user);
        account.write("book/src/SUMMARY.md", "");
        account.write("book/src/chapter-7.md", CHAPTER);
        account.write("labs/chapter-7/lab.toml", LAB);
        account
    })
}

/// Starts the lab and creates a file, a volume, a config, a running container with changed files and a stopped container.
fn start_and_work(account: &Account) {
    assert!(!account.expect("start 7", 0, &[]).contains(GONE));
    let work = "set -e; { echo file > /root/mine; echo x | docker config create settings -; \
                docker run -d --name idle swarmlab/tools:1.0 sleep 100000; docker kill idle; \
                docker run -d --name busy -v mine:/data swarmlab/tools:1.0 sleep 100000; \
                docker exec busy sh -c 'echo volume > /data/file; echo layer > /file; rm /etc/os-release'; } > /dev/null";
    account.expect_on_manager(work, "");
}

fn expect_work(account: &Account) {
    let look = "cat /root/mine; docker exec busy sh -c 'cat /data/file /file; test -e /etc/os-release || echo deleted'; \
                docker config ls --format '{{.Name}}'; docker ps --format '{{.Names}}'";
    account.expect_on_manager(look, "file\nvolume\nlayer\ndeleted\nsettings\nbusy");
}

fn expect_nothing_left(account: &Account) {
    let left = [account.labs(), account.runtime()].map(|dir| subdirectories(&dir)).concat();
    assert_eq!(left, [] as [&str; 0], "as {}", account.user.name());
}

#[test]
fn a_lab_survives_logout_and_power_loss_whether_stopped_or_running() {
    needs!(Namespaces);
    for account in accounts() {
        start_and_work(&account);
        account.expect("stop", 0, &[]);
        assert_eq!(subdirectories(&account.runtime()), [] as [&str; 0]);
        account.log_out();
        account.expect("start", 0, &[RESUMED]);
        expect_work(&account);

        // Logging out deletes the lab's sockets, but its processes keep running.
        account.expect("fault block worker1 --port 9999/tcp", 0, &[]);
        account.log_out();
        account.expect("start", 0, &[RESUMED]);
        expect_work(&account);
        account.expect("fault ls", 0, &["9999/tcp"]);

        // After a power loss, the work is still there and the healed fault doesn't return.
        account.expect("fault heal", 0, &[]);
        account.cut_power();
        account.log_out();
        account.expect("start --at note", 2, &["before the lab was interrupted"]);
        account.expect("start", 0, &[RESUMED]);
        expect_work(&account);
        assert!(!account.expect("fault ls", 0, &[]).contains("9999"));

        account.expect("stop --discard", 0, &[]);
        expect_nothing_left(&account);
    }
}

#[test]
fn start_reports_disks_that_are_gone_unless_they_were_discarded() {
    needs!(Namespaces);
    let account = accounts().last().unwrap();
    account.expect("start 7", 0, &[]);
    account.expect("stop", 0, &[]);
    let disk = account.labs().join(NAME).join("nodes/worker1/data");
    fs::rename(&disk, account.home.join("disk")).unwrap();
    account.expect("start", 2, &[disk.to_str().unwrap(), "is missing"]);
    fs::rename(account.labs().join(NAME), account.home.join("lab")).unwrap();
    account.expect("start", 0, &[GONE]);

    account.expect("stop", 0, &[]);
    account.expect("stop --discard", 0, &["Deleted the cluster"]);
    expect_nothing_left(&account);
    assert!(!account.expect("start", 0, &[]).contains(GONE));
}

#[test]
fn a_lab_in_the_runtime_directory_moves_to_another_file_system_with_its_owners() {
    needs!(Namespaces);
    for mut account in accounts() {
        // Keep the disks in the runtime directory, as release 0.1.0 did.
        account.state_dir = Some(account.runtime());
        start_and_work(&account);
        account.expect("stop", 0, &[]);
        assert!(!account.labs().exists(), "SWARMLAB_STATE_DIR holds the disks too");
        let file = "nodes/manager1/data/volumes/mine/_data/file";
        let owner = account.runtime().join(NAME).join(file).metadata().unwrap().uid();

        // The next start moves the disks to the home directory, where they survive a logout.
        account.state_dir = None;
        account.expect("start", 0, &["Moved the disks of lab-chapter-7", RESUMED]);
        assert_eq!(account.labs().join(NAME).join(file).metadata().unwrap().uid(), owner);
        account.expect("stop", 0, &[]);
        account.log_out();
        account.expect("start", 0, &[RESUMED]);
        expect_work(&account);
        account.expect("stop --discard", 0, &[]);
        expect_nothing_left(&account);
    }
}

#[test]
fn a_lab_in_swarmlab_state_dir_survives_power_loss() {
    needs!(Namespaces);
    let mut account = accounts().last().unwrap();
    account.state_dir = Some(account.runtime());
    start_and_work(&account);
    account.cut_power();
    // The kernel releases a killed process's lock slightly after the process's command line disappears from `/proc`, so
    // poll.
    eventually("the lab is down", || {
        let clusters = account.expect("cluster ls", 0, &[]);
        if clusters.contains(NAME) { Err(clusters) } else { Ok(()) }
    });
    account.expect("start", 0, &[RESUMED]);
    expect_work(&account);
    account.expect("stop --discard", 0, &[]);
    expect_nothing_left(&account);
}

#[test]
fn a_lab_still_starts_and_warns_if_the_home_directory_cannot_hold_disks() {
    needs!(Namespaces);
    let account = accounts().last().unwrap();
    account.write(account.labs(), "a file is in the way");
    account.expect("start 7", 0, &["may be lost when you log out", "SWARMLAB_STATE_DIR"]);
    account.expect("stop", 0, &[]);
    account.expect("start", 0, &[RESUMED]);
}

#[test]
fn throw_away_clusters_do_not_touch_the_persistent_directory() {
    needs!(Namespaces);
    let account = accounts().last().unwrap();
    for line in ["run 7", "verify 7"] {
        account.expect(line, 0, &[]);
        assert!(!account.labs().exists(), "{line}");
    }
    expect_nothing_left(&account);
}
