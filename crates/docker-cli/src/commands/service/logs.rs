//! `docker service logs`

use super::logs_copy::{copy, since};
use crate::client::{Body, ByteStream, ClientError, path};
use crate::command::{Arity, Command};
use crate::commands::resolve::name;
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::formatter::short_id;
use crate::spec::json::{int, truth};
use docker_api::frame::{Decoder, Stream};
use docker_api::query::{Logs, QueryParams};
use futures_util::StreamExt;
use std::collections::BTreeMap;

crate::flags! { struct Flags;
    details: bool, "Show the attributes of each message";
    follow ('f'): bool, "Keep streaming new messages";
    no_resolve: bool, "Show IDs instead of names";
    no_task_ids: bool, "Omit task IDs";
    no_trunc: bool, "Do not truncate the output";
    raw: bool, "Show the messages only";
    since: String, "Show messages after a timestamp or relative time (such as 42m)";
    tail ('n'): String = "all", "Number of recent messages to show";
    timestamps ('t'): bool, "Show timestamps";
}

pub fn command() -> Command {
    Command::new("logs", "[OPTIONS] SERVICE|TASK", "Show the logs of a service or task", Arity::Exactly(1), run)
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let target = args[0].as_str();
    let LogSource { collection, tty, slot_width } = find_source(context, target).await?;
    let raw = flags.raw;
    if tty && !raw {
        return Err(CliError::new("tty service logs only supported with --raw"));
    }

    let query = Logs {
        stdout: true,
        stderr: true,
        since: since(context, &flags.since, "since")?,
        timestamps: flags.timestamps,
        follow: flags.follow,
        tail: flags.tail.clone(),
        // Ask the engine to include the node, service and task IDs with each log line. The CLI builds the line's prefix
        // from these IDs.
        details: flags.details || !raw,
        ..Default::default()
    };
    let response =
        context.client.send("GET", &path(collection, target, "/logs"), &query.to_query(), Body::Empty).await?;
    if tty || raw {
        return copy(context, response, tty).await;
    }

    let mut prefixer = Prefixer { context, flags: &flags, slot_width, names: BTreeMap::new(), tasks: BTreeMap::new() };
    prefixer.print_all(response.body).await
}

/// The service or task whose logs are shown.
struct LogSource {
    /// The API path of its type.
    collection: &'static str,
    tty: bool,
    /// The number of digits in the highest slot number.
    slot_width: usize,
}

/// Looks up `target` as a service, and then as a task.
async fn find_source(context: &Context, target: &str) -> Result<LogSource> {
    match context.client.get(&path("/services", target, "")).await {
        Ok(service) => {
            let replicas = int(&service, "Spec.Mode.Replicated.Replicas").max(1);
            let tty = truth(&service, "Spec.TaskTemplate.ContainerSpec.TTY");
            return Ok(LogSource { collection: "/services", tty, slot_width: replicas.to_string().len() });
        }
        Err(error) if error.is_not_found() => {}
        Err(error) => return Err(error.into()),
    }

    match context.client.get(&path("/tasks", target, "")).await {
        Ok(task) => {
            let tty = truth(&task, "Spec.ContainerSpec.TTY");
            Ok(LogSource { collection: "/tasks", tty, slot_width: int(&task, "Slot").to_string().len() })
        }
        Err(error) if error.is_not_found() => Err(CliError::new(format!("no such task or service: {target}"))),
        Err(error) => Err(error.into()),
    }
}

/// Prefixes each log message with the task and node that it came from, such as `web.1.abcdef@node    | `.
struct Prefixer<'a> {
    context: &'a Context,
    flags: &'a Flags,
    slot_width: usize,
    names: BTreeMap<String, String>,
    tasks: BTreeMap<String, String>,
}

