//! A hosted class and scripted students, over loopback. The benchmark uses them too.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Map, Value, json};
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message, WebSocket, client};

const TIMEOUT: Duration = Duration::from_secs(120);

/// A running `swarmlab class open --host --format json`, which is closed on drop.
pub struct Host {
    pub process: Child,
    /// What it has printed.
    pub opened: Value,
    /// `127.0.0.1:PORT`.
    pub address: String,
    /// The key of the teacher's page.
    pub key: String,
}

impl Host {
    pub fn open(mut command: Command) -> Self {
        let mut process = command.args(["--format", "json"]).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let opened: Value = serde_json::from_str(&line).expect("the class opens");

        let (address, key) = opened["page"].as_str().unwrap().trim_start_matches("http://").split_once('/').unwrap();
        Self { address: address.to_owned(), key: key.to_owned(), process, opened }
    }

    /// Sends a request, and returns the status and the rest of the response.
    pub fn request(&self, method: &str, path: &str, headers: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let host = if headers.contains("Host:") { String::new() } else { format!("Host: {}\r\n", self.address) };
        let head = format!("{method} {path} HTTP/1.1\r\n{host}{headers}Connection: close\r\n");
        stream.write_all(format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).unwrap();

        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let answer = String::from_utf8_lossy(&answer).into_owned();
        (answer[9..12].parse().unwrap(), answer)
    }

    pub fn get(&self, path: &str) -> (u16, String) {
        self.request("GET", path, "", "")
    }

    /// Presses a button on the teacher's page.
    pub fn press(&self, button: &str) {
        assert_eq!(self.request("POST", &format!("/{}/{button}", self.key), "", "").0, 200, "{button}");
    }

    /// Returns the teacher's view of the seats, by the students' ids.
    pub fn seats(&self) -> BTreeMap<String, Value> {
        let (_, answer) = self.get(&format!("/{}/class.json", self.key));
        let class: Value = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
        let seats = class["seats"].as_array().unwrap().iter();
        seats.map(|seat| (seat["id"].as_str().unwrap().to_owned(), seat.clone())).collect()
    }

