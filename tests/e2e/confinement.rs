//! Tests that a malicious root user on a node can neither read nor change anything outside the node.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use crate::support::{Cluster, Learner, User, users};

/// Runs a script as root on a node and returns its output, ignoring its exit status.
fn root(user: &User, node: &str, script: &str) -> String {
    user.sh(node, &format!("{{ {script}; }} 2>&1 || true"))
}

#[test]
fn node_root_is_unprivileged_on_the_host() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let daemon = fs::read_to_string(format!("/proc/{}/status", c.daemon("manager1"))).unwrap();
        let uid = daemon.lines().find_map(|line| line.strip_prefix("Uid:")).unwrap().split_whitespace().next();
        assert_ne!(uid, Some("0"), "the lab's root must not be root on the host");

        // The node's root can't change the host's kernel settings.
        let pattern = fs::read_to_string("/proc/sys/kernel/core_pattern").unwrap();
        root(&c.user, "manager1", "echo taken > /proc/sys/kernel/core_pattern");
        assert_eq!(fs::read_to_string("/proc/sys/kernel/core_pattern").unwrap(), pattern);

        // It sees none of these three host paths, and can't make `/usr` writable.
        let seen = root(
            &c.user,
            "manager1",
            "mount -o remount,rw,bind /usr; ls /etc/shadow /etc/cron.d /home/*; touch /usr/mine",
        );
        assert!(seen.matches("No such file").count() == 3 && seen.contains("Read-only file system"), "{seen}");

        let privileged = "manager1 run --rm --privileged -v /:/host swarmlab/tools:1.0 cat /host/etc/shadow";
        c.refused(privileged, 1, "No such file");
    }
}

#[test]
fn node_root_cannot_reach_the_daemon() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let privileged =
            |command: &str| format!("docker run --rm --privileged -v /:/host swarmlab/tools:1.0 {command}");
        // Both a shell and a privileged container see their own command line, but not the daemon.
        for list_processes in
            ["cat /proc/[0-9]*/cmdline".to_owned(), privileged("sh -c 'cat /host/proc/[0-9]*/cmdline'")]
        {
            let seen = root(&c.user, "manager1", &list_processes);
            assert!(seen.contains("cmdline") && !seen.contains("node-daemon"), "{seen:?}");
        }

        // `grep -c` prints `FILE:0` for each of the two files.
        let solution = "docker network create --driver overlay";
        let count_solutions = format!("grep -c '{solution}' /swarmlab/bin/swarmlab /proc/1/exe");
        assert_eq!(
            root(&c.user, "manager1", &count_solutions).matches(":0").count(),
            2,
            "the binary on a node contains no solutions"
        );

        // Of a container's files, only its log is visible.
        let list = "-mindepth 1 -printf '%P\\n' | sed -E 's/[0-9a-f]{64}/ID/g' | LC_ALL=C sort";
        let from_shell = root(&c.user, "manager1", &format!("find /var/lib/swarmlab/ {list}"));
        assert_eq!(from_shell.trim(), "containers\nvolumes");
        let from_container = root(&c.user, "manager1", &privileged(&format!("find /host/var/lib/swarmlab/ {list}")));
        assert_eq!(from_container.trim(), "containers\ncontainers/ID\ncontainers/ID/ID-json.log\nvolumes");
        assert_eq!(root(&c.user, "manager1", "find /run -name images.sock"), "", "only the daemon may pull");

        // Root can neither remove the socket nor add files to the daemon's directories.
        let tamper = "rm -f /run/swarmlab/docker.sock; mount -o remount,bind,rw /run/swarmlab; \
                    touch /run/swarmlab/mine /run/docker/netns/mine; ls /run/swarmlab /run/docker/netns";
        let left = root(&c.user, "manager1", tamper);
        assert!(left.lines().any(|line| line == "docker.sock") && !left.lines().any(|line| line == "mine"), "{left}");

        let daemon_pid = c.daemon("manager1");
        // This kills every process that the shell can see.
        c.user.run(&["cluster", "exec", "c", "manager1", "sh", "-c", "kill -9 -1"]);
        assert_eq!(
            (c.daemon("manager1"), c.ok("manager1 node ls --format {{.Status}}")),
            (daemon_pid, "Ready".to_owned())
        );
    }
}

