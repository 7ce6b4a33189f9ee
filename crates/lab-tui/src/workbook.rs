//! The workbook's event loop. It handles keys, shell output and watcher events in order, and redraws.
//!
//! The loop never blocks on a node. Slow work runs on other threads, which send an event when they finish.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use ratatui::crossterm::event::{self, Event as Input, KeyEventKind};
use ratatui::layout::Rect;

use crate::areas::{self, Areas};
use crate::draw::{View, draw};
use crate::hidden::Hidden;
use crate::layout;
use crate::model::{Effect, Focus, Model, Page, Tone};
use crate::page::{self, Block, Item};
use crate::prose::{self, LayoutOptions, Sheet};
use crate::shell::Shell;
use crate::theme::Symbols;
use crate::window::{self, Signals, Window};
use lab_learner::active_lab::ActiveLab;
use lab_learner::optional::Notices;
use lab_learner::picture::Camera;
use lab_learner::picture::model::Picture;
use lab_learner::progress_file::{ProgressFile, StepProgress};
use lab_learner::terminal::host_shell;
use lab_learner::terminal::tab::{Ended, Kind};
use lab_learner::terminal::{OpenError, Opened};
use lab_learner::watcher::Watcher;
use lab_learner::watcher::event::WatchEvent;
use lab_runner::error::CliError;
use lab_runner::samples::Samples;

mod typing;

use typing::PendingCommand;

/// The minimum interval between frames. Output that arrives in between is drawn together.
const FRAME_INTERVAL: Duration = Duration::from_millis(15);
/// The pause between two pictures of the cluster.
const PICTURE_INTERVAL: Duration = Duration::from_secs(1);

/// An input to the event loop.
enum Event {
    /// A key press, mouse event, paste or resize.
    Input(Input),
    /// An event from the watcher.
    Watch(WatchEvent),
    /// A step's index and the number of its hints to show.
    Hint(usize, usize),
    /// The text of the command that is about to be typed, with this cluster's join tokens filled in.
    Command(String),
    /// The cluster looks different, or can't be seen.
    Picture(Option<Box<Picture>>),
    /// A shell printed something.
    Printed,
    /// The shell of this tab has exited.
    Ended(usize, Ended),
    /// The terminal was closed, or a termination signal arrived.
    Stop,
}

/// The state of the event loop.
struct Workbook {
    model: Model,
    active: ActiveLab,
    shells: Vec<Option<Shell>>,
    watcher: Watcher,
    events: Sender<Event>,
    chapter: Vec<Item>,
    sheet: Sheet,
    /// The inputs from which the current text layout (`sheet`) was computed.
    layout_key: Option<LayoutKey>,
    symbols: Symbols,
    colours: bool,
    tools: PathBuf,
    areas: Areas,
    /// A command that is about to be typed.
    pending: Option<PendingCommand>,
    /// The most recently selected text.
    copied: Option<String>,
    /// The exercise to open once the workbook has quit.
    other_exercise: Option<usize>,
}

#[derive(Clone, PartialEq)]
struct LayoutKey {
    width: u16,
    at: usize,
    answers: bool,
    hidden: Hidden,
    progress: Vec<StepProgress>,
    optional: Notices,
}

