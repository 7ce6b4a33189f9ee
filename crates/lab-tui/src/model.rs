//! What the workbook shows and what a key does to it. Pure: [`Model::key`] and [`Model::news`] change the state and say
//! what is to be done outside of it.

use std::sync::Arc;

use lab::report::CheckReport;
use lab::{Lab, Step, StepKind};
use ratatui::crossterm::event::{KeyCode, KeyEvent};

use crate::keys::{self, Act};
use crate::prose::StepLines;
use lab_learner::session::{StepProgress, StepState};
use lab_learner::terminal::tab::{Ended, Kind, Tab, Work};
use lab_learner::watcher::event::{News, for_nothing, holds};

/// Whose the keys are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hands {
    /// All but one go to the shell.
    Shell,
    /// They move the text and act on the step.
    Book,
    /// They scroll through what the shell printed.
    Earlier,
}

/// How something is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    /// It is good.
    Good,
    /// It helps on.
    Plain,
    /// It needs attention.
    Alert,
}

/// What lies over everything else.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Over {
    /// All keys.
    Help,
    /// All steps, and the one that is chosen.
    Steps(usize),
    /// Whether this is really to be done.
    Ask(Work),
}

/// What is to be done outside of the state.
#[derive(Debug, Clone, PartialEq)]
pub enum Deed {
    /// The shell in view gets this key.
    Key(KeyEvent),
    /// This command of the step, by its index, is typed into the shell in view.
    Type(usize, usize),
    /// This tab has to have a shell.
    Open(usize),
    /// This tab's shell has ended: it gets another.
    Renew(usize),
    /// This tab, the last one, has gone.
    Close(usize),
    /// The watcher looks at this step, or at none.
    LookAt(Option<usize>),
    /// The next hint of this step is wanted.
    Hint(usize),
    /// The reader has gone on from this demo, whose checks hold.
    Passed(usize),
    /// The shell in view is scrolled by lines, back where positive.
    Scroll(i32),
    /// The shell in view shows what is printed now.
    ScrollToEnd,
    /// The end.
    Leave,
}

/// How the text is set right now: what scrolling has to know.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// All its lines.
    pub lines: usize,
    /// How many of them are seen at once.
    pub seen: usize,
    /// Where the steps stand.
    pub steps: Vec<StepLines>,
}

/// What a learner has asked to be told of the step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hint {
    /// How many of the author's hints.
    pub told: usize,
}

/// The state.
pub struct Model {
    /// The lab.
    pub lab: Arc<Lab>,
    /// Progress of each step, in order.
    pub progress: Vec<StepProgress>,
    /// The index of the step that is read.
    pub at: usize,
    /// Its checks, as they were seen last.
    pub checks: Vec<CheckReport>,
    /// What the swarm is busy with, or why nothing can be seen of it.
    pub busy: Option<String>,
    /// What has happened, in words.
    pub note: Option<(String, Tone)>,
    /// What was asked for of its hints.
    pub hint: Option<Hint>,
    /// Which of its commands is typed next.
    command: usize,
    /// The shell where the book has typed a command that nobody has run yet.
    typed: Option<usize>,
    /// The shells.
    pub tabs: Vec<Tab>,
    /// The one in view.
    pub tab: usize,
    /// Whose the keys are.
    pub hands: Hands,
    /// What lies over everything.
    pub over: Option<Over>,
    /// One side has the whole window.
    pub zoomed: bool,
    /// The answers of the quiz are shown.
    pub answers: bool,
    /// The first line of the text that is seen.
    pub top: usize,
    /// How the text is set.
    pub page: Page,
}

impl Model {
    /// A lab that is just opened, at a step.
    pub fn new(lab: Arc<Lab>, progress: Vec<StepProgress>, at: usize) -> Self {
        let nodes = lab.cluster.nodes().into_iter().map(|node| Tab::new(Kind::Node(node)));
        let tabs: Vec<Tab> = nodes.chain([Tab::new(Kind::Own)]).collect();
        let first = progress.iter().all(|step| step.state == StepState::Open);
        let welcome = "The shell is a real one. Type in it what the book shows, or let Ctrl-G Enter type it for you.";
        let mut model = Self {
            lab,
            progress,
            at,
            checks: Vec::new(),
            busy: None,
            note: first.then(|| (welcome.to_owned(), Tone::Plain)),
            hint: None,
            command: 0,
            typed: None,
            tabs,
            tab: 0,
            hands: Hands::Shell,
            over: None,
            zoomed: false,
            answers: false,
            top: 0,
            page: Page::default(),
        };
        model.tab = model.tab_of_step();
        model
    }

