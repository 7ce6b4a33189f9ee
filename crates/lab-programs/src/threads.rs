//! Runs each job on a thread of its own, and keeps one finished thread for the next. Otherwise, starting and ending threads
//! would be a good part of the cost of a lab's steady traffic.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long the spare thread waits for a job, so that an idle program doesn't hold its stack.
const SPARE_TIMEOUT: Duration = Duration::from_secs(2);

type Job = Box<dyn FnOnce() + Send>;

#[derive(Debug)]
pub(crate) struct Threads {
    stack_bytes: usize,
    /// This channel has no buffer, so it takes a job only while a thread is waiting for one.
    to_spare: SyncSender<Job>,
    jobs: Arc<Mutex<Receiver<Job>>>,
}

impl Threads {
    pub fn new(stack_bytes: usize) -> Self {
        let (to_spare, jobs) = sync_channel(0);
        Self { stack_bytes, to_spare, jobs: Arc::new(Mutex::new(jobs)) }
    }

    /// Starts a job immediately. If no thread can be started, the job is dropped.
    pub fn run(&self, job: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let Err(TrySendError::Full(first) | TrySendError::Disconnected(first)) = self.to_spare.try_send(Box::new(job))
        else {
            return Ok(());
        };

        let jobs = Arc::clone(&self.jobs);
        let next = move || jobs.try_lock().ok()?.recv_timeout(SPARE_TIMEOUT).ok();
        let work = move || {
            first();
            std::iter::from_fn(next).for_each(|job| job());
        };
        std::thread::Builder::new().stack_size(self.stack_bytes).spawn(work).map(drop)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn jobs_never_wait_for_each_other_and_threads_are_reused() {
        let threads = Threads::new(1 << 16);
        let used = Arc::new(Mutex::new(HashSet::new()));
        for _ in 0..200 {
            let all_running = Arc::new(Barrier::new(3));
            for _ in 0..2 {
                let all_running = Arc::clone(&all_running);
                let used = Arc::clone(&used);
                let job = move || {
                    used.lock().unwrap().insert(std::thread::current().id());
                    all_running.wait();
                };
                threads.run(job).unwrap();
            }
            all_running.wait();
        }
        assert!(used.lock().unwrap().len() < 400);
    }
}
