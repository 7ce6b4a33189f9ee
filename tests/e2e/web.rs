//! Tests the online book in a real browser. The swarm runs inside the page, and the server only serves static files.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use serde_json::Value;

use crate::support::{Account, Browser, Site, users};
use crate::workbench::homework;

/// How much work a crash may lose.
const CRASH_WINDOW: Duration = Duration::from_secs(10);
/// When the set-up of an incident counts as hung. It deploys the whole shop, on a machine whose clock slows down with the computer.
const SET_UP_TIMEOUT: Duration = Duration::from_mins(5);

/// An ordinary user who publishes a copy of the book under `/course/`, from an archive like the release's.
struct Publisher {
    account: Account,
    site: Arc<Site>,
}

impl Publisher {
    fn new() -> Self {
        let machine = std::env::var("SWARMLAB_MACHINE").expect("SWARMLAB_MACHINE is the output of book/online/make");
        let account = Account::new(users().pop().unwrap());
        let script = r#"mkdir -p release source/book && cp -r "$0" release/machine && tar czf release.tar.gz release &&
            cp -r "$1/labs" "$1/book.toml" source && cp -r "$1/book/src" "$1/book/theme" source/book"#;
        let mut copy = Command::new("sh");
        copy.args(["-c", script, &machine, env!("CARGO_MANIFEST_DIR")]).current_dir(&account.home);
        assert!(copy.status().unwrap().success());

        let publisher = Self { site: Site::serve(&account.home), account };
        publisher.publish("course", "release.tar.gz");
        publisher
    }

    fn publish(&self, directory: &str, machine: &str) {
        self.account.expect(&format!("book --labs source build --dest {directory} --online {machine}"), 0, &[]);
    }

    fn url(&self, page: &str) -> String {
        format!("{}course/{page}", self.site.address)
    }

    fn open(&self, page: &str) -> Browser {
        let mut browser = Browser::open(&self.url(page));
        browser.until("window.isAlive && navigator.serviceWorker.controller");
        browser
    }

    /// Makes the browser say on this page that its user saves data, so only a click loads the machine.
    fn save_data_on(&self, page: &str) {
        let script = "Object.defineProperty(navigator, 'connection', { value: { saveData: true } })";
        replace(&self.path(&format!("course/{page}")), "</head>", &format!("<script>{script}</script></head>"));
    }

    fn path(&self, path: &str) -> PathBuf {
        self.account.home.join(path)
    }

    /// Publishes with an image that saved memory doesn't belong to, as a new release does.
    fn publish_new_machine(&self) {
        let manifest = self.path("release/machine/machine.json");
        let parts: Value = serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
        let image = parts["image"]["file"].as_str().unwrap();
        fs::rename(manifest.with_file_name(image), manifest.with_file_name("image-00000000.zst")).unwrap();
        replace(&manifest, image, "image-00000000.zst");
        self.publish("course", "release");
    }
}

fn replace(path: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(from), "{from}");
    fs::write(path, text.replace(from, to)).unwrap();
}

fn shell(browser: &mut Browser, line: &str, expected: &str) {
    browser.until_text(".wb-status", "Running:");
    browser.choose_shell("manager1");
    browser.enter_line(line);
    browser.until_printed(expected);
}

fn choose_in_your_work(browser: &mut Browser, label: &str) {
    browser.click_text(".wb-bar button", "Your work");
    browser.agree(label);
}

/// Waits until the lab that boots in advance is `booting` or `ready`, or has `failed`.
fn until_standby(browser: &mut Browser, state: &str) {
    browser.until(&format!("performance.getEntriesByName('standby-{state}').length"));
}

/// Makes it impossible to load another machine into this page.
fn forbid_loading(browser: &mut Browser) {
    browser.value("WebAssembly.compile = undefined; null");
}

