//! An exam, from the roster to the uploaded marks.

use std::fs;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use classroom::assignment::Edition;
use classroom::csv;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use nix::sys::signal::Signal;
use serde_json::json;

use super::client::{Host, with};
use super::{ROSTER, host, host_at, teacher};
use crate::serve::Book;
use crate::support::{Account, Browser, Terminal};

const NOTE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/gradebook-1/hw/exercises/note");
const TASKS: &str = r#"
[[exercise]]
from = "note/note"
points = 8
[[exercise.hidden]]
kind = "command"
run = "ls /root/forbidden-fruit"
exit = 2
words = "Nothing is left behind."
always = "the student adds no such file"

[[question]]
id = "why"
text = "Why does the note survive a restart?"
points = 2
rubric = [{ points = 2, comment = "Right." }, { points = 0, comment = "Where is it stored?" }]
"#;
const WORKSHEET: &str = "Identifier,Full name,Email address,Status,Grade,Maximum Grade,Grade can be changed,\
Last modified (submission),Last modified (grade),Feedback comments
Participant 1,Ada Quill,ada@example.edu,,,100,Yes,-,-,
Participant 2,Bob Marsh,bob@example.edu,,,100,Yes,-,-,
Participant 3,Cy Reed,cy@example.edu,,,100,Yes,-,-,
Participant 4,Dan Frost,dan@example.edu,,,100,Yes,-,-,
";

/// Runs `class new hw ...`, replaces the book's exercises by a note and a written question, and enters the folder.
pub fn with_note_and_question(mut teacher: Account, new: &str) -> Account {
    teacher.expect(new, 0, &[]);
    teacher.cwd = teacher.home.join("hw");
    teacher.write("hw/roster.csv", ROSTER);
    for name in ["chapter.md", "lab.toml"] {
        teacher.write(format!("hw/exercises/note/{name}"), fs::read(Path::new(NOTE).join(name)).unwrap());
    }

    let settings = fs::read_to_string(teacher.cwd.join("assignment.toml")).unwrap();
    let (head, tasks) = settings.split_at(settings.find("\n[[exercise]]").unwrap());
    let incidents = if new.contains("--incidents") { tasks } else { "" };
    teacher.write("hw/assignment.toml", format!("{head}{TASKS}{incidents}"));
    teacher
}

fn edit(teacher: &Account, file: &str, from: &str, to: &str) {
    let text = fs::read_to_string(teacher.cwd.join(file)).unwrap();
    assert!(text.contains(from), "{text}");
    atomic_file::write_private(&teacher.cwd.join(file), text.replacen(from, to, 1).as_bytes()).unwrap();
}

/// A student's network, which can fail.
struct Cable {
    address: String,
    /// `None` while it's cut.
    streams: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Cable {
    fn to(host: &Host) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let cable = Self { address: listener.local_addr().unwrap().to_string(), streams: Arc::default() };
        let streams = Arc::clone(&cable.streams);
        let target = host.address.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let mut streams = streams.lock().unwrap();
                let (Some(streams), Ok(far)) = (streams.as_mut(), TcpStream::connect(&target)) else { continue };
                for (from, to) in [(&near, &far), (&far, &near)] {
                    let [mut from, mut to] = [from, to].map(|stream| stream.try_clone().unwrap());
                    std::thread::spawn(move || (std::io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
                }
                streams.push(near);
            }
        });
        cable.set_connected(true);
        cable
    }

    fn set_connected(&self, is_connected: bool) {
        let old = std::mem::replace(&mut *self.streams.lock().unwrap(), is_connected.then(Vec::new));
        old.iter().flatten().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
    }
}

