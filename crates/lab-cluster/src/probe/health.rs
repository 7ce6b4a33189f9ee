//! Finds out whether a container's health check notices a broken server, by running it against a mock of one.
//!
//! The command sees the container's files, environment and host name, but not its network. Whether it passes for a
//! healthy server isn't tried, because the task's running state already shows that.

use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use lab::HealthCheck;
use nix::libc;
use serde_json::Value;

use super::container::Container;
use super::mock::{self, Route};

const PATH: &str = "/health";
/// A server that is up, but reports that it's unhealthy, as `swarmlab/web:unhealthy` does.
const UNHEALTHY: [Route<'_>; 2] = [
    Route { path: PATH, status: 503, body: "unhealthy\n" },
    Route { path: "/", status: 200, body: "version: unhealthy\n" },
];
/// The timeout for one run of the command.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time that a health check may take to give up on a new task.
const MAX_DETECTION: Duration = Duration::from_mins(15);
/// Docker's defaults, the interval in nanoseconds.
const DEFAULT_INTERVAL: u64 = 30_000_000_000;
const DEFAULT_RETRIES: u64 = 3;

/// Tries the health check of a container whose network namespace this process has entered.
pub async fn try_out(container: &Container) -> io::Result<HealthCheck> {
    let image = container.image().await.map_err(io::Error::other)?;
    let config = container.config();
    let settings = [&config["Healthcheck"], &image["Config"]["Healthcheck"]];
    let Some(mut command) = command(settings, config) else { return Ok(HealthCheck::Missing) };

    mock::isolate()?;
    container.enter_files()?;
    withhold_capabilities()?;

    // Against a server that reports itself as unhealthy, the check must request `PATH` and must not pass.
    let unhealthy = mock::run(&mut command, &exposed_ports(&image), &UNHEALTHY, TIMEOUT)?;
    let asked = unhealthy.requested.iter().any(|path| path == PATH);
    match unhealthy.exit {
        Some(exit) if exit.success() => return Ok(HealthCheck::PassesOnError),
        Some(_) if !asked => return Ok(HealthCheck::AsksElsewhere),
        // A busy machine could be the cause, so this proves nothing.
        None if !asked => return Err(io::Error::other("the health check timed out before it sent a request")),
        _ => {}
    }

    // It must not pass either if no server listens at all.
    let without_server = mock::run(&mut command, &[], &[], TIMEOUT)?;
    if without_server.exit.is_some_and(|exit| exit.success()) {
        return Ok(HealthCheck::PassesWithoutServer);
    }
    Ok(if detection_time(settings) > MAX_DETECTION { HealthCheck::TooSlow } else { HealthCheck::Effective })
}

fn strings(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Builds the health check's command. `settings` are the container's, and then the image's.
fn command(settings: [&Value; 2], config: &Value) -> Option<Command> {
    let test = settings.into_iter().map(|health| strings(&health["Test"])).find(|test| !test.is_empty())?;
    let (program, arguments) = match test.as_slice() {
        ["CMD", program, arguments @ ..] => (*program, arguments.to_vec()),
        ["CMD-SHELL", script @ ..] => ("/bin/sh", [&["-c"], script].concat()),
        _ => return None,
    };

    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.env_clear().env("HOSTNAME", config["Hostname"].as_str().unwrap_or_default());
    command.envs(strings(&config["Env"]).into_iter().filter_map(|entry| entry.split_once('=')));
    command.current_dir(config["WorkingDir"].as_str().filter(|dir| !dir.is_empty()).unwrap_or("/"));
    Some(command)
}

fn exposed_ports(image: &Value) -> Vec<u16> {
    let ports = image["Config"]["ExposedPorts"].as_object().into_iter().flatten();
    ports.filter_map(|(port, _)| port.strip_suffix("/tcp")?.parse().ok()).collect()
}

/// Returns how long a new task that never becomes healthy is given.
fn detection_time(settings: [&Value; 2]) -> Duration {
    let number = |key: &str| settings.iter().find_map(|health| health[key].as_u64().filter(|number| *number > 0));
    let interval = number("Interval").unwrap_or(DEFAULT_INTERVAL);
    let retries = number("Retries").unwrap_or(DEFAULT_RETRIES);
    Duration::from_nanos(number("StartPeriod").unwrap_or(0).saturating_add(interval.saturating_mul(retries)))
}

/// Keeps the programs that this process starts from getting the capabilities of the node's root.
fn withhold_capabilities() -> nix::Result<()> {
    let bits = libc::c_ulong::from((libc::SECBIT_NOROOT | libc::SECBIT_NOROOT_LOCKED).cast_unsigned());
    // SAFETY: The call takes only integers.
    nix::errno::Errno::result(unsafe { libc::prctl(libc::PR_SET_SECUREBITS, bits) })?;
    nix::sys::prctl::set_no_new_privs()
}
