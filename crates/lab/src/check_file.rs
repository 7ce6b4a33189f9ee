//! Parses `[[step.check]]` tables into [`Check`]s.

use core::time::Duration;

use crate::api_path::{Pointer, encode_query};
use crate::model::{Check, CheckKind, ENGINES, Eventually, FEATURES, HttpPart, Location, Parse, RecordKind, Stream};
use crate::object::Object;
use crate::object_kind::ObjectKind;
use crate::table::{Sink, Table};
use crate::{Predicate, Probe, limits, readonly};

/// The keys common to all kinds of check.
pub const CHECK_KEYS: &[&str] = &[
    "kind",
    "words",
    "node",
    "expect",
    "eventually",
    "always",
    "weight",
    "prohibition",
    "riddle",
    "discreet",
    "look",
    "wanted",
    "unit",
    "values",
    "requires",
    "skip",
];
/// The additional keys of `kind = "api"`.
pub const API_KEYS: &[&str] = &["path", "status", "select", "where"];
/// The additional keys of `kind = "command"`.
pub const COMMAND_KEYS: &[&str] = &["run", "script", "exit", "stream", "parse", "select", "timeout", "times"];
/// The additional keys of `kind = "http"`.
pub const HTTP_KEYS: &[&str] = &["url", "requests", "part", "select", "container"];
/// The additional keys of `kind = "file"`.
pub const FILE_KEYS: &[&str] = &["path", "container"];
/// The additional keys of `kind = "dns"`.
pub const DNS_KEYS: &[&str] = &["container", "name", "record"];
/// The additional keys of a swarm object check, such as `kind = "service"`.
pub const OBJECT_KEYS: &[&str] = &["name"];
/// The keys of `eventually` and `settle`.
pub const EVENTUALLY_KEYS: &[&str] = &["timeout", "interval", "stable_for"];

#[derive(Clone, Copy)]
enum Kind {
    Api,
    Command,
    Http,
    File,
    Dns,
    Object(ObjectKind),
}

impl Kind {
    fn read(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Self> {
        if !table.has("kind") {
            table.missing(
                "kind",
                "`kind = \"service\"`, `\"api\"`, `\"command\"`, `\"http\"`, `\"file\"` or `\"dns\"`",
                sink,
            );
            return None;
        }

        let kinds = [
            ("api", Kind::Api),
            ("command", Kind::Command),
            ("http", Kind::Http),
            ("file", Kind::File),
            ("dns", Kind::Dns),
        ];
        let objects = ObjectKind::ALL.map(|(name, kind)| (name, Kind::Object(kind)));
        table.choice("kind", &[&kinds[..], &objects].concat(), sink)
    }

    /// Returns the keys that this kind has in addition to [`CHECK_KEYS`].
    fn keys(self) -> &'static [&'static str] {
        match self {
            Kind::Api => API_KEYS,
            Kind::Command => COMMAND_KEYS,
            Kind::Http => HTTP_KEYS,
            Kind::File => FILE_KEYS,
            Kind::Dns => DNS_KEYS,
            Kind::Object(ObjectKind::Swarm) => &[],
            Kind::Object(_) => OBJECT_KEYS,
        }
    }
}

/// Parses the list of checks under `key`, such as `[[step.check]]` or `[[step.given]]`.
///
/// Files other than `lab.toml` may use the same syntax. [`Check::node`] is empty for a check that names no node.
pub fn list(table: &Table<'_, '_>, key: &str, step: &str, sink: &mut Sink<'_>) -> Vec<Check> {
    let id_prefix = if key == "check" { step.to_owned() } else { format!("{step}/{key}") };
    let tables = table.tables(key, limits::CHECKS, sink);
    tables.into_iter().enumerate().filter_map(|(at, check)| read(check, key, &id_prefix, step, at + 1, sink)).collect()
}

