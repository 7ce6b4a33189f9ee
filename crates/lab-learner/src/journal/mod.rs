//! The journal that a node keeps while a student works on an assignment. It records each command with its timestamps,
//! input and exit code. It also records files that the commands alone wouldn't recreate, such as files saved in an editor.
//! The internal subcommand `swarmlab journal` writes and reads the journal inside the node.
//!
//! A student can edit the journal, so code that reads it treats it as untrusted input. Grading doesn't rely on the
//! journal, because the grader runs each answer again on a fresh cluster.

mod edits;
mod input;
mod keyboard;
pub mod lookup;
mod relay;
mod restore_script;
mod snapshot;
mod variables;
mod writer;

use classroom::sheet::input::Input;
use serde::{Deserialize, Serialize};

use lookup::Meanings;
pub use writer::{main, record_copies, record_file};

/// The name of the internal subcommand `swarmlab journal`.
pub const MODE: &str = "journal";
/// The journal's directory, on the node's disk. Shells record commands only while the directory exists. The first
/// `swarmlab journal read` creates it.
const DIR: &str = "/root/.swarmlab";
/// The maximum number of bytes that one `swarmlab journal read` prints. Every event fits within this limit.
pub const MAX_READ: usize = 2 << 20;
/// The maximum size of a recorded file, in bytes.
pub const MAX_FILE: usize = 256 << 10;

/// Wraps `argv` so that the command is recorded if the node has a journal.
pub fn recorded(argv: &[String]) -> Vec<String> {
    let script = format!("[ -d {DIR} ] && exec swarmlab {MODE} run \"$@\"; exec \"$@\"");
    ["sh", "-c", &script, "sh"].into_iter().map(str::to_owned).chain(argv.iter().cloned()).collect()
}

/// Returns the shell command line that is equivalent to `argv`.
pub fn command_line(argv: &[String]) -> String {
    match argv {
        [sh, flag, line] if sh.ends_with("sh") && flag == "-c" => line.clone(),
        words => words.iter().map(|word| classroom::shell::quote(word)).collect::<Vec<_>>().join(" "),
    }
}

/// Returns microseconds since the Unix epoch. All nodes share the host's clock, so timestamps order commands across
/// nodes.
pub fn now() -> u64 {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// The first line that `swarmlab journal read OFFSET` prints. Events follow, one per line.
#[derive(Debug, Serialize, Deserialize)]
pub struct Header {
    /// The journal's creation time. It changes when the node is recreated, which tells a reader that this is a
    /// different journal.
    pub id: u64,
    /// The size of the journal, in bytes.
    pub size: u64,
}

/// One line of the journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Event {
    /// A command started.
    Begin {
        /// The start time, from [`now`].
        at: u64,
        /// The terminal or one-off shell that runs the command.
        shell: String,
        /// The command.
        line: String,
        /// What its words named.
        #[serde(default)]
        meanings: Meanings,
        /// Whether the swarm had converged.
        #[serde(default)]
        converged: bool,
    },
    /// A command has read from its terminal, or was interrupted. It may still be running.
    Input {
        /// The timestamp of the matching `Begin` event.
        began: u64,
        /// How many of the lines that were recorded before still apply.
        kept: usize,
        /// The lines after those.
        input: Vec<Input>,
        /// What their words named.
        meanings: Meanings,
        /// When the student interrupted it.
        interrupted: Option<u64>,
    },
    /// A command exited.
    End {
        /// The timestamp of the matching `Begin` event.
        began: u64,
        /// The exit time.
        at: u64,
        /// Its exit code.
        status: i32,
        /// If the command read from a pipe, a version of its command line that supplies the same input.
        with_input: Option<String>,
        /// What the words of `with_input` named.
        #[serde(default)]
        meanings: Meanings,
    },
    /// A file has changed.
    File {
        /// When the change was seen.
        at: u64,
        /// Its absolute path.
        path: String,
        /// The commands that recreate the file. Empty if it is larger than [`MAX_FILE`].
        commands: Vec<String>,
        /// What the words of each command named.
        #[serde(default)]
        meanings: Vec<Meanings>,
    },
}