    /// Waits until the teacher's page says this about a student's seat.
    pub fn until_seat(&self, student: &str, activity: &str) {
        let began = Instant::now();
        while self.seats()[student]["activity"] != activity {
            assert!(began.elapsed() < TIMEOUT, "{student} isn't {activity}: {:#?}", self.seats());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Returns the key in a student's link.
    pub fn key_of(&self, student: &str) -> String {
        self.seats()[student]["link"].as_str().unwrap().rsplit('/').next().unwrap().to_owned()
    }

    /// Connects as a page at a link does. Returns `None` if the host refuses.
    pub fn connect(&self, key: &str) -> Option<Student> {
        let mut request = format!("ws://{}/{key}/live/socket", self.address).into_client_request().unwrap();
        request.headers_mut().insert("Origin", format!("http://{}", self.address).parse().unwrap());
        let stream = TcpStream::connect(&self.address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();

        let (socket, _) = client(request, stream).ok()?;
        Some(Student { socket, board: Map::new(), screens: BTreeMap::new(), received: String::new(), requests: 0 })
    }

    pub fn student(&self, id: &str) -> Student {
        self.connect(&self.key_of(id)).unwrap()
    }

    /// Sends a signal, and returns the exit code.
    pub fn end(&mut self, signal: Signal) -> Option<i32> {
        if self.process.try_wait().unwrap().is_none() {
            kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
        }
        self.process.wait().unwrap().code()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.end(Signal::SIGINT);
    }
}

/// A page of the workbench.
pub struct Student {
    socket: WebSocket<TcpStream>,
    pub board: Map<String, Value>,
    /// The output of each terminal.
    screens: BTreeMap<u32, String>,
    /// Everything that the host has sent.
    pub received: String,
    requests: u64,
}

impl Student {
    /// Sends a message. If the host has hung up, the next wait says so.
    pub fn say(&mut self, message: &Value) {
        let _ = self.socket.send(Message::text(message.to_string()));
    }

    /// Sends a request, and returns its reply.
    pub fn ask(&mut self, mut request: Value) -> Value {
        self.requests += 1;
        request["id"] = self.requests.into();
        self.say(&request);
        self.awaits("/reply/id", self.requests);
        self.board["reply"].clone()
    }

    /// Sends a request that must succeed, and returns its result.
    #[track_caller]
    pub fn does(&mut self, request: Value) -> Value {
        let reply = self.ask(request.clone());
        assert!(reply.get("value").is_some(), "{request}: {reply}");
        reply["value"].clone()
    }

    /// Returns the part of the board at a JSON pointer.
    pub fn at(&self, pointer: &str) -> &Value {
        let (entry, rest) = pointer[1..].split_at(pointer[1..].find('/').unwrap_or(pointer.len() - 1));
        self.board.get(entry).and_then(|entry| entry.pointer(rest)).unwrap_or(&Value::Null)
    }

    #[track_caller]
    pub fn awaits(&mut self, pointer: &str, wanted: impl Into<Value>) {
        let wanted = wanted.into();
        self.until(|student| *student.at(pointer) == wanted);
    }

    /// Receives messages until `fact` is true.
    #[track_caller]
    pub fn until(&mut self, fact: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        while !fact(self) {
            let is_waiting = self.receive() && began.elapsed() < TIMEOUT;
            let shown = ["/lab", "/activity", "/reply", "/seat", "/trouble"].map(|entry| self.at(entry).to_string());
            assert!(is_waiting, "closed or timed out: {shown:#?}\n{:#?}", self.screens);
        }
    }

    #[track_caller]
    pub fn until_closed(&mut self) {
        let began = Instant::now();
        while self.receive() {
            assert!(began.elapsed() < TIMEOUT, "the connection stays open");
        }
    }

    /// Waits a while for a message. Returns `false` if the connection is closed.
    fn receive(&mut self) -> bool {
        match self.socket.read() {
            Ok(Message::Text(text)) => {
                self.received += &text;
                self.board.extend(serde_json::from_str::<Map<_, _>>(&text).unwrap());
            }
            Ok(Message::Binary(frame)) => {
                let terminal = u32::from_le_bytes(frame[..4].try_into().unwrap());
                let end = u64::from_le_bytes(frame[5..13].try_into().unwrap()) + frame.len() as u64 - 13;
                let text = String::from_utf8_lossy(&frame[13..]);
                self.received += &text;
                *self.screens.entry(terminal).or_default() += &text;
                self.say(&json!({ "do": "seen", "terminal": terminal, "at": end }));
            }
            Ok(_) => {}
            Err(Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => return false,
        }
        true
    }

    /// Goes to the assignment's page, and returns the addresses of its exercises.
    pub fn read_assignment(&mut self) -> Vec<Value> {
        self.until(|student| student.at("/handouts/0/key").is_string());
        let key = self.at("/handouts/0/key").clone();
        self.say(&json!({ "do": "look", "handout": key }));
        self.awaits("/handout/key", key.clone());

        let address = |one: &Value| json!({ "chapter": one["chapter"], "handout": key, "exercise": one["id"], "step": one["step"], "instead": true });
        self.at("/handout/exercises").as_array().unwrap().iter().map(address).collect()
    }

    /// Starts a lab.
    #[track_caller]
    pub fn open(&mut self, address: &Value) {
        self.does(with(address, "open"));
        self.until(|student| student.at("/lab/state") == "on" && *student.at("/lab/chapter") == address["chapter"]);
    }

    /// Opens a terminal, waits for its prompt, and returns its number.
    #[track_caller]
    pub fn terminal(&mut self, name: &str) -> u32 {
        let number = |student: &Self| {
            let mut all = student.at("/terminals").as_array()?.iter();
            u32::try_from(all.find(|one| one["name"] == name && one["ended"] == false)?["number"].as_u64()?).ok()
        };
        self.does(json!({ "do": "terminal", "name": name, "rows": 24, "columns": 500 }));

        // A greeting may arrive without the prompt, which would then pass for the end of the first command.
        let prompt = format!("{name}$");
        self.until(|student| {
            let screen = number(student).and_then(|number| student.screens.get(&number));
            screen.is_some_and(|screen| screen.contains(&prompt))
        });
        number(self).unwrap()
    }

    /// Types into a terminal, and returns what it prints up to `wanted`.
    #[track_caller]
    pub fn types(&mut self, terminal: u32, keys: &str, wanted: &str) -> String {
        let start = self.screens[&terminal].len();
        self.socket.send(Message::binary([&terminal.to_le_bytes()[..], keys.as_bytes()].concat())).unwrap();
        self.until(|student| student.screens[&terminal][start..].contains(wanted));
        self.screens[&terminal][start..].to_owned()
    }

    /// Runs a line on a node, and returns what follows its echo.
    #[track_caller]
    pub fn run(&mut self, node: &str, line: &str) -> String {
        let terminal = self.terminal(node);
        let printed = self.types(terminal, &format!("{{ {line}\r}}; echo end:$((6 * 7))\r"), "end:42");
        printed.rsplit_once("7))").unwrap().1.split("end:42").next().unwrap().to_owned()
    }
}

/// Returns a request about a lab or an exercise.
pub fn with(address: &Value, action: &str) -> Value {
    let mut request = address.clone();
    request["do"] = action.into();
    request
}
