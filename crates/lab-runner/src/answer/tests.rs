//! Tests recording and binding on two made-up clusters that differ only in their IDs.
#![allow(clippy::unwrap_used)]

use classroom::sheet::facts::{self, Claim, Facts};
use lab::{Command, Recording};
use lab_cluster::inspect::{Swarm, query};
use serde_json::json;

use super::binding::{Bindings, Bound, Unbound};
use super::doubt::{Difference, Doubt};
use super::inventory::{Inventory, NodeObjects, Section};
use super::mention::mentions;

const NO_LISTING: (&str, &str) = ("", "");

/// How the IDs in a [`cluster`] start.
struct IdPrefixes {
    ready: &'static str,
    down: &'static str,
    service: &'static str,
    ledger: &'static str,
    shop: &'static str,
}

/// Returns a cluster with a `ready` and a `down` entry of worker4, a `service`, and the containers of `ledger` and `shop`.
fn cluster(prefixes: IdPrefixes) -> Inventory {
    let IdPrefixes { ready, down, service, ledger, shop } = prefixes;
    let node = |id, state, year| {
        json!({"ID": format!("{id:x<25}"), "CreatedAt": format!("{year}-01-01T00:00:00Z"),
               "Description": {"Hostname": "worker4"}, "Status": {"State": state}})
    };
    let container = |id, service| {
        json!({"Id": format!("{id:0<64}"), "Names": [format!("/{service}.1.{id:y<25}")], "State": "running",
               "Labels": {"com.docker.swarm.service.name": service}})
    };
    // Clusters get different addresses if their services' prefixes differ in length.
    let virtual_ip = format!("10.0.1.{}/24", service.len());
    let nodes = json!([node(down, "down", 2025), node(ready, "ready", 2026)]);
    let services = json!([{"ID": format!("{service:x<25}"), "Spec": {"Name": "web"},
                           "Endpoint": {"VirtualIPs": [{"Addr": virtual_ip}]}}]);
    let tokens = json!({"JoinTokens": {"Worker": format!("SWMTKN-1-{ready}"), "Manager": format!("SWMTKN-1-{down}")}});
    let containers = json!([container(ledger, "ledger"), container(shop, "shop")]);

    let members = query::NODES.parse(&nodes).unwrap();
    let swarm = Swarm { members, services: query::SERVICES.parse(&services).unwrap(), ..Swarm::default() };
    let on_node = NodeObjects { containers: query::CONTAINERS.parse(&containers).unwrap(), ..NodeObjects::default() };

    let mut inventory = Inventory::default();
    inventory.insert(Section::of_swarm(&swarm, &query::SWARM.parse(&tokens).unwrap(), ""));
    inventory.insert(Section::of_node("worker1", &on_node));
    inventory
}

fn command(line: &str, below: &str) -> Command {
    let recording = Some(Recording { text: below.into(), range: 0..0 });
    Command { node: "worker1".into(), line: line.into(), source_line: 1, exit: 0, save: None, recording }
}

/// Binds a command after a listing, which is given as its pasted and its replayed output.
fn replay(line: &str, below: &str, (pasted, replayed): (&str, &str)) -> Bound {
    let mut bindings = Bindings::default();
    bindings.observe(&command("list", pasted), replayed);
    let command = command(line, below);
    let inventory = cluster(IdPrefixes { ready: "r1", down: "d1", service: "s1", ledger: "a1", shop: "b1" });
    bindings.bind(&command, &Facts::of(&command), &inventory)
}

