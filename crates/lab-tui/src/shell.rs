//! A shell that the workbook shows: a program on a [terminal](super::terminal), and what stands on its screen.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::emulator::Emulator;
use lab_learner::terminal::tab::Ended;
use lab_learner::terminal::{Opened, Terminal};

/// A shell and its screen.
pub struct Shell {
    emulator: Arc<Mutex<Emulator>>,
    terminal: Terminal,
    /// Something was printed since the last look.
    news: Arc<AtomicBool>,
}

impl Shell {
    /// Opens it on a terminal of (rows, columns). `news` is called when there is something to see that was not yet told,
    /// `ended` once, when it has ended or could not be opened.
    pub fn start(
        open: impl FnOnce((u16, u16)) -> Result<Opened, String> + Send + 'static,
        size: (u16, u16),
        news: impl Fn() + Send + 'static,
        ended: impl FnOnce(Ended) + Send + 'static,
    ) -> Self {
        let (typed, keys) = channel();
        let emulator = Arc::new(Mutex::new(Emulator::new(size, typed.clone())));
        let fresh = Arc::new(AtomicBool::new(false));
        let (screen, is_told) = (Arc::clone(&emulator), Arc::clone(&fresh));
        let print = move |bytes: &[u8]| {
            lock(&screen).print(bytes);
            if !is_told.swap(true, Ordering::SeqCst) {
                news();
            }
        };
        Self { emulator, terminal: Terminal::start(open, size, (typed, keys), print, ended), news: fresh }
    }

    /// The terminal, to be drawn or asked. What it shows counts as seen.
    pub fn emulator(&self) -> MutexGuard<'_, Emulator> {
        self.news.store(false, Ordering::SeqCst);
        lock(&self.emulator)
    }

    /// Types.
    pub fn types(&self, bytes: Vec<u8>) {
        self.terminal.types(bytes);
    }

    /// Gives it this many rows and columns.
    pub fn resize(&self, size: (u16, u16)) {
        if self.terminal.resize(size) {
            lock(&self.emulator).resize(size);
        }
    }
}

fn lock(emulator: &Mutex<Emulator>) -> MutexGuard<'_, Emulator> {
    emulator.lock().unwrap_or_else(PoisonError::into_inner)
}
