//! Saving a draft whose file has a new version.

use super::Reader;
use crate::support::has_web_libraries;

#[test]
fn saving_asks_only_if_the_files_text_has_changed() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }
    let mut reader = Reader::at("chapter-1.html");
    reader.browser.click_text(".wb-bar button", "Start lab");
    reader.browser.choose_shell("manager1");
    reader.account.expect_on_manager(r"printf 'green\r\n' >tea", "");

    // A reset rebuilds this lab, and restores the file with another modification time.
    reader.browser.edit("tea");
    reader.browser.types("one ");
    reader.account.expect("reset --yes", 0, &["rebuilt"]);
    reader.go("chapter-1.html");
    reader.browser.edit("tea");
    reader.browser.save();
    reader.account.expect_on_manager(r"tr '\r\n' RN <tea", "one greenRN");

    reader.browser.edit("tea");
    reader.browser.press("Control+End");
    reader.browser.types("two");
    reader.account.expect_on_manager("echo black >tea", "");
    reader.browser.click_text(".wb-toolbar button", "Save");
    reader.browser.until_text("dialog[open]", "manager1 has another version of /root/tea");
    reader.account.expect_on_manager("cat tea", "black");

    reader.browser.click_text("dialog[open] button", "Overwrite it");
    reader.account.expect_on_manager(r"tr '\r\n' RN <tea", "one greenRNtwoRN");
}
