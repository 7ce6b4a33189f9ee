//! The terminals that are shown in the browser, each with a program and its scrollback.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::prompt::{CTRL_C, Finished, Prompt};
use crate::scrollback::Scrollback;
use lab_learner::terminal::tab::Ended;
use lab_learner::terminal::{OpenError, Opened, Terminal};

/// The maximum number of rows or columns that a page may request.
const MAX_DIMENSION: u16 = 1000;
/// How long a new shell may take to print its prompt. One that isn't Bash never marks it.
const PROMPT_WAIT: Duration = Duration::from_secs(10);

/// The set of all terminals.
pub struct Terminals {
    all: Mutex<Registry>,
    /// Notified when a browser acknowledges output.
    room: Condvar,
    /// Notified when a terminal prints or exits.
    output: Condvar,
    /// Called when a terminal prints, opens or exits.
    on_change: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct Registry {
    last: u32,
    entries: BTreeMap<u32, Entry>,
}

struct Entry {
    name: String,
    /// `None` only while the terminal is starting.
    terminal: Option<Terminal>,
    scrollback: Scrollback,
    prompt: Prompt,
    opened: Instant,
    ended: Option<Ended>,
}

/// How much of each terminal's output one browser page has received, by terminal number.
pub type Sent = BTreeMap<u32, Cursor>;

/// The offsets up to which a terminal's output was sent to a browser page and acknowledged by that page.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cursor {
    sent: u64,
    shown: u64,
    /// The offset up to which the output had already been shown in a browser before this page connected.
    old: u64,
}

/// The maximum number of bytes of a terminal's output that may be sent to a browser page without being acknowledged.
/// With little output in transit, Ctrl-C stops a flood of output quickly.
const MAX_IN_FLIGHT: u64 = 128 * 1024;
/// The maximum payload of a frame, in bytes.
const MAX_FRAME_BYTES: usize = 32 * 1024;

impl Cursor {
    /// Returns the next frame of terminal `number`, unless the page has everything or is too far behind.
    fn advance(&mut self, number: u32, scrollback: &Scrollback) -> Option<Vec<u8>> {
        if self.sent >= scrollback.end() || self.sent - self.shown >= MAX_IN_FLIGHT {
            return None;
        }

        // A frame holds either new output or output that a browser has already shown, never both. The browser needs
        // to tell them apart, so that it doesn't answer terminal queries (escape sequences that request a reply) a
        // second time.
        let already_shown_end = self.old;
        let max_len = if self.sent < already_shown_end {
            usize::try_from(already_shown_end - self.sent).unwrap_or(MAX_FRAME_BYTES).min(MAX_FRAME_BYTES)
        } else {
            MAX_FRAME_BYTES
        };
        let (from, bytes) = scrollback.after(self.sent, max_len);

        // Output that has left the scrollback is never sent, so it will never be acknowledged.
        if from > self.sent {
            self.shown = self.shown.max(from);
        }
        self.sent = from + bytes.len() as u64;
        let was_already_shown = from < already_shown_end;
        Some(super::message::printed(number, from, was_already_shown, &bytes))
    }
}

