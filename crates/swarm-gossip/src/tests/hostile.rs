//! Tests with malformed and forged payloads.

use proptest::prelude::*;

use super::net::*;
use crate::identity::{Epoch, Identity};
use crate::wire::{self, Body, Delta, Entry, Frame, MemberState, MemberStatus, Summary, Update};
use crate::{Input, limits};

fn identity(n: usize, generation: u64) -> Identity {
    Identity { peer: peer(n), epoch: Epoch { generation, renewal: 0 } }
}

fn send(net: &mut Net, to: usize, frame: &Frame) {
    let bytes = wire::frame_payload(frame).unwrap();
    net.input(to, Input::Datagram { from: addr(9), bytes });
}

fn delta(owner: usize, generation: u64, entries: Vec<Entry>) -> Delta {
    let through = entries.last().map_or(1, |entry| entry.version);
    Delta { owner: node(owner), generation, floor: 0, after: 0, through, whole: false, hops: 0, entries }
}

fn live_entry(version: u64, id: &str) -> Entry {
    Entry { version, update: Update::Here(record(id, 0)) }
}

/// Returns the generation number that all nodes start with in a new [`Net`].
fn generation(net: &Net) -> u64 {
    let _ = net;
    1_000_000_000_000_000
}

#[test]
fn deltas_for_the_receiver_or_an_unknown_owner_are_ignored() {
    let mut net = Net::joined(3, 1);
    net.publish(1, "a", 0);
    net.until(secs(1), "known", Net::converged);

    let current = generation(&net);
    let from = identity(2, current);
    let entries = vec![Entry { version: 9, update: Update::Gone(NETWORK, "a".into()) }];

    // A delta for the receiver's own records is ignored.
    send(&mut net, 1, &Frame { from: from.clone(), body: Body::Delta(delta(1, current, entries.clone())) });
    assert_eq!(net.records_on(1).len(), 1);

    // A delta for an unknown generation is ignored.
    for unknown in [current - 1, current + 1] {
        send(&mut net, 0, &Frame { from: from.clone(), body: Body::Delta(delta(1, unknown, entries.clone())) });
    }

    // A delta for a node that isn't a member is ignored.
    send(&mut net, 0, &Frame { from, body: Body::Delta(delta(8, current, vec![live_entry(1, "x")])) });
    assert_eq!(net.records_on(0), net.expected_records());
    assert!(net.converged());
}

#[test]
fn an_older_update_changes_nothing() {
    let mut net = Net::joined(3, 2);
    net.publish(1, "a", 0);
    net.publish(1, "a", 1);
    net.withdraw(1, "a");
    net.publish(1, "b", 0);
    net.run(secs(5));
    let now = generation(&net);
    let mut whole = delta(1, now, vec![live_entry(1, "a")]);
    whole.whole = true;
    for old in [delta(1, now, vec![live_entry(1, "a")]), delta(1, now, vec![live_entry(2, "a")]), whole] {
        send(&mut net, 0, &Frame { from: identity(2, now), body: Body::Delta(old) });
    }
    assert!(net.converged());
    assert_eq!(net.seen[0].removals, 1);
}

#[test]
fn a_forged_future_version_triggers_a_new_generation() {
    let mut net = Net::joined(3, 3);
    net.publish(1, "a", 0);
    net.until(secs(1), "known", Net::converged);
    let now = generation(&net);
    let mut future = delta(1, now, vec![live_entry(u64::MAX >> 2, "ghost")]);
    future.through = u64::MAX >> 2;
    send(&mut net, 0, &Frame { from: identity(2, now), body: Body::Delta(future) });
    assert_eq!(net.records_on(0).len(), 2, "a relayed update is trusted");
    net.publish(1, "b", 0);
    let elapsed = net.until(secs(20), "the owner starts a new generation", Net::converged);
    assert!(elapsed < secs(10), "{elapsed:?}");
}

