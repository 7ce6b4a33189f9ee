//! Tests volumes with real containers: persistence, initial content, removal, and that volumes are local to each node.
#![allow(clippy::unwrap_used)]

use crate::support::{Cluster, CommandResult};

#[test]
fn named_volume_outlives_containers_and_is_populated_from_the_image() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        sh(&c, "-v data:/srv", "echo kept > /srv/f");
        assert_eq!(sh(&c, "-v data:/srv:ro", "cat /srv/f"), "kept");
        c.refused("manager1 run --rm -v data:/srv:ro swarmlab/tools:1.0 touch /srv/g", 1, "Read-only file system");

        only_an_empty_volume_is_populated(&c);
        container_holds_its_volumes_until_it_is_removed(&c);

        c.refused("manager1 volume create x", 1, "volume name is too short");
        c.refused(
            "manager1 run --rm --mount type=bind,source=/nope,target=/x swarmlab/tools:1.0 true",
            125,
            "bind source path does not exist: /nope",
        );
        assert_eq!(c.ok("manager1 volume rm bare data etc"), "bare\ndata\netc");
    }
}

fn only_an_empty_volume_is_populated(c: &Cluster) {
    assert_eq!(sh(c, "-v etc:/etc", "grep -c ^root: /etc/passwd"), "1", "the image's files are copied in");
    assert_eq!(
        sh(c, "-v data:/etc", "ls /etc | grep -v -e hosts -e hostname -e resolv.conf"),
        "f",
        "only an empty volume is populated"
    );
    assert_eq!(
        sh(c, "--mount type=volume,source=bare,target=/etc,volume-nocopy", "ls /etc | grep -c passwd || true"),
        "0"
    );

    for mount in ["-v data:/etc", "--tmpfs /etc"] {
        assert!(
            sh(c, mount, "cat /etc/hosts /etc/resolv.conf").contains("localhost"),
            "Docker's files are mounted over {mount}"
        );
    }
}

fn container_holds_its_volumes_until_it_is_removed(c: &Cluster) {
    c.ok("manager1 run -d --name holder -v data:/srv -v /anon swarmlab/tools:1.0 sleep 1000");
    c.refused("manager1 volume rm data", 1, "remove data: volume is in use - [");

    // An anonymous volume's name is a 64-digit ID.
    let anonymous = c.ok("manager1 volume ls -q").lines().find(|name| name.len() == 64).map(str::to_owned).unwrap();
    c.ok("manager1 rm -f -v holder");
    c.refused(&format!("manager1 volume inspect {anonymous}"), 1, "no such volume");
}

/// Runs a script that must succeed in a new container, and returns its trimmed output.
fn sh(c: &Cluster, flags: &str, script: &str) -> String {
    c.ok(&format!("manager1 run --rm {flags} swarmlab/tools:1.0 sh -c '{script}'"))
}

#[test]
fn each_node_has_a_volume_of_its_own_for_the_same_service() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    c.ok("manager1 service create -q --name store --stop-grace-period 1s --constraint node.hostname==worker1 \
         --mount type=volume,source=data,target=/srv --mount type=tmpfs,target=/scratch,tmpfs-size=1m,tmpfs-mode=700 \
         swarmlab/tools:1.0 sleep 1000");

    let task = c.ok("worker1 ps -q -f name=store");
    c.ok(&format!("worker1 exec {task} sh -c 'echo here > /srv/f'"));
    assert_eq!(c.ok(&format!("worker1 exec {task} stat -f -c %T /scratch")), "tmpfs");
    assert_eq!(c.ok(&format!("worker1 exec {task} stat -c %a /scratch")), "700");
    assert_eq!(c.ok("manager1 volume ls -q"), "", "a volume is created only where a task runs");

    // The data doesn't follow the task to another node, but is still there when the task returns.
    c.ok("manager1 service update -q --constraint-rm node.hostname==worker1 --constraint-add node.hostname==manager1 store");
    let moved = c.ok("manager1 ps -q -f name=store");
    c.refused(&format!("manager1 exec {moved} cat /srv/f"), 1, "No such file");

    c.ok("manager1 service update -q --constraint-rm node.hostname==manager1 --constraint-add node.hostname==worker1 store");
    let back = c.until("worker1 ps -q -f name=store", |out| !out.is_empty());
    assert_eq!(c.ok(&format!("worker1 exec {back} cat /srv/f")), "here");

    c.ok("manager1 service rm store");
    c.until("worker1 ps -aq", str::is_empty);
    assert_eq!(c.ok("worker1 volume ls -q"), "data", "named volumes stay");
}

