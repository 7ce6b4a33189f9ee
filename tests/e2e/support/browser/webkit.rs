//! Controls WebKitGTK, which has Safari's engine, with classic WebDriver.
//!
//! Its automated sessions store nothing on disk, and can't download files or limit storage. The protocol has no events,
//! so a page's uncaught errors are collected only from the first evaluation in that page.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::{Value, json};

use super::TIMEOUT;
use crate::support::wait::within;

/// WebKitGTK has no headless mode. Without a window manager, the focus follows the pointer, which is in the middle of the
/// screen. The screen is so small that every window covers that point.
const START: &str = "Xvfb -displayfd 1 -screen 0 640x480x24 |
    { read -r display; DISPLAY=:$display exec WebKitWebDriver --host=127.0.0.1 --port=$0; }";

/// A window whose left edge is here leaves the focus to the one below it.
pub const BESIDE_POINTER: u32 = 400;
/// The height of a window, less that of its page.
pub const TOOLBAR_HEIGHT: u32 = 38;
/// GTK takes two clicks at one place within this time for a double click, even on different buttons.
pub const DOUBLE_CLICK_TIME: Duration = Duration::from_millis(450);

const EVALUATE: &str = "
    if (!window.uncaught) {
        window.uncaught = [];
        addEventListener('error', (event) => uncaught.push(`${event.message} in ${event.filename}:${event.lineno}`));
        addEventListener('unhandledrejection', ({ reason }) => uncaught.push(`${reason} ${reason?.stack}`));
    }
    return new Promise((resolve) => resolve(EXPRESSION)).then(
        (value) => ({ json: JSON.stringify(value) ?? 'null', errors: uncaught }),
        (error) => ({ errors: [String(error)], forbidsEval: error instanceof EvalError }));";

/// A session of `WebKitWebDriver`.
pub struct WebDriver {
    address: SocketAddr,
    session_path: String,
}

impl WebDriver {
    /// Starts the driver and its browser. The child leads their process group.
    pub fn launch(home: &Path) -> (Child, Self) {
        // The driver can't report a port that it chose itself.
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec 2>/dev/null; {START}"), &address.port().to_string()]);
        command.env("HOME", home).env("GDK_BACKEND", "x11").env("WEBKIT_DISABLE_COMPOSITING_MODE", "1");
        let process = super::spawn(command);
        within(TIMEOUT, "WebKitWebDriver listens", || TcpStream::connect(address).map_err(|error| error.to_string()));

        let mut driver = Self { address, session_path: "/session".to_owned() };
        let capabilities = json!({ "acceptInsecureCerts": true, "timeouts": { "script": TIMEOUT.as_millis() } });
        let session = driver.post("", &json!({ "capabilities": { "alwaysMatch": capabilities } })).unwrap();
        driver.session_path = format!("/session/{}", session["sessionId"].as_str().unwrap());
        (process, driver)
    }

    /// Returns an error if there is no page to ask. Panics if the expression or the page has thrown an exception.
    pub fn evaluate(&self, expression: &str) -> Result<Value, Value> {
        // Only `eval` accepts statements too, but a page's content security policy may forbid it.
        let mut answer = self.execute(&format!("window.eval({})", Value::from(expression)))?;
        if answer["forbidsEval"] == true {
            answer = self.execute(expression)?;
        }

        let Some(errors) = answer["errors"].as_array() else { return Err(answer) };
        assert!(errors.is_empty(), "uncaught error in the page: {errors:#?}\nwhile evaluating {expression}");
        Ok(serde_json::from_str(answer["json"].as_str().unwrap()).unwrap())
    }

    fn execute(&self, expression: &str) -> Result<Value, Value> {
        self.post("/execute/sync", &json!({ "script": EVALUATE.replace("EXPRESSION", expression), "args": [] }))
    }

    /// Sends a command, whose path is relative to the session's.
    pub fn post(&self, path: &str, parameters: &Value) -> Result<Value, Value> {
        let Self { address, session_path } = self;
        let body = parameters.to_string();
        let head = format!("POST {session_path}{path} HTTP/1.1\r\nHost: {address}\r\nConnection: close");
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).unwrap();

        let mut response = BufReader::new(stream);
        let lines = response.by_ref().lines().map(|line| line.unwrap_or_else(|error| panic!("{path} {body}: {error}")));
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let value = serde_json::from_reader::<_, Value>(response).unwrap()["value"].take();
        if head[0].contains(" 200 ") { Ok(value) } else { Err(value) }
    }
}