/// Runs the workbook until the learner quits. Returns the index of the exercise that a student wants to open next.
pub fn run(active: ActiveLab, chapter: &str, at: usize) -> Result<Option<usize>, CliError> {
    let (events, receiver) = channel();
    let sender = events.clone();
    let watcher =
        Watcher::subscribe(active.clone(), Some(at), move |watch_event| drop(sender.send(Event::Watch(watch_event))))
            .comparing();
    let progress = active.lab.steps.iter().map(|step| active.progress_file.step(&active.lab.id, &step.id)).collect();
    let colours = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());

    let shown = Samples::read(&active.content, &active.lab.id)?.shown(&active.lab);
    let mut model = Model::new(Arc::new(shown), progress, at);
    model.hidden = Hidden::new(chapter, &model.lab, &model.progress);
    // An empty picture holds the place, so that the first one doesn't resize the shell.
    model.picture = Some(Picture::default());
    // Building the book reports a malformed sitting.
    model.sittings = model.lab.sittings("", chapter).unwrap_or_default();
    if active.rules.is_graded {
        model.assign(active.rules.clone());
        model.warn_of(&active.unrecorded());
    }

    let mut chapter = page::chapter(chapter, &active.lab);
    page::add_signposts(&mut chapter, &active.signposts());
    // The title bar already shows the chapter's title.
    chapter.retain(|item| !matches!(item.block, Block::Heading(1, _)));

    let mut workbook = Workbook {
        chapter,
        shells: Vec::new(),
        watcher,
        events,
        sheet: Sheet::default(),
        layout_key: None,
        symbols: if colours { Symbols::detect() } else { Symbols::detect().colourless() },
        colours,
        tools: ProgressFile::tools_dir()?,
        areas: Areas::default(),
        pending: None,
        copied: None,
        other_exercise: None,
        active,
        model,
    };

    let signals = Signals::catch().map_err(CliError::io("cannot install signal handlers"))?;
    let mut window = Window::open().map_err(CliError::io("cannot set up the terminal"))?;
    if areas::divide(window.area().unwrap_or_default(), &workbook.model, areas::MIN_STEP_ROWS).text.is_empty() {
        // If only one pane fits, start with the book.
        workbook.model.focus = Focus::Book;
    }

    workbook.listen(signals);
    workbook.follow_cluster();
    workbook.act(&mut window, vec![Effect::Open(workbook.model.tab)]);
    let result = workbook.event_loop(&mut window, &receiver);
    drop(window);
    result.map_err(CliError::io("cannot display the workbook in the terminal"))?;
    Ok(workbook.other_exercise)
}

impl Workbook {
    /// Spawns the threads that forward input and signals to the event loop.
    fn listen(&self, signals: Signals) {
        let keys = self.events.clone();
        std::thread::spawn(move || {
            while let Ok(input) = event::read() {
                if keys.send(Event::Input(input)).is_err() {
                    return;
                }
            }
            let _ = keys.send(Event::Stop);
        });

        let events = self.events.clone();
        std::thread::spawn(move || {
            signals.wait();
            let _ = events.send(Event::Stop);
            // Drawing blocks if the terminal has stopped reading output, so force an exit after a grace period.
            std::thread::sleep(Duration::from_secs(1));
            window::restore();
            std::process::exit(0);
        });
    }

    /// Spawns the thread that sends pictures of the cluster.
    fn follow_cluster(&self) {
        let mut camera = Camera::new(self.active.clone());
        let events = self.events.clone();
        std::thread::spawn(move || {
            loop {
                let began = Instant::now();
                if events.send(Event::Picture(camera.take().ok().map(Box::new))).is_err() {
                    return;
                }
                // A slow machine gets fewer pictures.
                std::thread::sleep(PICTURE_INTERVAL.max(began.elapsed() * 2));
            }
        });
    }

    fn event_loop(&mut self, window: &mut Window, receiver: &Receiver<Event>) -> std::io::Result<()> {
        let mut last_draw = Instant::now();
        self.draw(window)?;

        while self.handle_batch(window, receiver, last_draw) {
            self.draw(window)?;
            last_draw = Instant::now();
        }
        Ok(())
    }

    /// Waits for an event, and handles it and those that arrive until the next frame is due. Returns `false` to quit.
    fn handle_batch(&mut self, window: &mut Window, receiver: &Receiver<Event>, last_draw: Instant) -> bool {
        let Ok(mut event) = receiver.recv() else { return false };
        while self.handle(window, event) {
            event = match receiver.recv_timeout(FRAME_INTERVAL.saturating_sub(last_draw.elapsed())) {
                Ok(next) => next,
                Err(RecvTimeoutError::Timeout) => return true,
                Err(RecvTimeoutError::Disconnected) => return false,
            };
        }
        false
    }

