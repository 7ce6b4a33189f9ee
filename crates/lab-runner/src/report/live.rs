//! Prints a run's progress as it happens: the commands, and what each check expected and saw.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use lab::report::{CheckReport, Report, StepReport};
use lab::{Lab, Status};

use super::{Format, Paint, count, elapsed};
use crate::executor::Event;
use lab_cluster::engine::Progress;

/// How many lines of a command's output are shown. The JSON report has the full output.
pub(super) const SHOWN_LINES: usize = 12;

/// Prints events as they arrive.
pub struct Live {
    to_stdout: bool,
    paint: Paint,
    /// Whether a passing check is printed as one short line.
    brief: bool,
    spinner: Option<ProgressBar>,
    /// In tests, lines are collected here instead of printed.
    captured: Option<Vec<String>>,
}

impl Live {
    /// Creates a printer for `format` on this process's terminal.
    pub fn new(format: Format) -> Self {
        let to_stdout = matches!(format, Format::Pretty | Format::Plain);
        let terminal = if to_stdout { io::stdout().is_terminal() } else { io::stderr().is_terminal() };
        let animated = terminal && format != Format::Plain && io::stderr().is_terminal();
        let spinner = animated.then(start_spinner);
        let paint = if format == Format::Plain { Paint::never() } else { Paint::when(terminal) };
        Self { to_stdout, paint, brief: false, spinner, captured: None }
    }

    /// Switches to the output format for learners, which shows failing checks in detail and each passing check on a
    /// single line.
    pub fn brief(mut self) -> Self {
        self.brief = true;
        self
    }

    #[cfg(test)]
    pub(super) fn captured() -> Self {
        Self { to_stdout: true, paint: Paint::never(), brief: false, spinner: None, captured: Some(Vec::new()) }
    }

    #[cfg(test)]
    pub(super) fn lines(&self) -> &[String] {
        self.captured.as_deref().unwrap_or_default()
    }