#[test]
fn a_teacher_gets_from_a_roster_to_uploaded_marks() {
    needs_host!(, Program("chromium"));
    let teacher = with_note_and_question(teacher(), "class new hw --chapters 1 --exam 30");
    teacher.write("hw/roster.csv", WORKSHEET);
    edit(&teacher, "assignment.toml", "show_checks = true", "show_checks = false");
    edit(&teacher, "exam.toml", "# ada = 20", "bob = 15");
    teacher.expect("class handout", 2, &["exam"]);

    let mut host = host(&teacher, ".");
    let ids = Vec::from_iter(
        host.opened["links"].as_array().unwrap().iter().map(|one| one["id"].as_str().unwrap().to_owned()),
    );
    let cable = Cable::to(&host);
    let [ada, bob, cy] = [0, 1, 2].map(|at| format!("http://{}/{}", cable.address, host.key_of(&ids[at])));
    let mut browser = Browser::open(&ada);
    start(&mut browser, &host);

    write_note(&mut browser, "hello");
    answer(&mut browser, "It's on the disk.", "Saved");
    browser.screenshot("exam");
    assert_eq!(
        browser.value("document.querySelector('button[aria-controls=mdbook-sidebar]').checkVisibility()"),
        false
    );
    browser.assert_accessible();
    browser.click_text("main button", "Finish the exam");
    browser.agree("Finish the exam");
    browser.until_text("main", "Your exam is over");

    browser.go(&bob);
    write_note(&mut browser, "hello");
    loses_the_connection(&mut browser, &cable);
    host = outlasts_the_host(&mut browser, host, &teacher);

    // Cy gets the note wrong, and is still at work when time runs out.
    browser.go(&cy);
    write_note(&mut browser, "helo");
    edit(&teacher, "exam.toml", "minutes = 30", "minutes = 0.1");
    browser.until_text("main", "Your exam is over");
    host.until_seat(&ids[2], "handed in");
    assert!(host.seats()[&ids[1]]["clock"]["running"].is_u64());
    edit(&teacher, "exam.toml", "bob = 15", "");

    browser.switch_tab();
    browser.until_text("#summary", "The exam is over.");
    browser.value("window.confirm = () => true");
    browser.click("#debriefs");
    browser.until_text("#summary", "are released");
    browser.screenshot("exam-over");
    browser.go(&cy);
    browser.until_text("main", "echo hello > /root/note");
    browser.screenshot("exam-debrief");

    assert_eq!(host.end(Signal::SIGINT), Some(0));
    mark_and_publish(&mut browser, &teacher);
}

/// Starts the exam in a second tab, while the first has a student who is waiting.
fn start(browser: &mut Browser, host: &Host) {
    browser.until_text("main", "The exam hasn't started");
    browser.screenshot("exam-waiting");
    browser.switch_tab();
    browser.go(&format!("{}/links", host.opened["page"].as_str().unwrap()));
    browser.until_text(".cards", "Dan Frost");
    browser.screenshot("exam-links");

    browser.go(host.opened["page"].as_str().unwrap());
    browser.until_text("#summary", "4 of 4 clusters are ready");
    browser.until_text("#summary", "1 of 4 students");
    browser.screenshot("exam-ready");
    browser.value("window.confirm = () => true");
    browser.click("#start");
    browser.until_text("#summary", "30 min left");
    browser.switch_tab();
}

fn write_note(browser: &mut Browser, word: &str) {
    browser.until_text(".wb-status", "Running:");
    browser.choose_shell("manager1");
    browser.enter_line(&format!("echo {word} > /root/note; echo end:$((6 * 7))"));
    browser.until_printed("end:42");
}

fn answer(browser: &mut Browser, text: &str, status: &str) {
    browser.click("[name=why]");
    browser.inserts(text);
    browser.until_text(".wb-saved", status);
}

fn loses_the_connection(browser: &mut Browser, cable: &Cable) {
    cable.set_connected(false);
    browser.until_text(".wb-status", "Reconnecting");
    answer(browser, "Typed without a network.", "Not saved yet");
    browser.screenshot("exam-offline");

    cable.set_connected(true);
    browser.until_text(".wb-saved", "Saved");
    browser.until_printed("end:42");
}

fn outlasts_the_host(browser: &mut Browser, mut host: Host, teacher: &Account) -> Host {
    let left = |host: &Host| host.seats().values().filter_map(|seat| seat["clock"]["running"].as_u64()).max().unwrap();
    let before = left(&host);
    host.end(Signal::SIGKILL);
    browser.until_text(".wb-status", "Reconnecting");
    std::thread::sleep(std::time::Duration::from_secs(5));

    let host = host_at(teacher, ".", &host.address);
    assert!(left(&host) + 3 >= before, "the clock ran without the host");
    browser.reload();
    browser.until_text(".wb-status", "Running:");
    browser.until("document.querySelector('[name=why]')?.value === 'Typed without a network.'");
    host
}

