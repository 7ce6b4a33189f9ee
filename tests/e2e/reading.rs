//! Reads the built book from its files in a browser, without a lab.
#![allow(clippy::unwrap_used)]

use crate::support::{Account, Browser, users};

fn open(page: &str) -> (Account, Browser) {
    let account = Account::new(users().pop().unwrap());
    account.expect("book build", 0, &[]);

    let mut browser = Browser::open(&format!("file://{}/swarmlab-book/{page}", account.home.display()));
    browser.until("document.querySelector('.lab-js')");
    (account, browser)
}

#[test]
fn the_keyboard_reveals_a_prediction_and_stays_in_the_chapter() {
    needs!(Program("chromium"));
    let (_account, mut browser) = open("chapter-10.html");
    let parts = "document.querySelectorAll('#step-untouched :is(.lab-title, .lab-id, .lab-out, .lab-checks)')";
    assert_eq!(browser.value(&format!("[...{parts}].some((part) => part.checkVisibility())")), false);

    browser.value("document.querySelector('#step-untouched .lab-reveal').focus()");
    browser.types("\n");
    browser.until("document.activeElement.matches('.lab-guess[data-steps=untouched] input')");
    assert_eq!(
        browser.value(&format!("[...{parts}].some((part) => part.checkVisibility())")),
        false,
        "no prediction yet"
    );

    browser.types("yes");
    browser.value("document.querySelector('#step-untouched .lab-reveal').focus()");
    browser.types("\n");
    browser.until(&format!("[...{parts}].every((part) => part.checkVisibility())"));
    browser.until("document.activeElement.matches('.lab-out')");

    // mdBook cancels the key with which it turns the page.
    let arrow = "new KeyboardEvent('keydown', { key: 'ArrowRight', bubbles: true, cancelable: true })";
    assert_eq!(browser.value(&format!("document.activeElement.dispatchEvent({arrow})")), true);
    assert_eq!(browser.value(&format!("document.body.dispatchEvent({arrow})")), false);
}

#[test]
fn yaml_is_highlighted_in_commands_and_output() {
    needs!(Program("chromium"));
    let (_account, mut browser) = open("chapter-10.html");
    browser.until_text(".lab-out .hljs-attr", "services");
    browser.until_text("#step-write .lab-line .hljs-attr", "services");
}

#[test]
fn search_finds_a_korean_term() {
    needs!(Program("chromium"));
    let (_account, mut browser) = open("index.html?search=쿼럼");
    browser.until("document.querySelector('#mdbook-searchresults a[href*=glossary]')");
}

#[test]
fn nothing_around_a_prediction_gives_it_away() {
    needs!(Program("chromium"));
    let (_account, mut browser) = open("chapter-3.html");
    let is_readable =
        "[document.querySelector('#step-node-down .lab-checks'), document.querySelector('[data-step=moved]')]
        .map((part) => part.offsetHeight > 0 && getComputedStyle(part).filter === 'none').join()";

    browser.until(&format!("{is_readable} === 'false,false'"));
    browser.unlock("step-moved");
    browser.click("#step-moved .lab-reveal");
    browser.until(&format!("{is_readable} === 'true,true'"));
    browser.until_text("[data-step=moved] svg", "powered off");
}

#[test]
fn a_command_to_write_is_shown_only_on_request_and_only_in_its_chapter() {
    needs!(Program("chromium"));
    let is_shown = "document.querySelector('#step-service .lab-line').checkVisibility()";
    let (_account, mut browser) = open("chapter-1.html");
    assert_eq!(browser.value(is_shown), false);

    browser.click("#step-service .lab-reveal");
    browser.until(is_shown);

    browser.value("location = 'first-lab.html'");
    browser.until(&format!(
        "location.pathname.endsWith('first-lab.html') && document.querySelector('#step-service') && {is_shown}"
    ));
}

#[test]
fn no_command_is_cut_off_in_a_narrow_column() {
    needs!(Program("chromium"));
    let (_account, mut browser) = open("first-lab.html");
    browser.resize(480, 768);
    let blocks = "[...document.querySelectorAll('main :is(pre > code, .lab-line)')]";
    browser.until(&format!(
        "{blocks}.length > 5 && {blocks}.every((block) => block.scrollWidth <= block.clientWidth + 1)"
    ));
}
