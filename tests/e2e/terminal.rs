//! Tests `docker` on a real terminal: window sizes, keys, progress output and exit codes.
#![allow(clippy::unwrap_used)]

use crate::support::{Cluster, Terminal};

const SIZE: (u16, u16) = (30, 120);
const CTRL_C: &str = "\x03";

#[test]
fn container_tty_forwards_size_signals_and_exit_code() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let mut terminal = docker(&c, &["run", "-it", "--rm", "--name", "one", "swarmlab/tools:1.0", "sh"]);
        terminal.until("# ");
        size_follows_the_window(&mut terminal);
        ctrl_c_interrupts_a_command(&mut terminal);
        exec_exits_or_detaches(&c);

        terminal.types("exit 7\r");
        assert_eq!(terminal.finish(), Some(7), "as {}", c.user.name());

        ctrl_c_is_forwarded_without_a_tty(&c);
    }
}

fn size_follows_the_window(terminal: &mut Terminal) {
    terminal.types("stty size\r");
    terminal.until("30 120\r");

    // The quotes keep the terminal's echo of the command from matching `resized`.
    terminal.resize(41, 99);
    terminal.types("until stty size | grep '41 99'; do sleep 0.1; done; echo re''sized\r");
    terminal.until("41 99\r");
    terminal.until("resized");
}

/// Uses `exec`, so that the process that prints "waiting" is also the process that sleeps. With two processes,
/// Ctrl-C could arrive between them and go to the interactive shell instead.
fn ctrl_c_interrupts_a_command(terminal: &mut Terminal) {
    terminal.types("sh -c 'echo wai\"\"ting; exec sleep 1000'\r");
    terminal.until("waiting");
    terminal.types(CTRL_C);
    terminal.until("# ");
    terminal.types("echo code=$?\r");
    terminal.until("code=130");
}

fn exec_exits_or_detaches(c: &Cluster) {
    let mut inner = docker(c, &["exec", "-it", "one", "sh"]);
    inner.until("# ");
    inner.types("stty size; exit 3\r");
    inner.until("30 120\r");
    assert_eq!(inner.finish(), Some(3), "as {}", c.user.name());

    let mut inner = docker(c, &["exec", "-it", "one", "sh"]);
    inner.until("# ");
    // Ctrl-P Ctrl-Q detaches.
    inner.types("\x10\x11");
    inner.until("read escape sequence");
    assert_eq!(inner.finish(), Some(1), "as {}", c.user.name());
}

fn ctrl_c_is_forwarded_without_a_tty(c: &Cluster) {
    // Without a TTY, signals are forwarded to the container's first process, which may ignore them.
    let script = "trap 'echo not yet' INT; echo up; while :; do sleep 0.1; done";
    let mut deaf = docker(c, &["run", "--name", "deaf", "swarmlab/tools:1.0", "sh", "-c", script]);
    deaf.until("up");

    // The client gives up at the third Ctrl-C.
    for _ in 0..2 {
        deaf.types(CTRL_C);
        deaf.until("not yet");
    }
    deaf.types(CTRL_C);
    deaf.until("got 3 SIGTERM/SIGINTs, forcefully exiting");
    assert_eq!(deaf.finish(), Some(1), "as {}", c.user.name());
    c.ok("manager1 rm -f deaf");
}

/// Runs `docker ARGS` against manager1, on a new terminal.
fn docker(c: &Cluster, args: &[&str]) -> Terminal {
    Terminal::open(c.command("manager1", args), SIZE)
}

#[test]
fn service_progress_is_shown_until_convergence_or_ctrl_c() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let create = |args: &[&str]| docker(&c, &[&["service", "create"], args].concat());

    let mut web = create(&["--name", "web", "--replicas", "2", "swarmlab/web:1.0"]);
    web.until("overall progress: 0 out of 2 tasks");
    web.until("2/2: running   [==================================================>]");
    web.until("overall progress: 2 out of 2 tasks");
    web.until("verify: Waiting ");
    web.until(" converged");
    assert_eq!(web.finish(), Some(0));

    // The swarm has no worker, so these services never converge.
    for name in ["a", "b", "c", "d"] {
        let mut pending = create(&["--name", name, "--constraint", "node.role==worker", "swarmlab/web:1.0"]);
        pending.until("no suitable node");
        pending.types(CTRL_C);
        pending.until("Operation continuing in background.");
        assert_eq!(pending.finish(), Some(0));
    }
}
