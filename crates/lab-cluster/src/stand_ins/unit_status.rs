//! Describes a node's units in the words of `systemctl`.

use std::fmt::Write as _;

use jiff::Timestamp;
use lab_sandbox::service::{State, Status, Unit};

use super::journal::Printer;

/// Returns what `systemctl is-active` prints, and the detail that follows it elsewhere.
pub fn activity(status: &Status, unit: Unit) -> (&'static str, &'static str) {
    match (unit, status.state) {
        (Unit::Socket, State::Running) if status.is_listening => ("active", "running"),
        (Unit::Socket, _) if status.is_listening => ("active", "listening"),
        (_, State::Failed) => ("failed", "failed"),
        (Unit::Socket, _) | (_, State::Stopped) => ("inactive", "dead"),
        (_, State::Starting) => ("activating", "start"),
        (_, State::Running) => ("active", "running"),
        (_, State::AwaitingRestart) => ("activating", "auto-restart"),
        (_, State::Stopping) => ("deactivating", "stop-sigterm"),
    }
}

/// Returns what `systemctl is-enabled` prints.
pub fn enablement(status: &Status, unit: Unit) -> &'static str {
    if status.enabled.contains(&unit) { "enabled" } else { "disabled" }
}

fn bullet(status: &Status, unit: Unit) -> char {
    match activity(status, unit) {
        ("inactive", _) => '○',
        ("failed", _) => '×',
        _ => '●',
    }
}

/// Returns the head of `systemctl status`.
pub fn describe(status: &Status, unit: Unit, printer: &Printer, now: Timestamp) -> String {
    let mut text = format!("{} {}\n", bullet(status, unit), unit.title());
    let file = unit.file();
    let _ = writeln!(text, "     Loaded: loaded ({}; {}; preset: enabled)", file.display(), enablement(status, unit));

    let (active, detail) = activity(status, unit);
    let failure = status.exit.filter(|_| matches!(detail, "failed" | "auto-restart"));
    let _ = match failure {
        Some(exit) if active == "failed" => write!(text, "     Active: failed (Result: {})", exit.result()),
        _ => write!(text, "     Active: {active} ({detail})"),
    };
    if unit == Unit::Socket {
        let _ = writeln!(text, "\n   Triggers: {} {}", bullet(status, Unit::Service), Unit::Service.name());
        return text + "     Listen: /run/docker.sock (Stream)\n";
    }

    let since = Timestamp::from_second(status.since).unwrap_or(now);
    let _ = writeln!(text, " since {}; {} ago", printer.time(since), age(now.as_second() - since.as_second()));
    let _ = writeln!(text, "TriggeredBy: {} {}", bullet(status, Unit::Socket), Unit::Socket.name());
    text.push_str("       Docs: https://docs.docker.com\n");
    if let Some(exit) = status.exit {
        let _ = writeln!(text, "    Process: ExecStart=/usr/sbin/dockerd ({exit})");
    }
    text
}

fn age(seconds: i64) -> String {
    match seconds.max(0) {
        seconds @ ..60 => format!("{seconds}s"),
        seconds @ ..300 => format!("{}min {}s", seconds / 60, seconds % 60),
        seconds @ ..3600 => format!("{}min", seconds / 60),
        seconds => format!("{}h {}min", seconds / 3600, seconds % 3600 / 60),
    }
}