/// Parses one check. Its id is `{id_prefix}/{number}`.
fn read(
    mut table: Table<'_, '_>,
    key: &str,
    id_prefix: &str,
    step: &str,
    number: usize,
    sink: &mut Sink<'_>,
) -> Option<Check> {
    table.name = format!("{key} {number} of step `{step}`");
    let kind = Kind::read(&table, sink)?;

    let mut known: Vec<&str> = CHECK_KEYS.iter().chain(kind.keys()).copied().collect();
    // Only a `check` can have a weight. A `given` earns nothing, and a `hidden` gets its weight from the assignment.
    if key != "check" {
        known.retain(|name| *name != "weight");
    }
    if key == "given" {
        known.retain(|name| *name != "prohibition");
    }
    table.only(&known, sink);

    // Read these before giving up on any of them, so that the author sees all their errors.
    let words = table.required_text("words", "one sentence that tells the reader what must be true", sink);
    let mut expect = match kind {
        Kind::Object(kind) => table.table("expect", sink).map(|expect| Predicate::read_properties(&expect, kind, sink)),
        _ => table.predicate("expect", sink),
    };
    feedback(&table, &mut expect, sink);
    if table.flag("prohibition", sink) == Some(true) {
        expect.get_or_insert_with(Predicate::anything).is_prohibition = true;
    }
    let is_discreet = table.flag("discreet", sink) == Some(true);
    if is_discreet {
        expect.get_or_insert_with(Predicate::anything).is_discreet = true;
    }
    let probe = match kind {
        Kind::Api => api(&table, sink),
        Kind::Command => command(&table, sink),
        Kind::Http => http(&table, sink),
        Kind::File => file(&table, sink),
        Kind::Dns => dns(&table, sink),
        Kind::Object(kind) => object(&table, kind, sink),
    };
    let eventually = table.table("eventually", sink).and_then(|t| eventually(&t, sink));

    let check = Check {
        id: format!("{id_prefix}/{number}"),
        words: words?,
        kind: probe?,
        node: table.text("node", sink).unwrap_or_default(),
        expect,
        eventually,
        always: table.text("always", sink),
        riddle: table.flag("riddle", sink).unwrap_or(false) || is_discreet,
        look: table.text("look", sink),
        requires: table.features(FEATURES, sink),
        skip: table.skips(ENGINES, sink),
        line: table.line,
    };

    if check.expects("keeps_running") && eventually.is_none_or(|rule| rule.stable_for.is_zero()) {
        let found = format!("{} has `keeps_running`, but no `stable_for`", table.name);
        sink.report(table.line, found, "how long, such as `eventually = { timeout = \"60s\", stable_for = \"3s\" }`");
    }
    Some(check)
}

/// Reads the `weight` of each `[[step.check]]`, in order.
pub(crate) fn weights(step: &Table<'_, '_>, sink: &mut Sink<'_>) -> Vec<u32> {
    let checks = step.tables("check", limits::CHECKS, sink);
    checks.iter().map(|check| check.number("weight", 1..=limits::WEIGHT, sink).unwrap_or(1)).collect()
}

/// Reads the keys that control how a check's result is described to the learner: `wanted`, `unit` and `values`.
fn feedback(table: &Table<'_, '_>, expect: &mut Option<Predicate>, sink: &mut Sink<'_>) {
    if !["wanted", "unit", "values"].iter().any(|key| table.has(key)) {
        return;
    }

    let feedback = &mut expect.get_or_insert_with(Predicate::anything).feedback;
    feedback.wanted = table.text("wanted", sink);
    feedback.unit = table.text("unit", sink);

    let Some(values) = table.table("values", sink) else { return };
    if values.entries().count() > limits::VALUES {
        sink.report(
            values.line,
            format!("{} has too many entries", values.name),
            format!("at most {} values", limits::VALUES),
        );
        return;
    }
    feedback.values = values.entries().filter_map(|(key, _)| Some((key.to_owned(), values.text(key, sink)?))).collect();
}

