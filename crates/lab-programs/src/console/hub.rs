//! Tracks a swarm's state for the connected pages.
//!
//! Services, nodes and networks are refetched when the engine reports an event for them. There are no events for tasks,
//! so they are polled. Polling slows down when responses are slow, and stops while no page is connected.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::view::{self, Task};
use crate::board::Board;
use crate::docker::{Docker, Trouble, query};
use crate::fetch::{self, Question};
use crate::http;

/// The timeout for requests to the engine.
const PATIENCE: Duration = Duration::from_secs(10);
/// The minimum interval for polling tasks while some are changing state.
const MOVING: Duration = Duration::from_millis(500);
const CALM: Duration = Duration::from_secs(2);
const SELDOM: Duration = Duration::from_secs(5);
/// The pause between polls as a multiple of the time that a poll takes.
const MOVING_SHARE: u32 = 4;
const CALM_SHARE: u32 = 100;
/// The interval between full refreshes, which happen regardless of events.
const ANEW: Duration = Duration::from_secs(60);
/// The number of events to keep.
const EVENTS: u64 = 300;
/// The maximum length of a line in the event stream, in bytes.
const LONGEST: usize = 1 << 20;

/// The kinds of object on the board, with the API paths that list them.
const LISTS: [(&str, &str); 3] = [("service", "/services"), ("node", "/nodes"), ("network", "/networks")];

/// The swarm's state and its subscribers.
pub struct Hub {
    /// The managers to query. Any one of them is enough.
    engines: Vec<Docker>,
    state: Mutex<State>,
    /// Signalled when the board changes or a refresh is needed.
    news: Condvar,
}

#[derive(Default)]
struct State {
    board: Board,
    pages: usize,
    /// Whether the board is current, rather than left over from when a page was last connected.
    fresh: bool,
    /// The entries of [`LISTS`] that need to be refetched.
    stale: BTreeSet<&'static str>,
    events: u64,
    /// The index of the manager in use.
    engine: usize,
}

/// A page's subscription, which ends when it is dropped.
pub struct Page<'a> {
    hub: &'a Hub,
    moment: u64,
}

impl Drop for Page<'_> {
    fn drop(&mut self) {
        self.hub.state().pages -= 1;
    }
}

