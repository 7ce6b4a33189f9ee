//! The WebSocket protocol between browser pages and the server.
//!
//! Text frames are JSON. A page sends an [`Envelope`], and the server sends the changed entries of the
//! [`Board`](lab_programs::Board), which is the state that pages display, or a `reply`. Binary frames carry terminal input
//! and output after a header with the terminal's number and, for output, an offset. Integers are little-endian.

use serde::{Deserialize, Serialize};

use lab_learner::{page_notes, text_file};

/// A message, with the number that its reply repeats. Without a number, it gets a reply only if it fails.
#[derive(Debug, Deserialize)]
pub struct Envelope {
    pub id: Option<u64>,
    #[serde(flatten)]
    pub message: ClientMessage,
}

/// A request from a page. One with a [`Target`] first starts that lab, if it needs one.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum ClientMessage {
    /// Reports what the reader is viewing.
    Look(Look),
    /// Begins a new session on this connection, because another page has taken over the online book's machine. The server
    /// sends `{"attached":NONCE}`, and then everything that a new connection gets.
    Attach { nonce: u32 },
    /// Gives the online book's machine its labs.
    LoadLabs { base64: String },
    /// Starts a lab.
    Open(Target),
    /// Discards the progress in a chapter, and starts its lab on new nodes.
    StartOver(Target),
    /// Sets up a new incident: the one with this code, or else the next of this level and area.
    Practice { code: Option<String>, level: Option<u8>, area: Option<String> },
    /// Stops the open lab.
    Close,

    /// Runs a command of a demo.
    Run(CommandAddress),
    /// Stops a running command.
    Halt(CommandAddress),
    /// Checks an exercise.
    Check(StepAddress),
    /// Records that the learner has taken `count` of an exercise's hints.
    Hint {
        #[serde(flatten)]
        address: StepAddress,
        count: usize,
    },
    /// Records that the learner has opened an exercise's solution.
    Solution(StepAddress),
    /// Returns the lab to the start of an exercise.
    Reset(StepAddress),
    /// Puts the lab at a step.
    Prepare(StepAddress),
    /// Runs an exercise's solution in a terminal.
    Solve(StepAddress),
    /// Pulls the images that a step lacks, in a terminal.
    Pull(StepAddress),

    /// Opens a terminal on a node, or on the host if the name is `lab`. It replaces one whose shell has exited.
    Terminal { name: String, rows: u16, columns: u16 },
    /// Resizes a terminal.
    Size { terminal: u32, rows: u16, columns: u16 },
    /// Acknowledges that a terminal's output has been shown up to a byte offset.
    Seen { terminal: u32, at: u64 },

    /// Reads or saves a file on a node of this chapter's lab.
    File {
        chapter: String,
        node: String,
        #[serde(flatten)]
        request: text_file::Request,
    },
    /// Finds the first error in a stack file.
    Lint { text: String },
    /// A request from the picture of the cluster.
    Picture(crate::picture_request::PictureRequest),

    /// Sends a GET request to a published port, on one node or through the routing mesh.
    Fetch { port: u16, node: Option<String>, path: String },

    /// Applies a page's changes to a book's drafts or quiz results, and returns them all.
    SyncNotes { book: String, kind: page_notes::Kind, changes: page_notes::Entries },
    /// Returns the learner's work.
    ExportWork,
    /// Returns the changes to the learner's work since a revision.
    SyncWork { known: Option<u64> },
    /// Imports a work file. `yes` allows it to replace work.
    ImportWork {
        name: String,
        text: String,
        #[serde(default)]
        yes: bool,
    },

    /// Unpacks a handout's zip, and returns its key.
    Import { name: String, base64: String },
    /// Replays and packs a handout's answers. Each of `attempts` is `EXERCISE=N`.
    Submit { handout: String, student: String, attempts: Vec<String> },
    /// Saves the answer to a written question, or the message to the teacher.
    WriteAnswer { handout: String, question: String, text: String },
    /// Ends an exam before its time is up.
    Finish,
    /// Returns the file that `Submit` packed, in Base64.
    Download { handout: String },

    /// Asks a teacher's server about its class, without sending anything about the student.
    FindClass { address: String },
    /// Joins a live class.
    JoinClass {
        #[serde(flatten)]
        target: Target,
        address: String,
        name: String,
    },
    /// Leaves the live class.
    LeaveClass,
    /// Raises or lowers the student's hand.
    Hand { up: bool },
}

