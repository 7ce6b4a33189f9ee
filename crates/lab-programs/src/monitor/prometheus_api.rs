//! The monitor's web page, and the parts of the Prometheus HTTP API that the page and Prometheus's own tools use.

use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, PoisonError};

use serde_json::{Value as Json, json};

use super::labels::Labels;
use super::promql::{Query, Value};
use super::{Monitor, config, lock, now};
use crate::server::{self, Connections, Request};

const PAGE: &str = include_str!("page.html");
/// The maximum number of concurrent connections.
const MAX_CLIENTS: usize = 32;
/// The maximum number of steps in a range query, as in Prometheus.
const MAX_STEPS: i64 = 11_000;

/// Serves requests forever.
pub fn serve(monitor: &Arc<Monitor>, listener: &TcpListener) {
    let connections = Connections::new(MAX_CLIENTS, 2 << 20);
    let monitor = monitor.clone();
    // Ignore I/O errors, because they mean that the client has disconnected.
    connections.serve(listener, server::too_many, move |stream| drop(answer(&monitor, stream)));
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
        Err(why) => (400, json!({ "status": "error", "errorType": "bad_data", "error": why })),
    };
    server::respond(stream, status, "application/json", &body.to_string())
}

/// Returns a parameter from the query string or the form-encoded body.
fn parameter(request: &Request, name: &str) -> Option<String> {
    let pairs = form_urlencoded::parse(request.head.query().as_bytes()).chain(form_urlencoded::parse(&request.body));
    pairs.into_iter().find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

/// Parses a parameter given as Unix seconds or an RFC 3339 time, and returns Unix milliseconds.
fn time(request: &Request, name: &str) -> Result<Option<i64>, String> {
    let Some(text) = parameter(request, name) else { return Ok(None) };
    let date = || text.parse::<jiff::Timestamp>().ok().map(|time| time.as_millisecond());
    let seconds = text.parse::<f64>().ok().filter(|seconds| seconds.is_finite());
    let millis = seconds.map(|seconds| (seconds * 1000.0) as i64).or_else(date);
    millis.map(Some).ok_or_else(|| format!("invalid parameter {name:?}: cannot parse {text:?} to a valid timestamp"))
}

fn query(request: &Request) -> Result<Query, String> {
    let text = parameter(request, "query").unwrap_or_default();
    Query::parse(&text).map_err(|why| format!("invalid parameter \"query\": {why}"))
}

fn point(at: i64, value: f64) -> Json {
    json!([at as f64 / 1000.0, format_value(value)])
}

/// Formats a sample value as Go does.
pub fn format_value(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        value => value.to_string(),
    }
}

fn instant(monitor: &Monitor, request: &Request) -> Result<Json, String> {
    let (query, at) = (query(request)?, time(request, "time")?.unwrap_or_else(now));
    let store = monitor.store.read().unwrap_or_else(PoisonError::into_inner);
    Ok(match query.at(&store, at)? {
        Value::Number(number) => json!({ "resultType": "scalar", "result": point(at, number) }),
        Value::Vector(all) => {
            let all = all.into_iter().map(|(labels, value)| json!({ "metric": labels.0, "value": point(at, value) }));
            json!({ "resultType": "vector", "result": all.collect::<Vec<_>>() })
        }
    })
}

fn range(monitor: &Monitor, request: &Request) -> Result<Json, String> {
    let query = query(request)?;
    let needed =
        |name: &str| time(request, name)?.ok_or_else(|| format!("invalid parameter {name:?}: a value is required"));
    let (start, end) = (needed("start")?, needed("end")?);
    let step = parameter(request, "step").unwrap_or_default();
    let step = step
        .parse::<f64>()
        .ok()
        .map(|seconds| (seconds * 1000.0) as i64)
        .or_else(|| config::span(&step).and_then(|step| i64::try_from(step.as_millis()).ok()));
    let step = step.filter(|step| *step > 0).ok_or("zero or negative query resolution step widths are not accepted")?;
    if end < start {
        return Err("invalid parameter \"end\": end timestamp must not be before start time".to_owned());
    }
    if (end - start) / step > MAX_STEPS {
        return Err(format!("exceeded maximum resolution of {MAX_STEPS} points per timeseries"));
    }
    let store = monitor.store.read().unwrap_or_else(PoisonError::into_inner);
    let mut series: std::collections::BTreeMap<Labels, Vec<Json>> = std::collections::BTreeMap::new();
    let mut at = start;
    while at <= end {
        let all = match query.at(&store, at)? {
            Value::Number(number) => vec![(Labels::default(), number)],
            Value::Vector(all) => all,
        };
        for (labels, value) in all {
            series.entry(labels).or_default().push(point(at, value));
        }
        at += step;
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
