//! `cargo bench --bench sittings`: times beginning each sitting for the first time, as a multiple of the time that five nodes take
//! to boot. To measure only some chapters, pass their numbers (`-- 3 5`).

mod common;

use lab_runner::content::Content;
use lab_runner::outline::outline;

use common::BenchResult;
use common::book::chosen_chapters;
use common::report::{Figure, Goal, is_bench_run, report};
use common::timed::swarmlab;

const BOOTS: usize = 11;

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }

    // The first sitting of chapter 3 only boots five nodes.
    let boots = (0..BOOTS).map(|_| begin("3.1")).collect::<BenchResult<_>>()?;
    let boot = Figure::new("five nodes booted", "s", boots);

    let chapters = chosen_chapters();
    let labs = outline(&Content::Folder(env!("CARGO_MANIFEST_DIR").into()))?;
    let sittings = labs.iter().flat_map(|lab| &lab.sittings);
    let mut ratios = Vec::new();
    for sitting in
        sittings.filter(|sitting| chapters.iter().any(|chapter| sitting.number.starts_with(&format!("{chapter}."))))
    {
        let seconds = begin(&sitting.number)?;
        eprintln!("{}: {seconds:.2} s", sitting.number);
        ratios.push(seconds / boot.median());
    }

    let slowest = ratios.iter().copied().fold(0.0, f64::max);
    let median = Figure::new("median", "boots", ratios).goal(Goal::AtMost(15.0));
    let slowest = Figure::new("slowest", "boots", vec![slowest]).goal(Goal::AtMost(40.0));
    report("beginning a sitting", "sittings.json", &[boot, median, slowest], &[])
}

/// Returns the seconds that a new user waits for a sitting.
fn begin(sitting: &str) -> BenchResult<f64> {
    let home = tempfile::tempdir()?;
    let seconds = swarmlab(home.path(), &["start", sitting]);
    swarmlab(home.path(), &["stop", "--discard"])?;
    swarmlab(home.path(), &["disk", "rm", "--all", "--yes"])?;
    seconds
}
