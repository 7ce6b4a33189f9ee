//! Tests how each front end treats steps that this machine can't run, and how a chapter ends.
#![allow(clippy::unwrap_used)]

use serde_json::Value;

use crate::serve::Book;
use crate::support::{Account, Browser, Hub, Terminal, has_web_libraries, users};

const CTRL_G: &str = "\x07";

const CHAPTER: &str = "# Tea

```console {step=first}
manager1$ touch first
```

```console {step=real}
manager1$ touch real
```

```console {step=dependent}
manager1$ cat real
```

```console {step=last}
manager1$ touch last
```

```console {step=elsewhere}
manager1$ false
```
";

const LAB: &str = r#"
format_version = 1
title = "Tea"
cluster = { managers = 1, workers = 0 }

[[step]]
id = "first"

[[step]]
id = "real"
requires = ["image:tea:1"]

[[step]]
id = "dependent"

[[step]]
id = "last"
needs = ["first"]
points = 1

[[step]]
id = "elsewhere"
skip = { embedded = "it reads IPVS rules" }
"#;

const NEEDS_IMAGE: &str = "needs the image tea:1";
const NOTICE: [&str; 3] = ["is optional", NEEDS_IMAGE, "swarmlab image pull tea:1"];
const SCORE: &str = "You earned 1 of 1 points.";
const NEXT_CHAPTER: &str = "The next chapter is Coffee.";
const ENDING: [&str; 2] = [SCORE, NEXT_CHAPTER];

/// Returns a learner with a book of two chapters and an empty image cache, who pulls from a registry on loopback.
fn learner() -> Account {
    let hub = Hub::start();
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let empty_layer = [0; 1024];
    hub.publish("library/tea:1", architecture, &[&empty_layer]);

    let mut account = Account::new(users().pop().unwrap());
    for name in ["XDG_CACHE_HOME", "XDG_CONFIG_HOME", "DOCKER_CONFIG"] {
        account.user.env.push((name, account.home.clone().into()));
    }
    account.user.env.push(("SWARMLAB_OFFLINE", "".into()));
    account.write("swarmlab/images.toml", format!("docker_hub = \"http://{}\"\n", hub.address));

    account.write("book.toml", "[book]\ntitle = \"Drinks\"\nsrc = \"book/src\"\n");
    account.write("book/src/SUMMARY.md", "- [Tea](chapter-1.md)\n- [Coffee](chapter-2.md)\n");
    for (id, title) in [("chapter-1", "Tea"), ("chapter-2", "Coffee")] {
        account.write(format!("book/src/{id}.md"), CHAPTER.replace("Tea", title));
        account.write(format!("labs/{id}/lab.toml"), LAB.replace("Tea", title));
    }
    account
}

fn status(account: &Account) -> Value {
    serde_json::from_str(&account.expect("status --format json", 0, &[])).unwrap()
}

#[test]
fn commands_neither_demand_nor_tick_a_step_until_it_can_run() {
    needs!(Namespaces);
    let account = learner();

    // `real` and `dependent` need an image that isn't cached, and `elsewhere` needs another engine.
    account.expect("start 1 --at dependent", 0, &NOTICE);
    for command in ["check", "hint", "solve", "reset"] {
        account.expect(&format!("{command} real"), 0, &NOTICE);
        account.expect(&format!("{command} dependent"), 0, &NOTICE);
        account.expect(&format!("{command} elsewhere"), 0, &["is optional", "IPVS", "another `--engine`"]);
    }
    account.expect("status", 0, &NOTICE);
    assert_eq!(status(&account)["current"], "last");

    // Passing `last` ends the chapter, so the second `check` has no step left. `real` and `dependent` stay open.
    account.expect("check", 0, &ENDING);
    account.expect("check", 2, &ENDING);
    account.expect("start", 0, &ENDING);
    account.expect("status", 0, &["1 of 2 required steps finished", SCORE, NEXT_CHAPTER]);
    for step in &status(&account)["steps"].as_array().unwrap()[1..3] {
        assert_eq!(step["state"], "open");
        assert_eq!(step["optional"]["images"][0], "tea:1");
    }

    // With the image in the cache, those two steps become required.
    account.expect("image pull tea:1", 0, &[]);
    assert_eq!(status(&account)["current"], "real");
    account.expect("solve", 0, &["touch real", "Step 3"]);
    account.expect("solve", 0, &["cat real"]);
}

#[test]
fn the_workbook_ends_a_chapter_without_its_optional_steps_and_pulls_their_image() {
    needs!(Namespaces);
    let account = learner();
    let mut window = Terminal::open(account.command(&["learn", "1"]), (24, 80));
    window.until_shown("Step 2: real (optional)");

    // Run `first`, skip ahead to `last` and run it. After Ctrl-G, Enter inserts the command, `n` goes
    // to the next step and `p` to the previous one.
    window.types(&format!("{CTRL_G}\r\r"));
    window.until_shown("goes to an optional step");
    window.types(&format!("{CTRL_G}nnn\r\r"));
    window.until_shown("1 of 1 points");
    window.until_shown(NEXT_CHAPTER);

    // Go back to `dependent`, and pull its image.
    window.types(&format!("{CTRL_G}p"));
    window.until_shown("Press Ctrl-G P to pull tea:1");
    assert!(window.shown().contains(NEEDS_IMAGE));
    window.types(&format!("{CTRL_G}P"));
    window.until_shown("Cached tea:1");
    window.until_shown("press Enter to return");

    // Go back to `real`, which can now run.
    window.types(&format!("\r{CTRL_G}p"));
    window.until_shown("insert the command");
    window.types("\r\r");
    window.until_shown("Done. Ctrl-G n goes to dependent");
}

#[test]
fn the_plain_workbook_explains_an_optional_step_and_pulls_its_image() {
    needs!(Namespaces);
    let account = learner();
    let mut window = Terminal::open(account.command(&["learn", "1", "--plain"]), (24, 80));
    window.types("next\n");
    for part in NOTICE {
        window.until(part);
    }

    window.types("next\nnext\nnext\n");
    window.until(NEXT_CHAPTER);
    assert_eq!(status(&account)["steps"][1]["state"], "open");

    window.types("step 2\npull\n");
    window.until("Cached tea:1");
    assert_eq!(status(&account)["steps"][1]["optional"], Value::Null);
}

#[test]
fn the_page_ends_a_chapter_without_its_optional_steps_and_pulls_their_image() {
    needs!(Namespaces, Program("chromium"));
    if !has_web_libraries() {
        return;
    }

    let account = learner();
    let book = Book::of(account.command(&["serve", "--port", "0"]));
    let mut browser = Browser::open(&format!("{}chapter-1.html", book.address));
    for part in NOTICE {
        browser.until_text("#step-dependent .wb-optional", part);
    }

    // Running the optional step's command doesn't complete that step.
    for step in ["step-first", "step-real", "step-last"] {
        browser.run(step, 0);
    }
    for part in ENDING {
        browser.until_text(".wb-ending", part);
    }
    browser.until_text(".wb-score", "2 of 2 steps");
    assert_eq!(status(&account)["steps"][1]["state"], "open");

    browser.click("#step-real .wb-optional button");
    browser.until_text(".wb-terminal", "Cached tea:1");
    browser.until("!document.querySelector('#step-dependent .wb-optional')");

    // Output from the old cluster doesn't stay on the page.
    account.expect("start 1 --fresh", 0, &[]);
    browser.until("!document.querySelector('#step-first .wb-result')");
}
