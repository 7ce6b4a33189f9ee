//! `cargo bench --bench class_size`: measures how reading a download and writing the reports grow with the size of the class,
//! and how long it takes to refuse a download that exceeds the limits.
//!
//! The class comes as Moodle exports it, and gives 20 different answers. They are replayed before the clock starts.
#![allow(clippy::disallowed_methods)]

mod common;

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use common::report::{Figure, Goal, RUNS, is_bench_run, report};
use common::{BenchResult, SWARMLAB};

const ASSIGNMENT: &str = "format_version = 1\nid = \"hw\"\ntitle = \"Homework\"\ndue = \"2026-10-05\"\ntime_zone = \"UTC\"\n\
                          [variant]\nport = { from = 8100, to = 8999 }\n[[exercise]]\nfrom = \"chapter-3/restart-never\"\n";

const DISTINCT_ANSWERS: usize = 20;

/// Writes a class's download and grading worksheet, as Moodle exports them.
fn write_class(folder: &Path, students: usize) -> BenchResult<()> {
    let mut worksheet = String::from(
        "Identifier,Full name,Email address,Status,Grade,Maximum Grade,Grade can be changed,Last modified (submission),\
         Last modified (grade),Feedback comments\n",
    );
    let mut download = zip::ZipWriter::new(File::create(folder.join("download.zip"))?);

    for number in 1..=students {
        let name = format!("Given{number} Family{number}");
        worksheet += &format!(
            "Participant {number},{name},s{number}@example.edu,Submitted,,10.00,Yes,\"5 October 2026, 9:59 PM\",-,\n"
        );
        download.start_file(
            format!("{name}_{number}_assignsubmission_file/sheet.md"),
            zip::write::SimpleFileOptions::default(),
        )?;

        let answer = format!(
            "docker service create -d --name once --restart-condition none swarmlab/tools:1.0 echo n{}",
            number % DISTINCT_ANSWERS
        );
        write!(download, "# Homework\n\n```console {{step=restart-never}}\nmanager1$ {answer}\n```\n")?;
    }

    download.finish()?;
    Ok(fs::write(folder.join("roster.csv"), worksheet)?)
}

/// Grades the class, and returns the seconds that it took.
fn grade(folder: &Path) -> BenchResult<f64> {
    let began = Instant::now();
    let mut command = Command::new(&*SWARMLAB);
    command
        .args(["grade", "download.zip", "--trusted"])
        .current_dir(folder)
        .env("SWARMLAB_STATE_DIR", folder.join("state"));
    let done = command.stdin(Stdio::null()).output()?;
    if !done.status.success() {
        return Err(String::from_utf8_lossy(&done.stderr).into());
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Writes a download with this many empty files.
fn write_entries(folder: &Path, count: usize) -> BenchResult<()> {
    let mut download = zip::ZipWriter::new(std::io::BufWriter::new(File::create(folder.join("download.zip"))?));
    let stored = zip::write::SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    for number in 0..count {
        download.start_file(format!("{number}/sheet.md"), stored)?;
    }
    Ok(download.finish()?.flush()?)
}

/// Has the download refused with at most 256 MiB of memory, and returns the seconds that it took.
fn refuse(folder: &Path) -> BenchResult<f64> {
    let began = Instant::now();
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -d 262144 && exec \"$0\" grade download.zip --trusted"]).arg(&*SWARMLAB);
    let done = command.current_dir(folder).env("SWARMLAB_STATE_DIR", folder.join("state")).output()?;
    let message = String::from_utf8_lossy(&done.stderr);
    if !message.contains("more than 100000 entries") {
        return Err(format!("the download wasn't refused: {}: {message}", done.status).into());
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Times grading a class of this size, once its replays are cached.
fn measure_class(folder: &Path, students: usize, label: &'static str) -> BenchResult<Figure> {
    write_class(folder, students)?;
    grade(folder)?;

    let times = (0..RUNS).map(|_| grade(folder)).collect::<BenchResult<_>>()?;
    Ok(Figure::new(label, "s", times))
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }

    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("assignment.toml"), ASSIGNMENT)?;
    fs::write(folder.path().join("secret.txt"), "correct horse battery staple")?;

    let small = measure_class(folder.path(), 200, "200 students")?;
    let large = measure_class(folder.path(), 2000, "2,000 students")?;
    let ratio = Figure::new("ratio", "", vec![large.median() / small.median()]).goal(Goal::AtMost(12.0));
    let mut figures = vec![small, large, ratio];

    for (count, label) in [(100_001, "refusing 100,001 entries"), (2_000_000, "refusing 2 million entries")] {
        write_entries(folder.path(), count)?;
        let times = (0..RUNS).map(|_| refuse(folder.path())).collect::<BenchResult<_>>()?;
        figures.push(Figure::new(label, "s", times).goal(Goal::AtMost(1.0)));
    }

    report("reading and reporting", "class_size.json", &figures, &[])
}
