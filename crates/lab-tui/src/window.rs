//! The learner's terminal: taken over while the workbook is shown, and given back however it ends.

use std::io::{self, BufWriter, Stdout, Write, stdout};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine as _;
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::event::{DisableBracketedPaste, DisableMouseCapture, EnableBracketedPaste, EnableMouseCapture};
use ratatui::crossterm::terminal::{
    BeginSynchronizedUpdate, EndSynchronizedUpdate, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode,
    enable_raw_mode,
};
use ratatui::crossterm::{cursor, execute, queue};
use ratatui::{buffer::Buffer, layout::Position};
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::emulator;

static TAKEN: AtomicBool = AtomicBool::new(false);
static HOOK: Once = Once::new();

/// The terminal. Dropping it gives it back.
pub struct Window(Terminal<CrosstermBackend<BufWriter<Stdout>>>);

/// A screen that changes as a whole takes some ten thousand bytes: they are written at once.
const SCREEN: usize = 1 << 16;

impl Window {
    /// Takes the terminal over.
    pub fn open() -> io::Result<Self> {
        HOOK.call_once(|| {
            let told = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |info| {
                if emulator::is_guarded() {
                    return;
                }
                give_back();
                told(info);
                // the window cannot go on without one of its threads
                std::process::exit(101);
            }));
        });
        TAKEN.store(true, Ordering::SeqCst);
        Self::take().inspect_err(|_| give_back())
    }

    fn take() -> io::Result<Self> {
        enable_raw_mode()?;
        execute!(stdout(), EnterAlternateScreen, EnableBracketedPaste, EnableMouseCapture)?;
        Terminal::new(CrosstermBackend::new(BufWriter::with_capacity(SCREEN, stdout()))).map(Self)
    }

    /// Draws; what has not changed is not written again. `draw` says where the cursor belongs.
    pub fn draw(&mut self, draw: impl FnOnce(&mut Buffer) -> Option<Position>) -> io::Result<()> {
        // terminals that know this show the change as a whole
        queue!(self.0.backend_mut(), BeginSynchronizedUpdate, cursor::Hide)?;
        self.0.draw(|frame| {
            if let Some(at) = draw(frame.buffer_mut()) {
                frame.set_cursor_position(at);
            }
        })?;
        execute!(self.0.backend_mut(), EndSynchronizedUpdate)
    }

    /// Hands a text to the clipboard of the learner's desktop, where the terminal knows how.
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        let coded = base64::engine::general_purpose::STANDARD.encode(text);
        write!(self.0.backend_mut(), "\x1b]52;c;{coded}\x07")?;
        Write::flush(self.0.backend_mut())
    }

    /// Its size.
    pub fn area(&self) -> io::Result<ratatui::layout::Rect> {
        let size = self.0.size()?;
        Ok(ratatui::layout::Rect::new(0, 0, size.width, size.height))
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        give_back();
    }
}

/// The signals that ask this process to end, or say that its terminal was closed. From the moment they are caught
/// they no longer end it by themselves: a terminal is only taken over after that.
pub struct Signals {
    runtime: Runtime,
    caught: [Signal; 3],
}

impl Signals {
    /// Catches them from now on.
    pub fn catch() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let caught = {
            let _inside = runtime.enter();
            [signal(SignalKind::terminate())?, signal(SignalKind::hangup())?, signal(SignalKind::interrupt())?]
        };
        Ok(Self { runtime, caught })
    }

    /// Waits for the first.
    pub fn wait(self) {
        let [mut terminate, mut hangup, mut interrupt] = self.caught;
        self.runtime.block_on(async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = hangup.recv() => {}
                _ = interrupt.recv() => {}
            }
        });
    }
}

/// Gives the terminal back, once. Whoever has closed it does not want it back.
pub fn give_back() {
    if TAKEN.swap(false, Ordering::SeqCst) {
        let _ = disable_raw_mode();
        let _ = execute!(
            stdout(),
            EndSynchronizedUpdate,
            DisableMouseCapture,
            DisableBracketedPaste,
            LeaveAlternateScreen,
            cursor::Show
        );
        let _ = stdout().flush();
    }
}
