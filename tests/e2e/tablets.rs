//! Tests what tablets, old browsers and static web hosts do differently. The tests that need the emulator are in `web`.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use serde_json::json;

use crate::serve::Book;
use crate::support::{Account, Browser, Site, has_web_libraries, users};

/// The number in the terminal's top row.
const TOP_ROW: &str = "Number(document.querySelector('.xterm-rows > div').textContent)";

#[test]
fn a_finger_scrolls_the_terminal_and_an_ipads_ctrl_c_interrupts() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let account = Account::new(users().pop().unwrap());
    account.expect("start chapter-1", 0, &[]);
    let book = Book::of(account.command(&["serve", "--port", "0"]));
    let mut browser = Browser::open(&format!("{}chapter-1.html", book.address));
    browser.choose_shell("manager1");

    browser.inserts("tea=spilled");
    browser.until_printed("spilled");
    let ctrl_c = "{ key: 'c', code: 'KeyC', keyCode: 13, ctrlKey: true, bubbles: true, cancelable: true }";
    browser.value(&format!("document.activeElement.dispatchEvent(new KeyboardEvent('keydown', {ctrl_c}))"));
    browser.until_printed("^C");
    browser.enter_line("seq 300; echo tea:${tea-safe}");
    browser.until_printed("tea:safe");

    let top = browser.value(TOP_ROW);
    browser.drag_finger(".wb-screen", 0, 100);
    browser.until(&format!("{TOP_ROW} < {top} - 3"));
    browser.drag_finger(".wb-screen", 0, -130);
    browser.until_printed("tea:safe");

    // A full-screen program gets the up arrow instead.
    browser.enter_line(r"printf '\033[?1049h'; echo full:$?; cat");
    browser.until_printed("full:0");
    browser.drag_finger(".wb-screen", 0, 100);
    browser.until_printed("^[[A^[[A");
}

#[test]
fn opened_pages_outlast_a_host_that_hides_html_and_then_fails() {
    needs!(Program("chromium"));
    let Some((_account, site)) = publish() else { return };
    site.hides_html.store(true, SeqCst);

    // The first page caches itself, and the service worker caches the second.
    let mut browser = open(&site, "chapter-1.html");
    until_cached(&mut browser);
    visit(&mut browser, &site, "chapter-2.html");
    until_cached(&mut browser);
    assert_eq!(browser.value("location.pathname"), "/chapter-2");

    for failure in [&site.is_failing, &site.is_offline] {
        failure.store(true, SeqCst);
        visit(&mut browser, &site, "index.html");
        for (page, chapter) in [("chapter-1.html", 1), ("chapter-2.html?a#b", 2), ("chapter-1", 1)] {
            visit(&mut browser, &site, page);
            browser.until(&format!("document.querySelector('[data-chapter=chapter-{chapter}] .wb-run')"));
            browser.until(&format!("document.querySelector('.chapter a.active[href$=\"chapter-{chapter}.html\"]')"));
        }
    }
}

#[test]
fn a_tab_that_does_not_answer_loses_the_lab_and_cannot_write() {
    needs!(Program("chromium"));
    let Some((_account, site)) = publish() else { return };
    let mut browser = open(&site, "chapter-1.html");
    browser.value("Object.defineProperty(BroadcastChannel.prototype, 'onmessage', { set() {} }); null");
    browser.click_text(".wb-bar button", "Start lab");
    let first_owner = until_owner_is_not(&mut browser, "undefined");

    browser.switch_tab();
    browser.click_text(".wb-bar button", "Start lab");
    browser.agree("Move it here");
    browser.until_text(".wb-notice", "The other tab didn't respond");
    until_owner_is_not(&mut browser, &first_owner);

    // The database refuses a save, and a claim, that the first tab had prepared before it was suspended.
    browser.switch_tab();
    browser.until_text(".wb-status", "open in another tab");
    for claims in [false, true] {
        let change = format!("{{ owner: {first_owner}, claims: {claims}, replaces: null, records: [['work', 0]] }}");
        assert_eq!(browser.value(&format!("database.write({change})")), "OtherOwner");
    }
}

