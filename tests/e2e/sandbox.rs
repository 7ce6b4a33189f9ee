//! Tests how the sandbox isolates nodes from each other and from the host, and that it leaves nothing behind however
//! it's stopped. The tests use the `bare` engine, which has no daemon.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{User, eventually, parent, processes, users};

/// Boots the cluster `c` with two bare nodes. It stops when the returned process exits.
fn foreground(user: &User) -> Child {
    let args = ["cluster", "up", "c", "--plain", "2", "--engine", "bare", "--foreground"];
    let mut child = user.command(&args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("Use it"), "as {}: not up: {line:?}", user.name());
    child
}

fn up(user: &User) {
    user.ok(&["cluster", "up", "c", "--plain", "2", "--engine", "bare"]);
}

fn kill_hard(pid: i32) {
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
}

/// The PIDs of a sandbox's own processes.
struct ProcessTree {
    /// The process that supervises the sandbox from outside.
    guard: i32,
    sandbox_init: i32,
    node_inits: Vec<i32>,
}

fn process_tree(user: &User) -> ProcessTree {
    let inits: Vec<i32> =
        user.processes().into_iter().filter(|(_, line)| line.contains("sandbox-init")).map(|(pid, _)| pid).collect();
    let children_of = |pid: i32| inits.iter().copied().filter(|child| parent(*child) == Some(pid)).collect::<Vec<_>>();

    // All of them run as `sandbox-init`, so only their parents tell them apart.
    let guard = *inits.iter().find(|pid| !parent(**pid).is_some_and(|up| inits.contains(&up))).unwrap();
    let sandbox_init = children_of(guard)[0];
    ProcessTree { guard, sandbox_init, node_inits: children_of(sandbox_init) }
}

fn leaves_nothing(user: &User, marker: &str) {
    eventually(&format!("as {}: nothing is left", user.name()), || {
        let mut left = user.traces();
        left.extend(processes(marker).into_iter().map(|(pid, line)| format!("process {pid}: {line}")));
        if left.is_empty() { Ok(()) } else { Err(left.join("\n")) }
    });
}

/// Starts a background process on a node, and returns the unique argument that identifies it.
fn sleeper(user: &User, node: &str) -> String {
    use std::sync::atomic::{AtomicU32, Ordering};
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let marker = format!("{}{:04}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    user.sh(node, &format!("sleep 9{marker} >/dev/null 2>&1 &"));
    // A process briefly has no command line during `exec`.
    eventually("the sleeper runs", || match processes(&format!("9{marker}")).len() {
        1 => Ok(()),
        count => Err(format!("{count} of them")),
    });
    format!("9{marker}")
}

#[test]
fn a_command_returns_its_output_and_exit_code() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        let output = user.run(&["cluster", "exec", "c", "node2", "sh", "-c", "echo out; echo err >&2; exit 7"]);
        assert_eq!(output.status.code(), Some(7));
        assert_eq!(output.stdout, b"out\n");
        assert_eq!(output.stderr, b"err\n");
        let missing = user.run(&["cluster", "exec", "c", "node2", "no-such-program"]);
        assert!(String::from_utf8_lossy(&missing.stderr).contains("No such file"), "{missing:?}");
        user.ok(&["cluster", "down", "c"]);
        leaves_nothing(&user, "no-such-process");
    }
}

/// Tests booting without cgroup v1. Current distributions have only v2, but the other tests may run on a machine that
/// also mounts v1.
#[test]
fn nodes_boot_with_only_cgroup_v2() {
    needs!(Namespaces);
    let user = users().remove(0);
    run_without_cgroup_v1(&user, &["cluster", "up", "c", "--plain", "1", "--engine", "bare"]);
    let group = run_without_cgroup_v1(&user, &["cluster", "exec", "c", "node1", "cat", "/proc/self/cgroup"]);
    run_without_cgroup_v1(&user, &["cluster", "down", "c"]);
    assert!(group.contains("0::/"), "{group}");
}

