//! A WebSocket client, and a headless browser. `SWARMLAB_BROWSER` chooses `chromium` (the default) with the Chrome DevTools
//! Protocol, `firefox` with WebDriver BiDi, or `webkit` with classic WebDriver.
#![allow(clippy::disallowed_methods)]

mod keyboard;
mod tablet;
mod webkit;
mod workbench;

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use futures_util::{SinkExt as _, StreamExt as _};
use hyper::header::ORIGIN;
use lab_runner::worker_pool::{Permit, Semaphore, cpu_count};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Error;
pub use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;

use webkit::WebDriver;

/// The timeout for one message or condition.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A function that scrolls to an element and returns its centre. The next click sets `window.hit`. If that click lands
/// on another element, it's cancelled and `window.missed` shows that element.
const AIM_AT: &str = "(target) => {
    target.scrollIntoView({ block: 'center', behavior: 'instant' });
    window.hit = null;

    /* An element that was replaced under the pressed button got no click. Its listener is still there, and would cancel this one. */
    window.aim?.abort();
    window.aim = new AbortController();
    addEventListener('click', (event) => {
        window.hit = target.contains(event.target);
        if (window.hit) return;
        event.stopPropagation();
        event.preventDefault();
        window.missed = event.target.outerHTML.slice(0, 300);
    }, { capture: true, once: true, signal: window.aim.signal });

    /* Firefox refuses to point outside the window, where a sidebar is while it slides in. */
    const within = (at, size) => Math.max(0, Math.min(Math.round(at), size - 1));
    const box = target.getBoundingClientRect();
    return [within(box.x + box.width / 2, innerWidth), within(box.y + box.height / 2, innerHeight)];
}";

/// Unlike a swarm, a browser keeps a CPU busy. More of them at once would only make each one time out.
static BROWSERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(cpu_count()));

/// An expression for what the workbench and the last step that was run show.
const SHOWN: &str = "[...document.querySelectorAll('.wb, .wb-errors, dialog, .wb-failed, .wb-verdict, .wb-hand-in')].map((e) => e.innerText).join(' ')";

/// A blocking WebSocket connection.
pub struct Socket {
    runtime: Runtime,
    stream: WebSocketStream<TcpStream>,
}

