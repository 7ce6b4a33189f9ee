//! Tests on imitations of other machines: other mount options, kernels, umasks, line endings and speeds.
//! `packaging/tests` has the tests on real kernels.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::stat::{Mode, umask};
use serde_json::Value;

use crate::support::{CommandResult, Learner, users};

/// Returns a `lab.toml` with these steps, for one manager and one worker.
fn lab_file(steps: &str) -> String {
    format!(
        r#"format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 1
{steps}"#
    )
}

/// Runs a command that must exit with `code`, and returns all its output.
fn run(mut command: Command, code: i32) -> String {
    let done = CommandResult::of(command.output().unwrap());
    assert_eq!(done.code, Some(code), "{command:?}:\n{}{}", done.out, done.err);
    done.out + &done.err
}

/// Runs `doctor --format json`, which must say that labs run, and returns the severities of the findings `ids`.
fn doctor<const N: usize>(mut command: Command, ids: [&str; N]) -> [String; N] {
    let done = CommandResult::of(command.args(["doctor", "--format", "json"]).output().unwrap());
    assert_eq!(done.code, Some(0), "{command:?}:\n{}{}", done.out, done.err);
    let report: Value = serde_json::from_str(&done.out).unwrap();
    let find = |id: &str| report["findings"].as_array().unwrap().iter().find(|finding| finding["id"] == id).cloned();
    ids.map(|id| find(id).unwrap_or_else(|| panic!("no {id} in {report:#}"))["severity"].as_str().unwrap().to_owned())
}

#[test]
fn doctor_runs_a_service_and_leaves_nothing() {
    needs!(Namespaces);
    for user in users() {
        assert_eq!(doctor(user.command(&[]), ["cluster", "container", "published-port"]), ["ok"; 3]);
        assert_eq!(user.traces(), [""; 0]);
    }
}

#[test]
fn labs_run_with_unusual_mounts_and_doctor_says_whether_limits_apply() {
    needs!(Root, Cgroups);
    let read_only_cgroups = "grep ' cgroup2\\? ' /proc/mounts | cut -d ' ' -f 2 | xargs -n 1 mount -o remount,bind,ro";
    for (mounts, cgroups_severity) in [
        ("mount -o remount,bind,noatime /proc; mount -o remount,bind,noatime /sys", "ok"),
        ("mount -o remount,bind,strictatime,nodiratime /proc", "ok"),
        ("mount -t tmpfs -o noexec cache \"$XDG_CACHE_HOME\"", "ok"),
        ("mount -t tmpfs empty /sys/fs/cgroup", "note"),
        (read_only_cgroups, "note"),
    ] {
        // Change the mounts in a private namespace, and run `doctor` there.
        let user = users().remove(0);
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", &format!("{mounts}; exec \"$0\" \"$@\"")]);
        command.arg(user.command(&[]).get_program());
        command.env("SWARMLAB_STATE_DIR", user.state()).env("XDG_CACHE_HOME", user.folder("cache"));
        assert_eq!(doctor(command, ["published-port", "cgroups"]), ["ok", cgroups_severity], "{mounts}");
    }
}

/// - `listing`: netview shows the round-robin rule and says that the kernel has no numgen.
/// - `turns`: at each of three addresses, six requests reach each of the three replicas twice.
/// - `no-fib`: a set of local addresses replaces the fib expression.
const ROUND_ROBIN_CHAPTER: &str = r"# A lab

```console {step=create}
manager1$ docker service create --quiet --name web --replicas 3 --publish 8080:80 swarmlab/web:1.0 >/dev/null
```

```console {step=listing}
manager1$ netview ingress | grep -c -e 'numgen inc mod 3 map.*:80' -e 'has no numgen.*' | sed 's/[2-9]/some/'
some
```

```console {step=turns}
manager1$ for node in 127.0.0.1 manager1 worker1; do for i in 1 2 3 4 5 6; do curl -s http://$node:8080/; done | grep slot | sort | uniq -c | awk '{ print $1 }' | xargs; done
2 2 2
2 2 2
2 2 2
```

```console {step=no-fib}
manager1$ netview | grep -e 'fib ' -e 'ip daddr @local' | sort -u | xargs
ip daddr @local-addresses jump published
```
";

const ROUND_ROBIN_STEPS: &str = r#"
[[step]]
id = "create"

[[step]]
id = "listing"
settle = { timeout = "30s" }

[[step]]
id = "turns"
settle = { timeout = "30s" }

[[step]]
id = "no-fib"
settle = { timeout = "30s" }
"#;

