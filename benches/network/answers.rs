//! Measures the time from when a node reports a new task as RUNNING until the task responds on its service's virtual
//! IP.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use jiff::Timestamp;

use super::containers::{Task, virtual_ip};
use crate::common::report::{Figure, Goal};
use crate::common::{BenchResult, Cluster};

/// How many times the service is scaled from one task to two and back.
const ADDED: usize = 8;
const SERVICE: &str = "web";
const PORT: u16 = 80;
/// The timeout for one request.
const IO_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause between requests. Without it, the client would starve the servers of CPU time.
const PAUSE: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(20);

/// The time of the first response from each hostname.
type FirstResponses = Mutex<BTreeMap<String, Timestamp>>;

/// Measures how long each new task takes to send its first response. The figure has one value per task.
pub fn measure(cluster: &Cluster, client: &Task, network: &str) -> BenchResult<Figure> {
    let image = "swarmlab/web:1.0";
    cluster.docker(&["service", "create", "-d", "--name", SERVICE, "--network", network, "--replicas", "1", image])?;
    cluster.until_running(SERVICE, 1)?;
    let to = SocketAddr::new(virtual_ip(cluster, SERVICE, network)?, PORT);

    let responses = FirstResponses::default();
    let stop = AtomicBool::new(false);
    let values = std::thread::scope(|scope| {
        let poller = scope.spawn(|| client.netns.run(|| poll_service(to, &responses, &stop)));
        let values = add_tasks(cluster, &responses);
        stop.store(true, Ordering::Relaxed);
        poller.join().map_err(|_| "a thread panicked")??;
        values
    })?;

    cluster.docker(&["service", "rm", SERVICE])?;
    Ok(Figure::new("a new task's first response after RUNNING", "ms", values).goal(Goal::AtMost(100.0)))
}

/// Adds swarm tasks one at a time. Returns how many milliseconds each task took to send its first response.
fn add_tasks(cluster: &Cluster, responses: &FirstResponses) -> BenchResult<Vec<f64>> {
    let scale = |replicas: usize| cluster.docker(&["service", "scale", "-d", &format!("{SERVICE}={replicas}")]);
    let mut values = Vec::new();

    for _ in 0..ADDED {
        let old_hosts: Vec<String> = cluster.running(SERVICE)?.iter().filter_map(host).collect();
        scale(2)?;
        let running = cluster.until_running(SERVICE, 2)?;
        let is_new = |task: &&serde_json::Value| host(task).is_some_and(|name| !old_hosts.contains(&name));
        let new_task = running.iter().find(is_new).ok_or("no new task")?;
        values.push(first_response_ms(new_task, responses)?);

        scale(1)?;
        wait_for_single_task(cluster)?;
    }
    Ok(values)
}

/// Returns the milliseconds from a task's latest status until its first response.
fn first_response_ms(task: &serde_json::Value, responses: &FirstResponses) -> BenchResult<f64> {
    let since: Timestamp = task["Status"]["Timestamp"].as_str().ok_or("the task status has no timestamp")?.parse()?;
    let answered = wait_for_first_response(responses, &host(task).ok_or("the task has no container")?)?;
    Ok(answered.duration_since(since).as_secs_f64() * 1000.0)
}

fn wait_for_single_task(cluster: &Cluster) -> BenchResult<()> {
    let began = Instant::now();
    while cluster.running(SERVICE)?.len() > 1 {
        if began.elapsed() > TIMEOUT {
            return Err(format!("the extra task is still running after {TIMEOUT:?}").into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Returns the hostname of a task's container.
fn host(task: &serde_json::Value) -> Option<String> {
    let id = task["Status"]["ContainerStatus"]["ContainerID"].as_str()?;
    Some(id.chars().take(12).collect())
}

fn wait_for_first_response(responses: &FirstResponses, host: &str) -> BenchResult<Timestamp> {
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        if let Some(answered) = responses.lock().unwrap_or_else(PoisonError::into_inner).get(host) {
            return Ok(*answered);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Err(format!("{host} is running but didn't respond within {TIMEOUT:?}").into())
}

fn poll_service(to: SocketAddr, responses: &FirstResponses, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        // Ignore a failed request, because the next request follows immediately.
        if let Ok(page) = page(to)
            && let Some(host) = page.lines().find_map(|line| line.strip_prefix("hostname:"))
        {
            let mut responses = responses.lock().unwrap_or_else(PoisonError::into_inner);
            responses.entry(host.trim().to_owned()).or_insert_with(Timestamp::now);
        }
        std::thread::sleep(PAUSE);
    }
}

fn page(to: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&to, IO_TIMEOUT)?;
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\nHost: web\r\n\r\n")?;
    let mut page = String::new();
    stream.take(1 << 16).read_to_string(&mut page)?;
    Ok(page)
}
