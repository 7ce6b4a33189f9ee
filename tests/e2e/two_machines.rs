//! Tests `swarmlab node` with two simulated machines, which are network namespaces joined by a veth pair. They share
//! this machine's file system. The test needs root.
#![allow(clippy::unwrap_used)]

mod daemon_json;
mod laptop_networks;
mod pids;

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use test_skip::Capability::{LocalDisk, Ptrace};

use crate::support::{binary, eventually};

/// Two simulated machines, which are removed on drop.
struct Laptops {
    home: tempfile::TempDir,
}

/// A running `swarmlab node` process.
struct Node {
    process: Child,
    /// The process's output up to the point at which the node was ready.
    output: String,
}

impl Laptops {
    /// Creates the machines, or prints the reason and returns `None` if that isn't possible.
    fn new() -> Option<Self> {
        if !(test_skip::require_root()
            && [LocalDisk, Ptrace].into_iter().all(test_skip::require)
            && test_skip::require_program("ip"))
        {
            return None;
        }
        let laptops = Self { home: tempfile::Builder::new().prefix("lap-").tempdir_in("/tmp").unwrap() };
        let [one, two] = [1, 2].map(|number| laptops.namespace(number));
        for name in [&one, &two] {
            ip(&format!("netns add {name}"));
        }
        ip(&format!("link add eth0 netns {one} type veth peer name eth0 netns {two}"));
        for (number, name) in [(1, &one), (2, &two)] {
            ip(&format!("-n {name} address add 192.168.77.{number}/24 dev eth0"));
            ip(&format!("-n {name} link set lo up"));
            ip(&format!("-n {name} link set eth0 up"));
        }
        Some(laptops)
    }

    fn namespace(&self, number: u8) -> String {
        format!("{}-{number}", self.home.path().file_name().unwrap().to_string_lossy())
    }

    fn socket(&self, number: u8) -> PathBuf {
        self.home.path().join(format!("{number}.sock"))
    }

    /// Returns the `swarmlab node` command for machine `number`. The command uses the state directory and socket of
    /// machine `files`, which may be a different machine.
    fn command(&self, number: u8, files: u8) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.namespace(number))).arg(binary());
        command.args(["node", "--name", &format!("laptop{number}"), "--state-dir"]);
        command.arg(self.home.path().join(files.to_string())).arg("--socket").arg(self.socket(files));
        command.stdin(Stdio::null());
        command
    }

    fn start(&self, number: u8) -> Node {
        self.start_with(number, &[])
    }

    fn start_with(&self, number: u8, env: &[(&str, &str)]) -> Node {
        let mut process =
            self.command(number, number).envs(env.iter().copied()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut output = String::new();
        while !output.contains("Ctrl-C to stop the node") {
            output += &lines.next().unwrap_or_else(|| panic!("laptop{number} did not start: {output}")).unwrap();
            output.push('\n');
        }
        Node { process, output }
    }

    fn docker(&self, number: u8, line: &str) -> Result<String, String> {
        let mut command = Command::new(binary());
        command.args(["docker", "-H", &format!("unix://{}", self.socket(number).display())]).args(line.split(' '));
        let output = command.output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    fn ok(&self, number: u8, line: &str) -> String {
        self.docker(number, line).unwrap_or_else(|why| panic!("laptop{number}: docker {line}: {why}"))
    }

    fn until(&self, number: u8, line: &str, fact: impl Fn(&str) -> bool) {
        eventually(line, || match self.docker(number, line) {
            Ok(out) if fact(&out) => Ok(()),
            Ok(printed) | Err(printed) => Err(printed),
        });
    }

    /// Returns the PIDs in a machine's network namespace. Containers have their own network namespaces, so the list
    /// includes each container's supervising shim process but not the container's processes.
    fn processes(&self, number: u8) -> String {
        ip(&format!("netns pids {}", self.namespace(number)))
    }

    fn daemon(&self, number: u8) -> Option<Pid> {
        let processes = self.processes(number);
        let daemon = processes.lines().find(|pid| {
            let arguments = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            arguments.contains("node-daemon")
        });
        daemon.map(|pid| Pid::from_raw(pid.parse().unwrap()))
    }

    /// Returns the names of a machine's network interfaces.
    fn interfaces(&self, number: u8) -> Vec<String> {
        let listed = ip(&format!("-n {} -o link show", self.namespace(number)));
        listed
            .lines()
            .map(|line| {
                line.split([' ', '@', ':']).find(|w| w.parse::<u32>().is_err() && !w.is_empty()).unwrap().to_owned()
            })
            .collect()
    }
}

impl Drop for Laptops {
    fn drop(&mut self) {
        for number in [1, 2] {
            ip(&format!("netns delete {}", self.namespace(number)));
        }
    }
}

impl Node {
    fn end(mut self, signal: Signal) -> Option<i32> {
        kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
        self.process.wait().unwrap().code()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.process.id().cast_signed()), Signal::SIGTERM);
        let _ = self.process.wait();
    }
}

