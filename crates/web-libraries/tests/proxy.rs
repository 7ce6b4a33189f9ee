//! Tests how the build script follows Cargo's proxy setting.
#![allow(clippy::unwrap_used)]

#[path = "../proxy.rs"]
mod proxy;

use std::fs;
use std::process::Command;

#[test]
fn the_variable_beats_the_nearest_configuration_which_beats_the_users() {
    let root = tempfile::tempdir().unwrap();
    let configure = |dir: &str, text: &str| {
        fs::create_dir_all(root.path().join(dir)).unwrap();
        fs::write(root.path().join(dir).join("config.toml"), text).unwrap();
    };
    let find = |from_variable: Option<&str>| {
        let variable = |name: &str| match name {
            "CARGO_HTTP_PROXY" => from_variable.map(Into::into),
            "CARGO_HOME" => Some(root.path().join("cargo").into()),
            _ => None,
        };
        proxy::find(&root.path().join("work/checkout/package"), variable).unwrap()
    };

    configure("cargo", "\u{feff}[http]\r\nproxy = 'user:1'\r\n");
    configure("work/checkout/.cargo", "[http]\ntimeout = 5\n");
    assert_eq!(find(None), "user:1");

    configure("work/.cargo", "http.proxy = \"nearest:2\"");
    assert_eq!(find(None), "nearest:2");
    assert_eq!(find(Some("variable:3")), "variable:3");
}

#[test]
fn the_setting_replaces_the_environments_proxy() {
    let mut client = Command::new("sh");
    client.args(["-c", "echo $http_proxy $https_proxy $ALL_PROXY"]).env("ALL_PROXY", "other:1");
    proxy::apply("ours:2".as_ref(), &mut client);
    assert_eq!(client.output().unwrap().stdout, b"ours:2 ours:2\n");
}