fn mark_and_publish(browser: &mut Browser, teacher: &Account) {
    let mut shell = Terminal::open(teacher.command(&["mark", "shell", "cy/note"]), (24, 80));
    shell.until("manager1$");
    shell.types("echo found $(cat note); rm note; exit\r");
    shell.until("found helo");
    assert_eq!(shell.finish(), Some(0));

    let mut command = teacher.command(&["mark", "--port", "0"]);
    command.stdin(Stdio::null());
    let page = Book::of(command);
    browser.go(&page.address);
    for (text, level) in [("It's on the disk.", "1"), ("Typed without a network.", "2")] {
        browser.until_text("[aria-busy=false] .prose", text);
        browser.screenshot("exam-marking");
        browser.types(level);
    }

    browser.until_text("[aria-busy=false] main", "Nothing needs you");
    browser.types("f");
    browser.click_text("main button", "Download moodle.csv");
    let (rows, _) = csv::read("", &String::from_utf8(browser.downloaded("moodle.csv")).unwrap());
    let grades = Vec::from_iter(rows[1..].iter().map(|row| (row.cells[1].as_str(), row.cells[4].as_str())));
    assert_eq!(grades, [("Ada Quill", "100"), ("Bob Marsh", "80"), ("Cy Reed", "0"), ("Dan Frost", "0")]);
}

#[test]
fn an_incident_is_judged_live_and_its_cause_is_never_sent() {
    needs_host!();
    let teacher = with_note_and_question(teacher(), "class new hw --incidents networks --exam 30");
    // Connections to a closed port time out, which must not be taken for a slow machine.
    deal_to_bob(&teacher, "The worker can't connect to its manager.");
    let mut host = host(&teacher, ".");
    let assignment = Class::read(&teacher.cwd, &Content::Embedded).unwrap().assignment;
    let edition = assignment.edition_of("ada").unwrap();

    host.until_seat("ada", "ready");
    let key = host.key_of("ada");
    assert!(host.connect(&key).is_none());
    assert!(!host.get(&format!("/{key}/index.html")).1.contains("note"));
    host.press("start");
    for page in ["chapter-3.html", "practice.html", "print.html", "searchindex.js", "toc.html"] {
        assert_eq!(host.get(&format!("/{key}/{page}")).0, 404, "{page}");
    }

    let [mut ada, mut bob] = ["ada", "bob"].map(|id| host.student(id));
    let incident = ada.read_assignment().remove(1);
    ada.open(&incident);
    for action in ["solution", "solve", "start-over", "export-work", "practice"] {
        assert!(ada.ask(with(&incident, action))["error"].is_string(), "{action}");
    }
    assert!(ada.ask(json!({ "do": "open", "chapter": "chapter-3", "instead": true }))["error"].is_string());
    assert_eq!(ada.does(with(&incident, "check"))["is"], "unsolved");
    let look = "swarmlab status; swarmlab hint; swarmlab fault ls; swarmlab solve; env; history; ls -a ~; tail -n 500 /lab/* ~/.*history";
    ada.run("manager1", look);
    let secrets = secrets(&edition, &teacher);
    assert_eq!(Vec::from_iter(secrets.iter().filter(|secret| ada.received.contains(*secret))), Vec::<&String>::new());

    for command in &edition.exercises[1].step().solution {
        ada.run(&command.node, &command.line);
    }
    // Coming back to a solved task, and undoing it, costs nothing.
    ada.does(json!({ "do": "close" }));
    ada.open(&incident);
    ada.does(with(&incident, "reset"));

    // Bob looks at both tasks, and leaves them as they are.
    let tasks = bob.read_assignment();
    [1, 0, 1].into_iter().for_each(|at| bob.open(&tasks[at]));
    for (id, mut student) in [("ada", ada), ("bob", bob)] {
        student.does(json!({ "do": "finish" }));
        host.until_seat(id, "handed in");
    }

    // The checks after an incident's first failure didn't run, so the debrief doesn't call them failed.
    host.press("debriefs");
    let debrief = host.get(&format!("/{}/?homework", host.key_of("bob"))).1;
    assert!(debrief.contains("○ Every node is ready") && debrief.contains("✗ The trouble in the ticket"), "{debrief}");

    assert_eq!(host.end(Signal::SIGINT), Some(0));
    teacher.expect("mark list", 0, &["Nothing needs you"]);
    teacher.expect("class table .", 0, &["ada@example.edu,5,", "bob@example.edu,0,"]);
}

