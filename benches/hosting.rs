//! `cargo bench --bench hosting`: a class sits an exam of one incident on this machine. It needs root.
//!
//! `SWARMLAB_STUDENTS` sets the size of the class (30). Each scripted student types a command every ten seconds, and every second one
//! ends with the repair. All hand in at once, which is the most load that a host gets, and every mark must still be right.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

#[allow(dead_code)]
#[path = "../tests/e2e/hosted/client.rs"]
mod client;
mod common;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use client::{Host, Student};
use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, SWARMLAB};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use nix::sys::signal::Signal;
use serde_json::json;

const COMMANDS: [&str; 3] = ["docker service ls", "docker node ls", "docker ps"];
const ROUNDS: u32 = 6;
const ROUND: Duration = Duration::from_secs(10);
const KEY_INTERVAL: Duration = Duration::from_millis(150);

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let students: u32 = std::env::var("SWARMLAB_STUDENTS").map_or(Ok(30), |number| number.parse())?;
    let ids = Vec::from_iter((0..students).map(|number| format!("s{number}")));
    let home = tempfile::tempdir()?;
    let exam = home.path().join("final");
    let areas = std::env::var("SWARMLAB_AREA").unwrap_or_else(|_| "networks".into());
    swarmlab(home.path(), &format!("class new final --incidents {areas} --exam 60")).output()?;
    fs::write(exam.join("roster.csv"), format!("id\n{}\n", ids.join("\n")))?;

    let before = used_memory()?;
    let began = Instant::now();
    let mut host = Host::open(swarmlab(
        home.path(),
        &format!("class open final --host --listen 127.0.0.1:0 --at-once {students}"),
    ));
    let proved = began.elapsed();
    until_all(&host, "ready");
    let prepared = began.elapsed().saturating_sub(proved);

    let (sat, used) = sit(&host, &exam, &ids)?;
    let began = Instant::now();
    until_all(&host, "handed in");
    let judged = began.elapsed();
    host.end(Signal::SIGINT);

    let table = String::from_utf8(swarmlab(home.path(), "class table final").output()?.stdout)?;
    let is_wrong =
        |(at, id): &(usize, &String)| !table.contains(&format!("\n{id},,,{},", if at % 2 == 0 { 5 } else { 0 }));
    let wrong = Vec::from_iter(ids.iter().enumerate().filter(is_wrong));
    if !wrong.is_empty() {
        println!("{table}{}", String::from_utf8(swarmlab(&exam, "mark list").output()?.stdout)?);
    }

    let mut echoes = Vec::from_iter(sat.iter().flat_map(|one| one.echoes.iter().copied()));
    echoes.sort();
    let ready = sat.iter().map(|one| one.ready).max().unwrap_or_default();
    let seconds = |label, time: Duration| Figure::new(label, "s", vec![time.as_secs_f64()]);
    let echo =
        |label, share: usize| Figure::new(label, "ms", vec![echoes[echoes.len() * share / 100].as_secs_f64() * 1000.0]);
    let figures = [
        seconds("verifying the incidents", proved),
        seconds("preparing the clusters", prepared),
        seconds("from the start until all have a prompt", ready).goal(Goal::AtMost(30.0)),
        echo("echo, median", 50),
        echo("echo, 95th percentile", 95).goal(Goal::AtMost(100.0)),
        Figure::new("memory for each student", "MiB", vec![(used - before) / f64::from(students)])
            .goal(Goal::AtMost(128.0)),
        seconds("from the end until all are judged", judged),
        Figure::new("marks that are wrong or left open", "", vec![f64::from(u32::try_from(wrong.len())?)])
            .goal(Goal::AtMost(0.0)),
    ];
    report(&format!("{students} students"), "hosting.json", &figures, &[])
}

fn swarmlab(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(&*SWARMLAB);
    command.args(line.split(' ')).current_dir(dir).env("XDG_STATE_HOME", dir).env("SWARMLAB_OFFLINE", "1");
    command
}

/// Returns the memory of all programs, tmpfs and the kernel's own structures, in MiB. `MemAvailable` misses what is taken from the CPUs'
/// own lists of free pages.
fn used_memory() -> BenchResult<f64> {
    let text = fs::read_to_string("/proc/meminfo")?;
    let kinds = ["AnonPages", "Shmem", "Slab", "PageTables", "Percpu", "VmallocUsed"];
    let lines = text.lines().filter_map(|line| line.split_once(':')).filter(|(kind, _)| kinds.contains(kind));
    let sizes = lines.map(|(_, size)| size.trim_end_matches("kB").trim().parse::<f64>());
    Ok(sizes.sum::<Result<f64, _>>()? / 1024.0)
}

fn until_all(host: &Host, activity: &str) {
    while host.seats().values().any(|seat| seat["activity"] != activity && seat["trouble"].is_null()) {
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// What one student has waited for.
struct Sitting {
    ready: Duration,
    echoes: Vec<Duration>,
}

/// Runs the exam until all have finished. Also returns the memory that was used before the repairs.
fn sit(host: &Host, exam: &Path, ids: &[String]) -> BenchResult<(Vec<Sitting>, f64)> {
    let assignment = Class::read(exam, &Content::Embedded)?.assignment;
    let keys = Vec::from_iter(ids.iter().map(|id| host.key_of(id)));
    host.press("start");
    let began = Instant::now();

    let students = together(keys, |at, key| {
        let mut student = host.connect(&key).unwrap();
        student.read_assignment();
        student.awaits("/lab/state", "on");
        student.terminal("manager1");
        let ready = began.elapsed();

        let delay = ROUND * u32::try_from(at).unwrap() / u32::try_from(ids.len()).unwrap();
        let echoes = look_around(&mut student, Instant::now() + delay);
        (student, Sitting { ready, echoes })
    });
    let used = used_memory()?;

    let (students, sat): (Vec<_>, Vec<_>) = students.into_iter().unzip();
    let students = together(students, |at, mut student| {
        let edition = assignment.edition_of(&ids[at]).unwrap();
        for command in edition.exercises[0].step().solution.iter().filter(|_| at.is_multiple_of(2)) {
            student.run(&command.node, &command.line);
        }
        student
    });
    together(students, |_, mut student| student.does(json!({ "do": "finish" })));
    Ok((sat, used))
}

/// Does `work` for all items at once, each with its position.
fn together<T: Send, R: Send>(items: Vec<T>, work: impl Fn(usize, T) -> R + Sync) -> Vec<R> {
    let work = &work;
    std::thread::scope(|scope| {
        let threads =
            Vec::from_iter(items.into_iter().enumerate().map(|(at, item)| scope.spawn(move || work(at, item))));
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Types commands key by key, and returns how long each key took to echo.
fn look_around(student: &mut Student, first: Instant) -> Vec<Duration> {
    let terminal = student.terminal("manager1");
    let mut echoes = Vec::new();
    for (round, command) in (0..ROUNDS).zip(COMMANDS.iter().cycle()) {
        student.until(|_| Instant::now() >= first + ROUND * round);
        for key in command.chars().map(String::from) {
            let pressed = Instant::now();
            student.types(terminal, &key, &key);
            echoes.push(pressed.elapsed());
            std::thread::sleep(KEY_INTERVAL);
        }
        student.types(terminal, "\r", "manager1$");
    }
    echoes
}
