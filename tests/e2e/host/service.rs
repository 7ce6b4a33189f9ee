//! `systemctl`, `journalctl` and `reboot` do what they do on Debian.

use super::{WEB, expect, fault, on_docker_engine, run, stop_and_resume, until};
use crate::support::Cluster;

const CANNOT_CONNECT: &str = "Cannot connect to the Docker daemon";
const STARTED: &str = "systemd[1]: Started docker.service";

fn stops_and_starts(c: &Cluster) {
    expect(c, "systemctl status docker -n 200", 0, &["Active: active (running) since", "; enabled;", STARTED]);
    expect(c, &format!("docker run -d --name always --restart always {WEB}; docker run -d --name once {WEB}"), 0, &[]);
    expect(c, "systemctl restart docker", 0, &[]);
    until(c, "test \"$(docker ps --format {{.Names}})\" = always");

    // A client in the node starts the daemon again, and one outside doesn't.
    expect(c, "sudo systemctl stop docker", 0, &["its triggering units are still active"]);
    assert_ne!(c.docker("manager1 ps").code, Some(0));
    expect(c, "systemctl is-active docker", 3, &["inactive"]);
    assert!(fault(c, "ls").contains("manager1: Docker isn't running"));
    expect(c, "docker ps >/dev/null && systemctl is-active docker", 0, &["active"]);

    assert_eq!(expect(c, "systemctl stop docker docker.socket", 0, &[]), "");
    expect(c, "docker ps", 1, &[CANNOT_CONNECT]);
    expect(c, "service docker status", 3, &["Active: inactive (dead)", "Stopped docker.service"]);
    stop_and_resume(c);
    expect(c, "docker ps", 1, &[CANNOT_CONNECT]);

    fault(c, "start manager1");
    until(c, "docker node ls | grep Ready");
    assert_eq!(expect(c, "journalctl -u docker", 0, &[]).matches(STARTED).count(), 4);
}

fn an_invalid_file_needs_a_start(c: &Cluster) {
    // Docker 20.10 has no "invalid JSON: " between these. `daemon_json.rs` tests our whole message.
    let failure =
        ["unable to configure the Docker daemon with file /etc/docker/daemon.json: ", "invalid character '}'"];
    expect(c, r#"echo '{"labels": ["disk=ssd"],}' >/etc/docker/daemon.json"#, 0, &[]);
    expect(c, "systemctl restart docker", 1, &["Job for docker.service failed", "journalctl -xeu docker.service"]);
    expect(c, "systemctl status docker", 3, &["failed (Result: exit-code)", "status=1/FAILURE"]);
    expect(c, "journalctl -xeu docker.service", 0, &failure);

    // The node comes back without its daemon, so that the file can be repaired.
    for restart in [|c: &Cluster| drop([fault(c, "kill manager1"), fault(c, "start manager1")]), stop_and_resume] {
        restart(c);
        expect(c, "docker ps", 1, &[CANNOT_CONNECT]);
    }

    expect(c, "sed -i 's/,}/}/' /etc/docker/daemon.json && docker ps", 1, &[CANNOT_CONNECT]);
    expect(c, "systemctl start docker && docker info -f {{.Labels}}", 0, &["disk=ssd"]);
}

fn reboots(c: &Cluster) {
    expect(c, &format!("docker run -d --name always --restart always {WEB}; touch /tmp/old /srv/old"), 0, &[]);
    expect(c, "reboot", 0, &[]);
    expect(c, "test ! -e /tmp/old && test -e /srv/old && docker info >/dev/null", 0, &[]);
    until(c, "docker ps | grep always && docker node ls | grep Ready");
    expect(c, "journalctl -b -1 | tail -n 1; journalctl | grep -c '^-- Boot'", 0, &["Stopped docker.service", "\n1\n"]);

    expect(c, "systemctl disable docker docker.socket && shutdown -r now", 0, &["Removed"]);
    expect(c, "systemctl is-enabled docker; docker ps", 1, &["disabled", CANNOT_CONNECT]);
    expect(c, "systemctl enable --now docker && poweroff", 0, &["Created symlink", "swarmlab fault start manager1"]);
    crate::support::eventually("the node is off", || {
        Some(fault(c, "ls")).filter(|list| !list.contains("manager1: switched off")).map_or(Ok(()), Err)
    });
    fault(c, "start manager1");
    expect(c, "systemctl is-active docker", 0, &[]);
}

#[test]
fn the_daemon_stops_and_starts() {
    needs!(Namespaces);
    Cluster::each(1, 0).for_each(|c| stops_and_starts(&c));
}

#[test]
fn a_repaired_daemon_json_needs_a_start() {
    needs!(Namespaces);
    an_invalid_file_needs_a_start(&Cluster::one(1, 0));
}

#[test]
fn a_node_reboots_and_powers_off() {
    needs!(Namespaces);
    Cluster::each(1, 0).for_each(|c| reboots(&c));
}

#[test]
fn docker_engine_behaves_the_same() {
    needs!(Namespaces, Root, Program("dockerd"), Program("docker"));
    for test in [stops_and_starts, an_invalid_file_needs_a_start, reboots] {
        test(&on_docker_engine());
    }
}

#[test]
fn the_swarm_replaces_the_tasks_of_a_worker_that_reboots() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    c.ok(&format!("manager1 service create -d --name web -p 8080:80 --constraint node.role==worker {WEB}"));
    until(&c, "curl -sf -m 2 127.0.0.1:8080");
    let before = c.ok("worker1 ps -q");

    assert_eq!(run(&c, "worker1", "reboot").0, 0);
    c.until("worker1 ps -q", |now| !now.is_empty() && now != before);
    until(&c, "curl -sf -m 2 127.0.0.1:8080");
}

