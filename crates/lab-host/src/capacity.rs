//! Whether this machine can host a class, and how large a one.

use lab_cluster::machine::{Finding, Severity};
use lab_runner::worker_pool::cpu_count;

/// The memory to allow for one student, in bytes. docs/performance.md has the measurement.
const MEMORY_PER_LAB: u64 = 128 << 20;
/// The students that one CPU serves without a delay that they notice, from the same measurement. It held 25, but not 30.
const LABS_PER_CPU: usize = 25;

/// Returns why this process can't host a class, with the remedy, or `None` if it can.
pub fn lacks() -> Option<String> {
    let limits = lab_cluster::machine::lacks_limits().map(|why| why.replace("grading needs", "hosting needs"));
    limits.or_else(|| lab_sandbox::seat_disk::lacks().map(str::to_owned))
}

/// Estimates how many labs this machine can run at once, and says what limits that.
pub fn estimate() -> (usize, &'static str) {
    let by_memory = usize::try_from(lab_sandbox::Budget::of_machine().memory / MEMORY_PER_LAB).unwrap_or(usize::MAX);
    let by_cpus = cpu_count() * LABS_PER_CPU;
    if by_memory < by_cpus { (by_memory.max(1), "memory") } else { (by_cpus, "CPUs") }
}

/// Returns what `doctor` says about hosting. Learners don't need it, so it's never a problem.
pub fn finding() -> Finding {
    let (labs, limit) = estimate();
    let needs = if lacks().is_some() { ", given root, loop devices and `mke2fs`" } else { "" };
    let what =
        format!("`class open --host` could serve about {labs} students at once{needs}; the limit is the {limit}");
    Finding { id: "hosting", severity: Severity::Ok, what, remedy: String::new(), command: None }
}