    /// Handles an event. Returns `false` to quit.
    fn handle(&mut self, window: &mut Window, event: Event) -> bool {
        let effects = match event {
            Event::Input(Input::Key(key)) if key.kind != KeyEventKind::Release => self.model.key(&key),
            Event::Input(Input::Paste(text)) => {
                self.paste(&text);
                Vec::new()
            }
            Event::Input(Input::Mouse(mouse)) => self.mouse(window, &mouse),
            Event::Input(_) => Vec::new(),

            Event::Watch(watch_event) => {
                let is_done = matches!(watch_event, WatchEvent::Done(_));
                self.model.on_watch_event(watch_event);
                if is_done {
                    self.model.warn_of(&self.active.unrecorded());
                }
                Vec::new()
            }
            Event::Hint(step, shown) => {
                self.model.hinted(step, shown);
                Vec::new()
            }
            Event::Command(line) => {
                if let Some(pending) = &mut self.pending {
                    pending.line = Some(line);
                }
                Vec::new()
            }

            Event::Picture(picture) => {
                self.model.picture = Some(picture.map(|picture| *picture).unwrap_or_default());
                Vec::new()
            }
            Event::Printed => Vec::new(),
            Event::Ended(tab, code) => {
                if let Some(shell) = self.shells.get(tab).and_then(Option::as_ref) {
                    shell.emulator().print(self.model.tabs[tab].exit_notice().as_bytes());
                }
                self.model.ended(tab, code)
            }
            Event::Stop => return false,
        };

        let keep_running = self.act(window, effects);
        self.type_pending();
        keep_running
    }

    /// Performs the model's side effects. Returns `false` to quit.
    fn act(&mut self, window: &mut Window, effects: Vec<Effect>) -> bool {
        for effect in effects {
            match effect {
                Effect::Key(key) => match &mut self.pending {
                    Some(pending) if pending.tab == self.model.tab => pending.keys.push(key),
                    _ => self.key(self.model.tab, &key),
                },
                Effect::Type(step, command) => self.command(step, command),
                // The tab already has a shell.
                Effect::Open(tab) if matches!(self.shells.get(tab), Some(Some(_))) => {}
                Effect::Open(tab) | Effect::Renew(tab) => self.open(tab, window.area().unwrap_or_default()),
                Effect::Close(tab) => self.shells.truncate(tab),

                Effect::Watch(step) => self.watcher.watch_step(step),
                Effect::Hint(step) => self.in_background(move |active| {
                    let wanted = active.lab.steps.get(step).cloned()?;
                    active.next_hint(&wanted).ok().map(|shown| Event::Hint(step, shown))
                }),
                Effect::Passed(step) => self.in_background(move |active| {
                    let passed = active.lab.steps.get(step).cloned()?;
                    let _ = active.move_past(&passed);
                    None
                }),

                Effect::Scroll(lines) => {
                    if let Some(shell) = self.shell() {
                        shell.emulator().scroll(lines);
                    }
                }
                Effect::ScrollToEnd => {
                    if let Some(shell) = self.shell() {
                        shell.emulator().scroll_to_end();
                    }
                }
                Effect::Switch(step) => match self.active.obstacle(&self.active.lab.steps[step]) {
                    Some(obstacle) => self.model.note = Some((obstacle, Tone::Alert)),
                    None => {
                        self.other_exercise = Some(step);
                        return false;
                    }
                },
                Effect::Quit => return false,
            }
        }
        true
    }

    fn shell(&self) -> Option<&Shell> {
        self.shells.get(self.model.tab)?.as_ref()
    }

    /// Runs `work` on another thread and sends its result to the event loop.
    fn in_background(&self, work: impl FnOnce(&mut ActiveLab) -> Option<Event> + Send + 'static) {
        let mut active = self.active.clone();
        let events = self.events.clone();
        std::thread::spawn(move || {
            if let Some(event) = work(&mut active) {
                let _ = events.send(event);
            }
        });
    }

