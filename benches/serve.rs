//! `cargo bench --bench serve`: benchmarks the browser version of the book. It needs Chromium.
//!
//! A WebSocket client measures the latency from a click to the command's output in chapter 2's lab. A real page then
//! measures how soon the picture shows a change and what it costs while idle, in that lab and with 50 nodes and 500 tasks.

#[allow(dead_code, unused_imports, clippy::unwrap_used)]
#[path = "../tests/e2e/support"]
mod support {
    pub mod browser;
    mod wait;
    use wait::eventually;
}
mod common;

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, UNIX_EPOCH};

use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, SWARMLAB, TIMEOUT, cpu_time, descendants, processes};
use lab_cluster::engine::api;
use serde_json::{Value, json};
use support::browser::Browser;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Message, WebSocket, client};

const CLICKS: usize = 21;
/// The pause between clicks.
const CLICK_INTERVAL: Duration = Duration::from_millis(300);
/// The delay before idle CPU usage is measured, and the length of that measurement.
const IDLE: Duration = Duration::from_secs(20);

/// The number of changes whose latency is measured, and the pause before each.
const CHANGES: usize = 11;
const CHANGE_INTERVAL: Duration = Duration::from_secs(3);
/// The name of the lab's cluster.
const CLUSTER: &str = "lab-chapter-2";
/// A JavaScript expression that resolves to the Unix time in milliseconds once the next frame is painted.
const PAINTED: &str = "new Promise((done) => requestAnimationFrame(() => setTimeout(() => done(Date.now()))))";

struct Page(WebSocket<TcpStream>);

impl Page {
    /// Opens a WebSocket to `swarmlab serve`. `address` is a web page's URL without the scheme: `HOST/ACCESS_KEY/PAGE`.
    fn open(address: &str) -> BenchResult<Self> {
        let (book, _) = address.rsplit_once('/').ok_or("the address has no page")?;
        let (host, _) = book.split_once('/').ok_or("the address has no key")?;
        let mut request = format!("ws://{book}/live/socket").into_client_request()?;
        request.headers_mut().insert("Origin", format!("http://{host}").parse()?);
        let stream = TcpStream::connect(host)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self(client(request, stream)?.0))
    }

    fn send(&mut self, message: &Value) -> BenchResult<()> {
        Ok(self.0.send(Message::text(message.to_string()))?)
    }

    /// Runs a command as if the learner had clicked it in the browser, and waits for it to finish. Returns the
    /// milliseconds until its first output.
    fn click(&mut self, step: &str, command: usize) -> BenchResult<f64> {
        let began = Instant::now();
        let mut first = None;
        self.send(&json!({ "do": "run", "chapter": "chapter-2", "step": step, "command": command }))?;
        loop {
            let Message::Text(text) = self.0.read()? else { continue };
            let run = &serde_json::from_str::<Value>(&text)?[format!("run:chapter-2/{step}/{command}")];
            if run["text"].as_str().is_some_and(|text| !text.is_empty()) {
                first.get_or_insert(began.elapsed().as_secs_f64() * 1000.0);
            }
            if run["runs"] == false {
                return Ok(first.filter(|_| run["expected"] == true).ok_or(format!("{step}: {run}"))?);
            }
        }
    }
}

/// A learner with a temporary home directory, so that the developer's own progress and running lab aren't affected.
struct Learner<'h>(&'h Path);

impl Learner<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&*SWARMLAB);
        command.args(line.split(' ')).current_dir(self.0).env("XDG_STATE_HOME", self.0);
        command.env("SWARMLAB_STATE_DIR", self.0.join("labs")).stdout(Stdio::piped());
        command
    }

    fn run(&self, line: &str) -> BenchResult<()> {
        let output = self.command(line).output()?;
        let error = || format!("{line}: {}", String::from_utf8_lossy(&output.stderr)).into();
        output.status.success().then_some(()).ok_or_else(error)
    }

    /// Sends a request to the manager's API, so that the time to start a CLI isn't measured.
    fn call(&self, method: &str, path: &str, body: Option<&Value>) -> BenchResult<Value> {
        let socket = self.0.join("labs").join(CLUSTER).join("nodes/manager1/docker.sock");
        Ok(api::call(&socket, method, path, body, TIMEOUT)?)
    }

    fn create(&self, name: &str, replicas: usize) -> BenchResult<()> {
        let container = json!({ "Image": "swarmlab/tools:1.0", "Args": ["sleep", "infinity"] });
        let mode = json!({ "Replicated": { "Replicas": replicas } });
        let spec = json!({ "Name": name, "TaskTemplate": { "ContainerSpec": container }, "Mode": mode });
        self.call("POST", "/services/create", Some(&spec)).map(drop)
    }

    /// Creates services, and waits until the picture shows all their replicas.
    fn deploy(&self, browser: &mut Browser, services: usize, replicas: usize) -> BenchResult<()> {
        for number in 0..services {
            self.create(&format!("web{number}"), replicas)?;
            browser.until_text(".pic-grid", &format!("web{number} {replicas}/{replicas}"));
        }
        Ok(())
    }
}

fn click_latencies(address: &str) -> BenchResult<Vec<f64>> {
    let mut page = Page::open(address)?;
    page.click("init", 0)?;
    (1..=3).try_for_each(|worker| page.click("join-workers", worker).map(drop))?;
    // Open an exercise, so that its checks run repeatedly.
    page.send(&json!({ "do": "look", "chapter": "chapter-2", "step": "join-fourth" }))?;

    let mut clicks = Vec::new();
    for _ in 0..CLICKS {
        std::thread::sleep(CLICK_INTERVAL);
        clicks.push(page.click("token-worker", 0)?);
    }
    Ok(clicks)
}

