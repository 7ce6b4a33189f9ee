//! Features of the engine: mounts, limits, networks and builds.

use super::TOOLS;
use crate::support::{Cluster, eventually};

/// Creates a service of one task, waits until it runs, and returns its container's ID.
fn service(c: &Cluster, name: &str, rest: &str) -> String {
    c.ok(&format!("manager1 service create -d --name {name} {rest}"));
    c.until(&format!("manager1 ps -q -f name=^{name}\\."), |out| !out.is_empty())
}

#[test]
fn a_tmpfs_has_the_options_that_were_asked_for() {
    needs!(Namespaces);
    let c = Cluster::plain(1);

    // `expected` is how the options in `/proc/mounts` begin. Of two conflicting options, the later one wins.
    for (options, expected) in [
        ("", "rw,nosuid,nodev,noexec,relatime"),
        ("exec,suid,noatime,uid=0,gid=0", "rw,nodev,noatime"),
        (
            "exec,noexec,ro,size=1m,nr_inodes=50,mode=700",
            "ro,nosuid,nodev,noexec,relatime,size=1024k,nr_inodes=50,mode=700",
        ),
        ("ro,rw,dev,strictatime,size=1%", "rw,nosuid,nodev,noexec,size="),
    ] {
        let line = c.ok(&format!("node1 run --rm --tmpfs /scratch:{options} {TOOLS} grep /scratch /proc/mounts"));
        assert!(line.replace(",seclabel", "").contains(&format!("tmpfs {expected}")), "{options}: {line}");
    }

    assert_eq!(c.ok(&format!("node1 run --rm --tmpfs /scratch {TOOLS} stat -c %a /scratch")), "1777");
    c.refused(&format!("node1 run --tmpfs /scratch:fast {TOOLS} true"), 125, "invalid tmpfs option");
    c.refused(&format!("node1 run --tmpfs /scratch:uid=me {TOOLS} true"), 125, "tmpfs at /scratch");
}

#[test]
fn mounts_create_the_targets_of_dangling_links() {
    needs!(Namespaces);
    let c = Cluster::plain(1);
    let links =
        "ln -s /gone/deep /a; ln -s ../../../b /srv/up; ln -s lost /b; ln -s /d /c; ln -s e/file /d; ln -s x/../o /o";
    c.ok(&format!("node1 run --name links {TOOLS} sh -ec '{links}'"));
    c.ok("node1 commit links linked");

    let mounts = "-v state:/a/app --tmpfs /srv/up/t -v /etc/hostname:/c";
    let points = c.ok(&format!("node1 run --rm {mounts} linked cut -d ' ' -f 2 /proc/mounts"));
    for expected in ["/gone/deep/app", "/lost/t", "/e/file"] {
        assert!(points.lines().any(|point| point == expected), "{expected}: {points}");
    }

    c.refused("node1 run --rm -v state:/o/app linked true", 125, "failed to create /o/app");
}

#[test]
fn a_container_reads_its_limits_and_cannot_change_them() {
    needs!(Root);
    let c = Cluster::each(1, 0).next().unwrap();
    if c.ok("manager1 info -f {{.MemoryLimit}}") != "true" {
        return test_skip::skip("cgroups");
    }

    // Print each limit that can't be overwritten (cgroup v2 or v1), and then the container's cgroup path.
    let script = "cd /sys/fs/cgroup; for file in memory.max memory/memory.limit_in_bytes pids.max pids/pids.max; do \
                  test -e $file && ! echo 99 | tee $file >/dev/null && cat $file; done; cut -d : -f 3 /proc/self/cgroup | sort -u";
    for network in ["bridge", "host"] {
        let flags = format!("--network {network} -m 64m --pids-limit 50");
        assert_eq!(c.ok(&format!("manager1 run --rm {flags} {TOOLS} sh -c '{script}'")), "67108864\n50\n/");
    }

    let id = service(&c, "limited", &format!("--limit-memory 32m --limit-pids 40 {TOOLS} sleep 1000"));
    assert_eq!(c.ok(&format!("manager1 exec {id} sh -c '{script}'")), "33554432\n40\n/");
}