/// Returns whether this page would boot a chapter's lab in advance.
fn allows_standby(browser: &mut Browser, chapter: &str) -> Value {
    browser.value(&format!(
        "(async () => {{
            const module = (name) => import(new URL(name, document.querySelector('script[type=module]').src));
            const saved = await (await module('online/saved.js')).load();
            return (await module('online/standby.js')).allowsStandby('{chapter}', saved);
        }})()"
    ))
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn a_lab_that_boots_in_advance_is_the_readers_only_after_a_click() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("chapter-1.html");
    let appearance = "[document.body.innerText, scrollY, document.activeElement.tagName]";
    let before = browser.value(appearance);
    until_standby(&mut browser, "ready");
    assert_eq!(browser.value(appearance), before);

    // Another tab starts another chapter without a question, in the middle of its own boot.
    browser.switch_tab();
    browser.go(&publisher.url("chapter-2.html"));
    until_standby(&mut browser, "booting");
    forbid_loading(&mut browser);
    initialize_swarm(&mut browser);
    shell(&mut browser, "tea=oolong; echo set:$?", "set:0");
    assert_eq!(browser.value("document.querySelectorAll('.wb-chapter-score').length"), 1);

    // The first tab's unused lab doesn't replace that work.
    browser.switch_tab();
    browser.click_text(".wb-bar button", "Start lab");
    browser.agree("Move it here");
    browser.until_text("dialog[open]", "Stop it and switch");
    browser.agree("Cancel");
    shell(&mut browser, "echo still:$tea", "still:oolong");
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn only_a_new_chapter_boots_in_advance_and_only_while_no_lab_is_open() {
    let publisher = Publisher::new();
    publisher.save_data_on("glossary.html");
    let mut browser = publisher.open("glossary.html");
    assert_eq!(allows_standby(&mut browser, "chapter-2"), false, "the reader saves data");

    // A failure is silent, and the click tries again.
    publisher.site.cuts_image.store(true, SeqCst);
    browser.go(&publisher.url("chapter-2.html"));
    until_standby(&mut browser, "failed");
    assert_eq!(browser.value("document.querySelectorAll('.wb-error').length"), 0);
    browser.work_through(1);

    browser.go(&publisher.url("introduction.html"));
    browser.until_text(".wb-chapter-score", "0/3");
    assert_eq!(allows_standby(&mut browser, "chapter-1"), false, "another lab is open");

    browser.go(&publisher.url("chapter-2.html"));
    browser.click_text(".wb-bar button", "Stop lab");
    browser.until_text(".wb-status", "No lab is running");
    browser.go(&publisher.url("chapter-1.html"));
    until_standby(&mut browser, "ready");
    assert_eq!(allows_standby(&mut browser, "chapter-2"), false, "the reader stopped that lab");

    // The new chapter's machine has the earlier work.
    forbid_loading(&mut browser);
    browser.work_through(1);
    browser.reload();
    browser.until_finished(1);
    assert_eq!(browser.value("document.querySelectorAll('.wb-chapter-score').length"), 2);
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn a_chapter_is_finished_offline_after_a_crash() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("chapter-7.html");
    browser.work_through(12);
    let first_chapter_bytes = publisher.site.take_sent();
    assert!(first_chapter_bytes <= 20_000_000, "{first_chapter_bytes} bytes");

    processes_survive_reloading_and_leaving_the_page(&mut browser, &publisher);
    browser.until_finished(12);
    browser.work_through(20);

    // After a crash, the progress and a volume's data are still there, even without the server.
    std::thread::sleep(CRASH_WINDOW);
    publisher.site.is_offline.store(true, SeqCst);
    let mut browser = browser.crash_and_reopen();
    browser.until_finished(20);
    browser.choose_shell("worker1");
    browser.enter_line("docker run --rm -v order-book:/data swarmlab/tools:1.0 cat /data/book");
    browser.until_printed("Assam, 250 g");
    browser.write_file_in_editor();
    browser.work_through(usize::MAX);
    // swarmlab solved the exercises, so no sitting counts.
    browser.until("document.querySelector('.wb-ending')");
    browser.until_text(".wb-chapter-score", "0/5");
    browser.until_text("#step-redis-start .wb-optional", "a browser can't download");

    // Back online, another chapter needs only a small download.
    publisher.site.is_offline.store(false, SeqCst);
    publisher.site.take_sent();
    browser.go(&publisher.url("chapter-5.html"));
    browser.click_text(".wb-bar button", "Switch to this page's lab");
    browser.agree("Stop it and switch");
    browser.work_through(1);
    let next_chapter_bytes = publisher.site.take_sent();
    assert!(next_chapter_bytes <= 3_000_000, "{next_chapter_bytes} bytes");
    println!("downloaded {first_chapter_bytes} bytes for the first chapter, and {next_chapter_bytes} for another");

    browser.click_text(".wb-tab", "Cluster");
    browser.click("button.pic-port");
    browser.until_text(".wb-preview pre", "-on-worker");
}

