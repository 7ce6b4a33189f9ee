//! Tests the settings that monitoring and logging stacks rely on, and how names resolve, against Docker's behavior.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use crate::clients::docker_client;
use crate::support::{Cluster, Terminal, eventually, users};

const TOOLS: &str = "swarmlab/tools:1.0";

/// Creates a service of one task, waits until it runs, and returns its container's ID.
fn service(c: &Cluster, name: &str, flags: &str, command: &str) -> String {
    c.ok(&format!("manager1 service create -d --name {name} {flags} {TOOLS} {command}"));
    c.until(&format!("manager1 ps -q -f name=^{name}\\."), |out| !out.is_empty())
}

#[test]
fn a_container_can_watch_its_node() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        c.ok("manager1 volume create data");
        c.user.sh("manager1", "mkdir -p /srv/later && echo tea >/var/lib/docker/volumes/data/_data/file");
        let mounts = "--mount type=bind,src=/,dst=/host,ro,bind-propagation=rslave \
                      --mount type=bind,src=/srv,dst=/private --mount type=bind,src=/var/lib/docker/volumes,dst=/volumes";
        let id = service(&c, "monitor", mounts, "sleep 1001");
        assert_eq!(c.ok(&format!("manager1 exec {id} cat /volumes/data/_data/file")), "tea");

        // A later mount on the node appears under the `rslave` mount, but not under the private one.
        c.user.sh("manager1", "mount -t tmpfs none /srv/later && touch /srv/later/new");
        assert_eq!(c.ok(&format!("manager1 exec {id} find /host/srv /private -name new")), "/host/srv/later/new");

        // Only `--pid host` shows the monitor's `sleep 1001`, and even that hides the daemon.
        let commands = "sh -c 'cat /proc/[0-9]*/cmdline 2>/dev/null; true'";
        let seen = c.ok(&format!("manager1 run --rm --pid host {TOOLS} {commands}"));
        assert!(seen.contains("1001") && !seen.contains("node-daemon"), "{seen:?}");
        assert!(!c.ok(&format!("manager1 run --rm {TOOLS} {commands}")).contains("1001"));

        // Without a PID namespace of its own, a container still takes its children with it.
        c.ok(&format!("manager1 run --rm --pid host {TOOLS} sh -c 'sleep 1002 >/dev/null 2>&1 &'"));
        assert!(!c.ok(&format!("manager1 run --rm --pid host {TOOLS} {commands}")).contains("1002"));
        c.refused(&format!("manager1 run --rm -v /srv:/srv:rshared {TOOLS} true"), 125, "rshared");
    }
}

#[test]
fn an_exec_gets_the_containers_groups_and_a_health_probe_is_an_exec() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok(&format!("manager1 run -d --name one --health-cmd true --health-interval 200ms {TOOLS} sleep 1000"));
    c.until("manager1 inspect -f {{.State.Health.Status}} one", |out| out == "healthy");
    let events = c.until("manager1 events --since 1h --until 0s -f container=one --format {{.Action}}", |out| {
        out.contains("health_status: healthy")
    });
    for action in ["exec_create: /bin/sh -c true", "exec_start: /bin/sh -c true", "exec_die"] {
        assert!(events.lines().any(|line| line == action), "{action} in {events}");
    }

    // An ordinary user without subordinate IDs has only one group.
    let c = Cluster::each(1, 0).next().unwrap();
    if c.user.sh("manager1", "cat /proc/self/gid_map").contains("65536") {
        c.ok(&format!("manager1 run -d --name two --group-add 4321 {TOOLS} sleep 1000"));
        assert!(c.ok("manager1 exec two id -G").contains("4321"));
    }
}