/// What the reader is viewing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Look {
    /// The chapter, such as `chapter-3`, or `None` on pages without a lab.
    pub chapter: Option<String>,
    /// The id of a step in that chapter.
    pub step: Option<String>,
    /// The key of the handout on the homework page.
    pub handout: Option<String>,
    /// Whether it's the Practice page.
    #[serde(default)]
    pub practice: bool,
}

/// A lab, with the confirmations that the learner has given for starting it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Target {
    /// The chapter, such as `chapter-3`.
    pub chapter: String,
    /// The homework that the lab is for, or `None` for the book's own lab.
    #[serde(flatten)]
    pub homework: Option<Assigned>,
    /// Whether another lab may be stopped.
    #[serde(default)]
    pub instead: bool,
    /// Whether objects that the learner created outside the steps may be discarded.
    #[serde(default)]
    pub yes: bool,
}

/// An exercise of a handout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assigned {
    /// The handout's key in the library.
    pub handout: String,
    /// The exercise's id.
    pub exercise: String,
}

/// A step of a lab, by its id.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct StepAddress {
    #[serde(flatten)]
    pub target: Target,
    pub step: String,
}

/// A command of a step, by its position from 0.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct CommandAddress {
    #[serde(flatten)]
    pub target: Target,
    pub step: String,
    pub command: usize,
    /// The rows and columns of the node's terminal, if the command should run there.
    pub terminal: Option<(u16, u16)>,
}

/// The size of an input frame's header, in bytes.
const INPUT_HEADER_LEN: usize = 4;

/// Decodes an input frame into the terminal's number and the typed bytes.
pub fn typed(frame: &[u8]) -> Option<(u32, &[u8])> {
    let (head, keys) = frame.split_first_chunk::<INPUT_HEADER_LEN>()?;
    Some((u32::from_le_bytes(*head), keys))
}

/// Encodes a frame of terminal output that starts at offset `at`. `old` is true if the output is being sent again after
/// a browser has already shown it.
pub fn printed(terminal: u32, at: u64, old: bool, bytes: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(13 + bytes.len());
    frame.extend(terminal.to_le_bytes());
    frame.push(u8::from(old));
    frame.extend(at.to_le_bytes());
    frame.extend(bytes);
    frame
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn valid_messages_parse_and_invalid_ones_are_rejected() {
        let parse = |text: &str| serde_json::from_str::<ClientMessage>(text);
        let run = parse(r#"{ "do": "run", "chapter": "chapter-2", "step": "look", "command": 1 }"#).unwrap();
        let target = Target { chapter: "chapter-2".into(), ..Target::default() };
        assert_eq!(run, ClientMessage::Run(CommandAddress { target, step: "look".into(), command: 1, terminal: None }));
        assert_eq!(parse(r#"{ "do": "close" }"#).unwrap(), ClientMessage::Close);
        assert!(parse(r#"{ "do": "format the disk" }"#).is_err());
        assert!(parse(r#"{ "do": "size", "terminal": 1, "rows": -4, "columns": 80 }"#).is_err());
    }

    #[test]
    fn frames_begin_with_their_terminal() {
        assert_eq!(typed(&[7, 0, 0, 0, b'l', b's']), Some((7, &b"ls"[..])));
        assert_eq!(typed(&[7, 0, 0]), None);
        assert_eq!(printed(1, 258, true, b"$"), [1, 0, 0, 0, 1, 2, 1, 0, 0, 0, 0, 0, 0, b'$']);
    }
}
