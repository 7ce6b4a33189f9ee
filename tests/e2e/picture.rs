//! Tests the picture of the cluster in `swarmlab serve`, and the proxy through which it opens published ports.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use lab_runner::content::Content;
use serde_json::{Value, json};

use crate::serve::Book;
use crate::support::{Browser, Learner, Message, Socket, eventually, has_web_libraries};

const CHAPTER: &str = "# A lab

```console {step=fuse}
lab$ swarmlab fault kill worker1,worker2 --one
```

```exercise {step=find}
Find out what's wrong, and create `/root/found`.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 2

[[step]]
id = "fuse"
title = "A fuse blows"

[[step]]
id = "find"
title = "Find it"
kind = "exercise"
hints = ["Use `touch`."]
solution = ["manager1$ touch /root/found"]
reset = ["manager1$ rm /root/found"]
[[step.check]]
kind = "command"
node = "manager1"
run = "ls /root"
expect = { contains = "found" }
riddle = true
words = "The file is there."
"#;

const PICTURE: &str = r#"
format_version = 1
show = ["ports", "networks", "requests", "versions", "volumes", "secrets"]

[[riddle]]
exercise = "find"
services = ["riddle*"]
"#;

const WEB: &str = "--no-healthcheck swarmlab/web:1.0";

/// A running lab, its server, and a client that keeps the board as a page does.
struct Page {
    socket: Socket,
    board: Value,
    /// Everything that the server has sent.
    received: String,
    book: Book,
    learner: Learner,
}

impl Page {
    fn open(lab: &str, picture: Option<&str>) -> Option<Self> {
        has_web_libraries().then(|| {
            let learner = Learner::all(CHAPTER, lab).next().unwrap();
            fs::write(learner.home.join("book.toml"), "[book]\ntitle = \"A book\"\nsrc = \"book/src\"\n").unwrap();
            fs::write(learner.home.join("book/src/SUMMARY.md"), "- [A lab](chapter-7.md)\n").unwrap();
            if let Some(picture) = picture {
                fs::write(learner.home.join("labs/chapter-7/picture.toml"), picture).unwrap();
            }
            learner.says("start 7", 0);
            Self::connect(Book::of(learner.command(&["serve", "7", "--port", "0"])), learner)
        })
    }

    fn connect(book: Book, learner: Learner) -> Self {
        let address = book.address.replace("http:", "ws:") + "live/socket";
        let socket = Socket::connect(&address, Some(&format!("http://{}", book.host()))).unwrap();
        Self { socket, board: json!({}), received: String::new(), book, learner }
    }

    fn create(&self, arguments: &str) {
        self.learner.docker(&format!("service create --detach --name {arguments}"));
    }

    fn at(&self, pointer: &str) -> &Value {
        self.board.pointer(pointer).unwrap_or(&Value::Null)
    }

    /// Receives messages until `fact` is true of the board's value at a JSON pointer.
    fn until(&mut self, pointer: &str, fact: impl Fn(&Value) -> bool) {
        while !fact(self.at(pointer)) {
            println!("waiting: {pointer} is {}", self.at(pointer));
            let Message::Text(text) = self.socket.next() else { continue };
            self.board.as_object_mut().unwrap().append(&mut serde_json::from_str(&text).unwrap());
            self.received += &text;
        }
    }

    fn awaits(&mut self, pointer: &str, wanted: impl Into<Value>) {
        let wanted = wanted.into();
        self.until(pointer, |found| *found == wanted);
    }

    /// Sends a request through the cluster, and returns its result.
    fn request(&mut self, node: &str, route: &Value) -> Value {
        self.board["picture:request"] = Value::Null;
        let message = json!({ "do": "picture", "action": "send", "node": node, "route": route });
        self.socket.send(Message::text(message.to_string()));

        self.until("/picture:request", |trace| trace["status"].is_number() || trace["error"].is_string());
        self.board["picture:request"].take()
    }

    /// Repeats a request until the node has learned of a task by gossip.
    fn answered_request(&mut self, node: &str, route: &Value) -> Value {
        (0..100).map(|_| self.request(node, route)).find(|trace| trace["status"] == 200).expect("a task answers")
    }
}

fn contains(text: &str) -> impl Fn(&Value) -> bool {
    move |value| value.to_string().contains(text)
}

#[test]
fn every_chapter_has_a_valid_picture_file() {
    let content = Content::Folder(env!("CARGO_MANIFEST_DIR").into());
    for (_, lab) in content.all().unwrap() {
        assert!(content.picture(&lab.id).unwrap().is_some(), "{}", lab.id);
        lab_web::check_picture(&content, &lab).unwrap();
    }
}

#[test]
fn verify_explains_an_invalid_picture_file() {
    needs!(Namespaces);
    let learner = Learner::all(CHAPTER, LAB).next().unwrap();
    for (valid, invalid, message) in [
        ("= 1", "= 2\nnew = true", "reads only version 1"),
        ("\"ports\"", "\"prots\"", "unknown variant `prots`"),
        ("services", "service", "unknown field `service`"),
        ("\"find\"", "\"fuse\"", "no exercise `fuse`"),
        ("\"riddle*\"", "", "withholds nothing"),
        ("show", &"#".repeat(20_000), "larger than"),
    ] {
        fs::write(learner.home.join("labs/chapter-7/picture.toml"), PICTURE.replace(valid, invalid)).unwrap();
        let error = learner.says("verify 7", 2);
        assert!(error.contains("labs/chapter-7/picture.toml: ") && error.contains(message), "{error}");
    }
}

#[test]
fn the_picture_shows_replicas_stores_versions_and_the_task_that_answered() {
    needs!(Namespaces);
    let Some(mut page) = Page::open(LAB, Some(PICTURE)) else { return };

    create_services_a_and_b(&page);
    shows_replicas_and_stores(&mut page);
    shows_the_task_that_answered(&mut page);
    shows_both_versions_during_an_update(&mut page);

    page.learner.says("stop --discard", 0);
    page.awaits("/picture", Value::Null);
}

fn create_services_a_and_b(page: &Page) {
    let port = page.learner.port;
    page.learner.sh("manager1", "docker network create -d overlay shop && echo tea | docker secret create key -");

    // Only one of `b`'s two replicas can be scheduled.
    page.create(&format!(
        "b --replicas 2 --replicas-max-per-node 1 --constraint node.hostname==worker1 --network shop --secret key \
         --mount source=data,target=/data {WEB}"
    ));
    page.create(&format!("a --replicas 2 --network shop --hostname same --publish {port}:80 {WEB}"));
}

fn shows_replicas_and_stores(page: &mut Page) {
    // The newest service comes first, so `a` is at index 0 and `b` at index 1.
    page.awaits("/picture/services/0/actual", 2);
    page.awaits("/picture/services/1/actual", 1);
    page.awaits("/picture/services/1/desired", 2);
    page.until("/picture/services/1/tasks/1/reason", contains("no suitable node"));
    page.awaits("/picture/services/1/networks", json!(["shop"]));

    // worker1 holds the volume and the secret for `b`. The manager holds the secret without using it.
    let worker = json!({ "node": "worker1", "users": ["b"] });
    page.awaits("/picture/stores/0", json!({ "kind": "volume", "name": "data", "holders": [worker] }));
    page.awaits("/picture/stores/1/holders", json!([{ "node": "manager1", "users": [] }, worker]));
}

fn shows_the_task_that_answered(page: &mut Page) {
    // The tasks' own logs confirm who answered, although they have the same hostname.
    for route in [json!({ "port": page.learner.port }), json!({ "from": "b", "to": "a" })] {
        let trace = page.answered_request("worker1", &route);
        let task = trace["task"].as_str().unwrap();
        eventually("the task logs the request", || {
            let log = page.learner.docker(&format!("service logs {task}"));
            log.contains("GET / 200").then_some(()).ok_or(log)
        });
    }

    let refused = page.request("worker1", &json!({ "from": "b", "to": "nothing" }));
    assert_eq!(refused["error"], "the service or port no longer exists");
    assert_eq!(page.learner.sh("worker1", "grep -rl probe /root || true"), "", "the journal has no trace of it");
}

/// The long delay holds the update after the first task, so an old and a new task run side by side.
fn shows_both_versions_during_an_update(page: &mut Page) {
    page.learner.docker("service update --detach --update-delay 1h --image swarmlab/web:2.0 a");
    page.awaits("/picture/services/0/update", "updating");
    page.awaits("/picture/services/0/version", "2.0");
    page.until("/picture/services/0/tasks", |tasks| {
        let running = tasks.as_array().unwrap().iter().filter(|task| task["state"] == "running");
        let outdated: Vec<bool> = running.map(|task| task["version"] == "1.0" && task["outdated"] == true).collect();
        outdated.contains(&true) && outdated.contains(&false)
    });
}

#[test]
fn a_riddles_answer_reaches_the_page_only_after_it_is_solved() {
    needs!(Namespaces);
    // `check` waits until the managers have noticed the lost node.
    let lab = LAB.replace("workers = 2", "workers = 2\nheartbeat = \"1s\"");
    for picture in [Some(PICTURE), None] {
        let Some(mut page) = Page::open(&lab, picture) else { return };
        page.create(&format!("riddle --constraint node.hostname==none --publish {}:81 {WEB}", page.learner.port));
        page.awaits("/picture/services/0/tasks/0/state", "pending");
        page.awaits("/picture/riddles", json!(["Find it"]));

        // The server withholds why the task is pending, the wrong target port, and which worker is off.
        page.learner.says("fault kill worker1,worker2 --one", 0);
        page.awaits("/picture/nodes/1/state", "hidden");
        for clue in ["no suitable node", r#""target":81"#, r#""worker","state":"off""#] {
            assert!(!page.received.contains(clue), "{clue}");
        }

        page.learner.sh("manager1", "touch /root/found");
        page.learner.says("check find", 0);
        page.until("/picture/services/0", contains("no suitable node"));
        page.until("/picture/services/0", contains(r#""target":81"#));
        page.until("/picture/nodes", contains(r#""worker","state":"off""#));
    }
}

#[test]
fn homework_from_the_book_has_the_books_riddles() {
    needs!(Namespaces);
    if !has_web_libraries() {
        return;
    }
    let learner = Learner::all(CHAPTER, LAB).next().unwrap();
    fs::remove_dir_all(learner.home.join("labs")).unwrap();
    learner.says("class new week --chapters 3", 0);
    learner.says("class handout week", 0);
    learner.says("start gifts --labs week/handout/week", 0);

    let mut page = Page::connect(Book::of(learner.command(&["serve", "--port", "0"])), learner);
    page.until("/picture/services", contains("pending"));
    assert_eq!(page.at("/picture/riddles").as_array().unwrap().len(), 3);
    assert!(!page.received.contains("no suitable node"));
}

#[test]
fn without_a_quorum_the_picture_shows_the_partition_and_the_running_containers() {
    needs!(Namespaces);
    let lab = LAB.replace("managers = 1", "managers = 2\nelection_timeout = \"700ms\"");
    let Some(mut page) = Page::open(&lab, Some(PICTURE)) else { return };
    page.create(&format!("web --constraint node.hostname==worker1 {WEB}"));
    page.awaits("/picture/services/0/actual", 1);
    page.awaits("/picture/quorum", json!({ "answers": true, "managers": 2, "reachable": 2 }));

    page.learner.says("fault partition manager1,worker1", 0);
    page.awaits("/picture/quorum", json!({ "managers": 2, "reachable": 1 }));

    let nodes = page.at("/picture/nodes").as_array().unwrap();
    let sides: Value = nodes.iter().map(|node| json!([node["role"], node["side"]])).collect();
    assert_eq!(sides, json!([["manager", 0], ["worker", 0], ["manager", 1], ["worker", 1]]));
    let web = page.at("/picture/services/0");
    assert!(web["desired"].is_null() && web["tasks"][0]["container"].is_string(), "{web}");
    assert_eq!(web["tasks"][0]["node"], "worker1");
}

#[test]
fn plots_come_from_the_labs_monitor() {
    needs!(Namespaces);
    let plot = |query: &str| format!("[[plot]]\ntitle = \"A plot\"\nport = 9090\nquery = \"{query}\"\n");
    let picture = [PICTURE, &plot("1 + 2"), &plot("sum("), &plot("4"), "after = \"find\""].concat();
    let Some(mut page) = Page::open(LAB, Some(&picture)) else { return };
    page.learner.sh("manager1", "echo 'scrape_configs: []' | docker config create jobs -");
    page.create("monitor -p 9090:9090 --config source=jobs,target=/etc/prometheus/prometheus.yml swarmlab/monitor:1.0");

    page.awaits("/picture:plots/0/series/0/values/24", 3.0);
    page.until("/picture:plots/1/error", contains("invalid parameter"));
    page.awaits(
        "/picture:plots/2",
        json!({ "title": "A plot", "unit": "", "riddle": "Find it", "port": 9090, "series": [] }),
    );
}

#[test]
fn a_published_port_opens_through_the_server_without_its_origin_or_key() {
    needs!(Namespaces);
    let Some(mut page) = Page::open(LAB, None) else { return };
    let port = page.learner.port;
    page.learner.docker(&format!("run --detach --publish {port}:80 {WEB}"));
    page.awaits("/picture/services/0/ports/0/nodes", json!(["manager1"]));

    let book = &page.book;
    let key = book.address.split('/').nth(3).unwrap();
    let token = page.at("/picture:token").as_str().unwrap();
    let label = format!("{port}-manager1-{token}");

    // The port has an origin of its own under `.localhost`.
    let port_host = format!("{label}.localhost:7789");
    eventually("the port answers", || {
        let (_, response) = book.get("/", &port_host);
        response.contains("version: 1.0").then_some(()).ok_or(response)
    });

    // Under the server's own host name, a sandbox policy keeps the response out of the book's origin.
    let (_, sandboxed) = book.get(&format!("/port/{label}/?format=json"), book.host());
    assert!(sandboxed.contains("content-security-policy: sandbox allow-scripts allow-forms\r\n"), "{sandboxed}");
    assert!(sandboxed.contains(r#""version":"1.0""#), "{sandboxed}");

    let (_, server_port) = book.host().split_once(':').unwrap();
    for (what, path, host) in [
        ("the token isn't the key", format!("/{token}/chapter-7.html"), book.host()),
        ("a port's origin has no book", format!("/{key}/chapter-7.html"), &port_host),
        ("the token is required", format!("/port/{port}-manager1-wrong/"), book.host()),
        ("the port must be published", format!("/port/{server_port}-mesh-{token}/"), book.host()),
        ("the host must be allowed", format!("/port/{label}/"), "other.example"),
    ] {
        let (status, _) = book.get(&path, host);
        assert!(status.contains("404"), "{what}");
    }
}

/// A server that accepts a request to switch to a WebSocket, and then returns each line in capitals.
const SHOUTING_SERVER: &str = r#"
    $server = IO::Socket::INET->new(LocalPort => 80, Listen => 5);
    while ($client = $server->accept) {
        $head = do { local $/ = "\r\n\r\n"; <$client> };
        next unless $head =~ /^upgrade: websocket/im && $head =~ /^connection: upgrade/im;
        print $client "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n";
        print $client uc while <$client>;
    }"#;

/// Asks `host` to switch to a WebSocket. Returns the connection after the response's head, or the head of a refusal.
fn switch_protocols(book: &Book, host: &str, path: &str) -> Result<BufReader<TcpStream>, String> {
    let mut stream = TcpStream::connect(book.host()).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n").unwrap();

    let mut stream = BufReader::new(stream);
    let head: Vec<String> = (&mut stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
    if head[0].contains("101") { Ok(stream) } else { Err(head.join("\n")) }
}

#[test]
fn a_websocket_reaches_a_published_port_only_under_its_own_origin() {
    needs!(Namespaces, Program("perl"));
    let Some(mut page) = Page::open(LAB, None) else { return };
    let port = page.learner.port;
    let server = format!("perl -MIO::Socket::INET -e '{SHOUTING_SERVER}'");
    page.learner.sh("manager1", &format!("docker run --detach --publish {port}:80 swarmlab/tools:1.0 {server}"));
    page.awaits("/picture/services/0/ports/0/nodes", json!(["manager1"]));
    let label = format!("{port}-manager1-{}", page.at("/picture:token").as_str().unwrap());

    let connect = || switch_protocols(&page.book, &format!("{label}.localhost"), "/");
    eventually("the port answers", || connect().map(drop));
    let mut socket = connect().unwrap();
    for (said, expected) in [("tea", "TEA\n"), ("more tea", "MORE TEA\n")] {
        writeln!(socket.get_mut(), "{said}").unwrap();
        let mut answer = String::new();
        socket.read_line(&mut answer).unwrap();
        assert_eq!(answer, expected);
    }
    drop(socket);

    let refusal = switch_protocols(&page.book, page.book.host(), &format!("/port/{label}/")).unwrap_err();
    assert!(refusal.contains("502"), "{refusal}");
}

/// `.ci/run deep` installs the browser and runs this test.
#[test]
#[ignore = "needs chromium"]
fn the_picture_works_in_a_browser() {
    let Some(mut page) = Page::open(LAB, Some(PICTURE)) else { return };
    let port = page.learner.port;
    page.create(&format!("web --constraint node.hostname==worker2 --publish {port}:80 {WEB}"));
    page.awaits("/picture/services/0/actual", 1);
    page.answered_request("worker1", &json!({ "port": port }));

    let mut browser = Browser::open(&format!("{}chapter-7.html", page.book.address));
    browser.until_text(".pic-result", "web.1 on worker2 answered");
    browser.click(".pic-name");
    browser.click(".pic-command");
    browser.until_text(".xterm-rows", "docker service ps web");

    // The port opens under its own `.localhost` name, except in Safari. Under the book's host, its page is sandboxed and has no origin.
    let link = browser.value("document.querySelector('a.pic-port').href");
    let token = page.at("/picture:token").as_str().unwrap();
    browser.go(link.as_str().unwrap());
    browser.until("document.body?.textContent.includes('hostname') && location.hostname.endsWith('.localhost') !== navigator.vendor.includes('Apple')");
    browser.go(&format!("http://{}/port/{port}-mesh-{token}/", page.book.host()));
    browser.until("document.body?.textContent.includes('hostname') && window.origin === 'null'");
}
