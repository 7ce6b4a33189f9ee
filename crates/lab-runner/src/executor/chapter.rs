//! Runs a chapter: boots its cluster, runs its steps, and builds the report.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use lab::report::{Report, StepReport};
use lab::{Lab, Status, Step};

use super::{Event, Executor, Listener, Placement, millis};
use lab_cluster::engine::{
    Cluster, ClusterSpec, DaemonSettings, Engine, EngineError, ImageAccess, ImageSource, Lifetime,
};

/// Options for running a chapter.
#[derive(Debug, Default)]
pub struct Options {
    /// Run only this step and its prerequisites.
    pub step: Option<String>,
    /// Leave the cluster running under this name.
    pub keep: Option<String>,
    /// An address on which to expose published ports, in addition to loopback.
    pub listen: Option<IpAddr>,
    /// The directory mounted at `/lab` on every node.
    pub fixtures: Option<PathBuf>,
    /// Ask the managers where the tasks run after each step.
    pub show_placement: bool,
}

impl Options {
    /// Returns the steps of `lab` that will run.
    pub fn steps<'l>(&self, lab: &'l Lab) -> Vec<&'l Step> {
        match &self.step {
            Some(id) => lab.prerequisites(id).into_iter().chain(lab.step(id)).collect(),
            None => lab.steps.iter().collect(),
        }
    }
}

/// Returns the specification of the cluster that a lab needs.
pub fn cluster_spec(lab: &Lab, name: String, lifetime: Lifetime, fixtures: Option<PathBuf>) -> ClusterSpec {
    ClusterSpec {
        name,
        managers: lab.cluster.managers.into(),
        workers: lab.cluster.workers.into(),
        plain: 0,
        form_swarm: lab.cluster.swarm,
        lifetime,
        listen: None,
        binds: fixtures.map(|host_path| (host_path, PathBuf::from("/lab"))).into_iter().collect(),
        settings: lab.cluster.nodes().into_iter().map(|name| (name.clone(), settings(&lab.cluster, &name))).collect(),
        election_timeout: lab.cluster.election_timeout,
        heartbeat: lab.cluster.heartbeat,
        persistent: lifetime == Lifetime::Detached,
        playground: false,
        resume: false,
        snapshot: None,
        strict: false,
        host_dir: None,
        internet: false,
        images: ImageAccess::default(),
    }
}

fn settings(cluster: &lab::ClusterNeeds, node: &str) -> DaemonSettings {
    let node = cluster.node.get(node).cloned().unwrap_or_default();
    let metrics = SocketAddr::from((Ipv4Addr::UNSPECIFIED, lab::METRICS_PORT));
    DaemonSettings {
        labels: node.engine_labels,
        generic_resources: node.generic_resources,
        metrics_addr: cluster.metrics.then_some(metrics),
    }
}

/// Returns a cluster name that is unique to this process.
pub fn unique_name(lab: &Lab) -> String {
    let stem: String = lab.id.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').take(12).collect();
    format!("{stem}-{}", std::process::id())
}

/// Boots a lab's cluster.
pub fn boot(
    engine: &dyn Engine,
    spec: &ClusterSpec,
    listen: &mut Listener<'_>,
) -> Result<Arc<dyn Cluster>, EngineError> {
    Ok(engine.boot(spec, &mut |progress| listen(Event::Boot(progress)))?.into())
}

/// Runs a chapter. Infrastructure errors are returned in the report's `trouble` field.
pub fn run_chapter(lab: &Lab, engine: &dyn Engine, options: &Options, listen: &mut Listener<'_>) -> Report {
    run_chapter_with(lab, engine, options, listen, &mut |_, _| {})
}

