//! Tests labs whose home directory is on overlayfs, as in a Docker container.
#![allow(clippy::unwrap_used)]

use std::fs;

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::private_machine;
use crate::support::{Account, users};

const CHAPTER: &str = include_str!("../fixtures/release-0.2.0/course/book/src/chapter-7.md");
const LAB: &str = include_str!("../fixtures/release-0.2.0/course/labs/chapter-7/lab.toml");

fn move_home_to_overlayfs(account: &mut Account) {
    let layers = tempfile::tempdir_in("/run").unwrap().keep();
    ["lower", "upper", "work"].iter().for_each(|name| account.create_dir(&layers.join(name)));
    let options = format!("lowerdir={0}/lower,upperdir={0}/upper,workdir={0}/work", layers.display());
    mount(Some("overlay"), &account.home, Some("overlay"), MsFlags::empty(), Some(options.as_str())).unwrap();

    account.state_dir = Some(account.home.join("s"));
    account.user.env.push(("XDG_CACHE_HOME", account.home.join(".cache").into()));
}

#[test]
fn containers_and_cached_images_keep_their_deletions_across_a_stop() {
    private_machine::run(|| {
        for mut account in users().into_iter().map(Account::new) {
            move_home_to_overlayfs(&mut account);
            account.write("book/src/SUMMARY.md", "");
            account.write("book/src/chapter-7.md", CHAPTER);
            account.write("labs/chapter-7/lab.toml", LAB);
            account.expect("doctor", 0, &["in memory until `swarmlab stop`"]);
            account.expect("start 7", 0, &[]);

            let build = "printf 'FROM swarmlab/web:1.0\nRUN mkdir /d; touch /d/a /d/b /d/c\nRUN rm /d/a' | docker build -qt tea:1 -";
            account.expect_on_manager(&format!("{build} >/dev/null; docker save -o tea.tar tea:1"), "");
            account.expect_on_manager("docker run -d --name own tea:1 >/dev/null; docker exec own rm /d/b", "");
            account.expect("cp manager1:tea.tar .", 0, &[]);
            account.expect("image load tea.tar", 0, &["Loaded tea:1"]);

            for _ in 0..2 {
                assert!(!account.expect("stop", 0, &[]).contains("Warning"));
                account.expect("start", 0, &["Resumed"]);
                account.expect_on_manager("docker start own && docker exec own ls /d", "own\nc");
            }
            account.expect("stop --discard", 0, &[]);

            // A lab on an ordinary disk can't link to the cached layer that lacks its deletion.
            account.state_dir = Some(account.user.state());
            account.expect("start 7", 0, &[]);
            account.expect_on_manager("docker run -q --rm --entrypoint ls tea:1 /d", "b\nc");
            account.expect("stop --discard", 0, &[]);

            assert!(fs::read_dir(account.home.join("s")).unwrap().all(|entry| !entry.unwrap().path().is_dir()));
            umount2(&account.home, MntFlags::MNT_DETACH).unwrap();
        }
    });
}
