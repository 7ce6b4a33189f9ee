//! The terminals that pages show: a program on each, and the tape of what it has printed.

use std::collections::BTreeMap;
use std::sync::mpsc::channel;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use serde_json::{Value, json};

use crate::scrollback::Tape;
use lab_learner::terminal::tab::Ended;
use lab_learner::terminal::{Opened, Terminal};

/// Rows and columns that a page may ask for.
const LARGEST: u16 = 1000;

/// All of them.
pub struct Terminals {
    all: Mutex<Shown>,
    /// A page has seen more, or a terminal has gone.
    room: Condvar,
    /// Called when something was printed, or a terminal has come or ended.
    news: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct Shown {
    last: u32,
    each: BTreeMap<u32, One>,
}

struct One {
    name: String,
    /// None for a moment, while it is started.
    terminal: Option<Terminal>,
    tape: Tape,
    ended: Option<Ended>,
}

/// What a page has of the terminals, by their number: the offset up to which it was sent, and up to which it has shown them.
pub type Sent = BTreeMap<u32, Cursor>;

/// How far a page is with a terminal.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cursor {
    sent: u64,
    shown: u64,
    /// What lies before it was shown by some page already.
    old: u64,
}

/// Bytes that are on their way to a page at most: then the keys of a learner who ends a flood are soon felt.
const UNDER_WAY: u64 = 128 * 1024;
/// Bytes of one frame.
const FRAME: usize = 32 * 1024;

impl Terminals {
    /// None yet.
    pub fn new(news: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { all: Mutex::default(), room: Condvar::new(), news: Box::new(news) })
    }

    fn lock(&self) -> MutexGuard<'_, Shown> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets a program run on the terminal of this name, in place of one that has ended; `false` where one runs. When it has ended,
    /// `farewell` is what the terminal shows last.
    pub fn open(
        self: &Arc<Self>,
        name: &str,
        size: (u16, u16),
        farewell: &'static str,
        open: impl FnOnce((u16, u16)) -> Result<Opened, String> + Send + 'static,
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
        // its threads wait for the lock that is held here
        if let Some(one) = all.each.get_mut(&number) {
            one.terminal = Some(terminal);
        }
        drop(all);
        (self.news)();
        true
    }

    /// Takes in what a program prints, once there is room for it.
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

    /// Types.
    pub fn types(&self, number: u32, keys: &[u8]) {
        if let Some(terminal) = self.lock().each.get(&number).and_then(|one| one.terminal.as_ref()) {
            terminal.types(keys.to_vec());
        }
    }

    /// Gives one another size.
    pub fn resize(&self, number: u32, size: (u16, u16)) {
        if let Some(terminal) = self.lock().each.get(&number).and_then(|one| one.terminal.as_ref()) {
            terminal.resize(bounded(size));
        }
    }

    /// A page has shown one up to this offset.
    pub fn saw(&self, sent: &mut Sent, number: u32, at: u64) {
        let mut all = self.lock();
        if let (Some(one), Some(cursor)) = (all.each.get_mut(&number), sent.get_mut(&number)) {
            cursor.shown = cursor.shown.max(at.min(cursor.sent));
            one.tape.saw(cursor.shown);
        }
        self.room.notify_all();
    }

    /// Forgets those whose program has ended, besides these.
    pub fn forget_ended(&self, besides: &[&str]) {
        self.lock().each.retain(|_, one| one.ended.is_none() || besides.contains(&one.name.as_str()));
    }

    /// What pages are told of them.
    pub fn list(&self) -> Value {
        let all = self.lock();
        let tell = |(number, one): (&u32, &One)| {
            let code = one.ended.flatten();
            json!({ "number": number, "name": one.name, "ended": one.ended.is_some(), "code": code })
        };
        all.each.iter().map(tell).collect()
    }

    /// The next frame for a page, if there is something that it has not got and can take in.
    pub fn next(&self, sent: &mut Sent) -> Option<Vec<u8>> {
        let all = self.lock();
        sent.retain(|number, _| all.each.contains_key(number));
        all.each.iter().find_map(|(number, one)| {
            let cursor = sent.entry(*number).or_insert_with(|| Cursor { old: one.tape.seen(), ..Cursor::default() });
            if cursor.sent >= one.tape.end() || cursor.sent - cursor.shown >= UNDER_WAY {
                return None;
            }
            let old = cursor.sent < cursor.old;
            // what programs ask of a terminal is answered once: old and new never share a frame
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