    /// The step that is read.
    pub fn step(&self) -> &Step {
        // a lab has steps, and `at` is only ever set to one of them
        &self.lab.steps[self.at]
    }

    /// How far a step is.
    pub fn state(&self, step: usize) -> StepState {
        self.progress.get(step).map(|progress| progress.state).unwrap_or_default()
    }

    /// Points that were earned, and all.
    pub fn points(&self) -> (u32, u32) {
        let done = self.lab.steps.iter().enumerate().filter(|(at, _)| self.state(*at) == StepState::Done);
        (done.map(|(_, step)| step.points).sum(), self.lab.points())
    }

    /// Takes in a key.
    pub fn key(&mut self, key: &KeyEvent) -> Vec<Deed> {
        if let Some(over) = self.over {
            return self.key_over(over, key);
        }
        if keys::is_switch(key) {
            // whoever had the keys before: after this one the others always mean the same
            let from = std::mem::replace(&mut self.hands, Hands::Book);
            return if from == Hands::Earlier { vec![Deed::ScrollToEnd] } else { Vec::new() };
        }
        match self.hands {
            Hands::Shell => self.key_for_shell(key),
            Hands::Earlier => self.key_earlier(key),
            Hands::Book => match keys::act(key) {
                Some(act) => self.act(act),
                // who types something else has the shell in mind
                None => {
                    self.hands = Hands::Shell;
                    self.key_for_shell(key)
                }
            },
        }
    }

    fn key_for_shell(&mut self, key: &KeyEvent) -> Vec<Deed> {
        let enter = key.code == KeyCode::Enter;
        if (enter || keys::is_stop(key)) && self.typed == Some(self.tab) {
            self.typed = None;
        }
        match self.tabs.get(self.tab) {
            Some(Tab { kind: Kind::Work(..), ended: Some(_) }) if enter => self.close_work(),
            Some(Tab { ended: Some(_), .. }) if enter => self.renew(),
            Some(Tab { ended: Some(_), .. }) => Vec::new(),
            // it asks nothing; but it can be stopped
            Some(Tab { kind: Kind::Work(..), .. }) if !keys::is_stop(key) => Vec::new(),
            _ => vec![Deed::Key(*key)],
        }
    }

    fn key_earlier(&mut self, key: &KeyEvent) -> Vec<Deed> {
        match key.code {
            KeyCode::Up => vec![Deed::Scroll(1)],
            KeyCode::Down => vec![Deed::Scroll(-1)],
            KeyCode::PageUp | KeyCode::Char('b') => vec![Deed::Scroll(10)],
            KeyCode::PageDown | KeyCode::Char(' ') => vec![Deed::Scroll(-10)],
            KeyCode::Home => vec![Deed::Scroll(i32::MAX)],
            _ => {
                self.hands = Hands::Shell;
                vec![Deed::ScrollToEnd]
            }
        }
    }

    fn key_over(&mut self, over: Over, key: &KeyEvent) -> Vec<Deed> {
        self.over = None;
        match (over, key.code) {
            (Over::Help, _) => {}
            (Over::Ask(work), KeyCode::Char('y' | 'Y')) => return self.work(work),
            (Over::Ask(_), _) => {}
            (Over::Steps(at), KeyCode::Enter) => return self.go_to(at),
            (Over::Steps(at), code) => {
                let last = self.lab.steps.len() - 1;
                let at = match code {
                    KeyCode::Up | KeyCode::Char('p') => at.saturating_sub(1),
                    KeyCode::Down | KeyCode::Char('n') => at + 1,
                    KeyCode::PageUp => at.saturating_sub(10),
                    KeyCode::PageDown => at + 10,
                    KeyCode::Home => 0,
                    KeyCode::End => last,
                    _ => return Vec::new(),
                };
                self.over = Some(Over::Steps(at.min(last)));
            }
        }
        Vec::new()
    }

