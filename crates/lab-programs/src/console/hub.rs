//! Tracks a swarm's state for the browser pages that are connected to the web console.
//!
//! Services, nodes and networks are refetched when the engine reports an event for them. There are no events for swarm
//! tasks, so tasks are polled. Polling slows down when responses are slow, and stops while no browser page is
//! connected.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::view::{self, Task};
use crate::board::Board;
use crate::docker::{ApiError, Docker, query};
use crate::fetch::{self, ClientRequest};
use crate::http;

/// The timeout for requests to the engine.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum interval between polls of the swarm's tasks while any task is changing state.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
const MAX_INTERVAL: Duration = Duration::from_secs(5);
/// The delay after an event, so that a burst of events causes a single refresh.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// The minimum pause after a failed poll, which leaves its lists stale.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The pause after each poll lasts this many times as long as the poll itself took.
const ACTIVE_PAUSE_FACTOR: u32 = 4;
const IDLE_PAUSE_FACTOR: u32 = 100;
/// The interval between full refreshes, which happen regardless of events.
const FULL_REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The number of events to keep.
const MAX_EVENTS: u64 = 300;
/// The maximum length of a line in the event stream, in bytes.
const MAX_EVENT_LENGTH: usize = 1 << 20;

/// The kinds of object that the console displays, with the API paths that list them.
const LISTS: [(&str, &str); 3] = [("service", "/services"), ("node", "/nodes"), ("network", "/networks")];

/// The swarm's state and its subscribers.
pub struct Hub {
    /// The managers to query. Only one of them needs to be reachable.
    engines: Vec<Docker>,
    state: Mutex<State>,
    /// Signalled when the displayed state changes or a refresh is needed.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    board: Board,
    pages: usize,
    /// Whether the stored state is up to date. It becomes outdated when no browser page is connected, because polling
    /// then stops.
    fresh: bool,
    /// The entries of [`LISTS`] that need to be refetched.
    stale: BTreeSet<&'static str>,
    events: u64,
    /// The index of the manager in use.
    engine: usize,
}

/// What the polling thread remembers between polls.
struct Polling {
    next_full_refresh: Instant,
    /// The board's version at the last full refresh.
    refreshed_version: u64,
    /// The engine's last response to a request for the tasks that should be running.
    last_tasks: Vec<u8>,
    /// Whether no task was changing at the last poll.
    idle: bool,
}