#[test]
fn log_drivers_keep_or_send_the_output() {
    needs!(Namespaces);
    let c = Cluster { user: users().pop().unwrap() };
    let shared = c.user.folder("shared");
    let collector = UnixDatagram::bind(shared.join("log")).unwrap();
    fs::set_permissions(shared.join("log"), fs::Permissions::from_mode(0o666)).unwrap();
    collector.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    c.user.ok(&["cluster", "up", "c", "--workers", "0", "--share", shared.to_str().unwrap()]);
    let talk = "sh -c 'echo hello; sleep 1000'";

    syslog_sends_and_keeps_the_output(&c, &collector, talk);
    gelf_sends_json_over_udp(&c);

    let id = service(&c, "none", "--log-driver none", talk);
    c.refused(&format!("manager1 logs {id}"), 1, "configured logging driver does not support reading");
    service(&c, "local", "--log-driver local --log-opt env=TEA -e TEA=assam", talk);
    c.until("manager1 service logs --details local", |out| out.contains("TEA=assam hello"));
}

fn syslog_sends_and_keeps_the_output(c: &Cluster, collector: &UnixDatagram, talk: &str) {
    let options = "--log-opt syslog-address=unixgram:///shared/log --log-opt syslog-facility=local0 --log-opt tag=shop";
    service(c, "syslog", &format!("--log-driver syslog {options}"), talk);

    let mut buffer = [0; 200];
    let length = collector.recv(&mut buffer).unwrap();
    let message = String::from_utf8_lossy(&buffer[..length]);
    // The priority is 8 times the facility (local0 is 16), plus the severity (info is 6).
    assert!(message.starts_with("<134>") && message.contains(" shop[") && message.ends_with("]: hello\n"), "{message}");
    c.until("manager1 service logs --raw syslog", |out| out == "hello");
}

fn gelf_sends_json_over_udp(c: &Cluster) {
    let options = "--log-opt gelf-address=udp://127.0.0.1:12201 --log-opt gelf-compression-type=none";
    let watch = format!(
        "timeout 60 tcpdump -i lo -c 1 -A udp port 12201 & docker run -d --log-driver gelf {options} {TOOLS} sh -c 'while sleep 0.2; do echo hello; done'; wait"
    );
    let captured = c.user.sh("manager1", &watch);
    assert!(captured.contains(r#""short_message":"hello""#), "{captured}");
    c.refused(&format!("manager1 run --log-driver gelf {TOOLS} true"), 125, "gelf-address is a required parameter");
}

#[test]
fn a_name_resolves_once_a_task_is_healthy() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    c.ok("manager1 network create -d overlay --attachable net");
    c.ok(&format!("manager1 run -d --name client --network net {TOOLS} sleep 1000"));
    let flags = "--network net --hostname db-{{.Task.Slot}} --constraint node.role==manager \
                 --health-cmd 'test -e /tmp/ready' --health-interval 200ms --health-start-period 1h";
    let id = service(&c, "db", flags, "sleep 1000");
    assert_ne!(c.docker("manager1 exec client nslookup db.").code, Some(0));
    c.ok(&format!("manager1 exec {id} touch /tmp/ready"));
    c.ok(&format!("worker1 run -d --name far --network net {TOOLS} sleep 1000"));
    for name in ["db.", "db-1."] {
        for client in ["manager1 exec client", "worker1 exec far"] {
            c.until(&format!("{client} nslookup {name}"), |out| out.contains("Address: 10.0."));
        }
    }
}

#[test]
fn services_run_on_the_nodes_own_networks() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 network create -d bridge --scope swarm --subnet 172.30.0.0/24 own");
    for (network, address) in [("host", "10.77.0.11"), ("bridge", "172.17.0."), ("own", "172.30.0.")] {
        let id = service(&c, &format!("on-{network}"), &format!("--network {network}"), "sleep 1000");
        let addresses = c.ok(&format!("manager1 exec {id} cat /proc/net/fib_trie"));
        assert!(addresses.contains(address), "{network}: {addresses}");
    }
    c.ok("manager1 service rm on-own");
    eventually("the network can be removed", || {
        let removed = c.docker("manager1 network rm own");
        if removed.code == Some(0) { Ok(()) } else { Err(removed.err) }
    });
    c.until("manager1 network ls -q -f name=^own$", str::is_empty);
}

