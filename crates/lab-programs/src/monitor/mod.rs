//! A small reimplementation of Prometheus. It reads the same configuration, discovers and scrapes the same targets,
//! serves the same queries over the same API, and raises alerts. What students learn here applies to the real
//! Prometheus.
//!
//! Samples are kept in memory for one hour. Features that the labs don't need are not implemented. Using such a feature
//! in a file or a query gives an error that names the feature.

mod config;
mod labels;
mod prometheus_api;
mod promql;
mod rules;
mod samples;
mod scrape;
mod targets;
pub(crate) mod tool;
pub(crate) mod trial;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use config::Config;
use rules::Rules;
use samples::Store;
use targets::Targets;

use crate::server;

/// The default path of the configuration file, as in the official Prometheus image.
const CONFIG: &str = "/etc/prometheus/prometheus.yml";
/// The port of the API and the web page.
const PORT: u16 = 9090;
/// How long samples are kept.
const RETENTION: Duration = Duration::from_secs(3600);

/// The monitor's shared state.
struct Monitor {
    config: Config,
    store: RwLock<Store>,
    targets: Targets,
    rules: Mutex<Rules>,
}

/// Returns the current time in milliseconds since the Unix epoch, the unit of sample timestamps.
fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

// A poisoned lock can be ignored, because every update is a single step and can't leave the data inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn main(args: Vec<String>) -> ExitCode {
    match begin(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("monitor: {why}");
            ExitCode::FAILURE
        }
    }
}

fn begin(args: Vec<String>) -> Result<(), String> {
    let mut path = PathBuf::from(CONFIG);
    for arg in args {
        match arg.trim_start_matches("--").split_once('=') {
            Some(("config.file", file)) => path = file.into(),
            _ => return Err(format!("unknown option {arg}; the only option is --config.file=FILE")),
        }
    }
    let config = Config::read(&path)?;
    let rules = Rules::read(&config, &path)?;
    server::exit_on_stop_signal(|_| 0)?;
    let listener = server::listen(PORT).map_err(|error| format!("failed to listen on port {PORT}: {error}"))?;
    let (jobs, alerts) = (config.scrape_configs.len(), rules.count());
    println!("monitor listening on port {PORT}; jobs: {jobs}, rules: {alerts}");
    let monitor = Arc::new(Monitor {
        targets: Targets::new(&config),
        config,
        store: RwLock::new(Store::new(RETENTION)),
        rules: Mutex::new(rules),
    });
    for job in 0..monitor.config.scrape_configs.len() {
        let monitor = monitor.clone();
        std::thread::spawn(move || scrape::scrape_forever(&monitor, job));
    }
    let evaluator = monitor.clone();
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(evaluator.config.global.evaluation_interval.0);
            let mut store = evaluator.store.write().unwrap_or_else(PoisonError::into_inner);
            for line in lock(&evaluator.rules).evaluate(&mut store, now()) {
                println!("{line}");
            }
        }
    });
    prometheus_api::serve(&monitor, &listener);
    Ok(())
}
