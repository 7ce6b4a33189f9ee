//! Tests of nodes that crash, are evicted, rejoin, restart and leave.

use std::collections::BTreeSet;

use swarm_types::{NetworkPeer, NodeId, Timestamp};

use super::net::*;
use crate::{Config, Input};

#[test]
fn a_dead_node_is_detected_within_about_5_s_and_its_records_are_removed() {
    for seed in 0..10 {
        for count in [2, 3, 5] {
            let mut net = Net::joined(count, seed);
            net.publish(1, "a", 0);
            net.until(secs(1), "known", Net::converged);
            net.crash(1);
            let elapsed = net.until(secs(10), "noticed", Net::converged);
            assert!(elapsed <= secs(6), "{count} nodes, seed {seed}: {elapsed:?}");
            assert!(net.records_on(0).is_empty());
            net.check_events();
        }
    }
}

#[test]
fn no_node_is_evicted_at_20_per_cent_loss() {
    for count in [2, 3, 5] {
        let mut net = Net::joined(count, 11);
        (net.loss, net.delay) = (20, (ms(1), ms(30)));
        net.run(secs(600));
        assert!(net.seen.iter().all(|seen| seen.downs.is_empty()), "{count} nodes");
    }
}

#[test]
fn a_restarted_node_rejoins_immediately_and_keeps_its_records_meanwhile() {
    let mut net = Net::joined(3, 12);
    for id in ["a", "b"] {
        net.publish(1, id, 0);
    }
    net.until(secs(1), "known", Net::converged);

    // Node 1 restarts, and republishes `a` but not `b`.
    net.crash(1);
    net.run(secs(1));
    net.start(1);
    net.publish(1, "a", 0);
    net.until(secs(1), "back", Net::all_up);
    assert_eq!(net.seen[0].removals, 0, "a restart should not remove records");

    let elapsed = net.until(secs(5), "records that were not republished are removed", Net::converged);
    assert!(elapsed > secs(1), "{elapsed:?}");
    assert_eq!((net.records_on(2).len(), net.seen[0].removals), (1, 1));
    assert!(net.seen[0].downs.is_empty());
    net.check_events();
}

#[test]
fn a_node_whose_clock_went_back_learns_its_earlier_generation() {
    let mut net = Net::joined(3, 13);
    net.publish(1, "old", 0);
    net.until(secs(1), "known", Net::converged);
    net.crash(1);
    net.run(secs(1));
    let real = net.now;
    net.now = Timestamp::from_secs(5);
    net.start_with(1, Config::new(peer(1), 0));
    net.now = real;
    net.publish(1, "new", 0);
    let elapsed = net.until(secs(8), "converged", Net::converged);
    assert!(elapsed < secs(5), "{elapsed:?}");
    assert_eq!(net.records_on(0).len(), 1);
}

#[test]
fn an_evicted_node_rejoins_with_its_records() {
    for (count, partition) in [(2, vec![1]), (5, vec![4]), (5, vec![0, 1])] {
        let mut net = Net::joined(count, 14);
        for n in 0..count {
            net.publish(n, &n.to_string(), 0);
        }
        net.until(secs(1), "known", Net::converged);

        // Each node has one record. After the evictions, a node holds only those from its side of the partition.
        net.partition(&partition);
        net.run(secs(20));
        for n in partition.iter() {
            assert_eq!(net.records_on(*n).len(), partition.len());
        }

        net.publish(0, "0", 1);
        net.cut.clear();
        let elapsed = net.until(secs(10), "together again", Net::converged);
        assert!(elapsed < secs(5), "{elapsed:?}");
        assert_eq!(net.records_on(0).len(), count);
        net.check_events();
    }
}

#[test]
fn a_paused_node_learns_about_removals_it_missed() {
    let mut net = Net::joined(3, 15);
    for id in ["a", "b"] {
        net.publish(0, id, 0);
    }
    net.until(secs(1), "known", Net::converged);

    // Pause the node rather than crash it, so that it resumes with stale state. It will still believe that all members
    // are alive, and will have missed the tombstone for endpoint `a`.
    let paused = net.nodes[2].take();
    net.run(secs(20));
    net.withdraw(0, "a");
    net.until(secs(5), "known", Net::converged);
    net.publish(0, "c", 0);
    net.run(secs(5));

    net.nodes[2] = paused;
    net.until(secs(10), "converged", Net::converged);
    let ids: Vec<String> = net.records_on(2).into_keys().map(|(_, id)| id).collect();
    assert_eq!(ids, ["b", "c"]);
    net.check_events();
}

