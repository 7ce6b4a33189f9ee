//! Tests `swarmlab console`, the web UI for a swarm: the updates that it sends to open pages, its access control, and
//! its use in a real browser.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Map, Value, json};

use crate::serve::Book;
use crate::support::{Browser, Cluster};

/// An XSS payload, used as a label and as a log line.
const HOSTILE: &str = "<img src=x onerror=hacked=1>";

fn open(cluster: &Cluster, home: &str, more: &[&str]) -> Book {
    let mut command = cluster.user.command(&["console", "c", "--port", "0"]);
    command.args(more).env("HOME", cluster.user.folder(home));
    Book::of(command)
}

/// A test client that behaves like the JavaScript in the console's web page.
pub struct Page {
    events: BufReader<TcpStream>,
    parts: Map<String, Value>,
}

impl Page {
    pub fn open(console: &Book) -> Self {
        let mut stream = TcpStream::connect(console.host()).unwrap();
        stream.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
        let path = console.address.split_once(console.host()).unwrap().1;
        write!(stream, "GET {path}live HTTP/1.1\r\nHost: {}\r\n\r\n", console.host()).unwrap();
        Self { events: BufReader::new(stream), parts: Map::new() }
    }

    /// Waits until the console has sent an object whose key starts with `kind` (such as `node:`) and whose fields have
    /// these values.
    pub fn awaits(&mut self, kind: &str, values: &Value) {
        let wanted = values.as_object().unwrap();
        let fits = |part: &Value| wanted.iter().all(|(name, value)| part[name] == *value);
        while !self.parts.iter().any(|(name, part)| name.starts_with(kind) && fits(part)) {
            let mut line = String::new();
            assert!(self.events.read_line(&mut line).unwrap() > 0, "the console has closed");
            if let Some(parts) = line.strip_prefix("data: ") {
                self.parts.extend(serde_json::from_str::<Map<_, _>>(parts).unwrap());
            }
        }
    }
}

/// Sends an action request, and returns the status line and body of the response.
fn post_action(console: &Book, origin: &str, action: &Value) -> (String, Value) {
    let mut stream = TcpStream::connect(console.host()).unwrap();
    let body = action.to_string();
    let path = console.address.split_once(console.host()).unwrap().1;
    let length = body.len();
    let head = format!("POST {path}do HTTP/1.1\r\nHost: {}\r\nOrigin: {origin}\r\n", console.host());
    write!(stream, "{head}Content-Length: {length}\r\n\r\n{body}").unwrap();

    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.lines().next().unwrap().to_owned(), serde_json::from_str(body).unwrap())
}

#[test]
fn pages_receive_updates_and_changes_need_permission() {
    needs!(Namespaces);
    let cluster = Cluster::one(1, 1);
    let console = open(&cluster, "one", &[]);
    let mut page = Page::open(&console);
    page.awaits("node:", &json!({ "name": "worker1", "state": "ready" }));
    cluster.ok("manager1 service create -d --name shop --replicas 2 swarmlab/web:1.0");
    page.awaits("service:", &json!({ "name": "shop", "wanted": 2 }));
    page.awaits("task:", &json!({ "slot": 2, "state": "running" }));

    // Docker emits no event when a node loses power, but the page must still be updated.
    cluster.power("worker1", "kill");
    page.awaits("node:", &json!({ "name": "worker1", "state": "down" }));

    let id = cluster.ok("manager1 service inspect shop --format {{.ID}}").trim().to_owned();
    let remove = json!({ "do": "remove", "service": id });
    let (status, _) = post_action(&console, &origin_of(&console), &remove);
    assert_eq!(status, "HTTP/1.1 403 Forbidden", "the console is read-only");

    requests_need_the_key_and_the_consoles_host(&console);
    changes_need_the_right_origin_and_version(&cluster, &id);
}

fn requests_need_the_key_and_the_consoles_host(console: &Book) {
    let (_, path_with_key) = console.address.split_once(console.host()).unwrap();
    for (path, host) in [("/", console.host()), (path_with_key, "example.org"), ("/live", console.host())] {
        assert_eq!(console.get(path, host).0, "HTTP/1.1 404 Not Found", "{path} of {host}");
    }
}

fn changes_need_the_right_origin_and_version(cluster: &Cluster, id: &str) {
    let console = open(cluster, "two", &["--allow-changes"]);
    let remove = json!({ "do": "remove", "service": id });
    assert_eq!(
        post_action(&console, "http://example.org", &remove).0,
        "HTTP/1.1 403 Forbidden",
        "cross-origin request"
    );

    // A change that is based on an old version of the service is rejected.
    let stale = json!({ "do": "scale", "service": id, "version": 1, "replicas": 5 });
    let (status, body) = post_action(&console, &origin_of(&console), &stale);
    assert_eq!(status, "HTTP/1.1 502 Bad Gateway");
    assert!(body["trouble"].as_str().unwrap().contains("out of sequence"), "{body}");

    assert_eq!(post_action(&console, &origin_of(&console), &remove).0, "HTTP/1.1 200 OK");
    assert_eq!(cluster.ok("manager1 service ls -q"), "");
}

fn origin_of(console: &Book) -> String {
    format!("http://{}", console.host())
}

/// `.ci/run deep` installs the browser and runs this test.
#[test]
#[ignore = "needs chromium"]
fn console_works_in_a_browser_and_escapes_html() {
    let cluster = Cluster::one(1, 1);
    let create = "manager1 service create -d --name loud --label";
    cluster.ok(&format!("{create} 'a={HOSTILE}' swarmlab/tools:1.0 sh -c 'echo \"{HOSTILE}\"; sleep 600'"));
    let console = open(&cluster, "two", &["--allow-changes"]);
    let mut browser = Browser::open(&console.address);
    browser.until("document.querySelectorAll('.node').length === 2");
    browser.until("document.querySelector('.task[data-state=running]')?.textContent === 'loud.1'");

    // The home view names a service that lacks replicas, and the reason.
    cluster.ok("manager1 service create -d --name picky --constraint node.hostname==none swarmlab/web:1.0");
    browser.until_text(".shortfalls", "picky runs 0 of 1 replica no suitable node");
    cluster.ok("manager1 service rm picky");
    browser.until("document.querySelector('.shortfalls').hidden");

    // Create a service with the form.
    browser.click("a[href='#services']");
    browser.click("summary");
    browser.click("input[name=name]");
    browser.types("shop");
    browser.click("input[name=image]");
    browser.types("swarmlab/web:1.0\n");
    browser.until("[...document.querySelectorAll('tr')].some(row => /shop.*1 of 1/.test(row.textContent))");

    // Logs and labels are rendered as text, not HTML.
    browser.click("td a");
    browser.until("document.querySelector('h2').textContent === 'loud'");
    browser.until("document.querySelector('dl').textContent.includes('onerror')");
    browser.click("button[aria-expanded]");
    browser.until("document.querySelector('.logs').textContent.includes('onerror')");
    assert_eq!(browser.value("window.hacked === undefined && !document.querySelector('img')"), true);

    // Remove the service, confirming the dialog.
    browser.click(".changes .danger");
    browser.click("dialog .danger");
    browser.until("location.hash === '#services' && !document.querySelector('main').textContent.includes('loud')");
    assert_eq!(cluster.ok("manager1 service ls --format {{.Name}}"), "shop");
}
