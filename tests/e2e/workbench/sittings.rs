//! An evening with the book: beginning at a sitting, running and varying its commands, editing files, and coming back.

use super::Reader;
use crate::serve::Book;
use crate::support::{Account, Browser, Terminal, eventually, has_web_libraries, users};

#[test]
fn run_types_in_an_idle_terminal_and_leaves_any_other_alone() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let account = Account::new(users().pop().unwrap());
    account.expect("start 3.2", 0, &[]);
    let mut reader = Reader::of(account, "chapter-3.html");
    let browser = &mut reader.browser;
    browser.resize(1366, 768);

    // A service's task that has ended with code 0 gets no tick. The picture drops old tasks, so this makes new ones.
    reader.account.expect("shell manager1 -- docker service create -d --name brief swarmlab/tools:1.0 true", 0, &[]);
    browser.until_text(".pic-task.pic-grey", "exited");
    reader.account.expect("shell manager1 -- docker service rm brief", 0, &[]);

    browser.until_text("#sitting-3-2", "The lab is ready");
    browser.run("step-scale", 0);
    browser.until_printed("web scaled to 10");
    browser.choose_shell("manager1");
    browser.press("ArrowUp");
    browser.enter_line(" | tr a-z A-Z");
    browser.until_printed("WEB SCALED TO 10");

    // A line that the reader has begun, and then a program that reads the terminal.
    browser.inserts("echo reading$?; read tea; echo \"<$tea>\"");
    for (step, input, printed) in [("step-spread", "\n", "reading0"), ("step-ls", "oolong\n", "<oolong>")] {
        browser.run(step, 0);
        browser.until_text(&format!("#{step} .wb-result"), "a shell of its own");
        browser.choose_shell("manager1");
        browser.types(input);
        browser.until_printed(printed);
    }

    a_hidden_column_is_named(browser);
    the_picture_replaces_a_figure(browser);
    the_sidebar_leaves_the_text_visible(browser);
}

fn a_hidden_column_is_named(browser: &mut Browser) {
    browser.enter_line(r"clear; printf '%-150s%s\n' ID ERROR 1 unhealthy");
    browser.click_text(".wb-overflow", "ERROR →");
    browser.until_text(".wb-overflow", "Back");
}

fn the_picture_replaces_a_figure(browser: &mut Browser) {
    browser.value("document.querySelector('[data-step=create]').scrollIntoView({ block: 'center' })");
    browser.until_text(".pic-watched + .pic-heading", "web");
    browser.until("!document.querySelector('[data-step=create] svg').getClientRects().length");
}

fn the_sidebar_leaves_the_text_visible(browser: &mut Browser) {
    browser.click(".lab-toggle");
    browser.until(
        "(({ left, right }) => left > 200 && document.elementFromPoint(right - 5, 400).closest('main'))
            (document.querySelector('main').getBoundingClientRect())",
    );
    browser.until_text(".lab-sittings .lab-core[href$='chapter-3.html#sitting-3-2']", "3.2");
}

#[test]
fn a_change_from_the_book_counts_when_it_is_made_in_the_editor() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let account = Account::new(users().pop().unwrap());
    account.expect("start 10 --at again", 0, &["manager1$ edit shop.yml\n", "+      replicas: 5"]);
    let changed =
        include_str!("../../../labs/chapter-10/fixtures/shop.yml").replace("replicas: 3", "replicas: 5 # mine");
    let mut reader = Reader::of(account, "chapter-10.html");
    let browser = &mut reader.browser;

    browser.click_text("#step-again button", "Open in editor");
    browser.until("document.activeElement.matches('.cm-content')");
    browser.press("Control+a");
    browser.pastes(&changed);
    browser.click_text("#step-again .wb-run", "Run");
    browser.until_text("dialog[open]", "You haven't saved shop.yml");
    browser.agree("Cancel");

    browser.save();
    browser.run("step-again", 1);
    browser.until_text("#step-again .wb-badge", "✓ done");
    browser.until_text(".pic-grid", "5/5");

    // This step has no command to run.
    reader.account.expect("goto store-stock --yes", 0, &[]);
    let mounts = "networks: [private]\n    secrets: [db_password]\n    volumes: ['tins:/data']";
    let changed =
        include_str!("../../../labs/chapter-10/fixtures/store-draft.yml").replace("networks: [private]", mounts);
    browser.click_text("#step-store-stock button", "Open in editor");
    browser.until_text(".wb-file-name", "store.yml");
    browser.until("document.activeElement.matches('.cm-content')");
    browser.press("Control+a");
    browser.pastes(&changed);
    browser.save();
    browser.until_text("#step-store-stock .wb-badge", "✓ done");
}

