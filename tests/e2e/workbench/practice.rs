//! The Practice page, from the ticket to the debrief, and the quiz questions that return to it.

use super::Reader;
use crate::practice::LABEL_REMOVED;
use crate::support::has_web_libraries;

#[test]
fn an_incident_is_opened_counted_and_explained() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let Reader { browser, account, .. } = &mut Reader::at("practice.html");
    browser.until_text(".lab-practice", "You have solved 0 of");

    browser.click(".wb-next-incident input");
    browser.types(LABEL_REMOVED);
    browser.click_text(".wb-next-incident button", "Open an incident");
    browser.until_text(".wb-incident blockquote", "Nobody can check out");
    browser.until("/0 confirmed, [1-9]\\d* failed/.test(document.querySelector('.wb-orders')?.innerText)");

    browser.click_text(".wb-incident button", "Check");
    browser.until_text(".wb-verdict", "Not yet");
    browser.until("document.querySelectorAll('.wb-incident [data-mark=fails]').length === 1");
    browser.click_text(".wb-incident button", "Hint");
    browser.until_text(".wb-incident .lab-hint", "Work from the outside in");
    let everything =
        "document.querySelector('.lab-practice').innerText + document.querySelector('.wb-upper').innerText";
    assert_eq!(
        browser.value(&format!("({everything}).match(/label|constraint|pending|suitable/i)")),
        serde_json::Value::Null
    );

    // The page notices a repair without being asked.
    account.expect("shell manager1 -- docker node update --label-add backup=true worker1", 0, &[]);
    browser.until_text(".wb-debrief", "without help");
    browser.until_text(".wb-debrief a", "4.1");
    browser.until_text(".wb-record", "A label that a constraint needs was removed");
    account.expect("stop --discard", 0, &[]);
}

#[test]
fn a_missed_question_comes_back_when_it_is_due() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let mut reader = Reader::at("chapter-2.html");
    reader.browser.click(".lab-wrong[name=quiz-0] summary");
    reader.browser.until_text(".wb-quiz-score", "0 of 1 right");
    reader.go("practice.html");
    let browser = &mut reader.browser;
    browser.until_text(".lab-practice", "You have solved 0 of");
    assert_eq!(browser.value("document.querySelector('.wb-review') === null"), true);

    let module = |name: &str| format!("await import(new URL('live/{name}.js', location))");
    browser.value("{ const now = Date.now; Date.now = () => now() + 24 * 3600e3; true }");
    browser.until_resolved(&format!("(async () => ({}).update({{}}).then(() => true))()", module("state")));
    browser.until_text(".wb-review", "Your worker token was in a public chat");

    browser.click(".wb-review .lab-right summary");
    let hours = format!("Math.round((({}).missedQuestions()[0].due - Date.now()) / 3600e3)", module("practice/missed"));
    browser.until_resolved(&format!("(async () => {hours} === 72)()"));
}
