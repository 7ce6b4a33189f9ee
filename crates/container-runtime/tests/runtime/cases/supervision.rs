//! Tests for supervision: exits, daemon restarts, health checks, events and processes.

use std::time::{Duration, Instant};

use bytes::Bytes;
use container_runtime::*;

use crate::support::*;

pub async fn stop_sends_the_configured_signal_and_kills_after_the_grace_period(lab: Lab) -> Lab {
    let mut config = sh("trap 'echo got it; exit 7' USR1; echo ready; while :; do sleep 0.05; done");
    config.stop_signal = Some("SIGUSR1".into());
    let id = lab.create(config).await;
    lab.runtime.start(&id).await.unwrap();
    lab.until_log(&id, "ready").await;
    lab.runtime.stop(&id, None, None).await.unwrap();
    assert_eq!(lab.runtime.inspect(&id).unwrap().state.exit_code, 7);
    assert_eq!(lab.log(&id).await, "ready\ngot it\n");

    // A container that ignores the signal is killed. 137 is 128 + SIGKILL.
    let mut config = sh("trap '' TERM; echo ready; sleep 1000");
    config.stop_grace = Some(Duration::from_secs(1000));
    let id = lab.create(config).await;
    lab.runtime.start(&id).await.unwrap();
    lab.until_log(&id, "ready").await;
    let began = Instant::now();
    within(lab.runtime.stop(&id, None, Some(Duration::from_millis(300)))).await.unwrap();
    assert!(began.elapsed() >= Duration::from_millis(300));
    assert_eq!(lab.runtime.inspect(&id).unwrap().state.exit_code, 137);

    // Stopping it again is not an error.
    lab.runtime.stop(&id, None, None).await.unwrap();
    lab
}

