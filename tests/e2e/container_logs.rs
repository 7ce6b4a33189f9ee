//! Tests containers' log files, as root on a node finds and treats them.
#![allow(clippy::unwrap_used)]

use serde_json::Value;

use crate::support::Cluster;

const IMAGE: &str = "swarmlab/tools:1.0";

fn log_path(c: &Cluster, container: &str) -> String {
    c.ok(&format!("manager1 inspect --format {{{{.LogPath}}}} {container}"))
}

#[test]
fn a_log_is_a_file_that_root_can_read_truncate_and_replace() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let sh = |script: &str| c.user.sh("manager1", script).trim().to_owned();
        let id = c.ok(&format!("manager1 run -d --init --name talker {IMAGE} sh -c 'echo one; sleep infinity'"));
        c.until("manager1 logs talker", |out| out == "one");

        let path = log_path(&c, "talker");
        assert_eq!(path, format!("/var/lib/swarmlab/containers/{id}/{id}-json.log"));
        assert_eq!(sh("find /var/lib/docker/containers -type f -printf '%P\\n'"), format!("{id}/{id}-json.log"));
        let record: Value = serde_json::from_str(&sh(&format!("cat {path}"))).unwrap();
        assert_eq!([&record["log"], &record["stream"]], ["one\n", "stdout"]);

        sh(&format!("truncate -s 0 {path}"));
        assert_eq!(c.ok("manager1 logs talker"), "");
        sh("docker exec talker sh -c 'echo two >/proc/1/fd/1'");
        c.until("manager1 logs talker", |out| out == "two");

        // In the daemon's view, this link leads to the container's record.
        sh(&format!("ln -sf /var/lib/swarmlab/containers/{id}/record.state {path} && mkfifo {path}.1"));
        assert_eq!(c.ok("manager1 logs talker"), "");
        c.ok("manager1 restart talker");
        c.until("manager1 logs talker", |out| out == "one");
        assert_eq!(sh(&format!("stat -c %F {path}")), "regular file");

        c.ok("manager1 rm -f talker");
        assert_eq!(sh("ls -A /var/lib/docker/containers"), "");
    }
}

#[test]
fn each_driver_keeps_what_its_options_say() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let files_of = |name: &str, options: &str| {
        let id = c.ok(&format!("manager1 run -d --name {name} {options} {IMAGE} seq 2000"));
        c.ok(&format!("manager1 wait {name}"));
        let names =
            c.user.sh("manager1", &format!("find /var/lib/docker/containers -path '*/{id}/*' -printf '%f\\n' | sort"));
        names.replace(&id, "ID").split_whitespace().collect::<Vec<_>>().join(" ")
    };

    assert_eq!(
        files_of("rotated", "--log-opt max-size=10k --log-opt max-file=3"),
        "ID-json.log ID-json.log.1 ID-json.log.2"
    );
    let kept: Vec<u32> = c.ok("manager1 logs rotated").lines().map(|line| line.parse().unwrap()).collect();
    assert!(kept[0] > 1500 && kept.iter().copied().eq(kept[0]..=2000), "{kept:?}");
    assert_eq!(c.ok("manager1 logs --tail 200 rotated").lines().next(), Some("1801"));

    assert_eq!(files_of("single", "--log-opt max-size=10k"), "ID-json.log");
    assert_eq!(files_of("local", "--log-driver local --log-opt max-size=100k"), "container.log container.log.1");
    assert_eq!(c.ok("manager1 logs local").lines().count(), 2000);
    assert_eq!(files_of("silent", "--log-driver none"), "");
    assert_eq!([log_path(&c, "local"), log_path(&c, "silent")], ["", ""]);
}

#[test]
fn a_log_without_max_size_is_never_rotated() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok(&format!("manager1 run --name big {IMAGE} echo line"));
    let path = log_path(&c, "big");

    // A hole makes the file large without the time to write it.
    c.user.sh("manager1", &format!("truncate -s 200M {path}"));
    c.ok("manager1 start --attach big");
    let sizes = c.user.sh("manager1", &format!("stat -c %s {path}*"));
    assert!(sizes.trim().parse::<u64>().unwrap() >= 200 << 20, "{sizes}");
    assert_eq!(c.ok("manager1 logs big").lines().next(), Some("line"));
}

#[test]
fn a_log_fills_a_small_disk_until_it_is_truncated() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let sh = |script: &str| c.user.sh("manager1", script).trim().to_owned();
    c.user.ok(&["fault", "--cluster", "c", "disk", "manager1", "16M"]);
    c.ok(&format!("manager1 run -d --init --name flood {IMAGE} sleep infinity"));

    sh("docker exec flood sh -c 'head -c 4M /dev/zero >/proc/1/fd/1'");
    assert!(sh("df /").contains("100%"));
    assert!(sh("du -sm /var/lib/docker | cut -f 1").parse::<u32>().unwrap() >= 14);

    sh("truncate -s 0 /var/lib/docker/containers/*/*-json.log");
    sh("docker exec flood sh -c 'echo >/proc/1/fd/1; echo again >/proc/1/fd/1'");
    c.until("manager1 logs --tail 1 flood", |out| out == "again");
}
