//! The stand-in for `journalctl`. A node's journal has only the daemon's log.

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser as _;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::init::{Init, InitError};
use super::journal::{self, Entry, Output, PRIORITIES, Parser, Printer};
use super::time_spec;

/// How often `--follow` looks for new lines.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);
/// How many of the last lines `--follow` and `--pager-end` show by default.
const FOLLOW_LINES: usize = 10;
const PAGER_END_LINES: usize = 1000;

/// Show Docker's log. This is swarmlab's stand-in for journalctl: it knows only Docker, and has no pager.
#[derive(Debug, clap::Parser)]
#[command(name = "journalctl", version = "(swarmlab's stand-in)", args_override_self = true)]
struct Args {
    /// Show the entries of this unit, such as docker
    #[arg(short, long)]
    unit: Vec<String>,
    /// Keep printing new entries
    #[arg(short, long, conflicts_with = "reverse")]
    follow: bool,
    /// Show only the last N entries, or `all`
    #[arg(short = 'n', long, value_name = "N", num_args = 0..=1, default_missing_value = "10", value_parser = line_count)]
    lines: Option<usize>,
    /// Show entries from this time on, such as "10 min ago", 14:30 or today
    #[arg(short = 'S', long, value_name = "TIME", allow_hyphen_values = true)]
    since: Option<String>,
    /// Show entries up to this time
    #[arg(short = 'U', long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<String>,
    /// Show one boot: this one, or -1 for the one before
    #[arg(short, long, value_name = "OFFSET", num_args = 0..=1, default_missing_value = "0", allow_negative_numbers = true)]
    boot: Option<i32>,
    /// List the node's boots
    #[arg(long)]
    list_boots: bool,
    /// Show entries of at least this priority. Docker's own lines are all `info`
    #[arg(short, long, value_parser = priority)]
    priority: Option<usize>,
    /// Show the newest entries first
    #[arg(short, long)]
    reverse: bool,
    /// Show only the last 1000 entries
    #[arg(short = 'e', long)]
    pager_end: bool,
    /// The format of an entry
    #[arg(short, long, value_enum, default_value_t = Output::Short)]
    output: Output,
    /// Show times in UTC
    #[arg(long)]
    utc: bool,
    /// Leave out the lines between boots
    #[arg(short, long)]
    quiet: bool,
    /// Accepted, and has no effect here
    #[arg(short = 'x', long, short_aliases = ['l', 'a'], aliases = ["no-pager", "full", "all", "system"])]
    catalog: bool,
}

