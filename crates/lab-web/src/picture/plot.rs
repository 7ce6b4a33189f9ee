//! Fetches the picture's plots from the Prometheus API of a monitor that the learner has deployed.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, UNIX_EPOCH};

use lab::Reply;
use serde::{Deserialize, Serialize};

use lab_cluster::engine::{Cluster, Forward, Protocol};
use lab_cluster::probe;
use lab_learner::picture::job::block_on;
use lab_learner::picture::spec::Plot;
use lab_learner::picture::text::truncated;

/// The time between two points, and between updates.
pub const STEP: Duration = Duration::from_secs(5);
/// The number of points in a series, which covers two minutes.
const POINTS: u64 = 25;
/// The maximum number of series in a plot.
const MAX_SERIES: usize = 6;

/// An item of the board's `picture:plots` entry.
#[derive(Default, Serialize)]
pub struct Chart {
    pub title: String,
    pub unit: String,
    /// The title of the exercise for which the query and its result are withheld.
    riddle: Option<String>,
    query: Option<String>,
    port: u16,
    /// The node that publishes the port, unless the routing mesh does.
    node: Option<String>,
    pub series: Vec<Series>,
    error: Option<String>,
}

#[derive(Serialize)]
pub struct Series {
    pub name: String,
    /// One value per step, oldest first. A gap is `None`.
    pub values: Vec<Option<f64>>,
}

#[derive(Debug, thiserror::Error)]
enum PlotError {
    #[error("The monitor doesn't answer.")]
    NoAnswer,
    #[error("The response isn't from a Prometheus API.")]
    Malformed(#[from] serde_json::Error),
    #[error("{0}")]
    Refused(String),
}

#[derive(Deserialize)]
#[serde(tag = "status", rename_all = "lowercase")]
enum Response {
    Success { data: Matrix },
    Error { error: String },
}

#[derive(Deserialize)]
struct Matrix {
    result: Vec<Samples>,
}

#[derive(Deserialize)]
struct Samples {
    metric: BTreeMap<String, String>,
    values: Vec<(f64, String)>,
}

/// Fetches the plots whose port is published. Each comes with the title of the exercise that withholds it, if any.
pub fn fetch(cluster: &dyn Cluster, plots: Vec<(Plot, Option<String>)>) -> Vec<Chart> {
    let forwards = cluster.forwards().ok().flatten().unwrap_or_default().ports;

    let mut charts = Vec::new();
    for (plot, riddle) in plots {
        let forward = forwards.iter().find(|found| found.published == plot.port && found.protocol == Protocol::Tcp);
        let Some(forward) = forward else { continue };

        let node = forward.node.clone();
        let mut chart = Chart { title: plot.title, unit: plot.unit, port: plot.port, node, riddle, ..Chart::default() };
        if chart.riddle.is_none() {
            match query(forward, &plot.query) {
                Ok(series) => chart.series = series,
                Err(error) => chart.error = Some(truncated(&error.to_string())),
            }
            chart.query = Some(plot.query);
        }
        charts.push(chart);
    }
    charts
}

fn query(forward: &Forward, query: &str) -> Result<Vec<Series>, PlotError> {
    // Align the range with the step, so that old points keep their values.
    let step = STEP.as_secs();
    let end = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / step * step;
    let start = end.saturating_sub((POINTS - 1) * step);
    let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let url = format!("http://localhost/api/v1/query_range?query={query}&start={start}&end={end}&step={step}");

    let port = forward.at.as_ref().map_err(|_| PlotError::NoAnswer)?.port;
    let Some(Reply::Ok { body, .. }) = block_on(probe::get(&url, (Ipv4Addr::LOCALHOST, port).into())) else {
        return Err(PlotError::NoAnswer);
    };
    match serde_json::from_str(&body)? {
        Response::Success { data } => {
            Ok(data.result.iter().take(MAX_SERIES).map(|found| series(found, start)).collect())
        }
        Response::Error { error } => Err(PlotError::Refused(error)),
    }
}

fn series(samples: &Samples, start: u64) -> Series {
    let labels: Vec<&str> = samples.metric.values().map(String::as_str).collect();
    let values = (0..POINTS).map(|point| value_at(samples, start + point * STEP.as_secs()));
    Series { name: truncated(&labels.join(" ")), values: values.collect() }
}

/// Returns the value at a Unix time, rounded to three significant digits.
fn value_at(samples: &Samples, time: u64) -> Option<f64> {
    let (_, text) = samples.values.iter().find(|(at, _)| at.round() as u64 == time)?;
    let value = text.parse::<f64>().ok().filter(|value| value.is_finite())?;
    format!("{value:.2e}").parse().ok()
}
