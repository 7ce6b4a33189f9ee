//! Tests continuous delivery: an image is pushed to a registry in the swarm, and a service that follows its tag is
//! redeployed.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

const SHOP: &str = "127.0.0.1:5000/shop:1";

/// Points the tag at a version of the web image and pushes it.
fn release(cluster: &Cluster, version: &str) {
    cluster.ok(&format!("manager1 tag swarmlab/web:{version} {SHOP}"));
    cluster.ok(&format!("manager1 push -q {SHOP}"));
}

#[test]
fn service_follows_its_tag_but_skips_rolled_back_images() {
    needs!(Namespaces);
    let cluster = Cluster::one(1, 1);
    cluster.ok("manager1 service create -q --name registry -p 5000:5000 swarmlab/registry:1.0");
    release(&cluster, "1.0");

    // This test later deploys an image that crashes after two seconds. Monitor updates for 6 s, so that even a busy
    // machine detects the crash in time to roll back.
    let create =
        "manager1 service create -q --name shop --replicas 2 --update-monitor 6s --update-failure-action rollback";
    cluster.ok(&format!("{create} --label swarmpit.service.deployment.autoredeploy=true {SHOP}"));

    // The redeploy service polls the tags of services that have that label.
    let socket = "type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock";
    let redeploy = format!("--mount {socket} --constraint node.role==manager swarmlab/redeploy:1.0 --interval 1");
    cluster.ok(&format!("manager1 service create -q --name redeploy {redeploy}"));
    let await_log =
        |words: &str| cluster.until("manager1 service logs --raw redeploy", |printed| printed.contains(words));
    await_log("shop: runs");

    release(&cluster, "2.0");
    await_log("has moved");
    let state = "manager1 service inspect shop --format {{.UpdateStatus.State}}";
    cluster.until(state, |state| state.trim() == "completed");

    release(&cluster, "crash");
    await_log("shop: was rolled back from");
    // With `--once`, the redeploy tool exits with 1 if the tag still points to the image that was rolled back. It
    // doesn't deploy that image again.
    let once = format!("manager1 run --rm --mount {socket} swarmlab/redeploy:1.0 --once");
    assert_eq!(cluster.docker(&once).code, Some(1));
    assert_eq!(cluster.ok(state).trim(), "rollback_completed");

    release(&cluster, "3.0");
    cluster.until(state, |state| state.trim() == "completed");
    assert_eq!(cluster.docker(&once).code, Some(0));

    // The tag returns to an earlier image while the watcher is down.
    cluster.ok("manager1 service rm redeploy");
    cluster.until("manager1 ps -q --filter name=redeploy", |printed| printed.trim().is_empty());
    release(&cluster, "2.0");
    assert_eq!(cluster.docker(&once).code, Some(1));
    cluster.ok(&format!("manager1 service create -q --name redeploy {redeploy}"));
    await_log("has moved");
}
