//! Programs other than ours: Compose, version 29 of Docker's CLI, and those that a node has stand-ins for.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use super::TOOLS;
use crate::clients::{LINES, compare_clients};
use crate::support::{Cluster, CommandResult, users};

const PROJECT: &str = "
services:
  web:
    build: .
    image: shop
    ports: ['8080:80']
    volumes: ['data:/data']
    networks: [default, front]
    links: ['stock:store']
    depends_on: {stock: {condition: service_healthy}}
  stock:
    image: swarmlab/web:2.0
    healthcheck: {test: 'curl -f localhost', interval: 200ms, retries: 100}
networks: {front: }
volumes: {data: }
";

#[test]
fn compose_builds_and_runs_a_project_in_a_node() {
    needs!(Namespaces, Program("docker-compose"));
    let c = Cluster::one(1, 0);
    let sh = |line: &str| c.user.sh("manager1", &format!("mkdir -p app && cd app && {line}"));
    sh(&format!("echo \"{PROJECT}\" >compose.yml"));
    sh("printf 'FROM swarmlab/web:1.0\nCOPY compose.yml /srv/\n' >Dockerfile");

    sh("docker compose up -d --build");
    assert!(sh("docker compose exec -T web curl -s store").contains("2.0"));
    assert!(sh("docker-compose logs stock").contains("listening on port 80"));

    // A second `up` recreates nothing.
    let containers = c.ok("manager1 ps -q");
    sh("docker compose up -d");
    assert_eq!(c.ok("manager1 ps -q"), containers);

    sh("docker compose down --volumes");
    assert_eq!(c.ok("manager1 ps -aq") + &c.ok("manager1 volume ls -q"), "");
}

#[test]
fn nodes_get_the_compose_plugin_in_the_users_own_directory() {
    needs!(Namespaces);
    for mut user in users() {
        let settings = user.folder("docker");
        // Many machines have a `docker-compose` that only calls `docker compose`.
        let install = "umask 022 && mkdir cli-plugins && cd cli-plugins && \
                       printf '#!/bin/sh\necho $DOCKER_BUILDKIT $*\nexec docker compose' >docker-compose && chmod +x *";
        assert!(Command::new("sh").args(["-c", install]).current_dir(&settings).status().unwrap().success());
        user.env.push(("DOCKER_CONFIG", settings.into()));
        let c = Cluster { user };
        c.user.ok(&["cluster", "up", "c", "--plain", "1"]);

        // The fake plugin prints `DOCKER_BUILDKIT` and its arguments. Its call back to `docker compose` must fail with
        // advice instead of looping.
        for (line, plugin_output) in
            [("docker -c far compose up -d", "0 --context far up -d\n"), ("docker-compose -v", "0 -v\n")]
        {
            let output = c.user.sh("node1", &format!("! {line} 2>&1"));
            assert!(output.starts_with(plugin_output), "{output}");
            assert!(output.contains("docker-compose-plugin") && output.contains("docker stack deploy"), "{output}");
        }
        assert!(c.user.sh("node1", "grep docker-compose /proc/mounts").contains(" ro,"));
    }
}

#[test]
fn curl_hands_what_it_lacks_to_the_machines_curl() {
    needs!(Namespaces, Program("curl"));
    let c = Cluster::plain(1);
    c.ok("node1 run -d --name web -p 8080:80 swarmlab/web:1.0");
    c.until("node1 exec web curl -sL localhost", |out| out.contains("1.0"));

    for (arguments, expected) in [
        ("-v localhost:8080", "> GET / HTTP/1.1"),
        ("-Lk -u a:b -X PUT -d a=b localhost:8080", "only GET and HEAD"),
        ("-i http://a:b@localhost:8080", "200 OK"),
        ("-w [%{num_redirects}] localhost:8080", "[0]"),
    ] {
        let output = c.user.sh("node1", &format!("curl -s {arguments} 2>&1"));
        assert!(output.contains(expected), "{arguments}: {output}");
    }
}

