//! The node's Prometheus metrics, served on `metrics-addr` under Docker's metric names.
//!
//! Docker's metrics for Raft and store latency, image builds and the Go runtime aren't provided.

use std::sync::Arc;

use container_engine::LocalState;
use http::StatusCode;
use prometheus::{Counter, Encoder, Gauge, GaugeVec, HistogramOpts, HistogramVec, Opts, Registry, Result, TextEncoder};

use crate::handlers::system;
use crate::{Api, reply};

/// A node's metrics.
pub struct Metrics {
    api: Arc<Api>,
    /// The latency of creating, starting and removing containers.
    actions: HistogramVec,
}

impl Metrics {
    /// Starts collecting metrics for the node that `api` belongs to. An error indicates a bug in the metric
    /// definitions.
    pub fn of(api: &Arc<Api>) -> Result<Self> {
        let actions = actions()?;
        let clock = actions.clone();
        api.engine.set_clock(Box::new(move |action, elapsed| {
            clock.with_label_values(&[action]).observe(elapsed.as_secs_f64());
        }));
        Ok(Self { api: api.clone(), actions })
    }

    /// Returns the response to a request for `path`.
    pub async fn answer(&self, path: &str) -> reply::Answer {
        if path != "/metrics" {
            return reply::plain(StatusCode::NOT_FOUND, "404 page not found\n");
        }
        match scrape(&self.api, &self.actions).await {
            Ok(text) => reply::plain(StatusCode::OK, text),
            Err(error) => reply::plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        }
    }
}

fn actions() -> Result<HistogramVec> {
    let opts = HistogramOpts::new(
        "engine_daemon_container_actions_seconds",
        "The number of seconds it takes to process each container action",
    );
    let actions = HistogramVec::new(opts, &["action"])?;
    for action in ["create", "start", "delete"] {
        actions.with_label_values(&[action]);
    }
    Ok(actions)
}

/// A Prometheus metrics registry, with helpers for recording the values of one scrape.
struct Scrape(Registry);

impl Scrape {
    fn gauge(&self, name: &str, help: &str, value: f64) -> Result<()> {
        let gauge = Gauge::new(name, help)?;
        gauge.set(value);
        self.0.register(Box::new(gauge))
    }

    /// Records a counter.
    fn counter(&self, name: &str, help: &str, value: f64) -> Result<()> {
        let counter = Counter::new(name, help)?;
        counter.inc_by(value);
        self.0.register(Box::new(counter))
    }

    fn gauge_vec<'a>(
        &self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (&'a str, f64)>,
    ) -> Result<()> {
        let gauges = GaugeVec::new(Opts::new(name, help), &[label])?;
        values.into_iter().for_each(|(label_value, value)| gauges.with_label_values(&[label_value]).set(value));
        self.0.register(Box::new(gauges))
    }

    /// Records an info metric, which has the value 1 and carries its data in labels.
    fn info(&self, name: &str, help: &str, labels: &[(&str, &str)]) -> Result<()> {
        let (names, values): (Vec<&str>, Vec<&str>) = labels.iter().copied().unzip();
        let gauge = GaugeVec::new(Opts::new(name, help), &names)?;
        gauge.with_label_values(&values).set(1.0);
        self.0.register(Box::new(gauge))
    }
}

