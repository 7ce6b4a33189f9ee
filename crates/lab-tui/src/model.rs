//! The workbook's state machine. It does no I/O: [`Model::key`] and [`Model::event`] update the state, and side effects
//! are returned for the caller to perform.

use std::sync::Arc;

use lab::report::CheckReport;
use lab::{Lab, Step, StepKind};
use ratatui::crossterm::event::{KeyCode, KeyEvent};

use crate::hidden::Hidden;
use crate::keys::{self, Action};
use crate::prose::StepLines;
use lab_learner::active_lab::Rules;
use lab_learner::active_lab::homework::UNRECORDED;
use lab_learner::active_lab::mismatch::Explanation;
use lab_learner::ending::Ending;
use lab_learner::optional::{Notice, Notices};
use lab_learner::picture::model::Picture;
use lab_learner::progress_file::{StepProgress, StepState};
use lab_learner::terminal::tab::{Ended, Kind, Tab, Work};
use lab_learner::watcher::event::{WatchEvent, is_satisfied};

/// The lines by which a page key scrolls the details. The smallest window shows more than this.
const DETAILS_PAGE: i32 = 10;

/// The longest prediction, in characters.
const MAX_GUESS: usize = 200;

const HAND_IN: &str = "This is the last exercise. Quit with Ctrl-G q, and run `swarmlab submit`.";

/// The pane that has the keyboard focus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Focus {
    /// All keys except Ctrl-G go to the shell.
    Shell,
    /// Keys scroll the text and act on the step.
    Book,
    /// Keys scroll through the shell's earlier output.
    Scrollback,
}

/// The severity of a message to the learner, which determines its style.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    /// A success.
    Good,
    /// Information.
    Plain,
    /// A warning.
    Alert,
}

/// A dialog that is drawn over the workbook.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialog {
    /// The key bindings.
    Help,
    /// The list of steps, with the index of the selected one.
    Steps(usize),
    /// The whole step, with the index of the first visible line.
    Details(usize),
    /// A confirmation prompt for solving or resetting the step.
    Ask(Work),
    /// A field for the learner's prediction, and the action that waits for it.
    Predict(Action),
    /// The whole picture of the cluster.
    Picture,
}

/// A side effect that the event loop performs for the model.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Sends a key to the active shell.
    Key(KeyEvent),
    /// Types a command into the active shell, given the step's index and the command's index.
    Type(usize, usize),
    /// Starts a shell for this tab, unless the tab already has a shell.
    Open(usize),
    /// Starts a new shell in this tab, in place of the shell that has exited.
    Renew(usize),
    /// Removes the tab with this index, which is always the last tab.
    Close(usize),
    /// Sets the step that the watcher evaluates.
    Watch(Option<usize>),
    /// Requests this step's next hint.
    Hint(usize),
    /// Records that the learner moved past this demo while its checks passed.
    Passed(usize),
    /// Scrolls the active shell by lines. Positive values scroll back.
    Scroll(i32),
    /// Scrolls the active shell to its latest output.
    ScrollToEnd,
    /// Opens the lab of another exercise of the assignment.
    Switch(usize),
    /// Quits.
    Quit,
}

/// The dimensions of the laid-out text, which are needed for scrolling.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// The total number of lines.
    pub lines: usize,
    /// The number of visible lines.
    pub seen: usize,
    /// The position of each step.
    pub steps: Vec<StepLines>,
}

/// The hints that the learner has requested for the current step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hint {
    /// The number of the author's hints to show.
    pub shown: usize,
}

