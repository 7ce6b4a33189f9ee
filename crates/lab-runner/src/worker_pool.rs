//! Runs many jobs in parallel, each with its own cluster.
//!
//! Jobs spend most of their time waiting for a swarm, so the pool runs more jobs than there are CPUs, and adds more
//! while the CPUs are idle. Booting clusters compete for the CPUs and for the kernel's RTNL lock, so a semaphore
//! separately limits how many boot at once.

use std::collections::VecDeque;
use std::fs;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// The number of concurrent clusters that usually keeps one CPU busy.
const JOBS_PER_CPU: u64 = 5;
/// The upper limit on [`Jobs::base`], the number of jobs that run regardless of CPU load.
const MAX_BASE_JOBS: u64 = 32;
/// The maximum number of jobs in total.
const MAX_JOBS: usize = 96;
/// How often to consider starting an extra job. One starts if the CPUs were idle for at least [`MIN_IDLE_FRACTION`] of
/// this interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A lower value gains nothing, because the kernel needs more CPU time for each cluster when more of them run.
const MIN_IDLE_FRACTION: f64 = 0.25;
/// How often a thread without work looks for an item that has become ready.
const READY_INTERVAL: Duration = Duration::from_millis(100);
/// The memory that a cluster may need while an answer is graded on it, in bytes.
const CLUSTER_MEMORY: u64 = 200 << 20;

/// Returns the number of CPUs.
pub fn cpu_count() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// Limits on the number of concurrent clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Jobs {
    /// The number of jobs that run regardless of CPU load.
    pub base: usize,
    /// The maximum number of jobs while the machine has idle CPU time.
    pub max: usize,
}

impl Jobs {
    /// Returns limits that allow exactly the `requested` number of jobs. Without a request, the limits are based on
    /// this machine's CPUs and memory.
    pub fn of(requested: Option<u16>) -> Self {
        if let Some(requested) = requested {
            return Self { base: requested.into(), max: requested.into() };
        }
        let base = (cpu_count() as u64 * JOBS_PER_CPU).min(clusters_fitting_in_memory()).clamp(1, MAX_BASE_JOBS);
        Self { base: usize::try_from(base).unwrap_or(1), max: MAX_JOBS }
    }
}

/// Returns how many clusters fit into half of the available memory.
fn clusters_fitting_in_memory() -> u64 {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let free =
        text.lines().find_map(|line| line.strip_prefix("MemAvailable:")?.trim().strip_suffix(" kB")?.parse().ok());
    free.map_or(MAX_BASE_JOBS, |free: u64| free * 1024 / 2 / CLUSTER_MEMORY)
}

/// CPU time since boot, in hundredths of a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CpuTimes {
    idle: u64,
    all: u64,
}

impl CpuTimes {
    fn now() -> Option<Self> {
        Self::read(&fs::read_to_string("/proc/stat").ok()?)
    }

    /// Parses the first line of `/proc/stat` (see proc_stat(5)): user, nice, system, idle, iowait, irq, softirq and
    /// steal. The guest times that follow are already included in user and nice.
    fn read(stat: &str) -> Option<Self> {
        let numbers = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(8);
        let numbers: Vec<u64> = numbers.map_while(|number| number.parse().ok()).collect();
        Some(Self { idle: *numbers.get(3)?, all: numbers.iter().sum() })
    }

    /// Returns the fraction of CPU time that was idle since `before`.
    fn idle_since(self, before: Self) -> f64 {
        let all = self.all.saturating_sub(before.all).max(1);
        self.idle.saturating_sub(before.idle) as f64 / all as f64
    }
}

/// A blocking counting semaphore.
pub struct Semaphore {
    free: Mutex<usize>,
    released: Condvar,
}

/// A semaphore permit, which is released on drop.
pub struct Permit<'g>(&'g Semaphore);

impl Semaphore {
    /// Creates a semaphore with the given number of permits.
    pub fn new(permits: usize) -> Self {
        Self { free: Mutex::new(permits.max(1)), released: Condvar::new() }
    }

    /// Blocks until a permit is available.
    pub fn acquire(&self) -> Permit<'_> {
        let free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        let mut free = self.released.wait_while(free, |free| *free == 0).unwrap_or_else(PoisonError::into_inner);
        *free -= 1;
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *self.0.free.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        self.0.released.notify_one();
    }
}

/// Runs `work` on every item in parallel, starting them in order and within the limits of `jobs`. `done` is called on
/// this thread as each item finishes.
pub fn run_parallel<T: Sync, R: Send>(jobs: Jobs, items: &[T], work: impl Fn(&T) -> R + Sync, done: impl FnMut(&T, R)) {
    run_when_ready(jobs, items, |_| true, work, done);
}

/// Like [`run_parallel`], but later items overtake one that isn't ready. Other items' work must eventually make it ready.
pub(crate) fn run_when_ready<T: Sync, R: Send>(
    jobs: Jobs,
    items: &[T],
    is_ready: impl Fn(&T) -> bool + Sync,
    work: impl Fn(&T) -> R + Sync,
    done: impl FnMut(&T, R),
) {
    let mut before = CpuTimes::now();
    let idle = || {
        let now = CpuTimes::now();
        let free = now.zip(before).is_some_and(|(now, before)| now.idle_since(before) >= MIN_IDLE_FRACTION);
        before = now;
        free && clusters_fitting_in_memory() > 0
    };
    run_with_idle_test(idle, jobs, items, is_ready, work, done);
}

