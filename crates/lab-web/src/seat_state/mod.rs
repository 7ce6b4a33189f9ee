//! What the workbench keeps when it runs in a seat of a hosted class.

mod exam;

use std::io::Write;
use std::sync::atomic::AtomicBool;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::json;

pub use exam::Exam;
use lab_learner::hosted::{Orders, Settings, Status};
use lab_runner::content::Content;
use lab_runner::error::CliError;

/// How long a seat without a lab outlives its last page, which may only be turning to another.
pub const LINGER: Duration = Duration::from_secs(60);

/// The state of a seat's workbench.
pub struct Seat {
    pub settings: Settings,
    pub place: lab_sandbox::seat::Seat,
    pub exam: Option<Exam>,
    pub shared: Mutex<Shared>,
    /// Notified when orders arrive.
    pub ordered: Condvar,
    /// Whether a thread is doing the seat's own work.
    pub is_working: AtomicBool,
}

/// What several threads change.
pub struct Shared {
    pub orders: Orders,
    pub status: Status,
    tickets: u64,
    /// The number of [`Turn`] guards.
    pub turns: usize,
    /// When the student last typed or clicked, or their lab became usable.
    pub last_input: Instant,
    pub last_page: Instant,
    /// Whether the lab is to be resumed, because the student has returned.
    pub has_returned: bool,
}

impl Shared {
    fn new(now: Instant) -> Self {
        Self {
            orders: Orders::default(),
            status: Status::default(),
            tickets: 0,
            turns: 0,
            last_input: now,
            last_page: now,
            has_returned: false,
        }
    }

    /// Records whether the lab is usable. A student who waits for that, in the queue or during a start, isn't idle.
    pub fn set_running(&mut self, is_running: bool, now: Instant) {
        if !std::mem::replace(&mut self.status.is_running, is_running) {
            self.last_input = now;
        }
    }
}

/// While this guard exists, the seat keeps its right to run a lab.
pub struct Turn<'s>(&'s Seat);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        lock(&self.0.shared).turns -= 1;
    }
}

impl Seat {
    pub fn new(settings: Settings, place: lab_sandbox::seat::Seat, content: &Content) -> Result<Self, CliError> {
        let exam = settings.exam.as_ref().map(|(folder, id)| Exam::open(folder, id, &place.dir, content));
        Ok(Self {
            exam: exam.transpose()?,
            settings,
            place,
            shared: Mutex::new(Shared::new(Instant::now())),
            ordered: Condvar::new(),
            is_working: AtomicBool::new(false),
        })
    }

    /// Records that somebody has typed or clicked. `is_return` means that they have come back to the page.
    pub fn note_input(&self, is_return: bool) {
        let mut shared = lock(&self.shared);
        shared.last_input = Instant::now();
        shared.has_returned |= is_return;
    }

    /// Waits until the host has room for the seat's lab, and tells the student their position meanwhile. Returns `None` if they
    /// have left.
    pub fn take_turn(&self, tell: impl Fn(String)) -> Option<Turn<'_>> {
        let mut shared = lock(&self.shared);
        shared.turns += 1;
        if shared.status.ticket.is_none() {
            shared.tickets += 1;
            shared.status.ticket = Some(shared.tickets);
            report(&shared.status);
        }

        let has_room = loop {
            match shared.orders.queue.filter(|(ticket, _)| Some(*ticket) == shared.status.ticket) {
                Some((_, 0)) => break true,
                _ if self.exam.is_none() && shared.last_page.elapsed() >= LINGER => break false,
                Some((_, position)) => {
                    let text =
                        format!("Waiting for room on your teacher's machine. You're number {position} in the queue.");
                    tell(text);
                }
                None => {}
            }
            shared = self.ordered.wait(shared).unwrap_or_else(PoisonError::into_inner);
        };

        drop(shared);
        let turn = Turn(self);
        has_room.then_some(turn)
    }
}

/// Tells the host the status.
pub fn report(status: &Status) {
    // If the host has gone, the input ends too.
    let _ = writeln!(std::io::stdout(), "{}", json!(status));
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_counts_from_when_the_lab_is_usable() {
        let began = Instant::now();
        let at = |second| began + Duration::from_secs(second);
        let mut shared = Shared::new(began);

        for (second, is_running) in [(1, false), (40, true), (41, true), (90, true)] {
            shared.set_running(is_running, at(second));
        }
        assert_eq!(shared.last_input, at(40));
    }
}
