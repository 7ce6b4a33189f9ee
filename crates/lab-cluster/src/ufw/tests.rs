//! Tests of parsing and storage. `tests/e2e/firewall.rs` compares the output with the real program's, and sends packets.

use std::fs;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::command::{self, Command};
use super::firewall::{Edit, Firewall, MAX_RULES, Traffic};
use super::rule::{self, Action, Family};
use super::status::{self, View};
use super::store::Store;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/ufw-1");

fn any_words() -> impl Strategy<Value = Vec<String>> {
    let start = "(delete |insert [0-3] |prepend )?(allow|deny|reject)( in| out)?( on (eth0|br-\\+))?";
    let ports = "(ssh|[0-9]{1,5}([,:][0-9]{1,5}){0,2})";
    let address = "(any|10\\.1\\.2\\.3(/[0-9]{1,2})?|fd00::1(/[0-9]{1,3})?)";
    let clause = format!(" ((from|to) {address}( port {ports})?|proto (tcp|udp|esp))");
    let line =
        format!("{start}( {ports}(/tcp|/udp)?|({clause}){{0,3}})( comment [a-zé#_']{{0,9}})?( \\PC{{0,3}}){{0,1}}");

    let words = |line: String| line.split(' ').map(|word| word.replace('_', " ")).collect();
    proptest::string::string_regex(&line).unwrap().prop_map(words)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn whatever_commands_configure_is_read_back(commands in proptest::collection::vec(any_words(), 60)) {
        let mut firewall = Firewall::default();
        for words in &commands {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            if let Ok(Command::Edit(edit, rule, families)) = command::parse(&words) {
                let _ = firewall.edit(edit, &rule, &families);
            }
        }

        let dir = tempfile::tempdir().unwrap();
        Store::at(dir.path()).write(&firewall).unwrap();
        prop_assert_eq!(Store::at(dir.path()).read().unwrap(), firewall);
    }
}

#[test]
fn the_first_format_is_read() {
    let firewall = Store::at(FIXTURE.as_ref()).read().unwrap();
    assert!(firewall.is_enabled);
    assert_eq!(Traffic::ALL.map(|traffic| firewall.policy(traffic)), [Action::Reject, Action::Allow, Action::Deny]);
    assert_eq!(Family::ALL.map(|family| firewall.list(family).len()), [3, 2]);

    let table = status::table(&firewall, View::Numbered);
    assert!(
        table.contains("[ 2] 2377,7946/tcp              ALLOW IN    10.77.0.0/24               # the swarm\n"),
        "{table}"
    );
}

#[test]
fn a_file_from_windows_is_read_and_a_damaged_one_is_named_until_a_reset() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::at(dir.path());
    fs::write(dir.path().join("ufw.conf"), "\u{feff}ENABLED=yes\r\n").unwrap();
    assert!(store.read().unwrap().is_enabled);

    for (name, text, expected) in [
        ("user.rules", "# mine\nallow 99999\n".to_owned(), "user.rules, line 2: Bad port."),
        ("user6.rules", "allow from 10.0.0.1".to_owned(), "user6.rules, line 1: IPv4 addresses belong in user.rules"),
        ("user.rules", "#".repeat(300 << 10), "user.rules: it is larger than 256 KiB"),
        ("ufw.conf", "ENABLED=maybe".to_owned(), "ufw.conf, line 1: Invalid token 'maybe'."),
        ("ufw.conf", "FORMAT_VERSION=2".to_owned(), "format version 2 needs a newer swarmlab"),
    ] {
        fs::write(dir.path().join(name), &text).unwrap();
        let message = store.read().unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");

        store.reset("old").unwrap();
        assert_eq!(store.read().unwrap(), Firewall::default());
        assert_eq!(fs::read_to_string(dir.path().join(format!("{name}.old"))).unwrap(), text);
    }
}

#[test]
fn the_number_of_rules_is_limited() {
    let mut firewall = Firewall::default();
    for port in 1..=MAX_RULES + 1 {
        let (rule, families) = rule::parse(&["allow", &port.to_string()]).unwrap();
        assert_eq!(firewall.edit(Edit::Append, &rule, &families).is_ok(), port <= MAX_RULES);
    }
}
