//! Evaluates checks. The runner only collects observations; this module alone decides whether they pass.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::{Check, HttpPart, Parse, RecordingMode, Stream};
use crate::observation::{Observation, Ran, Reply};
use crate::predicate::{feedback, show};
use crate::probe::words::{describe_request, expected_by_default, subject};
use crate::{Command, Pointer, Predicate, Probe, humanize, limits, list_summary, recording};

/// What a check that wasn't tried has seen.
pub(crate) const UNTRIED: &str = "not checked yet";

/// The outcome of a check, step or report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The check passed.
    Pass,
    /// The check failed because of something that the learner or the chapter's author can fix.
    Fail,
    /// The infrastructure failed. Points aren't affected.
    Error,
    /// The check wasn't run. The result gives the reason.
    Skip,
}

impl Status {
    /// Returns `pass`, `fail`, `error` or `skip`.
    pub fn name(self) -> &'static str {
        match self {
            Status::Pass => "pass",
            Status::Fail => "fail",
            Status::Error => "error",
            Status::Skip => "skip",
        }
    }

    /// Combines statuses. `Error` takes precedence over `Fail`, `Fail` over `Pass`, and `Pass` over `Skip`.
    pub fn of_all(parts: impl IntoIterator<Item = Status>) -> Status {
        let mut all = Status::Skip;
        for part in parts {
            all = match (all, part) {
                (Status::Error, _) | (_, Status::Error) => Status::Error,
                (Status::Fail, _) | (_, Status::Fail) => Status::Fail,
                (Status::Pass, _) | (_, Status::Pass) => Status::Pass,
                _ => Status::Skip,
            };
        }
        all
    }
}

/// A check's result.
#[derive(Debug, Clone, PartialEq)]
pub struct CheckResult {
    /// The outcome.
    pub status: Status,
    /// A description of the expected value.
    pub expected: String,
    /// A description of the observed value.
    pub seen: String,
    /// The request, command, URL or file that was checked.
    pub asked: String,
}

impl CheckResult {
    /// Creates the result of a skipped check.
    pub fn skipped(check: &Check, reason: &str) -> Self {
        Self {
            status: Status::Skip,
            expected: expected(check),
            seen: reason.to_owned(),
            asked: describe_request(check),
        }
    }

    /// Hides the expected and observed values if they would give away the answer (the check is marked `riddle`), so
    /// that the result can be shown to the learner. The author's advice, if any applies, replaces the observed value.
    pub fn concealed(mut self, check: &Check) -> Self {
        if check.is_discreet() && matches!(self.status, Status::Pass | Status::Fail) {
            let seen = if self.status == Status::Pass { "that is so" } else { "that isn't so" };
            check.wanted().unwrap_or("what this check says").clone_into(&mut self.expected);
            self.asked.clear();
            match self.seen == UNTRIED {
                true => self.status = Status::Skip,
                false => seen.clone_into(&mut self.seen),
            }
        } else if check.riddle && matches!(self.status, Status::Pass | Status::Fail) {
            "the right answer".clone_into(&mut self.expected);
            let advice = check.expect.as_ref().and_then(|expect| expect.feedback.riddle_advice(&self.seen));
            let seen =
                if self.status == Status::Pass { "the right answer" } else { advice.unwrap_or(feedback::CONCEALED) };
            seen.clone_into(&mut self.seen);
            self.asked.clear();
        }
        self
    }

    /// Creates the result of a check that wasn't tried, because a [discreet](Check::is_discreet) one before it fails. It
    /// counts as failed.
    pub fn untried(check: &Check) -> Self {
        Self { status: Status::Fail, expected: expected(check), seen: UNTRIED.to_owned(), asked: String::new() }
    }

    /// Creates the result of a check that couldn't run because of an infrastructure error.
    pub fn trouble(check: &Check, why: &str) -> Self {
        Self { status: Status::Error, expected: expected(check), seen: why.to_owned(), asked: describe_request(check) }
    }
}

