//! Runs Docker's CLI and swarmlab's against the same node, and expects the same output, errors and exit codes.
#![allow(clippy::unwrap_used)]

use std::process::Command;

use crate::support::{Cluster, CommandResult, words};

/// Command lines that are read-only or fail.
pub const LINES: &str = "\
node ls
node ls -q
node ls --filter role=worker
node ps --no-trunc manager1
node inspect --pretty worker1
node inspect worker1 manager1
node inspect nosuch
node demote manager1
node rm worker1
service ls
service ls --format json
service ps web
service ps --no-trunc web
service ps nosuch
service inspect web
service inspect --pretty web
service inspect nosuch
service scale nosuch=1
service rm nosuch
service logs --raw talk
service logs nosuch
swarm join-token worker
swarm join-token cook
swarm init
swarm join --token x 10.77.0.11
swarm leave
images
images -q --no-trunc
image inspect swarmlab/web:1.0
image inspect nosuch
history swarmlab/web:1.0
rmi nosuch
ps -a
ps -a --no-trunc
ps -aq --filter name=plain
ps --filter nosuch=1
inspect plain
inspect -f {{.State.Status}} plain
inspect -f {{.Nope}} plain
inspect nosuch
logs plain
logs -t plain
logs --tail 1 plain
logs nosuch
port plain
wait nosuch
stop nosuch
kill nosuch
rm plain
exec plain nosuch
exec plain sh -c 'exit 9'
diff plain
diff nosuch
cp plain:/etc/passwd -
cp plain:/etc/nosuch -
cp nosuch:/etc -
cp a b
cp plain:/a plain:/b
export nosuch
pause nosuch
unpause plain
update plain
update --memory 1k plain
commit nosuch
commit -c 'RUN x' plain
import /nosuch
system df
system df -v
run --rm swarmlab/tools:1.0 nosuch
run --rm swarmlab/tools:1.0 /etc
run --rm swarmlab/tools:1.0 echo hi
run --nosuch
network ls
network inspect bridge
volume ls
volume inspect nosuch
info --format '{{json .Swarm}}'
version --format '{{json .Server}}'
tag nosuch x
nosuch";

#[test]
fn both_clients_print_the_same_output() {
    needs!(Namespaces, DockerCli);
    compare_clients("docker", LINES.lines());
}

/// Asserts that our client and `program` answer each line alike.
pub fn compare_clients<'a>(program: &str, lines: impl Iterator<Item = &'a str>) {
    let c = Cluster::one(1, 1);
    c.ok("manager1 service create -d --name web --replicas 2 swarmlab/tools:1.0 sleep 1000");
    c.ok("manager1 service create -d --name talk --restart-condition none swarmlab/tools:1.0 echo word");
    c.ok("manager1 run -d --name plain swarmlab/tools:1.0 sh -c 'echo one; echo two; exec sleep 1000'");
    c.until("manager1 service ls --format {{.Replicas}}", |out| out.contains("2/2"));
    c.until("manager1 service ps talk --format {{.CurrentState}}", |out| out.starts_with("Complete"));
    c.until("manager1 logs plain", |out| out == "one\ntwo");

    let different: String = lines.filter_map(|line| difference(program, &c, line)).collect();
    assert!(different.is_empty(), "{different}");
}

/// Runs a line with our client and with `program`, and returns both outputs if they differ.
fn difference(program: &str, c: &Cluster, line: &str) -> Option<String> {
    // An age such as "2 minutes ago" may change between running the two clients, so try up to three times.
    let mut report = String::new();
    for _ in 0..3 {
        let mut ours = c.command("manager1", &[]);
        ours.args(words(line)).envs((program == "docker").then_some(("DOCKER_API_VERSION", "1.51")));
        let ours = show(CommandResult::of(ours.output().unwrap()));
        let theirs = show(run_client(program, c, line));
        if without_seconds(&ours) == without_seconds(&theirs) {
            return None;
        }
        report = format!("== docker {line}\n-- docker:\n{theirs}\n-- ours:\n{ours}\n");
    }
    Some(report)
}

#[test]
fn docker_client_waits_for_an_update_and_reports_a_rollback() {
    needs!(Namespaces, DockerCli);
    let c = Cluster::one(1, 1);
    c.ok("manager1 service create -d --name web --replicas 3 --update-delay 1s --update-monitor 1s swarmlab/web:1.0");
    c.until("manager1 service ls --format {{.Replicas}}", |out| out == "3/3");
    let done = docker_client(&c, "service update --image swarmlab/web:2.0 web");
    assert_eq!(done.code, Some(0), "{done:?}");
    let images = "manager1 service ps web --filter desired-state=running --format {{.Image}}";
    assert_eq!(c.ok(images), ["swarmlab/web:2.0"; 3].join("\n"));

    // Make the rollback slow enough for the client to notice, by having it replace a task and then monitor that task
    // for a second.
    c.ok("manager1 service update -d --update-failure-action rollback --rollback-monitor 1s web");
    let done = docker_client(&c, "service update --image swarmlab/web:1.0 --args=--nosuch web");
    // The client polls, so it may report either the start or the completion of the rollback.
    assert!(done.out.contains("\nrollback: "), "{done:?}");
    assert_eq!(c.ok(images), ["swarmlab/web:2.0"; 3].join("\n"));
}