/// The state of the workbook.
pub struct Model {
    /// The lab.
    pub lab: Arc<Lab>,
    /// What the learner may do in it.
    pub rules: Rules,
    /// Progress of each step, in order.
    pub progress: Vec<StepProgress>,
    /// The index of the current step.
    pub at: usize,
    /// The latest results of the current step's checks.
    pub checks: Vec<CheckReport>,
    /// A description of the work in progress in the swarm, or the reason why the swarm can't be observed.
    pub busy: Option<String>,
    /// A message for the learner.
    pub note: Option<(String, Tone)>,
    /// How the lab differs from what the current step needs.
    pub mismatch: Option<Explanation>,
    /// The hints requested for the current step.
    pub hint: Option<Hint>,
    /// Whether a hint has arrived since the last frame.
    pub has_new_hint: bool,
    /// The steps that this machine can't run.
    pub optional: Notices,
    /// The chapter's result, once the learner has reached its end.
    ending: Option<Ending>,
    /// The index of the step's next command to type.
    command: usize,
    /// The tab in which a command has been typed but not run yet.
    typed: Option<usize>,
    /// The shells.
    pub tabs: Vec<Tab>,
    /// The index of the active tab.
    pub tab: usize,
    /// The pane that has the keyboard focus.
    pub focus: Focus,
    /// The open dialog.
    pub dialog: Option<Dialog>,
    /// Whether the focused pane fills the window.
    pub zoomed: bool,
    /// Whether the quiz answers are shown.
    pub answers: bool,
    /// The steps whose result is still to be predicted.
    pub hidden: Hidden,
    /// The prediction that the learner is typing.
    pub guess: String,
    /// The latest picture of the cluster.
    pub picture: Option<Picture>,
    /// Whether the learner has finished the current step since it was shown.
    has_just_finished: bool,
    /// The chapter's sittings.
    pub sittings: Vec<lab::Sitting>,
    /// Whether the reader has scrolled since the current step was shown.
    pub has_scrolled: bool,
    /// The first visible line of the text.
    pub top: usize,
    /// The dimensions of the laid-out text.
    pub page: Page,
}

impl Model {
    /// Creates the initial state, with the step at index `at` as the current one.
    pub fn new(lab: Arc<Lab>, progress: Vec<StepProgress>, at: usize) -> Self {
        let nodes = lab.cluster.nodes().into_iter().map(|node| Tab::new(Kind::Node(node)));
        let tabs: Vec<Tab> = nodes.chain([Tab::new(Kind::Host)]).collect();
        let is_new_chapter = progress.iter().all(|step| step.state == StepState::Open);
        let welcome = "This is a real shell. Type the book's commands, or press Ctrl-G Enter to insert them.";

        let mut model = Self {
            lab,
            rules: Rules::SELF_STUDY,
            progress,
            at,
            checks: Vec::new(),
            busy: None,
            note: is_new_chapter.then(|| (welcome.to_owned(), Tone::Plain)),
            mismatch: None,
            hint: None,
            has_new_hint: false,
            optional: Notices::default(),
            ending: None,
            command: 0,
            typed: None,
            tabs,
            tab: 0,
            focus: Focus::Shell,
            dialog: None,
            zoomed: false,
            answers: false,
            hidden: Hidden::default(),
            guess: String::new(),
            picture: None,
            has_just_finished: false,
            sittings: Vec::new(),
            has_scrolled: false,
            top: 0,
            page: Page::default(),
        };
        model.tab = model.tab_of_step();
        model
    }

    /// Makes this the workbook of an assignment.
    pub fn assign(&mut self, rules: Rules) {
        self.rules = rules;
        self.note = Some(match self.state(self.at) {
            StepState::Done => (self.done_message(), Tone::Good),
            _ => ("What you do in the nodes' shells is recorded as your answer.".to_owned(), Tone::Plain),
        });
    }

    /// Warns of work that can't be replayed, in place of any other message.
    pub fn warn_of(&mut self, gaps: &[String]) {
        if !gaps.is_empty() {
            let text = format!(
                "{UNRECORDED} {} If your solution needs it, press Ctrl-G L and solve the exercise again.",
                gaps.join(" ")
            );
            self.note = Some((text, Tone::Alert));
        }
    }

    /// Returns the current step.
    pub fn step(&self) -> &Step {
        // A lab has at least one step, and `at` is always a valid index.
        &self.lab.steps[self.at]
    }

