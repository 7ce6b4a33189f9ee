//! `swarmlab status`: shows the open lab's nodes, published ports and steps.

use std::process::ExitCode;

use lab::{Completion, Step, StepKind};
use serde_json::{Value, json};

use crate::commands::args::LabsDir;
use crate::commands::ports::{forward_json, forwards};
use lab_cluster::engine::{Cluster, FaultState, Forwards};
use lab_cluster::host_command::{Format, HIDDEN_NODE, describe_down_node};
use lab_cluster::problems::{self, Problem};
use lab_learner::active_lab::ActiveLab;
use lab_learner::progress_file::StepState;
use lab_learner::progress_file::student::now;
use lab_runner::error::CliError;
use lab_runner::incidents::Counts;
use lab_runner::report::{Paint, count};

/// Arguments of `swarmlab status`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    #[command(flatten)]
    labs: LabsDir,
}

/// The state of a running cluster.
#[derive(Default)]
struct ClusterState {
    forwards: Forwards,
    broken: FaultState,
    problems: Vec<Problem>,
    /// The requests since an incident began.
    orders: Option<Counts>,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let active = ActiveLab::open(args.labs.path())?;
    let state = match active.cluster() {
        Ok(cluster) => Some(observe(&active, &*cluster)?),
        Err(_) => None,
    };
    match args.format {
        Format::Table => table(&active, state.as_ref())?,
        Format::Json => say!("{:#}", document(&active, state.as_ref())),
    }
    Ok(())
}

fn observe(active: &ActiveLab, cluster: &dyn Cluster) -> Result<ClusterState, CliError> {
    let orders = active.incident().and_then(|incident| incident.counts(cluster));
    if active.hides_what_is_broken() {
        // A port's entry says whether a task answers there.
        return Ok(ClusterState { orders, ..ClusterState::default() });
    }

    let broken = cluster.broken()?;
    Ok(ClusterState { forwards: forwards(cluster)?, problems: problems::find(cluster, &broken), broken, orders })
}

fn table(active: &ActiveLab, state: Option<&ClusterState>) -> Result<(), CliError> {
    let homework = active.homework();
    let incident = active.incident();
    match (homework, &incident) {
        (Some(homework), _) => say!("{}", Paint::stdout().bold(&homework.class.assignment.title)),
        (_, Some(incident)) => say!("{}", Paint::stdout().bold(&super::practice::heading(incident))),
        (None, None) => print_score(active),
    }

    let chapter_argument = if homework.is_some() { String::new() } else { format!(" {}", active.lab.id) };
    match state {
        Some(state) => print_cluster(active, state),
        None => {
            say!("  The cluster isn't running. Run `swarmlab start{chapter_argument}` to resume where you left off.")
        }
    }
    if let Some(student) = active.progress_file.student(now()) {
        let hand = if student.hand() > 0 { "; your hand is up" } else { "" };
        say!("  in the class `{}`, as {}{hand}", student.title, student.name);
    }

    match (homework, incident.zip(Some(active.ending()))) {
        (Some(homework), _) => super::step::print_exercises(homework, &active.progress_file)?,
        (_, Some((_, Some(ending)))) => super::step::print_ending(&ending),
        (_, Some((incident, None))) => say!("\n{}", lab_runner::text::wrap_to_terminal(&incident.ticket)),
        (None, None) => print_steps(active),
    }
    Ok(())
}

fn print_score(active: &ActiveLab) {
    let lab = &active.lab;
    let optional = active.optional();
    let required: Vec<&Step> = lab.steps.iter().filter(|step| optional.get(step).is_none()).collect();
    let finished = required.iter().filter(|step| active.state(&step.id) == StepState::Done).count();
    let noun = if required.len() < lab.steps.len() { "required step" } else { "step" };
    let (earned, possible) = active.points();
    let points = if possible > 0 { format!(", {earned} of {possible} points") } else { String::new() };

    say!("{}: {}", lab.id, Paint::stdout().bold(&lab.title));
    let progress = active.progress();
    let sittings = active.sittings();
    let done = sittings.iter().filter(|sitting| progress.completion_of(lab, sitting) != Completion::Open).count();
    if !sittings.is_empty() {
        say!("  {done} of {} done", count(sittings.len(), "sitting"));
    }
    say!("  {finished} of {} finished{points}", count(required.len(), noun));
}