#[test]
fn name_filters_are_regular_expressions() {
    needs!(Namespaces);
    let c = Cluster::plain(1);
    let node = |line: &str| c.ok(&format!("node1 {line}"));
    for name in ["web1", "myweb", "api"] {
        node(&format!("create --name {name} {TOOLS} true"));
        node(&format!("network create {name}"));
        node(&format!("volume create {name}"));
    }
    for list in ["ps -a --format {{.Names}}", "network ls --format {{.Name}}", "volume ls -q"] {
        assert_eq!(node(&format!("{list} -f name=^web")), "web1");
        assert_eq!(node(&format!("{list} -f name=api|web$")).lines().count(), 2);
        assert_eq!(node(&format!("{list} -f name=(")), "");
    }
}

#[test]
fn missing_programs_say_what_to_use_instead() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    assert!(c.user.sh("manager1", "! apt-get install vim 2>&1").contains("install the package there"));
    assert!(!c.ok("manager1 images --format {{.Size}}").lines().any(|size| size == "0B"));
}

/// A stack with many settings that two clients could order or normalize differently.
const STACK: &str = "\
services:
  web:
    image: swarmlab/web:1.0
    ports: ['8080:80', '53:53/udp']
    environment: {B: 1, B1: 2, A: ''}
    labels: [tier=front]
    networks: {front: {aliases: [shop]}, back: }
    volumes: ['data:/data', '/tmp:/node:ro']
    extra_hosts: {b: 10.0.0.2, a: 10.0.0.1}
    dns: 10.0.0.3
    cap_drop: [net_raw, CHOWN]
    ulimits: {nofile: 1000}
    stop_grace_period: 1s
    logging: {driver: local}
    healthcheck: {test: 'true', interval: 200ms}
    deploy: {restart_policy: {delay: 1s}}
  plain: {image: 'swarmlab/web:2.0'}
networks: {front: , back: }
volumes: {data: }
";

#[test]
fn redeploying_with_the_other_client_restarts_nothing() {
    needs!(Namespaces, DockerCli);
    let c = Cluster::one(1, 0);
    let file = c.user.folder("stack").join("stack.yml");
    fs::write(&file, STACK).unwrap();

    let deploy = format!("stack deploy --detach=true -c {} shop", file.display());
    let specs = || c.ok("manager1 service inspect -f '{{json .Spec}}' shop_web shop_plain");
    c.ok(&format!("manager1 {deploy}"));
    c.until("manager1 service ls --format {{.Replicas}}", |out| out == "1/1\n1/1");
    let specs_before = specs();
    let tasks_before = c.ok("manager1 stack ps -q shop");

    let theirs = docker_client(&c, &deploy);
    assert_eq!(theirs.code, Some(0), "{theirs:?}");
    assert_eq!(specs(), specs_before);

    c.ok(&format!("manager1 {deploy}"));
    assert_eq!(specs(), specs_before);
    assert_eq!(c.ok("manager1 stack ps -q shop"), tasks_before);
}

#[test]
fn a_link_gives_its_target_another_name_in_one_container() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 network create local");
    c.ok("manager1 network create -d overlay --attachable wide");

    for network in ["bridge", "local", "wide"] {
        let run = format!("manager1 run -d --network {network}");
        c.ok(&format!("{run} --name db-{network} {TOOLS} sleep 1000"));
        c.ok(&format!("{run} --name app-{network} --link db-{network}:store {TOOLS} sleep 1000"));

        await_link(&c, network);
        c.refused(&format!("manager1 exec db-{network} getent hosts store"), 2, "");

        // Another container takes the target's address.
        c.ok(&format!("manager1 kill db-{network}"));
        c.ok(&format!("{run} {TOOLS} sleep 1000"));
        c.ok(&format!("manager1 start db-{network}"));
        await_link(&c, network);
    }

    assert_eq!(c.ok("manager1 inspect -f {{.HostConfig.Links}} app-bridge"), "[/db-bridge:/app-bridge/store]");
    assert_eq!(c.ok("manager1 inspect -f {{.NetworkSettings.Networks.local.Links}} app-local"), "[db-local:store]");

    c.ok("manager1 network connect --link db-local:late local db-bridge");
    c.ok("manager1 exec db-bridge getent hosts late");

    c.ok("manager1 kill db-bridge");
    c.refused(
        &format!("manager1 run --rm --link db-bridge {TOOLS} true"),
        125,
        "cannot link to a non running container",
    );
    c.refused(&format!("manager1 run --rm --link nobody {TOOLS} true"), 125, "could not get container for nobody");
    c.refused(&format!("manager1 run --rm --link db-local:a,b {TOOLS} true"), 125, "invalid link alias");
}

