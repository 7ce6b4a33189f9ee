//! The monitor's web page, and the parts of the Prometheus HTTP API that the page and Prometheus's own tools use.

use std::collections::BTreeMap;
use std::net::{TcpListener, TcpStream};
use std::sync::PoisonError;

use serde_json::{Value as Json, json};

use super::labels::Labels;
use super::promql::{EvalError, ParseError, Query, Value};
use super::samples::format_value;
use super::{Monitor, config, now};
use crate::connections::Connections;
use crate::lock;
use crate::server::{self, Request};

const PAGE: &str = include_str!("page.html");
/// The maximum number of concurrent connections.
const MAX_CLIENTS: usize = 32;
/// The maximum number of steps in a range query, as in Prometheus.
const MAX_STEPS: i64 = 11_000;

/// The reason a query request is rejected. The messages follow Prometheus's.
#[derive(Debug, thiserror::Error)]
enum BadRequest {
    #[error("invalid parameter {0:?}: a value is required")]
    Missing(&'static str),
    #[error("invalid parameter {name:?}: cannot parse {text:?} to a valid timestamp")]
    InvalidTime { name: &'static str, text: String },
    #[error("invalid parameter \"query\": {0}")]
    InvalidQuery(#[from] ParseError),
    #[error("zero or negative query resolution step widths are not accepted")]
    InvalidStep,
    #[error("invalid parameter \"end\": end timestamp must not be before start time")]
    EndBeforeStart,
    #[error("exceeded maximum resolution of {MAX_STEPS} points per timeseries")]
    TooManySteps,
    #[error(transparent)]
    Evaluation(#[from] EvalError),
}

/// Serves requests forever.
pub fn serve(monitor: &Monitor, listener: &TcpListener) {
    let connections = Connections::new(MAX_CLIENTS, 2 << 20);
    // Ignore I/O errors, because they mean that the client has disconnected.
    connections.serve(listener, server::too_many, |stream| drop(answer(monitor, stream)));
}

fn answer(monitor: &Monitor, stream: &TcpStream) -> std::io::Result<()> {
    let request = match server::read(stream)? {
        Ok(request) => request,
        Err(status) => {
            return server::respond(stream, status, "text/plain", "invalid request\n");
        }
    };

    let result = match request.head.path() {
        "/" | "/graph" => return server::respond(stream, 200, "text/html", PAGE),
        "/-/healthy" | "/-/ready" => return server::respond(stream, 200, "text/plain", "ready\n"),
        "/api/v1/query" => instant(monitor, &request),
        "/api/v1/query_range" => range(monitor, &request),
        "/api/v1/targets" => Ok(targets(monitor)),
        "/api/v1/alerts" => Ok(alerts(monitor)),
        _ => return server::respond(stream, 404, "text/plain", "404 page not found\n"),
    };

    let (status, body) = match result {
        Ok(data) => (200, json!({ "status": "success", "data": data })),
        Err(error) => (400, json!({ "status": "error", "errorType": "bad_data", "error": error.to_string() })),
    };
    server::respond(stream, status, "application/json", &body.to_string())
}

/// Returns a parameter from the query string or the form-encoded body.
fn parameter(request: &Request, name: &str) -> Option<String> {
    let pairs = form_urlencoded::parse(request.head.query().as_bytes()).chain(form_urlencoded::parse(&request.body));
    pairs.into_iter().find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

/// Parses a parameter given as Unix seconds or an RFC 3339 time, and returns Unix milliseconds.
fn time(request: &Request, name: &'static str) -> Result<Option<i64>, BadRequest> {
    let Some(text) = parameter(request, name) else { return Ok(None) };
    parse_time(&text).map(Some).ok_or(BadRequest::InvalidTime { name, text })
}

/// Accepts only the years -9999 to 9999, so that the difference between two times can't overflow.
fn parse_time(text: &str) -> Option<i64> {
    let time = match text.parse::<f64>() {
        Ok(seconds) if seconds.is_finite() => jiff::Timestamp::from_millisecond((seconds * 1000.0) as i64),
        _ => text.parse::<jiff::Timestamp>(),
    };
    Some(time.ok()?.as_millisecond())
}

/// Parses the `step` parameter, given as seconds or as a duration, and returns a positive number of milliseconds.
fn step(request: &Request) -> Option<i64> {
    let text = parameter(request, "step")?;
    let millis = match text.parse::<f64>() {
        Ok(seconds) => (seconds * 1000.0) as i64,
        Err(_) => i64::try_from(config::span(&text)?.as_millis()).ok()?,
    };
    (millis > 0).then_some(millis)
}

fn query(request: &Request) -> Result<Query, ParseError> {
    Query::parse(&parameter(request, "query").unwrap_or_default())
}

fn point(at: i64, value: f64) -> Json {
    json!([at as f64 / 1000.0, format_value(value)])
}

fn instant(monitor: &Monitor, request: &Request) -> Result<Json, BadRequest> {
    let query = query(request)?;
    let at = time(request, "time")?.unwrap_or_else(now);
    let store = monitor.store.read().unwrap_or_else(PoisonError::into_inner);
    Ok(match query.at(&store, at)? {
        Value::Number(number) => json!({ "resultType": "scalar", "result": point(at, number) }),
        Value::Vector(all) => {
            let all = all.into_iter().map(|(labels, value)| json!({ "metric": labels.0, "value": point(at, value) }));
            json!({ "resultType": "vector", "result": all.collect::<Vec<_>>() })
        }
    })
}

/// Evaluates a query at every step of a time range.
fn range(monitor: &Monitor, request: &Request) -> Result<Json, BadRequest> {
    let query = query(request)?;
    let start = time(request, "start")?.ok_or(BadRequest::Missing("start"))?;
    let end = time(request, "end")?.ok_or(BadRequest::Missing("end"))?;
    let step = step(request).ok_or(BadRequest::InvalidStep)?;
    if end < start {
        return Err(BadRequest::EndBeforeStart);
    }
    if (end - start) / step > MAX_STEPS {
        return Err(BadRequest::TooManySteps);
    }

    let store = monitor.store.read().unwrap_or_else(PoisonError::into_inner);
    let mut series: BTreeMap<Labels, Vec<Json>> = BTreeMap::new();
    let mut at = start;
    while at <= end {
        for (labels, value) in query.at(&store, at)?.into_vector() {
            series.entry(labels).or_default().push(point(at, value));
        }
        at = at.saturating_add(step);
    }

    let result: Vec<Json> =
        series.into_iter().map(|(labels, values)| json!({ "metric": labels.0, "values": values })).collect();
    Ok(json!({ "resultType": "matrix", "result": result }))
}

fn date(at: i64) -> String {
    jiff::Timestamp::from_millisecond(at).map(|time| time.to_string()).unwrap_or_default()
}

fn targets(monitor: &Monitor) -> Json {
    let all = monitor.targets.all().into_iter().map(|target| {
        let health = match (target.scraped, &target.error) {
            (0, _) => "unknown",
            (_, None) => "up",
            (_, Some(_)) => "down",
        };
        json!({
            "scrapePool": target.labels.get("job"), "scrapeUrl": format!("http://{}{}", target.address, target.path),
            "labels": target.labels.0, "health": health, "lastError": target.error.unwrap_or_default(),
            "lastScrape": date(target.scraped), "lastScrapeDuration": target.took,
        })
    });
    json!({ "activeTargets": all.collect::<Vec<_>>(), "droppedTargets": [] })
}

fn alerts(monitor: &Monitor) -> Json {
    let all = lock(&monitor.rules).alerts().into_iter().map(|alert| {
        json!({
            "labels": alert.labels.0, "annotations": alert.annotations, "state": alert.state(),
            "activeAt": date(alert.since), "value": format_value(alert.value),
        })
    });
    json!({ "alerts": all.collect::<Vec<_>>() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_outside_the_calendar_is_invalid() {
        assert_eq!(parse_time("1.5"), Some(1500));
        assert_eq!(parse_time("1970-01-01T00:00:02Z"), Some(2000));
        for text in ["1e300", "-1e300", "NaN", "noon"] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }
}
