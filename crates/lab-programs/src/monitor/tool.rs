//! The `promtool` commands that the labs need, with promtool's output format. `query instant` queries the lab's
//! monitor or a real Prometheus, and `check` checks a configuration or rule file.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use serde_json::Value;

use super::labels::Labels;
use super::rules::{RuleError, Rules};
use super::{StartError, load};
use crate::fetch::{self, Server};
use crate::installed::explain;

const USAGE: &str =
    "usage: promtool query instant [-o json] http://HOST:PORT QUERY\n       promtool check config|rules FILE";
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
    #[error("Checking {}\n  FAILED: {source}", .file.display())]
    InvalidRules { file: PathBuf, source: Box<RuleError> },
}

/// A command line that the stand-in supports.
enum Command<'a> {
    Query { server: &'a str, query: &'a str, as_json: bool },
    CheckConfig(&'a Path),
    CheckRules(&'a Path),
}

impl<'a> Command<'a> {
    fn parse(args: &'a [String]) -> Option<Self> {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let (format, words) = take_format(&args);
        match (format, &words[..]) {
            (None | Some("promql" | "json"), &["query", "instant", server, query]) => {
                Some(Self::Query { server, query, as_json: format == Some("json") })
            }
            (None, &["check", "config", file]) => Some(Self::CheckConfig(Path::new(file))),
            (None, &["check", "rules", file]) => Some(Self::CheckRules(Path::new(file))),
            _ => None,
        }
    }
}

pub(crate) fn supports(args: &[String]) -> bool {
    Command::parse(args).is_some()
}

pub(crate) fn main(args: Vec<String>) -> ExitCode {
    let Some(command) = Command::parse(&args) else {
        explain("promtool", USAGE);
        return ExitCode::from(2);
    };
    let result = match command {
        Command::Query { server, query, as_json } => {
            instant(server, query).map(|data| if as_json { format!("{}\n", data["result"]) } else { as_text(&data) })
        }
        Command::CheckConfig(file) => check(file),
        Command::CheckRules(file) => check_rules(file),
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

/// Separates the value of `--format` or `-o`, which may come anywhere, from the other arguments.
fn take_format<'a>(args: &[&'a str]) -> (Option<&'a str>, Vec<&'a str>) {
    let mut format = None;
    let mut words = Vec::new();

    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        if matches!(arg, "-o" | "--format") {
            format = args.next().or(Some(""));
        } else if let Some(value) = arg.strip_prefix("--format=").or_else(|| arg.strip_prefix("-o")) {
            format = Some(value);
        } else {
            words.push(arg);
        }
    }
    (format, words)
}

/// Runs an instant query on `server`, and returns the answer's `data`.
fn instant(server: &str, query: &str) -> Result<Value, ToolError> {
    let host = server.trim_prefix("http://").trim_end_matches('/');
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
    Ok(answer["data"].clone())
}

fn as_text(data: &Value) -> String {
    let result = &data["result"];
    if data["resultType"] == "scalar" {
        return format!("scalar: {}\n", format_point(result));
    }
    result.as_array().into_iter().flatten().map(format_series).collect()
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

fn check_rules(file: &Path) -> Result<String, ToolError> {
    let rules =
        Rules::read_file(file).map_err(|error| ToolError::InvalidRules { file: file.into(), source: error.into() })?;
    Ok(format!("Checking {}\n  SUCCESS: {} rules found\n\n", file.display(), rules.count()))
}