    pub(super) fn line(&mut self, line: &str) {
        if let Some(captured) = &mut self.captured {
            captured.push(line.to_owned());
            return;
        }
        let print = || {
            // Ignore write errors, because the output may be a closed pipe.
            let _ = if self.to_stdout { writeln!(io::stdout(), "{line}") } else { writeln!(io::stderr(), "{line}") };
        };
        match &self.spinner {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    pub(super) fn set_activity(&self, activity: &str) {
        if let Some(bar) = &self.spinner {
            bar.set_message(activity.replace('\n', " "));
        }
    }

    /// Returns whether a spinner shows the current activity.
    pub(super) fn is_animated(&self) -> bool {
        self.spinner.as_ref().is_some_and(|bar| !bar.is_hidden())
    }

    /// Makes the spinner count its seconds from now.
    pub(super) fn restart_timer(&self) {
        if let Some(bar) = &self.spinner {
            bar.reset_elapsed();
        }
    }

    pub(super) fn paint(&self, text: &str, code: &str) -> String {
        self.paint.with(text, code)
    }

    /// Returns the fixed-width label for a status.
    pub(super) fn mark(&self, status: Status) -> String {
        // Use only the terminal's 16-colour palette, which is legible on both light and dark backgrounds.
        match status {
            Status::Pass => self.paint("pass ", "32"),
            Status::Fail => self.paint("FAIL ", "1;31"),
            Status::Error => self.paint("error", "1;35"),
            Status::Skip => self.paint("skip ", "33"),
        }
    }

    /// Shows one event.
    pub fn event(&mut self, event: &Event<'_>) {
        match event {
            Event::Chapter(lab) => self.line(&self.heading(lab)),
            Event::Boot(progress) => self.boot(progress),
            // The chapter's summary shows the error.
            Event::BootFailed(_) => {}
            Event::Forecast { runnable, total } => {
                self.line(&format!("  This swarm can run {runnable} of {}.", count(*total, "step")));
            }
            Event::Step(step) => {
                let title = self.paint(&step.title, "1");
                let kind = if step.kind == lab::StepKind::Exercise { ", exercise" } else { "" };
                self.line(&format!("\n  {title} ({}{kind})", step.id));
            }
            Event::Command(node, line) => self.set_activity(&format!("{node}$ {line}")),
            Event::CommandDone(done) => {
                let command = done.command.replace('\n', "\n    > ");
                let line = format!("    {} {command}", self.paint(&format!("{}$", done.node), "36"));
                self.line(&line);
                self.output(&done.output);
            }
            Event::Converging(_) | Event::Check(_) => self.set_activity(&wait_text(event)),
            Event::CheckDone(check) => self.check(check),
            Event::StepDone(step) => self.step_done(step),
            Event::Observed(..) | Event::Placement(_) => {}
        }
    }

    pub(super) fn heading(&self, lab: &Lab) -> String {
        let nodes = format!(
            "{}, {}",
            count(lab.cluster.managers.into(), "manager"),
            count(lab.cluster.workers.into(), "worker")
        );
        let title = self.paint(&lab.title, "1");
        format!("{}: {title} ({}; {nodes})", lab.id, count(lab.steps.len(), "step"))
    }

    fn boot(&mut self, progress: &Progress) {
        match progress {
            Progress::Sandbox { nodes } => {
                self.set_activity(&format!("sandbox created; booting {}", count(*nodes, "node")))
            }
            Progress::NodeReady { node } => self.set_activity(&format!("{node} is ready")),
            Progress::Joined { node } => self.set_activity(&format!("{node} joined the swarm")),
            Progress::Done { elapsed: time } => {
                let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                self.line(&format!("  cluster up in {}", elapsed(ms)));
            }
        }
    }

    fn output(&mut self, output: &str) {
        let tidy = lab::recording::tidy(output);
        let lines: Vec<&str> = tidy.lines().collect();
        for line in lines.iter().take(SHOWN_LINES) {
            self.line(&format!("    {line}"));
        }
        if lines.len() > SHOWN_LINES {
            self.line(&format!("    ({} more)", count(lines.len() - SHOWN_LINES, "line")));
        }
    }

    fn check(&mut self, check: &CheckReport) {
        let mark = self.mark(check.status);
        // The executor adds these checks for a step's commands. The lab's author didn't write them.
        let is_implied = matches!(check.kind.as_str(), "exit" | "recording");

        match check.status {
            Status::Pass if check.kind == "retry" => {
                self.line(&format!("    {} {} {}", self.paint("retry", "33"), check.words, check.seen));
            }
            Status::Pass if self.brief && is_implied => {}
            Status::Pass if self.brief => self.line(&format!("    {mark} {}", check.words)),
            Status::Pass if is_implied => self.line(&format!("    {mark} {}: {}", check.kind, check.seen)),
            Status::Pass => {
                let seen = check.seen.replace('\n', "\\n");
                self.line(&format!("    {mark} {}  expected {}; seen {seen}", check.words, check.expected));
            }
            Status::Skip if check.is_untried() => self.line(&format!("    later {}", check.words)),
            Status::Skip => self.line(&format!("    {mark} {}  {}", check.words, check.seen)),
            Status::Fail | Status::Error => self.failed_check(check),
        }
    }

    fn failed_check(&mut self, check: &CheckReport) {
        // A check's description states the goal, as in "five tasks are running". Label a failing check "not
        // yet:" for learners, because "FAIL five tasks are running" would read as if the five tasks were the
        // problem.
        let mark = if self.brief && check.status == Status::Fail {
            self.paint("not yet:", "1;33")
        } else {
            self.mark(check.status)
        };
        self.line(&format!("    {mark} {}", check.words));

        if !self.brief {
            self.line(&format!("          asked     {}", check.command));
        }
        let expected_label = if self.brief { "wanted  " } else { "expected" };
        let actual_label = if self.brief { "now     " } else { "seen    " };
        self.line(&format!("          {expected_label}  {}", check.expected));
        self.line(&format!("          {actual_label}  {}", check.seen.replace('\n', "\n            ")));

        let hint = lab::HintParts::of(check.hint.as_deref().unwrap_or_default());
        // A riddle shows its advice in place of what was seen.
        let advice = hint.advice.filter(|advice| *advice != check.seen);
        for (label, text) in [("why ", advice), ("look", hint.command)] {
            if let Some(text) = text {
                self.line(&format!("          {label}      {text}"));
            }
        }
    }

    fn step_done(&mut self, step: &StepReport) {
        self.set_activity("");
        match (&step.reason, step.status) {
            (Some(reason), status) => {
                let line = format!("    {} {reason}", self.mark(status));
                self.line(&line);
            }
            (None, Status::Pass) if step.points > 0 => {
                let line = format!("    {}", count(step.points as usize, "point"));
                self.line(&line);
            }
            _ => {}
        }
    }

    /// Prints the summary line of a chapter.
    pub fn summary(&mut self, report: &Report) {
        self.end();

        let count_with = |status: Status| report.steps.iter().filter(|s| s.status == status).count();
        let checks: usize =
            report.steps.iter().map(|s| s.checks.iter().filter(|c| c.status == Status::Pass).count()).sum();

        let mut text = vec![format!("{} of {} passed", count_with(Status::Pass), count(report.steps.len(), "step"))];
        for (status, word) in [(Status::Fail, "failed"), (Status::Error, "with errors"), (Status::Skip, "skipped")] {
            if count_with(status) > 0 {
                text.push(format!("{} {word}", count_with(status)));
            }
        }
        text.push(format!("{} passed", count(checks, "check")));
        if report.points.possible > 0 {
            text.push(format!("{} of {} points", report.points.earned, report.points.possible));
        }

        if let Some(trouble) = &report.trouble {
            self.line(&format!("\n  {} {trouble}", self.mark(Status::Error)));
        }
        let mark = self.mark(report.status);
        self.line(&format!("\n{mark} {}: {} in {}\n", report.chapter, text.join(", "), elapsed(report.duration_ms)));
    }

    /// Ends the live display without a summary.
    pub fn end(&mut self) {
        if let Some(bar) = self.spinner.take() {
            bar.finish_and_clear();
        }
    }
}

fn start_spinner() -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template("  {spinner} {elapsed} {wide_msg}") {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(120));
    bar
}

/// Says what the executor is waiting for.
pub(super) fn wait_text(event: &Event<'_>) -> String {
    match event {
        Event::Converging(activity) => format!("waiting, because {activity}"),
        Event::Check(goal) if !goal.is_empty() => format!("waiting until: {goal}"),
        _ => "waiting to see that the checks keep passing".to_owned(),
    }
}
