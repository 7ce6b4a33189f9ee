//! Handlers for container, task and service logs. Each line is one frame, optionally prefixed with a timestamp and
//! details.

use bytes::Bytes;
use container_engine::Engine;
use container_runtime::{ContainerId, LogLine, LogOptions};
use docker_api::frame::{Stream, encode};
use docker_api::query::{Logs, encode as escape};
use docker_api::time::{UnixTime, format_fixed, parse_param};
use futures_util::StreamExt;
use swarm_manager::control_api::{ControlRequest, ControlResponse};
use swarm_types::{LogMessage, LogRequest, LogSource, Object, Timestamp};

use crate::call::{Call, unexpected};
use crate::convert::log_notes::notes;
use crate::reply::{self, ApiError, Result};

/// The query parameters of a logs request, after the `since`, `until` and `tail` values have been parsed.
struct LogQuery {
    query: Logs,
    since: Option<i64>,
    until: Option<i64>,
    tail: Option<u64>,
}

fn log_query(call: &Call) -> Result<LogQuery> {
    let query: Logs = call.query()?;
    if !(query.stdout || query.stderr) {
        return Err(ApiError::bad_request("Bad parameters: you must choose at least one stream"));
    }
    let time = |text: &str| -> Result<Option<i64>> {
        let at = parse_param(text)?.map(|at| i64::try_from(at.as_nanos()).unwrap_or(i64::MAX));
        // Clients send a time of 0 when `since` or `until` isn't set.
        Ok(at.filter(|at| *at != 0))
    };
    let (since, until) = (time(&query.since)?, time(&query.until)?);
    // As in Docker, a `tail` value that isn't a number selects all log lines.
    let tail = query.tail.parse().ok();
    Ok(LogQuery { query, since, until, tail })
}

/// `GET /containers/{id}/logs`
pub(crate) async fn container(call: &Call, id: &str) -> Result {
    let engine = &call.api.engine;
    let id = engine.resolve(id)?;
    let log_query = log_query(call)?;
    let (inspect, record, _) = engine.inspect(&id)?;
    let tty = inspect.config.tty;
    let options = LogOptions {
        follow: log_query.query.follow,
        tail: log_query.tail.map(|tail| usize::try_from(tail).unwrap_or(usize::MAX)),
        since: log_query.since,
        until: log_query.until,
        stdout: log_query.query.stdout,
        stderr: log_query.query.stderr,
    };
    let lines = engine.runtime().logs(&id, options).await?;
    let timestamps = log_query.query.timestamps;
    let details = match log_query.query.details {
        true => {
            let notes = notes(&record.log_options(), &inspect);
            // Docker encodes spaces as `+`, as in HTML forms.
            let escape = |text: &str| escape(text).replace("%20", "+");
            let notes: Vec<String> =
                notes.iter().map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect();
            format!("{} ", notes.join(","))
        }
        false => String::new(),
    };
    let body =
        futures_util::stream::unfold((lines, false, details), move |(mut lines, continued, details)| async move {
            let line = lines.recv().await?;
            let partial = matches!(&line, Ok(line) if line.partial);
            let bytes = framed(line, timestamps && !continued, &details, tty);
            Some((bytes, (lines, partial, details)))
        });
    Ok(reply::stream(call.stream_content_type(tty), body))
}

fn framed(line: container_runtime::Result<LogLine>, timestamp: bool, details: &str, tty: bool) -> Bytes {
    let mut out = Vec::new();
    match line {
        Ok(line) => {
            let stream = match line.stream {
                container_runtime::Stream::Stdout => Stream::Stdout,
                container_runtime::Stream::Stderr => Stream::Stderr,
            };
            let mut text = prefix(timestamp.then_some(line.at), details);
            text.extend_from_slice(&line.bytes);
            write_line(stream, &text, tty, &mut out);
        }
        Err(error) => {
            write_line(Stream::SystemError, format!("Error grabbing logs: {error}\n").as_bytes(), tty, &mut out)
        }
    }
    out.into()
}