    /// Returns why the current step is optional, if it is.
    pub fn notice(&self) -> Option<&Notice> {
        self.optional.get(self.step())
    }

    /// Returns the chapter's result, unless the learner has gone back to an earlier step.
    pub fn ending_here(&self) -> Option<&Ending> {
        self.ending.as_ref().filter(|ending| self.step().number >= ending.after)
    }

    /// Returns the state of the step at this index.
    pub fn state(&self, step: usize) -> StepState {
        self.progress.get(step).map(|progress| progress.state).unwrap_or_default()
    }

    /// Returns the points earned and the lab's total.
    pub fn points(&self) -> (u32, u32) {
        let done = self.lab.steps.iter().enumerate().filter(|(at, _)| self.state(*at) == StepState::Done);
        (done.map(|(_, step)| step.points).sum(), self.lab.points())
    }

    /// Handles a key press.
    pub fn key(&mut self, key: &KeyEvent) -> Vec<Effect> {
        if let Some(dialog) = self.dialog {
            return self.key_in_dialog(dialog, key);
        }
        if keys::is_switch(key) {
            // Ctrl-G always focuses the book instead of toggling the focus, so a sequence such as Ctrl-G n always does
            // the same thing.
            let from = std::mem::replace(&mut self.focus, Focus::Book);
            return if from == Focus::Scrollback { vec![Effect::ScrollToEnd] } else { Vec::new() };
        }

        match self.focus {
            Focus::Shell => self.key_for_shell(key),
            Focus::Scrollback => self.key_in_scrollback(key),
            Focus::Book => match keys::action(key) {
                Some(act) => self.act(act),
                // A key without a binding was probably meant for the shell.
                None => {
                    self.focus = Focus::Shell;
                    self.key_for_shell(key)
                }
            },
        }
    }

    fn key_for_shell(&mut self, key: &KeyEvent) -> Vec<Effect> {
        let enter = key.code == KeyCode::Enter;
        if (enter || keys::is_stop(key)) && self.typed == Some(self.tab) {
            self.typed = None;
        }
        match self.tabs.get(self.tab) {
            Some(Tab { kind, ended: Some(_) }) if enter && kind.is_command() => self.close_work(),
            Some(Tab { ended: Some(_), .. }) if enter => self.restart_shell(),
            Some(Tab { ended: Some(_), .. }) => Vec::new(),
            // `solve`, `reset` and `pull` take no input, but can be interrupted.
            Some(tab) if tab.kind.is_command() && !keys::is_stop(key) => Vec::new(),
            _ => vec![Effect::Key(*key)],
        }
    }

    fn key_in_scrollback(&mut self, key: &KeyEvent) -> Vec<Effect> {
        match key.code {
            KeyCode::Up => vec![Effect::Scroll(1)],
            KeyCode::Down => vec![Effect::Scroll(-1)],
            KeyCode::PageUp | KeyCode::Char('b') => vec![Effect::Scroll(10)],
            KeyCode::PageDown | KeyCode::Char(' ') => vec![Effect::Scroll(-10)],
            KeyCode::Home => vec![Effect::Scroll(i32::MAX)],
            _ => {
                self.focus = Focus::Shell;
                vec![Effect::ScrollToEnd]
            }
        }
    }

    fn key_in_dialog(&mut self, dialog: Dialog, key: &KeyEvent) -> Vec<Effect> {
        // Any key closes the dialog, unless it is reopened below.
        self.dialog = None;
        match (dialog, key.code) {
            (Dialog::Help | Dialog::Picture, _) => {}
            (Dialog::Predict(action), code) => return self.key_in_prediction(action, code),
            (Dialog::Details(top), _) => return self.key_in_details(top, key),
            (Dialog::Ask(work), KeyCode::Char('y' | 'Y')) => return self.run_in_tab(Kind::Work(work, self.at)),
            (Dialog::Ask(_), _) => {}
            (Dialog::Steps(at), KeyCode::Enter) => return self.go_to(at),
            (Dialog::Steps(at), code) => self.dialog = self.moved_selection(at, code).map(Dialog::Steps),
        }
        Vec::new()
    }