/// Evaluates a check against one observation.
pub fn judge(check: &Check, observation: &Observation) -> CheckResult {
    let (status, seen, observed) = match seen_value(check, observation) {
        Seen::Value(value) => {
            let status = if accepts(check, value.as_ref()) { Status::Pass } else { Status::Fail };
            (status, describe_seen(check, value.as_ref()), value)
        }
        Seen::Other(text) => (Status::Fail, text, None),
        Seen::Trouble(text) => (Status::Error, text, None),
    };

    CheckResult {
        status,
        expected: describe_expected(check, observed.as_ref()),
        seen: truncate(&seen),
        asked: describe_request(check),
    }
}

/// Returns whether a check fails because of what was declared: an object is missing, or has a wrong setting. Waiting for the
/// swarm can't make such a check pass, unless the swarm rolls an update back.
pub fn has_wrong_spec(check: &Check, observation: &Observation) -> bool {
    match (check.probe(), observation) {
        (Probe::Object(object), Observation::Missing(_)) => !object.is_node(),
        (Probe::Object(_), Observation::Response { status: 200, body }) => {
            let object = json_or_text(body);
            let mut properties = check.expect.iter().flat_map(Predicate::properties);
            properties.any(|(property, wanted)| property.is_declared && !wanted.test(object.get(property.key)))
        }
        (Probe::Api { path, select, .. }, Observation::Response { status: 200 | 404, .. }) => {
            path.starts_with("/services/") && select.is_in_spec() && judge(check, observation).status == Status::Fail
        }
        _ => false,
    }
}

fn accepts(check: &Check, value: Option<&Value>) -> bool {
    match conditions(check) {
        Some(predicate) => predicate.test(value),
        // Without conditions, a file must exist, and any other probe only has to succeed.
        None if matches!(check.probe(), Probe::File { .. }) => value.is_some(),
        None => true,
    }
}

/// Returns the check's predicate if it tests anything. A predicate can also be empty, and exist only to hold settings
/// for the check's messages.
fn conditions(check: &Check) -> Option<&Predicate> {
    check.expect.as_ref().filter(|predicate| !predicate.conditions().is_empty())
}

fn describe_seen(check: &Check, value: Option<&Value>) -> String {
    if let Probe::Object(_) = check.probe()
        && let Some(properties) = value
    {
        return match conditions(check) {
            Some(predicate) => feedback::seen_properties(predicate, properties),
            None => "it exists".to_owned(),
        };
    }

    if let Some(predicate) = &check.expect
        && predicate.feedback.formats_values()
    {
        return predicate.feedback.value(value);
    }

    let Some(value) = value else { return "nothing there".to_owned() };
    list_summary::actual(check, Some(value)).unwrap_or_else(|| show(value))
}

enum Seen {
    /// The value to test with the predicate.
    Value(Option<Value>),
    /// The check fails without testing the predicate. The string describes what was observed.
    Other(String),
    Trouble(String),
}

fn seen_value(check: &Check, observation: &Observation) -> Seen {
    match (check.probe(), observation) {
        (_, Observation::Trouble(why)) => Seen::Trouble(why.clone()),
        (Probe::Object(_), Observation::Response { status, body }) => match status {
            200 => Seen::Value(Some(json_or_text(body))),
            _ => Seen::Other(humanize::summarize_error(200, *status, body)),
        },
        (Probe::Api { status: want, select, filter, .. }, Observation::Response { status, body }) => {
            if *status != want {
                return Seen::Other(humanize::summarize_error(want, *status, body));
            }
            Seen::Value(select.select(&apply_filter(json_or_text(body), filter)))
        }
        (_, Observation::Missing(what)) => Seen::Other(what.clone()),
        (Probe::Command { exit: want, stream, parse, select, times, .. }, Observation::Output(all)) => {
            let runs = all.iter().map(|ran| match failure_of_run(ran, want) {
                Some(failure) => Seen::Other(failure),
                None if stream == Stream::Stdout => read(&ran.stdout, parse, select),
                None => read(&ran.stderr, parse, select),
            });
            collect_runs(times, runs, parse)
        }
        (Probe::Dns { .. }, Observation::Records(answer)) => match answer {
            Ok(records) => {
                let mut records = records.clone();
                records.sort();
                Seen::Value(Some(records.into()))
            }
            Err(why) => Seen::Other(why.clone()),
        },
        (Probe::Http { requests, part, select, .. }, Observation::Replies(replies)) => {
            http(requests, part, select, replies)
        }
        (Probe::File { .. }, Observation::File(content)) => {
            Seen::Value(content.as_ref().map(|c| Value::String(c.trim_end().to_owned())))
        }
        (_, other) => {
            Seen::Trouble(format!("internal error: the collected data doesn't match the kind of check: {other:?}"))
        }
    }
}

