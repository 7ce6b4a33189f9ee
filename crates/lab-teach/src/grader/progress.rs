//! Shows the progress of grading and the remaining time, as a progress bar on a terminal or as periodic lines
//! otherwise.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use lab::count;
use lab_runner::replay::ReplayTiming;
use lab_runner::worker_pool::Jobs;

/// The minimum interval between progress lines if there is no terminal.
const PRINT_INTERVAL: Duration = Duration::from_secs(20);

/// Tracks and displays the progress of grading.
pub struct Progress {
    bar: Option<ProgressBar>,
    total: usize,
    done: usize,
    jobs: Jobs,
    began: Instant,
    last_printed: Instant,
    /// For each exercise, the number of answers that were run and their total duration.
    took: BTreeMap<String, (u32, ReplayTiming)>,
}

impl Progress {
    /// Starts tracking `total` answers.
    pub fn new(total: usize, jobs: Jobs) -> Self {
        let or_more = if jobs.max > jobs.base && total > jobs.base { " or more" } else { "" };
        eprintln!("Replaying {}, {}{or_more} at a time.", count(total, "answer"), jobs.base.min(total));
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::with_draw_target(u64::try_from(total).ok(), ProgressDrawTarget::stderr());
            if let Ok(style) = ProgressStyle::with_template("  {bar:30} {pos} of {len}  {wide_msg}") {
                bar.set_style(style);
            }
            bar.enable_steady_tick(Duration::from_millis(200));
            bar
        });
        Self { bar, total, done: 0, jobs, began: Instant::now(), last_printed: Instant::now(), took: BTreeMap::new() }
    }

    /// Records that an answer to `exercise` has finished running.
    pub fn done(&mut self, exercise: &str, took: ReplayTiming) {
        self.done += 1;
        let (count, sum) = self.took.entry(exercise.to_owned()).or_default();
        *count += 1;
        sum.start += took.start;
        sum.all += took.all;

        let left = self.left();
        match &self.bar {
            Some(bar) => {
                bar.inc(1);
                bar.set_message(left);
            }
            None if self.last_printed.elapsed() >= PRINT_INTERVAL => {
                self.last_printed = Instant::now();
                eprintln!("  {} of {}, {left}", self.done, self.total);
            }
            None => {}
        }
    }

    /// Estimates the remaining time from the average time per answer and the number of answers that run in parallel.
    /// Extrapolating from the answers finished per second would be misleading, because the slowest answers start first.
    fn left(&self) -> String {
        let count: u32 = self.took.values().map(|(count, _)| count).sum();
        let sum: Duration = self.took.values().map(|(_, took)| took.all).sum();
        let average = sum / count.max(1);
        let remaining = u32::try_from(self.total - self.done).unwrap_or(u32::MAX);
        let concurrency = sum.as_secs_f64() / self.began.elapsed().as_secs_f64().max(0.1);

        match (average * remaining).div_f64(concurrency.max(self.jobs.base as f64).max(1.0)).as_secs() {
            0..=9 => "a few seconds left".to_owned(),
            seconds @ 10..=89 => format!("{} s left", seconds.div_ceil(10) * 10),
            seconds => format!("{} min left", seconds.div_ceil(60)),
        }
    }

    /// Removes the progress bar and prints the average time per exercise.
    pub fn end(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        eprintln!(
            "  Ran {} answer(s) in {:.0} s. Average time per answer:",
            self.done,
            self.began.elapsed().as_secs_f32()
        );

        let width = self.took.keys().map(String::len).max().unwrap_or(0);
        for (exercise, (count, took)) in &self.took {
            let average = |sum: Duration| (sum / (*count).max(1)).as_secs_f32();
            let start = average(took.start);
            let all = average(took.all);
            eprintln!("    {exercise:width$}  {all:5.1} s, including {start:.1} s of setup");
        }
    }
}