#[test]
fn the_first_lab_asks_for_persistent_storage_and_warns_only_in_safari() {
    needs!(Program("chromium"));
    let Some((_account, site)) = publish() else { return };
    let mut browser = open(&site, "chapter-1.html");
    let is_webkit = browser.value("!/Chrome|Firefox/.test(navigator.userAgent)");

    // Like Safari 16, this storage has no `estimate`.
    let storage = "{ async persist() { window.wasAsked = true; return false; } }";
    browser.value(&format!("Object.defineProperty(navigator, 'storage', {{ value: {storage} }}); null"));
    browser.click_text(".wb-bar button", "Start lab");
    browser.until("window.wasAsked");
    browser.click_text(".wb-bar button", "Your work");
    browser.until_text("dialog[open]", "saved in this browser");

    for place in [".wb-notice", "dialog[open]"] {
        let warns = format!("/seven days/.test(document.querySelector('{place}')?.textContent)");
        assert_eq!(browser.value(&warns), is_webkit, "{place}");
    }
}

#[test]
fn an_old_browser_is_told_which_versions_work() {
    needs!(Program("chromium"));
    let Some((account, site)) = publish() else { return };
    let mut browser = open(&site, "chapter-1.html");
    assert_eq!(browser.value("document.querySelectorAll('.live-old').length"), 0);

    let page = std::fs::read_to_string(account.home.join("site/chapter-1.html")).unwrap();
    account.write("site/old.html", page.replacen("</head>", "<script>CSS.supports = () => false</script></head>", 1));
    browser.go(&format!("{}old.html", site.address));
    browser.until_text(".live-old", "Safari 16.5");

    // A current browser isn't blamed for a missing script.
    account.write("site/broken.html", page.replace("type=\"module\"", "type=\"missing\""));
    browser.go(&format!("{}broken.html", site.address));
    browser.until_text(".live-old", "reload the page");
}

/// Serves an online book whose machine never finishes downloading. Returns `None` in a build without the page's libraries.
fn publish() -> Option<(Account, Arc<Site>)> {
    if !has_web_libraries() {
        return None;
    }

    let account = Account::new(users().pop().unwrap());
    let mut manifest = json!({ "release": env!("CARGO_PKG_VERSION"), "memory": 1, "video": 1 });
    account.create_dir(&account.home.join("machine"));
    for part in ["script", "wasm", "hash", "image"] {
        let file = format!("{part}-0123456789ab.bin");
        account.write(format!("machine/{file}"), "x");
        manifest[part] = json!({ "file": file, "bytes": 1 });
    }
    account.write("machine/machine.json", manifest.to_string());
    account.expect("book build --dest site --online machine", 0, &[]);

    let site = Site::serve(&account.home.join("site"));
    site.stalls_image.store(true, SeqCst);
    Some((account, site))
}

fn open(site: &Site, page: &str) -> Browser {
    let mut browser = Browser::open(&format!("{}{page}", site.address));
    browser.until("window.isAlive && navigator.serviceWorker.controller && document.readyState === 'complete'");
    browser
}

fn visit(browser: &mut Browser, site: &Site, page: &str) {
    browser.value("window.isAlive = false");
    browser.go(&format!("{}{page}", site.address));
    browser.until("window.isAlive");
}

/// Waits until the page and its scripts are cached.
fn until_cached(browser: &mut Browser) {
    let scripts = "performance.getEntriesByType('resource').map(({ name }) => name).filter((name) => /js$/.test(name))";
    browser.until_resolved(&format!(
        "Promise.all([location.href, ...{scripts}].map((name) => caches.match(name))).then((all) => all.every(Boolean))"
    ));
}

/// Waits until another page has claimed the database, and returns its number. The module stays in `window.database`.
fn until_owner_is_not(browser: &mut Browser, previous: &str) -> String {
    let address = "new URL('online/database.js', document.querySelector('script[type=module]').src)";
    browser.value(&format!("import({address}).then((module) => void (window.database = module))"));
    browser.until_resolved(&format!("database.read(['owner']).then(([owner]) => owner !== {previous})"));
    browser.value("database.read(['owner']).then(String)").as_str().unwrap().to_owned()
}
