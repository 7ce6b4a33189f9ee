//! Tests of the parser. `dockerd --validate` gives the same verdicts, but its wording varies with the version of Go.
#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::*;

fn first_line(text: &str) -> String {
    parse(text.as_bytes()).mistakes.first().map(|mistake| mistake.line("F")).unwrap_or_default()
}

fn settings(file: &Value) -> Settings {
    let parsed = parse(file.to_string().as_bytes());
    assert_eq!((parsed.mistakes, parsed.ignored), (vec![], vec![]));
    parsed.settings
}

#[test]
fn mistakes_in_the_form_have_dockers_messages() {
    let table = r#"
        {"debug": true,} => invalid character '}' looking for beginning of object key string
        {"labels": ["a=b",]} => invalid character ']' looking for beginning of value
        {'debug': true} => invalid character '\'' looking for beginning of object key string
        {“debug”: true} => invalid character 'â' looking for beginning of object key string
        // note => invalid character '/' looking for beginning of value
        {"debug": true # note} => invalid character '#' after object key:value pair
        {"debug": true "mtu": 1} => invalid character '"' after object key:value pair
        {"labels": ["a=b" "c=d"]} => invalid character '"' after array element
        {"debug" true} => invalid character 't' after object key
        {"debug": True} => invalid character 'T' looking for beginning of value
        {"debug": tru} => invalid character '}' in literal true (expecting 'e')
        {"debug": true => unexpected end of JSON input
        {"debug": true}{"mtu": 1} => invalid character '{' after top-level value
        {"data-root": "C:\data"} => invalid character 'd' in string escape code
        {"mtu": 01} => invalid character '1' after object key:value pair
        [] => json: cannot unmarshal array into Go value of type map[string]interface {}
        {"Debug": true, "x": 1} => the following directives don't match any configuration option: Debug, x
        {"mtu": "1", "labels": {"a": "b"}} => the following directives don't match any configuration option: a
        {"log-opt": {"max-size": "1m"}} => the following directives don't match any configuration option: max-size
        {"mtu": 1.5} => json: cannot unmarshal number 1.5 into Go struct field Config.mtu of type int
        {"iptables": "false"} => json: cannot unmarshal string into Go struct field Config.iptables of type bool
        {"labels": "a=b"} => json: cannot unmarshal string into Go struct field Config.labels of type []string
        {"log-opts": {"max-file": 3}} => json: cannot unmarshal number into Go struct field Config.log-opts of type string
        {"default-address-pools": [{"base": "10.0.0.0", "size": 24}]} => netip.ParsePrefix("10.0.0.0"): no '/'
        {"dns": ["x"]} => ParseAddr("x"): unable to parse IP"#;
    for (text, message) in table.trim().lines().map(|row| row.trim().split_once(" => ").unwrap()) {
        let kind = if message.contains("directives") { "" } else { "invalid JSON: " };
        assert_eq!(first_line(text), format!("unable to configure the Docker daemon with file F: {kind}{message}"));
    }
    assert!(first_line(&"[".repeat(60_000)).ends_with("exceeded max depth"));
}

#[test]
fn invalid_values_have_dockers_messages() {
    let table = r#"
        {"labels": ["a"]} => flags failed: bad attribute format: a
        {"labels": ["com.docker.a=1"]} => are reserved for internal use
        {"labels": ["a=1", "a=2"]} => conflict labels for a=1 and a=2
        {"node-generic-resources": ["gpu"]} => incorrect term gpu, missing '=' or malformed expression
        {"bip": "x", "mtu": -1} => flags failed: invalid default MTU: -1
        {"log-level": "loud"} => flags failed: invalid logging level: loud
        {"dns-search": ["1"]} => flags failed: 1 is not a valid domain
        {"registry-mirrors": ["x"]} => no scheme specified for "x": must use either 'https://' or 'http://'
        {"registry-mirrors": ["http://a:b@x"]} => username/password not allowed in URI "http://a:xxxxx@x"
        {"insecure-registries": ["ftp://x"]} => failed to start daemon: insecure registry ftp://x should not contain '://'
        {"log-opts": {"x": "3"}} => failed to set log opts: unknown log opt 'x' for json-file log driver
        {"log-driver": "x", "log-opts": {"a": "b"}} => error looking up logging plugin x: plugin "x" not found
        {"bip": "10.0.0.1"} => parse bip failed: invalid CIDR address: 10.0.0.1
        {"default-address-pools": [{"base": "10.0.0.0/16", "size": 8}]} => than the target size of that pool (/8)
        {"default-address-pools": [{"base": "10.0.0.0/16"}]} => is not in canonical form
        {"metrics-addr": "9323"} => error parsing tcp address: address 9323: missing port in address"#;
    for (text, message) in table.trim().lines().map(|row| row.trim().split_once(" => ").unwrap()) {
        assert!(first_line(text).ends_with(message), "{text}: {}", first_line(text));
    }
}

#[test]
fn files_are_read_as_editors_save_them() {
    let text = "\u{feff}{\r\n  \"debug\": true\r\n}\r\n";
    let little_endian = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big_endian = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [text.as_bytes().to_vec(), little_endian, big_endian] {
        assert_eq!(parse(&bytes).settings.debug, Some(true));
    }

    for empty in ["", " \n", "\u{feff}", "{}", "null", r#"{"debug": null, "bip": ""}"#] {
        let parsed = parse(empty.as_bytes());
        assert_eq!((parsed.settings, parsed.mistakes), (Settings::default(), vec![]), "{empty}");
    }
    assert!(parse(b"{\"a\xe4\": 1}").mistakes[0].to_string().ends_with("invalid UTF-8"));
}

#[test]
fn values_are_normalized() {
    let read = settings(&json!({
        "insecure-registries": ["http://reg:5000", "10.0.0.0/8"],
        "metrics-addr": ":9323",
        "shutdown-timeout": -1,
        "node-generic-resources": ["a=1,b=2"],
        "default-address-pools": [{"Base": "10.9.8.7/16", "Size": 24}],
    }));
    assert_eq!(read.insecure_registries.unwrap(), ["reg:5000", "10.0.0.0/8"]);
    assert_eq!(read.metrics_addr.unwrap().to_string(), "0.0.0.0:9323");
    assert_eq!(read.shutdown_timeout, Some(Duration::MAX));
    assert_eq!(read.generic_resources, ["a=1", "b=2"]);
    assert_eq!(read.networks.pools[0].base().to_string(), "10.9.0.0/16");
}

#[test]
fn valid_keys_without_an_effect_are_named() {
    let file = json!({
        "data-root": "/x", "proxies": {"http-proxy": "http://x"}, "log-driver": "journald", "log-opts": {"tag": "x"},
    });
    let parsed = parse(file.to_string().as_bytes());
    let keys: Vec<&str> = parsed.ignored.iter().map(|ignored| ignored.key.as_str()).collect();
    assert_eq!(keys, ["data-root", "proxies", "log-driver", "log-opts"]);
    assert_eq!((parsed.settings, parsed.mistakes), (Settings::default(), vec![]));
}

#[test]
fn a_mistake_spoils_only_its_own_key() {
    let parsed = parse(br#"{"graph": "/x", "mtu": "1", "labels": ["a"], "insecure-registries": ["reg:5000"]}"#);
    assert_eq!(parsed.mistakes.len(), 3);
    assert_eq!(parsed.settings, settings(&json!({"insecure-registries": ["reg:5000"]})));
}

#[test]
fn a_key_of_the_upper_list_replaces_all_its_entries_in_the_lower() {
    let lower = ["gpu=a", "gpu=b", "ssd=1"].map(str::to_owned);
    assert_eq!(merge_pairs(&lower, &["gpu=c".to_owned()]), ["ssd=1", "gpu=c"]);
}

const SAMPLE: &str = r#"{"labels": ["a=b\u00e4"], "log-driver": "local", "log-opts": {"max-size": "10m"}, "debug": true,
    "mtu": 1400, "bip": "10.1.0.1/24", "default-address-pools": [{"base": "10.2.0.0/16", "size": 24}], "builder": -1.5e+1,
    "dns": ["10.0.0.1"], "metrics-addr": "0.0.0.0:9323", "registry-mirrors": ["http://m:5000"], "tls": null,
    "insecure-registries": ["m:5000"], "node-generic-resources": ["gpu=2"], "shutdown-timeout": 3}"#;

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn a_typo_is_a_syntax_error_exactly_if_it_breaks_the_json(
        at in 0..SAMPLE.len(),
        removed in 0..3usize,
        typed in "[ -~\n\tä“]{0,2}",
    ) {
        let text = format!("{}{typed}{}", &SAMPLE[..at], SAMPLE.get(at + removed..).unwrap_or_default());
        let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
        prop_assert_eq!(syntax::check(&text).is_ok(), is_json, "{}", text);

        let parsed = parse(text.as_bytes());
        prop_assert!(is_json || (parsed.mistakes.len() == 1 && parsed.settings == Settings::default()));
    }

    #[test]
    fn arbitrary_bytes_set_nothing(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
        prop_assert_eq!(parse(&bytes).settings, Settings::default());
    }
}