/// Runs `swarmlab ARGS`, which must succeed, and returns its standard output.
fn run_without_cgroup_v1(user: &User, args: &[&str]) -> String {
    let mut command = Command::new("unshare");
    if nix::unistd::geteuid().is_root() {
        let mount_only_v2 = r#"umount -R /sys/fs/cgroup && mount -t cgroup2 cgroup2 /sys/fs/cgroup && exec "$@""#;
        command.args(["-m", "sh", "-c", mount_only_v2, "sh"]);
    } else {
        // An ordinary user's labs never use cgroup v1.
        command.args(["sh", "-c", r#"exec "$@""#, "sh"]);
    }

    let swarmlab = user.command(args);
    command.arg(swarmlab.get_program()).args(swarmlab.get_args());
    command.envs(swarmlab.get_envs().filter_map(|(name, value)| Some((name, value?))));

    let output = command.output().unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn nodes_reach_each_other_by_name_and_share_nothing_else() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        assert_eq!(user.sh("node1", "hostname; cat /etc/hostname"), "node1\nnode1\n");

        // Nothing listens on this port, so "refused" shows that the node was reached.
        let reach = user.sh("node1", "bash -c ': </dev/tcp/node2/9' 2>&1 || true");
        assert!(reach.contains("refused"), "{reach}");

        // Neither node2 nor the machine sees node1's files.
        user.sh("node1", "echo secret > /tmp/f; echo secret > /var/lib/swarmlab/f; echo secret > /etc/f");
        let seen = user.sh("node2", "cat /tmp/f /var/lib/swarmlab/f /etc/f /.state/nodes/node1/data/f 2>&1 || true");
        assert!(!seen.contains("secret"), "{seen}");
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
        assert!(!machine.starts_with("node1"), "the machine keeps its name");
        assert!(!std::path::Path::new("/etc/f").exists(), "the machine's files stay as they are");

        let pids = user.sh("node1", "ls -d /proc/[0-9]* | wc -l");
        assert!(pids.trim().parse::<u32>().unwrap() < 8, "a node sees its own processes only: {pids}");
        user.ok(&["cluster", "down", "c"]);
    }
}

#[test]
fn a_clusters_name_is_taken_while_it_runs_and_free_afterwards() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        let again = user.run(&["cluster", "up", "c", "--plain", "1", "--engine", "bare"]);
        assert_eq!(again.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&again.stderr).contains("already running"), "{again:?}");
        assert!(user.ok(&["cluster", "ls", "--format", "json"]).contains("\"name\": \"c\""));
        user.ok(&["cluster", "down", "c"]);
        up(&user);
        user.ok(&["cluster", "down", "c"]);
    }
}

#[test]
fn killing_the_runner_leaves_nothing() {
    needs!(Namespaces);
    for user in users() {
        let mut runner = foreground(&user);
        let marker = sleeper(&user, "node1");
        runner.kill().unwrap();
        runner.wait().unwrap();
        leaves_nothing(&user, &marker);
    }
}

/// Starts booting a swarm, and suspends the `swarmlab` process midway with SIGSTOP.
fn booting(user: &User) -> Child {
    let args = ["cluster", "up", "c", "--managers", "1", "--workers", "4"];
    let mut child = user.command(&args).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stderr.as_mut().unwrap()).read_line(&mut line).unwrap();
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGSTOP).unwrap();
    assert_eq!(line, "Booting 5 nodes\n", "as {}", user.name());
    let early = user.run(&["cluster", "env", "c"]);
    let words = String::from_utf8_lossy(&early.stderr);
    assert!(words.contains("is still starting: wait until it is up, or stop it"), "as {}: {words}", user.name());
    child
}

#[test]
fn a_boot_that_is_interrupted_leaves_nothing() {
    needs!(Namespaces);
    for user in users() {
        let mut runner = booting(&user);
        runner.kill().unwrap();
        runner.wait().unwrap();
        leaves_nothing(&user, "no-such-process");
        up(&user);
        user.ok(&["cluster", "down", "c"]);
    }
}

