//! `cargo bench --bench grading`: measures the time to grade 120 answer sheets for each chapter, or for selected
//! chapters (`-- 6 11`). Requires root privileges, because grading enforces resource limits on untrusted commands.
//! `--sheets=N` changes the number of sheets. To measure a prebuilt binary without an optimized build of the benchmark,
//! run `SWARMLAB_BIN=/path/to/swarmlab cargo test --bench grading -- --bench 6`.
//!
//! Every student answers every exercise. One answer in three is a known wrong answer, and the rest are the solution and
//! its alternatives. No two answers are identical, which is the worst case: the grader saves time on identical answers
//! by running only one of them. The benchmark fails if any answer gets the wrong verdict.
//!
//! The memory figure is the drop in the machine's available memory, divided by the number of running clusters. It is
//! sampled while at least five clusters are running, and the highest sample is reported. CPU time is the whole
//! machine's, because kernel threads tear the clusters down. Both figures need an otherwise idle machine.
#![allow(clippy::disallowed_methods)]

mod common;

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use common::book::{chosen_chapters, exercises};
use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, SWARMLAB};
use lab::{Example, ExampleKind, Step};

/// The number of sheets for which the goal is stated.
const STUDENTS: usize = 120;

/// Stand-ins for the join token or ID that a student copies from a command's output.
const TOKEN: &str = "SWMTKN-1-3k2j5h7g9f1d4s6a8q0w2e4r6t8y1u3i5o7p9l2k4j6h8g0f1d-7z5x3c1v9b8n6m4k2j0h8g6f4";
const ID: &str = "x6m2rkqz1c7dnvg0t8wlbe4fy";

/// The cost of grading one chapter.
struct Measured {
    took: Duration,
    cpu_seconds_per_answer: f64,
    mib_per_answer: f64,
}

/// Runs swarmlab with its progress visible. Exit code 1, a question for the teacher, shows up in the verdicts.
fn swarmlab(folder: &Path, args: &[&str]) -> BenchResult<()> {
    let done = Command::new(fs::canonicalize(&*SWARMLAB)?)
        .args(args)
        .current_dir(folder)
        .env("SWARMLAB_STATE_DIR", folder.join("state"))
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()?;
    if !matches!(done.status.code(), Some(0 | 1)) {
        return Err(format!("swarmlab {}: {}", args.join(" "), done.status).into());
    }
    Ok(())
}

fn is_wrong(answer: &Example) -> bool {
    matches!(answer.kind, ExampleKind::Wrong { .. })
}

/// Returns the answer that a student gives to the exercise with the index `position`. One answer in three is wrong.
fn choose(answers: &[Example], student: usize, position: usize) -> &Example {
    let should_fail = (student + position).is_multiple_of(3);
    let candidates: Vec<&Example> = answers.iter().filter(|answer| is_wrong(answer) == should_fail).collect();
    candidates[student / 3 % candidates.len()]
}

/// Formats an answer as a code block of an answer sheet. A last command writes the student's number to a file, so
/// that no two answers have the same effect.
fn block(answer: &Example, student: usize) -> BenchResult<String> {
    let mut block = String::new();
    let mut copied = Vec::<(&String, &str)>::new();
    for command in &answer.commands {
        let line =
            copied.iter().fold(command.line.clone(), |line, (name, value)| line.replace(&format!("${name}"), value));
        writeln!(block, "{}$ {}", command.node, line.replace('\n', "\n> "))?;
        if let Some(name) = &command.save {
            let value = if line.contains("join-token") { TOKEN } else { ID };
            writeln!(block, "{value}")?;
            copied.push((name, value));
        }
    }

    let last = answer.commands.iter().rfind(|command| command.node != lab::LAB_NODE);
    writeln!(block, "{}$ echo {student} > /tmp/student", last.map_or("manager1", |command| &command.node))?;
    Ok(block)
}

fn available_memory() -> u64 {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line =
        text.lines().find_map(|line| line.strip_prefix("MemAvailable:")?.trim().strip_suffix(" kB")?.parse().ok());
    line.unwrap_or(0)
}

/// Returns the seconds that all CPUs have spent working since the machine booted.
fn cpu_seconds() -> BenchResult<f64> {
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks = stat.split_whitespace().skip(1).take(7).map(str::parse).collect::<Result<Vec<f64>, _>>()?;
    let [user, nice, system, _idle, _iowait, irq, softirq] = ticks[..] else {
        return Err("/proc/stat is truncated".into());
    };
    Ok((user + nice + system + irq + softirq) / 100.0)
}

/// Returns the number of sheets that the command line asks for.
fn chosen_sheets() -> BenchResult<usize> {
    let Some(text) = std::env::args().find_map(|arg| arg.strip_prefix("--sheets").map(str::to_owned)) else {
        return Ok(STUDENTS);
    };
    let count = text.strip_prefix('=').and_then(|number| number.parse().ok()).filter(|count| *count > 0);
    Ok(count.ok_or("give the number of sheets as in --sheets=12")?)
}