/// Chooses a secret with which Bob draws the incident that has this in a hint.
fn deal_to_bob(teacher: &Account, hint: &str) {
    let is_dealt = (0..500).any(|number| {
        teacher.write("hw/secret.txt", format!("{number:04}5ec2e7c0ffee").repeat(4));
        let assignment = Class::read(&teacher.cwd, &Content::Embedded).unwrap().assignment;
        assignment.edition_of("bob").unwrap().exercises[1].step().hints.concat().contains(hint)
    });
    assert!(is_dealt);
}

/// Returns what would give a student's tasks away.
fn secrets(edition: &Edition, teacher: &Account) -> Vec<String> {
    let step = edition.exercises[1].step();
    let draws = fs::read_dir(teacher.cwd.join("exercises/incident-1/draws")).unwrap();
    let seed = fs::read_to_string(teacher.cwd.join("secret.txt")).unwrap().lines().last().unwrap().to_owned();

    let mut secrets = vec![seed, "forbidden-fruit".to_owned(), step.solution[0].line.clone()];
    secrets.extend(draws.map(|draw| draw.unwrap().file_name().into_string().unwrap()));
    secrets.extend(step.hints.iter().cloned());
    secrets
}

#[test]
fn a_rehearsal_leaves_nothing_behind() {
    needs_host!();
    let teacher = with_note_and_question(teacher(), "class new hw --chapters 1 --exam 30");
    teacher.expect("class open --host --rehearse eve", 2, &["`eve` is no single student"]);
    teacher.expect("class open --host --at-once 1", 2, &["all 2 students", "--shard"]);
    edit(&teacher, "exam.toml", "minutes = 30", "minutes = 0");
    teacher.expect("class open --host", 2, &["exam.toml", "`minutes` is 0"]);
    edit(&teacher, "exam.toml", "minutes = 0", "minutes = 30");

    let mut host = host(&teacher, "--rehearse bob@example.edu");
    let mut bob = host.student("bob");
    bob.awaits("/lab/state", "on");
    bob.run("manager1", "echo hello > note");
    bob.does(json!({ "do": "finish" }));
    host.until_seat("bob", "handed in");
    assert!(host.get(&format!("/{}/?homework", host.key_of("bob"))).1.contains("✓ The note is there."));

    assert_eq!(host.end(Signal::SIGINT), Some(0));
    assert!(!teacher.cwd.join("gradebook").exists());
    assert_eq!(fs::read_dir(teacher.home.join(".local/state/swarmlab/hosted")).unwrap().count(), 0);
}

#[test]
fn an_exam_of_version_1_keeps_its_links_clock_verdicts_and_disks() {
    needs_host!(, Program("tar"), Program("gzip"));
    let mut teacher = teacher();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/hosted-1/home.tar.gz");
    assert!(Command::new("tar").args(["-xzf", archive]).current_dir(&teacher.home).status().unwrap().success());
    teacher.cwd = teacher.home.join("final");

    let mut host = host(&teacher, ".");
    assert!(host.get("/ZB7TZYTYW5NX7PSSAW44RDPGR/?homework").1.contains("✓ The note is there."));
    assert!((1700..1790).contains(&host.seats()["bob"]["clock"]["running"].as_u64().unwrap()));
    host.until_seat("ada", "handed in");
    assert_eq!(host.end(Signal::SIGINT), Some(0));
    teacher.expect("mark show ada/note", 0, &["8 of 8 points"]);

    let mut shell = Terminal::open(teacher.command(&["mark", "shell", "ada/note"]), (24, 80));
    shell.until("manager1$");
    shell.types("echo found $(cat note); exit\r");
    shell.until("found hello");
    assert_eq!(shell.finish(), Some(0));
}
