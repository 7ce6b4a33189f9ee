//! Does what "Your first lab" says, in its order, and goes on into chapter 1: in a browser and in a small terminal.
//! The commands are read from that page.
#![allow(clippy::unwrap_used)]

use crate::serve::Book;
use crate::support::{Account, Browser, Terminal, has_web_libraries, users};

const PAGE: &str = include_str!("../../book/src/first-lab.md");
/// The pages to which it sends a reader who has no lab yet, or no browser.
const LINKED: [&str; 2] = [include_str!("../../book/src/install.md"), include_str!("../../book/src/terminal.md")];

/// The key that precedes each command of `swarmlab learn`.
const CTRL_G: &str = "\x07";

/// A front end with a shell on each machine.
trait Shells {
    /// Switches to a machine's shell, and waits for its prompt.
    fn choose(&mut self, machine: &str);
    /// Types a line and presses Enter.
    fn enter(&mut self, line: &str);
    /// Waits until the shell shows `text`.
    fn sees(&mut self, text: &str);
    /// Runs a demo of chapter 1.
    fn run_demo(&mut self, id: &str);
}

impl Shells for Browser {
    fn choose(&mut self, machine: &str) {
        self.choose_shell(machine);
    }

    fn enter(&mut self, line: &str) {
        self.enter_line(line);
    }

    fn sees(&mut self, text: &str) {
        self.until_printed(text);
    }

    fn run_demo(&mut self, id: &str) {
        let commands = self.value(&format!("document.querySelectorAll('#step-{id} .lab-cmd').length"));
        for command in 0..commands.as_u64().unwrap() {
            self.run(&format!("step-{id}"), command);
        }
    }
}

impl Shells for Terminal {
    fn choose(&mut self, machine: &str) {
        let tab = if machine == "lab" { 6 } else { 1 };
        self.types(&format!("{CTRL_G}{tab}"));
        self.until_shown(&format!("\n{machine}$"));
    }

    fn enter(&mut self, line: &str) {
        self.types(&format!("{line}\r"));
    }

    fn sees(&mut self, text: &str) {
        self.until_shown(text);
    }

    fn run_demo(&mut self, id: &str) {
        succeeds(self, "lab", &format!("swarmlab solve {id}"), id);
    }
}

#[test]
fn the_first_lab_leads_into_chapter_1_in_a_browser() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }

    let account = newcomer();
    let book = Book::of(account.command(&["serve", "--port", "0"]));
    let mut browser = Browser::open(&format!("{}first-lab.html", book.address));
    browser.until("document.querySelector('.wb-run')?.getBoundingClientRect().bottom < innerHeight");

    follow_page(&mut browser, &account);
    open_the_published_port(&mut browser, &account, &book);

    // Leave the line `before: 0` in the `lab` shell, to recognize that shell on the next page.
    succeeds(&mut browser, "lab", "true", "before");

    // The next page remembers the shell called `lab`.
    let next = browser.value("document.querySelector('main > p:last-of-type a').href");
    browser.go(next.as_str().unwrap());
    browser.until_text("main h1", "Why orchestration");
    browser.sees("before: 0");
    browser.click_text("#sitting-1-1 button", quoted("Start here"));
    browser.agree("Replace the cluster");
    browser.until_text("#step-scale-web .wb-badge", "done earlier");
    account.expect("status", 0, &["1 of 4 points", "0 of 2 sittings done"]);
    browser.work_through(5);
    browser.choose("manager1");
    browser.enter("docker node ls");
    browser.sees("Leader");

    // A remembered shell that this lab doesn't have gives way to the first node.
    browser.value("localStorage.setItem(Object.keys(localStorage).find((key) => key.endsWith('layout')), '{\"firstTerminal\":\"manager3\"}')");
    browser.go(&format!("{}chapter-2.html", book.address));
    browser.until("location.pathname.endsWith('chapter-2.html')");
    browser.sees("Leader");

    // This page's exercises don't belong to the lab that is still running.
    browser.click_text(".lab-exercise button", "Check");
    browser.until_text("dialog[open]", "“Why orchestration” is running");
}

fn open_the_published_port(browser: &mut Browser, account: &Account, book: &Book) {
    account.expect_on_manager("curl -m 1 -s manager1:8080 | grep -c slot", "1");
    browser.until_text("a.pic-port", quoted(":8080 ↗"));
    let site = browser.value("document.querySelector('a.pic-port').href");
    browser.go(site.as_str().unwrap());
    browser.until_text("body", "slot");
    browser.go(&format!("{}first-lab.html", book.address));
}

