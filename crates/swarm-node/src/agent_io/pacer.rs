//! Bounds the work that a node does for its tasks at once.
//!
//! The daemon has one thread. If hundreds of tasks arrive together, every step of an API request or a heartbeat would
//! otherwise queue behind a step of each of them.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore};

/// The number of containers that start at a time. More would only compete with the daemon for the CPUs.
const MAX_STARTING: usize = 16;

/// A start that takes longer is waiting for something else, such as a file server, and makes room for the next one.
const SLOW_START: Duration = Duration::from_secs(2);

/// The limits that all tasks of a node share.
pub(super) struct Pacer {
    turn: Mutex<()>,
    starting: Semaphore,
}

impl Pacer {
    pub fn new() -> Self {
        Self { turn: Mutex::new(()), starting: Semaphore::new(MAX_STARTING) }
    }

    /// Runs `work` at a low priority: the rest of the daemon gets a turn before each poll of any such work. Work that
    /// is waiting holds up nothing.
    pub async fn in_turns<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let turn = self.turn.lock().await;
            tokio::task::yield_now().await;

            // Poll the work once. If it's pending, sleep until it wakes this task, and then queue for another turn.
            let mut turn = Some(turn);
            let step = poll_fn(|context| match turn.take() {
                Some(_turn) => work.as_mut().poll(context).map(Some),
                None => Poll::Ready(None),
            });
            if let Some(result) = step.await {
                return result;
            }
        }
    }

    /// Runs `start` once few enough other containers are starting.
    pub async fn start<T>(&self, start: impl Future<Output = T>) -> T {
        let mut start = pin!(start);
        let permit = self.starting.acquire().await;
        if let Ok(result) = tokio::time::timeout(SLOW_START, &mut start).await {
            return result;
        }
        drop(permit);
        start.await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::{JoinSet, yield_now};

    use super::*;

    #[tokio::test]
    async fn other_work_runs_between_the_steps_of_many_tasks() {
        let pacer = Arc::new(Pacer::new());
        let mut tasks = JoinSet::new();
        for _ in 0..1000 {
            let pacer = pacer.clone();
            tasks.spawn(async move { pacer.in_turns(yield_now()).await });
        }

        let mut own_turns = 0;
        while !tasks.is_empty() {
            while tasks.try_join_next().is_some() {}
            own_turns += 1;
            yield_now().await;
        }
        assert!(own_turns >= 1000, "{own_turns} turns");
    }
}