fn ip(line: &str) -> String {
    let output = Command::new("ip").args(line.split(' ')).output().unwrap();
    assert!(output.status.success(), "ip {line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn two_machines_form_one_swarm_and_are_left_as_they_were() {
    let Some(laptops) = Laptops::new() else { return };
    let manager = laptops.start(1);
    let worker = laptops.start(2);

    // Form the swarm with the command that the node suggests.
    let init_flags = manager.output.lines().find_map(|line| line.trim().strip_prefix("docker swarm init")).unwrap();
    assert_eq!(init_flags, " --advertise-addr 192.168.77.1", "{}", manager.output);
    laptops.ok(1, &format!("swarm init{init_flags}"));
    let token = laptops.ok(1, "swarm join-token -q worker");
    laptops.ok(2, &format!("swarm join --token {token} 192.168.77.1:2377"));

    overlay_network_spans_both_machines(&laptops);
    second_node_is_refused(&laptops);

    // Ctrl-C leaves the machine as it was, and the node rejoins when it starts again.
    assert_eq!(worker.end(Signal::SIGINT), Some(0));
    assert_eq!(laptops.processes(2), "");
    assert_eq!(laptops.interfaces(2), ["lo", "eth0"]);
    let restarted_worker = laptops.start(2);
    assert!(restarted_worker.output.contains("still a member of its previous swarm"), "{}", restarted_worker.output);
    laptops.until(1, "node ls --format {{.Status}}", |out| out == "Ready\nReady");
    laptops.until(1, "service ls --format {{.Replicas}}", |out| out == "2/2");

    kill_and_restart_the_manager(&laptops, manager);
}

fn overlay_network_spans_both_machines(laptops: &Laptops) {
    laptops.ok(1, "network create -d overlay --attachable shop");
    laptops.ok(1, "service create -d --name web --replicas 2 --network shop --limit-memory 64m swarmlab/web:1.0");
    laptops.until(1, "service ls --format {{.Replicas}}", |out| out == "2/2");
    let nodes = laptops.ok(1, "service ps web --format {{.Node}}");
    assert!(nodes.contains("laptop1") && nodes.contains("laptop2"), "{nodes}");
    laptops.ok(1, "run -d --name customer --network shop swarmlab/tools:1.0 sleep 1000");
    for slot in ["slot: 1", "slot: 2"] {
        laptops.until(1, "exec customer curl -s http://web", |out| out.contains(slot));
    }
}

/// A second node on machine 2 fails, both with the running node's files (2) and with new ones (3).
fn second_node_is_refused(laptops: &Laptops) {
    for (files, why) in [(2, "choose another --socket"), (3, "this machine is already a node")] {
        let refused = laptops.command(2, files).output().unwrap();
        assert_eq!(refused.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&refused.stderr).contains(why), "{refused:?}");
    }
}

fn kill_and_restart_the_manager(laptops: &Laptops, manager: Node) {
    // None of a node's processes outlives `swarmlab node`, even if that command is killed with SIGKILL.
    manager.end(Signal::SIGKILL);
    eventually("the first machine's processes end", || match laptops.processes(1) {
        none if none.is_empty() => Ok(()),
        left => Err(left),
    });

    // The next `swarmlab node` cleans up what the killed process left behind.
    let manager = laptops.start(1);
    laptops.until(1, "service ls --format {{.Replicas}}", |out| out == "2/2");
    assert_eq!(manager.end(Signal::SIGTERM), Some(0));
    assert_eq!(laptops.interfaces(1), ["lo", "eth0"]);
}

#[test]
fn a_crashed_daemon_is_restarted_and_finds_its_containers() {
    let Some(laptops) = Laptops::new() else { return };
    let node = laptops.start(1);
    laptops.ok(1, "swarm init --advertise-addr 192.168.77.1");
    laptops.ok(1, "service create --name web swarmlab/web:1.0");
    let container = laptops.ok(1, "ps -q");

    for _ in 0..2 {
        let crashed = laptops.daemon(1).unwrap();
        kill(crashed, Signal::SIGKILL).unwrap();
        eventually("a new daemon starts", || {
            laptops.daemon(1).filter(|daemon| *daemon != crashed).map(drop).ok_or_else(|| laptops.processes(1))
        });
        laptops.until(1, "service ls --format {{.Replicas}}", |out| out == "1/1");
        assert_eq!(laptops.ok(1, "ps -q"), container);
    }

    assert_eq!(node.end(Signal::SIGINT), Some(0));
    assert_eq!(laptops.processes(1), "");
    assert_eq!(laptops.interfaces(1), ["lo", "eth0"]);
}

#[test]
fn a_daemon_that_cannot_start_is_reported_instead_of_restarted() {
    let Some(laptops) = Laptops::new() else { return };

    let refused = laptops.command(1, 1).args(["--label", "=no-name"]).output().unwrap();

    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("the node did not start"), "{refused:?}");
}

#[test]
fn a_node_asks_docker_hub_itself_for_an_image() {
    let Some(laptops) = Laptops::new() else { return };

    // The machine has no route out. A proxy on its loopback interface records the request, and refuses it.
    let requests = start_refusing_proxy(&laptops);

    let _node = laptops.start_with(
        1,
        &[("HTTPS_PROXY", "http://127.0.0.1:3128"), ("NO_PROXY", ""), ("no_proxy", ""), ("SWARMLAB_OFFLINE", "")],
    );
    let error = laptops.docker(1, "pull nginx").unwrap_err();
    let request_line = requests.try_recv().ok().map(|head| head[0].clone());
    assert_eq!(request_line.as_deref(), Some("CONNECT registry-1.docker.io:443 HTTP/1.1"), "{error}");
}

/// Starts a proxy on port 3128 of the first machine. The channel receives the lines of each request's head.
fn start_refusing_proxy(laptops: &Laptops) -> std::sync::mpsc::Receiver<Vec<String>> {
    // `setns` moves the calling thread, so bind on a separate one.
    let namespace = std::fs::File::open(format!("/run/netns/{}", laptops.namespace(1))).unwrap();
    let listen = move || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        std::net::TcpListener::bind("127.0.0.1:3128").unwrap()
    };
    let proxy = std::thread::spawn(listen).join().unwrap();

    let (send, requests) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for mut client in proxy.incoming().flatten() {
            let head: Vec<String> =
                BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let _ = send.send(head);
            let _ = std::io::Write::write_all(&mut client, b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
        }
    });
    requests
}
