//! Uses the workbench in a real browser, as a learner does. The gate `workbench_in_browsers` also runs the ignored tests, and all in other browsers.
#![allow(clippy::unwrap_used)]

mod conflicts;
pub mod homework;
mod practice;
mod random_walk;
mod sittings;

use crate::live_class::Class;
use crate::serve::Book;
use crate::support::{Account, Browser, has_web_libraries, users};

/// A new account with `swarmlab serve` and a browser.
struct Reader {
    browser: Browser,
    book: Book,
    account: Account,
}

impl Reader {
    fn at(page: &str) -> Self {
        Self::of(Account::new(users().pop().unwrap()), page)
    }

    fn of(account: Account, page: &str) -> Self {
        let book = Book::of(account.command(&["serve", "--port", "0"]));
        let mut browser = Browser::open(&format!("{}{page}", book.address));
        browser.until_text(".wb-course", " core sittings");
        Self { browser, book, account }
    }

    fn go(&mut self, page: &str) {
        self.browser.go(&format!("{}{page}", self.book.address));
        self.browser.until_text(".wb-course", " core sittings");
    }
}

#[test]
fn an_exercise_is_solved_with_the_editor_wherever_the_text_is_scrolled() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let mut reader = Reader::at("chapter-10.html");

    output_replaces_the_recording(&mut reader.browser);
    check_the_exercise_and_scroll_away(&mut reader.browser);
    save_a_copy_of_a_lab_file(&mut reader);
    write_the_stack_file_and_fix_its_error(&mut reader.browser);
    draft_and_layout_outlast_the_page(&mut reader);
    deploying_solves_the_exercise(&mut reader.browser);
    reset_reopens_the_exercise(&mut reader);
    widening_the_text_keeps_the_exercise_in_view(&mut reader.browser);
    draft_of_an_earlier_release_is_restored(&mut reader.browser);
}

fn output_replaces_the_recording(browser: &mut Browser) {
    // A command's output replaces the recording, and appears in the terminal.
    browser.work_through(4);
    browser.until_printed("DESIRED STATE");
    assert_eq!(browser.value("document.querySelector('#step-list').innerText.includes('DESIRED')"), false);
}

fn check_the_exercise_and_scroll_away(browser: &mut Browser) {
    browser.click_text("#step-write button", "Check");
    browser.until_text("#step-write .wb-why", "there is no service till_register");
    browser.click_text("#step-write button", "Hint");
    browser.until("document.querySelector('#step-write').innerText.match(/Hint . of/g)?.length === 1");
    browser.click("#step-list .lab-id");
}

fn save_a_copy_of_a_lab_file(reader: &mut Reader) {
    reader.browser.edit("/lab/shop.yml");
    reader.browser.types("# mine\n");
    reader.browser.click_text(".wb-toolbar button", "Save a copy in /root");
    reader.account.expect_on_manager("head -n 1 /root/shop.yml", "# mine");
}

fn write_the_stack_file_and_fix_its_error(browser: &mut Browser) {
    browser.edit("till.yml");
    browser.types("services:\n  register:\n  image: swarmlab/web:2.0\ndeploy:\n  placement: {constraints: [node.role==worker]}\nreplicas: x");
    browser.until_text(".wb-editor-message", "Line 6");
    browser.until_text(".cm-lintRange-error", "replicas");
    browser.press("Backspace");
    browser.types("2");
    browser.until("!document.querySelector('.cm-lintRange-error')");
}

fn draft_and_layout_outlast_the_page(reader: &mut Reader) {
    reader.browser.click_text(".wb-head button", "Split");
    reader.go("chapter-10.html");
    reader.browser.until_text(".cm-content", "replicas: 2");
    reader.browser.until_text("[aria-label=worker1] .xterm-rows", "worker1$");
    reader.browser.click_text(".wb-head button", "Split");
    reader.browser.save();

    // A terminal whose pane was resized while it was hidden fills the pane.
    reader.browser.choose_shell("worker1");
    reader.browser.until("Math.abs(document.querySelector('.wb-screen').offsetHeight - document.querySelector('.xterm-screen').offsetHeight) < 35");
}

