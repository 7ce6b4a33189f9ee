//! Starts dockerd in a node, with the lab's settings and the node's `/etc/docker/daemon.json`.
//!
//! The lab's settings become flags, so that dockerd reads, checks and reloads the file itself. But dockerd refuses a
//! setting that is both a flag and in the file. In that case it gets a merged copy of the file instead.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::{fs, io};

use node_daemon::{DAEMON_JSON, daemon_json_object, merge_pairs};
use serde_json::{Map, Value};

/// The first argument that selects this mode.
pub const MODE: &str = "start-dockerd";

/// Where the merged copy is written.
const MERGED: &str = "/run/docker-daemon.json";

type Settings = Map<String, Value>;

/// Replaces this process with dockerd, and passes `args` on. Standard input holds the lab's settings.
pub fn main(args: &[OsString]) -> ExitCode {
    let error = match settings_args() {
        Ok(settings) => Command::new("dockerd").args(args).args(settings).exec(),
        Err(error) => error,
    };
    eprintln!("couldn't start dockerd: {error}");
    ExitCode::FAILURE
}

fn settings_args() -> io::Result<Vec<String>> {
    let lab: Settings = serde_json::from_slice(&fs::read("/dev/stdin")?)?;
    // If the file is invalid, dockerd says why.
    let file = node_daemon::read_daemon_json().ok().and_then(|bytes| daemon_json_object(&bytes)).unwrap_or_default();
    if !lab.keys().any(|key| file.contains_key(key)) {
        return Ok(flags(&lab));
    }

    eprintln!(
        "swarmlab: dockerd reads {DAEMON_JSON} merged with the lab's settings, so a reload won't see changes to it"
    );
    fs::write(MERGED, Value::Object(merge(lab, file)).to_string())?;
    Ok(vec![format!("--config-file={MERGED}")])
}

fn flags(lab: &Settings) -> Vec<String> {
    let mut flags = Vec::new();
    for (key, value) in lab {
        match value {
            // A list has a flag in the singular for each entry.
            Value::Array(_) => {
                let name = key.trim_end_matches('s');
                flags.extend(strings(value).into_iter().flatten().map(|one| format!("--{name}={one}")));
            }
            Value::String(text) => flags.push(format!("--{key}={text}")),
            other => flags.push(format!("--{key}={other}")),
        }
    }
    flags
}

/// Puts the file's settings on top of the lab's.
fn merge(mut lab: Settings, file: Settings) -> Settings {
    for (key, value) in file {
        let lists = lab.get(&key).and_then(strings).zip(strings(&value));
        lab.insert(key, lists.map_or(value, |(lower, upper)| merge_pairs(&lower, &upper).into()));
    }
    lab
}

fn strings(value: &Value) -> Option<Vec<String>> {
    serde_json::from_value(value.clone()).ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_labs_settings_become_flags_or_lie_below_the_file() {
        let object = |value: Value| value.as_object().unwrap().clone();
        let lab = object(json!({"labels": ["a=1", "b=1"], "metrics-addr": "0.0.0.0:1", "experimental": true}));
        assert_eq!(flags(&lab), ["--label=a=1", "--label=b=1", "--metrics-addr=0.0.0.0:1", "--experimental=true"]);

        let merged = merge(lab, object(json!({"labels": ["b=2"], "metrics-addr": ":2", "debug": true})));
        let expected = json!({"labels": ["a=1", "b=2"], "metrics-addr": ":2", "experimental": true, "debug": true});
        assert_eq!(merged, object(expected));
    }
}
