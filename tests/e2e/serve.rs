//! Tests `swarmlab serve`: its WebSocket protocol, its access control, and working through a chapter in a real browser.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Map, Value, json};

use crate::support::{Account, Browser, Learner, Message, Socket, eventually, has_web_libraries};

const CHAPTER: &str = "# A lab

```console {step=look}
manager1$ docker node ls --format '{{.Hostname}} {{.Status}}'
manager1 Ready
```

```console {step=long}
manager1$ echo begun; sleep 600
begun
```

```exercise {step=file}
Make the file `/root/here` on `manager1`.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 0

[[step]]
id = "look"
title = "Look at the nodes"
[[step.check]]
kind = "api"
path = "/nodes"
expect = { count = 1 }
always = "the lab starts with a swarm"
words = "There is a node."

[[step]]
id = "long"
title = "Wait"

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
"#;

/// How much of a terminal's output the server keeps.
const SCROLLBACK_BYTES: u64 = 256 * 1024;

const BOOK: &str = "[book]\ntitle = \"A book\"\nsrc = \"book/src\"\n";

/// A running `swarmlab serve` or `swarmlab console`, which is stopped on drop.
pub struct Book {
    process: Child,
    _stdout: BufReader<ChildStdout>,
    /// The server's URL: `http://127.0.0.1:PORT/KEY/`.
    pub address: String,
}

impl Book {
    fn open(learner: &Learner, args: &[&str]) -> Self {
        Self::of(learner.command(args))
    }

    /// Runs a command and reads the URL that it prints.
    pub fn of(mut command: Command) -> Self {
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut printed = BufReader::new(process.stdout.take().unwrap());
        let mut line = String::new();
        while !line.contains("http://") {
            line.clear();
            assert!(printed.read_line(&mut line).unwrap() > 0, "the server exited");
        }
        let address = line.trim().rsplit_once('/').unwrap().0.to_owned() + "/";
        Self { process, _stdout: printed, address }
    }

    /// Returns the server's address: `127.0.0.1:PORT`.
    pub fn host(&self) -> &str {
        self.address.trim_start_matches("http://").split('/').next().unwrap()
    }

    /// Sends a GET request, and returns the status line and the rest of the response.
    pub fn get(&self, path: &str, host: &str) -> (String, String) {
        let mut stream = TcpStream::connect(self.host()).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let answer = String::from_utf8_lossy(&answer).into_owned();
        let (first, rest) = answer.split_once("\r\n").unwrap();
        (first.to_owned(), rest.to_owned())
    }

