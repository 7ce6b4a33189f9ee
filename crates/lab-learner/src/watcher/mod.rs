//! The watcher polls the open lab while the learner works, and reports the results to [`lab::Progress`].
//!
//! `swarmlab learn` and `serve` subscribe to the watcher and tell it which step is on screen. The [lab
//! daemon](crate::daemon) runs it without a subscriber, to track the upcoming demos. The watcher never modifies the
//! cluster, and writes only the progress file.

mod ahead;
pub mod event;
mod focus;
pub mod pace;

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use lab::Progress;

use crate::active_lab::ActiveLab;
use event::WatchEvent;
use focus::Focus;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;
use pace::{MAX_INTERVAL_WITH_EVENTS, MIN_INTERVAL, Pace, cooldown, max_interval_for};

/// A subscription to a watcher. The watcher has its own thread, because a poll blocks until the cluster responds.
/// Dropping the subscription stops the thread.
pub struct Watcher(Arc<Control>);

#[derive(Default)]
struct Control {
    request: Mutex<Request>,
    changed: Condvar,
}

#[derive(Clone, Copy, Default)]
struct Request {
    /// The index of the step to evaluate.
    step: Option<usize>,
    /// The number of requests so far, so that a repeated request for the same step is noticed.
    serial: usize,
    /// Whether the next poll may be delayed if the previous poll was slow.
    may_wait: bool,
    /// Whether to compare the lab with the start of the step.
    compares: bool,
    cancelled: bool,
}

impl Control {
    fn lock(&self) -> MutexGuard<'_, Request> {
        self.request.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Request)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    /// Waits while `condition` holds. Returns false if the time ran out.
    fn wait_while(&self, time: Duration, condition: impl Fn(&Request) -> bool) -> bool {
        let waited =
            self.changed.wait_timeout_while(self.lock(), time, |latest| condition(latest) && !latest.cancelled);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }
}

impl Watcher {
    /// Starts watching, and sends changes to `subscriber`.
    pub fn subscribe(active: ActiveLab, step: Option<usize>, subscriber: impl Fn(WatchEvent) + Send + 'static) -> Self {
        let control = Arc::new(Control::default());
        control.change(|request| request.step = step);
        let handle = Self(Arc::clone(&control));
        std::thread::spawn(move || Watch::new(active, &subscriber, None).run(&control));
        handle
    }

    /// Also sends [`WatchEvent::Mismatch`]. That suits a front end in which the step on screen is the one being worked on.
    pub fn comparing(self) -> Self {
        self.0.change(|request| request.compares = true);
        self
    }

    /// Evaluates `step` on every poll, starting immediately. If `step` is `None`, only progress is reported.
    pub fn watch_step(&self, step: Option<usize>) {
        self.request(step, false);
    }

    /// Like [`Watcher::watch_step`], but the first poll may be delayed by about a second, so that steps aren't
    /// evaluated while the learner scrolls past them. If a demo was completed before that poll, no [`WatchEvent::Done`]
    /// is sent for it.
    pub fn watch_step_soon(&self, step: Option<usize>) {
        self.request(step, true);
    }

    fn request(&self, step: Option<usize>, may_wait: bool) {
        self.0.change(|request| *request = Request { step, serial: request.serial + 1, may_wait, ..*request });
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.0.change(|request| request.cancelled = true);
    }
}

/// The lab daemon's hooks into the watcher.
pub struct Background<'a> {
    /// Called before each poll.
    pub before_poll: &'a dyn Fn(&dyn Cluster),
    /// The maximum interval between polls, on an engine where commands don't trigger one.
    pub every: Option<Duration>,
}

/// Tracks the upcoming demos and the starting states of exercises until the process exits.
pub fn follow_in_background(active: ActiveLab, background: Background<'_>) {
    let log = |event| {
        if let WatchEvent::Error(why) = event {
            eprintln!("{why}");
        }
    };
    Watch::new(active, &log, Some(background)).run(&Control::default());
}

/// The state of a watcher's loop.
struct Watch<'a> {
    active: ActiveLab,
    subscriber: &'a dyn Fn(WatchEvent),
    background: Option<Background<'a>>,
    pace: Pace,
    focus: Option<Focus>,
    /// The progress that was last sent to the subscriber.
    progress: Option<Progress>,
    /// The check results or error that were last sent to the subscriber.
    status: Option<WatchEvent>,
    /// Whether each of the upcoming steps passed in the last poll.
    ahead: Vec<(usize, bool)>,
    /// Whether the current poll has found any change.
    changed: bool,
}

impl<'a> Watch<'a> {
    fn new(active: ActiveLab, subscriber: &'a dyn Fn(WatchEvent), background: Option<Background<'a>>) -> Self {
        let pace = Pace::begin();
        Self {
            active,
            subscriber,
            background,
            pace,
            focus: None,
            progress: None,
            status: None,
            ahead: Vec::new(),
            changed: false,
        }
    }

