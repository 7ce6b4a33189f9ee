//! Tests the online book in a real browser. The swarm runs inside the page, and the server only serves static files.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::support::{Browser, User, users};

/// Serves a directory as static files and returns its URL. To simulate a network failure, the first download of a
/// virtual machine image is cut off halfway.
fn serve_files(folder: PathBuf) -> String {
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

/// Serves one request. Errors are ignored, because a browser may disconnect early.
fn answer(mut client: TcpStream, folder: &Path, breaks: &AtomicBool) -> Option<()> {
    let mut head = BufReader::new(client.try_clone().ok()?).lines();
    let line = head.next()?.ok()?;
    // Read all headers, or closing the socket would reset the connection.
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

/// Builds and serves the book, and returns its URL. The virtual machine image is slow to build, so `.ci/run deep`
/// provides it.
fn publish(user: &User) -> String {
    let machine =
        std::env::var("SWARMLAB_MACHINE").expect("SWARMLAB_MACHINE must point to the output of book/online/make");
    let book = user.folder("book");
    user.ok(&["book", "build", "--dest", book.to_str().unwrap(), "--online", &machine]);
    serve_files(book)
}

/// Run with `--nocapture` to see the timings.
#[test]
#[ignore = "needs chromium, and a machine from book/online/make in SWARMLAB_MACHINE"]
fn a_chapter_is_worked_through_in_the_page_by_clicks_alone() {
    let user = users().remove(0);
    let mut browser = Browser::open(&format!("{}chapter-2.html", publish(&user)));
    browser.until("document.querySelector('#step-init .wb-run')");
    browser.click("#step-init .wb-run");
    browser.expect_error("the connection was lost");
    let began = Instant::now();
    browser.run("step-init", 0);
    println!("the machine loaded, and its first command done: {:.1?}", began.elapsed());
    browser.work_through(usize::MAX);
    println!("all of chapter 2: {:.1?}", began.elapsed());
    browser.until("document.querySelector('.wb-score').textContent.startsWith('35 of 35 steps')");
}

#[test]
#[ignore = "needs chromium, and a machine from book/online/make in SWARMLAB_MACHINE"]
fn a_swarm_runs_inside_the_page_of_a_book_on_the_web() {
    let user = users().remove(0);
    let address = publish(&user);
    let mut browser = Browser::open(&format!("{address}chapter-2.html"));
    browser.until("document.querySelector('#step-init .wb-run')");
    // Errors are shown with advice.
    browser.value("window.kept = WebAssembly; window.WebAssembly = undefined; null");
    browser.click("#step-init .wb-run");
    browser.expect_error("doesn't support WebAssembly");
    browser.value("window.WebAssembly = window.kept; null");
    browser.click("#step-init .wb-run");
    browser.expect_error("the connection was lost. Try again");
    // The first click loads the virtual machine that runs the lab in the page.
    browser.run("step-init", 0);
    browser.until("/done/.test(document.querySelector('#step-init .wb-badge').textContent)");
    let printed = browser.value("document.querySelector('#step-init .wb-result pre').textContent");
    assert!(printed.as_str().unwrap().starts_with("Swarm initialized"), "{printed}");
    browser.choose_shell("manager1");
    browser.types("echo nodes: $(docker node ls -q | wc -l)\n");
    browser.until_printed("nodes: 1");
    // The shell has the lab's own tools, not the BusyBox applets of the same name.
    browser.types("sh -c 'nc -z manager1 2377'; echo reached: $?\n");
    browser.until_printed("reached: 0");
    browser.write_file_in_editor();
    // Simulate the reader's computer sleeping for an hour, by advancing the browser's clock. The virtual machine's
    // clock must not jump ahead, or the nodes would miss heartbeats.
    browser.value("{ const now = Performance.prototype.now; Performance.prototype.now = function () { return now.call(this) + 3600000; }; }");
    browser.types("clear; [ $(cut -d . -f 1 /proc/uptime) -lt 3000 ]; echo rested: $?\n");
    browser.until_printed("rested: 0");
    // A page without its own lab uses chapter 1's lab. `.ci/run deep` also builds the virtual machine image for that
    // lab.
    browser.go(&format!("{address}first-lab.html"));
    browser.work_through(1);
    // If a chapter has no virtual machine image, the page says so and suggests an alternative.
    browser.go(&format!("{address}chapter-5.html"));
    browser.until("document.querySelector('.wb-run')");
    browser.click(".wb-run");
    browser.until("/Installing swarmlab/.test(document.querySelector('.wb-error')?.textContent)");
}
