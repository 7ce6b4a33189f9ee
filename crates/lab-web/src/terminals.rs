//! The terminals that pages show, each with a program and its scrollback.

use std::collections::BTreeMap;
use std::sync::mpsc::channel;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use serde_json::{Value, json};

use crate::scrollback::Tape;
use lab_learner::terminal::tab::Ended;
use lab_learner::terminal::{OpenError, Opened, Terminal};

/// The maximum number of rows or columns that a page may request.
const LARGEST: u16 = 1000;

/// The set of all terminals.
pub struct Terminals {
    all: Mutex<Shown>,
    /// Notified when a page acknowledges output.
    room: Condvar,
    /// Called when a terminal prints, opens or exits.
    news: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct Shown {
    last: u32,
    each: BTreeMap<u32, One>,
}

struct One {
    name: String,
    /// `None` only while the terminal is starting.
    terminal: Option<Terminal>,
    tape: Tape,
    ended: Option<Ended>,
}

/// One page's position in each terminal's output, by terminal number.
pub type Sent = BTreeMap<u32, Cursor>;

/// The offsets up to which a terminal's output was sent to a page and acknowledged by it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cursor {
    sent: u64,
    shown: u64,
    /// Output before this offset had already been shown by a page when this one connected.
    old: u64,
}

/// The maximum number of unacknowledged bytes per page and terminal, so that Ctrl-C takes effect quickly during a flood
/// of output.
const UNDER_WAY: u64 = 128 * 1024;
/// The maximum payload of a frame, in bytes.
const FRAME: usize = 32 * 1024;

impl Terminals {
    /// Creates an empty set that calls `news` on every change.
    pub fn new(news: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { all: Mutex::default(), room: Condvar::new(), news: Box::new(news) })
    }

    fn lock(&self) -> MutexGuard<'_, Shown> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a program on the terminal called `name`, replacing one that has exited. Returns `false` if a program is
    /// still running there. `farewell` is printed when the program exits.
    pub fn open(
        self: &Arc<Self>,
        name: &str,
        size: (u16, u16),
        farewell: &'static str,
        open: impl FnOnce((u16, u16)) -> Result<Opened, OpenError> + Send + 'static,
        ended: impl FnOnce() + Send + 'static,
    ) -> bool {
        let mut all = self.lock();
        if all.each.values().any(|one| one.name == name && one.ended.is_none()) {
            return false;
        }
        all.each.retain(|_, one| one.name != name);
        all.last += 1;
        let number = all.last;
        let one = One { name: name.to_owned(), terminal: None, tape: Tape::default(), ended: None };
        all.each.insert(number, one);
        let (printed, over) = (Arc::clone(self), Arc::clone(self));
        let terminal = Terminal::start(
            open,
            bounded(size),
            channel(),
            move |bytes| printed.print(number, bytes),
            move |code| {
                if let Some(one) = over.lock().each.get_mut(&number) {
                    one.ended = Some(code);
                    one.tape.print(farewell.as_bytes());
                }
                ended();
                (over.news)();
            },
        );
        // The terminal's threads can't get ahead of this, because they need the lock that is held here.
        if let Some(one) = all.each.get_mut(&number) {
            one.terminal = Some(terminal);
        }
        drop(all);
        (self.news)();
        true
    }

    /// Appends a program's output, blocking until the scrollback has room.
    fn print(&self, number: u32, bytes: &[u8]) {
        let mut all = self.lock();
        loop {
            match all.each.get_mut(&number) {
                Some(one) if one.tape.has_room() => {
                    one.tape.print(bytes);
                    break;
                }
                Some(_) => all = self.room.wait(all).unwrap_or_else(PoisonError::into_inner),
                None => return,
            }
        }
        drop(all);
        (self.news)();
    }

    /// Sends input to a terminal.
    pub fn types(&self, number: u32, keys: &[u8]) {
        if let Some(terminal) = self.lock().each.get(&number).and_then(|one| one.terminal.as_ref()) {
            terminal.types(keys.to_vec());
        }
    }

    /// Resizes a terminal.
    pub fn resize(&self, number: u32, size: (u16, u16)) {
        if let Some(terminal) = self.lock().each.get(&number).and_then(|one| one.terminal.as_ref()) {
            terminal.resize(bounded(size));
        }
    }

    /// Records that a page has shown a terminal's output up to offset `at`.
    pub fn saw(&self, sent: &mut Sent, number: u32, at: u64) {
        let mut all = self.lock();
        if let (Some(one), Some(cursor)) = (all.each.get_mut(&number), sent.get_mut(&number)) {
            cursor.shown = cursor.shown.max(at.min(cursor.sent));
            one.tape.saw(cursor.shown);
        }
        self.room.notify_all();
    }

    /// Removes the terminals whose program has exited, except those named in `besides`.
    pub fn forget_ended(&self, besides: &[&str]) {
        self.lock().each.retain(|_, one| one.ended.is_none() || besides.contains(&one.name.as_str()));
    }

    /// Returns the list of terminals for the board.
    pub fn list(&self) -> Value {
        let all = self.lock();
        let tell = |(number, one): (&u32, &One)| {
            let code = one.ended.flatten();
            json!({ "number": number, "name": one.name, "ended": one.ended.is_some(), "code": code })
        };
        all.each.iter().map(tell).collect()
    }

    /// Returns the next output frame for a page, if there is unsent output and flow control allows it.
    pub fn next(&self, sent: &mut Sent) -> Option<Vec<u8>> {
        let all = self.lock();
        sent.retain(|number, _| all.each.contains_key(number));
        all.each.iter().find_map(|(number, one)| {
            let cursor = sent.entry(*number).or_insert_with(|| Cursor { old: one.tape.seen(), ..Cursor::default() });
            if cursor.sent >= one.tape.end() || cursor.sent - cursor.shown >= UNDER_WAY {
                return None;
            }
            let old = cursor.sent < cursor.old;
            // Terminal queries must be answered only once, so replayed and new output never share a frame.
            let most = if old { usize::try_from(cursor.old - cursor.sent).unwrap_or(FRAME).min(FRAME) } else { FRAME };
            let (from, bytes) = one.tape.after(cursor.sent, most);
            if from > cursor.sent {
                cursor.shown = cursor.shown.max(from);
            }
            cursor.sent = from + bytes.len() as u64;
            Some(super::message::printed(*number, from, from < cursor.old, &bytes))
        })
    }
}

fn bounded((rows, columns): (u16, u16)) -> (u16, u16) {
    (rows.clamp(1, LARGEST), columns.clamp(1, LARGEST))
}