#[test]
fn a_task_reports_its_memory_and_swap_together() {
    needs!(Namespaces, Program("curl"));
    let c = Cluster::one(1, 0);

    // The total is the 32 MiB of memory plus the swap, which is as much again by default. -1 means unlimited.
    for (name, swap, total) in [("default", "null", "67108864"), ("some", "1048576", "34603008"), ("any", "-1", "-1")] {
        let spec = format!(
            r#"{{"Name": "{name}", "TaskTemplate": {{"ContainerSpec": {{"Image": "swarmlab/web:1.0"}},
                "Resources": {{"Limits": {{"MemoryBytes": 33554432}}, "SwapBytes": {swap}}}}}}}"#
        );
        let post = "curl -fsS --unix-socket /run/docker.sock -H 'Content-Type: application/json'";
        c.user.sh("manager1", &format!("{post} -d '{spec}' http://localhost/services/create"));

        let id = c.until(&format!("manager1 ps -q -f name=^{name}\\."), |out| !out.is_empty());
        assert_eq!(c.ok(&format!("manager1 inspect -f {{{{.HostConfig.MemorySwap}}}} {id}")), total);
    }
}

#[test]
fn a_services_swap_is_set_and_changed_with_flags() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let id = service(
        &c,
        "swapper",
        &format!("--limit-memory 32m --memory-swap 1m --memory-swappiness 0 {TOOLS} sleep 1000"),
    );
    assert_eq!(c.ok(&format!("manager1 inspect -f {{{{.HostConfig.MemorySwap}}}} {id}")), "34603008");

    c.ok("manager1 service update -d --memory-swap -1 swapper");
    let resources = c.ok("manager1 service inspect -f '{{json .Spec.TaskTemplate.Resources}}' swapper");
    assert!(resources.contains(r#""SwapBytes":-1,"MemorySwappiness":0"#), "{resources}");

    let mut old = c.command("manager1", &["service", "update", "--memory-swap", "0", "swapper"]);
    let refusal = old.env("DOCKER_API_VERSION", "1.51").output().unwrap();
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("requires API version 1.52"), "{refusal:?}");
}

#[test]
fn a_network_says_how_many_addresses_are_left() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 network create --subnet 10.9.0.0/24 --ip-range 10.9.0.128/25 --gateway 10.9.0.1 near");
    c.ok("manager1 network create --driver overlay --subnet 10.8.0.0/24 far");
    c.ok(&format!("manager1 run -d --network near {TOOLS} sleep 1000"));
    service(&c, "one", &format!("--network far {TOOLS} sleep 1000"));

    // Besides the first, the last and the gateway: a container, or a task, its virtual IP and the node's load balancer.
    for (name, subnet, used, free) in [("near", "10.9.0.0/24", 4, 126), ("far", "10.8.0.0/24", 6, 250)] {
        let shown: serde_json::Value =
            serde_json::from_str(&c.ok(&format!("manager1 network inspect {name}"))).unwrap();
        let expected = serde_json::json!({ "IPsInUse": used, "DynamicIPsAvailable": free });
        assert_eq!(shown[0]["Status"]["IPAM"]["Subnets"][subnet], expected);
    }
}

#[test]
fn events_come_in_the_format_that_the_client_accepts() {
    needs!(Namespaces, Program("curl"));
    let c = Cluster::one(1, 0);
    c.ok("manager1 volume create tea");
    for (version, accept, start) in
        [("1.51", "*/*", "json\r"), ("1.55", "*/*", "jsonl\r"), ("1.55", "application/json-seq", "json-seq\r")]
    {
        let get = format!("curl -si --unix-socket /run/docker.sock -H 'Accept: {accept}'");
        let answer =
            c.user.sh("manager1", &format!("{get} \"localhost/v{version}/events?until=$(($(date +%s) + 1))\""));
        assert!(answer.contains(&format!("application/{start}")), "{answer}");
        assert_eq!(answer.contains("\n\x1e{"), accept != "*/*", "{answer}");
    }
}

#[test]
fn only_the_exit_of_its_own_container_ends_a_task() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let id = service(&c, "one", &format!("--restart-condition none {TOOLS} sleep 1000"));
    c.until("manager1 service ps one --format {{.CurrentState}}", |out| out.starts_with("Running"));
    let task = c.ok("manager1 service ps -q --no-trunc one");

    // Two other containers exit: a copy of the task's container, and one with the task's label.
    c.ok(&format!("manager1 commit {id} copy"));
    c.ok("manager1 run copy true");
    assert_eq!(c.ok("manager1 ps -aq -f label=com.docker.swarm.task.id"), id);
    c.ok(&format!("manager1 run --rm -l com.docker.swarm.task.id={task} {TOOLS} true"));

    // Exits are reported in order, so one of the above would have completed the task before this fails it.
    c.ok(&format!("manager1 rm -f {id}"));
    let state = c.until("manager1 service ps one --format {{.CurrentState}}", |out| !out.starts_with("Running"));
    assert!(state.starts_with("Failed"), "{state}");
}

