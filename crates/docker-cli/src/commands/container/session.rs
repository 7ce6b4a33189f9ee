//! Attaches to a container and waits for its exit code.

use crate::client::{Answer, Body, Response, path};
use crate::context::{AttachOptions, Context, Conversation, Local};
use crate::error::{CliError, Result};
use crate::spec::json::{int, text};
use docker_api::query::{AttachContainer, QueryParams, WaitContainer};
use futures_util::future::{Either, select};
use serde_json::Value;
use std::time::Duration;

/// Fails if input goes to a container's terminal but doesn't come from a terminal.
pub fn check_terminal(context: &Context, stdin: bool, tty: bool) -> Result {
    if stdin && tty && !context.host().stdin_is_terminal() {
        return Err(CliError::new("the input device is not a TTY"));
    }
    Ok(())
}

/// Returns the query that attaches to both output streams, and optionally to the input.
pub fn output_query(stdin: bool, detach_keys: String) -> AttachContainer {
    AttachContainer { stream: true, stdin, stdout: true, stderr: true, detach_keys, ..Default::default() }
}

/// Returns the options for running a stream that was opened with `query`.
pub fn attach_options(id: &str, query: AttachContainer, tty: bool, forward_signals: bool) -> AttachOptions {
    AttachOptions {
        stdin: query.stdin,
        tty,
        detach_keys: query.detach_keys,
        resize: tty.then(|| path("/containers", id, "/resize")),
        signals: forward_signals.then(|| path("/containers", id, "/kill")),
    }
}

/// Attaches to a container. If `forward_signals` is set, also starts catching signals so that they can be forwarded to
/// the container.
pub async fn attach(
    context: &Context,
    id: &str,
    query: &AttachContainer,
    forward_signals: bool,
) -> Result<Box<dyn Conversation>> {
    let target = path("/containers", id, "/attach");
    let mut conversation = context.client.converse(&target, &query.to_query(), Body::Empty).await?;
    if forward_signals {
        conversation.catch_signals();
    }
    Ok(conversation)
}

/// A pending request for a container's exit code. The request is sent before the container starts, so that the exit
/// code isn't missed if the container exits immediately.
pub enum Exit<'a> {
    /// The response headers haven't arrived yet.
    Pending(Local<'a, Answer<Response>>),
    Answered(Answer<Response>),
}

impl<'a> Exit<'a> {
    pub fn new(context: &'a Context, id: &str, condition: &str) -> Self {
        let query = WaitContainer { condition: condition.into() }.to_query();
        let target = path("/containers", id, "/wait");
        let head = Box::pin(async move { context.client.send("POST", &target, &query, Body::Empty).await });
        Self::Pending(head)
    }

    /// Waits for the container to exit and returns its exit code.
    pub async fn code(self) -> Result<i64> {
        let response = match self {
            Self::Pending(head) => head.await?,
            Self::Answered(response) => response?,
        };

        let body = response.bytes().await?;
        let answer: Value = serde_json::from_slice(&body)
            .map_err(|e| CliError::with_code(125, format!("cannot read the container's exit code: {e}")))?;
        match text(&answer, "Error.Message") {
            "" => Ok(int(&answer, "StatusCode")),
            message => Err(CliError::with_code(125, format!("Error waiting for container: {message}"))),
        }
    }
}

/// Asks the engine to report when the container exits, and gives the engine time to start handling this request.
///
/// Returns when the response headers arrive, or after 500 ms at the latest. The time limit is needed because some
/// engines send no headers until the container exits.
pub async fn send_wait_request(context: &Context, exit: &mut Exit<'_>) {
    let Exit::Pending(head) = exit else { return };
    let timeout = context.host().sleep(Duration::from_millis(500));
    if let Either::Left((response, _)) = select(head, timeout).await {
        *exit = Exit::Answered(response);
    }
}

/// Converts a container's exit code into the command's result.
pub fn exit_code(code: i64) -> Result {
    match code {
        0 => Ok(()),
        code => Err(CliError::silent(u8::try_from(code).unwrap_or(125))),
    }
}