    /// Edits the prediction. Enter records it, and carries out the `action` that waited for it.
    fn key_in_prediction(&mut self, action: Action, code: KeyCode) -> Vec<Effect> {
        match code {
            KeyCode::Esc => return Vec::new(),
            KeyCode::Enter if !self.guess.trim().is_empty() => {
                self.hidden.answer(&self.lab.steps[self.at], std::mem::take(&mut self.guess).trim());
                return self.act(action);
            }
            KeyCode::Backspace => drop(self.guess.pop()),
            KeyCode::Char(c) if !c.is_control() && self.guess.chars().count() < MAX_GUESS => self.guess.push(c),
            _ => {}
        }
        self.dialog = Some(Dialog::Predict(action));
        Vec::new()
    }

    /// Returns the step that a key selects in the list of steps, or `None` if it isn't a navigation key.
    fn moved_selection(&self, at: usize, code: KeyCode) -> Option<usize> {
        let last = self.lab.steps.len() - 1;
        let wanted = match code {
            KeyCode::Up | KeyCode::Char('p') => at.saturating_sub(1),
            KeyCode::Down | KeyCode::Char('n') => at + 1,
            KeyCode::PageUp => at.saturating_sub(10),
            KeyCode::PageDown => at + 10,
            KeyCode::Home => 0,
            KeyCode::End => last,
            _ => return None,
        };
        Some(wanted.min(last))
    }

    /// Scrolls or closes the details. Other keys also have their usual effect, so the learner can just start typing.
    fn key_in_details(&mut self, top: usize, key: &KeyEvent) -> Vec<Effect> {
        let lines = match keys::action(key) {
            Some(Action::Lines(lines)) => lines,
            Some(Action::Pages(pages)) => pages * DETAILS_PAGE,
            Some(Action::Details | Action::Quit) => return Vec::new(),
            _ => return self.key(key),
        };
        self.scroll_details(top, lines);
        Vec::new()
    }

    /// Shows the details, scrolled by `lines` from the line `top`.
    pub fn scroll_details(&mut self, top: usize, lines: i32) {
        self.dialog = Some(Dialog::Details(top.saturating_add_signed(lines as isize)));
    }