/// Grades `sheets` different sheets of a chapter.
fn grade(chapter: &str, sheets: usize) -> BenchResult<Measured> {
    let exercises = exercises(chapter)?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    swarmlab(folder, &["class", "new", "bench", "--chapters", chapter])?;
    swarmlab(folder, &["class", "handout", "bench"])?;

    let blank = fs::read_to_string(folder.join("bench/handout/bench/sheet.md"))?;
    fs::create_dir(folder.join("sheets"))?;
    for student in 0..sheets {
        fs::write(folder.join(format!("sheets/s{student}.md")), fill_sheet(&blank, &exercises, student)?)?;
    }

    let measured = run_grader(folder, sheets * exercises.len())?;
    let Measured { took, cpu_seconds_per_answer, mib_per_answer } = measured;
    eprintln!("chapter {chapter}: {took:.0?}; per answer {cpu_seconds_per_answer:.2} CPU s, {mib_per_answer:.0} MiB");

    let misjudged = wrong_verdicts(folder, &exercises, sheets)?;
    if !misjudged.is_empty() {
        eprintln!("{misjudged}");
        return Err(format!("chapter {chapter}: wrong verdicts").into());
    }
    Ok(measured)
}

fn fill_sheet(blank: &str, exercises: &[(Step, Vec<Example>)], student: usize) -> BenchResult<String> {
    let mut filled = blank.replace("- Student:", &format!("- Student: s{student}"));
    for (position, (step, answers)) in exercises.iter().enumerate() {
        let block = block(choose(answers, student, position), student)?;

        // Each exercise's code block starts with an empty prompt, which the answer replaces.
        let fence = format!("```console {{step={}}}\n", step.id);
        let (before, after) = filled.split_once(&fence).ok_or("the sheet lacks an exercise")?;
        let (_, after) = after.split_once('\n').ok_or("the sheet is truncated")?;
        filled = format!("{before}{fence}{block}{after}");
    }
    Ok(filled)
}

fn run_grader(folder: &Path, answers: usize) -> BenchResult<Measured> {
    let finished = AtomicBool::new(false);
    let memory_before = available_memory();
    let cpu_before = cpu_seconds()?;
    let began = Instant::now();

    let mib_per_answer = thread::scope(|scope| {
        let watcher = scope.spawn(|| peak_mib_per_cluster(folder, memory_before, &finished));
        let graded = swarmlab(folder, &["grade", "sheets", "--assignment", "bench", "--out", "out"]);
        finished.store(true, Ordering::SeqCst);
        graded.map(|()| watcher.join().unwrap_or(0.0))
    })?;

    let cpu_seconds_per_answer = (cpu_seconds()? - cpu_before) / answers as f64;
    Ok(Measured { took: began.elapsed(), cpu_seconds_per_answer, mib_per_answer })
}

fn peak_mib_per_cluster(folder: &Path, kib_before: u64, finished: &AtomicBool) -> f64 {
    let mut peak = 0.0_f64;
    while !finished.load(Ordering::SeqCst) {
        let entries = fs::read_dir(folder.join("state")).into_iter().flatten().flatten();
        let clusters = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("grade-")).count();
        if clusters >= 5 {
            let used_mib = kib_before.saturating_sub(available_memory()) as f64 / 1024.0;
            peak = peak.max(used_mib / clusters as f64);
        }
        thread::sleep(Duration::from_millis(250));
    }
    peak
}

/// Returns a line for each answer that didn't get its expected verdict.
fn wrong_verdicts(folder: &Path, exercises: &[(Step, Vec<Example>)], sheets: usize) -> BenchResult<String> {
    let report: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("out/grades.json"))?)?;
    let grades = report["grades"].as_array().filter(|all| all.len() == sheets).ok_or("not every sheet was graded")?;

    let mut lines = String::new();
    for grade in grades {
        let student: usize = grade["student"]["id"].as_str().unwrap_or_default().trim_start_matches('s').parse()?;
        for (position, (step, answers)) in exercises.iter().enumerate() {
            let answer = choose(answers, student, position);
            let expected = if is_wrong(answer) { "fail" } else { "pass" };
            let got = &grade["exercises"][position];
            if got["status"] != expected {
                writeln!(lines, "s{student}: {}: {}: {got}", step.id, answer.name)?;
            }
        }
    }
    Ok(lines)
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let sheets = chosen_sheets()?;
    let goal = if sheets == STUDENTS { Goal::AtMost(10.0) } else { Goal::None };

    let mut figures = Vec::new();
    let mut memory = 0.0_f64;
    for chapter in chosen_chapters() {
        let Measured { took, cpu_seconds_per_answer, mib_per_answer } = grade(&chapter, sheets)?;
        let minutes = vec![took.as_secs_f64() / 60.0];
        figures.push(Figure::new(format!("chapter {chapter}").leak(), "min", minutes).goal(goal));
        figures.push(Figure::new(
            format!("chapter {chapter}, CPU per answer").leak(),
            "s",
            vec![cpu_seconds_per_answer],
        ));
        memory = memory.max(mib_per_answer);
    }
    figures.push(Figure::new("memory per concurrent answer", "MiB", vec![memory]).goal(Goal::AtMost(200.0)));
    report(&format!("{sheets} sheets"), "grading.json", &figures, &[])
}