fn processes_survive_reloading_and_leaving_the_page(browser: &mut Browser, publisher: &Publisher) {
    // A shell's variables survive only if the same processes continue.
    shell(browser, "tea=oolong; read before _ </proc/uptime; echo set:$?", "set:0");
    browser.reload();

    // After the reload, the uptime must still advance: before < a < b. `${a/.}` drops the decimal point.
    let clock = "read a _ </proc/uptime; until read b _ </proc/uptime; [ $a != $b ] || ((++n > 3000)); do :; done";
    shell(browser, &format!("{clock}; echo ticks:$((${{b/.}} > ${{a/.}} && ${{a/.}} > ${{before/.}}))"), "ticks:1");
    shell(browser, "echo first:$tea; tea=sencha", "first:oolong");

    browser.go(&publisher.url("glossary.html"));
    browser.until_text(".wb-chapter-score", "0/5");
    browser.go(&publisher.url("chapter-7.html"));
    shell(browser, "echo second:$tea", "second:sencha");
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn a_nodes_disk_and_log_outlast_a_stop_and_a_reload() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("chapter-1.html");
    browser.work_through(1);
    let write = r#"echo tea >/srv/orders; echo '{"labels": ["cup=big"]}' >/etc/docker/daemon.json"#;
    shell(&mut browser, &format!("{write}; ufw allow 22 && ufw --force enable; echo written:$?"), "written:0");

    browser.click_text(".wb-bar button", "Stop lab");
    browser.until_text(".wb-status", "No lab is running");
    browser.reload();
    browser.until_finished(1);
    browser.click_text(".wb-bar button", "Start lab");

    shell(&mut browser, "echo $(cat /srv/orders):$(docker info -f '{{.Labels}}')", "tea:[cup=big]");
    shell(&mut browser, "ufw status", "Status: active");
    shell(&mut browser, "echo starts:$(journalctl -u docker | grep -c 'Started docker.service')", "starts:2");
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn work_survives_new_editions_and_moves_to_an_installation_and_back() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("chapter-7.html");
    browser.work_through(2);
    browser.click(".lab-right[name=quiz-0] summary");
    browser.write_file_in_editor();
    shell(&mut browser, "echo made:$(docker volume create mine)", "made:mine");

    // A new edition with the same machine keeps the progress and the cluster.
    replace(&publisher.path("source/book/src/chapter-7.md"), "opened a second time", "opened once more");
    fs::write(publisher.path("source/labs/chapter-7/fixtures/new.txt"), "fresh").unwrap();
    publisher.publish("course", "release");
    browser.reload();
    browser.until_text("main", "opened once more");
    browser.until_finished(2);
    browser.click_text(".wb-bar button", "Start lab");
    shell(&mut browser, "echo $(cat /lab/new.txt):$(docker volume ls -qf name=mine)", "fresh:mine");

    // An edition with a new machine keeps only the progress and files, such as the editor's `tea.yml`.
    publisher.publish_new_machine();
    browser.reload();
    browser.expect_error("Your progress and files are back");
    browser.until_finished(2);
    browser.work_through(3);
    shell(&mut browser, "cat tea.yml", "price: 4");

    work_moves_to_an_installation_and_back(&mut browser, &publisher);
}

