//! Tests the container lifecycle on a single engine.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use crate::support::Cluster;

const TOOLS: &str = "swarmlab/tools:1.0";

/// Returns a command line for `manager1`, with the placeholder `TOOLS` expanded.
fn line(text: &str) -> String {
    format!("manager1 {}", text.replace("TOOLS", TOOLS))
}

#[test]
fn container_lifecycle_matches_docker() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        run_passes_on_streams_and_exit_codes(&c);

        // Use names that can't be mistaken for the prefix of an id.
        c.ok(&line("run -d --name cup1 TOOLS sh -c 'echo one; echo two; exec sleep 1000'"));
        logs_and_exec_work_while_it_runs(&c);
        stop_rename_and_remove_it(&c);

        stop_is_graceful(&c);
    }
}

fn run_passes_on_streams_and_exit_codes(c: &Cluster) {
    assert_eq!(c.ok(&line("run --rm TOOLS echo hi")), "hi");
    assert_eq!(c.feed(&line("run -i --rm TOOLS cat"), b"fed\n").out, "fed\n");
    let done = c.docker(&line("run --rm TOOLS sh -c 'echo out; echo err >&2; exit 7'"));
    assert_eq!((done.code, done.out.as_str(), done.err.as_str()), (Some(7), "out\n", "err\n"));

    c.refused(&line("run --rm TOOLS nosuch"), 127, "exec: \"nosuch\": executable file not found in $PATH");
    c.refused(&line("run --rm TOOLS /etc"), 126, "is a directory");
    c.refused(&line("run --rm nosuch:1"), 125, "nosuch:1");
    c.refused(&line("run --nosuch TOOLS"), 125, "unknown flag: --nosuch");
    c.refused(&line("run --rm --network nowhere TOOLS true"), 125, "network nowhere not found");
    assert_eq!(c.ok(&line("ps -aq")), "", "--rm leaves nothing, even after a failed start");
}

fn logs_and_exec_work_while_it_runs(c: &Cluster) {
    c.until(&line("logs cup1"), |out| out == "one\ntwo");
    assert_eq!(c.ok(&line("logs --tail 1 cup1")), "two");
    let stamped = c.ok(&line("logs -t --tail 1 cup1"));
    assert!(stamped.ends_with("Z two") && stamped.starts_with("20"), "{stamped}");
    assert_eq!(c.ok(&line("logs --since 2100-01-01T00:00:00Z cup1")), "");
    assert_eq!(c.ok(&line("logs --until 2001-01-01T00:00:00Z cup1")), "");

    assert_eq!(c.ok(&line("exec -e A=b -w /tmp cup1 sh -c 'echo $A; pwd; id -u'")), "b\n/tmp\n0");
    assert_eq!(c.docker(&line("exec cup1 sh -c 'exit 5'")).code, Some(5));
    let missing = c.docker(&line("exec cup1 nosuch"));
    assert_eq!(missing.code, Some(127), "{missing:?}");
    assert!(missing.out.contains("executable file not found in $PATH: unknown"), "{missing:?}");
    assert!(c.ok(&line("top cup1")).contains("sleep 1000"));
}

fn stop_rename_and_remove_it(c: &Cluster) {
    c.refused(&line("run --name cup1 TOOLS"), 125, "The container name \"/cup1\" is already in use");
    c.refused(&line("rm cup1"), 1, "container is running");

    // `sleep` is PID 1 and ignores SIGTERM, so a second `kill` event follows for SIGKILL (exit code 137).
    assert_eq!(c.ok(&line("stop -t 0 cup1")), "cup1");
    assert_eq!(c.ok(&line("inspect -f '{{.State.Status}} {{.State.ExitCode}}' cup1")), "exited 137");
    let output = c.ok(&line("events --since 1h --until 0s -f event=kill -f event=die -f event=disconnect -f event=stop --format {{.Action}}"));
    assert!(output.ends_with("kill\nkill\ndie\ndisconnect\nstop"), "not in Docker's order: {output}");

    assert_eq!(c.ok(&line("wait cup1")), "137");
    c.refused(&line("exec cup1 true"), 1, "is not running");
    c.refused(&line("kill cup1"), 1, "is not running");

    c.ok(&line("start cup1"));
    c.ok(&line("kill -s KILL cup1"));
    c.ok(&line("rename cup1 cup2"));
    c.refused(&line("logs cup1"), 1, "No such container: cup1");
    c.ok(&line("rm cup2"));
    c.refused(&line("rm cup2"), 1, "No such container: cup2");
}

fn stop_is_graceful(c: &Cluster) {
    // `docker stop` sends the configured stop signal and waits for the grace period.
    let trap = "trap \"echo bye; exit 42\" INT; while :; do sleep 0.05; done";
    c.ok(&line(&format!("run -d --name trap --stop-signal INT TOOLS sh -c '{trap}; echo ready'")));
    c.until(&line("inspect -f {{.State.Running}} trap"), |out| out == "true");
    c.until(&line("top trap"), |out| out.contains("sleep 0.05"));
    c.ok(&line("stop trap"));
    assert_eq!(c.ok(&line("inspect -f {{.State.ExitCode}} trap")), "42");
    assert_eq!(c.ok(&line("logs trap")), "bye");
}

