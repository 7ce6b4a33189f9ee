//! Tests recovery after a node's daemon is killed or its power is cut.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

#[test]
fn power_loss_keeps_acknowledged_state() {
    needs!(Namespaces);
    for c in Cluster::each(1, 1) {
        c.ok("manager1 service create -d --name web --replicas 2 swarmlab/tools:1.0 sleep 1000");
        c.until("manager1 service ls --format {{.Replicas}}", |out| out == "2/2");
        c.ok("manager1 run -d --name always --restart always swarmlab/tools:1.0 sleep 1000");
        c.ok("manager1 run -d --name never swarmlab/tools:1.0 sleep 1000");
        let id = c.ok("manager1 info --format {{.Swarm.NodeID}}");
        let token = c.ok("manager1 swarm join-token -q worker");
        c.power("manager1", "kill");
        c.power("manager1", "start");
        c.until("manager1 info --format {{.Swarm.NodeID}}", |out| out == id);
        c.until("manager1 swarm join-token -q worker", |out| out == token);
        c.until("manager1 service ls --format {{.Replicas}}", |out| out == "2/2");
        c.until("manager1 inspect -f {{.State.Running}} always", |out| out == "true");
        assert_eq!(c.ok("manager1 inspect -f {{.State.Running}} never"), "false");
        c.until("manager1 node ls --format {{.Status}}", |out| out == "Ready\nReady");
    }
}

#[test]
fn restarted_daemon_reattaches_to_running_containers() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 run -d --name kept swarmlab/tools:1.0 sleep 1000");
    let state = "manager1 inspect -f '{{.State.Pid}} {{.State.StartedAt}} {{.State.Running}}' kept";
    let before = c.ok(state);
    c.restart_daemon("manager1");
    assert_eq!(c.until(state, |out| !out.is_empty()), before);
    c.until("manager1 node ls --format {{.ManagerStatus}}", |out| out == "Leader");
    assert_eq!(c.ok("manager1 exec kept echo alive"), "alive");
}
