//! The stand-ins for `systemctl` and `service`. A node has two units: `docker.service` and `docker.socket`.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser as _, ValueEnum};
use lab_sandbox::service::{Job, Power, Request, State, Status, Unit};

use super::init::{Init, InitError};
use super::journal::{Output, Parser, Printer};
use super::{power, unit_status};

const UNITS: [Unit; 2] = [Unit::Service, Unit::Socket];
/// The exit codes that systemctl has for a unit that isn't active, and for a query or a job that names an unknown unit.
const NOT_ACTIVE: u8 = 3;
const UNKNOWN: u8 = 4;
const NOT_INSTALLED: u8 = 5;
/// Where people override the settings of Docker's unit.
const DROP_INS: &str = "/etc/systemd/system/docker.service.d";

/// Control Docker on this node. This is swarmlab's stand-in for systemctl: it knows only docker.service and docker.socket.
#[derive(Debug, clap::Parser)]
#[command(name = "systemctl", version = "(swarmlab's stand-in)", args_override_self = true)]
struct Args {
    /// What to do
    #[arg(value_enum, default_value_t = Verb::ListUnits)]
    command: Verb,
    /// docker, docker.service or docker.socket
    #[arg(value_name = "UNIT")]
    units: Vec<String>,
    /// With enable or disable, also start or stop the unit
    #[arg(long)]
    now: bool,
    /// Print nothing but errors
    #[arg(short, long)]
    quiet: bool,
    /// With status, show this many lines of the log
    #[arg(short = 'n', long, value_name = "N", default_value_t = 10)]
    lines: usize,
    /// List only the units that have failed
    #[arg(long)]
    failed: bool,
    /// Accepted, and has no effect here
    #[arg(short = 'l', long, short_alias = 'a', aliases = ["no-pager", "all", "system"])]
    full: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Verb {
    Status,
    Start,
    Stop,
    Restart,
    Reload,
    Enable,
    Disable,
    IsActive,
    IsEnabled,
    IsFailed,
    ResetFailed,
    DaemonReload,
    ListUnits,
    Reboot,
    Poweroff,
}

#[derive(Debug, thiserror::Error)]
enum SystemctlError {
    #[error(transparent)]
    Init(#[from] InitError),
    #[error("Too few arguments. Name a unit, such as docker.")]
    NoUnit,
    #[error("Failed to change {}: {}", .0.display(), .1)]
    Link(PathBuf, #[source] io::Error),
    #[error(transparent)]
    Output(#[from] io::Error),
}

/// Runs `service UNIT COMMAND`.
pub fn service(args: &[OsString]) -> ExitCode {
    let [unit, command] = args else {
        eprintln!("Usage: service docker start|stop|restart|reload|status");
        return ExitCode::FAILURE;
    };
    main(&[command.clone(), unit.clone()])
}

/// Runs `systemctl`.
pub fn main(args: &[OsString]) -> ExitCode {
    let args = Args::parse_from(std::iter::once("systemctl".into()).chain(args.iter().cloned()));
    match run(&args) {
        Ok(code) => ExitCode::from(code),
        Err(SystemctlError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the exit code.
fn run(args: &Args) -> Result<u8, SystemctlError> {
    let (units, unknown_code) = find_units(args);
    let needs_unit = !matches!(
        args.command,
        Verb::Status | Verb::ResetFailed | Verb::DaemonReload | Verb::ListUnits | Verb::Reboot | Verb::Poweroff
    );
    if args.units.is_empty() && needs_unit {
        return Err(SystemctlError::NoUnit);
    }

    let init = Init::connect()?;
    let code = match args.command {
        Verb::Status => show_status(&init, &units, args.lines)?,
        Verb::Start => run_jobs(&init, Job::Start, &units, args)?,
        Verb::Stop => run_jobs(&init, Job::Stop, &units, args)?,
        Verb::Restart => run_jobs(&init, Job::Restart, &units, args)?,
        Verb::Reload => run_jobs(&init, Job::Reload, &units, args)?,
        Verb::ResetFailed => run_jobs(&init, Job::ResetFailed, &units, args)?,
        Verb::Enable | Verb::Disable => set_enabled(&init, &units, args)?,
        Verb::IsActive | Verb::IsEnabled | Verb::IsFailed => answer(&init.ask(Request::Status)?, &units, args)?,
        Verb::DaemonReload => reload_units(),
        Verb::ListUnits => list_units(&init.ask(Request::Status)?, args)?,
        Verb::Reboot => power::shut_down(&init, Power::Reboot).map(|()| 0)?,
        Verb::Poweroff => power::shut_down(&init, Power::Off).map(|()| 0)?,
    };
    Ok(unknown_code.unwrap_or(code))
}

/// Returns the units that a command is about. If it names others, reports them and also returns the exit code for that.
fn find_units(args: &Args) -> (Vec<Unit>, Option<u8>) {
    if args.units.is_empty() {
        return (vec![Unit::Service], None);
    }

    let mut units = Vec::new();
    let mut unknown_code = None;
    for name in &args.units {
        let name = if name.contains('.') { name.clone() } else { format!("{name}.service") };
        match UNITS.into_iter().find(|unit| unit.name() == name) {
            Some(unit) => units.push(unit),
            None => {
                eprintln!("Unit {name} could not be found. A lab's node has only docker.service and docker.socket.");
                let is_query = matches!(args.command, Verb::Status | Verb::IsActive | Verb::IsEnabled | Verb::IsFailed);
                unknown_code = Some(if is_query { UNKNOWN } else { NOT_INSTALLED });
            }
        }
    }
    (units, unknown_code)
}

fn run_jobs(init: &Init, job: Job, units: &[Unit], args: &Args) -> Result<u8, SystemctlError> {
    // The socket goes first, so that no client can start the daemon between the two.
    let mut code = 0;
    for unit in [Unit::Socket, Unit::Service].into_iter().filter(|unit| units.contains(unit)) {
        let status = init.ask(Request::Run(job, unit))?;
        if let Some(failure) = failure_of(job, unit, &status) {
            eprintln!("{failure}");
            code = 1;
        } else if job == Job::Stop && status.is_listening && !args.quiet {
            eprintln!("Stopping 'docker.service', but its triggering units are still active:\ndocker.socket");
        }
    }
    Ok(code)
}

/// Returns systemctl's message if a job has left the daemon in another state than it should have.
fn failure_of(job: Job, unit: Unit, status: &Status) -> Option<&'static str> {
    match (job, unit, status.state) {
        (Job::Reload, Unit::Socket, _) => {
            Some("Failed to reload docker.socket: Job type reload is not applicable for unit docker.socket.")
        }
        (_, Unit::Socket, _) | (Job::ResetFailed, ..) => None,
        (Job::Start | Job::Restart | Job::Reload, _, State::Running)
        | (Job::Stop, _, State::Stopped | State::Failed) => None,
        (Job::Reload, ..) => Some("docker.service is not active, cannot reload."),
        (_, _, State::Failed) => Some(
            "Job for docker.service failed because the control process exited with error code.\n\
             See \"systemctl status docker.service\" and \"journalctl -xeu docker.service\" for details.",
        ),
        _ => Some("Job for docker.service canceled."),
    }
}

fn set_enabled(init: &Init, units: &[Unit], args: &Args) -> Result<u8, SystemctlError> {
    let enables = args.command == Verb::Enable;
    for unit in units {
        let link = Path::new("/etc").join(unit.link_in_etc());
        if link.symlink_metadata().is_ok() == enables {
            continue;
        }

        let changed = if enables { create_link(*unit, &link) } else { std::fs::remove_file(&link) };
        changed.map_err(|error| SystemctlError::Link(link.clone(), error))?;
        match enables {
            _ if args.quiet => {}
            true => eprintln!("Created symlink '{}' → '{}'.", link.display(), unit.file().display()),
            false => eprintln!("Removed '{}'.", link.display()),
        }
    }

    let job = if enables { Job::Start } else { Job::Stop };
    if args.now { run_jobs(init, job, units, args) } else { Ok(0) }
}

fn create_link(unit: Unit, link: &Path) -> io::Result<()> {
    link.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::os::unix::fs::symlink(unit.file(), link)
}

/// Answers `is-active`, `is-enabled` or `is-failed`, which succeed if they are true of any unit.
fn answer(status: &Status, units: &[Unit], args: &Args) -> io::Result<u8> {
    let mut is_true = false;
    for unit in units {
        let (active, _) = unit_status::activity(status, *unit);
        let (word, wanted) = match args.command {
            Verb::IsEnabled => (unit_status::enablement(status, *unit), "enabled"),
            Verb::IsFailed => (active, "failed"),
            _ => (active, "active"),
        };

        is_true |= word == wanted;
        if !args.quiet {
            writeln!(io::stdout(), "{word}")?;
        }
    }

    let failure = if args.command == Verb::IsActive { NOT_ACTIVE } else { 1 };
    Ok(if is_true { 0 } else { failure })
}

fn show_status(init: &Init, units: &[Unit], lines: usize) -> Result<u8, SystemctlError> {
    let status = init.ask(Request::Status)?;
    let printer = Printer::of_node();
    let mut sections = Vec::new();
    for unit in units {
        sections.push(unit_status::describe(&status, *unit, &printer, jiff::Timestamp::now()));
        if *unit == Unit::Service && lines > 0 {
            let entries = Parser::default().parse(&init.read_log(&mut 0)?);
            let last = entries[entries.len().saturating_sub(lines)..].iter();
            sections.push(last.map(|entry| printer.entry(entry, Output::Short) + "\n").collect());
        }
    }
    write!(io::stdout(), "{}", sections.join("\n"))?;

    let are_active = units.iter().all(|unit| unit_status::activity(&status, *unit).0 == "active");
    Ok(if are_active { 0 } else { NOT_ACTIVE })
}

fn reload_units() -> u8 {
    if Path::new(DROP_INS).exists() {
        eprintln!("Warning: this stand-in for systemctl ignores {DROP_INS}. Put settings in /etc/docker/daemon.json.");
    }
    0
}

fn list_units(status: &Status, args: &Args) -> io::Result<u8> {
    let mut out = io::stdout().lock();
    writeln!(out, "  UNIT           LOAD   ACTIVE       SUB          DESCRIPTION")?;
    for unit in UNITS {
        let (active, detail) = unit_status::activity(status, unit);
        let description = unit.title().rsplit(" - ").next().unwrap_or_default();
        if !args.failed || active == "failed" {
            writeln!(out, "  {:14} loaded {active:12} {detail:12} {description}", unit.name())?;
        }
    }
    Ok(0)
}