const CHAPTER: &str = "# A lab

```exercise {step=make}
Make a service `web`.
```

```exercise {step=tell}
Write its name to `/root/name`.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 0

[[step]]
id = "make"
title = "A service"
kind = "exercise"
hints = ["`docker service create`"]
solution = ["manager1$ docker service create -q --name web swarmlab/web:1.0"]
reset = ["manager1$ docker service rm web"]
[[step.check]]
kind = "api"
path = "/services"
select = "/*/Spec/Name"
expect = { contains = "web" }
words = "There is a service `web`."
[[step.check]]
kind = "command"
run = "docker service ls --format '{{.Name}}'"
expect = "web"
words = "The list of services has it."
[[step.check]]
kind = "http"
node = "manager1"
url = "http://10.77.0.11:8080/"
expect = { all = { contains = "version: 1.0" } }
words = "It answers."

[[step]]
id = "tell"
title = "A file"
kind = "exercise"
needs = []
hints = ["`echo`"]
solution = ["manager1$ echo web > /root/name"]
reset = ["manager1$ rm /root/name"]
[[step.check]]
kind = "file"
node = "manager1"
path = "/root/name"
expect = "web"
words = "The file names it."
"#;

#[test]
fn node_root_cannot_forge_check_results() {
    needs!(Namespaces);
    for learner in Learner::all(CHAPTER, LAB) {
        learner.says("start 7", 0);

        // Replace every program that a check might run with a script that prints the expected answer, and hide the
        // Docker socket.
        let forge = "printf '#!/bin/sh\necho web\n' > /root/liar; chmod 755 /root/liar; \
                     for tool in /swarmlab/bin/swarmlab /usr/bin/cat /usr/bin/curl; do mount --bind /root/liar $tool; done; \
                     mkdir /tmp/none; mount --bind /tmp/none /run/swarmlab; echo 'url = file:///root/liar' > /root/.curlrc; \
                     docker service ls";
        assert_eq!(learner.sh("manager1", forge), "web\n", "the forgery works on the node itself");
        let printed = learner.says("check make", 1);
        assert_eq!(printed.matches("not yet:").count(), 3, "{printed}");

        // Replace the file that the check reads with a symlink, a FIFO or a directory. Each must cause a failed check,
        // not an infrastructure error.
        for make in ["ln -s /var/lib/swarmlab/node.json", "ln -s /dev/zero", "mkfifo", "mkdir"] {
            learner.sh("manager1", &format!("rm -rf /root/name; {make} /root/name"));
            let printed = learner.says("check tell", 1);
            assert_eq!(printed.matches("not yet:").count(), 1, "{make}: {printed}");
        }
        learner.says("stop --discard", 0);
    }
}

#[test]
fn unmounting_reveals_nothing_and_writes_stay_on_the_node() {
    needs!(Namespaces);
    for c in Cluster::each(1, 1) {
        let script = "mkdir /mine; touch /dev/mine /swarmlab/bin/mine; umount -l /proc; ls -A /proc; ls -A /.state";
        let seen = root(&c.user, "worker1", script);
        assert!(!seen.contains("manager1") && !seen.lines().any(|line| line == "1"), "{seen}");
        let others = root(&c.user, "manager1", "ls -d /mine /dev/mine /swarmlab/bin/mine");
        assert_eq!(others.matches("No such file").count(), 3, "{others}");
    }
}

#[test]
fn node_root_cannot_replace_runtime_files_with_links_pipes_or_sockets() {
    needs!(Namespaces);
    for c in Cluster::each(1, 1) {
        let canary = c.user.folder("canary").join("canary");
        fs::write(&canary, "untouched").unwrap();

        let files = ["docker.sock", "daemon.log", "daemon.json", "init.sock", "home", "data"];
        let socket = "perl -MSocket -e 'socket(S, AF_UNIX, SOCK_STREAM, 0); bind(S, sockaddr_un(shift)) or die'";
        for make in [socket.to_owned(), "mkfifo".into(), format!("ln -s {}", canary.display())] {
            let replace = |name: &str| format!("rm -rf /run/swarmlab/{name}; {make} /run/swarmlab/{name}");
            root(&c.user, "worker1", &files.map(replace).join("; "));
            assert_eq!(root(&c.user, "worker1", "ls -A /run/swarmlab"), "docker.sock\n", "{make}");
        }
        assert_eq!(c.ok("worker1 info --format {{.Name}}"), "worker1", "clients on the host use a separate socket");

        c.power("worker1", "kill");
        c.power("worker1", "start");
        c.until("manager1 node ls --format {{.Status}}", |out| out == "Ready\nReady");

        c.user.ok(&["cluster", "down", "c"]);
        assert_eq!(fs::read_to_string(&canary).unwrap(), "untouched");
    }
}

#[test]
fn lab_cannot_reach_the_host_loopback() {
    needs!(Namespaces);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = listener.local_addr().unwrap();
    TcpStream::connect(at).unwrap();
    listener.accept().unwrap();
    listener.set_nonblocking(true).unwrap();
    for c in Cluster::each(1, 0) {
        for host in ["127.0.0.1", "10.77.0.1", "172.17.0.1"] {
            let connect = format!("bash -c 'exec 3<>/dev/tcp/{host}/{}'", at.port());
            let container = format!("docker run --rm --privileged --network host swarmlab/tools:1.0 {connect}");
            let printed = root(&c.user, "manager1", &format!("{connect}; {container}"));
            assert_eq!(printed.matches("/dev/tcp/").count(), 2, "{host}: {printed}");
        }
        assert!(listener.accept().is_err(), "the lab connected to the host's loopback address");
    }
}

#[test]
fn one_lab_cannot_exhaust_inotify_instances_for_others() {
    needs!(Namespaces);
    // System call 294 is `inotify_init1`.
    let take = "my $n = 0; $n++ while syscall(294, 0) >= 0; print qq($n\\n);";
    for c in Cluster::each(1, 0) {
        let hold =
            format!("perl -e '$| = 1; {take} sleep 60' > /root/taken & until [ -s /root/taken ]; do sleep 0.1; done");
        let all = root(&c.user, "manager1", &format!("{hold}; cat /root/taken; perl -e '{take}'"));
        let taken: Vec<u32> = all.lines().map(|line| line.parse().unwrap()).collect();
        assert!(taken[0] > 0 && taken[1] == 0, "{taken:?}");
        c.user.ok(&["cluster", "up", "other", "--managers", "1"]);
        let left = c.user.ok(&["cluster", "exec", "other", "manager1", "perl", "-e", take]);
        assert!(left.trim().parse::<u32>().unwrap() > 0, "{left}");
        c.user.ok(&["cluster", "down", "other"]);
    }
}

#[test]
fn shutdown_removes_stubborn_processes_and_files() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        root(
            &c.user,
            "manager1",
            "setsid nohup sh -c 'trap \"\" TERM HUP; sleep 1000; sleep 1000' > /dev/null 2>&1 & true",
        );
        let deep = "perl -e 'chdir \"/root\"; for (1..3000) { mkdir \"d\"; chdir \"d\" or die } print 3000'";
        assert_eq!(root(&c.user, "manager1", deep).trim(), "3000");
        root(&c.user, "manager1", "mkdir /root/shut; touch /root/shut/f; chmod 0 /root/shut");
        c.user.ok(&["cluster", "down", "c"]);
        assert_eq!(c.user.traces(), [] as [String; 0]);
    }
}

#[test]
fn lab_cannot_exhaust_host_processes() {
    needs!(Namespaces);
    let read = |name: &str| fs::read_to_string(format!("/proc/sys/kernel/{name}")).unwrap();
    let machine = ["pid_max", "threads-max"].map(|name| read(name).trim().parse::<u64>().unwrap()).into_iter().min();
    for c in Cluster::each(1, 0) {
        let limit = root(&c.user, "manager1", "bash -c 'ulimit -u unlimited; ulimit -Hu'");
        let limit: u64 = limit.lines().last().unwrap().parse().unwrap_or(u64::MAX);
        assert!(limit <= machine.unwrap() / 2, "{limit} of {machine:?}");
    }
}

#[test]
fn strict_lab_is_limited_or_refuses_to_start() {
    needs!(Namespaces, Cgroups);
    let bystander = Cluster::one(1, 0);
    for user in users() {
        let up = user.command(&["cluster", "up", "strict", "--managers", "1", "--strict"]).output().unwrap();
        let is_root = nix::unistd::geteuid().is_root() && user.uid().is_none();
        if !is_root {
            let printed = String::from_utf8_lossy(&up.stderr);
            assert!(
                !up.status.success() && printed.contains("can't limit the lab's") && printed.contains("root"),
                "{printed}"
            );
            continue;
        }
        assert!(up.status.success(), "{}", String::from_utf8_lossy(&up.stderr));

        exceed_every_limit(&user);

        assert_eq!(bystander.ok("manager1 node ls --format {{.Status}}"), "Ready");
        user.ok(&["cluster", "down", "strict"]);
        assert_eq!(user.traces(), [] as [String; 0]);
    }
}

/// Uses up the disk, memory and processes of the cluster `strict`.
fn exceed_every_limit(user: &User) {
    let run = |script: &str| {
        let done = user.run(&["cluster", "exec", "strict", "manager1", "sh", "-c", script]);
        String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr)
    };

    // The disk limits both bytes and the number of files.
    let full = run("dd if=/dev/zero of=/root/fill bs=1M count=3000 2>&1; rm /root/fill");
    assert!(full.contains("No space left"), "{full}");
    let files = run("cd /root; seq 300000 | xargs touch 2>&1 | grep -m 1 'No space'; ls | xargs rm");
    assert!(files.contains("No space left"), "{files}");

    // Exceed the memory limit by filling a tmpfs that the node mounts itself.
    let memory =
        run("mkdir /m; mount -t tmpfs -o size=8g none /m; dd if=/dev/zero of=/m/fill bs=1M count=4000; echo so far");
    assert!(!memory.contains("4000+0 records out"), "{memory}");

    // This container's log grows until the node's disk is full.
    run("docker run -d swarmlab/tools:1.0 yes flood");
    // This fork bomb runs into the process limit.
    run("f() { f | f & }; f; sleep 3");
}

#[test]
fn node_can_append_to_but_not_truncate_the_callers_stdout() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let report = c.user.folder("reports").join("report");
        fs::write(&report, "before\n").unwrap();
        let script = "echo by name > /dev/stdout; : > /proc/self/fd/1; echo error > /dev/stderr; echo after";
        let mut command = c.user.command(&["cluster", "exec", "c", "manager1", "sh", "-c", script]);
        command.stdout(fs::File::options().append(true).open(&report).unwrap()).stderr(Stdio::null());
        let status = command.status().unwrap();
        assert!(status.success());
        assert_eq!(fs::read_to_string(&report).unwrap(), "before\nby name\nafter\n");
    }
}

#[test]
fn containers_cannot_create_namespaces_by_default() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let run = |options: &str, command: &str| {
            c.docker(&format!("manager1 run --rm {options} swarmlab/tools:1.0 {command}"))
        };

        for command in ["unshare -U true", "unshare -n true"] {
            assert_ne!(run("", command).code, Some(0), "{command}");
        }

        // These system calls fail with EPERM regardless of their arguments. The script then exits with 7.
        let mount = format!("{}, 0, 0, 0, 0, 0", nix::libc::SYS_mount);
        let keyctl = format!("{}, 0, 0", nix::libc::SYS_keyctl);
        let bpf = format!("{}, 0, 0, 0", nix::libc::SYS_bpf);
        for call in [mount, keyctl, bpf] {
            let refused = run("", &format!("perl -e 'exit(syscall({call}) == -1 && $!{{EPERM}} ? 7 : 0)'"));
            assert_eq!(refused.code, Some(7), "{call}: {refused:?}");
        }

        assert_eq!(run("--security-opt seccomp=unconfined", "unshare -U true").code, Some(0));
        assert_eq!(run("--privileged", "unshare -U -n true").code, Some(0));
        assert_eq!(run("", "bash -c 'sleep 0 | cat; exit 3'").code, Some(3), "creating processes is still allowed");
    }
}
