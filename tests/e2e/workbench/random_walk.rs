//! A seeded reader who clicks anything, reloads, opens tabs and restarts the server. [`Browser`] fails on an uncaught error,
//! and whatever the reader has typed or earned must still be there.

use fastrand::Rng;

use super::Reader;
use crate::support::Browser;

const MOVES: usize = 100;
const HOME_PAGE: &str = "first-lab.html";
const PAGES: [&str; 5] = [HOME_PAGE, "chapter-1.html", "chapter-2.html", "glossary.html", "?homework"];
/// A function that returns the controls in a part of the page that a click can reach.
const CONTROLS: &str = "(part) => [...document.querySelectorAll(`${part} :is(button, summary)`)].filter((control) =>
    control.checkVisibility({ visibilityProperty: true }) && !control.closest('[inert]') && !/fault kill/.test(control.ariaLabel))";

/// `SWARMLAB_SEEDS=1,2` chooses the walks.
#[test]
#[ignore = "slow: the gate `workbench_in_browsers` runs it"]
fn a_random_walk_loses_no_work() {
    let seeds = std::env::var("SWARMLAB_SEEDS").unwrap_or_else(|_| "1,2".into());
    seeds.split(',').for_each(|seed| walk(seed.parse().unwrap()));
}

/// Makes random moves in the workbench, and checks that a solved exercise, a file and the editor's draft survive.
fn walk(seed: u64) {
    let mut random = Rng::with_seed(seed);
    let mut reader = Reader::at(HOME_PAGE);
    reader.browser.work_through(3);
    reader.browser.choose_shell("manager1");
    reader.browser.enter_line("echo mine >kept; docker service scale -d web=8");
    reader.browser.until_text("#step-scale-web .wb-badge", "done");

    let mut draft = String::new();
    for number in 0..MOVES {
        println!("seed {seed}, move {number}");
        match random.u32(..40) {
            0 => reader.book.restart(&reader.account),
            1..=2 => reader.browser.switch_tab(),
            3..=4 => reader.browser.reload(),
            5..=7 => reader.go(random.choice(PAGES).unwrap()),
            8..=9 => reader.browser.resize(random.choice([390, 1366, 1920]).unwrap(), 768),
            10..=12 => {
                open_draft(&mut reader, &draft);
                reader.browser.types(&format!("{number},"));
                draft += &format!("{number},");
            }
            _ => click_anything(&mut reader.browser, &mut random),
        }
    }

    reader.book.restart(&reader.account);
    open_draft(&mut reader, &draft);
    reader.browser.save();
    reader.browser.until_text("#step-scale-web .wb-badge", "done");
    reader.account.expect_on_manager("cat kept draft | tr -d '\\n'", &format!("mine{draft}"));
}

/// Clicks a control, without waiting for its effect. The reader never agrees to lose something.
fn click_anything(browser: &mut Browser, random: &mut Rng) {
    let part = random.choice(["main", "main .lab-exercise", "body > .wb-slot", "body > .wb-slot"]).unwrap();
    let index = random.u16(..);
    let clicked = browser.value(&format!(
        "{{ const all = ({CONTROLS})({part:?});
            const control = document.querySelector('dialog[open] button') ?? all[{index} % all.length];
            control?.focus(); control?.click(); control?.ariaLabel ?? control?.textContent }}"
    ));
    println!("  {clicked}");
}

/// Gets from any state to the end of the file `draft` in the editor, which must hold `expected`.
fn open_draft(reader: &mut Reader, expected: &str) {
    reader.browser.resize(1366, 768);
    reader.go(HOME_PAGE);
    let browser = &mut reader.browser;
    browser.value("document.querySelector('.wb-launcher:not([hidden]) button, .wb-restore')?.click()");

    // The walk may have stopped the lab, or started that of another page.
    browser.until(
        "(document.querySelector('dialog[open] .wb-primary') ?? document.querySelector('.wb-bar .wb-primary'))?.click() ||
         document.querySelector('.wb-status').textContent === 'Running: Why orchestration'",
    );

    browser.edit("/root/draft");
    browser.until(&format!("document.querySelector('.cm-content').textContent === {expected:?}"));
    browser.press("Control+End");
}