impl Page<'_> {
    /// Waits for changes that this page hasn't seen. Returns `None` on timeout.
    pub fn next(&mut self, patience: Duration) -> Option<Value> {
        let (end, mut state) = (Instant::now() + patience, self.hub.state());
        loop {
            if state.fresh {
                let (moment, parts) = state.board.since(self.moment);
                self.moment = moment;
                if !parts.is_empty() {
                    return Some(parts.into());
                }
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return None;
            }
            state = self.hub.news.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl Hub {
    /// Creates a hub. `about` is static information for the pages, and `engines` must not be empty.
    pub fn new(engines: Vec<Docker>, about: Value) -> Self {
        let mut state = State::default();
        state.board.set("console", about);
        Self { engines, state: Mutex::new(state), news: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Poisoning can be ignored because every update is a single step.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the manager in use.
    pub fn engine(&self) -> Docker {
        let at = self.state().engine;
        self.engines[at % self.engines.len()].clone()
    }

    /// Subscribes a page to the swarm's state.
    pub fn page(&self) -> Page<'_> {
        {
            let mut state = self.state();
            state.fresh &= state.pages > 0;
            state.pages += 1;
        }
        self.news.notify_all();
        Page { hub: self, moment: 0 }
    }

    /// Schedules a refetch of all lists.
    pub fn look_again(&self) {
        self.state().stale.extend(LISTS.map(|(kind, _)| kind));
        self.news.notify_all();
    }

    /// Polls the engine forever.
    pub fn keep_looking(&self) {
        let (mut anew, mut last) = (Instant::now(), Vec::new());
        let (mut calm, mut seen) = (false, 0);
        loop {
            let stale = {
                let mut state = self.state();
                while state.pages == 0 {
                    // Changes are missed while no page is connected, so do a full refresh afterwards.
                    anew = Instant::now();
                    state = self.news.wait(state).unwrap_or_else(PoisonError::into_inner);
                }
                if Instant::now() >= anew {
                    state.stale.extend(LISTS.map(|(kind, _)| kind));
                    anew = Instant::now() + ANEW;
                    last.clear();
                    // A page that hasn't fetched a removal within a minute has disconnected.
                    let before = std::mem::replace(&mut seen, state.board.since(u64::MAX).0);
                    state.board.forget(before);
                }
                std::mem::take(&mut state.stale)
            };
            let began = Instant::now();
            let looked = self.lists(&stale).and_then(|()| self.tasks(&mut last, calm && stale.is_empty()));
            let took = began.elapsed();
            let pause = match &looked {
                Ok(moves) => {
                    calm = !moves;
                    let (share, least) = if calm { (CALM_SHARE, CALM) } else { (MOVING_SHARE, MOVING) };
                    (took * share).clamp(least, SELDOM)
                }
                Err(_) => CALM,
            };
            self.tell_trouble(looked.err(), stale);
            self.rest(pause);
        }
    }

    /// Waits for `pause` or until the engine reports an event. A burst of events causes a single refresh.
    fn rest(&self, pause: Duration) {
        let (end, mut state) = (Instant::now() + pause, self.state());
        while state.stale.is_empty() {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            state = self.news.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        drop(state);
        std::thread::sleep(Duration::from_millis(50));
    }

    fn tell_trouble(&self, trouble: Option<Trouble>, stale: BTreeSet<&'static str>) {
        let mut state = self.state();
        if trouble.is_some() {
            state.stale.extend(stale);
            state.engine += 1;
        }
        let words = trouble.map_or(Value::Null, |trouble| json!(trouble.to_string()));
        let was_fresh = std::mem::replace(&mut state.fresh, true);
        if state.board.set("trouble", words) || !was_fresh {
            self.news.notify_all();
        }
    }

    /// Replaces all board entries of one kind. Returns whether anything changed.
    fn show(&self, kind: &str, parts: Vec<(String, Value)>) -> bool {
        let mut state = self.state();
        let now: BTreeSet<&String> = parts.iter().map(|(name, _)| name).collect();
        let gone: Vec<String> = state.board.names(kind).filter(|name| !now.contains(name)).cloned().collect();
        let mut news = false;
        for name in gone {
            news |= state.board.set(&name, Value::Null);
        }
        for (name, part) in parts {
            news |= state.board.set(&name, part);
        }
        if news {
            self.news.notify_all();
        }
        news
    }

    fn lists(&self, stale: &BTreeSet<&'static str>) -> Result<(), Trouble> {
        for (kind, path) in LISTS.iter().filter(|(kind, _)| stale.contains(kind)) {
            let filters = query(&[("filters", r#"{"scope":["swarm"]}"#)]);
            let path = if *kind == "network" { format!("{path}{filters}") } else { (*path).to_owned() };
            let list = self.engine().get(&path, PATIENCE)?;
            let part = |one: &Value| {
                let id = one["ID"].as_str().or_else(|| one["Id"].as_str())?;
                let part = match *kind {
                    "service" => view::service(one),
                    "node" => view::node(one),
                    _ => view::network(one),
                };
                Some((format!("{kind}:{id}"), part))
            };
            self.show(&format!("{kind}:"), list.as_array().into_iter().flatten().filter_map(part).collect());
        }
        Ok(())
    }

    /// Polls the tasks. Returns whether any have just changed or are changing state.
    ///
    /// If `calm` is set, this first fetches only the tasks that should be running and compares them with `last`, the
    /// previous response. The full task history is much larger.
    fn tasks(&self, last: &mut Vec<u8>, calm: bool) -> Result<bool, Trouble> {
        let engine = self.engine();
        if calm {
            let filters = query(&[("filters", r#"{"desired-state":["running","ready"]}"#)]);
            let now = engine.bytes(&format!("/tasks{filters}"), PATIENCE)?;
            if now == *last {
                return Ok(false);
            }
            *last = now;
        }
        let all = engine.bytes("/tasks", PATIENCE)?;
        let wrong = |error| Trouble { status: 0, message: format!("failed to parse the engine's task list: {error}") };
        let all: Vec<Task> = serde_json::from_slice(&all).map_err(wrong)?;
        let news = self.show("task:", all.iter().map(Task::part).collect());
        Ok(news || all.iter().any(Task::moves))
    }

    /// Follows the engine's event stream forever.
    pub fn keep_listening(&self) {
        loop {
            // Ignore a broken stream. If the engine is down, polling reports it.
            let _ = self.listen();
            std::thread::sleep(CALM);
        }
    }

    fn listen(&self) -> std::io::Result<()> {
        let filters = json!({
            "type": ["service", "node", "network", "secret", "config", "container"],
            "event": ["create", "update", "remove", "start", "die", "oom"],
        });
        let target = format!("/events{}", query(&[("filters", &filters.to_string())]));
        let engine = self.engine();
        let question = Question { method: "GET", target: &target, headers: &[], body: b"" };
        let mut reply = fetch::open(engine.server(), question, PATIENCE)?;
        if reply.code != 200 {
            return Ok(());
        }
        // Disable the timeout, because there may be no events for days.
        reply.reader.get_ref().limit(None)?;
        self.look_again();
        let mut rest = Vec::new();
        let copied = http::copy(&mut reply.reader, reply.body, |bytes| {
            rest.extend_from_slice(bytes);
            while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                self.happened(&line);
            }
            if rest.len() > LONGEST { Err(std::io::ErrorKind::InvalidData.into()) } else { Ok(()) }
        });
        copied.map_err(|_| std::io::ErrorKind::UnexpectedEof.into())
    }

    fn happened(&self, line: &[u8]) {
        let Ok(event) = serde_json::from_slice::<Value>(line) else { return };
        let mut state = self.state();
        match LISTS.iter().find(|(kind, _)| event["Type"] == *kind) {
            Some((kind, _)) => drop(state.stale.insert(kind)),
            // A container event may mean that its task has changed.
            None => drop(state.stale.insert("task")),
        }
        state.events += 1;
        let now = state.events;
        state.board.set(&format!("event:{now}"), view::event(&event));
        if let Some(old) = now.checked_sub(EVENTS) {
            state.board.set(&format!("event:{old}"), Value::Null);
        }
        self.news.notify_all();
    }
}
