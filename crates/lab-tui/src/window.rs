//! Puts the learner's terminal into full-screen raw mode, and restores the terminal no matter how the workbook exits.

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

static RAW_MODE: AtomicBool = AtomicBool::new(false);
static HOOK: Once = Once::new();

/// The learner's terminal, which is restored on drop.
pub struct Window(Terminal<CrosstermBackend<BufWriter<Stdout>>>);

/// The size of the output buffer. A full redraw takes tens of kilobytes, and should be a single write.
const BUFFER_SIZE: usize = 1 << 16;

impl Window {
    /// Switches the terminal to raw mode and the alternate screen.
    pub fn open() -> io::Result<Self> {
        HOOK.call_once(|| {
            let previous_hook = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |info| {
                if emulator::is_guarded() {
                    return;
                }
                restore();
                previous_hook(info);
                // The workbook can't continue after one of its threads has panicked.
                std::process::exit(101);
            }));
        });
        RAW_MODE.store(true, Ordering::SeqCst);
        Self::take().inspect_err(|_| restore())
    }

    fn take() -> io::Result<Self> {
        enable_raw_mode()?;
        execute!(stdout(), EnterAlternateScreen, EnableBracketedPaste, EnableMouseCapture)?;
        Terminal::new(CrosstermBackend::new(BufWriter::with_capacity(BUFFER_SIZE, stdout()))).map(Self)
    }

    /// Draws a frame, writing only the cells that changed. `draw` returns the cursor position.
    pub fn draw(&mut self, draw: impl FnOnce(&mut Buffer) -> Option<Position>) -> io::Result<()> {
        // Terminals that support synchronized updates show the frame without tearing.
        queue!(self.0.backend_mut(), BeginSynchronizedUpdate, cursor::Hide)?;
        self.0.draw(|frame| {
            if let Some(at) = draw(frame.buffer_mut()) {
                frame.set_cursor_position(at);
            }
        })?;
        execute!(self.0.backend_mut(), EndSynchronizedUpdate)
    }

    /// Copies text to the system clipboard, if the terminal supports OSC 52.
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        let encoded = base64::engine::general_purpose::STANDARD.encode(text);
        write!(self.0.backend_mut(), "\x1b]52;c;{encoded}\x07")?;
        Write::flush(self.0.backend_mut())
    }

    /// Returns the window's area.
    pub fn area(&self) -> io::Result<ratatui::layout::Rect> {
        let size = self.0.size()?;
        Ok(ratatui::layout::Rect::new(0, 0, size.width, size.height))
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        restore();
    }
}

/// Handlers for `SIGTERM`, `SIGHUP` and `SIGINT`. Install them before entering raw mode, so that a signal can't kill
/// the process without restoring the terminal.
pub struct Signals {
    runtime: Runtime,
    caught: [Signal; 3],
}

impl Signals {
    /// Installs the handlers.
    pub fn catch() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let caught = {
            let _inside = runtime.enter();
            [signal(SignalKind::terminate())?, signal(SignalKind::hangup())?, signal(SignalKind::interrupt())?]
        };
        Ok(Self { runtime, caught })
    }

    /// Blocks until one of the signals arrives.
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

/// Restores the terminal, at most once. Errors are ignored, because the terminal may have been closed.
pub fn restore() {
    if RAW_MODE.swap(false, Ordering::SeqCst) {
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