impl Socket {
    /// Connects to `ws://HOST/PATH`, with an `Origin` header if one is given.
    pub fn connect(address: &str, origin: Option<&str>) -> Result<Self, Box<Error>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut request = address.into_client_request().unwrap();
        request.headers_mut().extend(origin.map(|origin| (Some(ORIGIN), origin.parse().unwrap())));
        let host = request.uri().authority().unwrap().to_string();
        let config = WebSocketConfig::default().max_message_size(None).max_frame_size(None);
        let stream = runtime.block_on(async {
            let tcp = TcpStream::connect(host).await?;
            Ok::<_, Error>(tokio_tungstenite::client_async_with_config(request, tcp, Some(config)).await?.0)
        });
        Ok(Self { stream: stream.map_err(Box::new)?, runtime })
    }

    /// Sends a message.
    pub fn send(&mut self, message: Message) {
        self.runtime.block_on(self.stream.send(message)).unwrap();
    }

    /// Waits for the next message other than a ping.
    pub fn next(&mut self) -> Message {
        let mut messages =
            (&mut self.stream).filter(|message| std::future::ready(!matches!(message, Ok(Message::Ping(_)))));
        let next = async { tokio::time::timeout(TIMEOUT, messages.next()).await };
        self.runtime
            .block_on(next)
            .expect("no message within a minute")
            .expect("the peer closed the connection")
            .unwrap()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Engine {
    Chromium,
    Firefox,
    WebKit,
}

impl Engine {
    fn from_env() -> Self {
        match std::env::var("SWARMLAB_BROWSER").as_deref() {
            Ok("chromium") | Err(_) => Self::Chromium,
            Ok("firefox") => Self::Firefox,
            Ok("webkit") => Self::WebKit,
            Ok(other) => panic!("SWARMLAB_BROWSER must be chromium, firefox or webkit, not {other}"),
        }
    }

    fn start(self, profile: &Path) -> (Child, Control) {
        let (command, path) = match self {
            Self::Chromium => (chromium(profile), ""),
            Self::Firefox => (firefox(profile), "/session"),
            Self::WebKit => {
                let (process, driver) = WebDriver::launch(profile);
                return (process, Control::WebDriver(driver));
            }
        };

        let mut process = spawn(command);
        let endpoint = read_control_address(&mut process);
        let socket = Socket::connect(&format!("ws://{endpoint}{path}"), None).unwrap();
        (process, Control::Socket(Box::new(socket)))
    }
}

/// How commands reach a browser.
enum Control {
    Socket(Box<Socket>),
    WebDriver(WebDriver),
}

/// A browser with up to two tabs. An uncaught error or an unhandled rejection in a page fails the test.
pub struct Browser {
    process: Child,
    control: Control,
    engine: Engine,
    /// The ID of the DevTools session, the BiDi browsing context or the WebDriver window.
    session: String,
    /// The same for the tab in the background.
    other_session: Option<String>,
    last_request_id: u64,
    /// Whether "clicks" use the keyboard instead of the mouse.
    pub keyboard_only: bool,
    profile: Arc<tempfile::TempDir>,
    _permit: Permit<'static>,
}

impl Browser {
    /// Opens a page.
    pub fn open(address: &str) -> Self {
        Self::launch(Arc::new(tempfile::tempdir().unwrap()), address)
    }

    /// Kills the browser, and opens the same page with the same profile.
    pub fn crash_and_reopen(mut self) -> Self {
        let address = self.value("location.href");
        let profile = Arc::clone(&self.profile);
        drop(self);
        Self::launch(profile, address.as_str().unwrap())
    }

    /// Opens a page whose origin may store only 10 MiB, which is the least that Firefox can be set to.
    pub fn open_with_little_storage(address: &str) -> Self {
        let profile = tempfile::tempdir().unwrap();
        let setting = "user_pref('dom.quotaManager.temporaryStorage.fixedLimit', 51200);";
        std::fs::write(profile.path().join("user.js"), setting).unwrap();

        let mut browser = Self::launch(Arc::new(profile), "about:blank");
        if browser.engine != Engine::Firefox {
            browser.limit_storage(address, 10 << 20);
        }
        browser.go(address);
        browser
    }

    /// Sets the storage quota of a site, in bytes. Only Chromium can do that.
    pub fn limit_storage(&mut self, address: &str, quota: u64) {
        self.call("Storage.overrideQuotaForOrigin", json!({ "origin": address, "quotaSize": quota }));
    }

    fn launch(profile: Arc<tempfile::TempDir>, address: &str) -> Self {
        let permit = BROWSERS.acquire();
        let engine = Engine::from_env();
        let (process, control) = engine.start(profile.path());
        let mut browser = Self {
            process,
            control,
            engine,
            session: String::new(),
            other_session: None,
            last_request_id: 0,
            keyboard_only: false,
            profile,
            _permit: permit,
        };

        let downloads = browser.profile.path().join("Downloads");
        std::fs::create_dir_all(&downloads).unwrap();
        if engine == Engine::Firefox {
            browser.call("session.new", json!({ "capabilities": { "alwaysMatch": { "acceptInsecureCerts": true } } }));
            browser.call("session.subscribe", json!({ "events": ["log.entryAdded"] }));
        } else if engine == Engine::Chromium {
            browser.call("Browser.setDownloadBehavior", json!({ "behavior": "allow", "downloadPath": downloads }));
        }

        browser.open_tab(address);
        browser
    }

    fn open_tab(&mut self, address: &str) {
        if self.engine == Engine::Firefox {
            let tab = self.call("browsingContext.create", json!({ "type": "tab" }));
            self.session = tab["context"].as_str().unwrap().to_owned();
        } else if self.engine == Engine::WebKit {
            let window = self.call("/window/new", json!({ "type": "window" }));
            self.session = window["handle"].as_str().unwrap().to_owned();
            self.call("/window", json!({ "handle": self.session }));
        } else {
            let target = self.call("Target.createTarget", json!({ "url": "about:blank" }));
            let attach = json!({ "targetId": target["targetId"], "flatten": true });
            self.session = self.call("Target.attachToTarget", attach)["sessionId"].as_str().unwrap().to_owned();
            self.call("Emulation.setFocusEmulationEnabled", json!({ "enabled": true }));
            self.call("Runtime.enable", json!({}));
        }

        self.resize(1366, 768);
        self.go(address);
    }

    /// Switches to the other tab. The first time, opens this page in it.
    pub fn switch_tab(&mut self) {
        let address = self.value("location.href");
        let Some(other) = self.other_session.replace(std::mem::take(&mut self.session)) else {
            return self.open_tab(address.as_str().unwrap());
        };

        self.session = other;
        match self.engine {
            Engine::Chromium => self.call("Page.bringToFront", json!({})),
            Engine::Firefox => self.call("browsingContext.activate", json!({ "context": self.session })),
            Engine::WebKit => {
                // The driver doesn't raise the window, and only the one under the pointer gets keys.
                self.call("/window/rect", json!({ "x": webkit::BESIDE_POINTER, "y": 0 }));
                self.call("/window", json!({ "handle": self.session }));
                self.call("/window/rect", json!({ "x": 0, "y": 0 }))
            }
        };
    }

    /// Sets the page's size, in CSS pixels. WebKitGTK's window is at least about 450 pixels wide.
    pub fn resize(&mut self, width: u32, height: u32) {
        match self.engine {
            Engine::Chromium => {
                let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
                self.call("Emulation.setDeviceMetricsOverride", metrics);
            }
            Engine::Firefox => {
                let viewport = json!({ "width": width, "height": height });
                self.call("browsingContext.setViewport", json!({ "context": self.session, "viewport": viewport }));
            }
            Engine::WebKit => {
                self.call("/window/rect", json!({ "width": width, "height": height + webkit::TOOLBAR_HEIGHT }));
            }
        }
    }

    /// Navigates to another page.
    pub fn go(&mut self, address: &str) {
        match self.engine {
            Engine::Chromium => self.call("Page.navigate", json!({ "url": address })),
            Engine::Firefox => self.call(
                "browsingContext.navigate",
                json!({ "context": self.session, "url": address, "wait": "complete" }),
            ),
            Engine::WebKit => self.call("/url", json!({ "url": address })),
        };
    }

    /// Reloads the page.
    pub fn reload(&mut self) {
        self.value("window.isOld = true; setTimeout(() => location.reload())");
        self.until("!window.isOld && document.readyState === 'complete'");
    }

    /// Saves what Chromium shows as `NAME.png`, if `SWARMLAB_SCREENSHOTS` names a directory for it.
    pub fn screenshot(&mut self, name: &str) {
        let Some(dir) = std::env::var_os("SWARMLAB_SCREENSHOTS").filter(|_| self.engine == Engine::Chromium) else {
            return;
        };
        let picture = self.call("Page.captureScreenshot", json!({}));
        let bytes = base64::Engine::decode(&base64::prelude::BASE64_STANDARD, picture["data"].as_str().unwrap());
        std::fs::write(Path::new(&dir).join(name).with_extension("png"), bytes.unwrap()).unwrap();
    }

    /// Waits for a download, and returns its content.
    pub fn downloaded(&self, name: &str) -> Vec<u8> {
        let path = self.profile.path().join("Downloads").join(name);
        // Firefox reserves the name with an empty file.
        super::eventually("the download ends", || {
            path.metadata().is_ok_and(|file| file.len() > 0).then_some(()).ok_or_else(|| format!("no {name}"))
        });
        std::fs::read(path).unwrap()
    }

    /// Performs WebDriver actions with the mouse (`pointer`) or the keyboard (`key`).
    fn perform(&mut self, device: &str, actions: Value) {
        let source = json!({ "type": device, "id": device, "actions": actions });
        let method = if self.engine == Engine::WebKit { "/actions" } else { "input.performActions" };
        self.call(method, json!({ "context": self.session, "actions": [source] }));
    }

    fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.try_call(method, parameters).unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    /// Sends a command and waits for its response. Panics if the page reports an uncaught error in the meantime.
    fn try_call(&mut self, method: &str, parameters: Value) -> Result<Value, Value> {
        self.last_request_id += 1;
        let socket = match &mut self.control {
            Control::Socket(socket) => socket,
            Control::WebDriver(driver) => return driver.post(method, &parameters),
        };

        let mut request = json!({ "id": self.last_request_id, "method": method, "params": parameters });
        if self.engine == Engine::Chromium && !self.session.is_empty() {
            request["sessionId"] = self.session.clone().into();
        }
        socket.send(Message::text(request.to_string()));
        loop {
            let Message::Text(text) = socket.next() else { continue };
            let mut message: Value = serde_json::from_str(&text).unwrap();
            assert!(!is_uncaught_error(&message), "uncaught error in the page: {message:#}");

            if message["id"] == self.last_request_id {
                return if message["error"].is_null() { Ok(message["result"].take()) } else { Err(message) };
            }
        }
    }

    /// Evaluates a JavaScript expression in the page.
    pub fn value(&mut self, expression: &str) -> Value {
        self.evaluate(expression).unwrap_or_else(|error| panic!("{expression}: {error}"))
    }

    /// Returns an error if there is no page to ask, as during a navigation.
    fn evaluate(&mut self, expression: &str) -> Result<Value, Value> {
        if let Control::WebDriver(driver) = &self.control {
            self.last_request_id += 1;
            return driver.evaluate(expression);
        }
        if self.engine == Engine::Firefox {
            // BiDi has its own encoding of values, so ask for JSON.
            let source = Value::from(expression);
            let script =
                format!("Promise.resolve(window.eval({source})).then((value) => JSON.stringify(value) ?? 'null')");
            let target = json!({ "context": self.session });
            let answer = self
                .try_call("script.evaluate", json!({ "expression": script, "target": target, "awaitPromise": true }))?;
            assert_eq!(answer["type"], "success", "{expression}: {answer:#}");
            return Ok(serde_json::from_str(answer["result"]["value"].as_str().unwrap()).unwrap());
        }
        let asked = json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut answer = self.try_call("Runtime.evaluate", asked)?;
        assert!(answer["exceptionDetails"].is_null(), "{expression}: {answer:#}");
        Ok(answer["result"]["value"].take())
    }

    /// Waits until an expression in the page is true.
    pub fn until(&mut self, expression: &str) {
        self.until_resolved(&format!("Boolean({expression})"));
    }

    /// Waits until an expression yields `true`, or a promise of it.
    pub fn until_resolved(&mut self, expression: &str) {
        self.within(TIMEOUT, expression);
    }

    /// Like [`Self::until_resolved`], for something that takes longer than one action of a reader.
    pub fn within(&mut self, timeout: Duration, expression: &str) {
        let began = Instant::now();
        while self.evaluate(expression) != Ok(true.into()) {
            assert!(began.elapsed() < timeout, "not true within {timeout:?}: {expression}\n{}", self.value(SHOWN));
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Clicks the centre of the element that matches `selector`. It uses real mouse events, so if another element
    /// covers the target, that element gets the click. Retries if the target moves because of a layout change.
    pub fn click(&mut self, selector: &str) {
        self.until(&format!("document.querySelector({selector:?})"));
        if self.keyboard_only {
            return self.activate(selector);
        }

        let began = Instant::now();
        loop {
            let centre = self.value(&format!("({AIM_AT})(document.querySelector({selector:?}))"));
            self.click_at(&centre[0], &centre[1]);

            // `AIM_AT` records the result in `window.hit`. If the click loaded another page, the variable is gone.
            let missed = self.evaluate("window.hit === false || window.hit === null") == Ok(true.into());
            if !missed {
                return;
            }
            let instead = self.value("window.missed");
            assert!(began.elapsed() < TIMEOUT, "a click on {selector} goes to {instead}");
        }
    }

    fn click_at(&mut self, x: &Value, y: &Value) {
        if self.engine != Engine::Chromium {
            let button = |kind| json!({ "type": kind, "button": 0 });
            let to = json!({ "type": "pointerMove", "x": x, "y": y });
            self.perform("pointer", json!([to, button("pointerDown"), button("pointerUp")]));
            if self.engine == Engine::WebKit {
                std::thread::sleep(webkit::DOUBLE_CLICK_TIME);
            }
        } else {
            for kind in ["mousePressed", "mouseReleased"] {
                let event = json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": 1 });
                self.call("Input.dispatchMouseEvent", event);
            }
        }
    }

    /// Waits for an enabled element that matches `selector` and has exactly this text, and clicks it.
    pub fn click_text(&mut self, selector: &str, text: &str) {
        let all = format!("[...document.querySelectorAll({selector:?})]");
        self.click_found(&format!("{all}.find((e) => e.textContent === {text:?} && !e.disabled && !e.ariaDisabled)"));
    }

    /// Waits until the expression yields an element, and clicks it.
    fn click_found(&mut self, element: &str) {
        self.until(element);

        let mark = self.last_request_id;
        self.value(&format!("{element}.dataset.target = {mark}"));
        self.click(&format!("[data-target='{mark}']"));
    }

    /// Waits until the first element that matches `selector` contains `text`.
    pub fn until_text(&mut self, selector: &str, text: &str) {
        self.until(&format!("document.querySelector({selector:?})?.textContent.includes({text:?})"));
    }
}

/// Starts a browser in a session of its own, which is also its process group.
///
/// With autogrouping, Linux shares the CPUs out by session. Every lab has its own, so a browser that stayed in the tests' session
/// would get a fraction of one lab's share, and a script of three seconds could take a minute.
fn spawn(mut command: Command) -> Child {
    // SAFETY: `setsid` is async-signal-safe.
    unsafe { command.pre_exec(|| Ok(nix::unistd::setsid().map(drop)?)) };
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    command.spawn().expect("the browser is installed")
}

fn chromium(profile: &Path) -> Command {
    let mut command = Command::new("chromium");
    command.args(["--headless=new", "--remote-debugging-port=0", "--no-first-run", "--disable-gpu"]);
    command.args(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
    // The tests' HTTPS proxy has a self-signed certificate.
    command.arg("--ignore-certificate-errors");
    command.arg(format!("--user-data-dir={}", profile.display())).arg("--window-size=1400,1000");
    if nix::unistd::geteuid().is_root() {
        // Chromium refuses to run as root with its sandbox enabled.
        command.arg("--no-sandbox");
    }
    command
}

/// Waits until a starting browser prints the address of its WebSocket, and returns it without the scheme.
fn read_control_address(process: &mut Child) -> String {
    let mut printed = BufReader::new(process.stderr.take().unwrap());
    let mut line = String::new();
    let address = loop {
        line.clear();
        assert!(printed.read_line(&mut line).unwrap() > 0, "the browser exited");
        if let Some((_, address)) = line.trim().split_once(" listening on ws://") {
            break address.to_owned();
        }
    };

    // Drain the pipe, so that the browser doesn't block on writing to it.
    std::thread::spawn(move || printed.lines().for_each(drop));
    address
}

fn is_uncaught_error(message: &Value) -> bool {
    let is_logged_error = message["params"]["type"] == "javascript" && message["params"]["level"] == "error";
    // Firefox logs a refused or interrupted WebSocket like an error, although the page handles it.
    let is_socket_notice = message["params"]["text"].as_str().is_some_and(|text| text.contains("/live/socket"));
    message["method"] == "Runtime.exceptionThrown" || (is_logged_error && !is_socket_notice)
}

fn firefox(profile: &Path) -> Command {
    // The list of downloads would take the keyboard's focus from the page.
    let mut settings = std::fs::File::options().create(true).append(true).open(profile.join("user.js")).unwrap();
    settings.write_all(b"user_pref('browser.download.alwaysOpenPanel', false);").unwrap();

    let mut command = Command::new("firefox");
    command.args(["--headless", "--no-remote", "--remote-debugging-port=0", "--profile"]).arg(profile);
    command.env("HOME", profile).env("MOZ_HEADLESS_WIDTH", "1400").env("MOZ_HEADLESS_HEIGHT", "1000");
    command
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Kill the whole process group, because a browser has child processes.
        let group = nix::unistd::Pid::from_raw(i32::try_from(self.process.id()).unwrap());
        let _ = nix::sys::signal::killpg(group, nix::sys::signal::Signal::SIGKILL);
        let _ = self.process.wait();
    }
}
