//! The book on the web: a swarm that runs inside its page, in a real browser. Nothing but files is served.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::support::{Browser, User, users};

/// Hands out a folder's files, as any host of web pages does, but for the first saved machine, of which the connection breaks off
/// half-way; the address.
fn hand_out(folder: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}/", listener.local_addr().unwrap());
    let breaks = Arc::new(AtomicBool::new(true));
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let (folder, breaks) = (folder.clone(), Arc::clone(&breaks));
            std::thread::spawn(move || answer(client.unwrap(), &folder, &breaks));
        }
    });
    address
}

/// A browser that has enough hangs up, which is no fault.
fn answer(mut client: TcpStream, folder: &Path, breaks: &AtomicBool) -> Option<()> {
    let mut head = BufReader::new(client.try_clone().ok()?).lines();
    let line = head.next()?.ok()?;
    // all of the head: else the connection is reset, and not closed
    head.take_while(|line| line.as_ref().is_ok_and(|line| !line.is_empty())).for_each(drop);
    let path = folder.join(line.split(' ').nth(1)?.trim_start_matches('/'));
    let (state, body) = std::fs::read(&path).map_or(("404 Not Found", Vec::new()), |body| ("200 OK", body));
    let kind = match path.extension().and_then(|end| end.to_str()) {
        Some("html") => "text/html",
        Some("js") => "text/javascript",
        Some("css") => "text/css",
        Some("wasm") => "application/wasm",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    };
    let size = body.len();
    write!(client, "HTTP/1.1 {state}\r\nContent-Type: {kind}\r\nContent-Length: {size}\r\nConnection: close\r\n\r\n")
        .ok()?;
    let is_machine = path.extension().is_some_and(|end| end == "zst");
    let part = if is_machine && breaks.swap(false, Ordering::Relaxed) { size / 2 } else { size };
    client.write_all(&body[..part]).ok()
}

/// The message at the bottom of the page, once it says this; then it is closed.
fn told(browser: &mut Browser, words: &str) {
    browser.until(&format!("document.querySelector('.live-message').textContent.includes({words:?})"));
    browser.click(".live-message button");
}

/// The book with the machine that `.ci/run deep` makes, which takes long; its address.
fn publish(user: &User) -> String {
    let machine = std::env::var("SWARMLAB_MACHINE").expect("SWARMLAB_MACHINE names what book/online/make has made");
    let book = user.folder("book");
    user.ok(&["book", "build", "--dest", book.to_str().unwrap(), "--online", &machine]);
    hand_out(book)
}

/// Also tells how long it took, with `--nocapture`.
#[test]
#[ignore = "needs chromium, and a machine from book/online/make in SWARMLAB_MACHINE"]
fn a_chapter_is_worked_through_in_the_page_by_clicks_alone() {
    let user = users().remove(0);
    let mut browser = Browser::open(&format!("{}chapter-2.html", publish(&user)));
    browser.until("document.querySelector('#step-init .live-run')");
    browser.click("#step-init .live-run");
    told(&mut browser, "the connection broke off");
    let began = Instant::now();
    browser.run("step-init", 0);
    println!("the machine loaded, and its first command done: {:.1?}", began.elapsed());
    browser.work_through(usize::MAX);
    println!("all of chapter 2: {:.1?}", began.elapsed());
    browser.until("document.querySelector('.live-score').textContent.startsWith('35 of 35 steps')");
}

#[test]
#[ignore = "needs chromium, and a machine from book/online/make in SWARMLAB_MACHINE"]
fn a_swarm_runs_inside_the_page_of_a_book_on_the_web() {
    let user = users().remove(0);
    let address = publish(&user);
    let mut browser = Browser::open(&format!("{address}chapter-2.html"));
    browser.until("document.querySelector('#step-init .live-run')");
    // what goes wrong is told, with what helps
    browser.value("window.kept = WebAssembly; window.WebAssembly = undefined; null");
    browser.click("#step-init .live-run");
    told(&mut browser, "has no WebAssembly");
    browser.value("window.WebAssembly = window.kept; null");
    browser.click("#step-init .live-run");
    told(&mut browser, "the connection broke off. Try again");
    // the first click loads the machine
    browser.run("step-init", 0);
    browser.until("/done/.test(document.querySelector('#step-init .live-state').textContent)");
    let said = browser.value("document.querySelector('#step-init .live-ran pre').textContent");
    assert!(said.as_str().unwrap().starts_with("Swarm initialized"), "{said}");
    // and a shell
    browser.click(".live-toggle");
    browser.until("/manager1.*#|manager1\\$/.test(document.querySelector('.live-terminal:not([hidden]) .xterm-rows')?.textContent)");
    browser.click(".live-terminal:not([hidden])");
    browser.types("docker node ls -q | wc -l\n");
    browser
        .until("/wc -l\\s*1\\b/.test(document.querySelector('.live-terminal:not([hidden]) .xterm-rows').textContent)");
    // with the lab's own tools, not BusyBox's of the same names
    browser.types("clear; sh -c 'nc -z manager1 2377' && echo reached\n");
    browser
        .until("/^\\s*reached/.test(document.querySelector('.live-terminal:not([hidden]) .xterm-rows').textContent)");
    // an hour in which the computer sleeps is none for the machine: its nodes have not missed each other
    browser.value("{ const now = Performance.prototype.now; Performance.prototype.now = function () { return now.call(this) + 3600000; }; }");
    browser.types("clear; [ $(cut -d . -f 1 /proc/uptime) -lt 3000 ] && echo rested\n");
    browser.until("/^\\s*rested/.test(document.querySelector('.live-terminal:not([hidden]) .xterm-rows').textContent)");
    // a page without a lab of its own takes chapter 1's; `.ci/run deep` makes that machine too
    browser.go(&format!("{address}first-lab.html"));
    browser.until("document.querySelector('.live-bar')");
    browser.click(".live-bar > button:last-child");
    browser.until("document.querySelector('.live-lab').textContent === 'chapter-1 runs in this page'");
    // a chapter that has no machine says so, and what to do instead
    browser.go(&format!("{address}chapter-5.html"));
    browser.until("document.querySelector('.live-run')");
    browser.click(".live-run");
    browser.until("/Your first lab/.test(document.querySelector('.live-message').textContent)");
}
