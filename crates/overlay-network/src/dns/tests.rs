//! Tests of name resolution and reply encoding, without sockets.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use proptest::prelude::*;

use super::*;

fn entry(names: &[&str], addresses: &[&str], reverse: Option<&str>) -> NameEntry {
    NameEntry {
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(),
        reverse: reverse.map(str::to_owned),
    }
}

/// Returns name tables for the container's networks, `back` and `front`, and for a third network that the container
/// isn't attached to.
fn names() -> Names {
    let mut names = Names::default();
    names.set_network(
        "net1",
        vec![
            entry(&["web"], &["10.0.1.2"], None),
            entry(&["tasks.web", "web.1.abc"], &["10.0.1.3", "fd00:1::3"], Some("web.1.abc.back")),
            entry(&["tasks.web", "web.2.def"], &["10.0.1.4", "fd00:1::4"], Some("web.2.def.back")),
            entry(&["tasks.web", "web.3.ghi"], &["10.0.1.5"], Some("web.3.ghi.back")),
            entry(&["idle"], &[], None),
        ],
    );
    names.set_network(
        "net2",
        vec![
            entry(&["web"], &["10.0.2.2", "fd00:2::2"], None),
            entry(&["Api.V1"], &["10.0.2.9"], Some("api.v1.front")),
        ],
    );
    names.set_network("net3", vec![entry(&["secret"], &["10.0.3.2"], Some("secret.other"))]);
    names
}

fn view() -> DnsView {
    DnsView {
        networks: vec![("net1".into(), "back".into()), ("net2".into(), "front".into())],
        upstream: vec!["192.0.2.1:53".parse().unwrap()],
        forward: true,
    }
}