#[test]
fn a_service_listens_on_port_53_and_still_resolves_names() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 network create -d overlay net");
    let id = service(&c, "dns", "--no-healthcheck --network net -p 53:53 -p 53:53/udp swarmlab/web:1.0 --port 53");

    c.until(&format!("manager1 exec {id} curl -s dns:53"), |out| out.contains(&id));
    for client in ["curl -sm 2 manager1:53", "echo hello | nc -u -w 1 manager1 53"] {
        eventually("the published port answers", || {
            let answer = c.user.sh("manager1", &format!("{client} 2>&1 || true"));
            if answer.contains(&id) { Ok(()) } else { Err(answer) }
        });
    }
}

const SUBNET_PREFIXES: [(&str, &str); 2] = [("manager1", "10.91.0."), ("worker1", "10.92.0.")];
const INSPECT_NETWORK: &str =
    "network inspect -f '{{.Driver}} {{.ConfigOnly}} [{{.ConfigFrom.Network}}] {{len .Options}}'";

#[test]
fn a_network_takes_its_subnet_from_each_nodes_configuration() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    for (node, prefix) in SUBNET_PREFIXES {
        c.ok(&format!("{node} network create --config-only --subnet {prefix}0/24 plan"));
    }

    // The configuration survives a prune and a restart.
    c.ok("manager1 network prune -f");
    c.restart_daemon("worker1");
    assert_eq!(c.ok(&format!("worker1 {INSPECT_NETWORK} plan")), "null true [] 0");

    misuse_of_a_configuration_is_refused(&c);
    local_network_keeps_its_configuration_in_use(&c);
    swarm_network_has_a_different_subnet_on_each_node(&c);
}

fn misuse_of_a_configuration_is_refused(c: &Cluster) {
    c.refused(&format!("manager1 run --rm --network plan {TOOLS} true"), 125, "configuration-only network");
    c.refused("manager1 network create --config-from bridge other", 1, "does not exist");
    c.refused("manager1 network create --config-from plan --subnet 10.9.0.0/24 other", 1, "user-specified");
    c.refused("manager1 network create --config-only --internal other", 1, "operator fields");
}

fn local_network_keeps_its_configuration_in_use(c: &Cluster) {
    c.ok("manager1 network create --config-from plan local");
    assert_eq!(c.ok(&format!("manager1 {INSPECT_NETWORK} local")), "bridge false [plan] 0");
    c.refused("manager1 network rm plan", 1, "is in use");
    c.ok("manager1 network rm local");
}

fn swarm_network_has_a_different_subnet_on_each_node(c: &Cluster) {
    c.ok("manager1 network create --scope swarm --config-from plan wide");
    assert_eq!(c.ok(&format!("manager1 {INSPECT_NETWORK} wide")), "bridge false [plan] 0");

    c.ok("manager1 service create -d --name all --mode global --network wide swarmlab/web:1.0");
    for (node, prefix) in SUBNET_PREFIXES {
        let id = c.until(&format!("{node} ps -q"), |out| !out.is_empty());
        let address = c.ok(&format!("{node} inspect -f {{{{.NetworkSettings.Networks.wide.IPAddress}}}} {id}"));
        assert!(address.starts_with(prefix), "{node}: {address}");
    }

    c.ok("manager1 service rm all");
    c.until("worker1 network rm plan", |out| out == "plan");
}

#[test]
fn a_build_accepts_the_common_options_of_buildkit() {
    needs!(Namespaces);
    let c = Cluster::plain(1);
    let platform = c.ok("node1 version -f {{.Server.Os}}/{{.Server.Arch}}");
    let dockerfile = format!(
        "FROM --platform=$BUILDPLATFORM {TOOLS} AS first
ARG TARGETPLATFORM
RUN grep -q shop /etc/hosts && echo $TARGETPLATFORM >/built
FROM {TOOLS}
COPY --link --from=first /built /srv/
"
    );
    let build =
        |flags: &str| c.feed(&format!("node1 build -t tea --add-host shop=10.0.0.9 {flags} -"), dockerfile.as_bytes());

    let built = build(&format!("--progress=plain --load --network none --platform {platform}"));
    assert!(built.out.contains("Step 5/5"), "{built:?}");
    assert_eq!(c.ok("node1 run --rm tea cat /srv/built"), platform);

    assert_eq!(build("--progress quiet").out.trim(), c.ok("node1 inspect -f {{.Id}} tea"));
    assert!(build("--platform linux/s390x").err.contains("not supported"));
    assert!(build("--progress loud").err.contains("invalid progress mode"));
}