impl Prefixer<'_> {
    async fn print_all(&mut self, mut body: ByteStream) -> Result {
        let mut decoder = Decoder::new();
        let mut partial: Vec<u8> = Vec::new();
        while let Some(chunk) = body.next().await {
            let chunk = chunk.map_err(|e| CliError::from(ClientError::Broken(e)))?;
            let mut messages: Vec<(Stream, Vec<u8>)> = Vec::new();
            let decoded = decoder.decode(&chunk, |piece| {
                partial.extend_from_slice(piece.data);
                if piece.ends {
                    messages.push((piece.stream, std::mem::take(&mut partial)));
                }
            });

            // Print the complete messages before reporting a decoding error that follows them.
            for (stream, message) in messages {
                self.print(stream, &message).await?;
            }
            decoded.map_err(|e| CliError::new(e.to_string()))?;
        }
        Ok(())
    }

    async fn print(&mut self, stream: Stream, message: &[u8]) -> Result {
        if stream == Stream::SystemError {
            let words = String::from_utf8_lossy(message);
            return Err(CliError::new(format!("error from daemon in stream: {}", words.trim_end())));
        }

        // A message has the form `[TIME ]KEY=VALUE,... TEXT`.
        let mut rest = message;
        let malformed =
            || CliError::new(format!("invalid context in log message: {}", String::from_utf8_lossy(message)));
        let time = if self.flags.timestamps { take_word(&mut rest).ok_or_else(malformed)? } else { String::new() };
        let encoded_details = take_word(&mut rest).ok_or_else(malformed)?;

        let mut details = parse_details(&encoded_details);
        let node = take_id(&mut details, "node")?;
        let service = take_id(&mut details, "service")?;
        let task = take_id(&mut details, "task")?;
        let source = self.source(&node, &service, &task).await?;

        let mut prefix = if time.is_empty() { format!("{source}    | ") } else { format!("{time} {source}    | ") };
        if self.flags.details {
            let pairs: Vec<String> = details.iter().map(|(key, value)| format!("{key}={value}")).collect();
            prefix.push_str(&format!("{} ", pairs.join(",")));
        }

        let line = [prefix.as_bytes(), rest].concat();
        match stream {
            Stream::Stderr => self.context.host().err(&line),
            _ => self.context.host().out(&line),
        }
        Ok(())
    }

    /// Returns the prefix of a task's messages, such as `web.1.abcdef@node`.
    async fn source(&mut self, node: &str, service: &str, task: &str) -> Result<String> {
        if let Some(known) = self.tasks.get(task) {
            return Ok(known.clone());
        }

        let client = &self.context.client;
        let mut node = node.to_owned();
        let mut service = service.to_owned();
        if !self.flags.no_resolve {
            node = name(client, &mut self.names, "/nodes", node).await;
            service = name(client, &mut self.names, "/services", service).await;
        }

        let slot = int(&client.get(&path("/tasks", task, "")).await?, "Slot");
        let mut source = format!("{service}.{slot}");
        if !self.flags.no_task_ids {
            let id = if self.flags.no_trunc { task.to_owned() } else { short_id(task) };
            source.push_str(&format!(".{id}"));
        }
        let padding = self.slot_width.saturating_sub(slot.to_string().len());
        source.push_str(&format!("@{node}{}", " ".repeat(padding)));

        self.tasks.insert(task.to_owned(), source.clone());
        Ok(source)
    }
}

/// Removes a word and the space after it from the start of `rest`.
fn take_word(rest: &mut &[u8]) -> Option<String> {
    let at = rest.iter().position(|b| *b == b' ')?;
    let (word, tail) = rest.split_at(at);
    *rest = &tail[1..];
    Some(String::from_utf8_lossy(word).into_owned())
}

fn parse_details(details: &str) -> BTreeMap<String, String> {
    let pairs = details.split(',').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (unescape(key), unescape(value))).collect()
}

/// Removes the ID of the node, service or task from a message's attributes.
fn take_id(details: &mut BTreeMap<String, String>, what: &str) -> Result<String> {
    let key = format!("com.docker.swarm.{what}.id");
    details.remove(&key).ok_or_else(|| CliError::new(format!("missing {what} id in details")))
}

/// Decodes one key or value from the `key=value` attributes of a log line. The attributes are encoded like a URL query
/// string.
fn unescape(text: &str) -> String {
    let query = format!("x={text}");
    docker_api::Query::parse(&query).ok().and_then(|q| q.get("x").map(str::to_owned)).unwrap_or_else(|| text.to_owned())
}