fn deploying_solves_the_exercise(browser: &mut Browser) {
    browser.choose_shell("manager1");
    browser
        .enter_line("docker stack deploy -d -c till.yml till; until docker stack ps --no-trunc till; do sleep 1; done");
    browser.until(
        "[...document.querySelectorAll('.xterm-rows > div')].some((row) => /^ID .* PORTS/.test(row.textContent))",
    );
    browser.until_text("#step-write .wb-badge", "done");
    browser.until_text(".wb-resume", "10.7 Milestone");
}

fn reset_reopens_the_exercise(reader: &mut Reader) {
    reader.browser.click_text("#step-write button", "Start here");
    reader.browser.agree("Undo the exercise");
    reader.browser.until_text("#step-write .wb-verdict", "at the start");
    reader.browser.until("document.querySelector('#step-write').dataset.state === 'open'");
    reader.account.expect_on_manager("docker stack ls --format {{.Name}}", "shop");
}

fn widening_the_text_keeps_the_exercise_in_view(browser: &mut Browser) {
    let is_in_view = "(({ top, bottom }) => bottom > 0 && top < innerHeight)(document.querySelector('#step-write').getBoundingClientRect())";
    browser.click(".wb-hide");
    assert_eq!(browser.value(is_in_view), true);
    browser.click(".wb-launcher button");
}

fn draft_of_an_earlier_release_is_restored(browser: &mut Browser) {
    // Release 0.2.0 kept its one draft in session storage.
    let draft = r#"{"chapter":"chapter-10","node":"worker1","path":"/root/old","text":"oolong","saved":"","crlf":false,"version":null}"#;
    browser.value(&format!("addEventListener('pagehide', () => sessionStorage.setItem('swarmlab-editor', {draft:?}))"));
    browser.reload();
    browser.until_text(".cm-content", "oolong");
}

#[test]
fn a_step_that_is_run_too_early_offers_to_prepare_the_lab() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let mut reader = Reader::at("chapter-5.html");
    let browser = &mut reader.browser;

    browser.run("step-ports", 0);
    browser.until_text("#step-ports .wb-repair", "It builds on step 1");
    browser.click_text("#step-ports .wb-repair button", "Start here");
    browser.agree("Replace the cluster");
    browser.until_text("#step-ports .wb-result pre", "web 3/3");
    browser.until_text("#step-ports .wb-badge", "✓ done");

    // The tick goes when the step stops working, and the book's output is still there.
    browser.choose_shell("manager1");
    browser.enter_line("docker service rm web; echo gone$?");
    browser.until_printed("gone0");
    browser.run("step-ports", 0);
    browser.until_text("#step-ports .wb-repair", "The service web is missing.");
    browser.until_text("#step-ports .wb-badge", "done earlier");
    browser.click("#step-ports .wb-result + .wb-recording summary");
    browser.until_text("#step-ports .wb-result + .wb-recording pre", "web 3/3");
}

#[test]
fn a_phone_keeps_quiz_results_joins_a_class_and_checks_an_exercise() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let teacher = Account::new(users().pop().unwrap());
    let class = Class::of(teacher.command(&["class", "open", "1", "--format", "json", "--listen", "127.0.0.1:0"]));
    let mut reader = Reader::at("chapter-2.html");
    let browser = &mut reader.browser;
    browser.resize(390, 844);

    // Only the first choice counts.
    for choice in ["wrong[name=quiz-0]", "right[name=quiz-0]", "right[name=quiz-1]"] {
        browser.click(&format!(".lab-{choice} summary"));
    }
    reader.go("chapter-2.html");
    let browser = &mut reader.browser;
    browser.until_text(".wb-quiz-score", "1 of 2 right");
    browser.until_text(".wb-chapter-score", "quiz 1/");

    join_as_ada(browser, &class);
    teacher_sees_her_hand_and_then_her_solution(browser, &class);
    assert_eq!(browser.value("document.documentElement.scrollWidth <= innerWidth"), true);
}

fn join_as_ada(browser: &mut Browser, class: &Class) {
    // The dialog refuses an incomplete address until the rest is typed, and accepts a name that looks like an option.
    browser.click(".lab-toggle");
    browser.click_text(".wb-course button", "Join a class");
    let (incomplete_address, missing_end) = class.join.split_at(class.join.len() - 4);
    browser.enter_line(incomplete_address);
    browser.until_text("dialog[open] .wb-failure", "ask your teacher");
    browser.enter_line(missing_end);
    browser.until_text("dialog[open]", "none of your commands");
    browser.enter_line("--Ada");
    browser.until_text("main h1", "Why orchestration");
}