    fn run(mut self, control: &Control) {
        let mut handled_serial = 0;

        loop {
            let request = *control.lock();
            if request.cancelled {
                return;
            }

            if self.focus.as_ref().map(Focus::index) != request.step {
                self.focus = request.step.and_then(|at| self.active.lab.steps.get(at)).map(Focus::new);
            }
            if handled_serial != request.serial {
                handled_serial = request.serial;
                // Forget what was last sent, so that a new request gets a result even if that result hasn't changed.
                self.status = None;
            }

            let began = Instant::now();
            if let Err(error) = self.poll(request.compares) {
                self.send(WatchEvent::Error(error.to_string()));
            }
            self.wait_for_next_poll(control, handled_serial, began.elapsed());
        }
    }

    /// Waits until a poll is due, or until there is a request after the one numbered `serial`.
    fn wait_for_next_poll(&mut self, control: &Control, serial: usize, poll_duration: Duration) {
        let cooldown_ends = Instant::now() + cooldown(poll_duration).min(MIN_INTERVAL * 2);
        let is_active = std::mem::take(&mut self.changed) || self.focus.as_ref().is_some_and(Focus::is_confirming);
        let longest = self.max_interval();
        self.pace.wait(is_active, longest, |time| control.wait_while(time, |latest| latest.serial == serial));

        // Only an urgent request cuts the cooldown short.
        control.wait_while(cooldown_ends.saturating_duration_since(Instant::now()), |latest| latest.may_wait);
    }

    fn max_interval(&self) -> Duration {
        let given = self.active.lab.steps.iter().flat_map(|step| &step.given);
        let notices_commands = self.pace.notices_commands();
        match &self.background {
            Some(_) if notices_commands => MAX_INTERVAL_WITH_EVENTS,
            Some(background) => background.every.unwrap_or_else(|| max_interval_for(given)),
            None => self.focus.as_ref().map_or(MAX_INTERVAL_WITH_EVENTS, |focus| focus.max_interval(notices_commands)),
        }
    }

    fn poll(&mut self, compares: bool) -> Result<(), CliError> {
        // Attach on every poll, because `reset` may have replaced the cluster.
        let needs_cluster = self.focus.is_some() || self.background.is_some();
        let cluster = needs_cluster.then(|| self.active.cluster());
        if let (Some(background), Some(Ok(cluster))) = (&self.background, &cluster) {
            (background.before_poll)(&**cluster);
        }

        // Progress is reported even if the cluster isn't running.
        self.active.refresh()?;
        self.send_progress();

        self.ensure_ready()?;

        let Some(cluster) = cluster.transpose()? else { return Ok(()) };
        self.pace.listen_to(&*cluster);
        if self.background.is_some() && self.active.rules.shares_cluster {
            let ahead = ahead::poll(&mut self.active, &*cluster)?;
            self.changed |= ahead != self.ahead;
            self.ahead = ahead;
        }
        self.poll_focus(&*cluster, compares)
    }

    /// Fails unless the lab is still open and in the learner's hands.
    fn ensure_ready(&self) -> Result<(), CliError> {
        let chapter = &self.active.disks;
        let name = self.active.name();
        match self.active.progress_file.open() {
            Ok(open) if open.chapter == *chapter && !open.unfinished => Ok(()),
            // swarmlab is running earlier steps to prepare the lab, so changes in the cluster aren't the learner's
            // work.
            Ok(open) if open.chapter == *chapter => Err(CliError::usage("the lab is being prepared")),
            _ => {
                Err(CliError::usage(format!("the lab for {name} was closed; run `swarmlab learn {name}` to reopen it")))
            }
        }
    }

    /// Evaluates the step on screen, and credits it if it passes.
    fn poll_focus(&mut self, cluster: &dyn Cluster, compares: bool) -> Result<(), CliError> {
        let Some(focus) = &mut self.focus else { return Ok(()) };
        let step = &self.active.lab.steps[focus.index()];
        let is_withheld = step.kind == lab::StepKind::Exercise && step.checks.is_empty();
        let is_optional = self.progress.as_ref().is_some_and(|progress| progress.is_optional(step));
        if is_withheld || is_optional || !self.active.is_here(step) {
            let no_checks = WatchEvent::Checks(focus.index(), Vec::new(), None);
            self.send(no_checks);
            return Ok(());
        }

        let checks = focus.poll(&self.active, cluster);
        self.send(checks);

        let Some(focus) = &mut self.focus else { return Ok(()) };
        if let Some(event) = focus.credit(&mut self.active, cluster)? {
            self.send_progress();
            self.send(event);
        } else if compares && let Some(event) = focus.compare(&self.active, cluster) {
            self.send(event);
        }
        Ok(())
    }

    fn send_progress(&mut self) {
        let current = self.active.progress();
        if self.progress.as_ref() == Some(&current) {
            return;
        }

        let steps = self.active.lab.steps.iter().map(|step| current.step(step)).collect();
        self.progress = Some(current);
        self.send(WatchEvent::Progress(steps));
        self.send(WatchEvent::Optional(self.active.optional()));
        self.send(WatchEvent::Ending(self.active.ending()));
    }

    fn send(&mut self, event: WatchEvent) {
        if matches!(event, WatchEvent::Checks(..) | WatchEvent::Error(_)) {
            if self.status.as_ref() == Some(&event) {
                return;
            }
            self.status = Some(event.clone());
        }

        self.changed = true;
        (self.subscriber)(event);
    }
}