/// Waits until the app on `network` resolves `store` to its database's current address.
fn await_link(c: &Cluster, network: &str) {
    let address =
        c.ok(&format!("manager1 inspect -f {{{{.NetworkSettings.Networks.{network}.IPAddress}}}} db-{network}"));
    c.until(&format!("manager1 exec app-{network} sh -c 'getent hosts store; true'"), |out| {
        out.split_whitespace().next() == Some(&address)
    });
}

#[test]
fn driver_options_name_and_configure_an_interface() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 network create local");
    c.ok("manager1 network create -d overlay --attachable wide");

    let name = "com.docker.network.endpoint.ifname=shop0";
    let sysctl = "com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME.log_martians=1";
    let configured =
        |id: &str| c.ok(&format!("manager1 exec {id} cat /proc/sys/net/ipv4/conf/shop0/log_martians")) == "1";

    for network in ["local", "wide"] {
        let flag = format!("--network name={network},driver-opt={name},driver-opt={sysctl}");
        let id = c.ok(&format!("manager1 run -d {flag} {TOOLS} sleep 1000"));
        assert!(configured(&id), "{network}");
        assert!(c.ok(&format!("manager1 inspect {id}")).contains("\"shop0\""));

        let id = c.ok(&format!("manager1 run -d {TOOLS} sleep 1000"));
        c.ok(&format!("manager1 network connect --driver-opt {name} --driver-opt {sysctl} {network} {id}"));
        assert!(configured(&id), "{network}");
        c.ok(&format!("manager1 restart -t 0 {id}"));
        assert!(configured(&id), "{network}");
    }

    let flag = format!("--network name=wide,driver-opt={name},driver-opt={sysctl}");
    let id = service(&c, "web", &flag, "sleep 1000");
    assert!(configured(&id));

    for (option, why) in
        [("sysctls=net.ipv4.ip_forward=1", "unrecognised network interface sysctl"), ("ifname=../all", "at most 15")]
    {
        let flag = format!("--network name=local,driver-opt=com.docker.network.endpoint.{option}");
        c.refused(&format!("manager1 run --rm {flag} {TOOLS} true"), 125, why);
    }
}

#[test]
fn the_options_of_builds_and_updates_take_effect_or_are_refused() {
    needs!(Namespaces, DockerCli);
    let c = Cluster { user: users().remove(0) };
    c.user.ok(&["cluster", "up", "c", "--workers", "0"]);
    build_options_apply_or_are_refused(&c);
    update_options_apply_or_are_refused(&c);
}

fn build_options_apply_or_are_refused(c: &Cluster) {
    let context = c.user.folder("context");
    let dockerfile = format!("FROM {TOOLS}\nRUN grep 192.0.2.7.*mirror /etc/hosts && ! grep eth0 /proc/net/dev\n");
    fs::write(context.join("Dockerfile"), dockerfile).unwrap();
    let build = |flags: &str| docker_client(c, &format!("build --no-cache {flags} {}", context.display()));

    // The `RUN` step needs both flags: it looks for the extra host and for the absence of `eth0`.
    for (flags, code) in
        [("--network none --add-host mirror:192.0.2.7", 0), ("--network none", 1), ("--add-host mirror:192.0.2.7", 1)]
    {
        let built = build(flags);
        assert_eq!(built.code, Some(code), "{flags}: {built:?}");
    }

    for (flag, name) in
        [("--memory 64m", "memory"), ("--ulimit nofile=9", "ulimits"), ("--platform linux/s390x", "s390x")]
    {
        let refused = build(flag);
        assert!(refused.err.contains(name) && refused.err.contains("not supported"), "{refused:?}");
    }
}

