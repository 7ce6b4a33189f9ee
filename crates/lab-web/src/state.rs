//! The state that all pages share: the [`Board`] that they display, the terminals, and what the learner is doing.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lab_programs::Board;
use serde_json::Value;
use tokio::sync::watch;

use crate::homework::Library;
use crate::message::Look;
use crate::seat_state::{Exam, Seat};
use crate::terminals::Terminals;
use lab_learner::active_lab::ActiveLab;
use lab_learner::progress_file::{self, ProgressFile};
use lab_runner::content::Content;
use lab_runner::error::CliError;

/// What the server shows.
#[derive(Debug, Clone)]
pub struct Source {
    /// The chapters and labs.
    pub content: Content,
    /// The directory given with `--labs`. A book from that directory may contain untrusted scripts, so its pages can
    /// use the lab but can't open a shell on the learner's machine.
    pub named: Option<PathBuf>,
    /// The handout in whose directory the server was started.
    pub handout: Option<PathBuf>,
}

/// The state shared by all the pages that the learner has open in the browser.
pub struct AppState {
    /// The book.
    pub source: Source,
    /// The seat of a hosted class that the workbench runs in.
    pub seat: Option<Seat>,
    /// The learner's handouts.
    pub library: Library,
    /// The terminals that are shown in the browser.
    pub terminals: Arc<Terminals>,
    /// How to stop each command that was run from the text and hasn't ended, by the name of its entry on the board.
    pub running: Mutex<BTreeMap<String, Box<dyn FnOnce() + Send>>>,
    /// Held while a request starts, stops or resets a lab, so that other requests wait for the result.
    pub lifecycle: Mutex<()>,
    board: Mutex<Board>,
    changes: watch::Sender<()>,
    activity: Mutex<Activity>,
    /// A cached copy of the open lab, with the progress file entry that it was loaded for.
    active: Mutex<Option<(progress_file::Open, ActiveLab)>>,
    wake_poller: Sender<()>,
}

#[derive(Default)]
struct Activity {
    pages: usize,
    look: Look,
    /// Counts the actions that may have changed the lab.
    actions: usize,
    /// The number of [`Preparing`] guards.
    preparing: usize,
    /// Whether the labs were replaced since the poller last asked.
    has_new_book: bool,
}

/// While this guard exists, swarmlab itself is changing the lab, and the learner gets no credit for what happens in it.
pub struct Preparing(Arc<AppState>);

impl Drop for Preparing {
    fn drop(&mut self) {
        lock(&self.0.activity).preparing -= 1;
        self.0.show("activity", Value::Null);
        self.0.record_action();
    }
}