pub async fn a_restarted_daemon_finds_running_and_finished_containers(lab: Lab) -> Lab {
    let running = lab.create(sh("echo one; read x; echo two; exit 4").tap(|config| config.open_stdin = true)).await;
    let short = lab.create(sh("sleep 0.3; exit 6")).await;
    let done = lab.create(sh("exit 5")).await;
    let never = lab.create(sh("true")).await;
    for id in [&running, &short, &done] {
        lab.runtime.start(id).await.unwrap();
    }
    within(lab.runtime.wait(&done, false)).await.unwrap();
    let pid = lab.runtime.pid(&running).unwrap();

    let Lab { runtime, dir, rootless, .. } = lab;
    drop(runtime);
    // The `short` container exits while no daemon is running.
    let exit_file = dir.join("containers").join(short.as_str()).join("exit.state");
    for _ in 0..500 {
        if exit_file.exists() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let lab = open(&dir, rootless).await;
    let state = |id: &ContainerId| lab.runtime.inspect(id).unwrap().state;
    assert_eq!((state(&short).status, state(&short).exit_code), (Status::Exited, 6));
    assert_eq!((state(&done).status, state(&done).exit_code), (Status::Exited, 5));
    assert_eq!(state(&never).status, Status::Created);
    assert_eq!((state(&running).status, state(&running).pid), (Status::Running, pid));

    assert_eq!(lab.exec(&running, "echo still here").await, (0, "still here\n".into()));
    let streams = lab.runtime.attach(&running, true, true, true).await.unwrap();
    streams.input.send(Input::Data(Bytes::from_static(b"\n"))).await.unwrap();
    assert_eq!(within(lab.runtime.wait(&running, false)).await.unwrap().exit_code, 4);
    assert_eq!(lab.log(&running).await, "one\ntwo\n");
    lab
}

pub async fn killing_the_shim_kills_the_container_and_is_reported(lab: Lab) -> Lab {
    let id = lab.create(sh("sleep 1000")).await;
    lab.runtime.start(&id).await.unwrap();
    let pid = lab.runtime.pid(&id).unwrap().unwrap();
    let stat = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let shim: i32 = stat.lines().find_map(|l| l.strip_prefix("PPid:")).unwrap().trim().parse().unwrap();
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(shim), nix::sys::signal::Signal::SIGKILL).unwrap();

    let state = within(lab.runtime.wait(&id, false)).await.unwrap();
    assert_eq!(state.exit_code, 137);
    assert!(state.error.unwrap().contains("shim was killed"));

    for _ in 0..200 {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        if status.is_empty() || status.contains("State:\tZ") {
            return lab;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the container outlived its shim");
}

pub async fn events_report_every_change_in_order(lab: Lab) -> Lab {
    let mut events = lab.events.subscribe();
    let id = lab.create(sh("exit 2").tap(|config| config.name = Some("told".into()))).await;
    lab.runtime.start(&id).await.unwrap();
    within(lab.runtime.wait(&id, false)).await.unwrap();
    lab.runtime.remove(&id, false).await.unwrap();

    let mut kinds = Vec::new();
    let mut previous_at = 0;
    while kinds.last() != Some(&EventKind::Removed) {
        let event = within(events.recv()).await.unwrap();
        assert!(event.container == id && event.name == "told" && event.at >= previous_at);
        previous_at = event.at;
        kinds.push(event.kind.clone());
    }
    assert_eq!(
        kinds,
        [EventKind::Created, EventKind::Started, EventKind::Exited { code: 2, oom: false }, EventKind::Removed]
    );
    lab
}

fn web(tag: &str) -> ContainerConfig {
    ContainerConfig { image: format!("swarmlab/web:{tag}"), ..Default::default() }
}

pub async fn the_web_server_becomes_healthy_and_identifies_itself(lab: Lab) -> Lab {
    let mut config = web("2.0");
    config.hostname = Some("web-1".into());
    config.env = vec!["SWARMLAB_TASK_SLOT=3".into(), "SWARMLAB_NODE=worker2".into()];
    let id = lab.create(config).await;
    lab.runtime.start(&id).await.unwrap();
    let mut state = lab.runtime.watch(&id).unwrap();
    within(state.wait_for(|s| s.health.as_ref().is_some_and(|h| h.status == HealthStatus::Healthy))).await.unwrap();

    let (code, out) = lab.exec(&id, "/.swarmlab/bin lab-image probe http://127.0.0.1/?format=json").await;
    let me: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!(code, 0);
    assert_eq!(me["version"], "2.0");
    assert_eq!(me["slot"], "3");
    assert_eq!(me["node"], "worker2");
    assert_eq!(me["hostname"], "web-1");
    assert_eq!(lab.exec(&id, "/.swarmlab/bin lab-image probe http://127.0.0.1/nope").await.0, 1);

    lab.runtime.stop(&id, None, None).await.unwrap();
    assert_eq!(lab.runtime.inspect(&id).unwrap().state.exit_code, 0, "TERM is handled as PID 1");
    let log = lab.log(&id).await;
    assert!(log.contains("GET /?format=json 200") && log.contains("GET /nope 404"), "{log}");
    lab
}

pub async fn the_unhealthy_web_server_is_found_unhealthy_and_the_crashing_one_exits_with_one(lab: Lab) -> Lab {
    let mut events = lab.events.subscribe();
    let bad = lab.create(web("unhealthy")).await;
    let crash = lab.create(web("crash")).await;
    lab.runtime.start(&bad).await.unwrap();
    lab.runtime.start(&crash).await.unwrap();
    while within(events.recv()).await.unwrap().kind != EventKind::Health(HealthStatus::Unhealthy) {}
    let health = lab.runtime.inspect(&bad).unwrap().state.health.unwrap();
    assert!(health.failing_streak >= 3 && health.log[0].output.contains("unhealthy"), "{health:?}");
    assert_eq!(within(lab.runtime.wait(&crash, false)).await.unwrap().exit_code, 1);
    lab
}

pub async fn the_small_init_reaps_orphans_and_passes_signals_on(lab: Lab) -> Lab {
    let config = sh("trap 'echo term; exit 3' TERM; (sh -c 'exec echo ready' & ); while :; do sleep 0.05; done")
        .tap(|config| config.init = true);
    let id = lab.create(config).await;
    lab.runtime.start(&id).await.unwrap();
    lab.until_log(&id, "ready").await;
    // The orphaned `echo` process stays in `/proc` as a zombie after it exits. Wait until it has been reaped.
    let orphans = "cat /proc/[0-9]*/stat 2>/dev/null | grep -c '(echo)'";
    within(async { while lab.exec(&id, orphans).await.1.trim() != "0" {} }).await;
    lab.runtime.stop(&id, None, None).await.unwrap();
    assert_eq!(lab.runtime.inspect(&id).unwrap().state.exit_code, 3);
    lab
}

/// An exec that starts while the container is exiting must not recreate the container's deleted cgroup. If it does, the
/// test harness's check for leftover cgroups fails.
pub async fn an_exec_racing_with_container_exit_leaks_nothing(lab: Lab) -> Lab {
    for _ in 0..10 {
        let id = lab.create(sh("sleep 1000")).await;
        lab.runtime.start(&id).await.unwrap();
        let begin = || try_exec(&lab, &id);
        let end = async {
            begin().await;
            lab.runtime.remove(&id, true).await.unwrap();
        };
        tokio::join!(begin(), begin(), end, begin(), begin());
    }
    lab
}

/// Starts an exec, unless the container is already gone.
async fn try_exec(lab: &Lab, id: &ContainerId) {
    if let Ok(exec) = lab.runtime.exec_create(id, ExecConfig { args: vec!["true".into()], ..Default::default() }) {
        let _ = lab.runtime.exec_start(&exec).await;
    }
}

pub async fn top_and_stats_see_all_processes(lab: Lab) -> Lab {
    let id = lab.create(sh("sleep 1000 & sleep 2000; true")).await;
    lab.runtime.start(&id).await.unwrap();
    let mut top = Vec::new();
    for _ in 0..100 {
        top = lab.runtime.top(&id).unwrap();
        if top.iter().filter(|p| p.command.starts_with("sleep")).count() == 2 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(top.len(), 3, "{top:?}");
    assert_eq!(Some(top[0].pid), lab.runtime.pid(&id).unwrap());
    let stats = lab.runtime.stats(&id).unwrap();
    assert!(stats.pids == 3 && stats.memory > 0);
    lab
}

/// A benchmark rather than a test. Run it with `cargo test -p container-runtime --test runtime -- measure`.
pub async fn measure(lab: Lab) -> Lab {
    let mut times: Vec<[Duration; 4]> = Vec::new();
    let mut shims = Vec::new();
    for _ in 0..20 {
        let began = Instant::now();
        let id =
            lab.create(sh("sleep 1000").tap(|config| config.cmd = Some(vec!["sleep".into(), "1000".into()]))).await;
        let created = Instant::now();
        let pid = lab.runtime.set_up(&id).await.unwrap();
        let set_up = Instant::now();
        lab.runtime.start(&id).await.unwrap();
        let started = Instant::now();

        let stat = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        shims.push(stat.lines().find_map(|l| l.strip_prefix("PPid:")).unwrap().trim().to_owned());
        times.push([created - began, set_up - created, started - set_up, started - began]);
    }

    times.sort_by_key(|[.., total]| *total);
    let [create, set_up, start, total] = times[times.len() / 2];
    println!("median of {}: create {create:?}, set up {set_up:?}, start {start:?}, all {total:?}", times.len());

    print_shim_memory(&shims);
    lab
}

fn print_shim_memory(shim_pids: &[String]) {
    let rollup = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", shim_pids[0])).unwrap_or_default();
    let field =
        |name: &str| rollup.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()).unwrap_or("?");
    println!(
        "one of {} shims: Pss {} kB, Private_Dirty {} kB, Rss {} kB",
        shim_pids.len(),
        field("Pss:"),
        field("Private_Dirty:"),
        field("Rss:")
    );
}

pub async fn many_containers_start_and_exit_concurrently(lab: Lab) -> Lab {
    // On a new node, several containers may try to create the parent cgroup at once. Simulate losing that race: the
    // parent cgroup already exists, but has no CPUs assigned yet.
    let _ = std::fs::create_dir_all(std::path::Path::new("/sys/fs/cgroup/cpuset").join(group_of(&lab.dir)));

    let mut all = tokio::task::JoinSet::new();
    for i in 0..15 {
        let runtime = lab.runtime.clone();
        all.spawn(async move {
            let id = runtime.create(sh(&format!("echo {i}; exit {i}"))).await.unwrap().id;
            runtime.start(&id).await.unwrap();
            let state = within(runtime.wait(&id, false)).await.unwrap();
            assert_eq!(state.exit_code, i);
            let out = collect(runtime.logs(&id, LogOptions::default()).await.unwrap()).await;
            assert_eq!(out, format!("{i}\n"));
            runtime.remove(&id, false).await.unwrap();
        });
    }

    while let Some(done) = all.join_next().await {
        done.unwrap();
    }
    assert!(lab.runtime.list().is_empty());
    lab
}

pub async fn the_slow_web_server_is_starting_first_and_healthy_later(lab: Lab) -> Lab {
    let mut config = web("slow");
    config.env = vec!["SWARMLAB_WEB_DELAY=1".into()];
    let id = lab.create(config).await;
    lab.runtime.start(&id).await.unwrap();
    let health = lab.runtime.inspect(&id).unwrap().state.health.unwrap();
    assert_eq!(health.status, HealthStatus::Starting);
    let mut state = lab.runtime.watch(&id).unwrap();
    let decided = |s: &State| s.health.as_ref().is_some_and(|h| h.status != HealthStatus::Starting);
    let state = within(state.wait_for(decided)).await.unwrap().clone();
    let health = state.health.unwrap();
    assert_eq!(health.status, HealthStatus::Healthy);
    assert!(health.log[0].exit_code != 0, "the first probe should run before the server listens: {health:?}");
    lab
}

pub async fn a_paused_container_uses_no_cpu_until_resumed_or_stopped(lab: Lab) -> Lab {
    let id = lab.create(sh("(while :; do :; done) & trap 'exit 7' TERM; echo on; while :; do :; done")).await;
    assert_eq!(lab.runtime.pause(&id).await.unwrap_err().kind, Kind::Conflict);
    lab.runtime.start(&id).await.unwrap();
    lab.until_log(&id, "on").await;

    lab.runtime.pause(&id).await.unwrap();
    assert!(lab.runtime.pause(&id).await.unwrap_err().message.ends_with("is already paused"));
    let lab = lab.restart().await;
    assert!(lab.runtime.inspect(&id).unwrap().state.paused, "the paused state survives a daemon restart");

    let spent = || lab.runtime.top(&id).unwrap().iter().map(|process| process.cpu_ticks).sum::<u64>();
    let before = spent();
    let began = Instant::now();
    while began.elapsed() < Duration::from_millis(100) {
        // Give the container a chance to run, in case pausing it didn't work.
        std::thread::yield_now();
    }
    assert_eq!(spent(), before);

    lab.runtime.unpause(&id).await.unwrap();
    within(async {
        while spent() == before {
            tokio::task::yield_now().await;
        }
    })
    .await;

    lab.runtime.pause(&id).await.unwrap();
    within(lab.runtime.stop(&id, None, None)).await.unwrap();
    let state = lab.runtime.inspect(&id).unwrap().state;
    assert_eq!((state.exit_code, state.paused), (7, false));
    lab
}