    fn act(&mut self, act: Act) -> Vec<Deed> {
        match act {
            Act::Type => return self.type_command(),
            Act::Next if self.at + 1 < self.lab.steps.len() => {
                let passed = self.passed();
                return passed.into_iter().chain(self.go_to(self.at + 1)).collect();
            }
            Act::Next => {
                self.note = Some(("This is the last step.".to_owned(), Tone::Plain));
                return self.passed().into_iter().collect();
            }
            Act::Previous => return self.go_to(self.at.saturating_sub(1)),
            Act::Hint => return vec![Deed::Hint(self.at)],
            Act::Steps => self.over = Some(Over::Steps(self.at)),
            Act::Lines(lines) => self.scroll(lines),
            Act::Pages(pages) => {
                // two lines stay, so that the eye finds its place
                let page = i32::try_from(self.page.seen.saturating_sub(2).max(1)).unwrap_or(1);
                self.scroll(pages * page);
            }
            Act::Shell(by) => {
                let count = self.tabs.len();
                let back = if by < 0 { count - 1 } else { 1 };
                return self.go_to_tab((self.tab + back) % count);
            }
            Act::ShellNumber(number) if number <= self.tabs.len() => {
                return self.go_to_tab(number - 1);
            }
            Act::ShellNumber(_) => {}
            Act::Earlier => {
                self.hands = Hands::Earlier;
                return vec![Deed::Scroll(10)];
            }
            Act::Zoom => self.zoomed = !self.zoomed,
            Act::Answers => self.answers = !self.answers,
            Act::Solve => self.over = Some(Over::Ask(Work::Solve)),
            Act::Reset => self.over = Some(Over::Ask(Work::Reset)),
            Act::Help => self.over = Some(Over::Help),
            Act::Leave => return vec![Deed::Leave],
            Act::Back => self.hands = Hands::Shell,
            Act::Switch => {
                self.hands = Hands::Shell;
                return vec![Deed::Key(keys::switch())];
            }
        }
        Vec::new()
    }

    /// Moves the text, as far as there is any.
    pub fn scroll(&mut self, lines: i32) {
        let last = self.page.lines.saturating_sub(self.page.seen);
        let by = usize::try_from(lines.unsigned_abs()).unwrap_or(usize::MAX);
        self.top = if lines < 0 { self.top.saturating_sub(by) } else { self.top.saturating_add(by) }.min(last);
    }

    /// Shows a step and what leads to it.
    pub fn show_step(&mut self) {
        if let Some(lines) = self.page.steps.get(self.at) {
            let last = self.page.lines.saturating_sub(self.page.seen);
            self.top = lines.from.min(last);
        }
    }

    fn go_to(&mut self, at: usize) -> Vec<Deed> {
        self.at = at.min(self.lab.steps.len() - 1);
        self.checks = Vec::new();
        (self.busy, self.note, self.hint, self.command, self.typed) = (None, None, None, 0, None);
        self.show_step();
        vec![self.look()]
    }

    /// What is done by swarmlab itself must not be taken for the learner's doing.
    fn look(&self) -> Deed {
        let works = self.tabs.iter().any(|tab| matches!(tab.kind, Kind::Work(..)) && tab.ended.is_none());
        Deed::LookAt((!works).then_some(self.at))
    }

    /// The reader leaves a demo whose checks pass. It counts as done only if the shell's history shows its commands.
    fn passed(&mut self) -> Option<Deed> {
        let holds = self.checks.len() == self.step().checks.len() && self.checks.iter().all(holds);
        let open = |at: usize| self.lab.steps[at].kind == StepKind::Demo && self.state(at) == StepState::Open;
        if !holds || !open(self.at) || (0..self.at).any(open) {
            return None;
        }
        if let Some(progress) = self.progress.get_mut(self.at) {
            progress.state = StepState::PassedBy;
        }
        Some(Deed::Passed(self.at))
    }

    /// The tab where the step's next command is typed.
    fn tab_of_step(&self) -> usize {
        let node = self.step().commands.get(self.command).map(|command| command.node.as_str());
        let tab = node.and_then(|node| self.tabs.iter().position(|tab| tab.name() == node));
        tab.unwrap_or(self.tab)
    }

    /// What Enter does in the book: `types the command`, or `types command 2 of 4`, then runs it, and when all have run it goes
    /// on; nothing for an exercise.
    pub fn next_command(&self) -> Option<String> {
        match self.step().commands.len() {
            _ if self.typed.is_some() => Some("runs the command".to_owned()),
            0 => None,
            all if self.command >= all => Some("goes on".to_owned()),
            1 => Some("types the command".to_owned()),
            all => Some(format!("types command {} of {all}", self.command + 1)),
        }
    }

