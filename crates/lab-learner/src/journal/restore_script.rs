//! Generates shell commands that recreate a file byte for byte.
//!
//! Files are embedded in the answer sheet this way so that each version appears in order among the commands, where a
//! teacher can read it.

use std::fmt::Write as _;

use classroom::shell::quote;

/// The number of content bytes per command. This leaves room for escapes within [`lab::limits::ANSWER_COMMAND_BYTES`].
const CHUNK: usize = 4 << 10;

/// Returns the commands that write `content` to an absolute `path`.
pub fn write_file(path: &str, content: &[u8], executable: bool) -> Vec<String> {
    let file = quote(path);
    let redirect = |index: usize| if index == 0 { ">" } else { ">>" };
    let mut commands = Vec::new();

    let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
    if !["", "/root", "/tmp"].contains(&parent) {
        commands.push(format!("mkdir -p {}", quote(parent)));
    }

    match std::str::from_utf8(content).ok().filter(|text| fits_here_document(text)) {
        Some(text) => {
            let delimiter = unused_delimiter(text);
            for (index, chunk) in whole_lines(text).iter().enumerate() {
                commands.push(format!("cat {} {file} <<'{delimiter}'\n{chunk}{delimiter}", redirect(index)));
            }
        }
        None if content.is_empty() => commands.push(format!(": > {file}")),
        None => {
            for (index, chunk) in content.chunks(CHUNK).enumerate() {
                commands.push(format!("{} {} {file}", print(chunk), redirect(index)));
            }
        }
    }

    if executable {
        commands.push(format!("chmod +x {file}"));
    }
    commands
}

/// Returns a here-document delimiter that isn't a line of `text`.
fn unused_delimiter(text: &str) -> String {
    let mut delimiter = "EOF".to_owned();
    while text.lines().any(|line| line.trim() == delimiter) {
        delimiter.push('_');
    }
    delimiter
}

/// Returns a command that prints `content`.
pub fn print(content: &[u8]) -> String {
    let mut escaped = String::new();
    for byte in content {
        match byte {
            b'\n' => escaped.push_str("\\n"),
            b'\\' => escaped.push_str("\\\\"),
            b' '..=b'~' => escaped.push(char::from(*byte)),
            _ => drop(write!(escaped, "\\0{byte:03o}")),
        }
    }
    format!("printf %b {}", quote(&escaped))
}

/// Returns whether `text` can be embedded unchanged in the answer sheet as a here-document.
fn fits_here_document(text: &str) -> bool {
    let plain = |c: char| matches!(c, ' ' | '\n' | '\t') || !c.is_control() && !c.is_whitespace();
    text.ends_with('\n') && text.chars().all(plain) && text.lines().all(|line| line.len() < CHUNK)
}

fn whole_lines(text: &str) -> Vec<String> {
    let mut chunks: Vec<String> = Vec::new();
    for line in text.split_inclusive('\n') {
        match chunks.last_mut().filter(|last| last.len() < CHUNK) {
            Some(last) => last.push_str(line),
            None => chunks.push(line.to_owned()),
        }
    }
    chunks
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_shell_writes_the_same_bytes_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new dir/it's.yml");
        let binary: Vec<u8> = (0..=255).cycle().take(3 * CHUNK).collect();
        let long = "a: $HOME `b` \\\n\n".repeat(CHUNK);
        let texts = ["", "no line end", "a\r\n", "EOF\n\tEOF_\n", "Zoë\u{a0}\n", "\\c%s 1\n", &long];
        for content in texts.map(str::as_bytes).into_iter().chain([&binary[..]]) {
            for command in write_file(path.to_str().unwrap(), content, false) {
                assert!(command.len() <= lab::limits::ANSWER_COMMAND_BYTES);
                assert!(std::process::Command::new("sh").args(["-c", &command]).status().unwrap().success());
            }
            assert_eq!(std::fs::read(&path).unwrap(), content);
        }
    }
}