#[test]
fn connections_take_turns_on_a_kernel_without_fib_and_numgen() {
    needs!(Namespaces);
    for learner in Learner::all(ROUND_ROBIN_CHAPTER, &lab_file(ROUND_ROBIN_STEPS)) {
        let without_fib_and_numgen = |args: &[&str]| {
            let mut command = learner.command(args);
            command.env("SWARMLAB_NFT_WITHOUT", "fib,numgen");
            command
        };
        assert!(run(without_fib_and_numgen(&["run", "7", "--format", "plain"]), 0).contains("4 of 4 steps passed"));

        // The missing features are only notes, because their replacements work.
        let findings = doctor(without_fib_and_numgen(&[]), ["nft-fib", "nft-numgen", "xt-statistic", "published-port"]);
        assert_eq!(findings, ["note", "note", "ok", "ok"]);
    }
}

/// The script prints a greeting and the node's umask, which must be 0022 whatever the user's is.
const SCRIPT_CHAPTER: &str = r"# A lab

```console {step=script}
manager1$ sh /lab/hello.sh \
> again
hello again
0022
```

```exercise {step=file}
Make a file.
```
";

const SCRIPT_STEPS: &str = r#"
[[step]]
id = "script"

[[step]]
id = "file"
kind = "exercise"
hints = ["Use `touch`."]
solution = ["manager1$ touch here"]
reset = ["manager1$ rm here"]
[[step.check]]
kind = "command"
run = '''
cd /root
ls
'''
expect = { contains = "here" }
words = "It's there."
"#;

#[test]
fn a_private_lab_from_windows_runs_under_any_umask() {
    needs!(Namespaces);
    let chapter = as_saved_on_windows(SCRIPT_CHAPTER);
    let lab = as_saved_on_windows(&lab_file(SCRIPT_STEPS));

    for learner in Learner::all(&chapter, &lab) {
        let script = write_private_windows_script(&learner);
        assert!(run_with_umask_077(&learner, "run 7 --format plain").contains("2 of 2 steps passed"));

        // `record` rewrites the chapter, which belongs to the user who runs the tests.
        if learner.user.uid().is_none() {
            run_with_umask_077(&learner, "record 7");
            assert!(script.exists(), "converting the fixtures must leave the author's files alone");
        }

        // The script also runs in a learner's lab.
        run_with_umask_077(&learner, "start 7");
        let output = run_with_umask_077(&learner, "shell worker1 -- sh /lab/hello.sh there");
        run_with_umask_077(&learner, "stop --discard");
        assert!(output.contains("hello there"), "{output}");
    }
}

/// Adds a byte order mark and CRLF line endings.
fn as_saved_on_windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

