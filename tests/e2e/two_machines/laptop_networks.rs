//! Tests `swarmlab node` on machines that have a firewall, or whose address changes.

use std::fs::{self, File};
use std::process::Command;

use nix::sys::signal::Signal;

use super::{Laptops, Node};
use crate::support::eventually;

impl Laptops {
    /// Runs a script in a machine's network namespace.
    fn sh(&self, number: u8, script: &str) -> Result<String, String> {
        let namespace = format!("--net=/run/netns/{}", self.namespace(number));
        let output = Command::new("nsenter").args([&namespace, "sh", "-ec", script]).output().unwrap();
        if output.status.success() { Ok(String::from_utf8(output.stdout).unwrap()) } else { Err(format!("{output:?}")) }
    }

    /// Starts the first machine's node, and returns it with its warnings.
    fn start_with_warnings(&self) -> (Node, String) {
        let path = self.home.path().join("output");
        let file = File::create(&path).unwrap();
        let process = self.command(1, 1).stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        let node = Node { process, output: String::new() };

        let output = || fs::read_to_string(&path).unwrap();
        eventually("the node starts", || if output().contains("Ctrl-C") { Ok(()) } else { Err(output()) });
        (node, output())
    }

    fn publish_on_first(&self, options: &str) {
        self.ok(1, "swarm init --advertise-addr 192.168.77.1");
        self.ok(1, &format!("service create -d {options} -p 8080:80 swarmlab/web:1.0"));
    }

    fn await_published_port(&self) {
        eventually("the port answers", || self.sh(2, "curl --noproxy '*' -sSf -m 2 192.168.77.1:8080").map(drop));
    }

    fn set_address(&self, number: u8, address: &str) {
        self.sh(number, &format!("ip address flush dev eth0; ip address add {address}/24 dev eth0")).unwrap();
    }
}

#[test]
fn a_node_passes_a_drop_policy_and_restores_the_machine_even_after_a_kill() {
    needs!(Program("iptables"), Program("curl"));
    let Some(laptops) = Laptops::new() else { return };
    let setup = "iptables -P FORWARD DROP; iptables -A FORWARD -o docker_gwbridge -j DROP; cd /proc/sys/net/ipv4
                 echo 0 >ip_forward; echo 0 >conf/all/accept_redirects; echo 1 >conf/lo/forwarding";
    laptops.sh(1, setup).unwrap();
    let settings = "iptables -S; cd /proc/sys/net; grep . ipv*/conf/*/forwarding ipv4/conf/all/accept_redirects";
    let before = laptops.sh(1, settings).unwrap();

    let (node, _) = laptops.start_with_warnings();
    laptops.publish_on_first("--name web");
    laptops.await_published_port();

    // A killed node can't restore the settings, so the next one must.
    node.end(Signal::SIGKILL);
    eventually("the node's processes exit", || laptops.processes(1).is_empty().then_some(()).ok_or_else(String::new));
    assert_eq!(laptops.start_with_warnings().0.end(Signal::SIGTERM), Some(0));
    assert_eq!(laptops.sh(1, settings).unwrap(), before);
}

#[test]
fn the_commands_that_a_node_prints_open_an_nftables_firewall() {
    needs!(Program("nft"), Program("curl"));
    let Some(laptops) = Laptops::new() else { return };
    let firewall =
        "nft 'add table inet mine; add chain inet mine transit { type filter hook forward priority 0; policy drop; }'";
    laptops.sh(1, firewall).unwrap();

    let (_node, output) = laptops.start_with_warnings();
    for command in output.lines().filter(|line| line.starts_with("  nft ")) {
        laptops.sh(1, command).unwrap();
    }
    laptops.publish_on_first("--name web");
    laptops.await_published_port();
}

#[test]
fn a_detected_address_follows_the_machine_and_a_chosen_one_is_reported_as_lost() {
    needs!(Program("curl"));
    let Some(laptops) = Laptops::new() else { return };
    let manager = laptops.start(1);
    let worker = laptops.start(2);
    laptops.publish_on_first("--constraint node.role==worker --restart-delay 100ms");
    let token = laptops.ok(1, "swarm join-token -q worker");
    laptops.ok(2, &format!("swarm join --token {token} 192.168.77.1:2377"));
    laptops.await_published_port();

    // The worker detected its address, so it detects the new one.
    worker.end(Signal::SIGTERM);
    laptops.set_address(2, "192.168.77.3");
    let _worker = laptops.start(2);
    laptops.await_published_port();
    assert_eq!(laptops.ok(2, "info --format {{.Swarm.NodeAddr}}"), "192.168.77.3");

    // The manager's address came from `--advertise-addr`, so it warns and needs to be given the new one.
    manager.end(Signal::SIGTERM);
    laptops.set_address(1, "192.168.77.4");
    let (_manager, output) = laptops.start_with_warnings();
    assert!(output.contains("this node advertises 192.168.77.1, but"), "{output}");
    laptops.ok(1, "swarm init --force-new-cluster --advertise-addr 192.168.77.4");
    laptops.until(1, "swarm join-token worker", |out| out.contains("192.168.77.4:2377"));
}