#[test]
fn volume_options_define_the_mount() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        tmpfs_volume_lasts_while_a_container_uses_it(&c);
        bind_volume_shares_a_directory_of_the_node(&c);
        bad_volume_options_are_refused(&c);
    }
}

fn tmpfs_volume_lasts_while_a_container_uses_it(c: &Cluster) {
    c.ok("manager1 volume create -o type=tmpfs -o device=tmpfs -o o=size=1m memory");
    assert_eq!(c.ok("manager1 volume inspect -f {{.Options.o}} memory"), "size=1m");
    c.ok("manager1 run -d --name one -v memory:/x swarmlab/tools:1.0 sh -c 'echo hi > /x/f; exec sleep 1000'");
    c.until("manager1 exec one cat /x/f", |out| out == "hi");
    assert_eq!(run_with_volume(c, "memory", "cat /x/f; stat -f -c %T /x").out, "hi\ntmpfs\n", "containers share it");

    // The volume keeps its size limit and contents when the daemon restarts.
    c.restart_daemon("manager1");
    let full = run_with_volume(c, "memory", "head -c 2000000 /dev/zero > /x/g; rm /x/g");
    assert!(full.err.contains("No space left"), "{full:?}");
    assert_eq!(run_with_volume(c, "memory", "cat /x/f").out, "hi\n");

    c.refused("manager1 volume rm memory", 1, "volume is in use");
    c.ok("manager1 rm -f one");
    assert_eq!(run_with_volume(c, "memory", "ls -A /x").out, "", "a tmpfs volume isn't persistent");
}

fn bind_volume_shares_a_directory_of_the_node(c: &Cluster) {
    c.user.sh("manager1", "mkdir /root/own && echo kept > /root/own/f");
    c.ok("manager1 service create -q --name store --mount type=volume,source=own,target=/x,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/root/own \
         --stop-grace-period 1s swarmlab/tools:1.0 sh -c 'cat /x/f > /x/g; exec sleep 1000'");
    assert_eq!(run_with_volume(c, "own", "cat /x/g").out, "kept\n");

    c.ok("manager1 service rm store");
    c.until("manager1 ps -aq", str::is_empty);
    c.ok("manager1 volume rm own memory");
    assert_eq!(c.user.sh("manager1", "cat /root/own/g").trim(), "kept", "the bind source isn't deleted");
}

fn bad_volume_options_are_refused(c: &Cluster) {
    c.ok("manager1 volume create -o type=none -o o=bind -o device=/no/such lost");
    let lost = run_with_volume(c, "lost", "true");
    assert!(lost.code == Some(127) && lost.err.contains("failed to mount local volume: mount /no/such:"), "{lost:?}");

    // A `proc` volume must fail to mount, because it would expose the daemon's namespaces.
    c.ok("manager1 volume create -o type=proc -o device=proc machine");
    assert_eq!(run_with_volume(c, "machine", "true").code, Some(125));
    c.refused("manager1 volume create -o foo=bar odd", 1, "create odd: invalid option: \"foo\"");
}

/// Runs a script in a new container that has the volume at `/x`.
fn run_with_volume(c: &Cluster, volume: &str, script: &str) -> CommandResult {
    c.docker(&format!("manager1 run --rm -v {volume}:/x swarmlab/tools:1.0 sh -c '{script}'"))
}

/// The expected messages are those of Docker 20.10.
#[test]
fn bad_mounts_are_rejected_with_docker_messages() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    for (mount, words) in [
        ("type=bind,src=rel,dst=/a", "invalid bind mount source, must be an absolute path: rel"),
        ("type=bind,src=/none,dst=/a", "bind source path does not exist: /none"),
        ("src=/abs,dst=/a", "invalid volume mount source, must not be an absolute path: /abs"),
        ("src=data,dst=rel", "invalid mount target, must be an absolute path: rel"),
        ("type=tmpfs,src=x,dst=/a", "invalid tmpfs source, source must be empty"),
    ] {
        let id = c.ok(&format!("manager1 service create -d --restart-condition none --mount {mount} swarmlab/web:1.0"));
        c.until(&format!("manager1 service ps --no-trunc {id}"), |out| out.contains("Rejected") && out.contains(words));
    }
}
