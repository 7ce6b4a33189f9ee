//! A line-based workbook for screen readers and for terminals without full-screen support. It prints a step, announces
//! checks as they pass, and reads simple commands.

use std::io::{Write, stdin, stdout};
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, Sender, channel};

use lab::report::CheckReport;
use lab::{Status, Step, StepKind};

use crate::hidden::Hidden;
use crate::page::{self, Block, Item};
use crate::picture;
use crate::prose::{self, LayoutOptions};
use crate::theme::ASCII;
use lab_learner::active_lab::homework::UNRECORDED;
use lab_learner::active_lab::{ActiveLab, heading};
use lab_learner::ending::Ending;
use lab_learner::optional::HEADLINE;
use lab_learner::picture::Camera;
use lab_learner::progress_file::StepState;
use lab_learner::terminal::host_shell;
use lab_learner::terminal::tab::Work;
use lab_learner::watcher::Watcher;
use lab_learner::watcher::event::{WatchEvent, is_satisfied};
use lab_runner::error::CliError;
use lab_runner::samples::Samples;
use lab_runner::steps::{find_step, with_prompt, your_turn};

/// The text width, in columns.
const WIDTH: usize = 80;
const COMMANDS: &str = "next, back, step NUMBER, check, hint, solve, reset, goto, pull, shell NODE, picture, predict ANSWER, reveal, answers, quit";
const PREDICT: &str = "Run the step to find out, or type `reveal` to see the result.";
const ASK: &str = "First say what you expect: type `predict` and a few words.";

enum Event {
    Watch(WatchEvent),
    /// A line of input, or `None` at end of input.
    Line(Option<String>),
}

struct Reader {
    active: ActiveLab,
    chapter: Vec<Item>,
    hidden: Hidden,
    at: usize,
    checks: Vec<CheckReport>,
    busy: Option<String>,
    /// Whether the learner typed `check` before the watcher's first results arrived.
    check_requested: bool,
    /// The chapter's result, as it was last printed.
    ending: Option<Ending>,
    watcher: Watcher,
}

/// Runs the workbook from the step at index `at` until the learner quits. Returns the index of the exercise that a student wants
/// to open next.
pub fn run(active: ActiveLab, chapter: &str, at: usize) -> Result<Option<usize>, CliError> {
    let (events, receiver) = channel();
    let sender = events.clone();
    let watcher =
        Watcher::subscribe(active.clone(), Some(at), move |watch_event| drop(sender.send(Event::Watch(watch_event))))
            .comparing();

    let progress: Vec<_> =
        active.lab.steps.iter().map(|step| active.progress_file.step(&active.lab.id, &step.id)).collect();
    let hidden = Hidden::new(chapter, &active.lab, &progress);
    let mut chapter = page::chapter(chapter, &active.lab);
    page::add_signposts(&mut chapter, &active.signposts());
    let mut reader = Reader {
        active,
        chapter,
        hidden,
        at,
        checks: Vec::new(),
        busy: None,
        check_requested: false,
        ending: None,
        watcher,
    };

    print_line(&format!("{}. Type one of: {COMMANDS}.", reader.active.lab.title));
    reader.print_step();
    reader.listen(&events, &receiver)?;
    Ok((!reader.active.is_here(reader.step())).then_some(reader.at))
}

fn print_line(text: &str) {
    // Ignore write errors, because the reader may have closed the pipe early.
    let _ = writeln!(stdout(), "{text}");
}

/// Reads one line in the background. It reads byte by byte, so that it doesn't consume later input that is meant for a
/// shell.
fn read_line(events: Sender<Event>) {
    std::thread::spawn(move || {
        let mut line = Vec::new();
        let mut byte = [0];
        while !line.ends_with(b"\n") && nix::unistd::read(stdin(), &mut byte) == Ok(1) {
            line.push(byte[0]);
        }
        let line = (!line.is_empty()).then(|| String::from_utf8_lossy(&line).trim().to_owned());
        let _ = events.send(Event::Line(line));
    });
}

impl Reader {
    fn listen(&mut self, events: &Sender<Event>, receiver: &Receiver<Event>) -> Result<(), CliError> {
        read_line(events.clone());
        while let Ok(event) = receiver.recv() {
            match event {
                Event::Watch(watch_event) => self.on_watch_event(watch_event),
                Event::Line(None) => return Ok(()),
                Event::Line(Some(line)) => {
                    match self.execute(&line) {
                        Ok(ControlFlow::Continue(())) => {}
                        Ok(ControlFlow::Break(())) => return Ok(()),
                        Err(error) => print_line(&error.to_string()),
                    }
                    read_line(events.clone());
                }
            }
        }
        Ok(())
    }

    fn step(&self) -> &Step {
        &self.active.lab.steps[self.at]
    }

