//! Checks, repair and replays cope with a stopped daemon, and see what a learner has changed on a node's disk.

use crate::support::Learner;

const CHAPTER: &str = "# A lab

```console {step=stop}
worker1$ systemctl stop docker.socket docker
```

```exercise {step=label}
Give `worker1`'s engine the label `disk=ssd` in `daemon.json`, and bring it back.
```

```exercise {step=reboot}
Write `tea` to `/srv/note` on `worker1`, and reboot it.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 1
heartbeat = "1s"

[[step]]
id = "stop"

[[step]]
id = "label"
kind = "exercise"
node = "worker1"
hints = ["`edit`"]
solution = ['worker1$ echo "{\"labels\": [\"disk=ssd\"]}" >/etc/docker/daemon.json', "worker1$ systemctl start docker"]
reset = ["worker1$ rm /etc/docker/daemon.json", "worker1$ systemctl stop docker.socket docker"]
[[step.check]]
kind = "api"
node = "worker1"
path = "/info"
select = "/Labels"
expect = ["disk=ssd"]
words = "The engine has the label."
[[step.check]]
kind = "file"
path = "/etc/docker/daemon.json"
expect = { contains = "disk=ssd" }
words = "The file has the label."
[[step.check]]
kind = "command"
run = "docker info -f {{.Labels}}"
expect = "[disk=ssd]"
words = "`docker info` shows it."

[[step]]
id = "reboot"
kind = "exercise"
node = "worker1"
hints = ["`reboot`"]
solution = ["worker1$ echo tea >/srv/note", "worker1$ reboot", "worker1$ docker ps"]
reset = ["worker1$ rm /srv/note"]
[[step.check]]
kind = "command"
run = "cat /swarmlab/host/srv/note && journalctl --list-boots | grep -c '^ -1 '"
expect = "tea\n1"
words = "The note has outlasted a reboot."
"#;

#[test]
fn a_lab_can_stop_a_daemon_edit_its_settings_and_reboot() {
    needs!(Namespaces);
    let learner = Learner::all(CHAPTER, LAB).last().unwrap();
    learner.says("run 7", 0);

    // The checks fail as the learner's, not as errors, and they don't start the daemon.
    learner.says("start 7 --at label", 0);
    learner.sh("worker1", "systemctl start docker.socket");
    let printed = learner.says("check label", 1);
    assert!(printed.contains("Docker isn't running on worker1"), "{printed}");
    assert!(learner.says("status", 0).contains("worker1: Docker isn't running"));

    learner.says("solve label", 0);
    learner.says("check label", 0);
    learner.says("reset label", 0);
    assert_eq!(learner.sh("worker1", "ls /etc/docker; systemctl is-active docker; true"), "inactive\n");
}
