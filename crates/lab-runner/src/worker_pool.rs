//! Does many things side by side, each in a cluster of its own: mostly they wait for a swarm, so there are more of them than
//! processors, and more than usual while even these leave the processors idle. What does compute, booting, has a gate.

use std::fs;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// Clusters at the same time for each processor: so many keep it busy as a rule.
const EACH: u64 = 5;
/// The most of them that are begun whatever the processors do, and the most at all.
const AT_ONCE: u64 = 32;
const MOST: usize = 96;
/// How often it is seen whether there is room for another, and how much of the processors' time must have been free.
const LOOK: Duration = Duration::from_millis(500);
const FREE: f64 = 0.25;
/// Bytes of memory that a cluster may need while an answer is replayed.
const MEMORY: u64 = 200 << 20;

/// The processors of this machine.
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// How many clusters there may be at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Jobs {
    /// So many always.
    pub always: usize,
    /// So many while the machine has nothing else to do.
    pub most: usize,
}

impl Jobs {
    /// What somebody asked for; else as many as are good for this machine.
    pub fn of(asked: Option<u16>) -> Self {
        if let Some(asked) = asked {
            return Self { always: asked.into(), most: asked.into() };
        }
        let always = (processors() as u64 * EACH).min(room()).clamp(1, AT_ONCE);
        Self { always: usize::try_from(always).unwrap_or(1), most: MOST }
    }
}

/// Clusters for which there is memory.
fn room() -> u64 {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let free =
        text.lines().find_map(|line| line.strip_prefix("MemAvailable:")?.trim().strip_suffix(" kB")?.parse().ok());
    free.map_or(AT_ONCE, |free: u64| free * 1024 / 2 / MEMORY)
}

/// What the processors did since the machine's start, in hundredths of a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Spent {
    idle: u64,
    all: u64,
}

impl Spent {
    fn now() -> Option<Self> {
        Self::read(&fs::read_to_string("/proc/stat").ok()?)
    }

    /// The first line of `/proc/stat`, proc_stat(5): user, nice, system, idle, waiting for a disk, interrupts (two), stolen. What
    /// comes after these is part of the first two.
    fn read(stat: &str) -> Option<Self> {
        let numbers = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(8);
        let numbers: Vec<u64> = numbers.map_while(|number| number.parse().ok()).collect();
        Some(Self { idle: *numbers.get(3)?, all: numbers.iter().sum() })
    }

    /// Which part of the time since then was free.
    fn free_since(self, before: Self) -> f64 {
        let all = self.all.saturating_sub(before.all).max(1);
        self.idle.saturating_sub(before.idle) as f64 / all as f64
    }
}

/// Lets so many through at the same time.
pub struct Gate {
    free: Mutex<usize>,
    left: Condvar,
}

/// Somebody who went through, until dropped.
pub struct Pass<'g>(&'g Gate);

impl Gate {
    /// For so many.
    pub fn new(width: usize) -> Self {
        Self { free: Mutex::new(width.max(1)), left: Condvar::new() }
    }

    /// Waits until there is room.
    pub fn pass(&self) -> Pass<'_> {
        let free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        let mut free = self.left.wait_while(free, |free| *free == 0).unwrap_or_else(PoisonError::into_inner);
        *free -= 1;
        Pass(self)
    }
}

impl Drop for Pass<'_> {
    fn drop(&mut self) {
        *self.0.free.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        self.0.left.notify_one();
    }
}

/// Does `work` with every item, as many at a time as `jobs` says, in their order. `done` hears of each in this thread, as they end.
pub fn side_by_side<T: Sync, R: Send>(jobs: Jobs, items: &[T], work: impl Fn(&T) -> R + Sync, done: impl FnMut(&T, R)) {
    let mut before = Spent::now();
    let idle = || {
        let now = Spent::now();
        let free = now.zip(before).is_some_and(|(now, before)| now.free_since(before) >= FREE);
        before = now;
        free && room() > 0
    };
    with_more_while(idle, jobs, items, work, done);
}

/// The same. Beyond the jobs that there always are, one more begins whenever `idle` says, at each look, that the machine has nothing
/// else to do.
fn with_more_while<T: Sync, R: Send>(
    mut idle: impl FnMut() -> bool,
    jobs: Jobs,
    items: &[T],
    work: impl Fn(&T) -> R + Sync,
    mut done: impl FnMut(&T, R),
) {
    let (next, more) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let (ended, all) = mpsc::channel();
    let one = |ended: &mpsc::Sender<_>| {
        let item = items.get(next.fetch_add(1, Ordering::SeqCst))?;
        ended.send((item, work(item))).ok()
    };
    std::thread::scope(|scope| {
        for _ in 0..jobs.always.min(items.len()) {
            let (ended, one) = (ended.clone(), &one);
            scope.spawn(move || while one(&ended).is_some() {});
        }
        // given up when nothing is left to begin; then `all` ends with the last thread
        let mut spare = (jobs.most > jobs.always).then_some(ended);
        let mut seen = Instant::now();
        loop {
            if next.load(Ordering::SeqCst) >= items.len() {
                spare = None;
            }
            if let Some(ended) = spare.as_ref().filter(|_| seen.elapsed() >= LOOK) {
                if idle() && jobs.always + more.load(Ordering::SeqCst) < jobs.most {
                    more.fetch_add(1, Ordering::SeqCst);
                    let (ended, one, more) = (ended.clone(), &one, &more);
                    scope.spawn(move || {
                        one(&ended);
                        more.fetch_sub(1, Ordering::SeqCst);
                    });
                }
                seen = Instant::now();
            }
            match if spare.is_some() { all.recv_timeout(LOOK) } else { all.recv().map_err(Into::into) } {
                Ok((item, result)) => done(item, result),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
            }
        }
    });
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn everything_is_done_once_and_the_gate_holds() {
        let (gate, inside, most) = (Gate::new(2), AtomicUsize::new(0), AtomicUsize::new(0));
        let items: Vec<usize> = (0..100).collect();
        let mut seen = Vec::new();
        let work = |item: &usize| {
            let _pass = gate.pass();
            most.fetch_max(inside.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            std::thread::yield_now();
            inside.fetch_sub(1, Ordering::SeqCst);
            item * 2
        };
        side_by_side(Jobs { always: 8, most: 8 }, &items, work, |item, twice| {
            assert_eq!(item * 2, twice);
            seen.push(*item);
        });
        seen.sort_unstable();
        assert_eq!(seen, items);
        assert!(most.load(Ordering::SeqCst) <= 2);
    }

    #[test]
    fn who_only_waits_makes_room_for_others() {
        // all must be there at the same time for any to end
        let all = std::sync::Barrier::new(4);
        let mut ended = 0;
        with_more_while(
            || true,
            Jobs { always: 1, most: 4 },
            &[(); 4],
            |()| all.wait().is_leader(),
            |(), _| ended += 1,
        );
        assert_eq!(ended, 4);
    }

    #[test]
    fn time_that_a_disk_or_another_machine_took_is_not_free() {
        let at = |stat| Spent::read(stat).unwrap();
        let (before, after) =
            (at("cpu  10 0 10 100 5 0 0 5 0 0\ncpu0 1"), at("cpu  20 0 20 160 15 0 0 15 7 0\ncpu0 1"));
        assert!((after.free_since(before) - 0.6).abs() < 1e-9);
        assert_eq!(Spent::read("intr 1 2 3"), None);
    }
}