    fn act(&mut self, act: Action) -> Vec<Effect> {
        match act {
            // An optional step can't run, so skip it or explain why.
            Action::Type if self.notice().is_some() => return self.act(Action::Next),
            Action::Hint | Action::Solve | Action::Reset | Action::Goto if self.notice().is_some() => {
                return self.act(Action::Details);
            }

            Action::Type | Action::Reveal | Action::Hint if self.hidden.open_question(self.step()).is_some() => {
                self.dialog = Some(Dialog::Predict(act));
            }
            Action::Type if self.is_finished_here() => return self.act(Action::Next),
            Action::Type if self.hidden.is_to_write(self.step()) => {
                self.note = Some(("Type the command yourself. Ctrl-G v shows the book's.".to_owned(), Tone::Plain));
                return self.go_to_tab(self.tab_of_step());
            }

            Action::Picture => self.dialog = Some(Dialog::Picture),
            Action::Details => self.dialog = Some(Dialog::Details(0)),
            Action::Pull => return self.pull(),
            Action::Type => return self.type_command(),
            Action::Next if self.at + 1 < self.lab.steps.len() => {
                let passed = self.passed();
                return passed.into_iter().chain(self.go_to(self.at + 1)).collect();
            }
            Action::Next => {
                self.note = Some((
                    if self.rules.is_graded { HAND_IN } else { "This is the last step." }.to_owned(),
                    Tone::Plain,
                ));
                return self.passed().into_iter().collect();
            }
            Action::Previous => return self.go_to(self.at.saturating_sub(1)),
            Action::Hint => return vec![Effect::Hint(self.at)],
            Action::Steps => self.dialog = Some(Dialog::Steps(self.at)),

            Action::Lines(lines) => self.scroll(lines),
            Action::Pages(pages) => {
                // Keep two lines of overlap for context.
                let page = i32::try_from(self.page.seen.saturating_sub(2).max(1)).unwrap_or(1);
                self.scroll(pages * page);
            }

            Action::Shell(by) => {
                let count = self.tabs.len();
                let offset = if by < 0 { count - 1 } else { 1 };
                return self.go_to_tab((self.tab + offset) % count);
            }
            Action::ShellNumber(number) if number <= self.tabs.len() => {
                return self.go_to_tab(number - 1);
            }
            Action::ShellNumber(_) => {}
            Action::Scrollback => {
                self.focus = Focus::Scrollback;
                return vec![Effect::Scroll(10)];
            }

            Action::Zoom => self.zoomed = !self.zoomed,
            Action::Answers => self.answers = !self.answers,
            Action::Reveal => self.hidden.reveal(self.at),
            Action::Solve if !self.rules.has_solutions => {
                self.note = Some(("Homework has no solution to show.".to_owned(), Tone::Plain))
            }
            Action::Solve => self.dialog = Some(Dialog::Ask(Work::Solve)),
            Action::Reset => self.dialog = Some(Dialog::Ask(Work::Reset)),
            Action::Goto => self.dialog = Some(Dialog::Ask(Work::Goto)),
            Action::Help => self.dialog = Some(Dialog::Help),
            Action::Quit => return vec![Effect::Quit],
            Action::Back => self.focus = Focus::Shell,
            Action::Switch => {
                self.focus = Focus::Shell;
                return vec![Effect::Key(keys::switch())];
            }
        }
        Vec::new()
    }

    /// Scrolls the text by `lines`, stopping at either end.
    pub fn scroll(&mut self, lines: i32) {
        let last = self.page.lines.saturating_sub(self.page.seen);
        self.has_scrolled |= lines != 0;
        let by = usize::try_from(lines.unsigned_abs()).unwrap_or(usize::MAX);
        self.top = if lines < 0 { self.top.saturating_sub(by) } else { self.top.saturating_add(by) }.min(last);
    }

    /// Scrolls to the text that introduces the current step. An exercise's own text comes first if both don't fit.
    pub fn show_step(&mut self) {
        self.has_scrolled = false;
        if let Some(lines) = self.page.steps.get(self.at) {
            let last = self.page.lines.saturating_sub(self.page.seen);
            let is_exercise = self.step().kind == lab::StepKind::Exercise;
            let least = if is_exercise { lines.end.saturating_sub(self.page.seen).min(lines.head) } else { 0 };
            self.top = lines.from.max(least).min(last);
        }
    }

    fn go_to(&mut self, at: usize) -> Vec<Effect> {
        if !self.rules.shares_cluster && at != self.at {
            return vec![Effect::Switch(at)];
        }

        self.mismatch.take_if(|_| at != self.at);
        self.at = at.min(self.lab.steps.len() - 1);
        self.checks = Vec::new();
        self.busy = None;
        self.note = None;
        self.hint = None;
        self.command = 0;
        self.typed = None;
        self.has_just_finished = false;
        self.guess.clear();

        self.show_step();
        vec![self.watch_effect()]
    }

    /// Selects the step to watch. Watching pauses during `solve` and `reset`, so that their work isn't credited to the
    /// learner.
    fn watch_effect(&self) -> Effect {
        let is_working = self.tabs.iter().any(|tab| matches!(tab.kind, Kind::Work(..)) && tab.ended.is_none());
        Effect::Watch((!is_working).then_some(self.at))
    }