/// Returns the milliseconds from sending the request that creates a service until the page has painted that service.
fn change_latencies(learner: &Learner, browser: &mut Browser) -> BenchResult<Vec<f64>> {
    let mut latencies = Vec::new();
    for number in 0..CHANGES {
        let name = format!("new{number}");
        std::thread::sleep(CHANGE_INTERVAL);

        // `window.shown` resolves to the time of the paint. `void` keeps this call from waiting for it.
        browser.value(&format!(
            "void (window.shown = new Promise((done) => {{
               const grid = document.querySelector('.pic-grid');
               new MutationObserver((_, observer) => {{
                 if (grid.textContent.includes('{name}')) {{ observer.disconnect(); done({PAINTED}); }}
               }}).observe(grid, {{ childList: true }});
             }}))"
        ));

        let began = UNIX_EPOCH.elapsed()?.as_secs_f64() * 1000.0;
        learner.create(&name, 1)?;
        let painted = browser.value("window.shown").as_f64().ok_or("the page reported no time")?;
        latencies.push(painted - began);
    }
    Ok(latencies)
}

/// Returns the milliseconds from clicking a task until the page has painted its details.
fn selection_latencies(browser: &mut Browser) -> Vec<f64> {
    let select = |task| {
        format!(
            "{{ const began = Date.now(); document.querySelectorAll('.pic-task')[{task}].click();
                {PAINTED}.then((painted) => painted - began) }}"
        )
    };
    (0..CLICKS).filter_map(|task| browser.value(&select(task)).as_f64()).collect()
}

/// Returns the idle CPU usage of the server and of the browser's renderers, in percent.
fn idle_usage(serve: &Child) -> BenchResult<(f64, f64)> {
    std::thread::sleep(IDLE);
    let all = processes();
    let mut renderers = descendants(std::process::id(), &all);
    renderers.retain(|process| process.command.contains("--type=renderer"));
    if renderers.is_empty() {
        return Err("Chromium has no renderer process".into());
    }

    let seconds = |id: u32| cpu_time(format!("/proc/{id}").into()).ok_or("a measured process has exited");
    let page_seconds = || renderers.iter().map(|process| seconds(process.id)).sum::<Result<f64, _>>();
    let server_before = seconds(serve.id())?;
    let page_before = page_seconds()?;
    std::thread::sleep(IDLE);

    let percent = 100.0 / IDLE.as_secs_f64();
    Ok(((seconds(serve.id())? - server_before) * percent, (page_seconds()? - page_before) * percent))
}

fn measure(learner: &Learner, serve: &mut Child) -> BenchResult<Vec<Figure>> {
    let lines = BufReader::new(serve.stdout.as_mut().ok_or("no output")?).lines();
    let address = lines.map_while(Result::ok).find_map(|line| Some(line.split_once("http://")?.1.to_owned()));
    let address = address.ok_or("`swarmlab serve` printed no address")?;
    let clicks = click_latencies(&address)?;

    let mut browser = Browser::open(&format!("http://{address}#step-join-fourth"));
    learner.deploy(&mut browser, 2, 5)?;
    let changes = change_latencies(learner, &mut browser)?;
    let (server_idle, page_idle) = idle_usage(serve)?;

    // A lab file can't ask for 50 nodes, so a playground takes the place of the lab's cluster.
    learner.run(&format!("cluster down {CLUSTER}"))?;
    learner.run(&format!("cluster up {CLUSTER} --managers 1 --workers 49"))?;
    browser.until_text(".pic-corner", "50 nodes");
    learner.deploy(&mut browser, 10, 50)?;
    let (large_server_idle, large_page_idle) = idle_usage(serve)?;
    let selections = selection_latencies(&mut browser);
    let large_changes = change_latencies(learner, &mut browser)?;

    Ok(vec![
        Figure::new("latency from click to output", "ms", clicks).goal(Goal::AtMost(50.0)),
        Figure::new("latency from change to picture", "ms", changes).goal(Goal::AtMost(300.0)),
        Figure::new("idle CPU usage", "%", vec![server_idle]).goal(Goal::AtMost(1.0)),
        Figure::new("idle CPU usage of the page", "%", vec![page_idle]).goal(Goal::AtMost(1.0)),
        Figure::new("500 tasks: change to picture", "ms", large_changes).goal(Goal::AtMost(1000.0)),
        Figure::new("500 tasks: click to details", "ms", selections).goal(Goal::AtMost(100.0)),
        Figure::new("500 tasks: idle CPU usage", "%", vec![large_server_idle]).goal(Goal::AtMost(1.0)),
        Figure::new("500 tasks: idle page", "%", vec![large_page_idle]).goal(Goal::AtMost(1.0)),
    ])
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let home = tempfile::tempdir()?;
    let learner = Learner(home.path());
    let mut serve = learner.command("serve 2 --port 0").spawn()?;

    // The browser panics on a timeout, and the lab has to stop then too.
    let measured = std::thread::scope(|scope| scope.spawn(|| measure(&learner, &mut serve)).join());
    serve.kill()?;
    serve.wait()?;
    learner.command("stop --discard").output()?;
    report("swarmlab serve", "serve.json", &measured.map_err(|_| "the browser failed")??, &[])
}