    /// Starts the shell for a tab.
    fn open(&mut self, tab: usize, window: Rect) {
        let Some(kind) = self.model.tabs.get(tab).map(|tab| tab.kind.clone()) else { return };
        let pane = areas::divide(window, &self.model, areas::MIN_STEP_ROWS).shell;
        let size = if pane.is_empty() { (window.height, window.width) } else { (pane.height, pane.width) };

        let active = self.active.clone();
        let tools = self.tools.clone();
        let printed = self.events.clone();
        let ended = self.events.clone();
        let shell = Shell::start(
            move |size| open_terminal(kind, &active, &tools, size),
            size,
            move || drop(printed.send(Event::Printed)),
            move |code| drop(ended.send(Event::Ended(tab, code))),
        );

        while self.shells.len() <= tab {
            self.shells.push(None);
        }
        self.shells[tab] = Some(shell);
    }

    fn draw(&mut self, window: &mut Window) -> std::io::Result<()> {
        let (areas, step) = layout::fit(window.area()?, &mut self.model, &self.symbols);
        self.areas = areas;
        self.lay_out(self.areas.text);
        if !self.areas.shell.is_empty()
            && let Some(shell) = self.shells.get_mut(self.model.tab).and_then(Option::as_mut)
        {
            shell.resize((self.areas.shell.height, self.areas.shell.width));
        }

        let emulator = self.shell().map(Shell::emulator);
        let view = View {
            text: &self.sheet.lines,
            step: &step,
            shell: emulator.as_deref(),
            symbols: &self.symbols,
            colours: self.colours,
        };
        window.draw(|buffer| draw(&self.model, &self.areas, &view, buffer))
    }

    /// Lays out the chapter again if its area or any other input has changed.
    fn lay_out(&mut self, area: Rect) {
        if area.is_empty() {
            return;
        }

        let key = LayoutKey {
            width: area.width.saturating_sub(2),
            at: self.model.at,
            answers: self.model.answers,
            hidden: self.model.hidden.clone(),
            progress: self.model.progress.clone(),
            optional: self.model.optional.clone(),
        };
        let width_before = self.layout_key.as_ref().map(|before| before.width);

        if self.layout_key.as_ref() != Some(&key) {
            self.sheet = self.new_sheet(&key);
        }
        self.model.page =
            Page { lines: self.sheet.lines.len(), seen: area.height.into(), steps: self.sheet.steps.clone() };

        // The scroll position is a line number, so it's no longer valid once the text is wrapped to a new width. Scroll
        // to the current step instead.
        if width_before != Some(key.width) || !self.model.has_scrolled {
            self.model.show_step();
        }
        self.layout_key = Some(key);

        // Keep the position within the text, which may have become shorter.
        self.model.scroll(0);
    }

    fn new_sheet(&self, key: &LayoutKey) -> Sheet {
        let state = |step: &lab::Step| key.progress.get(step.number - 1).map(|p| p.state).unwrap_or_default();
        let options = LayoutOptions {
            width: key.width.into(),
            symbols: &self.symbols,
            fold: (!key.answers).then_some("Ctrl-G a"),
            at: Some(key.at),
            state: &state,
            optional: &key.optional,
            hidden: &key.hidden,
        };
        prose::lay_out(&self.chapter, &self.model.lab, &options)
    }
}

/// Starts a tab's program. This can block on a node.
fn open_terminal(kind: Kind, active: &ActiveLab, tools: &Path, size: (u16, u16)) -> Result<Opened, OpenError> {
    let opened = match kind {
        Kind::Node(node) => Opened::on_node(active.cluster()?.open_shell(&node, size, &host_shell::environment())?),
        Kind::Host => Opened::on_host(host_shell::shell(tools), size),
        Kind::Pull(images) => Opened::on_host(host_shell::pull(&images), size),
        Kind::Work(work, step) => {
            let step = active.lab.steps.get(step).map(|step| step.id.clone()).unwrap_or_default();
            Opened::on_host(host_shell::work(work, &step), size)
        }
    };
    Ok(opened?)
}