#[test]
fn logs_can_be_followed_and_health_is_reported() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 run -d --name talker swarmlab/tools:1.0 sh -c 'echo first; read line; echo last'");
    c.ok("manager1 rm -f talker");
    c.ok("manager1 run -d -i --name talker swarmlab/tools:1.0 sh -c 'echo first; read line; echo got $line'");

    let mut follow = c.command("manager1", &["logs", "-f", "talker"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follow.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "first");

    assert_eq!(c.feed("manager1 attach talker", b"word\n").code, Some(0));
    assert_eq!(lines.next().unwrap(), "got word");
    assert!(lines.next().is_none(), "`logs -f` exits with the container");
    assert!(follow.wait().unwrap().success());

    health_checks_set_the_status(&c);
    c.ok("manager1 rm -f sick well talker");
}

fn health_checks_set_the_status(c: &Cluster) {
    c.ok("manager1 run -d --name sick --health-cmd false --health-interval 100ms --health-retries 2 swarmlab/tools:1.0 sleep 1000");
    c.until("manager1 inspect -f {{.State.Health.Status}} sick", |out| out == "unhealthy");
    c.ok("manager1 run -d --name well --health-cmd true --health-interval 100ms swarmlab/tools:1.0 sleep 1000");
    c.until("manager1 inspect -f {{.State.Health.Status}} well", |out| out == "healthy");
    assert!(c.ok("manager1 ps -f name=^sick").contains("(unhealthy)"));
}

#[test]
fn cp_diff_export_pause_and_update_work() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        c.ok("manager1 run -d --name one -v data:/data swarmlab/tools:1.0 sh -c 'echo x > /srv/x; rm /etc/group; echo done; exec sleep 1000'");
        c.until("manager1 logs one", |out| out == "done");

        // `cp` to `-` writes a tar archive, which starts with the file's name.
        let archive = c.docker("manager1 cp one:/srv/x -").out;
        assert!(archive.starts_with("x\0") && archive.contains("x\n"), "{archive:?}");
        assert_eq!(c.feed("manager1 cp - one:/data", archive.as_bytes()).code, Some(0));
        assert_eq!(c.ok("manager1 exec one cat /data/x"), "x");
        c.refused("manager1 cp one:/nope -", 1, "Could not find the file /nope in container one");
        assert_eq!(c.ok("manager1 diff one"), "A /data\nC /etc\nD /etc/group\nC /srv\nA /srv/x");
        assert!(c.ok("manager1 export one").contains("srv/x"));

        c.ok("manager1 pause one");
        assert!(c.ok("manager1 ps").contains("(Paused)"));
        assert_eq!(c.ok("manager1 inspect -f '{{.State.Status}} {{.State.Running}}' one"), "paused true");
        c.refused("manager1 exec one true", 1, "is paused, unpause the container before exec");
        c.refused("manager1 rm one", 1, "container is paused and must be unpaused first");

        c.ok("manager1 update --restart on-failure:3 --memory 64m one");
        assert_eq!(
            c.ok("manager1 inspect -f '{{.HostConfig.RestartPolicy.Name}} {{.HostConfig.Memory}}' one"),
            "on-failure 67108864"
        );

        c.ok("manager1 unpause one");
        assert_eq!(c.ok("manager1 exec one echo on"), "on");

        // `rm -f` also removes a paused container.
        c.ok("manager1 pause one");
        c.ok("manager1 rm -f one");
    }
}

#[test]
fn any_container_user_can_open_dev_stdout_and_stderr() {
    // This test needs several user IDs to be mapped into the container, which is only guaranteed if root starts the
    // lab.
    needs!(Root);
    let c = Cluster::each(1, 0).next().unwrap();
    let script = "sh -c 'echo one >/dev/stderr && echo two >/dev/stdout'";
    assert_eq!(c.ok(&format!("manager1 run --rm -u 1000 swarmlab/tools:1.0 {script}")), "two");
    c.ok("manager1 run -d --name one swarmlab/tools:1.0 sleep 1000");
    assert_eq!(c.ok(&format!("manager1 exec -u 1000 one {script}")), "two");
}

#[test]
fn reported_pids_are_those_that_the_nodes_shells_see() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let command_of = |pid: &str| c.user.sh("manager1", &format!("cat /proc/{pid}/cmdline")).replace('\0', " ");
        c.ok("manager1 run -d --name probe swarmlab/tools:1.0 sleep 4321");
        let pid = c.ok("manager1 inspect -f {{.State.Pid}} probe");
        assert!(command_of(&pid).ends_with("sleep 4321 "), "{pid}");

        let top = c.ok("manager1 top probe");
        let row: Vec<&str> = top.lines().nth(1).unwrap().split_whitespace().collect();
        let status = c.user.sh("manager1", &format!("cat /proc/{pid}/status"));
        assert!(row[1] == pid && status.contains(&format!("\nPPid:\t{}\n", row[2])), "{top}\n{status}");
    }
}
