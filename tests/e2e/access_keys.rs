//! Tests that the address of one web page never opens another.
#![allow(clippy::unwrap_used)]

use std::os::unix::fs::MetadataExt;

use crate::server::Server;
use crate::support::{Account, has_web_libraries, users};

/// The key that release 0.2.0 printed for both `console` and `serve`.
const SHARED_KEY: &str = include_str!("../fixtures/release-0.2.0/page.key");

#[test]
fn each_page_accepts_only_its_own_key_and_none_accepts_the_released_one() {
    needs!(Namespaces);
    if !has_web_libraries() {
        return;
    }

    // The account starts with the one key that an earlier release used for all pages.
    let account = Account::new(users().pop().unwrap());
    let shared_key_file = account.write(".local/state/swarmlab/page.key", SHARED_KEY);
    account.expect("new course", 0, &[]);
    account.expect("start first-lab --labs course", 0, &[]);

    let lines = ["serve --labs course --port 0", "console --port 0", "console --allow-changes --port 0"];
    let start = |line: &str| Server::start(account.command(&line.split(' ').collect::<Vec<_>>()), "Ctrl-C");
    let servers = lines.map(start);
    let keys: Vec<&str> = servers.iter().map(Server::key).chain([SHARED_KEY]).collect();

    for (line, server) in lines.into_iter().zip(&servers) {
        let mut accepted_keys = keys.clone();
        accepted_keys.retain(|key| server.get(&format!("/{key}/")).starts_with("HTTP/1.1 200"));
        assert_eq!(accepted_keys, [server.key()], "{line}");
        assert_eq!(start(line).key(), server.key(), "{line}: an open page must be able to reconnect");
    }

    assert!(!shared_key_file.exists());
    assert_eq!(shared_key_file.with_file_name("serve.key").metadata().unwrap().mode() & 0o777, 0o600);
}
