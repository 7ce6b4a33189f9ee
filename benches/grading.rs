//! `cargo bench --bench grading`: how fast a class is graded, by chapter 2, 3 and 11 or one of them (`-- 3`). As root, since grading
//! holds strangers to a budget.
//!
//! Every student answers every exercise of a chapter rightly, by the author's solution, and no two answers are equal (each has a
//! comment of its own): the worst that can be, since equal answers are replayed once. A run in which somebody does not get all
//! points is no measurement. Memory is what the whole machine has less of meanwhile, for each answer in flight.

mod common;

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use common::report::{Figure, Goal, is_asked_for, report};
use common::{Outcome, SWARMLAB};
use lab::StepKind;

/// What a student copied from the output of a command, by what that prints.
const TOKEN: &str = "SWMTKN-1-3k2j5h7g9f1d4s6a8q0w2e4r6t8y1u3i5o7p9l2k4j6h8g0f1d-7z5x3c1v9b8n6m4k2j0h8g6f4";
const ID: &str = "x6m2rkqz1c7dnvg0t8wlbe4fy";

fn swarmlab(folder: &Path, args: &[&str]) -> Outcome<()> {
    let done = Command::new(SWARMLAB).args(args).current_dir(folder).stdin(Stdio::null()).output()?;
    if !done.status.success() {
        return Err(format!("swarmlab {}: {}", args.join(" "), String::from_utf8_lossy(&done.stderr)).into());
    }
    Ok(())
}

/// The answers of a student, as blocks of a sheet: exercise and commands.
fn answers(chapter: &str, student: usize) -> Outcome<Vec<(String, String)>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (page, file) = (format!("book/src/{chapter}.md"), format!("labs/{chapter}/lab.toml"));
    let (text, toml) = (fs::read_to_string(root.join(&page))?, fs::read_to_string(root.join(&file))?);
    let lab = lab::parse(&page, &text, &file, &toml).map_err(|found| format!("{found:?}"))?;
    let mut all = Vec::new();
    for step in lab.steps.iter().filter(|step| step.kind == StepKind::Exercise) {
        let (mut block, mut copied) = (String::new(), Vec::<(String, &str)>::new());
        for (at, command) in step.solution.iter().enumerate() {
            let mut line = command.line.clone();
            for (name, value) in &copied {
                line = line.replace(&format!("${name}"), value);
            }
            // a line with a comment cannot be continued
            let own = if at == 0 && !line.contains('\n') { format!(" # {student}") } else { String::new() };
            writeln!(block, "{}$ {line}{own}", command.node)?;
            if let Some(name) = &command.save {
                let value = if line.contains("join-token") { TOKEN } else { ID };
                writeln!(block, "{value}")?;
                copied.push((name.clone(), value));
            }
        }
        all.push((step.id.clone(), block));
    }
    Ok(all)
}

fn available() -> u64 {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line =
        text.lines().find_map(|line| line.strip_prefix("MemAvailable:")?.trim().strip_suffix(" kB")?.parse().ok());
    line.unwrap_or(0)
}

/// Grades so many students; how long that took, and the memory for each answer in flight, in MiB.
fn grade(chapter: &str, students: usize) -> Outcome<(Duration, f64)> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    swarmlab(folder, &["class", "new", "bench", "--chapters", chapter])?;
    swarmlab(folder, &["class", "handout", "bench"])?;
    let sheet = fs::read_to_string(folder.join("bench/handout/bench/sheet.md"))?;
    fs::create_dir(folder.join("sheets"))?;
    for student in 0..students {
        let mut own = sheet.replace("- Student:", &format!("- Student: s{student}"));
        for (exercise, block) in answers(&format!("chapter-{chapter}"), student)? {
            // an empty prompt of the exercise's node waits there
            let fence = format!("```console {{step={exercise}}}\n");
            let (before, after) = own.split_once(&fence).ok_or("the sheet lacks an exercise")?;
            let (_, after) = after.split_once('\n').ok_or("the sheet is cut off")?;
            own = format!("{before}{fence}{block}{after}");
        }
        fs::write(folder.join(format!("sheets/s{student}.md")), own)?;
    }
    let (before, over) = (available(), AtomicBool::new(false));
    let began = Instant::now();
    let (done, least) = thread::scope(|scope| {
        let watch = scope.spawn(|| {
            let mut least = before;
            while !over.load(Ordering::SeqCst) {
                least = least.min(available());
                thread::sleep(Duration::from_millis(100));
            }
            least
        });
        let done = swarmlab(folder, &["grade", "sheets", "--assignment", "bench", "--out", "out"]);
        over.store(true, Ordering::SeqCst);
        (done, watch.join().unwrap_or(0))
    });
    done?;
    let took = began.elapsed();
    let grades: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("out/grades.json"))?)?;
    let short = grades["grades"].as_array().into_iter().flatten().find(|grade| grade["points"] != grade["most"]);
    if let Some(short) = short {
        return Err(format!("chapter {chapter}: not all points: {short}").into());
    }
    let in_flight = thread::available_parallelism()?.get() * 5;
    Ok((took, before.saturating_sub(least) as f64 / 1024.0 / in_flight as f64))
}

fn main() -> Outcome<()> {
    if !is_asked_for() {
        return Ok(());
    }
    let chosen: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    let asked = |chapter: &str| chosen.is_empty() || chosen.iter().any(|one| one == chapter);
    let minutes = |took: Duration, students: f64| took.as_secs_f64() / 60.0 * students / 30.0;
    let (mut figures, mut memory) = (Vec::new(), Vec::new());
    if asked("2") {
        let (took, each) = grade("2", 30)?;
        let rate = vec![1.0 / minutes(took, 1.0)];
        figures.push(Figure::new("submissions of chapter 2 a minute", "", rate).goal(Goal::Least(30.0)));
        memory.push(each);
    }
    if asked("3") {
        let (took, each) = grade("3", 30)?;
        let took = vec![minutes(took, 120.0)];
        figures.push(Figure::new("120 submissions of chapter 3", "min", took).goal(Goal::Most(15.0)));
        memory.push(each);
    }
    // before its four exercises machines die and leaders are elected
    if asked("11") {
        let (took, each) = grade("11", 15)?;
        let took = vec![took.as_secs_f64() / 60.0];
        figures.push(Figure::new("one of 60 answers to chapter 11", "s", took).goal(Goal::Most(1.0)));
        memory.push(each);
    }
    figures.push(Figure::new("memory of an answer in flight", "MiB", memory).goal(Goal::Most(200.0)));
    report("30 students, 15 of chapter 11", "grading.json", &figures, &[])
}