fn update_options_apply_or_are_refused(c: &Cluster) {
    c.ok(&format!("manager1 run -d --name one -m 64m --memory-swap 80m {TOOLS} sleep 1000"));
    let update = |flags: &str| docker_client(c, &format!("update {flags} one"));
    assert!(update("--blkio-weight 300").err.contains("BlkioWeight"));
    assert!(update("-m 128m").err.contains("update the memoryswap at the same time"));
    assert_eq!(update("-m 128m --memory-swap 160m").code, Some(0));

    // Without swap accounting, neither file exists.
    let read = "cat /sys/fs/cgroup/memory.swap.max /sys/fs/cgroup/memory/memory.memsw.limit_in_bytes 2>/dev/null; true";
    let limit = c.ok(&format!("manager1 exec one sh -c '{read}'"));
    // cgroup v2 limits the swap alone (32 MiB), and v1 limits memory plus swap (160 MiB).
    assert!(["", "33554432", "167772160"].contains(&limit.as_str()), "{limit}");
    assert_eq!(update("-m 150m").code, Some(0));
}

#[test]
fn every_node_has_an_editor_that_shows_how_to_leave_it() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let mut editor =
        Terminal::open(c.user.command(&["cluster", "exec", "c", "manager1", "edit", "shop.yml"]), (24, 80));
    editor.until("^S save | ^Q quit");
    editor.types("tea: 녹차\x13");
    editor.until("written to shop.yml");
    // F10.
    editor.types("\x1b[21~");
    assert_eq!(editor.finish(), Some(0));
    assert_eq!(c.user.sh("manager1", "cat shop.yml").trim_end(), "tea: 녹차");
    assert!(c.user.sh("manager1", "edit shop.yml 2>&1 || true").contains("needs a terminal"));
}

/// Builds an image whose first and last `COPY` create the same layer, and whose volume `/data` has an old file.
fn build_image_with_a_repeated_layer(c: &Cluster, name: &str) {
    let dockerfile = format!(
        "FROM {TOOLS}
         COPY a /file
         COPY b /file
         COPY a /file
         RUN mkdir /data && touch -d @1000 /data/old /data
         VOLUME /data"
    );
    c.user.sh("manager1", "mkdir /tmp/context && cd /tmp/context && echo a >a && echo b >b");
    c.user.sh("manager1", &format!("cd /tmp/context && echo '{dockerfile}' >Dockerfile && docker build -t {name} ."));

    let layers = c.ok(&format!("manager1 inspect -f '{{{{join .RootFS.Layers \" \"}}}}' {name}"));
    let layers: Vec<&str> = layers.split_whitespace().collect();
    let [.., first_copy, _, last_copy, _] = layers[..] else { panic!("{layers:?}") };
    assert_eq!(first_copy, last_copy);
}

#[test]
fn a_container_finds_what_public_images_expect() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        build_image_with_a_repeated_layer(&c, "own");

        // The last `COPY` wins. `/.dockerenv` exists, is empty, and doesn't count as a change.
        assert_eq!(c.ok("manager1 run --name one own cat /file /.dockerenv"), "a");
        assert!(!c.ok("manager1 diff one").contains("dockerenv"));

        // A new volume keeps the modification times from the image.
        assert_eq!(c.ok("manager1 run --rm own stat -c %Y /data /data/old"), "1000\n1000");

        c.ok("manager1 run --rm -v /var/run:/host/run own test -S /host/run/docker.sock");
        c.refused("manager1 run --rm --ulimit nofile=-1 own true", 125, "lower or remove this ulimit");

        // The seccomp filter (mode 2) applies even if new privileges are allowed.
        let status = "grep -E ^(NoNewPrivs|Seccomp): /proc/self/status";
        let allowed = c.ok(&format!("manager1 run --rm --security-opt no-new-privileges=false own {status}"));
        assert_eq!(allowed, "NoNewPrivs:\t0\nSeccomp:\t2");
    }
}

#[test]
fn replicas_that_start_together_see_the_whole_new_volume() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let fill = "RUN mkdir /data && cd /data && seq 1500 | xargs touch";
    c.user.sh("manager1", &format!("echo 'FROM {TOOLS}\n{fill}' | docker build -t own -"));
    c.ok("manager1 service create -d --name many --replicas 5 --mount src=new,dst=/data own sh -c 'ls /data | wc -l; sleep 1000'");
    let counts = c.until("manager1 service logs --raw many", |out| out.lines().count() == 5);
    assert_eq!(counts, ["1500"; 5].join("\n"));
}