#[test]
fn a_recorded_word_names_the_same_object_in_the_replay() {
    // In the replay, the same two nodes have the prefixes r1 and d1, the service s1, and the containers a1 and b1.
    // The service's address is 10.0.1.3 here and 10.0.1.2 there.
    let lab = cluster(IdPrefixes { ready: "q5w8", down: "z3x6", service: "3k7", ledger: "4be1", shop: "80aa" });
    for (typed, replayed) in [
        ("docker stop 4be100000000", "docker stop a10000000000"),
        ("docker stop -t 80 4", "docker stop -t 80 a10000000000"),
        ("docker exec -it 80 nc -l 80", "docker exec -it b10000000000 nc -l 80"),
        ("docker ps -f id=4b -f label=id=80", "docker ps -f id=a10000000000 -f label=id=80"),
        ("docker cp 4b:/a 80", "docker cp a10000000000:/a 80"),
        ("docker service scale 3=3", "docker service scale s1xxxxxxxxxx=3"),
        ("docker service update --replicas 3 web", "docker service update --replicas 3 web"),
        ("until docker node rm -f z; do :; done", "until docker node rm -f d1xxxxxxxxxx; do :; done"),
        ("echo $(docker inspect 'q5') > a", "echo $(docker inspect 'r1xxxxxxxxxx') > a"),
        (
            "cat > a <<E\n- node.id == q5w8xxxxxxxxxxxxxxxxxxxxx\nE",
            "cat > a <<E\n- node.id == r1xxxxxxxxxxxxxxxxxxxxxxx\nE",
        ),
        ("docker kill shop.1.80aayyyyyyyyyyyyyyyyyyyyy", "docker kill shop.1.b1yyyyyyyyyyyyyyyyyyyyyyy"),
        ("T=SWMTKN-1-z3x6; curl 10.0.1.3:80 10.0.1.30", "T=SWMTKN-1-d1; curl 10.0.1.2:80 10.0.1.30"),
        ("docker service rm k7k7k7k7k7k7", "docker service rm k7k7k7k7k7k7"),
        (
            "docker node update --label-add a=datacenter01 q",
            "docker node update --label-add a=datacenter01 r1xxxxxxxxxx",
        ),
    ] {
        let mut facts = Facts::default();
        facts.meanings = lab.meanings("worker1", typed);
        let written = facts.append_to(typed);
        let (_, recorded_facts) = facts::split(&written);
        assert_eq!(replay(typed, recorded_facts, NO_LISTING), Bound { line: replayed.into(), unbound: None });
    }
}

#[test]
fn descriptions_keep_the_wording_that_sheets_store() {
    let inventory = cluster(IdPrefixes { ready: "r", down: "d", service: "s", ledger: "a", shop: "b" });
    let descriptions: Vec<String> = inventory.objects().map(|one| one.description.clone()).collect();
    for stored in
        ["the node worker4 #2", "the service web", "the worker token", "the running container of shop on worker1"]
    {
        assert!(descriptions.iter().any(|description| description == stored), "{stored}: {descriptions:?}");
    }
}

#[test]
fn pasted_rows_are_matched_by_content_and_not_by_order() {
    let replayed = "b10000000000   web:2.0   Up 9 seconds   shop.2.b1yyyyyyyyyyyyyyyyyyyyyyy\n\
                    a10000000000   web:1.0   Up 2 seconds   ledger.1.a1yyyyyyyyyyyyyyyyyyyyyyy";
    for pasted in [
        "4be19c07d2a3 web:1.0 Up 9 seconds\ne07a55c1b9f2 web:2.0 Up 2 seconds",
        "4be19c07d2a3 ... ledger.1.k3k3k3k3k3k3k3k3k3k3k3k3k",
        "4be19c07d2a3 ledger.2.k3k3k3k3k3k3k3k3k3k3k3k3k\ne07a55c1b9f2 shop.1.j3k3k3k3k3k3k3k3k3k3k3k3k",
    ] {
        assert_eq!(replay("docker stop 4b", "", (pasted, replayed)).line, "docker stop a10000000000", "{pasted}");
    }
}

#[test]
fn a_pasted_join_command_gets_the_replays_token_and_address() {
    let pasted = "docker swarm join --token SWMTKN-1-abc-def 192.168.99.100:2377";
    let replayed = "docker swarm join --token SWMTKN-1-r1 10.77.0.11:2377";
    assert_eq!(replay(pasted, "", (pasted, replayed)), Bound { line: replayed.into(), unbound: None });
}

#[test]
fn a_word_without_evidence_is_left_alone_and_reported() {
    // A listing is an earlier command's output, first as the student pasted it and then as the replay printed it.
    // In each line, the last word is the one to report.
    let bare_ids = ("4be19c07d2a3\ne07a55c1b9f2", "a10000000000\nb10000000000");
    for (line, listing) in [
        ("docker stop 4be19c07d2a3", NO_LISTING),
        ("docker stop 4be19c07d2a3", bare_ids),
        ("docker stop 4be19c07d2a3", ("4be19c07d2a3 db\ne07a55c1b9f2 shop", "b10000000000 shop")),
        ("docker node rm z3x6c9v2b5n8m1l4k7j0h3g6f", NO_LISTING),
        ("docker service rm nginx2", NO_LISTING),
        ("docker stop db1", ("", "b10000000000")),
        ("docker stop feed", ("", "b10000000000")),
        ("docker service rm k7k7k7k7k7k8", ("k7k7k7k7k7k7 web", "s1xxxxxxxxxx web")),
        ("docker ps -q | grep 4be19c07d2a3", NO_LISTING),
        ("set -- qkzr7w1m2p9a", NO_LISTING),
        ("docker swarm join --token SWMTKN-1-abc", NO_LISTING),
    ] {
        let word = line.rsplit(' ').next().unwrap().to_owned();
        assert_eq!(replay(line, "", listing), Bound { line: line.into(), unbound: Some(Unbound::Unknown(word)) });
    }
}