impl Terminals {
    /// Creates an empty set that calls `on_change` on every change.
    pub fn new(on_change: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            all: Mutex::default(),
            room: Condvar::new(),
            output: Condvar::new(),
            on_change: Box::new(on_change),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a program on the terminal called `name`, replacing any program that has exited. Returns `false` if a
    /// program is still running there. `exit_message` is printed when the program exits.
    pub fn open(
        self: &Arc<Self>,
        name: &str,
        size: (u16, u16),
        exit_message: &'static str,
        open: impl FnOnce((u16, u16)) -> Result<Opened, OpenError> + Send + 'static,
        ended: impl FnOnce() + Send + 'static,
    ) -> bool {
        let mut all = self.lock();
        if all.entries.values().any(|entry| entry.name == name && entry.ended.is_none()) {
            return false;
        }

        all.entries.retain(|_, entry| entry.name != name);
        all.last += 1;
        let number = all.last;
        let entry = Entry {
            name: name.to_owned(),
            terminal: None,
            scrollback: Scrollback::default(),
            prompt: Prompt::default(),
            opened: Instant::now(),
            ended: None,
        };
        all.entries.insert(number, entry);

        let terminals = Arc::clone(self);
        let on_output = move |bytes: &[u8]| terminals.print(number, bytes);
        let terminals = Arc::clone(self);
        let on_exit = move |code| {
            terminals.record_exit(number, code, exit_message);
            ended();
            (terminals.on_change)();
        };
        let terminal = Terminal::start(open, bounded(size), channel(), on_output, on_exit);

        // The terminal's threads have already started, but they can't see this incomplete entry, because this function
        // still holds the lock.
        if let Some(entry) = all.entries.get_mut(&number) {
            entry.terminal = Some(terminal);
        }
        drop(all);

        (self.on_change)();
        true
    }

    fn record_exit(&self, number: u32, code: Ended, message: &str) {
        if let Some(entry) = self.lock().entries.get_mut(&number) {
            entry.ended = Some(code);
            entry.prompt = Prompt::default();
            entry.scrollback.print(message.as_bytes());
        }
        self.output.notify_all();
    }

    /// Appends a program's output, blocking until the scrollback has room.
    fn print(&self, number: u32, bytes: &[u8]) {
        let mut all = self.lock();
        loop {
            match all.entries.get_mut(&number) {
                Some(entry) if entry.scrollback.has_room() => {
                    entry.scrollback.print(bytes);
                    entry.prompt.printed(bytes);
                    self.output.notify_all();
                    break;
                }
                Some(_) => all = self.room.wait(all).unwrap_or_else(PoisonError::into_inner),
                None => return,
            }
        }
        drop(all);
        (self.on_change)();
    }

    /// Sends input to a terminal.
    pub fn send_input(&self, number: u32, keys: &[u8]) {
        if let Some(Entry { terminal: Some(terminal), prompt, .. }) = self.lock().entries.get_mut(&number) {
            prompt.typed(keys);
            terminal.send_input(keys.to_vec());
        }
    }

    /// Types a command into the shell called `name`, unless that would disturb it. Returns the terminal's number, and where
    /// the result arrives. None does if the shell exits first.
    pub fn enter(&self, name: &str, line: &str) -> Option<(u32, Receiver<Finished>)> {
        let mut all = self.lock();
        loop {
            let (number, entry) =
                all.entries.iter_mut().find(|(_, entry)| entry.name == name && entry.ended.is_none())?;
            if entry.prompt.has_appeared() {
                let (keys, result) = entry.prompt.begin(line)?;
                entry.terminal.as_ref()?.send_input(keys);
                return Some((*number, result));
            }

            let left = PROMPT_WAIT.checked_sub(entry.opened.elapsed())?;
            all = self.output.wait_timeout(all, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Presses Ctrl-C, unless the command from [`Self::enter`] has ended.
    pub fn interrupt(&self, number: u32) {
        if let Some(Entry { terminal: Some(terminal), prompt, .. }) = self.lock().entries.get_mut(&number)
            && prompt.abandon()
        {
            terminal.send_input(vec![CTRL_C]);
        }
    }

    /// Resizes a terminal.
    pub fn resize(&self, number: u32, size: (u16, u16)) {
        if let Some(terminal) = self.lock().entries.get(&number).and_then(|entry| entry.terminal.as_ref()) {
            terminal.resize(bounded(size));
        }
    }

    /// Records that a page has shown a terminal's output up to offset `at`.
    pub fn acknowledge(&self, sent: &mut Sent, number: u32, at: u64) {
        let mut all = self.lock();
        if let (Some(entry), Some(cursor)) = (all.entries.get_mut(&number), sent.get_mut(&number)) {
            cursor.shown = cursor.shown.max(at.min(cursor.sent));
            entry.scrollback.acknowledge(cursor.shown);
        }
        self.room.notify_all();
    }

    /// Removes the terminals whose program has exited, except those named in `except`.
    pub fn remove_exited(&self, except: &[&str]) {
        self.lock().entries.retain(|_, entry| entry.ended.is_none() || except.contains(&entry.name.as_str()));
    }

    /// Removes all terminals, so that no program waits for a page to take its output.
    pub fn clear(&self) {
        self.lock().entries.clear();
        self.room.notify_all();
        (self.on_change)();
    }

    /// Returns the list of terminals as JSON, for the pages.
    pub fn list(&self) -> Value {
        let all = self.lock();
        let to_json = |(number, entry): (&u32, &Entry)| {
            let code = entry.ended.flatten();
            json!({ "number": number, "name": entry.name, "ended": entry.ended.is_some(), "code": code })
        };
        all.entries.iter().map(to_json).collect()
    }

    /// Returns the next output frame for a browser page, if there is unsent output and flow control allows it.
    pub fn next(&self, sent: &mut Sent) -> Option<Vec<u8>> {
        let all = self.lock();
        sent.retain(|number, _| all.entries.contains_key(number));
        all.entries.iter().find_map(|(number, entry)| {
            let cursor =
                sent.entry(*number).or_insert_with(|| Cursor { old: entry.scrollback.seen(), ..Cursor::default() });
            cursor.advance(*number, &entry.scrollback)
        })
    }
}

fn bounded((rows, columns): (u16, u16)) -> (u16, u16) {
    (rows.clamp(1, MAX_DIMENSION), columns.clamp(1, MAX_DIMENSION))
}
