//! The raw data that the runner collects for checks.

use serde::{Deserialize, Serialize};

/// The raw data that the runner collected for a check.
#[derive(Debug, Clone, PartialEq)]
pub enum Observation {
    /// A Docker API response.
    Response {
        /// The HTTP status.
        status: u16,
        /// The body.
        body: String,
    },
    /// The result of each run of a command. The list is cut short if a run didn't exit as expected.
    Output(Vec<Ran>),
    /// One entry for each HTTP request.
    Replies(Vec<Reply>),
    /// A file's content, or `None` if the file doesn't exist.
    File(Option<String>),
    /// The addresses or names in a DNS response, in the server's order, or the reason why the query failed. The list is
    /// empty for an unknown name.
    Records(Result<Vec<String>, String>),
    /// The object to check, or the container to run the query in, doesn't exist. The learner can fix this.
    Missing(String),
    /// The infrastructure failed before anything could be observed.
    Trouble(String),
}

/// The exit code and output of a command.
#[derive(Debug, Clone, PartialEq)]
pub struct Ran {
    /// Its exit code.
    pub exit: i32,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
    /// Whether it was stopped because it timed out.
    pub timed_out: bool,
}

/// An HTTP response, or the reason why the request failed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Reply {
    /// The server responded.
    Ok {
        /// Its status.
        status: u16,
        /// Its body.
        body: String,
    },
    /// The request failed, for example because it was refused, had no route or timed out.
    Err(String),
}
