//! The clicks of the tests' browser, on which all tests of pages rely.

use crate::support::Browser;

#[test]
fn a_button_that_is_replaced_during_a_click_is_clicked_again() {
    needs!(Program("chromium"));
    let mut browser = Browser::open("about:blank");
    browser.value(
        "document.body.innerHTML = '<button>Start</button>';
        window.clicks = 0;
        document.addEventListener('mousedown', () => { document.body.innerHTML += ''; }, { once: true });
        document.addEventListener('click', (event) => { window.clicks += event.target.matches('button'); });",
    );

    browser.click("button");

    assert_eq!(browser.value("window.clicks"), 1);
}
