//! The lab daemon's control sockets, one in each node's directory. On a node's request, the daemon runs `swarmlab
//! check`, `hint`, `status` or `hand` on the learner's machine and streams the output back to the node.
//!
//! Clients are untrusted: only these four commands are run, with at most one validated argument. [`super::in_node`] is
//! the client.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use lab_sandbox::state;

/// The name of the socket in a node's directory.
pub const SOCKET: &str = "lab.sock";
/// The maximum size of a request, in bytes.
const MAX_REQUEST_BYTES: u64 = 1024;
/// The read and write timeout for a client connection.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of concurrent requests per node.
const MAX_CONCURRENT_REQUESTS: usize = 4;

/// A request from a node.
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// The command (`check`, `hint`, `status` or `hand`), optionally followed by a step or by `up` or `down`.
    pub words: Vec<String>,
    /// Whether to use colours in the output.
    pub colours: bool,
}

/// One part of the response, sent as a line of JSON.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Response {
    /// Output to print.
    Text(String),
    /// The exit code, which ends the response.
    Exit(u8),
}

/// Returns whether a node may run this command line.
pub fn allowed(words: &[String]) -> bool {
    let plain = |word: &String| word.len() <= 40 && word.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let step = |word: &String| plain(word) && !word.starts_with('-');
    match words {
        [verb] => ["check", "hint", "status", "hand"].contains(&verb.as_str()),
        [verb, direction] if verb == "hand" => ["up", "down"].contains(&direction.as_str()),
        [verb, word] => ["check", "hint"].contains(&verb.as_str()) && step(word),
        _ => false,
    }
}

/// Starts listening on a socket in each node's directory.
pub fn open(dir: &Path, nodes: &[String]) {
    listen(dir, nodes, SOCKET, Arc::new(|client, _| handle_request(client)));
}

/// Handles one connection from the named node.
type Handler = dyn Fn(&UnixStream, &str) -> std::io::Result<()> + Send + Sync;

/// Serves a socket with this name in each node's directory.
#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
pub fn listen(dir: &Path, nodes: &[String], name: &str, handler: Arc<Handler>) {
    for node in nodes {
        let path = state::node_dir(dir, node).join(state::INSIDE).join(name);
        // Remove a stale socket. If the node has put a symlink there, this removes the link without following it.
        let _ = std::fs::remove_file(&path);
        match UnixListener::bind(&path).and_then(|listener| state::hand_over(&path).map(|()| listener)) {
            Ok(listener) => {
                let node = node.clone();
                let handler = Arc::clone(&handler);
                std::thread::spawn(move || serve(&listener, &|client| handler(client, &node)));
            }
            Err(error) => eprintln!("can't open the control socket for {node}: {error}"),
        }
    }
}

fn serve(listener: &UnixListener, handle: &(dyn Fn(&UnixStream) -> std::io::Result<()> + Sync)) {
    let in_flight = &AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for client in listener.incoming().flatten() {
            if in_flight.fetch_add(1, Ordering::SeqCst) >= MAX_CONCURRENT_REQUESTS {
                in_flight.fetch_sub(1, Ordering::SeqCst);
                continue;
            }
            scope.spawn(move || {
                if let Err(error) = handle(&client) {
                    eprintln!("can't handle a request from a node: {error}");
                }
                in_flight.fetch_sub(1, Ordering::SeqCst);
            });
        }
    });
}

fn handle_request(client: &UnixStream) -> std::io::Result<()> {
    client.set_read_timeout(Some(TIMEOUT))?;
    client.set_write_timeout(Some(TIMEOUT))?;

    let mut line = String::new();
    BufReader::new(client.take(MAX_REQUEST_BYTES)).read_line(&mut line)?;
    let request: Request = serde_json::from_str(&line)?;
    if !allowed(&request.words) {
        return send(client, &Response::Exit(2));
    }

    let (output, writer) = std::io::pipe()?;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").args(&request.words);
    command.env("CLICOLOR_FORCE", if request.colours { "1" } else { "0" });
    command.envs(request.colours.then_some((lab_runner::report::interim::RELAYED_TO_TERMINAL, "1")));
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn()?;
    // Drop `command` to close its copies of the pipe's write end. Otherwise, `output` would never reach EOF.
    drop(command);

    relay_output(output, client, &mut child)?;
    let code = child.wait()?.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(2);
    send(client, &Response::Exit(code))
}

/// Sends a child's output to the client in whole lines, so that no UTF-8 character is split.
fn relay_output(mut output: impl Read, client: &UnixStream, child: &mut Child) -> std::io::Result<()> {
    let mut bytes = [0u8; 4096];
    let mut pending = Vec::new();
    loop {
        let count = output.read(&mut bytes)?;
        pending.extend_from_slice(&bytes[..count]);
        let at_end = count == 0;

        let whole_lines = pending.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        let complete_len = if at_end { pending.len() } else { whole_lines };
        let text: Vec<u8> = pending.drain(..complete_len).collect();
        if !text.is_empty() && send(client, &Response::Text(String::from_utf8_lossy(&text).into_owned())).is_err() {
            // The client has disconnected.
            let _ = child.kill();
        }

        if at_end {
            return Ok(());
        }
    }
}

fn send(mut client: &UnixStream, response: &Response) -> std::io::Result<()> {
    let mut line = serde_json::to_vec(response)?;
    line.push(b'\n');
    client.write_all(&line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_four_node_commands_are_allowed() {
        let is_allowed = |line: &str| allowed(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        for good in ["check", "check 14", "check scale-web", "hint", "hint scale-web", "status", "hand", "hand down"] {
            assert!(is_allowed(good), "{good}");
        }
        for bad in
            ["", "solve", "stop", "check --labs", "check a/b", "check a b", "status --format", "hint ../x", "hand x"]
        {
            assert!(!is_allowed(bad), "{bad}");
        }
    }
}
