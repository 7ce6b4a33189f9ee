//! `swarmlab` typed inside a node of a lab: `check`, `hint`, `status` and `hand` go to the attendant outside; all else belongs
//! to the learner's own machine, and says so.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, IsTerminal, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;

use super::control_socket::{self, Answer, Question};
use lab_sandbox::NODE_STATE;

/// Whether this process runs in a node.
pub fn is_node() -> bool {
    Path::new(NODE_STATE).join("docker.sock").exists()
}

/// Carries out a command line as far as a node can; `None` for what works anywhere: `--help`, and `export`, which only reads
/// files.
pub fn main(args: &[OsString]) -> Option<ExitCode> {
    let words: Vec<String> = args.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let page = |word: &String| matches!(word.as_str(), "-h" | "--help" | "-V" | "--version");
    if words.iter().any(page) || words.first().is_none_or(|first| first == "export") {
        return None;
    }
    let node = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
    if !control_socket::allowed(&words) {
        eprintln!(
            "swarmlab: this is {node}, a node of the lab. Here you can say `swarmlab check [STEP]`, `hint [STEP]`, \
             `status` and `hand`;\n`swarmlab {}` belongs on your own machine: `exit` takes you back there.",
            words.join(" ")
        );
        return Some(ExitCode::from(2));
    }
    Some(ask(words).unwrap_or_else(|_| {
        eprintln!("swarmlab: {node} belongs to no chapter's lab, so there is nothing to check here");
        ExitCode::from(2)
    }))
}

fn ask(words: Vec<String>) -> std::io::Result<ExitCode> {
    let stream = UnixStream::connect(Path::new(NODE_STATE).join(control_socket::SOCKET))?;
    let colours = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let mut line = serde_json::to_vec(&Question { words, colours })?;
    line.push(b'\n');
    (&stream).write_all(&line)?;
    for line in BufReader::new(&stream).lines() {
        match serde_json::from_str(&line?)? {
            Answer::Text(text) => {
                // a reader that closed its end has seen enough
                let _ = std::io::stdout().write_all(text.as_bytes());
                let _ = std::io::stdout().flush();
            }
            Answer::Exit(code) => return Ok(ExitCode::from(code)),
        }
    }
    eprintln!("swarmlab: the lab gave no answer; try again, or ask on your own machine");
    Ok(ExitCode::from(2))
}
