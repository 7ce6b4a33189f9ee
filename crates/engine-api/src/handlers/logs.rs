//! Handlers for container, task and service logs. Each line is one frame, optionally prefixed with a timestamp and
//! details.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use container_engine::Engine;
use container_engine::logging::{Origin, attributes};
use container_runtime::{ContainerId, LogLine, LogOptions};
use docker_api::frame::{Stream, encode};
use docker_api::query::{Logs, encode as escape};
use docker_api::time::{UnixTime, format_fixed, parse_param};
use futures_util::StreamExt;
use swarm_manager::control_api::{ControlRequest, ControlResponse};
use swarm_manager::task_template::TaskContext;
use swarm_types::{LogMessage, LogRequest, LogSource, NodeId, Object, Task, TaskId, Timestamp};
use tokio::sync::mpsc;

use crate::Api;
use crate::call::{Call, unexpected};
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

    let since = parse_time(&query.since)?;
    let until = parse_time(&query.until)?;
    // As in Docker, a `tail` value that isn't a number selects all log lines.
    let tail = query.tail.parse().ok();
    Ok(LogQuery { query, since, until, tail })
}

/// Parses `since` or `until` as nanoseconds since the Unix epoch. Clients send 0 if it isn't set.
fn parse_time(text: &str) -> Result<Option<i64>> {
    let at = parse_param(text)?.map(|at| i64::try_from(at.as_nanos()).unwrap_or(i64::MAX));
    Ok(at.filter(|at| *at != 0))
}

/// `GET /containers/{id}/logs`
pub(crate) async fn container(call: &Call, id: &str) -> Result {
    let engine = &call.api.engine;
    let id = engine.resolve(id)?;
    let log_query = log_query(call)?;
    let (inspect, record, _) = engine.inspect(&id)?;
    if record.log.name == "none" {
        return Err(ApiError::unsupported("configured logging driver does not support reading"));
    }

    let options = LogOptions {
        follow: log_query.query.follow,
        tail: log_query.tail.map(|tail| usize::try_from(tail).unwrap_or(usize::MAX)),
        since: log_query.since,
        until: log_query.until,
        stdout: log_query.query.stdout,
        stderr: log_query.query.stderr,
    };
    let lines = engine.runtime().logs(&id, options).await?;

    let tty = inspect.config.tty;
    let timestamps = log_query.query.timestamps;
    let mut details = String::new();
    if log_query.query.details {
        let selected = attributes(&record.log_options(), (&inspect).into());
        details = format!("{} ", encode_attributes(&selected));
    }

    // A long line arrives in parts, and only the first gets a timestamp.
    let mut follows_partial = false;
    let body = reply::received(lines).map(move |line| {
        let with_timestamp = timestamps && !follows_partial;
        follows_partial = matches!(line, Ok(LogLine { partial: true, .. }));
        framed(line, with_timestamp, &details, tty)
    });
    Ok(reply::stream(call.stream_content_type(tty), body))
}

fn encode_attributes(attributes: &BTreeMap<String, String>) -> String {
    // Docker encodes spaces as `+`, as in HTML forms.
    let escape = |text: &str| escape(text).replace("%20", "+");
    attributes.iter().map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect::<Vec<_>>().join(",")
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

    let log = SwarmLog {
        lines,
        api: call.api.clone(),
        query: log_query.query,
        tty,
        details: BTreeMap::new(),
        unavailable: BTreeSet::new(),
    };
    let body = futures_util::stream::unfold(log, |mut log| async move { Some((log.next_frame().await?, log)) });
    Ok(reply::stream(call.stream_content_type(tty), body))
}

/// The body of a response with a service's or a task's log.
struct SwarmLog {
    lines: mpsc::Receiver<LogMessage>,
    api: Arc<Api>,
    query: Logs,
    tty: bool,
    /// A cache of [`task_details`].
    details: BTreeMap<TaskId, String>,
    /// The nodes whose lines are missing.
    unavailable: BTreeSet<NodeId>,
}

