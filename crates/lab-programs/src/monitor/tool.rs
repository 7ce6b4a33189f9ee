//! The two `promtool` commands that the labs need, with promtool's output format. `query instant` queries the lab's
//! monitor or a real Prometheus, and `check config` checks a configuration file.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use serde_json::Value;

use super::labels::Labels;
use super::{StartError, load};
use crate::fetch::{self, Server};
use crate::installed::exec_or_explain;

const USAGE: &str = "usage: promtool query instant http://HOST:PORT QUERY\n       promtool check config FILE";
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum ToolError {
    #[error("query error: {0}")]
    Request(#[from] std::io::Error),
    #[error("query error: {0}")]
    InvalidResponse(#[from] serde_json::Error),
    #[error("query error: {kind}: {message}")]
    Rejected { kind: String, message: String },
    #[error("Checking {}\n  FAILED: {source}", .file.display())]
    InvalidConfig { file: PathBuf, source: Box<StartError> },
}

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

/// Runs an instant query on `server`, and returns the text to print.
fn instant(server: &str, query: &str) -> Result<String, ToolError> {
    let host = server.strip_prefix("http://").unwrap_or(server).trim_end_matches('/');
    let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let target = format!("/api/v1/query?query={query}");

    let (_, body) = fetch::get(Server::Host(host), &target, TIMEOUT)?;
    let answer: Value = serde_json::from_slice(&body)?;
    if answer["status"] != "success" {
        return Err(ToolError::Rejected {
            kind: text(&answer["errorType"]).into(),
            message: text(&answer["error"]).into(),
        });
    }

    let result = &answer["data"]["result"];
    if answer["data"]["resultType"] == "scalar" {
        return Ok(format!("scalar: {}\n", format_point(result)));
    }
    Ok(result.as_array().into_iter().flatten().map(format_series).collect())
}

fn format_series(series: &Value) -> String {
    let labels = series["metric"].as_object().into_iter().flatten();
    let labels = Labels(labels.map(|(name, value)| (name.clone(), text(value).to_owned())).collect());
    format!("{labels} => {}\n", format_point(&series["value"]))
}

/// Formats a `[time, value]` pair.
fn format_point(point: &Value) -> String {
    format!("{} @[{}]", text(&point[1]), point[0])
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn check(file: &Path) -> Result<String, ToolError> {
    let (_, rules) =
        load(file).map_err(|error| ToolError::InvalidConfig { file: file.into(), source: error.into() })?;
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