fn work_moves_to_an_installation_and_back(browser: &mut Browser, publisher: &Publisher) {
    // The installation continues after the three finished steps, and changes the price in `tea.yml`.
    let installed = &publisher.account;
    choose_in_your_work(browser, "Export");
    let exported = browser.downloaded("swarmlab-work.json");
    installed.write("online.json", &exported);
    installed.expect("work import online.json", 0, &["chapter-7"]);
    installed.expect("start", 0, &["Step 4:"]);
    installed.expect_on_manager("sed -i s/4/5/ tea.yml; tail -n 1 tea.yml", "price: 5");
    installed.expect("work export back.json", 0, &[]);

    // The browser refuses a truncated and a newer file, and then imports the installation's work.
    browser.give_file("cut.json", &exported[..exported.len() / 2]);
    browser.expect_error("Nothing was changed");
    browser.give_file("newer.json", br#"{ "format_version": 2 }"#);
    browser.expect_error("newer swarmlab");
    browser.give_file("back.json", &fs::read(publisher.path("back.json")).unwrap());
    browser.agree("Discard them");
    browser.expect_error("has been imported");
    browser.click_text(".wb-bar button", "Start lab");
    shell(browser, "cat tea.yml", "price: 5");

    // The export also restores the quiz and the progress after everything was erased.
    choose_in_your_work(browser, "Start over");
    browser.agree("Erase everything");
    browser.until("window.isAlive && !document.querySelector('.wb-chapter-score')");
    browser.give_file("work.json", &exported);
    browser.until_text(".wb-chapter-score", "quiz 1/");
    browser.until_finished(3);
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn homework_from_a_browser_is_graded_by_an_installation() {
    let (teacher, handout) = homework::hand_out("");
    let publisher = Publisher::new();
    let mut browser = publisher.open("?homework");
    browser.give_file("tea.zip", &handout);
    homework::solve_note(&mut browser);

    // The recorded answer and the hint outlive the machine.
    std::thread::sleep(CRASH_WINDOW);
    publisher.publish_new_machine();
    browser.reload();
    browser.expect_error("Your progress and files are back");
    browser.until_text("#exercise-note .wb-badge", "solved");

    browser.click_text("#exercise-scale-web button", "Start");
    browser.until_text(".wb-status", "Running: More visitors");
    homework::scale(&mut browser, 8);
    browser.until_text("#exercise-scale-web .wb-badge", "solved");
    homework::hand_in(&mut browser, &teacher);
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn a_failed_start_another_tab_and_another_book_disturb_nothing() {
    let publisher = Publisher::new();
    publisher.save_data_on("chapter-2.html");
    let mut browser = publisher.open("chapter-2.html");
    fail_to_start_twice(&mut browser, &publisher.site);
    let first_swarm = initialize_swarm(&mut browser);

    // The shell has the lab's own tools, not the BusyBox applets of the same name.
    shell(&mut browser, "sh -c 'nc -z manager1 2377'; echo reached: $?", "reached: 0");
    // Korean and accented letters reach the shell as text.
    shell(&mut browser, "tea=녹차é; echo letters:${#tea}", "letters:3");
    sleep_for_an_hour(&mut browser);
    move_a_busy_machine_between_tabs(&mut browser);

    publisher.publish("other", "course");
    browser.go(&publisher.url("../other/chapter-2.html"));
    browser.until("location.pathname.includes('other')");
    assert_ne!(initialize_swarm(&mut browser), first_swarm, "each reader has their own keys");
}

/// Starts the lab without WebAssembly, and then with a download that breaks off.
fn fail_to_start_twice(browser: &mut Browser, site: &Site) {
    browser.unlock("step-init");
    browser.value("window.kept = WebAssembly; window.WebAssembly = undefined; null");
    browser.click("#step-init .wb-run");
    browser.expect_error("doesn't support WebAssembly");
    browser.value("window.WebAssembly = window.kept; null");

    site.cuts_image.store(true, SeqCst);
    browser.click("#step-init .wb-run");
    browser.expect_error("the connection was lost. Try again");
}

/// Runs chapter 2's first step, and returns its output, which has the join token.
fn initialize_swarm(browser: &mut Browser) -> Value {
    browser.run("step-init", 0);
    browser.until_text("#step-init .wb-result pre", "Swarm initialized");
    browser.value("document.querySelector('#step-init .wb-result pre').textContent")
}

/// Advances the browser's clock. If the machine's clock followed it, the nodes would miss heartbeats.
fn sleep_for_an_hour(browser: &mut Browser) {
    browser.value(
        "{ const now = Performance.prototype.now;
           Performance.prototype.now = function () { return now.call(this) + 3600000; }; }",
    );
    shell(browser, "[ $(cut -d . -f 1 /proc/uptime) -lt 3000 ]; echo rested: $?", "rested: 0");
}

/// Moves the machine while it computes one checksum again and again. A wrong result would end the loop.
fn move_a_busy_machine_between_tabs(browser: &mut Browser) {
    let busy =
        "n=0; until [ $(seq 20000 | md5sum | cut -c 1-8) != e071f707 ]; do echo round $((++n)); done; echo wrong:$?";
    shell(browser, busy, "round 2");

    for _ in 0..3 {
        browser.switch_tab();
        browser.until_text(".wb-status", "open in another tab");
        browser.click_text(".wb-bar button", "Continue here");
        browser.agree("Move it here");
        browser.until_text(".wb-status", "Running:");
        browser.until_printed("round ");
    }
    assert_eq!(browser.value("document.querySelector('.xterm-rows').textContent.includes('wrong:0')"), false);
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn a_suspended_tab_loses_the_lab_and_overwrites_nothing() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("chapter-7.html");
    browser.click_text(".wb-bar button", "Start lab");
    shell(&mut browser, "tea=oolong; echo set:$?", "set:0");
    std::thread::sleep(CRASH_WINDOW);

    browser.switch_tab();
    browser.until_text(".wb-status", "open in another tab");
    browser.with_other_tab_suspended(|browser| {
        browser.click_text(".wb-bar button", "Continue here");
        browser.agree("Move it here");
        browser.expect_error("continues from its last save");
        shell(browser, "echo first:$tea; tea=sencha", "first:oolong");
        browser.go(&publisher.url("glossary.html"));
        std::thread::sleep(CRASH_WINDOW);
    });

    // The first tab wakes up with the older machine, and with a request to save it.
    browser.switch_tab();
    browser.click_text(".wb-bar button", "Continue here");
    shell(&mut browser, "echo second:$tea", "second:sencha");
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn a_tab_that_cannot_save_keeps_the_lab() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("chapter-7.html");
    browser.value("IDBFactory.prototype.open = () => { throw new DOMException('', 'SecurityError'); }; null");
    browser.click_text(".wb-bar button", "Start lab");
    shell(&mut browser, "tea=oolong; echo set:$?", "set:0");

    browser.switch_tab();
    browser.click_text(".wb-bar button", "Start lab");
    browser.agree("Move it here");
    browser.expect_error("it wasn't moved");
    browser.switch_tab();
    shell(&mut browser, "echo still:$tea", "still:oolong");
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn work_that_cannot_be_stored_is_reported_and_can_be_exported() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("chapter-7.html");

    // A browser that forbids storage can still export the work.
    browser.value("IDBFactory.prototype.open = () => { throw new DOMException('', 'SecurityError'); }; null");
    browser.work_through(1);
    browser.until_text(".wb-unsaved", "doesn't let the book store anything");
    choose_in_your_work(&mut browser, "Export");
    let exported = browser.downloaded("swarmlab-work.json");

    // With little storage, 8 MB of random data make the cluster too large to save, but the progress survives a crash.
    drop(browser);
    let mut browser = Browser::open_with_little_storage(&publisher.url("chapter-7.html"));
    browser.until("window.isAlive");
    browser.give_file("work.json", &exported);
    browser.expect_error("has been imported");
    browser.click_text(".wb-bar button", "Start lab");
    shell(&mut browser, "head -c 8000000 /dev/urandom >/tmp/noise; echo wrote:$?", "wrote:0");
    browser.until_finished(1);
    browser.work_through(2);
    browser.until_text(".wb-unsaved", "Your progress and files are saved, but your cluster isn't");

    std::thread::sleep(CRASH_WINDOW);
    browser.crash_and_reopen().until_finished(2);
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn an_old_snapshot_makes_room_for_the_work() {
    let publisher = Publisher::new();
    let address = publisher.url("chapter-7.html");
    let mut browser = publisher.open("chapter-7.html");
    browser.work_through(1);
    shell(&mut browser, "head -c 8000000 /dev/urandom >/tmp/noise; echo wrote:$?", "wrote:0");
    std::thread::sleep(CRASH_WINDOW);

    // The disk fills up. Chromium looks at the quota again only after half a minute.
    let usage = browser.value("navigator.storage.estimate().then((estimate) => estimate.usage)").as_u64().unwrap();
    browser.limit_storage(&address, usage - (2 << 20));
    std::thread::sleep(std::time::Duration::from_secs(31));
    browser.work_through(2);
    browser.until_text(".wb-unsaved", "Your progress and files are saved, but your cluster isn't");

    std::thread::sleep(CRASH_WINDOW);
    browser.crash_and_reopen().until_finished(2);
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn a_file_that_does_not_fit_into_the_cache_is_left_out() {
    let publisher = Publisher::new();
    let mut browser = Browser::open_with_little_storage(&publisher.url("chapter-7.html"));
    browser.until("window.isAlive && navigator.serviceWorker.controller");

    // If the service worker relayed this download, Firefox would report its cancellation as an uncaught error.
    let keep_image = "(async () => {
        const script = performance.getEntriesByType('resource').find((entry) => entry.name.endsWith('/edition.js'));
        const { currentEdition, keep } = await import(script.name);
        const image = `machine/${(await currentEdition()).machine.image.file}`;
        await keep([image]);
        return [Boolean(await caches.match(image)), Boolean(await caches.match('edition.json'))];
    })()";
    assert_eq!(browser.value(keep_image), serde_json::json!([false, true]));
}

#[test]
#[ignore = "needs a machine: the gate `online_book_in_browsers` runs it"]
fn an_incident_is_solved_and_its_record_outlasts_the_machine() {
    let publisher = Publisher::new();
    let mut browser = publisher.open("practice.html");
    let began = std::time::Instant::now();
    let log = |what: &str| eprintln!("{what} after {:.0?}", began.elapsed());

    browser.click(".wb-next-incident input");
    browser.types(crate::practice::LABEL_REMOVED);
    browser.click_text(".wb-next-incident button", "Open an incident");
    browser.until_text(".wb-status", "Setting up");
    log("booted");
    browser.within(SET_UP_TIMEOUT, "document.querySelector('.wb-incident blockquote') !== null");
    browser.until_text(".wb-incident blockquote", "Nobody can check out");
    log("ready");

    shell(&mut browser, "docker node update --label-add backup=true worker1 | tr w W", "Worker1");
    log("repaired");
    browser.until("/[1-9]\\d* confirmed/.test(document.querySelector('.wb-orders')?.innerText)");
    browser.until_text(".wb-debrief", "without help");
    log("solved");

    std::thread::sleep(CRASH_WINDOW);
    publisher.publish_new_machine();
    browser.reload();
    browser.expect_error("Your progress and files are back");
    browser.until_text(".wb-record", "A label that a constraint needs was removed");
}
