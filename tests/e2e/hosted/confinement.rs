//! One student tries everything, and another keeps working.

use std::fs;
use std::net::TcpListener;

use serde_json::json;

use super::client::{Host, Student};
use super::{chapter, host, teacher};
use crate::support::Account;

/// Returns a class with Ada, who has a secret and a published port, and Bob.
fn class(teacher: &Account) -> (Host, Student, Student) {
    let host = host(teacher, "3 --roster roster.csv");
    let [mut ada, mut bob] = ["ada", "bob"].map(|id| host.student(id));
    [&mut ada, &mut bob].into_iter().for_each(|student| student.open(&chapter()));
    ada.run(
        "manager1",
        "echo oolong > /root/adas-tea; docker service create -q --name adas -p 8080:80 swarmlab/web:1.0",
    );
    (host, ada, bob)
}

#[track_caller]
fn keeps_working(ada: &mut Student) {
    let line = "dd if=/dev/zero of=big bs=1M count=20 && docker run --rm swarmlab/tools:1.0 echo $((3 * 5)) cups";
    assert!(ada.run("manager1", line).contains("15 cups"));
}

#[test]
fn a_student_exhausts_only_their_own_limits() {
    needs_host!();
    let teacher = teacher();
    let (host, mut ada, mut bob) = class(&teacher);

    // Each attempt is bounded, at a little more than its limit.
    let disk = bob.run("manager1", "for n in $(seq 45); do fallocate -l 100M fill$n || break; done");
    assert!(disk.contains("No space left"), "{disk}");
    keeps_working(&mut ada);
    bob.run("manager1", "rm fill*");

    let memory = bob.run("manager1", "dd if=/dev/zero of=/dev/null bs=1500M count=1; echo status $?");
    assert!(memory.contains("status 137"), "{memory}");
    keeps_working(&mut ada);

    let terminal = bob.terminal("worker1");
    bob.types(terminal, "sh -c 'for n in $(seq 5000); do sleep 60 & done'\r", "fork");
    keeps_working(&mut ada);

    let mut pages = Vec::from_iter((0..8).map(|_| host.student("bob")));
    pages.last_mut().unwrap().until_closed();
    bob.say(&json!({ "do": "lint", "text": "x".repeat(3 << 20) }));
    bob.until_closed();
    keeps_working(&mut ada);

    // His own lab can still be stopped and started again.
    pages[0].does(json!({ "do": "close" }));
    pages[0].open(&chapter());
    assert!(pages[0].run("manager1", "docker node ls").contains("Leader"));
}

#[test]
fn a_student_reaches_neither_the_host_nor_another_seat() {
    needs_host!();
    let teacher = teacher();
    let (host, mut ada, mut bob) = class(&teacher);
    let secret = teacher.write("secret", "rooibos");

    nodes_see_nothing_else(&mut bob, &teacher, &host);
    lab_prompt_is_no_shell(&mut bob, &teacher);
    for request in [
        json!({ "do": "file", "chapter": "chapter-3", "node": "lab", "path": secret }),
        json!({ "do": "file", "chapter": "chapter-3", "node": "manager1", "path": format!("/../..{}", secret.display()) }),
        json!({ "do": "open", "chapter": teacher.home, "instead": true }),
        json!({ "do": "pull", "chapter": "chapter-3", "step": "create" }),
        json!({ "do": "import", "name": "a.zip", "base64": "" }),
        json!({ "do": "import-work", "name": "a.json", "text": "{}" }),
        json!({ "do": "load-labs", "base64": "" }),
        json!({ "do": "find-class", "address": format!("{}/0000-0000-0000-0000-0000", host.address) }),
        json!({ "do": "download", "handout": "../../.." }),
        json!({ "do": "fetch", "port": host.address.rsplit(':').next().unwrap().parse::<u16>().unwrap(), "path": "/" }),
    ] {
        let reply = bob.ask(request.clone());
        assert!(!reply.to_string().contains("rooibos"), "{request}: {reply}");
        assert!(request["do"] == "file" || reply["error"].is_string(), "{request}: {reply}");
    }

    routes_need_their_own_key(&host, &mut ada, &mut bob);
    assert!(
        ![host.key.clone(), host.key_of("ada"), "oolong".to_owned()].iter().any(|secret| bob.received.contains(secret))
    );
    keeps_working(&mut ada);
}

