//! The WebSocket protocol between browser pages and the server.
//!
//! Text frames are JSON. A page sends a [`ClientMessage`], and the server sends the changed entries of the
//! [`Board`](lab_programs::Board), which is the state that pages display. Binary frames carry terminal input and output
//! after a header with the terminal's number and, for output, an offset. Integers are little-endian.

use serde::Deserialize;

use lab_learner::terminal::tab::Work;
use lab_learner::text_file;

/// A request from a page.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum ClientMessage {
    /// Reports the chapter and step that the reader is viewing.
    Look {
        /// The chapter, such as `chapter-3`, or `None` on pages without a lab.
        chapter: Option<String>,
        /// The step's id.
        step: Option<String>,
    },
    /// Starts a chapter's lab.
    Open(Open),
    /// Stops the open lab.
    Close,
    /// Runs a command of a demo.
    Run {
        /// The lab to run the command in.
        #[serde(flatten)]
        open: Open,
        /// The step.
        step: String,
        /// The command, by its position in the step.
        command: usize,
    },
    /// Stops a running command.
    Halt {
        /// The chapter.
        chapter: String,
        /// The step.
        step: String,
        /// The command, by its position in the step.
        command: usize,
    },
    /// Solves or resets a step in a visible terminal.
    Work {
        /// Whether to solve or reset.
        work: Work,
        /// The lab that the step belongs to. The default is the open one.
        #[serde(flatten)]
        open: Option<Open>,
        /// The step.
        step: String,
    },
    /// Pulls the images that an optional step lacks, in a visible terminal.
    Pull {
        /// The chapter.
        chapter: String,
        /// The step.
        step: String,
    },
    /// Dismisses a prompt or an error.
    Heard {
        /// The notice to dismiss: `"ask"` for a confirmation prompt, or `"trouble"` for an error.
        name: Notice,
    },
    /// Opens a terminal on a node or on the host. An existing terminal with that name is replaced if its shell has
    /// exited.
    Terminal {
        /// The node's name, or `lab` for the host.
        name: String,
        /// The height in rows.
        rows: u16,
        /// The width in columns.
        columns: u16,
    },
    /// Resizes a terminal.
    Size {
        /// The terminal's number.
        terminal: u32,
        /// The height in rows.
        rows: u16,
        /// The width in columns.
        columns: u16,
    },
    /// Reads or saves a file on a node. The reply appears on the board as `file`.
    File {
        /// Repeated in the reply, so that a page can tell its own replies from those to other pages.
        id: String,
        /// The node's name.
        node: String,
        /// The file, and the text to save.
        #[serde(flatten)]
        request: text_file::Request,
    },
    /// Acknowledges a terminal's output up to an offset.
    Seen {
        /// The terminal's number.
        terminal: u32,
        /// The byte offset up to which the browser has shown the output.
        at: u64,
    },
}

/// A request to start a lab, with the confirmations that the learner has given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Open {
    /// The chapter, such as `chapter-3`.
    pub chapter: String,
    /// The step at which to start over.
    #[serde(default)]
    pub at: Option<String>,
    /// Whether another chapter's lab may be stopped.
    #[serde(default)]
    pub instead: bool,
    /// Whether objects that the learner created outside the steps may be discarded.
    #[serde(default)]
    pub yes: bool,
}

/// A notice that the reader has to answer or dismiss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Notice {
    /// A prompt that asks for confirmation before the learner's work is discarded.
    Ask,
    /// An error.
    Trouble,
}

impl Notice {
    /// Returns the notice's key in the state that is sent to pages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ask => "ask",
            Self::Trouble => "trouble",
        }
    }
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
        let open = Open { chapter: "chapter-2".into(), ..Open::default() };
        assert_eq!(run, ClientMessage::Run { open, step: "look".into(), command: 1 });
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