fn json_or_text(body: &str) -> Value {
    serde_json::from_str(body).unwrap_or_else(|_| Value::String(body.trim().to_owned()))
}

fn apply_filter(value: Value, filter: &[(Pointer, Predicate)]) -> Value {
    match value {
        Value::Array(list) if !filter.is_empty() => Value::Array(
            list.into_iter().filter(|v| filter.iter().all(|(p, want)| want.test(p.select(v).as_ref()))).collect(),
        ),
        other => other,
    }
}

/// Describes a run that timed out or had the wrong exit code.
fn failure_of_run(ran: &Ran, expected_exit: Option<i32>) -> Option<String> {
    if ran.timed_out {
        return Some("the command timed out".to_owned());
    }

    let want = expected_exit.filter(|want| *want != ran.exit)?;
    let message = if ran.stderr.trim().is_empty() { ran.stdout.trim() } else { ran.stderr.trim() };
    Some(format!("exit code {} instead of {want}: {message}", ran.exit))
}

fn read(text: &str, parse: Parse, select: &Pointer) -> Seen {
    let text = text.trim();
    match parse {
        Parse::Text => Seen::Value(Some(Value::String(text.to_owned()))),
        Parse::Lines => {
            let lines = text.lines().map(str::trim).filter(|l| !l.is_empty());
            Seen::Value(Some(Value::Array(lines.map(|l| Value::String(l.to_owned())).collect())))
        }
        Parse::Number => match text.parse::<f64>().ok().and_then(serde_json::Number::from_f64) {
            Some(number) => Seen::Value(Some(integer_if_whole(number))),
            None => Seen::Other(format!("not a number: {text}")),
        },
        Parse::Json => match serde_json::from_str::<Value>(text) {
            Ok(value) => Seen::Value(select.select(&value)),
            Err(error) => Seen::Other(format!("invalid JSON ({error}): {text}")),
        },
    }
}

/// Converts a float without a fractional part to an integer, so that messages show `3` rather than `3.0`.
fn integer_if_whole(number: serde_json::Number) -> Value {
    match number.as_f64() {
        Some(n) if n.fract() == 0.0 && n.abs() < 9e15 => Value::from(n as i64),
        _ => Value::Number(number),
    }
}

/// Collects the values of all runs into a list, or returns the first failure. With a single run, the value is returned
/// without a list.
fn collect_runs(times: u32, runs: impl Iterator<Item = Seen>, parse: Parse) -> Seen {
    let mut values = Vec::new();
    let mut count = 0;
    for run in runs {
        count += 1;
        match run {
            Seen::Value(value) if times == 1 => return Seen::Value(value),
            Seen::Value(Some(Value::Array(list))) if parse == Parse::Lines => values.extend(list),
            Seen::Value(value) => values.push(value.unwrap_or(Value::Null)),
            other => return other,
        }
    }

    if count == times {
        Seen::Value(Some(Value::Array(values)))
    } else {
        Seen::Trouble(format!("the check's command ran {count} times instead of {times}"))
    }
}

