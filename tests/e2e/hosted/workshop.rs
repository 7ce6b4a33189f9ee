//! Chapters, practice and homework on a host.

use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::json;

use super::{ROSTER, chapter, host, host_at, teacher};
use crate::support::{Browser, eventually, processes};

#[test]
fn a_student_joins_with_the_code_and_the_teacher_watches() {
    needs_host!(, Program("chromium"));
    let teacher = teacher();
    let host = host(&teacher, "3");
    let mut browser = Browser::open(host.opened["url"].as_str().unwrap());

    for (code, outcome) in [("AAAA-AAAA", "isn't this class's code"), (host.opened["code"].as_str().unwrap(), "")] {
        browser.reload();
        for (field, text) in [("code", code.to_lowercase().as_str()), ("name", "<b>Ada")] {
            browser.click(&format!("[name={field}]"));
            browser.inserts(text);
        }
        browser.screenshot("joining");
        browser.press("Enter");
        browser.until_text(if outcome.is_empty() { ".wb-seat" } else { ".problem" }, outcome);
    }
    browser.work_through(2);
    browser.choose_shell("manager1");
    browser.enter_line("echo $((6 * 7)) cups");
    browser.click_text(".wb-bar button", "Raise hand");

    browser.switch_tab();
    browser.go(host.opened["page"].as_str().unwrap());
    browser.until_text("#seats", "<b>Ada");
    browser.until_text("main", "Mark as helped");
    browser.screenshot("workshop-dashboard");
    let watch = browser.value("document.querySelector('#seats a').href");
    browser.go(watch.as_str().unwrap());
    browser.until_printed("42 cups");
    browser.click_text(".wb-bar button", "Stop lab");
    browser.expect_error("only watching");

    browser.switch_tab();
    browser.until_text(".wb-seat", "Your teacher is looking");
    browser.screenshot("workshop-watched");
    browser.assert_accessible();

    // A new link shuts the old one's pages out.
    host.press("revoke/0");
    browser.until_text("body", "This link doesn't work");
    assert!(host.student("guest-0").run("manager1", "docker node ls").contains("Leader"));
}

#[test]
fn a_full_host_queues_and_an_idle_lab_makes_room() {
    needs_host!();
    let teacher = teacher();
    let host = host(&teacher, "3 --roster roster.csv --at-once 1 --idle 8s");
    let mut ada = host.student("ada");
    ada.open(&chapter());
    ada.run("manager1", "echo oolong > tea");

    // Ada keeps working until Bob is in the queue, however long his seat takes to start.
    let mut bob = std::thread::scope(|scope| {
        let arrival = scope.spawn(|| {
            let mut bob = host.student("bob");
            bob.say(&super::client::with(&chapter(), "open"));
            bob.until(|bob| bob.at("/activity").as_str().is_some_and(|text| text.contains("number 1 in the queue")));
            assert_eq!(host.seats()["bob"]["activity"], "in the queue");
            bob
        });
        while !arrival.is_finished() {
            ada.run("manager1", "sleep 0.2");
        }
        arrival.join().unwrap()
    });
    bob.awaits("/lab/state", "on");
    ada.until(|ada| ada.at("/paused").is_string() && ada.at("/lab/state") != "on");

    bob.does(json!({ "do": "close" }));
    ada.say(&json!({ "do": "look", "chapter": "chapter-3" }));
    ada.awaits("/lab/state", "on");
    assert!(ada.run("manager1", "cat tea").contains("oolong"));
}

