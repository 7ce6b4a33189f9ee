//! Opens the tea shop with the commands of its page in the book, and does the page's experiments.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use serde_json::Value;

use crate::support::{Cluster, users, within};

const PAGE: &str = include_str!("../../book/src/shop.md");

fn sh(c: &Cluster, line: &str) -> String {
    c.user.ok(&["cluster", "exec", "c", "manager1", "sh", "-ec", line])
}

fn open_shop(c: &Cluster) {
    let page = PAGE.replace("\\\n> ", "");
    let printed: String =
        page.lines().filter_map(|line| line.strip_prefix("manager1$ ")).map(|line| sh(c, line)).collect();
    assert!(printed.contains(": 2 x Assam\nversion: 1.0\n") && printed.contains("missing: 0\n"), "{printed}");
}

/// Waits for a report of the customers that satisfies `fact`, and returns it.
fn until_report(c: &Cluster, what: &str, fact: impl Fn(&Value) -> bool) -> Value {
    within(Duration::from_secs(60), what, || {
        let text = sh(c, "curl -s localhost:8081/?format=json || true");
        serde_json::from_str(&text).ok().filter(&fact).ok_or(text)
    })
}

fn count(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

fn customers_notice_what_the_swarm_does_not(c: &Cluster) {
    open_shop(c);
    until_report(c, "orders are confirmed", |report| count(&report["confirmed"]) >= 2);

    // A misnamed volume starts empty.
    let use_volume = |name: &str| {
        sh(c, &format!("docker service update --update-monitor 1s --mount-add src={name},dst=/var/lib/orders orders"))
    };
    use_volume("order");
    until_report(c, "orders are missing", |report| count(&report["missing"]) >= 2);

    // The bad release converges.
    sh(
        c,
        "docker service update --update-monitor 1s --update-failure-action rollback --image swarmlab/storefront:3.0 storefront",
    );
    assert_eq!(sh(c, "docker service inspect -f '{{.UpdateStatus.State}}' storefront"), "completed\n");
    let names_the_route = |report: &Value| report["failures"][0]["reason"].to_string().contains("/v2/orders");
    until_report(c, "checkouts fail", names_the_route);

    // The first volume still has its orders, but not those that were confirmed since.
    let lost = until_report(c, "the shop answers", |report| report["missing"].is_u64());
    use_volume("orders");
    let found = until_report(c, "other orders are missing", |report| report["missing"].is_u64());
    assert_eq!(count(&lost["missing"]) + count(&found["missing"]), count(&found["confirmed"]), "{lost}\n{found}");
}

#[test]
fn customers_notice_a_lost_volume_and_a_bad_release() {
    needs!(Namespaces);
    customers_notice_what_the_swarm_does_not(&Cluster::one(1, 1));
}

#[test]
fn a_good_release_fails_no_order_and_a_stop_loses_none() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    open_shop(&c);
    sh(
        &c,
        "docker service update --update-monitor 1s --update-order start-first --image swarmlab/storefront:2.0 storefront",
    );
    let before = until_report(&c, "version 2.0 sells tea", |report| count(&report["versions"]["2.0"]) > 0);
    assert_eq!(before["failed"], 0, "{before}");

    c.user.ok(&["cluster", "stop", "c"]);
    c.user.ok(&["cluster", "up", "c"]);
    let after = until_report(&c, "the shop is back", |report| report["missing"].is_u64());
    assert!(after["missing"] == 0 && count(&after["confirmed"]) >= count(&before["confirmed"]), "{after}");

    // Only the key that sealed the orders opens them.
    sh(&c, "docker service update -d --env-add ORDERS_KEY=second-flush orders");
    let log = "docker service logs orders 2>&1";
    within(Duration::from_secs(60), log, || {
        Some(sh(&c, log))
            .filter(|log| log.contains("the variable ORDERS_KEY") && log.contains("another key"))
            .ok_or("no refusal".to_owned())
    });
}

#[test]
fn the_shops_images_run_on_docker_engine() {
    needs!(Namespaces, Root, Program("dockerd"), Program("docker"));
    let c = Cluster { user: users().remove(0) };
    c.user.ok(&["cluster", "up", "c", "--engine", "dockerd", "--managers", "1", "--workers", "0"]);

    // Docker's virtual IPs need IPVS, which many kernels lack, so these are containers on a bridge.
    let run = "docker run -d --network shop --name";
    sh(&c, &format!("docker network create shop; {run} orders -e ORDERS_KEY=tea swarmlab/orders:1.0"));
    sh(&c, &format!("{run} storefront swarmlab/storefront:2.0; {run} customers -p 8081:80 swarmlab/customers:1.0"));
    until_report(&c, "orders are confirmed", |report| count(&report["confirmed"]) > 0 && report["missing"] == 0);
}
