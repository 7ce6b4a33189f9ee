//! Checks that records reach all nodes quickly, and that they arrive even with packet loss.

use std::time::Duration;

use proptest::prelude::*;
use swarm_types::IdSource;

use super::net::*;
use crate::Input;

#[test]
fn nodes_find_each_other_from_one_address() {
    let mut net = Net::new(5, 1);
    let elapsed = net.until(secs(10), "all are up", Net::all_up);
    assert!(elapsed < secs(3), "{elapsed:?}");
    net.check_events();
}

#[test]
fn a_change_reaches_all_nodes_in_one_trip() {
    let mut net = Net::joined(5, 2);
    net.publish(1, "a", 0);
    assert!(!net.node(1).acknowledged(NETWORK, "a"));
    assert_eq!(net.until(secs(1), "known", Net::converged), ms(1));
    assert_eq!(net.until(secs(1), "acknowledged", |net| net.node(1).acknowledged(NETWORK, "a")), ms(1));
    net.withdraw(1, "a");
    assert!(!net.node(1).acknowledged(NETWORK, "a"));
    assert_eq!(net.until(secs(1), "gone", Net::converged), ms(1));
    net.until(secs(1), "acknowledged", |net| net.node(1).acknowledged(NETWORK, "a"));
    net.check_events();
}

/// Publishes 200 records on each of 5 nodes.
fn burst(net: &mut Net) {
    for n in 0..5 {
        for i in 0..200 {
            net.publish(n, &format!("{n}-{i}"), 0);
        }
    }
}

#[test]
fn a_thousand_records_converge_within_200_ms_without_loss() {
    let mut net = Net::joined(5, 3);
    burst(&mut net);
    let elapsed = net.until(secs(2), "known", Net::converged);
    assert!(elapsed < ms(200), "{elapsed:?}");
    assert_eq!(net.records_on(0).len(), 1000);
    net.check_events();
}

#[test]
fn a_thousand_records_converge_within_2_s_at_20_per_cent_loss() {
    for seed in 0..4 {
        let mut net = Net::joined(5, seed);
        (net.loss, net.delay) = (20, (ms(1), ms(20)));
        burst(&mut net);
        let elapsed = net.until(secs(10), "known", Net::converged);
        assert!(elapsed < secs(2), "seed {seed}: {elapsed:?}");
        net.check_events();
    }
}

#[test]
fn simultaneous_changes_are_batched() {
    let mut net = Net::joined(2, 4);
    let before = net.datagrams + net.streams;
    let now = net.now;
    let gossip = net.nodes[0].as_mut().unwrap();
    for i in 0..500 {
        gossip.handle(now, Input::Publish(record(&i.to_string(), 0)));
    }
    net.drain(0);
    assert_eq!(net.datagrams + net.streams - before, 1);
    assert_eq!(net.streams, 1);
    net.until(ms(10), "known", Net::converged);
}

#[test]
fn changes_are_forwarded_in_a_thirty_node_cluster() {
    let mut net = Net::joined(30, 5);
    let before = net.datagrams;
    net.publish(7, "a", 0);
    assert!(net.datagrams - before <= 8, "the owner should not send directly to every member");
    let elapsed = net.until(secs(3), "known", Net::converged);
    assert!(elapsed < secs(1), "{elapsed:?}");
    net.until(secs(3), "acknowledged", |net| net.node(7).acknowledged(NETWORK, "a"));
}

#[test]
fn records_reach_nodes_that_their_owner_does_not_reach() {
    let mut net = Net::joined(4, 6);
    net.cut = [(0, 3), (3, 0)].into();
    net.publish(0, "a", 0);
    net.until(secs(8), "the record is relayed", |net| net.records_on(3).len() == 1);
    net.run(secs(30));
    assert!(net.all_up(), "indirect probes should keep all members up");
    net.withdraw(0, "a");
    net.until(secs(8), "the removal is relayed", |net| net.records_on(3).is_empty());
}

#[test]
fn a_node_that_joins_gets_everything() {
    let mut net = Net::joined(4, 7);
    net.crash(3);
    net.run(secs(20));
    for n in 0..3 {
        for i in 0..50 {
            net.publish(n, &format!("{n}-{i}"), 0);
        }
        for i in 0..25 {
            net.withdraw(n, &format!("{n}-{i}"));
        }
    }

    net.start(3);
    let elapsed = net.until(secs(5), "known", Net::converged);
    assert!(elapsed < secs(2), "{elapsed:?}");
    assert_eq!(net.records_on(3).len(), 75);
    net.check_events();
}

#[test]
fn an_idle_cluster_sends_little_traffic() {
    let mut net = Net::joined(5, 8);
    burst(&mut net);
    net.run(secs(30));
    let datagrams = net.datagrams + net.streams;
    let bytes = net.bytes;
    net.run(secs(60));
    let datagrams = net.datagrams + net.streams - datagrams;
    let bytes = net.bytes - bytes;
    // Each node sends two probes, two replies and one digest per second.
    assert!(datagrams <= 5 * 60 * 6, "{datagrams} datagrams");
    assert!(bytes <= 5 * 60 * 1500, "{bytes} bytes");
}