#[test]
fn the_same_link_leads_to_the_same_work_after_a_loss_of_power() {
    needs_host!();
    let teacher = teacher();
    let mut first = host(&teacher, "3 --roster roster.csv");
    teacher.expect("class open --host 3 --listen 127.0.0.1:0", 2, &["already open"]);
    let keys = ["ada", "bob"].map(|id| first.key_of(id));
    let mut ada = first.student("ada");
    ada.open(&chapter());
    ada.run("manager1", "docker service create -q --name tea swarmlab/web:1.0; echo oolong > tea; sync");

    // A seat dies with its keeper, so nothing gets to shut down.
    let seats = || processes(&format!("seat {}", teacher.home.display()));
    first.end(Signal::SIGKILL);
    for (pid, _) in seats() {
        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), Signal::SIGKILL);
    }

    // Next week has another chapter, and Bob has left.
    teacher.write("roster.csv", ROSTER.replace("bob,Bob Marsh,bob@example.edu", "cy,Cy Reed,"));
    let mut second = host_at(&teacher, "3 4 --roster roster.csv", &first.address);
    assert!(second.connect(&keys[1]).is_none());
    let as_typed = format!("/{}-{}", &keys[0][..5], &keys[0][5..]).to_lowercase();
    assert!(second.get(&as_typed).1.contains(&format!("location: /{}", keys[0])));
    let mut ada = second.connect(&keys[0]).unwrap();
    ada.say(&json!({ "do": "look", "chapter": "chapter-3" }));
    ada.awaits("/lab/state", "on");
    let found = ada.run("manager1", "cat tea; docker service ls");
    assert!(found.contains("oolong") && found.contains("swarmlab/web"), "{found}");
    assert_eq!(second.seats()["ada"]["browsers"], 2);

    assert_eq!(second.end(Signal::SIGTERM), Some(0));
    eventually("the seats exit", || seats().is_empty().then_some(()).ok_or(format!("{:?}", seats())));
    teacher.expect("disk", 0, &["hosted-book"]);
}

#[test]
fn incidents_and_homework_are_hosted_too() {
    needs_host!();
    let teacher = super::exam::with_note_and_question(teacher(), "class new hw --chapters 1");
    let practice = host(&teacher, "practice --roster roster.csv");
    let mut ada = practice.student("ada");
    assert_eq!(practice.get(&format!("/{}/practice.html", practice.key_of("ada"))).0, 200);
    ada.say(&json!({ "do": "look", "practice": true }));
    ada.does(json!({ "do": "practice", "code": "1CH-43W9" }));
    ada.awaits("/practice/incident/code", "1CH-43W9");
    assert!(ada.run("manager1", "docker stack ls").contains("SERVICES"));
    drop(practice);

    let homework = host(&teacher, ".");
    let mut bob = homework.student("bob");
    let note = bob.read_assignment().remove(0);
    bob.open(&note);
    bob.run("manager1", "echo hello > /root/note");
    bob.does(json!({ "do": "submit", "handout": note["handout"], "student": "bob", "attempts": [] }));
    bob.awaits("/handIn/report/answers/0/checks/0/status", "pass");
    assert!(bob.does(json!({ "do": "download", "handout": note["handout"] })).is_string());
}

#[test]
fn the_teachers_certificate_is_used() {
    needs_host!(, Program("openssl"), Program("curl"));
    let teacher = teacher();
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out chain.pem -subj /CN=labs.test \
                   -addext subjectAltName=DNS:labs.test";
    assert!(
        Command::new("openssl").args(request.split(' ')).current_dir(&teacher.home).output().unwrap().status.success()
    );

    let options = "3 --roster roster.csv --url https://labs.test --certificate chain.pem --key";
    teacher.expect(&format!("class open --host {options} chain.pem"), 2, &["chain.pem", "key"]);
    let host = host(&teacher, &format!("{options} key.pem"));
    let mut curl = Command::new("curl");
    curl.args([
        "-sSL",
        "--noproxy",
        "*",
        "--cacert",
        "chain.pem",
        "--connect-to",
        &format!("labs.test:443:{}", host.address),
    ]);
    let page = curl.arg(host.opened["links"][0]["link"].as_str().unwrap()).current_dir(&teacher.home).output().unwrap();
    assert!(String::from_utf8_lossy(&page.stdout).contains("data-hosted"), "{page:?}");
}

#[test]
fn an_ordinary_user_is_told_to_use_sudo() {
    let account = crate::support::Account::new(crate::support::users().pop().unwrap());
    account.expect("class open --host 3", 2, &["hosting needs root", "sudo"]);
}