#[test]
fn sizes_counts_and_addresses_beyond_the_limits_are_refused() {
    let mut net = Net::joined(2, 4);
    let current_generation = generation(&net);
    let honest = || identity(1, current_generation);
    let delta_of = |entries| delta(1, current_generation, entries);

    for bad in oversized_records() {
        let entries = vec![Entry { version: 1, update: Update::Here(bad) }];
        assert_refused(&mut net, Body::Delta(delta_of(entries)), honest());
    }

    let many = (1..=limits::MAX_ENTRIES as u64 + 1).map(|version| live_entry(version, &version.to_string())).collect();
    assert_refused(&mut net, Body::Delta(delta_of(many)), honest());

    let versions_out_of_order = delta_of(vec![live_entry(2, "a"), live_entry(1, "b")]);
    let duplicate_key = delta_of(vec![live_entry(1, "a"), live_entry(2, "a")]);
    let backward_range = Delta { after: 2, through: 1, ..delta_of(vec![]) };
    let too_many_hops = Delta { hops: 200, ..delta_of(vec![]) };
    for bad in [versions_out_of_order, duplicate_key, backward_range, too_many_hops] {
        assert_refused(&mut net, Body::Delta(bad), honest());
    }

    let summary = Summary { owner: node(1), generation: current_generation, complete: 0, floor: 0 };
    assert_refused(&mut net, Body::Digest { summaries: vec![summary; 100], members: None, answer: true }, honest());

    // Senders with an impossible generation, address or name.
    let hello = || Body::Hello { you: None, answer: true };
    assert_refused(&mut net, hello(), identity(1, 0));
    assert_refused(&mut net, hello(), identity(1, u64::MAX));
    for bad in ["0.0.0.0:7946", "224.0.0.1:7946", "255.255.255.255:7946", "10.0.0.1:0"] {
        let mut from = identity(5, current_generation);
        from.peer.addr = bad.parse().unwrap();
        assert_refused(&mut net, hello(), from);
    }
    let mut from = identity(5, current_generation);
    from.peer.name = "x".repeat(100);
    assert_refused(&mut net, hello(), from);
}

fn oversized_records() -> [swarm_types::EndpointRecord; 4] {
    let mut long_id = record("a", 0);
    long_id.id = "x".repeat(limits::MAX_ID + 1);
    let mut long_name = record("a", 0);
    long_name.name = "x".repeat(limits::MAX_NAME + 1);
    let mut many_aliases = record("a", 0);
    many_aliases.aliases = vec!["x".into(); 1000];
    let mut many_addresses = record("a", 0);
    many_addresses.addresses = vec![addr(0).ip(); 1000];
    [long_id, long_name, many_aliases, many_addresses]
}

/// Asserts that node 0 counts a frame as malformed and ignores it.
fn assert_refused(net: &mut Net, body: Body, from: Identity) {
    let before = net.node(0).stats().malformed;
    let bytes = wire::frame_payload(&Frame { from, body }).unwrap();
    net.input(0, Input::Stream { from: addr(9), bytes });
    assert_eq!(net.node(0).stats().malformed, before + 1);
    assert!(net.converged() && net.records_on(0).is_empty());
}

#[test]
fn records_per_owner_are_limited() {
    let mut net = Net::joined(2, 5);
    let now = generation(&net);
    for after in (0..30_000).step_by(1000) {
        let entries = (after + 1..=after + 1000).map(|version| live_entry(version, &version.to_string())).collect();
        let delta = Delta { after, ..delta(1, now, entries) };
        let bytes = wire::frame_payload(&Frame { from: identity(1, now), body: Body::Delta(delta) }).unwrap();
        net.input(0, Input::Stream { from: addr(1), bytes });
    }
    assert!(net.records_on(0).len() <= limits::MAX_ENTRIES);
    assert!(net.node(0).stats().malformed > 0);
}

#[test]
fn the_number_of_known_nodes_is_limited() {
    let mut net = Net::joined(2, 6);
    for n in 10..limits::MAX_NODES + 500 {
        let from = identity(n, 7);
        send(&mut net, 0, &Frame { from, body: Body::Hello { you: None, answer: true } });
    }
    assert_eq!(net.node(0).peers().count(), limits::MAX_NODES);
}

#[test]
fn hello_replies_are_rate_limited() {
    let mut net = Net::joined(2, 7);
    let now = generation(&net);
    let before = net.datagrams;
    let you = Some(MemberStatus {
        node: node(0),
        epoch: Epoch { generation: now + 1000, renewal: 0 },
        incarnation: 0,
        state: MemberState::Down,
    });

    for _ in 0..10_000 {
        send(&mut net, 0, &Frame { from: identity(9, now), body: Body::Hello { you, answer: true } });
    }
    assert!(net.datagrams - before < 1000, "{}", net.datagrams - before);
    net.until(secs(10), "the honest nodes still see each other", |net| {
        net.node(1).peers().any(|peer| peer.id == node(0))
    });
}

