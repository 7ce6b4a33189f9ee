//! A node's disk keeps what a real one keeps, and can fill up.

use super::{TOOLS, expect, fault, on_docker_engine, run, stop_and_resume, until};
use crate::release_0_2_0::unpack;
use crate::support::{Account, Cluster, CommandResult, users};

fn files_outlast_power(c: &Cluster) {
    let kept = "/srv/db/orders /etc/docker/note /etc/own /var/log/own /home/own /mnt/own /own/file";
    expect(c, &format!("docker run --rm -v /srv/db:/db {TOOLS} sh -c 'echo tea >/db/orders'"), 0, &[]);
    expect(c, &format!("mkdir /own; echo tea | tee {kept} /tmp/own /run/own; rm /etc/os-release"), 0, &[]);
    expect(c, "echo '10.9.8.7 db' >>/etc/hosts", 0, &[]);

    let check = || {
        assert_eq!(expect(c, &format!("cat {kept}"), 0, &[]), "tea\n".repeat(7));
        assert_eq!(expect(c, "ls /tmp/own /run/own /etc/os-release", 2, &[]).matches("No such file").count(), 3);
        expect(c, "cat /etc/hosts", 0, &["manager1", "10.9.8.7 db"]);
    };
    fault(c, "kill manager1");
    fault(c, "start manager1");
    check();
    stop_and_resume(c);
    check();
}

#[test]
fn files_outlast_a_power_cut_and_a_stop() {
    needs!(Namespaces);
    Cluster::each(1, 0).for_each(|c| files_outlast_power(&c));
}

#[test]
fn files_outlast_a_power_cut_and_a_stop_on_docker_engine() {
    needs!(Namespaces, Root, Program("dockerd"), Program("docker"));
    files_outlast_power(&on_docker_engine());
}

#[test]
fn df_and_du_see_one_disk() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let devices =
        expect(&c, "stat -c %d / /srv /var/log /root /var/lib/docker /var/lib/docker/volumes | sort -u", 0, &[]);
    assert_eq!(devices.lines().count(), 1, "{devices}");

    expect(
        &c,
        &format!("docker run --rm -v data:/data {TOOLS} dd if=/dev/urandom of=/data/file bs=1M count=3"),
        0,
        &[],
    );
    let used = expect(&c, "du -sxm /var/lib/docker | cut -f 1", 0, &[]);
    assert!(used.trim().parse::<u32>().unwrap() >= 3, "{used}");
}

#[test]
fn what_is_left_at_a_mount_point_leads_nowhere_at_the_next_boot() {
    needs!(Namespaces);
    for c in Cluster::each(1, 1) {
        // While a node boots, `/.state` has the disks of all nodes.
        let other = "/.state/nodes/worker1/home";
        let plant = format!(
            "ln -sf {other}/planted /root/.bashrc; mv /var /old-var; ln -s {other} /var; \
             umount -l /tmp && rmdir /tmp && ln -s {other} /tmp; ls -ld /var /tmp"
        );
        assert_eq!(expect(&c, &plant, 0, &[]).matches(other).count(), 2);
        fault(&c, "kill manager1");
        fault(&c, "start manager1");

        assert_eq!(run(&c, "worker1", "ls -A /root").1, ".bashrc\n.swarmlab-exits\n");
        expect(&c, "test ! -L /var && test ! -L /tmp && test -L /var.replaced-1 && docker info", 0, &[]);
    }
}

#[test]
fn a_small_disk_fills_up_and_lasts() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        expect(&c, "dd if=/dev/urandom of=/srv/old bs=1M count=10", 0, &[]);
        let refused = CommandResult::of(c.user.run(&["fault", "--cluster", "c", "disk", "manager1", "8M"]));
        assert!(refused.code == Some(2) && refused.err.contains("more than 8 MiB"), "{refused:?}");

        assert_eq!(fault(&c, "disk manager1 24M"), "manager1: has a disk of 24 MiB\n");
        expect(&c, "df -h / /var/lib/docker/volumes | grep -c ' 24M '; docker node ls", 0, &["2\n", "Leader"]);
        expect(&c, "dd if=/dev/urandom of=/var/log/filler bs=1M count=30", 1, &["No space left"]);
        expect(&c, "docker volume create data", 1, &[]);
        expect(&c, "echo mine >/root/notes", 0, &[]);

        for restart in [|c: &Cluster| drop([fault(c, "kill manager1"), fault(c, "start manager1")]), stop_and_resume] {
            restart(&c);
            expect(&c, "df -h / && du -m /srv/old && cat /root/notes", 0, &[" 24M ", "100%", "10\t", "mine"]);
        }
        assert!(fault(&c, "ls").contains("manager1: has a disk of 24 MiB"));

        expect(&c, "rm /var/log/filler && systemctl restart docker", 0, &[]);
        until(&c, "docker volume create data && docker node ls | grep Leader");
        fault(&c, "disk manager1 48M");
        expect(&c, "df -h /", 0, &[" 48M "]);
    }
}

#[test]
fn disks_of_version_1_are_resumed() {
    needs!(Namespaces);
    let account = Account::new(users().pop().unwrap());
    account.write("home.tar.gz", include_bytes!("../../fixtures/system-1/home.tar.gz"));
    unpack(&account, "home.tar.gz", ".");

    account.expect("cluster up play", 0, &[]);
    account.expect("fault --cluster play ls", 0, &["node2: has a disk of 16 MiB", "node2: Docker isn't running"]);
    for node in ["node1", "node2"] {
        let exec = |line: &str, parts| account.expect(&format!("cluster exec play {node} {line}"), 0, parts);
        exec("cat /srv/orders /etc/hosts", &["tea", "10.9.8.7 db"]);
        exec("journalctl -b -1", &["Started docker.service"]);
        exec("systemctl start docker", &[]);
        exec("docker info -f {{.Labels}}", &["disk=ssd"]);
    }
    account.expect("cluster down play", 0, &[]);
}