    /// Records that the learner is leaving the current step, if it is a demo whose checks pass. The demo is later
    /// marked as done only if its commands are found in the shell history.
    fn passed(&mut self) -> Option<Effect> {
        let all_pass = self.checks.len() == self.step().checks.len() && self.checks.iter().all(is_satisfied);
        let is_required_demo = |step: &Step| step.kind == StepKind::Demo && self.optional.get(step).is_none();
        let open = |at: usize| is_required_demo(&self.lab.steps[at]) && self.state(at) == StepState::Open;
        if !all_pass || !open(self.at) || (0..self.at).any(open) {
            return None;
        }
        if let Some(progress) = self.progress.get_mut(self.at) {
            progress.state = StepState::PassedBy;
        }
        Some(Effect::Passed(self.at))
    }

    /// Returns the tab in which the step's next command is typed.
    fn tab_of_step(&self) -> usize {
        let node = self.step().commands.get(self.command).map(|command| command.node.as_str());
        let tab = node.and_then(|node| self.tabs.iter().position(|tab| tab.name() == node));
        tab.unwrap_or(self.tab)
    }

    /// Returns whether the learner has done the current step without inserting its commands, so that Enter can move on.
    fn is_finished_here(&self) -> bool {
        let is_done = self.progress.get(self.at).is_some_and(|progress| !progress.is_pending());
        is_done && self.command == 0 && (self.has_just_finished || self.step().kind == StepKind::Exercise)
    }

    /// Returns the footer text that says what pressing Enter does next: type a command, run it, or move to the next
    /// step. Returns `None` for an unsolved exercise.
    pub fn next_command(&self) -> Option<String> {
        match self.step().commands.len() {
            _ if self.notice().is_some() || self.is_finished_here() => Some("continue".to_owned()),
            _ if self.hidden.open_question(self.step()).is_some() => Some("predict".to_owned()),
            _ if self.hidden.is_to_write(self.step()) => Some("go to its shell".to_owned()),
            _ if self.typed.is_some() => Some("run the command".to_owned()),
            0 => None,
            total if self.command >= total => Some("continue".to_owned()),
            1 => Some("insert the command".to_owned()),
            total => Some(format!("insert command {} of {total}", self.command + 1)),
        }
    }

    /// Handles Enter in the book pane: runs the typed command, or else types the next one, or else moves on.
    fn type_command(&mut self) -> Vec<Effect> {
        if let Some(tab) = self.typed.take() {
            let mut effects = self.go_to_tab(tab);
            effects.push(Effect::Key(KeyCode::Enter.into()));
            return effects;
        }

        if self.step().commands.is_empty() {
            let text = "An exercise has no command to type. Press h for a hint.";
            self.note = Some((text.to_owned(), Tone::Plain));
            return Vec::new();
        }
        if self.command >= self.step().commands.len() {
            return self.act(Action::Next);
        }

        let tab = self.tab_of_step();
        self.focus = Focus::Shell;
        let mut effects = self.show(tab);
        effects.push(Effect::Type(self.at, self.command));
        self.command += 1;
        self.typed = Some(tab);
        self.note = Some(("Press Enter to run the command. You can edit it first.".to_owned(), Tone::Plain));
        effects
    }

    fn show(&mut self, tab: usize) -> Vec<Effect> {
        self.tab = tab;
        match self.tabs.get(tab) {
            Some(Tab { ended: Some(_), kind: Kind::Node(_) | Kind::Host }) => self.restart_shell(),
            _ => vec![Effect::Open(tab)],
        }
    }

    /// Restarts the active shell.
    fn restart_shell(&mut self) -> Vec<Effect> {
        if let Some(tab) = self.tabs.get_mut(self.tab) {
            tab.ended = None;
        }
        vec![Effect::Renew(self.tab)]
    }

    fn pull(&mut self) -> Vec<Effect> {
        let images = self.notice().map(|notice| notice.images.clone()).unwrap_or_default();
        if images.is_empty() {
            self.note = Some(("This step has no image to pull.".to_owned(), Tone::Plain));
            return Vec::new();
        }
        self.run_in_tab(Kind::Pull(images))
    }