    /// Kills the server, and starts another on its port.
    pub fn restart(&mut self, account: &Account) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        *self = Self::of(account.command(&["serve", "--port", self.host().rsplit(':').next().unwrap()]));
    }

    pub fn socket(&self) -> Socket {
        let address = self.address.replace("http:", "ws:") + "live/socket";
        Socket::connect(&address, Some(&format!("http://{}", self.host()))).unwrap()
    }

    pub fn page(&self) -> Page {
        Page { socket: self.socket(), parts: Map::new(), printed: String::new(), at: 0 }
    }

    /// Stops the server with SIGINT, like Ctrl-C.
    fn close(mut self) {
        let pid = nix::unistd::Pid::from_raw(i32::try_from(self.process.id()).unwrap());
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Book {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A test client that behaves like the JavaScript in the book's pages.
pub struct Page {
    socket: Socket,
    pub parts: Map<String, Value>,
    /// The output of the first terminal.
    printed: String,
    /// The number of bytes of the first terminal's output received so far.
    at: u64,
}

impl Page {
    pub fn say(&mut self, word: Value) {
        self.socket.send(Message::text(word.to_string()));
    }

    /// Sends a request, and returns its reply.
    pub fn ask(&mut self, mut request: Value) -> Value {
        request["id"] = 1.into();
        self.say(request);
        self.awaits("reply", "/id", 1);
        self.parts.remove("reply").unwrap()
    }

    fn types(&mut self, terminal: u32, text: &str) {
        self.socket.send(Message::binary([&terminal.to_le_bytes()[..], text.as_bytes()].concat()));
    }

    /// Receives messages until `fact` is true.
    fn until(&mut self, fact: impl Fn(&Self) -> bool) {
        while !fact(self) {
            match self.socket.next() {
                Message::Text(text) => self.parts.extend(serde_json::from_str::<Map<_, _>>(&text).unwrap()),
                Message::Binary(frame) => self.receive_output(&frame),
                _ => {}
            }
        }
    }

    /// Appends a frame of terminal output, and acknowledges it.
    fn receive_output(&mut self, frame: &[u8]) {
        let (terminal, offset, output) = split_frame(frame);
        assert!(offset == self.at, "{offset} follows {}", self.at);

        self.at = offset + output.len() as u64;
        self.printed += &String::from_utf8_lossy(output);
        self.say(json!({ "do": "seen", "terminal": terminal, "at": self.at }));
    }

    /// Waits until a part of the page's state has this value at a JSON pointer.
    pub fn awaits(&mut self, part: &str, at: &str, wanted: impl Into<Value>) {
        let wanted = wanted.into();
        self.until(|page| page.parts.get(part).and_then(|part| part.pointer(at)) == Some(&wanted));
    }
}

/// Returns a frame's terminal, offset and output.
pub fn split_frame(frame: &[u8]) -> (u32, u64, &[u8]) {
    // The header holds the terminal's number (4 bytes), a replay flag (1) and the output's offset (8).
    let (header, output) = frame.split_at(13);
    (u32::from_le_bytes(header[..4].try_into().unwrap()), u64::from_le_bytes(header[5..].try_into().unwrap()), output)
}

/// Returns whether the shell has printed `42` and then its prompt.
fn has_finished_command(page: &Page) -> bool {
    // The prompt ends with its mark.
    page.printed.ends_with(";0;~\x07") && page.printed.contains("\r\n42\r\n")
}

fn learners() -> impl Iterator<Item = Learner> {
    Learner::all(CHAPTER, LAB).inspect(|learner| {
        std::fs::write(learner.home.join("book.toml"), BOOK).unwrap();
        std::fs::write(learner.home.join("book/src/SUMMARY.md"), "- [A lab](chapter-7.md)\n").unwrap();
    })
}

#[test]
fn a_page_runs_its_steps_and_has_terminals() {
    needs!(Namespaces);
    if !has_web_libraries() {
        return;
    }
    for learner in learners() {
        let book = Book::open(&learner, &["serve", "7", "--port", "0"]);
        let mut page = book.page();
        page.say(json!({ "do": "look", "chapter": "chapter-7", "step": "look" }));
        page.awaits("lab", "/state", "off");

        first_command_starts_the_lab(&mut page);
        halt_kills_a_long_command(&mut page, &learner);
        halt_works_on_a_paused_node(&mut page, &learner);
        solve_the_exercise_in_a_terminal(&mut page);
        save_a_file_in_the_editor(&mut page, &learner);

        // A browser page that connects later receives the terminal's most recent output.
        let mut other = book.page();
        other.at = page.at - SCROLLBACK_BYTES;
        other.until(has_finished_command);

        halt_interrupts_a_command_in_the_terminal(&mut page, &learner);

        book.close();
        assert!(learner.says("status", 0).contains("3 of 3 steps finished"), "the lab keeps running");
        learner.says("stop --discard", 0);
        learner.leaves_nothing();
    }
}

fn first_command_starts_the_lab(page: &mut Page) {
    page.say(json!({ "do": "run", "chapter": "chapter-7", "step": "look", "command": 0 }));
    page.awaits("run:chapter-7/look/0", "/text", "manager1 Ready");
    page.awaits("run:chapter-7/look/0", "/expected", true);
    page.awaits("lab", "/state", "on");
    page.awaits("progress", "/steps/look", "done");
    page.awaits("picture", "/nodes/0/role", "leader");
}

fn halt_kills_a_long_command(page: &mut Page, learner: &Learner) {
    page.say(json!({ "do": "run", "chapter": "chapter-7", "step": "long", "command": 0 }));
    page.awaits("run:chapter-7/long/0", "/text", "begun");
    page.say(json!({ "do": "halt", "chapter": "chapter-7", "step": "long", "command": 0 }));
    page.awaits("run:chapter-7/long/0", "/stopped", true);
    assert_eq!(learner.sh("manager1", "ps -o args | grep -c '[s]leep 600' || true"), "0\n");
}

fn halt_works_on_a_paused_node(page: &mut Page, learner: &Learner) {
    page.say(json!({ "do": "run", "chapter": "chapter-7", "step": "long", "command": 0 }));
    page.awaits("run:chapter-7/long/0", "/runs", true);
    page.awaits("run:chapter-7/long/0", "/text", "begun");
    learner.says("fault pause manager1", 0);
    page.say(json!({ "do": "halt", "chapter": "chapter-7", "step": "long", "command": 0 }));
    page.awaits("run:chapter-7/long/0", "/stopped", true);
    learner.says("fault start manager1", 0);
}

fn halt_interrupts_a_command_in_the_terminal(page: &mut Page, learner: &Learner) {
    let run = json!({ "do": "run", "chapter": "chapter-7", "step": "long", "command": 0, "terminal": [24, 80] });
    let halt = json!({ "do": "halt", "chapter": "chapter-7", "step": "long", "command": 0 });
    page.say(run.clone());
    learner.sh("manager1", "until ps -e -o args | grep -q '^[s]leep 600'; do sleep 0.1; done");
    page.say(halt.clone());
    page.until(|page| page.printed.ends_with(";130;~\x07"));
    page.awaits("run:chapter-7/long/0", "/stopped", true);

    // A frozen shell prints no prompt to wait for.
    page.say(run);
    page.awaits("run:chapter-7/long/0", "/runs", true);
    page.awaits("run:chapter-7/long/0", "/typed", true);
    learner.says("fault pause manager1", 0);
    page.say(halt);
    page.awaits("run:chapter-7/long/0", "/stopped", true);
    learner.says("fault start manager1", 0);
}

/// Solving an exercise in a shell marks it as done. The command also prints 3 MB, which must arrive in full
/// without blocking the server.
fn solve_the_exercise_in_a_terminal(page: &mut Page) {
    page.say(json!({ "do": "look", "chapter": "chapter-7", "step": "file" }));
    page.say(json!({ "do": "terminal", "name": "manager1", "rows": 24, "columns": 80 }));
    page.awaits("terminals", "/0/name", "manager1");
    page.types(1, "yes | head -c 3000000; touch /root/here; echo $((6 * 7))\n");
    page.until(has_finished_command);
    assert_eq!(page.printed.matches("y\r\n").count(), 1_500_000);
    page.awaits("progress", "/steps/file", "done");
    page.awaits("progress", "/earned", 1);
}

/// The editor saves a file on the node, but not over a change that it hasn't seen.
fn save_a_file_in_the_editor(page: &mut Page, learner: &Learner) {
    for (node, outcome) in [("manager1", "saved"), ("manager1", "conflict"), ("lab", "error")] {
        let reply = page.ask(json!({
            "do": "file", "chapter": "chapter-7", "node": node, "path": "app/$(a b).yml", "text": "차: 1\n",
        }));
        assert_eq!(reply["value"]["is"], outcome, "{reply}");
    }
    assert_eq!(learner.sh("manager1", "cat '/root/app/$(a b).yml'"), "차: 1\n");
}

#[test]
fn commands_reach_a_published_port_that_is_taken_on_this_machine() {
    needs!(Namespaces);
    if !has_web_libraries() {
        return;
    }
    let learner = learners().next().unwrap();

    // Occupy a local port. The step `long` requests that port number, from the machine and from a node.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let commands = format!("lab$ curl -s localhost:{port}\nmanager1$ curl -s localhost:{port}");
    let chapter = CHAPTER.replace("manager1$ echo begun; sleep 600", &commands);
    std::fs::write(learner.home.join("book/src/chapter-7.md"), chapter).unwrap();

    learner.says("start 7", 0);
    learner.docker(&format!("service create --update-monitor 1ms --publish {port}:80 swarmlab/web:1.0"));
    let book = Book::open(&learner, &["serve", "--port", "0"]);
    let mut page = book.page();
    for command in 0..2 {
        page.ask(json!({ "do": "run", "chapter": "chapter-7", "step": "long", "command": command }));
        let run = &page.parts[&format!("run:chapter-7/long/{command}")];
        assert!(run["text"].as_str().unwrap().starts_with("version: 1.0"), "{run}");
    }
}

#[test]
fn a_command_that_may_fail_and_a_fault_that_shows_late_complete_their_steps() {
    needs!(Namespaces);
    if !has_web_libraries() {
        return;
    }
    let learner = learners().next().unwrap();

    // The step `look` gets a command that fails, and is allowed to.
    let chapter = CHAPTER.replace("docker node ls", "false");
    let lab = LAB.replace("title = \"Look at the nodes\"", "continue_on_error = true");

    // The step `long` gets a fault, and a check that passes only once `/root/late` exists.
    let chapter = chapter.replace("manager1$ echo begun; sleep 600", "lab$ swarmlab fault block manager1 --port 9/tcp");
    let check =
        r#"check = [{ kind = "command", run = "ls /root", expect = { contains = "late" }, words = "It shows." }]"#;
    let lab = lab.replace("title = \"Wait\"", check);
    std::fs::write(learner.home.join("book/src/chapter-7.md"), chapter).unwrap();
    std::fs::write(learner.home.join("labs/chapter-7/lab.toml"), lab).unwrap();

    let book = Book::open(&learner, &["serve", "--port", "0"]);
    let mut page = book.page();
    for step in ["look", "long"] {
        page.say(json!({ "do": "look", "chapter": "chapter-7", "step": step }));
        page.ask(json!({ "do": "run", "chapter": "chapter-7", "step": step, "command": 0 }));
        assert_eq!(page.parts[&format!("run:chapter-7/{step}/0")]["expected"], true);
    }

    learner.sh("manager1", "touch /root/late");
    page.awaits("progress", "/steps/long", "done");
}

#[test]
fn only_pages_of_the_book_can_reach_its_labs() {
    if !has_web_libraries() {
        return;
    }
    let learner = learners().next().unwrap();
    let book = Book::open(&learner, &["serve", "--port", "0"]);
    let key = book.address.trim_end_matches('/').rsplit('/').next().unwrap().to_owned();
    pages_need_the_key_and_an_allowed_host(&book, &key);
    socket_refuses_another_origin(&book);

    // The access key in the URL stays the same after a restart, so that an open page can reconnect.
    book.close();
    assert!(Book::open(&learner, &["serve", "--port", "0"]).address.ends_with(&format!("/{key}/")));

    // A book loaded with `--labs` is untrusted, so its pages can't open a shell on the host.
    let home = learner.home.to_str().unwrap();
    let book = Book::open(&learner, &["serve", "--port", "0", "--labs", home]);
    let mut page = book.page();
    page.say(json!({ "do": "terminal", "name": "lab", "rows": 24, "columns": 80 }));
    page.until(|page| page.printed.contains("can't open a shell on your machine"));
}

fn pages_need_the_key_and_an_allowed_host(book: &Book, key: &str) {
    let own_host = book.host();
    let status = |path: &str, host: &str| book.get(path, host).0;
    assert_eq!(status(&format!("/{key}/chapter-7.html"), own_host), "HTTP/1.1 200 OK");
    assert_eq!(status(&format!("/{key}/chapter-7.html"), "localhost:1"), "HTTP/1.1 200 OK", "through a forwarded port");

    for (path, host) in [
        ("/".to_owned(), own_host),
        ("/chapter-7.html".to_owned(), own_host),
        (format!("/{}/chapter-7.html", "0".repeat(key.len())), own_host),
        // DNS rebinding: an attacker's domain resolves to this machine.
        (format!("/{key}/chapter-7.html"), "example.org"),
        (format!("/{key}/../book.toml"), own_host),
    ] {
        assert_eq!(status(&path, host), "HTTP/1.1 404 Not Found", "{path} of {host}");
    }
}

fn socket_refuses_another_origin(book: &Book) {
    let socket = book.address.replace("http:", "ws:") + "live/socket";
    let refused = Socket::connect(&socket, Some("http://example.org")).err().unwrap().to_string();
    assert!(refused.contains("403"), "{refused}");
}

/// Works through a whole chapter without leaving the browser. `.ci/run deep` installs the browser and runs this test.
#[test]
#[ignore = "needs chromium"]
fn a_chapter_is_worked_through_by_clicks_alone() {
    let learner = Learner::all(CHAPTER, LAB).next().unwrap();
    // Use the embedded book.
    let home = learner.user.folder("reader");
    let mut command = learner.command(&["serve", "2", "--port", "0"]);
    command.current_dir(&home).env("HOME", &home);
    let book = Book::of(command);
    let mut browser = Browser::open(&format!("{}chapter-2.html", book.address));
    browser.until_text(".wb-score", "0 of 2 sittings");

    // After `swarm init`, the workers have yet to join.
    browser.work_through(1);
    browser.until_text(".pic-corner", "1 of 5 nodes");
    browser.until_text(".pic-node.pic-role-outside", "not joined");

    browser.work_through(usize::MAX);
    browser.until_finished(35);
    browser.write_file_in_editor();
    book.close();
    let done = learner.command(&["stop", "--discard"]).env("HOME", &home).status().unwrap();
    assert!(done.success());
}

/// nginx as an HTTPS proxy on loopback, which is stopped on drop.
struct Proxy {
    process: Child,
    port: u16,
    _dir: tempfile::TempDir,
}

impl Proxy {
    /// The time after which the proxy closes an idle connection, in seconds.
    const IDLE_TIMEOUT: u64 = 30;

    fn start(upstream: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let identity = rcgen::generate_simple_self_signed(["lab.localhost".to_owned()]).unwrap();
        std::fs::write(dir.path().join("identity.pem"), identity.cert.pem() + &identity.signing_key.serialize_pem())
            .unwrap();

        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let config = format!(
            "daemon off; master_process off; pid pid; events {{}}
            http {{
                access_log off;
                server {{
                    listen 127.0.0.1:{port} ssl; ssl_certificate identity.pem; ssl_certificate_key identity.pem;
                    location / {{
                        proxy_pass http://{upstream}; proxy_http_version 1.1; proxy_read_timeout {}s;
                        proxy_set_header Host $host;
                        proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;
                    }}
                }}
            }}",
            Self::IDLE_TIMEOUT
        );
        std::fs::write(dir.path().join("nginx.conf"), config).unwrap();

        let process = Command::new("nginx").args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(dir.path()).spawn();
        let proxy = Self { process: process.expect("nginx is installed"), port, _dir: dir };
        eventually("nginx listens", || {
            TcpStream::connect(("127.0.0.1", port)).map(drop).map_err(|error| error.to_string())
        });
        proxy
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
#[ignore = "needs chromium and nginx"]
fn the_book_works_behind_an_https_proxy_and_stays_connected_while_the_learner_reads() {
    let learner = Learner::all(CHAPTER, LAB).next().unwrap();
    let home = learner.user.folder("reader");
    let mut command = learner.command(&["serve", "--port", "0", "--allow-host", "lab.localhost"]);
    command.current_dir(&home).env("HOME", &home);
    let book = Book::of(command);

    let proxy = Proxy::start(book.host());
    let address =
        book.address.replace(&format!("http://{}", book.host()), &format!("https://lab.localhost:{}", proxy.port));
    let mut browser = Browser::open(&format!("{address}chapter-2.html"));
    browser.until_text(".wb-score", "0 of 2 sittings");

    // Record any new WebSocket, and stay idle for longer than the proxy allows.
    browser.value(
        "window.reconnected = false;
         window.WebSocket = class extends WebSocket { constructor(url) { super(url); window.reconnected = true; } };
         null",
    );
    std::thread::sleep(std::time::Duration::from_secs(Proxy::IDLE_TIMEOUT + 5));
    browser.work_through(2);
    assert_eq!(browser.value("window.reconnected"), false);

    book.close();
    let done = learner.command(&["stop", "--discard"]).env("HOME", &home).status().unwrap();
    assert!(done.success());
}
