//! Finds Cargo's proxy setting, which Cargo doesn't pass to build scripts.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns `CARGO_HTTP_PROXY`, or else `http.proxy` from the configuration that is nearest to `package`, or else from the user's.
/// `variable` looks up an environment variable.
pub fn find(package: &Path, variable: impl Fn(&str) -> Option<OsString>) -> Option<OsString> {
    if let Some(proxy) = variable("CARGO_HTTP_PROXY") {
        return Some(proxy);
    }

    let default_home = variable("HOME").map(|home| Path::new(&home).join(".cargo"));
    let cargo_home = variable("CARGO_HOME").map(PathBuf::from).or(default_home);
    let mut directories = package.ancestors().map(|dir| dir.join(".cargo")).chain(cargo_home);
    directories.find_map(|dir| configured_in(&dir))
}

/// Makes curl or wget use `proxy`, or none if it is empty. It may contain a password, so it stays off the command line.
pub fn apply(proxy: &OsStr, client: &mut Command) {
    client.env("http_proxy", proxy).env("https_proxy", proxy);
    for fallback in ["HTTPS_PROXY", "all_proxy", "ALL_PROXY"] {
        client.env_remove(fallback);
    }
}

fn configured_in(dir: &Path) -> Option<OsString> {
    // Cargo prefers the older name.
    let text = ["config", "config.toml"].iter().find_map(|name| fs::read_to_string(dir.join(name)).ok())?;
    let config: toml::Table = text.parse().ok()?;
    config.get("http")?.get("proxy")?.as_str().map(OsString::from)
}
