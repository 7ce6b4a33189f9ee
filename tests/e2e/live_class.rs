//! Tests a live class: a student who joins with a real lab, clients that must be rejected, and 200 simulated students
//! over real connections.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use std::sync::Arc;

use classroom::room::message::{ClientMessage, Mark, State, StepStatus};
use lab_learner::class::client;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::support::{CommandResult, Learner, eventually};

const CHAPTER: &str = "# A lab

```exercise {step=file}
Make the file `/root/here` on `manager1`.
```

```exercise {step=more}
Make the file `/root/more` too.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 0
swarm = false

[[step]]
id = "file"
title = "A file"
kind = "exercise"
hints = ["`touch` makes one."]
solution = ["manager1$ touch /root/here"]
reset = ["manager1$ rm /root/here"]
[[step.check]]
kind = "command"
node = "manager1"
run = "ls /root"
expect = { contains = "here" }
words = "The file is there."

[[step]]
id = "more"
title = "One more"
kind = "exercise"
hints = ["As before."]
solution = ["manager1$ touch /root/more"]
reset = ["manager1$ rm /root/more"]
[[step.check]]
kind = "command"
node = "manager1"
run = "ls /root"
expect = { contains = "more" }
words = "The file is there."
"#;

/// A running server for a live class, which is stopped on drop.
pub struct Class {
    process: Child,
    _stdout: BufReader<ChildStdout>,
    pub join: String,
    page: String,
}

impl Class {
    fn open(learner: &Learner, home: &Path, more: &[&str]) -> Self {
        let mut args = vec!["class", "open", "7", "--format", "json"];
        args.extend(more);
        let mut command = learner.command(&args);
        command.env("HOME", home);
        Self::of(command)
    }

    /// Runs a `class open --format json` command.
    pub fn of(mut command: std::process::Command) -> Self {
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut printed = BufReader::new(process.stdout.take().unwrap());
        let mut line = String::new();
        printed.read_line(&mut line).unwrap();
        let output: Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line:?}: {error}"));
        let text = |key: &str| output[key].as_str().unwrap().to_owned();
        Self { process, _stdout: printed, join: text("class"), page: text("page") }
    }

    /// Returns the JSON data that the teacher's page displays.
    fn sees(&self) -> Value {
        serde_json::from_str(&self.get("class.json")).unwrap()
    }

    fn get(&self, path: &str) -> String {
        self.ask(&format!("GET {{}}/{path}"))
    }

    /// Sends an HTTP request line, in which `{}` stands for the path of the teacher's page, and returns the response
    /// body.
    fn ask(&self, line: &str) -> String {
        let (host, key) = self.page.trim_start_matches("http://").split_once('/').unwrap();
        let mut stream = TcpStream::connect(host).unwrap();
        let line = line.replace("{}", &format!("/{key}"));
        write!(stream, "{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    /// Waits until the predicate `fact` is true for the only student's entry on the teacher's page.
    pub fn awaits(&self, what: &str, fact: impl Fn(&Value) -> bool) {
        eventually(what, || match self.sees() {
            seen if fact(&seen["students"][0]) => Ok(()),
            seen => Err(format!("{seen:#}")),
        });
    }

    /// Stops the class server with SIGINT, like Ctrl-C.
    fn close(mut self) {
        let pid = nix::unistd::Pid::from_raw(i32::try_from(self.process.id()).unwrap());
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Class {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn teacher_sees_progress_and_raised_hands() {
    needs!(Namespaces);
    // Run the test for all users in parallel, because it spends most of its time waiting.
    std::thread::scope(|scope| {
        for learner in Learner::all(CHAPTER, LAB) {
            scope.spawn(move || attend_class(&learner));
        }
    });
}

fn attend_class(learner: &Learner) {
    let teacher_home = learner.user.folder("teacher");
    let class = Class::open(learner, &teacher_home, &["--listen", "127.0.0.1:0"]);
    let join = class.join.clone();

    joining_needs_a_name(learner, &class, &join);
    attempts_and_solutions_are_shown(learner, &class);
    hands_are_raised_and_lowered(learner, &class);

    // The teacher stops the class server and later starts it again.
    class.close();
    assert!(learner.says("hand", 0).contains("your teacher can't see that yet"));
    let class = Class::open(learner, &teacher_home, &[]);
    assert_eq!(class.join, join);
    class.awaits("the latest state is sent automatically", |ada| ada["hand"] == true && ada["presence"] == "here");

    learner.says("stop --discard", 0);
    class.awaits("she has gone", |ada| ada["presence"] == "gone");
    assert!(learner.says("class leave", 0).contains("your data was removed"));
    assert_eq!(class.sees()["students"], serde_json::json!([]));
    class.close();
    learner.leaves_nothing();
}

fn joining_needs_a_name(learner: &Learner, class: &Class, join: &str) {
    let printed = learner.says(&format!("start --class {join}"), 2);
    assert!(printed.contains("with `--name NAME`") && printed.contains("none of your commands"), "{printed}");
    assert_eq!(class.sees()["students"], serde_json::json!([]), "nothing is sent before there is a name");
    let printed = learner.says(&format!("start --class {join} --name Ada"), 0);
    assert!(
        printed.contains("none of your commands") && printed.contains("Ada, you are in the class `A lab`."),
        "{printed}"
    );
    class.awaits("Ada is at the first step", |ada| ada["name"] == "Ada" && ada["at"] == "file");
}

fn attempts_and_solutions_are_shown(learner: &Learner, class: &Class) {
    learner.says("check", 1);
    class.awaits("she tried", |ada| ada["steps"]["file"]["tries"] == 1);
    learner.sh("manager1", "touch /root/here");
    learner.says("check", 0);
    class.awaits("she has solved it", |ada| ada["steps"]["file"]["is"] == "solved" && ada["at"] == "more");
}

fn hands_are_raised_and_lowered(learner: &Learner, class: &Class) {
    // `swarmlab hand` (raising a hand for help) also works inside a node, where students spend most of their time.
    assert!(learner.sh("manager1", "swarmlab hand").contains("your teacher can see it"));
    class.awaits("her hand is up", |ada| ada["hand"] == true && ada["needs_help"] == true);
    assert!(class.get("").contains("hand up for a moment"));
    class.ask("POST {}/helped/1");
    class.awaits("the teacher was there", |ada| ada["hand"] == false);

    learner.says("hand", 0);
    class.awaits("she calls again", |ada| ada["hand"] == true);
    learner.says("hand down", 0);
    class.awaits("she has taken it back", |ada| ada["hand"] == false);
}

#[test]
fn joining_requires_the_right_certificate_and_secret() {
    let learner = Learner::all(CHAPTER, LAB).next().unwrap();
    let [home, other] = ["teacher", "other"].map(|name| learner.user.folder(name));
    let class = Class::open(&learner, &home, &["--listen", "127.0.0.1:0"]);
    let impostor = Class::open(&learner, &other, &["--listen", "127.0.0.1:0"]);
    let (address, code) = class.join.split_once('/').unwrap();
    let (impostor_address, impostor_code) = impostor.join.split_once('/').unwrap();
    // A class code identifies the certificate in its first 14 characters, and the rest is the secret.
    let fingerprint = &code[..14];
    let wrong_secret = &impostor_code[14..];

    // Try the right certificate with another class's secret, and the right secret with another class's certificate.
    let refused = |class: String| learner.says(&format!("start --class {class} --name Ada"), 2);
    let printed = refused(format!("{address}/{fingerprint}{wrong_secret}"));
    assert!(printed.contains("the last part of the class code is wrong"), "{printed}");
    let printed = refused(format!("{impostor_address}/{code}"));
    assert!(printed.contains("doesn't match this class code, so nothing was sent to it"), "{printed}");
    assert!(refused(address.to_owned()).contains("the class address is incomplete"));

    let gone = impostor.join.clone();
    drop(impostor);
    assert!(refused(gone).contains("To start the lab without joining a class, omit `--class`"));

    plain_http_finds_nothing(&class, code);

    let second = CommandResult::of(learner.command(&["class", "open", "7"]).env("HOME", &home).output().unwrap());
    assert!(second.code == Some(2) && second.err.contains("a class is already open"), "{second:?}");
}

/// The students' class code doesn't give access to the teacher's page, and student requests require TLS.
fn plain_http_finds_nothing(class: &Class, code: &str) {
    for path in [format!("/{code}/"), "/class".to_owned(), "/".to_owned()] {
        let (host, _) = class.page.trim_start_matches("http://").split_once('/').unwrap();
        let mut stream = TcpStream::connect(host).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 404"), "{path}: {answer}");
    }
}

#[test]
fn one_machine_serves_two_hundred_concurrent_students() {
    const STUDENTS: usize = 200;
    let learner = Learner::all(CHAPTER, LAB).next().unwrap();
    let class = Class::open(&learner, &learner.user.folder("teacher"), &["--listen", "127.0.0.1:0"]);
    let client = Arc::new(client::Client::new(&class.join.parse().unwrap()).unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();

    runtime.block_on(async {
        let mut reports = JoinSet::new();
        for number in 0..STUDENTS {
            reports.spawn(report_progress(client.clone(), number));
        }
        reports.join_all().await;
    });

    let seen = class.sees();
    assert_eq!(seen["here"], STUDENTS);
    assert_eq!(seen["steps"][0]["solved"], STUDENTS);
    let html = class.get("");
    assert!(html.contains("<b>20</b> with a hand up"), "every tenth student has a hand up");
    assert!(html.contains("Ada 199"));

    let peak_memory = peak_memory_mib(&class.process);
    assert!(peak_memory < 200, "{peak_memory} MiB");
}

/// Reports that a student has solved the first exercise. The server must accept the report on the first try.
async fn report_progress(client: Arc<client::Client>, number: usize) {
    let solved = Mark { is: StepStatus::Solved, ..Mark::default() };
    let message = ClientMessage::Here(State {
        student: format!("student-{number}"),
        name: format!("Ada {number}"),
        chapter: "chapter-7".into(),
        at: Some("more".into()),
        steps: [("file".to_owned(), solved)].into(),
        hand: u32::from(number.is_multiple_of(10)),
    });
    let message = serde_json::to_vec(&message).unwrap();

    // All students share this thread, so a timeout here would measure their handshakes, not the server.
    let response = client.exchange(hyper::Method::POST, "/student", message).await;
    assert!(response.is_ok(), "student {number}: {response:?}");
}

fn peak_memory_mib(process: &Child) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")).unwrap();
    kib.parse::<usize>().unwrap() / 1024
}
