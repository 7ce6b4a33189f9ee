//! `cargo bench --bench serve`: benchmarks the browser version of the book with chapter 2's lab. It measures the
//! latency from a click to the command's output, and the idle CPU usage of `swarmlab serve`. A WebSocket client stands
//! in for the browser, so rendering time is not included.

mod common;

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, SWARMLAB, TIMEOUT, cpu_time};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Message, WebSocket, client};

const CLICKS: usize = 21;
/// The pause between clicks.
const CLICK_INTERVAL: Duration = Duration::from_millis(300);
/// The delay before idle CPU usage is measured, and the length of that measurement.
const IDLE: Duration = Duration::from_secs(20);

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
        let (began, mut first) = (Instant::now(), None);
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

fn measure(serve: &mut Child) -> BenchResult<[Figure; 2]> {
    let lines = BufReader::new(serve.stdout.as_mut().ok_or("no output")?).lines();
    let address = lines.map_while(Result::ok).find_map(|line| Some(line.split_once("http://")?.1.to_owned()));
    let mut page = Page::open(&address.ok_or("`swarmlab serve` printed no address")?)?;
    page.click("init", 0)?;
    (1..=3).try_for_each(|worker| page.click("join-workers", worker).map(drop))?;
    // Open an exercise, so that its checks run repeatedly.
    page.send(&json!({ "do": "look", "chapter": "chapter-2", "step": "join-fourth" }))?;
    let mut clicks = Vec::new();
    for _ in 0..CLICKS {
        std::thread::sleep(CLICK_INTERVAL);
        clicks.push(page.click("token-worker", 0)?);
    }
    let cpu_seconds = || cpu_time(format!("/proc/{}", serve.id()).into()).ok_or("`swarmlab serve` has exited");
    std::thread::sleep(IDLE);
    let before = cpu_seconds()?;
    std::thread::sleep(IDLE);
    let idle = (cpu_seconds()? - before) / IDLE.as_secs_f64() * 100.0;
    Ok([
        Figure::new("latency from click to output", "ms", clicks).goal(Goal::AtMost(50.0)),
        Figure::new("idle CPU usage", "%", vec![idle]).goal(Goal::AtMost(1.0)),
    ])
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    // Use a temporary home directory, so that the benchmark doesn't affect the developer's own progress or running lab.
    let home = tempfile::tempdir()?;
    let swarmlab = |args: &[&str]| {
        let mut command = Command::new(&*SWARMLAB);
        command.args(args).current_dir(&home).env("XDG_STATE_HOME", home.path());
        command.env("SWARMLAB_STATE_DIR", home.path().join("labs")).stdout(Stdio::piped());
        command
    };
    let mut serve = swarmlab(&["serve", "2", "--port", "0"]).spawn()?;
    let measured = measure(&mut serve);
    serve.kill()?;
    serve.wait()?;
    swarmlab(&["stop", "--discard"]).output()?;
    report("swarmlab serve", "serve.json", &measured?, &[])
}