fn object(table: &Table<'_, '_>, kind: ObjectKind, sink: &mut Sink<'_>) -> Option<CheckKind> {
    let mut name = String::new();
    if kind != ObjectKind::Swarm {
        let expected = format!("the name of the {}, such as `name = \"web\"`", kind.name());
        name = table.required_text("name", &expected, sink)?;
        if !is_plain_name(&name) {
            table.wrong("name", table.raw("name")?, &expected, sink);
            return None;
        }
    }
    Some(Probe::Object(Object { kind, name: &name }).stored())
}

/// Reads `{ timeout, interval, stable_for }`.
pub(crate) fn eventually(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Eventually> {
    table.only(EVENTUALLY_KEYS, sink);
    if !table.has("timeout") {
        table.missing("timeout", "how long to wait for the check to pass, such as `timeout = \"20s\"`", sink);
        return None;
    }
    let timeout = table.duration("timeout", limits::TIMEOUT, sink)?;
    let interval = table.duration("interval", limits::TIMEOUT, sink).unwrap_or(Duration::from_millis(250));
    let stable_for = table.duration("stable_for", limits::TIMEOUT, sink).unwrap_or(Duration::ZERO);
    Some(Eventually { timeout, interval: interval.max(limits::INTERVAL), stable_for })
}

fn pointer(table: &Table<'_, '_>, key: &str, sink: &mut Sink<'_>) -> Option<Pointer> {
    let Some(value) = table.raw(key) else { return Some(Pointer::default()) };
    let Some(text) = value.get_ref().as_str() else {
        table.wrong(key, value, "a quoted string", sink);
        return None;
    };

    match Pointer::from_text(text) {
        Ok(pointer) => Some(pointer),
        Err(expected) => {
            let line = table.line_of(key, sink);
            sink.report(line, format!("`{key} = \"{text}\"` in {}", table.name), expected.to_string());
            None
        }
    }
}

fn api(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<CheckKind> {
    let path = table.required_text("path", "a Docker Engine API path, such as `path = \"/services/web\"`", sink)?;
    let versioned = path.strip_prefix("/v1.").is_some_and(|r| r.starts_with(|c: char| c.is_ascii_digit()));
    if !path.starts_with('/') || versioned || path.contains(['#', '\n']) {
        let line = table.line_of("path", sink);
        let expected = "a path that starts with `/` and has no API version, such as `/services/web`";
        sink.report(line, format!("`path = \"{path}\"` in {}", table.name), expected);
        return None;
    }

    let filter = filter(table, sink);
    let status = table.number("status", 100..=599, sink).unwrap_or(200);
    let select = pointer(table, "select", sink)?;
    Some(Probe::Api { path: &encode_query(&path), status, select: &select, filter: &filter }.stored())
}

/// Reads `where`, which has a predicate for each pointer.
fn filter(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Vec<(Pointer, Predicate)> {
    let Some(filters) = table.table("where", sink) else { return Vec::new() };

    let mut filter = Vec::new();
    for (key, value) in filters.entries() {
        let what = format!("the `where` key `{key}` in {}", table.name);
        let predicate = Predicate::read(value, &what, 0, sink);
        match (Pointer::from_text(key), predicate) {
            (Ok(pointer), Some(predicate)) => filter.push((pointer, predicate)),
            (Err(expected), _) => sink.report(sink.lines.at(value.span().start), what, expected.to_string()),
            _ => {}
        }
    }
    filter
}

fn command(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<CheckKind> {
    // Assembling a lab replaces every `script` with a `run`.
    if table.has("script") {
        let found = format!("{} has a `script`, which only a lab in a book's `labs` directory can use", table.name);
        sink.report(table.line_of("script", sink), found, "the script's text in `run`");
        return None;
    }

    let run = table.required_text("run", "a read-only command, such as `run = \"docker node ls -q\"`", sink)?;
    if let Some(what) = readonly::find_write(&run) {
        let line = table.line_of("run", sink);
        sink.report(
            line,
            format!("{what} in {} may modify the lab", table.name),
            "a read-only command, because a check never changes anything",
        );
    }

    let streams = [("stdout", Stream::Stdout), ("stderr", Stream::Stderr)];
    let parses = [("text", Parse::Text), ("lines", Parse::Lines), ("number", Parse::Number), ("json", Parse::Json)];
    let exit = match table.raw("exit").and_then(|value| value.get_ref().as_str()) {
        Some("any") => None,
        _ => Some(table.number("exit", 0..=255, sink).unwrap_or(0)),
    };
    let probe = Probe::Command {
        run: &run,
        exit,
        stream: table.choice("stream", &streams, sink).unwrap_or(Stream::Stdout),
        parse: table.choice("parse", &parses, sink).unwrap_or(Parse::Text),
        select: &pointer(table, "select", sink)?,
        timeout: table.duration("timeout", limits::TIMEOUT, sink).unwrap_or(Duration::from_secs(10)),
        times: times(table, "times", sink),
    };
    Some(probe.stored())
}

fn http(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<CheckKind> {
    let url = table.required_text("url", "`url = \"http://manager1:8080/\"`", sink)?;
    let rest = url.strip_prefix("http://").unwrap_or_default();
    if rest.is_empty() || rest.starts_with('/') || url.contains([' ', '@', '\n']) {
        let line = table.line_of("url", sink);
        sink.report(line, format!("`url = \"{url}\"` in {}", table.name), "a URL such as `http://manager1:8080/`");
        return None;
    }

    let parts = [("status", HttpPart::Status), ("body", HttpPart::Body), ("json", HttpPart::Json)];
    let requests = times(table, "requests", sink);
    let part = table.choice("part", &parts, sink).unwrap_or(HttpPart::Body);
    let from = location(table, sink)?;
    Some(Probe::Http { from: &from, url: &url, requests, part, select: &pointer(table, "select", sink)? }.stored())
}

fn times(table: &Table<'_, '_>, key: &str, sink: &mut Sink<'_>) -> u32 {
    table.number(key, 1..=limits::REQUESTS, sink).unwrap_or(1)
}

fn is_plain_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
}

/// Reads the optional `container` name prefix. Returns `None` if it's invalid.
fn location(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Location> {
    let Some(name) = table.text("container", sink) else { return Some(Location::Node) };
    if !is_plain_name(&name) {
        let line = table.line_of("container", sink);
        let found = format!("`container = \"{name}\"` in {}", table.name);
        sink.report(line, found, "a container name prefix, such as `web.1`");
        return None;
    }
    Some(Location::Container(name))
}

fn dns(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<CheckKind> {
    for (key, expected) in [
        ("container", "the container to run the DNS lookup from, given as a name prefix such as `web.1`"),
        ("name", "the name to resolve, such as `name = \"web\"` or `\"tasks.web\"`"),
    ] {
        if !table.has(key) {
            table.missing(key, expected, sink);
        }
    }

    let location = location(table, sink)?;
    let name = table.text("name", sink)?;
    let records = [("A", RecordKind::A), ("AAAA", RecordKind::Aaaa), ("PTR", RecordKind::Ptr)];
    let record = table.choice("record", &records, sink).unwrap_or(RecordKind::A);

    let is_address = name.parse::<core::net::IpAddr>().is_ok();
    let suits_record = match record {
        RecordKind::Ptr => is_address,
        RecordKind::A | RecordKind::Aaaa => !is_address && is_plain_name(&name),
    };
    if !suits_record || name.len() > 253 {
        let line = table.line_of("name", sink);
        let expected = if record == RecordKind::Ptr { "an address such as `10.0.1.2`" } else { "a name such as `web`" };
        sink.report(line, format!("`name = \"{name}\"` in {}", table.name), expected);
        return None;
    }

    let Location::Container(container) = location else { return None };
    Some(Probe::Dns { container: &container, name: &name, record }.stored())
}

fn file(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<CheckKind> {
    let path = table.required_text("path", "the file's absolute path", sink)?;
    if !path.starts_with('/') || path.contains(['\n', '\'']) {
        let line = table.line_of("path", sink);
        sink.report(line, format!("`path = \"{path}\"` in {}", table.name), "an absolute path without quotes");
        return None;
    }

    let source = location(table, sink)?;
    Some(Probe::File { source: &source, path: &path }.stored())
}
