//! The journal that a node keeps while a student works on an assignment: each command with its times and exit code, and each file
//! that no command could write again. The hidden mode `swarmlab journal` writes and reads it inside the node.
//!
//! A student can change the journal, so whoever reads it treats it as untrusted input. It proves nothing: answers are replayed.

pub mod classify;
mod restore_script;
mod snapshot;
mod writer;

use serde::{Deserialize, Serialize};

pub use writer::main;

/// The hidden mode's name.
pub const MODE: &str = "journal";
/// The journal's directory, on the node's disk. Shells record only while it exists; the first `read` creates it.
const DIR: &str = "/root/.swarmlab";
/// The most bytes that one `read` prints. No event is larger.
pub const MAX_READ: usize = 2 << 20;
/// The largest file that is recorded.
pub const MAX_FILE: usize = 256 << 10;

/// The arguments that run a program in a node and record it, if the node keeps a journal.
pub fn recorded(argv: &[String]) -> Vec<String> {
    let script = format!("[ -d {DIR} ] && exec swarmlab {MODE} run \"$@\"; exec \"$@\"");
    ["sh", "-c", &script, "sh"].into_iter().map(str::to_owned).chain(argv.iter().cloned()).collect()
}

/// The shell line that means the same as these arguments.
pub fn command_line(argv: &[String]) -> String {
    match argv {
        [sh, flag, line] if sh.ends_with("sh") && flag == "-c" => line.clone(),
        words => words.iter().map(|word| classroom::shell::quote(word)).collect::<Vec<_>>().join(" "),
    }
}

/// Microseconds since 1970. All nodes share their machine's clock, so these times order commands across nodes.
pub fn now() -> u64 {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// The first line that `swarmlab journal read OFFSET` prints. Events follow, one on each line.
#[derive(Debug, Serialize, Deserialize)]
pub struct Header {
    /// When the journal was created, which tells a fresh node from the one that was read before.
    pub id: u64,
    /// Its size in bytes.
    pub size: u64,
}

/// One line of the journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Event {
    /// A command starts.
    Begin {
        /// When, see [`now`].
        at: u64,
        /// The terminal or one-off shell that runs it.
        shell: String,
        /// The command.
        line: String,
    },
    /// A command has ended.
    End {
        /// The time of its `Begin`.
        began: u64,
        /// When.
        at: u64,
        /// Its exit code.
        status: i32,
        /// The command together with the input that it read, if it read any.
        with_input: Option<String>,
    },
    /// A file has changed.
    File {
        /// When the change was seen.
        at: u64,
        /// Its absolute path.
        path: String,
        /// The commands that write it again; none if it is larger than [`MAX_FILE`].
        commands: Vec<String>,
    },
}