#[test]
fn every_stand_in_finds_the_real_program_or_says_to_install_it() {
    needs!(Namespaces);
    let c = Cluster::plain(1);
    let sh = |line: &str| c.user.sh("node1", line);
    sh("mkdir real && printf '#!/bin/sh\necho real $*' >program && chmod +x program");

    for name in lab_programs::APPLETS {
        let line = format!("PATH=/swarmlab/bin:/root/real {name} --unusual word 2>&1");
        assert!(sh(&format!("! {line}")).contains(&format!("install {name} on your own machine")));
        assert_eq!(sh(&format!("cp program real/{name} && {line}")), "real --unusual word\n");
    }
    assert_eq!(sh("cp program real/ssh && PATH=/swarmlab/bin:/root/real ssh elsewhere"), "real elsewhere\n");
}

#[test]
fn a_nodes_shells_run_none_of_the_machines_start_up_files() {
    needs!(Namespaces);
    let c = Cluster::plain(1);
    for options in ["-ic", "-lic"] {
        let line = format!("bash {options} 'command -v docker; dokcer' 2>&1 | tail -n 2");
        assert_eq!(c.user.sh("node1", &line), "/swarmlab/bin/docker\nbash: dokcer: command not found\n", "{options}");
    }
}

#[test]
fn administration_commands_work_or_name_the_labs_equivalent() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    assert_eq!(c.user.sh("worker1", "sudo -E A=b docker info -f {{.Name}}"), "worker1\n");

    for (line, advice) in [
        ("ssh -i key root@worker1 true", "swarmlab shell worker1"),
        ("scp file worker1:/tmp", "swarmlab cp FILE worker1:PATH"),
        ("docker-machine ssh worker1", "swarmlab shell worker1"),
        ("sudo -i", "already root"),
        ("sudo su -", "already root"),
    ] {
        let output = c.user.sh("manager1", &format!("! {line} 2>&1"));
        assert!(output.contains(advice), "{line}: {output}");
    }
}

#[test]
fn cli_29_with_buildx_builds_after_cluster_env() {
    needs!(Namespaces, Program("docker-29"), Program("docker-buildx"));
    let c = Cluster::one(1, 0);
    let home = c.user.folder("home");
    fs::create_dir(home.join("cli-plugins")).unwrap();
    symlink(docker_endpoint::find_plugin("docker-buildx").unwrap(), home.join("cli-plugins/docker-buildx")).unwrap();
    fs::write(home.join("Dockerfile"), format!("FROM {TOOLS}\nCOPY --link Dockerfile /srv/\n")).unwrap();

    let exports = c.user.ok(&["cluster", "env", "c"]);
    let script = format!("{exports}docker-29 buildx version; docker-29 build -t tea .; docker-29 system df");
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).current_dir(&home).env("DOCKER_CONFIG", &home);
    let done = CommandResult::of(shell.env_remove("DOCKER_BUILDKIT").env_remove("DOCKER_CONTEXT").output().unwrap());
    assert_eq!(done.code, Some(0), "{done:?}");
    assert_eq!(c.ok("manager1 run --rm tea ls /srv"), "Dockerfile");

    // The images share nearly all their bytes, and this version counts only the others as reclaimable.
    let images = done.out.lines().find(|line| line.starts_with("Images")).unwrap();
    assert!(images.ends_with("(0%)"), "{images}");
}

#[test]
fn cli_29_prints_the_same_as_our_client() {
    /// The lines whose output differs between Docker's versions 28 and 29. Ours follows 28.
    const CHANGED: [&str; 5] =
        ["images", "inspect nosuch", "service inspect nosuch", "system df", "version --format '{{json .Server}}'"];

    needs!(Namespaces, Program("docker-29"));
    compare_clients("docker-29", LINES.lines().filter(|line| !CHANGED.contains(line)));
}