/// Extracts `part` from each reply, or returns the first failure. A single request gives its value without a list.
fn http(requests: u32, part: HttpPart, select: &Pointer, replies: &[Reply]) -> Seen {
    let mut values = Vec::new();
    for reply in replies {
        values.push(match (reply, part) {
            (Reply::Err(why), _) => return Seen::Other(why.clone()),
            (Reply::Ok { status, .. }, HttpPart::Status) => Value::from(*status),
            (Reply::Ok { status, body }, _) if *status >= 400 => {
                return Seen::Other(humanize::summarize_error(200, *status, body));
            }
            (Reply::Ok { body, .. }, HttpPart::Body) => Value::String(body.trim().to_owned()),
            (Reply::Ok { body, .. }, HttpPart::Json) => match serde_json::from_str::<Value>(body) {
                Ok(value) => select.select(&value).unwrap_or(Value::Null),
                Err(error) => return Seen::Other(format!("invalid JSON ({error}): {}", body.trim())),
            },
        });
    }

    if replies.len() != usize::try_from(requests).unwrap_or(usize::MAX) {
        return Seen::Trouble(format!("sent {requests} requests but got {} replies", replies.len()));
    }
    Seen::Value(if requests == 1 { values.pop() } else { Some(Value::Array(values)) })
}

/// Checks the exit code of a step's command.
pub fn judge_exit(command: &Command, exit: i32, timed_out: bool, timeout: core::time::Duration) -> CheckResult {
    let expected = if command.exit == 0 {
        "exit code 0".to_owned()
    } else {
        format!("exit code {} (the command must fail)", command.exit)
    };
    let (status, seen) = if timed_out {
        (Status::Fail, format!("timed out after {}", crate::show_duration(timeout)))
    } else if exit == command.exit {
        (Status::Pass, format!("exit code {exit}"))
    } else {
        (Status::Fail, format!("exit code {exit}"))
    };

    CheckResult { status, expected, seen, asked: command.line.clone() }
}

/// Compares a command's output with the output recorded in the chapter. Returns `None` if nothing is recorded or the
/// step turns this comparison off.
pub fn judge_recording(command: &Command, mode: RecordingMode, output: &str) -> Option<CheckResult> {
    let recorded = &command.recording.as_ref()?.text;
    let observed = recording::tidy(output);
    let matches = match mode {
        RecordingMode::Ignored => return None,
        RecordingMode::Ordered => recording::matches(recorded, &observed),
        RecordingMode::Unordered => recording::matches_unordered(recorded, &observed),
    };

    let seen = if matches {
        "the recorded output".to_owned()
    } else {
        format!("\n{}", recording::difference(recorded, &observed))
    };
    Some(CheckResult {
        status: if matches { Status::Pass } else { Status::Fail },
        expected: "the output that the chapter shows".to_owned(),
        seen: truncate(&seen),
        asked: command.line.clone(),
    })
}

fn expected(check: &Check) -> String {
    describe_expected(check, None)
}

/// Describes the expected value. If the check is about a swarm object and that object exists, only its incorrect
/// properties are listed.
fn describe_expected(check: &Check, observed: Option<&Value>) -> String {
    if let Some(wanted) = check.expect.as_ref().and_then(|predicate| predicate.feedback.wanted.clone()) {
        return wanted;
    }

    let probe = check.probe();
    let Some(predicate) = conditions(check) else { return expected_by_default(probe) };
    match probe {
        Probe::Object(_) => feedback::expected_properties(predicate, observed),
        _ if predicate.feedback.formats_values() => predicate.feedback.expectation(predicate),
        _ => list_summary::wanted(check).unwrap_or_else(|| format!("{}: {}", subject(probe), predicate.words())),
    }
}

fn truncate(text: &str) -> String {
    // Truncate output diffs at a higher limit than other text, because the author needs to read the differing lines.
    let max = if text.starts_with('\n') { limits::SEEN_CHARS * 8 } else { limits::SEEN_CHARS };
    let mut out: String = text.chars().take(max).collect();
    if out.len() < text.len() {
        out.push('…');
    }
    out
}