fn teacher_sees_her_hand_and_then_her_solution(browser: &mut Browser, class: &Class) {
    browser.run("step-init", 0);
    browser.click_text("#step-scale-web button", "Check");
    browser.click_text("#step-scale-web .wb-repair button", "Start here");
    browser.agree("Replace the cluster");
    browser.until_text(".wb-notice", "at the start");
    browser.click_text(".wb-switcher button", "Terminal");
    browser.click_text(".wb-bar button", "Raise hand");
    class.awaits("her hand is up", |ada| ada["name"] == "--Ada" && ada["hand"] == true);

    browser.choose_shell("manager1");
    browser.enter_line("docker service scale -d web=8");
    browser.until_printed("scaled to 8");
    browser.click_text(".wb-switcher button", "Text");
    browser.click_text("#step-scale-web button", "Check");
    browser.until_text("#step-scale-web .wb-verdict", "Solved");
    class.awaits("she has solved it", |ada| ada["steps"]["scale-web"]["is"] == "solved");
}

#[test]
#[ignore = "slow: the gate `workbench_in_browsers` runs it"]
fn chapters_5_and_10_are_finished_by_mouse() {
    finish_chapters(false);
}

#[test]
#[ignore = "slow: the gate `workbench_in_browsers` runs it"]
fn chapters_5_and_10_are_finished_by_keyboard() {
    finish_chapters(true);
}

fn finish_chapters(keyboard_only: bool) {
    for page in ["chapter-5.html", "chapter-10.html"] {
        let mut reader = Reader::at(page);
        reader.browser.keyboard_only = keyboard_only;
        reader.browser.until_text(".wb-score", "0 of");
        reader.browser.work_through_with(usize::MAX, type_solution);

        reader
            .browser
            .until(r"document.querySelector('.wb-bar progress').position === 1 && / (\d+) of \1 points/.test(document.querySelector('.wb-score').textContent)");
        reader.browser.until_text(".wb-ending", "The next chapter is");
        reader.browser.until_text(".wb-course", "1 of 28 core sittings");
        reader.browser.until("document.querySelector('.lab-sittings .wb-helped')");
    }
}

/// Reads an exercise's solution in the page, types it in the terminal, and has it checked.
fn type_solution(browser: &mut Browser, id: &str) {
    browser.click(&format!("#{id} .lab-solution summary"));
    let commands =
        browser.value(&format!("[...document.querySelectorAll('#{id} .lab-copy')].map((copy) => copy.dataset.copy)"));

    browser.choose_shell("manager1");
    for command in commands.as_array().unwrap() {
        command.as_str().unwrap().lines().for_each(|line| browser.enter_line(line));
    }
    browser.enter_line(&format!("echo {id}: $?"));
    browser.until_printed(&format!("{id}: 0"));

    browser.click_text(&format!("#{id} button"), "Check");
    browser.until_text(&format!("#{id} .wb-verdict"), "Solved");
}

#[test]
#[ignore = "needs axe-core: the gate `workbench_in_browsers` runs it"]
fn every_view_is_accessible() {
    let mut reader = Reader::at("first-lab.html");
    let browser = &mut reader.browser;
    browser.assert_accessible();

    browser.work_through(3);
    browser.click_text(".lab-exercise button", "Check");
    browser.until("document.querySelector('.wb-why')");
    browser.click_text(".lab-exercise button", "Hint");
    browser.assert_accessible();

    browser.click_text(".wb-head button", "Screen reader");
    browser.write_file_in_editor();
    browser.until_text(".xterm-accessibility", "oolong");
    browser.press("Shift+Tab");
    browser.until("document.activeElement.matches('.wb-head button')");
    browser.assert_accessible();

    browser.click_text(".lab-exercise button", "Start here");
    browser.assert_accessible();

    reader.go("chapter-5.html");
    reader.browser.click(".lab-wrong summary");
    reader.browser.assert_accessible();

    reader.go("");
    reader.browser.assert_accessible();
    reader.browser.click_text(".wb-course button", "Join a class");
    reader.browser.assert_accessible();

    reader.browser.resize(390, 844);
    reader.go("first-lab.html");
    reader.browser.assert_accessible();
    reader.browser.click_text(".wb-switcher button", "Cluster");
    reader.browser.assert_accessible();
}