fn prefix(at: Option<i64>, details: &str) -> Vec<u8> {
    let mut text = Vec::new();
    if let Some(at) = at {
        text.extend_from_slice(format_fixed(UnixTime::from_nanos(i128::from(at))).as_bytes());
        text.push(b' ');
    }
    text.extend_from_slice(details.as_bytes());
    text
}

fn write_line(stream: Stream, text: &[u8], tty: bool, out: &mut Vec<u8>) {
    if tty { out.extend_from_slice(text) } else { encode(stream, text, out) }
}

/// Returns the output that the container has already logged, for an attach request with `logs=1`.
pub(crate) async fn stored(
    engine: &Engine,
    id: &ContainerId,
    stdout: bool,
    stderr: bool,
    tty: bool,
) -> Result<Vec<u8>> {
    let options = LogOptions { stdout, stderr, ..LogOptions::default() };
    let mut lines = engine.runtime().logs(id, options).await?;
    let mut all = Vec::new();
    while let Some(line) = lines.recv().await {
        all.extend_from_slice(&framed(line, false, "", tty));
    }
    Ok(all)
}

/// `GET /services/{id}/logs`
pub(crate) async fn service(call: &Call, id: &str) -> Result {
    let log_query = log_query(call)?;
    match call.object(ControlRequest::GetService(id.to_owned())).await? {
        Object::Service(service) => {
            let tty = service.spec.task.container.tty;
            swarm(call, log_query, tty, LogRequest { services: vec![service.id], ..LogRequest::default() }).await
        }
        other => Err(unexpected(&ControlResponse::Object(other))),
    }
}

/// `GET /tasks/{id}/logs`
pub(crate) async fn task(call: &Call, id: &str) -> Result {
    let log_query = log_query(call)?;
    match call.object(ControlRequest::GetTask(id.to_owned())).await? {
        Object::Task(task) => {
            let tty = task.spec.container.tty;
            swarm(call, log_query, tty, LogRequest { tasks: vec![task.id], ..LogRequest::default() }).await
        }
        other => Err(unexpected(&ControlResponse::Object(other))),
    }
}

async fn swarm(call: &Call, log_query: LogQuery, tty: bool, request: LogRequest) -> Result {
    if log_query.until.is_some() {
        return Err(ApiError::bad_request("until is not supported for service logs"));
    }
    let options = swarm_types::LogOptions {
        follow: log_query.query.follow,
        since: log_query.since.map(Timestamp::from_nanos),
        tail: log_query.tail,
        stdout: log_query.query.stdout,
        stderr: log_query.query.stderr,
    };
    let lines = call.api.swarm.logs(LogRequest { options, ..request }).await?;
    let (timestamps, details) = (log_query.query.timestamps, log_query.query.details);
    let body = futures_util::stream::unfold(lines, |mut lines| async move { Some((lines.recv().await?, lines)) })
        .map(move |message| swarm_line(&message, timestamps, details, tty));
    Ok(reply::stream(call.stream_content_type(tty), body))
}

/// Encodes one line of a task's log. If `details` is set, the line starts with the node, service and task IDs. The
/// client uses these IDs to build a prefix such as `web.1.<id>@worker1`.
fn swarm_line(message: &LogMessage, timestamps: bool, details: bool, tty: bool) -> Bytes {
    let details = match details {
        true => format!(
            "{}={},{}={},{}={} ",
            escape("com.docker.swarm.node.id"),
            message.node,
            escape("com.docker.swarm.service.id"),
            message.service,
            escape("com.docker.swarm.task.id"),
            message.task,
        ),
        false => String::new(),
    };
    let stream = match message.source {
        LogSource::Stdout => Stream::Stdout,
        LogSource::Stderr => Stream::Stderr,
    };
    let mut text = prefix(timestamps.then(|| message.timestamp.as_nanos()), &details);
    text.extend_from_slice(&message.data);
    let mut out = Vec::new();
    write_line(stream, &text, tty, &mut out);
    out.into()
}
