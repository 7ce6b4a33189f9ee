//! The default format of `swarmlab run`: numbered steps with their commands and output, and one line per check.
//!
//! Unlike the `plain` format, it is meant to be watched, and only its summary line is stable.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use lab::report::{CheckReport, Report, StepReport};
use lab::{Status, Step, StepKind};
use textwrap::WordSplitter::NoHyphenation;
use textwrap::core::display_width;

use super::live::{SHOWN_LINES, wait_text};
use super::{Format, Live, count, task_grid};
use crate::executor::{Event, Placement};

/// Without a spinner, a wait gets a line of its own once it has lasted this long.
const LONG_WAIT: Duration = Duration::from_secs(3);

/// ANSI styles from the terminal's own palette.
const BOLD: &str = "1";
const DIM: &str = "2";
const GREEN: &str = "32";
const YELLOW: &str = "33";
const CYAN: &str = "36";

/// Prints one chapter's events as they arrive.
pub struct Pretty {
    live: Live,
    verbose: bool,
    total_steps: usize,
    /// The number of the current step, counting from 1.
    number: usize,
    /// The current step, until it turns out to run or to be skipped.
    unannounced: Option<Step>,
    /// Consecutive skipped steps with one cause, which haven't been reported yet.
    skipped: Option<Skipped>,
    /// The end of the last command's output, which is shown only if the next check fails.
    held_output: Vec<String>,
    /// Whether a command has started but not finished. The executor repeats some until their output settles.
    is_in_command: bool,
    wait: Wait,
    placement: Placement,
}

struct Skipped {
    first_number: usize,
    first: Step,
    /// The ids of all the steps, including the first.
    ids: Vec<String>,
    reason: String,
}

enum Wait {
    Since(Instant),
    Reported,
}

impl Pretty {
    /// Creates a printer for a run of `total_steps` steps. With `verbose`, it shows all output and every check's details.
    pub fn new(total_steps: usize, verbose: bool) -> Self {
        Self {
            live: Live::new(Format::Pretty),
            verbose,
            total_steps,
            number: 0,
            unannounced: None,
            skipped: None,
            held_output: Vec::new(),
            is_in_command: false,
            wait: Wait::Since(Instant::now()),
            placement: Placement::default(),
        }
    }

    /// Shows one event.
    pub fn event(&mut self, event: &Event<'_>) {
        match event {
            Event::Chapter(lab) => {
                let heading = self.live.heading(lab);
                self.wrapped("", &heading);
            }
            Event::Boot(_) | Event::BootFailed(_) | Event::Forecast { .. } => self.live.event(event),
            Event::Step(step) => {
                self.number += 1;
                self.unannounced = Some((*step).clone());
            }
            Event::Command(..) if self.is_in_command => self.waiting("repeating until the output matches the book"),
            Event::Command(node, line) => self.command(node, line),
            Event::CommandDone(done) => self.output(&done.output),
            Event::Converging(_) | Event::Check(_) => self.waiting(&wait_text(event)),
            Event::Observed(..) => {}
            Event::CheckDone(check) => self.check(check),
            Event::StepDone(report) => self.step_done(report),
            Event::Placement(placement) => self.show_placement(placement),
        }
    }

    /// Prints the chapter's result.
    pub fn summary(&mut self, report: &Report) {
        self.report_skipped();
        self.live.summary(report);
    }

    /// Prints the current step's heading, unless that has been done.
    fn announce(&mut self) {
        let Some(step) = self.unannounced.take() else { return };
        self.report_skipped();

        let note = match step.kind {
            StepKind::Exercise => format!("({}, exercise, {})", step.id, count(step.points as usize, "point")),
            StepKind::Demo => format!("({})", step.id),
        };
        self.heading(&self.number.to_string(), &step.title, &note);
    }

    fn heading(&mut self, numbers: &str, title: &str, note: &str) {
        let text = format!("{} {}", self.live.paint(title, BOLD), self.live.paint(note, DIM));
        self.live.line("");
        self.wrapped(&format!("[{numbers}/{}] ", self.total_steps), &text);
    }

    fn command(&mut self, node: &str, command: &str) {
        self.announce();
        self.drop_held_output();

        let mut prompt = format!("{node}$");
        for line in command.lines() {
            self.wrapped(&format!("  {} ", self.live.paint(&prompt, CYAN)), line);
            prompt = format!("{:>width$}", ">", width = prompt.len());
        }

        self.is_in_command = true;
        self.live.set_activity("waiting for the command to finish");
    }

    fn output(&mut self, output: &str) {
        self.is_in_command = false;

        let tidy = lab::recording::tidy(output);
        let mut lines: Vec<String> = tidy.lines().map(expand_tabs).collect();
        // A note about one hidden line would save nothing.
        if !self.verbose && lines.len() > SHOWN_LINES + 1 {
            self.held_output = lines.split_off(SHOWN_LINES);
        }
        self.output_lines(&lines);
        self.live.set_activity("checking");
    }

    fn output_lines(&mut self, lines: &[String]) {
        for line in lines {
            self.print("  ", "      ", line);
        }
    }

    fn drop_held_output(&mut self) {
        let hidden = std::mem::take(&mut self.held_output).len();
        if hidden > 0 {
            self.wrapped("  ", &self.live.paint(&format!("({hidden} more lines with --verbose)"), DIM));
        }
    }