/// Like [`run_chapter`], and lets `inspect` look at the cluster at each event of a step.
pub fn run_chapter_with(
    lab: &Lab,
    engine: &dyn Engine,
    options: &Options,
    listen: &mut Listener<'_>,
    inspect: &mut dyn FnMut(&dyn Cluster, &Event<'_>),
) -> Report {
    let started = now();
    let began = Instant::now();
    listen(Event::Chapter(lab));
    let selected = options.steps(lab);

    let lifetime = if options.keep.is_some() { Lifetime::Detached } else { Lifetime::Foreground };
    let name = options.keep.clone().unwrap_or_else(|| unique_name(lab));
    let spec = ClusterSpec {
        listen: options.listen,
        images: ImageAccess::to(ImageSource::Cache),
        ..cluster_spec(lab, name, lifetime, options.fixtures.clone())
    };
    let cluster = match engine.check_name_conflicts(&names(&selected)).and_then(|()| boot(engine, &spec, listen)) {
        Ok(cluster) => cluster,
        Err(error) => {
            listen(Event::BootFailed(&error));
            return boot_failure_report(lab, engine.name(), started, began, &selected, &error.to_string());
        }
    };
    let _guard = lab_cluster::interrupt::end_on_signal(&cluster, options.keep.is_some());
    let boot_ms = millis(began.elapsed());

    let lacks = |feature: &str| engine.lacks(feature);
    let mut executor = Executor::new(&*cluster, &lacks);
    if cluster.external_swarm().is_some() {
        listen(Event::Forecast { runnable: executor.count_runnable(&selected), total: selected.len() });
    }

    let steps = run_steps(&mut executor, &selected, &mut |event| {
        let has_run = matches!(event, Event::StepDone(step) if step.status != Status::Skip);
        inspect(&*cluster, &event);
        listen(event);
        if has_run
            && options.show_placement
            && let Some(placement) = Placement::observe(&*cluster)
        {
            listen(Event::Placement(&placement));
        }
    });

    let mut report = Report::new(lab, engine.name(), started, boot_ms, millis(began.elapsed()), steps);
    if options.keep.is_none()
        && let Err(error) = cluster.shutdown()
    {
        report.trouble = Some(format!("the cluster did not shut down cleanly: {error}"));
        report.status = Status::Error;
    }
    report
}

/// Returns every word in the steps' commands that could be the name of a service, network or other object that they
/// create.
fn names<'s>(steps: &[&'s Step]) -> BTreeSet<&'s str> {
    let lines = steps.iter().flat_map(|step| step.commands_to_run()).map(|command| command.line.as_str());
    let in_names = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    lines.flat_map(|line| line.split(move |c: char| !in_names(c))).filter(|word| !word.is_empty()).collect()
}

/// Runs steps in order, skipping those whose prerequisites didn't pass.
pub fn run_steps(executor: &mut Executor<'_>, steps: &[&Step], listen: &mut Listener<'_>) -> Vec<StepReport> {
    let mut reports: Vec<StepReport> = Vec::new();
    for step in steps {
        listen(Event::Step(step));
        let is_satisfied = |id: &str| reports.iter().any(|report| report.id == id && report.holds());
        let missing = step.needs.iter().find(|need| !is_satisfied(need));
        let report = match missing {
            None => executor.step(step, listen),
            Some(need) => {
                let outcome = match reports.iter().find(|report| report.id == *need).map(|report| report.status) {
                    None => "was not run",
                    Some(Status::Error) => "could not be run",
                    Some(Status::Skip) => "was skipped",
                    Some(Status::Pass | Status::Fail) => "failed",
                };
                let reason = format!("this step depends on step `{need}`, which {outcome}");
                StepReport::new(step, Status::Skip, Some(reason))
            }
        };

        listen(Event::StepDone(&report));
        reports.push(report);
    }
    reports
}

/// Returns the report for a chapter that wasn't tried, because the cluster of the chapter `failed` didn't boot.
pub fn not_run(lab: &Lab, engine: &str, failed: &str) -> Report {
    let message = format!("not run, because this machine couldn't boot the cluster of {failed}");
    boot_failure_report(lab, engine, now(), Instant::now(), &Vec::from_iter(&lab.steps), &message)
}

fn boot_failure_report(
    lab: &Lab,
    engine: &str,
    started: String,
    began: Instant,
    selected: &[&Step],
    message: &str,
) -> Report {
    let reason = Some("the cluster did not boot".to_owned());
    let steps = selected.iter().map(|step| StepReport::new(step, Status::Skip, reason.clone())).collect();
    let elapsed = millis(began.elapsed());
    let mut report = Report::new(lab, engine, started, elapsed, elapsed, steps);
    report.status = Status::Error;
    report.trouble = Some(message.to_owned());
    report
}

/// Returns the current time in RFC 3339 format, in whole seconds.
pub fn now() -> String {
    let now = jiff::Timestamp::now();
    jiff::Timestamp::from_second(now.as_second()).unwrap_or(now).to_string()
}