/// A browser page's subscription to the swarm's state. Dropping this value ends the subscription.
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
    /// Waits for changes that this browser page hasn't received yet. Returns `None` on timeout.
    pub fn next(&mut self, timeout: Duration) -> Option<Value> {
        let end = Instant::now() + timeout;
        let mut state = self.hub.state();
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
            state = self.hub.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl Hub {
    /// Creates a hub. `about` is static information that is sent to the browser pages. `engines` must not be empty.
    pub fn new(engines: Vec<Docker>, about: Value) -> Self {
        let mut state = State::default();
        state.board.set("console", about);
        Self { engines, state: Mutex::new(state), changed: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        crate::lock(&self.state)
    }

    /// Returns the manager in use.
    pub fn engine(&self) -> Docker {
        let at = self.state().engine;
        self.engines[at % self.engines.len()].clone()
    }

    /// Subscribes a browser page to the swarm's state.
    pub fn page(&self) -> Page<'_> {
        {
            let mut state = self.state();
            state.fresh &= state.pages > 0;
            state.pages += 1;
        }
        self.changed.notify_all();
        Page { hub: self, moment: 0 }
    }

    /// Schedules a refetch of the services, nodes and networks.
    pub fn refresh(&self) {
        self.state().stale.extend(LISTS.map(|(kind, _)| kind));
        self.changed.notify_all();
    }

    /// Polls the engine forever.
    pub fn poll_forever(&self) {
        let mut polling =
            Polling { next_full_refresh: Instant::now(), refreshed_version: 0, last_tasks: Vec::new(), idle: false };
        loop {
            let stale = self.take_stale(&mut polling);
            let polled = self.poll(&stale, &mut polling);
            let pause = *polled.as_ref().unwrap_or(&IDLE_INTERVAL);
            let delay = if polled.is_ok() { DEBOUNCE } else { RETRY_DELAY };
            self.report_error(polled.err(), stale);
            self.wait(pause, delay);
        }
    }

    /// Waits until a browser page is connected, and returns the kinds of object to refetch.
    fn take_stale(&self, polling: &mut Polling) -> BTreeSet<&'static str> {
        let mut state = self.state();
        while state.pages == 0 {
            // Nothing is polled while no browser page is connected, so do a full refresh once a page connects.
            polling.next_full_refresh = Instant::now();
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }

        if Instant::now() >= polling.next_full_refresh {
            state.stale.extend(LISTS.map(|(kind, _)| kind));
            polling.next_full_refresh = Instant::now() + FULL_REFRESH_INTERVAL;
            polling.last_tasks.clear();

            // Forget the removals that happened before the previous full refresh. Every browser page that is still
            // connected has had a minute to receive them.
            state.board.forget(polling.refreshed_version);
            polling.refreshed_version = state.board.now();
        }
        std::mem::take(&mut state.stale)
    }

    /// Refetches the stale lists and the tasks. Returns how long to pause before the next poll.
    fn poll(&self, stale: &BTreeSet<&'static str>, polling: &mut Polling) -> Result<Duration, ApiError> {
        let began = Instant::now();
        self.lists(stale)?;
        let changing = self.tasks(&mut polling.last_tasks, polling.idle && stale.is_empty())?;
        polling.idle = !changing;

        let took = began.elapsed();
        if changing {
            Ok((took * ACTIVE_PAUSE_FACTOR).clamp(ACTIVE_INTERVAL, MAX_INTERVAL))
        } else {
            Ok((took * IDLE_PAUSE_FACTOR).clamp(IDLE_INTERVAL, MAX_INTERVAL))
        }
    }

    /// Waits for `pause`, or for `delay` from the moment that something needs to be refetched.
    fn wait(&self, pause: Duration, delay: Duration) {
        let end = Instant::now() + pause;
        let mut state = self.state();
        while state.stale.is_empty() {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            state = self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        drop(state);
        std::thread::sleep(delay);
    }

    fn report_error(&self, api_error: Option<ApiError>, stale: BTreeSet<&'static str>) {
        let mut state = self.state();
        if api_error.is_some() {
            state.stale.extend(stale);
            state.engine += 1;
        }
        let error_text = api_error.map_or(Value::Null, |api_error| json!(api_error.to_string()));
        let was_fresh = std::mem::replace(&mut state.fresh, true);
        if state.board.set("trouble", error_text) || !was_fresh {
            self.changed.notify_all();
        }
    }

    /// Replaces all displayed objects of one kind, such as all services. Returns whether anything changed.
    fn show(&self, kind: &str, parts: Vec<(String, Value)>) -> bool {
        let mut state = self.state();
        let now: BTreeSet<&String> = parts.iter().map(|(name, _)| name).collect();
        let gone: Vec<String> = state.board.names(kind).filter(|name| !now.contains(name)).cloned().collect();

        let mut changed = false;
        for name in gone {
            changed |= state.board.set(&name, Value::Null);
        }
        for (name, part) in parts {
            changed |= state.board.set(&name, part);
        }

        if changed {
            self.changed.notify_all();
        }
        changed
    }

    fn lists(&self, stale: &BTreeSet<&'static str>) -> Result<(), ApiError> {
        for (kind, path) in LISTS.iter().filter(|(kind, _)| stale.contains(kind)) {
            let filters = query(&[("filters", r#"{"scope":["swarm"]}"#)]);
            let path = if *kind == "network" { format!("{path}{filters}") } else { (*path).to_owned() };
            let list = self.engine().get(&path, TIMEOUT)?;
            let parts = list.as_array().into_iter().flatten().filter_map(|object| view::part(kind, object));
            self.show(&format!("{kind}:"), parts.collect());
        }
        Ok(())
    }

    /// Polls the swarm's tasks. Returns whether any task has just changed or is changing state.
    ///
    /// The full task history is large. If `idle` is set, this function first fetches only the tasks that should be
    /// running. If the response equals the previous one (`last`), the history isn't fetched.
    fn tasks(&self, last: &mut Vec<u8>, idle: bool) -> Result<bool, ApiError> {
        let engine = self.engine();
        if idle {
            let filters = query(&[("filters", r#"{"desired-state":["running","ready"]}"#)]);
            let now = engine.bytes(&format!("/tasks{filters}"), TIMEOUT)?;
            if now == *last {
                return Ok(false);
            }
            *last = now;
        }

        let all = engine.bytes("/tasks", TIMEOUT)?;
        let all: Vec<Task> = serde_json::from_slice(&all).map_err(ApiError::InvalidTaskList)?;
        let changed = self.show("task:", all.iter().map(Task::part).collect());
        Ok(changed || all.iter().any(Task::is_changing))
    }

    /// Follows the engine's event stream forever.
    pub fn watch_events_forever(&self) {
        loop {
            // Ignore errors from the event stream. If the engine is down, the polling thread reports that.
            let _ = self.listen();
            std::thread::sleep(IDLE_INTERVAL);
        }
    }

    /// Follows the engine's event stream until it ends.
    fn listen(&self) -> std::io::Result<()> {
        let filters = json!({
            "type": ["service", "node", "network", "secret", "config", "container"],
            "event": ["create", "update", "remove", "start", "die", "oom"],
        });
        let target = format!("/events{}", query(&[("filters", &filters.to_string())]));
        let engine = self.engine();
        let client_request = ClientRequest { method: "GET", target: &target, headers: &[], body: b"" };
        let reply = fetch::open(engine.server(), client_request, TIMEOUT)?;
        if reply.code != 200 {
            return Ok(());
        }

        // Disable the timeout, because there may be no events for days.
        reply.reader.get_ref().limit(None)?;
        self.refresh();

        self.read_events(reply)
    }

    /// Handles each line of the response's body as one event.
    fn read_events(&self, mut reply: fetch::Reply) -> std::io::Result<()> {
        let mut unparsed = Vec::new();
        let copied = http::copy(&mut reply.reader, reply.body, |bytes| {
            unparsed.extend_from_slice(bytes);
            while let Some(end) = unparsed.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = unparsed.drain(..=end).collect();
                self.handle_event(&line);
            }
            if unparsed.len() > MAX_EVENT_LENGTH { Err(std::io::ErrorKind::InvalidData.into()) } else { Ok(()) }
        });
        copied.map_err(|_| std::io::ErrorKind::UnexpectedEof.into())
    }

    fn handle_event(&self, line: &[u8]) {
        let Ok(event) = serde_json::from_slice::<Value>(line) else { return };
        let mut state = self.state();
        match LISTS.iter().find(|(kind, _)| event["Type"] == *kind) {
            Some((kind, _)) => drop(state.stale.insert(kind)),
            // Refetch the swarm's tasks, because a container event may mean that the container's task has changed.
            None => drop(state.stale.insert("task")),
        }
        state.events += 1;
        let now = state.events;
        state.board.set(&format!("event:{now}"), view::event(&event));
        if let Some(old) = now.checked_sub(MAX_EVENTS) {
            state.board.set(&format!("event:{old}"), Value::Null);
        }
        self.changed.notify_all();
    }
}