#[test]
fn a_local_record_that_peers_would_reject_is_not_published() {
    let mut net = Net::joined(2, 8);
    let mut bad = record("a", 0);
    bad.aliases = vec!["x".into(); 1000];
    net.input(0, Input::Publish(bad));
    for i in 0..limits::MAX_RECORDS + 10 {
        net.publish(0, &i.to_string(), 0);
    }
    assert_eq!(net.node(0).stats().refused, 11);
    assert_eq!(net.records_on(0).len(), limits::MAX_RECORDS);
    net.until(secs(5), "the rest is known", Net::converged);
    net.check_events();
}

/// Returns valid payloads for the tests to corrupt.
fn honest_payloads() -> Vec<Vec<u8>> {
    let generation = 1_000_000_000_000_000;
    let mut whole = delta(1, generation, vec![live_entry(1, "a"), live_entry(4, "b")]);
    whole.whole = true;
    let tombstone = Entry { version: 3, update: Update::Gone(NETWORK, "c".into()) };
    let bodies = [
        Body::Hello {
            you: Some(MemberStatus {
                node: node(0),
                epoch: identity(0, generation).epoch,
                incarnation: 1,
                state: MemberState::Suspect,
            }),
            answer: true,
        },
        Body::Delta(delta(1, generation, vec![live_entry(1, "a"), tombstone])),
        Body::Delta(whole),
        Body::Digest {
            summaries: vec![Summary { owner: node(0), generation, complete: 4, floor: 2 }],
            members: Some(1),
            answer: true,
        },
    ];
    let mut payloads: Vec<Vec<u8>> = bodies
        .into_iter()
        .map(|body| wire::frame_payload(&Frame { from: identity(1, generation), body }).unwrap())
        .collect();

    payloads.push(wire::swim_payload(&honest_swim_packet(generation)));
    payloads
}

/// Returns a SWIM packet from node 1 to node 0 with two membership updates.
fn honest_swim_packet(generation: u64) -> Vec<u8> {
    let header = foca::Header {
        src: identity(1, generation),
        src_incarnation: 3,
        dst: identity(0, generation),
        message: foca::Message::PingReq { target: identity(2, generation), probe_number: 1 },
    };
    let mut packet = Vec::new();
    foca::Codec::encode_header(&mut crate::packet::SwimCodec, &header, &mut packet).unwrap();
    // The number of members that follow, as a big-endian `u16`.
    packet.extend([0, 2]);
    for (n, state) in [(2, foca::State::Suspect), (0, foca::State::Down)] {
        let member = foca::Member::new(identity(n, generation), 1, state);
        foca::Codec::encode_member(&mut crate::packet::SwimCodec, &member, &mut packet).unwrap();
    }
    packet
}

#[test]
fn payloads_survive_their_encoding() {
    for payload in honest_payloads() {
        if let wire::Payload::Frame(frame) = wire::open(&payload).unwrap() {
            assert_eq!(wire::frame_payload(&frame).unwrap(), payload);
        }
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300), kind in 0..3u8) {
        let mut net = Net::joined(2, 1);
        let bytes = if kind < 2 { [&[1, kind], &bytes[..]].concat() } else { bytes };
        net.input(0, Input::Datagram { from: addr(1), bytes: bytes.clone() });
        net.input(0, Input::Stream { from: addr(1), bytes });
        net.run(secs(2));
        prop_assert!(net.records_on(0).is_empty());
    }

    #[test]
    fn nodes_recover_from_corrupted_payloads_without_panicking(
        payload_index in 0..5usize,
        damage in proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 0..6),
        cut in any::<proptest::sample::Index>(),
        truncate: bool,
    ) {
        let mut net = Net::joined(3, 1);
        net.publish(2, "kept", 0);

        let mut bytes = honest_payloads().swap_remove(payload_index);
        for (at, byte) in damage {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        if truncate {
            bytes.truncate(cut.index(bytes.len()));
        }

        net.input(0, Input::Datagram { from: addr(1), bytes });
        net.run(secs(1));

        // The payload claims to be from node 1, so only that node's records may be wrong.
        net.until(secs(40), "the honest nodes converge again", |net| {
            let truth = net.expected_records();
            let mut held = net.live().into_iter().flat_map(|n| net.records_on(n).into_keys());
            held.all(|(owner, id)| owner == node(1) || truth.contains_key(&(owner, id)))
        });
    }
}