#[test]
fn booting_cluster_can_be_stopped() {
    needs!(Namespaces);
    for user in users() {
        let mut runner = booting(&user);
        assert_eq!(user.ok(&["cluster", "down", "c"]), "c is down.\n");
        kill(Pid::from_raw(runner.id().cast_signed()), Signal::SIGCONT).unwrap();
        assert_eq!(runner.wait().unwrap().code(), Some(2), "as {}", user.name());
        leaves_nothing(&user, "no-such-process");
    }
}

#[test]
fn killing_sandbox_init_leaves_only_the_disks() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        let marker = sleeper(&user, "node2");
        kill_hard(process_tree(&user).sandbox_init);
        eventually("only the disks are left", || match user.traces() {
            left if left == [user.state().join("c").display().to_string()] => Ok(()),
            left => Err(left.join("\n")),
        });

        user.ok(&["cluster", "down", "c"]);
        leaves_nothing(&user, &marker);
    }
}

#[test]
fn next_start_cleans_up_after_a_killed_guard_and_runner() {
    needs!(Namespaces);
    for user in users() {
        let mut runner = foreground(&user);
        let marker = sleeper(&user, "node1");
        kill_hard(process_tree(&user).guard);
        assert_eq!(user.sh("node1", "echo alive"), "alive\n", "the cluster outlives its guard");

        runner.kill().unwrap();
        runner.wait().unwrap();
        eventually("processes end", || {
            let left = processes(&marker);
            if left.is_empty() && user.processes().is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        });

        up(&user);
        user.ok(&["cluster", "down", "c"]);
        leaves_nothing(&user, &marker);
    }
}

#[test]
fn killing_a_node_init_stops_only_that_node() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        let node1_sleeper = sleeper(&user, "node1");
        let node2_sleeper = sleeper(&user, "node2");
        let sleeper_pid = processes(&node1_sleeper)[0].0;
        let node_inits = process_tree(&user).node_inits;

        // The sleeper is an orphan, so PID 1 of the node's shells adopted it. The node's init is that process's parent.
        let adopter = parent(sleeper_pid).unwrap();
        let node1_init = parent(adopter).unwrap();
        assert!(node_inits.contains(&node1_init));

        kill_hard(node1_init);
        eventually("the node's processes end", || {
            if processes(&node1_sleeper).is_empty() { Ok(()) } else { Err("still there".into()) }
        });
        assert_eq!(processes(&node2_sleeper).len(), 1, "the other node keeps running");

        eventually("the loss is noticed", || {
            let output = user.run(&["cluster", "exec", "c", "node1", "true"]);
            if String::from_utf8_lossy(&output.stderr).contains("switched off") {
                Ok(())
            } else {
                Err(format!("{output:?}"))
            }
        });

        user.ok(&["cluster", "down", "c"]);
        leaves_nothing(&user, &node2_sleeper);
    }
}

#[test]
fn a_killed_node_keeps_its_disk_and_address_when_started_again() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        user.sh("node1", "echo kept > /root/f; echo lost > /tmp/f");
        user.ok(&["cluster", "node", "c", "node1", "kill"]);
        user.ok(&["cluster", "node", "c", "node1", "start"]);
        assert_eq!(user.sh("node1", "cat /root/f; ls /tmp"), "kept\n");
        let reach = user.sh("node2", "bash -c ': </dev/tcp/10.77.0.11/9' 2>&1 || true");
        assert!(reach.contains("refused"), "{reach}");
        user.ok(&["cluster", "down", "c"]);
    }
}

#[test]
fn paused_node_is_stopped_until_resumed() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        let marker = sleeper(&user, "node1");
        let pid = processes(&marker)[0].0;
        let state = || {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
            status.lines().find(|line| line.starts_with("State:")).unwrap().to_owned()
        };

        user.ok(&["cluster", "node", "c", "node1", "pause"]);
        assert!(state().contains("stopped"), "{}", state());
        user.ok(&["cluster", "node", "c", "node1", "start"]);
        eventually("the node resumes", || if state().contains("stopped") { Err(state()) } else { Ok(()) });
        assert_eq!(user.sh("node1", "echo alive"), "alive\n");
        user.ok(&["cluster", "down", "c"]);
    }
}