impl SwarmLog {
    /// The size of the cache. A crash loop produces new tasks for as long as the log is followed.
    const MAX_CACHED_TASKS: usize = 1024;

    async fn next_frame(&mut self) -> Option<Bytes> {
        while let Some(message) = self.lines.recv().await {
            if message.is_gap() {
                self.unavailable.insert(message.node);
                continue;
            }

            if self.query.details && !self.details.contains_key(&message.task) {
                if self.details.len() == Self::MAX_CACHED_TASKS {
                    self.details.clear();
                }
                self.details.insert(message.task, task_details(&self.api, &message).await);
            }
            let details = self.details.get(&message.task).map_or("", String::as_str);
            return Some(swarm_line(&message, self.query.timestamps, details, self.tty));
        }
        self.take_warning()
    }

    /// Returns Docker's warning about missing lines, if any. It must come last, because clients stop reading there.
    fn take_warning(&mut self) -> Option<Bytes> {
        let nodes = std::mem::take(&mut self.unavailable);
        if nodes.is_empty() {
            return None;
        }

        let reasons: Vec<String> = nodes.iter().map(|node| format!("node {node} is not available")).collect();
        let warning = format!(
            "Error grabbing logs: rpc error: code = Unknown desc = warning: incomplete log stream. some logs could not \
             be retrieved for the following reasons: {}\n",
            reasons.join(", ")
        );
        let mut frame = Vec::new();
        write_line(Stream::SystemError, warning.as_bytes(), self.tty, &mut frame);
        Some(frame.into())
    }
}

/// Returns the prefix of a task's lines: the attributes that its log options select, and the node, service and task IDs.
/// The client uses these IDs to build a prefix such as `web.1.<id>@worker1`.
async fn task_details(api: &Api, message: &LogMessage) -> String {
    let mut all = match api.swarm.control(ControlRequest::GetTask(message.task.to_string())).await {
        Ok(ControlResponse::Object(Object::Task(task))) => task_attributes(api, &task).await,
        _ => BTreeMap::new(),
    };
    for (kind, id) in [
        ("node", message.node.to_string()),
        ("service", message.service.to_string()),
        ("task", message.task.to_string()),
    ] {
        all.insert(format!("com.docker.swarm.{kind}.id"), id);
    }
    format!("{} ", encode_attributes(&all))
}

/// Derives a task's log attributes from its spec. The image's own variables and labels aren't known on a manager.
async fn task_attributes(api: &Api, task: &Task) -> BTreeMap<String, String> {
    let Some(driver) = task.spec.log_driver.as_ref().filter(|driver| !driver.options.is_empty()) else {
        return BTreeMap::new();
    };

    // Variables may be templates that refer to the task's node.
    let node_id = task.node_id.map(|id| id.to_string()).unwrap_or_default();
    let node = match api.swarm.control(ControlRequest::GetNode(node_id)).await {
        Ok(ControlResponse::Object(Object::Node(node))) => node.description.clone().unwrap_or_default(),
        _ => Default::default(),
    };
    let context = TaskContext::of(task, &node.hostname, &node.architecture);
    let spec = &task.spec.container;
    let env: Vec<String> = spec.env.iter().filter_map(|entry| context.expand_variable(entry).ok()).collect();

    let id = task.status.container.as_ref().map_or("", |container| &container.container_id);
    let origin =
        Origin { id, name: &task.name(), image: &spec.image, image_id: "", env: &env, labels: Some(&spec.labels) };
    attributes(&serde_json::json!(driver.options), origin)
}

/// Encodes one line of a task's log.
fn swarm_line(message: &LogMessage, timestamps: bool, details: &str, tty: bool) -> Bytes {
    let stream = match message.source {
        LogSource::Stdout => Stream::Stdout,
        LogSource::Stderr => Stream::Stderr,
    };
    let mut text = prefix(timestamps.then(|| message.timestamp.as_nanos()), details);
    text.extend_from_slice(&message.data);
    let mut out = Vec::new();
    write_line(stream, &text, tty, &mut out);
    out.into()
}
