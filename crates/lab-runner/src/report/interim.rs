//! Shows a learner each check's latest result, and what is awaited, until a step has its verdict.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use lab::{Check, Status};

use super::live::wait_text;
use crate::executor::Event;

/// This environment variable is set if the output reaches a terminal through a pipe, a line at a time.
pub const RELAYED_TO_TERMINAL: &str = "SWARMLAB_RELAYED_TO_TERMINAL";
/// Plain output doesn't mention shorter waits.
const NOTICEABLE: Duration = Duration::from_secs(1);

/// The interim results of one step, on standard error.
pub struct Interim<'s> {
    checks: &'s [Check],
    statuses: Vec<Option<Status>>,
    awaited: Option<String>,
    /// Whether lines are replaced. Otherwise, each is printed once.
    redraws: bool,
    shown: Vec<String>,
    began: Instant,
}

impl<'s> Interim<'s> {
    /// Starts showing these checks. With `is_plain`, the output has no escape sequences even on a terminal.
    pub fn new(checks: &'s [Check], is_plain: bool) -> Self {
        let is_capable = io::stderr().is_terminal() && std::env::var_os("TERM").is_some_and(|name| name != "dumb");
        let redraws = !is_plain && (is_capable || std::env::var_os(RELAYED_TO_TERMINAL).is_some());
        let statuses = vec![None; checks.len()];

        let mut interim = Self { checks, statuses, awaited: None, redraws, shown: Vec::new(), began: Instant::now() };
        interim.show(interim.lines());
        interim
    }

    /// Shows an event. A final result erases the interim ones, so call this before printing it.
    pub fn event(&mut self, event: &Event<'_>) {
        match event {
            Event::Observed(index, status) => self.statuses[*index] = Some(*status),
            Event::Converging(_) | Event::Check(_) if !self.checks.is_empty() => self.awaited = Some(wait_text(event)),
            _ => return self.show(Vec::new()),
        }
        self.show(self.lines());
    }

    fn lines(&self) -> Vec<String> {
        let results = self.checks.iter().zip(&self.statuses).filter_map(|(check, status)| {
            let mark = match status {
                Some(Status::Pass) => "so far ok",
                Some(Status::Fail | Status::Error) => "open",
                None if self.redraws => "checking",
                None | Some(Status::Skip) => return None,
            };
            Some(format!("    {mark:9}  {}", check.words))
        });
        let awaited = self.awaited.iter().map(|awaited| format!("    ... {awaited}"));
        results.chain(awaited).map(|line| line.replace(char::is_control, " ")).collect()
    }

    fn show(&mut self, mut lines: Vec<String>) {
        let mut text = String::new();
        if self.redraws && lines != self.shown {
            // Go up and erase. Wrapping is off within a line, so that each takes one row.
            text += &"\x1b[A\x1b[2K".repeat(self.shown.len());
            text.extend(lines.iter().map(|line| format!("\x1b[?7l{line} \x1b[?7h\n")));
            self.shown = lines;
        } else if !self.redraws && self.began.elapsed() >= NOTICEABLE {
            lines.retain(|line| !self.shown.contains(line));
            text.extend(lines.iter().map(|line| format!("{line}\n")));
            self.shown.extend(lines);
        }

        // Ignore write errors, because the output may be a closed pipe.
        let _ = io::stderr().write_all(text.as_bytes());
    }
}
