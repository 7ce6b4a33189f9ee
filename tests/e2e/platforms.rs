//! Tests on imitations of other machines: other mount options, kernels, umasks, line endings and speeds.
//! `packaging/tests` has the tests on real kernels.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sys::stat::{Mode, umask};
use serde_json::Value;

use crate::support::{CommandResult, Learner, users};

/// The start of a `lab.toml` for one manager and one worker.
const HEAD: &str = "format_version = 1\ntitle = \"A lab\"\nslug = \"sample\"\n[cluster]\nmanagers = 1\nworkers = 1\n";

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
    needs!(Root);
    let read_only = "grep ' cgroup2\\? ' /proc/mounts | cut -d ' ' -f 2 | xargs -n 1 mount -o remount,bind,ro";
    for (mounts, limits) in [
        ("mount -o remount,bind,noatime /proc; mount -o remount,bind,noatime /sys", "ok"),
        ("mount -o remount,bind,strictatime,nodiratime /proc", "ok"),
        ("mount -t tmpfs -o noexec cache \"$XDG_CACHE_HOME\"", "ok"),
        ("mount -t tmpfs empty /sys/fs/cgroup", "note"),
        (read_only, "note"),
    ] {
        let user = users().remove(0);
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", &format!("{mounts}; exec \"$0\" \"$@\"")]);
        command.arg(user.command(&[]).get_program());
        command.env("SWARMLAB_STATE_DIR", user.state()).env("XDG_CACHE_HOME", user.folder("cache"));
        assert_eq!(doctor(command, ["published-port", "cgroups"]), ["ok", limits], "{mounts}");
    }
}

#[test]
fn connections_take_turns_on_a_kernel_without_fib_and_numgen() {
    needs!(Namespaces);
    // `listing`: netview shows the round-robin rule and says that the kernel has no numgen.
    // `turns`: at each of three addresses, six requests reach each of the three replicas twice.
    // `no-fib`: a set of local addresses replaces the fib expression.
    let chapter = r"# A lab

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

    let settle = "settle = { timeout = \"30s\" }";
    let steps = ["listing", "turns", "no-fib"].map(|id| format!("[[step]]\nid = \"{id}\"\n{settle}\n")).concat();
    let lab = format!("{HEAD}[[step]]\nid = \"create\"\n{steps}");

    for learner in Learner::all(chapter, &lab) {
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

#[test]
fn a_private_lab_from_windows_runs_under_any_umask() {
    needs!(Namespaces);
    let chapter = "\u{feff}# A lab\n\n```console {step=script}\nmanager1$ sh /lab/hello.sh \\\n> again\nhello again\n0022\n```\n\n\
                   ```exercise {step=file}\nMake a file.\n```\n";
    let lab = format!(
        "\u{feff}{HEAD}[[step]]\nid = \"script\"\n[[step]]\nid = \"file\"\nkind = \"exercise\"\nhints = [\"Use `touch`.\"]\n\
         solution = [\"manager1$ touch here\"]\nreset = [\"manager1$ rm here\"]\n\
         [[step.check]]\nkind = \"command\"\nrun = '''\ncd /root\nls\n'''\nexpect = {{ contains = \"here\" }}\nwords = \"It's there.\"\n"
    );

    for learner in Learner::all(&chapter.replace('\n', "\r\n"), &lab.replace('\n', "\r\n")) {
        let script = learner.home.join("labs/chapter-7/fixtures/hello.sh");
        fs::create_dir(script.parent().unwrap()).unwrap();
        fs::write(&script, "if true; then\r\n  echo hello \"$1\"\r\nfi\r\numask\r\n").unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o600)).unwrap();
        chown(&script, learner.user.uid(), learner.user.uid()).unwrap();

        let private = |line: &str| {
            let mut command = learner.command(&Vec::from_iter(line.split(' ')));
            // SAFETY: `umask` is async-signal-safe.
            unsafe {
                command.pre_exec(|| {
                    umask(Mode::from_bits_truncate(0o077));
                    Ok(())
                })
            };
            run(command, 0)
        };

        assert!(private("run 7 --format plain").contains("2 of 2 steps passed"));
        if learner.user.uid().is_none() {
            private("record 7");
            assert!(script.exists(), "converting the fixtures must leave the author's files alone");
        }

        private("start 7");
        let output = private("shell worker1 -- sh /lab/hello.sh there");
        private("stop --discard");
        assert!(output.contains("hello there"), "{output}");
    }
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

#[test]
fn a_slow_machine_gets_longer_and_is_never_the_learners_fault() {
    needs!(Namespaces);
    let chapter = "# A lab\n\n```console {step=command}\nmanager1$ sleep 2\n```\n\n\
                   ```console {step=check}\nmanager1$ setsid sh -c 'sleep 2; touch /root/late' >/dev/null 2>&1 & sleep 0.3\n```\n\n\
                   ```console {step=endless}\nmanager1$ sleep 600\n```\n\n```console {step=wrong}\nmanager1$ false\n```\n";
    let lab = format!(
        "{HEAD}[[step]]\nid = \"command\"\ntimeout = \"1s\"\n[[step]]\nid = \"check\"\nneeds = []\n\
         [[step.check]]\nkind = \"command\"\nrun = \"ls /root\"\nexpect = {{ contains = \"late\" }}\n\
         eventually = {{ timeout = \"1s\" }}\nwords = \"It's there.\"\n\
         [[step]]\nid = \"endless\"\nneeds = []\ntimeout = \"1s\"\n[[step]]\nid = \"wrong\"\nneeds = []\n"
    );

    let learner = Learner::all(chapter, &lab).next().unwrap();
    let step = |slowdown: &str, id: &str, code| {
        let mut command = learner.command(&["run", "7", "--step", id, "--format", "plain"]);
        command.env("SWARMLAB_SLOWDOWN", slowdown);
        run(command, code)
    };

    // The slowdown stretches the 1 s timeouts. Exit code 1 blames the step, and 2 blames the machine.
    step("1", "command", 1);
    step("10", "command", 0);
    step("10", "check", 0);
    assert!(step("11", "endless", 2).contains("11 times slower than labs need"));
    step("11", "wrong", 1);
}

#[test]
fn every_command_of_a_settling_step_sees_a_finished_update() {
    needs!(Namespaces);
    let chapter = "# A lab\n\n```console {step=update}\n\
        manager1$ docker service create --quiet --name web --replicas 2 swarmlab/web:1.0 >/dev/null\n\
        manager1$ docker service update --detach --force --update-delay 2s web\nweb\n\
        manager1$ until docker service inspect web | grep -q UpdateStatus; do sleep 0.1; done\n```\n\n\
        ```console {step=look}\nmanager1$ docker service inspect --format '{{.UpdateStatus.State}}' web\ncompleted\n\
        manager1$ echo last\nlast\n```\n";
    let lab = format!("{HEAD}[[step]]\nid = \"update\"\n[[step]]\nid = \"look\"\nsettle = {{ timeout = \"60s\" }}\n");
    Learner::all(chapter, &lab).next().unwrap().says("run 7 --format plain", 0);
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
    assert_eq!([at_boot.trim(), restarted.trim()], ["11 0x6"; 2]);
    assert!(without_one.contains("10 0x6"), "{without_one}");
}