#[derive(Debug, thiserror::Error)]
enum JournalError {
    #[error(transparent)]
    Init(#[from] InitError),
    #[error("Failed to parse timestamp: {0}\nWrite it like \"10 min ago\", 14:30, today or \"2027-01-31 14:30\".")]
    Time(String),
    #[error("No journal boot entry found for the specified boot ({0}).")]
    Boot(i32),
    #[error(transparent)]
    Output(#[from] io::Error),
}

fn line_count(text: &str) -> Result<usize, std::num::ParseIntError> {
    if text == "all" { Ok(usize::MAX) } else { text.parse() }
}

#[derive(Debug, thiserror::Error)]
#[error("expected a number from 0 to 7, or one of {}", PRIORITIES.join(", "))]
struct UnknownPriority;

fn priority(text: &str) -> Result<usize, UnknownPriority> {
    let named = PRIORITIES.iter().position(|name| *name == text);
    named.or(text.parse().ok().filter(|number| *number < PRIORITIES.len())).ok_or(UnknownPriority)
}

/// Runs the program.
pub fn main(args: &[OsString]) -> ExitCode {
    let args = Args::parse_from(std::iter::once("journalctl".into()).chain(args.iter().cloned()));
    match run(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(JournalError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> Result<(), JournalError> {
    let mut printer = Printer::of_node();
    if args.utc {
        printer.zone = TimeZone::UTC;
    }

    let init = Init::connect()?;
    let mut parser = Parser::default();
    let mut offset = 0;
    let mut entries = parser.parse(&init.read_log(&mut offset)?);
    if args.list_boots {
        return Ok(list_boots(&parser.boots, &entries, &printer)?);
    }

    let filter = Filter::new(args, &parser.boots, &printer.zone)?;
    entries.retain(|entry| filter.accepts(entry));
    entries.drain(..entries.len().saturating_sub(line_limit(args)));
    if args.reverse {
        entries.reverse();
    }
    if entries.is_empty() && !args.follow && !args.quiet {
        writeln!(io::stdout(), "-- No entries --")?;
    }
    print(&entries, args, &printer)?;

    if !args.follow {
        return Ok(());
    }
    loop {
        std::thread::sleep(FOLLOW_INTERVAL);
        entries = parser.parse(&init.read_log(&mut offset)?);
        entries.retain(|entry| filter.accepts(entry));
        print(&entries, args, &printer)?;
    }
}

fn line_limit(args: &Args) -> usize {
    match args.lines {
        Some(count) => count,
        None if args.follow && args.since.is_none() => FOLLOW_LINES,
        None if args.pager_end => PAGER_END_LINES,
        None => usize::MAX,
    }
}

fn print(entries: &[Entry], args: &Args, printer: &Printer) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut previous_boot = None;
    for entry in entries {
        let begins_boot = previous_boot.replace(entry.boot).is_some_and(|boot| boot != entry.boot);
        if begins_boot && !args.quiet && args.output != Output::Cat {
            writeln!(out, "-- Boot {} --", journal::boot_id(entry.boot))?;
        }
        writeln!(out, "{}", printer.entry(entry, args.output))?;
    }
    out.flush()
}

fn list_boots(boots: &[Timestamp], entries: &[Entry], printer: &Printer) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "IDX {:32} {:27} LAST ENTRY", "BOOT ID", "FIRST ENTRY")?;

    for (boot, index) in boots.iter().zip(1 - boots.len().cast_signed()..) {
        let last = entries.iter().rfind(|entry| entry.boot == *boot).map_or(*boot, |entry| entry.time);
        writeln!(out, "{index:3} {} {} {}", journal::boot_id(*boot), printer.time(*boot), printer.time(last))?;
    }
    Ok(())
}

/// Which entries to show.
struct Filter {
    wants_docker: bool,
    since: Timestamp,
    until: Timestamp,
    boot: Option<Timestamp>,
    priority: usize,
}

impl Filter {
    fn new(args: &Args, boots: &[Timestamp], zone: &TimeZone) -> Result<Self, JournalError> {
        let now = Timestamp::now().to_zoned(zone.clone());
        let time = |text: &Option<String>, default| match text {
            Some(text) => time_spec::parse(text, &now).ok_or_else(|| JournalError::Time(text.clone())),
            None => Ok(default),
        };

        let is_docker = |unit: &String| ["docker", "docker.service", "docker*", "docker.*"].contains(&unit.as_str());
        Ok(Self {
            wants_docker: args.unit.is_empty() || args.unit.iter().any(is_docker),
            since: time(&args.since, Timestamp::MIN)?,
            until: time(&args.until, Timestamp::MAX)?,
            boot: args.boot.map(|offset| find_boot(boots, offset)).transpose()?,
            priority: args.priority.unwrap_or(PRIORITIES.len()),
        })
    }

    fn accepts(&self, entry: &Entry) -> bool {
        self.wants_docker
            && (self.since..=self.until).contains(&entry.time)
            && self.boot.is_none_or(|boot| boot == entry.boot)
            && entry.priority() <= self.priority
    }
}

/// Returns the time of a boot. Positive offsets count from the first one, and the others back from the last.
fn find_boot(boots: &[Timestamp], offset: i32) -> Result<Timestamp, JournalError> {
    let distance = offset.unsigned_abs() as usize;
    let boot = if offset > 0 { boots.get(distance - 1) } else { boots.iter().nth_back(distance) };
    boot.copied().ok_or(JournalError::Boot(offset))
}
