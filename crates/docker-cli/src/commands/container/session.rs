//! Attaches to a container and waits for its exit code.

use crate::client::{Answer, Body, path};
use crate::context::{Context, Conversation, Local};
use crate::error::{CliError, Result};
use crate::spec::json::{int, text};
use docker_api::query::{AttachContainer, QueryParams, WaitContainer};
use futures_util::future::{Either, select};
use serde_json::Value;
use std::time::Duration;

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
pub struct Exit<'a> {
    head: Option<Local<'a, Answer<crate::client::Response>>>,
    response: Option<Answer<crate::client::Response>>,
}

impl<'a> Exit<'a> {
    pub fn new(context: &'a Context, id: &str, condition: &str) -> Self {
        let query = WaitContainer { condition: condition.into() }.to_query();
        let target = path("/containers", id, "/wait");
        let head = Box::pin(async move { context.client.send("POST", &target, &query, Body::Empty).await });
        Self { head: Some(head), response: None }
    }

    /// Waits for the container to exit and returns its exit code.
    pub async fn code(mut self) -> Result<i64> {
        let response = match (self.response.take(), self.head.take()) {
            (Some(response), _) => response?,
            (None, Some(head)) => head.await?,
            (None, None) => return Err(CliError::with_code(125, "nothing to wait for")),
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
    let Some(head) = exit.head.take() else { return };
    match select(head, context.host().sleep(Duration::from_millis(500))).await {
        Either::Left((response, _)) => exit.response = Some(response),
        Either::Right((_, head)) => exit.head = Some(head),
    }
}

/// Converts a container's exit code into the command's result.
pub fn exit_code(code: i64) -> Result {
    match code {
        0 => Ok(()),
        code => Err(CliError::silent(u8::try_from(code).unwrap_or(125))),
    }
}