    fn type_command(&mut self) -> Vec<Deed> {
        if let Some(tab) = self.typed.take() {
            let mut deeds = self.go_to_tab(tab);
            deeds.push(Deed::Key(KeyCode::Enter.into()));
            return deeds;
        }
        if self.step().commands.is_empty() {
            let text = "How to do it is yours to find; h gives a hint.";
            self.note = Some((text.to_owned(), Tone::Plain));
            return Vec::new();
        }
        if self.command >= self.step().commands.len() {
            return self.act(Act::Next);
        }
        let tab = self.tab_of_step();
        self.hands = Hands::Shell;
        let mut deeds = self.show(tab);
        deeds.push(Deed::Type(self.at, self.command));
        self.command += 1;
        self.typed = Some(tab);
        self.note = Some(("Enter runs the command; change it first, if you like.".to_owned(), Tone::Plain));
        deeds
    }

    fn show(&mut self, tab: usize) -> Vec<Deed> {
        self.tab = tab;
        match self.tabs.get(tab) {
            Some(Tab { ended: Some(_), kind: Kind::Node(_) | Kind::Own }) => self.renew(),
            _ => vec![Deed::Open(tab)],
        }
    }

    /// Opens the shell in view anew.
    fn renew(&mut self) -> Vec<Deed> {
        if let Some(tab) = self.tabs.get_mut(self.tab) {
            tab.ended = None;
        }
        vec![Deed::Renew(self.tab)]
    }

    fn work(&mut self, work: Work) -> Vec<Deed> {
        if self.tabs.iter().any(|tab| matches!(tab.kind, Kind::Work(..))) {
            self.note =
                Some(("One thing after the other: the last one is still in its shell.".to_owned(), Tone::Plain));
            return Vec::new();
        }
        self.tabs.push(Tab::new(Kind::Work(work, self.at)));
        self.tab = self.tabs.len() - 1;
        self.hands = Hands::Shell;
        vec![self.look(), Deed::Open(self.tab)]
    }

    /// Takes away the shell of a work that is done, and shows the step's.
    fn close_work(&mut self) -> Vec<Deed> {
        let gone = self.tab;
        self.tabs.remove(gone);
        self.tab = 0;
        self.command = 0;
        let tab = self.tab_of_step();
        let mut deeds = vec![Deed::Close(gone)];
        deeds.extend(self.show(tab));
        deeds
    }

    /// Goes to a shell.
    pub fn go_to_tab(&mut self, tab: usize) -> Vec<Deed> {
        self.hands = Hands::Shell;
        self.show(tab)
    }

    /// Takes in that a shell has ended.
    pub fn ended(&mut self, tab: usize, code: Ended) -> Vec<Deed> {
        let Some(tab) = self.tabs.get_mut(tab) else { return Vec::new() };
        tab.ended = Some(code);
        if matches!(tab.kind, Kind::Work(..)) { vec![self.look()] } else { Vec::new() }
    }

    /// Takes in how many hints are to be told.
    pub fn hinted(&mut self, step: usize, told: usize) {
        if step == self.at {
            self.hint = Some(Hint { told });
        }
    }

    /// Takes in what the watcher saw.
    pub fn news(&mut self, news: News) {
        match news {
            News::Progress(progress) => {
                let before = self.state(self.at);
                self.progress = progress;
                if before != StepState::Open && self.state(self.at) == StepState::Open {
                    // it was undone, and what was said of it with it
                    self.note = None;
                }
            }
            News::Checks(step, checks, busy) if step == self.at => {
                (self.checks, self.busy) = (checks, busy.map(|what| format!("under way: {what}")));
            }
            News::Done(step) if step == self.at => {
                let next = self.lab.steps.get(step + 1).map(|next| format!(" Ctrl-G n: on to {}.", next.title));
                let next = next.unwrap_or_else(|| " That was the last step.".to_owned());
                let word = if self.step().kind == StepKind::Exercise { "Well done!" } else { "Done." };
                (self.note, self.hint) = (Some((format!("{word}{next}"), Tone::Good)), None);
            }
            News::ForNothing(step, missing) if step == self.at => {
                let text =
                    format!("{} The steps before it lead there; Ctrl-G R does them for you.", for_nothing(&missing));
                self.note = Some((text, Tone::Alert));
            }
            News::Trouble(why) => (self.busy, self.checks) = (Some(why), Vec::new()),
            // of a step that is no longer read
            News::Checks(..) | News::Done(_) | News::ForNothing(..) => {}
        }
    }
}