#[test]
fn drafts_and_quiz_results_follow_the_reader_to_another_port() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let mut reader = Reader::at("chapter-1.html");
    let file = reader.account.home.join(".local/state/swarmlab/page.json");
    let until_stored = |has_draft: bool| {
        eventually("the server has the page's drafts", || {
            let stored = std::fs::read_to_string(&file).unwrap_or_default();
            if stored.contains("oolong") == has_draft { Ok(()) } else { Err(stored) }
        });
    };

    reader.browser.click(".lab-right summary");
    reader.browser.click_text(".wb-bar button", "Start lab");
    reader.browser.choose_shell("worker1");
    reader.browser.enter_line("cd /tmp; edit 'my tea'");
    reader.browser.until_text(".wb-file-name", "worker1:/tmp/my tea");
    reader.browser.until("document.activeElement.matches('.cm-content')");
    reader.browser.types("oolong");
    until_stored(true);

    let mut other = Book::of(reader.account.command(&["serve", "--port", "0"]));
    std::mem::swap(&mut reader.book, &mut other);
    reader.go("chapter-1.html");
    reader.browser.until_text(".wb-quiz-score", "1 of 1 right");
    reader.browser.choose_shell("worker1");
    reader.browser.enter_line("edit /tmp/my\\ tea");
    reader.browser.until_text(".cm-content", "oolong");
    reader.browser.save();
    until_stored(false);

    // The first port's storage still has the draft, and must not bring it back.
    reader.book = other;
    reader.go("chapter-1.html");
    reader.browser.until_text(".wb-file-name", "my tea, saved");
}

#[test]
fn a_sitting_is_begun_once_and_its_exercise_is_readable_in_a_small_terminal() {
    needs!(Namespaces);
    let account = Account::new(users().pop().unwrap());
    account.expect("list", 0, &["The core path", "  3.2 ", "Going deeper"]);
    account.expect("start 3.9", 2, &["no sitting 3.9"]);
    account.expect("start 3.2", 0, &["docker service scale"]);
    // The sitting's first step doesn't need `stock`, but a later one removes it.
    account.expect_on_manager("docker service ls -f name=stock --format {{.Name}}", "stock");
    account.expect("start 3.2", 0, &["nothing in it was changed"]);

    account.expect("goto restart-never", 0, &[]);
    let mut command = account.command(&["learn"]);
    command.env("TERM", "xterm");
    let mut terminal = Terminal::open(command, (24, 80));
    terminal.until_shown("3.1, core path");
    terminal.until_shown("Create a service called");
    terminal.types("\x1b");
    terminal.until_shown("worker4");
    terminal.until_shown("Create a service called");
}

#[test]
fn a_typed_demo_counts_while_the_exercise_below_it_is_on_screen() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let account = Account::new(users().pop().unwrap());
    account.expect("start 3 --at managers-only-ps", 0, &[]);
    let mut reader = Reader::of(account, "chapter-3.html");
    let browser = &mut reader.browser;

    browser.click("#step-workers-only .lab-id");
    browser.choose_shell("manager1");
    browser.enter_line("docker service ps backup");
    browser.until_text("#step-managers-only-ps .wb-badge", "✓ done");

    // A new cluster asks for the command again.
    browser.until("document.querySelector('#step-managers-only-ps').matches('.lab-revealed')");
    browser.click_text("#step-managers-only-ps button", "Start here");
    browser.agree("Replace the cluster");
    browser.until("!document.querySelector('#step-managers-only-ps').matches('.lab-revealed')");
}

#[test]
fn a_terminal_is_told_where_the_core_path_goes_on() {
    needs!(Namespaces);
    let account = Account::new(users().pop().unwrap());
    account.expect("start 1.3", 0, &[]);
    account.expect("solve swarm", 0, &["The core path goes on with sitting 2.1."]);

    let mut command = account.command(&["learn", "--plain"]);
    command.env("TERM", "xterm");
    Terminal::open(command, (50, 200)).until_shown("The core path goes on with sitting 2.1.");
}

#[test]
fn an_exercise_that_is_answered_at_once_has_been_set_up() {
    needs!(Namespaces);
    let account = Account::new(users().pop().unwrap());
    account.expect("start 8 --at from-file", 0, &[]);
    account.expect_on_manager("printf wrong | docker secret create session-key - > /dev/null && echo made", "made");
    account.expect("check from-file", 1, &["Not yet."]);
}