/// Locks a mutex, even if a thread panicked while it held the lock.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl AppState {
    /// Creates the state, with no pages connected. `wake_poller` wakes the poller.
    pub fn new(source: Source, seat: Option<Seat>, wake_poller: Sender<()>) -> Arc<Self> {
        let changes = watch::Sender::new(());
        let printed = changes.clone();
        Arc::new(Self {
            library: Library::new(source.handout.as_deref()),
            source,
            seat,
            terminals: Terminals::new(move || printed.send_replace(())),
            running: Mutex::default(),
            lifecycle: Mutex::default(),
            board: Mutex::default(),
            changes,
            activity: Mutex::default(),
            active: Mutex::default(),
            wake_poller,
        })
    }

    /// Subscribes to changes in the terminals and in the state that the browser displays.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Locks the state that the browser displays. Callers must not block while they hold the lock.
    pub fn board(&self) -> MutexGuard<'_, Board> {
        lock(&self.board)
    }

    /// Sets an entry in the state that the browser displays, and notifies the connected pages if the entry changed.
    pub fn show(&self, name: &str, value: Value) {
        if self.board().set(name, value) {
            self.changes.send_replace(());
        }
    }

    /// Records that a browser page has connected or disconnected.
    pub fn set_page_connected(&self, connected: bool) {
        let mut activity = lock(&self.activity);
        activity.pages = if connected { activity.pages + 1 } else { activity.pages.saturating_sub(1) };
        drop(activity);
        self.wake();
    }

    /// Returns whether any browser page is connected.
    pub fn has_pages(&self) -> bool {
        lock(&self.activity).pages > 0
    }

    /// Returns the chapter and step that the reader is viewing, the number of actions that may have changed the lab,
    /// and whether swarmlab itself is modifying the lab.
    pub fn position(&self) -> (Look, usize, bool) {
        let activity = lock(&self.activity);
        (activity.look.clone(), activity.actions, activity.preparing > 0)
    }

    /// Like [`ActiveLab::open`], but caches the chapter, because parsing it on every click is too slow. Progress is always
    /// reloaded.
    pub fn active(&self) -> Result<ActiveLab, CliError> {
        let progress_file = ProgressFile::load()?;
        // Whoever could look into the cluster now would see its set-up.
        if self.exam().is_some() && progress_file.open()?.unfinished {
            return Err(CliError::usage("The task is still being set up."));
        }
        self.active_lab_of(progress_file)
    }

    /// Returns the exam that the workbench is for.
    pub fn exam(&self) -> Option<&Exam> {
        self.seat.as_ref()?.exam.as_ref()
    }

    /// Like [`Self::active`], with progress that the caller has just loaded.
    pub fn active_lab_of(&self, progress_file: ProgressFile) -> Result<ActiveLab, CliError> {
        let open = progress_file.open()?.clone();
        let mut cache = lock(&self.active);
        if let Some((before, active)) = &mut *cache
            && *before == open
        {
            active.progress_file = progress_file;
            return Ok(active.clone());
        }
        let active = ActiveLab::open(None)?;
        *cache = Some((open, active.clone()));
        Ok(active)
    }

    /// Drops what is cached about the labs, because they have been replaced.
    pub fn forget_book(&self) {
        *lock(&self.active) = None;
        lock(&self.activity).has_new_book = true;
        self.forget("run:");
        self.wake();
    }

    /// Returns whether [`Self::forget_book`] was called since the last call.
    pub fn take_new_book(&self) -> bool {
        std::mem::take(&mut lock(&self.activity).has_new_book)
    }

    /// Makes the poller poll immediately.
    pub fn wake(&self) {
        // Sending fails only while the process is exiting.
        let _ = self.wake_poller.send(());
    }

    /// Records an action that may have changed the lab.
    pub fn record_action(&self) {
        lock(&self.activity).actions += 1;
        self.wake();
    }

    /// Sends input to a terminal. Input that contains Enter triggers a poll, because the command may change the lab.
    pub fn send_input(&self, terminal: u32, keys: &[u8]) {
        self.seat.iter().for_each(|seat| seat.note_input(false));
        self.terminals.send_input(terminal, keys);
        if keys.contains(&b'\r') {
            self.record_action();
        }
    }

    /// Records what the reader is viewing.
    pub fn look_at(&self, look: Look) {
        lock(&self.activity).look = look;
        self.wake();
    }

    /// Announces that swarmlab is about to change the lab. `activity` tells the reader how.
    pub fn prepare(self: &Arc<Self>, activity: &str) -> Preparing {
        lock(&self.activity).preparing += 1;
        self.show("activity", activity.into());
        self.wake();
        Preparing(Arc::clone(self))
    }

    /// Returns whether pages may act on the learner's machine: open a shell, or pull images with their credentials.
    pub fn is_trusted(&self) -> bool {
        self.source.named.is_none() && self.seat.is_none()
    }

    /// Removes the entries whose names start with `prefix` from the board.
    pub fn forget(&self, prefix: &str) {
        let names: Vec<String> = self.board().names(prefix).cloned().collect();
        names.iter().for_each(|name| self.show(name, Value::Null));
    }

    /// Publishes the list of terminals.
    pub fn show_terminals(&self) {
        // List them under the board's lock, so that an older list can't replace a newer one.
        if self.board().set("terminals", self.terminals.list()) {
            self.changes.send_replace(());
        }
    }
}