fn print_cluster(active: &ActiveLab, state: &ClusterState) {
    let engine_note = if active.engine == "embedded" { String::new() } else { format!(", on {}", active.engine) };
    say!("  {}{engine_note}", active.lab.cluster.nodes().join(", "));
    for forward in &state.forwards.ports {
        say!("  {forward}");
    }

    if let Some(Counts { confirmed, failed }) = state.orders {
        say!("  orders since the ticket: {confirmed} confirmed, {failed} failed");
    }

    for problem in &state.problems {
        say!("  problem: {problem}");
    }
    for fault in &state.broken.faults {
        say!("  fault: {fault}");
    }
    for down in &state.broken.nodes {
        if active.hides_down_node() {
            say!("  fault: {HIDDEN_NODE}");
        } else {
            say!("  fault: {}", describe_down_node(down));
        }
    }
}

/// Lists a chapter's steps by section.
fn print_steps(active: &ActiveLab) {
    let lab = &active.lab;
    let paint = Paint::stdout();
    let optional = active.optional();
    let current = active.current().map(|step| step.number);

    let width = lab.steps.iter().map(|step| step.title.chars().count()).max().unwrap_or(0);
    let label = |step: &Step| if optional.get(step).is_some() { "optional" } else { mark(active, step) };
    let label_width = lab.steps.iter().map(|step| label(step).len()).fold("skipped".len(), usize::max);

    let mut section = None;
    for step in &lab.steps {
        if section != Some(&step.section) {
            // Steps before a chapter's first section have no heading.
            let line = if step.section.is_empty() { String::new() } else { format!("\n{}", paint.bold(&step.section)) };
            say!("{line}");
            section = Some(&step.section);
        }

        let is_current = current == Some(step.number);
        let here = if is_current { ">" } else { " " };
        let line =
            format!("{here} {:label_width$} {:>3}  {:width$}  {}", label(step), step.number, step.title, note(step));
        let line = line.trim_end();
        match active.state(&step.id) {
            _ if is_current => say!("{}", paint.bold(line)),
            StepState::Open => say!("{line}"),
            _ => say!("{}", paint.dim(line)),
        }
    }

    super::step::print_optional(active, &lab.steps);
    if let Some(ending) = active.ending() {
        super::step::print_ending(&ending);
    }
}

/// Returns the label for a step's state. The label is empty if the step is neither done nor skipped.
fn mark(active: &ActiveLab, step: &Step) -> &'static str {
    match active.state(&step.id) {
        StepState::Open | StepState::PassedBy => "",
        StepState::Done if active.progress_file.step(&active.lab.id, &step.id).helped => "done with help",
        state => state.name(),
    }
}

fn note(step: &Step) -> String {
    match (step.kind, step.points) {
        (StepKind::Exercise, 0) => "exercise".to_owned(),
        (StepKind::Exercise, points) => format!("exercise, {}", count(points as usize, "point")),
        (StepKind::Demo, _) => String::new(),
    }
}

fn document(active: &ActiveLab, state: Option<&ClusterState>) -> Value {
    let optional = active.optional();
    let mut steps = Vec::new();
    for step in &active.lab.steps {
        steps.push(json!({
            "id": step.id, "number": step.number, "title": step.title, "section": step.section,
            "kind": step.kind.name(), "points": step.points, "state": active.state(&step.id).name(),
            "optional": optional.get(step), "helped": active.progress_file.step(&active.lab.id, &step.id).helped,
        }));
    }

    let ports: Vec<Value> = state.iter().flat_map(|state| &state.forwards.ports).map(forward_json).collect();
    let class = active.progress_file.student(now());
    let class =
        class.map(|student| json!({ "title": student.title, "name": student.name, "hand": student.hand() > 0 }));
    let broken = state.map(|state| &state.broken);

    json!({
        "format_version": 1,
        "chapter": active.source().id,
        "assignment": active.homework().map(|homework| &homework.class.assignment.id),
        "incident": active.incident().map(|incident| json!({ "code": incident.code(), "orders": state.and_then(|state| state.orders) })),
        "title": active.lab.title,
        "engine": active.engine,
        "running": state.is_some(),
        "nodes": active.lab.cluster.nodes(),
        "current": active.current().map(|step| &step.id),
        "class": class,
        "ports": ports,
        "faults": broken.map_or_else(Vec::new, |broken| broken.faults.clone()),
        "down": broken.filter(|_| !active.hides_down_node()).map_or_else(Vec::new, |broken| broken.nodes.clone()),
        "problems": state.map_or(&[][..], |state| &state.problems),
        "steps": steps,
    })
}
