//! Does what "Your first lab" says, in its order, and goes on into chapter 1: in a browser and in a small terminal.
//! The commands are read from that page.
#![allow(clippy::unwrap_used)]

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::serve::Book;
use crate::support::{Account, Browser, Terminal, eventually, has_xterm_js, users};

const PAGE: &str = include_str!("../../book/src/first-lab.md");
/// The rows of the terminal that the browser shows.
const ROWS: &str = ".live-terminal:not([hidden]) .xterm-rows";

/// A front end with a shell on each machine.
trait Shells {
    /// Switches to a machine's shell, and waits for its prompt.
    fn choose(&mut self, machine: &str);
    /// Types a line and presses Enter.
    fn enter(&mut self, line: &str);
    /// Waits until the shell shows `text`.
    fn sees(&mut self, text: &str);
}

impl Shells for Browser {
    fn choose(&mut self, machine: &str) {
        self.click_text(".live-tab", machine);
        self.until_text(&format!("[aria-label={machine}]{ROWS}"), &format!("{machine}$"));
    }

    fn enter(&mut self, line: &str) {
        self.inserts(line);
        self.types("\n");
    }

    fn sees(&mut self, text: &str) {
        self.until_text(ROWS, text);
    }
}

impl Shells for Terminal {
    fn choose(&mut self, machine: &str) {
        self.types(if machine == "lab" { "\x076" } else { "\x071" });
        self.until_shown(&format!("\n{machine}$"));
    }

    fn enter(&mut self, line: &str) {
        self.types(&format!("{line}\r"));
    }

    fn sees(&mut self, text: &str) {
        self.until_shown(text);
    }
}

#[test]
fn the_first_lab_leads_into_chapter_1_in_a_browser() {
    needs!(Namespaces, Program("chromium"));
    if !has_xterm_js() {
        return;
    }

    let account = newcomer();
    let book = Book::of(account.command(&["serve", "--port", "0"]));
    let mut browser = Browser::open(&format!("{}first-lab.html", book.address));
    browser.click_text(".live-button", "open chapter-1");
    browser.until_text(".live-lab", "chapter-1 is running");

    follow_page(&mut browser, &account);

    browser.choose("lab");
    browser.enter(&format!("{}; echo fresh: $?", quoted("swarmlab start chapter-1 --fresh")));
    browser.sees("Continue? [y/N]");
    browser.enter("y");
    browser.sees("fresh: 0");

    // The next page remembers the shell called `lab`.
    let next = browser.value("document.querySelector('main > p:last-of-type a').href");
    browser.go(next.as_str().unwrap());
    browser.until_text("main h1", "Why orchestration");
    browser.sees("fresh: 0");
    browser.work_through(5);
    browser.choose("manager1");
    browser.enter("docker node ls");
    browser.sees("Leader");

    // A remembered shell that this lab doesn't have gives way to the first node.
    browser.value("addEventListener('pagehide', () => sessionStorage.setItem('swarmlab-dock', '{\"open\":true,\"tab\":\"manager3\"}'))");
    browser.go(&format!("{}chapter-2.html", book.address));
    browser.until("location.pathname.endsWith('chapter-2.html')");
    browser.sees("Leader");

    // This page's exercises don't belong to the lab that is still running.
    browser.click_text(".live-button", "solve it for me");
    browser.until_text(".live-message", "Stop chapter-1 and open chapter-2");
}

#[test]
fn the_first_lab_leads_into_chapter_1_in_a_small_terminal() {
    needs!(Namespaces);
    let account = newcomer();
    let mut window = open_window(&account, "swarmlab learn chapter-1");
    window.sees("Step 1 of");

    follow_page(&mut window, &account);

    window.types("\x07q");
    assert_eq!(window.finish(), Some(0));
    let mut window = open_window(&account, "swarmlab learn --fresh");
    window.sees("Continue? [y/N]");
    window.enter("y");

    window.sees("Step 1 of");
    window.types("\x07\r\r");
    window.sees("Done.");
    window.types("\x07n");
    window.sees("Step 2 of");

    // A terminal sends the line breaks of pasted text as CR.
    window.enter("\x1b[200~tr '\\n' '|' <<END\rone: 1\r  two: 2\rEND\x1b[201~");
    window.sees("one: 1|  two: 2|");

    window.types(&format!("\x07{}", "n".repeat(12)));
    window.sees("Exercise 1 of 4");
    for number in 1..=3 {
        window.types("\x07h");
        window.sees(&format!("Hint {number} of 3"));
    }
    window.types("\x07q");
    assert_eq!(window.finish(), Some(0));
}

#[test]
fn solving_a_step_keeps_a_swarm_that_was_created_with_another_command() {
    needs!(Namespaces);
    let account = newcomer();
    account.expect("start chapter-1", 0, &[]);
    account.expect_on_manager("docker volume create mine; docker swarm 'init' >/dev/null", "mine");

    account.expect("solve 5", 0, &[quoted("The swarm has five nodes.")]);
    account.expect_on_manager("docker volume ls -q", "mine");
}

/// Returns an ordinary user who has just installed swarmlab.
fn newcomer() -> Account {
    let account = Account::new(users().pop().unwrap());
    account.expect("doctor", 0, &[quoted("This machine can run labs.")]);
    account
}

fn open_window(account: &Account, line: &str) -> Terminal {
    let args: Vec<&str> = quoted(line).split(' ').skip(1).collect();
    Terminal::open(account.command(&args), (24, 80))
}

/// Returns text that must appear on the page.
#[track_caller]
fn quoted(text: &str) -> &str {
    assert!(PAGE.contains(text), "the page no longer says {text:?}");
    text
}

/// Runs every command that the page shows with a machine's prompt, and does what the text between them asks for.
fn follow_page(shells: &mut impl Shells, account: &Account) {
    let prompted = PAGE.lines().filter_map(|line| line.split_once("$ "));
    let commands: Vec<(&str, &str)> = prompted.filter(|(machine, _)| ["manager1", "lab"].contains(machine)).collect();
    assert_eq!(commands.last(), Some(&("lab", "swarmlab fault kill worker2")));

    for (number, (machine, line)) in commands.into_iter().enumerate() {
        shells.choose(machine);
        shells.enter(line);
        shells.enter(&format!("echo command {number}: $?"));
        shells.sees(&format!("command {number}: 0"));

        match line {
            "swarmlab status" => reload_until(account, quoted("node: worker1")),
            "swarmlab hint 14" => {
                shells.sees("Hint 1 of");
                shells.enter(&format!("{}; echo scaled: $?", quoted("docker service scale web=8")));
                shells.sees("scaled: 0");
            }
            "swarmlab check 14" => reload_until(account, "slot: 8"),
            "swarmlab fault kill worker2" => {
                shells.sees(quoted("worker2: power cut"));
                reload_until(account, "node: worker3");
            }
            _ => {}
        }
    }
}

/// Reloads the web page at the address that `swarmlab status` shows, until it contains `text`.
fn reload_until(account: &Account, text: &str) {
    eventually(&format!("the web page shows {text:?}"), || {
        let status = account.expect("status", 0, &[]);
        let address = status.split_whitespace().find_map(|word| word.strip_prefix("http://")).ok_or(status.clone())?;
        let page = fetch(address).map_err(|error| error.to_string())?;
        if page.contains(text) { Ok(()) } else { Err(page) }
    });
}

fn fetch(address: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    // A request that is sent to the dead node hangs, and the reader reloads.
    stream.set_read_timeout(Some(Duration::from_secs(1)))?;
    write!(stream, "GET / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;

    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    Ok(page)
}