#[test]
fn typos_and_ordinary_text_are_not_reported() {
    for line in ["docker node rm worker9", "docker service rm wbe", "echo datacenter02 10.0.9.0"] {
        assert_eq!(replay(line, "", NO_LISTING), Bound { line: line.into(), unbound: None });
    }
}

#[test]
fn an_id_that_the_students_docker_did_not_know_names_nothing() {
    let line = "docker service scale k7k7k7k7k7k7=8";
    for error in [
        "k7k7k7k7k7k7: Error response from daemon: service k7k7k7k7k7k7 not found",
        "Error: No such service: k7k7k7k7k7k7",
    ] {
        assert_eq!(replay(line, error, NO_LISTING), Bound { line: line.into(), unbound: None });
    }
}

#[test]
fn an_unknown_id_that_reaches_docker_indirectly_is_reported() {
    for (line, output, word) in [
        ("docker service scale $ID=8", "q7z: Error response from daemon: service q7z not found", Some("q7z")),
        ("for c in 4be; do docker rm -f $c; done", "Error response from daemon: No such container: 4be", Some("4be")),
        ("docker service rm $NAME", "Error response from daemon: service web2 not found", None),
        ("docker service create --network n3t web", "Error response from daemon: network n3t not found", None),
    ] {
        let overlooked = Bindings::default().overlooked(&command(line, ""), &Facts::default(), output);
        assert_eq!(overlooked, word.map(|word| Unbound::Unknown(word.into())), "{line}");
    }
}

#[test]
fn a_word_is_bound_if_only_one_object_can_be_meant() {
    for (line, below, printed, bound) in [
        ("docker service rm k7k7k7k7k7k7", "", "", "docker service rm s1xxxxxxxxxx"),
        ("docker stop 4be19c07d2a3", "", "b10000000000", "docker stop b10000000000"),
        ("docker stop 4be 5ce", "", "", "docker stop a10000000000 b10000000000"),
        ("join SWMTKN-1-abc", "", "--token SWMTKN-1-d1 a:2377", "join SWMTKN-1-d1"),
        ("docker node rm z3x6c9v2b5n8", "#: earlier-release", "", "docker node rm d1xxxxxxxxxx"),
    ] {
        assert_eq!(replay(line, below, ("", printed)), Bound { line: bound.into(), unbound: None });
    }
}

#[test]
fn the_teacher_is_asked_only_if_the_mark_could_be_wrong() {
    let asks = |claim: Option<u32>, passed: u32, did_more: Option<bool>| {
        let of_two = |passed| Claim::new(passed, 2 - passed);
        let difference = did_more.map(|did_more| Difference { command: 0, what: String::new(), did_more });
        Doubt::weigh(claim.map(of_two), of_two(passed), of_two(passed), difference.as_slice()).is_some()
    };
    assert!(asks(Some(2), 1, None) && asks(None, 1, Some(false)) && asks(Some(0), 2, Some(true)));
    assert!(!asks(None, 0, None) && !asks(None, 2, Some(false)) && !asks(None, 0, Some(true)));
    assert!(!asks(Some(1), 1, Some(false)) && !asks(Some(2), 2, Some(true)));
}

#[test]
fn mentions_in_any_text_are_ordered_parts_of_it() {
    let parts = [
        "docker ", "stop ", "cp ", "-t", "ä", "'", "\"", "$(", ")", "\\", "\n", " ", "=", ":", "4be1", "10.0.1.2",
        "<<E",
    ];
    let mut random = fastrand::Rng::with_seed(50);
    for _ in 0..2000 {
        let text: String = (0..random.usize(..14)).map(|_| random.choice(parts).unwrap()).collect();
        let found = mentions(&text);
        assert!(found.iter().all(|mention| text[mention.range.clone()] == *mention.word), "{text}");
        assert!(found.is_sorted_by(|first, second| first.range.end <= second.range.start), "{text}");
    }
}

#[test]
fn a_pasted_row_that_names_an_object_identifies_it_whatever_else_differs() {
    let listing =
        ("g9y2m5s8lp1e  prices  replicated  1/1\nt4z8r1n6vj3b  web  global  7/7", "s1xxxxxxxxxx  web  replicated  5/5");
    assert_eq!(replay("docker service rm t4z", "", listing).line, "docker service rm s1xxxxxxxxxx");
    assert_eq!(
        replay("docker service rm g9y2m5s8lp1e", "", listing).unbound,
        Some(Unbound::Unknown("g9y2m5s8lp1e".into()))
    );
}