#[test]
fn the_first_lab_leads_into_chapter_1_in_a_small_terminal() {
    needs!(Namespaces);
    let account = newcomer();
    let mut window = open_window(&account, "swarmlab learn chapter-1");
    window.sees("Step 1 of");

    follow_page(&mut window, &account);

    // Quit, and start the chapter over.
    window.types(&format!("{CTRL_G}q"));
    assert_eq!(window.finish(), Some(0));
    let mut window = open_window(&account, "swarmlab learn --fresh");
    window.sees("Continue? [y/N]");
    window.enter("y");

    // Run the first demo, and go to the next step.
    window.sees("Step 1 of");
    window.types(&format!("{CTRL_G}\r\r"));
    window.sees("Done.");
    window.types(&format!("{CTRL_G}n"));
    window.sees("Step 2 of");

    pasted_lines_keep_their_breaks_and_indentation(&mut window);

    // Skip ahead to the first exercise, and ask for all its hints.
    window.types(&format!("{CTRL_G}{}", "n".repeat(12)));
    window.sees("Exercise 1 of 4");
    for number in 1..=3 {
        window.types(&format!("{CTRL_G}h"));
        window.sees(&format!("Hint {number} of 3"));
    }
    window.types(&format!("{CTRL_G}q"));
    assert_eq!(window.finish(), Some(0));
}

fn pasted_lines_keep_their_breaks_and_indentation(window: &mut impl Shells) {
    const PASTE_START: &str = "\x1b[200~";
    const PASTE_END: &str = "\x1b[201~";

    // A terminal sends the line breaks of pasted text as CR.
    let pasted = ["tr '\\n' '|' <<END", "one: 1", "  two: 2", "END"].join("\r");
    window.enter(&format!("{PASTE_START}{pasted}{PASTE_END}"));
    window.sees("one: 1|  two: 2|");
}

#[test]
fn solving_a_step_keeps_a_swarm_that_was_created_with_another_command() {
    needs!(Namespaces);
    let account = newcomer();
    account.expect("start chapter-1", 0, &[]);
    account.expect_on_manager("docker volume create mine; docker swarm 'init' >/dev/null", "mine");

    account.expect("solve 5", 0, &["The swarm has five nodes."]);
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

/// Returns text that must appear on the page, or on one that it links to.
#[track_caller]
fn quoted(text: &str) -> &str {
    assert!(PAGE.contains(text) || LINKED.iter().any(|page| page.contains(text)), "the page no longer says {text:?}");
    text
}

/// Runs the page's steps and commands up to its last section, and does what the text between them asks for.
fn follow_page(shells: &mut impl Shells, account: &Account) {
    let (tour, _) = PAGE.split_once("## Back to the start").unwrap();
    let mut is_typed = false;
    for (number, line) in tour.lines().enumerate() {
        if line.starts_with("```") {
            is_typed = line == "```text";
        }

        match line.trim_end_matches('}').split_once(' ') {
            Some(("```exercise", "{from=chapter-1/scale-web")) => {
                succeeds(shells, "manager1", "swarmlab hint scale-web", "hint");
                shells.sees("Hint 1 of");
                succeeds(shells, "manager1", "docker service scale web=8", "scale");
                succeeds(shells, "manager1", quoted("swarmlab check scale-web"), "check");
            }
            Some(("```console", step)) => shells.run_demo(step.strip_prefix("{from=chapter-1/").unwrap()),
            Some((prompt @ ("manager1$" | "lab$"), command)) if is_typed => {
                succeeds(shells, prompt.trim_end_matches('$'), command, &format!("line {number}"));
            }
            _ => {}
        }
    }

    // The page cut worker2's power, so all eight replicas must end up on other nodes.
    succeeds(shells, "manager1", "until docker node ls | grep -q Down; do sleep 0.5; done", "noticed");
    let tasks = quoted("docker service ps web -f desired-state=running");
    account.expect_on_manager(&format!("{tasks} | grep -v worker2 | grep -c 'Running *Running'"), "8");
}

/// Runs a command, and waits for its exit code to appear after `label`.
fn succeeds(shells: &mut impl Shells, machine: &str, command: &str, label: &str) {
    shells.choose(machine);
    shells.enter(&format!("{command}; echo {label}: $?"));
    shells.sees(&format!("{label}: 0"));
}
