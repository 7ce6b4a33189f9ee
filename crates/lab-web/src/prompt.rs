//! Follows a shell through the marks in its output, to know when a command can be typed into it and how that command ends.
//! This module does no I/O. A node's `.bashrc` prints the marks:
//!
//! ```text
//! ESC ] 7770 ; SERIAL ; EXIT-CODE ; DIRECTORY BEL    after each prompt, and again when it's redrawn
//! ESC ] 7770 ; BEL                                   before a command's output
//! ```

use std::sync::mpsc::{Receiver, Sender, channel};

use crate::run_command::Output;

const MARK: &[u8] = b"\x1b]7770;";
const BELL: u8 = 0x07;
const MAX_MARK_BYTES: usize = 5000;
pub const CTRL_C: u8 = 0x03;
/// The exit code after Ctrl-C.
const INTERRUPTED: i32 = 130;

/// The commands that would change or end the reader's shell. A chapter's author expects each command to get a new one.
const CHANGES_SHELL: [&str; 12] =
    [".", "alias", "cd", "exec", "exit", "export", "pushd", "set", "source", "trap", "umask", "unset"];

/// What is known about a shell.
#[derive(Default)]
pub struct Prompt {
    /// The start of what may be a mark.
    partial: Vec<u8>,
    /// Identifies the latest prompt.
    serial: String,
    /// Whether that prompt is in the home directory, and nothing has been printed after it.
    is_blank: bool,
    /// Whether a key was pressed since that prompt first appeared.
    was_touched: bool,
    command: Option<(Finished, Sender<Finished>)>,
    is_output: bool,
}

/// The result of a command that was typed for the reader.
#[derive(Default)]
pub struct Finished {
    pub output: Output,
    pub code: i32,
    /// Whether the reader pressed Ctrl-C.
    pub stopped: bool,
}

impl Prompt {
    /// Returns whether the shell has printed a prompt.
    pub fn has_appeared(&self) -> bool {
        !self.serial.is_empty()
    }

    /// Claims an idle shell for `line`. Returns the keys to send, and where the result arrives.
    pub fn begin(&mut self, line: &str) -> Option<(Vec<u8>, Receiver<Finished>)> {
        if !self.is_blank || self.was_touched {
            return None;
        }

        let (sender, result) = channel();
        self.command = Some((Finished::default(), sender));
        self.was_touched = true;
        // In a bracketed paste, a tab doesn't complete, and several lines are one command.
        Some((format!("\x1b[200~{line}\x1b[201~\r").into_bytes(), result))
    }

    /// Takes note of the reader's input.
    pub fn typed(&mut self, keys: &[u8]) {
        self.was_touched = true;
        if let Some((command, _)) = &mut self.command {
            command.stopped |= keys.contains(&CTRL_C);
        }
    }

    /// Ends the wait for the command, which may ignore Ctrl-C or be on a frozen node. Returns whether it was still running.
    pub fn abandon(&mut self) -> bool {
        let Some((command, sender)) = self.command.take() else { return false };
        // The request may have ended.
        let _ = sender.send(Finished { code: INTERRUPTED, stopped: true, ..command });
        true
    }

    /// Takes note of the terminal's output, which may be split anywhere.
    pub fn printed(&mut self, mut bytes: &[u8]) {
        while let Some(&byte) = bytes.first() {
            let mut used = 1;
            match MARK.get(self.partial.len()) {
                None if byte == BELL => self.mark(),
                None if self.partial.len() < MAX_MARK_BYTES => self.partial.push(byte),
                Some(expected) if *expected == byte => self.partial.push(byte),
                _ => {
                    used = bytes.iter().position(|byte| *byte == MARK[0]).unwrap_or(bytes.len());
                    self.text(&bytes[..used]);
                }
            }
            bytes = &bytes[used..];
        }
    }

    fn text(&mut self, bytes: &[u8]) {
        self.is_blank = false;
        if let Some((command, _)) = self.command.as_mut().filter(|_| self.is_output) {
            command.output.append(&self.partial);
            command.output.append(bytes);
        }
        self.partial.clear();
    }

    fn mark(&mut self) {
        let mark = String::from_utf8_lossy(&self.partial[MARK.len()..]).into_owned();
        self.partial.clear();
        self.is_output = mark.is_empty();
        let [serial, code, directory] = mark.splitn(3, ';').collect::<Vec<_>>()[..] else { return };

        self.is_blank = directory == "~";
        if self.serial != serial {
            self.serial = serial.to_owned();
            self.was_touched = false;
            if let Some((command, sender)) = self.command.take() {
                // The request may have ended.
                let _ = sender.send(Finished { code: code.parse().unwrap_or(1), ..command });
            }
        }
    }
}

/// Returns whether a command does the same in an interactive shell as in its own, and leaves that shell as it was.
pub fn suits_shell(line: &str) -> bool {
    let has_keys = line.contains(|c: char| c.is_control() && c != '\n' && c != '\t');
    // What is in single quotes is for another program, such as a container's shell.
    let line: String = line.split('\'').step_by(2).collect();
    let mut commands = line
        .split([';', '&', '|', '\n', '{'])
        .filter_map(|part| part.split_whitespace().find(|word| !["if", "then", "else", "do"].contains(word)));
    let expands_history = line.split('!').skip(1).any(|after| !after.starts_with([' ', '=', '\n', '"']));
    !(commands.any(|command| CHANGES_SHELL.contains(&command)) || expands_history || has_keys)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const FIRST: &str = "a$ \x1b]7770;9.1;0;~\x07";

    fn after(output: &str) -> Prompt {
        let mut prompt = Prompt::default();
        prompt.printed(output.as_bytes());
        prompt
    }

    #[test]
    fn a_result_is_the_same_however_the_output_is_split() {
        let output = format!("ls\r{FIRST}ls\r\n\x1b]7770;\x07\x1b[1mtea\x1b[0m\r\nmilk\x1b]7770;9.2;3;~\x07");
        for size in 1..output.len() {
            let mut prompt = after(FIRST);
            let (_, result) = prompt.begin("ls").unwrap();
            assert!(prompt.begin("ls").is_none());

            output.as_bytes().chunks(size).for_each(|chunk| prompt.printed(chunk));
            let finished = result.try_recv().unwrap();
            assert_eq!((&*finished.output.text(), finished.code), ("tea\nmilk", 3));
            assert!(prompt.begin("ls").is_some());
        }
    }

    #[test]
    fn only_an_empty_prompt_in_the_home_directory_is_used() {
        for output in ["", "a$ ", &format!("{FIRST}rm -r "), &FIRST.replace('~', "/lab")] {
            assert!(after(output).begin("ls").is_none(), "{output:?}");
        }

        let mut redrawn_before_the_echo = after(FIRST);
        redrawn_before_the_echo.typed(b"rm -r ");
        redrawn_before_the_echo.printed(FIRST.as_bytes());
        assert!(redrawn_before_the_echo.begin("ls").is_none());
    }

    #[test]
    fn only_a_command_that_needs_its_own_shell_is_not_typed() {
        for line in ["cd /lab && ls", "true || exit 1", "if true; then exit; fi", "echo \"a!b\"", "echo \x1b[201~"] {
            assert!(!suits_shell(line), "{line}");
        }

        let book = lab_runner::content::Content::Folder(concat!(env!("CARGO_MANIFEST_DIR"), "/../..").into());
        for command in book.all().unwrap().iter().flat_map(|(_, lab)| &lab.steps).flat_map(|step| &step.commands) {
            assert!(command.file_change().is_some() || suits_shell(&command.line), "{}", command.line);
        }
    }
}
