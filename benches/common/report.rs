//! Reports benchmark results in three forms: a table, one line of JSON per result, and a JSON file.

use std::path::Path;

use super::BenchResult;

/// The number of runs per engine.
pub const RUNS: usize = 3;

/// The target value for a measurement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Goal {
    /// There is no target.
    None,
    /// The figure should be at least this value.
    AtLeast(f64),
    /// The figure should be at most this value.
    AtMost(f64),
}

/// One measured quantity for one engine.
pub struct Figure {
    /// What was measured.
    pub label: &'static str,
    /// The unit of the values.
    pub unit: &'static str,
    /// The target for the median.
    pub goal: Goal,
    /// The value measured in each run.
    pub values: Vec<f64>,
}

impl Figure {
    /// Creates a figure without a goal.
    pub fn new(label: &'static str, unit: &'static str, values: Vec<f64>) -> Self {
        Self { label, unit, goal: Goal::None, values }
    }

    /// Sets the goal.
    pub fn goal(self, goal: Goal) -> Self {
        Self { goal, ..self }
    }

    /// Returns the median value.
    pub fn median(&self) -> f64 {
        let mut sorted = self.values.clone();
        sorted.sort_by(f64::total_cmp);
        sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
    }

    fn bounds(&self) -> (f64, f64) {
        self.values
            .iter()
            .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), value| (low.min(*value), high.max(*value)))
    }
}

impl Goal {
    fn met(self, value: f64) -> Option<bool> {
        match self {
            Self::None => None,
            Self::AtLeast(min) => Some(value >= min),
            Self::AtMost(max) => Some(value <= max),
        }
    }

    fn text(self, value: f64) -> String {
        let verdict = if self.met(value) == Some(true) { "met" } else { "missed" };
        match self {
            Self::None => String::new(),
            Self::AtLeast(goal) => format!("at least {goal}: {verdict}"),
            Self::AtMost(goal) => format!("at most {goal}: {verdict}"),
        }
    }
}

/// Returns whether `cargo bench` started this process, as opposed to `cargo test --benches`, which runs the benchmarks
/// in debug mode.
pub fn is_bench_run() -> bool {
    std::env::args().any(|arg| arg == "--bench")
}

/// Measures our engine and Docker Engine, and reports the medians of [`RUNS`] runs side by side.
pub fn run_parallel(file: &str, measure: impl Fn(&'static str) -> BenchResult<Vec<Figure>>) -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let ours = measure("embedded")?;
    let docker_engine = measure("dockerd");
    if let Err(error) = &docker_engine {
        println!("Docker Engine was not measured: {error}");
    }
    report(&format!("median of {RUNS} runs"), file, &ours, &docker_engine.unwrap_or_default())
}

/// Prints the figures and writes them to `target/bench/FILE`. Docker Engine's figures are matched to ours by label.
pub fn report(title: &str, file: &str, ours: &[Figure], docker_engine: &[Figure]) -> BenchResult<()> {
    let width = ours.iter().map(|figure| figure.label.len()).max().unwrap_or(0).max(title.len()) + 2;
    let mut records = Vec::new();
    println!("{title:<width$}{:>16}{:>16}{:>8}  goal", "swarmlab", "docker", "ratio");

    for figure in ours {
        let docker = docker_engine.iter().find(|docker| docker.label == figure.label && !docker.values.is_empty());
        let with_unit = |value: f64| format!("{value:.2} {}", figure.unit).trim_end().to_owned();
        let median = figure.median();

        let docker_median = docker.map_or("-".to_owned(), |docker| with_unit(docker.median()));
        let ratio = docker.map_or("-".to_owned(), |docker| format!("{:.2}", median / docker.median()));
        let line = format!(
            "{:<width$}{:>16}{docker_median:>16}{ratio:>8}  {}",
            figure.label,
            with_unit(median),
            figure.goal.text(median)
        );
        println!("{}", line.trim_end());

        records.push(to_json(figure, docker));
    }

    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/bench");
    std::fs::create_dir_all(&dir)?;
    std::fs::write(dir.join(file), serde_json::to_vec_pretty(&records)?)?;
    for record in records {
        println!("{record}");
    }
    Ok(())
}

fn to_json(figure: &Figure, docker: Option<&Figure>) -> serde_json::Value {
    let median = figure.median();
    let goal = match figure.goal {
        Goal::None => None,
        Goal::AtLeast(goal) | Goal::AtMost(goal) => Some(goal),
    };
    serde_json::json!({
        "what": figure.label, "unit": figure.unit, "swarmlab": median, "docker": docker.map(Figure::median),
        "lowest": figure.bounds().0, "highest": figure.bounds().1,
        "docker_lowest": docker.map(|docker| docker.bounds().0),
        "docker_highest": docker.map(|docker| docker.bounds().1),
        "goal": goal, "met": figure.goal.met(median),
    })
}
