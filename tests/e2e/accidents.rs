//! A lab survives typos, crashes and full disks, and says what is wrong.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

const TOOLS: &str = "swarmlab/tools:1.0";

fn await_replicas(c: &Cluster, expected: &str) {
    c.until("manager1 service ls --format {{.Replicas}}", |replicas| replicas == expected);
}

#[test]
fn service_logs_name_the_node_whose_lines_are_missing() {
    needs!(Namespaces);
    let c = Cluster::one(2, 1);
    c.ok(&format!("manager1 service create -d --name talk --mode global {TOOLS} sh -c 'echo hello; sleep 600'"));
    await_replicas(&c, "3/3");
    c.until("manager2 service logs talk", |log| log.lines().count() == 3);
    let worker = c.ok("worker1 info --format {{.Swarm.NodeID}}");

    c.power("worker1", "kill");
    let log = c.docker("manager2 service logs talk");
    assert_eq!((log.code, log.out.matches("hello").count()), (Some(1), 2), "{log:?}");
    assert!(log.err.contains("incomplete log stream"), "{log:?}");
    assert!(log.err.trim_end().ends_with(&format!("reasons: node {worker} is not available")), "{log:?}");
}