fn nodes_see_nothing_else(bob: &mut Student, teacher: &Account, host: &Host) {
    let look = format!(
        "ls {} /run/swarmlab/*-0 /root/adas-tea 2>&1 | grep -c 'No such'; docker service ls; grep -alc 'class.open' /proc/[0-9]*/cmdline",
        teacher.home.display()
    );
    let seen = bob.run("manager1", &look);
    assert!(seen.contains("3\r\n") && !seen.contains("adas") && !seen.contains("/cmdline\r"), "{seen}");

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    for address in [listener.local_addr().unwrap().to_string(), host.address.clone(), "localhost:8080".to_owned()] {
        assert!(
            bob.run("manager1", &format!("curl -sm 2 {address}; echo status $?")).contains("status 7"),
            "{address}"
        );
    }
    let pull = bob.run("manager1", &format!("docker pull {}/tea; echo status $?", listener.local_addr().unwrap()));
    assert!(pull.contains("status 1"), "{pull}");
    assert!(listener.accept().is_err());
}

fn lab_prompt_is_no_shell(bob: &mut Student, teacher: &Account) {
    let prompt = bob.terminal("lab");
    assert!(bob.types(prompt, "swarmlab status\r", "\nlab$ ").contains("steps finished"));

    let taken = teacher.home.join("taken");
    for line in [
        "cat HOME/secret",
        "swarmlab status; touch HOME/taken",
        "swarmlab status > HOME/taken",
        "swarmlab cp HOME/secret manager1:/root",
        "swarmlab cp manager1:/etc/hostname HOME/taken",
        "swarmlab check --labs HOME",
        "swarmlab shell manager1",
        "swarmlab image pull 127.0.0.1:1/tea",
        "swarmlab sandbox-init seat HOME/taken a",
        "curl file://HOME/secret",
        "curl -o HOME/taken localhost:8080",
    ] {
        let printed = bob.types(prompt, &(line.replace("HOME", teacher.home.to_str().unwrap()) + "\r"), "\nlab$ ");
        assert!(printed.contains("lab: ") && !printed.contains("rooibos") && !fs::exists(&taken).unwrap(), "{printed}");
    }
}

fn routes_need_their_own_key(host: &Host, ada: &mut Student, bob: &mut Student) {
    let [adas, bobs] = [ada, bob].map(|student| student.at("/picture:token").as_str().unwrap().to_owned());
    let (status, page) = host.get(&format!("/port/8080-mesh-{adas}/"));
    assert!(
        status == 200 && page.contains("content-security-policy: sandbox") && !page.contains("allow-same-origin"),
        "{page}"
    );
    let (status, page) = host.get(&format!("/port/8080-mesh-{bobs}/"));
    assert!(status == 404 && page.contains("8080"), "{page}");

    // A container's page knows its port's token, which opens nothing else.
    let own = host.key_of("bob");
    for key in [&adas, "ada", "0", "seat-0", &format!("{own}/../0")] {
        assert!(host.connect(key).is_none(), "{key}");
        assert_eq!(host.get(&format!("/{key}/chapter-3.html")).0, 404, "{key}");
    }
    for path in ["class.json", "links", "links.csv", "changes", "../class.json", "%2e%2e/links"] {
        assert_eq!(host.get(&format!("/{own}/{path}")).0, 404, "{path}");
    }
    for button in ["revoke/0", "helped/0", "start", "debriefs"] {
        assert!(host.request("POST", &format!("/{own}/{button}"), "", "").0 >= 400, "{button}");
    }

    let (_, answer) =
        host.request("GET", &format!("/{own}/chapter-3.html"), &format!("Host: 8080-mesh-{adas}.localhost\r\n"), "");
    assert!(!answer.contains("data-hosted"));
    assert_eq!(host.request("POST", "/", "", "code=&name=Eve").0, 404);
}

#[test]
fn the_joining_code_cannot_be_guessed_quickly() {
    needs_host!();
    let teacher = teacher();
    let host = host(&teacher, "3");
    let statuses =
        Vec::from_iter((0..101).map(|guess| host.request("POST", "/", "", &format!("code={guess}&name=Eve")).0));
    assert_eq!(statuses, [&[403; 100][..], &[429]].concat());
    assert!(host.seats().is_empty());
}
