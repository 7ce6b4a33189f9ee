//! What pages and the server say to each other on their WebSocket.
//!
//! Text is JSON: from a page a [`Word`], to it the parts of the [`Board`](lab_programs::Board) that have changed. Binary is a
//! terminal's: a head of its number and an offset, then bytes as they were typed or printed. Numbers have their lowest byte first.

use serde::Deserialize;

use lab_learner::terminal::tab::Work;

/// What a page wants.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum Word {
    /// Its reader looks at this chapter, and there at this step.
    Look {
        /// `chapter-3`; none on pages without a lab.
        chapter: Option<String>,
        /// The step's id.
        step: Option<String>,
    },
    /// Let this chapter's lab run.
    Open(Open),
    /// Switch the open lab off.
    Close,
    /// Run a command of a demo.
    Run {
        /// Where.
        #[serde(flatten)]
        open: Open,
        /// The step.
        step: String,
        /// The command, by its position in the step.
        command: usize,
    },
    /// End a command that runs.
    Halt {
        /// The chapter.
        chapter: String,
        /// The step.
        step: String,
        /// The command, by its position in the step.
        command: usize,
    },
    /// Do a step, or take it back, in a terminal that shows how.
    Work {
        /// Which.
        work: Work,
        /// The step.
        step: String,
    },
    /// A question or a trouble was read, and need not be shown again.
    Heard {
        /// `ask` or `trouble`.
        name: Notice,
    },
    /// A terminal is wanted: on a node, or on the learner's own machine. One that has ended is replaced.
    Terminal {
        /// The node, or `lab`.
        name: String,
        /// Its height.
        rows: u16,
        /// Its width.
        columns: u16,
    },
    /// A terminal has another size now.
    Size {
        /// Its number.
        terminal: u32,
        /// Its height.
        rows: u16,
        /// Its width.
        columns: u16,
    },
    /// A terminal's output was shown up to this offset.
    Seen {
        /// Its number.
        terminal: u32,
        /// The offset.
        at: u64,
    },
}

/// Which lab is to run, and what may be lost for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Open {
    /// `chapter-3`
    pub chapter: String,
    /// Anew, just before this step.
    #[serde(default)]
    pub at: Option<String>,
    /// Another chapter's lab may be switched off for it.
    #[serde(default)]
    pub instead: bool,
    /// What the learner made besides the steps may be lost.
    #[serde(default)]
    pub yes: bool,
}

/// What a reader has to take note of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Notice {
    /// Something may be lost: whether it may.
    Ask,
    /// Something did not work.
    Trouble,
}

impl Notice {
    /// Its name on the board.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ask => "ask",
            Self::Trouble => "trouble",
        }
    }
}

/// Bytes before what was typed.
const TYPED: usize = 4;

/// What was typed, and into which terminal.
pub fn typed(frame: &[u8]) -> Option<(u32, &[u8])> {
    let (head, keys) = frame.split_first_chunk::<TYPED>()?;
    Some((u32::from_le_bytes(*head), keys))
}

/// What a terminal has printed, from an offset on; `old` if some page has shown it before.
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
    fn words_are_read_and_others_refused() {
        let word = |text: &str| serde_json::from_str::<Word>(text);
        let run = word(r#"{ "do": "run", "chapter": "chapter-2", "step": "look", "command": 1 }"#).unwrap();
        let open = Open { chapter: "chapter-2".into(), ..Open::default() };
        assert_eq!(run, Word::Run { open, step: "look".into(), command: 1 });
        assert_eq!(word(r#"{ "do": "close" }"#).unwrap(), Word::Close);
        assert!(word(r#"{ "do": "format the disk" }"#).is_err());
        assert!(word(r#"{ "do": "size", "terminal": 1, "rows": -4, "columns": 80 }"#).is_err());
    }

    #[test]
    fn frames_begin_with_their_terminal() {
        assert_eq!(typed(&[7, 0, 0, 0, b'l', b's']), Some((7, &b"ls"[..])));
        assert_eq!(typed(&[7, 0, 0]), None);
        assert_eq!(printed(1, 258, true, b"$"), [1, 0, 0, 0, 1, 2, 1, 0, 0, 0, 0, 0, 0, b'$']);
    }
}