#[test]
fn journalctl_selects_and_follows() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    assert_eq!(expect(&c, "journalctl -u docker -n 2 --no-pager", 0, &[" manager1 "]).lines().count(), 2);
    expect(&c, "journalctl -u docker --since '10 minutes ago'", 0, &[STARTED, " dockerd: "]);
    for nothing in ["-u docker --until '1 day ago'", "-u ssh", "-p err"] {
        assert_eq!(expect(&c, &format!("journalctl {nothing}"), 0, &[]), "-- No entries --\n");
    }
    expect(&c, "journalctl --since breakfast", 1, &["Failed to parse timestamp: breakfast"]);
    expect(&c, "systemctl restart nginx", 5, &["Unit nginx.service could not be found"]);
    expect(&c, "systemctl --help; journalctl --help", 0, &["stand-in for systemctl", "stand-in for journalctl"]);

    let follow = "journalctl -fu docker >/tmp/out & until grep -q Started /tmp/out; do sleep 0.1; done; \
                  systemctl reload docker; timeout 60 sh -c 'until grep -q Reloaded /tmp/out; do sleep 0.1; done'";
    expect(&c, &format!("{follow}; code=$?; kill $!; exit $code"), 0, &[]);
}

#[test]
fn the_init_process_outlasts_clients_that_misbehave() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let daemon = c.daemon("manager1");
    // Some clients send nonsense, some never read their replies, and there are too many of them.
    let script = r#"$SIG{PIPE} = "IGNORE"; for $n (1..200) { socket(my $s, AF_UNIX, SOCK_SEQPACKET, 0); push @all, $s;
        connect($s, sockaddr_un("/run/swarmlab-init/service.sock")) or die $!;
        send($s, $n % 3 ? q({"ReadLog":0}) : "x" x 9000, MSG_DONTWAIT) for 1..($n % 7) * 200 } print "done""#;
    expect(&c, &format!("perl -MSocket -e '{script}'"), 0, &["done"]);

    expect(&c, "rm /run/swarmlab-init/*", 1, &["Read-only"]);
    until(&c, "systemctl is-active docker");
    assert_eq!(c.daemon("manager1"), daemon);
}
