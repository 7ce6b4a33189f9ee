//! A lab survives typos, crashes and full disks, and says what is wrong.
#![allow(clippy::unwrap_used)]

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{Cluster, eventually, users};

const TOOLS: &str = "swarmlab/tools:1.0";

fn await_fault_list(c: &Cluster, expected: &str) {
    eventually(expected, || {
        let list = c.user.ok(&["fault", "--cluster", "c", "ls"]);
        if list.contains(expected) { Ok(()) } else { Err(list) }
    });
}

fn await_replicas(c: &Cluster, expected: &str) {
    c.until("manager1 service ls --format {{.Replicas}}", |replicas| replicas == expected);
}

#[test]
fn service_logs_name_the_node_whose_lines_are_missing() {
    needs!(Namespaces);
    let c = Cluster::one(2, 1);
    c.ok(&format!("manager1 service create -d --name talk --mode global {TOOLS} sh -c 'echo hello; sleep 600'"));
    await_replicas(&c, "3/3");
    c.until("manager2 service logs talk", |log| log.lines().count() == 3);
    let worker = c.ok("worker1 info --format {{.Swarm.NodeID}}");

    c.power("worker1", "kill");
    let log = c.docker("manager2 service logs talk");
    assert_eq!((log.code, log.out.matches("hello").count()), (Some(1), 2), "{log:?}");
    assert!(log.err.contains("incomplete log stream"), "{log:?}");
    assert!(log.err.trim_end().ends_with(&format!("reasons: node {worker} is not available")), "{log:?}");
}

#[test]
fn a_huge_service_runs_up_to_the_container_limit() {
    needs!(Namespaces);
    let mut c = Cluster { user: users().pop().unwrap() };
    c.user.env.push(("SWARMLAB_MAX_CONTAINERS", "5".into()));
    c.user.ok(&["cluster", "up", "c", "--managers", "1", "--workers", "0"]);
    let create = "manager1 service create -d --name typo --stop-grace-period 0s --replicas 100000";

    // The service gets four of the five containers, and only one more task is created to wait for room.
    c.refused(&format!("{create} {TOOLS} sleep 600"), 0, "at most 4 of the 100000 replicas will run");
    await_replicas(&c, "4/100000");
    let tasks = c.until("manager1 service ps --no-trunc --format {{.Name}}:{{.Error}} typo", |tasks| {
        tasks.contains("container limit reached on 1 node")
    });
    assert_eq!(tasks.lines().count(), 5, "{tasks}");

    // The fifth container is left for the user.
    c.ok(&format!("manager1 run -d {TOOLS} sleep 600"));
    c.refused(&format!("manager1 run --rm {TOOLS} true"), 125, "limit of 5 running containers");

    // The limit outlasts a restart, and the room is free again after the removal.
    c.power("manager1", "kill");
    c.power("manager1", "start");
    c.until("manager1 ps -q", |containers| containers.lines().count() == 4);
    c.ok("manager1 service rm typo");
    c.ok(&format!("{create} --mode replicated-job {TOOLS} sleep 600"));
    await_replicas(&c, "4/100000 (0/100000 completed)");
    assert_eq!(c.ok("manager1 service ps -q typo").lines().count(), 5);
}

#[test]
fn a_crashed_daemon_is_reported_until_a_restart_succeeds() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        c.ok(&format!("manager1 service create -d {TOOLS} sleep 600"));
        await_replicas(&c, "1/1");
        let container = c.ok("manager1 ps -q");

        // While its configuration is damaged, the killed daemon (signal 9) fails every restart (code 1).
        let path = c.socket("manager1").with_file_name("daemon.json");
        let config = std::fs::read(&path).unwrap();
        std::fs::write(&path, "damaged").unwrap();
        kill(Pid::from_raw(c.daemon("manager1")), Signal::SIGKILL).unwrap();
        await_fault_list(&c, "manager1: the daemon isn't responding");
        eventually("the log shows the crash and a failed start", || {
            let log = c.user.ok(&["logs", "--cluster", "c", "manager1"]);
            if log.contains("status=9/KILL") && log.contains("status=1/FAILURE") { Ok(()) } else { Err(log) }
        });

        std::fs::write(&path, config).unwrap();
        await_replicas(&c, "1/1");
        await_fault_list(&c, "Nothing is broken");
        assert_eq!(c.ok("manager1 ps -q"), container);
        assert_eq!(c.user.ok(&["logs", "--cluster", "c", "manager1", "-n", "2"]).lines().count(), 2);
    }
}

#[test]
fn a_full_disk_is_named_and_the_lab_recovers() {
    needs!(Namespaces, Root);
    let c = Cluster { user: users().pop().unwrap() };
    let disk = c.user.state();

    // Only this thread and its children see the small disk.
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
    let options = format!("size=32m,mode=755,uid={0},gid={0}", c.user.uid().unwrap());
    mount(Some("disk"), &disk, Some("tmpfs"), MsFlags::empty(), Some(options.as_str())).unwrap();

    c.user.ok(&["cluster", "up", "c", "--managers", "1", "--workers", "0"]);
    c.ok(&format!("manager1 run -d --name idle {TOOLS} sleep 600"));
    c.ok(&format!("manager1 run -d --name talk {TOOLS} sleep 600"));

    let filler = disk.join("filler");
    std::io::copy(&mut std::io::repeat(0), &mut std::fs::File::create(&filler).unwrap()).unwrap_err();

    let write = c.feed("manager1 config create large -", &[b'x'; 100_000]);
    assert!(write.err.contains("The disk is full"), "{write:?}");
    c.refused("manager1 service ls", 1, "The disk is full");
    c.refused(&format!("manager1 run {TOOLS} true"), 125, "the disk is full");
    await_fault_list(&c, "is full; free some space");

    // A container survives output that can't be logged, and another can still be stopped.
    c.ok("manager1 exec talk sh -c 'seq 30000 >/proc/1/fd/1'");
    c.ok("manager1 stop -t 0 idle");

    std::fs::remove_file(filler).unwrap();
    await_fault_list(&c, "Nothing is broken");
    c.until("manager1 node ls --format {{.Status}}", |status| status == "Ready");
    c.ok(&format!("manager1 service create -d {TOOLS} sleep 600"));
    await_replicas(&c, "1/1");
    c.ok("manager1 exec talk sh -c 'echo alive >/proc/1/fd/1'");
    c.until("manager1 logs talk", |log| log.ends_with("alive"));

    c.user.ok(&["cluster", "down", "c"]);
    umount2(&disk, MntFlags::MNT_DETACH).unwrap();
}
