//! `cargo bench --bench idle`: measures the CPU use of labs that nobody touches, while their simulated customers send requests.
//!
//! The figure is a share of one CPU, from 20 to 60 seconds after the lab is ready. It counts all of the lab's processes, including
//! those that have exited, but not the kernel's own threads. The part in the kernel is a floor for the same system calls.

mod common;

use std::fs;
use std::path::Path;
use std::time::Duration;

use common::report::{Figure, is_bench_run, report};
use common::timed::swarmlab;
use common::{BenchResult, descendants, processes};

/// Each chapter, and the exercise at which it rests.
const LABS: [(&str, &str); 2] = [("chapter-9", "unnoticed"), ("chapter-13", "share")];
const REST: Duration = Duration::from_secs(20);
const WINDOW: Duration = Duration::from_secs(40);

/// Returns the user and the kernel time of a process and of the children that it has reaped, in hundredths of a second.
fn ticks(pid: u32) -> Option<(f64, f64)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(4);
    let times: Vec<f64> = fields.map_while(|field| field.parse().ok()).collect();
    let [user, kernel, user_of_children, kernel_of_children] = times[..] else { return None };
    Some((user + user_of_children, kernel + kernel_of_children))
}

/// Returns the lab's CPU time, and the kernel's part of it.
fn ticks_of_lab() -> [f64; 2] {
    let own = std::process::id();
    descendants(own, &processes())
        .iter()
        .filter(|process| process.id != own)
        .filter_map(|process| ticks(process.id))
        .fold([0.0; 2], |[all, in_kernel], (user, kernel)| [all + user + kernel, in_kernel + kernel])
}

fn measure(home: &Path, chapter: &str, step: &str) -> BenchResult<[f64; 2]> {
    swarmlab(home, &["start", chapter, "--at", step, "--yes"])?;
    std::thread::sleep(REST);

    let before = ticks_of_lab();
    std::thread::sleep(WINDOW);
    let after = ticks_of_lab();
    Ok([0, 1].map(|part| (after[part] - before[part]) / WINDOW.as_secs_f64()))
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    // The lab's detached processes then become this one's children.
    nix::sys::prctl::set_child_subreaper(true)?;

    let mut figures = Vec::new();
    for (chapter, step) in LABS {
        let home = tempfile::tempdir()?;
        let percent = measure(home.path(), chapter, step);
        swarmlab(home.path(), &["stop", "--discard"])?;

        let [all, in_kernel] = percent?;
        figures.push(Figure::new(chapter, "%", vec![all]));
        figures.push(Figure::new(format!("{chapter}, in the kernel").leak(), "%", vec![in_kernel]));
    }
    report("CPU use of an idle lab", "idle.json", &figures, &[])
}
