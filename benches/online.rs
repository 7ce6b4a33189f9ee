//! `SWARMLAB_MACHINE=$(book/online/make) cargo bench --bench online [CHAPTER...]`: clicks through chapters in Chromium, in the
//! online book and with `swarmlab serve`. The default chapters are 2, 5 and 9.

#[allow(dead_code, unused_imports, clippy::unwrap_used)]
#[path = "../tests/e2e/support"]
mod support {
    pub mod browser;
    pub mod site;
    mod wait;
    use wait::eventually;
}
mod common;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, RUNS, is_bench_run, report};
use common::{BenchResult, SWARMLAB};
use support::browser::Browser;
use support::site::Site;

/// How long a reader spends on a chapter's introduction.
const READING: Duration = Duration::from_secs(60);

fn swarmlab(home: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(&*SWARMLAB);
    command.args(args).current_dir(home).env("XDG_STATE_HOME", home).env("SWARMLAB_STATE_DIR", home.join("labs"));
    command
}

fn seconds(action: impl FnOnce()) -> f64 {
    let began = Instant::now();
    action();
    began.elapsed().as_secs_f64()
}

/// Returns the seconds until the lab runs, and those for its steps.
fn click_through(browser: &mut Browser) -> (f64, f64) {
    browser.click_text(".wb-bar button", "Start lab");
    let start = seconds(|| browser.until_text(".wb-status", "Running:"));
    (start, seconds(|| browser.work_through(usize::MAX)))
}

/// Returns the seconds from the first click on Run until that step is done.
fn first_step(browser: &mut Browser) -> f64 {
    browser.until("window.isAlive");
    seconds(|| browser.work_through(1))
}

/// Measures the first step of a new reader who reads the introduction first.
fn after_reading(address: &str, chapter: &str) -> BenchResult<Vec<Figure>> {
    let installed = installed(tempfile::tempdir()?.path(), chapter, first_step)?;
    let mut browser = Browser::open(address);
    browser.until("window.isAlive");
    browser.value(
        "window.tasks = [];
         new PerformanceObserver((list) => tasks.push(...list.getEntries())).observe({ type: 'longtask' }); null",
    );

    std::thread::sleep(READING);
    let longest_task = browser.value("[Math.max(0, ...tasks.map((task) => task.duration))]");
    let online = first_step(&mut browser);
    Ok(vec![
        Figure::new("longest task while reading", "ms", serde_json::from_value(longest_task)?),
        Figure::new("first step, online", "s", vec![online]),
        Figure::new("first step, installed", "s", vec![installed]),
        Figure::new("first step, online / installed", "x", vec![online / installed]).goal(Goal::AtMost(2.0)),
    ])
}

fn installed(home: &Path, chapter: &str, measure: fn(&mut Browser) -> f64) -> BenchResult<f64> {
    let mut server = swarmlab(home, &["serve", chapter, "--port", "0"]).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(server.stdout.take().ok_or("no pipe")?).lines().map_while(Result::ok);
    let address = lines.find(|line| line.contains("http://")).ok_or("`serve` printed no address")?;

    // The browser panics on a timeout, and the lab has to stop then too.
    let measured = std::thread::spawn(move || measure(&mut Browser::open(address.trim()))).join();
    server.kill()?;
    server.wait()?;
    swarmlab(home, &["stop", "--discard"]).output()?;
    Ok(measured.map_err(|_| "the browser failed")?)
}

fn measure(home: &Path, address: &str, chapter: &str) -> BenchResult<Vec<Figure>> {
    let installed_steps = installed(home, chapter, |browser| click_through(browser).1)?;
    let mut browser = Browser::open(address);
    let (first_start, online_steps) = click_through(&mut browser);

    let saves = browser.value("performance.getEntriesByName('save').map((save) => save.duration)");
    let saves: Vec<f64> = serde_json::from_value(saves)?;
    let longest_save = saves.iter().copied().reduce(f64::max).ok_or("the lab was never saved")?;
    let stored_mb = browser.value("navigator.storage.estimate().then(({ usage }) => [usage / 1e6])");
    let mut resume = || {
        browser.reload();
        browser.until_text(".wb-status", "Running:");
    };
    let resumes = (0..RUNS).map(|_| seconds(&mut resume)).collect();

    Ok(vec![
        Figure::new("first start", "s", vec![first_start]),
        Figure::new("steps, online", "s", vec![online_steps]),
        Figure::new("steps, installed", "s", vec![installed_steps]),
        Figure::new("online / installed", "x", vec![online_steps / installed_steps]).goal(Goal::AtMost(2.0)),
        Figure::new("reload until the lab runs", "s", resumes).goal(Goal::AtMost(3.0)),
        Figure::new("pause for a save", "ms", saves),
        Figure::new("longest pause for a save", "ms", vec![longest_save]).goal(Goal::AtMost(100.0)),
        Figure::new("browser storage", "MB", serde_json::from_value(stored_mb)?),
    ])
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let mut chapters: Vec<String> = std::env::args().filter(|arg| arg.parse::<u32>().is_ok()).collect();
    if chapters.is_empty() {
        chapters = ["2", "5", "9"].map(str::to_owned).into();
    }

    let home = tempfile::tempdir()?;
    let machine =
        std::env::var("SWARMLAB_MACHINE").map_err(|_| "set SWARMLAB_MACHINE to the output of book/online/make")?;
    if !swarmlab(home.path(), &["book", "build", "--dest", "site", "--online", &machine]).status()?.success() {
        return Err("the online book couldn't be built".into());
    }

    let site = Site::serve(&home.path().join("site"));
    for chapter in chapters {
        let address = format!("{}chapter-{chapter}.html", site.address);
        let mut figures = after_reading(&address, &chapter)?;
        figures.extend(measure(home.path(), &address, &chapter)?);
        report(&format!("The online book, chapter {chapter}"), &format!("online-{chapter}.json"), &figures, &[])?;
    }
    Ok(())
}