    /// Runs a command line. Breaks if the learner quits.
    fn execute(&mut self, line: &str) -> Result<ControlFlow<()>, CliError> {
        self.active.refresh()?;
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let id = self.step().id.clone();

        match word {
            "" => {}
            "next" | "n" => self.next()?,
            "back" | "b" => self.go_to(self.at.saturating_sub(1)),
            "step" => self.go_to(find_step(&self.active.lab, rest)?.number - 1),
            "check" if self.active.optional().get(self.step()).is_some() => self.print_notice(),
            "check" if self.hidden.contains(self.step()) => print_line(PREDICT),
            // The watcher has no results yet, so they are printed when they arrive.
            "check" if self.checks.is_empty() && !self.step().checks.is_empty() => self.check_requested = true,
            "check" => self.print_checks(),
            "hint" => self.run("hint", &id),
            "solve" => self.work(Work::Solve, &id),
            "reset" => self.work(Work::Reset, &id),
            "goto" if rest.is_empty() => self.work(Work::Goto, &id),
            "pull" => self.pull()?,
            "shell" => {
                let node = if rest.is_empty() { "manager1" } else { rest };
                print_line(&format!("Opening a shell on {node}. Type `exit` to return."));
                self.active.cluster()?.shell(node)?;
                print_line("Back in the workbook. The shell has exited.");
            }
            "picture" => {
                let picture = Camera::new(self.active.clone()).take()?;
                picture::lines(&picture, WIDTH, &ASCII).iter().for_each(|line| print_line(line));
                print_line(&format!("{} running, {}", ASCII.task, picture::LEGEND));
            }
            "predict" if rest.trim().is_empty() => print_line(ASK),
            "predict" => {
                self.hidden.answer(&self.active.lab.steps[self.at], rest.trim());
                print_line("Now run the step, or type `reveal`.");
            }
            "reveal" if self.hidden.open_question(self.step()).is_some() => print_line(ASK),
            "reveal" => self.reveal()?,
            "answers" => self.answers(),
            "quit" | "q" | "exit" => return Ok(ControlFlow::Break(())),
            _ => print_line(&format!("Type one of: {COMMANDS}.")),
        }
        Ok(if self.active.is_here(self.step()) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    }

    fn next(&mut self) -> Result<(), CliError> {
        let all_pass = self.checks.len() == self.step().checks.len() && self.checks.iter().all(is_satisfied);
        if all_pass && self.step().kind == StepKind::Demo {
            let step = self.step().clone();
            self.active.move_past(&step)?;
        }

        if self.at + 1 < self.active.lab.steps.len() {
            self.go_to(self.at + 1);
        } else if self.active.rules.is_graded {
            print_line("This is the last exercise. Type `quit`, and run `swarmlab submit`.");
        } else {
            print_line("This is the last step.");
            self.ending = self.active.ending();
            self.print_ending();
        }
        Ok(())
    }

    /// Prints the current step's title, its commands and output in the book, and what is checked.
    fn reveal(&mut self) -> Result<(), CliError> {
        self.hidden.reveal(self.at);
        let shown = Samples::read(&self.active.content, &self.active.lab.id)?.shown(&self.active.lab);
        let step = &shown.steps[self.at];

        print_line(&heading(step));
        for command in &step.commands {
            print_line(&format!("  {}", with_prompt(command, &command.line)));
            let output = command.recording.iter().flat_map(|recording| recording.text.lines());
            output.for_each(|line| print_line(&format!("  {line}")));
        }
        self.hidden.recall(step).iter().for_each(|answer| print_line(answer));
        step.checks.iter().for_each(|check| print_line(&format!("checked: {}", check.words)));
        Ok(())
    }

    fn pull(&self) -> Result<(), CliError> {
        let images = self.active.optional().get(self.step()).map(|notice| notice.images.clone()).unwrap_or_default();
        if images.is_empty() {
            return Err(CliError::usage("This step has no image to pull."));
        }

        let status = host_shell::pull(&images).status().map_err(CliError::io("cannot run `swarmlab image pull`"))?;
        if status.success() {
            self.watcher.watch_step(Some(self.at));
            self.print_step();
        }
        Ok(())
    }

    /// Runs a swarmlab subcommand, which prints its own output.
    fn run(&self, command: &str, step: &str) {
        if let Err(error) = host_shell::subcommand(command, step).status() {
            print_line(&format!("swarmlab {command}: {error}"));
        }
    }

    /// Like [`run`](Self::run), but pauses the watcher so that the result isn't credited to the learner.
    fn work(&self, work: Work, step: &str) {
        self.watcher.watch_step(None);
        self.run(work.name(), step);
        self.watcher.watch_step(Some(self.at));
    }

    fn go_to(&mut self, at: usize) {
        if let Some(obstacle) = self.active.obstacle(&self.active.lab.steps[at]) {
            return print_line(&obstacle);
        }
        self.at = at;
        if !self.active.is_here(self.step()) {
            return;
        }

        self.checks = Vec::new();
        self.busy = None;
        self.watcher.watch_step(Some(at));
        self.print_step();
    }

    /// Prints the text between the previous step and the current one.
    fn print_introduction(&self) {
        let state = |_: &Step| StepState::Open;
        let options = LayoutOptions {
            width: WIDTH,
            symbols: &ASCII.colourless(),
            fold: Some("type answers"),
            at: None,
            state: &state,
            optional: &self.active.optional(),
            hidden: &self.hidden,
        };
        let sheet = prose::lay_out(&self.chapter, &self.active.lab, &options);
        let lines = sheet.steps.get(self.at).copied().unwrap_or_default();

        print_line("");
        for line in sheet.lines.get(lines.from..lines.head).unwrap_or_default() {
            print_line(line.to_string().trim_end());
        }
    }

    /// Prints the current step and the text that introduces it.
    fn print_step(&self) {
        self.print_introduction();

        let step = self.step();
        if self.hidden.contains(step) {
            print_line(&format!("Step {}: {} {PREDICT}", step.number, self.hidden.title(step)));
        } else {
            print_line(&heading(step));
        }

        match step.kind {
            StepKind::Demo if self.hidden.is_to_write(step) => {
                print_line(&format!("{} Type `reveal` to see the book's.", your_turn(step).replace("**", "")));
            }
            StepKind::Demo => {
                for command in &step.commands {
                    print_line(&format!("  {}", with_prompt(command, &command.line)));
                }
            }
            StepKind::Exercise => print_line(&step.task),
        }
        if let Some(homework) = self.active.homework().filter(|_| self.at + 1 == self.active.lab.steps.len()) {
            let questions = homework.written_questions();
            for line in prose::piece(&questions, WIDTH, &ASCII.colourless()) {
                print_line(line.to_string().trim_end());
            }
        }
        if self.hidden.open_question(step).is_some() {
            print_line(ASK);
        }
        self.print_notice();
    }

    /// Prints why the current step is optional, if it is.
    fn print_notice(&self) {
        let optional = self.active.optional();
        let Some(notice) = optional.get(self.step()) else { return };

        print_line(HEADLINE);
        notice.explanation.iter().for_each(|sentence| print_line(sentence));
        if !notice.images.is_empty() {
            print_line(&format!("Type `pull` to pull {} now.", notice.images.join(" and ")));
        }
    }

    fn print_ending(&self) {
        let Some(ending) = &self.ending else { return };
        ending.summary.iter().for_each(|sentence| print_line(sentence));

        // Any other signpost is part of the next step's introduction.
        let signpost = self.active.lab.steps.last().and_then(|last| self.active.signpost_after(last));
        signpost.iter().for_each(|text| print_line(text));

        if let Some(next) = &ending.next {
            print_line(&format!("The next chapter is {}.", next.title));
            print_line(&format!("Type `quit`, then run `swarmlab stop` and `swarmlab learn --plain {}`.", next.id));
        }
    }

    fn print_checks(&self) {
        for check in &self.checks {
            let result = match check.status {
                Status::Pass => "passed",
                Status::Skip => "skipped on this machine",
                Status::Fail | Status::Error => "not yet",
            };
            print_line(&format!("{result}: {}", check.words));
        }
        lab::diagnosis(&self.checks).into_iter().for_each(print_line);
        if let Some(busy) = &self.busy {
            print_line(&format!("in progress: {busy}"));
        }
        self.print_unrecorded();
    }

    fn print_unrecorded(&self) {
        let gaps = self.active.unrecorded();
        if !gaps.is_empty() {
            print_line(&format!(
                "{UNRECORDED} {} If your solution needs it, type `goto` and solve the exercise again.",
                gaps.join(" ")
            ));
        }
    }

    fn answers(&self) {
        for item in self.chapter.iter().filter(|item| item.folded) {
            if let Block::Text(runs) = &item.block {
                print_line(&runs.iter().map(|run| run.text.as_str()).collect::<String>());
            }
        }
    }

    fn on_watch_event(&mut self, watch_event: WatchEvent) {
        match watch_event {
            WatchEvent::Checks(at, checks, busy) if at == self.at => {
                for (before, now) in self.checks.iter().zip(&checks) {
                    if !is_satisfied(before) && is_satisfied(now) && !self.hidden.contains(self.step()) {
                        print_line(&format!("Passes now: {}", now.words));
                    }
                }
                self.checks = checks;
                self.busy = busy;
                if std::mem::take(&mut self.check_requested) {
                    self.print_checks();
                }
            }
            WatchEvent::Progress(progress) => self.hidden.reveal_finished(&progress),
            WatchEvent::Ending(ending) if ending != self.ending => {
                self.ending = ending;
                self.print_ending();
            }
            WatchEvent::Done(at) if at == self.at => {
                self.print_unrecorded();
                self.hidden.recall(self.step()).iter().for_each(|answer| print_line(answer));
                print_line(&format!("Done: {}. Type `next` to continue.", self.step().title))
            }

            WatchEvent::Mismatch(at, Some(explanation)) if at == self.at => {
                print_line(explanation.headline);
                explanation.differences.iter().for_each(|difference| print_line(difference));
                print_line("Type `goto` to restore the lab to the start of this step. Your points and files are kept.");
            }

            // The watcher repeats this message, so `busy` remembers the last one.
            WatchEvent::Error(why) if self.busy.as_ref() != Some(&why) => {
                print_line(&why);
                self.busy = Some(why);
            }
            _ => {}
        }
    }
}
