//! The two `promtool` commands that the labs need, with promtool's output format. `query instant` queries the lab's
//! monitor or a real Prometheus, and `check config` checks a configuration file.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::Value;

use super::config::Config;
use super::labels::Labels;
use super::rules::Rules;
use crate::fetch::{self, Server};
use crate::installed::exec_or_explain;

const USAGE: &str = "usage: promtool query instant http://HOST:PORT QUERY\n       promtool check config FILE";
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn main(args: Vec<String>) -> ExitCode {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match args[..] {
        ["query", "instant", server, query] => instant(server, query),
        ["check", "config", file] => check(Path::new(file)),
        _ => {
            exec_or_explain("promtool", &args, USAGE);
            return ExitCode::from(2);
        }
    };
    match result {
        Ok(text) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn instant(server: &str, query: &str) -> Result<String, String> {
    let host = server.strip_prefix("http://").unwrap_or(server).trim_end_matches('/');
    let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let target = format!("/api/v1/query?query={query}");
    let failed = |error: &dyn std::fmt::Display| format!("query error: {error}");
    let (_, body) = fetch::get(Server::Host(host), &target, TIMEOUT).map_err(|error| failed(&error))?;
    let answer: Value = serde_json::from_slice(&body).map_err(|error| failed(&error))?;
    if answer["status"] != "success" {
        return Err(failed(&format!("{}: {}", text(&answer["errorType"]), text(&answer["error"]))));
    }
    let shown = |point: &Value| format!("{} @[{}]\n", text(&point[1]), point[0]);
    let result = &answer["data"]["result"];
    if answer["data"]["resultType"] == "scalar" {
        return Ok(format!("scalar: {}", shown(result)));
    }
    let line = |one: &Value| {
        let labels = one["metric"].as_object().into_iter().flatten();
        let labels = Labels(labels.map(|(name, value)| (name.clone(), text(value).to_owned())).collect());
        format!("{labels} => {}", shown(&one["value"]))
    };
    Ok(result.as_array().into_iter().flatten().map(line).collect())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn check(file: &Path) -> Result<String, String> {
    let config = Config::read(file).map_err(|why| format!("Checking {}\n  FAILED: {why}", file.display()))?;
    let rules = Rules::read(&config, file).map_err(|why| format!("Checking {}\n  FAILED: {why}", file.display()))?;
    let rules = match rules.count() {
        0 => String::new(),
        count => format!(", {count} rules found"),
    };
    Ok(format!(
        "Checking {}\n SUCCESS: {} is valid prometheus config file syntax{rules}\n",
        file.display(),
        file.display()
    ))
}
