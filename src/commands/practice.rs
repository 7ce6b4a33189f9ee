//! `swarmlab practice`: opens an incident, or shows its debrief or the learner's record.

use std::process::ExitCode;

use lab_incident::{Code, Level};

use crate::commands::args::LabsDir;
use crate::commands::ports::print_forwards;
use lab_cluster::host_command::Format;
use lab_learner::active_lab::ActiveLab;
use lab_learner::practice::{self, OpenIncident, Record, Request, Summary, days_until};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::incidents::Incidents;
use lab_runner::report::{Paint, count};
use lab_runner::text::{columns, wrap};

/// Arguments of `swarmlab practice`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The code of an incident to reopen, or one that someone shared [default: your unsolved incident, or else the next]
    #[arg(conflicts_with_all = ["new", "level", "area", "debrief", "record"])]
    code: Option<Code>,
    /// Leave the unsolved incident, and open another
    #[arg(long)]
    new: bool,
    /// 1: one cause; 2: one among harmless oddities; 3: one that hides another [default: the level that you have reached]
    #[arg(long, value_parser = level)]
    level: Option<Level>,
    /// Take the cause from this area, such as `networks`
    #[arg(long)]
    area: Option<String>,
    /// Show the debrief of the last incident again
    #[arg(long, conflicts_with_all = ["new", "level", "area", "record"])]
    debrief: bool,
    /// Show what you have solved without help, and what comes back
    #[arg(long, conflicts_with_all = ["new", "level", "area"])]
    record: bool,
    /// Output format of the record
    #[arg(long, value_enum, default_value_t = Format::Table, requires = "record")]
    format: Format,
    /// Engine that runs the cluster: embedded, docker or dockerd [default: embedded]
    #[arg(long)]
    engine: Option<String>,
    #[command(flatten)]
    labs: LabsDir,
}

/// Parses a level.
pub(super) fn level(text: &str) -> Result<Level, &'static str> {
    Level::try_from(text.parse::<u8>().unwrap_or(0))
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    if args.debrief {
        return print_debrief();
    }

    let content = match Content::find(args.labs.path())? {
        Content::Assignment(_) => Content::Embedded,
        book => book,
    };
    if args.record {
        return print_record(&content, args.format);
    }

    let area = args.area.as_deref();
    let request =
        Request { code: args.code, level: args.level, area, is_new: args.new, engine: args.engine.as_deref() };
    print_ticket(&practice::open(&content, &request)?)
}

/// Prints the open incident's ticket, and how to work on it.
pub(super) fn print_ticket(active: &ActiveLab) -> Result<(), CliError> {
    let Some(incident) = active.incident() else { return Ok(()) };
    let paint = Paint::stdout();

    say!("\n{}\n", paint.bold(&heading(&incident)));
    wrap(&incident.ticket, columns() - 2).iter().for_each(|line| say!("  {}", paint.bold(line)));
    say!("");
    print_markdown(&incident.brief);

    say!("\n  nodes           {}", active.lab.cluster.nodes().join(", "));
    say!("  open a shell    swarmlab shell manager1");
    say!("  count orders    swarmlab status");
    say!("  check a repair  swarmlab check");
    say!("  get help        swarmlab hint, or as a last resort: swarmlab solve");
    say!("  stop for now    swarmlab stop");
    say!("");
    Ok(print_forwards(&*active.cluster()?)?)
}

/// Returns a line such as `Incident 7QK-2M9X, level 1`.
pub(super) fn heading(incident: &OpenIncident) -> String {
    format!("Incident {}, level {}", incident.code(), u8::from(incident.code().level()))
}

/// Prints the debrief of the latest incident. Fails if that isn't over.
pub(super) fn print_debrief() -> Result<(), CliError> {
    let incident = OpenIncident::current()?
        .ok_or_else(|| CliError::usage("you haven't had an incident yet; run `swarmlab practice`"))?;
    let debrief = incident.debrief(&Record::load()?).ok_or_else(|| {
        CliError::usage("the incident isn't solved yet; run `swarmlab check`, or give up with `swarmlab solve`")
    })?;

    say!("");
    print_markdown(&debrief);
    say!("");
    for sitting in incident.sittings() {
        say!("  study it        swarmlab start {sitting}");
    }
    say!("  share it        swarmlab practice {}", incident.code());
    say!("  your record     swarmlab practice --record");
    say!("  next incident   swarmlab practice");
    Ok(())
}

fn print_markdown(text: &str) {
    let paint = Paint::stdout();
    let mut is_code = false;
    for line in wrap(text, columns()) {
        match line.strip_prefix("### ") {
            _ if line.starts_with("```") => is_code = !is_code,
            _ if is_code => say!("    {line}"),
            Some(title) => say!("{}", paint.bold(title)),
            None => say!("{}", paint.emphasis(&line)),
        }
    }
}

fn print_record(content: &Content, format: Format) -> Result<(), CliError> {
    let record = Record::load()?;
    let summary = Summary::of(&Incidents::of(content)?.library, &record, OpenIncident::current()?.as_ref());
    if format == Format::Json {
        let mut document = serde_json::json!(summary);
        document["format_version"] = 1.into();
        say!("{document:#}");
        return Ok(());
    }

    say!("{}", summary.sentence());
    for area in &summary.areas {
        let alone = area.met.iter().filter(|cause| cause.alone).count();
        say!("\n{}: {alone} of {}", Paint::stdout().bold(&area.name), count(area.causes, "cause"));
        for cause in &area.met {
            let mark = if cause.alone { "alone" } else { "missed" };
            let due = cause.due.map(|due| format!(" ({})", days_until(due, practice::now())));
            say!("  {mark:6}  {}  {}{}", cause.code, cause.title, due.unwrap_or_default());
        }
    }
    Ok(())
}