async fn scrape(api: &Api, actions: &HistogramVec) -> Result<String> {
    let scrape = Scrape(Registry::new());
    scrape.0.register(Box::new(actions.clone()))?;
    engine(&scrape, api)?;
    swarm(&scrape, api).await?;
    process(&scrape)?;
    let mut text = Vec::new();
    TextEncoder::new().encode(&scrape.0.gather(), &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn engine(scrape: &Scrape, api: &Api) -> Result<()> {
    let container_states = api.engine.count();
    let count = |state| container_states.iter().filter(|other| **other == state).count() as f64;
    let states = [
        ("paused", count(LocalState::Paused)),
        ("running", count(LocalState::Running)),
        ("stopped", count(LocalState::Stopped)),
    ];
    scrape.gauge_vec(
        "engine_daemon_container_states_containers",
        "The count of containers in various states",
        "state",
        states,
    )?;

    let (events, listeners) = api.engine.events().counts();
    scrape.counter("engine_daemon_events_total", "The number of events logged", events as f64)?;
    scrape.gauge(
        "engine_daemon_events_subscribers_total",
        "The number of current subscribers to events",
        listeners as f64,
    )?;

    let (checks, failed) = api.engine.runtime().health_checks();
    scrape.counter("engine_daemon_health_checks_total", "The total number of health checks", checks as f64)?;
    scrape.counter(
        "engine_daemon_health_checks_failed_total",
        "The total number of failed health checks",
        failed as f64,
    )?;

    scrape.gauge(
        "engine_daemon_engine_cpus_cpus",
        "The number of cpus that the host system of the engine has",
        container_engine::processors() as f64,
    )?;
    scrape.gauge(
        "engine_daemon_engine_memory_bytes",
        "The number of bytes of memory that the host system of the engine has",
        container_engine::memory_bytes() as f64,
    )?;

    scrape.info(
        "engine_daemon_engine_info",
        "The information related to the engine and the OS it is running on",
        &[
            ("architecture", std::env::consts::ARCH),
            ("kernel", &system::kernel_version()),
            ("os_type", "linux"),
            ("version", system::ENGINE_VERSION),
        ],
    )
}

async fn swarm(scrape: &Scrape, api: &Api) -> Result<()> {
    let info = api.swarm.info().await;
    let manager = if info.control_available { 1.0 } else { 0.0 };
    scrape.gauge("swarm_node_manager", "Whether this node is a manager or not", manager)?;
    if let Some(node) = info.node_id {
        let swarm = info.cluster.map(|cluster| cluster.id.to_string()).unwrap_or_default();
        let labels = [("node_id", &*node.to_string()), ("swarm_id", &*swarm)];
        scrape.info("swarm_node_info", "Information related to the swarm", &labels)?;
    }

    let counts = api.swarm.counts().await.unwrap_or_default();
    scrape.gauge(
        "swarm_manager_leader",
        "Indicates if this manager node is a leader",
        if counts.leads { 1.0 } else { 0.0 },
    )?;
    for (name, count) in [
        ("services", counts.services),
        ("networks", counts.networks),
        ("secrets", counts.secrets),
        ("configs", counts.configs),
    ] {
        let help = format!("The number of {name} in the cluster object store");
        scrape.gauge(&format!("swarm_manager_{name}_total"), &help, count as f64)?;
    }

    let nodes = counts.nodes.iter().map(|(state, count)| (state.as_str(), *count as f64));
    scrape.gauge_vec("swarm_manager_nodes", "The number of nodes", "state", nodes)?;
    let tasks = counts.tasks.iter().map(|(state, count)| (state.as_str(), *count as f64));
    scrape.gauge_vec("swarm_manager_tasks_total", "The number of tasks in the cluster object store", "state", tasks)
}

/// Records the standard process metrics that Prometheus client libraries export.
fn process(scrape: &Scrape) -> Result<()> {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let user_ticks = stat_field(&stat, 14);
    let system_ticks = stat_field(&stat, 15);
    let resident_pages = stat_field(&stat, 24);

    // SAFETY: `sysconf` has no preconditions.
    let sysconf = |name| unsafe { nix::libc::sysconf(name) } as f64;
    let cpu_seconds = (user_ticks + system_ticks) / sysconf(nix::libc::_SC_CLK_TCK);
    let resident_bytes = resident_pages * sysconf(nix::libc::_SC_PAGESIZE);
    scrape.counter("process_cpu_seconds_total", "Total user and system CPU time spent in seconds.", cpu_seconds)?;
    scrape.gauge("process_resident_memory_bytes", "Resident memory size in bytes.", resident_bytes)?;

    let open = std::fs::read_dir("/proc/self/fd").map_or(0, |all| all.count());
    scrape.gauge("process_open_fds", "Number of open file descriptors.", open as f64)
}

/// Returns a field of `/proc/PID/stat` by its number in `proc_pid_stat(5)`, or 0 if it is missing.
fn stat_field(stat: &str, number: usize) -> f64 {
    // The command name may contain spaces, so count from its closing parenthesis.
    const FIRST_AFTER_NAME: usize = 3;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    after_name.split_whitespace().nth(number - FIRST_AFTER_NAME).and_then(|text| text.parse().ok()).unwrap_or(0.0)
}