#[test]
fn a_node_that_leaves_is_removed_immediately() {
    let mut net = Net::joined(5, 16);
    net.publish(1, "a", 0);
    net.until(secs(1), "known", Net::converged);
    net.input(1, Input::Leave);
    assert_eq!(net.node(1).poll_timeout(), None);
    net.crash(1);
    let elapsed = net.until(secs(1), "gone", Net::converged);
    assert!(elapsed < ms(5), "{elapsed:?}");
    net.start(1);
    net.until(secs(2), "back", Net::converged);
    net.check_events();
}

#[test]
fn nodes_reconnect_after_all_of_them_restart() {
    let mut net = Net::joined(4, 17);
    (0..4).for_each(|n| net.crash(n));
    net.run(secs(60));
    (0..4).for_each(|n| net.start(n));
    let elapsed = net.until(secs(5), "all up", Net::converged);
    assert!(elapsed < secs(3), "{elapsed:?}");
}

#[test]
fn tombstones_are_discarded_once_all_members_have_them() {
    let mut net = Net::joined(3, 18);
    for round in 0..50 {
        net.publish(0, &round.to_string(), 0);
        net.withdraw(0, &round.to_string());
    }
    net.publish(0, "kept", 0);
    net.run(secs(10));
    let text = format!("{:?}", net.node(0));
    assert!(text.contains("removals: {}"), "{text}");
    // The next digest tells the other nodes that they can discard the tombstones too.
    let text = format!("{:?}", net.node(1));
    assert_eq!(text.matches("record: None").count(), 0, "{text}");
}

#[test]
fn nodes_that_missed_membership_updates_find_each_other() {
    let mut net = Net::new(3, 19);
    net.crash(2);
    net.until(secs(10), "the first two", Net::all_up);
    net.run(secs(3));
    // Make node 1 and the new node miss each other. Node 0 announces the new node a limited number of times, all while
    // node 1 is partitioned. The announcement of node 1 stopped circulating long before the new node started.
    net.partition(&[1]);
    net.start(2);
    net.run(ms(1500));
    net.cut.clear();
    net.until(secs(5), "all are up", Net::all_up);
    assert!(net.seen[1].downs.len() <= 1, "only the node that crashed at the start may be reported down");
}

#[test]
fn a_new_node_at_the_same_address_replaces_the_old_one() {
    for seed in 0..10 {
        let mut net = Net::joined(4, seed);
        net.publish(1, "a", 0);
        net.until(secs(1), "known", Net::converged);

        net.crash(1);
        let other = NetworkPeer { id: node(9), ..peer(1) };
        net.start_with(1, Config::new(other, 0));
        net.until(secs(10), "the new one is in, the old one out", |net| (0..4).all(|n| sees_all(net, n)));
        net.run(secs(5));
        for n in 0..4 {
            assert!(sees_all(&net, n) && net.records_on(n).is_empty(), "seed {seed}, node {n}");
            // The new node has the old node's address, so it receives packets meant for the old node, and even sends
            // some of them to itself. These packets must not count as malformed.
            assert_eq!(net.node(n).stats().malformed, 0, "seed {seed}, node {n}");
        }
    }
}

/// Returns whether the node at address `n` knows exactly the members that remain once node 9 has replaced node 1.
fn sees_all(net: &Net, n: usize) -> bool {
    let me = if n == 1 { node(9) } else { node(n) };
    let known: BTreeSet<NodeId> = net.node(n).peers().map(|peer| peer.id).chain([me]).collect();
    known == BTreeSet::from([0, 9, 2, 3].map(node))
}

#[test]
fn a_rejoining_node_does_not_get_healthy_members_evicted() {
    for seed in 0..10 {
        let mut net = Net::joined(6, seed);
        for n in 0..6 {
            net.publish(n, "a", 0);
        }
        net.until(secs(2), "known", Net::converged);

        // The isolated node wrongly declares the other nodes down, one by one. The partition heals partway through, so
        // the node gossips those false reports to the members that it still considers alive.
        net.partition(&[1]);
        net.run(ms(3500 + 200 * seed));
        net.cut.clear();

        net.until(secs(15), "together", |net| net.all_up() && net.converged());
        for n in [0, 2, 3, 4, 5] {
            let lost: BTreeSet<NodeId> = net.seen[n].downs.iter().map(|(_, lost)| *lost).collect();
            assert!(lost.is_subset(&[node(1)].into()), "node {n}, seed {seed}: {lost:?}");
        }
        net.check_events();
    }
}

#[test]
fn anti_entropy_resumes_after_the_only_peer_was_declared_down() {
    for millis in (3000..5000).step_by(100) {
        let mut net = Net::joined(2, 5);
        net.partition(&[1]);
        net.run(ms(millis));
        net.cut.clear();
        net.until(secs(15), "together", Net::all_up);
        net.run(secs(2));
        for n in 0..2 {
            let text = format!("{:?}", net.node(n));
            assert!(text.contains("digest_at: Some"), "node {n} after {millis} ms: {text}");
        }
    }
}
