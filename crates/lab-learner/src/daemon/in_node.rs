//! Handles `swarmlab` commands that are run inside a node. `check`, `hint`, `status` and `hand` are forwarded to the
//! lab daemon. For other commands, the learner is told to run them outside the node.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, ErrorKind, IsTerminal, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;

use super::control_socket::{self, Request, Response};
use lab_sandbox::{NODE_MARKER, NODE_STATE};

/// Whether this process runs in a lab's node. A machine that runs `swarmlab node` isn't one.
pub fn is_node() -> bool {
    Path::new(NODE_MARKER).exists()
}

/// Runs a command line inside a node. Returns `None` for commands that work anywhere: help, `--version` and
/// `export`, which only reads files.
pub fn main(args: &[OsString]) -> Option<ExitCode> {
    let words: Vec<String> = args.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let is_help_flag = |word: &String| matches!(word.as_str(), "-h" | "--help" | "-V" | "--version");
    if words.iter().any(is_help_flag) || words.first().is_none_or(|first| first == "export" || first == "help") {
        return None;
    }

    let node = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
    if !control_socket::allowed(&words) {
        eprintln!(
            "swarmlab: this is {node}, a node of the lab. The only swarmlab commands that work here are \
             `check [STEP]`, `hint [STEP]`, `status` and `hand`.\n\
             Run `swarmlab {}` on your own machine; type `exit` to leave this node.",
            words.join(" ")
        );
        return Some(ExitCode::from(2));
    }

    Some(forward_to_daemon(words).unwrap_or_else(|error| {
        if error.kind() == ErrorKind::NotFound {
            eprintln!("swarmlab: {node} isn't part of a chapter's lab, so there is nothing to check here");
        } else {
            eprintln!(
                "swarmlab: the lab didn't respond; try again, or leave this node and run the command on your own machine"
            );
        }
        ExitCode::from(2)
    }))
}

fn forward_to_daemon(words: Vec<String>) -> std::io::Result<ExitCode> {
    let stream = UnixStream::connect(Path::new(NODE_STATE).join(control_socket::SOCKET))?;
    let colours = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let mut line = serde_json::to_vec(&Request { words, colours })?;
    line.push(b'\n');
    (&stream).write_all(&line)?;

    for line in BufReader::new(&stream).lines() {
        match serde_json::from_str(&line?)? {
            Response::Text(text) => {
                // Ignore write errors, because the reader may have closed the pipe early.
                let _ = std::io::stdout().write_all(text.as_bytes());
                let _ = std::io::stdout().flush();
            }
            Response::Exit(code) => return Ok(ExitCode::from(code)),
        }
    }
    Err(ErrorKind::UnexpectedEof.into())
}