    fn run_in_tab(&mut self, command: Kind) -> Vec<Effect> {
        if let Some(open) = self.tabs.iter().find(|tab| tab.kind.is_command()) {
            let text =
                format!("The `{}` tab is still open. Let it finish, then press Enter there to close it.", open.name());
            self.note = Some((text, Tone::Plain));
            return Vec::new();
        }

        self.mismatch = None;
        self.tabs.push(Tab::new(command));
        self.tab = self.tabs.len() - 1;
        self.focus = Focus::Shell;
        vec![self.watch_effect(), Effect::Open(self.tab)]
    }

    /// Closes the tab of a finished command, and switches to the step's shell.
    fn close_work(&mut self) -> Vec<Effect> {
        let closed = self.tab;
        self.tabs.remove(closed);
        self.tab = 0;
        self.command = 0;
        let tab = self.tab_of_step();
        let mut effects = vec![Effect::Close(closed)];
        effects.extend(self.show(tab));
        effects
    }

    /// Switches to a tab and focuses its shell.
    pub fn go_to_tab(&mut self, tab: usize) -> Vec<Effect> {
        self.focus = Focus::Shell;
        self.show(tab)
    }

    /// Handles the exit of a tab's shell.
    pub fn ended(&mut self, tab: usize, code: Ended) -> Vec<Effect> {
        let Some(tab) = self.tabs.get_mut(tab) else { return Vec::new() };
        tab.ended = Some(code);
        if tab.kind.is_command() { vec![self.watch_effect()] } else { Vec::new() }
    }

    /// Sets the number of hints to show for a step.
    pub fn hinted(&mut self, step: usize, shown: usize) {
        if step == self.at {
            self.hint = Some(Hint { shown });
            self.has_new_hint = true;
            self.hidden.reveal(step);
            if let costs @ 1.. = self.rules.hint_cost {
                self.note = Some((format!("Each hint costs {costs}% of this exercise's points."), Tone::Alert));
            }
        }
    }

    /// Handles an event from the watcher.
    pub fn on_watch_event(&mut self, event: WatchEvent) {
        match event {
            WatchEvent::Progress(progress) => {
                let before = self.state(self.at);
                self.hidden.reveal_finished(&progress);
                self.progress = progress;
                if before != StepState::Open && self.state(self.at) == StepState::Open {
                    // The step was reset, so the message about it no longer applies.
                    self.note = None;
                }
            }
            WatchEvent::Optional(optional) => self.optional = optional,
            WatchEvent::Ending(ending) => self.ending = ending,

            WatchEvent::Checks(step, checks, busy) if step == self.at => {
                self.checks = checks;
                self.busy = busy.map(|what| format!("in progress: {what}"));
            }
            WatchEvent::Done(step) if step == self.at => {
                self.has_just_finished = true;
                self.note = Some((self.done_message(), Tone::Good));
                self.mismatch = None;
                self.hint = None;
            }
            WatchEvent::Mismatch(step, mismatch) if step == self.at => self.mismatch = mismatch,
            WatchEvent::Error(why) => {
                self.busy = Some(why);
                self.checks = Vec::new();
            }

            // These events are for a step that is no longer the current one.
            WatchEvent::Checks(..) | WatchEvent::Done(_) | WatchEvent::Mismatch(..) => {}
        }
    }

    /// Says that the current step is done, and what comes next.
    fn done_message(&self) -> String {
        let done = if self.step().kind == StepKind::Exercise { "Well done!" } else { "Done." };
        let next = match self.lab.steps.get(self.at + 1) {
            Some(next) if self.optional.get(next).is_some() => "an optional step",
            Some(next) if self.hidden.contains(next) => "the next step",
            Some(next) => &next.title,
            None if self.rules.is_graded => return format!("{done} {HAND_IN}"),
            None => return done.to_owned(),
        };
        format!("{done} Ctrl-G n goes to {next}.")
    }
}