fn question(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(0x1234, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

fn ask_message(message: &Message, transport: Transport, rotation: &mut Rotation) -> Answer {
    answer(&names(), &view(), &message.to_vec().unwrap(), transport, rotation)
}

/// Returns the outcome of a query as text, such as `NoError 10.0.1.2` or `Forward`.
fn ask_as(view: &DnsView, name: &str, kind: RecordType) -> String {
    match answer(&names(), view, &question(name, kind).to_vec().unwrap(), Transport::Udp, &mut Rotation::new(0)) {
        Answer::Reply(bytes) => describe(&Message::from_vec(&bytes).unwrap()),
        other => format!("{other:?}"),
    }
}

fn ask(name: &str, kind: RecordType) -> String {
    ask_as(&view(), name, kind)
}

fn describe(reply: &Message) -> String {
    let mut describe = vec![format!("{:?}", reply.metadata.response_code)];
    describe.extend(reply.answers.iter().map(|record| record.data.to_string()));
    describe.join(" ")
}

use RecordType::{A, AAAA, ANY, MX, PTR, TXT};

#[test]
fn the_first_network_that_has_the_name_answers() {
    assert_eq!(ask("web.", A), "NoError 10.0.1.2");
    assert_eq!(ask("WeB.", A), "NoError 10.0.1.2");
    let mut reversed = view();
    reversed.networks.reverse();
    assert_eq!(ask_as(&reversed, "web.", A), "NoError 10.0.2.2");
}

#[test]
fn the_other_family_may_come_from_a_later_network() {
    assert_eq!(ask("web.", AAAA), "NoError fd00:2::2");
}

#[test]
fn a_known_name_without_such_records_is_answered_empty() {
    assert_eq!(ask("web.back.", AAAA), "NoError");
    assert_eq!(ask("api.v1.", AAAA), "NoError");
    assert_eq!(ask("idle.", A), "NoError");
    for kind in [ANY, MX, TXT, RecordType::HTTPS, RecordType::NS, RecordType::Unknown(65280)] {
        assert_eq!(ask("web.", kind), "NoError", "{kind}");
        assert_eq!(ask("nowhere.", kind), "Forward", "{kind}");
    }
}

#[test]
fn a_network_can_be_named_also_for_names_with_dots() {
    assert_eq!(ask("web.back.", A), "NoError 10.0.1.2");
    assert_eq!(ask("web.front.", A), "NoError 10.0.2.2");
    assert_eq!(ask("web.FRONT.", A), "NoError 10.0.2.2");
    assert_eq!(ask("api.v1.", A), "NoError 10.0.2.9");
    assert_eq!(ask("api.v1.front.", A), "NoError 10.0.2.9");
    assert_eq!(ask("web.1.abc.back.", A), "NoError 10.0.1.3");
    assert_eq!(ask("api.v1.back.", A), "Forward");
    assert_eq!(ask("web.other.", A), "Forward");
}

#[test]
fn networks_with_dots_in_their_names_can_be_named_too() {
    let mut view = view();
    view.networks = vec![("net1".into(), "b.c.d".into())];
    assert_eq!(ask_as(&view, "web.b.c.d.", A), "NoError 10.0.1.2");
}

#[test]
fn names_of_other_networks_are_unknown() {
    assert_eq!(ask("secret.", A), "Forward");
    assert_eq!(ask("2.3.0.10.in-addr.arpa.", PTR), "Forward");
}

#[test]
fn unknown_names_fail_when_forwarding_is_impossible() {
    let internal = DnsView { forward: false, ..view() };
    assert_eq!(ask_as(&internal, "example.com.", A), "ServFail");
    assert_eq!(ask_as(&internal, "web.", A), "NoError 10.0.1.2");
    let no_upstream = DnsView { upstream: vec![], ..view() };
    assert_eq!(ask_as(&no_upstream, "example.com.", A), "ServFail");
}

#[test]
fn ptr_queries_return_container_names() {
    assert_eq!(ask("3.1.0.10.in-addr.arpa.", PTR), "NoError web.1.abc.back.");
    assert_eq!(ask("9.2.0.10.IN-ADDR.arpa.", PTR), "NoError api.v1.front.");
    let v6 = format!("3.{}1.0.0.0.0.0.d.f.ip6.arpa.", "0.".repeat(23));
    assert_eq!(ask(&v6, PTR), "NoError web.1.abc.back.");
    // Neither a virtual IP nor a partial address has a PTR record.
    assert_eq!(ask("2.1.0.10.in-addr.arpa.", PTR), "Forward");
    assert_eq!(ask("1.0.10.in-addr.arpa.", PTR), "Forward");
    assert_eq!(ask("web.", PTR), "Forward");
}

#[test]
fn removed_networks_are_forgotten() {
    let mut names = names();
    names.remove_network("net1");
    let query = question("tasks.web.", A).to_vec().unwrap();
    let answer = answer(&names, &view(), &query, Transport::Udp, &mut Rotation::new(0));
    assert_eq!(answer, Answer::Forward);
}

#[test]
fn every_address_is_first_equally_often_even_when_both_families_are_asked_for() {
    let mut rotation = Rotation::new(7);
    let mut first: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for _ in 0..30 {
        for kind in [A, AAAA] {
            let Answer::Reply(bytes) = ask_message(&question("tasks.web.", kind), Transport::Udp, &mut rotation) else {
                panic!("not a reply");
            };
            let reply = Message::from_vec(&bytes).unwrap();
            assert_eq!(reply.answers.len(), if kind == A { 3 } else { 2 }, "all addresses are in the answer");
            *first.entry(reply.answers[0].data.ip_addr().unwrap()).or_default() += 1;
        }
    }
    let counts: Vec<usize> = first.into_values().collect();
    assert_eq!(counts, [10, 10, 10, 15, 15]);
}

#[test]
fn rotation_state_is_bounded() {
    let mut rotation = Rotation::new(0);
    let mut names = Names::default();
    let many = (0..1000).map(|n| entry(&[&format!("n{n}")], &["10.0.0.1", "10.0.0.2"], None));
    names.set_network("net1", many.collect());
    for n in 0..1000 {
        let query = question(&format!("n{n}."), A).to_vec().unwrap();
        answer(&names, &view(), &query, Transport::Udp, &mut rotation);
    }
    assert!(rotation.remembered() <= 256);
}

/// Checks the exact wire format of a reply.
#[test]
fn a_reply_has_the_expected_wire_format() {
    let Answer::Reply(bytes) = ask_message(&question("Web.", A), Transport::Udp, &mut Rotation::new(0)) else {
        panic!("not a reply");
    };
    let mut expected = vec![0x12, 0x34, 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
    expected.extend(b"\x03Web\0\0\x01\0\x01"); // the question, with the client's capitalization
    expected.extend(b"\xc0\x0c\0\x01\0\x01\0\0\x02\x58\0\x04\x0a\0\x01\x02"); // A, IN, 600 s, 10.0.1.2
    assert_eq!(bytes, expected);
}

fn edns_with_payload(size: u16) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(size);
    edns
}

/// Asks for `many.`, and returns the reply's length, its number of answers, and whether it is truncated.
fn ask_for_many(names: &Names, payload: Option<u16>, transport: Transport) -> (usize, usize, bool) {
    let mut query = question("many.", A);
    query.edns = payload.map(edns_with_payload);

    let answered = answer(names, &view(), &query.to_vec().unwrap(), transport, &mut Rotation::new(0));
    let Answer::Reply(bytes) = answered else { panic!("{answered:?}") };

    let reply = Message::from_vec(&bytes).unwrap();
    assert_eq!(reply.edns.is_some(), payload.is_some(), "the reply should use EDNS exactly if the query does");
    (bytes.len(), reply.answers.len(), reply.metadata.truncation)
}

#[test]
fn a_long_reply_is_truncated_to_the_clients_limit() {
    let mut names = Names::default();
    let addresses: Vec<IpAddr> = (0..6000_u32).map(|n| IpAddr::V4((0x0a00_0000 + n).into())).collect();
    names.set_network("net1", vec![NameEntry { names: vec!["many".into()], addresses, reverse: None }]);

    let ask = |payload, transport| ask_for_many(&names, payload, transport);
    assert_eq!(ask(None, Transport::Udp), (502, 30, true));
    assert_eq!(ask(Some(100), Transport::Udp), (497, 29, true), "a payload size below 512 is treated as 512");
    assert_eq!(ask(Some(1232), Transport::Udp), (1217, 74, true));
    assert_eq!(ask(Some(65_000), Transport::Udp), (4081, 253, true));
    assert_eq!(ask(None, Transport::Tcp), (65_526, 4094, true), "a message cannot be longer than 65,535 bytes");
}

#[test]
fn a_reply_that_just_fits_is_not_truncated() {
    let mut names = Names::default();
    let addresses: Vec<IpAddr> = (0..30_u32).map(|n| IpAddr::V4((0x0a00_0000 + n).into())).collect();
    names.set_network("net1", vec![NameEntry { names: vec!["many".into()], addresses, reverse: None }]);
    let query = question("many.", A).to_vec().unwrap();
    let Answer::Reply(bytes) = answer(&names, &view(), &query, Transport::Udp, &mut Rotation::new(0)) else {
        panic!("not a reply");
    };
    let reply = Message::from_vec(&bytes).unwrap();
    assert_eq!((reply.answers.len(), reply.metadata.truncation), (30, false));
}

#[test]
fn an_unknown_version_of_edns_is_refused_as_rfc_6891_says() {
    let mut query = question("web.", A);
    let mut edns = Edns::new();
    edns.set_version(1);
    query.edns = Some(edns);
    let Answer::Reply(bytes) = ask_message(&query, Transport::Udp, &mut Rotation::new(0)) else {
        panic!("not a reply")
    };
    let reply = Message::from_vec(&bytes).unwrap();
    // The extended response code 16 is stored in two parts: its upper bits are in the OPT record, and its lower bits
    // are in the header.
    assert_eq!(u16::from(reply.metadata.response_code), 16);
    assert_eq!(reply.edns.unwrap().version(), 0);
}

#[test]
fn other_classes_are_forwarded() {
    let mut query = question("web.", A);
    query.queries[0].set_query_class(DNSClass::CH);
    assert_eq!(ask_message(&query, Transport::Udp, &mut Rotation::new(0)), Answer::Forward);
}

#[test]
fn a_dot_within_a_label_is_not_a_separator() {
    let mut query = question("x.", A);
    query.queries[0].set_name(Name::from_labels([b"api.v1".as_slice()]).unwrap());
    assert_eq!(ask_message(&query, Transport::Udp, &mut Rotation::new(0)), Answer::Forward);
}

/// Returns the response code of the header-only reply to `bytes`, or the name of the action that is taken instead.
fn code(bytes: &[u8]) -> String {
    match answer(&names(), &view(), bytes, Transport::Udp, &mut Rotation::new(0)) {
        Answer::Reply(reply) => {
            assert_eq!((reply.len(), &reply[..2], reply[2] & 0x80), (12, &bytes[..2], 0x80));
            format!("{:?}", Message::from_vec(&reply).unwrap().metadata.response_code)
        }
        other => format!("{other:?}"),
    }
}

#[test]
fn invalid_queries_are_rejected_or_ignored() {
    let good = question("web.", A).to_vec().unwrap();
    // Returns the good query with one byte replaced.
    let with = |at: usize, value: u8| [&good[..at], &[value], &good[at + 1..]].concat();

    // These are offsets in the query. For a count, it is the offset of the low byte.
    let flags: usize = 2;
    let question_count: usize = 5;
    let answer_count: usize = 7;
    let additional_count: usize = 11;
    let name_start: usize = 12;

    assert_eq!(code(&[]), "Ignore");
    assert_eq!(code(&good[..name_start - 1]), "Ignore");
    assert_eq!(code(&with(flags, 0x81)), "Ignore", "answering a response could make two servers loop forever");

    assert_eq!(code(&with(flags, 0x21)), "NotImp", "NOTIFY");
    assert_eq!(code(&with(flags, 0x29)), "NotImp", "UPDATE");

    assert_eq!(code(&good[..name_start]), "FormErr");
    assert_eq!(code(&good[..good.len() - 1]), "FormErr");
    assert_eq!(code(&with(question_count, 0)), "FormErr", "no question");
    assert_eq!(code(&with(question_count, 2)), "FormErr", "two questions");
    assert_eq!(code(&with(answer_count, 1)), "FormErr", "a query with an answer record");
    assert_eq!(code(&with(additional_count, 1)), "FormErr", "a missing additional record");
    assert_eq!(code(&with(name_start, 0xc0)), "FormErr", "a compressed question name");
    assert_eq!(code(&with(name_start, 64)), "FormErr", "a label of an unknown kind");

    // Repeat the OPT record (the last 11 bytes), and count it in the header.
    let mut two_opt = question("web.", A);
    two_opt.edns = Some(Edns::new());
    let mut two_opt = two_opt.to_vec().unwrap();
    let opt = two_opt[two_opt.len() - 11..].to_vec();
    two_opt.extend(opt);
    two_opt[additional_count] = 2;
    assert_eq!(code(&two_opt), "FormErr", "two OPT records");
}

#[test]
fn a_name_of_255_bytes_is_understood_and_a_longer_one_is_not() {
    let query = |labels: &[usize]| {
        let mut bytes = vec![0x12, 0x34, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for length in labels {
            bytes.push(u8::try_from(*length).unwrap());
            bytes.extend(std::iter::repeat_n(b'a', *length));
        }
        bytes.extend([0, 0, 1, 0, 1]);
        bytes
    };

    let ask = |bytes: &[u8]| answer(&names(), &view(), bytes, Transport::Udp, &mut Rotation::new(0));
    assert_eq!(ask(&query(&[63, 63, 63, 61])), Answer::Forward);
    assert!(matches!(ask(&query(&[63, 63, 63, 62])), Answer::Reply(reply) if reply[3] & 0xf == 1));
}

#[test]
fn a_failure_repeats_the_question() {
    let query = question("web.", A).to_vec().unwrap();
    let reply = Message::from_vec(&answer::failure(&query, ResponseCode::ServFail).unwrap()).unwrap();
    assert_eq!(reply.queries, question("web.", A).queries);
    assert_eq!((reply.metadata.id, reply.metadata.response_code), (0x1234, ResponseCode::ServFail));
}

fn address() -> impl Strategy<Value = IpAddr> {
    prop_oneof![any::<u32>().prop_map(|n| IpAddr::V4(n.into())), any::<u128>().prop_map(|n| IpAddr::V6(n.into()))]
}

proptest! {
    #[test]
    fn any_bytes_get_one_of_three_answers(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
        if let Answer::Reply(reply) = answer(&names(), &view(), &bytes, Transport::Udp, &mut Rotation::new(0)) {
            prop_assert_eq!(&reply[..2], &bytes[..2]);
            Message::from_vec(&reply).unwrap();
        }
    }

    #[test]
    fn a_damaged_question_gets_one_of_three_answers(
        at in any::<proptest::sample::Index>(), value in any::<u8>(), cut in any::<proptest::sample::Index>(),
    ) {
        let mut message = question("web.1.abc.back.", A);
        message.edns = Some(Edns::new());
        let mut bytes = message.to_vec().unwrap();
        let at = at.index(bytes.len());
        bytes[at] = value;
        bytes.truncate(1 + cut.index(bytes.len()));
        if let Answer::Reply(reply) = answer(&names(), &view(), &bytes, Transport::Udp, &mut Rotation::new(0)) {
            prop_assert_eq!(&reply[..2], &bytes[..2]);
            Message::from_vec(&reply).unwrap();
        }
    }

    #[test]
    fn every_answer_parses_fits_and_holds_the_right_addresses(
        addresses in proptest::collection::btree_set(address(), 0..400),
        payload in proptest::option::of(any::<u16>()),
        start in any::<usize>(),
        tcp in any::<bool>(),
        v6 in any::<bool>(),
    ) {
        let mut names = Names::default();
        let addresses: Vec<IpAddr> = addresses.into_iter().collect();
        let entry = NameEntry { names: vec!["x".into()], addresses: addresses.clone(), reverse: None };
        names.set_network("net1", vec![entry]);

        let mut query = question("x.", if v6 { AAAA } else { A });
        query.edns = payload.map(edns_with_payload);
        let transport = if tcp { Transport::Tcp } else { Transport::Udp };
        let Answer::Reply(bytes) =
            answer(&names, &view(), &query.to_vec().unwrap(), transport, &mut Rotation::new(start)) else {
            return Err(TestCaseError::fail("not a reply"));
        };

        let limit = if tcp { 65_535 } else { usize::from(payload.unwrap_or(512).clamp(512, 4096)) };
        prop_assert!(bytes.len() <= limit, "{} bytes", bytes.len());

        let reply = Message::from_vec(&bytes).unwrap();
        let wanted: Vec<IpAddr> = addresses.iter().filter(|address| address.is_ipv6() == v6).copied().collect();
        let got: Vec<IpAddr> = reply.answers.iter().filter_map(|record| record.data.ip_addr()).collect();
        prop_assert_eq!(reply.metadata.truncation, got.len() < wanted.len());
        prop_assert!(got.iter().all(|address| wanted.contains(address)));

        // A truncated reply has no room for the largest record: an AAAA record takes 28 bytes.
        let room = limit - bytes.len();
        prop_assert!(!reply.metadata.truncation || room < 28, "{room} bytes of room were not used");
        prop_assert!(reply.answers.iter().all(|record| record.ttl == 600 && matches!(record.data, RData::A(_) | RData::AAAA(_))));
    }

    #[test]
    fn question_parsing_handles_arbitrary_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        if let Some((name, kind)) = wire::question(&bytes) {
            prop_assert!(name.len() <= 255 && name.last() == Some(&0));
            prop_assert_eq!(&bytes[12 + name.len()..16 + name.len()], kind);
        }
    }
}
