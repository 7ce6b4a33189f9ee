//! A shell in the workbook: a program on a [terminal](lab_learner::terminal), and the emulator that holds its screen.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::emulator::Emulator;
use lab_learner::terminal::tab::Ended;
use lab_learner::terminal::{OpenError, Opened, Terminal};

/// A shell and its screen.
pub struct Shell {
    emulator: Arc<Mutex<Emulator>>,
    terminal: Terminal,
    /// Whether there is output that hasn't been drawn yet.
    dirty: Arc<AtomicBool>,
}

impl Shell {
    /// Starts a shell on a terminal of `size` (rows, columns). `on_output` is called when the screen first needs a redraw.
    /// `on_exit` is called once, when the shell has exited or couldn't be started.
    pub fn start(
        open: impl FnOnce((u16, u16)) -> Result<Opened, OpenError> + Send + 'static,
        size: (u16, u16),
        on_output: impl Fn() + Send + 'static,
        on_exit: impl FnOnce(Ended) + Send + 'static,
    ) -> Self {
        let (typed, keys) = channel();
        let emulator = Arc::new(Mutex::new(Emulator::new(size, typed.clone())));
        let dirty = Arc::new(AtomicBool::new(false));

        let screen = Arc::clone(&emulator);
        let shared_dirty = Arc::clone(&dirty);
        let print = move |bytes: &[u8]| {
            lock(&screen).print(bytes);
            let was_dirty = shared_dirty.swap(true, Ordering::SeqCst);
            if !was_dirty {
                on_output();
            }
        };
        Self { emulator, terminal: Terminal::start(open, size, (typed, keys), print, on_exit), dirty }
    }

    /// Locks the emulator and marks its output as seen.
    pub fn emulator(&self) -> MutexGuard<'_, Emulator> {
        self.dirty.store(false, Ordering::SeqCst);
        lock(&self.emulator)
    }

    /// Sends input to the shell.
    pub fn send_input(&self, bytes: Vec<u8>) {
        self.terminal.send_input(bytes);
    }

    /// Resizes the shell to `size` (rows, columns).
    pub fn resize(&self, size: (u16, u16)) {
        if self.terminal.resize(size) {
            lock(&self.emulator).resize(size);
        }
    }
}

fn lock(emulator: &Mutex<Emulator>) -> MutexGuard<'_, Emulator> {
    emulator.lock().unwrap_or_else(PoisonError::into_inner)
}