    fn waiting(&mut self, text: &str) {
        self.announce();
        self.live.set_activity(text);

        if !self.live.is_animated() && matches!(self.wait, Wait::Since(start) if start.elapsed() >= LONG_WAIT) {
            self.wrapped("  … ", text);
            self.wait = Wait::Reported;
        }
    }

    fn check(&mut self, check: &CheckReport) {
        self.announce();
        match (check.status, check.kind.as_str()) {
            (Status::Fail | Status::Error, _) => {
                let rest = std::mem::take(&mut self.held_output);
                self.output_lines(&rest);
                self.wrapped(&format!("  {} ", self.live.mark(check.status)), &check.words);
                self.details(check);
            }
            (Status::Skip, _) => self.marked("skip", YELLOW, &format!("{} ({})", check.words, check.seen)),
            (Status::Pass, "retry") => self.marked("retry", YELLOW, &format!("{} {}", check.words, check.seen)),
            (Status::Pass, _) if self.verbose => {
                self.marked("✓", GREEN, &check.words);
                self.details(check);
            }
            (Status::Pass, "exit" | "recording") => {}
            (Status::Pass, _) => self.marked("✓", GREEN, &check.words),
        }
    }

    fn marked(&mut self, mark: &str, style: &str, text: &str) {
        self.drop_held_output();
        self.wrapped(&format!("  {} ", self.live.paint(mark, style)), text);
    }

    fn details(&mut self, check: &CheckReport) {
        for (label, text) in [("asked", &check.command), ("expected", &check.expected), ("seen", &check.seen)] {
            self.detail(label, text);
        }

        let hint = lab::HintParts::of(check.hint.as_deref().unwrap_or_default());
        // A riddle shows its advice in place of what was seen.
        let advice = hint.advice.filter(|advice| *advice != check.seen);
        for (label, text) in [("why", advice), ("look", hint.command)] {
            if let Some(text) = text {
                self.detail(label, text);
            }
        }
    }

    fn detail(&mut self, label: &str, text: &str) {
        self.wrapped(&self.live.paint(&format!("    {label:10}"), DIM), text);
    }

    fn step_done(&mut self, report: &StepReport) {
        self.is_in_command = false;
        self.live.set_activity("");
        if let Some(step) = self.unannounced.take_if(|_| report.status == Status::Skip) {
            return self.skip(step, report.reason.clone().unwrap_or_default());
        }

        self.announce();
        self.drop_held_output();
        if let Some(reason) = &report.reason {
            self.wrapped(&format!("  {} ", self.live.mark(report.status)), reason);
        }
    }

    /// Adds a step to the skipped steps before it if it has the same cause.
    fn skip(&mut self, step: Step, reason: String) {
        if let Some(skipped) = &mut self.skipped
            && (skipped.reason == reason || step.needs.iter().any(|need| skipped.ids.contains(need)))
        {
            skipped.ids.push(step.id);
            return;
        }

        self.report_skipped();
        self.skipped = Some(Skipped { first_number: self.number, ids: vec![step.id.clone()], first: step, reason });
    }

    fn report_skipped(&mut self) {
        let Some(Skipped { first_number, first, ids, reason }) = self.skipped.take() else { return };
        match ids.len() - 1 {
            0 => self.heading(&first_number.to_string(), &first.title, &format!("({})", first.id)),
            more => {
                let note = format!("({}, and {} after it)", first.id, count(more, "step"));
                self.heading(&format!("{first_number}-{}", first_number + more), &first.title, &note);
            }
        }
        self.marked("skip", YELLOW, &reason);
    }

    fn show_placement(&mut self, placement: &Placement) {
        let margin = self.live.paint("  │ ", CYAN);
        for line in task_grid::changes(&self.placement, placement, columns() - display_width(&margin)) {
            self.print(&margin, &margin, &line.replace('●', &self.live.paint("●", CYAN)));
        }
        self.placement = placement.clone();
    }

    /// Prints `text` after `prefix`, and aligns its further lines with the first.
    fn wrapped(&mut self, prefix: &str, text: &str) {
        self.print(prefix, &" ".repeat(display_width(prefix)), text);
    }

    fn print(&mut self, prefix: &str, indent: &str, text: &str) {
        let layout = textwrap::Options::new(columns())
            .initial_indent(prefix)
            .subsequent_indent(indent)
            .word_separator(textwrap::WordSeparator::AsciiSpace)
            .word_splitter(NoHyphenation);
        for line in textwrap::wrap(text, layout) {
            self.live.line(line.trim_end());
        }

        self.wait = Wait::Since(Instant::now());
        self.live.restart_timer();
    }
}

/// Returns the terminal's current width. For a file or a pipe, that is `COLUMNS`, or else enough for Docker's tables.
fn columns() -> usize {
    let size = io::stdout().is_terminal().then(ratatui::crossterm::terminal::window_size).and_then(Result::ok);
    let terminal = size.map(|size| usize::from(size.columns)).filter(|&columns| columns > 0);
    terminal.or_else(|| std::env::var("COLUMNS").ok()?.parse().ok()).unwrap_or(160).max(30)
}

/// Replaces tabs with spaces, because indenting a line would move its tab stops.
fn expand_tabs(line: &str) -> String {
    let mut expanded = String::new();
    for cell in line.split('\t') {
        expanded += cell;
        expanded += &" ".repeat(8 - display_width(cell) % 8);
    }
    expanded.trim_end().to_owned()
}