/// The maximum packet delay in a randomly generated scenario.
const MAX_DELAY: Duration = ms(80);

/// One step of a randomly generated scenario.
#[derive(Debug, Clone)]
enum Step {
    Publish(usize, u8, u32),
    Withdraw(usize, u8),
    Crash(usize),
    Start(usize),
    Part(usize),
    Heal,
    Wait(u64),
}

fn step(nodes: usize) -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..nodes, 0..12u8, 0..1000u32).prop_map(|(n, id, state)| Step::Publish(n, id, state)),
        5 => (0..nodes, 0..12u8).prop_map(|(n, id)| Step::Withdraw(n, id)),
        1 => (0..nodes).prop_map(Step::Crash),
        2 => (0..nodes).prop_map(Step::Start),
        1 => (1..nodes).prop_map(Step::Part),
        1 => Just(Step::Heal),
        4 => (1..6000u64).prop_map(Step::Wait),
    ]
}

fn take(net: &mut Net, step: &Step) {
    match *step {
        Step::Publish(n, id, state) if net.nodes[n].is_some() => net.publish(n, &id.to_string(), state),
        Step::Withdraw(n, id) if net.nodes[n].is_some() => net.withdraw(n, &id.to_string()),
        Step::Crash(n) => net.crash(n),
        Step::Start(n) if net.nodes[n].is_none() => net.start(n),
        Step::Part(n) => net.partition(&(0..n).collect::<Vec<_>>()),
        Step::Heal => net.cut.clear(),
        Step::Wait(millis) => net.run(ms(millis)),
        _ => {}
    }
}

/// Equal records aren't final while an eviction is pending: its deadline may pass before the member is contacted again.
fn is_settled(net: &Net) -> bool {
    net.converged() && net.nodes.iter().flatten().all(|node| !node.may_evict())
}

#[test]
fn a_node_that_is_evicted_just_after_a_partition_heals_returns_with_its_records() {
    let mut net = Net::new(4, 12_062_868_573_250_321_582);
    net.copies = 10;
    net.delay = (ms(0), MAX_DELAY);
    for step in [Step::Publish(0, 0, 0), Step::Wait(674), Step::Part(2), Step::Wait(751), Step::Wait(3623), Step::Heal]
    {
        take(&mut net, &step);
    }

    net.copies = 0;
    net.run(MAX_DELAY);
    assert!(net.converged() && !is_settled(&net));

    net.until(secs(5), "settled", is_settled);
    net.run(secs(30));
    assert!(net.converged());
    assert_eq!(net.seen.iter().map(|seen| seen.removals).collect::<Vec<_>>(), [0, 0, 1, 1]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// Once the faults (loss, duplication, reordering, crashes and partitions) stop, every node ends up with exactly
    /// the records that their owners have.
    #[test]
    fn all_converge_after_healing(
        seed: u64,
        loss in 0..40u64,
        steps in proptest::collection::vec(step(4), 1..60),
    ) {
        let mut net = Net::new(4, seed);
        net.loss = loss;
        net.copies = 10;
        net.delay = (ms(0), MAX_DELAY);
        for step in &steps {
            take(&mut net, step);
        }

        net.loss = 0;
        net.copies = 0;
        net.cut.clear();
        // Node 0 must be running, because it is the only seed (the node that the others contact to join).
        take(&mut net, &Step::Start(0));
        // Let packets in flight arrive. Otherwise the nodes may agree on an empty state while a publish and its removal
        // are still in transit.
        net.run(MAX_DELAY);
        net.until(secs(30), "settled", is_settled);
        net.check_events();

        // The state must stay converged: no late packet may resurrect a removed record.
        let removals: Vec<usize> = net.seen.iter().map(|seen| seen.removals).collect();
        net.run(secs(5));
        prop_assert!(net.converged());
        prop_assert_eq!(removals, net.seen.iter().map(|seen| seen.removals).collect::<Vec<_>>());
    }

    /// If the only faults are loss, duplication and reordering, a removed endpoint never reappears.
    #[test]
    fn removed_records_never_reappear(seed: u64, loss in 0..30u64) {
        let mut net = Net::joined(4, seed);
        net.loss = loss;
        net.copies = 20;
        net.delay = (ms(0), ms(300));
        let mut random = IdSource::from_seed(seed);

        for round in 0..20 {
            let owner = random.below(4) as usize;
            let id = format!("{round}");
            for state in 0..random.below(4) as u32 + 1 {
                net.publish(owner, &id, state);
                net.run(Duration::from_millis(random.below(50)));
            }
            net.withdraw(owner, &id);
            net.run(Duration::from_millis(random.below(200)));
            net.publish(owner, &format!("kept-{round}"), 0);
        }

        net.until(secs(30), "converged", Net::converged);
        // Each node saw each of the 20 endpoints removed at most once, and no node was evicted.
        for seen in &net.seen {
            prop_assert!(seen.downs.is_empty());
            prop_assert!(seen.removals <= 20, "{} removals", seen.removals);
        }
        prop_assert_eq!(net.records_on(0).len(), 20);
        net.check_events();
    }
}