/// The `cp` commands to run with each client. `AT` is a directory on the host, and `IN` is one in the container.
const COPIES: &str = "\
cp AT/from one:IN
cp AT/from one:IN
cp AT/from/. one:IN
cp AT/from/a one:IN/b
cp AT/from/a one:IN/nosuch/
cp AT/from/a one:IN/nosuch/c
cp AT/from one:IN/b
cp AT/from/link one:IN/link
cp -L AT/from/link one:IN/followed
cp one:IN AT/out
cp one:IN AT/out
cp one:IN/. AT/content
cp one:IN/b AT/out/
cp one:IN/b AT/nosuch/
cp one:IN/b AT/nosuch/b
cp one:IN AT/from/a
cp one:IN/link AT/link
cp -L one:IN/link AT/followed
cp one:/nosuch AT/x
cp AT/nosuch one:/
diff one
exec one find IN";

#[test]
fn copies_and_builds_of_both_clients_are_the_same() {
    needs!(Namespaces, DockerCli);
    let c = Cluster::one(1, 0);
    let ours = copy_and_build(&c, |line| c.docker(&format!("manager1 {line}")));
    let theirs = copy_and_build(&c, |line| docker_client(&c, line));

    let different: Vec<_> = ours.lines().zip(theirs.lines()).filter(|(ours, theirs)| ours != theirs).collect();
    assert!(ours == theirs, "{different:#?}\n{ours}\n-- docker:\n{theirs}");
}

/// Runs [`COPIES`] and a build with one client. Returns its output, the files on the host and the image's layers.
fn copy_and_build(c: &Cluster, run: impl Fn(&str) -> CommandResult) -> String {
    let dir = tempfile::tempdir().unwrap();
    let dir_path = dir.path().to_str().unwrap();
    write_source_files(dir_path);

    c.ok("manager1 run -d --name one swarmlab/tools:1.0 sleep 1000");
    let mut printed = String::new();
    for line in COPIES.lines() {
        // `AT` stands for the directory on the host, and `IN` for one in the container.
        let done = run(&line.replace("AT", dir_path).replace("IN", "/srv/in"));
        // Docker's client sometimes logs an extra line when a copy is rejected, so filter out log lines.
        let shown = show(done).replace(dir_path, "AT");
        let shown: Vec<&str> = shown.lines().filter(|line| !line.starts_with("time=")).collect();
        printed.push_str(&format!("== {line}\n{}\n", shown.join("\n")));
    }

    // List each file's path, type and link target.
    let found = Command::new("find").args([dir_path, "-printf", "%P %y %l\n"]).output().unwrap();
    let mut found: Vec<String> = String::from_utf8_lossy(&found.stdout).lines().map(str::to_owned).collect();
    found.sort();

    let built = run(&format!("build --no-cache -q -t built:1 {dir_path}/from"));
    assert_eq!(built.code, Some(0), "{built:?}");
    let layers = c.ok("manager1 inspect -f '{{json .RootFS.Layers}}' built:1");

    c.ok("manager1 rm -f one");
    format!("{printed}\n{}\n{layers}", found.join("\n"))
}

/// Creates the build context `from`. The directory becomes world-writable, because the clients run as different users.
fn write_source_files(dir_path: &str) {
    let script = "cd $0 && chmod 777 . && mkdir -p from/d/deep from/junk && echo a > from/a && echo b > from/d/deep/b && \
        ln -s a from/link && echo junk > from/.dockerignore && chmod -R a+rX,a+w . && \
        printf 'FROM scratch\\nCOPY . /all/\\nCOPY d/ link /some/\\n' > from/Dockerfile && \
        find from -exec touch -h -d @1700000000 {} +";
    assert!(Command::new("sh").args(["-c", script, dir_path]).status().unwrap().success());
}

/// Masks ages that are shown in seconds, because on a busy machine the second client always runs at least a second
/// after the first.
fn without_seconds(text: &str) -> String {
    let mut words: Vec<String> = text.split(' ').map(str::to_owned).collect();
    for at in 1..words.len() {
        if words[at].starts_with("second") && words[at - 1].parse::<u32>().is_ok() {
            words[at - 1] = "N".repeat(words[at - 1].len());
        }
    }
    words.join(" ")
}

/// Runs a command line with Docker's own client.
pub fn docker_client(c: &Cluster, line: &str) -> CommandResult {
    run_client("docker", c, line)
}

fn run_client(program: &str, c: &Cluster, line: &str) -> CommandResult {
    let mut command = Command::new(program);
    command.args(words(line)).env("DOCKER_HOST", format!("unix://{}", c.socket("manager1").display()));
    // swarmlab doesn't support BuildKit. Turn it off, so that Docker's client doesn't add a notice about BuildKit to
    // its output.
    command.env("DOCKER_BUILDKIT", "0");
    CommandResult::of(command.env("DOCKER_CONFIG", "/nonexistent").env_remove("DOCKER_CONTEXT").output().unwrap())
}

fn show(done: CommandResult) -> String {
    format!("{}{}exit {:?}", done.out, done.err, done.code)
}
