//! Tests what lasts between commands outside a chapter's steps: playgrounds, stopping, local ports and disk space.
#![allow(clippy::unwrap_used)]

use std::fs;

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::private_machine;
use crate::support::{Account, eventually, processes, users};

/// Deletes the playground `play`, even if the test fails.
struct Playground(Account);

impl Drop for Playground {
    fn drop(&mut self) {
        let _ = self.0.command(&["cluster", "down", "play"]).output();
    }
}

fn await_no_process(account: &Account) {
    eventually("the lab has stopped", || match processes(&format!("{}/", account.runtime().display())) {
        left if left.is_empty() => Ok(()),
        left => Err(format!("{left:?}")),
    });
}

#[test]
fn a_playground_lasts_until_it_is_deleted() {
    needs!(Namespaces);
    for user in users() {
        let Playground(account) = &Playground(Account::new(user));
        account.expect("cluster up play --workers 1", 0, &["cluster stop play", "deletes its files"]);
        account.expect_on_manager("echo tea > note; docker volume create orders", "orders");
        account.expect("fault kill worker1", 0, &[]);

        account.cut_power();
        account.expect("cluster up play --workers 2", 2, &["manager1 worker1", "cluster down play"]);
        account.expect("cluster up play --foreground", 2, &["stopped cluster"]);
        account.expect("cluster up play", 0, &["Resumed play"]);
        account.expect_on_manager("echo $(cat note; docker volume ls -q)", "tea orders");
        account.expect("fault ls", 0, &["worker1"]);

        for _twice in 0..2 {
            account.expect("cluster stop play", 0, &["cluster up play"]);
        }
        account.expect("shell --cluster play -- true", 2, &["it's stopped"]);
        account.expect("cluster ls", 0, &["Stopped: play"]);
        account.expect("cluster down play", 0, &[]);
        assert!(!account.labs().join("play").exists());
    }
}

#[test]
fn a_resumed_playground_has_a_leader_and_ready_nodes() {
    needs!(Namespaces);
    let Playground(account) = &Playground(Account::new(users().pop().unwrap()));
    account.expect("cluster up play --managers 3 --workers 1", 0, &[]);
    account.expect("cluster stop play", 0, &[]);

    account.expect("cluster up play", 0, &["Resumed play"]);
    account.expect("shell --cluster play -- docker node ls --format {{.Status}}", 0, &[&"Ready\n".repeat(4)]);
}

#[test]
fn another_login_reaches_and_stops_the_lab() {
    needs!(Namespaces);
    let account = Account::new(users().pop().unwrap());
    let other = account.user.folder("other");
    let elsewhere =
        |args: &[&str]| account.command(args).env("XDG_RUNTIME_DIR", &other).output().unwrap().status.success();

    account.expect("start 7", 0, &[]);
    assert!(elsewhere(&["shell", "--", "touch", "note"]) && elsewhere(&["stop"]));
    await_no_process(&account);

    // This session can't see the first one's sockets, as with a private /tmp.
    account.expect("start", 0, &["Resumed"]);
    let link = account.labs().join("lab-chapter-7/used-by");
    std::os::unix::fs::symlink("/nowhere/lab-chapter-7", link.with_extension("new")).unwrap();
    fs::rename(link.with_extension("new"), link).unwrap();
    assert!(elsewhere(&["stop"]));
    await_no_process(&account);

    account.expect("start", 0, &["Resumed"]);
    account.expect_on_manager("ls", "note");
}

#[test]
fn a_lab_stops_on_a_full_disk_and_loses_no_file() {
    needs!(Namespaces);
    private_machine::run(|| {
        let account = Account::new(users().remove(0));
        let disk = account.home.join(".local");
        account.create_dir(&disk);
        mount(Some("small"), &disk, Some("tmpfs"), MsFlags::empty(), Some("size=32m")).unwrap();
        account.expect("start 7", 0, &[]);
        account.expect_on_manager("echo tea | tee note", "tea");

        for (command, code, message) in [("stop", 0, "Shut down"), ("stop --discard", 2, "stopped, but not deleted")] {
            fs::write(disk.join("fill"), vec![1; 32 << 20]).unwrap_err();
            account.expect(command, code, &[message]);
            await_no_process(&account);

            fs::remove_file(disk.join("fill")).unwrap();
            account.expect("start", 0, &["Resumed"]);
            account.expect_on_manager("cat note", "tea");
        }

        account.expect("stop --discard", 0, &[]);
        umount2(&disk, MntFlags::MNT_DETACH).unwrap();
    });
}

#[test]
fn a_substitute_port_gives_way_to_a_published_one() {
    needs!(Namespaces);
    private_machine::run(|| {
        let _taken = std::net::TcpListener::bind("127.0.0.1:80").unwrap();
        let Playground(account) = &Playground(Account::new(users().pop().unwrap()));
        account.expect("cluster up play", 0, &[]);

        for (port, expected) in [(80, &["8080"][..]), (8080, &["10080", "8080"])] {
            account.expect(&format!("shell -- docker service create -d -p {port}:80 swarmlab/web:1.0"), 0, &[]);
            eventually("the ports are forwarded", || {
                let listed = account.expect("cluster ports play", 0, &[]);
                let local = listed.split("localhost:").skip(1).filter_map(|rest| rest.split_whitespace().next());
                if local.eq(expected.iter().copied()) { Ok(()) } else { Err(listed) }
            });
        }
    });
}

#[test]
fn disk_removes_only_what_is_chosen_and_what_swarmlab_wrote() {
    needs!(Namespaces);
    for user in users() {
        let account = Account::new(user);
        let disk = |args: &str, code| {
            let mut command = account.command(&Vec::from_iter(args.split(' ')));
            // The tests of one user share a cache.
            let done = command.env("XDG_CACHE_HOME", account.home.join("cache")).output().unwrap();
            assert_eq!(done.status.code(), Some(code), "{args}: {done:?}");
            String::from_utf8([done.stdout, done.stderr].concat()).unwrap()
        };

        account.expect("start 7", 0, &[]);
        account.expect_on_manager(
            "mkdir db; head -c 9000000 /dev/urandom > db/rows; chown -R 999 db; chmod 0 db; echo ok",
            "ok",
        );
        assert!(disk("disk rm --all --yes", 2).contains("in use"));
        account.expect("stop", 0, &[]);

        let listed: serde_json::Value = serde_json::from_str(&disk("disk --format json", 0)).unwrap();
        assert!(listed["items"][0]["size"].as_u64() > Some(9_000_000), "{listed}");
        assert!(disk("disk rm lab-chapter-7", 2).contains("--yes"));
        assert!(disk("disk rm .. --yes", 2).contains("lists no"));
        disk("disk rm lab-chapter-7 --yes", 0);
        assert!(disk("disk", 0).contains("progress") && !account.labs().join("lab-chapter-7").exists());

        let own = account.write("cache/swarmlab/my-notes", "mine");
        disk("disk rm --all --yes", 0);
        let state = account.home.join(".local/state/swarmlab");
        let left = || std::process::Command::new("find").arg(&state).output().unwrap().stdout;
        assert!(own.exists() && !state.exists(), "{}", String::from_utf8_lossy(&left()));
    }
}
