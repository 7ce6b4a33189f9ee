//! Injects power cuts, daemon kills and network partitions into three managers while clients write through all three.
//! Every acknowledged write must end up on every manager, in an order consistent with what the clients saw.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::io::{Read, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use crate::support::{Cluster, poll};

const MANAGERS: [&str; 3] = ["manager1", "manager2", "manager3"];
/// The delay between a client's writes, which keeps the store small.
const PAUSE: Duration = Duration::from_millis(20);
/// The request timeout. It is needed because a manager that is cut off from the others leaves requests waiting.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A write that was acknowledged.
struct Written {
    name: String,
    began: Instant,
    ended: Instant,
}

/// Sends a request to a manager's API. Returns `None` if the connection breaks.
fn ask(socket: &Path, request: &str, body: &str) -> Option<String> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    let head = format!("{request} HTTP/1.0\r\nHost: docker\r\nContent-Type: application/json");
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    Some(answer)
}

/// Creates swarm configs in a loop, until the sending side of the channel `end` is dropped.
fn client(manager: &str, socket: &Path, acknowledged: &AtomicUsize, end: &Receiver<()>) -> Vec<Written> {
    let mut history = Vec::new();
    for number in 0.. {
        let name = format!("{manager}-{number}");
        let began = Instant::now();
        let answer = ask(socket, "POST /configs/create", &format!(r#"{{"Name":"{name}","Data":"eA=="}}"#));
        if answer.is_some_and(|answer| answer.split(' ').nth(1) == Some("201")) {
            history.push(Written { name, began, ended: Instant::now() });
            acknowledged.fetch_add(1, Relaxed);
        }
        if end.recv_timeout(PAUSE) == Err(RecvTimeoutError::Disconnected) {
            break;
        }
    }
    history
}

/// Returns all configs on a manager, each with the Raft log index at which it was created.
fn stored_configs(socket: &Path) -> BTreeMap<String, u64> {
    let answer = ask(socket, "GET /configs", "").unwrap_or_default();
    let Some(start) = answer.find("\r\n\r\n[") else { return BTreeMap::new() };
    let all: Vec<serde_json::Value> = serde_json::from_str(answer[start..].trim()).unwrap();
    let of =
        |one: &serde_json::Value| Some((one["Spec"]["Name"].as_str()?.to_owned(), one["Version"]["Index"].as_u64()?));
    all.iter().map(|one| of(one).unwrap()).collect()
}

/// Asserts that if write A finished before write B started, A also precedes B in the Raft log.
fn check_order(history: &[Written], log: &BTreeMap<String, u64>) {
    let mut by_end: Vec<&Written> = history.iter().collect();
    by_end.sort_by_key(|write| write.ended);
    let mut by_begin: Vec<&Written> = history.iter().collect();
    by_begin.sort_by_key(|write| write.began);

    // Go through the writes as they began, and track the highest log index among those that had finished by then.
    let mut finished = by_end.into_iter().peekable();
    let mut earlier_index = 0;
    let mut earlier_name = "";
    for write in by_begin {
        while let Some(earlier) = finished.next_if(|earlier| earlier.ended < write.began) {
            if log[&earlier.name] > earlier_index {
                earlier_index = log[&earlier.name];
                earlier_name = earlier.name.as_str();
            }
        }

        let index = log[&write.name];
        assert!(
            index > earlier_index,
            "{} (index {index}) started after {earlier_name} (index {earlier_index}) had finished",
            write.name
        );
    }
}

/// What happens to a manager in one round.
#[derive(Debug)]
enum Fault {
    Power,
    Daemon,
    Partition,
    /// A second manager loses power too, which breaks the quorum.
    QuorumLoss,
}

#[test]
#[ignore = "slow: `.ci/run deep` runs it; set SWARMLAB_ROUNDS and SWARMLAB_SEED to control it"]
fn acknowledged_writes_survive_manager_faults_in_order() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let rounds = number("SWARMLAB_ROUNDS").unwrap_or(12);
    let seed = number("SWARMLAB_SEED").unwrap_or_else(|| std::process::id().into());
    println!("SWARMLAB_SEED={seed}");
    let mut random = fastrand::Rng::with_seed(seed);

    let c = Cluster::one(3, 0);
    c.until("manager1 node ls --format '{{.ManagerStatus}}'", |out| out.matches("Reachable").count() == 2);
    let sockets = MANAGERS.map(|manager| c.socket(manager));
    let acknowledged = MANAGERS.map(|_| AtomicUsize::new(0));

    let history = std::thread::scope(|scope| {
        // Each manager has a client that writes until its sender is dropped.
        let mut stop_senders = Vec::new();
        let mut clients = Vec::new();
        for (at, manager) in MANAGERS.into_iter().enumerate() {
            let (sender, stop) = channel::<()>();
            let socket = &sockets[at];
            let count = &acknowledged[at];
            stop_senders.push(sender);
            clients.push(scope.spawn(move || client(manager, socket, count, &stop)));
        }

        inject_random_faults(&c, rounds, &mut random, &acknowledged);
        drop(stop_senders);
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect::<Vec<Written>>()
    });

    assert_all_stored_in_order(&history, &sockets);
}

/// Injects one fault in each round. All managers must accept writes before and after each.
fn inject_random_faults(c: &Cluster, rounds: u64, random: &mut fastrand::Rng, acknowledged: &[AtomicUsize]) {
    let all_managers = [0, 1, 2];
    await_writes(acknowledged, &all_managers);
    for round in 0..rounds {
        let victim = random.usize(..MANAGERS.len());
        let fault = random.choice([Fault::Power, Fault::Daemon, Fault::Partition, Fault::QuorumLoss]).unwrap();
        println!("round {round}: {} {fault:?}", MANAGERS[victim]);

        inject_and_repair(c, fault, victim, acknowledged);
        await_writes(acknowledged, &all_managers);
    }
}

/// Waits until the managers agree, and asserts that they have every acknowledged write in a consistent order.
fn assert_all_stored_in_order(history: &[Written], sockets: &[PathBuf; 3]) {
    let logs = || sockets.each_ref().map(|socket| stored_configs(socket));
    let [log, ..] = poll("all managers have the same configs", logs, |[one, two, three]| {
        !one.is_empty() && one == two && two == three
    });

    for write in history {
        assert!(log.contains_key(&write.name), "{} was acknowledged and is lost", write.name);
    }
    check_order(history, &log);
    println!("{} writes acknowledged, {} stored", history.len(), log.len());
}

/// Applies a fault to the manager at index `victim`, and then repairs it.
fn inject_and_repair(c: &Cluster, fault: Fault, victim: usize, acknowledged: &[AtomicUsize]) {
    let others = [(victim + 1) % 3, (victim + 2) % 3];
    match fault {
        Fault::Power => {
            c.power(MANAGERS[victim], "kill");
            await_writes(acknowledged, &others);
            c.power(MANAGERS[victim], "start");
        }
        Fault::Daemon => c.restart_daemon(MANAGERS[victim]),
        Fault::Partition => {
            c.fault(&format!("partition {}", MANAGERS[victim]));
            await_writes(acknowledged, &others);
            c.fault("heal");
        }
        Fault::QuorumLoss => {
            let two = [victim, others[0]].map(|at| MANAGERS[at]);
            two.iter().for_each(|manager| c.power(manager, "kill"));
            two.iter().for_each(|manager| c.power(manager, "start"));
        }
    }
}

/// Waits until the managers at these indexes have each acknowledged a new write.
fn await_writes(acknowledged: &[AtomicUsize], managers: &[usize]) {
    let before: Vec<usize> = managers.iter().map(|at| acknowledged[*at].load(Relaxed)).collect();
    // Wait for two more writes each, because the first may already have been in flight.
    let done = || managers.iter().zip(&before).all(|(at, before)| acknowledged[*at].load(Relaxed) > before + 1);
    poll(&format!("writes by {managers:?}"), done, |done| *done);
}