/// Writes the fixture `hello.sh`, which only the learner can read. `sh` can't parse it until its CRLFs are converted.
fn write_private_windows_script(learner: &Learner) -> PathBuf {
    let script = learner.home.join("labs/chapter-7/fixtures/hello.sh");
    fs::create_dir(script.parent().unwrap()).unwrap();
    fs::write(&script, "if true; then\r\n  echo hello \"$1\"\r\nfi\r\numask\r\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o600)).unwrap();
    chown(&script, learner.user.uid(), learner.user.uid()).unwrap();
    script
}

/// Runs `swarmlab LINE`, which must succeed, and returns its output.
fn run_with_umask_077(learner: &Learner, line: &str) -> String {
    let mut command = learner.command(&Vec::from_iter(line.split(' ')));
    // SAFETY: `umask` is async-signal-safe.
    unsafe {
        command.pre_exec(|| {
            umask(Mode::from_bits_truncate(0o077));
            Ok(())
        })
    };
    run(command, 0)
}

#[test]
fn run_all_reports_a_machine_problem_once() {
    let user = users().remove(0);
    let broken = |format: &str| {
        let mut command = user.command(&["run", "all", "--format", format]);
        command.env("SWARMLAB_STATE_DIR", "/proc/nowhere");
        command
    };
    let output = run(broken("plain"), 2);
    assert_eq!(output.matches("this machine cannot run labs yet").count(), 1, "{output}");
    let report: Value = serde_json::from_slice(&broken("json").output().unwrap().stdout).unwrap();
    let chapters = report["chapters"].as_array().unwrap();
    assert!(chapters.len() > 1 && chapters.iter().all(|chapter| chapter["status"] == "error"), "{report:#}");
}

const SLOW_CHAPTER: &str = "# A lab

```console {step=command}
manager1$ sleep 2
```

```console {step=check}
manager1$ setsid sh -c 'sleep 2; touch /root/late' >/dev/null 2>&1 & sleep 0.3
```

```console {step=endless}
manager1$ sleep 600
```

```console {step=wrong}
manager1$ false
```
";

const SLOW_STEPS: &str = r#"
[[step]]
id = "command"
timeout = "1s"

[[step]]
id = "check"
needs = []
[[step.check]]
kind = "command"
run = "ls /root"
expect = { contains = "late" }
eventually = { timeout = "1s" }
words = "It's there."

[[step]]
id = "endless"
needs = []
timeout = "1s"

[[step]]
id = "wrong"
needs = []
"#;

#[test]
fn a_slow_machine_gets_longer_and_is_never_the_learners_fault() {
    needs!(Namespaces);
    const PASSED: i32 = 0;
    const STEP_FAILED: i32 = 1;
    const MACHINE_FAILED: i32 = 2;
    let learner = Learner::all(SLOW_CHAPTER, &lab_file(SLOW_STEPS)).next().unwrap();

    // These steps take 2 s, so they pass only if the slowdown stretches their 1 s timeouts.
    run(step_with_slowdown(&learner, "command", 1), STEP_FAILED);
    run(step_with_slowdown(&learner, "command", 10), PASSED);
    run(step_with_slowdown(&learner, "check", 10), PASSED);

    // An even slower machine is blamed for a timeout, but not for a command that fails.
    let output = run(step_with_slowdown(&learner, "endless", 11), MACHINE_FAILED);
    assert!(output.contains("11 times slower than labs need"));
    run(step_with_slowdown(&learner, "wrong", 11), STEP_FAILED);
}

/// Builds the command that runs one step as if the machine were `slowdown` times too slow.
fn step_with_slowdown(learner: &Learner, id: &str, slowdown: u32) -> Command {
    let mut command = learner.command(&["run", "7", "--step", id, "--format", "plain"]);
    command.env("SWARMLAB_SLOWDOWN", slowdown.to_string());
    command
}

#[test]
fn a_set_up_on_a_very_slow_machine_ignores_output_that_differs() {
    needs!(Namespaces);
    // The first command prints an ID that the chapter doesn't show, while the swarm is still working on the service.
    let chapter = "# A lab

```console {step=first}
manager1$ docker service create -d --name web --health-cmd false --health-start-period 1h swarmlab/web:1.0
manager1$ docker service rm web
web
```

```console {step=second}
manager1$ true
```
";
    let steps = "[[step]]\nid = 'first'\n[[step]]\nid = 'second'";
    let learner = Learner::all(chapter, &lab_file(steps)).next().unwrap();

    let mut start = learner.command(&["start", "7", "--at", "second"]);
    start.env("SWARMLAB_SLOWDOWN", "11");
    run(start, 0);
}

const UPDATE_CHAPTER: &str = "# A lab

```console {step=update}
manager1$ docker service create --quiet --name web --replicas 2 swarmlab/web:1.0 >/dev/null
manager1$ docker service update --detach --force --update-delay 2s web
web
manager1$ until docker service inspect web | grep -q UpdateStatus; do sleep 0.1; done
```

```console {step=look}
manager1$ docker service inspect --format '{{.UpdateStatus.State}}' web
completed
manager1$ echo last
last
```
";

const UPDATE_STEPS: &str = r#"
[[step]]
id = "update"

[[step]]
id = "look"
settle = { timeout = "60s" }
"#;

#[test]
fn every_command_of_a_settling_step_sees_a_finished_update() {
    needs!(Namespaces);
    Learner::all(UPDATE_CHAPTER, &lab_file(UPDATE_STEPS)).next().unwrap().says("run 7 --format plain", 0);
}

#[test]
fn a_large_cluster_learns_no_arp_entries_for_its_nodes() {
    needs!(Namespaces);
    let user = users().pop().unwrap();
    user.ok(&["cluster", "up", "c", "--managers", "1", "--workers", "11"]);

    // The third column has the flags: 0x2 for a learned entry, and 0x6 for a permanent one.
    let entries =
        || user.sh("worker1", "awk '/^10.77.0.[0-9][0-9]/ { print $3 }' /proc/net/arp | sort | uniq -c | xargs");
    let at_boot = entries();
    user.ok(&["cluster", "node", "c", "worker2", "kill"]);
    let without_one = entries();
    user.ok(&["cluster", "node", "c", "worker2", "start"]);
    let restarted = entries();
    user.ok(&["cluster", "down", "c"]);

    // worker1 has a permanent entry for each other node that is running.
    assert_eq!([at_boot.trim(), restarted.trim()], ["11 0x6"; 2]);
    assert!(without_one.contains("10 0x6"), "{without_one}");
}