/// Like [`run_when_ready`], with a custom idle test. Each time `idle` returns `true`, one extra job starts.
fn run_with_idle_test<T: Sync, R: Send>(
    mut idle: impl FnMut() -> bool,
    jobs: Jobs,
    items: &[T],
    is_ready: impl Fn(&T) -> bool + Sync,
    work: impl Fn(&T) -> R + Sync,
    mut done: impl FnMut(&T, R),
) {
    let queue = Mutex::new(VecDeque::from_iter(items));
    let waiting = &|| queue.lock().unwrap_or_else(PoisonError::into_inner);
    let claim = || {
        let mut waiting = waiting();
        let index = waiting.iter().position(|item| is_ready(item))?;
        waiting.remove(index)
    };

    let extra_jobs = &AtomicUsize::new(0);
    let (sender, receiver) = mpsc::channel();
    // Claims one item, runs it and sends its result. Returns whether that arrived, or `None` if no item is ready.
    let run_next = &|sender: &mpsc::Sender<_>| {
        let item = claim()?;
        Some(sender.send((item, work(item))).is_ok())
    };

    std::thread::scope(|scope| {
        // The base threads take items until there are none left.
        for _ in 0..jobs.base.min(items.len()) {
            let sender = sender.clone();
            scope.spawn(move || {
                while !waiting().is_empty() {
                    match run_next(&sender) {
                        Some(true) => {}
                        Some(false) => break,
                        None => std::thread::sleep(READY_INTERVAL),
                    }
                }
            });
        }

        // Keep a sender for threads that start later. It's dropped once every item has been started, so that the
        // channel closes when the last thread exits.
        let mut spare_sender = (jobs.max > jobs.base).then_some(sender);
        let mut last_poll = Instant::now();
        loop {
            if waiting().is_empty() {
                spare_sender = None;
            }

            // An extra thread takes only one item, so the pool shrinks again when the machine gets busy.
            if let Some(sender) = &spare_sender
                && last_poll.elapsed() >= POLL_INTERVAL
            {
                if idle() && jobs.base + extra_jobs.load(Ordering::SeqCst) < jobs.max {
                    extra_jobs.fetch_add(1, Ordering::SeqCst);
                    let sender = sender.clone();
                    scope.spawn(move || {
                        run_next(&sender);
                        extra_jobs.fetch_sub(1, Ordering::SeqCst);
                    });
                }
                last_poll = Instant::now();
            }

            let received = match spare_sender {
                Some(_) => receiver.recv_timeout(POLL_INTERVAL),
                None => receiver.recv().map_err(Into::into),
            };
            match received {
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
    fn each_item_runs_once_and_the_semaphore_limits_concurrency() {
        let semaphore = Semaphore::new(2);
        let active = AtomicUsize::new(0);
        let peak = AtomicUsize::new(0);
        let items: Vec<usize> = (0..100).collect();
        let mut seen = Vec::new();
        let work = |item: &usize| {
            let _permit = semaphore.acquire();
            let now_active = active.fetch_add(1, Ordering::SeqCst) + 1;
            peak.fetch_max(now_active, Ordering::SeqCst);
            std::thread::yield_now();
            active.fetch_sub(1, Ordering::SeqCst);
            item * 2
        };

        run_parallel(Jobs { base: 8, max: 8 }, &items, work, |item, twice| {
            assert_eq!(item * 2, twice);
            seen.push(*item);
        });

        seen.sort_unstable();
        assert_eq!(seen, items);
        assert!(peak.load(Ordering::SeqCst) <= 2);
    }

    #[test]
    fn extra_jobs_start_while_the_machine_is_idle() {
        // No job can finish until all four are running at the same time.
        let all = std::sync::Barrier::new(4);
        let mut ended = 0;
        run_with_idle_test(
            || true,
            Jobs { base: 1, max: 4 },
            &[(); 4],
            |()| true,
            |()| all.wait().is_leader(),
            |(), _| ended += 1,
        );
        assert_eq!(ended, 4);
    }

    #[test]
    fn an_item_is_overtaken_only_until_it_is_ready() {
        let last = AtomicUsize::new(0);
        let is_ready = |item: &usize| *item != 1 || last.load(Ordering::SeqCst) == 3;
        let work = |item: &usize| last.store(*item, Ordering::SeqCst);

        let mut order = Vec::new();
        run_when_ready(Jobs::of(Some(1)), &[1, 2, 3, 4], is_ready, work, |item, ()| order.push(*item));
        assert_eq!(order, [2, 3, 1, 4]);
    }

    #[test]
    fn iowait_and_steal_time_are_not_idle() {
        let at = |stat| CpuTimes::read(stat).unwrap();
        let before = at("cpu  10 0 10 100 5 0 0 5 0 0\ncpu0 1");
        let after = at("cpu  20 0 20 160 15 0 0 15 7 0\ncpu0 1");
        assert!((after.idle_since(before) - 0.6).abs() < 1e-9);
        assert_eq!(CpuTimes::read("intr 1 2 3"), None);
    }
}
